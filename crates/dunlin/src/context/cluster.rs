//! The interface from the context, sessions and groups to the cluster, implemented in `cluster/hub/api.rs`.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_wire::gather::Invitation;
use tokio::time::{Instant, timeout};

use super::{AppContext, GateStats, NodeAnswer, NotReady, OwnCall};
use crate::error::Result;
use crate::group::{BroadcastError, Delivery, LocalGroup};
use crate::reach::{Kick, Push, Reached, Scope};
use crate::service::{BoxFuture, Reply, RouteEntry};
use crate::session::revocations::Revocation;
use crate::session::{Caller, CloseReason, Rechecked, Session, SessionId};

/// How long a call waits for this node to finish joining. Other nodes see its record at most one registry
/// poll before the node itself does.
const JOIN_WAIT: Duration = Duration::from_secs(2);

/// Other nodes know of a seat until this is dropped.
pub(crate) type SeatAnnouncement = Box<dyn Send + Sync>;

pub(crate) trait NodeCluster: Any + Send + Sync {
    fn id(&self) -> NodeId;

    /// Whether the registry lists a node.
    fn has_node(&self, id: NodeId) -> bool;

    /// See [`Cluster::may_have_been_absent`](super::Cluster::may_have_been_absent).
    fn may_have_been_absent(&self, since: Instant) -> bool;

    /// See [`Revocations::split_time`](crate::session::revocations::Revocations::split_time).
    fn split_time(&self) -> Option<Duration>;

    /// Returns a route that forwards to other nodes, if any node runs its service.
    fn route(&self, name: &str) -> Option<Arc<RouteEntry>>;

    /// Returns the serializer that another node has announced for a route.
    fn serializer_name(&self, route: &str) -> Option<String>;

    /// Returns the other nodes' services that take bytes only within JSON.
    fn services_tagging_bytes(&self) -> BTreeSet<String>;

    /// Calls a route on one of the nodes that serve it.
    fn call<'a>(&'a self, app: &'a Arc<AppContext>, call: &'a OwnCall<'_>) -> BoxFuture<'a, Result<Reply>>;

    /// Calls a route as a session, through the session's gate.
    fn call_as<'a>(
        &'a self,
        session: &'a Session,
        caller: Caller,
        route: &str,
        body: Bytes,
    ) -> BoxFuture<'a, Result<Reply>>;

    /// Calls a route concurrently on all other nodes that serve it.
    fn call_others<'a>(&'a self, call: &'a OwnCall<'_>) -> BoxFuture<'a, Vec<NodeAnswer<Reply>>>;

    fn call_node<'a>(&'a self, node: NodeId, call: &'a OwnCall<'_>) -> BoxFuture<'a, Result<Reply>>;

    /// IDs of the nodes that [`call_others`](Self::call_others) would call.
    fn others_with(&self, service: &str) -> Vec<u64>;

    /// Those of them that accept calls, in the order in which a call with this key prefers them.
    fn others_for_key(&self, service: &str, key: &[u8]) -> Vec<u64>;

    /// Sends a session's changed state to a node with a copy.
    #[cfg(feature = "cluster")]
    fn update_copy(&self, peer: &dunlin_links::Peer, update: dunlin_cluster_proto::frame::Altered);

    /// Applies a recheck on all other nodes that respond.
    fn spread_recheck<'a>(&'a self, record: &'a Revocation) -> BoxFuture<'a, Rechecked>;

    /// Reports a local session's end to every node with a copy.
    fn handle_end(&self, session: &Session, reason: &CloseReason);

    /// Whether a key or a callback may have routed the session's current call here.
    fn is_in_keyed_call(&self, session: &Session) -> bool;

    /// Called when a non-member is removed from a named group.
    fn handle_absent_member(&self, session: &Session, group: &str);

    /// Tells the other nodes that a user has a seat in one of this node's rooms of a service.
    fn announce_seat(&self, service: &str, uid: &str) -> SeatAnnouncement;

    /// The other nodes that have announced such a seat. It may have ended, or its host be unreachable.
    fn hosts_of_seats(&self, service: &str, uid: &str) -> Vec<NodeId>;

    /// The hosts of these services that have never had a link to this node, so that their seats are unknown.
    fn unannounced_hosts(&self, services: &[&str]) -> Vec<NodeId>;

    /// Called when a named group may have gained its first member on this node, or lost its last.
    fn handle_group_changed(&self, group: &str);

    /// Called before each addition to a named group. The future ends the session's membership on any other
    /// node. Await it after that of [`handle_join`](Self::handle_join), or drop it if nothing was added.
    fn begin_takeover(&self, group: &LocalGroup, session: &Session) -> Option<BoxFuture<'static, ()>>;

    /// Called after each addition to a named group. The future ends when all senders know of the group.
    fn handle_join(&self, group: &LocalGroup) -> Option<BoxFuture<'static, ()>>;

    /// Sends a push to its recipients on all nodes, without waiting for them. If it's for a group, the
    /// `author`'s later joins and leaves don't overtake it.
    fn broadcast(&self, push: &Push, author: Option<SessionId>) -> Result<(), BroadcastError>;

    /// Same as [`broadcast`](Self::broadcast). The future counts the recipients.
    fn push(&self, push: &Push) -> BoxFuture<'static, Reached<Delivery>>;

    /// Returns a future that waits until this node's recent broadcasts have reached their members' gates.
    fn flush_broadcasts(&self) -> Option<BoxFuture<'static, ()>>;

    /// Sends a request to other nodes, in order with the pushes. The future collects their responses.
    fn ask(&self, scope: Scope<'_>, kind: &str, body: Bytes) -> BoxFuture<'static, Reached<Vec<Bytes>>>;

    /// Repeats a kick until all gates have it. Returns the names of those that haven't confirmed it yet.
    fn complete_kick<'a>(&'a self, kick: &'a Kick) -> BoxFuture<'a, Vec<String>>;

    /// Stores a routing hint that named this gate and reached it.
    fn learn_hint(&self, hint: &str);

    /// Whether a session may follow a room's invitation to another gate.
    fn may_move_to(&self, session: &Session, invitation: &Invitation) -> bool;

    /// Returns a predicate for sessions whose gate is chosen by a room.
    fn gathered(&self) -> Box<dyn Fn(&Session) -> bool>;

    /// Fills in the numbers of session copies.
    fn count_copies(&self, stats: &mut GateStats);

    /// Checks that this gate has reached all services once, and that the health policy lets it accept
    /// clients.
    fn check_ready(&self) -> Result<(), NotReady>;

    /// Why this node's voter stopped unexpectedly, if it has.
    fn voter_failure(&self) -> Option<String>;
}

impl AppContext {
    pub(super) fn is_joining(&self) -> bool {
        self.join.get().is_some_and(|join| !join.initialized())
    }

    /// Returns the cluster once this node has joined it.
    pub(crate) fn joined_cluster(&self) -> Option<&dyn NodeCluster> {
        let cluster = self.cluster.get()?;
        if self.is_joining() { None } else { Some(cluster.as_ref()) }
    }

    /// Returns `false` while a cluster's node starts, until it has read the list of nodes.
    pub(crate) fn knows_all_nodes(&self) -> bool {
        match self.cluster.get() {
            Some(cluster) => !self.is_joining() || cluster.has_node(cluster.id()),
            None => !self.is_clustered.load(Ordering::Relaxed),
        }
    }

    /// Delays a call while the node joins. Returns `false` on timeout. The wait is boxed because it is rare.
    pub(crate) async fn wait_until_joined(&self) -> bool {
        match self.join.get() {
            Some(join) if !join.initialized() => Box::pin(timeout(JOIN_WAIT, join.wait())).await.is_ok(),
            _ => true,
        }
    }
}
