//! A child process in its own process group, so that Ctrl-C reaches only the playground, and our signals also
//! reach the child's descendants.
//!
//! Invariants: no signal is sent once the child is reaped and its group is gone, since the ID may have been
//! reused. Dropping kills the group.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Grace period for the rest of the group after the child exits.
const GROUP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Process(Mutex<State>);

#[derive(Debug)]
struct State {
    child: Child,
    /// `None` when the group has ended.
    group: Option<Pid>,
}

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> io::Result<Self> {
        let child = command.process_group(0).spawn()?;
        Ok(Self(Mutex::new(State { group: Some(Pid::from_child(&child)), child })))
    }

    /// Sends a signal to the group, unless it has ended.
    pub(crate) fn signal(&self, signal: Signal) {
        if let Some(group) = self.0.lock().group {
            // This fails only if all processes have exited.
            kill_process_group(group, signal).ok();
        }
    }

    /// Waits for the child to exit, then terminates the rest of its group.
    pub(crate) async fn exited(&self) -> io::Result<ExitStatus> {
        let status = loop {
            if let Some(status) = self.0.lock().child.try_wait()? {
                break status;
            }
            sleep(POLL_INTERVAL).await;
        };
        self.signal(Signal::TERM);
        let rest = async {
            while self.0.lock().group.is_some_and(|group| test_kill_process_group(group).is_ok()) {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(GROUP_TIMEOUT, rest).await.is_err() {
            self.signal(Signal::KILL);
        }
        self.0.lock().group = None;
        Ok(status)
    }

    /// Sends SIGTERM, then SIGKILL if the child doesn't exit within the timeout.
    pub(crate) async fn stop(&self, limit: Duration) -> io::Result<ExitStatus> {
        self.signal(Signal::TERM);
        self.signal(Signal::CONT);
        if let Ok(status) = timeout(limit, self.exited()).await {
            return status;
        }
        self.signal(Signal::KILL);
        self.exited().await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        self.0.lock().child.wait().ok();
    }
}

/// Describes how a process exited, such as `exit status: 2`.
pub(crate) fn describe(end: io::Result<ExitStatus>) -> String {
    end.map_or_else(|error| error.to_string(), |status| status.to_string())
}
