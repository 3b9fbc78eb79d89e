//! nano's `Member` service, which dispatches Go nodes' messages within this crate.
//!
//! No call waits for a handler, because until it returns, a Go gate doesn't read from its client and a Go
//! backend handles no other message.

use std::sync::Arc;

use tonic::{Request, Response, Status};

use crate::backends::Backends;
use crate::gates::{CallerConnection, Gates};
use crate::generated::member_server::{Member, MemberServer};
use crate::id::GoSessionId;
use crate::limits::MESSAGE_LEN_MAX;
use crate::membership::Membership;
use crate::messages::{
    CloseSessionRequest, CloseSessionResponse, DelMemberRequest, DelMemberResponse, GoCall,
    MemberHandleResponse, NewMemberRequest, NewMemberResponse, NotifyMessage, PushMessage, RequestMessage,
    ResponseMessage, SessionClosedRequest, SessionClosedResponse,
};
use crate::routing::Routing;

/// The gRPC service for the node's port.
pub(crate) fn service(routing: Routing, membership: Arc<Membership>) -> MemberServer<impl Member> {
    let backends = routing.backends.clone();
    let gates = routing.gates.clone();
    MemberServer::new(Service { routing, backends, gates, membership })
        .max_decoding_message_size(MESSAGE_LEN_MAX)
        .max_encoding_message_size(MESSAGE_LEN_MAX)
}

struct Service {
    routing: Routing,
    backends: Arc<Backends>,
    gates: Arc<Gates>,
    membership: Arc<Membership>,
}

#[tonic::async_trait]
impl Member for Service {
    async fn handle_request(
        &self,
        request: Request<RequestMessage>,
    ) -> Result<Response<MemberHandleResponse>, Status> {
        let connection = connection(&request);
        self.routing.handle_call(connection.as_ref(), GoCall::Request(request.into_inner())).await?;
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn handle_notify(
        &self,
        request: Request<NotifyMessage>,
    ) -> Result<Response<MemberHandleResponse>, Status> {
        let connection = connection(&request);
        self.routing.handle_call(connection.as_ref(), GoCall::Notify(request.into_inner())).await?;
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn handle_push(
        &self,
        request: Request<PushMessage>,
    ) -> Result<Response<MemberHandleResponse>, Status> {
        response(self.backends.handle_push(request.into_inner()))
    }

    async fn handle_response(
        &self,
        request: Request<ResponseMessage>,
    ) -> Result<Response<MemberHandleResponse>, Status> {
        response(self.backends.handle_response(request.into_inner()))
    }

    async fn new_member(
        &self,
        request: Request<NewMemberRequest>,
    ) -> Result<Response<NewMemberResponse>, Status> {
        if let Some(info) = request.into_inner().member_info {
            self.membership.handle_added(&info);
        }
        Ok(Response::new(NewMemberResponse {}))
    }

    async fn del_member(
        &self,
        request: Request<DelMemberRequest>,
    ) -> Result<Response<DelMemberResponse>, Status> {
        self.membership.handle_removed(&request.into_inner().service_addr);
        Ok(Response::new(DelMemberResponse {}))
    }

    async fn session_closed(
        &self,
        request: Request<SessionClosedRequest>,
    ) -> Result<Response<SessionClosedResponse>, Status> {
        let connection = connection(&request);
        let session = GoSessionId(request.into_inner().session_id);
        self.gates.handle_session_closed(connection.as_ref(), session);
        Ok(Response::new(SessionClosedResponse {}))
    }

    async fn close_session(
        &self,
        request: Request<CloseSessionRequest>,
    ) -> Result<Response<CloseSessionResponse>, Status> {
        // The session may have already ended, which isn't an error.
        self.backends.handle_close(GoSessionId(request.into_inner().session_id));
        Ok(Response::new(CloseSessionResponse {}))
    }
}

fn connection<T>(request: &Request<T>) -> Option<CallerConnection> {
    request.extensions().get::<CallerConnection>().cloned()
}

fn response(is_known: bool) -> Result<Response<MemberHandleResponse>, Status> {
    match is_known {
        true => Ok(Response::new(MemberHandleResponse {})),
        false => Err(Status::not_found("unknown session")),
    }
}
