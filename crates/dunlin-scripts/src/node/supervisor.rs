//! [`Supervisor`]: keeps a Node process running for one version of a project. Its thread starts a successor
//! whenever the process fails, leaks or is tainted.
//!
//! Invariant: at most two processes have rooms, the current one and its predecessor.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use dunlin::service::ExternalUsage;
use dunlin_files::chain;
use metrics::gauge;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::keeper::Started;
use super::launch::unusable;
use super::limits::{BACKOFF_MAX, BACKOFF_MIN, STABLE_TIME, VACATE_TIME};
use super::outside::NodeAccess;
use super::process::{Process, Standing};
use super::remote::Remote;
use super::tenant::{Log, Tenant};
use super::wire::{Job, Kind};
use crate::ScriptOptions;
use crate::fault::{ScriptError, Thrown};

/// Dropping it ends the processes and the thread.
pub(crate) struct Supervisor {
    status: watch::Receiver<Status>,
    family: Arc<Mutex<Family>>,
    /// The outbox's count of jobs at the last [`catch_up`](Self::catch_up).
    caught_up: AtomicU64,
}

#[derive(Clone)]
struct Status {
    current: Arc<Process>,
    /// Whether the last start of a successor has failed, so that callers shouldn't wait for the next.
    is_failing: bool,
}

/// The processes that may still be running, oldest first.
#[derive(Default)]
struct Family {
    processes: Vec<Arc<Process>>,
    is_stopped: bool,
    access: NodeAccess,
}

impl Supervisor {
    pub(super) fn new(
        started: Started,
        classes: String,
        entry: PathBuf,
        options: &ScriptOptions,
    ) -> Result<Self, ScriptError> {
        let current = started.keep(options)?;
        let family = Arc::new(Mutex::new(Family { processes: vec![current.clone()], ..Family::default() }));
        let (sender, status) = watch::channel(Status { current, is_failing: false });
        let supervisor = Self { status, family: family.clone(), caught_up: AtomicU64::new(0) };

        let restarter = Restarter {
            entry,
            options: options.clone(),
            classes,
            status: sender,
            family,
            pause: Duration::ZERO,
        };
        let log = Log::current();
        let thread = thread::Builder::new().name("dunlin-js-watch".to_owned());
        thread.spawn(move || log.in_scope(|| restarter.run())).map_err(|error| unusable(options, error))?;
        Ok(supervisor)
    }

    /// Sets which node serves the code outside all rooms, in the current processes and in later ones.
    pub(crate) fn attach(&self, access: &NodeAccess) {
        let mut family = self.family.lock();
        family.access = access.clone();
        for process in &family.processes {
            *process.access.lock() = access.clone();
        }
    }

    /// Whether rooms can open right now.
    pub(crate) fn is_running(&self) -> bool {
        self.status.borrow().current.standing() < Standing::Retired
    }

    pub(crate) fn usage(&self) -> Option<ExternalUsage> {
        let Status { current, is_failing } = self.status.borrow().clone();
        // If no successor is in sight, its reserve would only keep out the rooms of other services.
        if is_failing && current.standing() >= Standing::Retired { None } else { current.usage() }
    }

    /// Returns the running process, and waits for it during a restart.
    pub(super) async fn process(&self) -> Result<Arc<Process>, Thrown> {
        let mut status = self.status.clone();
        loop {
            let Status { current, is_failing } = status.borrow_and_update().clone();
            if current.standing() < Standing::Retired {
                return Ok(current);
            }
            if is_failing || status.changed().await.is_err() {
                return Err(Thrown::unavailable());
            }
        }
    }

    /// Waits until a process has responded, which may be the replacement of a frozen one.
    pub(crate) async fn ping(&self) -> Result<(), Thrown> {
        while !responds(self.process().await?).await {}
        Ok(())
    }

    /// Waits until the processes have run all jobs so far, as far as they await nothing outside them.
    pub(crate) async fn catch_up(&self) -> Result<(), Thrown> {
        let processes = self.family.lock().processes.clone();
        for process in processes.into_iter().filter(|process| process.standing() >= Standing::Retired) {
            responds(process).await;
        }

        if self.process().await?.outbox.job_count() != self.caught_up.load(Ordering::Relaxed) {
            // Promises continue only after the batch that contains the first ping.
            self.ping().await?;
            self.ping().await?;
            self.caught_up.store(self.process().await?.outbox.job_count(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Lets the processes run the project's cleanup, and blocks until they have ended.
    pub(crate) fn stop(&self) -> Result<(), &'static str> {
        // This thread may be the only one of the node's runtime, so a request would never run.
        self.attach(&NodeAccess::Stopped);

        let mut result = Ok(());
        for process in self.dismiss() {
            // Its keeper enforces the deadline.
            while !process.wait_for(Standing::Ended, STABLE_TIME) {}
            result = result.and(process.reports.lock().cleanup_failure.map_or(Ok(()), Err));
        }
        result
    }

    /// Returns the processes that were still running.
    fn dismiss(&self) -> Vec<Arc<Process>> {
        let mut family = self.family.lock();
        family.is_stopped = true;
        family.processes.retain(|process| process.standing() < Standing::Ended);
        for process in &family.processes {
            process.advance(Standing::Dismissed);
        }
        family.processes.clone()
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.dismiss();
    }
}

async fn responds(process: Arc<Process>) -> bool {
    let Ok(mut remote) = Remote::open(process, Tenant::new_embedder()) else { return false };
    remote.run(Job::new(Kind::Empty)).await.is_ok()
}

struct Restarter {
    entry: PathBuf,
    options: ScriptOptions,
    /// The first process's description. The node's routes and parts depend on it.
    classes: String,
    status: watch::Sender<Status>,
    family: Arc<Mutex<Family>>,
    /// The wait before the next start that follows a failure.
    pause: Duration,
}

impl Restarter {
    fn run(mut self) {
        loop {
            let current = self.status.borrow().current.clone();
            if !current.wait_for(Standing::Leaking, STABLE_TIME) {
                self.pause = Duration::ZERO;
                continue;
            }

            let Some(next) = self.start_successor(&current) else { return };
            current.advance(Standing::Retired);
            let is_large = current.reports.lock().is_large;
            if is_large {
                current.wait_for(Standing::Ended, VACATE_TIME);
            }

            *next.arrivals.lock() = current.departures().begin(Instant::now());
            self.status.send_replace(Status { current: next, is_failing: false });
            tracing::info!("restarted the Node process");
        }
    }

    /// Returns `None` if no process is needed anymore.
    fn start_successor(&mut self, current: &Process) -> Option<Arc<Process>> {
        // Rooms that have survived their process are waiting, so only a failure is followed by a pause.
        let mut has_failed = current.standing() == Standing::Ended;
        loop {
            if self.family.lock().is_stopped {
                return None;
            }
            if has_failed {
                gauge!("dunlin_script_process_up").set(f64::from(current.standing() < Standing::Retired));
                thread::sleep(self.pause);
                self.pause = (self.pause * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
            }

            match self.start() {
                Ok(next) => return next,
                Err(error) => {
                    let retry_in_ms = self.pause.as_millis();
                    tracing::error!(error = %chain(&error), retry_in_ms, "cannot restart the Node process");
                    self.status.send_modify(|status| status.is_failing = true);
                    has_failed = true;
                }
            }
        }
    }

    fn start(&self) -> Result<Option<Arc<Process>>, ScriptError> {
        if self.family.lock().is_stopped {
            return Ok(None);
        }

        let access = self.family.lock().access.clone();
        let (started, imported) = Started::new(&self.entry, &self.options, access)?;
        if imported.classes? != self.classes {
            let problem = "its classes have changed since the node started; restart the node";
            return Err(ScriptError::at(&self.entry.to_string_lossy(), problem));
        }

        let mut family = self.family.lock();
        if family.is_stopped {
            return Ok(None);
        }

        // Rooms that couldn't leave an older process have had their chance.
        let current = self.status.borrow().current.clone();
        family.processes.retain(|process| process.standing() < Standing::Ended);
        for older in family.processes.iter().filter(|process| !Arc::ptr_eq(process, &current)) {
            older.advance(Standing::Dismissed);
        }

        let next = started.keep(&self.options)?;
        // The node may have started meanwhile.
        *next.access.lock() = family.access.clone();
        family.processes.push(next.clone());
        Ok(Some(next))
    }
}
