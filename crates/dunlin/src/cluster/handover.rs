//! Session handover between gates. `dunlin-handover` makes the decisions, and this module executes them.
//! `docs/design/008-moving-sessions.md` describes the protocol and the lock order.
//!
//! - The rest of the cluster calls `handover/subsystem.rs`. The shards, whose agents freeze and resume
//!   sessions, call this file and `handover/claims.rs`.
//! - `offers.rs` moves the sessions of offline clients off a gate that is shutting down.
//! - `gather.rs` invites room members to this gate.
//! - `effects.rs` runs on the session's gates, and `copies.rs` on nodes with a copy.
//! - `groups.rs` selects the groups that move. `pushes.rs` moves them without losing or duplicating a push.
//!
//! Invariant: a session's steps run in the order in which its state machine returned them.

mod claims;
mod copies;
mod effects;
mod frames;
mod gather;
mod groups;
mod journal;
mod numbers;
mod offers;
mod pushes;
mod subsystem;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use dunlin_cluster::Peer;
use dunlin_cluster::frame::{Claimed, Client, Installed, Revoke, RoomState, SessionState};
use dunlin_handover::event::{Event, Origin};
use dunlin_handover::{Reclaim, Residence, Revocation, Time};
use dunlin_ids::NodeId;
use dunlin_lock::Mutex;
use dunlin_wire::ClientAbilities;
use dunlin_wire::resume::ResumeRequest;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use self::claims::{ClaimDecision, ClaimOutcome, GateClaim, SessionGate, can_hand_over, claim};
use self::effects::handle;
pub(crate) use self::frames::{Arrival, Departure};
pub(crate) use self::groups::GROUPS_FEATURE;
use self::groups::Splits;
pub(crate) use self::offers::{OFFERS_FEATURE, has_taker, offer};
use self::pushes::Transits;
pub use self::pushes::{Audience, ClusterPush};
use self::timers::Timers;
use super::calls::convert::reason_text;
use super::calls::requests::Requests;
use super::{ClusterHost, downgrade};
use crate::edge::{Inbox, MoveEvent, ShardHandle, ShardMessage, SlotKey, Token};
use crate::room::with_session_rooms;
use crate::session::{
    ClientId, CloseReason, Copies, Home, Session, SessionId, SessionSeed, Source, Transport,
};

/// This node's sessions that have moved or are about to.
pub(crate) struct Handovers {
    began: Instant,
    /// Slows the state machines' clock by this factor, so that their timeouts scale with the link timing.
    slowness: u32,
    sessions: Mutex<HashMap<SessionId, Entry>>,
    /// This gate's pending claims.
    claims: Requests<(Arc<Peer>, Claimed)>,
    timers: Arc<Timers>,
    /// Notified after each event, to wake a gate that is waiting to shut down.
    changed: Notify,
    transits: Transits,
    splits: Splits,
    /// Nodes that recently shut down gracefully. A session that was moving at the time still lists them.
    stopped: Mutex<VecDeque<NodeId>>,
    /// The digits of the last routing hint that named this gate and reached it.
    hint_digits: AtomicU32,
}

/// A session's state machine and the data for its effects. It exists from the first move until the end.
struct Entry {
    residence: Residence,
    session: Session,
    agent: AgentPlace,
    /// The session's rooms when this gate claimed it, as a fallback if the previous gate is lost.
    claimed_rooms: Vec<RoomState>,
    /// The state that was sent to the next gate when its claim was granted.
    granted: Option<Client>,
}

impl Entry {
    const fn new(session: Session, residence: Residence, agent: AgentPlace) -> Self {
        Self { residence, session, agent, claimed_rooms: Vec::new(), granted: None }
    }
}

#[derive(Clone)]
struct AgentPlace {
    shard: u16,
    slot: SlotKey,
    inbox: Arc<Inbox>,
}

impl AgentPlace {
    fn new(shard: &ShardHandle, slot: SlotKey) -> Self {
        Self { shard: u16::try_from(shard.index).unwrap_or(u16::MAX), slot, inbox: shard.inbox.clone() }
    }

    fn send(&self, event: MoveEvent) {
        self.inbox.send(ShardMessage::Move(self.slot, event));
    }

    /// Points the token at the session's shard and slot here, which differ from those on the issuing gate.
    fn put_into(&self, token: &mut Token) {
        (token.shard, token.slot) = (self.shard, self.slot);
    }
}

/// Where a session is after this gate tried to take it back from another gate.
pub(crate) enum Reclaimed {
    /// It is here. `may_start` means that the calls queued at the claim haven't started elsewhere.
    Here { may_start: bool },
    /// The other gate has it, or is about to confirm that.
    Elsewhere,
}

impl Handovers {
    pub(super) fn new(slowness: u32) -> Self {
        Self {
            began: Instant::now(),
            slowness,
            sessions: Mutex::default(),
            claims: Requests::default(),
            timers: Arc::default(),
            changed: Notify::new(),
            transits: Transits::default(),
            splits: Splits::default(),
            stopped: Mutex::default(),
            hint_digits: AtomicU32::new(0),
        }
    }

    fn now(&self) -> Time {
        self.began.elapsed() / self.slowness
    }

    fn session_if(&self, id: SessionId, is_wanted: impl FnOnce(&Residence) -> bool) -> Option<Session> {
        self.sessions
            .lock()
            .get(&id)
            .filter(|entry| is_wanted(&entry.residence))
            .map(|entry| entry.session.clone())
    }

    fn sessions_if(&self, is_wanted: &dyn Fn(&Residence) -> bool) -> Vec<Session> {
        let wanted = |entry: &Entry| is_wanted(&entry.residence).then(|| entry.session.clone());
        self.sessions.lock().values().filter_map(wanted).collect()
    }
}

/// Where a session is, for frames that have raced with its move.
impl Handovers {
    /// Returns the gate that holds a session which is or was here.
    pub(super) fn holder(&self, id: SessionId) -> SessionGate {
        match self.sessions.lock().get(&id) {
            Some(entry) if entry.residence.is_frozen() => SessionGate::Changing,
            entry => entry
                .and_then(|entry| entry.residence.moved_to())
                .map_or(SessionGate::Own, SessionGate::Other),
        }
    }

    pub(super) fn frozen_session(&self, id: SessionId) -> Option<Session> {
        self.session_if(id, Residence::is_frozen)
    }

    /// Whether a call comes from a gate that the session has left, given that the gate has no entry for it
    /// here. `client` is the state in that call. Without one, the gate relies on an entry that a move has
    /// removed.
    pub(super) fn has_left(&self, host: &ClusterHost, id: SessionId, client: Option<&Client>) -> bool {
        let own = match self.sessions.lock().get(&id) {
            Some(entry) if entry.residence.is_arriving() => return false,
            entry => entry.map(|entry| entry.residence.installed_since()),
        };
        let known = host
            .gates
            .lock()
            .values()
            .filter_map(|gate| Some(gate.sessions.lock().get(&id)?.known.epoch()))
            .max();
        let is_before =
            |epoch, client: &Client| client.versions.as_ref().is_some_and(|versions| versions.epoch < epoch);
        own.max(known).is_some_and(|epoch| client.is_none_or(|client| is_before(epoch, client)))
    }
}

/// On the gate that a session is leaving.
impl Handovers {
    /// Takes a session back from the gate that claimed it, because its client has reconnected here.
    pub(crate) fn reclaim(&self, host: &ClusterHost, id: SessionId, request: &ResumeRequest) -> Reclaimed {
        let (session, may_start, reclaim) = {
            let mut sessions = self.sessions.lock();
            let Some(entry) = sessions.get_mut(&id) else { return Reclaimed::Here { may_start: true } };
            let may_start = entry.residence.has_waiting_calls();
            (entry.session.clone(), may_start, entry.residence.reclaim(self.now()))
        };
        match reclaim {
            Reclaim::Here { revoked } => {
                self.transits.set_leaving(id, false);
                if let Some(revoked) = revoked {
                    session.begin_epoch(revoked.epoch);
                    take_back(host, id, revoked, may_start);
                    // That gate may have reported the session as its own, with an earlier connection.
                    let connection = u32::try_from(request.connection).unwrap_or(u32::MAX);
                    session.set_client_id(ClientId { client: request.client, connection });
                    session.set_manual(session.is_manual() && session.uid().is_none());
                    session.register_login();
                    session.app().hooks.moved(&session, revoked.gate);
                }
                Reclaimed::Here { may_start }
            }
            Reclaim::Moved { .. } | Reclaim::Busy => Reclaimed::Elsewhere,
        }
    }

    /// Reports that the agent in this slot has finished the ordered calls of a departed session.
    pub(crate) fn handle_idle(&self, host: &ClusterHost, id: SessionId, shard: &ShardHandle, slot: SlotKey) {
        // Ignore an agent from a previous stay on this gate, which lingers until its concurrent calls finish.
        let current = self.sessions.lock().get(&id).map(|entry| (entry.agent.shard.into(), entry.agent.slot));
        if current == Some((shard.index, slot)) {
            handle(host, id, Event::Idle);
        }
    }

    fn end_handover(&self, host: &ClusterHost, session: &Session, reason: &CloseReason) {
        let revoked = {
            let mut sessions = self.sessions.lock();
            let is_current = |entry: &Entry| entry.session.is_same(session);
            if !sessions.get(&session.id()).is_some_and(is_current) {
                return;
            }
            sessions.remove(&session.id()).and_then(|mut entry| entry.residence.end())
        };
        self.transits.end(session.id());
        revoke(host, session.id(), revoked, Some(reason));
        self.changed.notify_waiters();
    }
}

/// Revokes a claim. `has_kept_link` means that the claimer's link hasn't ended since.
fn take_back(host: &ClusterHost, id: SessionId, revoked: Revocation, has_kept_link: bool) {
    revoke(host, id, Some(revoked), None);
    let is_connected = has_kept_link && host.gate(revoked.gate).is_some_and(|gate| gate.is_connected());
    handle(host, id, Event::TakenBack(revoked.gate, !is_connected));
}

fn revoke(host: &ClusterHost, id: SessionId, revoked: Option<Revocation>, reason: Option<&CloseReason>) {
    let Some(Revocation { gate, epoch }) = revoked else { return };
    if let Some(gate) = host.gate(gate) {
        let reason = reason.map(reason_text).unwrap_or_default();
        // If the link is down, that gate reports the session again when it reconnects.
        gate.send(Revoke { session: id.get(), epoch, reason }).ok();
    }
}

/// On the gate that a session is arriving at.
impl Handovers {
    /// Installs a claimed session. The move is announced once the previous gate's calls have finished.
    pub(crate) fn install(
        &self,
        host: &ClusterHost,
        arrival: &Arrival,
        shard: &Arc<ShardHandle>,
        slot: SlotKey,
    ) -> Session {
        let Arrival { state, from, abilities, .. } = arrival;
        let id = SessionId::of(state.session);
        // Do this first: the previous gate still delivers cluster-wide pushes, so this one must not yet.
        self.transits.expect(state, from);
        // Held until the entry exists, or an incoming call could create a second copy of the session.
        let creating = host.creating.lock();
        let has_used_this_node = state.rooms.iter().any(|room| room.from == host.id().0)
            || state.bound.iter().any(|(_, node)| *node == host.id().0);
        // Check this before `take_copy`, which creates a fresh session if the copy is gone.
        let has_lost_copy = has_used_this_node && host.remote_copy(id).is_none();
        let session = take_copy(host, id, Home::Shard { shard: shard.clone(), slot }, *abilities, state);
        session.make_resumable();
        session.expect_answers(state.running.clone(), state.dropped);
        replace_copies(host, &session, Copies::moved(state.bound.clone()));
        // A previous stay may have left another `Session` under this ID, and `add` would keep it.
        host.copied.end(id);
        session.add_copy(from);
        host.copied.add(&session, from.node_id());
        let mut sessions = self.sessions.lock();
        let origin = Origin {
            copies: state.known_to.iter().copied().map(NodeId).collect(),
            detour: session.detour().map(|gate| gate.node()),
            has_lost_copy,
            earlier: sessions.remove(&id).map(|entry| entry.residence),
        };
        let residence = Residence::arriving(state.epoch, from.node_id(), origin);
        let entry = Entry::new(session.clone(), residence, AgentPlace::new(shard, slot));
        sessions.insert(id, Entry { claimed_rooms: state.rooms.clone(), ..entry });
        // The entry is complete. Restore the client's state outside these node-wide locks.
        drop((sessions, creating));
        let connection = u32::try_from(state.connection).unwrap_or(u32::MAX);
        session.set_client_id(ClientId { client: state.client_object, connection });
        session.begin_epoch(state.epoch);
        if let Some(client) = &state.client {
            restore(&session, client, arrival);
        }
        session
    }

    /// Runs the application's move hooks, and confirms the arrival to the previous gate.
    pub(crate) fn confirm(&self, host: &ClusterHost, session: &Session, from: &Arc<Peer>) {
        let id = session.id();
        let epoch = self.sessions.lock().get(&id).map_or(0, |entry| entry.residence.installed_since());
        session.app().hooks.moved(session, from.node_id());
        // If this is lost, it is resent on the next link.
        from.send(Installed { session: id.get(), epoch }).ok();
        if from.is_lost() {
            handle(host, id, Event::Lost(from.node_id()));
        }
    }
}

/// Merges a claimed session's state, and registers its login here.
fn restore(session: &Session, client: &Client, Arrival { state, from, .. }: &Arrival) {
    // A moved session's login doesn't count as a new login.
    session.set_manual(client.is_manual && client.uid.is_none());
    let changes = session.merge(client, Source::Gate(from.node_id()));
    // A request that is still running may have logged this copy in since the claim.
    let changes =
        changes.unwrap_or_else(|| downgrade::apply_client(session, client, !state.running.is_empty()));
    if !changes.login {
        session.register_login();
    }
    // These belong to the claimed login, which this copy may have ended.
    if session.uid().as_deref() == client.uid.as_deref() {
        session.set_expires_ms(state.expires_ms);
        if client.uid.is_some() && !client.is_bound_by_handler {
            session.note_admitted_user();
        }
    }
}

/// Turns this node's copy of the session into the session itself, or creates one if there is no copy.
fn take_copy(
    host: &ClusterHost,
    id: SessionId,
    home: Home,
    abilities: ClientAbilities,
    state: &SessionState,
) -> Session {
    if let Some(known) = host.remote_copy(id) {
        if let Home::Gate(gate) = &*known.home() {
            known.set_detour(Some(gate.clone()));
        }
        // Drop the addresses of rooms that have left this node. The previous gate sends current ones.
        with_session_rooms(&known, |rooms| rooms.leave_where(|stay| stay.host().is_some()));
        known.move_home(home, abilities);
        return known;
    }
    let age = Duration::from_millis(state.age_ms);
    let began = Instant::now().checked_sub(age).unwrap_or_else(Instant::now);
    // The client's connection supplies the current address and transport later.
    let remote_addr = state.client.as_ref().and_then(|client| client.remote_addr.parse().ok());
    let is_websocket = state.client.as_ref().is_some_and(|client| client.is_websocket);
    let transport = if is_websocket { Transport::WebSocket } else { Transport::Tcp };
    Session::since(began, SessionSeed { id, home, remote_addr, transport, abilities, is_pitaya: false })
}

fn replace_copies(host: &ClusterHost, session: &Session, copies: Copies) {
    for peer in session.replace_copies(copies).iter().flat_map(|copies| copies.peers()) {
        host.copied.remove(session.id(), peer.node_id());
    }
}
