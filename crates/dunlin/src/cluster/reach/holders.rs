//! Finds the nodes that may hold a session's membership, so that a join's cost doesn't grow with the cluster.
//!
//! Only a node with a copy of the session can have added it, and the session's gate knows those. If the gate
//! can't list them, a join falls back to all nodes that have members in the group.

use bytes::Bytes;
use dunlin_cluster_proto::frame::ReachRequest;
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use tokio::time::timeout;

use super::keys::Key;
use super::receiving::respond;
use super::{ClusterReach, JOIN_TIMEOUT};
use crate::context::AppContext;
use crate::reach::Scope;
use crate::session::{Session, SessionId};

/// Asks a gate for the IDs of the nodes that know a session. The body is the session's ID, and the response
/// is empty if the gate isn't sure.
pub(super) const COPIES: &str = "copies";

impl ClusterReach {
    /// Returns the group's other holders that know the session, or `None` if all of them must be asked.
    pub(super) async fn find_holders(&self, key: Key, session: &Session) -> Option<Vec<NodeId>> {
        let copies = match session.gate() {
            Some(gate) if !session.is_served_here() => {
                // Asking a single holder is cheaper than asking the gate about it.
                let holder_count = self.state.lock().subscribers.holders(key).count();
                if holder_count <= 1 {
                    return None;
                }
                self.ask_for_copies(gate, session.id()).await?
            }
            _ => self.known_copies(session)?,
        };
        Some(self.holders_among(key, Some(&copies)))
    }

    /// Returns a group's other holders, and only those among `copies` if these are known.
    pub(super) fn holders_among(&self, key: Key, copies: Option<&[NodeId]>) -> Vec<NodeId> {
        let has_copy = |node: &NodeId| copies.is_none_or(|copies| copies.contains(node));
        self.state.lock().subscribers.holders(key).filter(has_copy).collect()
    }

    async fn ask_for_copies(&self, gate: NodeId, session: SessionId) -> Option<Vec<NodeId>> {
        let body = Bytes::from(session.get().to_string());
        let (_, response) = self.send_request(Scope::Nodes(&[gate]), COPIES, body).pop()?;

        let body = timeout(JOIN_TIMEOUT * self.mesh.waits.slowness, response).await.ok()?.ok()?;
        let ids: Vec<u64> = serde_json::from_slice(&body).ok()?;
        Some(ids.into_iter().map(NodeId).collect())
    }
}

/// The gate's side.
impl ClusterReach {
    pub(super) fn handle_copies(&self, app: &AppContext, peer: &Peer, request: &ReachRequest) {
        let id = serde_json::from_slice::<u64>(&request.body).ok();
        let session = id.and_then(|id| self.find_session(app, SessionId::of(id)));
        let Some(copies) = session.and_then(|session| self.known_copies(&session)) else {
            return respond(peer, request.id, Bytes::new());
        };

        let ids: Vec<u64> = copies.into_iter().chain([self.mesh.id()]).map(|node| node.0).collect();
        let body = serde_json::to_vec(&ids).expect("a list of numbers can be serialized");
        respond(peer, request.id, body.into());
    }

    /// Also finds a Go gate's session whose calls this node relays.
    pub(super) fn find_session(&self, app: &AppContext, id: SessionId) -> Option<Session> {
        app.open_sessions.get(id).or_else(|| self.mesh.copied.get(id))
    }

    /// Returns the other nodes that have a copy of the session, or `None` if this node may not know them all.
    pub(super) fn known_copies(&self, session: &Session) -> Option<Vec<NodeId>> {
        // The nodes that a Go gate's client has called don't report to each other.
        if session.alias().is_some() {
            return None;
        }

        let may_lack_copies = self.state.lock().transits.may_lack_copies(session.id());
        if may_lack_copies || !session.is_served_here() { None } else { Some(session.nodes_with_copies()) }
    }
}
