//! Translates frames and other cluster events into events for the state machines of moving sessions.

use std::sync::Arc;

use dunlin_cluster::frame::{Installed, Late, Revoke, Said};
use dunlin_cluster::{Loss, Peer};
use dunlin_handover::Residence;
use dunlin_handover::event::{Damage, Event};
use dunlin_handover::limits::PASS_TIMEOUT;
use dunlin_ids::NodeId;
use tokio::time::timeout;

use super::effects::{handle, handle_from};
use super::{Handovers, copies, gather, groups, offers};
use crate::cluster::ClusterHost;
use crate::cluster::calls::gate_link::GateLink;
use crate::cluster::subsystem::{Sender, SessionEvent, Subsystem};
use crate::service::{BoxFuture, RouteEntry, Router};
use crate::session::{RemoteGate as _, Session, SessionId};

/// How many gracefully stopped nodes a gate tracks. That is more than can stop during one session's move.
const STOPPED_MAX: usize = 64;

impl Subsystem for Handovers {
    fn begin(&self, host: &Arc<ClusterHost>) {
        if let Some(links) = host.links() {
            links.spawn(self.timers.clone().run(Arc::downgrade(host)));
            if !host.gathering_services().is_empty() {
                links.spawn(gather::run_sweeps(Arc::downgrade(host)));
            }
        }
    }

    fn finish<'a>(&'a self, host: &'a ClusterHost) -> Option<BoxFuture<'a, ()>> {
        Some(Box::pin(async {
            timeout(PASS_TIMEOUT * host.waits.slowness, departures(self)).await.unwrap_or_default();
        }))
    }

    fn handle_link(&self, host: &ClusterHost, peer: &Peer, is_up: bool) {
        if is_up {
            handle_all(host, &Event::Linked(peer.node_id()));
        }
    }

    fn handle_gate_link(&self, host: &ClusterHost, gate: NodeId, is_up: bool) {
        if !is_up {
            handle_all(host, &Event::GateUnlinked(gate));
        }
    }

    fn handle_loss(&self, host: &ClusterHost, peer: &Peer, loss: Loss) -> Vec<Session> {
        let node = peer.node_id();
        handle_all(host, &Event::Lost(node));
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
        handle_all(host, &Event::Damaged(node, damage));
        unannounced
    }

    fn handle_loss_reported(&self, host: &ClusterHost, node: NodeId) {
        handle_all(host, &Event::LossReported(node));
    }

    fn handle_gate_lost(&self, host: &ClusterHost, gate: NodeId) {
        handle_all(host, &Event::GateLost(gate));
    }

    fn handle_frame(&self, host: &ClusterHost, sender: Sender<'_>, said: Said) -> Option<Said> {
        match (sender, said) {
            (Sender::Gate(gate), Said::Claim(claim)) => self.handle_claim(host, gate, &claim),
            (Sender::Gate(gate), Said::Installed(Installed { session, epoch })) => {
                handle_from(host, Some(gate), SessionId::of(session), Event::Installed(gate.node(), epoch));
            }
            (Sender::Gate(gate), Said::SessionOffer(offer)) => offers::handle_offer(host, gate.node(), offer),
            (Sender::Gate(gate), Said::Rehome(rehome)) => copies::handle_rehome(host, gate, &rehome),
            (Sender::Gate(_), Said::Gap(gap)) => {
                for session in gap.sessions {
                    handle(host, SessionId::of(session), Event::Unreached(NodeId(gap.from)));
                }
            }
            (Sender::Peer(peer), Said::Claimed(claimed)) => {
                self.claims.finish(claimed.id, (peer.clone(), claimed));
            }
            (Sender::Peer(peer), Said::Late(late)) => handle_late(host, peer, &late),
            (Sender::Peer(peer), Said::Revoke(Revoke { session, epoch, reason })) => {
                let reason = Some(reason).filter(|reason| !reason.is_empty());
                handle(host, SessionId::of(session), Event::Revoked(peer.node_id(), epoch, reason));
            }
            (_, said) => return Some(said),
        }
        None
    }

    fn handle_session(&self, host: &ClusterHost, session: &Session, event: SessionEvent<'_>) {
        match event {
            SessionEvent::Ended(reason) => self.end_handover(host, session, reason),
            SessionEvent::GapRelayed(node) => handle(host, session.id(), Event::GapReported(node)),
            SessionEvent::RoomsReleased => handle(host, session.id(), Event::RoomsReleased),
        }
    }

    fn session_for_call(&self, host: &ClusterHost, gate: &Arc<GateLink>, id: SessionId) -> Option<Session> {
        let session = self.session_if(id, |_| true).filter(|session| !session.is_closed())?;
        handle_from(host, Some(gate), id, Event::Called(gate.node()));
        Some(session)
    }

    fn departed_session(&self, _: &ClusterHost, id: SessionId) -> Option<Session> {
        self.session_if(id, |residence| residence.moved_to().is_some())
    }

    fn keeps_rooms_of(&self, _: &ClusterHost, session: &Session) -> bool {
        let draining = self.session_if(session.id(), |residence| !residence.may_claim());
        draining.is_some_and(|draining| draining.is_same(session))
    }

    fn drops_pushes(&self, _: &ClusterHost, id: SessionId, from: NodeId) -> bool {
        self.session_if(id, |residence| residence.drops_pushes_of(from)).is_some()
    }

    fn built_in_route(&self, router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
        groups::built_in_route(router, route)
    }
}

fn handle_all(host: &ClusterHost, event: &Event) {
    for session in host.handovers.sessions_if(&|_| true) {
        handle(host, session.id(), event.clone());
    }
}

/// Handles a confirmation, a packet for the client, or the signal that the previous gate's calls are done.
fn handle_late(host: &ClusterHost, peer: &Arc<Peer>, late: &Late) {
    let (id, from) = (SessionId::of(late.session), peer.node_id());
    if late.passed_by != 0 {
        return handle(host, id, Event::Confirmed(NodeId(late.passed_by), late.epoch));
    }
    let Some(session) = host.handovers.session_if(id, |_| true) else { return };
    // A frozen gate goes on queuing pushes to all nodes, which this gate has delivered too.
    if !late.packet.is_empty()
        && host.handovers.session_if(id, |residence| residence.has_abandoned(from)).is_none()
    {
        session.take_late(late.packet.clone());
    }
    if late.ends_ordered_call {
        host.handovers.transits.arrive(&session, from, Some(late));
        handle(host, id, Event::Done(from, late.known_to.iter().copied().map(NodeId).collect()));
    }
}

/// Waits until no node relays pushes through this gate, since they would be lost when its links close.
async fn departures(handovers: &Handovers) {
    let mut departing = Vec::new();
    loop {
        let changed = handovers.changed.notified();
        if departing.is_empty() {
            departing = handovers.sessions_if(&Residence::is_departing);
        }
        let Some(id) = departing.last().map(Session::id) else { return };
        if handovers.session_if(id, Residence::is_departing).is_some() {
            changed.await;
        } else {
            departing.pop();
        }
    }
}
