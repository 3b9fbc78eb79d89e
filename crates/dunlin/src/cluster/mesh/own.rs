//! Calls that the application itself makes to services on other nodes.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster_proto::frame;
use dunlin_ids::NodeId;
use dunlin_links::core::Policy;
use dunlin_links::{Peer, SendError};
use tokio::time::{Instant, timeout_at};

use super::forward::{lost, overloaded, unreached};
use super::target::Target;
use super::{Mesh, convert};
use crate::context::{AppContext, NodeAnswer, OwnCall};
use crate::error::{Error, Result};
use crate::service::{Reply, is_application_name, service_name, traceparent};

pub(in crate::cluster) enum Sent {
    Responded(Result<Reply>),
    /// Nothing was sent.
    Unreachable,
    /// The link closed before the response arrived. The call may have run.
    Lost,
}

impl Mesh {
    pub(in crate::cluster) fn targets(&self, app: &AppContext, route: &str) -> Vec<Target> {
        let here = if app.serves(route) { Some(Target::Here) } else { None };
        let peers = self.links.peers_with(service_name(route));
        here.into_iter().chain(peers.iter().cloned().map(Target::Peer)).collect()
    }

    pub(in crate::cluster) fn target_of(
        &self,
        app: &AppContext,
        call: &OwnCall<'_>,
        avoided: &[NodeId],
    ) -> Result<Target> {
        let mut targets = self.targets(app, call.route);
        if targets.is_empty() {
            return Err(self.missing_service(service_name(call.route)));
        }
        targets.retain(|target| target.takes_calls(avoided));
        let policy = if call.key.is_some() { Policy::Hash } else { Policy::Sticky };
        // Without a key, prefer this node if it serves the route.
        let preferred = if call.key.is_none() { Some(self.id()) } else { None };
        Target::choose(self, targets, policy, preferred, call.key).ok_or_else(unreached)
    }
}

pub(in crate::cluster) async fn call_peer(peer: &Arc<Peer>, call: &OwnCall<'_>) -> NodeAnswer<Reply> {
    let response = match send(peer, frame_of(call), call.deadline()).await {
        Sent::Responded(result) => result,
        Sent::Unreachable => Err(Error::unavailable("the node cannot be reached")),
        Sent::Lost => Err(lost()),
    };
    NodeAnswer { node: peer.node_id().0, answer: response }
}

pub(in crate::cluster) fn frame_of(call: &OwnCall<'_>) -> frame::Call {
    frame::Call {
        route: call.route.to_owned(),
        body: call.body.clone(),
        room: call.key.map(Bytes::copy_from_slice).unwrap_or_default(),
        ..frame::Call::default()
    }
}

/// Sends a call that has no client, and waits for the response.
pub(in crate::cluster) async fn send(peer: &Arc<Peer>, call: frame::Call, deadline: Instant) -> Sent {
    let timeout = deadline.saturating_duration_since(Instant::now());
    let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    let targets_application = is_application_name(&call.route);
    let mut pending_response = match peer.call(frame::Call { timeout_ms, trace: traceparent(), ..call }) {
        Ok(pending_response) => pending_response,
        Err(SendError::Overloaded) => return Sent::Responded(Err(overloaded())),
        Err(_) => return Sent::Unreachable,
    };
    match timeout_at(deadline, &mut pending_response).await {
        Ok(Ok(outcome)) => Sent::Responded(convert::attributed_result(outcome, targets_application)),
        Ok(Err(_)) if pending_response.is_unsent() => Sent::Unreachable,
        Ok(Err(_)) => Sent::Lost,
        Err(_) => Sent::Responded(Err(Error::timeout("the node did not respond in time"))),
    }
}

/// Calls one of the framework's own routes. Returns `None` if that fails for any reason.
pub(in crate::cluster) async fn ask(
    peer: &Arc<Peer>,
    route: &str,
    body: Vec<u8>,
    deadline: Instant,
) -> Option<Reply> {
    let call = frame::Call { route: route.to_owned(), body: body.into(), ..frame::Call::default() };
    if let Sent::Responded(result) = send(peer, call, deadline).await { result.ok() } else { None }
}
