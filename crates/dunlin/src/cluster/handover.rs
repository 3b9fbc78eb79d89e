//! Session handover between gates. `dunlin-cluster-proto` decides, and this module executes its decisions.
//! `docs/design/008-moving-sessions.md` describes the protocol, and `crates/dunlin/docs/cluster.md` the lock
//! order.
//!
//! - The rest of the cluster calls `handover/subsystem.rs`. The shards, whose agents freeze and resume
//!   sessions, call `handover/shards.rs`. `claims.rs` sends and receives claims.
//! - `offers.rs` moves the sessions of offline clients off a gate that is shutting down.
//! - `effects.rs` runs on the session's gates, and `copies.rs` on nodes with a copy.
//! - `groups.rs` selects the groups that move. `reach/moves.rs` moves them without losing a push.
//!
//! Invariant: a session's steps run in the order in which its state machine returned them.

mod claims;
mod copies;
mod effects;
mod frames;
mod groups;
mod offers;
mod shards;
mod subsystem;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::frame::{Claimed, Client, Revoke, RoomState};
use dunlin_cluster_proto::handover::event::Event;
use dunlin_cluster_proto::handover::{Residence, Revocation};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::timers::Timers;
use super::gaps::Gaps;
use super::mesh::Mesh;
use super::mesh::convert::reason_text;
use super::mesh::requests::Requests;
use super::reach::ClusterReach;
use super::rooms::DistributedRooms;
use crate::edge::{Inbox, MoveEvent, SessionGate, ShardHandle, ShardMessage, SlotKey, Token, WaitingCalls};
use crate::room::Room;
use crate::session::{CloseReason, Session, SessionId};

/// This node's sessions that have moved or are about to.
pub(super) struct Handovers {
    mesh: Arc<Mesh>,
    pub(super) rooms: Arc<DistributedRooms>,
    pub(super) gaps: Arc<Gaps>,
    /// Held while looking up and creating a session, so that this node never has two copies of one session.
    creating: Mutex<()>,
    began: Instant,
    sessions: Mutex<HashMap<SessionId, Entry>>,
    /// This gate's pending claims.
    claims: Requests<(Arc<Peer>, Claimed)>,
    timers: Timers,
    /// Notified after each event, to wake a gate that is waiting to shut down.
    changed: Notify,
    reach: Arc<ClusterReach>,
    /// Nodes that recently shut down gracefully. A session that was moving at the time still lists them.
    stopped: Mutex<VecDeque<NodeId>>,
    /// The latest revocations of sessions that ended on their old gate, which sends each only once. One can
    /// arrive before the shard has installed its session.
    ended: Mutex<VecDeque<(SessionId, Event)>>,
}

/// A session's state machine and the data for its effects. It exists from the first move until the end.
struct Entry {
    residence: Residence,
    session: Session,
    agent: AgentPlace,
    /// The session's rooms when this gate claimed it, as a fallback if the previous gate is lost.
    claimed_rooms: Vec<RoomState>,
    /// `None` if no call in flight could explain why the session found no copy of itself here.
    overtaken: Option<OvertakenCalls>,
    granted: Option<Granted>,
}

/// What the next gate received when its claim was granted.
struct Granted {
    client: Client,
    /// How many pushes the session had dropped.
    dropped: u64,
}

impl Entry {
    const fn new(session: Session, residence: Residence, agent: AgentPlace) -> Self {
        Self { residence, session, agent, claimed_rooms: Vec::new(), overtaken: None, granted: None }
    }

    const fn waiting_calls(&self) -> WaitingCalls {
        if self.residence.has_waiting_calls() {
            WaitingCalls::NotStarted
        } else {
            WaitingCalls::MayHaveStarted
        }
    }
}

/// The calls that would have created this node's copy of a session. A grant travels on another link, and can
/// overtake them. If they all arrive, the copy wasn't lost: it didn't exist yet.
#[derive(Clone)]
struct OvertakenCalls {
    /// The previous gate.
    from: NodeId,
    /// The rooms that had just moved here and still awaited the session when this gate claimed it.
    rooms: Vec<Room>,
    /// Whether a service is pinned to this node, and the session's first call has yet to arrive.
    awaits_first_call: bool,
}

impl OvertakenCalls {
    fn have_arrived(&self, session: &Session) -> bool {
        !self.awaits_first_call && self.rooms.iter().all(|room| room.is_in_audience(session))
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
        token.shard = self.shard;
        token.slot = self.slot;
    }
}

impl Handovers {
    pub(super) fn new(mesh: Arc<Mesh>, rooms: Arc<DistributedRooms>, reach: Arc<ClusterReach>) -> Self {
        Self {
            gaps: Arc::new(Gaps { mesh: mesh.clone(), rooms: rooms.clone() }),
            mesh,
            rooms,
            creating: Mutex::default(),
            began: Instant::now(),
            sessions: Mutex::default(),
            claims: Requests::default(),
            timers: Timers::default(),
            changed: Notify::new(),
            reach,
            stopped: Mutex::default(),
            ended: Mutex::default(),
        }
    }

    /// The state machines' clock. It is slowed so that their timeouts scale with the link timing.
    fn now(&self) -> Time {
        self.began.elapsed() / self.mesh.waits.slowness
    }

    fn session_if(&self, id: SessionId, is_wanted: impl FnOnce(&Residence) -> bool) -> Option<Session> {
        let sessions = self.sessions.lock();
        let entry = sessions.get(&id)?;
        if is_wanted(&entry.residence) { Some(entry.session.clone()) } else { None }
    }

    fn sessions_if(&self, is_wanted: &dyn Fn(&Residence) -> bool) -> Vec<Session> {
        let sessions = self.sessions.lock();
        sessions
            .values()
            .filter(|entry| is_wanted(&entry.residence))
            .map(|entry| entry.session.clone())
            .collect()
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

    /// Returns the gate that has taken over a session from this one.
    fn moved_to(&self, id: SessionId) -> Option<NodeId> {
        self.sessions.lock().get(&id)?.residence.moved_to()
    }

    /// Returns a session that has left this gate, but for which frames may still arrive.
    pub(super) fn departed_session(&self, id: SessionId) -> Option<Session> {
        self.session_if(id, |residence| residence.moved_to().is_some())
    }

    /// Whether a node's pushes to such a session are dropped.
    pub(super) fn drops_pushes(&self, id: SessionId, from: NodeId) -> bool {
        self.session_if(id, |residence| residence.drops_pushes_of(from)).is_some()
    }

    /// Returns a session that has moved to or from this gate.
    pub(super) fn moved_session(&self, id: SessionId) -> Option<Session> {
        self.session_if(id, |_| true)
    }

    /// Returns an arriving session's previous gate, while that gate's calls may still be running here.
    pub(super) fn calling_gate(&self, session: &Session) -> Option<NodeId> {
        let gate = session.detour()?.node();
        self.session_if(session.id(), Residence::is_arriving).map(|_| gate)
    }

    pub(super) fn frozen_session(&self, id: SessionId) -> Option<Session> {
        self.session_if(id, Residence::is_frozen)
    }

    /// Whether a call comes from a gate that the session has left, given that the gate has no entry for it
    /// here. `client` is the state in that call. Without one, the gate relies on an entry that a move has
    /// removed.
    pub(super) fn has_left(&self, id: SessionId, client: Option<&Client>) -> bool {
        let own_epoch = match self.sessions.lock().get(&id) {
            Some(entry) if entry.residence.is_arriving() => return false,
            entry => entry.map(|entry| entry.residence.installed_since()),
        };

        let gates = self.mesh.gates.lock();
        let copy_epoch =
            gates.values().filter_map(|gate| Some(gate.sessions.lock().get(&id)?.known.epoch())).max();

        // The newest epoch that this node has seen, as the session's gate or through a copy.
        let Some(newest_epoch) = own_epoch.max(copy_epoch) else { return false };
        let Some(client) = client else { return true };
        client.versions.as_ref().is_some_and(|versions| versions.epoch < newest_epoch)
    }
}

/// On the gate that a session is leaving.
impl Handovers {
    pub(super) fn end_handover(&self, session: &Session, reason: &CloseReason) {
        let mut sessions = self.sessions.lock();
        let is_current = sessions.get(&session.id()).is_some_and(|entry| entry.session.is_same(session));
        if !is_current {
            return;
        }

        let revoked = match sessions.remove(&session.id()) {
            Some(mut entry) => entry.residence.end(),
            None => None,
        };
        drop(sessions);

        self.reach.end(session.id());
        if let Some(revoked) = revoked {
            revoke(&self.mesh, session.id(), revoked, Some(reason));
        }
        self.changed.notify_waiters();
    }

    /// Revokes a claim.
    fn take_back(&self, id: SessionId, revoked: Revocation, waiting: WaitingCalls) {
        revoke(&self.mesh, id, revoked, None);

        // A claimer stops waiting for this gate when its link is lost.
        let may_have_continued = waiting == WaitingCalls::MayHaveStarted
            || self.mesh.gate(revoked.gate).is_none_or(|gate| !gate.is_connected());
        self.handle(id, Event::TakenBack(revoked.gate, may_have_continued));
    }
}

fn revoke(mesh: &Mesh, id: SessionId, Revocation { gate, epoch }: Revocation, reason: Option<&CloseReason>) {
    if let Some(gate) = mesh.gate(gate) {
        let reason = reason.map(reason_text).unwrap_or_default();
        // If the link is down, that gate reports the session again when it reconnects.
        gate.send(Revoke { session: id.get(), epoch, reason }).ok();
    }
}
