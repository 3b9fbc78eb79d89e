//! [`Room`]: the handle to one room, shared by its handlers and its task. Each file adds one feature to it.
//!
//! A room and the tables that refer to it own each other, so those are here too: the node's room tables in
//! `node/`, and each session's rooms in `membership/`.

mod deadlines;
mod finished;
mod listing;
pub(super) mod membership;
mod moving;
pub(super) mod node;
pub(super) mod parking;
mod places;
mod rejoin;
mod saving;
mod scheduled;
mod strict;
mod syncing;
mod ticking;
mod turns;

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use dunlin_directory::{RoomId, RoomKey, RoomToken};
use dunlin_lock::{Mutex, MutexGuard};
use dunlin_wire::Defaults;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::listing::Listing;
use self::membership::{Stay, with_session_rooms};
use self::moving::Moving;
use self::node::OnOpened;
use self::node::cluster::RoomCluster;
use self::node::table::Table;
use self::parking::Parking;
use self::saving::SaveWaiters;
pub(crate) use self::scheduled::{DueCall, RoomAddress, due_call};
use self::syncing::Inbox;
pub(super) use self::syncing::{Farewell, SyncRequest};
pub(super) use self::ticking::TickTime;
use super::state::event::{RoomEnded, RoomLeft, RoomLost};
use super::state::life::{self, Effect, Facts, Life, Rules};
use super::state::packed::{Finished, Opening, PastTimeline};
use super::state::schedule::Schedule;
use super::state::{EndReason, Entered, Full, Left, Member, Parting, Role, RoomState, refusal};
use crate::context::AppContext;
use crate::error::Result;
use crate::event::Event;
use crate::group::{BroadcastError, Delivery, Group};
use crate::service::{AnyValue, Mailbox};
use crate::session::{Home, Session, SessionId};

/// A handle to one room of a `#[service(room)]` service. Take it as an argument in the room's handlers, ticks
/// and hooks to reach its members, set timers or end it.
///
/// Cloning is cheap, and all clones refer to the same room. Once the room has ended, they report no members.
///
/// # Examples
///
/// ```
/// use dunlin::{App, Defaults, Msg, Result, Room, service};
///
/// #[derive(Default)]
/// struct Table;
///
/// #[service(room)]
/// impl Table {
///     #[request(enter)]
///     async fn join(&mut self, Msg(_table): Msg<String>) -> Result<()> {
///         Ok(())
///     }
///
///     #[request]
///     async fn describe(&mut self, room: Room) -> Result<String> {
///         Ok(format!("{} at {}", room.count(), room.key()))
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let app = App::with_defaults(Defaults::V0_1_5).rooms::<Table>();
///
/// let client = app.connect().await?;
/// client.request::<()>("Table.join", "pond").await?;
/// assert_eq!(client.request::<String>("Table.describe", ()).await?, "1 at pond");
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Room(Arc<Inner>);

#[repr(C)] // Keeps what every call reads in adjacent cache lines, up to the start of `locked`.
struct Inner {
    table: Arc<Table>,
    parking: Parking,
    locked: Mutex<Locked>,
    /// Created when the room first needs a sync round.
    sync: OnceLock<Box<Mutex<Inbox>>>,
    mailbox: Mailbox<Instance>,
    /// Wakes the room's task.
    changes: Notify,
    key: Arc<str>,
    token: RoomToken,
    /// The recipients of broadcasts.
    group: Group,
    /// Notifies waiters that the room has ended.
    over: Notify,
}

#[repr(C)] // Every call reads `life` and the start of `state`.
struct Locked {
    life: Life,
    state: RoomState<Session>,
    /// The running tick, or the last one.
    tick: TickTime,
    schedule: Schedule,
    /// Called once the room has opened or failed to open.
    on_opened: Option<OnOpened>,
    /// Set during and after a move.
    moving: Option<Box<Moving>>,
    listing: Listing,
    save_waiters: SaveWaiters,
    /// Set if the room has `rejoin`.
    opening: Option<Opening>,
    past_timelines: Vec<PastTimeline>,
    finished: Option<Box<Finished>>,
}

/// The application's room value together with its handle. The room's task owns it.
pub(super) struct Instance {
    pub(super) value: AnyValue,
    pub(super) room: Room,
}

impl Room {
    pub(super) fn new(
        key: Arc<str>,
        token: RoomToken,
        table: Arc<Table>,
        mailbox: Mailbox<Instance>,
        on_opened: Option<OnOpened>,
    ) -> Result<Self> {
        let app = table.started()?.parts.groups().app();
        let options = table.options;
        let rules = Rules {
            is_strict: options.is_strict,
            lingers: options.lingers.is_some(),
            expires: options.expires.is_some(),
            can_wake: table.storage().is_some_and(|storage| storage.can_wake),
            rejoins: options.rejoin.is_some(),
            rejoins_after_stop: app.upgrade().is_some_and(|app| app.defaults >= Some(Defaults::V0_1_4)),
        };
        Ok(Self(Arc::new(Inner {
            group: Group::new(key.clone(), app),
            key,
            token,
            table,
            locked: Mutex::new(Locked {
                life: Life::new(rules, options.idle, Instant::now()),
                state: RoomState::new(options.members_max),
                schedule: Schedule::default(),
                on_opened,
                moving: None,
                listing: Listing::new(options.is_listed),
                save_waiters: SaveWaiters::default(),
                opening: options.rejoin.map(|_| Opening::at(Duration::ZERO)),
                past_timelines: Vec::new(),
                finished: None,
                tick: TickTime::default(),
            }),
            changes: Notify::new(),
            over: Notify::new(),
            mailbox,
            parking: Parking::default(),
            sync: OnceLock::new(),
        })))
    }

    /// Returns the room's key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.0.key
    }

    /// Returns the room's fencing token, which is greater than that of every previous room with this key. A
    /// database that stores the greatest token can reject writes from a superseded room. See [`RoomToken`].
    #[doc(alias = "fencing_token")]
    #[must_use]
    pub fn token(&self) -> RoomToken {
        self.0.token
    }

    /// Identifies this room among all rooms that have used its key.
    pub(crate) fn id(&self) -> RoomId {
        RoomId { key: RoomKey::new(self.0.table.name.clone(), self.0.key.clone()), token: self.0.token }
    }

    /// Returns the name of the room's service.
    #[must_use]
    pub fn service(&self) -> &Arc<str> {
        &self.0.table.name
    }

    /// Whether an entering session stays in the service's other rooms.
    pub(crate) fn keeps_others(&self) -> bool {
        self.0.table.options.has_many
    }

    /// Returns the number of members.
    #[must_use]
    pub fn count(&self) -> usize {
        self.lock().state.count()
    }

    /// Returns the members, including [expected](Self::expected) ones, ordered by session ID.
    #[must_use]
    pub fn members(&self) -> Vec<Session> {
        self.lock().state.members()
    }

    /// Returns the member with this session ID, such as the sender of an [`Input`](crate::Input). To search
    /// by user ID, use [`members_of_uid`](Self::members_of_uid).
    #[must_use]
    pub fn member(&self, id: SessionId) -> Option<Session> {
        self.lock().state.member(id.get()).cloned()
    }

    /// Returns the members that are logged in as this user, who may have several sessions. Takes linear time.
    #[must_use]
    pub fn members_of_uid(&self, uid: &str) -> Vec<Session> {
        let mut members = self.members();
        members.retain(|member| member.uid().as_deref() == Some(uid));
        members
    }

    /// Returns whether the session is a member. Spectators aren't members.
    #[must_use]
    pub fn contains(&self, session: &Session) -> bool {
        self.lock().state.contains(session.id().get())
    }

    /// Returns the spectators, ordered by session ID. These sessions entered through a `watch` handler. They
    /// receive the room's state and events, but aren't members.
    #[must_use]
    pub fn spectators(&self) -> Vec<Session> {
        self.lock().state.spectators()
    }

    /// Queues an event for every member and spectator. This method never waits.
    ///
    /// A session that is entering with the current call isn't a member yet, so put everything it needs in the
    /// response. A member always receives that response before any of the room's broadcasts.
    ///
    /// # Errors
    ///
    /// [`BroadcastError`] if the room has ended or the event can't be encoded.
    pub fn broadcast<E: Event>(&self, event: &E) -> Result<Delivery, BroadcastError> {
        self.0.group.broadcast(event)
    }

    /// Sends an event to the members and spectators for which `filter` returns `true`.
    ///
    /// # Errors
    ///
    /// Same as [`Room::broadcast`].
    pub fn multicast<E: Event>(
        &self,
        event: &E,
        filter: impl FnMut(&Session) -> bool,
    ) -> Result<Delivery, BroadcastError> {
        self.0.group.multicast(event, filter)
    }

    /// Same as [`Room::broadcast`], but sends raw bytes on `route`.
    ///
    /// # Errors
    ///
    /// Same as [`Room::broadcast`].
    pub fn broadcast_raw(&self, route: &str, body: impl Into<Bytes>) -> Result<Delivery, BroadcastError> {
        self.0.group.broadcast_raw(route, body)
    }

    /// Same as [`Room::multicast`], but sends raw bytes on `route`.
    ///
    /// # Errors
    ///
    /// Same as [`Room::broadcast`].
    pub fn multicast_raw(
        &self,
        route: &str,
        body: impl Into<Bytes>,
        filter: impl FnMut(&Session) -> bool,
    ) -> Result<Delivery, BroadcastError> {
        self.0.group.multicast_raw(route, body, filter)
    }

    /// Removes a member or spectator, and sends it [`RoomLeft`]. For a member, `#[left]` runs next. Returns
    /// `false` if the session isn't in the room.
    ///
    /// With synchronized state, the session first receives its parts as they are after the current call, tick
    /// or hook, and the events queued for that round. **That includes what the handler changes after the
    /// removal.** Use [`remove_at_once`](Self::remove_at_once) if the session must not see those changes. A
    /// session that is entering with the current call receives its response and then leaves.
    pub fn remove(&self, session: &Session) -> bool {
        self.remove_with(session, self.0.table.options.parting)
    }

    /// Same as [`remove`](Self::remove), but without a final state: the session receives no further patches,
    /// and none of the events queued for the next round.
    pub fn remove_at_once(&self, session: &Session) -> bool {
        self.remove_with(session, Parting::AtOnce)
    }

    fn remove_with(&self, session: &Session, parting: Parting) -> bool {
        let is_entering =
            !self.is_built_in() && self.lock().state.remove_entrant(session.id().get(), parting);
        is_entering || self.leave_with(session, Left::Removed, parting)
    }

    /// Ends the room after the current call, tick or hook, and sends [`RoomEnded`] to its members. Waiting
    /// calls that enter the room go to a new room with this key, and other calls are rejected. With
    /// [`lingers`](crate::service::RoomMount::lingers), the key stays finished for a while instead.
    #[doc(alias = "close", alias = "dispose")]
    pub fn end(&self) {
        self.notify(life::Event::End(EndReason::Closed));
    }

    /// Drops the room after the current call, tick or hook, as if its node had crashed. Use it when the value
    /// is broken. The room isn't saved, and neither `#[left]` nor `#[shutdown]` runs. Members receive
    /// [`RoomLost`], and the next entering call loads the last save. Has no effect after [`end`](Self::end).
    pub fn abort(&self) {
        self.notify(life::Event::End(EndReason::Aborted));
    }

    /// Reports that the room's value has changed outside its calls, ticks and hooks, so that it is
    /// synchronized and saved. Unlike a call, this doesn't keep an unused room open.
    pub fn mark_changed(&self) {
        self.notify(life::Event::ChangedOutside);
    }

    /// Changes this room's member limit. Current members stay, even if they exceed it.
    #[doc(alias = "max_clients")]
    pub fn set_members_max(&self, members_max: usize) {
        self.lock().state.members_max = members_max;
        self.0.table.mark_changed(&self.0.key);
    }

    /// Changes this room's idle timeout, after which it ends if it has no members or calls. The value is
    /// reset when the room moves or ends, so set it in `#[after_init]` too.
    #[doc(alias = "idle_timeout")]
    pub fn set_idle(&self, time: Duration) {
        self.lock().life.idle = time;
        self.wake();
    }

    /// Sets whether the room can be evicted when its node has reached
    /// [`rooms_max`](crate::service::RoomMount::rooms_max) and needs another room. If it is unused then, it
    /// ends as if its idle timeout had expired. The flag is cleared by that eviction attempt, or by a move.
    pub fn set_expendable(&self, is_expendable: bool) {
        let mut rooms = self.0.table.lock();
        // A clone can outlive its room, and the key may belong to another room by now.
        if rooms.by_key.get(self.key()) != Some(self) {
            return;
        }
        if is_expendable {
            rooms.expendable.insert(self.0.key.clone());
        } else {
            rooms.expendable.remove(self.key());
        }
    }
}

/// Internal methods for calls and the room's task.
impl Room {
    fn lock(&self) -> MutexGuard<'_, Locked> {
        self.0.locked.lock()
    }

    pub(super) fn app(&self) -> Result<Arc<AppContext>> {
        let app = self.0.table.started()?.parts.groups().app();
        app.upgrade().ok_or_else(|| refusal::no_host("the node has stopped"))
    }

    pub(super) fn cluster(&self) -> Option<Arc<dyn RoomCluster>> {
        self.app().ok()?.room_cluster.get().cloned()
    }

    pub(super) fn table(&self) -> &Arc<Table> {
        &self.0.table
    }

    pub(super) fn mailbox(&self) -> &Mailbox<Instance> {
        &self.0.mailbox
    }

    pub(super) fn parking(&self) -> &Parking {
        &self.0.parking
    }

    /// Asks the room to end. Returns `false` if it is in use.
    pub(super) fn evict(&self) -> bool {
        let Locked { life, state, schedule, .. } = &mut *self.lock();
        self.wake();
        life.evict(Instant::now(), state.is_empty(), schedule.next_deadline())
    }

    /// Whether the room has begun, a call has succeeded, and neither the end nor a `#[left]` is pending.
    pub(super) fn is_settled(&self) -> bool {
        let Locked { life, state, .. } = &*self.lock();
        life.is_active() && life.is_used() && !life.is_ending() && !state.has_leavers()
    }

    /// Whether the service is built into the framework, as channels are.
    fn is_built_in(&self) -> bool {
        self.service().starts_with('$')
    }

    /// Whether a session is a member or a spectator.
    pub(crate) fn includes(&self, session: &Session) -> bool {
        self.lock().state.includes(session.id().get())
    }

    /// The members that receive pushes, followed by the spectators.
    pub(super) fn audience(&self) -> Vec<Session> {
        self.lock().state.audience()
    }

    /// Checks that there is space for the session, before its entering handler runs.
    pub(super) fn admit(&self, session: &Session, role: Role) -> Result<()> {
        let admitted = match role {
            Role::Member => self.lock().state.admit(session, Instant::now()),
            Role::Spectator => {
                self.lock().state.admit_spectator(session, self.0.table.options.spectators_max)
            }
        };
        admitted.map_err(|Full| refusal::full())
    }

    /// Makes a session a member or spectator, and removes it from its previous room of this service. Returns
    /// whether it is new to the room. The session can close on another thread at any point.
    pub(super) fn accept(&self, session: &Session, role: Role) -> bool {
        // Record the room first, so that a session that closes as a member always finds it and leaves.
        let (stay, has_many) = (Stay::Here(self.clone()), self.0.table.options.has_many);
        let previous = with_session_rooms(session, |rooms| rooms.enter_stay(stay, has_many)).flatten();
        let mut locked = self.lock();
        // Read this before entering, which clears the mark. A returning member doesn't count as new.
        let is_back = locked.state.is_expected(session.id().get());
        let entered = match role {
            Role::Member => locked.state.enter(session.without_call()),
            Role::Spectator => locked.state.watch(session.without_call()),
        };
        let is_member = locked.state.contains(session.id().get());
        drop(locked);
        // Invite existing members too: a reloaded page has lost its invitation.
        if is_member
            && self.0.table.options.gathers
            && let Some(cluster) = self.cluster()
        {
            cluster.invite(self, session);
        }
        match entered {
            Entered::New if role == Role::Member => self.0.table.count(|meter| meter.members.increment(1.0)),
            Entered::AlreadyMember if !is_back => return false,
            Entered::New | Entered::AlreadyMember => {}
            // The member left during its call and `#[left]` is about to run, so undo the record above.
            Entered::HasLeft => {
                with_session_rooms(session, |rooms| rooms.leave(&Stay::Here(self.clone())));
                return false;
            }
        }
        // This fails if the session has closed in the meantime. The last step handles that.
        self.0.group.add(session).ok();
        if let Some(previous) = previous {
            // This may lock another room, so this room's lock must already be released.
            previous.leave(session);
        }
        // Check last: if the session closed before it became a member, its cleanup found nothing to remove.
        if session.is_closed() {
            self.leave(session, Left::Closed);
        }
        !is_back
    }

    /// Completes an entering call. If the handler removed the session, it leaves now.
    pub(super) fn finish_entry(&self, session: &Session) {
        let removal = self.lock().state.finish_entry();
        if let Some(parting) = removal {
            self.leave_with(session, Left::Removed, parting);
        }
    }

    /// Removes a member or spectator. Returns `false` if the session is neither.
    pub(super) fn leave(&self, session: &Session, why: Left) -> bool {
        (why == Left::Closed && self.handle_cut_off(session))
            || self.leave_with(session, why, self.0.table.options.parting)
    }

    fn leave_with(&self, session: &Session, why: Left, parting: Parting) -> bool {
        let mut event = RoomLeft::new(&self.0.table.name, self.key(), why);
        let has_last_round = event.is_some() && parting == Parting::WithLastState;
        // Lock the inbox first, so that the room's task sees the last round before it runs `#[left]`.
        let inbox = if has_last_round { self.open_inbox() } else { self.inbox() };
        let Some(role) = self.lock().state.remove(session.id().get(), why) else { return false };
        // A closed session has already left the group, so an error is expected.
        self.0.group.remove(session).ok();
        if let Some(mut inbox) = inbox {
            inbox.handle_left(session, event.take_if(|_| has_last_round));
        }
        if role == Role::Member {
            self.0.table.count(|meter| meter.members.decrement(1.0));
        }
        self.end_stay(session, why);
        if let Some(event) = event {
            // A client that cannot be notified is disconnected.
            session.push(&event).ok();
        }
        self.0.changes.notify_one();
        true
    }

    /// Makes a session and its gate forget this room.
    fn end_stay(&self, session: &Session, why: Left) {
        with_session_rooms(session, |rooms| rooms.leave(&Stay::Here(self.clone())));
        if why != Left::Closed
            && let Home::Gate(gate) = &*session.home()
            && let Some(cluster) = self.cluster()
        {
            cluster.send_left(gate.node(), session, self);
        }
    }

    /// Removes all members and spectators from an ending room. With `keeps_seats`, logged-in members become
    /// expected instead.
    pub(super) fn dismiss(&self, why: EndReason, keeps_seats: bool) {
        let audience = self.audience();
        if why == EndReason::Aborted {
            self.broadcast(&RoomLost::new(&self.0.table.name, self.key())).ok();
        } else if !audience.is_empty() {
            let event = RoomEnded::new(&self.0.table.name, self.key(), why.name());
            // A member that cannot be notified is disconnected.
            self.broadcast(&event).ok();
        }
        for session in audience {
            if !(keeps_seats && self.keep_seat(&session)) {
                self.leave(&session, Left::Ended);
            }
        }
        if !keeps_seats {
            self.drop_expected();
        }
    }

    pub(super) fn next_left(&self) -> Option<(Session, Left)> {
        let mut locked = self.lock();
        locked.state.next_left().inspect(|_| locked.life.handle(Instant::now(), life::Event::Left))
    }

    /// Records the end of a call, and returns how long it occupied the room.
    pub(super) fn finish_call(&self, is_ok: bool, began: Instant) -> Duration {
        let (now, mut locked) = (Instant::now(), self.lock());
        let was_unsaved = locked.life.is_unsaved();
        locked.state.finish_call();
        locked.life.handle(now, life::Event::Called(is_ok));
        // If the call has borrowed the room, the task doesn't know yet that a save will be due.
        if !was_unsaved && locked.life.is_unsaved() {
            self.wake();
        }
        drop(locked);

        let time = now - began;
        self.0.table.finished_call(time);
        time
    }

    /// Reports an event from the room's own task, which polls next.
    pub(super) fn record(&self, event: life::Event) {
        self.lock().life.handle(Instant::now(), event);
    }

    /// Reports an event from any thread, and wakes the room's task.
    pub(super) fn notify(&self, event: life::Event) {
        self.record(event);
        self.wake();
    }

    /// Ends the room, because a newer one has its key.
    pub(crate) fn supersede(&self) {
        self.notify(life::Event::End(EndReason::Superseded));
    }

    /// Resumes a paused strict room.
    pub(crate) fn resume(&self) {
        self.notify(life::Event::Resumed);
    }

    pub(super) fn is_aborted(&self) -> bool {
        self.lock().life.is_aborted()
    }

    pub(super) fn is_closing(&self) -> bool {
        self.lock().life.is_closing()
    }

    pub(super) fn is_ending(&self) -> bool {
        self.lock().life.is_ending()
    }

    /// Reports whether the room has opened. Only the first report counts.
    pub(super) fn opened(&self, result: Result<()>) {
        let on_opened = self.lock().on_opened.take();
        if let Some(on_opened) = on_opened {
            on_opened(result);
        }
    }

    /// Reports the room's first call to the cluster.
    pub(super) fn called(&self) {
        if let Some(cluster) = self.cluster() {
            cluster.handle_called(&self.id());
        }
    }

    pub(super) fn is_used(&self) -> bool {
        self.lock().life.is_used()
    }

    /// Asks [`Life`] what the room's task does next.
    pub(super) fn poll(&self, has_calls: bool) -> Effect {
        let (is_cut_off, mut locked, now) = (self.is_cut_off(), self.lock(), Instant::now());
        let Locked { life, state, schedule, moving, save_waiters, .. } = &mut *locked;
        // Another task may have changed the schedule through a `Room` clone.
        if life.is_active() && schedule.take_change() {
            life.handle(now, life::Event::Changed);
        }
        let facts = Facts {
            seats: state.occupancy(now),
            has_calls,
            is_cut_off,
            wants_move: moving.as_ref().is_some_and(|moving| moving.on_stopped.is_some()),
            // A crash would lose a new deadline, and a stale wake time would wake the room every few seconds.
            wants_save: (life.is_active() && schedule.take_deadline_change()) || save_waiters.0.is_some(),
            next_scheduled: schedule.due(),
            next_deadline: schedule.next_deadline(),
            has_turn: schedule.has_turn(),
            is_external: self.0.table.options.is_external,
        };
        let effect = life.poll(now, &facts);
        // A room that is still opening doesn't have its members yet.
        if matches!(effect, Effect::Serve { .. } | Effect::Quiesce) || life.is_ending() {
            self.update_entry(locked);
        }
        effect
    }

    pub(super) async fn changed(&self) {
        self.0.changes.notified().await;
    }

    /// Wakes the room's task from `changed`.
    pub(super) fn wake(&self) {
        self.0.changes.notify_one();
    }

    /// Records that the room has ended, and releases its key.
    pub(super) fn finish(&self) {
        // Close the empty group, so that a surviving clone can't add members.
        self.0.group.close().ok();
        self.0.table.remove(self);
        if let Some(cluster) = self.cluster() {
            cluster.handle_ended(&self.id());
        }
        self.record(life::Event::Gone);
        self.take_save_waiters().confirm(false);
        self.0.over.notify_waiters();
    }

    /// Waits until the key is free for another room, or the room lingers.
    pub(super) async fn over(&self) {
        loop {
            let over = self.0.over.notified();
            let is_over = self.lock().life.is_gone();
            if is_over || self.is_lingering() {
                return;
            }
            over.await;
        }
    }
}

impl Member for Session {
    fn id(&self) -> u64 {
        Self::id(self).get()
    }

    fn user(&self) -> Option<Arc<str>> {
        self.uid()
    }
}

impl PartialEq for Room {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Room {}

impl fmt::Debug for Room {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Room")
            .field("service", &self.0.table.name)
            .field("key", &self.0.key)
            .field("count", &self.count())
            .finish_non_exhaustive()
    }
}
