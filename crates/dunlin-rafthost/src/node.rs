//! A running member of a Raft group: startup, tasks and threads, and shutdown.
//!
//! One task owns the [`Driver`] and never waits for the disk or the state machine. One thread writes the log,
//! and another applies entries to the machine. The member stops accepting entries while either thread is
//! behind.
//!
//! - `node/run.rs`: the task that owns the driver. `node/step.rs`: performs the driver's work.
//!   `node/duties.rs`: the leader's periodic tasks. `node/ticks.rs`: tick scheduling.
//! - `node/writer.rs`: the thread that writes the log. `node/applier.rs`: the thread that applies entries.
//! - `node/shared.rs`: what these parts and the member's handles share. `node/waiting.rs`: pending requests.
//! - `node/state.rs`: the member's state as shown to operators. `node/sink.rs`: receives messages from the
//!   transport.
//! - Snapshots: `node/schedule.rs` decides when one is due, `node/snapshotting.rs` takes it,
//!   `node/snapshots.rs` manages the files, and `node/transfer.rs` sends them.
//! - Directories: `node/restart.rs` reads which member a directory belongs to, and `node/outdated.rs` marks a
//!   directory as unsafe to restart from. `node/restore.rs` writes a new group's first directory.
//!
//! Invariants: a command is only acknowledged after a quorum has synced it; a message is only sent once
//! everything it depends on is durable; if the disk fails or the core panics, the member stops and all
//! pending requests fail.

use std::io;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_rafthttp::limits::SNAPSHOT_BYTES_PER_SEC_MAX_DEFAULT;
use dunlin_rafthttp::{ClusterId, MemberId, Transport};
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use crate::consensus::{CoreConfig, CoreError, MemberCore, Recovered};
use crate::cures::Cures;
use crate::driver::Driver;
use crate::handle::Handle;
use crate::image::ImageError;
use crate::limits::{INBOX_MAX, SNAPSHOT_LOG_LEN_MIN, STOP_TIMEOUT};
use crate::log::{Batch, DirectoryError, FsDisk, Identity, Log, LogConfig, LogError};
use crate::machine::Machine;
use crate::roster::Member;

mod applier;
mod duties;
mod outdated;
mod restart;
mod restore;
mod run;
mod schedule;
mod shared;
mod sink;
mod snapshots;
mod snapshotting;
mod state;
mod step;
mod ticks;
mod transfer;
mod waiting;
mod writer;

pub use self::restart::{FoundVoter, ReplayError, replay};
pub(crate) use self::restore::is_restored_after;
pub use self::restore::{NewGroup, RestoreError, Target};
pub(crate) use self::run::Input;
pub(crate) use self::shared::Shared;
use self::sink::Sink;
use self::snapshots::Snapshots;
pub use self::snapshots::{WriteError, write_backup};
pub use self::state::{Health, State};
pub(crate) use self::waiting::Done;
pub use self::waiting::NodeError;

/// Configuration of a member.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// ID of this member.
    pub id: MemberId,
    /// ID of the Raft cluster.
    pub cluster: ClusterId,
    /// Directory for the log and snapshots. Created if it doesn't exist.
    pub dir: PathBuf,
    /// URLs at which other members reach this one.
    pub urls: Vec<String>,
    /// Tick duration. The leader sends a heartbeat every tick, and a follower campaigns after 10 to 14 ticks
    /// without one.
    pub tick: Duration,
    /// Seed for election timeouts.
    pub seed: u64,
    /// Number of applied entries after which a snapshot is taken. For a large state, it counts once per
    /// [`SNAPSHOT_STATE_UNIT`](crate::limits::SNAPSHOT_STATE_UNIT).
    pub snapshot_entries: u64,
    /// A snapshot is taken after this many bytes of applied entries, or the state's size if that is larger.
    pub snapshot_log_len_min: u64,
    /// Number of pre-snapshot entries kept in memory for followers that are slightly behind, capped at 16
    /// MiB.
    pub snapshot_tail: u64,
    /// Combined rate limit for outgoing snapshots in bytes per second, or `None` for no limit.
    pub snapshot_bytes_per_sec_max: Option<NonZeroU64>,
}

impl NodeConfig {
    /// Returns the default configuration: 100 ms ticks, and a snapshot every 50,000 entries or 64 MiB, sent
    /// at up to 64 MiB/s.
    #[must_use]
    pub fn new(id: MemberId, cluster: ClusterId, dir: impl Into<PathBuf>) -> Self {
        Self {
            id,
            cluster,
            dir: dir.into(),
            urls: Vec::new(),
            tick: Duration::from_millis(100),
            seed: fastrand::u64(..),
            snapshot_entries: 50_000,
            snapshot_log_len_min: SNAPSHOT_LOG_LEN_MIN,
            snapshot_tail: 5_000,
            snapshot_bytes_per_sec_max: Some(SNAPSHOT_BYTES_PER_SEC_MAX_DEFAULT),
        }
    }
}

/// How to start a member whose directory is empty. A member that has a log always resumes from it.
#[derive(Debug, Clone)]
pub enum Begin {
    /// Bootstrap a new group. Every founding member must be given the same list.
    Bootstrap(Vec<Member>),
    /// Join a running group, which adds this member. Lists the members to contact until the configuration
    /// arrives.
    Join(Vec<Member>),
    /// Only start a member that has run before, and reject a directory without a log. [`NodeConfig::recover`]
    /// reads the rest of the configuration from the directory.
    Restart,
}

impl Begin {
    /// The members listed by the caller.
    pub(crate) fn stated_voters(&self) -> &[Member] {
        match self {
            Self::Bootstrap(members) | Self::Join(members) => members,
            Self::Restart => &[],
        }
    }
}

/// Why a member failed to start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A directory cannot be created or read.
    #[error("cannot use {path}", path = path.display())]
    Directory {
        /// Path of the directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// [`Begin::Restart`] was used on a directory without a log.
    #[error("cannot restart a member from {path}: the directory contains no log", path = path.display())]
    NoMember {
        /// The directory.
        path: PathBuf,
    },
    /// The member previously stopped because its own or another member's directory is a stale copy.
    #[error("{reason} (recorded in {path})", path = path.display())]
    Outdated {
        /// The marker file.
        path: PathBuf,
        /// Why the member stopped, and what the operator can do.
        reason: String,
    },
    /// The log directory cannot be opened.
    #[error("cannot open the log directory")]
    LogDirectory(#[from] DirectoryError),
    /// The log is corrupt or belongs to another member, or the disk failed.
    #[error("cannot open the log")]
    Log(#[from] LogError),
    /// The snapshot that the log starts from is missing or corrupt.
    #[error("cannot read the snapshot {path}", path = path.display())]
    Snapshot {
        /// Path of the snapshot.
        path: PathBuf,
        /// The underlying error.
        source: ImageError,
    },
    /// The state machine's folder can't be used.
    #[error("cannot use {path}", path = path.display())]
    State {
        /// The folder.
        path: PathBuf,
        /// The underlying error.
        source: ImageError,
    },
    /// The state machine's folder has outlived its log, so it may belong to another group.
    #[error("{path} exists, but the log beside it is missing", path = path.display())]
    StateWithoutLog {
        /// The folder.
        path: PathBuf,
    },
    /// The recovered state is inconsistent.
    #[error("cannot start the Raft core from the recovered state")]
    Core(#[from] CoreError),
    /// The transport cannot start.
    #[error("cannot start the Raft transport")]
    Transport(#[from] dunlin_rafthttp::StartError),
    /// A member URL is invalid.
    #[error("invalid member URL")]
    Url(#[from] dunlin_rafthttp::UrlError),
}

/// A running member. Dropping it stops it without waiting.
#[derive(Debug)]
pub struct Node<M: Machine> {
    shared: Arc<Shared<M>>,
    transport: Transport,
    tasks: tokio_util::task::TaskTracker,
}

impl<M: Machine> Node<M> {
    /// Starts a member that accepts peer connections on `listener`. Without a listener, the caller serves the
    /// member's [`transport`](Self::transport) on a port shared with other services. `set_up` configures the
    /// transport for TLS or plaintext.
    ///
    /// # Errors
    ///
    /// [`StartError`]. The disk is unchanged, except that an incomplete write at the end of the log may have
    /// been truncated.
    pub fn start(
        config: &NodeConfig,
        begin: &Begin,
        listener: impl Into<Option<TcpListener>>,
        set_up: impl FnOnce(dunlin_rafthttp::Builder) -> dunlin_rafthttp::Builder,
        cures: Cures,
    ) -> Result<Self, StartError> {
        outdated::check(&config.dir)?;
        let (log, recovered) = open_log(config, begin)?;
        let mut snapshots = Snapshots::open(&snapshot_dir(&config.dir), recovered.snapshot.index)
            .map_err(|source| StartError::Directory { path: config.dir.clone(), source })?;
        let mut machine: M = snapshots.load(recovered.snapshot.index, &state_dir(&config.dir))?;
        snapshots.slim(&mut machine);
        machine.remove_unused();
        let core = MemberCore::new(CoreConfig::new(config.id.0, config.seed), recovered.clone())?;
        let driver = Driver::new(core, &recovered.snapshot, fastrand::u64(..));

        let (inputs, inbox) = mpsc::channel(INBOX_MAX);
        let shared = Arc::new(Shared::new(config, machine, &recovered, inputs));
        snapshots.stop = shared.stop.clone();
        let builder = Transport::builder(config.id, config.cluster)
            .snapshot_dir(snapshots.dir())
            .snapshot_bytes_per_sec_max(config.snapshot_bytes_per_sec_max)
            .urls(config.urls.iter().map(String::as_str))?;
        let sink = Sink::new(shared.clone(), snapshots.clone());
        let transport = set_up(builder).start(sink)?;
        add_peers(&transport, &shared, begin)?;

        let tasks = tokio_util::task::TaskTracker::new();
        if let Some(listener) = listener.into() {
            let serving = transport.clone();
            let stop = shared.stop.clone();
            tasks.spawn(async move { serving.serve(listener, stop.cancelled()).await });
        }
        let parts = run::Parts {
            driver,
            log,
            shared: shared.clone(),
            transport: transport.clone(),
            snapshots,
            cures,
        };
        let runner = run::Runner::new(parts, config, &tasks);
        tasks.spawn(runner.run(inbox));
        tasks.close();
        Ok(Self { shared, transport, tasks })
    }

    /// Returns a handle for requests to this member.
    #[must_use]
    pub fn handle(&self) -> Handle<M> {
        Handle::new(self.shared.clone())
    }

    /// Runs a task until the member stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.shared.stop.clone().run_until_cancelled_owned(task));
    }

    /// The Raft transport, for its statistics and for cutting off peers in tests.
    #[must_use]
    pub const fn transport(&self) -> &Transport {
        &self.transport
    }

    /// Subscribes to the member's state.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<State> {
        self.shared.state.subscribe()
    }

    /// Stops the member. It can be started again from its directory. A leader first transfers leadership, so
    /// that the group does not have to wait for an election timeout.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not undo what has already stopped.
    pub async fn stop(&self) {
        self.hand_over().await;
        self.shared.stop.cancel();
        self.transport.stop().await;
        if tokio::time::timeout(STOP_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("timed out waiting for the voter's tasks to stop");
        }
    }

    /// If this member is the leader, transfers leadership to another voter and waits up to
    /// [`HAND_OVER_TIMEOUT`](crate::limits::HAND_OVER_TIMEOUT) for it to take over.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the transfer.
    pub async fn hand_over(&self) {
        // Without another active voter no transfer happens, and the member stops anyway.
        self.shared.replace_leader(self.shared.id, Input::HandOver).await;
    }

    /// Stops the member without waiting for its tasks.
    pub fn abort(&self) {
        self.shared.stop.cancel();
        // Otherwise open connections would keep receiving messages meant for this member's next process.
        self.transport.abort();
    }
}

impl<M: Machine> Drop for Node<M> {
    fn drop(&mut self) {
        self.abort();
    }
}

/// Opens the log. When bootstrapping a group, a new log starts with the founding entries.
fn open_log(config: &NodeConfig, begin: &Begin) -> Result<(Log<FsDisk>, Recovered), StartError> {
    if state_dir(&config.dir).exists() && FoundVoter::ids(&config.dir)?.is_none() {
        return Err(StartError::StateWithoutLog { path: state_dir(&config.dir) });
    }

    let disk = match (restart::open_disk(&config.dir)?, begin) {
        (Some(disk), Begin::Bootstrap(_) | Begin::Join(_)) => disk,
        (Some(disk), Begin::Restart) if Log::identity(&disk)?.is_some() => disk,
        (None, Begin::Bootstrap(_) | Begin::Join(_)) => FsDisk::open(log_dir(&config.dir))?,
        (_, Begin::Restart) => return Err(StartError::NoMember { path: config.dir.clone() }),
    };

    let identity = Identity { cluster_id: config.cluster.0, member_id: config.id.0 };
    let (mut log, found) = Log::open(disk, identity, LogConfig::default())?;
    if let Some(cut) = found.cut {
        tracing::warn!(bytes = cut, "truncated an incomplete, unacknowledged write at the end of the log");
    }

    let mut recovered =
        Recovered { hard_state: found.hard_state, snapshot: found.snapshot, entries: found.entries };
    if let (true, Begin::Bootstrap(members)) = (recovered.is_empty(), begin) {
        let context = |member: &Member| (member.id, Bytes::from(member.encode_to_vec()));
        recovered = Recovered::bootstrap(members.iter().map(context));
        let hard_state = Some(recovered.hard_state);
        log.append(Batch { entries: &recovered.entries, hard_state, ..Batch::default() })?;
    }
    Ok((log, recovered))
}

/// The folder for the log in a member's directory.
#[must_use]
pub fn log_dir(dir: &Path) -> PathBuf {
    dir.join("log")
}

/// The folder for the snapshots in a member's directory.
#[must_use]
pub(crate) fn snapshot_dir(dir: &Path) -> PathBuf {
    dir.join("snapshots")
}

/// The folder of a state machine [on disk](Machine::IS_ON_DISK) in a member's directory.
fn state_dir(dir: &Path) -> PathBuf {
    dir.join("state")
}

/// Adds the roster's members as peers, falling back to the caller's list if it has none.
fn add_peers<M: Machine>(transport: &Transport, shared: &Shared<M>, begin: &Begin) -> Result<(), StartError> {
    let roster = shared.roster.lock().clone();
    let known: Vec<&Member> = roster.members().collect();
    let members = if known.is_empty() { begin.stated_voters().iter().collect() } else { known };
    for member in members.into_iter().filter(|member| member.id != shared.id.0) {
        transport.add_peer(MemberId(member.id), member.urls.iter().map(String::as_str))?;
    }
    Ok(())
}
