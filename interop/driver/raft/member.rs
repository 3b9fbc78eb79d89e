//! A member of the cluster of two: a process of dunlin's or etcd's behind a proxy, with its commands and
//! events.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use super::messages::{LAST_INDEX, TERM, is_greeting};
use super::proxy::Proxy;
use crate::lab::{EventStream, Process};

/// Timeout for a command, and for an event that must follow.
pub(crate) const EVENT_TIME: Duration = Duration::from_secs(10);

/// Id of the cluster: a number that needs all 64 bits, and whose text has letters.
pub(crate) const CLUSTER: u64 = 0xc1a5_7e12_0000_00ff;

/// How a member is started.
#[derive(Debug, Clone)]
pub(crate) struct MemberConfig {
    /// Name in messages.
    pub(crate) name: &'static str,
    pub(crate) id: u64,
    pub(crate) cluster: u64,
    pub(crate) program: PathBuf,
    /// Directory of received databases.
    pub(crate) dir: PathBuf,
    /// Further fields of the command `start`.
    pub(crate) more: Value,
}

/// A running member. Its process is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) config: MemberConfig,
    pub(crate) proxy: Proxy,
    /// Version that the member reports.
    pub(crate) version: String,
    addr: SocketAddr,
    events: EventStream,
}

fn start_process(config: &MemberConfig) -> Result<EventStream> {
    let log = config.dir.with_extension("log");
    Process::start_with_lines(config.name, Command::new(&config.program), &log).map(EventStream::new)
}

impl Member {
    /// Starts a member on a free port.
    ///
    /// # Errors
    ///
    /// When it does not start.
    pub(crate) fn start(config: MemberConfig) -> Result<Self> {
        create_dir(&config.dir)?;
        let (proxy, events) = (Proxy::start()?, start_process(&config)?);
        let addr = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut member = Self { config, proxy, version: String::new(), addr, events };
        member.start_transport()?;
        Ok(member)
    }

    /// Starts the transport, after [`kill`](Self::kill) at the same address as before.
    ///
    /// # Errors
    ///
    /// When it does not start.
    pub(crate) fn start_transport(&mut self) -> Result<()> {
        let config = &self.config;
        let mut command = json!({
            "do": "start", "id": config.id, "cluster": config.cluster, "addr": self.addr.to_string(),
            "url": self.proxy.url(), "dir": config.dir, "term": TERM, "last_index": LAST_INDEX,
        });
        if let (Value::Object(command), Value::Object(more)) = (&mut command, &config.more) {
            command.extend(more.clone());
        }
        self.execute(&command)?;
        let started = self.wait("started", |event| event["event"] == "started")?;
        started["version"].as_str().unwrap_or_default().clone_into(&mut self.version);
        self.addr = started["addr"].as_str().unwrap_or_default().parse().context("malformed address")?;
        self.proxy.set_target(self.addr);
        Ok(())
    }

    /// Kills the process, and starts a new one without a transport.
    ///
    /// # Errors
    ///
    /// When the new process does not start.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.events = start_process(&self.config)?;
        Ok(())
    }

    /// Executes a command and waits for its result.
    ///
    /// # Errors
    ///
    /// When it fails, or the timeout expires.
    pub(crate) fn execute(&mut self, command: &Value) -> Result<()> {
        let name = command["do"].as_str().unwrap_or_default().to_owned();
        self.events.process.write_line(&command.to_string())?;
        let result = self.wait(&name, |event| event["event"] == "done" || event["event"] == "failed")?;
        if result["event"] == "failed" {
            bail!("{}: `{name}` failed: {}", self.config.name, result["why"]);
        }
        Ok(())
    }

    /// Makes another member a peer of this one.
    ///
    /// # Errors
    ///
    /// When the command fails.
    pub(crate) fn add_peer(&mut self, other: &Self) -> Result<()> {
        self.add_peer_at(other, &other.proxy)
    }

    /// Makes another member a peer of this one, with the URL of another proxy.
    ///
    /// # Errors
    ///
    /// When the command fails.
    pub(crate) fn add_peer_at(&mut self, other: &Self, proxy: &Proxy) -> Result<()> {
        self.execute(&json!({"do": "peer", "id": other.config.id, "url": proxy.url()}))
    }

    /// Sends messages.
    ///
    /// # Errors
    ///
    /// When the command fails.
    pub(crate) fn send(&mut self, messages: &[Value]) -> Result<()> {
        self.execute(&json!({"do": "send", "messages": messages}))
    }

    /// Waits for an event that matches. `what` names it in the error.
    ///
    /// # Errors
    ///
    /// When the timeout expires, or the process has ended.
    pub(crate) fn wait(&mut self, what: &str, mut matches: impl FnMut(&Value) -> bool) -> Result<Value> {
        self.wait_within(EVENT_TIME, &mut matches)?
            .ok_or_else(|| self.events.process.error(&format!("reported no event in time: {what}")))
    }

    /// Waits for an event that matches; `None` when there is none within `limit`.
    ///
    /// # Errors
    ///
    /// When the process has ended.
    pub(crate) fn wait_within(
        &mut self,
        limit: Duration,
        matches: &mut dyn FnMut(&Value) -> bool,
    ) -> Result<Option<Value>> {
        self.events.wait(limit, matches)
    }

    /// The next received message that is no greeting; `None` when there is none within `limit`.
    ///
    /// # Errors
    ///
    /// When the process has ended.
    pub(crate) fn next_message(&mut self, limit: Duration) -> Result<Option<Value>> {
        let mut matches = |event: &Value| event["event"] == "message" && !is_greeting(&event["message"]);
        Ok(self.wait_within(limit, &mut matches)?.map(|mut event| event["message"].take()))
    }

    /// Number of events with this name that were not waited for.
    pub(crate) fn pending(&mut self, name: &str) -> usize {
        self.events.pending(name)
    }
}

fn create_dir(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))
}
