//! State shared by all of a transport's tasks: the peers, Raft's progress and the statistics. Also validates
//! each received message.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime};

use dunlin_net::LogLimit;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::core::{
    Admission, AdmitError, GroupId, LeaderStats, LocalView, MemberId, OtherGroup, PeerUrls, ServerStats,
    StreamKind, Throttle, UrlError, admit,
};
use crate::directory::Directory;
use crate::limits;
use crate::logged::Logged;
use crate::net::inbox::LaneKind;
use crate::net::link::{Link, Role};
use crate::net::{pipeline, probing, reader};
use crate::raft::{ErasedRaft, ProcessError};
use crate::raftpb::{self, LogIndex, Message, MessageType, Term};

/// How many messages to unknown members are discarded without a warning. A few are normal around a membership
/// change, while a leader's heartbeats to a forgotten peer reach this number within seconds.
const QUIET_DISCARDS_MAX: u64 = 50;

/// Why this node must stop. [`Transport::critical`](crate::Transport::critical) keeps it until it is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Critical {
    /// A peer reported that this member was removed from the cluster, which is permanent.
    #[error("peer {by} reports that this member has been permanently removed from the cluster")]
    Removed {
        /// The peer that reported it.
        by: MemberId,
    },
}

/// The shared state of a transport.
pub(crate) struct Node {
    pub(crate) config: Config,
    pub(crate) raft: Arc<dyn ErasedRaft>,
    pub(crate) stop: CancellationToken,
    pub(crate) critical: watch::Sender<Option<Critical>>,
    pub(crate) progress: Mutex<Progress>,
    /// The rate limit shared by all snapshots that this node sends, if one is set.
    pub(crate) snapshot_throttle: Option<Arc<Mutex<Throttle>>>,
    /// The ID of the Raft group, or 0 while it is unknown.
    group: AtomicU64,
    group_rejections: LogLimit,
    rejections: LogLimit,
    pub(crate) failed_handshakes: LogLimit,
    unknown_senders: LogLimit,
    unknown_recipients: LogLimit,
    /// Messages to unknown members since a peer was last added.
    discard_count: AtomicU64,
    /// The peers and remotes.
    pub(crate) directory: RwLock<Directory>,
    pub(crate) server_stats: Mutex<ServerStats>,
    pub(crate) leader_stats: Mutex<LeaderStats>,
}

/// The local Raft progress that messages are validated against.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Progress {
    pub(crate) term: Term,
    pub(crate) last_index: LogIndex,
}

/// Why a posted message was rejected.
pub(crate) enum Rejection {
    NotAdmitted(AdmitError),
    Raft(ProcessError),
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Node {
    pub(crate) fn new(config: Config, raft: Arc<dyn ErasedRaft>) -> Arc<Self> {
        let name = config.id.to_string();
        let stats = ServerStats::new(Instant::now(), SystemTime::now(), name, config.id);

        Arc::new(Self {
            raft,
            stop: CancellationToken::new(),
            critical: watch::channel(None).0,
            // Accept any index until the application reports Raft's progress.
            progress: Mutex::new(Progress { term: 0, last_index: limits::INDEX_MAX }),
            server_stats: Mutex::new(stats),
            leader_stats: Mutex::new(LeaderStats::new(config.id)),
            snapshot_throttle: config
                .snapshot_bytes_per_sec_max
                .map(|limit| Arc::new(Mutex::new(Throttle::new(limit)))),
            group: AtomicU64::new(config.group.map_or(0, GroupId::get)),
            group_rejections: LogLimit::default(),
            rejections: LogLimit::default(),
            failed_handshakes: LogLimit::default(),
            unknown_senders: LogLimit::default(),
            unknown_recipients: LogLimit::default(),
            discard_count: AtomicU64::new(0),
            directory: RwLock::new(Directory::new(config.id)),
            config,
        })
    }

    /// The ID of the Raft group, if it is known.
    pub(crate) fn group(&self) -> Option<GroupId> {
        GroupId::new(self.group.load(Ordering::Relaxed))
    }

    pub(crate) fn set_group(&self, group: GroupId) {
        self.group.store(group.get(), Ordering::Relaxed);
    }

    /// Logs that a peer belongs to another group, along with its ID, if known, and its advertised URLs.
    pub(crate) fn rejected_group(&self, peer: Option<MemberId>, urls: &str, error: OtherGroup) {
        if self.group_rejections.admit().is_some() {
            let peer = peer.map_or_else(String::new, |peer| Logged(peer).to_string());
            let local_urls = self.config.urls.as_ref().map_or_else(String::new, PeerUrls::to_string);
            tracing::warn!(
                member = %Logged(self.config.id), local_urls, peer, peer_urls = urls, %error,
                "rejected a member of another Raft group; one side has the wrong addresses configured, or \
                 runs on a copied directory"
            );
        }
    }

    pub(crate) fn peer(&self, id: MemberId) -> Option<Arc<Link>> {
        self.directory.read().peer(id).cloned()
    }

    /// Checks that the URLs use `https` if this node uses TLS, and `http` otherwise.
    pub(crate) fn check_scheme(&self, urls: &PeerUrls) -> Result<(), UrlError> {
        let scheme = if self.config.tls.is_some() { "https" } else { "http" };
        match urls.iter().find(|url| url.scheme_str() != Some(scheme)) {
            Some(url) => Err(UrlError::Security { scheme, url: url.to_string() }),
            None => Ok(()),
        }
    }

    /// Queues a message for the peer or remote that it is addressed to. A message to an unknown member is
    /// discarded.
    pub(crate) fn send(&self, now: Instant, message: Message) {
        let to = MemberId(message.to);
        // As in etcd, the application drops a message on purpose by clearing its recipient.
        if to.0 == 0 {
            return;
        }

        let link = self.directory.read().peer_or_remote(to).cloned();
        match link {
            Some(link) => {
                let len = raftpb::encoded_len(&message);
                if message.is(MessageType::App) && !link.is_remote() {
                    self.server_stats.lock().handle_append_sent(now, len as u64);
                }
                link.send(message, len);
            }
            None => self.log_discard(to),
        }
    }

    fn log_discard(&self, to: MemberId) {
        let count = self.discard_count.fetch_add(1, Ordering::Relaxed);
        // Stopping removes all peers.
        let is_forgotten = count >= QUIET_DISCARDS_MAX && !self.stop.is_cancelled();
        if is_forgotten && self.unknown_recipients.admit().is_some() {
            tracing::warn!(to = %Logged(to), "discarding Raft messages to an unknown member; call `Transport::add_peer`");
        } else {
            tracing::debug!(to = %Logged(to), "discarded a message to an unknown member");
        }
    }

    /// Logs why a posted message was rejected. A leader retries with every heartbeat, so the warnings are
    /// rate-limited.
    pub(crate) fn log_admit_error(&self, sender: MemberId, rejection: &AdmitError) {
        if !matches!(rejection, AdmitError::UnknownPeer { .. }) {
            self.log_rejection(sender, rejection);
        } else if self.unknown_senders.admit().is_some() {
            tracing::warn!(
                sender = %Logged(sender), refusal = %rejection,
                "rejected a Raft message; a new member must advertise its URLs with `Builder::urls`"
            );
        }
    }

    fn log_rejection(&self, sender: MemberId, rejection: &AdmitError) {
        if let Some(left_out) = self.rejections.admit() {
            tracing::warn!(sender = %Logged(sender), refusal = %rejection, left_out, "rejected a Raft message");
        }
    }

    /// Processes a message received on a peer's stream.
    pub(crate) fn handle_streamed(&self, now: Instant, link: &Link, mut message: Message) {
        if link.peer.lock().is_paused() {
            return;
        }

        let len = raftpb::encoded_len(&message);
        match self.admit(link.id, now, &mut message, len) {
            Ok(Admission::Deliver) => {
                if !link.inbox.push(message, len) {
                    link.traffic.not_received();
                    tracing::warn!(peer = %Logged(link.id), "Raft receive queue is full; dropped a message");
                }
            }
            Ok(Admission::Ignore(_)) => {}
            // Stopping removes all members, so later messages are rejected through no fault of the peer.
            Err(_) if self.stop.is_cancelled() => {}
            Err(rejection) => {
                link.traffic.not_received();
                self.log_rejection(link.id, &rejection);
            }
        }
    }

    /// Processes a message that `sender` posted, with an encoded length of `len` bytes. It skips the inbox,
    /// because the HTTP response reports whether Raft accepted it.
    pub(crate) async fn handle_posted(
        &self,
        sender: MemberId,
        mut message: Message,
        len: usize,
    ) -> Result<(), Rejection> {
        match self.admit(sender, Instant::now(), &mut message, len).map_err(Rejection::NotAdmitted)? {
            Admission::Deliver => self.deliver(sender, message).await.map_err(Rejection::Raft),
            Admission::Ignore(_) => Ok(()),
        }
    }

    /// Passes a posted message to Raft once it has been admitted.
    pub(crate) async fn deliver(&self, sender: MemberId, message: Message) -> Result<(), ProcessError> {
        if self.peer(sender).is_some_and(|link| link.peer.lock().is_paused()) {
            return Ok(());
        }
        self.raft.process(message).await
    }

    /// Checks a message against the current state. Returns whether Raft needs it.
    pub(crate) fn admit(
        &self,
        sender: MemberId,
        now: Instant,
        message: &mut Message,
        len: usize,
    ) -> Result<Admission, AdmitError> {
        // Raft can't list the removed members, so the set holds at most the message's author.
        let from = MemberId(message.from);
        let removed = if self.raft.is_id_removed(from) { BTreeSet::from([from]) } else { BTreeSet::new() };

        let progress = *self.progress.lock();
        let directory = self.directory.read();
        let view = LocalView {
            me: self.config.id,
            sender,
            members: directory.members(),
            joining: directory.joining(),
            removed: &removed,
            unknown_peers: self.config.unknown_peers,
            term: progress.term,
            last_index: progress.last_index,
        };
        let admission = admit(&view, message);
        drop(directory);

        if matches!(admission, Err(AdmitError::CommitBeyondLog { .. })) {
            self.raft.report_commit_beyond_log(message);
        }

        let admission = admission?;
        match &admission {
            Admission::Ignore(ignored) => {
                tracing::debug!(sender = %Logged(sender), reason = ignored.as_str(), "ignored a Raft message");
            }
            Admission::Deliver => {
                if message.is(MessageType::App) {
                    self.server_stats.lock().handle_append_received(now, from, len as u64);
                }
            }
        }
        Ok(admission)
    }

    /// Records a peer's report that this member was removed.
    pub(crate) fn handle_own_removal(&self, by: MemberId) {
        tracing::error!(by = %Logged(by), "this member was removed from the cluster");
        self.critical.send_if_modified(|critical| {
            let is_first = critical.is_none();
            critical.get_or_insert(Critical::Removed { by });
            is_first
        });
    }

    /// Adds a self-announced node as a remote, unless it was removed from the cluster or its URLs are
    /// unusable.
    pub(crate) fn add_announced_remote(self: &Arc<Self>, id: MemberId, urls: PeerUrls) {
        if self.raft.is_id_removed(id) || self.check_scheme(&urls).is_err() {
            return;
        }
        self.add_remote(id, urls);
    }

    pub(crate) fn add_remote(self: &Arc<Self>, id: MemberId, urls: PeerUrls) {
        let mut directory = self.directory.write();
        if !directory.has_room_for_remote(id) || self.stop.is_cancelled() {
            return;
        }
        tracing::info!(remote = %Logged(id), %urls, "added a node that is not a peer yet");
        let link = Link::new(id, urls, self, Role::Remote);
        spawn_pipeline_workers(&link);
        directory.insert_remote(link);
    }

    pub(crate) fn add_peer(self: &Arc<Self>, id: MemberId, urls: PeerUrls) {
        let mut directory = self.directory.write();
        if !directory.has_room_for_peer(id) || self.stop.is_cancelled() {
            return;
        }

        let link = Link::new(id, urls, self, Role::Peer);
        spawn_pipeline_workers(&link);
        for kind in StreamKind::ALL {
            link.tasks.spawn(reader::run(link.clone(), kind));
        }
        // The clients have separate connections, so one can fail while the other works.
        for client in [&link.clients.streams, &link.clients.pipeline] {
            link.tasks.spawn(probing::run(link.clone(), client.clone()));
        }

        self.leader_stats.lock().add_follower(id);
        for lane in [LaneKind::Proposals, LaneKind::Others] {
            let inbox = link.inbox.clone();
            let deliver = inbox.deliver(id, self.raft.clone(), lane, link.stop.clone());
            link.tasks.spawn(deliver);
        }

        self.discard_count.store(0, Ordering::Relaxed);
        let was_remote = directory.insert_peer(link);
        drop(directory);
        if let Some(remote) = was_remote {
            remote.stop();
        }
    }
}

fn spawn_pipeline_workers(link: &Arc<Link>) {
    for _ in 0..limits::PIPELINE_WORKERS {
        link.tasks.spawn(pipeline::run(link.clone()));
    }
}
