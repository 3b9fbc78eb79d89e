//! The gate that had a session gives it away in two steps.
//!
//! ```text
//! installed   the next gate has the client: pushes go there. Calls that began here still run, and may enter rooms or follow them.
//! done        no ordered call runs here: the next gate gets the rooms, the groups and the nodes with copies, and starts its own calls.
//! ```
//!
//! Invariant: one gate at a time routes a session's calls to its rooms. So the call that follows a room reaches the next host before all others. A room on
//! this node keeps its member, which is a session of another gate from then on.

use std::sync::Arc;

use dunlin_cluster::frame::{Client, Late};
use dunlin_handover::Installation;
use dunlin_handover::limits::PASS_TIMEOUT;
use dunlin_ids::NodeId;
use tokio::time::Instant;

use super::Entry;
use crate::cluster::ClusterHost;
use crate::cluster::calls::gate_link::GateLink;
use crate::edge::MoveEvent;
use crate::session::{Home, RemoteGate as _, Session, SessionChange, SessionId};

/// The progress of a session that leaves this gate.
#[derive(Default)]
pub(super) struct Leaving {
    /// User and shared values as the next gate got them with its claim.
    claimed: Option<Client>,
    /// No ordered call runs here any more.
    is_idle: bool,
    /// Nodes that may still send pushes through this gate, and the time until which it expects them to confirm the move.
    passing: Option<(Vec<NodeId>, Instant)>,
}

impl Leaving {
    /// Another gate gets the current state of the session.
    pub(super) fn claimed(session: &Session) -> Self {
        Self { claimed: Some(session.description()), ..Self::default() }
    }

    /// A node sends no more pushes through this gate.
    pub(super) fn handle_passed(&mut self, node: NodeId) {
        if let Some((nodes, _)) = &mut self.passing {
            nodes.retain(|passing| *passing != node);
        }
    }
}

impl Entry {
    /// Whether the session has left, and pushes for it may still arrive here.
    pub(super) fn is_passed_through(&self) -> bool {
        match &self.leaving.passing {
            Some((nodes, until)) => !nodes.is_empty() && Instant::now() < *until,
            None => self.residence.moved_to().is_some(),
        }
    }

    /// Whether the session has left, and this gate still has its calls or passes its pushes on. If it returned now, later pushes would overtake those.
    pub(super) fn is_departing(&self) -> bool {
        self.residence.moved_to().is_some() && (!self.residence.may_claim() || self.is_passed_through())
    }

    /// Whether a node has a copy of the session, and has not confirmed that the session has left this gate.
    pub(super) fn passes_pushes_of(&self, node: NodeId) -> bool {
        match &self.leaving.passing {
            Some((nodes, _)) => nodes.contains(&node),
            None => self.nodes_with_copies().contains(&node),
        }
    }

    /// The other nodes with a copy of the session.
    fn nodes_with_copies(&self) -> Vec<NodeId> {
        let mut nodes = self.known_to.clone();
        self.session.with_copies(|copies| nodes.extend(copies.peers().map(|peer| peer.node_id())));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

/// Number of the [`RoomsHold`] values of a session.
#[derive(Default)]
struct Holds(usize);

/// Keeps a gate from giving the rooms of a session to the next one while it changes them.
pub(in crate::cluster) struct RoomsHold(Session);

impl Drop for RoomsHold {
    fn drop(&mut self) {
        self.0.with_scratch(Holds::default, |holds| holds.0 -= 1);
        if let Some(cluster) = self.0.app().cluster.get().filter(|_| self.0.is_remote()) {
            cluster.finish_departure(self.0.id());
        }
    }
}

impl ClusterHost {
    /// Whether this node sends the session's calls to their rooms: it is the session's gate, or was so when a call began that still runs.
    pub(in crate::cluster) fn routes_calls_of(&self, session: &Session) -> bool {
        let is_leaving = |entry: &Entry| entry.session.is_same(session) && !entry.residence.may_claim();
        match &*session.home() {
            Home::Shard { .. } => true,
            Home::Gate(_) if !session.has_moved() => false,
            Home::Gate(_) => self.handovers.sessions().get(&session.id()).is_some_and(is_leaving),
            Home::NoClient(_) => false,
        }
    }

    /// While the result exists, [`routes_calls_of`](Self::routes_calls_of) does not change from `true` to `false`.
    pub(in crate::cluster) fn hold_rooms(session: &Session) -> RoomsHold {
        session.with_scratch(Holds::default, |holds| holds.0 += 1);
        RoomsHold(session.clone())
    }

    /// Another gate has a session of this one.
    pub(in crate::cluster) fn handle_installed(&self, gate: &Arc<GateLink>, id: SessionId, epoch: u64) {
        let (installation, session, agent) = {
            let mut sessions = self.handovers.sessions();
            // It may have ended here since the claim.
            let Some(entry) = sessions.get_mut(&id) else { return };
            let installation = entry.residence.handle_installed(gate.node(), epoch);
            (installation, entry.session.clone(), entry.agent.clone())
        };
        match installation {
            Installation::Complete => {}
            Installation::Known => return,
            Installation::Stale(revoked) => return self.revoke(id, Some(revoked), None),
        }
        if let Some(logins) = self.logins() {
            logins.forget(id);
        }
        gate.add_session(session.clone());
        session.leave_for(gate.clone());
        let claimed = self.handovers.sessions().get_mut(&id).and_then(|entry| entry.leaving.claimed.take());
        if let Some(claimed) = claimed {
            send_changes(&session, &claimed, gate);
        }
        if let Some(agent) = agent {
            agent.send(MoveEvent::Left);
        }
    }

    /// No ordered call of a session runs here. `is_over`: no call at all.
    pub(crate) fn handle_idle(&self, id: SessionId, is_over: bool) {
        if let Some(entry) = self.handovers.sessions().get_mut(&id) {
            entry.leaving.is_idle = true;
            if is_over {
                entry.agent = None;
            }
        }
        self.finish_departure(id);
    }

    /// Gives the next gate all that it still lacks, if nothing here changes that any more.
    fn finish_departure(&self, id: SessionId) {
        let mut sessions = self.handovers.sessions();
        let Some(entry) = sessions.get_mut(&id).filter(|entry| entry.leaving.is_idle) else { return };
        if entry.session.with_scratch(Holds::default, |holds| holds.0 > 0) == Some(true) {
            return;
        }
        let Some(next) = entry.residence.handle_idle() else { return };
        let mut nodes = entry.nodes_with_copies();
        nodes.retain(|node| self.has_node(*node));
        let known_to = nodes.iter().map(|node| node.0).collect();
        entry.leaving.passing = Some((nodes, Instant::now() + PASS_TIMEOUT));
        let (session, gate) = (entry.session.clone(), self.gate(next));
        if let Some(gate) = &gate {
            self.send_rooms(&session, gate);
        }
        drop(sessions);
        let (groups, delivered) =
            self.handovers.transits.depart(&session, &self.moving_groups(&session, next));
        let late = Late {
            session: id.get(),
            ends_ordered_call: true,
            known_to,
            groups,
            delivered,
            ..Late::default()
        };
        // A gate without a link continues by itself, with the state at the time of its claim.
        if let Some(gate) = gate {
            gate.send(late).ok();
        }
    }
}

/// Sends the next gate what running calls have changed since it has claimed the session.
fn send_changes(session: &Session, claimed: &Client, gate: &GateLink) {
    let current = session.description();
    if current.attributes != claimed.attributes {
        gate.change(session, SessionChange::SharedValues);
    }
    if current.uid != claimed.uid {
        let bound = current.uid.as_deref().map(|uid| SessionChange::Bound(uid, None));
        gate.change(session, bound.unwrap_or(SessionChange::Unbound));
    }
    if current.claims != claimed.claims {
        gate.change(session, SessionChange::Claims);
    }
}
