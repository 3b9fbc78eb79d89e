//! [`Clients`]: sends requests to this node and to all others, and adds up their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Waker};

use dunlin::service::{AppParts, Call, Extract, FromApp, Needs};
use dunlin::{
    Audience, CallOptions, Delivery, Event, GroupError, NodeId, NodeRecord, NodeRole, NodeTable, Result,
    Session,
};
use futures_util::future::join_all;

use crate::change::{Attributes, AttributesSet, Change, Client, Kick, Membership, Memberships};
use crate::list::{GroupCounts, GroupList, GroupMembers, ListedSession, Online, SessionList};
use crate::local::LocalClients;
use crate::push::{NumberedPush, Push, Recipients, Scope, Target};
use crate::{ANSWER_TIMEOUT, Request, encode};

/// The clients of all gates. Handlers, hooks and ticks take it as an argument; other code gets it by [`Node::extract`](dunlin::Node::extract).
#[derive(Debug, Clone)]
pub struct Clients(LocalClients);

/// The answers of several nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reached<T> {
    /// The sum of the answers.
    pub answer: T,
    /// Names of nodes whose clients were not reached.
    pub missing: Vec<String>,
}

impl Clients {
    /// ID of this process: that of its record in the cluster, or a random one.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.0.node_id()
    }

    /// Whether the client of a session is connected to this node, and has completed its handshake.
    #[must_use]
    pub fn is_open_here(&self, session: &Session) -> bool {
        self.0.sessions.get(session.id().get()).is_some()
    }

    /// Sends an event to the members of a group on all nodes, as [`Group::broadcast`](dunlin::Group::broadcast) does on one. It never waits. Events reach each
    /// member in the order of the calls.
    ///
    /// # Errors
    ///
    /// Code 500 if the event cannot be encoded, and 503 when the node has stopped.
    pub fn broadcast<E: Event>(&self, group: &str, event: &E) -> Result<()> {
        let push = self.0.cluster.encode_push(event, Audience::Group(group.to_owned()))?;
        let (clients, push) = (self.clone(), NumberedPush::for_group(&self.0, group, push));
        send_without_waiting(async move { clients.on_all_nodes(&push).await.map(drop) });
        Ok(())
    }

    /// Sends an event to clients. On this node it is queued when the future is polled for the first time.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping, or when no node that decides on the logins of a user can be reached.
    ///
    /// # Cancel safety
    ///
    /// Dropped before it is ready, the event may reach the clients of some nodes.
    pub async fn push(&self, push: &Push) -> Result<Reached<Delivery>> {
        if let Some(delivery) = self.push_by_directory(push).await {
            return Ok(Reached { answer: delivery?, missing: Vec::new() });
        }
        let Reached { answer, missing } =
            self.on_all_nodes(&NumberedPush::new(&self.0, push, Target::Recipients)).await?;
        Ok(Reached { answer: answer.into(), missing })
    }

    /// Like [`push`](Self::push), for all clients or several groups.
    /// Nodes of versions without this function are `missing`.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// As for [`push`](Self::push).
    pub async fn push_to_scope(&self, push: &Push<Scope>) -> Result<Reached<Delivery>> {
        let Reached { answer, missing } =
            self.on_all_nodes(&NumberedPush::new(&self.0, push, Target::Scope)).await?;
        Ok(Reached { answer: answer.into(), missing })
    }

    /// Sends an event to clients without waiting for other nodes. Events reach each node in the order of the calls.
    pub fn push_without_waiting(&self, push: Push) {
        let clients = self.clone();
        send_without_waiting(async move { clients.push(&push).await.map(drop) });
    }

    /// Ends sessions. Returns their number.
    ///
    /// # Errors
    ///
    /// As for [`push`](Self::push).
    ///
    /// # Cancel safety
    ///
    /// Dropped before it is ready, some sessions may have ended.
    pub async fn kick(&self, kick: &Kick) -> Result<Reached<usize>> {
        if let Client::User(uid) = &kick.client
            && self.0.users.reaches_all_gates()
        {
            let (answer, missing) = self.0.users.kick_with_missing(uid, &kick.reason).await?;
            return Ok(Reached { answer, missing });
        }
        let mut reached = self.on_all_nodes(kick).await?;
        if let Client::User(uid) = &kick.client {
            let mut missing = self.0.cluster.complete_kick(uid, &kick.reason).await;
            missing.retain(|name| !reached.missing.contains(name));
            reached.missing.extend(missing);
        }
        Ok(reached)
    }

    /// Sets attributes of sessions. Each session gets all of them, or none.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// Dropped before it is ready, the change may apply to some sessions.
    pub async fn set_attributes(&self, attributes: &Attributes) -> Result<Reached<AttributesSet>> {
        self.on_all_nodes(attributes).await
    }

    /// Adds sessions to a group on the nodes of their clients, unless they are members on any node, or removes them on all nodes. Returns their number.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// Dropped before it is ready, the change may apply to some sessions.
    pub async fn change_membership(&self, change: &Membership) -> Result<Reached<usize>> {
        let mut members = BTreeSet::new();
        if change.is_member {
            let memberships = Memberships { group: change.group.clone(), client: change.client.clone() };
            members = self.on_all_nodes(&memberships).await?.answer;
        }
        self.on_all_nodes(&Change { membership: change.clone(), members }).await
    }

    /// Adds the session of a call to a group on this node, unless it is a member on any node.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping, and an error if the session is closed.
    ///
    /// # Cancel safety
    ///
    /// Dropped before it is ready, the future has no effect.
    pub async fn join(&self, session: &Session, group: &str) -> Result<()> {
        if session.is_on_other_nodes() {
            let memberships =
                Memberships { group: group.to_owned(), client: Client::Session(session.id().get()) };
            if !self.on_all_nodes(&memberships).await?.answer.is_empty() {
                return Ok(());
            }
        }
        match self.0.groups.group(group).add(session) {
            Ok(()) | Err(GroupError::AlreadyMember) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes the session of a call from a group on all nodes, if it is a member.
    ///
    /// # Errors
    ///
    /// Code 503 when the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// Dropped before it is ready, the session may remain a member on other nodes.
    pub async fn leave(&self, session: &Session, group: &str) -> Result<()> {
        // Leaving a group twice is no error.
        self.0.groups.group(group).remove(session).ok();
        if session.is_on_other_nodes() {
            let client = Client::Session(session.id().get());
            self.change_membership(&Membership { group: group.to_owned(), client, is_member: false }).await?;
        }
        Ok(())
    }

    /// Counts the sessions of users.
    ///
    /// # Errors
    ///
    /// As for [`push`](Self::push).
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

    /// Counts the members of groups.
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

    /// Sends an event through the directory of logins, which knows the gates of each user. `None` if the nodes have no such directory, or if some
    /// sessions are left out, which it cannot do.
    async fn push_by_directory(&self, push: &Push) -> Option<Result<Delivery>> {
        let Recipients::Users(uids) = &push.to else { return None };
        if !push.except.is_empty() || !self.0.users.reaches_all_gates() {
            return None;
        }
        let pushing = uids.iter().map(|uid| self.0.users.push_raw(uid, &push.event, push.bytes()));
        let (mut sum, mut failure) = (Delivery::default(), None);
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
        // The only node in the registry continues, since a node whose record has expired needs a notice.
        if self.0.cluster.node_id().is_none() {
            return Ok(Reached { answer, missing: Vec::new() });
        }
        let options = CallOptions::default().timeout(ANSWER_TIMEOUT);
        // Of one type for all requests, so that the calls are compiled once.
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
                // A node of another version may not know the request.
                Ok(Err(error)) => tracing::debug!(node = node.node, %error, "malformed response from a node"),
                Err(error) => tracing::debug!(node = node.node, %error, "a node did not respond"),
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
}

/// Begins to send an event. The first poll puts the calls on the links, which keep their order.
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

/// The other nodes that have clients, or groups with clients of others, and did not answer.
fn missing<'a>(nodes: &'a NodeTable, own: Option<NodeId>, answered: &BTreeSet<u64>) -> Vec<&'a NodeRecord> {
    let own = own.and_then(|own| nodes.get(own));
    // The record of an earlier process of this node stays until its lease ends.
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
