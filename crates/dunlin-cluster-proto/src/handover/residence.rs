//! A session at one gate, from its first move to its end.
//!
//! Arrival and departure are separate states, because a session can move on before its arrival completes.
//! This file defines the states and decides which gate holds the session. `residence/transition.rs` handles
//! all events.
//!
//! A frozen session stays frozen until it is needed: its client returns, here or to another gate, or its
//! grace period ends. A session therefore continues on its new gate even if that gate temporarily can't reach
//! the old one.

mod arrival;
mod departure;
mod transition;

use dunlin_ids::NodeId;

use super::Epoch;
use super::event::Origin;
use super::limits::INSTALL_TIMEOUT;
use crate::Time;

/// A session at one gate. [`handle`](Self::handle) takes its events. Only
/// [`handle_claim`](Self::handle_claim), [`reclaim`](Self::reclaim) and [`end`](Self::end) aren't events,
/// because their callers need a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Residence {
    epoch: Epoch,
    /// The epoch in which this gate acquired the session.
    installed: Epoch,
    /// The epoch of its move here. It is less than `installed` once this gate has taken the session back.
    arrived: Epoch,
    arrival: Arrival,
    departure: Departure,
    /// The session's previous gates, most recent last.
    before: Vec<NodeId>,
    /// Nodes with copies that do not know yet that the session is here.
    uninformed: Vec<NodeId>,
    /// Nodes that are holding their pushes and whose confirmations haven't arrived.
    awaited: Vec<NodeId>,
    /// Nodes whose confirmations of the next move this gate has yet to relay.
    relayed: Vec<NodeId>,
    /// Nodes that the next gate can't reach.
    unreached: Vec<NodeId>,
    /// The previous gate through which this node's pushes are routed.
    detour: Option<NodeId>,
    /// The latest previous move that this node has confirmed since the session arrived.
    overtaken: Epoch,
    /// This node ended its copy before the session arrived, unknown to the previous gate.
    has_lost_copy: bool,
    /// The previous gate was lost before it was done.
    has_lost_previous: bool,
    /// A gate from which the session was taken back without a gap notice, because it seemed not to have it.
    doubted: Option<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Arrival {
    /// Calls started at the given gate may still be running.
    AwaitingPrevious(NodeId),
    /// The shell is sending notices and announcements. `is_in_order` means that the previous gate relays
    /// confirmations.
    Announcing { is_in_order: bool },
    /// Pushes may still arrive through the previous gate.
    AwaitingNodes { until: Time },
    /// Calls may start.
    Settled,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Departure {
    Here,
    /// A gate has the session's state, but hasn't confirmed that it is serving it.
    Frozen {
        claimer: NodeId,
        /// No other gate may take the session before this time.
        until: Time,
        /// The link to that gate has since gone down, so the gate may have started the queued calls.
        is_link_lost: bool,
    },
    /// The next gate serves the client. This one keeps the rooms and groups until its ordered calls finish.
    Draining {
        to: NodeId,
        is_idle: bool,
    },
    /// The next gate has everything, and nodes still push through this one.
    Relaying {
        to: NodeId,
        until: Time,
    },
    /// Nothing is outstanding, so the session may come back.
    Gone {
        to: NodeId,
    },
}

/// Names a gate with a stale copy of the session, which it must discard if its epoch is lower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Revocation {
    /// The gate.
    pub gate: NodeId,
    /// The session's latest epoch.
    pub epoch: Epoch,
}

/// The response to a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimDecision {
    /// Freeze the session, and send its state with this epoch.
    Granted {
        /// The epoch of the new gate's copy.
        epoch: Epoch,
        /// A previous claimer's copy to revoke.
        revoked: Option<Revocation>,
    },
    /// Another gate has the session.
    Moved {
        /// That gate.
        to: NodeId,
    },
    /// Another gate is about to confirm that it holds the session. The client must retry.
    Busy,
}

/// The outcome of [`Residence::reclaim`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reclaim {
    /// This gate serves the session.
    Here {
        /// A claimer's copy to revoke.
        revoked: Option<Revocation>,
    },
    /// Another gate has confirmed that it has the session.
    Moved {
        /// That gate.
        to: NodeId,
    },
    /// Another gate is about to confirm that it holds the session. The client must retry.
    Busy,
}

/// What a gate does when another one confirms that it has installed the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Installation {
    /// Hand the session over: send everything it received since the claim, and forward whatever follows.
    Complete,
    /// Do nothing, because it was already handed over.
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
    pub fn arriving(epoch: Epoch, previous: NodeId, origin: Origin) -> Self {
        let Origin { copies, detour, has_lost_copy, last_stay } = origin;
        let mut before = last_stay.map(|last_stay| last_stay.before).unwrap_or_default();
        before.retain(|gate| *gate != previous);
        before.push(previous);
        let mut residence =
            Self { before, detour, has_lost_copy, ..Self::new(epoch, Arrival::AwaitingPrevious(previous)) };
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

    /// The epoch in which this gate acquired the session. It is sent to the previous gates on installation,
    /// and again on each new link.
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

    /// The gate that holds a client's session, or `None` if it is this one. `is_valid` says whether the
    /// client's token is valid here. A newer token proves that the claiming gate has installed the session.
    #[must_use]
    pub const fn gate_for(&self, is_valid: bool) -> Option<NodeId> {
        match self.departure {
            Departure::Frozen { claimer, .. } if !is_valid => Some(claimer),
            _ => self.moved_to(),
        }
    }

    /// Whether another gate has claimed the session but not yet confirmed. No calls may start in this state.
    #[must_use]
    pub const fn is_frozen(&self) -> bool {
        matches!(self.departure, Departure::Frozen { .. })
    }

    /// Handles a gate's claim. The caller must have checked that the client's connection there is its newest.
    pub fn handle_claim(&mut self, now: Time, claimer: NodeId) -> ClaimDecision {
        // This node's later pushes would reach the next gate before those on the detour.
        if self.detour.is_some() {
            return ClaimDecision::Busy;
        }

        match self.reclaim(now) {
            Reclaim::Moved { to } => ClaimDecision::Moved { to },
            Reclaim::Busy => ClaimDecision::Busy,
            Reclaim::Here { revoked } => {
                // Revoking the previous claim has already started a new epoch.
                if revoked.is_none() {
                    self.epoch += 1;
                }
                self.departure =
                    Departure::Frozen { claimer, until: now + INSTALL_TIMEOUT, is_link_lost: false };
                ClaimDecision::Granted { epoch: self.epoch, revoked }
            }
        }
    }

    /// Takes the session back because its client reconnected here. Calls that were queued at the time of the
    /// claim may only start if [`has_waiting_calls`](Self::has_waiting_calls) returned `true` beforehand.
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

    /// Whether it is certain that no other gate started the calls queued at the time of the claim. If not,
    /// their requests fail, because a call never runs twice.
    #[must_use]
    pub const fn has_waiting_calls(&self) -> bool {
        matches!(self.departure, Departure::Here | Departure::Frozen { is_link_lost: false, .. })
    }

    /// Handles the link to a gate going down.
    fn handle_link_lost(&mut self, gate: NodeId) {
        if let Departure::Frozen { claimer, is_link_lost, .. } = &mut self.departure
            && *claimer == gate
        {
            *is_link_lost = true;
        }
    }

    /// Handles a gate's confirmation that it has held the session since `epoch`. While the session is frozen
    /// for that gate, a later epoch descends from this one.
    fn handle_installed(&mut self, gate: NodeId, epoch: Epoch) -> Installation {
        let is_newest = epoch >= self.epoch;
        match self.departure {
            Departure::Frozen { claimer, .. } if claimer == gate && is_newest => {
                self.departure = Departure::Draining { to: gate, is_idle: false };
                self.detour = None;
                Installation::Complete
            }
            _ if self.moved_to() == Some(gate) && is_newest => Installation::Known,
            _ => Installation::Stale(Revocation { gate, epoch: self.epoch }),
        }
    }

    /// Handles the previous gate finishing all of its calls or losing its link. Returns `true` once, when
    /// further calls may start and the other nodes should learn of this gate.
    fn handle_previous_done(&mut self, gate: NodeId) -> bool {
        let is_awaited = self.waits_for(gate);
        if is_awaited {
            self.arrival = Arrival::Settled;
        }
        is_awaited
    }

    /// The nodes that have not confirmed the move.
    #[must_use]
    pub fn awaited_nodes(&self) -> &[NodeId] {
        &self.awaited
    }

    /// Handles a node confirming the move or timing out. Returns `true` once, after the last node, when calls
    /// may resume.
    fn handle_passed(&mut self, node: NodeId) -> bool {
        let was_awaited = !self.awaited.is_empty();
        self.awaited.retain(|awaited| *awaited != node);
        was_awaited && self.awaited.is_empty()
    }

    /// Notes that none of the session's ordered calls are running here. Returns the gate waiting for that,
    /// once, and only after the move to this gate is complete. Otherwise a node would confirm the next move
    /// over a shorter path than its pushes take.
    const fn handle_idle(&mut self) -> Option<NodeId> {
        match (self.arrival, self.departure) {
            (Arrival::Settled, Departure::Draining { to, .. }) if self.awaited.is_empty() => {
                self.departure = Departure::Gone { to };
                Some(to)
            }
            _ => None,
        }
    }

    /// Whether this gate may claim the session back. While its own earlier calls run, it would wait for
    /// itself.
    #[must_use]
    pub const fn may_claim(&self) -> bool {
        matches!(self.departure, Departure::Relaying { .. } | Departure::Gone { .. })
    }

    /// Whether calls started at `gate` may still be running.
    #[must_use]
    fn waits_for(&self, gate: NodeId) -> bool {
        self.arrival == Arrival::AwaitingPrevious(gate)
    }

    /// Whether this gate holds the session and no previous gate is running its calls.
    #[must_use]
    pub const fn is_settled(&self) -> bool {
        !self.is_arriving() && self.moved_to().is_none()
    }

    /// Whether the session has left while this gate still runs its calls or relays its pushes. If it returned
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

    /// Whether the session has continued without `gate`, making any packets still there stale.
    #[must_use]
    pub fn has_abandoned(&self, gate: NodeId) -> bool {
        self.has_lost_previous && self.before.last() == Some(&gate) && self.moved_to() != Some(gate)
    }

    /// Whether a node's pushes are dropped because the next gate can't reach it.
    #[must_use]
    pub fn drops_pushes_of(&self, node: NodeId) -> bool {
        self.unreached.contains(&node)
    }

    /// Handles another gate holding a newer copy or ending the session. Returns `true` if this gate must
    /// discard its copy.
    const fn handle_revocation(&mut self, by: NodeId, epoch: Epoch) -> bool {
        let is_stale = self.epoch < epoch && self.moved_to().is_none();
        if is_stale {
            self.epoch = epoch;
            self.arrival = Arrival::Settled;
            self.departure = Departure::Draining { to: by, is_idle: false };
        }
        is_stale
    }

    /// Ends the session here. Returns the gate that may hold a copy.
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

    fn claimed_from_one(epoch: Epoch) -> Residence {
        Residence::new(epoch, Arrival::AwaitingPrevious(ONE))
    }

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
        assert!(claimed_from_one(2).handle_revocation(ONE, 3));
        assert!(!claimed_from_one(3).handle_revocation(ONE, 3));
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
        let mut session = claimed_from_one(2);
        session.handle_claim(Time::ZERO, THREE);
        session.handle_installed(THREE, 3);
        assert_eq!((session.handle_idle(), session.may_claim()), (None, false));
        assert!(session.handle_previous_done(ONE));
        assert_eq!((session.handle_idle(), session.handle_idle()), (Some(THREE), None));
        assert!(session.may_claim());
    }

    #[test]
    fn a_gate_gives_a_session_away_when_all_nodes_have_confirmed_its_arrival() {
        let mut session = claimed_from_one(2);
        session.handle_previous_done(ONE);
        session.awaited = vec![FOUR];
        session.handle_claim(Time::ZERO, THREE);
        session.handle_installed(THREE, 3);
        assert_eq!(session.handle_idle(), None);
        assert!(session.handle_passed(FOUR));
        assert_eq!(session.handle_idle(), Some(THREE));
    }

    #[test]
    fn calls_start_once_when_all_nodes_have_confirmed_the_move() {
        let mut session = claimed_from_one(2);
        assert!(!session.handle_passed(THREE));
        session.awaited = vec![THREE, FOUR];
        assert_eq!(
            [THREE, THREE, FOUR, FOUR].map(|node| session.handle_passed(node)),
            [false, false, true, false]
        );
    }

    #[test]
    fn calls_start_once_when_the_previous_gate_is_done() {
        let mut session = claimed_from_one(2);
        assert!(!session.handle_previous_done(THREE));
        assert!(session.handle_previous_done(ONE) && !session.handle_previous_done(ONE));
    }
}
