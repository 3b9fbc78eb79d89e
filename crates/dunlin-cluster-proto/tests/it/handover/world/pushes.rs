//! Routes pushes from the nodes with copies to the client, and checks what the client sees.

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::handover::event::{Announcement, CopyEffect, Event};
use dunlin_cluster_proto::handover::limits::PASS_TIMEOUT;
use dunlin_cluster_proto::handover::{Epoch, KnownGate};
use dunlin_ids::NodeId;

use super::{BACKENDS, GATES, Trouble, World};
use crate::Verdict;
use crate::handover::fault::Fault;
use crate::handover::network::{Frame, Packet, Way};

/// The nodes with services. One is also a gate, so its pushes take detours.
pub(super) const PUSHERS: [NodeId; 3] = [BACKENDS[0], BACKENDS[1], GATES[2]];

/// Where a node sends its pushes to a session.
#[derive(Default)]
pub(super) struct Outlet {
    /// `None` on the session's gate.
    pub(super) known: Option<KnownGate>,
    pub(super) detour: Option<NodeId>,
    held: Option<Vec<Packet>>,
    /// When this node last handed the session over.
    pub(super) done_at: Option<Time>,
}

impl Outlet {
    pub(super) fn hold(&mut self) {
        self.held.get_or_insert_default();
    }

    pub(super) const fn leave_for(&mut self, gate: NodeId) {
        (self.known, self.detour) = (Some(KnownGate::new(gate)), None);
    }
}

impl World {
    pub(super) fn outlet(&mut self, node: NodeId, session: usize) -> &mut Outlet {
        self.outlets.entry((node, session)).or_default()
    }

    /// Each node with services sends its next push.
    pub(super) fn push(&mut self, session: usize) {
        self.clients[session].pushed += 1;
        for node in PUSHERS {
            self.offer(node, session, Packet::Push(node, self.clients[session].pushed));
        }
    }

    fn offer(&mut self, node: NodeId, session: usize, packet: Packet) {
        let outlet = self.outlet(node, session);
        if let Some(held) = &mut outlet.held {
            return held.push(packet);
        }
        match (outlet.known, outlet.detour) {
            (Some(known), _) => {
                self.send(Way { from: node, to: known.gate() }, Frame::Push { session, packet });
            }
            (None, Some(to)) => self.send(Way { from: node, to }, Frame::Late { session, packet }),
            (None, None) => self.handle_packet(node, session, packet),
        }
    }

    pub(super) fn release(&mut self, node: NodeId, session: usize) {
        for packet in self.outlet(node, session).held.take().unwrap_or_default() {
            self.offer(node, session, packet);
        }
    }

    /// Delivers another node's push to a gate.
    pub(super) fn handle_push(&mut self, way: Way, session: usize, packet: Packet) {
        let copy = self.copy(way.to, session);
        if copy.is_here() {
            self.handle_packet(way.to, session, packet);
        } else if !copy.residence.drops_pushes_of(way.from) {
            self.offer(way.to, session, packet);
        }
    }

    pub(super) fn handle_confirmation(&mut self, gate: NodeId, session: usize, node: NodeId, epoch: Epoch) {
        let now = self.time();
        let is_late = self.outlet(gate, session).done_at.is_some_and(|done| done + PASS_TIMEOUT <= now);
        let residence = &self.copy(gate, session).residence;
        let has_returned = !residence.may_claim() && !residence.awaited_nodes().contains(&node);
        self.clients[session].was_late |= is_late && has_returned;
        self.handle(gate, session, Event::Confirmed(node, epoch));
    }

    pub(super) fn handle_rehome(
        &mut self,
        way: Way,
        session: usize,
        epoch: Epoch,
        announcement: Announcement,
    ) {
        let Way { from: gate, to: node } = way;
        if self.copies.get(&(node, session)).is_some_and(|copy| copy.residence.installed_since() > epoch) {
            return self.handle(node, session, Event::Overtaken(gate, epoch, announcement));
        }
        let forgets_epoch = self.has(Fault::RehomeOvertaken);
        let Some(known) = &mut self.outlet(node, session).known else { return };
        if forgets_epoch {
            *known = KnownGate::new(known.gate());
        }
        for effect in known.follow(gate, epoch, announcement) {
            match effect {
                CopyEffect::HoldPushes if self.has(Fault::PushesNotHeld) => {}
                CopyEffect::HoldPushes => self.outlet(node, session).hold(),
                CopyEffect::ChangeGate => {}
                CopyEffect::Confirm(to) => {
                    let mut through = Way { from: node, to };
                    if self.has(Fault::ConfirmedDirectly) {
                        through = way.back();
                    } else if !self.network.is_up(through) {
                        through = way.back();
                        self.send(through, Frame::Late { session, packet: Packet::Gap });
                    }
                    self.send(through, Frame::Confirmation { session, node, epoch });
                }
                CopyEffect::ReleasePushes => self.release(node, session),
            }
        }
    }

    /// Checks that pushes arrive in order and without gaps while links stay up. Otherwise a client that
    /// misses any is notified, and pushes eventually resume unless their copy was ended.
    pub(super) fn check_pushes(&self, session: usize) -> Verdict {
        let client = &self.clients[session];
        let has_gap = client.received.contains(&Packet::Gap);
        if has_gap && self.trouble == Trouble::Delays && !client.was_late {
            return Err(format!("client {session} got a gap"));
        }
        for node in PUSHERS {
            let mut pushes = client.received.clone();
            pushes.retain(|packet| matches!(packet, Packet::Push(from, _) if *from == node));
            let is_complete = pushes.len() == client.pushed as usize;
            if !pushes.contains(&Packet::Push(node, client.pushed)) && !client.ended_copies.contains(&node) {
                return Err(format!("the pushes for client {session} end with {:?}", pushes.last()));
            }
            let swapped = pushes.windows(2).find(|pair| pair[0] > pair[1]);
            if (!is_complete || swapped.is_some()) && !has_gap && !client.was_split {
                return Err(format!("client {session} has lost pushes of {node}, or got {swapped:?}"));
            }
        }
        Ok(())
    }
}
