//! A session at one gate, from its first move to its end.
//!
//! Arrival and departure are separate states, because a session can move on before its arrival is complete.
//! This file has the states, and decides which gate has the session. `residence/transition.rs` takes all events.
//!
//! A frozen session stays as it is until something needs it: its client returns, here or to another gate, or its grace period ends. So a session whose new gate
//! cannot reach the old one for a while continues there.

mod arrival;
mod departure;
mod transition;

use dunlin_ids::NodeId;

use crate::event::Origin;
use crate::limits::INSTALL_TIMEOUT;
use crate::{Epoch, Time};

/// A session at one gate. [`handle`](Self::handle) takes its events, and calls the other `handle_*` methods.
/// Only [`handle_claim`](Self::handle_claim), [`reclaim`](Self::reclaim) and [`end`](Self::end) are not
/// events, because their callers need an answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Residence {
    epoch: Epoch,
    /// The epoch since which this gate had the session.
    installed: Epoch,
    /// The epoch of its move here. It is less than `installed` once this gate has taken the session back.
    arrived: Epoch,
    arrival: Arrival,
    departure: Departure,
    /// The gates that had the session before, the latest one last.
    before: Vec<NodeId>,
    /// Nodes with copies that do not know yet that the session is here.
    uninformed: Vec<NodeId>,
    /// Nodes that hold their pushes back, and whose confirmations have not arrived.
    awaited: Vec<NodeId>,
    /// Nodes whose confirmations of the next move have not passed this gate.
    relayed: Vec<NodeId>,
    /// Nodes that the next gate does not reach.
    unreached: Vec<NodeId>,
    /// The earlier gate through which the pushes of this node go.
    detour: Option<NodeId>,
    /// The latest earlier move that this node has confirmed since the session is here.
    overtaken: Epoch,
    /// This node had ended its copy before the session came, which the previous gate did not know yet.
    has_lost_copy: bool,
    /// The previous gate was lost before it was done.
    has_lost_previous: bool,
    /// A gate from which the session was taken back without a gap notice, because it seemed not to have it.
    doubted: Option<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Arrival {
    /// Calls that began at this gate may run.
    AwaitingPrevious(NodeId),
    /// The shell sends notices and announcements. `is_in_order`: the previous gate relays confirmations.
    Announcing { is_in_order: bool },
    /// Pushes may still arrive through the previous gate.
    AwaitingNodes { until: Time },
    /// Calls may start.
    Settled,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Departure {
    Here,
    /// A gate has the state of the session, and has not confirmed that it serves it.
    Frozen {
        claimer: NodeId,
        /// No other gate gets the session before.
        until: Time,
        /// The link to that gate has ended since, so the gate may have started calls that waited.
        is_link_lost: bool,
    },
    /// The next gate has the client. This one has the rooms and groups until its ordered calls have ended.
    Draining {
        to: NodeId,
        is_idle: bool,
    },
    /// The next gate has everything, and nodes still push through this one.
    Relaying {
        to: NodeId,
        until: Time,
    },
    /// Nothing is expected any more, so the session may come back.
    Gone {
        to: NodeId,
    },
}

/// A gate whose copy of the session is stale: it must discard it if its epoch is smaller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Revocation {
    /// The gate.
    pub gate: NodeId,
    /// The newest epoch of the session.
    pub epoch: Epoch,
}

/// The answer to a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimDecision {
    /// Freeze the session, and send its state with this epoch.
    Granted {
        /// The epoch of the new gate's copy.
        epoch: Epoch,
        /// The copy of a gate that has claimed the session before.
        revoked: Option<Revocation>,
    },
    /// Another gate has the session.
    Moved {
        /// That gate.
        to: NodeId,
    },
    /// Another gate is about to confirm that it has the session. The client has to try again.
    Busy,
}

/// The outcome of [`Residence::reclaim`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reclaim {
    /// This gate serves the session.
    Here {
        /// The copy of a gate that has claimed it.
        revoked: Option<Revocation>,
    },
    /// Another gate has confirmed that it has the session.
    Moved {
        /// That gate.
        to: NodeId,
    },
    /// Another gate is about to confirm that. The client has to try again.
    Busy,
}

/// What a gate does when another one confirms that it has installed the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Installation {
    /// Give the session away: send what it got since the claim, and forward what follows.
    Complete,
    /// Nothing: it was given away before.
    Known,
    /// Ask that gate to discard its copy.
    Stale(Revocation),
}

impl Default for Residence {
    /// A session that began at this gate.
    fn default() -> Self {
        Self::new(1, Arrival::Settled)
    }
}

impl Residence {
    /// A session that this gate has claimed from `previous`.
    #[must_use]
    pub const fn installed(epoch: Epoch, previous: NodeId) -> Self {
        Self::new(epoch, Arrival::AwaitingPrevious(previous))
    }

    /// Like [`installed`](Self::installed), with all that [`handle`](Self::handle) needs.
    #[must_use]
    pub fn arriving(epoch: Epoch, previous: NodeId, origin: Origin) -> Self {
        let Origin { copies, detour, has_lost_copy, earlier } = origin;
        let mut before = earlier.map(|earlier| earlier.before).unwrap_or_default();
        before.retain(|gate| *gate != previous);
        before.push(previous);
        let mut residence = Self { before, detour, has_lost_copy, ..Self::installed(epoch, previous) };
        residence.add_uninformed(previous, &copies);
        residence
    }

    const fn new(epoch: Epoch, arrival: Arrival) -> Self {
        Self {
            epoch,
            installed: epoch,
            arrived: epoch,
            arrival,
            departure: Departure::Here,
            before: Vec::new(),
            uninformed: Vec::new(),
            awaited: Vec::new(),
            relayed: Vec::new(),
            unreached: Vec::new(),
            detour: None,
            overtaken: 0,
            has_lost_copy: false,
            has_lost_previous: false,
            doubted: None,
        }
    }

    fn add_uninformed(&mut self, previous: NodeId, nodes: &[NodeId]) {
        self.uninformed.extend(nodes.iter().filter(|node| **node != previous));
        self.uninformed.sort_unstable();
        self.uninformed.dedup();
    }

    /// The epoch since which this gate has, or had, the session. The gates before it get this number when the session is installed, and again at the beginning
    /// of each link.
    #[must_use]
    pub const fn installed_since(&self) -> Epoch {
        self.installed
    }

    /// The gate that has the session; `None` if it is this one.
    #[must_use]
    pub const fn moved_to(&self) -> Option<NodeId> {
        match self.departure {
            Departure::Draining { to, .. } | Departure::Relaying { to, .. } | Departure::Gone { to } => {
                Some(to)
            }
            Departure::Here | Departure::Frozen { .. } => None,
        }
    }

    /// The gate that has the session of a client; `None` if it is this one. `is_valid`: the client's token is valid here. A newer token proves that the gate
    /// which has claimed the session has installed it.
    #[must_use]
    pub const fn gate_for(&self, is_valid: bool) -> Option<NodeId> {
        match self.departure {
            Departure::Frozen { claimer, .. } if !is_valid => Some(claimer),
            _ => self.moved_to(),
        }
    }

    /// Whether another gate has claimed the session, and has not confirmed that it has it. No call may start.
    #[must_use]
    pub const fn is_frozen(&self) -> bool {
        matches!(self.departure, Departure::Frozen { .. })
    }

    /// A gate claims the session. The caller has checked that the client's connection there is newer than all others.
    pub fn handle_claim(&mut self, now: Time, claimer: NodeId) -> ClaimDecision {
        // Later pushes of this node would reach the next gate before those on the detour.
        if self.detour.is_some() {
            return ClaimDecision::Busy;
        }
        match self.reclaim(now) {
            Reclaim::Moved { to } => ClaimDecision::Moved { to },
            Reclaim::Busy => ClaimDecision::Busy,
            Reclaim::Here { revoked } => {
                self.epoch += u64::from(revoked.is_none());
                self.departure =
                    Departure::Frozen { claimer, until: now + INSTALL_TIMEOUT, is_link_lost: false };
                ClaimDecision::Granted { epoch: self.epoch, revoked }
            }
        }
    }

    /// This gate needs the session, because its client has returned here. Calls that waited when the session was claimed may start only if
    /// [`has_waiting_calls`](Self::has_waiting_calls) was `true` before.
    pub fn reclaim(&mut self, now: Time) -> Reclaim {
        match self.departure {
            Departure::Here => Reclaim::Here { revoked: None },
            Departure::Draining { to, .. } | Departure::Relaying { to, .. } | Departure::Gone { to } => {
                Reclaim::Moved { to }
            }
            Departure::Frozen { until, is_link_lost: false, .. } if now < until => Reclaim::Busy,
            Departure::Frozen { claimer, .. } => Reclaim::Here { revoked: Some(self.revoke(claimer)) },
        }
    }

    /// Takes the session back from the gate that has claimed it.
    const fn revoke(&mut self, claimer: NodeId) -> Revocation {
        self.epoch += 1;
        self.departure = Departure::Here;
        Revocation { gate: claimer, epoch: self.epoch }
    }

    /// Whether no other gate can have started the calls that waited when the session was claimed. Otherwise their requests fail, because a call never runs
    /// twice.
    #[must_use]
    pub const fn has_waiting_calls(&self) -> bool {
        matches!(self.departure, Departure::Here | Departure::Frozen { is_link_lost: false, .. })
    }

    /// The link to a gate has ended.
    pub fn handle_link_lost(&mut self, gate: NodeId) {
        if let Departure::Frozen { claimer, is_link_lost, .. } = &mut self.departure
            && *claimer == gate
        {
            *is_link_lost = true;
        }
    }

    /// A gate confirms that it has the session since `epoch`. While the session is frozen for that gate, a later epoch follows from this one.
    pub fn handle_installed(&mut self, gate: NodeId, epoch: Epoch) -> Installation {
        let is_newest = epoch >= self.epoch;
        match self.departure {
            Departure::Frozen { claimer, .. } if claimer == gate && is_newest => {
                (self.departure, self.detour) = (Departure::Draining { to: gate, is_idle: false }, None);
                Installation::Complete
            }
            _ if self.moved_to() == Some(gate) && is_newest => Installation::Known,
            _ => Installation::Stale(Revocation { gate, epoch: self.epoch }),
        }
    }

    /// The previous gate reports that all calls that began there have ended, or its link is lost. Returns `true` once: further calls may start, and the
    /// other nodes learn of this gate.
    pub fn handle_previous_done(&mut self, gate: NodeId) -> bool {
        let is_awaited = self.waits_for(gate);
        if is_awaited {
            self.arrival = Arrival::Settled;
        }
        is_awaited
    }

    /// These nodes were informed that the session is here. What they have sent before may still arrive through the previous gate, and their confirmation arrives
    /// behind it. Further calls start after that, so that no answer overtakes an earlier push.
    pub fn await_nodes(&mut self, nodes: Vec<NodeId>) {
        self.awaited = nodes;
    }

    /// The nodes that have not confirmed the move.
    #[must_use]
    pub fn awaited_nodes(&self) -> &[NodeId] {
        &self.awaited
    }

    /// A node has confirmed the move, or has had the time for it. Returns `true` once, after the last one: further calls may start.
    pub fn handle_passed(&mut self, node: NodeId) -> bool {
        let was_awaited = !self.awaited.is_empty();
        self.awaited.retain(|awaited| *awaited != node);
        was_awaited && self.awaited.is_empty()
    }

    /// No ordered call of the session runs at this gate. Returns the gate that waits for that, once, and not before the move to this gate is complete:
    /// otherwise a node would confirm the next move on a shorter way than its pushes take.
    pub const fn handle_idle(&mut self) -> Option<NodeId> {
        match (self.arrival, self.departure) {
            (Arrival::Settled, Departure::Draining { to, .. }) if self.awaited.is_empty() => {
                self.departure = Departure::Gone { to };
                Some(to)
            }
            _ => None,
        }
    }

    /// Whether this gate may claim the session back. While its own earlier calls run, it would wait for itself.
    #[must_use]
    pub const fn may_claim(&self) -> bool {
        matches!(self.departure, Departure::Relaying { .. } | Departure::Gone { .. })
    }

    /// Whether calls that began at `gate` may run.
    #[must_use]
    pub fn waits_for(&self, gate: NodeId) -> bool {
        self.arrival == Arrival::AwaitingPrevious(gate)
    }

    /// Whether this gate has the session, and no call of an earlier gate runs.
    #[must_use]
    pub const fn is_settled(&self) -> bool {
        !self.is_arriving() && self.moved_to().is_none()
    }

    /// Whether the session has left, and this gate still has its calls or relays its pushes. If it returned
    /// now, later pushes would overtake those; if the gate stopped, they would be lost.
    #[must_use]
    pub const fn is_departing(&self) -> bool {
        matches!(self.departure, Departure::Draining { .. } | Departure::Relaying { .. })
    }

    /// Whether the session is settled here, and a node with a copy does not know that.
    #[must_use]
    pub fn is_unannounced(&self, node: NodeId) -> bool {
        self.is_settled() && self.uninformed.contains(&node)
    }

    /// The nodes with copies that don't know yet that the session came here.
    #[must_use]
    pub fn uninformed_nodes(&self) -> &[NodeId] {
        &self.uninformed
    }

    /// Whether calls that began at earlier gates may still run.
    #[must_use]
    pub const fn is_arriving(&self) -> bool {
        matches!(self.arrival, Arrival::AwaitingPrevious(_))
    }

    /// Whether the session has continued without this gate, so that the packets which it still has are stale.
    #[must_use]
    pub fn has_abandoned(&self, gate: NodeId) -> bool {
        self.has_lost_previous && self.before.last() == Some(&gate) && self.moved_to() != Some(gate)
    }

    /// Whether the pushes of a node are not relayed, because the next gate does not reach it.
    #[must_use]
    pub fn drops_pushes_of(&self, node: NodeId) -> bool {
        self.unreached.contains(&node)
    }

    /// Another gate has a newer copy, or has ended the session. Returns `true` if this gate has to discard its copy.
    pub const fn handle_revocation(&mut self, by: NodeId, epoch: Epoch) -> bool {
        let is_stale = self.epoch < epoch && self.moved_to().is_none();
        if is_stale {
            (self.epoch, self.arrival) = (epoch, Arrival::Settled);
            self.departure = Departure::Draining { to: by, is_idle: false };
        }
        is_stale
    }

    /// The session ends here. Returns the gate that may have a copy.
    #[must_use]
    pub const fn end(&mut self) -> Option<Revocation> {
        match self.departure {
            Departure::Frozen { claimer, .. } => Some(self.revoke(claimer)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);
    const THREE: NodeId = NodeId(3);
    const FOUR: NodeId = NodeId(4);
    const SOON: Time = Time::from_millis(1_999);
    const LATE: Time = Time::from_millis(2_000);

    #[test]
    fn of_two_gates_that_claim_a_session_the_later_one_has_it() {
        let mut session = Residence::default();
        assert_eq!(session.handle_claim(Time::ZERO, TWO), ClaimDecision::Granted { epoch: 2, revoked: None });
        assert_eq!(session.handle_claim(SOON, THREE), ClaimDecision::Busy);
        let revoked = Revocation { gate: TWO, epoch: 3 };
        assert_eq!(
            session.handle_claim(LATE, THREE),
            ClaimDecision::Granted { epoch: 3, revoked: Some(revoked) }
        );
        assert_eq!(session.handle_installed(TWO, 2), Installation::Stale(revoked));
        assert_eq!(session.handle_installed(THREE, 3), Installation::Complete);
        assert_eq!(session.handle_installed(THREE, 3), Installation::Known);
        assert_eq!(session.handle_claim(LATE, FOUR), ClaimDecision::Moved { to: THREE });
        assert!(Residence::installed(2, ONE).handle_revocation(ONE, 3));
        assert!(!Residence::installed(3, ONE).handle_revocation(ONE, 3));
    }

    #[test]
    fn a_token_of_the_claiming_gate_proves_that_it_has_the_session() {
        let mut session = Residence::default();
        session.handle_claim(Time::ZERO, TWO);
        assert_eq!((session.gate_for(true), session.gate_for(false)), (None, Some(TWO)));
    }

    #[test]
    fn a_confirmation_that_was_lost_can_be_repeated_after_the_session_has_moved_on() {
        let mut session = Residence::default();
        session.handle_claim(Time::ZERO, TWO);
        assert_eq!(session.handle_installed(TWO, 4), Installation::Complete);
        assert_eq!(session.moved_to(), Some(TWO));
    }

    #[test]
    fn a_gate_that_needs_the_session_again_revokes_the_copy_of_the_claiming_one() {
        let mut session = Residence::default();
        session.handle_claim(Time::ZERO, TWO);
        assert_eq!(session.reclaim(SOON), Reclaim::Busy);
        let revoked = Revocation { gate: TWO, epoch: 3 };
        assert_eq!(session.reclaim(LATE), Reclaim::Here { revoked: Some(revoked) });
        assert_eq!(session.handle_installed(TWO, 2), Installation::Stale(revoked));
        assert_eq!(session.end(), None);
        session.handle_claim(LATE, TWO);
        assert_eq!(session.end(), Some(Revocation { gate: TWO, epoch: 5 }));
    }

    #[test]
    fn calls_that_waited_do_not_start_again_after_the_link_to_the_claiming_gate_was_lost() {
        let mut session = Residence::default();
        session.handle_claim(Time::ZERO, TWO);
        session.handle_link_lost(THREE);
        assert!(session.has_waiting_calls());
        session.handle_link_lost(TWO);
        assert!(!session.has_waiting_calls());
        assert!(matches!(session.reclaim(SOON), Reclaim::Here { .. }));
        assert!(session.has_waiting_calls());
    }

    #[test]
    fn a_gate_passes_on_that_earlier_calls_have_ended_when_its_own_have_too() {
        let mut session = Residence::installed(2, ONE);
        session.handle_claim(Time::ZERO, THREE);
        session.handle_installed(THREE, 3);
        assert_eq!((session.handle_idle(), session.may_claim()), (None, false));
        assert!(session.handle_previous_done(ONE));
        assert_eq!((session.handle_idle(), session.handle_idle()), (Some(THREE), None));
        assert!(session.may_claim());
    }

    #[test]
    fn a_gate_gives_a_session_away_when_all_nodes_have_confirmed_its_arrival() {
        let mut session = Residence::installed(2, ONE);
        session.handle_previous_done(ONE);
        session.await_nodes(vec![FOUR]);
        session.handle_claim(Time::ZERO, THREE);
        session.handle_installed(THREE, 3);
        assert_eq!(session.handle_idle(), None);
        assert!(session.handle_passed(FOUR));
        assert_eq!(session.handle_idle(), Some(THREE));
    }

    #[test]
    fn calls_start_once_when_all_nodes_have_confirmed_the_move() {
        let mut session = Residence::installed(2, ONE);
        assert!(!session.handle_passed(THREE));
        session.await_nodes(vec![THREE, FOUR]);
        assert_eq!(
            [THREE, THREE, FOUR, FOUR].map(|node| session.handle_passed(node)),
            [false, false, true, false]
        );
    }

    #[test]
    fn calls_start_once_when_the_previous_gate_is_done() {
        let mut session = Residence::installed(2, ONE);
        assert!(!session.handle_previous_done(THREE));
        assert!(session.handle_previous_done(ONE) && !session.handle_previous_done(ONE));
    }
}
