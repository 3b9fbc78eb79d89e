//! [`Group`]: the members of a name on all nodes. A membership is stored on the node that added it, which is
//! its *holder*. Read next: `reach/`, which finds the other holders.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;

use super::pending::{Confirmation, Parties, PendingChanges, Unconfirmed};
use super::{BroadcastError, Delivery, GroupError, LocalGroup};
use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::reach::{
    self, CloseGroup, GroupCounts, GroupMembers, HasMember, Push, Reached, Recipients, Removal, Scope,
};
use crate::service::{BoxFuture, running_session};
use crate::session::{Outgoing, PushError, Session, SessionId};

/// A named set of sessions that you can broadcast to. The name means the same group on every node of a
/// cluster. Cloning is cheap, and all clones refer to the same group.
///
/// # Examples
///
/// ```
/// use dunlin::{Event, Group, Result, Session};
///
/// #[derive(serde::Serialize, Event)]
/// #[event("onLine")]
/// struct Line {
///     text: String,
/// }
///
/// fn send_to_others(group: &Group, sender: &Session, text: String) -> Result<()> {
///     group.broadcast_except(&Line { text }, sender)?;
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct Group {
    local: LocalGroup,
    /// The session whose call obtained this handle. Its response waits for the handle's changes.
    caller: Option<SessionId>,
}

impl Group {
    pub(crate) const fn new(local: LocalGroup, caller: Option<SessionId>) -> Self {
        Self { local, caller }
    }

    /// Returns the group's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.local.name()
    }

    /// Returns the members that were added on this node, which on a single server is all of them. Use it
    /// for a filtered broadcast, or in a tick that runs on every node.
    #[must_use]
    pub const fn local(&self) -> &LocalGroup {
        &self.local
    }

    /// Adds a session to the group, unless it is already a member. In a cluster, the response of the
    /// running call waits until all nodes know, so the client receives every later broadcast.
    ///
    /// The session leaves automatically when it ends, or a few milliseconds later if it's in thousands of
    /// groups. It also leaves at a logout or, if a validator adds it, once the validators run again without
    /// doing so.
    ///
    /// # Errors
    ///
    /// Returns [`GroupError::Closed`] if the group is closed, [`GroupError::SessionClosed`] if the session
    /// is, or [`GroupError::NoClient`].
    pub fn add(&self, session: &Session) -> Result<(), GroupError> {
        let app = session.app();
        let Some(cluster) = app.cluster.get().filter(|_| session.trial().is_none()) else {
            return self.local.add(session).map(drop);
        };

        // The takeover begins first, so that no broadcast finds the new member without it.
        let takeover = cluster.begin_takeover(&self.local, session);
        let is_new = self.local.add(session)?;
        let takeover = takeover.filter(|_| is_new);
        let confirmation = cluster.handle_join(&self.local);
        if confirmation.is_none() && takeover.is_none() {
            return Ok(());
        }

        let joining = async move {
            if let Some(confirmation) = confirmation {
                confirmation.await;
            }
            if let Some(takeover) = takeover {
                takeover.await;
            }
        };
        self.track(session, Box::pin(joining.map(Ok)));
        Ok(())
    }

    /// Removes a session from the group, whichever node added it. Does nothing if it isn't a member. In a
    /// cluster, the response of the running call waits for that node, and becomes a 503 error if it doesn't
    /// confirm the removal. Outside a call, await [`contains`](Self::contains) to confirm it.
    ///
    /// # Errors
    ///
    /// Returns [`GroupError::Closed`] if the group is closed.
    pub fn remove(&self, session: &Session) -> Result<(), GroupError> {
        let was_here = self.local.remove(session)?;

        if session.is_on_other_nodes() && session.trial().is_none() {
            self.track(session, self.remove_elsewhere(session, was_here));
        }
        Ok(())
    }

    fn remove_elsewhere(&self, session: &Session, was_here: bool) -> BoxFuture<'static, Confirmation> {
        let removal = Removal::of(self.name(), session);
        // Only concurrent joins leave a second membership. A single one may be moving to any gate.
        let scope = if was_here { Scope::Holders(self.name()) } else { Scope::All };
        let asking = reach::ask_others(session.app(), scope, &removal);

        let session = session.without_call();
        let local = self.local.clone();
        Box::pin(async move {
            let reached = asking.await;
            if reached.missing.is_empty() || local.contains(&session) {
                return Ok(());
            }
            // A Go gate can't say which nodes have sessions for its client.
            if session.open_alias().is_some() {
                return confirm_removal(&local, &session, reached);
            }

            // Only the gate knows whether a silent node has a copy of the session, and it has links to those.
            let asking = match session.gate() {
                Some(gate) => {
                    reach::ask_others(session.app(), Scope::Nodes(&[gate]), &removal.through_gate())
                }
                None => {
                    reach::ask_others(session.app(), Scope::Nodes(&session.nodes_with_copies()), &removal)
                }
            };
            confirm_removal(&local, &session, asking.await)
        })
    }

    /// Removes one of this gate's sessions for a node that hasn't reached all others.
    pub(crate) fn remove_as_gate(&self, session: &Session) {
        // This fails only if the group has just closed.
        self.local.remove(session).ok();

        let removal = Removal::of(self.name(), session);
        let asking = reach::ask_others(session.app(), Scope::Nodes(&session.nodes_with_copies()), &removal);
        let local = self.local.clone();
        let member = session.without_call();
        let removing = async move { confirm_removal(&local, &member, asking.await) };
        let parties = Parties { author: session.id(), member: session.id(), is_from_call: false };
        PendingChanges::track(session.app(), parties, Box::pin(removing));
    }

    /// Closes the group, and removes its members on all nodes. Adding, removing and broadcasting through
    /// this handle fail from then on, and [`Groups::group`](super::Groups::group) creates a new group.
    ///
    /// # Errors
    ///
    /// Code 404 if the group is already closed. Code 503 if a node doesn't respond within a second, and so
    /// may have kept its members. To retry, close a new handle from [`Groups::group`](super::Groups::group).
    ///
    /// # Cancel safety
    ///
    /// On a running node, the group closes after the first poll, even if you drop the future.
    pub async fn close(&self) -> Result<()> {
        let app = self.app()?;
        reach::wait_for_cluster(&app).await?;
        self.local.close()?;

        let reached = reach::ask_others(&app, Scope::All, &CloseGroup(self.name().to_owned())).await;
        reached.complete("close the group").map(drop)
    }

    /// Returns the session whose response waits for this handle's changes. A task that a handler has spawned
    /// knows only whose call obtained the handle, and that call may be long over.
    fn author(&self) -> Option<SessionId> {
        running_session().or(self.caller)
    }

    fn track(&self, member: &Session, change: BoxFuture<'static, Confirmation>) {
        let author = self.author().unwrap_or_else(|| member.id());
        let parties = Parties { author, member: member.id(), is_from_call: running_session().is_some() };
        PendingChanges::track(member.app(), parties, change);
    }

    /// Sends an event to every member, without waiting for any of them. Members receive one node's
    /// broadcasts in order, or a [gap notice](crate::SessionGap) if a failure has lost some. A join or a
    /// leave in the calling session's next call takes effect after the broadcast, on whichever node it runs.
    ///
    /// # Errors
    ///
    /// Returns a [`BroadcastError`] if the group is closed, the event can't be encoded for any member, or
    /// this node hasn't joined its cluster or has left it.
    pub fn broadcast<E: Event>(&self, event: &E) -> Result<(), BroadcastError> {
        let app = self.local.app().ok_or(BroadcastError::Closed)?;
        self.send(&app, &mut Outgoing::event(&app, event)?, None)
    }

    /// Same as [`broadcast`](Self::broadcast), but skips one session, such as the event's author.
    ///
    /// # Errors
    ///
    /// Same as [`broadcast`](Self::broadcast).
    pub fn broadcast_except<E: Event>(&self, event: &E, skipped: &Session) -> Result<(), BroadcastError> {
        let app = self.local.app().ok_or(BroadcastError::Closed)?;
        self.send(&app, &mut Outgoing::event(&app, event)?, Some(skipped.shared_id()))
    }

    /// Same as [`broadcast`](Self::broadcast), but sends `body` unchanged on the given route.
    ///
    /// # Errors
    ///
    /// Same as [`broadcast`](Self::broadcast).
    pub fn broadcast_raw(&self, route: &str, body: impl Into<Bytes>) -> Result<(), BroadcastError> {
        let app = self.local.app().ok_or(BroadcastError::Closed)?;
        self.send(&app, &mut Outgoing::raw(&app, route, body.into()), None)
    }

    fn send(
        &self,
        app: &AppContext,
        outgoing: &mut Outgoing<'_>,
        skipped: Option<SessionId>,
    ) -> Result<(), BroadcastError> {
        if !app.knows_all_nodes() {
            return Err(PushError::Unreachable.into());
        }
        let Some(cluster) = app.cluster.get() else {
            return self.local.deliver(app, outgoing, &mut |member| Some(member.id()) != skipped).map(drop);
        };

        let mut push = self.push_of(outgoing)?;
        push.except.extend(skipped.map(SessionId::get));
        cluster.broadcast(&push, running_session())
    }

    fn push_of(&self, outgoing: &Outgoing<'_>) -> Result<Push, BroadcastError> {
        // This also rebuilds the member list, which would otherwise happen under a node-wide lock.
        self.local.0.snapshot()?;
        Ok(Push::of(outgoing, Recipients::Group(self.name().to_owned()))?)
    }

    /// Same as [`broadcast`](Self::broadcast), but waits until every node has queued the event for its
    /// members, and counts them.
    ///
    /// # Errors
    ///
    /// Code 404 if the group is closed, and code 500 if the event can't be encoded. Code 503 if a node that
    /// may have members doesn't respond within a second. The other nodes' members receive the event anyway.
    ///
    /// # Cancel safety
    ///
    /// After the first poll, the event is sent even if you drop the future.
    pub async fn push<E: Event>(&self, event: &E) -> Result<Delivery> {
        let app = self.app()?;
        let push = self.push_of(&Outgoing::event(&app, event)?)?;
        reach::push_everywhere(&app, &push).await?.complete("push to the group")
    }

    /// Returns the number of members. One that is changing gates at that moment can be miscounted.
    ///
    /// # Errors
    ///
    /// Code 503 if a node doesn't respond within a second.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the group.
    pub async fn count(&self) -> Result<usize> {
        // Until this call's joins are complete, another node may count the same members.
        let app = self.app()?;
        if let Some(author) = self.author()
            && app.groups.pending().delays(author)
        {
            app.groups.pending().delay(&[author], ()).await;
        }

        let request = GroupCounts(vec![self.name().to_owned()]);
        let counts = reach::ask_all(&app, Scope::All, &request).await?;
        Ok(counts.complete("count the group's members")?.into_iter().sum())
    }

    /// Returns the IDs of the users that have a session in the group, sorted and without duplicates.
    ///
    /// # Errors
    ///
    /// Same as [`count`](Self::count).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the group.
    pub async fn uids(&self) -> Result<Vec<String>> {
        let request = GroupMembers { group: self.name().to_owned(), after: String::new(), limit: usize::MAX };
        let uids = reach::ask_all(&*self.app()?, Scope::All, &request).await?;
        Ok(uids.complete("list the group's members")?.into_iter().collect())
    }

    /// Whether the session is a member.
    ///
    /// # Errors
    ///
    /// Code 503 if no node confirms the membership, and one doesn't respond within a second.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the group.
    pub async fn contains(&self, session: &Session) -> Result<bool> {
        let is_staged = session.trial().is_some_and(|trial| trial.is_member(self.name()).is_some());
        let is_here = self.local.contains(session);
        if is_here || is_staged || !session.is_on_other_nodes() {
            return Ok(is_here);
        }

        let request = HasMember::of(self.name(), session);
        match reach::ask_all(session.app(), Scope::All, &request).await? {
            Reached { response: true, .. } => Ok(true),
            reached => reached.complete("look for the group's member"),
        }
    }

    fn app(&self) -> Result<Arc<AppContext>> {
        self.local.app().ok_or_else(|| Error::unavailable("the node has stopped"))
    }
}

/// Also logs a failure, because a removal outside a call has no response to fail.
fn confirm_removal(group: &LocalGroup, member: &Session, reached: Reached<Vec<Bytes>>) -> Confirmation {
    let missing = reached.missing;
    if missing.is_empty() {
        return Ok(());
    }

    // A gate's crash closes many sessions at once, and their callbacks remove them from their groups.
    if !member.is_closed() {
        let session = member.id().get();
        tracing::warn!(
            group = group.name(),
            session,
            ?missing,
            "nodes did not confirm a removal from a group"
        );
    }
    Err(Unconfirmed)
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("name", &self.name()).finish_non_exhaustive()
    }
}
