//! The client's copies of rooms. The task of the connection applies each `$patch` here in the server's order, and never waits for the program.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use dunlin_wire::member::ReleaseBody;
use dunlin_wire::sync::{Call, Head, Outcome, PATCH_ROUTE, PushKind, Replica};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::SyncError;
use crate::error::RequestError;
use crate::session::millis_since;
use crate::stay::{Place, StayEnd};

/// How much each push may set the estimate of the room's clock back, so that it follows a slower clock.
const CLOCK_DRIFT: Duration = Duration::from_millis(1);

/// The mirrors of a client, oldest first. `None` until the first `sync`.
#[derive(Debug, Default)]
pub(crate) struct Mirrors(Mutex<Option<Vec<Weak<Mirror>>>>);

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
    /// Zero of the replica's clock.
    epoch: Instant,
    state: watch::Sender<MirrorState>,
}

#[derive(Debug)]
pub(super) struct MirrorState {
    pub(super) replica: Replica,
    /// The last reported error, until the client has entered.
    pub(super) error: Option<SyncError>,
    /// The [entry](Place::entry) for which the replica was started.
    entry: Option<u64>,
    /// When the last push arrived, and the estimate of the room's clock at that time.
    clock: Option<(Instant, Duration)>,
}

impl Mirrors {
    /// Adds the mirror of a place. It is removed when it is dropped.
    pub(super) fn add(&self, place: Arc<Place>, room: Option<&str>) -> Arc<Mirror> {
        let replica = Replica::new(&place.service(), room);
        let mirror = Arc::new(Mirror {
            place,
            rescheduled: Notify::new(),
            room: room.map(str::to_owned),
            is_tied: AtomicBool::new(false),
            epoch: Instant::now(),
            state: watch::Sender::new(MirrorState { replica, error: None, entry: None, clock: None }),
        });
        let mut mirrors = self.lock();
        let mirrors = mirrors.get_or_insert_default();
        mirrors.retain(|mirror| mirror.strong_count() > 0);
        mirrors.push(Arc::downgrade(&mirror));
        mirror
    }

    /// Whether pushes of this route are for the mirrors, and not for subscriptions. A room still sends some after its handle was dropped.
    pub(crate) fn takes(&self, route: &str) -> bool {
        route == PATCH_ROUTE && self.lock().is_some()
    }

    /// Applies a `$patch` to the mirrors of its room.
    pub(crate) fn handle_push(&self, push: &[u8]) {
        // A snapshot can follow the answer to an entering call before the follower has run.
        for mirror in self.open_mirrors() {
            self.follow_entry(&mirror);
        }
        for mirror in self.open_mirrors() {
            mirror.handle_push(push);
        }
    }

    /// Restarts a mirror whose entry has changed, and ends the earlier mirrors of the rooms that the session
    /// has left by entering its room.
    pub(super) fn follow_entry(&self, entered: &Arc<Mirror>) {
        let mut has_entered = false;
        entered.update(|state| {
            let entry = entered.place.entry();
            if state.entry != entry {
                state.restart(entry);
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

    /// Ties the other handles for the place of a mirror that has ended. `false`: there are none.
    pub(super) fn pass_tie(&self, ended: &Mirror) -> bool {
        let mut others = self.open_mirrors();
        others.retain(|other| other.seat() == ended.seat());
        others.iter().for_each(|other| other.tie());
        !others.is_empty()
    }

    fn open_mirrors(&self) -> Vec<Arc<Mirror>> {
        let mirrors = self.lock();
        let mirrors = mirrors.iter().flatten().filter_map(Weak::upgrade);
        mirrors.filter(|mirror| mirror.place.end().is_none()).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<Weak<Mirror>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
        self.state.borrow().room_time()
    }

    pub(super) fn has_value(&self) -> bool {
        self.state.borrow().replica.state().is_some()
    }

    /// Whether the replica has missed nothing since the latest entry.
    pub(super) fn is_live(&self) -> bool {
        let entry = self.place.entry();
        let state = self.state.borrow();
        state.entry == entry && state.replica.is_live()
    }

    /// Asks for a snapshot after an entry, or stops the replica while the client may be outside of the room.
    pub(super) fn restart(&self, entry: Option<u64>) {
        self.update(|state| state.restart(entry));
    }

    /// The call that is due, if there is one.
    pub(super) fn poll_call(&self) -> Option<Call> {
        let mut call = None;
        self.update(|state| call = state.replica.poll_call(millis_since(self.epoch)));
        call
    }

    /// Time of the next call.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.state.borrow().replica.deadline().map(|at| self.epoch + Duration::from_millis(at.0))
    }

    /// Keeps the error of a call for the program. A final one ends the synchronization.
    pub(super) fn handle_error(&self, route: &str, error: RequestError, is_final: bool) {
        let error = SyncError::Request { route: route.to_owned(), source: Arc::new(error) };
        self.update(|state| state.error = Some(error));
        if is_final {
            self.place.finish(StayEnd::Refused);
        }
    }

    fn handle_push(&self, push: &[u8]) {
        self.state.send_if_modified(|state| {
            let deadline = state.replica.deadline();
            let outcome = state.replica.handle_push(millis_since(self.epoch), push);
            if state.replica.deadline() != deadline {
                self.rescheduled.notify_one();
            }
            match (outcome, Head::decode(push)) {
                (Err(error), _) => tracing::warn!(%error, "failed to apply a patch, will ask for a snapshot"),
                (Ok(Outcome::Changed | Outcome::Unchanged), Ok((head, _))) => {
                    state.set_clock(&head);
                    if let PushKind::Snapshot { key, .. } = head.kind {
                        self.place.set_key(key);
                    }
                }
                (Ok(_), _) => {}
            }
            matches!(outcome, Ok(Outcome::Changed))
        });
    }

    /// Changes the state without a notification of the handle.
    fn update(&self, change: impl FnOnce(&mut MirrorState)) {
        self.state.send_if_modified(|state| {
            change(state);
            false
        });
    }
}

impl MirrorState {
    fn restart(&mut self, entry: Option<u64>) {
        self.entry = entry;
        if entry.is_some() {
            self.error = None;
            self.replica.start();
        } else {
            self.replica.stop();
        }
    }

    fn room_time(&self) -> Option<Duration> {
        self.clock.map(|(at, time)| time.saturating_add(at.elapsed()))
    }

    /// The push with the least delay is the best estimate. A snapshot may be that of another clock.
    fn set_clock(&mut self, head: &Head<'_>) {
        let before = self.room_time().filter(|_| matches!(head.kind, PushKind::Patch { .. }));
        let time =
            Duration::from_millis(head.time).max(before.unwrap_or_default().saturating_sub(CLOCK_DRIFT));
        self.clock = Some((Instant::now(), time));
    }
}
