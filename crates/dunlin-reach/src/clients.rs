//! [`Clients`], which fans requests out to all nodes and merges their responses.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Waker};

use dunlin::service::{AppParts, Call, Extract, FromApp, Needs};
use dunlin::{
    Audience, CallOptions, Delivery, Error, Event, GroupError, NodeId, NodeRecord, NodeRole, NodeTable,
    Result, Session,
};
use futures_util::future::join_all;

use crate::change::{Attributes, AttributesSet, Change, Client, Kick, Membership, Memberships};
use crate::list::{GroupCounts, GroupList, GroupMembers, ListedSession, Online, SessionList};
use crate::local::LocalClients;
use crate::push::{NumberedPush, Push, Recipients};
use crate::{ANSWER_TIMEOUT, Request, encode};

/// A handle to the clients on all gates. Handlers, hooks and ticks take it as an argument; other code obtains
/// it from [`Node::extract`](dunlin::Node::extract).
#[derive(Debug, Clone)]
pub struct Clients(LocalClients);

/// The combined result from several nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reached<T> {
    /// The merged responses.
    pub answer: T,
    /// Names of nodes whose clients were not reached.
    pub missing: Vec<String>,
}

impl Clients {
    /// Returns this process's ID: its record ID in a cluster, and a random ID otherwise.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.0.node_id()
    }

    /// Returns whether the session's client is connected to this node and has completed its handshake.
    #[must_use]
    pub fn is_open_here(&self, session: &Session) -> bool {
        self.0.sessions.get(session.id().get()).is_some()
    }

    /// Sends an event to a group's members on all nodes, as [`Group::broadcast`](dunlin::Group::broadcast)
    /// does on one. Never waits. Each member receives events in call order.
    ///
    /// # Errors
    ///
    /// Code 500 if the event cannot be encoded, and 503 when the node has stopped.
    pub fn broadcast<E: Event>(&self, group: &str, event: &E) -> Result<()> {
        let push = self.0.cluster.encode_push(event, Audience::Group(group.to_owned()))?;
        let clients = self.clone();
        let push = NumberedPush::for_group(&self.0, group, push);
        send_without_waiting(async move { clients.on_all_nodes(&push).await.map(drop) });
        Ok(())
    }

    /// Sends an event to clients. On this node, the event is queued when the future is first polled.
    ///
    /// # Errors
    ///
    /// Code 503 if the node is stopping, or if no node that owns a user's logins is reachable.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the event may still reach the clients on some nodes.
    pub async fn push(&self, push: &Push) -> Result<Reached<Delivery>> {
        if let Some(delivery) = self.push_by_directory(push).await {
            return Ok(Reached { answer: delivery?, missing: Vec::new() });
        }
        let Reached { answer, missing } = self.on_all_nodes(&NumberedPush::new(&self.0, push)).await?;
        Ok(Reached { answer: answer.into(), missing })
    }

    /// Sends an event to clients without waiting for other nodes. Each node receives events in call order.
    pub fn push_without_waiting(&self, push: Push) {
        let clients = self.clone();
        send_without_waiting(async move { clients.push(&push).await.map(drop) });
    }

    /// Ends sessions, and returns how many were ended.
    ///
    /// # Errors
    ///
    /// Same as [`push`](Self::push).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, some sessions may already have ended.
    pub async fn kick(&self, kick: &Kick) -> Result<Reached<usize>> {
        if let Client::User(uid) = &kick.client
            && self.0.users.reaches_all_gates()
        {
            let kicked = self.0.users.kick(uid, &kick.reason).await?;
            return Ok(Reached { answer: kicked.count, missing: kicked.missing });
        }
        let mut reached = self.on_all_nodes(kick).await?;
        if let Client::User(uid) = &kick.client {
            let mut missing = self.0.cluster.complete_kick(uid, &kick.reason).await;
            missing.retain(|name| !reached.missing.contains(name));
            reached.missing.extend(missing);
        }
        Ok(reached)
    }

    /// Sets session attributes. For each session, either all are set or none.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the change may still apply to some sessions.
    pub async fn set_attributes(&self, attributes: &Attributes) -> Result<Reached<AttributesSet>> {
        self.on_all_nodes(attributes).await
    }

    /// Adds sessions to a group on their own gates, unless they are already members on some node, or removes
    /// them from it on all nodes. Returns the number of sessions.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the change may still apply to some sessions.
    pub async fn change_membership(&self, change: &Membership) -> Result<Reached<usize>> {
        let mut members = BTreeSet::new();
        if change.is_member {
            let memberships = Memberships { group: change.group.clone(), client: change.client.clone() };
            members = self.on_all_nodes(&memberships).await?.answer;
        }
        self.on_all_nodes(&Change { membership: change.clone(), members }).await
    }

    /// Adds the calling session to a group on this node, unless it is already a member on some node.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping, and an error if the session is closed.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped before it completes, it has no effect.
    pub async fn join(&self, session: &Session, group: &str) -> Result<()> {
        if session.is_on_other_nodes() {
            let memberships =
                Memberships { group: group.to_owned(), client: Client::Session(session.id().get()) };
            if !self.on_all_nodes(&memberships).await?.answer.is_empty() {
                session.confirm_group(group);
                return Ok(());
            }
        }
        match self.0.groups.group(group).add(session) {
            Ok(()) | Err(GroupError::AlreadyMember) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes the calling session from a group on all nodes, if it is a member.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the session may remain a member on other nodes.
    pub async fn leave(&self, session: &Session, group: &str) -> Result<()> {
        // Leaving a group twice is not an error.
        self.0.groups.group(group).remove(session).ok();
        if session.is_on_other_nodes() {
            let client = Client::Session(session.id().get());
            self.change_membership(&Membership { group: group.to_owned(), client, is_member: false }).await?;
        }
        Ok(())
    }

    /// Counts each user's sessions.
    ///
    /// # Errors
    ///
    /// Same as [`push`](Self::push).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on clients.
    pub async fn online(&self, online: &Online) -> Result<Reached<BTreeMap<String, usize>>> {
        if !self.0.users.reaches_all_gates() {
            return self.on_all_nodes(online).await;
        }
        let finding = online.0.iter().map(|uid| async move {
            let sessions = self.0.users.find(uid).await?;
            Ok((uid.clone(), sessions.len()))
        });
        let answer: Result<BTreeMap<String, usize>> = join_all(finding).await.into_iter().collect();
        Ok(Reached { answer: answer?, missing: Vec::new() })
    }

    /// Counts each group's members.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on clients.
    pub async fn group_counts(&self, counts: &GroupCounts) -> Result<Reached<Vec<usize>>> {
        self.on_all_nodes(counts).await
    }

    /// Lists the groups that have members.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on clients.
    pub async fn groups(&self, list: &GroupList) -> Result<Reached<BTreeMap<String, usize>>> {
        self.on_all_nodes(list).await
    }

    /// Lists the users that are members of a group.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on clients.
    pub async fn members(&self, list: &GroupMembers) -> Result<Reached<BTreeSet<String>>> {
        self.on_all_nodes(list).await
    }

    /// Lists sessions.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on clients.
    pub async fn sessions(&self, list: &SessionList) -> Result<Reached<BTreeMap<u64, ListedSession>>> {
        self.on_all_nodes(list).await
    }

    /// Sends an event through the login directory, which tracks each user's gates. Returns `None` if there is
    /// no directory, or if the push excludes sessions, which the directory doesn't support.
    async fn push_by_directory(&self, push: &Push) -> Option<Result<Delivery>> {
        let Recipients::Users(uids) = &push.to else { return None };
        if !push.except.is_empty() || !self.0.users.reaches_all_gates() {
            return None;
        }
        let pushing = uids.iter().map(|uid| self.0.users.push_raw(uid, &push.event, push.bytes()));
        let mut sum = Delivery::default();
        let mut failure = None;
        for delivery in join_all(pushing).await {
            match delivery {
                Ok(Delivery { queued, refused }) => {
                    sum.queued += queued;
                    sum.refused += refused;
                }
                Err(error) => {
                    sum.refused += 1;
                    failure = Some(error);
                }
            }
        }
        Some(match failure {
            Some(error) if sum.queued == 0 => Err(error),
            _ => Ok(sum),
        })
    }

    async fn on_all_nodes<R: Request>(&self, request: &R) -> Result<Reached<R::Answer>> {
        let mut answer = request.run(&self.0);
        let nodes = self.0.cluster.nodes();
        // Don't return early just because this is the only registered node: a node whose record has expired
        // needs a notice.
        if self.0.cluster.node_id().is_none() {
            return Ok(Reached { answer, missing: Vec::new() });
        }
        let options = CallOptions::default().timeout(ANSWER_TIMEOUT);
        // Type-erased, so that the calls are compiled once for all request types.
        let notice: &(dyn Fn() -> Option<_> + Sync) = &|| Some(encode(&request.notice()?).ok()?.into());
        let others = self.0.cluster.push_others(R::ROUTE, encode(request)?.into(), &options, notice).await?;
        let mut answered = BTreeSet::new();
        for node in others {
            let other = node.answer.map(|body| serde_json::from_slice(&body));
            match other {
                Ok(Ok(other)) => {
                    request.add(&mut answer, other);
                    answered.insert(node.node);
                }
                Ok(Err(error)) => self.warn_of_rejection(R::ROUTE, node.node, &error),
                // The links report these failures, and the node's clients receive a gap notice.
                Err(error) if matches!(error.code(), Error::UNAVAILABLE | Error::TIMEOUT) => {
                    tracing::debug!(node = node.node, %error, "a node did not respond");
                }
                Err(error) => self.warn_of_rejection(R::ROUTE, node.node, &error),
            }
        }
        let missing = missing(&nodes, self.0.cluster.node_id(), &answered);
        let unable = missing.iter().filter(|node| !node.has(service_of(R::ROUTE)));
        let unable: Vec<&str> = unable.map(|node| &*node.name).collect();
        if R::IS_FOR_GATES && !unable.is_empty() && self.0.sessions.is_warning_due() {
            tracing::warn!(
                nodes = unable.join(", "),
                "cannot reach clients on gates that have no HTTP service, webhook or server API configured"
            );
        }
        Ok(Reached { answer, missing: missing.iter().map(|node| node.name.clone()).collect() })
    }

    /// Logs a request that a node didn't execute, because a broadcast has no result that could report it.
    fn warn_of_rejection(&self, route: &str, node: u64, error: &dyn std::fmt::Display) {
        if self.0.sessions.is_warning_due() {
            tracing::warn!(
                route,
                node,
                %error,
                "a node rejected a broadcast or another request for its clients"
            );
        }
    }
}

/// Starts sending an event. The first poll queues the calls on the links, which preserve their order.
fn send_without_waiting(sending: impl Future<Output = Result<()>> + Send + 'static) {
    let mut sending = Box::pin(sending);
    if sending.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        tokio::spawn(async move {
            if let Err(error) = sending.await {
                tracing::debug!(%error, "an event did not reach all nodes");
            }
        });
    }
}

/// The part of a route before the dot.
fn service_of(route: &str) -> &str {
    route.split_once('.').map_or(route, |(service, _)| service)
}

/// Returns the other nodes that did not respond, among those that host clients or groups of remote clients.
fn missing<'a>(nodes: &'a NodeTable, own: Option<NodeId>, answered: &BTreeSet<u64>) -> Vec<&'a NodeRecord> {
    let own = own.and_then(|own| nodes.get(own));
    // The record of this node's previous process remains until its lease expires.
    let is_own = |node: &NodeRecord| own.is_some_and(|own| own.name == node.name && own.urls == node.urls);
    let has_clients = |node: &NodeRecord| {
        node.roles().any(|role| role == NodeRole::Gate) || node.has(service_of(NumberedPush::ROUTE))
    };
    nodes.iter().filter(|node| has_clients(node) && !is_own(node) && !answered.contains(&node.id)).collect()
}

impl FromApp for Clients {
    fn from_app(app: &AppParts) -> Result<Self> {
        LocalClients::from_app(app).map(Self)
    }

    fn app_needs(needs: &mut Needs) {
        LocalClients::app_needs(needs);
    }
}

impl Extract for Clients {
    fn extract(call: &mut Call) -> Result<Self> {
        LocalClients::extract(call).map(Self)
    }

    fn needs(needs: &mut Needs) {
        Self::app_needs(needs);
    }
}
