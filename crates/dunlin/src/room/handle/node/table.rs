//! The table of one service's rooms on this node, by key, with the service's options and rate-limited logs.
//!
//! Invariant: a room keeps its key until it has ended, so the table never has two rooms with the same key.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin_cluster_proto::rooms::{RoomChange, RoomToken};
use dunlin_net::{ErrorLimit, LogLimit};
use hashbrown::{HashMap, HashSet};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::meter::RoomMeter;
use super::unreadable::FailedLoad;
use crate::capacity::shrink_if_sparse;
use crate::context::ms;
use crate::error::Result;
use crate::room::handle::Room;
use crate::room::handle::membership::logout::{MemberTask, OnRenewal};
use crate::room::limits::{IDLE_DEFAULT, MEMBERS_MAX_DEFAULT, SPECTATORS_MAX_DEFAULT, SYNC_EVERY_DEFAULT};
use crate::room::state::life::Event;
use crate::room::state::saves::Saved;
use crate::room::state::survival::Survival;
use crate::room::state::{EndReason, Parting, rejection};
use crate::room::store::storage::{Storage, count_save};
use crate::room::utilization::Shortage;
use crate::serializer::exact::Unread;
use crate::service::{AppParts, EndedTick, RoomOrder};

/// A room service's settings. `RoomMount` documents each one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Options {
    pub(in crate::room) members_max: usize,
    pub(in crate::room) spectators_max: usize,
    pub(in crate::room) idle: Duration,
    /// Per node. Overrides the gate's limit for this service.
    pub(in crate::room) rooms_max: Option<usize>,
    pub(in crate::room) rooms_per_session_max: Option<usize>,
    /// Overrides the gate's limit for this service.
    pub(in crate::room) rooms_per_minute_max: Option<usize>,
    /// Whether a session can replace an older session of the same user.
    pub(in crate::room) replaces_sessions: bool,
    /// What a replaced session receives. `Room::remove` sends no more than this, and never the state.
    pub(in crate::room) parting: Parting,
    /// With this task, members stay when their user logs out.
    pub(in crate::room) on_logout: Option<MemberTask>,
    pub(in crate::room) on_renewal: Option<OnRenewal>,
    /// Whether a session can be in several rooms.
    pub(in crate::room) has_many: bool,
    pub(crate) is_strict: bool,
    /// Whether the rooms run on the application's runtime instead of room threads.
    pub(in crate::room) is_light: bool,
    /// Whether the rooms' code runs elsewhere.
    pub(in crate::room) is_external: bool,
    pub(crate) category: &'static str,
    /// Whether the store wakes saved rooms for their deadlines.
    pub(in crate::room) wakes: bool,
    pub(in crate::room) survival: Survival,
    /// Whether the rooms move after those of other services.
    pub(in crate::room) moves_late: bool,
    /// Whether a room invites its members to its node.
    pub(crate) gathers: bool,
    pub(in crate::room) is_durable: bool,
    /// How long a member keeps its seat after a crash.
    pub(in crate::room) rejoin: Option<Duration>,
    /// How long a closed room keeps its final state.
    pub(in crate::room) lingers: Option<Duration>,
    /// Whether its key can't be opened again during that time.
    pub(in crate::room) keeps_keys_finished: bool,
    /// How long the store keeps a room after its last save.
    pub(in crate::room) expires: Option<Duration>,
    /// Mailbox capacity, in calls.
    pub(in crate::room) mailbox: usize,
    /// Whether the service has synchronized state.
    pub(in crate::room) has_parts: bool,
    /// Whether any of its parts has a version.
    pub(in crate::room) has_part_versions: bool,
    /// Whether the service has `#[left]`.
    pub(in crate::room) has_left_hook: bool,
    /// Whether the service has `#[dropped]` or `#[reconnected]`.
    pub(in crate::room) has_presence_hooks: bool,
    pub(in crate::room) sync_every: Duration,
}

impl Options {
    pub(in crate::room) const DEFAULT: Self = Self {
        members_max: MEMBERS_MAX_DEFAULT,
        spectators_max: SPECTATORS_MAX_DEFAULT,
        idle: IDLE_DEFAULT,
        rooms_max: None,
        rooms_per_session_max: None,
        rooms_per_minute_max: None,
        replaces_sessions: true,
        parting: Parting::WithLastState,
        on_logout: None,
        on_renewal: None,
        has_many: false,
        is_strict: false,
        is_light: false,
        is_external: false,
        category: "rooms",
        wakes: true,
        survival: Survival::Ephemeral,
        moves_late: false,
        gathers: false,
        is_durable: false,
        rejoin: None,
        lingers: None,
        keeps_keys_finished: false,
        expires: None,
        mailbox: 1024,
        has_parts: false,
        has_part_versions: false,
        has_left_hook: false,
        has_presence_hooks: false,
        sync_every: SYNC_EVERY_DEFAULT,
    };

    /// Fills in the times that the service hasn't set.
    pub(in crate::room) fn apply_survival_defaults(&mut self) {
        self.rejoin = self.rejoin.or(self.survival.default_rejoin());
        if !self.keeps_keys_finished {
            self.lingers = self.survival.default_lingers(self.has_parts);
        }
    }
}

pub(crate) struct Table {
    pub(in crate::room) name: Arc<str>,
    pub(in crate::room) value_type: TypeId,
    pub(crate) options: Options,
    /// Set if the service's calls are ordered per room.
    pub(in crate::room) order: Option<Arc<RoomOrder>>,
    rooms: Mutex<OpenRooms>,
    /// Keys whose list entries have changed, or `None` while the list isn't in use.
    pub(super) changed: Mutex<Option<Keys>>,
    /// The stored rooms that this node couldn't read, by key.
    pub(super) unreadable: Mutex<BTreeMap<Arc<str>, FailedLoad>>,
    /// Why open rooms couldn't be saved or moved, by key.
    pub(super) unsavable: Mutex<BTreeMap<Arc<str>, String>>,
    started: OnceLock<Started>,
    is_empty: Notify,
    /// This and the following fields rate-limit the `log_` methods.
    overloads: LogLimit<60>,
    rejections: LogLimit<10>,
    unwritable: LogLimit,
    unstored: LogLimit,
    unloadable: LogLimit,
    unread: LogLimit,
    unsynced: ErrorLimit,
    /// Rate limits for logging timers that an idle room drops, and timers with an undecodable payload.
    pub(in crate::room) dropped_timers: LogLimit<60>,
    pub(in crate::room) undecodable_timers: LogLimit,
    /// Rate limits for logging a stored seat that an entry has to skip, and one that it can't get past.
    pub(in crate::room) skipped_seats: LogLimit,
    pub(in crate::room) blocking_seats: LogLimit,
    /// Sequence number of the last room that was opened without a directory.
    last: AtomicU64,
}

pub(in crate::room) type Keys = HashSet<Arc<str>, foldhash::quality::RandomState>;

/// What becomes available once the service has started.
pub(in crate::room) struct Started {
    pub(in crate::room) parts: Arc<AppParts>,
    pub(in crate::room) meter: RoomMeter,
    /// The start time, since the Unix epoch.
    at: Duration,
}

#[derive(Default)]
pub(in crate::room) struct OpenRooms {
    pub(in crate::room) by_key: HashMap<Arc<str>, Room, foldhash::quality::RandomState>,
    /// Once set, no new room opens.
    pub(in crate::room) is_stopping: bool,
    /// Keys of the rooms in `by_key` that were reported as lost.
    lost: Keys,
    /// Keys of the rooms in `by_key` that can be evicted for a new one. See [`Room::set_expendable`].
    pub(in crate::room) expendable: BTreeSet<Arc<str>>,
}

impl OpenRooms {
    /// Makes space for another room, evicting one if necessary. Returns `false` if the table is full.
    pub(in crate::room) fn make_space(&mut self, rooms_max: usize) -> bool {
        if self.by_key.len() < rooms_max {
            return true;
        }

        // The table exceeds its limit by one until the evicted room ends: its own task decides, and keeps the
        // room if a call was already in flight.
        while let Some(key) = self.expendable.pop_first() {
            if let Some(room) = self.by_key.get(&key)
                && room.evict()
            {
                return true;
            }
        }
        false
    }
}

impl Table {
    pub(in crate::room) fn new(name: Arc<str>, value_type: TypeId, options: Options) -> Self {
        Self {
            name,
            value_type,
            options,
            order: None,
            rooms: Mutex::default(),
            changed: Mutex::default(),
            unreadable: Mutex::default(),
            unsavable: Mutex::default(),
            started: OnceLock::new(),
            is_empty: Notify::new(),
            overloads: LogLimit::default(),
            rejections: LogLimit::default(),
            unwritable: LogLimit::default(),
            unstored: LogLimit::default(),
            unloadable: LogLimit::default(),
            unread: LogLimit::default(),
            unsynced: ErrorLimit::default(),
            dropped_timers: LogLimit::default(),
            undecodable_timers: LogLimit::default(),
            skipped_seats: LogLimit::default(),
            blocking_seats: LogLimit::default(),
            last: AtomicU64::new(0),
        }
    }

    pub(in crate::room) fn lock(&self) -> MutexGuard<'_, OpenRooms> {
        self.rooms.lock()
    }

    /// Records that a room's list entry has changed.
    pub(in crate::room) fn mark_changed(&self, key: &str) {
        if let Some(changed) = &mut *self.changed.lock()
            && !changed.contains(key)
        {
            changed.insert(key.into());
        }
    }

    /// Takes the list entries that changed since the last call. Returns all entries on the first call, and
    /// after the list was out of use.
    pub(super) fn take_changes(&self) -> Vec<RoomChange> {
        let changed = self.changed.lock().replace(Keys::default());
        let rooms = self.lock();
        let keys = changed.unwrap_or_else(|| rooms.by_key.keys().cloned().collect());
        let rooms: Vec<_> = keys.into_iter().map(|key| (rooms.by_key.get(&key).cloned(), key)).collect();
        rooms.into_iter().map(|(room, key)| (key, room.and_then(|room| room.entry()))).collect()
    }

    pub(in crate::room) fn start(&self, parts: &Arc<AppParts>) {
        self.started.get_or_init(|| Started {
            parts: parts.clone(),
            meter: RoomMeter::new(&self.name),
            at: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
        });
    }

    /// Returns a token for a new room on a standalone node. It is greater than all tokens from before a
    /// restart, even one within the same millisecond.
    pub(in crate::room) fn next_token(&self) -> Result<RoomToken> {
        let Started { at, parts, .. } = self.started()?;
        let number = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        let at_ms = ms(*at);
        let within_ms = u64::from(at.subsec_nanos() % 1_000_000) << 32;
        Ok(RoomToken::new(at_ms.max(parts.rooms.raised_view.load(Ordering::Relaxed)), within_ms + number))
    }

    pub(in crate::room) fn is_saved(&self) -> bool {
        self.storage().is_some()
    }

    /// The room store, if the rooms are saved and the service has started.
    pub(in crate::room) fn storage(&self) -> Option<&Arc<Storage>> {
        self.options.survival.save_interval()?;
        self.started.get()?.parts.rooms.storage.as_ref()
    }

    /// Whether a session that comes from another of the service's rooms waits for that room's `#[left]`.
    pub(in crate::room) fn orders_switches(&self) -> bool {
        self.options.has_left_hook && !self.options.has_many && !self.name.starts_with('$')
    }

    /// Whether an ending room leaves something behind that a call can find without opening a new room.
    pub(in crate::room) fn outlasts_end(&self) -> bool {
        self.is_saved() || self.options.lingers.is_some()
    }

    pub(in crate::room) fn started(&self) -> Result<&Started> {
        self.started.get().ok_or_else(|| rejection::no_host("the service has not started"))
    }

    /// Updates the metrics, if the service has started.
    pub(in crate::room) fn count(&self, count: impl FnOnce(&RoomMeter)) {
        if let Some(started) = self.started.get() {
            count(&started.meter);
        }
    }

    pub(in crate::room) fn finished_call(&self, time: Duration) {
        self.count(|meter| meter.call_seconds.record(time));
    }

    pub(in crate::room) fn finished_tick(&self, tick: EndedTick) {
        let Some(Started { parts, meter, .. }) = self.started.get() else { return };
        let work = &parts.rooms.monitor.work;
        meter.finished_tick(tick.time);
        work.count_tick(tick.time);

        let skipped = tick.skipped();
        if skipped > 0 {
            meter.skipped_ticks(skipped);
            // An external room waits for its thread during the tick, not before it.
            work.count_starved(if self.options.is_external { skipped } else { tick.skipped_by_delay() });
        }
    }

    pub(in crate::room) fn finished_round(&self, time: Duration) {
        if let Some(started) = self.started.get() {
            started.parts.rooms.monitor.work.count_round(time);
        }
    }

    #[cold]
    pub(in crate::room) fn report_rejection(&self, shortage: Shortage) {
        self.count(|meter| meter.rejected(shortage));
        if let Some(left_out) = self.rejections.admit() {
            let service = &*self.name;
            let cause = shortage.name();
            tracing::warn!(service, cause, left_out, "rejected a room because the node is full");
        }
    }

    #[cold]
    pub(in crate::room) fn log_overload(&self, room: &Room) {
        if let Some(left_out) = self.overloads.admit() {
            let service = &*self.name;
            let key = room.key();
            tracing::warn!(service, key, left_out, "a room is overloaded and is rejecting calls");
        }
    }

    pub(in crate::room) fn log_unwritable(&self, room: &Room, error: &dyn Display) {
        if self.is_saved() {
            count_save(&self.name, Saved::Failed);
        }
        if let Some(left_out) = self.unwritable.admit() {
            let service = &*self.name;
            let key = room.key();
            let hint = "the value is too large, or can't be read back";
            tracing::error!(
                service,
                key,
                %error,
                hint,
                left_out,
                "cannot serialize a room as JSON, so it cannot be moved or saved"
            );
        }
    }

    /// Logs that a shutdown ends a room which a store would have kept for its members.
    pub(in crate::room) fn log_unstored(&self, room: &Room) {
        if let Some(left_out) = self.unstored.admit() {
            let service = &*self.name;
            let key = room.key();
            let hint = "set store.directory or store.postgres_url, or call `App::room_store`";
            tracing::warn!(
                service,
                key,
                hint,
                left_out,
                "a running room ends because the server has no store"
            );
        }
    }

    pub(in crate::room) fn log_unloadable(&self, room: &Room, error: &str) {
        if let Some(left_out) = self.unloadable.admit() {
            let service = &*self.name;
            let key = room.key();
            tracing::error!(service, key, error, left_out, "cannot load a room from the store");
        }
    }

    /// Logs the fields whose values were lost when a loaded or moved room was decoded.
    pub(in crate::room) fn log_unread(&self, key: &str, unread: &Unread) {
        if *unread == Unread::default() {
            return;
        }
        let Some(left_out) = self.unread.admit() else { return };

        let service = &*self.name;
        if !unread.unknown.is_empty() {
            let hint = "for a renamed field add #[serde(alias)], or give the service a `version`";
            tracing::warn!(
                service,
                key,
                fields = ?unread.unknown,
                hint,
                left_out,
                "dropped stored fields that the room's type does not have"
            );
        }
        if !unread.null_floats.is_empty() {
            tracing::warn!(
                service,
                key,
                fields = ?unread.null_floats,
                left_out,
                "loaded a room's floats as NaN because they were stored as null"
            );
        }
    }

    /// Logs a failure to send state to members. Returns `false` if the rate limit suppressed the line.
    pub(in crate::room) fn log_unsynced(&self, room: &Room, part: Option<&str>, error: &str) -> bool {
        let Some(left_out) = self.unsynced.admit(part.unwrap_or_default(), error) else { return false };
        let service = &*self.name;
        let key = room.key();
        let hint = "the part panics, can't be serialized or is too large; clients see it in $failed";
        tracing::error!(
            service,
            key,
            part,
            error,
            hint,
            left_out,
            "cannot send a room's state to its members"
        );
        true
    }

    /// Logs that an audit has found an edit which a part's version didn't count.
    pub(in crate::room) fn log_missed_edit(&self, room: &Room, part: &str) {
        let Some(left_out) = self.unsynced.admit(part, "missed edit") else { return };
        let service = &*self.name;
        let key = room.key();
        let hint = "change the part's `version` on every edit";
        tracing::warn!(service, key, part, hint, left_out, "an edit reached the members late");
    }

    /// Marks a room as lost. Returns `false` if it was already marked, or has been removed.
    pub(in crate::room) fn mark_lost(&self, room: &Room) -> bool {
        let mut rooms = self.lock();
        rooms.by_key.get(room.key()).is_some_and(|open| open.token() == room.token())
            && rooms.lost.insert(room.key().into())
    }

    /// Removes a room that has ended, which frees its key.
    pub(in crate::room) fn remove(&self, room: &Room) {
        let is_empty = {
            let mut rooms = self.lock();
            rooms.by_key.remove(room.key());
            shrink_if_sparse(&mut rooms.by_key);
            rooms.lost.remove(room.key());
            rooms.expendable.remove(room.key());
            rooms.by_key.is_empty()
        };
        self.mark_changed(room.key());
        self.count(|meter| meter.rooms.decrement(1.0));
        if self.threads().is_some()
            && let Some(started) = self.started.get()
        {
            started.parts.rooms.monitor.handle_room_ended(&room.id().key);
        }

        if is_empty {
            self.is_empty.notify_waiters();
        }
    }

    /// Ends all rooms, prevents new ones from opening, and waits until the table is empty.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the rooms still end.
    pub(in crate::room) async fn stop(&self) {
        let rooms: Vec<Room> = {
            let mut rooms = self.lock();
            rooms.is_stopping = true;
            rooms.by_key.values().cloned().collect()
        };
        for room in rooms {
            room.notify(Event::End(EndReason::Stopped));
        }
        loop {
            let is_empty = self.is_empty.notified();
            if self.lock().by_key.is_empty() {
                return;
            }
            is_empty.await;
        }
    }
}
