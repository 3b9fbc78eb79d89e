//! Link threads. Their runtimes own the connections between nodes, and run heartbeats, lease renewals and
//! Raft. They never run application code.
//!
//! A link thread drives its runtime until frames arrive, then **leaves the runtime** and handles them as jobs
//! of its [`Lane`]. So a forwarded call needs no thread switch, and a blocking handler holds nothing that a
//! link needs. A supervisor watches the lanes:
//!
//! | a job has been running for | the supervisor starts a thread that |
//! |---|---|
//! | one check | drives the runtime until the job finishes |
//! | [`REPLACE_CHECKS`], in a handler or hook | takes over the lane; the blocked thread exits after its job |
//!
//! The supervisor parks while all lanes are idle, and the next job unparks it.
//!
//! Invariants: a lane's jobs start in order. A job overtakes another only if that one is inside a handler or
//! hook, where it could also have yielded. The threads exit with their last task or the app's runtime.

mod lane;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use tracing::Instrument as _;

pub(super) use self::lane::Lane;
use self::lane::Queue;
use crate::service::BoxFuture;

/// Time between checks: half a Raft tick. Blocking is measured in checks, so that pausing the whole process
/// replaces no thread.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Checks after which a lane's later jobs stop waiting for a handler. That is half a second, far longer than
/// a thread waits for a core.
const REPLACE_CHECKS: u32 = 10;
/// How often a parked supervisor checks whether the last task has ended.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct LinkThreads {
    /// The first runtime also runs the registry.
    runtimes: Vec<Handle>,
    connections: AtomicUsize,
}

/// Keeps the threads alive during startup, even if they have no tasks.
pub(crate) struct Starting(#[expect(dead_code, reason = "it is only dropped")] Arc<()>);

struct Supervised {
    runtime: Arc<Runtime>,
    queue: Arc<Queue>,
    /// The job that was running at the last check, and the number of checks since it was first seen.
    job: Option<(u64, u32)>,
    /// The number of jobs that had started at the last check.
    started: u64,
}

struct Unpark(Thread);

impl LinkThreads {
    /// Starts one thread per worker of the current runtime, which handlers use for their timers and tasks.
    pub(crate) fn start() -> io::Result<(Self, Starting)> {
        let app = Handle::current();
        let lanes = (0..app.metrics().num_workers()).map(|_| Supervised::start(&app));
        let lanes = lanes.collect::<io::Result<Vec<_>>>()?;
        let runtimes = lanes.iter().map(|lane| lane.runtime.handle().clone()).collect();

        let (app_alive, app_ended) = mpsc::channel();
        let (alive, ended) = oneshot::channel::<()>();
        let starting = Arc::new(());
        let start = Arc::downgrade(&starting);
        let supervisor = thread::Builder::new().name("dunlin-links".to_owned()).spawn(move || {
            let _alive = alive;
            supervise(lanes, &app_ended, &start);
        })?;

        // Dropped in this order, so the supervisor wakes up to a closed channel.
        let app_alive = (app_alive, Unpark(supervisor.thread().clone()));
        app.spawn(async move {
            let _app_alive = app_alive;
            ended.await.ok();
        });
        Ok((Self { runtimes, connections: AtomicUsize::new(0) }, Starting(starting)))
    }

    pub(super) fn first(&self) -> Option<&Handle> {
        self.runtimes.first()
    }

    /// Picks the runtime for the next connection, round-robin.
    pub(super) fn next(&self) -> Option<&Handle> {
        let index = self.connections.fetch_add(1, Ordering::Relaxed).checked_rem(self.runtimes.len())?;
        self.runtimes.get(index)
    }

    /// Runs `work` on the first runtime, which then owns its tasks and sockets. Returns `None` if it panics.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops `work`.
    pub(crate) async fn run<T: Send + 'static>(&self, work: BoxFuture<'static, T>) -> Option<T> {
        let (mut sender, output) = oneshot::channel();
        let running = async move {
            tokio::select! {
                output = work => drop(sender.send(output)),
                () = sender.closed() => {}
            }
        };
        self.first()?.spawn(running.in_current_span());
        output.await.ok()
    }
}

/// Checks the lanes until their last task or the application's runtime has ended.
fn supervise(mut lanes: Vec<Supervised>, app_ended: &mpsc::Receiver<()>, start: &Weak<()>) {
    let mut pause = CHECK_INTERVAL;
    while app_ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
        && (start.strong_count() > 0 || lanes.iter().any(|lane| lane.runtime.metrics().num_alive_tasks() > 0))
    {
        pause = Duration::ZERO;
        for lane in &mut lanes {
            lane.check();
            if !lane.is_idle() {
                pause = CHECK_INTERVAL;
            }
        }
        if pause.is_zero() {
            thread::park_timeout(IDLE_INTERVAL);
        }
    }
}

impl Supervised {
    fn start(app: &Handle) -> io::Result<Self> {
        let runtime =
            Arc::new(Builder::new_current_thread().thread_name("dunlin-disk").enable_all().build()?);
        let lane = Self { queue: Queue::new(app.clone(), &runtime), runtime, job: None, started: 0 };
        lane.queue.start_leader()?;
        Ok(lane)
    }

    /// Whether no job has run since the last call. If so, the next job unparks the current thread.
    fn is_idle(&mut self) -> bool {
        self.queue.watch_if_idle(&mut self.started)
    }

    fn check(&mut self) {
        let before = self.job.take();
        let Some(job) = self.queue.running_job() else { return };
        let checks = match before {
            Some((known, checks)) if known == job => checks + 1,
            _ => 0,
        };
        self.job = Some((job, checks));

        let started = match checks {
            0 => Ok(()),
            1..REPLACE_CHECKS => self.queue.start_driver(),
            _ => self.queue.start_driver().and_then(|()| self.queue.replace_leader(job)),
        };
        if let Err(error) = started
            && checks.is_power_of_two()
        {
            tracing::error!(%error, "cannot start a replacement for a blocked link thread");
        }
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl Drop for Unpark {
    fn drop(&mut self) {
        self.0.unpark();
    }
}
