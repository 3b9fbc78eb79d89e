//! A link thread's job queue, and the threads that serve it. The **leader** runs jobs, and drives the runtime
//! between them. A **driver** drives the runtime while the leader is stuck in a long job.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::Notify;

use crate::service::{BoxFuture, Tasks, ThreadNote};

/// How long the leader runs jobs before it drives the runtime again.
const SLICE: Duration = Duration::from_millis(1);
/// Maximum replaced leaders per lane that are still blocked. Beyond that, jobs wait and only links continue.
const BLOCKED_MAX: usize = 64;

thread_local! {
    /// The jobs of the runtime that this thread drives.
    static OWN: OnceCell<Arc<Queue>> = const { OnceCell::new() };
}

/// Where a link submits work that may run application code. An in-process node has no link threads, so its
/// work runs inline.
#[derive(Clone)]
pub(in crate::cluster) struct Lane(Option<Arc<Queue>>);

/// A lane's job queue. It is bounded indirectly: each link limits its read-ahead, and a task is queued once.
pub(super) struct Queue {
    app: Handle,
    runtime: Weak<Runtime>,
    state: Mutex<State>,
    /// Wakes the leader.
    filled: Notify,
    /// Wakes the driver.
    returned: Notify,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    /// Number of jobs started, which also identifies the latest one.
    taken: u64,
    /// The leader's thread, while it is running a job.
    running: Option<Arc<ThreadNote>>,
    /// The current leader's number, incremented at each replacement.
    leader: u64,
    blocked: usize,
    has_driver: bool,
    is_closed: bool,
    /// The supervisor, if the next job must unpark it.
    watcher: Option<Thread>,
}

enum Job {
    Work(Box<dyn FnOnce() + Send>),
    Poll(Arc<Task>),
}

/// A call that didn't complete at once. Each poll runs as a job.
struct Task {
    queue: Arc<Queue>,
    state: Mutex<TaskState>,
}

struct TaskState {
    /// `None` during a poll, and after completion.
    future: Option<BoxFuture<'static, ()>>,
    is_woken: bool,
}

impl Lane {
    pub(in crate::cluster) fn current() -> Self {
        Self(OWN.with(|own| own.get().cloned()))
    }

    /// Runs `work` after all earlier work has started.
    pub(in crate::cluster) fn run(&self, work: Box<dyn FnOnce() + Send>) {
        match &self.0 {
            Some(queue) => queue.push(Job::Work(work)),
            None => work(),
        }
    }

    pub(in crate::cluster) fn spawn(&self, future: BoxFuture<'static, ()>) {
        let Some(queue) = &self.0 else { return drop(tokio::spawn(future)) };
        let state = Mutex::new(TaskState { future: Some(future), is_woken: true });
        queue.push(Job::Poll(Arc::new(Task { queue: queue.clone(), state })));
    }
}

impl Queue {
    pub(super) fn new(app: Handle, runtime: &Arc<Runtime>) -> Arc<Self> {
        let runtime = Arc::downgrade(runtime);
        let state = Mutex::default();
        Arc::new(Self { app, runtime, state, filled: Notify::new(), returned: Notify::new() })
    }

    fn push(&self, job: Job) {
        let mut state = self.state.lock();
        if state.is_closed {
            drop(state);
            return drop(self.app.spawn(async { job.run() }));
        }
        state.jobs.push_back(job);
        // A leader that is running a job checks for the next one itself.
        let is_awaited = state.jobs.len() == 1 && state.running.is_none();
        drop(state);
        if is_awaited {
            self.filled.notify_one();
        }
    }

    pub(super) fn running_job(&self) -> Option<u64> {
        let state = self.state.lock();
        state.running.as_ref().map(|_| state.taken)
    }

    /// Returns whether the lane has been idle since `started` jobs, and updates that count. If it has, the
    /// next job unparks the current thread.
    pub(super) fn watch_if_idle(&self, started: &mut u64) -> bool {
        let mut state = self.state.lock();
        let is_idle = std::mem::replace(started, state.taken) == state.taken && state.running.is_none();
        state.watcher = if is_idle { Some(std::thread::current()) } else { None };
        is_idle
    }

    /// Stops the threads. Remaining and later jobs run on the application's runtime.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        let jobs = std::mem::take(&mut state.jobs);
        drop(state);
        self.app.spawn(async { jobs.into_iter().for_each(Job::run) });
        self.filled.notify_one();
        self.returned.notify_one();
    }

    fn start_thread(self: &Arc<Self>, work: impl FnOnce(&Self) + Send + 'static) -> io::Result<()> {
        let queue = self.clone();
        let run = move || {
            OWN.with(|own| own.set(queue.clone()).ok());
            Tasks::let_thread_borrow();
            work(&queue);
        };
        std::thread::Builder::new().name("dunlin-link".to_owned()).spawn(run).map(drop)
    }

    pub(super) fn start_leader(self: &Arc<Self>) -> io::Result<()> {
        self.start_thread(|queue| queue.lead(0))
    }

    /// Starts a new leader if the current one is still running `job` and is inside application code.
    pub(super) fn replace_leader(self: &Arc<Self>, job: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        let is_blocked = state.taken == job && state.running.as_deref().is_some_and(ThreadNote::is_running);
        if is_blocked && state.blocked < BLOCKED_MAX {
            let leader = state.leader + 1;
            self.start_thread(move |queue| queue.lead(leader))?;
            state.leader = leader;
            state.running = None;
            state.blocked += 1;
            self.returned.notify_one();
        }
        Ok(())
    }

    /// Starts a driver, unless the leader has one or needs none.
    pub(super) fn start_driver(self: &Arc<Self>) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.running.is_some() && !state.has_driver {
            self.start_thread(Self::drive)?;
            state.has_driver = true;
        }
        Ok(())
    }

    fn drive(&self) {
        let Some(runtime) = self.runtime.upgrade() else { return };
        let is_needed = || {
            let mut state = self.state.lock();
            state.has_driver = state.running.is_some() && !state.is_closed;
            state.has_driver
        };
        runtime.block_on(async {
            while is_needed() {
                self.returned.notified().await;
            }
        });
    }

    fn lead(&self, leader: u64) {
        let own = ThreadNote::own();
        // Upgrade only while waiting for jobs, so that a blocked leader doesn't keep the runtime alive.
        while self.runtime.upgrade().is_some_and(|runtime| runtime.block_on(self.await_jobs())) {
            let began = Instant::now();
            loop {
                let mut state = self.state.lock();
                // This thread was replaced during its last job. A second leader would reorder jobs.
                if state.leader != leader {
                    state.blocked -= 1;
                    return;
                }

                // Return to the runtime after each slice, or a steady stream of jobs would starve the links.
                let job = if began.elapsed() < SLICE { state.jobs.pop_front() } else { None };
                let Some(job) = job else {
                    state.running = None;
                    // Dismiss the driver, because only one thread at a time can drive the runtime.
                    if state.has_driver {
                        self.returned.notify_one();
                    }
                    break;
                };

                state.taken += 1;
                state.running.get_or_insert_with(|| own.clone());
                // Wake a parked supervisor before the job starts, or it wouldn't notice the job blocking.
                let watcher = state.watcher.take();
                drop(state);
                if let Some(watcher) = watcher {
                    watcher.unpark();
                }

                // Run like an application task, with its timers and a budget that makes a busy call yield.
                self.app.block_on(async { job.run() });
            }
        }
    }

    /// Waits for jobs, giving the runtime a turn even if some are queued. Returns `false` if closed.
    async fn await_jobs(&self) -> bool {
        if !self.state.lock().jobs.is_empty() {
            tokio::task::yield_now().await;
        }
        loop {
            {
                let state = self.state.lock();
                if state.is_closed || !state.jobs.is_empty() {
                    return !state.is_closed;
                }
            }
            self.filled.notified().await;
        }
    }
}

impl Job {
    fn run(self) {
        let run = || match self {
            Self::Work(work) => work(),
            Self::Poll(task) => task.poll(),
        };
        // The panic hook has already reported any panic.
        catch_unwind(AssertUnwindSafe(run)).ok();
    }
}

impl Task {
    fn poll(self: Arc<Self>) {
        let taken = std::mem::replace(&mut *self.state.lock(), TaskState { future: None, is_woken: false });
        let Some(mut future) = taken.future else { return };
        if future.as_mut().poll(&mut Context::from_waker(&Waker::from(self.clone()))).is_ready() {
            return;
        }
        let mut state = self.state.lock();
        state.future = Some(future);
        let is_woken = state.is_woken;
        drop(state);
        if is_woken {
            self.queue.push(Job::Poll(self.clone()));
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let mut state = self.state.lock();
        let is_due = !std::mem::replace(&mut state.is_woken, true) && state.future.is_some();
        drop(state);
        if is_due {
            self.queue.push(Job::Poll(self.clone()));
        }
    }
}
