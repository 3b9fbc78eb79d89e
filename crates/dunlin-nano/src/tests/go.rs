//! A simulated Go node that records what it receives and responds through the gate named in each call.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_links::bridge::Connector;
use dunlin_links::{Listening, Network as _};
use dunlin_net::accept_connections;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::rig::{Node, Rig};
use crate::connection::{CallError, Connection};
use crate::convert::UnaryCall;
use crate::generated::master_server::{Master, MasterServer};
use crate::generated::member_server::{Member, MemberServer};
use crate::id::CallId;
use crate::member_table::MemberChange;
use crate::messages::*;

/// A message that a Go node has received.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Received {
    Request(RequestMessage),
    Notify(NotifyMessage),
    Push(PushMessage),
    Response(ResponseMessage),
    /// Holds the member's address.
    Added(String),
    Removed(String),
    Closed(i64),
    Close(i64),
    Register(MemberInfo),
    Unregister(String),
    Heartbeat(MemberInfo),
}

/// A Go node. Its tasks end when it is killed.
pub(super) struct Go {
    info: MemberInfo,
    served: Served,
    /// The address of and connection to the most recently called node.
    connection: tokio::sync::Mutex<Option<(String, Arc<Connection>)>>,
}

/// How a Go node behaves as a master.
#[derive(Debug, Clone, Default)]
pub(super) struct AsMaster {
    /// Behave like nano 0.5.0: don't support heartbeats, and reject addresses that are already registered.
    pub(super) is_old: bool,
    pub(super) members: Vec<MemberInfo>,
}

#[derive(Clone)]
struct Served {
    connector: Connector,
    stop: CancellationToken,
    tasks: TaskTracker,
    received: Arc<Mutex<Vec<Received>>>,
    master: Arc<Mutex<AsMaster>>,
}

/// Serves gRPC until `served` stops.
async fn serve(mut listening: Box<dyn Listening>, routes: Routes, served: Served) {
    let serve = |(io, _)| {
        let service = TowerToHyperService::new(routes.clone());
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new());
        served.stop.clone().run_until_cancelled_owned(builder.serve_connection(TokioIo::new(io), service))
    };
    accept_connections(&mut *listening, 100, &served.tasks, served.stop.cancelled(), serve).await;
}

impl Go {
    pub(super) async fn start(rig: &Rig, name: &str, services: &[&str]) -> Self {
        Self::start_at(rig, name, rig.network.addr_of(name), services).await
    }

    pub(super) async fn start_at(rig: &Rig, name: &str, addr: String, services: &[&str]) -> Self {
        let served = Served {
            connector: Connector::new(Arc::new(rig.network.clone()), name),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            received: Arc::default(),
            master: Arc::default(),
        };
        let mut routes = Routes::builder();
        routes.add_service(MemberServer::new(served.clone()));
        routes.add_service(MasterServer::new(served.clone()));
        let listening = rig.network.listen(&addr).await.unwrap();
        served.tasks.spawn(serve(listening, routes.routes(), served.clone()));
        let services = services.iter().map(|service| (*service).to_owned()).collect();
        let info = MemberInfo { label: name.to_owned(), service_addr: addr, services };
        Self { info, served, connection: tokio::sync::Mutex::default() }
    }

    pub(super) fn addr(&self) -> String {
        self.info.service_addr.clone()
    }

    pub(super) fn set_master(&self, master: AsMaster) {
        *self.served.master.lock().unwrap() = master;
    }

    /// Simulates a crash: connections break, and the address refuses new connections.
    pub(super) fn kill(&self) {
        self.served.stop.cancel();
    }

    pub(super) fn received<T>(&self, select: impl FnMut(Received) -> Option<T>) -> Vec<T> {
        self.served.received.lock().unwrap().iter().cloned().filter_map(select).collect()
    }

    pub(super) fn has_received(&self, is_it: impl FnMut(&Received) -> bool) -> bool {
        self.served.received.lock().unwrap().iter().any(is_it)
    }

    async fn connection(&self, node: &Node) -> Arc<Connection> {
        let mut connection = self.connection.lock().await;
        match &*connection {
            Some((addr, connection)) if *addr == node.addr() && !connection.is_closed() => connection.clone(),
            _ => {
                let opened = Arc::new(self.served.connect(&node.addr()).await);
                *connection = Some((node.addr(), opened.clone()));
                opened
            }
        }
    }

    async fn call(&self, node: &Node, call: UnaryCall) -> Result<(), CallError> {
        self.connection(node).await.call(call).await
    }

    pub(super) async fn register(&self, node: &Node) -> Result<Vec<MemberInfo>, Status> {
        self.register_as(node, self.info.clone()).await
    }

    pub(super) async fn register_as(&self, node: &Node, info: MemberInfo) -> Result<Vec<MemberInfo>, Status> {
        let request = RegisterRequest { member_info: Some(info) };
        let mut master = self.connection(node).await.master().max_encoding_message_size(1 << 20);
        let registered = master.register(request).await?;
        Ok(registered.into_inner().members)
    }

    pub(super) async fn unregister(&self, node: &Node) -> Result<(), Status> {
        let request = UnregisterRequest { service_addr: self.addr() };
        self.connection(node).await.master().unregister(request).await.map(drop)
    }

    pub(super) async fn heartbeat(&self, node: &Node) -> Result<(), Status> {
        let request = HeartbeatRequest { member_info: Some(self.info.clone()) };
        self.connection(node).await.master().heartbeat(request).await.map(drop)
    }

    pub(super) async fn handle_request(&self, node: &Node, request: RequestMessage) -> Result<(), CallError> {
        self.call(node, UnaryCall::Request(request)).await
    }

    pub(super) async fn handle_notify(&self, node: &Node, notify: NotifyMessage) -> Result<(), CallError> {
        self.call(node, UnaryCall::Notify(notify, CallId::NONE)).await
    }

    pub(super) async fn push(&self, node: &Node, session_id: i64) -> Result<(), CallError> {
        self.call(node, UnaryCall::Push(PushMessage { session_id, ..PushMessage::default() })).await
    }

    pub(super) async fn session_closed(&self, node: &Node, session_id: i64) {
        self.call(node, UnaryCall::SessionClosed(SessionClosedRequest { session_id })).await.unwrap();
    }

    pub(super) async fn close_session(&self, node: &Node, session_id: i64) {
        self.call(node, UnaryCall::CloseSession(CloseSessionRequest { session_id })).await.unwrap();
    }

    pub(super) async fn new_member(&self, node: &Node, info: MemberInfo) {
        self.connection(node).await.notify(MemberChange::Added(info)).await.unwrap();
    }

    pub(super) async fn del_member(&self, node: &Node, addr: String) {
        self.connection(node).await.notify(MemberChange::Removed(addr)).await.unwrap();
    }

    pub(super) fn info(&self) -> MemberInfo {
        self.info.clone()
    }
}

impl Served {
    async fn connect(&self, addr: &str) -> Connection {
        Connection::open(&self.connector, &self.tasks, addr).await.unwrap()
    }

    fn note(&self, message: Received) {
        self.received.lock().unwrap().push(message);
    }
}

#[tonic::async_trait]
impl Member for Served {
    async fn handle_request(
        &self,
        request: Request<RequestMessage>,
    ) -> Result<Response<MemberHandleResponse>, Status> {
        let request = request.into_inner();
        self.note(Received::Request(request.clone()));
        if request.route.ends_with(".refuse") {
            return Err(Status::unknown("service not found in current node"));
        }
        if request.route.ends_with(".echo") {
            let served = self.clone();
            self.tasks.spawn(async move {
                let connection = served.connect(&request.gate_addr).await;
                let (session_id, id, data) = (request.session_id, request.id, request.data);
                let response = UnaryCall::Response(ResponseMessage { session_id, id, data });
                connection.call(response).await.unwrap();
            });
        }
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn handle_notify(
        &self,
        notify: Request<NotifyMessage>,
    ) -> Result<Response<MemberHandleResponse>, Status> {
        let notify = notify.into_inner();
        if notify.route.ends_with(".slow") {
            sleep(Duration::from_millis(500)).await;
        }
        self.note(Received::Notify(notify));
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn handle_push(
        &self,
        push: Request<PushMessage>,
    ) -> Result<Response<MemberHandleResponse>, Status> {
        self.note(Received::Push(push.into_inner()));
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn handle_response(
        &self,
        response: Request<ResponseMessage>,
    ) -> Result<Response<MemberHandleResponse>, Status> {
        self.note(Received::Response(response.into_inner()));
        Ok(Response::new(MemberHandleResponse {}))
    }

    async fn new_member(
        &self,
        new: Request<NewMemberRequest>,
    ) -> Result<Response<NewMemberResponse>, Status> {
        self.note(Received::Added(new.into_inner().member_info.unwrap().service_addr));
        Ok(Response::new(NewMemberResponse {}))
    }

    async fn del_member(
        &self,
        gone: Request<DelMemberRequest>,
    ) -> Result<Response<DelMemberResponse>, Status> {
        self.note(Received::Removed(gone.into_inner().service_addr));
        Ok(Response::new(DelMemberResponse {}))
    }

    async fn session_closed(
        &self,
        closed: Request<SessionClosedRequest>,
    ) -> Result<Response<SessionClosedResponse>, Status> {
        self.note(Received::Closed(closed.into_inner().session_id));
        Ok(Response::new(SessionClosedResponse {}))
    }

    async fn close_session(
        &self,
        close: Request<CloseSessionRequest>,
    ) -> Result<Response<CloseSessionResponse>, Status> {
        self.note(Received::Close(close.into_inner().session_id));
        Ok(Response::new(CloseSessionResponse {}))
    }
}

#[tonic::async_trait]
impl Master for Served {
    async fn register(
        &self,
        request: Request<RegisterRequest>,
    ) -> Result<Response<RegisterResponse>, Status> {
        let info = request.into_inner().member_info.unwrap();
        let mut master = self.master.lock().unwrap();
        let is_known = master.members.iter().any(|member| member.service_addr == info.service_addr);
        if master.is_old && is_known {
            return Err(Status::unknown("the address has registered"));
        }
        let members = master.members.clone();
        master.members.push(info.clone());
        self.note(Received::Register(info));
        Ok(Response::new(RegisterResponse { members }))
    }

    async fn unregister(
        &self,
        request: Request<UnregisterRequest>,
    ) -> Result<Response<UnregisterResponse>, Status> {
        let addr = request.into_inner().service_addr;
        self.master.lock().unwrap().members.retain(|member| member.service_addr != addr);
        self.note(Received::Unregister(addr));
        Ok(Response::new(UnregisterResponse {}))
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        if self.master.lock().unwrap().is_old {
            return Err(Status::unimplemented("no such method"));
        }
        self.note(Received::Heartbeat(request.into_inner().member_info.unwrap()));
        Ok(Response::new(HeartbeatResponse {}))
    }
}
