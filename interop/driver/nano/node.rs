//! A node as a process that can be killed and restarted, and its events.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use serde_json::Value;

use crate::lab::{EventStream, Process};

/// Timeout for everything that a node does.
pub(super) const TIME: Duration = Duration::from_secs(20);

/// Time in which an unexpected event would arrive.
const QUIET_TIME: Duration = Duration::from_millis(500);

/// A node, running or not. Its process is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Node {
    name: &'static str,
    program: PathBuf,
    args: Vec<String>,
    /// Directory of its log.
    dir: PathBuf,
    events: Option<EventStream>,
}

impl Node {
    /// A node that is not running.
    pub(super) const fn new(name: &'static str, program: PathBuf, args: Vec<String>, dir: PathBuf) -> Self {
        Self { name, program, args, dir, events: None }
    }

    /// Starts the node. `reports_ready`: waits for its event `ready`.
    ///
    /// # Errors
    ///
    /// When it does not start in time.
    pub(super) fn start(&mut self, reports_ready: bool) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(&self.args);
        let log = self.dir.join(self.name).with_extension("log");
        self.events = Some(EventStream::new(Process::start_with_lines(self.name, command, &log)?));
        if reports_ready {
            self.wait("ready", |_| true)?;
        }
        Ok(())
    }

    /// Kills the process.
    pub(super) fn kill(&mut self) {
        self.events = None;
    }

    /// Whether the process was started and has not ended by itself.
    ///
    /// # Errors
    ///
    /// When the system does not report its state.
    pub(super) fn is_running(&mut self) -> Result<bool> {
        self.events.as_mut().map_or(Ok(false), |events| events.process.is_running())
    }

    fn events(&mut self) -> Result<&mut EventStream> {
        let name = self.name;
        self.events.as_mut().with_context(|| format!("{name} is not running"))
    }

    /// Sends a signal to the process.
    ///
    /// # Errors
    ///
    /// When the node is not running.
    pub(super) fn signal(&mut self, signal: Signal) -> Result<()> {
        self.events()?.process.signal(signal)
    }

    /// Sends a signal that ends the process, and waits for the end.
    ///
    /// # Errors
    ///
    /// When the process does not end in time.
    pub(super) fn stop(&mut self, signal: Signal) -> Result<()> {
        let process = &mut self.events()?.process;
        process.signal(signal)?;
        let status = process.wait(TIME)?;
        ensure!(status.is_some(), process.error("did not stop"));
        self.events = None;
        Ok(())
    }

    /// Waits for an event with this name that matches.
    ///
    /// # Errors
    ///
    /// When there is none in time.
    pub(super) fn wait(&mut self, name: &str, matches: impl FnMut(&Value) -> bool) -> Result<Value> {
        let event = self.wait_within(TIME, name, matches)?;
        event.with_context(|| format!("{} reported no event `{name}` in time", self.name))
    }

    /// Waits for an event with this name that matches; `None` when there is none within `limit`.
    ///
    /// # Errors
    ///
    /// When the node is not running.
    pub(super) fn wait_within(
        &mut self,
        limit: Duration,
        name: &str,
        mut matches: impl FnMut(&Value) -> bool,
    ) -> Result<Option<Value>> {
        self.events()?.wait(limit, &mut |event| event["event"] == name && matches(event))
    }

    /// Waits for events with this name and these bodies, in order.
    ///
    /// # Errors
    ///
    /// When one is missing, or another one arrives first.
    pub(super) fn wait_bodies(&mut self, name: &str, bodies: &[String]) -> Result<()> {
        for body in bodies {
            let event = self.wait(name, |_| true).with_context(|| format!("expected {body}"))?;
            ensure!(event["body"] == **body, "`{name}` has the body {} instead of {body}", event["body"]);
        }
        Ok(())
    }

    /// Whether another event with this name arrives within a moment.
    ///
    /// # Errors
    ///
    /// When the node is not running.
    pub(super) fn has_more(&mut self, name: &str) -> Result<bool> {
        Ok(self.wait_within(QUIET_TIME, name, |_| true)?.is_some())
    }
}
