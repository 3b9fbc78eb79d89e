//! Reaches sessions, users and named groups on all nodes. [`Users`](crate::Users) and
//! [`Group`](crate::Group) are the applications' interface to it. The server API and HTTP services use
//! [`Reach`], which reports the nodes that it has missed instead of failing.
//!
//! - `push.rs`: an event and its recipients.
//! - `request.rs` runs a request on all nodes, and merges their responses. `change.rs`, `kick_others.rs`,
//!   `members.rs` and `list.rs` define the requests.
//!
//! Knows nothing of links: `cluster/reach.rs` carries both kinds between nodes.

mod change;
mod kick_others;
mod list;
mod members;
mod push;
mod request;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::task::{Context, Waker};
use std::time::Duration;

use dunlin_ids::NodeId;
use futures_util::future::try_join_all;

pub use self::change::{Attributes, AttributesSet, Client, Kick};
pub(crate) use self::kick_others::kick_others;
pub use self::list::{
    GroupCounts, GroupList, GroupMembers, ListedSession, Online, SessionFilter, SessionList,
};
pub use self::members::Membership;
pub(crate) use self::members::{CloseGroup, HasMember, Removal};
pub(crate) use self::push::push_everywhere;
pub use self::push::{Push, Recipients};
pub(crate) use self::request::{
    Request, Scope, Served, ask_all, ask_others, serve, serve_as, wait_for_cluster,
};
use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::group::Delivery;
use crate::service::{AppParts, Call, Extract, FromApp};
use crate::session::{Session, UserAction, ask_directory, has_directory};

/// Timeout for other nodes' responses.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The combined result from several nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reached<T> {
    /// The merged responses.
    pub response: T,
    /// Names of nodes whose clients were not reached.
    pub missing: Vec<String>,
}

impl<T> Reached<T> {
    pub(crate) const fn everywhere(response: T) -> Self {
        Self { response, missing: Vec::new() }
    }

    /// Returns the result if no node is missing.
    ///
    /// # Errors
    ///
    /// Code 503, with a message that names the operation.
    pub fn complete(self, operation: &str) -> Result<T> {
        if self.missing.is_empty() {
            return Ok(self.response);
        }

        // Clients receive the message, so only the cause names the nodes.
        let cause = format!("no response from these nodes: {}", self.missing.join(", "));
        Err(Error::unavailable(format!("cannot {operation}: a node did not respond")).with_cause(cause))
    }
}

/// A handle to the clients on all nodes.
///
/// Its async methods fail with code 503 if this node has stopped or hasn't joined its cluster, or if no node
/// that owns a user's logins is reachable. After their first poll, they take effect even if they are dropped.
#[derive(Clone)]
pub struct Reach(Weak<AppContext>);

#[expect(clippy::missing_errors_doc, reason = "all methods fail alike, as the type describes")]
impl Reach {
    pub(crate) const fn new(app: Weak<AppContext>) -> Self {
        Self(app)
    }

    fn app(&self) -> Result<Arc<AppContext>> {
        self.0.upgrade().ok_or_else(|| Error::unavailable("the node has stopped"))
    }

    /// Returns this process's ID: its record's ID in a cluster, and a random one otherwise.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.0.upgrade().map(|app| app.node_id()).unwrap_or_default()
    }

    /// Whether the session's client is connected to this node and has completed its handshake.
    #[must_use]
    pub fn is_open_here(&self, session: &Session) -> bool {
        session.app().open_sessions.get(session.id()).is_some_and(|session| !session.is_remote())
    }

    /// Sends an event to clients, and counts them.
    pub async fn push(&self, push: &Push) -> Result<Reached<Delivery>> {
        let app = self.app()?;
        match push.users_in_directory(&app) {
            Some(uids) => push.send_through_directory(&app, uids).await,
            None => push_everywhere(&app, push).await,
        }
    }

    /// Sends an event to clients without waiting for other nodes. Each node receives events in call order.
    pub fn push_without_waiting(&self, push: Push) {
        let Ok(app) = self.app() else { return };
        if push.users_in_directory(&app).is_none() {
            if let Err(error) = push.broadcast(&app) {
                tracing::debug!(%error, "an event did not reach its clients");
            }
            return;
        }

        // The first poll queues the calls on the links, which preserve their order.
        let reach = self.clone();
        let mut sending = Box::pin(async move {
            if let Err(error) = reach.push(&push).await {
                tracing::debug!(%error, "an event did not reach its users");
            }
        });
        if sending.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            tokio::spawn(sending);
        }
    }

    /// Ends sessions, and returns how many were ended. A missing gate ends its own once it is reachable.
    pub async fn kick(&self, kick: &Kick) -> Result<Reached<usize>> {
        let app = self.app()?;
        if let Client::User(uid) = &kick.client
            && let Some(reached) = ask_directory(&app, uid, UserAction::Kick(&kick.reason)).await?
        {
            return Ok(Reached { response: reached.sessions.len(), missing: reached.missing });
        }

        let Reached { response: kicked, mut missing } = ask_all(&app, Scope::Gates, kick).await?;
        if let Some(cluster) = app.cluster.get() {
            missing.extend(cluster.complete_kick(kick).await);
            missing.sort_unstable();
            missing.dedup();
        }
        Ok(Reached { response: kicked.len(), missing })
    }

    /// Sets session attributes. For each session, either all are set or none.
    pub async fn set_attributes(&self, attributes: &Attributes) -> Result<Reached<AttributesSet>> {
        ask_all(&*self.app()?, Scope::Gates, attributes).await
    }

    /// Adds sessions to a group on their gates, or removes them on all nodes. Returns their number.
    pub async fn change_membership(&self, change: &Membership) -> Result<Reached<usize>> {
        let scope = if change.is_member { Scope::Gates } else { Scope::All };
        ask_all(&*self.app()?, scope, change).await
    }

    /// Counts each user's sessions.
    pub async fn online(&self, online: &Online) -> Result<Reached<BTreeMap<String, usize>>> {
        let app = &self.app()?;
        if !has_directory(app) {
            let Reached { response, missing } = ask_all(app, Scope::Gates, online).await?;
            let counts = response.into_iter().map(|(uid, sessions)| (uid, sessions.len()));
            return Ok(Reached { response: counts.collect(), missing });
        }

        let counting = online.0.iter().map(|uid| async move {
            let reached = ask_directory(app, uid, UserAction::Find).await?;
            Ok::<_, Error>((uid.clone(), reached.map_or(0, |reached| reached.sessions.len())))
        });
        Ok(Reached::everywhere(try_join_all(counting).await?.into_iter().collect()))
    }

    /// Counts each group's members.
    pub async fn group_counts(&self, counts: &GroupCounts) -> Result<Reached<Vec<usize>>> {
        ask_all(&*self.app()?, Scope::All, counts).await
    }

    /// Lists the groups that have members.
    pub async fn groups(&self, list: &GroupList) -> Result<Reached<BTreeMap<String, usize>>> {
        ask_all(&*self.app()?, Scope::All, list).await
    }

    /// Lists the users that are members of a group.
    pub async fn members(&self, list: &GroupMembers) -> Result<Reached<BTreeSet<String>>> {
        ask_all(&*self.app()?, Scope::All, list).await
    }

    /// Lists sessions.
    pub async fn sessions(&self, list: &SessionList) -> Result<Reached<BTreeMap<u64, ListedSession>>> {
        let scope = if matches!(list.filter, SessionFilter::Group(_)) { Scope::All } else { Scope::Gates };
        ask_all(&*self.app()?, scope, list).await
    }
}

impl FromApp for Reach {
    fn from_app(app: &AppParts) -> Result<Self> {
        Ok(Self(app.groups().app()))
    }
}

impl Extract for Reach {
    fn extract(call: &mut Call) -> Result<Self> {
        Self::from_app(call.entry().parts())
    }
}

impl fmt::Debug for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reach").finish_non_exhaustive()
    }
}
