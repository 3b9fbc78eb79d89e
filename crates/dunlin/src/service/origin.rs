//! Where a call comes from.
//!
//! Invariant: the code that accepts a call decides its origin from the path on which it arrived. Neither the
//! route nor the payload has a say, so a client can't pose as the server.

use std::sync::Arc;

use super::RouteInfo;
use crate::room::{own_room, own_room_digest};

tokio::task_local! {
    /// Set by [`within_entry`].
    static ENTRY: Arc<RouteInfo>;
}

/// Where a [`Call`](super::Call) comes from. Handlers can take it as an argument.
///
/// To restrict clients, check every origin other than [`Server`](Self::Server). A check for
/// [`Client`](Self::Client) alone misses the clients of other gates.
///
/// | origin | caller | passes your layers | may call `internal` routes |
/// |---|---|---|---|
/// | `Client` | a client of this node | yes | no |
/// | `Forwarded` | a client of another gate | yes, after that gate's | no |
/// | `Handler` | your code, with `Session::call` | yes, on the gate and on the backend | yes |
/// | `Server` | room timers, `Cluster`, `Rooms`, matchmaking, the server APIs and dunlin itself | no | yes |
///
/// A `Server` call's session is a placeholder, so you can't push to it, log it in or add it to a group.
///
/// To count each client's call once, count only `Client`:
///
/// ```
/// use dunlin::service::{Call, CallOrigin, Next, Reply, from_fn};
/// use dunlin::{App, Result};
///
/// /// Logs each client's call once in the cluster: on its gate.
/// async fn audit(call: Call, next: Next) -> Result<Reply> {
///     if call.origin() == CallOrigin::Client {
///         tracing::info!(route = call.route(), "a client's call");
///     }
///     next.run(call).await
/// }
///
/// let app = App::new().layer(from_fn(audit));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallOrigin {
    /// A client of this node. Each client's call has this origin on one node only.
    Client,
    /// A client of another gate, which has forwarded the call.
    Forwarded,
    /// Your code on any node, which acts for a client with [`Session::call`](crate::Session::call).
    Handler,
    /// A room's timer, [`Cluster::call`](crate::Cluster::call), a server API or dunlin itself, on any node.
    /// There is no client, so the call's session is a placeholder that ends with the call.
    Server,
}

/// The room that is waiting for a call that it makes as a session. It travels with the call, because
/// [`own_room`] can't tell once the call has passed through the session's gate.
pub(crate) struct CallingRoom {
    pub(crate) service: String,
    /// Empty if only an entry into one of the service's rooms is waiting, as in an `admit` function.
    pub(crate) key: String,
}

impl CallingRoom {
    pub(crate) fn current() -> Option<Arc<Self>> {
        let Some(room) = own_room() else {
            let of_entry =
                |route: &Arc<RouteInfo>| Self { service: route.service().to_owned(), key: String::new() };
            return ENTRY.try_with(of_entry).ok().map(Arc::new);
        };
        Some(Arc::new(Self { service: room.service().to_string(), key: room.key().to_owned() }))
    }

    /// Returns the digest of the room whose code is running, if any.
    #[inline]
    pub(crate) fn current_digest() -> Option<u64> {
        own_room_digest()
    }
}

/// Runs an entering call. The calls that it makes as the session are then part of it, and don't wait for it.
pub(crate) fn within_entry<F: Future>(route: Arc<RouteInfo>, call: F) -> impl Future<Output = F::Output> {
    ENTRY.scope(route, call)
}

pub(crate) fn is_within_entry() -> bool {
    ENTRY.try_with(|_| ()).is_ok()
}
