//! [`Room`]: the handle to one room, shared by its handlers and its task. Each file adds one feature to it.
//!
//! A room and the tables that refer to it own each other, so those are here too: the node's room tables in
//! `node/`, and each session's rooms in `membership/`.

mod clearances;
mod current;
mod deadlines;
mod finished;
mod founder;
mod lifecycle;
mod listing;
pub(super) mod membership;
mod moving;
pub(super) mod node;
mod offers;
pub(super) mod places;
mod presence;
mod rejoin;
mod saving;
mod scheduled;
mod seating;
pub(super) mod slot;
mod strict;
mod syncing;
pub(super) mod tickets;
mod ticking;
mod turns;
pub(super) mod users;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster_proto::rooms::{RoomId, RoomKey, RoomToken};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use self::clearances::Clearances;
pub(super) use self::current::OWN_ROOM;
pub(crate) use self::current::{own_room, own_room_digest};
use self::founder::Founder;
pub(super) use self::founder::limited_address;
use self::listing::Listing;
use self::moving::Moving;
use self::node::OnOpened;
use self::node::cluster::RoomCluster;
use self::node::table::Table;
pub(super) use self::presence::PresenceHook;
use self::saving::SaveWaiters;
pub(crate) use self::scheduled::{DueCall, RoomAddress, due_call};
pub(super) use self::seating::SeatWatch;
use self::slot::ActorSlot;
use self::syncing::Inbox;
pub(super) use self::syncing::SyncRequest;
pub(super) use self::ticking::TickTime;
use self::users::SeatRecords;
use super::state::life::{self, Life, Rules};
use super::state::packed::{Finished, Opening, PastTimeline};
use super::state::presence::Presence;
use super::state::schedule::Schedule;
use super::state::strikes::Exposure;
use super::state::ticket::Identity;
use super::state::{EndReason, Parting, RoomState, rejection};
use crate::context::AppContext;
use crate::error::Result;
use crate::event::Event;
use crate::group::{BroadcastError, Delivery, LocalGroup};
use crate::room::limits::SCANNED_MEMBERS_MAX;
use crate::service::{AnyValue, Mailbox};
use crate::session::{Session, SessionId};

/// A handle to one room of a `#[service(room)]` service. Take it as an argument in the room's handlers, ticks
/// and hooks to reach its members, set timers or end it.
///
/// Cloning is cheap, and all clones refer to the same room. Once the room has ended, they report no members.
///
/// # Examples
///
/// ```
/// use dunlin::{App, Msg, Result, Room, service};
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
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
/// let app = App::new().rooms::<Table>();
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
    slot: ActorSlot,
    locked: Mutex<Locked>,
    /// Created when the room first needs a sync round.
    sync: OnceLock<Box<Mutex<Inbox>>>,
    mailbox: Mailbox<Instance>,
    /// Wakes the room's task.
    changes: Notify,
    key: Arc<str>,
    token: RoomToken,
    /// Stands for the room in its pushes.
    digest: u64,
    /// The recipients of broadcasts.
    group: LocalGroup,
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
    identity: Identity,
    /// Whether a client may have a ticket for the room. It then has been saved, or soon will be.
    has_issued_ticket: bool,
    exposure: Exposure,
    finished: Option<Box<Finished>>,
    /// The members at the end, if the room has finished on this node.
    last_members: Vec<Session>,
    /// Dropping a member's entry ends every [`SeatWatch`] on its seat.
    watched_seats: BTreeMap<SessionId, Arc<()>>,
    seat_records: SeatRecords,
    clearances: Clearances,
    founder: Option<Box<Founder>>,
    /// Set if the service has `#[dropped]` or `#[reconnected]`.
    presence: Option<Box<Presence>>,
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
        let outlives_members = options.survival.outlives_members();
        let rules = Rules {
            is_strict: options.is_strict,
            lingers: options.lingers.is_some(),
            expires: options.expires.is_some(),
            outlives_members,
            can_wake: outlives_members && table.storage().is_some_and(|storage| storage.can_wake),
            rejoins: options.rejoin.is_some(),
            is_built_in: table.name.starts_with('$'),
        };

        let opening = if rules.is_built_in { None } else { Some(Opening::at(Duration::ZERO)) };
        let identity = Identity { number: opening.map_or(0, |opening| opening.id), creator: None };
        let digest = RoomId { key: RoomKey::new(table.name.clone(), key.clone()), token }.digest();

        Ok(Self(Arc::new(Inner {
            group: LocalGroup::of_room(key.clone(), digest, app),
            key,
            token,
            digest,
            table,
            locked: Mutex::new(Locked {
                life: Life::new(rules, options.idle, Instant::now()),
                state: RoomState::new(options.members_max),
                schedule: Schedule::default(),
                on_opened,
                moving: None,
                listing: Listing::new(),
                save_waiters: SaveWaiters::default(),
                opening,
                past_timelines: Vec::new(),
                identity,
                has_issued_ticket: false,
                exposure: Exposure::Untouched,
                finished: None,
                last_members: Vec::new(),
                watched_seats: BTreeMap::new(),
                seat_records: SeatRecords::default(),
                clearances: Clearances::default(),
                founder: None,
                presence: if options.has_presence_hooks { Some(Box::default()) } else { None },
                tick: TickTime::default(),
            }),
            changes: Notify::new(),
            over: Notify::new(),
            mailbox,
            slot: ActorSlot::default(),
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

    /// Stands for the room in its pushes.
    pub(crate) fn digest(&self) -> u64 {
        self.0.digest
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

    /// Returns a number that changes with the members, and with their users, claims and connections. Read it
    /// before you copy those.
    #[doc(hidden)] // Hidden because only scripts and queues keep a copy of the members.
    #[must_use]
    pub fn members_version(&self) -> u64 {
        self.lock().state.members_version
    }

    /// Records that a member's user, claims or connection may have changed.
    fn handle_member_change(&self) {
        self.lock().state.members_version += 1;
    }

    /// Returns the member with this session ID, such as the sender of an [`Input`](crate::Input). To search
    /// by user ID, use [`members_of_uid`](Self::members_of_uid).
    #[must_use]
    pub fn member(&self, id: SessionId) -> Option<Session> {
        self.lock().state.member(id.get()).cloned()
    }

    /// Returns the members that are logged in as this user, who may have several sessions. It doesn't visit
    /// the other members of a large room.
    #[must_use]
    pub fn members_of_uid(&self, uid: &str) -> Vec<Session> {
        let mut members = if self.count() > SCANNED_MEMBERS_MAX
            && let Ok(app) = self.app()
        {
            // The node's index lacks the expected members, whose sessions may have ended.
            let ids = app.sessions.of_uid(uid).iter().map(|session| session.id().get()).collect();
            self.lock().state.members_among_or_expected(ids)
        } else {
            self.members()
        };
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

    /// Returns whether the session is one of the [spectators](Self::spectators).
    #[must_use]
    pub fn is_spectator(&self, session: &Session) -> bool {
        let id = session.id().get();
        let locked = self.lock();
        locked.state.includes(id) && !locked.state.contains(id)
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

    /// Removes a member or spectator, and sends it [`RoomLeft`](crate::RoomLeft). For a member, `#[left]`
    /// runs next. Returns `false` if the session isn't in the room.
    ///
    /// The session receives no further [synchronized state](macro@crate::service), not even the changes since
    /// the last round. It does receive the events that were queued for the next round, and those that the
    /// current call, tick or hook still [pushes](Self::push_after_sync) to it. A session that is entering
    /// with the current call receives its response and then leaves.
    pub fn remove(&self, session: &Session) -> bool {
        let parting = match self.0.table.options.parting {
            Parting::WithLastState | Parting::WithEvents => Parting::WithEvents,
            Parting::AtOnce => Parting::AtOnce,
        };
        self.remove_with(session, parting)
    }

    /// Same as [`remove`](Self::remove), but the session first receives its parts as they are after the
    /// current call, tick or hook. Use it to show a player the move that has put them out of the game.
    ///
    /// That state includes what the handler changes after the removal. The parts run before `#[left]`.
    pub fn remove_after_sync(&self, session: &Session) -> bool {
        self.remove_with(session, Parting::WithLastState)
    }

    /// Same as [`remove`](Self::remove), but the session receives none of the events that are queued for the
    /// next round.
    pub fn remove_at_once(&self, session: &Session) -> bool {
        self.remove_with(session, Parting::AtOnce)
    }

    /// Ends the room after the current call, tick or hook, and sends [`RoomEnded`](crate::RoomEnded) to its
    /// members. Waiting calls that enter the room go to a new room with this key, and other calls are
    /// rejected. With [`lingers`](crate::service::RoomMount::lingers), the key stays finished for a while
    /// instead.
    ///
    /// The room is saved first, so that a crash can't lead to another result. If the store is failing, it
    /// continues without that guarantee after 5 s. It then sends the final state and `$room.ended`, and runs
    /// `#[left]` and `#[shutdown]`. If the store can't record the end either, the room may reopen from its
    /// last save, and the node logs an error with its service and key.
    #[doc(alias = "close", alias = "dispose")]
    pub fn end(&self) {
        self.notify(life::Event::End(EndReason::Closed));
    }

    /// Drops the room after the current call, tick or hook, as if its node had crashed. Use it when the value
    /// is broken. The room isn't saved, and neither `#[left]` nor `#[shutdown]` runs. Members receive
    /// [`RoomLost`](crate::RoomLost), and the next entering call loads the last save. Has no effect after
    /// [`end`](Self::end).
    pub fn abort(&self) {
        self.notify(life::Event::End(EndReason::Aborted));
    }

    /// Reports that the room's value has changed outside its calls, ticks and hooks, so that it is
    /// synchronized and saved. Unlike a call, this doesn't keep an unused room open.
    ///
    /// You needn't report a change of the members, their connections, claims and values, a timer's due time,
    /// or the member limit.
    pub fn mark_changed(&self) {
        self.mark_all_members();
        self.notify(life::Event::ChangedOutside);
    }

    /// Changes this room's member limit, and 0 locks the room. Current members stay, even if they exceed it.
    ///
    /// Lowering the limit cancels the [reserved seats](Self::reserve) that no longer fit, beginning with
    /// those that expire first. A reservation for a current member remains.
    #[doc(alias = "max_clients", alias = "lock")]
    pub fn set_members_max(&self, members_max: usize) {
        let mut locked = self.lock();
        if locked.state.members_max == members_max {
            return;
        }

        locked.state.set_members_max(members_max, Instant::now());
        if locked.life.is_active() {
            locked.life.handle(Instant::now(), life::Event::Changed);
        }
        drop(locked);

        self.0.table.mark_changed(&self.0.key);
        self.request_round();
        self.wake();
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
        app.upgrade().ok_or_else(|| rejection::no_host("the node has stopped"))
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

    pub(super) fn slot(&self) -> &ActorSlot {
        &self.0.slot
    }

    /// Whether the service is built into the framework, as channels are.
    pub(in crate::room) fn is_built_in(&self) -> bool {
        self.service().starts_with('$')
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
