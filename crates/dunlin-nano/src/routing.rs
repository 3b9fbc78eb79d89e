//! Takes a Go node's call to the dunlin node that knows its session's seats: the session's gate if that runs
//! dunlin, and otherwise its anchor. Also serves the siblings' side of this. Read first: `anchors.rs`.
//!
//! Invariant: a call is accepted only once that node has queued it. A Go node waits for that, so nothing that
//! it sends or causes later can overtake the call.

use std::sync::Arc;

use dunlin_ids::NodeId;
use dunlin_links::bridge::LocalNode;
use tonic::{Code, Request, Response, Status};

use crate::backends::Backends;
use crate::connection::CallError;
use crate::gates::{CallerConnection, Gate, Gates};
use crate::generated::sibling_server::{Sibling, SiblingServer};
use crate::id::GoSessionId;
use crate::limits::RELAYED_LEN_MAX;
use crate::messages::{
    ClaimRequest, ClaimResponse, EndedRequest, GoCall, LeaveRequest, MemberHandleResponse, PingRequest,
    PingResponse, RelayRequest,
};

#[derive(Debug, Clone)]
pub(crate) struct Routing {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) backends: Arc<Backends>,
    pub(crate) gates: Arc<Gates>,
}

impl Routing {
    /// The siblings' gRPC service, for the node's port.
    pub(crate) fn service(self) -> SiblingServer<Self> {
        SiblingServer::new(self).max_decoding_message_size(RELAYED_LEN_MAX)
    }

    /// Handles a call from a Go gate's client, or a Go node's `s.RPC`.
    pub(crate) async fn handle_call(
        &self,
        connection: Option<&CallerConnection>,
        call: GoCall,
    ) -> Result<(), Status> {
        // A Go node that knew this node's previous process can call before this one is in the registry.
        self.node.wait_until_accepting().await;

        let has_rooms = self.node.record.room_service(call.service()).is_some();
        match self.pass_to_dunlin_gate(&call).await {
            None if has_rooms => return self.pass_to_anchor(connection, call).await,
            None => return self.run_visit(connection, call),
            // The Go node is handling a server's call, which has no client on any gate.
            Some(Err(status)) if status.code() == Code::FailedPrecondition => {}
            // Go programs report a logout from `OnClosed`. A seat, however, would never be released.
            Some(Err(status)) if status.code() == Code::NotFound && !has_rooms => {}
            Some(result) => return result,
        }
        self.gates.gate(connection, call.gate_addr())?.handle_call(call)
    }

    /// Returns `None` unless the call is an `s.RPC` for a session of this node or of a sibling.
    async fn pass_to_dunlin_gate(&self, call: &GoCall) -> Option<Result<(), Status>> {
        let GoCall::Notify(notify) = call else { return None };
        if notify.gate_addr == self.node.addr() {
            return Some(self.backends.handle_rpc(notify.clone()).await);
        }

        let gates = self.gates.siblings.at(&notify.gate_addr);
        if gates.is_empty() {
            return None;
        }
        let result = self.gates.siblings.relay(&gates, call.clone()).await;
        Some(result.map_err(|error| match error {
            CallError::Rejected(status) => *status,
            CallError::Closed | CallError::TimedOut => Status::unavailable("cannot reach the session's gate"),
        }))
    }

    /// Runs a call to a service without rooms. If this node crashes later, the siblings disconnect its
    /// client.
    fn run_visit(&self, connection: Option<&CallerConnection>, call: GoCall) -> Result<(), Status> {
        let gate = self.gates.gate(connection, call.gate_addr())?;
        let is_first = gate.anchors.lock().handle_visit(call.session(), self.node.record.node_id());
        if is_first {
            self.gates.siblings.report_visit(&self.claim_for(&call));
        }
        gate.handle_call(call)
    }

    async fn pass_to_anchor(
        &self,
        connection: Option<&CallerConnection>,
        call: GoCall,
    ) -> Result<(), Status> {
        let gate = self.gates.gate(connection, call.gate_addr())?;
        let session = call.session();
        let known = gate.anchors.lock().handle_call(session, call.service())?;
        let anchor = match known {
            Some(anchor) => Some(anchor),
            None => self.choose_anchor(&gate, &call).await,
        };
        if anchor == Some(self.node.record.node_id()) {
            return gate.handle_call(call);
        }

        match self.gates.siblings.relay(anchor.as_slice(), call).await {
            Ok(()) => Ok(()),
            Err(CallError::Rejected(status)) => Err(*status),
            // A Go node only logs the error, so the client would wait forever.
            Err(CallError::Closed | CallError::TimedOut) => {
                self.gates.disconnect(&gate, vec![session]);
                Err(Status::unavailable("cannot reach the node that knows the session's rooms"))
            }
        }
    }

    async fn choose_anchor(&self, gate: &Gate, call: &GoCall) -> Option<NodeId> {
        let responses = self.gates.siblings.claim(&self.claim_for(call)).await;
        gate.anchors.lock().handle_responses(call.session(), call.service(), &responses)
    }

    fn claim_for(&self, call: &GoCall) -> ClaimRequest {
        ClaimRequest {
            gate_addr: call.gate_addr().to_owned(),
            session_id: call.session().0,
            service: call.service().to_owned(),
            node: self.node.record.id,
            node_addr: self.node.addr().to_owned(),
        }
    }
}

#[tonic::async_trait]
impl Sibling for Routing {
    async fn ping(&self, _request: Request<PingRequest>) -> Result<Response<PingResponse>, Status> {
        Ok(Response::new(PingResponse { node: self.node.record.id }))
    }

    async fn claim(&self, request: Request<ClaimRequest>) -> Result<Response<ClaimResponse>, Status> {
        let claim = request.into_inner();
        let from = NodeId(claim.node);
        self.node.wait_until_accepting().await;

        let gate = self.gates.gate(None, &claim.gate_addr)?;
        self.gates.siblings.watch(from, &claim.node_addr);
        let takes_calls =
            gate.anchors.lock().handle_claim(GoSessionId(claim.session_id), &claim.service, from);
        Ok(Response::new(ClaimResponse { takes_calls }))
    }

    async fn visit(&self, request: Request<ClaimRequest>) -> Result<Response<MemberHandleResponse>, Status> {
        let visit = request.into_inner();
        let from = NodeId(visit.node);
        self.node.wait_until_accepting().await;

        let gate = self.gates.gate(None, &visit.gate_addr)?;
        gate.anchors.lock().handle_visit(GoSessionId(visit.session_id), from);
        self.gates.siblings.watch(from, &visit.node_addr);
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<MemberHandleResponse>, Status> {
        self.gates.forget_visits(NodeId(request.into_inner().node));
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn relay(&self, request: Request<RelayRequest>) -> Result<Response<MemberHandleResponse>, Status> {
        self.node.wait_until_accepting().await;
        match request.into_inner().call {
            Some(GoCall::Notify(notify)) if notify.gate_addr == self.node.addr() => {
                self.backends.handle_rpc(notify).await?;
            }
            Some(call) => self.handle_call(None, call).await?,
            None => return Err(Status::invalid_argument("the request has no call")),
        }
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn ended(&self, request: Request<EndedRequest>) -> Result<Response<MemberHandleResponse>, Status> {
        let ended = request.into_inner();
        if let Some(gate) = self.gates.find(&ended.gate_addr) {
            for session in ended.session_ids {
                gate.handle_closed(GoSessionId(session));
            }
        }
        Ok(Response::new(MemberHandleResponse {}))
    }
}
