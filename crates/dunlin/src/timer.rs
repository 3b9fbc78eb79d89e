//! Timers that stop with their owner: when the session closes, or when the application shuts down.
//!
//! They use tokio's clock, so tests can pause time. A stopped timer never fires again, but a callback that is
//! already running finishes. An idle timer costs one sleeping task.

#[cfg(test)]
mod tests;

use std::any::type_name;
use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use hashbrown::HashMap;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use crate::service::{BoxFuture, Tasks, TasksEnded, contain};

pub(crate) const SESSION_TIMERS_MAX: usize = 64;
/// Only the application's own code creates these timers, so the limit merely contains a leak.
pub(crate) const APP_TIMERS_MAX: usize = 65_536;

/// Longer periods could overflow the clock.
const PERIOD_MAX: Duration = Duration::from_secs(86_400 * 365);

/// The reason why a timer couldn't be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TimerError {
    /// The session is closed, or the application is shutting down.
    #[error("the session is closed or the application is stopping")]
    Ended,
    /// The owner has reached its timer limit.
    #[error("the limit of {timers_max} timers is reached")]
    TooMany {
        /// The limit.
        timers_max: usize,
    },
    /// The application hasn't started, and the calling thread has no tokio runtime.
    #[error("no tokio runtime on this thread")]
    NoRuntime,
    /// The period is zero, which would starve all other work.
    #[error("a timer's period must not be zero")]
    ZeroPeriod,
}

impl From<TasksEnded> for TimerError {
    fn from(ended: TasksEnded) -> Self {
        match ended {
            TasksEnded::NotStarted => Self::NoRuntime,
            TasksEnded::Ended => Self::Ended,
        }
    }
}

/// Creates timers that stop with their owner. Use `session.timers()` for a session's timers, or take `Timers`
/// as a handler argument for the application's. Clones share the same owner.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use dunlin::{Session, Timer, TimerError};
///
/// /// Kicks a guest after ten minutes, unless you stop the returned timer.
/// fn start_trial(session: Session) -> Result<Timer, TimerError> {
///     let timers = session.timers();
///     timers.after(Duration::from_secs(600), move || async move {
///         session.kick("your trial has ended").ok();
///     })
/// }
/// ```
#[derive(Clone)]
pub struct Timers(Arc<Owner>);

struct Owner {
    timers_max: usize,
    /// Set for the application's timers. A session's timers run on the current runtime.
    tasks: Option<Tasks>,
    set: Mutex<Set>,
    observer: OnceLock<Weak<dyn TimerObserver>>,
}

impl Owner {
    fn report_change(&self) {
        if let Some(observer) = self.observer.get().and_then(Weak::upgrade) {
            observer.handle_change();
        }
    }
}

/// Learns when an owner's timers change.
pub(crate) trait TimerObserver: Send + Sync {
    /// Called after a timer was set or has ended, while the timers are unlocked.
    fn handle_change(self: Arc<Self>);
}

#[derive(Default)]
struct Set {
    is_over: bool,
    last_id: u64,
    timers: HashMap<u64, Arc<State>, foldhash::fast::RandomState>,
}

struct State {
    /// The callback's type name.
    work: &'static str,
    is_stopped: AtomicBool,
    stopped: Notify,
}

/// A handle to a timer. Dropping it does not stop the timer.
#[derive(Debug, Clone)]
pub struct Timer(Weak<State>);

impl Timer {
    /// Stops the timer so that it never fires again. A callback that is already running finishes.
    pub fn stop(&self) {
        if let Some(state) = self.0.upgrade() {
            state.stop();
        }
    }

    /// Whether the timer may still fire, or is firing now.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.0.upgrade().is_some_and(|state| !state.is_stopped())
    }
}

impl State {
    fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
        // Exactly one task waits for this. If it isn't waiting yet, `notify_one` stores a permit.
        self.stopped.notify_one();
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }
}

impl Timers {
    /// Timers run on `tasks` if given, and otherwise on the runtime that sets them.
    pub(crate) fn new(timers_max: usize, tasks: Option<Tasks>) -> Self {
        Self(Arc::new(Owner { timers_max, tasks, set: Mutex::default(), observer: OnceLock::new() }))
    }

    /// Only the first call has an effect.
    pub(crate) fn set_observer(&self, observer: Weak<impl TimerObserver + 'static>) {
        self.0.observer.set(observer).ok();
    }

    /// Runs `work` once after `delay`.
    ///
    /// # Errors
    ///
    /// Returns [`TimerError`] if the owner is gone or has too many timers, or if there is no tokio runtime.
    #[doc(alias = "set_timeout")]
    pub fn after<F, Fut>(&self, delay: Duration, work: F) -> Result<Timer, TimerError>
    where
        F: FnOnce() -> Fut + Send + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.add_single(type_name::<F>(), delay, Box::new(|| Box::pin(work())))
    }

    fn add_single(
        &self,
        name: &'static str,
        delay: Duration,
        work: Box<dyn FnOnce() -> BoxFuture<'static, ()> + Send>,
    ) -> Result<Timer, TimerError> {
        self.add(name, |state| async move {
            tokio::select! {
                biased;
                () = state.stopped.notified() => {}
                () = sleep(delay) => fire(async { work().await }).await,
            }
        })
    }

    /// Runs `work` every `period`, starting one period from now. If `work` takes longer than a period, the
    /// missed runs are skipped.
    ///
    /// # Errors
    ///
    /// Same as [`after`](Self::after), or [`TimerError::ZeroPeriod`] if `period` is zero.
    #[doc(alias = "set_interval")]
    pub fn every<F, Fut>(&self, period: Duration, mut work: F) -> Result<Timer, TimerError>
    where
        F: FnMut() -> Fut + Send + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.add_repeating(type_name::<F>(), period, Box::new(move || Box::pin(work())))
    }

    fn add_repeating(
        &self,
        name: &'static str,
        period: Duration,
        mut work: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>,
    ) -> Result<Timer, TimerError> {
        if period.is_zero() {
            return Err(TimerError::ZeroPeriod);
        }

        self.add(name, |state| async move {
            let period = period.min(PERIOD_MAX);
            let mut ticks = interval_at(Instant::now() + period, period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            while !state.is_stopped() {
                tokio::select! {
                    biased;
                    () = state.stopped.notified() => break,
                    _ = ticks.tick() => fire(async { work().await }).await,
                }
            }
        })
    }

    /// Returns the owner's current number of timers.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.set.lock().timers.len()
    }

    fn add<Fut>(&self, work: &'static str, run: impl FnOnce(Arc<State>) -> Fut) -> Result<Timer, TimerError>
    where
        Fut: Future<Output = ()> + Send + 'static,
    {
        let state = Arc::new(State { work, is_stopped: AtomicBool::new(false), stopped: Notify::new() });
        // This guard unregisters the timer whether its task finishes, is rejected, or dies with its runtime.
        let entry = Entry { owner: Arc::downgrade(&self.0), id: self.enter(state.clone())? };
        self.0.report_change();

        let timer = Timer(Arc::downgrade(&state));
        let work = run(state);
        let task = async move {
            let _entry = entry;
            work.await;
        };
        match &self.0.tasks {
            Some(tasks) => tasks.spawn(task)?,
            None => drop(Handle::try_current().map_err(|_| TimerError::NoRuntime)?.spawn(task)),
        }
        Ok(timer)
    }

    fn enter(&self, state: Arc<State>) -> Result<u64, TimerError> {
        let mut set = self.0.set.lock();
        if set.is_over {
            return Err(TimerError::Ended);
        }
        if set.timers.len() >= self.0.timers_max {
            return Err(TimerError::TooMany { timers_max: self.0.timers_max });
        }
        set.last_id += 1;
        let id = set.last_id;
        set.timers.insert(id, state);
        Ok(id)
    }

    /// Stops all timers and rejects new ones.
    pub(crate) fn end(&self) {
        let timers = {
            let mut set = self.0.set.lock();
            set.is_over = true;
            std::mem::take(&mut set.timers)
        };
        for timer in timers.into_values() {
            timer.stop();
        }
    }
}

impl fmt::Debug for Timers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Timers({})", self.count())
    }
}

/// Runs a timer's callback. Catches panics so that a repeating timer keeps going.
async fn fire(work: impl Future<Output = ()>) {
    contain("timer", work).await;
}

/// Unregisters a timer when its task is dropped.
struct Entry {
    owner: Weak<Owner>,
    id: u64,
}

impl Drop for Entry {
    fn drop(&mut self) {
        if let Some(owner) = self.owner.upgrade() {
            owner.set.lock().timers.remove(&self.id);
            owner.report_change();
        }
    }
}

/// A session's timers. Allocates nothing until first use.
#[derive(Debug, Default)]
pub(crate) struct TimerSet(OnceLock<Timers>);

impl TimerSet {
    pub(crate) fn timers(&self) -> &Timers {
        self.0.get_or_init(|| Timers::new(SESSION_TIMERS_MAX, None))
    }

    /// Returns the callback type of an arbitrary active timer other than `except`.
    pub(crate) fn any_work(&self, except: Option<&Timer>) -> Option<&'static str> {
        let is_excepted =
            |state: &Arc<State>| except.is_some_and(|timer| timer.0.as_ptr() == Arc::as_ptr(state));
        let set = self.0.get()?.0.set.lock();
        set.timers.values().find(|state| !state.is_stopped() && !is_excepted(state)).map(|state| state.work)
    }
}

impl Drop for TimerSet {
    fn drop(&mut self) {
        if let Some(timers) = self.0.get() {
            timers.end();
        }
    }
}
