//! One-off requests to nodes, without a link. Operator tools use them, as do two internal routes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Answer, Batch, Call, FrameMessage, Outcome, Reply};
use dunlin_ids::NodeId;
use tokio::time::timeout;
use tonic::transport::{Channel, Error as ConnectError};
use tonic::{Code, Status};

use super::generated::link_client::LinkClient;
use super::incoming::IncomingLinks;
use crate::limits::MESSAGE_LEN_MAX;
use crate::net::{Connector, TcpNetwork};
use crate::tls::{Tls, TlsConfig, TlsError};

/// Passes a member's request to the registry.
pub(crate) const RELAY_ROUTE: &str = "$registry.relay";
/// Succeeds only if the caller has reached itself.
pub(crate) const SELF_ROUTE: &str = "$node.self";

/// Sends requests to nodes.
#[derive(Debug, Clone)]
pub struct NodeClient(Connector);

/// An error from a request to a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    /// Connecting to the node failed.
    #[error("cannot connect to the node")]
    Connect(#[source] Box<ConnectError>),
    /// The node doesn't serve such requests. A Go nano node serves none.
    #[error("the node does not support this request")]
    Unsupported,
    /// The connection ended, or the response is malformed.
    #[error("the node did not respond")]
    Failed(#[source] Box<Status>),
    /// The node did not respond in time.
    #[error("the node did not respond in time")]
    TimedOut,
}

impl NodeClient {
    /// Creates a client. Nodes that use TLS require a certificate signed by the cluster's CA.
    ///
    /// # Errors
    ///
    /// [`TlsError`] if the certificate cannot be used.
    pub fn new(tls: Option<&TlsConfig>) -> Result<Self, TlsError> {
        let tls = tls.map(Tls::load).transpose()?;
        Ok(Self(Connector { tls, ..Connector::new(Arc::new(TcpNetwork), "client") }))
    }

    /// Sends a request to the node at `url`, and waits for the response until the request's timeout.
    ///
    /// # Errors
    ///
    /// [`AskError`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the node may or may not handle the request.
    pub async fn ask(&self, url: &str, call: Call) -> Result<Outcome, AskError> {
        let time_max = Duration::from_millis(call.timeout_ms.into());
        let asking = async {
            let channel = self.0.channel(url).await.map_err(|error| AskError::Connect(Box::new(error)))?;
            ask(channel, call).await
        };
        timeout(time_max, asking).await.unwrap_or(Err(AskError::TimedOut))
    }
}

async fn ask(channel: Channel, call: Call) -> Result<Outcome, AskError> {
    let failed = |status: Status| match status.code() {
        Code::Unimplemented => AskError::Unsupported,
        _ => AskError::Failed(Box::new(status)),
    };
    let mut client = LinkClient::new(channel).max_decoding_message_size(MESSAGE_LEN_MAX);
    let response = client.ask(Batch { frames: vec![call.into()] }).await.map_err(failed)?.into_inner();
    match response.frames.into_iter().next().and_then(|frame| frame.message) {
        Some(FrameMessage::Answer(response)) => response.outcome.ok_or(AskError::Unsupported),
        _ => Err(AskError::Unsupported),
    }
}

/// Calls [`RELAY_ROUTE`] or [`SELF_ROUTE`] as the node `from`. Returns `None` after any failure.
pub(crate) async fn ask_built_in(
    channel: Channel,
    from: NodeId,
    route: &str,
    body: Bytes,
    time: Duration,
) -> Option<Bytes> {
    let timeout_ms = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
    let call = Call { session: from.0, route: route.to_owned(), body, timeout_ms, ..Call::default() };
    let Outcome::Reply(reply) = timeout(time, ask(channel, call)).await.ok()?.ok()? else { return None };
    Some(reply.body)
}

/// Responds to a request without a link.
pub(super) async fn respond(links: &IncomingLinks, request: Batch) -> Result<Batch, Status> {
    let call = request.frames.into_iter().next().and_then(|frame| frame.message);
    let Some(FrameMessage::Call(call)) = call else {
        return Err(Status::invalid_argument("the frame is not `Call`"));
    };

    let id = call.id;
    let from = NodeId(call.session);
    let time = Duration::from_millis(call.timeout_ms.into());
    let responding = async {
        let body = match &*call.route {
            RELAY_ROUTE if links.is_member(from).await => links.registry.serve(call.body).await,
            SELF_ROUTE if from == links.node.record.node_id() => Some(Bytes::new()),
            _ => return Some(links.node.host.respond(call).await),
        };
        body.map(|body| Outcome::Reply(Reply { body, is_text: false }))
    };

    let outcome = timeout(time, responding).await;
    let outcome = outcome.map_err(|_| Status::deadline_exceeded("the request took too long"))?;
    Ok(Batch { frames: vec![Answer { id, outcome }.into()] })
}
