//! Sends this node's pushes and requests, and collects the other nodes' responses.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster_proto::frame::Subscribed;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeRecord;
use tokio::time::{Instant, timeout_at};

use super::flushes::FLUSH;
use super::frames::{delivery_of, frame_of};
use super::keys::Keys;
use super::source::Source;
use super::subscribers::Response;
use super::{ClusterReach, is_same_place, keys};
use crate::context::AppContext;
use crate::group::{BroadcastError, Delivery};
use crate::reach::{Push, RESPONSE_TIMEOUT, Reached, Scope};
use crate::service::BoxFuture;
use crate::session::{PushError, Session, SessionId};

/// A push that is on its way to the other nodes, and has yet to be queued on this one.
struct Dispatched {
    sessions: Arc<[Session]>,
    skipped: HashSet<SessionId>,
    responses: Vec<Response>,
    keys: Keys,
    /// Whether this node alone delivers the push to its author.
    holds_author: bool,
}

impl ClusterReach {
    pub(in crate::cluster) fn broadcast(
        &self,
        push: &Push,
        author: Option<SessionId>,
    ) -> Result<(), BroadcastError> {
        let app = self.mesh.app.upgrade().ok_or(BroadcastError::Closed)?;
        let push = self.with_dedup_id(push);
        let author = if push.to.groups().is_empty() { None } else { author };
        let Dispatched { sessions, skipped, keys, holds_author, .. } =
            self.dispatch(&app, &push, author, false);
        push.send(&app, &sessions, &skipped)?;

        if !holds_author && let Some(author) = author {
            self.delay_author(&app, author, &keys);
        }

        // The other nodes take a graceful shutdown to mean that they have received everything.
        if self.mesh.is_parting() && self.state.lock().subscribers.has_nodes() {
            return Err(PushError::Unreachable.into());
        }
        Ok(())
    }

    /// Sends a push before it returns. The future counts its recipients.
    pub(in crate::cluster) fn push(&self, push: &Push) -> BoxFuture<'static, Reached<Delivery>> {
        let mut sum = Delivery::default();
        let mut responses = Vec::new();
        if let Some(app) = self.mesh.app.upgrade() {
            let push = self.with_dedup_id(push);
            let dispatched = self.dispatch(&app, &push, None, true);
            sum = push.send_counted(&app, &dispatched.sessions, &dispatched.skipped);
            responses = dispatched.responses;
        }

        let collecting = self.collect(responses);
        Box::pin(async move {
            let Reached { response: others, missing } = collecting.await;
            for other in &others {
                sum.add(delivery_of(other));
            }
            Reached { response: sum, missing }
        })
    }

    /// Marks a push to several groups, because each of a session's holders sends it to the gate.
    fn with_dedup_id<'a>(&self, push: &'a Push) -> Cow<'a, Push> {
        let mut marked = Cow::Borrowed(push);
        if push.to.groups().len() > 1 {
            let id = self.state.lock().dedup_ids.u64(..);
            marked.to_mut().content.dedup_id = Some(id);
        }
        marked
    }

    fn dispatch(
        &self,
        app: &AppContext,
        push: &Push,
        author: Option<SessionId>,
        is_counted: bool,
    ) -> Dispatched {
        let keys = keys::of_recipients(&app.groups, &push.to);
        let mut frame = frame_of(push);
        let nodes = self.mesh.nodes();
        let now = Instant::now();

        let group = push.to.groups().first().and_then(|name| app.groups.find(name));
        let member = |id: SessionId| group.as_ref()?.member(id);

        // The members can change meanwhile, so only one from before and after is certain to be a recipient.
        let mut state = self.state.lock();
        let held_author = author.filter(|id| member(*id).is_some());
        let earlier_joiners = state.takeovers.members(app, push, &keys);
        let (sessions, skipped) = state.transits.recipients(app, push);
        let held_author = held_author.filter(|id| !skipped.contains(id)).and_then(member);
        frame.except.extend(held_author.as_ref().map(|author| author.shared_id().get()));

        // Another node may deliver to these sessions too: as their second holder, or for the same Go gate.
        if frame.groups.is_empty() {
            let foreign = sessions.iter().filter(|session| session.is_remote() && session.is_served_here());
            frame.except.extend(foreign.map(|session| session.shared_id().get()));
        }
        for id in state.takeovers.members(app, push, &keys) {
            if earlier_joiners.contains(&id) || sessions.iter().any(|session| session.shared_id().get() == id)
            {
                frame.except.push(id);
            }
        }

        state.subscribers.handle_nodes(now, &nodes, &self.mesh.record);
        let responses = state.subscribers.push(now, frame, keys.clone(), is_counted);
        Dispatched { sessions, skipped, responses, keys, holds_author: held_author.is_some() }
    }

    /// Sends a request before it returns. The future collects the responses.
    pub(in crate::cluster) fn ask(
        &self,
        scope: Scope<'_>,
        kind: &str,
        body: Bytes,
    ) -> BoxFuture<'static, Reached<Vec<Bytes>>> {
        self.collect(self.send_request(scope, kind, body))
    }

    pub(super) fn send_request(&self, scope: Scope<'_>, kind: &str, body: Bytes) -> Vec<Response> {
        let nodes = self.mesh.nodes();
        let now = Instant::now();

        let mut state = self.state.lock();
        state.subscribers.handle_nodes(now, &nodes, &self.mesh.record);
        state.subscribers.ask(now, scope, kind, body)
    }

    fn collect(&self, responses: Vec<Response>) -> BoxFuture<'static, Reached<Vec<Bytes>>> {
        let deadline = Instant::now() + RESPONSE_TIMEOUT * self.mesh.waits.slowness;
        let reach = self.weak.clone();
        Box::pin(async move {
            let mut replies = Vec::with_capacity(responses.len());
            let mut silent = Vec::new();
            for (node, response) in responses {
                match timeout_at(deadline, response).await {
                    Ok(Ok(reply)) => replies.push(reply),
                    Ok(Err(_)) | Err(_) => silent.push(node),
                }
            }

            let missing = match reach.upgrade() {
                Some(reach) => silent.into_iter().filter_map(|node| reach.name_if_running(node)).collect(),
                None => silent.iter().map(NodeId::to_string).collect(),
            };
            Reached { response: replies, missing }
        })
    }

    /// Returns a silent node's name, unless it is known to have no clients anymore.
    fn name_if_running(&self, node: NodeId) -> Option<String> {
        let nodes = self.mesh.nodes();
        let record = nodes.get(node)?;

        let state = self.state.lock();
        let is_successor = |other: &NodeRecord| {
            other.id != record.id
                && is_same_place(other, record)
                && state.subscribers.is_linked(other.node_id())
        };
        let has_ended =
            state.sources.get(node).is_some_and(Source::has_stopped) || nodes.iter().any(is_successor);
        if has_ended { None } else { Some(record.name.clone()) }
    }

    /// Lets the sessions that have just changed gates fetch this node's last pushes before it stops.
    pub(in crate::cluster) async fn part(&self, deadline: Instant) {
        let is_idle = {
            let mut state = self.state.lock();
            let is_idle = state.subscribers.journal().is_empty();
            if !is_idle {
                state.subscribers.report_to_all(&Subscribed { is_stopping: true, ..Subscribed::default() });
            }
            is_idle
        };

        // A gate's response follows its requests for the sessions that this node has handed to it.
        if !is_idle {
            timeout_at(deadline, self.ask(Scope::Gates, FLUSH, Bytes::new())).await.ok();
        }
    }
}
