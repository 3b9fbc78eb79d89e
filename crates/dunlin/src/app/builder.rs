//! [`App`], the application builder: services, layers, state, hooks and limits. Read next: `launch.rs`.

mod launch;

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_wire::HandshakeRequest;
use dunlin_wire::ws::OriginPolicy;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::StartError;
use super::node::Node;
use super::parts::Parts;
use crate::adapter::{AdapterPath, ProtocolAdapter};
use crate::context::{Admission, Cluster, GateConfig, Resumed};
use crate::edge::{ContentEncoding, LentConnection, Listen};
use crate::error::Error;
use crate::group::LocalGroup;
use crate::login::Logins;
use crate::room::{RoomMount, RoomService, RoomStore};
use crate::serializer::SerializerKind;
use crate::service::{
    Call, CallService, Handler, HandlerFn, NotifyFn, PushFilter, Reply, RouteInfo, RouteOptions, Service,
};
use crate::session::revocations::{Revocation, RevocationLog};
use crate::session::{ClientLoss, CloseReason, Recovery, Session};

/// Builds an application from your services, hooks and settings.
///
/// ```no_run
/// use dunlin::{App, Raw};
///
/// # async fn run() -> Result<(), dunlin::ServeError> {
/// App::new()
///     .route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) })
///     .serve("127.0.0.1:3250")
///     .await
/// # }
/// ```
pub struct App {
    /// `None` once the application has started.
    pub(super) parts: Mutex<Option<Box<Parts>>>,
    local: OnceCell<Arc<Node>>,
}

impl Default for App {
    fn default() -> Self {
        Self::new()
    }
}

impl App {
    /// Creates an application without services or listeners.
    #[must_use]
    pub fn new() -> Self {
        Self::of(Box::new(Parts::new()))
    }

    fn of(parts: Box<Parts>) -> Self {
        Self { parts: Mutex::new(Some(parts)), local: OnceCell::new() }
    }

    pub(crate) fn with(mut self, change: impl FnOnce(&mut Parts)) -> Self {
        if let Some(parts) = self.parts.get_mut() {
            change(parts);
        }
        self
    }

    /// Adds a service that you defined with [`#[service]`](macro@crate::service).
    ///
    /// If a shutdown hook uses more than a third (`#[before_shutdown]`) or two thirds (`#[shutdown]`) of the
    /// remaining time, the next one starts early. A serial service skips calls that were abandoned in its
    /// mailbox, for example after a timeout.
    #[must_use]
    pub fn service<S: Service>(self, service: S) -> Self {
        self.with(|parts| parts.services.service(service))
    }

    /// Adds a service under a custom name, so that you can serve several instances of one type.
    #[must_use]
    pub fn service_as<S: Service>(self, name: &str, service: S) -> Self {
        self.with(|parts| parts.services.service_as(name, service))
    }

    /// Adds a `#[service(room)]` type. Each room owns one instance, which is created when the room opens.
    #[must_use]
    pub fn rooms<S: RoomService + Default>(self) -> Self {
        self.rooms_with(S::default)
    }

    /// Same as [`rooms`](Self::rooms), but calls `make` to create each room's instance.
    #[must_use]
    pub fn rooms_with<S: RoomService>(self, make: impl Fn() -> S + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.services.rooms(make))
    }

    /// Same as [`rooms_with`](Self::rooms_with), but takes the name and options at run time, so that one type
    /// can back several services.
    ///
    /// ```
    /// # #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// # struct Table;
    /// # #[dunlin::service(room)]
    /// # impl Table {
    /// #     #[request(enter)]
    /// #     async fn join(&mut self, dunlin::Msg(_table): dunlin::Msg<String>) -> dunlin::Result<()> { Ok(()) }
    /// # }
    /// let app = dunlin::App::new()
    ///     .rooms_as("Duel", Table::default, |rooms| rooms.members_max(2).rooms_max(500));
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn rooms_as<S: RoomService>(
        self,
        name: &str,
        make: impl Fn() -> S + Send + Sync + 'static,
        options: impl FnOnce(RoomMount<'_, S>) -> RoomMount<'_, S> + 'static,
    ) -> Self {
        self.with(|parts| parts.services.rooms_as(name, make, options))
    }

    /// Sets the store for the rooms, which then survive a shutdown. They also survive a crash, except for the
    /// latest changes.
    ///
    /// ```no_run
    /// use dunlin::{App, FileStore};
    ///
    /// # fn app() -> Result<App, dunlin::FileStoreError> {
    /// let app = App::new().room_store(FileStore::open("/var/lib/tables")?);
    /// # Ok(app)
    /// # }
    /// ```
    #[must_use]
    pub fn room_store(self, store: impl RoomStore) -> Self {
        self.with(|parts| parts.services.room_store(store))
    }

    /// Same as [`room_store`](Self::room_store), unless a store is already set. Only for the playground.
    #[doc(hidden)] // Hidden because only the playground adds a store on the application's behalf.
    #[must_use]
    pub fn default_room_store(self, store: impl RoomStore) -> Self {
        self.with(|parts| parts.services.default_room_store(store))
    }

    /// Adds a store for revocations. A single server writes to it unless its room store keeps them.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-channels`.
    #[must_use]
    pub fn revocation_log(self, log: impl RevocationLog + 'static) -> Self {
        self.with(|parts| parts.revocation_log = Some(Arc::new(log)))
    }

    /// Calls `apply` with the revocations that the node learns of from the log.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-channels`.
    #[must_use]
    pub fn on_revocations(
        self,
        apply: impl Fn(Cluster, Vec<Revocation>) -> crate::service::BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        self.with(|parts| parts.revocation_listener = Some(Box::new(apply)))
    }

    /// Adds a route whose handler is a closure that takes extractors as arguments.
    #[must_use]
    pub fn route<Args, H: HandlerFn<Args>>(self, name: &str, handler: H) -> Self {
        self.with(|parts| parts.services.route(name, handler))
    }

    /// Adds a route with options, for example to let its calls run concurrently.
    #[must_use]
    pub fn route_with<Args, H: HandlerFn<Args>>(self, name: &str, options: RouteOptions, handler: H) -> Self {
        self.with(|parts| parts.services.route_with(name, options, handler))
    }

    /// Adds a notification route whose handler is a closure that takes extractors as arguments.
    ///
    /// A request to such a route receives an empty value when the handler finishes. Conversely, a
    /// notification to a request route runs the handler and discards the response.
    #[must_use]
    pub fn notify_route<Args, H: NotifyFn<Args>>(self, name: &str, handler: H) -> Self {
        self.with(|parts| parts.services.notify_route(name, handler))
    }

    /// Keeps only the named services among those added so far, so that one binary can fill several roles.
    #[must_use]
    pub fn only<'a>(self, services: impl IntoIterator<Item = &'a str>) -> Self {
        let kept: Vec<&str> = services.into_iter().collect();
        self.with(|parts| parts.services.retain(|name| kept.contains(&name)))
    }

    /// Sets the handler for unknown routes. Without one, calls to them fail with code 404.
    #[must_use]
    pub fn fallback(self, handler: impl Handler) -> Self {
        self.with(|parts| parts.services.fallback(handler))
    }

    /// Sets the handler for every `service.*` route that the application doesn't define. Other nodes forward
    /// such calls to this node. [`Handler::options`] determines how each route is called.
    #[must_use]
    pub fn catch_all(self, service: &str, handler: impl Handler) -> Self {
        self.with(|parts| parts.services.catch_all(service, handler))
    }

    /// Adds a value that handlers can extract as [`State`](crate::State).
    #[must_use]
    pub fn state<T: Send + Sync + 'static>(self, state: T) -> Self {
        self.with(|parts| parts.services.state(state))
    }

    /// Sets the payload format for services that don't set their own. Default: JSON.
    ///
    /// Server-side calls, room timers and the test client encode each payload for its route, and also accept
    /// `Proto` and `Raw`. Internal routes use JSON for serde types under protobuf, and under a custom format
    /// that isn't self-describing.
    ///
    /// Errors use this format too. Under protobuf, they are
    /// `string code = 1; string msg = 2; map<string, string> metadata = 3`.
    ///
    /// If only a service on another node uses a custom serializer, call it through its typed client
    /// (`#[service(client)]`).
    #[must_use]
    pub fn serializer(self, serializer: impl Into<SerializerKind>) -> Self {
        self.with(|parts| parts.services.serializer(serializer))
    }

    /// Wraps calls in a tower layer, such as one from [`from_fn`](crate::service::from_fn()). The layer that
    /// you add first sees each call first.
    ///
    /// A forwarded call passes the layers of its gate and then those of its backend. The
    /// [server's own calls](crate::service::CallOrigin::Server) bypass your layers.
    ///
    /// Each node applies its own layers. None sees a call that its gate can't route, the state protocol's
    /// acknowledgments and `$member` calls, `$session.may_move`, or the internal calls of built-in rooms.
    /// `MeterLayer` and `TraceLayer` see every origin.
    ///
    /// If a handler panics or times out, your layer receives a 500 or 504, and can replace that error:
    ///
    /// ```
    /// use dunlin::service::{Call, Next, Reply, from_fn};
    /// use dunlin::{App, Error, Result};
    ///
    /// async fn own_timeout_code(call: Call, next: Next) -> Result<Reply> {
    ///     match next.run(call).await {
    ///         Err(error) if error.code() == 504 => Err(Error::new(1001, "the server is busy")),
    ///         result => result,
    ///     }
    /// }
    ///
    /// let app = App::new().layer(from_fn(own_timeout_code));
    /// ```
    ///
    /// After a timeout, the layers have one more second. A layer is also dropped if its call is canceled, as
    /// at the end of a shutdown, so release resources in a guard.
    #[must_use]
    pub fn layer<L>(self, layer: L) -> Self
    where
        L: tower_layer::Layer<CallService> + Send + 'static,
        L::Service: tower_service::Service<Call, Response = Reply> + Clone + Send + Sync + 'static,
        <L::Service as tower_service::Service<Call>>::Error: Into<Error>,
        <L::Service as tower_service::Service<Call>>::Future: Send,
    {
        self.with(|parts| parts.services.layer(layer))
    }

    /// Adds a filter that can modify or drop each push before it is sent. Wrap a closure in
    /// [`filter_fn`](crate::service::filter_fn) to omit its argument types.
    #[must_use]
    pub fn push_filter(self, filter: impl PushFilter) -> Self {
        self.with(|parts| parts.services.push_filter(filter))
    }

    /// Adds a stage that transforms the payload of each client's call, for example to decrypt it. It receives
    /// the session, the route and the payload, and rejects the call by returning an error.
    ///
    /// Stages run exactly once, on the client's gate, in the order in which you add them and before any
    /// layer. They must not block. dunlin's own messages, such as channels and synchronized state, and the
    /// clients of protocol adapters bypass them.
    ///
    /// A stage runs when the gate reads the message, after decompression, even if previous calls are still
    /// running. A panic fails the call with 500. A node with stages keeps calls to dunlin's own routes from
    /// your catch-all and fallback handlers.
    ///
    /// ```
    /// use dunlin::{App, bytes::Bytes};
    ///
    /// fn invert(body: &[u8]) -> Bytes {
    ///     body.iter().map(|byte| !byte).collect()
    /// }
    ///
    /// let app = App::new()
    ///     .inbound(|_, _, body| Ok(invert(&body)))
    ///     .outbound(|_, _, body| invert(&body));
    /// ```
    #[must_use]
    pub fn inbound(
        self,
        stage: impl Fn(&Session, &str, Bytes) -> Result<Bytes, Error> + Send + Sync + 'static,
    ) -> Self {
        self.with(|parts| parts.services.pipeline.inbound.push(Box::new(stage)))
    }

    /// Adds a stage that transforms the payload of each response, error and push, after all layers and push
    /// filters. The rules of [`inbound`](Self::inbound) apply. For a response, the route is that of its
    /// request, or empty if the gate doesn't know it. A panic closes the session.
    ///
    /// A push is transformed once per recipient, before compression, and not again when it is replayed after
    /// a resume or moves to another gate.
    #[must_use]
    pub fn outbound(self, stage: impl Fn(&Session, &str, Bytes) -> Bytes + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.services.pipeline.outbound.push(Box::new(stage)))
    }

    /// Sets the error body for all clients but pitaya's. Default: `{"code":…,"message":…}`. Protobuf can't
    /// encode this value, so use [`error_bytes`](Self::error_bytes) there.
    #[must_use]
    pub fn error_body(self, body: impl Fn(&Error) -> serde_json::Value + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.services.error_body(body))
    }

    /// Writes the error responses for clients whose protocol has no error flag, such as nano's. They decode
    /// an error as the response that they expect, so write the fields that all your responses share. Other
    /// clients still receive the flag and the usual body.
    ///
    /// Without this, such a client gets no response to a failed request under protobuf or another format
    /// without field names, because it could decode the usual body as a success.
    ///
    /// ```
    /// use dunlin::{App, Protobuf};
    /// use prost::Message;
    ///
    /// #[derive(Message)]
    /// struct Status {
    ///     #[prost(uint32, tag = "1")]
    ///     code: u32,
    /// }
    ///
    /// let app = App::new().serializer(Protobuf);
    /// let app = app.error_bytes(|error| Status { code: error.code() }.encode_to_vec());
    /// ```
    #[must_use]
    pub fn error_bytes(self, bytes: impl Fn(&Error) -> Vec<u8> + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.services.error_bytes(bytes))
    }

    /// Assigns short codes to routes. Clients receive them in the handshake. Codes start at 1.
    #[must_use]
    pub fn dictionary<R: Into<String>>(self, routes: impl IntoIterator<Item = (R, u16)>) -> Self {
        self.with(|parts| {
            parts.dictionary.extend(routes.into_iter().map(|(route, code)| (route.into(), code)));
        })
    }

    /// Adds a validator: a callback that accepts or rejects each client based on its handshake. It can reject
    /// with a code, store values in the session, and return data to the client. Validators run in the order
    /// in which you add them, and all of them must accept the client.
    ///
    /// They run again on the existing session when its client resumes with changed credentials, reloads its
    /// page, renews its login or is [rechecked](crate::Users::recheck). They must then bind the same user
    /// again. Whatever they bind, set, share or join takes effect only after all of them have accepted.
    ///
    /// During such a run:
    ///
    /// - Pushes, kicks, timers, `on_close`, spawned tasks, and `take` or `with_or_insert` on an existing
    ///   value take effect immediately. Timers that start during a resume or reload are dropped.
    /// - `remote_addr` and `UpgradeHeaders` describe the client's newest connection. If the validators read
    ///   headers, a renewing client first resumes on a new connection, which carries its current cookies.
    /// - A rejection of a handshake ends the session only if that is detached, and the client isn't another
    ///   page. The close reason is `Relogin`. A guest's session survives a rejected renewal.
    /// - A client that has made no call since a logout gets a new session if the validators bind any user.
    ///
    /// ```
    /// use dunlin::{Admitted, App, Refusal};
    ///
    /// let app = App::new().validate(|session, handshake| async move {
    ///     match handshake.user["token"].as_str() {
    ///         Some("secret") => session.bind("ann").await?,
    ///         _ => return Err(Refusal::new(401, "log in first")),
    ///     }
    ///     Ok(Admitted::new())
    /// });
    /// # drop(app);
    /// ```
    #[doc(alias = "authenticate", alias = "on_auth")]
    #[must_use]
    pub fn validate<F, Fut>(self, validator: F) -> Self
    where
        F: Fn(Session, HandshakeRequest) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Admission> + Send + 'static,
    {
        self.with(|parts| parts.validators.push(Arc::new(validator)))
    }

    /// Adds a validator that runs before those of [`validate`](Self::validate), even if you add it later. Use
    /// it for deployment-specific checks, such as `clients.jwt` tokens, on top of your application's own
    /// rules. All validators must accept the client, and later ones see the uid and values that this one
    /// sets.
    #[must_use]
    pub fn validate_first<F, Fut>(self, check: F) -> Self
    where
        F: Fn(Session, HandshakeRequest) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Admission> + Send + 'static,
    {
        self.with(|parts| parts.first_checks.push(Arc::new(check)))
    }

    /// Limits each user to one session. [`Session::bind`] closes the user's previous session and waits for
    /// its handlers to finish. That session's client is kicked with the code `replaced` and doesn't reconnect
    /// automatically. In a cluster, the limit covers all gates, provided that every node enables it.
    ///
    /// ```
    /// use dunlin::{App, Logins, Msg, Session};
    ///
    /// let app = App::new().logins(Logins::newest_wins());
    /// let app = app.route("Chat.login", |session: Session, Msg(name): Msg<String>| async move {
    ///     session.bind(name).await?; // the user's previous session has ended
    ///     Ok(session.login_token().map(|token| token.to_string()))
    /// });
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn logins(self, logins: Logins) -> Self {
        self.with(|parts| parts.logins = Some(logins))
    }

    /// Runs `hook` once clients can connect, on the tokio runtime that called [`start`](Self::start).
    #[must_use]
    pub fn on_started(self, hook: impl Fn(&Node) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.on_started.push(Box::new(hook)))
    }

    /// Makes `/readyz` fail until you call [`Node::mark_ready`]. Use it if you open other ports after
    /// [`start`](Self::start), so that a load balancer sends no request to a port that is still closed.
    #[must_use]
    pub fn defer_readiness(self) -> Self {
        self.with(|parts| parts.defers_readiness = true)
    }

    /// Runs `hook` when a session completes its handshake. It runs on the session's shard and must not block.
    #[doc(alias = "on_connect")]
    #[must_use]
    pub fn on_opened(self, hook: impl Fn(&Session) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_opened.push(Box::new(hook)))
    }

    /// Runs `hook` when a session is bound to a uid.
    #[doc(alias = "on_login")]
    #[must_use]
    pub fn on_bound(self, hook: impl Fn(&Session) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_bound.push(Box::new(hook)))
    }

    /// Runs `hook` when an opened session ends. It runs on the session's shard and must not block.
    ///
    /// When a client leaves, its session ends after its last accepted call. If only one running request
    /// remains, it ends immediately, unless it is in a room, so a handler can wait for its own session to
    /// close.
    #[doc(alias = "on_disconnect")]
    #[must_use]
    pub fn on_closed(self, hook: impl Fn(&Session, &CloseReason) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_closed.push(Box::new(hook)))
    }

    /// Runs `hook` on the gate when a nano, pomelo or pitaya client loses a seat, a group or a message, for
    /// example in a node's crash. Unlike dunlin's own clients, it can't read the notice and rejoin.
    ///
    /// After a lost seat or group, the gate disconnects such a client, so that its own reconnect logic runs.
    /// Return [`Recovery::Handled`] to prevent that. An error, a panic and exceeding `request_timeout` count
    /// as [`Recovery::Unhandled`]. A second hook replaces the first.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use dunlin::{App, Error, Recovery, ResultExt};
    /// use serde_json::{Value, json};
    ///
    /// let app = App::new().on_client_loss(|session, loss| async move {
    ///     if loss.is_replaced {
    ///         return Ok(Recovery::Unhandled);
    ///     }
    ///
    ///     for seat in loss.seats.iter().filter(|seat| seat.service == "Scene") {
    ///         let scene_id: i64 = seat.room.parse().or_internal()?;
    ///         // The player may enter another scene meanwhile.
    ///         while !seat.is_superseded(&session) {
    ///             match session.call::<Value>("Scene.enter", &json!({ "sceneId": scene_id })).await {
    ///                 Ok(_) => break,
    ///                 // A crashed host's rooms are unavailable for a few seconds.
    ///                 Err(error) if error.code() == Error::UNAVAILABLE => {
    ///                     tokio::time::sleep(Duration::from_millis(500)).await;
    ///                 }
    ///                 Err(error) => return Err(error),
    ///             }
    ///         }
    ///     }
    ///
    ///     if loss.has_lost_state {
    ///         session.call::<Value>("Chat.join", &()).await?;
    ///     }
    ///     Ok(Recovery::Handled)
    /// });
    /// ```
    #[must_use]
    pub fn on_client_loss<F>(self, hook: impl Fn(Session, ClientLoss) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Recovery, Error>> + Send + 'static,
    {
        let hook = Arc::new(hook);
        self.with(|parts| {
            parts.hooks.on_client_loss = Some(Box::new(move |session, loss| {
                // Call the hook inside the future, where a panic is caught.
                let hook = hook.clone();
                Box::pin(async move { hook(session, loss).await })
            }));
        })
    }

    /// Runs `hook` when a client loses its connection but may still resume its session. From then on, its
    /// pushes are queued. Requires [`GateConfig::resume`]. The hook runs on the session's shard and must not
    /// block.
    #[doc(alias = "on_offline")]
    #[must_use]
    pub fn on_detached(self, hook: impl Fn(&Session) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_detached.push(Box::new(hook)))
    }

    /// Runs `hook` when a client resumes its session, with the number of pushes that the client missed. It
    /// runs on the session's shard and must not block.
    #[doc(alias = "on_reconnect")]
    #[must_use]
    pub fn on_resumed(self, hook: impl Fn(&Session, &Resumed) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_resumed.push(Box::new(hook)))
    }

    /// Runs `hook` when a named group gains its first member on this node or loses its last one. The hook
    /// must not block. Concurrent changes can be reported out of order, so check the group's
    /// [`count`](crate::LocalGroup::count).
    #[must_use]
    pub fn on_group_changed(self, hook: impl Fn(&LocalGroup) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_group_changed.push(Box::new(hook)))
    }

    /// Lists the API versions that the application supports besides its own, which is its API document's ID.
    /// A client that reports any other version is still admitted, but receives an event that marks it as
    /// outdated. If you never call this, no client receives that event. Further calls extend the list.
    ///
    /// `dunlin-node` sets the application's own version if its `gen` feature is enabled. Otherwise, the first
    /// listed version counts as the current one.
    ///
    /// ```
    /// // Keep supporting the previous release's clients. `gen id` printed that release's version.
    /// let app = dunlin::App::new().api_versions(&["3f2a9c1b"]);
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn api_versions(self, versions: &[&str]) -> Self {
        self.with(|parts| parts.api_versions.serve(versions))
    }

    /// Serves a static file on the client port, for example at `/` or `/app.js`.
    ///
    /// Responses support `ETag`, ranges and gzip; this call compresses the file. Paths are compared after
    /// percent-decoding, and `/help` redirects to a page at `/help/`.
    ///
    /// Pages have no restrictions unless you set a
    /// [`content_security_policy`](Self::content_security_policy).
    ///
    /// The methods are `GET` and `HEAD`, and the query is ignored. An idle connection stays open for 75 s,
    /// unless an eighth of all connections already do. A request with `Cache-Control: no-cache` closes it, so
    /// that a check for a new version can reach other nodes.
    ///
    /// All downloads share one copy of a file. Each adds about 64 KiB for TLS, and the kernel's send buffer.
    /// One that stalls is cut off after `write_timeout`, or on Linux after up to six times that.
    ///
    /// A file's `ETag` is the same on all nodes, and a browser receives 304 for an unchanged one. Files of
    /// 1 KiB or more are compressed, except audio, video and bitmap images. Uncompressed files support
    /// ranges, so media can seek and downloads can resume. A redirect keeps a reverse proxy's path prefix.
    ///
    /// ```
    /// let app = dunlin::App::new()
    ///     .page("/", "text/html; charset=utf-8", r#"<!doctype html><script type="module" src="/app.js"></script>"#)
    ///     .page("/app.js", "text/javascript", "document.body.append('hello')");
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn page(self, path: &str, content_type: &str, body: impl Into<Bytes>) -> Self {
        self.with(|parts| parts.pages.insert(path, content_type, body.into()))
    }

    /// Serves a file that is already compressed, as in a Unity export. `content_type` is that of its content.
    ///
    /// After a [`page`](Self::page) with the same path, this adds a form for the clients that accept the
    /// encoding. Otherwise, all clients receive it.
    ///
    /// ```
    /// use dunlin::{App, ContentEncoding};
    ///
    /// fn app() -> std::io::Result<App> {
    ///     let wasm = std::fs::read("Build/game.wasm.br")?;
    ///     let app = App::new();
    ///     Ok(app.compressed_page("/Build/game.wasm.br", "application/wasm", ContentEncoding::Brotli, wasm))
    /// }
    /// ```
    #[must_use]
    pub fn compressed_page(
        self,
        path: &str,
        content_type: &str,
        encoding: ContentEncoding,
        body: impl Into<Bytes>,
    ) -> Self {
        self.with(|parts| parts.pages.insert_compressed(path, content_type, encoding, body.into()))
    }

    /// Adds a header to the pages whose paths start with `prefix`. For each name, the longest prefix wins, and
    /// an empty value omits the header. It replaces dunlin's own, such as `Cache-Control`.
    ///
    /// The application fails to start with [`StartError::PageHeader`] if the header is malformed, or if it
    /// describes the body or the connection, as `Content-Length` does.
    ///
    /// ```
    /// // A Godot export with threads must be cross-origin isolated.
    /// let app = dunlin::App::new()
    ///     .page_header("/", "Cross-Origin-Opener-Policy", "same-origin")
    ///     .page_header("/", "Cross-Origin-Embedder-Policy", "require-corp")
    ///     .page_header("/music/", "Cache-Control", "max-age=86400");
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn page_header(self, prefix: &str, name: &str, value: &str) -> Self {
        self.with(|parts| parts.pages.add_header(prefix, name, value))
    }

    /// Returns the error that a [`page_header`](Self::page_header) would cause at the start.
    ///
    /// # Errors
    ///
    /// [`StartError::PageHeader`].
    #[doc(hidden)] // Hidden because it changes together with `dunlin-node`.
    pub fn check_page_headers(&self) -> Result<(), StartError> {
        self.parts.lock().as_deref().map_or(Ok(()), Parts::check_page_headers)
    }

    /// Serves `html` when a browser navigates to a path without a [page](Self::page), so that a single-page
    /// app can have links such as `/game/7`. A missing script or image is still a 404.
    #[must_use]
    pub fn fallback_page(self, html: impl Into<Bytes>) -> Self {
        self.with(|parts| parts.pages.set_fallback(html.into()))
    }

    /// Sets the `Content-Security-Policy` header for all pages. By default, and with `None`, they have none,
    /// which allows inline scripts and libraries from other hosts.
    ///
    /// ```
    /// let app = dunlin::App::new()
    ///     .page("/", "text/html", "<script src=\"https://cdn.example/vue.js\"></script>")
    ///     .content_security_policy("default-src 'self'; script-src 'self' https://cdn.example; connect-src 'self' ws: wss:");
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn content_security_policy<'a>(self, policy: impl Into<Option<&'a str>>) -> Self {
        self.with(|parts| parts.pages.set_policy(policy.into()))
    }

    /// Routes requests for `path` to a protocol adapter. A trailing slash matches everything below the path,
    /// and a leading `*` any prefix. `origin` overrides [`GateConfig::origin`]. Only for `dunlin-api`.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    #[must_use]
    pub fn adapter(
        self,
        path: &str,
        origin: Option<OriginPolicy>,
        open: impl Fn() -> Box<dyn ProtocolAdapter> + Send + Sync + 'static,
    ) -> Self {
        self.with(|parts| {
            parts.adapters.push(AdapterPath { path: path.to_owned(), origin, open: Box::new(open) });
        })
    }

    /// Lends `serve` each connection with an HTTP request that is not an upgrade, and not for a page, a health
    /// check or a protocol adapter. It runs on a shard, so it must only pass the connection on. Only for
    /// `dunlin-scripts`.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-scripts`.
    #[must_use]
    pub fn web_app(self, serve: impl Fn(LentConnection) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.web_app = Some(Box::new(serve)))
    }

    /// Makes `path` an alias for `meant`, which is `/readyz` or `/healthz`. Pages take precedence. Only for
    /// `dunlin-api`.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    #[must_use]
    pub fn health_alias(self, path: &'static str, meant: &'static str) -> Self {
        self.with(|parts| parts.pages.health_aliases.extend([(path, meant)]))
    }

    /// Changes limits, timeouts and other settings.
    #[must_use]
    pub fn configure(self, change: impl FnOnce(&mut GateConfig)) -> Self {
        self.with(|parts| parts.configure(change))
    }

    /// Returns what you have [configured](Self::configure) so far. Call it before the application starts.
    #[must_use]
    pub fn gate_config(&self) -> GateConfig {
        self.parts.lock().as_ref().map(|parts| parts.config.clone()).unwrap_or_default()
    }

    /// Whether [`configure`](Self::configure) has assigned [`GateConfig::stop_delay`].
    #[doc(hidden)] // Hidden because only `dunlin-node` merges the value with its settings.
    #[must_use]
    pub fn is_stop_delay_set(&self) -> bool {
        self.parts.lock().as_ref().is_some_and(|parts| parts.is_stop_delay_set)
    }

    /// Starts one more room thread than there are cores, unless [`GateConfig::room_threads`] is set. Use it
    /// so that one room that blocks its thread, as an interpreter may, can't stop all others.
    #[must_use]
    pub fn spare_room_thread(self) -> Self {
        self.with(|parts| parts.has_spare_room_thread = true)
    }

    /// Sets the stack size of the room threads in bytes, for rooms that recurse deeply. The default is 2 MiB.
    /// If you call this several times, the largest size applies. Unused stack costs only address space.
    #[must_use]
    pub fn room_thread_stack(self, size: usize) -> Self {
        self.with(|parts| parts.room_thread_stack = parts.room_thread_stack.max(Some(size)))
    }

    /// Adds an address on which the node accepts clients.
    #[must_use]
    pub fn listen(self, listen: impl Into<Listen>) -> Self {
        self.with(|parts| parts.listens.push(listen.into()))
    }

    /// Whether the application has not started, and has no listener, service or startup callback.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-node`.
    #[must_use]
    pub fn serves_nothing(&self) -> bool {
        self.parts.lock().as_ref().is_some_and(|parts| {
            parts.listens.is_empty() && parts.on_started.is_empty() && !parts.services.has_services()
        })
    }

    /// Returns each route's name, kind, types and docs, for tools.
    ///
    /// # Errors
    ///
    /// [`StartError`] if the routes are invalid, or if [`start`](Self::start) or [`serve`](Self::serve) has
    /// started the application. In that case, use [`Node::routes`].
    pub fn routes(&self) -> Result<Vec<Arc<RouteInfo>>, StartError> {
        match (&*self.parts.lock(), self.local.get()) {
            (Some(parts), _) => parts.services.infos().map_err(StartError::from),
            (None, Some(node)) => Ok(node.routes()),
            (None, None) => Err(StartError::Again),
        }
    }

    pub(super) fn take_parts(&self) -> Result<Parts, StartError> {
        let parts = self.parts.lock().take();
        let mut parts = parts.ok_or(StartError::Again)?;
        match parts.extensions.take_first() {
            Some(extension) => extension.install(Self::of(parts))?.take_parts(),
            None => Ok(*parts),
        }
    }
}

impl std::fmt::Debug for App {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("App").finish_non_exhaustive()
    }
}
