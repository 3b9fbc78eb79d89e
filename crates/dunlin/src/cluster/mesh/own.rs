//! Calls that the application itself makes to services on other nodes.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster::core::Policy;
use dunlin_cluster::{Peer, SendError, frame};
use dunlin_directory::CallKey;
use dunlin_ids::NodeId;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use super::convert;
use super::forward::{is_idempotent, lost, overloaded, unreached};
use super::target::Target;
use crate::cluster::{ClusterHost, rooms};
use crate::context::{AppContext, NodeAnswer, OwnCall};
use crate::error::{Error, Result};
use crate::service::{Reply, is_application_name, service_name, traceparent};
use crate::session::SessionId;

pub(in crate::cluster) enum Sent {
    Answered(Result<Reply>),
    /// Nothing was sent.
    Unreachable,
    /// The link closed before the response arrived. The call may have run.
    Lost,
}

impl ClusterHost {
    /// Calls a route on one of the nodes that serve it, failing over if a node is unreachable. If the link is
    /// lost after sending, only an idempotent call is retried, and only after its first attempt.
    pub(crate) async fn call(&self, app: &Arc<AppContext>, call: &OwnCall<'_>) -> Result<Reply> {
        self.wait_until_begun().await;
        if rooms::has_rooms(self, service_name(call.route)) {
            return self.rooms.call_own_room(self, app, call).await;
        }
        let mut avoided = Vec::new();
        loop {
            let (target, key) = self.target_of_key(app, call, &avoided).await?;
            let peer = match target {
                Target::Here if !self.keys.pin(key, SessionId::NONE) => continue,
                Target::Here => return app.call_here(call).await,
                Target::Peer(peer) => peer,
            };
            let frame = frame::Call { key: key.map_or(0, CallKey::number), ..frame_of(call) };
            match send(&peer, frame, call.deadline()).await {
                Sent::Answered(result) => match (result?, key) {
                    // The node no longer keeps the key and didn't run the call.
                    (reply, Some(key)) if reply.host().is_some() => self.keys.forget(key),
                    (reply, _) => return Ok(reply),
                },
                Sent::Lost if !avoided.is_empty() || !is_idempotent(&peer, call.route) => return Err(lost()),
                Sent::Unreachable | Sent::Lost => avoided.push(peer.node_id()),
            }
        }
    }

    /// Calls a route concurrently on all nodes that serve it.
    pub(crate) async fn call_all(&self, app: &Arc<AppContext>, call: &OwnCall<'_>) -> Vec<NodeAnswer<Reply>> {
        let call_one = |target| async move {
            match target {
                Target::Here => NodeAnswer { node: self.id().0, answer: app.call_here(call).await },
                Target::Peer(peer) => call_peer(&peer, call).await,
            }
        };
        join_all(self.targets(app, call.route).into_iter().map(call_one)).await
    }

    /// Calls a route concurrently on all other nodes that serve it.
    pub(crate) async fn call_others(&self, call: &OwnCall<'_>) -> Vec<NodeAnswer<Reply>> {
        let Some(links) = self.links() else { return Vec::new() };
        let peers = links.peers_with(service_name(call.route));
        join_all(peers.iter().map(|peer| call_peer(peer, call))).await
    }

    pub(crate) async fn call_node(&self, node: NodeId, call: &OwnCall<'_>) -> Result<Reply> {
        let peer = self.links().and_then(|links| links.peer(node)).ok_or_else(unreached)?;
        call_peer(&peer, call).await.answer
    }

    /// IDs of the nodes that [`call_others`](Self::call_others) would call.
    pub(crate) fn others_with(&self, service: &str) -> Vec<u64> {
        let Some(links) = self.links() else { return Vec::new() };
        links.peers_with(service).iter().map(|peer| peer.node_id().0).collect()
    }

    fn targets(&self, app: &AppContext, route: &str) -> Vec<Target> {
        let here = app.serves(route).then_some(Target::Here);
        let peers = self.links().map(|links| links.peers_with(service_name(route)));
        let peers = peers.iter().flat_map(|peers| peers.iter()).cloned().map(Target::Peer);
        here.into_iter().chain(peers).collect()
    }

    pub(in crate::cluster) fn node_of(&self, app: &AppContext, call: &OwnCall<'_>) -> Result<NodeId> {
        Ok(self.target_of(app, call, &[])?.node(self))
    }

    /// Returns the node that keeps the call's key, and the key. Falls back to the node that the policy picks.
    async fn target_of_key(
        &self,
        app: &AppContext,
        call: &OwnCall<'_>,
        avoided: &[NodeId],
    ) -> Result<(Target, Option<CallKey>)> {
        let selected = self.target_of(app, call, avoided)?;
        let Some(key) = call.key.filter(|_| self.keys.are_kept()) else { return Ok((selected, None)) };
        let key = CallKey::new(service_name(call.route), key);
        let keeper = self.keys.keeper(self, key, selected.node(self)).await;
        let is_keeper = |target: &Target| Some(target.node(self)) == keeper && target.takes_calls(avoided);
        let target = self.targets(app, call.route).into_iter().find(is_keeper);
        Ok(target.map_or((selected, None), |target| (target, Some(key))))
    }

    fn target_of(&self, app: &AppContext, call: &OwnCall<'_>, avoided: &[NodeId]) -> Result<Target> {
        let mut targets = self.targets(app, call.route);
        if targets.is_empty() {
            return Err(self.missing_service(service_name(call.route)));
        }
        targets.retain(|target| target.takes_calls(avoided));
        let policy = if call.key.is_some() { Policy::Hash } else { Policy::Sticky };
        // Without a key, prefer this node if it serves the route.
        let preferred = Some(self.id()).filter(|_| call.key.is_none());
        Target::choose(self, targets, policy, preferred, call.key).ok_or_else(unreached)
    }
}

pub(in crate::cluster) async fn call_peer(peer: &Arc<Peer>, call: &OwnCall<'_>) -> NodeAnswer<Reply> {
    let answer = match send(peer, frame_of(call), call.deadline()).await {
        Sent::Answered(result) => result,
        Sent::Unreachable => Err(Error::unavailable("the node cannot be reached")),
        Sent::Lost => Err(lost()),
    };
    NodeAnswer { node: peer.node_id().0, answer }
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
    let mut answering = match peer.call(frame::Call { timeout_ms, trace: traceparent(), ..call }) {
        Ok(answering) => answering,
        Err(SendError::Overloaded) => return Sent::Answered(Err(overloaded())),
        Err(_) => return Sent::Unreachable,
    };
    match timeout_at(deadline, &mut answering).await {
        Ok(Ok(outcome)) => Sent::Answered(convert::attributed_result(outcome, targets_application)),
        Ok(Err(_)) if answering.is_unsent() => Sent::Unreachable,
        Ok(Err(_)) => Sent::Lost,
        Err(_) => Sent::Answered(Err(Error::timeout("the node did not respond in time"))),
    }
}
