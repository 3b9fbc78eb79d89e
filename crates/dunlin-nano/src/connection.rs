//! A connection to a Go node or a sibling, with a deadline for each call on it.
//!
//! Invariants: a closed connection is detected immediately, even while idle; dropping a [`Connection`] closes
//! it.

use std::error::Error as _;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use dunlin_links::bridge::{Connector, LocalNode, redial_backoff};
use dunlin_links::limits::{HELLO_TIMEOUT, WINDOW_LEN};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;

use crate::convert::UnaryCall;
use crate::generated::master_client::MasterClient;
use crate::generated::member_client::MemberClient;
use crate::generated::sibling_client::SiblingClient;
use crate::limits::{CALL_TIMEOUT, MEMBER_LEN_MAX, MEMBERS_LEN_MAX, MESSAGE_LEN_MAX};
use crate::member_table::MemberChange;
use crate::messages::{DelMemberRequest, NewMemberRequest, SessionClosedRequest};

/// A session ID that no gate uses. A Go node acknowledges `SessionClosed` for it and does nothing else.
const NO_SESSION: i64 = -1;

/// An error connecting to a Go node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("invalid address")]
    Address(#[source] http::Error),
    #[error("cannot connect")]
    Dial(#[source] io::Error),
    #[error("timeout while connecting")]
    TimedOut,
    #[error("HTTP/2 handshake failed")]
    Handshake(#[source] hyper::Error),
    #[error("no response to the first call")]
    Unresponsive(#[source] CallError),
}

impl ConnectError {
    /// Whether nothing is listening at the address.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Self::Dial(error) if error.kind() == io::ErrorKind::ConnectionRefused)
    }
}

/// An error calling a Go node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("the node rejected the call")]
    Rejected(#[source] Box<Status>),
    #[error("the connection was closed")]
    Closed,
    #[error("timed out waiting for a response")]
    TimedOut,
}

/// A connection to a Go node.
#[derive(Debug)]
pub(crate) struct Connection {
    sender: Sender,
    origin: Uri,
    closed: CancellationToken,
    /// Cancels the connection's task on drop.
    _close: DropGuard,
}

impl Connection {
    /// Connects to the Go node at `addr` and waits until it responds to a call. The connection's task is
    /// spawned on `tasks`.
    pub(crate) async fn open(
        connector: &Connector,
        tasks: &TaskTracker,
        addr: &str,
    ) -> Result<Self, ConnectError> {
        let origin = Uri::builder().scheme("http").authority(addr).path_and_query("/");
        let origin = origin.build().map_err(ConnectError::Address)?;
        let dialed = timeout(HELLO_TIMEOUT, connector.dial(addr)).await;
        let io = dialed.map_err(|_| ConnectError::TimedOut)?.map_err(ConnectError::Dial)?;

        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW_LEN)
            .initial_connection_window_size(WINDOW_LEN)
            .handshake(TokioIo::new(io))
            .await
            .map_err(ConnectError::Handshake)?;

        let closed = CancellationToken::new();
        let close = CancellationToken::new();
        let set_closed = closed.clone().drop_guard();
        // Ignore the cause, since in-flight calls report it.
        let driving = close.clone().run_until_cancelled_owned(connection).map(move |_| drop(set_closed));
        tasks.spawn(driving);

        let connection = Self { sender: Sender(sender), origin, closed, _close: close.drop_guard() };
        match connection.probe(HELLO_TIMEOUT).await {
            Ok(()) => Ok(connection),
            Err(error) => Err(ConnectError::Unresponsive(error)),
        }
    }

    /// Retries until connected. Returns `None` once nothing listens at `addr`. The caller sets the deadline.
    pub(crate) async fn open_unless_refused(node: &LocalNode, addr: &str) -> Option<Self> {
        let mut backoff = redial_backoff();
        loop {
            match Self::open(&node.connector, &node.tasks, addr).await {
                Ok(connection) => return Some(connection),
                Err(error) if error.is_refused() => return None,
                Err(_) => sleep(backoff.pause(fastrand::f64())).await,
            }
        }
    }

    /// Waits until the connection is closed.
    pub(crate) async fn closed(&self) {
        self.closed.cancelled().await;
    }

    #[cfg(test)]
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Checks that the node responds within `limit`.
    pub(crate) async fn probe(&self, limit: Duration) -> Result<(), CallError> {
        let request = SessionClosedRequest { session_id: NO_SESSION };
        match self.within(limit, self.member().session_closed(request)).await {
            // A rejection counts as a response.
            Ok(_) | Err(CallError::Rejected(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn call(&self, call: UnaryCall) -> Result<(), CallError> {
        if call.len() > MESSAGE_LEN_MAX {
            // If tonic rejected it, the error would be indistinguishable from a closed connection.
            let status = Status::out_of_range("the message is too long for a Go node");
            return Err(CallError::Rejected(Box::new(status)));
        }

        let mut member = self.member();
        let limit = CALL_TIMEOUT;
        match call {
            UnaryCall::Request(message) => self.within(limit, member.handle_request(message)).await.map(drop),
            UnaryCall::Notify(message, _) => {
                self.within(limit, member.handle_notify(message)).await.map(drop)
            }
            UnaryCall::Response(message) => {
                self.within(limit, member.handle_response(message)).await.map(drop)
            }
            UnaryCall::Push(message) => self.within(limit, member.handle_push(message)).await.map(drop),
            UnaryCall::SessionClosed(message) => {
                self.within(limit, member.session_closed(message)).await.map(drop)
            }
            UnaryCall::CloseSession(message) => {
                self.within(limit, member.close_session(message)).await.map(drop)
            }
        }
    }

    /// Notifies the node of a membership change.
    pub(crate) async fn notify(&self, change: MemberChange) -> Result<(), CallError> {
        let mut member = self.member();
        let limit = CALL_TIMEOUT;
        match change {
            MemberChange::Added(info) => {
                let added = NewMemberRequest { member_info: Some(info) };
                self.within(limit, member.new_member(added)).await.map(drop)
            }
            MemberChange::Removed(service_addr) => {
                self.within(limit, member.del_member(DelMemberRequest { service_addr })).await.map(drop)
            }
        }
    }

    /// A client for the node's `Master` service.
    pub(crate) fn master(&self) -> MasterClient<Sender> {
        MasterClient::with_origin(self.sender.clone(), self.origin.clone())
            .max_decoding_message_size(MEMBERS_LEN_MAX)
            .max_encoding_message_size(MEMBER_LEN_MAX)
    }

    /// A client for a dunlin node's `Sibling` service.
    pub(crate) fn sibling(&self) -> SiblingClient<Sender> {
        SiblingClient::with_origin(self.sender.clone(), self.origin.clone())
    }

    fn member(&self) -> MemberClient<Sender> {
        MemberClient::with_origin(self.sender.clone(), self.origin.clone())
            .max_decoding_message_size(MESSAGE_LEN_MAX)
            .max_encoding_message_size(MESSAGE_LEN_MAX)
    }

    /// Waits for a call's response until `limit` elapses or the connection closes.
    pub(crate) async fn within<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, CallError> {
        match self.closed.run_until_cancelled(timeout(limit, call)).await {
            None => Err(CallError::Closed),
            Some(Err(_)) => Err(CallError::TimedOut),
            Some(Ok(Ok(response))) => Ok(response.into_inner()),
            // Only local errors have a source.
            Some(Ok(Err(status))) if status.source().is_some() || self.sender.0.is_closed() => {
                Err(CallError::Closed)
            }
            Some(Ok(Err(status))) => Err(CallError::Rejected(Box::new(status))),
        }
    }
}

/// The sending half of a connection, as a service for tonic.
#[derive(Debug, Clone)]
pub(crate) struct Sender(SendRequest<Body>);

impl Service<Request<Body>> for Sender {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}
