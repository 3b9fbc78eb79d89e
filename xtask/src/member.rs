//! A member of a Raft group as a process: the example `raftkv`, the program around etcd's Raft, or a voter of a cluster.
//!
//! All three store keys and serve them over HTTP; the first two take the same flags.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;

use crate::http::Client;
use crate::lab::Process;

/// Which program a member is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// etcd's Raft and rafthttp, `interop/go-member`.
    Etcd,
    /// The example `raftkv`.
    Dunlin,
    /// A voter of a cluster, with its address in the cluster.
    Voter(SocketAddr),
}

/// How a member is started.
#[derive(Debug, Clone)]
pub(crate) struct MemberConfig {
    pub(crate) id: u64,
    pub(crate) kind: Kind,
    pub(crate) program: PathBuf,
    /// Program with arguments that starts the member, such as `ip netns exec NAME`. Empty: it is started directly.
    pub(crate) launcher: Vec<String>,
    /// Directory of the member's data and log.
    pub(crate) dir: PathBuf,
    /// Entries between two snapshots.
    pub(crate) snapshot_entries: u64,
    /// Entries before a snapshot that the Raft log keeps.
    pub(crate) snapshot_tail: u64,
    /// URLs of the group's members, in the order of their ids from 1 on.
    pub(crate) cluster: Vec<String>,
    /// Whether it joins a running group.
    pub(crate) is_joining: bool,
    /// Address of the key-value store.
    pub(crate) addr: SocketAddr,
}

impl MemberConfig {
    /// Directory of the Raft log and the snapshots.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    fn arguments(&self) -> Vec<String> {
        let Self { id, cluster, addr, .. } = self;
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();

        if let Kind::Voter(own) = self.kind {
            let (id, own, addr) = (id.to_string(), own.to_string(), addr.to_string());
            let voters = cluster.join(",");
            return words(&["serve", "--id", &id, "--listen", &own, "--voters", &voters, "--kv", &addr]);
        }

        let (id, port, cluster) = (id.to_string(), addr.port().to_string(), cluster.join(","));
        let mut arguments = words(&["--id", &id, "--port", &port, "--cluster", &cluster]);
        if self.kind == Kind::Dunlin {
            arguments.extend(words(&["--snapshot-entries", &self.snapshot_entries.to_string()]));
            arguments.extend(words(&["--snapshot-tail", &self.snapshot_tail.to_string()]));
        }
        if !addr.ip().is_loopback() {
            arguments.extend(words(&["--host", &addr.ip().to_string()]));
        }
        if self.is_joining {
            arguments.extend(words(&["--join"]));
        }

        arguments
    }

    fn command(&self) -> Command {
        let Some((first, more)) = self.launcher.split_first() else { return Command::new(&self.program) };
        let mut command = Command::new(first);
        command.args(more).arg(&self.program);
        command
    }
}

/// A member, running or not. Its process is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) config: MemberConfig,
    process: Option<Process>,
}

impl Member {
    /// A member that is not running.
    pub(crate) const fn new(config: MemberConfig) -> Self {
        Self { config, process: None }
    }

    /// Name in messages.
    pub(crate) fn name(&self) -> String {
        let kind = match self.config.kind {
            Kind::Etcd => "etcd",
            Kind::Dunlin | Kind::Voter(_) => "dunlin",
        };
        format!("member {} ({kind})", self.config.id)
    }

    /// The log of all its processes until now.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn log_path(&self) -> PathBuf {
        self.config.dir.join("log")
    }

    /// Starts the member, from its data if it has any.
    ///
    /// # Errors
    ///
    /// When the program is missing, or its directory cannot be written.
    pub(crate) fn start(&mut self) -> Result<()> {
        let data = self.config.data_dir();
        fs::create_dir_all(&data).with_context(|| format!("cannot create {}", data.display()))?;
        let mut command = self.config.command();
        command.args(self.config.arguments()).arg("--dir").arg(&data).env("NO_COLOR", "1");
        self.process = Some(Process::start(&self.name(), command, &self.log_path())?);
        Ok(())
    }

    /// Kills the process, as a crash does. Nothing happens when the member is not running.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    /// Sends a signal to the process.
    ///
    /// # Errors
    ///
    /// When the member is not running.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        self.process()?.signal(signal)
    }

    /// Process id.
    ///
    /// # Errors
    ///
    /// When the member is not running.
    pub(crate) fn pid(&self) -> Result<u32> {
        Ok(self.process()?.pid())
    }

    fn process(&self) -> Result<&Process> {
        self.process.as_ref().with_context(|| format!("{} is not running", self.name()))
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Waits until the process ends by itself: whether it exited with status 0.
    ///
    /// # Errors
    ///
    /// When it does not end within `limit`.
    pub(crate) fn wait_end(&mut self, limit: Duration) -> Result<bool> {
        let name = self.name();
        let process = self.process.as_mut().with_context(|| format!("{name} is not running"))?;
        let is_success =
            process.wait(limit)?.ok_or_else(|| process.error(&format!("did not end within {limit:?}")))?;
        self.process = None;
        Ok(is_success)
    }

    /// Indexes of the snapshots in its data directory, ascending.
    ///
    /// # Errors
    ///
    /// When the directory cannot be read.
    pub(crate) fn snapshots(&self) -> Result<Vec<u64>> {
        let mut indexes = Vec::new();
        let dir = self.config.data_dir().join("snapshots");
        if !dir.exists() {
            return Ok(indexes);
        }
        for file in fs::read_dir(dir)? {
            let name = file?.file_name();
            let digits = name.to_str().and_then(|name| name.strip_suffix(".snap.db"));
            indexes.extend(digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()));
        }
        indexes.sort_unstable();
        Ok(indexes)
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(self.config.addr)
    }
}
