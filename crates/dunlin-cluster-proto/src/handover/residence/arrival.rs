//! The new gate waits for the previous one, announces the move, and collects the confirmations.
//!
//! Invariants: a node whose confirmation is missing is released only after the client was notified of a gap;
//! a gate announces its move and collects the confirmations even if the session has moved on.

use dunlin_ids::NodeId;

use super::Arrival;
use super::transition::Transition;
use crate::handover::Epoch;
use crate::handover::event::{Announcement, Effect, Event, Step};
use crate::handover::limits::CONFIRM_TIMEOUT;

/// From `AwaitingPrevious` to `Settled`.
impl Transition<'_> {
    pub(super) fn handle_done(&mut self, gate: NodeId, nodes: &[NodeId]) {
        // After a loss of that gate, the move was announced without waiting for this list.
        let mut informed = if self.state.is_arriving() { Vec::new() } else { self.facts.copies() };
        informed.push(self.facts.own());
        let uninformed: Vec<_> = nodes.iter().copied().filter(|node| !informed.contains(node)).collect();
        self.state.add_uninformed(gate, &uninformed);

        // This gate forgets a copy along with its link, but a frozen gate keeps its own.
        if self.state.has_abandoned(gate) && !self.state.uninformed.contains(&gate) {
            self.state.uninformed.push(gate);
        }

        let was_awaited = self.state.handle_previous_done(gate);
        if was_awaited {
            self.begin_announcing(self.facts.confirms(gate));
            self.effect(Effect::Then(Event::Arrived));
        }
    }

    /// Stops waiting for the previous gate, if that is the lost `gate`.
    pub(super) fn continue_without(&mut self, gate: NodeId) {
        let was_awaited = self.state.handle_previous_done(gate);
        if !was_awaited {
            return;
        }

        // A lost gate relays no confirmations.
        self.begin_announcing(false);
        self.state.has_lost_previous = true;
        self.step(Step::EnterClaimedRooms);
        self.effect(Effect::ContinueWithout(gate));

        // Any node's pushes may have been in flight through that gate.
        self.effect(Effect::ReportGap(None));
        self.effect(Effect::Then(Event::Arrived));
    }

    fn begin_announcing(&mut self, is_in_order: bool) {
        self.state.arrival = Arrival::Announcing { is_in_order };
        if self.state.has_lost_copy {
            self.effect(Effect::ReportCopyLost(self.facts.own()));
        }
    }

    pub(super) fn announce(&mut self) {
        let Arrival::Announcing { is_in_order } = self.state.arrival else { return };
        let facts = self.facts;
        let own = self.facts.own();
        self.step(Step::TakeOver);

        // If this node pushes through a previous gate, it confirms the move like any other node.
        match self.state.detour {
            Some(through) if is_in_order => {
                self.state.awaited.push(own);
                self.step(Step::HoldPushes);
                self.step(Step::Confirm { node: own, through, epoch: self.state.installed });
            }
            _ => self.end_detour(),
        }

        self.state.uninformed.retain(|node| *node != own && !facts.has_stopped(*node));
        let announcement = |&node| {
            let can_confirm = is_in_order && facts.confirms(node);
            (node, if can_confirm { Announcement::Hold } else { Announcement::Release })
        };
        self.step(Step::Announce(self.state.uninformed.iter().map(announcement).collect()));
    }

    /// Runs after each event: finds the reachable nodes that have missed the announcement.
    pub(super) fn inform_others(&mut self) {
        if !self.has_announced() {
            return;
        }

        let mut nodes = self.state.uninformed.clone();
        nodes.retain(|node| self.facts.is_linked(*node));
        for &node in &nodes {
            if self.facts.may_push(node) {
                // Its pushes may overtake those that it has sent through the previous gate.
                self.effect(Effect::ReportGap(Some(node)));
            }
        }

        if !nodes.is_empty() {
            self.effect(Effect::Then(Event::Reached(nodes)));
        }
    }

    pub(super) fn handle_reached(&mut self, mut nodes: Vec<NodeId>) {
        nodes.retain(|node| self.state.is_unannounced(*node));
        self.step(Step::Announce(nodes.into_iter().map(|node| (node, Announcement::Release)).collect()));
    }

    /// Whether the session is here, and its move was announced to the nodes that were reachable.
    pub(super) const fn has_announced(&self) -> bool {
        self.state.is_settled() && !matches!(self.state.arrival, Arrival::Announcing { .. })
    }

    pub(super) fn handle_confirmed(&mut self, node: NodeId, epoch: Epoch) {
        let is_own = (self.state.arrived..=self.state.installed).contains(&epoch);
        match self.state.moved_to() {
            _ if is_own => self.release(node),
            Some(next) if epoch > self.state.installed => self.relay_confirmation(node, next, epoch),
            // The session has come back since, so later pushes may have overtaken those that were relayed.
            // The gate that waits for this confirmation reports a gap.
            _ => {}
        }
    }

    pub(super) fn handle_announced(&mut self, sent: &[(NodeId, Announcement)]) {
        for (node, announcement) in sent {
            self.state.uninformed.retain(|other| other != node);
            if *announcement == Announcement::Hold {
                self.state.awaited.push(*node);
            }
        }

        let Arrival::Announcing { .. } = self.state.arrival else { return };
        for node in self.state.uninformed.clone() {
            // If a node's link may still reconnect, handle the node once that is settled.
            if self.facts.may_push(node) && self.facts.is_lost(node) {
                self.report_unreached(node);
                self.effect(Effect::ReportCopyLost(node));
            }
        }

        if self.state.awaited.is_empty() {
            return self.settle();
        }

        let until = self.now + CONFIRM_TIMEOUT;
        self.state.arrival = Arrival::AwaitingNodes { until };
        self.step(Step::WakeAt(until));
    }

    /// Lets a node send its pushes again. After the last node the arrival is complete.
    pub(super) fn release(&mut self, node: NodeId) {
        if node != self.facts.own() {
            self.step(Step::Release(node));
        } else if self.state.awaited.contains(&node) {
            self.end_detour();
        }
        if self.state.handle_passed(node) {
            self.settle();
        }
    }

    fn settle(&mut self) {
        self.state.arrival = Arrival::Settled;
        match self.state.moved_to() {
            None => self.effect(Effect::BeginCalls),
            Some(_) => self.finish_draining(),
        }
    }
}

/// Missing confirmations.
impl Transition<'_> {
    pub(super) fn stop_awaiting(&mut self, node: NodeId) {
        if self.state.awaited.contains(&node) {
            self.release(node);
        }
    }

    pub(super) fn expire_awaiting(&mut self) {
        if matches!(self.state.arrival, Arrival::AwaitingNodes { until } if until <= self.now) {
            self.give_up_awaiting();
        }
    }

    pub(super) fn handle_loss_reported(&mut self, node: NodeId) {
        // The node has no later pushes. The client was notified unless the node shut down gracefully.
        self.stop_awaiting(node);
        if self.state.before.last() == Some(&node) {
            self.give_up_awaiting();
        }
    }

    fn give_up_awaiting(&mut self) {
        for node in self.state.awaited.clone() {
            self.effect(Effect::ReportGap(Some(node)));
            self.effect(Effect::Then(Event::GapReported(node)));
        }
    }
}

/// The detour: this node's pushes take the same path as its responses to a previous gate's calls.
impl Transition<'_> {
    pub(super) fn handle_called(&mut self, gate: NodeId) {
        if self.state.waits_for(gate) && self.state.moved_to().is_none() && self.state.detour.is_none() {
            self.begin_detour(gate);
        }
    }

    /// Confirms the move to `gate`. Pushes that are held back follow when the move here is complete.
    pub(super) fn handle_overtaken(&mut self, gate: NodeId, epoch: Epoch) {
        // The gate resends this on a new link. A second confirmation would take a shorter path than the
        // pushes.
        if epoch <= self.state.overtaken {
            return;
        }

        self.state.overtaken = epoch;
        let previous = self.state.detour;
        if previous.is_some() {
            self.step(Step::HoldPushes);
            self.begin_detour(gate);
        }
        self.step(Step::Confirm { node: self.facts.own(), through: previous.unwrap_or(gate), epoch });
    }

    pub(super) fn handle_gate_lost(&mut self, gate: NodeId) {
        // A confirmation that was sent may still arrive.
        if self.state.detour == Some(gate) && !self.state.awaited.contains(&self.facts.own()) {
            self.effect(Effect::ReportGap(Some(self.facts.own())));
            self.effect(Effect::Then(Event::DetourLost));
        }
    }

    fn begin_detour(&mut self, gate: NodeId) {
        self.state.detour = Some(gate);
        self.step(Step::Detour(gate));
    }

    pub(super) fn end_detour(&mut self) {
        self.state.detour = None;
        self.step(Step::EndDetour);
    }
}
