//! Translates frames and other cluster events into events for the state machines of moving sessions.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{FrameMessage, Installed, Late, Revoke};
use dunlin_cluster_proto::handover::Residence;
use dunlin_cluster_proto::handover::event::{Damage, Event};
use dunlin_ids::NodeId;
use dunlin_links::{Loss, Peer};

use super::Handovers;
use crate::cluster::rooms::MovingSessions;
use crate::cluster::subsystem::{Link, Sender, Subsystem};
use crate::session::{RemoteGate as _, Session, SessionId};

/// How many gracefully stopped nodes a gate tracks. That is more than can stop during one session's move.
const STOPPED_MAX: usize = 64;
/// How many ended sessions a gate tracks. Each matters only until its shard's next turn.
const ENDED_MAX: usize = 4_096;

impl Subsystem for Arc<Handovers> {
    fn begin(&self) {
        self.mesh.links.spawn(self.clone().run_timers());
    }

    fn handle_link(&self, link: Link, is_up: bool) {
        match link {
            Link::To(peer) if is_up => self.handle_all(&Event::Linked(peer)),
            Link::From(gate) if !is_up => self.handle_all(&Event::GateUnlinked(gate)),
            Link::To(_) | Link::From(_) => {}
        }
    }

    fn handle_gate_lost(&self, gate: NodeId) {
        self.handle_all(&Event::GateLost(gate));
    }

    fn handle_frame(&self, sender: Sender<'_>, message: FrameMessage) -> Option<FrameMessage> {
        match (sender, message) {
            (Sender::Gate(gate), FrameMessage::Claim(claim)) => self.handle_claim(gate, &claim),
            (Sender::Gate(gate), FrameMessage::Installed(Installed { session, epoch })) => {
                self.handle_from(Some(gate), SessionId::of(session), Event::Installed(gate.node(), epoch));
            }
            (Sender::Gate(gate), FrameMessage::SessionOffer(offer)) => self.handle_offer(gate.node(), offer),
            (Sender::Gate(gate), FrameMessage::Rehome(rehome)) => self.handle_rehome(gate, &rehome),
            (Sender::Gate(_), FrameMessage::Gap(gap)) => {
                for session in gap.sessions {
                    self.handle(SessionId::of(session), Event::Unreached(NodeId(gap.from)));
                }
            }
            (Sender::Peer(peer), FrameMessage::Claimed(claimed)) => {
                self.claims.finish(claimed.id, (peer.clone(), claimed));
            }
            (Sender::Peer(peer), FrameMessage::Late(late)) => self.handle_late(peer, &late),
            (Sender::Peer(peer), FrameMessage::Revoke(revoke)) => self.handle_revoke(peer.node_id(), revoke),
            (_, message) => return Some(message),
        }
        None
    }
}

impl MovingSessions for Handovers {
    fn keeps_rooms_of(&self, session: &Session) -> bool {
        // A gate may claim a session back once it has drained it, which is also when it sends the rooms.
        let draining = self.session_if(session.id(), |residence| !residence.may_claim());
        draining.is_some_and(|draining| draining.is_same(session))
    }

    fn handle_rooms_released(&self, session: SessionId) {
        self.handle(session, Event::RoomsReleased);
    }
}

impl Handovers {
    /// Handles an outgoing link that is lost and can't be resumed. Returns the sessions to notify, in
    /// addition to those that have called that node from this gate.
    pub(in crate::cluster) fn handle_loss(&self, peer: &Peer, loss: Loss) -> Vec<Session> {
        let node = peer.node_id();
        self.handle_all(&Event::Lost(node));
        if loss == Loss::Stopped {
            let mut stopped = self.stopped.lock();
            stopped.truncate(STOPPED_MAX - 1);
            stopped.push_front(node);
        }

        let unannounced = self.sessions_if(&|residence| residence.is_unannounced(node));
        let damage = match loss {
            Loss::Stopped => Damage::Stopped,
            _ if peer.record().services.is_empty() => return unannounced,
            _ => Damage::Copies,
        };

        self.handle_all(&Event::Damaged(node, damage));
        unannounced
    }

    /// Waits until no node relays pushes through this gate, since they would be lost when its links close.
    pub(in crate::cluster) async fn departures(&self) {
        let mut departing = Vec::new();
        loop {
            let changed = self.changed.notified();
            if departing.is_empty() {
                departing = self.sessions_if(&Residence::is_departing);
            }
            let Some(id) = departing.last().map(Session::id) else { return };
            if self.session_if(id, Residence::is_departing).is_some() {
                changed.await;
            } else {
                departing.pop();
            }
        }
    }

    pub(in crate::cluster) fn handle_all(&self, event: &Event) {
        for session in self.sessions_if(&|_| true) {
            self.handle(session.id(), event.clone());
        }
    }

    fn handle_revoke(&self, gate: NodeId, Revoke { session, epoch, reason }: Revoke) {
        let id = SessionId::of(session);
        let has_ended = !reason.is_empty();
        let event = Event::Revoked(gate, epoch, if has_ended { Some(reason) } else { None });
        // Record it first, so that a concurrent installation sees it either way. A repetition has no effect.
        if has_ended {
            let mut ended = self.ended.lock();
            ended.truncate(ENDED_MAX - 1);
            ended.push_front((id, event.clone()));
        }
        self.handle(id, event);
    }

    /// Handles a confirmation, a packet for the client, receipts, or the signal that the previous gate's
    /// calls are done.
    fn handle_late(&self, peer: &Arc<Peer>, late: &Late) {
        let id = SessionId::of(late.session);
        let from = peer.node_id();
        if late.passed_by != 0 {
            return self.handle(id, Event::Confirmed(NodeId(late.passed_by), late.epoch));
        }

        let Some(session) = self.session_if(id, |_| true) else { return };
        // A frozen gate keeps queuing pushes addressed to all nodes, which this gate has delivered too.
        let is_accepted = || self.session_if(id, |residence| residence.has_abandoned(from)).is_none();
        if !late.packet.is_empty() && is_accepted() {
            session.take_late(late.packet.clone());
        }
        if !late.receipts.is_empty() && is_accepted() {
            self.reach.handle_receipts(&session, &late.receipts);
        }

        if late.ends_ordered_call {
            self.reach.arrive(&session, from, Some(late));
            self.handle(id, Event::Done(from, late.known_to.iter().copied().map(NodeId).collect()));
        }
    }
}
