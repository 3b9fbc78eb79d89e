//! [`App`], the application builder: services, layers, state and limits. Read next: `sessions.rs` and
//! `web.rs`, which have more of its methods, then `launch.rs`.

mod launch;
mod sessions;
mod web;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::StartError;
use super::node::Node;
use super::parts::Parts;
use crate::context::{Cluster, GateConfig};
use crate::edge::Listen;
use crate::error::Error;
use crate::room::{RoomMount, RoomService, RoomStore};
use crate::serializer::SerializerKind;
use crate::service::{
    Call, CallService, Handler, HandlerFn, NotifyFn, PushFilter, Reply, RouteInfo, RouteOptions, Service,
};
use crate::session::Session;
use crate::session::revocations::{Revocation, RevocationLog};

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
