//! Drives a `dunlin-cluster-proto` state machine (logins, rooms or keys): adds its lock, clock and timer.
//!
//! Invariants: messages to a node are sent in the order in which the state machine produced them; application
//! code never runs under the lock.

use std::sync::{Arc, Weak};

use dunlin_cluster_proto::Time;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

pub(crate) struct DirectoryShell<S> {
    began: Instant,
    locked: Mutex<Locked<S>>,
    /// Wakes [`run_timer`] when a new timeout is due before the one that it is sleeping for.
    timer: Arc<Notify>,
    /// In a cluster, [`run_timer`] ends when the node leaves.
    has_timer_ended: watch::Sender<bool>,
}

struct Locked<S> {
    state: S,
    /// When the timer will next wake up.
    timer_at: Option<Time>,
}

impl<S> DirectoryShell<S> {
    pub(crate) fn new(state: S) -> Self {
        Self {
            began: Instant::now(),
            locked: Mutex::new(Locked { state, timer_at: None }),
            timer: Arc::default(),
            has_timer_ended: watch::Sender::new(false),
        }
    }

    pub(crate) fn read<R>(&self, read: impl FnOnce(&S, Time) -> R) -> R {
        read(&self.locked.lock().state, self.began.elapsed())
    }

    pub(crate) fn instant_of(&self, time: Time) -> Instant {
        self.began + time
    }

    pub(crate) fn time_of(&self, instant: Instant) -> Time {
        instant.saturating_duration_since(self.began)
    }

    /// Waits for a lookup's result. Returns `None` once the timer has ended, because the lookup can't time
    /// out.
    pub(crate) async fn result_of<T>(&self, search: tokio::sync::oneshot::Receiver<T>) -> Option<T> {
        let mut has_ended = self.has_timer_ended.subscribe();
        tokio::select! {
            biased;
            result = search => result.ok(),
            _ = has_ended.wait_for(|has_ended| *has_ended) => None,
        }
    }
}

impl<S> Drop for DirectoryShell<S> {
    /// Wakes the timer so that it exits.
    fn drop(&mut self) {
        self.timer.notify_one();
    }
}

/// A state machine that a [`DirectoryShell`] drives.
pub(crate) trait Directory: Send + Sync + Sized + 'static {
    /// The state machine, and the callers that wait for it.
    type State: Send;
    /// A state machine output that must be applied outside the lock.
    type Effect;

    fn shell(&self) -> &DirectoryShell<Self::State>;

    fn next_timeout(state: &Self::State) -> Option<Time>;

    fn handle_timeout(state: &mut Self::State, now: Time);

    /// Sends the state machine's messages, and returns its other outputs. Runs under the lock.
    fn take_effects(&self, state: &mut Self::State, now: Time) -> Vec<Self::Effect>;

    /// Applies an effect. Runs without the lock, so it may change the directory again.
    fn apply(&self, effect: Self::Effect);

    /// Calls `change` with the state and the current time, then applies the resulting effects.
    fn with<R>(&self, change: impl FnOnce(&mut Self::State, Time) -> R) -> R {
        let shell = self.shell();
        let mut locked = shell.locked.lock();
        let now = shell.began.elapsed();
        let result = change(&mut locked.state, now);
        let effects = self.take_effects(&mut locked.state, now);
        let next = Self::next_timeout(&locked.state);
        if next.is_some_and(|next| locked.timer_at.is_none_or(|at| next < at)) {
            locked.timer_at = next;
            shell.timer.notify_one();
        }
        drop(locked);
        for effect in effects {
            self.apply(effect);
        }
        result
    }
}

/// Handles a directory's timeouts until the directory is dropped.
pub(crate) async fn run_timer<D: Directory>(directory: Weak<D>) {
    let _end = directory.upgrade().map(|directory| TimerEnd(directory.shell().has_timer_ended.clone()));
    while let Some((next, timer)) = directory.upgrade().map(|directory| handle_due(&*directory)) {
        match next {
            Some(at) => tokio::select! {
                () = sleep_until(at) => {}
                () = timer.notified() => {}
            },
            None => timer.notified().await,
        }
    }
}

/// Signals that the timer has ended, even if its task was canceled.
struct TimerEnd(watch::Sender<bool>);

impl Drop for TimerEnd {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}

/// Handles a due timeout. Returns the next one, and the signal that announces an earlier one.
fn handle_due<D: Directory>(directory: &D) -> (Option<Instant>, Arc<Notify>) {
    directory.with(|state, now| {
        if D::next_timeout(state).is_some_and(|at| at <= now) {
            D::handle_timeout(state, now);
        }
    });
    let shell = directory.shell();
    let mut locked = shell.locked.lock();
    locked.timer_at = D::next_timeout(&locked.state);
    (locked.timer_at.map(|at| shell.instant_of(at)), shell.timer.clone())
}
