//! A running member of the registry's Raft group: startup, tasks and threads, and shutdown.
//!
//! One task owns the [`Driver`] and never waits for the disk or the store. One thread writes the log, and
//! another applies entries to the store. The member stops accepting entries while either thread is behind.
//!
//! - `node/run.rs`: the task that owns the driver. `node/step.rs`: performs the driver's work.
//!   `node/duties.rs`: the leader's periodic tasks. `node/ticks.rs`: tick scheduling.
//! - `node/writer.rs`: the thread that writes the log. `node/applier.rs`: the thread that applies entries.
//! - `node/mirror.rs`: a copy of members and leases that is read without waiting for the store.
//!   `node/waiting.rs`: pending requests.
//! - `node/state.rs`: the member's state as shown to operators. `node/sink.rs`: receives messages from the
//!   transport.
//! - Snapshots: `node/schedule.rs` decides when one is due, `node/imaging.rs` takes it, `node/snapshots.rs`
//!   manages the files, and `node/transfer.rs` sends them.
//! - Directories: `node/restart.rs` reads which member a directory belongs to, `node/restore.rs` writes a new
//!   group's first directory, and `node/outdated.rs` marks a directory as unsafe to restart from.
//!
//! Invariants: a command is only acknowledged after a quorum has synced it; a message is only sent once
//! everything it depends on is durable; if the disk fails or the core panics, the member stops and all
//! pending requests fail.

use std::io;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use dunlin_lock::{Mutex, RwLock};
use dunlin_rafthttp::limits::SNAPSHOT_BYTES_PER_SEC_MAX_DEFAULT;
use dunlin_rafthttp::{ClusterId, GroupId, MemberId, Transport};
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::consensus::{CoreConfig, CoreError, MemberCore, Recovered};
use crate::driver::Driver;
use crate::grpc::messages::FoundLog;
use crate::limits::{HAND_OVER_TIMEOUT, INBOX_MAX, SNAPSHOT_LOG_LEN_MIN, STOP_TIMEOUT};
use crate::log::{Batch, DirectoryError, FsDisk, Identity, Log, LogConfig, LogError};
use crate::store::{Claim, Directory, ImageError, Member, Store};
use crate::watch::Watchers;

mod applier;
mod duties;
mod imaging;
mod mirror;
mod outdated;
mod restart;
mod restore;
mod run;
mod schedule;
mod sink;
mod snapshots;
mod state;
mod step;
mod ticks;
mod transfer;
mod waiting;
mod writer;

pub use self::restart::FoundVoter;
pub(crate) use self::run::Input;

use self::mirror::Mirror;
pub use self::restore::{Restore, RestoreError, Restored};
use self::sink::Sink;
use self::snapshots::Snapshots;
pub use self::state::{Health, State};
pub(crate) use self::waiting::{Done, Waiting};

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
    /// Number of applied entries after which a snapshot is taken.
    pub snapshot_entries: u64,
    /// A snapshot is taken after this many bytes of applied entries, or the store's size if that is larger.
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
    fn said(&self) -> &[Member] {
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

/// State shared between a member's components.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) id: MemberId,
    pub(crate) cluster: ClusterId,
    /// The state machine. Only the applier thread modifies it.
    pub(crate) store: RwLock<Store>,
    /// A copy of the members and leases for ticks and Raft messages, which must not wait for the store.
    pub(crate) mirror: Mutex<Mirror>,
    pub(crate) waiting: Mutex<Waiting>,
    /// Watches of the store.
    pub(crate) watchers: Arc<Watchers>,
    /// How many times a leader's snapshot has replaced the store.
    pub(crate) installed: AtomicU64,
    pub(crate) state: watch::Sender<State>,
    /// Why the store may be missing the group's changes. Every served watch waits on this, so it is separate
    /// from `state`, which changes in most ticks.
    pub(crate) stall: watch::Sender<Option<String>>,
    pub(crate) inputs: mpsc::Sender<Input>,
    pub(crate) stop: CancellationToken,
    /// The log positions at startup.
    pub(crate) found: FoundLog,
    /// Directories from claims that were in the log at startup but not known to be committed. Their members
    /// have run regardless.
    pub(crate) unconfirmed: Vec<Directory>,
    /// Incremented when a claim or membership change is applied, or a snapshot replaces the store.
    pub(crate) identity_changes: watch::Sender<u64>,
    /// A copy of the store's group identity that can be read without locking; 0 while unknown.
    pub(crate) group: AtomicU64,
    /// Why the application stopped the member, if it did.
    pub(crate) failure: OnceLock<String>,
}

/// A running member. Dropping it stops it without waiting.
#[derive(Debug)]
pub struct Node {
    shared: Arc<Shared>,
    transport: Transport,
    tasks: tokio_util::task::TaskTracker,
}

impl Node {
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
    ) -> Result<Self, StartError> {
        outdated::check(&config.dir)?;
        let (log, recovered) = open_log(config, begin)?;
        let snapshots = Snapshots::open(&config.dir.join("snapshots"), recovered.snapshot.index)
            .map_err(|source| StartError::Directory { path: config.dir.clone(), source })?;
        let store = snapshots.load(recovered.snapshot.index)?;
        let core = MemberCore::new(CoreConfig::new(config.id.0, config.seed), recovered.clone())?;
        let driver = Driver::new(core, &recovered.snapshot, fastrand::u64(..));
        let last_index = recovered.entries.last().map_or(recovered.snapshot.index, |entry| entry.index);
        let committed = recovered.hard_state.commit;
        let found = FoundLog { committed, last_index };
        let unconfirmed = recovered.entries.iter().filter(|entry| entry.index > committed);
        let unconfirmed = unconfirmed.filter_map(|entry| Claim::from_entry(&entry.data));
        let unconfirmed = unconfirmed.flat_map(|claim| claim.directories).collect();

        let (inputs, inbox) = mpsc::channel(INBOX_MAX);
        let shared = Arc::new(Shared {
            id: config.id,
            cluster: config.cluster,
            watchers: Watchers::at(store.revision()),
            installed: AtomicU64::new(0),
            group: AtomicU64::new(store.group().map_or(0, GroupId::get)),
            mirror: Mutex::new(Mirror::of(&store)),
            store: RwLock::new(store),
            waiting: Mutex::default(),
            state: watch::Sender::new(State::default()),
            stall: watch::Sender::new(None),
            inputs,
            stop: CancellationToken::new(),
            found,
            unconfirmed,
            identity_changes: watch::Sender::new(0),
            failure: OnceLock::new(),
        });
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
        let parts =
            run::Parts { driver, log, shared: shared.clone(), transport: transport.clone(), snapshots };
        let runner = run::Runner::new(parts, config, &tasks);
        tasks.spawn(runner.run(inbox));
        tasks.close();
        Ok(Self { shared, transport, tasks })
    }

    /// Returns a handle to this member's registry.
    #[must_use]
    pub fn registry(&self) -> crate::local::LocalRegistry {
        crate::local::LocalRegistry::new(self.shared.clone())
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
    /// [`HAND_OVER_TIMEOUT`] for it to take over.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the transfer.
    pub async fn hand_over(&self) {
        let me = self.shared.id.0;
        let mut state = self.state();
        let is_over = |state: &State| state.leader != me || matches!(state.health, Health::Stopped(_));
        if is_over(&state.borrow()) || self.shared.inputs.try_send(Input::HandOver).is_err() {
            return;
        }
        // Without another active voter no transfer happens, and the member stops anyway.
        tokio::time::timeout(HAND_OVER_TIMEOUT, state.wait_for(is_over)).await.ok();
    }

    /// Stops the member without waiting for its tasks.
    pub fn abort(&self) {
        self.shared.stop.cancel();
        // Otherwise open connections would keep receiving messages meant for this member's next process.
        self.transport.abort();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.abort();
    }
}

/// Opens the log. When bootstrapping a group, a new log starts with the founding entries.
fn open_log(config: &NodeConfig, begin: &Begin) -> Result<(Log<FsDisk>, Recovered), StartError> {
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

fn log_dir(dir: &Path) -> PathBuf {
    dir.join("log")
}

/// Adds the store's members as peers, falling back to the caller's list if the store has none.
fn add_peers(transport: &Transport, shared: &Shared, begin: &Begin) -> Result<(), StartError> {
    let store = shared.store.read();
    let known: Vec<&Member> = store.members().collect();
    let members = if known.is_empty() { begin.said().iter().collect() } else { known };
    for member in members.into_iter().filter(|member| member.id != shared.id.0) {
        transport.add_peer(MemberId(member.id), member.urls.iter().map(String::as_str))?;
    }
    Ok(())
}
