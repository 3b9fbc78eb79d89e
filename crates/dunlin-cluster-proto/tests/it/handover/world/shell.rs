//! A simulated gate's shell, which performs the state machine's output unless a fault is injected.

use dunlin_cluster_proto::handover::event::{Announcement, Damage, Effect, Event, Facts, Step};
use dunlin_ids::NodeId;

use super::World;
use super::pushes::PUSHERS;
use crate::handover::fault::Fault;
use crate::handover::network::{Frame, Network, Packet, Way};

struct View<'a> {
    own: NodeId,
    copies: Vec<NodeId>,
    network: &'a Network,
}

impl Facts for View<'_> {
    fn own(&self) -> NodeId {
        self.own
    }

    fn copies(&self) -> Vec<NodeId> {
        self.copies.clone()
    }

    fn are_rooms_held(&self) -> bool {
        false
    }

    fn is_registered(&self, _node: NodeId) -> bool {
        true
    }

    fn may_push(&self, node: NodeId) -> bool {
        PUSHERS.contains(&node)
    }

    fn confirms(&self, _node: NodeId) -> bool {
        true
    }

    fn has_stopped(&self, _node: NodeId) -> bool {
        false
    }

    fn is_linked(&self, node: NodeId) -> bool {
        !self.is_lost(node)
    }

    fn is_lost(&self, node: NodeId) -> bool {
        !self.network.is_up(Way { from: self.own, to: node })
    }
}

impl World {
    pub(super) fn handle(&mut self, gate: NodeId, session: usize, event: Event) {
        let (mut next, mut effects, now) = (Some(event), Vec::new(), self.time());
        while let Some(event) = next.take() {
            let Some(copy) = self.copies.get_mut(&(gate, session)) else { return };
            let view =
                View { own: gate, copies: copy.nodes.iter().copied().collect(), network: &self.network };
            let mut output = copy.residence.handle(now, event, &view);
            if let Some(fault) = self.fault {
                fault.spoil(&mut output);
            }
            for step in output.steps {
                next = self.run_step(gate, session, step).or(next);
            }
            effects.extend(output.effects);
        }
        effects.into_iter().for_each(|effect| self.run_effect(gate, session, effect));
    }

    fn run_step(&mut self, gate: NodeId, session: usize, step: Step) -> Option<Event> {
        let epoch = self.copy(gate, session).residence.installed_since();
        let to = |to| Way { from: gate, to };
        let rehome = |announcement| Frame::Rehome { session, epoch, announcement };
        match step {
            Step::RepeatInstalled(node) => self.send(to(node), Frame::Installed { session, epoch }),
            Step::Announce(mut nodes) => {
                nodes.retain(|(node, _)| self.network.is_up(to(*node)));
                for (node, announcement) in &nodes {
                    self.send(to(*node), rehome(*announcement));
                    self.copy(gate, session).nodes.insert(*node);
                }
                return Some(Event::Announced(nodes));
            }
            Step::RepeatAnnouncement(node, announcement) => self.send(to(node), rehome(announcement)),
            Step::Release(node) => self.send(to(node), rehome(Announcement::Release)),
            Step::Confirm { node, through, epoch } => {
                self.send(to(through), Frame::Confirmation { session, node, epoch });
            }
            Step::Detour(through) => self.outlet(gate, session).detour = Some(through),
            Step::HoldPushes => self.outlet(gate, session).hold(),
            Step::EndDetour => {
                self.outlet(gate, session).detour = None;
                self.release(gate, session);
            }
            Step::WakeAt(time) => self.timers.push((time, gate, session)),
            // These sessions have no rooms, and make no calls to other nodes.
            Step::EnterClaimedRooms | Step::SendRooms(_) | Step::TakeOver => {}
        }
        None
    }

    fn run_effect(&mut self, gate: NodeId, session: usize, effect: Effect) {
        let way = |to| Way { from: gate, to };
        match effect {
            Effect::Leave(next) => {
                self.outlet(gate, session).leave_for(next);
                let copy = self.copy(gate, session);
                copy.state.waiting.clear();
                for packet in copy.state.packets.split_off(copy.exported) {
                    if !self.has(Fault::LateDropped) {
                        self.send(way(next), Frame::Late { session, packet });
                    }
                }
                self.report_idle(gate, session);
            }
            Effect::SendDone(next, nodes) => {
                self.outlet(gate, session).done_at = Some(self.time());
                self.send(way(next), Frame::Done { session, nodes });
            }
            Effect::Revoke(revoked) => self.revoke(gate, session, Some(revoked)),
            Effect::Discard | Effect::End(_) => {
                let copy = self.copy(gate, session);
                copy.state.waiting.clear();
                copy.is_discarded = true;
                let newer = copy.residence.moved_to().unwrap();
                self.outlet(gate, session).leave_for(newer);
                self.clients[session].was_split = true;
            }
            Effect::ContinueWithout(_) => {
                for message in self.copy(gate, session).state.elsewhere.clone() {
                    self.handle_packet(gate, session, Packet::Response(message));
                }
            }
            Effect::BeginCalls => self.copy(gate, session).is_held = false,
            Effect::ReportGap(_) | Effect::ReportCopyLost(_) => {
                self.handle_packet(gate, session, Packet::Gap);
            }
            Effect::EndCopy(node) => {
                self.clients[session].ended_copies.insert(node);
                self.handle_packet(gate, session, Packet::Gap);
            }
            Effect::SendUnreached { node, to } => self.send(way(to), Frame::Unreached { session, node }),
            Effect::Then(event) => self.handle(gate, session, event),
        }
    }

    pub(super) fn report_idle(&mut self, gate: NodeId, session: usize) {
        if self.copy(gate, session).running.is_none() {
            self.handle(gate, session, Event::Idle);
        }
    }

    /// A gate has lost both links with a node.
    pub(super) fn handle_loss(&mut self, gate: NodeId, session: usize, node: NodeId) {
        for event in [Event::GateUnlinked(node), Event::GateLost(node), Event::Lost(node)] {
            self.handle(gate, session, event);
        }
        let Some(copy) = self.copies.get(&(gate, session)) else { return };
        let is_routed = !copy.residence.may_claim() && copy.nodes.contains(&node);
        let is_affected = is_routed || copy.residence.is_unannounced(node);
        if PUSHERS.contains(&node) {
            self.handle(gate, session, Event::Damaged(node, Damage::Pushes));
            if is_affected {
                self.handle_packet(gate, session, Packet::Gap);
            }
        }
        self.handle(gate, session, Event::LossReported(node));
    }
}
