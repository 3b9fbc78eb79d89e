//! A session has moved to a gate that does not reach one of the nodes with a copy of it.
//!
//! That node still sends its pushes through the previous gate. The client has lost the node's rooms and enters them elsewhere, so it would get the broadcasts
//! of two rooms. The previous gate therefore ends the copy, drops the node's pushes, and sends a gap behind the last one that it has passed on.

use dunlin_cluster::frame::Gap;
use dunlin_ids::NodeId;

use crate::cluster::ClusterHost;
use crate::cluster::calls::convert;
use crate::session::{CloseReason, Session, SessionId};

impl ClusterHost {
    /// Asks the previous gate of a session to end the copy on a node, if that node does not know of the move.
    pub(in crate::cluster) fn report_unreached(&self, id: SessionId, node: NodeId) {
        let previous = {
            let sessions = self.handovers.sessions();
            // An announcement that the node has not confirmed may have been lost with the link.
            let entry = sessions.get(&id).filter(|entry| {
                entry.known_to.contains(&node) || entry.residence.awaited_nodes().contains(&node)
            });
            entry.and_then(|entry| entry.before.last().copied())
        };
        if let Some(peer) = previous.and_then(|gate| self.links()?.peer(gate)) {
            // A gate that is lost passes nothing on.
            peer.send(Gap { sessions: vec![id.get()], is_state_lost: true, from: node.0 }).ok();
        }
    }

    /// The gate to which sessions have moved does not reach a node.
    pub(in crate::cluster) fn handle_unreached(&self, gap: &Gap) {
        let node = NodeId(gap.from);
        for id in gap.sessions.iter().copied().map(SessionId::of) {
            let Some(session) = self.note_unreached(id, node) else { continue };
            self.report_unreached(id, node);
            let holder =
                session.with_copies(|copies| copies.peers().find(|peer| peer.node_id() == node).cloned());
            if let Some(peer) = holder.flatten() {
                // A node that is not reached gets the list of existing sessions on its next link.
                peer.send(convert::ended(id, &CloseReason::GateLost, false)).ok();
            }
            session.forget_node(node);
            self.copied.remove(id, node);
            self.report_state_lost(std::slice::from_ref(&session), node, None);
        }
    }

    /// Returns the session, unless it has not left this gate or the node was noted before.
    fn note_unreached(&self, id: SessionId, node: NodeId) -> Option<Session> {
        let mut sessions = self.handovers.sessions();
        let entry = sessions.get_mut(&id)?;
        if entry.residence.moved_to().is_none() || entry.unreached.contains(&node) {
            return None;
        }
        entry.unreached.push(node);
        Some(entry.session.clone())
    }

    /// Whether the pushes of a node for a session that has left this gate are dropped.
    pub(in crate::cluster) fn is_unreached(&self, id: SessionId, node: NodeId) -> bool {
        self.handovers.sessions().get(&id).is_some_and(|entry| entry.unreached.contains(&node))
    }
}
