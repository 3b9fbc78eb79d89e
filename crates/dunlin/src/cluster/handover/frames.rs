//! Converts a moving session's state to and from its frame.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Call, Late, QueuedPacket, SessionState, UnconfirmedResume};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_wire::resume::{Kept, SentState};
use dunlin_wire::{ClientAbilities, Millis};

use super::Handovers;
use super::claims::token_of;
use super::groups::moving_groups;
use crate::cluster::rooms;
use crate::context::ms;
use crate::edge::{Arrival, ArrivalOrigin, Departure, MovedCall, MovedSession, Secret, Unconfirmed};
use crate::service::{CallKind, QueuedCall, ReplyTo};
use crate::session::{Queued, QueuedKind, SessionId};

/// The content of an [`ArrivalOrigin`].
pub(super) struct Grant {
    pub(super) state: SessionState,
    /// The session's previous gate.
    pub(super) from: Arc<Peer>,
    pub(super) abilities: ClientAbilities,
}

impl Grant {
    pub(super) fn of(origin: &ArrivalOrigin) -> &Self {
        origin.0.downcast_ref().expect("only `read_arrival` creates arrivals")
    }
}

pub(super) fn confirmation(id: SessionId, node: NodeId, epoch: u64) -> Late {
    Late { session: id.get(), passed_by: node.0, epoch, ..Late::default() }
}

impl Handovers {
    /// Describes a session for its `next` gate.
    pub(super) fn write_departure(&self, departure: &Departure<'_>, next: NodeId) -> SessionState {
        let Departure { session, moved, .. } = departure;
        let (mut known_to, bound): (Vec<_>, _) = session
            .with_copies(|copies| {
                (copies.peers().map(|peer| peer.node_id().0).collect(), copies.bound_nodes().collect())
            })
            .unwrap_or_default();
        let waiting = |call: &QueuedCall<Millis>| Call {
            id: call.reply_to.id,
            route: call.entry.name().to_string(),
            body: call.body.clone(),
            is_notify: call.reply_to.kind == CallKind::Notify,
            waited_ms: call.wait.plus(departure.now.since(call.context).try_into().unwrap_or(u32::MAX)).ms,
            ..Call::default()
        };

        let replayed = |kept: &Kept<Bytes>| QueuedPacket {
            packet: kept.packet.clone(),
            coalesce_key: None,
            is_answer: !kept.is_droppable,
            number: kept.number,
        };

        let queued = |queued: &Queued| {
            let (coalesce_key, is_response) = match queued.kind {
                QueuedKind::Response => (None, true),
                QueuedKind::Push { key } => (key, false),
            };
            QueuedPacket { packet: queued.packet.clone(), coalesce_key, is_answer: is_response, number: 0 }
        };

        if let Some(entry) = self.sessions.lock().get(&session.id()) {
            known_to.extend(entry.residence.uninformed_nodes().iter().map(|node| node.0));
        }

        let groups = moving_groups(&self.mesh, session, next);
        SessionState {
            session: session.id().get(),
            epoch: departure.epoch,
            client: Some(session.description()),
            client_object: moved.client,
            connection: moved.connection,
            received: moved.received,
            sent: moved.sent.sent,
            replay: moved.sent.kept.iter().map(replayed).collect(),
            queue: departure.queue.iter().map(queued).collect(),
            waiting: departure.waiting.iter().map(waiting).collect(),
            running: departure.running.clone(),
            known_to,
            bound,
            acked: moved.sent.acked,
            missing: moved.sent.missing,
            dropped: departure.dropped,
            away_ms: moved.away_ms,
            age_ms: ms(session.age()),
            expires_ms: session.expires_ms(),
            proof: Some(session.proof_frame()),
            rooms: rooms::rooms_of(&self.mesh, session),
            past_rooms: session.past_rooms(),
            receipts: session.app().groups.receipts().latest(session.id()),
            groups: groups.iter().map(|group| group.name().to_owned()).collect(),
            unconfirmed: moved.unconfirmed.map(|Unconfirmed { secret, received, dropped }| {
                UnconfirmedResume { secret: secret.to_bytes().to_vec().into(), received, dropped }
            }),
        }
    }
}

/// `None` if the session's token is malformed.
pub(super) fn read_arrival(
    mut state: SessionState,
    from: Arc<Peer>,
    abilities: ClientAbilities,
    token: &Bytes,
) -> Option<Arrival> {
    let kept = |packet: QueuedPacket| Kept {
        number: packet.number,
        is_droppable: !packet.is_answer,
        packet: packet.packet,
    };

    let queued = |packet: QueuedPacket| {
        let QueuedPacket { packet, coalesce_key: key, is_answer: is_response, .. } = packet;
        Queued { packet, kind: if is_response { QueuedKind::Response } else { QueuedKind::Push { key } } }
    };

    let sent = SentState {
        sent: state.sent,
        acked: state.acked,
        missing: state.missing,
        kept: std::mem::take(&mut state.replay).into_iter().map(kept).collect(),
    };

    let moved = MovedSession {
        client: state.client_object,
        connection: state.connection,
        secret: token_of(token)?.secret,
        received: state.received,
        sent,
        away_ms: state.away_ms,
        unconfirmed: state.unconfirmed.take().and_then(|UnconfirmedResume { secret, received, dropped }| {
            Some(Unconfirmed { secret: Secret::new((*secret).try_into().ok()?), received, dropped })
        }),
    };

    let queue = std::mem::take(&mut state.queue).into_iter().map(queued).collect();
    let call = |Call { id, route, body, is_notify, waited_ms, .. }| MovedCall {
        reply_to: ReplyTo::new(if is_notify { None } else { Some(id) }),
        route,
        body,
        waited_ms,
    };

    let waiting = std::mem::take(&mut state.waiting).into_iter().map(call).collect();
    Some(Arrival { moved, queue, waiting, origin: ArrivalOrigin(Box::new(Grant { state, from, abilities })) })
}
