//! Server-side calls: the application calls a service on this or another node, without a client.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{OptionFuture, join};
use tokio::time::Instant;

use super::{AppContext, deadline_in};
use crate::edge::run_until;
use crate::error::{Error, Result};
use crate::room::RoomAddress;
use crate::serializer::{FromPayload, SerializerKind, ToPayload};
use crate::service::{
    AppParts, BoxFuture, Call, CallKind, CallOrigin, Extract, FromApp, Reply, Router, Wait,
};
use crate::session::{CloseReason, Session};

/// Calls services on any node in the cluster, or on this node if there is no cluster.
///
/// Handlers, hooks and ticks can take it as an argument. Its calls have no client. A handler that takes a
/// `Session` receives one that rejects pushes and ends with the call. A handler that takes `Uid` rejects the
/// call. To act for a client, use [`Session::call`].
///
/// ```
/// use dunlin::{App, Cluster, Msg, Result, service};
///
/// struct Bank;
///
/// #[service(client)]
/// impl Bank {
///     #[request(idempotent)]
///     async fn balance(&self, Msg(account): Msg<String>) -> Result<u64> {
///         Ok(account.len() as u64)
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = App::new().service(Bank).local().await?;
/// let cluster: Cluster = node.cluster();
/// assert_eq!(BankClient::balance(&cluster, &"ann".to_owned()).await?, 3);
/// assert_eq!(cluster.call::<u64>("Bank.balance", &"bob").await?, 3);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Cluster(Weak<AppContext>);

/// Options for a server-side call through [`Cluster`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct CallOptions {
    /// How long to wait for the response. Default: the same timeout as for client requests.
    pub timeout: Option<Duration>,
    /// Selects the node: equal keys go to the same node as long as the same nodes run the service. For a room
    /// service, this is the room's key.
    pub key: Option<Vec<u8>>,
}

impl CallOptions {
    /// Sets how long to wait for the response.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets the key that selects the node.
    #[must_use]
    pub fn key(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.key = Some(key.into());
        self
    }
}

/// One node's response to [`Cluster::call_all`].
#[doc(alias = "NodeResponse")]
#[derive(Debug)]
#[non_exhaustive]
pub struct NodeAnswer<T> {
    /// The node's ID, or 0 outside a cluster.
    pub node: u64,
    /// The handler's result, or the error that prevented a response.
    pub answer: Result<T>,
}

/// A server-side call with its encoded payload.
#[derive(Debug, Clone)]
pub(crate) struct OwnCall<'a> {
    pub(crate) route: &'a str,
    pub(crate) body: Bytes,
    pub(crate) key: Option<&'a [u8]>,
    timeout: Duration,
}

impl OwnCall<'_> {
    /// Returns the deadline for an attempt that starts now.
    pub(crate) fn deadline(&self) -> Instant {
        deadline_in(self.timeout)
    }
}

impl Cluster {
    pub(crate) const fn new(app: Weak<AppContext>) -> Self {
        Self(app)
    }

    /// Calls a route on a node that serves it, preferring this one. The payload and the response use the
    /// route's serializer. Wrap protobuf messages in `Proto`.
    ///
    /// # Errors
    ///
    /// The handler's [`Error`], or code 404 if no node serves the route, 503 if none is reachable or the
    /// connection drops before the response, 504 on a timeout, and 529 if too many messages are queued for
    /// the node.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the call may still run.
    pub async fn call<T: FromPayload>(&self, route: &str, body: &(impl ToPayload + ?Sized)) -> Result<T> {
        self.call_with(route, body, &CallOptions::default()).await
    }

    /// Same as [`call`](Self::call), with options.
    ///
    /// # Errors
    ///
    /// Same as [`call`](Self::call).
    ///
    /// # Cancel safety
    ///
    /// Same as [`call`](Self::call).
    pub async fn call_with<T: FromPayload>(
        &self,
        route: &str,
        body: &(impl ToPayload + ?Sized),
        options: &CallOptions,
    ) -> Result<T> {
        self.call_typed(route, body, options, None).await
    }

    /// `declared` is the service's own serializer, if the caller knows it.
    pub(crate) async fn call_typed<T: FromPayload>(
        &self,
        route: &str,
        body: &(impl ToPayload + ?Sized),
        options: &CallOptions,
        declared: Option<&SerializerKind>,
    ) -> Result<T> {
        let app = self.app()?;
        // Other nodes' serializers are unknown until this node has joined.
        if app.is_joining() && !app.serves(route) {
            let has_joined = app.wait_until_joined().await;
            if !has_joined && app.own_routes()?.own(route).is_none() {
                return Err(Error::unknown_route());
            }
        }
        let serializer = app.find_serializer(route, declared).unwrap_or_else(|| app.serializer.clone());

        let call = app.own_call(route, body.to_payload(&serializer)?, options);
        decode_reply(&serializer, app.respond(&call).await)
    }

    /// Same as [`call_with`](Self::call_with), but sends and returns raw bytes.
    ///
    /// # Errors
    ///
    /// Same as [`call`](Self::call).
    ///
    /// # Cancel safety
    ///
    /// Same as [`call`](Self::call).
    pub async fn call_raw(
        &self,
        route: &str,
        body: impl Into<Bytes> + Send,
        options: &CallOptions,
    ) -> Result<Bytes> {
        let app = self.app()?;
        let call = app.own_call(route, body.into(), options);
        Ok(app.respond(&call).await?.into_body())
    }

    /// Calls a route concurrently on all nodes that serve it.
    ///
    /// # Errors
    ///
    /// [`Error`] if the payload can't be serialized or this node isn't running. Per-node errors are in the
    /// list.
    ///
    /// # Cancel safety
    ///
    /// Same as [`call`](Self::call).
    pub async fn call_all<T: FromPayload>(
        &self,
        route: &str,
        body: &(impl ToPayload + ?Sized),
    ) -> Result<Vec<NodeAnswer<T>>> {
        let app = self.app()?;
        // Fails during startup.
        app.own_routes()?;
        let options = CallOptions::default();
        let serializer = app.serializer_of(route);
        let call = app.own_call(route, body.to_payload(&serializer)?, &options);
        let responses = app.respond_on_all(&call).await;
        let decoded = |NodeAnswer { node, answer: response }| NodeAnswer {
            node,
            answer: decode_reply(&serializer, response),
        };
        Ok(responses.into_iter().map(decoded).collect())
    }

    /// Calls a route concurrently on all other nodes that serve it, with raw bytes. The timeout applies per
    /// node. The future's first poll fixes the order of these calls relative to other calls to the same
    /// nodes.
    ///
    /// # Errors
    ///
    /// [`Error`] if this node has stopped. Per-node errors are in the list.
    ///
    /// # Cancel safety
    ///
    /// Same as [`call`](Self::call).
    pub async fn call_others_raw(
        &self,
        route: &str,
        body: impl Into<Bytes> + Send,
        options: &CallOptions,
    ) -> Result<Vec<NodeAnswer<Bytes>>> {
        let app = self.app()?;
        let Some(cluster) = app.joined_cluster() else { return Ok(Vec::new()) };
        let responses = cluster.call_others(&app.own_call(route, body.into(), options)).await;
        let raw = |NodeAnswer { node, answer: response }| NodeAnswer {
            node,
            answer: response.map(Reply::into_body),
        };
        Ok(responses.into_iter().map(raw).collect())
    }

    /// Same as [`call_others_raw`](Self::call_others_raw), but calls a single node that runs services.
    ///
    /// # Errors
    ///
    /// The handler's [`Error`], or code 404 if the node lacks the route and 503 if it is unreachable.
    ///
    /// # Cancel safety
    ///
    /// Same as [`call`](Self::call).
    pub async fn call_node_raw(
        &self,
        node: dunlin_ids::NodeId,
        route: &str,
        body: impl Into<Bytes> + Send,
        options: &CallOptions,
    ) -> Result<Bytes> {
        let app = self.app()?;
        let cluster = app
            .joined_cluster()
            .ok_or_else(|| Error::unavailable("the node has not joined a cluster").undelivered())?;
        cluster.call_node(node, &app.own_call(route, body.into(), options)).await.map(Reply::into_body)
    }

    /// Whether this node may have been missing from the registry at any point after `since`, in which case
    /// calls to all nodes may have skipped it. A node that was paused, cut off or without a quorum can't rule
    /// that out until it renews its record. Always `false` outside a cluster.
    #[must_use]
    pub fn may_have_been_absent(&self, since: Instant) -> bool {
        let Some(app) = self.0.upgrade() else { return false };
        app.is_joining() || app.cluster.get().is_some_and(|cluster| cluster.may_have_been_absent(since))
    }

    /// Returns the IDs of the other nodes that host a service.
    #[must_use]
    pub fn other_nodes_with(&self, service: &str) -> Vec<u64> {
        self.0.upgrade().and_then(|app| Some(app.joined_cluster()?.others_with(service))).unwrap_or_default()
    }

    /// Returns the IDs of the other nodes that accept a service's calls, in the order in which a call with
    /// this [key](CallOptions::key) prefers them.
    #[doc(hidden)] // Hidden because only `dunlin-api` keeps backups by key.
    #[must_use]
    pub fn other_nodes_for_key(&self, service: &str, key: &[u8]) -> Vec<u64> {
        let nodes = self.0.upgrade().and_then(|app| Some(app.joined_cluster()?.others_for_key(service, key)));
        nodes.unwrap_or_default()
    }

    pub(crate) fn app(&self) -> Result<Arc<AppContext>> {
        self.0.upgrade().ok_or_else(|| Error::unavailable("the node has stopped"))
    }
}

impl AppContext {
    /// Returns the serializer of a route on this or another node.
    pub(crate) fn serializer_of(&self, route: &str) -> SerializerKind {
        self.find_serializer(route, None).unwrap_or_else(|| self.serializer.clone())
    }

    /// Other nodes announce only a serializer's name. A custom one must be `declared`, or in use on this
    /// node.
    fn find_serializer(&self, route: &str, declared: Option<&SerializerKind>) -> Option<SerializerKind> {
        let router = self.own_routes.get()?;
        if let Some(entry) = router.own(route) {
            return Some(entry.serializer().clone());
        }

        let name = self.cluster.get()?.serializer_name(route)?;
        let in_use = router.serializers().map(|(_, serializer)| serializer);
        let built_in = [&SerializerKind::Json, &SerializerKind::Protobuf];
        declared.into_iter().chain(built_in).chain(in_use).find(|known| known.name() == name).cloned()
    }

    pub(crate) fn own_call<'a>(&self, route: &'a str, body: Bytes, options: &'a CallOptions) -> OwnCall<'a> {
        let timeout = options.timeout.unwrap_or(self.gate.request_timeout);
        OwnCall { route, body, key: options.key.as_deref(), timeout }
    }

    /// Sends a server-side call to any node that runs its service.
    fn respond<'a>(self: &'a Arc<Self>, call: &'a OwnCall<'_>) -> BoxFuture<'a, Result<Reply>> {
        if let Some(cluster) = self.joined_cluster() {
            return cluster.call(self, call);
        }
        // Boxed, so that calling crates don't each compile this future.
        Box::pin(async move {
            self.wait_until_joined().await;
            match self.joined_cluster() {
                Some(cluster) => cluster.call(self, call).await,
                // If the node joins meanwhile, the reply may be a room's address.
                None => match (self.call_here(call).await?, self.joined_cluster()) {
                    (reply, Some(cluster)) if reply.host().is_some() => cluster.call(self, call).await,
                    (reply, _) => Ok(reply),
                },
            }
        })
    }

    fn respond_on_all<'a>(
        self: &'a Arc<Self>,
        call: &'a OwnCall<'_>,
    ) -> BoxFuture<'a, Vec<NodeAnswer<Reply>>> {
        Box::pin(async move {
            let cluster = self.joined_cluster();
            let here = if self.serves(call.route) { Some(self.call_here(call)) } else { None };
            let here = OptionFuture::from(here);
            let others = OptionFuture::from(cluster.map(|cluster| cluster.call_others(call)));
            let (here, others) = join(here, others).await;
            let node = cluster.map_or(0, |cluster| cluster.id().0);
            let here = here.map(|response| NodeAnswer { node, answer: response });
            here.into_iter().chain(others.into_iter().flatten()).collect()
        })
    }

    pub(crate) fn own_routes(&self) -> Result<&Router> {
        self.own_routes.get().ok_or_else(|| Error::unavailable("the node is starting"))
    }

    pub(crate) fn serves(&self, route: &str) -> bool {
        self.own_routes.get().is_some_and(|router| router.own(route).is_some())
    }

    pub(crate) async fn call_here(self: &Arc<Self>, call: &OwnCall<'_>) -> Result<Reply> {
        let room = call.key.map(RoomAddress::from_key);
        self.run(call.route, call.body.clone(), room, call.timeout).await
    }

    /// Runs a call that a local room has scheduled.
    pub(crate) async fn call_room(
        self: &Arc<Self>,
        room: RoomAddress,
        route: &str,
        body: Bytes,
    ) -> Result<Reply> {
        self.run(route, body, Some(room), self.gate.request_timeout).await
    }

    async fn run(
        self: &Arc<Self>,
        route: &str,
        body: Bytes,
        room: Option<RoomAddress>,
        timeout: Duration,
    ) -> Result<Reply> {
        let deadline = deadline_in(timeout);
        let router = self.own_routes()?;
        let entry = router.own(route).ok_or_else(Error::unknown_route)?;

        let session = Session::placeholder(self.clone());
        // A scheduled call may wait indefinitely, because it has no caller that could retry it.
        let wait = match room {
            Some(RoomAddress::Room(_)) => Wait::UNLIMITED,
            _ => Wait::within(timeout),
        };
        if let Some(room) = room {
            session.set(room);
        }

        let _ending = EndsWithCall(session.clone());
        let mut call = Call::new(CallOrigin::Server, session, entry, CallKind::Request, body);
        call.wait = wait;
        let outcome = run_until(router.run(call), deadline).await;
        outcome.into_result(route, CallKind::Request, self, || (0, None))
    }
}

/// Ends a server-side call's session, even if the caller gives up: the handler may have bound it or joined
/// groups.
struct EndsWithCall(Session);

impl Drop for EndsWithCall {
    fn drop(&mut self) {
        self.0.finish(&CloseReason::ByServer, || {});
    }
}

pub(crate) fn decode_reply<T: FromPayload>(serializer: &SerializerKind, reply: Result<Reply>) -> Result<T> {
    let value = T::from_payload(&reply?.into_body(), serializer);
    value.map_err(|error| Error::internal("malformed response from a service").with_cause(error))
}

impl Extract for Cluster {
    fn extract(call: &mut Call) -> Result<Self> {
        Self::from_app(call.entry().parts())
    }
}

impl FromApp for Cluster {
    fn from_app(app: &AppParts) -> Result<Self> {
        Ok(Self(app.groups().app()))
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").finish_non_exhaustive()
    }
}
