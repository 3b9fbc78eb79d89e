//! [`Supervisor`]: keeps a Node process running for one version of a project. Its thread replaces a process
//! that exits or freezes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use dunlin::service::ExternalUsage;
use dunlin_files::chain;
use metrics::{counter, gauge};
use tokio::sync::watch;

use super::launch::{Child, Imported, Sign, unusable};
use super::limits::{BACKOFF_MAX, BACKOFF_MIN, FROZEN_CHECKS, STABLE_TIME};
use super::process::Process;
use super::remote::Remote;
use super::tenant::{Log, Tenant};
use super::wire::{Kind, Turn};
use crate::ScriptOptions;
use crate::fault::{ScriptError, Thrown};

/// Dropping it ends the process and the thread.
pub(crate) struct Supervisor {
    status: watch::Receiver<Status>,
    /// The outbox's count of turns at the last [`catch_up`](Self::catch_up).
    caught_up: AtomicU64,
}

#[derive(Clone)]
enum Status {
    Running(Arc<Process>),
    Restarting,
    /// The last restart has failed, so callers shouldn't wait for the next.
    Failing,
}

/// A process with its connection.
pub(super) struct Started {
    child: Child,
    process: Arc<Process>,
}

impl Started {
    pub(super) fn new(entry: &Path, options: &ScriptOptions) -> Result<(Self, Imported), ScriptError> {
        let (child, sockets) = Child::spawn(entry, options)?;
        let process =
            Process::connect(sockets, Arc::new(Tenant::new(0))).map_err(|error| unusable(options, error))?;
        let mut started = Self { child, process };
        let imported = started.child.greet(options)?;
        Ok((started, imported))
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        self.process.close();
    }
}

impl Supervisor {
    pub(super) fn new(
        started: Started,
        classes: String,
        entry: PathBuf,
        options: &ScriptOptions,
    ) -> Result<Self, ScriptError> {
        let (sender, status) = watch::channel(Status::Running(started.process.clone()));
        let restarter =
            Restarter { entry, options: options.clone(), classes, status: sender, pause: Duration::ZERO };

        let thread = thread::Builder::new().name("dunlin-js-watch".to_owned());
        let log = Log::current();
        thread.spawn(move || restarter.run(started, &log)).map_err(|error| unusable(options, error))?;
        Ok(Self { status, caught_up: AtomicU64::new(0) })
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(*self.status.borrow(), Status::Running(_))
    }

    pub(crate) fn usage(&self) -> Option<ExternalUsage> {
        match &*self.status.borrow() {
            Status::Running(process) => *process.usage.lock(),
            Status::Restarting | Status::Failing => None,
        }
    }

    /// Returns the running process, and waits for it during a restart.
    pub(super) async fn process(&self) -> Result<Arc<Process>, Thrown> {
        let mut status = self.status.clone();
        loop {
            let current = status.borrow_and_update().clone();
            match current {
                Status::Running(process) if !process.is_closed() => return Ok(process),
                Status::Failing => return Err(Thrown::unavailable()),
                Status::Running(_) | Status::Restarting => {
                    status.changed().await.map_err(|_| Thrown::unavailable())?;
                }
            }
        }
    }

    /// Waits until a process has responded, which may be the replacement of a frozen one.
    pub(crate) async fn ping(&self) -> Result<(), Thrown> {
        loop {
            if let Ok(mut remote) = Remote::open(self.process().await?)
                && remote.run(Turn::new(Kind::Empty)).await.is_ok()
            {
                return Ok(());
            }
        }
    }

    /// Waits until the process has run all turns so far, as far as they await nothing outside it.
    pub(crate) async fn catch_up(&self) -> Result<(), Thrown> {
        if self.process().await?.outbox.turn_count() != self.caught_up.load(Ordering::Relaxed) {
            // Promises continue only after the batch that contains the first ping.
            self.ping().await?;
            self.ping().await?;
            self.caught_up.store(self.process().await?.outbox.turn_count(), Ordering::Relaxed);
        }
        Ok(())
    }
}

struct Restarter {
    entry: PathBuf,
    options: ScriptOptions,
    /// The first process's description. The node's routes and parts depend on it.
    classes: String,
    status: watch::Sender<Status>,
    /// The wait before the next start.
    pause: Duration,
}

impl Restarter {
    fn run(mut self, mut started: Started, log: &Log) {
        loop {
            let began = Instant::now();
            let Some(reason) = self.watch(&mut started) else { return };
            if began.elapsed() >= STABLE_TIME {
                self.pause = Duration::ZERO;
            }

            let Some(next) = log.in_scope(|| self.replace(started, reason)) else { return };
            self.status.send_replace(Status::Running(next.process.clone()));
            started = next;
        }
    }

    /// Returns why the process must be replaced, or `None` once it is no longer needed.
    fn watch(&self, started: &mut Started) -> Option<&'static str> {
        let mut silent_checks = 0;
        while !self.status.is_closed() {
            // A server loads its scripts before it installs its recorder, so this is repeated.
            gauge!("dunlin_script_process_up").set(1.0);
            for reason in ["exited", "frozen"] {
                counter!("dunlin_script_process_failures_total", "reason" => reason).increment(0);
            }

            match started.child.listen() {
                Sign::Line(_) if !started.process.is_closed() => silent_checks = 0,
                Sign::Line(_) | Sign::Exit => return Some("exited"),
                Sign::Silence => silent_checks += 1,
            }
            if silent_checks == FROZEN_CHECKS {
                return Some("frozen");
            }
        }

        started.process.outbox.close();
        started.child.wait_for_exit();
        None
    }

    /// Returns `None` if no process is needed anymore.
    fn replace(&mut self, mut failed: Started, reason: &'static str) -> Option<Started> {
        self.status.send_replace(Status::Restarting);
        gauge!("dunlin_script_process_up").set(0.0);
        counter!("dunlin_script_process_failures_total", "reason" => reason).increment(1);
        let cause = failed.child.kill();
        let restart_in_ms = self.pause.as_millis();
        tracing::error!(reason, cause, restart_in_ms, "the Node process failed, so its rooms are aborted");
        drop(failed);

        loop {
            thread::sleep(self.pause);
            self.pause = (self.pause * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
            if self.status.is_closed() {
                return None;
            }

            match self.restart() {
                Ok(started) => {
                    tracing::info!("restarted the Node process");
                    return Some(started);
                }
                Err(error) => {
                    let retry_in_ms = self.pause.as_millis();
                    tracing::error!(error = %chain(&error), retry_in_ms, "cannot restart the Node process");
                    self.status.send_replace(Status::Failing);
                }
            }
        }
    }

    fn restart(&self) -> Result<Started, ScriptError> {
        let (started, imported) = Started::new(&self.entry, &self.options)?;
        if imported.classes? != self.classes {
            let problem = "its classes have changed since the node started; restart the node";
            return Err(ScriptError::at(&self.entry.to_string_lossy(), problem));
        }
        Ok(started)
    }
}
