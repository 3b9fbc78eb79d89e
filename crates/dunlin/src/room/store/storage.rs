//! Wraps the application's room store with timeouts, a limit on concurrent saves, and failure logging.

use std::convert::Infallible;
use std::future::pending;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use dunlin_cluster_proto::rooms::{RoomId, RoomKey, RoomToken};
use dunlin_files::chain;
use dunlin_net::LogLimit;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::holds::RoomHolder;
use super::lookups::{IsStored, Lookups};
use super::{AnyStore, RoomStore, RoomStoreError, SaveId, TimedSave};
use crate::context::{ms, runtime_unix_ms};
use crate::room::large::{is_large, without_stalling};
use crate::room::limits::{
    DEADLINE_NEAR, EXPIRE_EVERY, LARGE_SAMPLE_TIME, LAST_SAVE_ATTEMPTS_MAX, LAST_SAVE_PATIENCE,
    LAST_SAVE_TIME, LOAD_PATIENCE, LOAD_TIME, RETRY_PAUSE_MIN, SAMPLES_MAX, SAVE_TIME, SAVE_WAIT_MAX,
    SAVES_MAX, WAKE_BATCH_MAX, WAKE_EVERY, WAKE_RETRY, size_allowance,
};
use crate::room::state::samples::Sample;
use crate::room::state::saves::{SaveGroups, Saved};
use crate::service::{BoxFuture, contain};

pub(crate) struct Storage {
    pub(super) store: Box<dyn AnyStore>,
    pub(crate) holder: Mutex<RoomHolder>,
    /// Starts the task that renews `holder`, which all services share.
    pub(in crate::room) start_renewing: Once,
    pub(crate) is_shared: bool,
    pub(in crate::room) can_wake: bool,
    pub(in crate::room) keeps_strikes: bool,
    pub(crate) keeps_revocations: bool,
    /// Limits concurrent saves, removals and releases.
    pub(super) permits: Semaphore,
    pub(in crate::room) groups: Mutex<SaveGroups>,
    lookups: Lookups,
    /// When a call to the store last completed without failing.
    worked: Mutex<Option<Instant>>,
    /// Whether a load or save has begun since the last call to `take_activity`.
    has_activity: AtomicBool,
    /// The room that was last loaded or saved, whose key the store is known to accept.
    accepted: Mutex<Option<RoomKey>>,
    /// Whether the last health check failed.
    is_failing: AtomicBool,
    /// Whether the last call failed. Only a cluster runs health checks.
    has_just_failed: AtomicBool,
    failures: LogLimit,
    /// Whether the latest save had to wait too long for its permit.
    has_waited_long: AtomicBool,
    backlogs: LogLimit,
    /// The last save number issued, across all rooms.
    last: AtomicU64,
    /// The last result of [`RoomStore::origin`].
    origin: Mutex<Option<String>>,
    /// Counts changes of `origin`. A new epoch means that the store may have lost previous saves.
    epoch: AtomicU64,
}

/// One write to the store: a save or a removal.
pub(in crate::room) struct Change {
    room: RoomId,
    number: u64,
    /// `None` removes a closed room.
    value: Option<Bytes>,
    wake_at: Option<SystemTime>,
}

impl Change {
    fn value_len(&self) -> usize {
        self.value.as_ref().map_or(0, Bytes::len)
    }
}

impl Storage {
    pub(crate) fn new(store: impl RoomStore) -> Self {
        Self {
            is_shared: store.is_shared(),
            can_wake: store.can_wake(),
            keeps_strikes: store.keeps_strikes(),
            keeps_revocations: store.keeps_revocations(),
            store: Box::new(store),
            holder: Mutex::new(RoomHolder::of_process()),
            start_renewing: Once::new(),
            permits: Semaphore::new(SAVES_MAX),
            groups: Mutex::default(),
            lookups: Lookups::default(),
            worked: Mutex::default(),
            has_activity: false.into(),
            accepted: Mutex::default(),
            is_failing: false.into(),
            has_just_failed: false.into(),
            failures: LogLimit::default(),
            has_waited_long: false.into(),
            backlogs: LogLimit::default(),
            last: AtomicU64::new(0),
            origin: Mutex::default(),
            epoch: AtomicU64::new(0),
        }
    }

    /// Loads a room, unless another server has it open. `on_large` runs as soon as the room proves to be large,
    /// perhaps twice.
    pub(in crate::room) async fn load(
        &self,
        room: &RoomId,
        on_large: impl Fn(),
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.has_activity.store(true, Ordering::Relaxed);
        self.hold(room).await?;
        let loading = self.store.load(&room.key.service, &room.key.key, room.token);
        let loading = async {
            tokio::select! {
                biased;
                loaded = loading => loaded,
                time = self.await_load_timeout(room, &on_large) => Err(timed_out(time)),
            }
        };
        let value = self.limited(LOAD_TIME + size_allowance(usize::MAX), loading).await?;

        self.note_accepted(room);
        if value.as_ref().is_some_and(|value| is_large(value.len())) {
            on_large();
        }
        Ok(value)
    }

    /// Waits as long as the room's load may take, and returns that time. Only a slow load costs a query.
    async fn await_load_timeout(&self, room: &RoomId, on_large: impl Fn()) -> Duration {
        let began = Instant::now();
        sleep_until(began + LOAD_PATIENCE).await;

        let measuring = self.store.stored_len(&room.key.service, &room.key.key);
        let len = within(LOAD_TIME - LOAD_PATIENCE, measuring).await.ok().flatten().unwrap_or(0);
        if is_large(len) {
            on_large();
        }

        let time = LOAD_TIME + size_allowance(len);
        sleep_until(began + time).await;
        time
    }

    fn note_accepted(&self, room: &RoomId) {
        *self.accepted.lock() = Some(room.key.clone());
    }

    pub(in crate::room) async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.limited(LOAD_TIME, self.store.contains(service, key)).await
    }

    /// Same as `contains`, but concurrent calls share a query. Boxed to keep the future of every call small.
    pub(in crate::room) fn look_up(&self, room: RoomKey) -> BoxFuture<'_, IsStored> {
        Box::pin(async move { self.lookups.share(&room, self.contains(&room.service, &room.key)).await })
    }

    pub(in crate::room) async fn keys(&self, service: &str) -> Result<Vec<String>, RoomStoreError> {
        self.limited(SAVE_TIME, self.store.room_keys(service)).await
    }

    pub(in crate::room) async fn keys_after(
        &self,
        service: &str,
        after: &str,
        count_max: usize,
    ) -> Result<Vec<String>, RoomStoreError> {
        self.limited(SAVE_TIME, self.store.room_keys_after(service, after, count_max)).await
    }

    /// Copies some of a service's stored rooms. A failure is only logged: the health check reports outages.
    pub(crate) async fn sample(&self, service: &str) -> Vec<Sample> {
        match within(LARGE_SAMPLE_TIME, self.store.sample_rooms(service, SAMPLES_MAX)).await {
            Ok(rooms) => rooms.iter().map(|(key, state)| Sample::new(key, state)).collect(),
            Err(error) => {
                tracing::warn!(service, error = chain(&error), "cannot sample the stored rooms");
                Vec::new()
            }
        }
    }

    /// Runs the store's health check. The timeout is `time` or the load timeout, whichever is shorter.
    pub(in crate::room) async fn check(&self, service: &str, time: Duration) -> Result<(), RoomStoreError> {
        let accepted = self.accepted.lock().clone();
        let (service, key) =
            accepted.as_ref().map_or((service, None), |room| (&*room.service, Some(&*room.key)));
        // Bypass `limited`: a store that responds to this may still be unable to save.
        let result = within(time.min(LOAD_TIME), self.store.check_health(service, key)).await;
        self.is_failing.store(result.is_err(), Ordering::Relaxed);
        result
    }

    pub(in crate::room) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    /// Whether the last health check or the last call has failed.
    pub(in crate::room) fn may_be_down(&self) -> bool {
        self.is_failing() || self.has_just_failed.load(Ordering::Relaxed)
    }

    /// Returns the room's stored token, if the store reports one.
    pub(in crate::room) async fn token(&self, room: &RoomId) -> Result<Option<RoomToken>, RoomStoreError> {
        self.limited(LOAD_TIME, self.store.stored_token(&room.key.service, &room.key.key)).await
    }

    /// Claims the rooms that fall due before the next poll, so that they are open in time.
    pub(in crate::room) async fn claim_due(
        &self,
        services: &[&str],
    ) -> Result<Vec<(String, String)>, RoomStoreError> {
        let due = UNIX_EPOCH + Duration::from_millis(runtime_unix_ms()) + WAKE_EVERY;
        within(LOAD_TIME, self.store.claim_due_rooms(services, due, due + WAKE_RETRY, WAKE_BATCH_MAX)).await
    }

    /// Returns whether a load or save has begun since the last call.
    pub(in crate::room) fn take_activity(&self) -> bool {
        self.has_activity.swap(false, Ordering::Relaxed)
    }

    /// Returns the Unix milliseconds until which claims may pause. The pause ends well before the next wake
    /// time, because a suspended database takes a while to resume.
    pub(in crate::room) async fn pause_until_ms(&self, services: &[&str]) -> Option<u64> {
        let now_ms = runtime_unix_ms();
        let holder = self.holder();
        let due = UNIX_EPOCH + Duration::from_millis(now_ms) + DEADLINE_NEAR;
        match within(WAKE_EVERY, self.store.claim_pause(services, due, &holder)).await {
            Ok(pause) if pause.is_zero() => None,
            Ok(pause) => Some(now_ms.saturating_add(ms(pause))),
            Err(error) => {
                tracing::debug!(error = chain(&error), "failed to ask the room store for a polling pause");
                None
            }
        }
    }

    /// Deletes a service's rooms whose last save is older than `time`.
    pub(in crate::room) async fn expire(self: Arc<Self>, service: Arc<str>, time: Duration) {
        let Some(before) = SystemTime::now().checked_sub(time) else { return };
        if let Err(error) = self.limited(EXPIRE_EVERY, self.store.expire(&service, before)).await {
            tracing::warn!(
                service = &*service,
                error = chain(&error),
                "cannot drop expired rooms from their store"
            );
        }
    }

    pub(in crate::room) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Relaxed)
    }

    /// Polls the store's origin, and returns whether a new epoch has begun. The first response also begins
    /// one, because saves made before it may have gone to a different origin.
    pub(in crate::room) async fn check_origin(&self) -> bool {
        // Bypass `limited`: a store that responds to this may still be unable to save.
        let origin = timeout(LOAD_TIME, contain("room store", self.store.origin())).await;
        let Ok(Some(Ok(Some(origin)))) = origin else { return false };
        let previous = self.origin.lock().replace(origin.clone());
        if previous.as_ref() == Some(&origin) {
            return false;
        }
        if previous.is_some() {
            tracing::warn!("the room store was restarted, replaced or restored; saving open rooms again");
        }
        self.epoch.fetch_add(1, Ordering::Relaxed);
        true
    }

    /// Numbers a change so that it supersedes all previous ones, in whatever order they reach the store.
    pub(in crate::room) fn next_change(
        &self,
        room: RoomId,
        value: Option<Bytes>,
        wake_ms: Option<u64>,
    ) -> Change {
        let wake_ms = if self.can_wake { wake_ms } else { None };
        let wake_at = wake_ms.and_then(|ms| UNIX_EPOCH.checked_add(Duration::from_millis(ms)));
        Change { room, number: self.last.fetch_add(1, Ordering::Relaxed) + 1, value, wake_at }
    }

    /// Returns a removal that supersedes every save of this room, even one that another node has numbered.
    pub(in crate::room) const fn final_removal(room: RoomId) -> Change {
        Change { room, number: i64::MAX.unsigned_abs(), value: None, wake_at: None }
    }

    /// Whether rooms ask for saves faster than the store takes them.
    pub(in crate::room) fn is_behind(&self) -> bool {
        self.has_waited_long.load(Ordering::Relaxed) && self.permits.available_permits() == 0
    }

    pub(in crate::room) fn log_backlog(&self) {
        if let Some(left_out) = self.backlogs.admit() {
            tracing::warn!(
                left_out,
                "saves are falling behind; rejecting new rooms until the store catches up"
            );
        }
    }

    /// Waits for a permit, then writes the change.
    pub(in crate::room) async fn change(&self, change: &Change) -> Saved {
        tokio::select! {
            biased;
            saved = self.write(change) => saved,
            never = count_as_overdue(change.value.as_ref().map_or(0, Bytes::len)) => match never {},
        }
    }

    async fn write(&self, change: &Change) -> Saved {
        let began = Instant::now();
        // The semaphore is never closed.
        let _permit = self.permits.acquire().await;
        self.has_waited_long.store(began.elapsed() > SAVE_WAIT_MAX, Ordering::Relaxed);

        self.has_activity.store(true, Ordering::Relaxed);
        let service = &*change.room.key.service;
        let key = &*change.room.key.key;
        let id = SaveId { token: change.room.token, number: change.number };
        let mut saving = match (change.value.clone(), change.wake_at) {
            (Some(value), Some(wake_at)) => {
                self.store.save_with_wake_time(service, key, TimedSave { id, value, wake_at })
            }
            (value, _) => self.store.save_in_order(service, key, id, value),
        };
        // A database's driver copies the value while it is polled.
        let len = change.value_len();
        let saving = poll_fn(|context| without_stalling(len, || saving.as_mut().poll(context)));
        let result = self.limited(SAVE_TIME + size_allowance(len), saving).await;
        metrics::histogram!("dunlin_store_seconds", "kind" => "room_store").record(began.elapsed());
        let saved = match &result {
            Ok(()) => Saved::Ok,
            Err(RoomStoreError::Superseded) => Saved::Rejected,
            Err(RoomStoreError::Failed(_)) => Saved::Failed,
        };
        if result.is_ok() {
            self.note_accepted(&change.room);
        }
        if change.value.is_some() {
            count_save(service, saved);
        }
        if let Err(error) = result
            && let Some(left_out) = self.failures.admit()
        {
            let error = chain(&error);
            tracing::warn!(service, key, error, left_out, "cannot update a room in the store");
        }
        saved
    }

    /// Writes a room's last change, and retries for as long as the store works (see `while_working`).
    ///
    /// A slow attempt keeps running alongside the next one, because a dead connection looks like a slow
    /// store. All attempts have the same ID and value, so their order doesn't matter.
    pub(in crate::room) async fn change_last(&self, change: &Change) -> Saved {
        let allowance = size_allowance(change.value_len());
        let changing = async {
            let mut attempts = FuturesUnordered::new();
            loop {
                attempts.push(self.change(change));
                let mut next = Instant::now() + LAST_SAVE_PATIENCE + allowance;

                loop {
                    let may_add = attempts.len() < LAST_SAVE_ATTEMPTS_MAX;
                    tokio::select! {
                        biased;
                        Some(saved) = attempts.next() => match saved {
                            Saved::Failed => next = Instant::now() + RETRY_PAUSE_MIN,
                            saved => return saved,
                        },
                        () = sleep_until(next), if may_add => break,
                    }
                }
            }
        };

        self.while_working(LAST_SAVE_TIME + allowance, changing).await.unwrap_or(Saved::Failed)
    }

    /// Waits for `work`, but returns `None` once no store call from any room has succeeded for `time`. A
    /// long queue of saves can therefore finish, while a broken store times out.
    async fn while_working<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        let began = Instant::now();
        let failing = async {
            loop {
                let worked = *self.worked.lock();
                let until = worked.map_or(began, |worked| worked.max(began)) + time;
                if until <= Instant::now() {
                    return;
                }
                sleep_until(until).await;
            }
        };
        tokio::select! {
            biased;
            output = work => Some(output),
            () = failing => None,
        }
    }

    /// Awaits a store call with a timeout and, unless it fails, records that the store works.
    async fn limited<T>(
        &self,
        time: Duration,
        call: impl Future<Output = Result<T, RoomStoreError>>,
    ) -> Result<T, RoomStoreError> {
        let result = within(time, call).await;
        let has_failed = matches!(result, Err(RoomStoreError::Failed(_)));
        self.has_just_failed.store(has_failed, Ordering::Relaxed);
        if !has_failed {
            *self.worked.lock() = Some(Instant::now());
        }
        result
    }
}

/// Counts a save of `len` bytes as overdue once it has taken too long, until this is dropped. The other
/// metrics only show a save once it has ended.
async fn count_as_overdue(len: usize) -> Infallible {
    struct Overdue(metrics::Gauge);

    impl Drop for Overdue {
        fn drop(&mut self) {
            self.0.decrement(1.0);
        }
    }

    sleep(SAVE_WAIT_MAX + size_allowance(len)).await;
    let overdue = Overdue(metrics::gauge!("dunlin_room_saves_overdue"));
    overdue.0.increment(1.0);
    pending().await
}

pub(in crate::room) fn count_save(service: &str, result: Saved) {
    let result = match result {
        Saved::Ok => "ok",
        Saved::Failed => "error",
        Saved::Rejected => "refused",
    };
    let labels = [("service", service.to_owned()), ("result", result.to_owned())];
    metrics::counter!("dunlin_room_saves_total", &labels).increment(1);
}

/// Awaits a store call, and turns a panic or a timeout into a failure.
pub(super) async fn within<T>(
    time: Duration,
    call: impl Future<Output = Result<T, RoomStoreError>>,
) -> Result<T, RoomStoreError> {
    match timeout(time, contain("room store", call)).await {
        Ok(Some(result)) => result,
        Ok(None) => Err(RoomStoreError::failed("the store has panicked")),
        Err(_) => Err(timed_out(time)),
    }
}

fn timed_out(time: Duration) -> RoomStoreError {
    RoomStoreError::failed(format!("no response within {time:?}"))
}
