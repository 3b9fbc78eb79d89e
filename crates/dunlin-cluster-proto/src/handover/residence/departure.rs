//! The old gate finishes its calls, hands over the rest of the session, and relays the last pushes.
//!
//! Invariant: one gate at a time routes a session's calls to its rooms. So the call that follows a room
//! reaches the next host before all others.

use dunlin_ids::NodeId;

use super::transition::Transition;
use super::{Departure, Installation};
use crate::handover::Epoch;
use crate::handover::event::{Announcement, Effect, Event, Step};
use crate::handover::limits::PASS_TIMEOUT;

/// From `Frozen` to `Gone`.
impl Transition<'_> {
    pub(super) fn handle_installed(&mut self, gate: NodeId, epoch: Epoch) {
        match self.state.handle_installed(gate, epoch) {
            Installation::Complete => {
                if self.state.doubted == Some(gate) {
                    self.state.doubted = None;
                }
                self.effect(Effect::Leave(gate));
            }
            Installation::Known => {}
            Installation::Stale(revoked) => {
                self.effect(Effect::Revoke(revoked));

                // That gate did have the session, so it may have received pushes for it.
                if self.state.doubted == Some(gate) {
                    self.state.doubted = None;
                    self.effect(Effect::ReportGap(None));
                }
            }
        }
    }

    /// Starts a new epoch, because nodes may have followed the claimer, and sent it pushes.
    pub(super) fn handle_taken_back(&mut self, claimer: NodeId, may_have_continued: bool) {
        if may_have_continued {
            self.effect(Effect::ReportGap(None));
        } else {
            self.state.doubted = Some(claimer);
        }

        // If another gate has claimed the session, that one announces the epoch.
        if self.state.departure != Departure::Here {
            return;
        }

        self.state.installed = self.state.epoch;
        // All other nodes have yet to get an announcement or a release, which will name this epoch.
        for node in self.facts.copies() {
            if self.has_announced() && !self.state.awaited.contains(&node) {
                self.step(Step::RepeatAnnouncement(node, Announcement::Release));
            }
        }
    }

    pub(super) fn handle_revoked(&mut self, gate: NodeId, epoch: Epoch, reason: Option<String>) {
        if self.state.handle_revocation(gate, epoch) {
            // No confirmation would end a hold, and the session ends only when its queue is empty.
            self.end_detour();
            self.effect(reason.map_or(Effect::Discard, Effect::End));
        }
    }

    pub(super) fn handle_idle(&mut self) {
        if let Departure::Draining { is_idle, .. } = &mut self.state.departure {
            *is_idle = true;
            self.finish_draining();
        }
    }

    /// Sends the next gate the remaining state, once nothing here can change it.
    pub(super) fn finish_draining(&mut self) {
        let is_idle = matches!(self.state.departure, Departure::Draining { is_idle: true, .. });
        if !is_idle || self.facts.are_rooms_held() {
            return;
        }

        let Some(to) = self.state.handle_idle() else { return };
        // The next gate announces the move to these nodes, and this one relays their confirmations.
        let mut nodes = self.facts.copies();
        nodes.extend(&self.state.uninformed);
        nodes.sort_unstable();
        nodes.dedup();
        nodes.retain(|node| self.facts.is_registered(*node));

        // `handle_idle` has set `Gone`, but the session may only come back after those confirmations.
        let until = self.now + PASS_TIMEOUT;
        self.state.departure = Departure::Relaying { to, until };
        self.state.relayed = nodes.clone();
        self.step(Step::SendRooms(to));
        self.step(Step::WakeAt(until));
        self.effect(Effect::SendDone(to, nodes));

        // With no nodes to wait for, the session is gone, but a stopping gate must send the frame first.
        self.effect(Effect::Then(Event::Timer));
    }

    pub(super) fn relay_confirmation(&mut self, node: NodeId, next: NodeId, epoch: Epoch) {
        self.step(Step::Confirm { node, through: next, epoch });
        self.state.relayed.retain(|other| *other != node);
        self.finish_relaying();
    }

    pub(super) fn finish_relaying(&mut self) {
        if let Departure::Relaying { to, until } = self.state.departure
            && (self.state.relayed.is_empty() || until <= self.now)
        {
            self.state.departure = Departure::Gone { to };
        }
    }

    /// The node still pushes through this gate. The client has lost the node's rooms and enters them
    /// elsewhere, so it would get the broadcasts of two rooms.
    pub(super) fn handle_unreached(&mut self, node: NodeId) {
        if self.state.moved_to().is_some() && !self.state.drops_pushes_of(node) {
            self.state.unreached.push(node);
            self.report_unreached(node);
            self.effect(Effect::EndCopy(node));
        }
    }
}
