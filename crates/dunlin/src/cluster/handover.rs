//! Sessions that move between gates: `dunlin-handover` decides, and this module knows where each of them is on this node.
//!
//! A session has an entry from its first move to its end. `handover/claims.rs` claims sessions of other gates and answers their claims,
//! `handover/departure.rs` gives a session's rooms and groups to the next gate, `handover/passing.rs` keeps pushes in order while other nodes learn of
//! the move, `handover/groups.rs` selects the groups that move, `handover/pushes.rs` moves them without a lost or repeated broadcast.
//! `handover/frames.rs` has sessions as frames. The agents of the shards freeze and continue sessions (`edge/agent/handover.rs`).
//!
//! Invariant: frames about one session leave in the order in which its entry has changed.

mod claims;
mod departure;
mod frames;
mod groups;
mod journal;
mod passing;
mod pushes;
mod subsystem;
#[cfg(test)]
mod tests;
mod unreached;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dunlin_cluster::Peer;
use dunlin_cluster::frame::{Claimed, Installed, Late, Revoke, RoomState, SessionState};
use dunlin_handover::{Reclaim, Residence, Revocation, Time};
use dunlin_ids::NodeId;
use dunlin_wire::ClientAbilities;
use tokio::time::Instant;

pub(crate) use self::claims::{ClaimDecision, ClaimOutcome, GateClaim, SessionGate};
use self::departure::Leaving;
pub(crate) use self::frames::{Arrival, Departure};
pub(crate) use self::groups::GROUPS_FEATURE;
pub(super) use self::groups::KeyedCall;
use self::groups::Splits;
use self::pushes::Transits;
pub use self::pushes::{Audience, ClusterPush};
pub(super) use self::subsystem::HandoverSubsystem;
use super::ClusterHost;
use super::calls::convert::{reason_of_text, reason_text};
use super::calls::forward::lost;
use super::calls::gate_link::GateLink;
use super::calls::requests::Requests;
use crate::edge::{Inbox, MoveEvent, ShardHandle, ShardMessage, SlotKey, Token};
use crate::room::with_session_rooms;
use crate::session::{
    ClientId, CloseReason, Copies, Home, RemoteGate as _, Session, SessionId, SessionSeed, Transport,
};

/// The sessions of this node that have moved, or are about to.
pub(super) struct Handovers {
    began: Instant,
    sessions: Mutex<HashMap<SessionId, Entry>>,
    /// Claims of this gate that have no answer yet.
    claims: Requests<(Arc<Peer>, Claimed)>,
    /// Held while a session is looked for and created, so that this node never has two copies of one session.
    creating: Mutex<()>,
    transits: Transits,
    splits: Splits,
    /// The last nodes that have stopped in order. A session that moves at that moment still names them.
    stopped: Mutex<VecDeque<NodeId>>,
}

struct Entry {
    residence: Residence,
    session: Session,
    /// `None` when no call of a session that has moved runs here any more.
    agent: Option<AgentPlace>,
    /// Nodes with copies of the session that do not know yet that it is here.
    known_to: Vec<NodeId>,
    /// The gates that had it before.
    before: Vec<NodeId>,
    /// Nodes that the session's next gate does not reach, see `handover/unreached.rs`.
    unreached: Vec<NodeId>,
    /// The session's rooms when it was claimed, in case that the previous gate is lost.
    claimed_rooms: Vec<RoomState>,
    /// Whether this node had ended its copy of the session before the session came, which the previous gate did not know yet.
    has_lost_copy: bool,
    leaving: Leaving,
}

impl Entry {
    fn new(session: Session, residence: Residence, agent: AgentPlace) -> Self {
        Self {
            residence,
            session,
            agent: Some(agent),
            known_to: Vec::new(),
            before: Vec::new(),
            unreached: Vec::new(),
            claimed_rooms: Vec::new(),
            has_lost_copy: false,
            leaving: Leaving::default(),
        }
    }
}

/// The agent of a session.
#[derive(Clone)]
struct AgentPlace {
    shard: u16,
    slot: SlotKey,
    inbox: Arc<Inbox>,
}

impl AgentPlace {
    fn send(&self, event: MoveEvent) {
        self.inbox.send(ShardMessage::Move(self.slot, event));
    }

    /// Corrects the token of a session that has another place on this gate than on the one that has issued the token.
    fn put_into(&self, token: &mut Token) {
        (token.shard, token.slot) = (self.shard, self.slot);
    }
}

/// Whether this gate has a session that another one had claimed.
pub(crate) enum Reclaimed {
    /// It is here. `may_start`: calls that waited when it was claimed have not started elsewhere.
    Here { may_start: bool },
    /// The other gate has it, or is about to confirm that.
    Elsewhere,
}

impl Default for Handovers {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            sessions: Mutex::default(),
            claims: Requests::default(),
            creating: Mutex::default(),
            transits: Transits::default(),
            splits: Splits::default(),
            stopped: Mutex::default(),
        }
    }
}

impl Handovers {
    fn sessions(&self) -> MutexGuard<'_, HashMap<SessionId, Entry>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn creating(&self) -> MutexGuard<'_, ()> {
        self.creating.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn stopped(&self) -> MutexGuard<'_, VecDeque<NodeId>> {
        self.stopped.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Time {
        self.began.elapsed()
    }

    /// Whether a session has moved away from this node.
    pub(super) fn has_moved(&self, id: SessionId) -> bool {
        self.sessions().get(&id).is_some_and(|entry| entry.residence.moved_to().is_some())
    }
}

/// A gate that had the session.
impl ClusterHost {
    /// Takes a session back from the gate that has claimed it, because its client has returned here.
    pub(crate) fn reclaim(&self, id: SessionId) -> Reclaimed {
        let (session, may_start, reclaim) = {
            let mut sessions = self.handovers.sessions();
            let Some(entry) = sessions.get_mut(&id) else { return Reclaimed::Here { may_start: true } };
            let may_start = entry.residence.has_waiting_calls();
            (entry.session.clone(), may_start, entry.residence.reclaim(self.handovers.now()))
        };
        match reclaim {
            Reclaim::Here { revoked } => {
                self.handovers.transits.set_leaving(id, false);
                self.revoke(id, revoked, None);
                if let Some(Revocation { gate, .. }) = revoked {
                    // That gate may have reported the session as its own.
                    session.app().hooks.moved(&session, gate);
                }
                Reclaimed::Here { may_start }
            }
            Reclaim::Moved { .. } | Reclaim::Busy => Reclaimed::Elsewhere,
        }
    }

    fn revoke(&self, id: SessionId, revoked: Option<Revocation>, reason: Option<&CloseReason>) {
        let Some(Revocation { gate, epoch }) = revoked else { return };
        if let Some(gate) = self.gate(gate) {
            let reason = reason.map(reason_text).unwrap_or_default();
            // Without a link, the gate reports the session when it has one.
            gate.send(Revoke { session: id.get(), epoch, reason }).ok();
        }
    }

    /// Removes the entry of a session that has ended.
    pub(super) fn end_handover(&self, session: &Session, reason: &CloseReason) {
        let revoked = {
            let mut sessions = self.handovers.sessions();
            let is_current = |entry: &Entry| entry.session.is_same(session);
            if !sessions.get(&session.id()).is_some_and(is_current) {
                return;
            }
            sessions.remove(&session.id()).and_then(|mut entry| entry.residence.end())
        };
        self.handovers.transits.end(session.id());
        self.revoke(session.id(), revoked, Some(reason));
    }
}

/// A gate that gets the session.
impl ClusterHost {
    /// Takes a session over. Other nodes learn of it when the calls at the other gate have ended.
    pub(crate) fn install(&self, arrival: &Arrival, shard: &Arc<ShardHandle>, slot: SlotKey) -> Session {
        let Arrival { state, from, abilities, .. } = arrival;
        let id = SessionId::of(state.session);
        let agent = AgentPlace {
            shard: u16::try_from(shard.index).unwrap_or(u16::MAX),
            slot,
            inbox: shard.inbox.clone(),
        };
        self.handovers.transits.expect(state, from.node_id());
        let creating = self.handovers.creating();
        let has_used_this_node = state.rooms.iter().any(|room| room.from == self.id().0)
            || state.bound.iter().any(|(_, node)| *node == self.id().0);
        let has_lost_copy = has_used_this_node && self.remote_copy(id).is_none();
        let session = self.take_copy(id, Home::Shard { shard: shard.clone(), slot }, *abilities, state);
        session.make_resumable();
        session.expect_answers(state.running.clone(), state.dropped);
        let copies = Copies::moved(state.bound.clone());
        for peer in session.replace_copies(copies).iter().flat_map(|copies| copies.peers()) {
            self.copied.remove(id, peer.node_id());
        }
        self.copied.end(id);
        session.add_copy(from);
        self.copied.add(&session, from.node_id());
        let residence = Residence::installed(state.epoch, from.node_id());
        let known_to =
            state.known_to.iter().copied().map(NodeId).filter(|node| *node != from.node_id()).collect();
        let mut sessions = self.handovers.sessions();
        let mut before = sessions.remove(&id).map(|entry| entry.before).unwrap_or_default();
        before.retain(|gate| *gate != from.node_id());
        before.push(from.node_id());
        let claimed_rooms = state.rooms.clone();
        let entry = Entry {
            known_to,
            before,
            claimed_rooms,
            has_lost_copy,
            ..Entry::new(session.clone(), residence, agent)
        };
        sessions.insert(id, entry);
        drop((sessions, creating));
        let connection = u32::try_from(state.connection).unwrap_or(u32::MAX);
        session.set_client_id(ClientId { client: state.client_object, connection });
        session.set_expires_ms(state.expires_ms);
        if let Some(client) = &state.client {
            // A request that still runs may have logged this copy in since the claim.
            if client.uid.is_some() || state.running.is_empty() {
                session.drop_earlier_user(client);
            }
            session.restore(client);
        }
        session
    }

    /// The session that this node knows from calls, or had before, and otherwise a new one.
    fn take_copy(
        &self,
        id: SessionId,
        home: Home,
        abilities: ClientAbilities,
        state: &SessionState,
    ) -> Session {
        if let Some(known) = self.remote_copy(id) {
            if let Home::Gate(gate) = &*known.home() {
                known.begin_detour(gate.clone());
            }
            // Addresses of rooms that have left this node. The previous gate sends the current ones.
            with_session_rooms(&known, |rooms| rooms.leave_where(|stay| stay.host().is_some()));
            known.move_home(home, abilities);
            return known;
        }
        let age = Duration::from_millis(state.age_ms);
        let began = Instant::now().checked_sub(age).unwrap_or_else(Instant::now);
        // The current address and transport follow with the client's connection.
        let remote_addr = state.client.as_ref().and_then(|client| client.remote_addr.parse().ok());
        let transport = Transport::Tcp;
        Session::since(began, SessionSeed { id, home, remote_addr, transport, abilities, is_pitaya: false })
    }

    /// This node's copy of a session of any other gate.
    fn remote_copy(&self, id: SessionId) -> Option<Session> {
        self.gates().values().find_map(|gate| gate.known_session(id)).filter(|known| !known.is_closed())
    }

    /// The copy that this node has of a session which is new to it as one of `gate`: the call of one gate has crossed the session's move to another.
    pub(super) fn session_elsewhere(&self, id: SessionId, gate: &Arc<GateLink>) -> Option<Session> {
        let sessions = self.handovers.sessions();
        let Some(entry) = sessions.get(&id).filter(|entry| !entry.session.is_closed()) else {
            drop(sessions);
            return self.remote_copy(id);
        };
        if entry.residence.waits_for(gate.node()) && !entry.session.is_remote() {
            entry.session.begin_detour(gate.clone());
        }
        Some(entry.session.clone())
    }

    /// Reports to the application and confirms to the other gate that the session is here.
    pub(crate) fn confirm(&self, session: &Session, from: &Arc<Peer>) {
        let id = session.id();
        let epoch = self.handovers.sessions().get(&id).map_or(0, |entry| entry.residence.installed_since());
        session.app().hooks.moved(session, from.node_id());
        // It is repeated on the next link.
        from.send(Installed { session: id.get(), epoch }).ok();
        if from.is_lost() {
            self.handle_previous_done(id, from.node_id(), true);
        }
    }

    /// Handles what the other gate still gets for a session, and what the session's other nodes confirm.
    pub(super) fn handle_late(&self, peer: &Peer, late: Late) {
        let id = SessionId::of(late.session);
        if late.passed_by != 0 {
            return self.handle_passed(id, late);
        }
        let session = self.handovers.sessions().get(&id).map(|entry| entry.session.clone());
        let Some(session) = session else { return };
        if !late.packet.is_empty() {
            session.take_late(late.packet.clone());
        }
        if late.ends_ordered_call {
            self.handovers.transits.arrive(&session, peer.node_id(), Some(&late));
            self.add_known_to(id, peer.node_id(), &late.known_to);
            self.handle_previous_done(id, peer.node_id(), false);
        }
    }

    /// Notes the nodes that got a copy of a session from its previous gate.
    fn add_known_to(&self, id: SessionId, previous: NodeId, nodes: &[u64]) {
        let mut sessions = self.handovers.sessions();
        let Some(entry) = sessions.get_mut(&id) else { return };
        entry.known_to.extend(nodes.iter().copied().map(NodeId).filter(|node| *node != previous));
        entry.known_to.sort_unstable();
        entry.known_to.dedup();
    }

    /// The link to another gate is lost: calls of sessions that came from there fail.
    pub(super) fn handle_previous_lost(&self, gate: NodeId) {
        let waits = |entry: &&Entry| entry.residence.waits_for(gate);
        let waiting: Vec<SessionId> = {
            let sessions = self.handovers.sessions();
            sessions.values().filter(waits).map(|entry| entry.session.id()).collect()
        };
        for id in waiting {
            self.handle_previous_done(id, gate, true);
        }
    }

    /// The calls that began at the other gate have ended, or it is lost.
    fn handle_previous_done(&self, id: SessionId, gate: NodeId, is_lost: bool) {
        let session = self.handovers.sessions().get(&id).map(|entry| entry.session.clone());
        if let Some(session) = session.filter(|_| is_lost) {
            self.handovers.transits.arrive(&session, gate, None);
        }
        let (session, is_here, lost_rooms) = {
            let mut sessions = self.handovers.sessions();
            let Some(entry) = sessions.get_mut(&id) else { return };
            if !entry.residence.handle_previous_done(gate) {
                return;
            }
            let claimed_rooms = std::mem::take(&mut entry.claimed_rooms);
            if is_lost {
                self.enter_rooms(&entry.session, &claimed_rooms);
            }
            let lost_rooms = entry.has_lost_copy.then_some(claimed_rooms);
            (entry.session.clone(), entry.residence.moved_to().is_none(), lost_rooms)
        };
        if let Some(rooms) = lost_rooms {
            self.report_own_copy_lost(&session, &rooms);
        }
        if is_lost {
            session.fail_elsewhere(&lost());
            // Pushes of any node may have been on their way through that gate.
            self.report_missed(&session, None);
        }
        let through = Some(gate).filter(|_| !is_lost);
        if is_here && self.rehome(id, None, through) {
            self.limit_passing(id);
        } else {
            self.begin_calls(id);
        }
    }

    /// Lets the calls of a session start here that waited for another gate.
    fn begin_calls(&self, id: SessionId) {
        let agent = self.handovers.sessions().get(&id).map(|entry| entry.agent.clone());
        match agent {
            Some(Some(agent)) => agent.send(MoveEvent::PreviousDone),
            Some(None) => self.handle_idle(id, true),
            None => {}
        }
    }

    /// Another gate has a newer copy of a session, or has ended it.
    pub(super) fn handle_revoke(&self, peer: &Peer, revoke: &Revoke) {
        let id = SessionId::of(revoke.session);
        let (session, agent) = {
            let mut sessions = self.handovers.sessions();
            let Some(entry) = sessions.get_mut(&id) else { return };
            if !entry.residence.handle_revocation(peer.node_id(), revoke.epoch) {
                return;
            }
            (entry.session.clone(), entry.agent.clone())
        };
        if !revoke.reason.is_empty() {
            // It may have ended in the meantime.
            session.end(reason_of_text(&revoke.reason)).ok();
            return;
        }
        if let Some(logins) = self.logins() {
            logins.forget(id);
        }
        for peer in session.replace_copies(Copies::default()).iter().flat_map(|copies| copies.peers()) {
            self.copied.remove(id, peer.node_id());
        }
        if let Some(agent) = agent {
            agent.send(MoveEvent::Revoked);
        }
    }
}
