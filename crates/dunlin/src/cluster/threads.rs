//! The threads of links. Their runtimes have the connections between nodes, heartbeats, renewals and Raft,
//! and never run code of the application.
//!
//! Such a thread alternates: it drives its runtime until frames have arrived, then **leaves the runtime** and
//! handles them as the jobs of its [`Lane`]. So a forwarded call needs no other thread, and a handler that
//! blocks holds nothing that a link needs. A supervisor checks the lanes:
//!
//! | a job has been running for | the supervisor starts a thread that |
//! |---|---|
//! | one check | drives the runtime until the job has ended |
//! | [`REPLACE_CHECKS`], in a handler or hook | takes over the lane; the blocked thread ends after its job |
//!
//! While no lane has jobs, the supervisor is parked, and the next job unparks it.
//!
//! Invariants: the jobs of a lane start in order; a job overtakes only one that is in a handler or hook,
//! where it could wait as well; the threads end with their last task, or with the runtime of the application.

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

/// Time between two checks: half a tick of Raft. Time is counted in checks, so that a pause of the whole
/// process replaces no thread.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Checks after which the later jobs of a lane no longer wait for a handler: half a second, which is far more
/// than a thread waits for a core.
const REPLACE_CHECKS: u32 = 10;
/// How often a parked supervisor checks whether the last task has ended.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The runtimes of a node's links.
pub(crate) struct LinkThreads {
    /// The first one also has the registry.
    runtimes: Vec<Handle>,
    connections: AtomicUsize,
}

/// Keeps the threads even while they have no task.
pub(crate) struct Starting(#[expect(dead_code, reason = "it is only dropped")] Arc<()>);

/// A lane, as the supervisor sees it.
struct Supervised {
    runtime: Arc<Runtime>,
    queue: Arc<Queue>,
    /// The job that was running at the last check, and the checks since it was found.
    job: Option<(u64, u32)>,
    /// The number of jobs that had started at the last check.
    started: u64,
}

/// Unparks a thread when it is dropped.
struct Unpark(Thread);

impl LinkThreads {
    /// Starts as many threads as the current runtime has. Handlers use that one for their timers and tasks.
    pub(crate) fn start() -> io::Result<(Self, Starting)> {
        let app = Handle::current();
        let lanes = (0..app.metrics().num_workers()).map(|_| Supervised::start(&app));
        let lanes = lanes.collect::<io::Result<Vec<_>>>()?;
        let runtimes = lanes.iter().map(|lane| lane.runtime.handle().clone()).collect();
        let ((app_alive, app_ended), (alive, ended)) = (mpsc::channel(), oneshot::channel::<()>());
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

    /// The runtime with the registry.
    pub(super) fn first(&self) -> Option<&Handle> {
        self.runtimes.first()
    }

    /// The runtime for the next connection.
    pub(super) fn next(&self) -> Option<&Handle> {
        let index = self.connections.fetch_add(1, Ordering::Relaxed).checked_rem(self.runtimes.len())?;
        self.runtimes.get(index)
    }

    /// Runs `work` on the first runtime, so that its tasks and sockets belong to that. `None` if it has
    /// panicked.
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
        && (start.strong_count() > 0 || lanes.iter().any(Supervised::has_tasks))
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

    fn has_tasks(&self) -> bool {
        self.runtime.metrics().num_alive_tasks() > 0
    }

    /// Whether no job has run since the last call. If so, the next job unparks the current thread.
    fn is_idle(&mut self) -> bool {
        self.queue.watch_if_idle(&mut self.started)
    }

    fn check(&mut self) {
        let before = self.job.take();
        let Some(job) = self.queue.running_job() else { return };
        let checks = before.filter(|(known, _)| *known == job).map_or(0, |(_, checks)| checks + 1);
        self.job = Some((job, checks));
        let started = match checks {
            0 => Ok(()),
            1..REPLACE_CHECKS => self.queue.start_driver(),
            _ => self.queue.start_driver().and_then(|()| self.queue.replace_leader(job)),
        };
        if let Err(error) = started
            && checks.is_power_of_two()
        {
            tracing::error!(%error, "cannot start a thread in place of a blocked thread of links");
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
