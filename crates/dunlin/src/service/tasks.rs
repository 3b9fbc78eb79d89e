//! Tracks an application's background tasks, so that none of them outlives its shutdown.

use std::any::Any;
use std::cell::Cell;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt as _;
use hashbrown::HashMap;
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::ticks::Beats;
use crate::capacity::shrink_if_sparse;
use crate::opaque_cell::OpaqueCell;

thread_local! {
    /// Set on threads that aren't workers of the application's runtime, even if they enter it.
    static MAY_BORROW: Cell<bool> = const { Cell::new(false) };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TasksEnded {
    /// The application hasn't started, and this thread has no runtime.
    NotStarted,
    /// The application is shutting down.
    Ended,
}

/// Spawns and tracks tasks. Clones share the same set.
#[derive(Clone, Default)]
pub(crate) struct Tasks(Arc<TasksInner>);

#[derive(Default)]
struct TasksInner {
    /// The runtime that started the application.
    runtime: OpaqueCell<Handle>,
    /// Not set in an in-process application.
    room_threads: OpaqueCell<RoomThreads>,
    /// Whether all room threads have been busy for a while.
    are_room_threads_blocked: AtomicBool,
    set: Mutex<Set>,
    all_ended: Notify,
}

struct RoomThreads {
    runtime: Handle,
    beats: Arc<Beats>,
    /// Bounds the threads of [`Tasks::run_beside_rooms`].
    blocking_permits: Arc<Semaphore>,
}

#[derive(Default)]
struct Set {
    is_over: bool,
    last_id: u64,
    /// `None` until the task is spawned.
    running: HashMap<u64, Option<AbortHandle>, foldhash::fast::RandomState>,
}

impl Tasks {
    /// Records the current runtime, so that tasks spawned from other threads run there too.
    pub(crate) fn start(&self) {
        if let Ok(handle) = Handle::try_current() {
            self.0.runtime.set(handle);
        }
    }

    pub(crate) fn runtime(&self) -> Option<&Handle> {
        self.0.runtime.get()
    }

    pub(crate) fn set_room_runtime(&self, runtime: Handle) {
        let jobs_max = if are_stacks_charged() { 1 } else { runtime.metrics().num_workers() };
        let blocking_permits = Arc::new(Semaphore::new(jobs_max));
        let beats = Arc::new(Beats::new(Instant::now()));
        self.0.room_threads.set(RoomThreads { runtime, beats, blocking_permits });
    }

    pub(crate) fn room_runtime(&self) -> Option<&Handle> {
        self.0.room_threads.get().map(|threads| &threads.runtime)
    }

    pub(crate) fn is_room_thread(&self) -> bool {
        self.room_runtime().is_some_and(|own| Handle::try_current().is_ok_and(|now| now.id() == own.id()))
    }

    /// Returns the beats of the room threads. An in-process application has none.
    pub(crate) fn beats(&self) -> Option<&Arc<Beats>> {
        self.0.room_threads.get().map(|threads| &threads.beats)
    }

    pub(crate) fn set_room_threads_blocked(&self, are_blocked: bool) {
        self.0.are_room_threads_blocked.store(are_blocked, Ordering::Relaxed);
    }

    pub(crate) fn are_room_threads_blocked(&self) -> bool {
        self.0.are_room_threads_blocked.load(Ordering::Relaxed)
    }

    /// Whether this thread belongs to the application's main runtime while rooms have a separate one. The
    /// main runtime serves channels and health checks.
    pub(crate) fn is_reserved_thread(&self) -> bool {
        if MAY_BORROW.get() {
            return false;
        }

        let own = self.room_runtime().and(self.0.runtime.get());
        own.is_some_and(|own| Handle::try_current().is_ok_and(|current| current.id() == own.id()))
    }

    /// Exempts this thread from [`is_reserved_thread`](Self::is_reserved_thread): a shard, or a link
    /// thread, which is replaced if blocked.
    pub(crate) fn let_thread_borrow() {
        MAY_BORROW.set(true);
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Result<(), TasksEnded> {
        self.spawn_on(self.0.runtime.get(), task)
    }

    /// Spawns a room's or serial service's task, which may be CPU-heavy, on the room threads if there are
    /// any.
    pub(crate) fn spawn_actor(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), TasksEnded> {
        self.spawn_on(self.room_runtime().or(self.0.runtime.get()), task)
    }

    /// Runs CPU-heavy work on a blocking thread, so that rooms keep ticking. Only as many jobs run at a time
    /// as there are room threads: more would starve the links, and all finish late. Returns `None` if the
    /// node has stopped.
    pub(crate) async fn run_beside_rooms<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let Some(threads) = self.0.room_threads.get() else { return Some(work()) };

        let permit = threads.blocking_permits.clone().acquire_owned().await.ok()?;
        let job = move || {
            let _permit = permit;
            work()
        };
        // A few more stacks for scripts could exhaust such a limit, so one room thread does the work instead.
        let running = if are_stacks_charged() {
            threads.runtime.spawn(async move { job() })
        } else {
            threads.runtime.spawn_blocking(job)
        };
        running.await.ok()
    }

    fn spawn_on(
        &self,
        runtime: Option<&Handle>,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), TasksEnded> {
        let runtime = match runtime {
            Some(handle) => handle.clone(),
            None => Handle::try_current().map_err(|_| TasksEnded::NotStarted)?,
        };

        // Register before spawning, so that a concurrent `end` either rejects the task or waits for it.
        let entry = Entry { tasks: self.clone(), id: self.enter()? };
        let id = entry.id;
        // Spawn without the lock: a runtime that has shut down drops the task right here, and dropping
        // `entry` locks. Use `map`, because an async block would double the future's size.
        let handle = runtime.spawn(task.map(move |()| drop(entry)));

        let mut set = self.0.set.lock();
        if set.is_over {
            // `end` or `abort` ran since `enter` and may have missed this task, which had no handle yet.
            handle.abort();
        } else if let Some(running) = set.running.get_mut(&id) {
            // The entry is gone if the task has already finished. Inserting it again would hang `end`.
            *running = Some(handle.abort_handle());
        }
        Ok(())
    }

    pub(crate) fn is_over(&self) -> bool {
        self.0.set.lock().is_over
    }

    pub(crate) fn count(&self) -> usize {
        self.0.set.lock().running.len()
    }

    /// Rejects new tasks and waits for the running ones until `deadline`. Then aborts the rest, waits until
    /// they are dropped, and returns their number.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, new tasks stay rejected but old ones may keep running. Call it again.
    pub(crate) async fn end(&self, deadline: Instant) -> usize {
        self.0.set.lock().is_over = true;
        if tokio::time::timeout_at(deadline, self.all_ended()).await.is_ok() {
            return 0;
        }
        let aborted: Vec<_> = self.0.set.lock().running.values().flatten().cloned().collect();
        for task in &aborted {
            task.abort();
        }
        self.all_ended().await;
        aborted.len()
    }

    /// Rejects new tasks and aborts the running ones, without waiting until they are dropped.
    pub(crate) fn abort(&self) {
        let aborted: Vec<_> = {
            let mut set = self.0.set.lock();
            set.is_over = true;
            set.running.values().flatten().cloned().collect()
        };
        // Abort outside the lock, because a dropped task takes it to unregister itself.
        for task in aborted {
            task.abort();
        }
    }

    async fn all_ended(&self) {
        loop {
            let ended = self.0.all_ended.notified();
            if self.count() == 0 {
                return;
            }
            ended.await;
        }
    }

    fn enter(&self) -> Result<u64, TasksEnded> {
        let mut set = self.0.set.lock();
        if set.is_over {
            return Err(TasksEnded::Ended);
        }
        set.last_id += 1;
        let id = set.last_id;
        set.running.insert(id, None);
        Ok(id)
    }
}

impl std::fmt::Debug for Tasks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tasks({})", self.count())
    }
}

/// Unregisters a task on drop, however the task ended.
struct Entry {
    tasks: Tasks,
    id: u64,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let is_last = {
            let mut set = self.tasks.0.set.lock();
            set.running.remove(&self.id);
            shrink_if_sparse(&mut set.running);
            set.running.is_empty()
        };
        if is_last {
            self.tasks.0.all_ended.notify_waiters();
        }
    }
}

/// Whether each thread's whole stack counts toward a memory limit, as it does under `ulimit -d` and `-v`.
pub(crate) fn are_stacks_charged() -> bool {
    [Resource::Data, Resource::As].into_iter().any(|resource| getrlimit(resource).current.is_some())
}

/// Runs `work`. If it panics, logs the panic and returns `None` instead of unwinding the task.
pub(crate) async fn contain<F: Future>(what: &str, work: F) -> Option<F::Output> {
    match AssertUnwindSafe(work).catch_unwind().await {
        Ok(output) => Some(output),
        Err(panic) => {
            log_panic(what, &*panic);
            None
        }
    }
}

pub(super) fn log_panic(what: &str, panic: &(dyn Any + Send)) {
    tracing::error!(what, panic = panic_text(panic), "caught a panic");
}

pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> &str {
    if let Some(text) = panic.downcast_ref::<&str>() {
        text
    } else if let Some(text) = panic.downcast_ref::<String>() {
        text
    } else {
        "a value that is not text"
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tasks_that_outlast_the_deadline_are_aborted_and_gone() {
        let tasks = Tasks::default();
        tasks.start();
        tasks.spawn(std::future::pending()).unwrap();
        tasks.spawn(tokio::time::sleep(Duration::from_secs(1))).unwrap();
        assert_eq!(tasks.end(Instant::now() + Duration::from_secs(5)).await, 1);
        assert_eq!(tasks.count(), 0);
        assert_eq!(tasks.spawn(async {}), Err(TasksEnded::Ended));
    }

    #[tokio::test(start_paused = true)]
    async fn a_panicking_task_is_not_waited_for_until_the_deadline() {
        let tasks = Tasks::default();
        tasks.spawn(async { panic!("on purpose") }).unwrap();
        let start = Instant::now();
        assert_eq!(tasks.end(start + Duration::from_secs(5)).await, 0);
        assert_eq!(start.elapsed(), Duration::ZERO);
    }

    #[test]
    fn without_a_runtime_nothing_is_spawned() {
        assert_eq!(Tasks::default().spawn(async {}), Err(TasksEnded::NotStarted));
    }
}
