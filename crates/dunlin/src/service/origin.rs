//! Where a call comes from.
//!
//! Invariant: the code that accepts a call decides its origin from the path on which it arrived. Neither the
//! route nor the payload has a say, so a client can't pose as the server.

use std::sync::Arc;

use crate::room::own_room;

/// Where a [`Call`](super::Call) comes from. Handlers can take it as an argument.
///
/// To restrict clients, check every origin other than [`Server`](Self::Server). A check for
/// [`Client`](Self::Client) alone misses the clients of other gates.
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
    pub(crate) key: String,
}

impl CallingRoom {
    pub(crate) fn current() -> Option<Arc<Self>> {
        let room = own_room()?;
        Some(Arc::new(Self { service: room.service().to_string(), key: room.key().to_owned() }))
    }
}
