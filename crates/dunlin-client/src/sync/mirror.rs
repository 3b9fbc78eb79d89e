//! The client's copies of rooms. The task of the connection applies each `$patch` here in the server's order,
//! and never waits for the program.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_wire::member::ReleaseBody;
use dunlin_wire::sync::{Call, Head, Outcome, PATCH_ROUTE, PushKind, Replica, SYNC_METHOD, SyncBody};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::SyncError;
use super::clock::{RoomClock, TimeOfDay};
use crate::error::RequestError;
use crate::limits::{CONFIRM_WAIT_MAX, CONFIRM_WAIT_MIN, RECENT_ROOMS_MAX};
use crate::session::millis_since;
use crate::stay::{Place, StayEnd};

/// The mirrors of a client.
#[derive(Debug, Default)]
pub(crate) struct Mirrors {
    /// Oldest first. `None` until the first `sync`.
    all: Mutex<Option<Vec<Weak<Mirror>>>>,
    time_of_day: Mutex<TimeOfDay>,
    /// The places of the latest mirrors without `many`, newest first. Their rooms may still send snapshots.
    recent: Mutex<Vec<Arc<Place>>>,
}

/// The copy of one room, shared by its handle, its follower and the connection.
#[derive(Debug)]
pub(crate) struct Mirror {
    pub(super) place: Arc<Place>,
    /// Notified when the time of the next call has changed.
    pub(super) rescheduled: Notify,
    /// The key, if the service has `many`, so that entering another room does not leave this one.
    room: Option<String>,
    /// Whether the session leaves the room with the last handle.
    is_tied: AtomicBool,
    /// The origin of the replica's clock.
    epoch: Instant,
    state: watch::Sender<MirrorState>,
}

#[derive(Debug)]
pub(super) struct MirrorState {
    pub(super) replica: Replica,
    /// The last reported error. Cleared once the client joins.
    pub(super) error: Option<SyncError>,
    /// The [entry](Place::entry) that the replica follows, or `None` while joining. Patches are still applied
    /// in the meantime, because the room may end before the call runs.
    entry: Option<u64>,
    entered_at: Instant,
    /// The [absences](Place::absences) at the last entry.
    absences: u64,
    /// Key of the room, from the last snapshot.
    key: Option<String>,
    /// The last snapshot of an unknown room during the join call, with that room's key. It is this mirror's
    /// if the call finds that room finished.
    last_state: Option<(String, Vec<u8>)>,
    /// When `$sync` is due although the replica is live, and the wait for its snapshot.
    confirmation: Option<(Instant, Duration)>,
    opened: Option<Opened>,
    /// What a crash has undone, until the program takes it.
    undone: Option<Duration>,
    /// Whether that includes a successful request, until the program takes it.
    has_undone_calls: bool,
    /// Whether a new room has replaced a lost one, until the program takes it.
    has_started_over: bool,
    /// The last applied push, unless a later one is known to be missing.
    last_push: Option<LastPush>,
    /// The time of the last push, or 0 if it came from a previous room with this key.
    pushed_at: u64,
    /// The time of the last `$room.called` since the room opened, or 0.
    called_at: u64,
    clock: RoomClock,
}

/// Decides whether the value is final when the room closes.
#[derive(Debug, Clone, Copy)]
struct LastPush {
    stream: [u8; 4],
    is_snapshot: bool,
    /// The [gaps](Place::gaps) before it.
    gaps: u64,
}

/// Body of the pushes `$room.opened` and `$room.called`.
#[derive(Debug, Clone, Deserialize)]
struct Opened {
    service: String,
    room: String,
    id: String,
    time: u64,
    kept: Option<BTreeMap<String, u64>>,
    stay: Option<u64>,
    ticket: Option<String>,
}

impl Opened {
    /// Returns the room's time up to which it has kept what happened after `before`.
    fn kept_until(&self, before: &Self) -> u64 {
        let Some(kept) = &self.kept else { return self.time };
        // An ID that the room doesn't know was never saved.
        kept.get(&before.id).copied().unwrap_or_else(|| self.time.min(before.time))
    }
}

impl Mirrors {
    /// Sets the source of the wall clock for later mirrors.
    pub(crate) fn set_time_of_day(&self, time_of_day: TimeOfDay) {
        *self.time_of_day.lock() = time_of_day;
    }

    /// Adds the mirror of a place. It is removed when it is dropped.
    pub(super) fn add(&self, place: Arc<Place>, room: Option<&str>) -> Arc<Mirror> {
        if room.is_none() {
            let mut recent = self.recent.lock();
            recent.insert(0, Arc::clone(&place));
            recent.truncate(RECENT_ROOMS_MAX);
        }

        let time_of_day = self.time_of_day.lock().clone();
        let state = MirrorState {
            replica: Replica::new(&place.service(), room),
            error: None,
            entry: None,
            entered_at: Instant::now(),
            absences: 0,
            key: None,
            last_state: None,
            confirmation: None,
            opened: None,
            undone: None,
            has_undone_calls: false,
            has_started_over: false,
            last_push: None,
            pushed_at: 0,
            called_at: 0,
            clock: RoomClock::new(time_of_day),
        };
        let mirror = Arc::new(Mirror {
            place,
            rescheduled: Notify::new(),
            room: room.map(str::to_owned),
            is_tied: AtomicBool::new(false),
            epoch: Instant::now(),
            state: watch::Sender::new(state),
        });

        let mut mirrors = self.all.lock();
        let mirrors = mirrors.get_or_insert_default();
        mirrors.retain(|mirror| mirror.strong_count() > 0);
        mirrors.push(Arc::downgrade(&mirror));
        mirror
    }

    /// Whether pushes of this route are for the mirrors, and not for subscriptions. A room still sends some
    /// after its handle was dropped.
    pub(crate) fn takes(&self, route: &str) -> bool {
        route == PATCH_ROUTE && self.all.lock().is_some()
    }

    /// Applies a `$patch` to the mirrors of its room.
    pub(crate) fn handle_push(&self, push: &[u8]) {
        // A snapshot can follow the response to a join call before the follower has run.
        for mirror in self.open_mirrors() {
            self.follow_entry(&mirror);
        }
        for mirror in self.open_mirrors().iter().filter(|mirror| !self.is_late(mirror, push)) {
            mirror.handle_push(push);
        }
    }

    /// Whether a push is a snapshot of a room that a previous call entered, rather than the mirror's.
    fn is_late(&self, mirror: &Mirror, push: &[u8]) -> bool {
        let Ok((Head { kind: PushKind::Snapshot { service, key }, .. }, _)) = Head::decode(push) else {
            return false;
        };
        let state = mirror.state.borrow();
        let is_named = |key: &str| mirror.place.names_room(service, key);
        // The server may derive a key that the call doesn't name, so the retry of `$sync` settles any doubt.
        let expects_named =
            state.key.as_deref().is_some_and(is_named) || state.entered_at.elapsed() < CONFIRM_WAIT_MIN;
        let is_unknown = mirror.room.is_none() && state.key.as_deref() != Some(key) && !is_named(key);
        expects_named && is_unknown && self.recent.lock().iter().any(|place| place.names_room(service, key))
    }

    /// Handles the `$room.called` push.
    pub(crate) fn handle_receipt(&self, payload: &[u8]) {
        let Ok(receipt) = serde_json::from_slice::<Opened>(payload) else { return };
        for mirror in self.open_mirrors() {
            mirror.update(|state| {
                if state.opened.as_ref().is_some_and(|opened| opened.id == receipt.id) {
                    state.called_at = receipt.time;
                }
            });
        }
    }

    /// Handles the `$room.opened` push.
    pub(crate) fn handle_opened(&self, payload: &[u8]) {
        let Ok(opened) = serde_json::from_slice::<Opened>(payload) else { return };
        for mirror in self.open_mirrors() {
            let is_own = opened.stay.is_none_or(|id| id == mirror.place.id);
            if is_own && mirror.may_concern(&opened.service, &opened.room) {
                mirror.update(|state| state.handle_opened(&opened));
                mirror.rescheduled.notify_one();
            }
        }
    }

    /// The join call of a place has found its room finished. `key` is that room's, if the error names it.
    pub(crate) fn handle_finished(&self, place: &Arc<Place>, key: Option<&str>) {
        for mirror in self.open_mirrors().iter().filter(|mirror| Arc::ptr_eq(&mirror.place, place)) {
            // A finished room sends its final state as a snapshot.
            mirror.update(|state| {
                if state.last_push.is_some_and(|last| !last.is_snapshot) {
                    state.last_push = None;
                }
            });
            mirror.state.send_if_modified(|state| match state.last_state.take() {
                Some((room, push)) if key.is_none_or(|key| key == room.as_str()) => {
                    state.replica.start();
                    mirror.apply(state, &push)
                }
                _ => false,
            });
        }
    }

    /// Restarts a mirror whose entry changed, and ends older mirrors of rooms that the session left by
    /// joining this one.
    pub(super) fn follow_entry(&self, entered: &Arc<Mirror>) {
        let mut has_entered = false;
        entered.update(|state| {
            let entry = entered.place.entry();
            if state.entry != entry {
                state.restart(entry, entered.place.absences());
                has_entered = entry.is_some();
            }
        });
        if !has_entered {
            return;
        }

        let mirrors = self.open_mirrors();
        let index = mirrors.iter().position(|mirror| Arc::ptr_eq(mirror, entered));
        for earlier in mirrors.iter().take(index.unwrap_or(0)) {
            if earlier.room.is_none() && earlier.place.is_other_room_than(&entered.place) {
                earlier.place.finish(StayEnd::Switched);
                entered.is_tied.fetch_or(earlier.is_tied(), Ordering::Relaxed);
            }
        }
    }

    /// Transfers an ended mirror's tie to the other handles for its seat. Returns `false` if there are none.
    pub(super) fn pass_tie(&self, ended: &Mirror) -> bool {
        let mut others = self.open_mirrors();
        others.retain(|other| other.seat() == ended.seat());
        others.iter().for_each(|other| other.tie());
        !others.is_empty()
    }

    fn open_mirrors(&self) -> Vec<Arc<Mirror>> {
        let mirrors = self.all.lock();
        let mirrors = mirrors.iter().flatten().filter_map(Weak::upgrade);
        mirrors.filter(|mirror| mirror.place.end().is_none()).collect()
    }
}

impl Mirror {
    pub(super) fn subscribe(&self) -> watch::Receiver<MirrorState> {
        self.state.subscribe()
    }

    /// The session's place in the service, or with `many` in the room.
    pub(super) fn seat(&self) -> ReleaseBody {
        ReleaseBody::new(&self.place.service(), self.room.as_deref())
    }

    pub(super) fn tie(&self) {
        self.is_tied.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_tied(&self) -> bool {
        self.is_tied.load(Ordering::Relaxed)
    }

    /// The estimate of the room's clock.
    pub(super) fn room_time(&self) -> Option<Duration> {
        let mut time = None;
        self.update(|state| {
            if state.clock.advance() {
                state.confirm();
                self.rescheduled.notify_one();
            }
            time = state.clock.time();
        });
        time
    }

    pub(super) fn take_undone(&self) -> Option<Duration> {
        let mut undone = None;
        self.update(|state| undone = state.undone.take());
        undone
    }

    pub(super) fn take_undone_calls(&self) -> bool {
        let mut has_any = false;
        self.update(|state| has_any = std::mem::take(&mut state.has_undone_calls));
        has_any
    }

    pub(super) fn take_started_over(&self) -> bool {
        let mut has_started_over = false;
        self.update(|state| has_started_over = std::mem::take(&mut state.has_started_over));
        has_started_over
    }

    /// Whether nothing suggests that the room has sent a push after the last applied one.
    pub(super) fn has_last_push(&self) -> bool {
        let gaps = self.place.gaps();
        self.state.borrow().last_push.is_some_and(|last| last.gaps == gaps)
    }

    pub(super) fn has_value(&self) -> bool {
        self.state.borrow().replica.state().is_some()
    }

    /// Whether the client has been in the room since its last entry, and the replica has missed nothing.
    pub(super) fn is_live(&self) -> bool {
        let absences = self.place.absences();
        let is_open = self.place.end().is_none();
        let state = self.state.borrow();
        is_open && state.absences == absences && state.replica.is_live()
    }

    /// Asks for a snapshot after an entry, or stops asking while the client enters.
    pub(super) fn restart(&self, entry: Option<u64>) {
        self.update(|state| state.restart(entry, self.place.absences()));
    }

    /// The call that is due, if there is one.
    pub(super) fn poll_call(&self) -> Option<Call> {
        let mut call = None;
        self.update(|state| {
            if let Some((due, wait)) = state.confirmation()
                && due <= Instant::now()
            {
                state.confirmation = Some((Instant::now() + wait, CONFIRM_WAIT_MAX.min(wait * 2)));
                let route = format!("{}.{SYNC_METHOD}", self.place.service());
                call = Some(Call::Sync { route, body: SyncBody { room: self.room.clone() } });
            } else if state.may_call() {
                call = state.replica.poll_call(millis_since(self.epoch));
            }
        });
        call
    }

    /// Time of the next call.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline_of(&self.state.borrow())
    }

    fn deadline_of(&self, state: &MirrorState) -> Option<Instant> {
        let of_replica = if state.may_call() { state.replica.deadline() } else { None };
        let of_replica = of_replica.map(|at| self.epoch + Duration::from_millis(at.0));
        of_replica.into_iter().chain(state.confirmation().map(|(due, _)| due)).min()
    }

    /// Stores a call's error for the application. A rejection ends synchronization.
    pub(super) fn handle_error(&self, route: &str, error: RequestError, is_rejected: bool) {
        let error = SyncError::Request { route: route.to_owned(), source: Arc::new(error) };
        self.update(|state| state.error = Some(error));
        if is_rejected {
            self.place.finish(StayEnd::Refused);
        }
    }

    /// Whether a room can be this mirror's.
    fn may_concern(&self, service: &str, key: &str) -> bool {
        self.place.service() == service && self.room.as_deref().is_none_or(|room| room == key)
    }

    fn handle_push(&self, push: &[u8]) {
        self.state.send_if_modified(|state| {
            if state.entry.is_none()
                && let Ok((Head { kind: PushKind::Snapshot { service, key }, .. }, _)) = Head::decode(push)
                && state.key.as_deref() != Some(key)
            {
                if !self.may_concern(service, key) {
                    return false;
                }
                if state.key.is_some() || !self.place.was_entered() || !self.place.names_room(service, key) {
                    // Until the call returns, this may belong to another room.
                    state.last_state = Some((key.to_owned(), push.to_vec()));
                    return false;
                }
                // An entry's first snapshot can arrive after a gap has started the next call.
                state.replica.start();
            }

            let deadline = self.deadline_of(state);
            let is_changed = self.apply(state, push);
            if self.deadline_of(state) != deadline {
                self.rescheduled.notify_one();
            }
            is_changed
        });
    }

    /// Gives a push to the replica, and returns whether the value has changed.
    fn apply(&self, state: &mut MirrorState, push: &[u8]) -> bool {
        let outcome = state.replica.handle_push(millis_since(self.epoch), push);
        match (&outcome, Head::decode(push)) {
            (Err(error), _) => {
                tracing::warn!(%error, "failed to apply a patch, will ask for a snapshot");
                state.last_push = None;
            }
            (Ok(Outcome::Changed | Outcome::Unchanged), Ok((head, _))) => {
                let is_snapshot = matches!(head.kind, PushKind::Snapshot { .. });
                state.last_push =
                    Some(LastPush { stream: head.stream, is_snapshot, gaps: self.place.gaps() });
                state.pushed_at = head.time;

                if state.clock.handle_push(&head) {
                    state.confirm();
                }
                if let PushKind::Snapshot { key, .. } = head.kind {
                    self.place.set_key(key);
                    state.key = Some(key.to_owned());
                    state.confirmation = None;
                }
            }
            // The value lacks this push, if it is the room's.
            (Ok(_), Ok((head, _))) if head.time > state.pushed_at => {
                if state.last_push.is_some_and(|last| last.stream == head.stream) {
                    state.last_push = None;
                }
            }
            (Ok(_), _) => {}
        }
        matches!(outcome, Ok(Outcome::Changed))
    }

    /// Updates the state without notifying the handle.
    fn update(&self, change: impl FnOnce(&mut MirrorState)) {
        self.state.send_if_modified(|state| {
            change(state);
            false
        });
    }
}

impl MirrorState {
    fn restart(&mut self, entry: Option<u64>, absences: u64) {
        self.entry = entry;
        if entry.is_none() {
            return;
        }
        if self.replica.is_live() && self.absences == absences {
            self.confirm();
        } else {
            self.replica.start();
        }
        self.entered_at = Instant::now();
        self.absences = absences;
        self.error = None;
        self.last_state = None;
    }

    /// Requests a snapshot while keeping the value live. Used after a gap between nodes and after apparent
    /// sleep, which could also be the user changing the clock.
    fn confirm(&mut self) {
        self.confirmation = Some((Instant::now(), CONFIRM_WAIT_MIN));
    }

    /// A replica that isn't live requests a snapshot anyway, as does the next join.
    fn confirmation(&self) -> Option<(Instant, Duration)> {
        if self.entry.is_some() && self.replica.is_live() { self.confirmation } else { None }
    }

    /// While the client enters, the replica acknowledges pushes but asks for no snapshot.
    const fn may_call(&self) -> bool {
        self.entry.is_some() || self.replica.is_live()
    }

    fn handle_opened(&mut self, opened: &Opened) {
        // A snapshot follows, unless the room has finished without this member.
        self.last_push = None;
        self.last_state = None;
        let Some(before) = self.opened.replace(opened.clone()) else { return };

        let is_reopened = before.room == opened.room && before.id != opened.id;
        if before.ticket.is_some() && before.ticket != opened.ticket {
            // The two rooms' clocks are unrelated.
            self.has_started_over = true;
            self.pushed_at = 0;
        } else if is_reopened && self.key.as_ref() == Some(&opened.room) {
            self.count_undone(opened.kept_until(&before));
        } else {
            return;
        }

        self.called_at = 0;
        if self.replica.is_live() {
            self.replica.start();
        }
    }

    /// The room was loaded from a save, which has kept its changes up to this time.
    fn count_undone(&mut self, kept_until: u64) {
        self.has_undone_calls |= self.called_at > kept_until;
        let seen_at = self.pushed_at.max(self.called_at);
        let undone = Duration::from_millis(seen_at.saturating_sub(kept_until));
        // After two crashes without a snapshot between them, the earlier save counts.
        self.undone = self.undone.max(Some(undone));
    }
}
