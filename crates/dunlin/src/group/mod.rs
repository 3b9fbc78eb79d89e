//! Groups of sessions for broadcasting. A broadcast is encoded once and never waits for a client.
//!
//! A named group exists while it has members or handles, and a membership ends with its session.
//!
//! - This file has [`LocalGroup`], the members that one node holds. A room has one too.
//! - `named.rs` has [`Group`], which spans all nodes, and `by_name.rs` the registry of names.
//! - `delivery.rs` queues one push for many sessions.
//! - `order.rs` pages through the members, and `closing.rs` helps to count them.
//! - `pending.rs` delays responses until other nodes know of a change, and `cluster.rs` serves the cluster.
//! - `receipts.rs` drops the second copy of a push to several groups.
//! - `twins.rs` recognizes a Go gate's client, which has several sessions.
//!
//! Lock order: the session's lock, then the group's. This ensures that a session that ends while it's being
//! added doesn't stay in the group.

mod by_name;
mod closing;
mod cluster;
mod delivery;
mod leave;
mod named;
mod order;
mod pending;
mod receipts;
mod twins;

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::Mutex;

pub use by_name::Groups;
pub(crate) use closing::Closing;
pub use delivery::Delivery;
pub(crate) use delivery::{deliver, sort_for_delivery};
pub(crate) use leave::leave_all;
pub use named::Group;
pub(crate) use pending::{ChangeNumber, Parties, PendingChanges};
pub(crate) use receipts::CopyDecision;

use self::order::Order;
use crate::context::AppContext;
use crate::event::Event;
use crate::ordered_set::Entry;
use crate::session::{Outgoing, PushError, Session, SessionId};

/// Why an operation on a group failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The group was closed.
    #[error("the group is closed")]
    Closed,
    /// The session is closed, or the user of the handle's call has logged out.
    #[error("the session is closed")]
    SessionClosed,
    /// The session is the placeholder of a server-side call.
    #[error("a server-side call's session cannot join a group: use `Session::call`")]
    NoClient,
}

/// Why a whole broadcast failed. Failures for individual members are counted in [`Delivery`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BroadcastError {
    /// The group was closed.
    #[error("the group is closed")]
    Closed,
    /// The event couldn't be encoded as a packet, or this node has left its cluster.
    #[error("the event cannot be sent")]
    Push(#[from] PushError),
}

/// The members of a [`Group`] that this node has added, wherever their clients are connected. Get it from
/// [`Group::local`].
///
/// # Examples
///
/// ```
/// use dunlin::{Event, Group, Result};
///
/// #[derive(serde::Serialize, Event)]
/// #[event("onHint")]
/// struct Hint(String);
///
/// /// Runs on every node, for example in a tick.
/// fn invite_guests(group: &Group) -> Result<()> {
///     group.local().multicast(&Hint("Sign up!".to_owned()), |member| member.uid().is_none())?;
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct LocalGroup(Arc<GroupInner>);

/// What adding or removing a session has done to a [`LocalGroup`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Unchanged,
    Changed,
    /// The session is the first member, or was the last one.
    FirstOrLast,
}

impl Effect {
    const fn of_change(is_first_or_last: bool) -> Self {
        if is_first_or_last { Self::FirstOrLast } else { Self::Changed }
    }
}

pub(crate) struct GroupInner {
    name: Arc<str>,
    /// The digest of the room whose members these are. Any other group is registered in [`Groups`].
    room: Option<u64>,
    app: Weak<AppContext>,
    /// Stands for the name between nodes.
    digest: OnceLock<u64>,
    members: Mutex<Members>,
    order: Mutex<Option<Box<Order>>>,
}

#[derive(Default)]
struct Members {
    by_id: HashMap<SessionId, Session, foldhash::fast::RandomState>,
    /// The IDs of a named group's members that have an alias.
    by_alias: HashMap<SessionId, SessionId, foldhash::fast::RandomState>,
    /// The stamps of the memberships that an arbitration has asked about. See [`LocalGroup::stamp`].
    stamps: HashMap<SessionId, u64, foldhash::fast::RandomState>,
    /// A cached member list that broadcasts iterate without the lock. The first broadcast after a change
    /// rebuilds it.
    snapshot: Option<Arc<[Session]>>,
    /// The sessions whose entries in the [`Order`] are outdated. `None` if the next page must rebuild it.
    changed: Option<Vec<SessionId>>,
    is_closed: bool,
    /// Whether the calls that use this group are routed to this node by a key or a function.
    is_keyed: bool,
    /// How many sessions are about to be added, once their validators have admitted them.
    expected: usize,
}

impl LocalGroup {
    /// Creates the member group of the room with this digest. It isn't registered under its name.
    pub(crate) fn of_room(name: Arc<str>, room: u64, app: Weak<AppContext>) -> Self {
        Self(Arc::new(GroupInner::new(name, Some(room), app)))
    }

    fn named(name: Arc<str>, app: Weak<AppContext>) -> Self {
        Self(Arc::new(GroupInner::new(name, None, app)))
    }

    /// Returns the group's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    fn app(&self) -> Option<Arc<AppContext>> {
        self.0.app.upgrade()
    }

    /// Adds a session, or stages that for its validators. Returns whether it has become a member.
    pub(crate) fn add(&self, session: &Session) -> Result<bool, GroupError> {
        if session.is_placeholder() {
            return Err(GroupError::NoClient);
        }
        if self.0.is_named() {
            session.note_grant(|grants| _ = grants.groups.insert(self.name().to_owned()));
        }
        if let Some(trial) = session.trial() {
            trial.set_member(self, true);
            return Ok(false);
        }

        self.note_keyed_call(session);
        let twin = self.twin_of(session);
        if twin.as_ref().is_some_and(Session::outranks_guests) && !session.outranks_guests() {
            return Ok(false);
        }

        let effect = self.admit(session)?;
        if let Some(twin) = twin {
            twin.leave(&self.0);
        }
        Ok(self.report(effect))
    }

    /// Adds a session without running callbacks.
    pub(crate) fn admit(&self, session: &Session) -> Result<Effect, GroupError> {
        if self.0.members.lock().is_closed {
            return Err(GroupError::Closed);
        }

        let mut outcome = Ok(Effect::Unchanged);
        session
            .join(&self.0, || {
                outcome = self.0.insert(session);
                outcome.ok().filter(|effect| *effect != Effect::Unchanged)
            })
            .map_err(|_| GroupError::SessionClosed)?;
        outcome
    }

    /// Removes a session, or stages that for its validators. Returns whether it was a member.
    pub(crate) fn remove(&self, session: &Session) -> Result<bool, GroupError> {
        if let Some(trial) = session.trial() {
            trial.set_member(self, false);
            return Ok(false);
        }

        self.note_removal(session);
        let twin = self.twin_of(session);
        Ok(self.report(self.release(twin.as_ref().unwrap_or(session))?))
    }

    /// Removes a session without running callbacks.
    pub(crate) fn release(&self, session: &Session) -> Result<Effect, GroupError> {
        if self.0.members.lock().is_closed {
            return Err(GroupError::Closed);
        }

        let Some(was_last) = self.0.take_out(session.id()) else { return Ok(Effect::Unchanged) };
        session.leave(&self.0);
        Ok(Effect::of_change(was_last))
    }

    /// Runs the callbacks for an effect. Returns whether the members have changed.
    fn report(&self, effect: Effect) -> bool {
        if effect == Effect::FirstOrLast {
            self.0.report_change();
        }
        effect != Effect::Unchanged
    }

    /// Returns the member with this ID, if there is one.
    #[must_use]
    pub fn member(&self, id: SessionId) -> Option<Session> {
        self.0.members.lock().by_id.get(&id).cloned()
    }

    /// Whether the session is a member.
    #[must_use]
    pub fn contains(&self, session: &Session) -> bool {
        let staged = session.trial().and_then(|trial| trial.is_member(self.name()));
        staged.unwrap_or_else(|| self.0.members.lock().find(session.id(), session.open_alias()).is_some())
    }

    /// Returns the number of members.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.members.lock().by_id.len()
    }

    /// Same as [`count`](Self::count), but skips closed sessions, which stay members until their teardown.
    pub(crate) fn open_count(&self) -> usize {
        let members = self.0.members.lock();
        let Some(any) = members.by_id.values().next() else { return 0 };
        members.by_id.len() - any.app().groups.closing().count_among(&members)
    }

    /// Returns the current members, in no particular order.
    #[must_use]
    pub fn members(&self) -> Vec<Session> {
        self.0.members.lock().by_id.values().cloned().collect()
    }

    /// Returns the user IDs of the members that are logged in, in no particular order.
    #[must_use]
    pub fn uids(&self) -> Vec<Arc<str>> {
        self.members().iter().filter_map(Session::uid).collect()
    }

    /// Queues an event for every member, without waiting for any of them. The result tells you how many
    /// members it was queued for.
    ///
    /// # Errors
    ///
    /// Returns a [`BroadcastError`] if the group is closed, or the event can't be encoded for any member. In
    /// that case, nothing was sent.
    pub fn broadcast<E: Event>(&self, event: &E) -> Result<Delivery, BroadcastError> {
        self.multicast(event, |_| true)
    }

    /// Sends an event to the members for which `filter` returns `true`.
    ///
    /// # Errors
    ///
    /// Same as [`LocalGroup::broadcast`].
    pub fn multicast<E: Event>(
        &self,
        event: &E,
        mut filter: impl FnMut(&Session) -> bool,
    ) -> Result<Delivery, BroadcastError> {
        let app = self.0.app.upgrade().ok_or(BroadcastError::Closed)?;
        let mut outgoing = Outgoing::event(&app, event)?;
        self.deliver(&app, &mut outgoing, &mut filter)
    }

    /// Pushes raw bytes to every member on `route`, without serializing them.
    ///
    /// # Errors
    ///
    /// Same as [`LocalGroup::broadcast`].
    pub fn broadcast_raw(&self, route: &str, body: impl Into<Bytes>) -> Result<Delivery, BroadcastError> {
        self.multicast_raw(route, body, |_| true)
    }

    /// Pushes raw bytes to the members for which `filter` returns `true`, without serializing them.
    ///
    /// # Errors
    ///
    /// Same as [`LocalGroup::broadcast`].
    pub fn multicast_raw(
        &self,
        route: &str,
        body: impl Into<Bytes>,
        mut filter: impl FnMut(&Session) -> bool,
    ) -> Result<Delivery, BroadcastError> {
        let app = self.0.app.upgrade().ok_or(BroadcastError::Closed)?;
        self.deliver(&app, &mut Outgoing::raw(&app, route, body.into()), &mut filter)
    }

    pub(crate) fn deliver(
        &self,
        app: &AppContext,
        outgoing: &mut Outgoing<'_>,
        filter: &mut dyn FnMut(&Session) -> bool,
    ) -> Result<Delivery, BroadcastError> {
        outgoing.set_room(self.0.room);
        deliver(app, &self.0.snapshot()?, outgoing, filter)
    }

    /// Closes the group and removes all members. Adding, removing and broadcasting fail from then on.
    pub(crate) fn close(&self) -> Result<(), GroupError> {
        let members = {
            let mut members = self.0.members.lock();
            if std::mem::replace(&mut members.is_closed, true) {
                return Err(GroupError::Closed);
            }

            if let Some(any) = members.by_id.values().next() {
                self.0.set_occupied(any.app(), false);
            }
            members.snapshot = None;
            members.changed = None;
            members.by_alias.clear();
            std::mem::take(&mut members.by_id)
        };

        for session in members.values() {
            session.leave(&self.0);
        }
        if !members.is_empty() {
            self.0.report_change();
        }
        Ok(())
    }
}

/// Lets a session store its groups in an ordered set.
impl Entry for Arc<GroupInner> {
    type Key = usize;

    fn key(&self) -> usize {
        Self::as_ptr(self).addr()
    }
}

impl GroupInner {
    fn new(name: Arc<str>, room: Option<u64>, app: Weak<AppContext>) -> Self {
        Self { name, room, app, digest: OnceLock::new(), members: Mutex::default(), order: Mutex::default() }
    }

    const fn is_named(&self) -> bool {
        self.room.is_none()
    }

    /// Returns the name that is registered in [`Groups`], or `None` for a room's member group.
    pub(crate) fn name(&self) -> Option<&Arc<str>> {
        if self.is_named() { Some(&self.name) } else { None }
    }

    fn insert(&self, session: &Session) -> Result<Effect, GroupError> {
        let mut members = self.members.lock();
        if members.is_closed {
            return Err(GroupError::Closed);
        }
        if members.by_id.contains_key(&session.id()) {
            return Ok(Effect::Unchanged);
        }

        let is_first = members.by_id.is_empty();
        if self.is_named() {
            members.replace_twin(session);
        }
        members.by_id.insert(session.id(), session.without_call());
        members.snapshot = None;
        members.note_change(session.id());

        if is_first {
            self.set_occupied(session.app(), true);
        }
        Ok(Effect::of_change(is_first))
    }

    /// Removes a session. Returns whether it was the last member; `None` if it was not a member.
    fn take_out(&self, id: SessionId) -> Option<bool> {
        let mut members = self.members.lock();
        let session = members.by_id.remove(&id)?;
        members.stamps.remove(&id);
        if let Some(alias) = session.alias() {
            members.by_alias.remove(&alias);
        }
        members.snapshot = None;
        members.note_change(id);

        let was_last = members.by_id.is_empty();
        if was_last {
            self.set_occupied(session.app(), false);
        }
        Some(was_last)
    }

    /// Updates the index of the names that have members. The caller holds the lock of the members, so these
    /// updates are in order, even with those of a closed group's successor.
    fn set_occupied(&self, app: &AppContext, is_occupied: bool) {
        let Some(name) = self.name() else { return };
        if is_occupied {
            app.groups.occupied().insert(name.clone());
        } else {
            app.groups.occupied().remove(name);
        }
    }

    /// Removes a session that has ended.
    fn forget(self: &Arc<Self>, id: SessionId) {
        if self.take_out(id) == Some(true) {
            self.report_change();
        }
    }

    /// Tells the other nodes and the [`App::on_group_changed`](crate::App::on_group_changed) callbacks that
    /// the first member has joined or the last one has left. Does nothing for a room's group.
    fn report_change(self: &Arc<Self>) {
        let Some(name) = self.name() else { return };
        let Some(app) = self.app.upgrade() else { return };
        if let Some(cluster) = app.cluster.get() {
            cluster.handle_group_changed(name);
        }

        if !app.hooks.on_group_changed.is_empty()
            && let Some(group) = app.groups.find(name)
            && Arc::ptr_eq(&group.0, self)
        {
            app.hooks.group_changed(&group);
        }
    }

    fn snapshot(&self) -> Result<Arc<[Session]>, BroadcastError> {
        let mut members = self.members.lock();
        if members.is_closed {
            return Err(BroadcastError::Closed);
        }
        if let Some(snapshot) = &members.snapshot {
            return Ok(snapshot.clone());
        }
        let mut sessions: Vec<Session> = members.by_id.values().cloned().collect();
        sort_for_delivery(&mut sessions);
        let snapshot: Arc<[Session]> = sessions.into();
        members.snapshot = Some(snapshot.clone());
        Ok(snapshot)
    }
}

impl Drop for GroupInner {
    fn drop(&mut self) {
        if let Some(app) = self.app.upgrade() {
            app.groups.purge(&self.name);
        }
    }
}

impl fmt::Debug for LocalGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalGroup")
            .field("name", &self.name())
            .field("count", &self.count())
            .finish_non_exhaustive()
    }
}
