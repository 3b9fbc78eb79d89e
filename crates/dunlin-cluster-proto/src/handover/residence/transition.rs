//! Dispatches a session's events at a gate, and handles link changes, which affect both arrival and
//! departure.

use dunlin_ids::NodeId;

use super::Residence;
use crate::Time;
use crate::handover::event::{Announcement, Damage, Effect, Event, Facts, Output, Step};

/// The context for handling one event.
pub(super) struct Transition<'a> {
    pub(super) state: &'a mut Residence,
    pub(super) now: Time,
    pub(super) facts: &'a dyn Facts,
    output: Output,
}

impl Residence {
    /// Applies an event and returns the resulting actions.
    pub fn handle(&mut self, now: Time, event: Event, facts: &dyn Facts) -> Output {
        let mut transition = Transition { state: self, now, facts, output: Output::default() };
        let is_announcing = matches!(event, Event::Reached(_) | Event::Announced(_));
        match event {
            Event::Installed(gate, epoch) => transition.handle_installed(gate, epoch),
            Event::Revoked(gate, epoch, reason) => transition.handle_revoked(gate, epoch, reason),
            Event::Idle => transition.handle_idle(),
            Event::RoomsReleased => transition.finish_draining(),
            Event::Done(gate, nodes) => transition.handle_done(gate, &nodes),
            Event::Called(gate) => transition.handle_called(gate),
            Event::Overtaken(gate, epoch, Announcement::Hold) => transition.handle_overtaken(gate, epoch),
            Event::Overtaken(_, _, Announcement::Release) => {}
            Event::Confirmed(node, epoch) => transition.handle_confirmed(node, epoch),
            Event::TakenBack(claimer, may_have_continued) => {
                transition.handle_taken_back(claimer, may_have_continued);
            }
            Event::GapReported(node) => transition.stop_awaiting(node),
            Event::Unreached(node) => transition.handle_unreached(node),
            Event::Linked(node) => transition.handle_linked(node),
            Event::GateUnlinked(gate) => transition.state.handle_link_lost(gate),
            Event::GateLost(gate) => transition.handle_gate_lost(gate),
            Event::Lost(node) => transition.continue_without(node),
            Event::Damaged(node, damage) => transition.handle_damage(node, damage),
            Event::LossReported(node) => transition.handle_loss_reported(node),
            Event::Timer => {
                transition.expire_awaiting();
                transition.finish_relaying();
            }
            Event::Arrived => transition.announce(),
            Event::Reached(nodes) => transition.handle_reached(nodes),
            Event::DetourLost => transition.end_detour(),
            Event::Announced(sent) => transition.handle_announced(&sent),
        }

        if !is_announcing {
            transition.inform_others();
        }
        transition.output
    }
}

impl Transition<'_> {
    pub(super) fn step(&mut self, step: Step) {
        self.output.steps.push(step);
    }

    pub(super) fn effect(&mut self, effect: Effect) {
        self.output.effects.push(effect);
    }

    /// Resends whatever may have been lost with the node's previous link.
    fn handle_linked(&mut self, node: NodeId) {
        if self.state.before.contains(&node) {
            self.step(Step::RepeatInstalled(node));
        }
        if self.has_announced() && self.facts.copies().contains(&node) {
            let is_awaited = self.state.awaited.contains(&node);
            let announcement = if is_awaited { Announcement::Hold } else { Announcement::Release };
            self.step(Step::RepeatAnnouncement(node, announcement));
        }
    }

    fn handle_damage(&mut self, node: NodeId, damage: Damage) {
        let is_routed = !self.state.may_claim() && self.facts.copies().contains(&node);
        let is_reported = is_routed || self.state.is_unannounced(node);
        match damage {
            Damage::Stopped => self.state.uninformed.retain(|other| *other != node),
            Damage::Copies if is_reported => self.report_unreached(node),
            // Whether the node still has its copy is decided when it learns of the new gate.
            _ if !is_reported && self.passes_pushes_of(node) => self.effect(Effect::ReportGap(Some(node))),
            _ => {}
        }
    }

    /// Whether the session is in the middle of a move that a node with a copy has not confirmed.
    fn passes_pushes_of(&self, node: NodeId) -> bool {
        let nodes = if self.state.may_claim() { &self.state.relayed } else { &self.state.uninformed };
        nodes.contains(&node)
    }

    /// Asks the previous gate to end the copy on a node that may not know of the move.
    pub(super) fn report_unreached(&mut self, node: NodeId) {
        // An announcement that the node has not confirmed may have been lost with the link.
        if (self.state.uninformed.contains(&node) || self.state.awaited.contains(&node))
            && let Some(&to) = self.state.before.last()
        {
            self.effect(Effect::SendUnreached { node, to });
        }
    }
}
