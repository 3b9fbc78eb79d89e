//! Takes the calls that handlers make as a session to its gate, which alone knows the session's rooms, sticky
//! nodes and copies. Read first: `session/calls.rs`.
//!
//! Invariants: during a move, the previous gate routes these calls until it hands over the session's rooms,
//! and that waits for them; a call never starts on the gate as a later user.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Answer, FrameMessage, SessionCall};
use dunlin_ids::NodeId;
use dunlin_links::{Peer, SendError};
use tokio::time::timeout;
use tracing::Instrument as _;

use super::Calls;
use crate::cluster::handover::Handovers;
use crate::cluster::mesh::forward::{lost, overloaded};
use crate::cluster::mesh::gate_link::copy_lost;
use crate::cluster::mesh::{Mesh, convert};
use crate::cluster::subsystem::{Link, Sender, Subsystem};
use crate::error::{Error, Result};
use crate::room::{RoomCluster as _, VACATE_ROUTE, serve_vacate};
use crate::service::{Reply, Router, carried_span, traceparent};
use crate::session::{Caller, RemoteGate as _, Session, SessionClosed, SessionId};

/// How many gates a call visits. Two gates can briefly each believe that the other has the session.
const HOPS_MAX: u32 = 8;

pub(in crate::cluster) struct SessionCalls {
    mesh: Arc<Mesh>,
    handovers: Arc<Handovers>,
    /// The same routes as this gate's shards have.
    router: Router,
}

impl SessionCalls {
    pub(in crate::cluster) fn new(calls: &Arc<Calls>, handovers: Arc<Handovers>) -> Self {
        Self { mesh: calls.mesh.clone(), handovers, router: calls.distribute(calls.mesh.router.for_shard()) }
    }

    /// Makes a local handler's call.
    pub(in crate::cluster) async fn call(
        &self,
        session: &Session,
        caller: Caller,
        route: String,
        body: Bytes,
    ) -> Result<Reply> {
        if session.is_closed() {
            return Err(SessionClosed.into());
        }

        let uid = caller.uid.as_deref().map(str::to_owned);
        let calling_room = caller.room.as_deref().map(convert::calling_room_frame);
        let call = SessionCall {
            session: session.id().get(),
            route,
            body,
            uid,
            calling_room,
            serves_client: caller.serves_client,
            ..SessionCall::default()
        };
        match self.handovers.calling_gate(session) {
            Some(gate) => self.ask(gate, call).await,
            None => self.route(session, call).await,
        }
    }

    /// Makes the call if this node routes the session's calls, and otherwise passes it to the gate.
    async fn route(&self, session: &Session, call: SessionCall) -> Result<Reply> {
        let rooms = &self.handovers.rooms;
        let pin = rooms.pin_rooms(session);
        // A Go gate knows no rooms, so the node that it calls keeps track of them.
        let is_here = if call.route == VACATE_ROUTE {
            rooms.tracks_rooms_of(session)
        } else {
            rooms.routes_calls_of(session)
        };
        if let Some(gate) = session.gate()
            && !is_here
        {
            drop(pin);
            return self.ask(gate, call).await;
        }

        let room = call.calling_room.map(convert::calling_room).map(Arc::new);
        let caller = Caller { uid: call.uid.map(Arc::from), room, serves_client: call.serves_client };
        if call.route == VACATE_ROUTE {
            return serve_vacate(session, caller, &call.body).await;
        }
        session.route_call(&self.router, caller, &call.route, call.body).await
    }

    /// Sends a call to a gate, and waits for the response.
    async fn ask(&self, gate: NodeId, call: SessionCall) -> Result<Reply> {
        let unreachable = || Error::unavailable("the client's gate cannot be reached");
        if call.hops >= HOPS_MAX {
            return Err(unreachable());
        }
        let gate = self.mesh.gate(gate).ok_or_else(unreachable)?;
        if gate.is_bridged {
            return Err(Error::unavailable("the client's gate does not support calls as a session"));
        }

        let mut pending = gate.session_calls.begin();
        let call = SessionCall { id: pending.id, hops: call.hops + 1, trace: traceparent(), ..call };
        match gate.send(call) {
            Ok(()) => {}
            Err(SendError::Overloaded) => return Err(overloaded()),
            Err(_) => return Err(unreachable()),
        }

        match timeout(gate.app().gate.request_timeout, &mut pending.response).await {
            Ok(Ok(outcome)) => convert::result(outcome),
            Ok(Err(_)) => Err(lost()),
            Err(_) => Err(Error::timeout("the client's gate did not respond in time")),
        }
    }

    /// Makes the call of a handler on `peer`, and sends back the response.
    async fn serve(self: Arc<Self>, peer: Arc<Peer>, call: SessionCall) {
        let id = call.id;
        let session = SessionId::of(call.session);
        let result = match self.mesh.copied.get(session).or_else(|| self.handovers.moved_session(session)) {
            Some(session) => self.route(&session, call).await,
            None => Err(copy_lost()),
        };

        let send = |result| {
            peer.send(FrameMessage::SessionAnswer(Answer { id, outcome: Some(convert::outcome(result)) }))
        };
        // A short error may still fit. If the link has closed, the handler has already received one.
        if send(result) == Err(SendError::Overloaded) {
            send(Err(overloaded())).ok();
        }
    }
}

impl Subsystem for Arc<SessionCalls> {
    fn begin(&self) {}

    fn handle_link(&self, link: Link, is_up: bool) {
        if let (Link::From(gate), false) = (link, is_up)
            && let Some(gate) = self.mesh.gate(gate)
        {
            gate.session_calls.clear();
        }
    }

    fn handle_frame(&self, sender: Sender<'_>, response: FrameMessage) -> Option<FrameMessage> {
        match (sender, response) {
            (Sender::Peer(peer), FrameMessage::SessionCall(call)) => {
                let span = carried_span(&call.trace);
                // Lane jobs run inside the application's runtime, so the handler can't delay heartbeats.
                tokio::spawn(self.clone().serve(peer.clone(), call).instrument(span));
            }
            (Sender::Gate(gate), FrameMessage::SessionAnswer(Answer { id, outcome: Some(outcome) })) => {
                gate.session_calls.finish(id, outcome);
            }
            (_, response) => return Some(response),
        }
        None
    }
}
