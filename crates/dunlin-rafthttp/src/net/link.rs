//! The state of one peer that its tasks share: the state machine behind a lock, the URLs, the HTTP clients
//! and the stop signal.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use dunlin_net::LogLimit;
use futures_util::task::AtomicWaker;
use http::Uri;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::inbox::Inbox;
use super::metrics::Traffic;
use crate::config::Config;
use crate::core::{
    Announced, Attached, Channel, MemberId, Outcome, Peer, PeerUrls, ProbeHealth, ProbeStatus, Report,
    Reports, StreamKind,
};
use crate::limits;
use crate::logged::Logged;
use crate::node::Node;
use crate::raft::SnapshotStatus;
use crate::raftpb::Message;

/// What another node is to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// A member.
    Peer,
    /// A node that is not a member yet. It only receives posts, and nothing about it is reported to Raft.
    Remote,
}

/// The queues, clients and tasks for one peer or remote.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: MemberId,
    pub(crate) node: Arc<Node>,
    pub(crate) clients: Clients,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Wakes a pipeline worker when a message is queued.
    pub(crate) posts: Notify,
    pub(crate) traffic: Traffic,
    was_active: AtomicBool,
    role: Role,
    pub(crate) peer: Mutex<Peer>,
    urls: Mutex<PeerUrls>,
    probed: Mutex<Option<ProbeStatus>>,
    /// The time of the latest successful probe.
    probe_response_at: Mutex<Option<Instant>>,
    announced: Mutex<Announced>,
    clashes: LogLimit,
    drops: LogLimit,
    pub(crate) failed_snapshots: LogLimit,
    wakers: [AtomicWaker; 2],
}

/// The HTTP clients for one peer. There are three, so that streams, short posts and snapshots do not wait for
/// each other.
#[derive(Debug, Clone)]
pub(crate) struct Clients {
    pub(crate) streams: dunlin_http::Transport,
    pub(crate) pipeline: dunlin_http::Transport,
    pub(crate) snapshots: dunlin_http::Transport,
}

impl Clients {
    pub(crate) fn new(config: &Config, id: MemberId) -> Self {
        use dunlin_http::{MaxIdlePerHost, OnCancelDial, Protocols, Transport};
        let builder = || {
            let builder = Transport::builder()
                .protocols(Protocols::Http1)
                .dial_timeout(config.dial_timeout)
                .write_timeout(config.socket_timeout)
                .on_cancel_dial(OnCancelDial::Abort);
            match &config.tls {
                Some(tls) => tls.apply(builder, id),
                None => builder,
            }
        };

        // One connection for each worker, and one for the probes.
        let pipeline_conns_max = limits::PIPELINE_WORKERS + 1;
        Self {
            // A connection is not reused after a stream. The peer sends heartbeats three times within the
            // read timeout.
            streams: builder()
                .max_idle_conns_per_host(MaxIdlePerHost::Never)
                .read_timeout(config.socket_timeout)
                .response_header_timeout(config.socket_timeout)
                .build(),
            // Idle connections are closed before the peer closes them, so that no request is sent on a
            // closing connection.
            pipeline: builder()
                .max_conns_per_host(pipeline_conns_max)
                .max_idle_conns_per_host(pipeline_conns_max)
                // By default that is longer than the probe interval, so probes reuse their connection.
                .idle_conn_timeout(config.socket_timeout * 9 / 10)
                .build(),
            // The peer writes the snapshot to disk before it responds.
            snapshots: builder()
                .max_conns_per_host(limits::SNAPSHOTS_MAX)
                .response_header_timeout(config.post_timeout)
                .build(),
        }
    }
}

impl Link {
    pub(crate) fn new(id: MemberId, urls: PeerUrls, node: &Arc<Node>, role: Role) -> Arc<Self> {
        Arc::new(Self {
            id,
            node: node.clone(),
            clients: Clients::new(&node.config, id),
            inbox: Arc::new(Inbox::new(node.config.receive_queue)),
            stop: node.stop.child_token(),
            tasks: TaskTracker::new(),
            posts: Notify::new(),
            traffic: Traffic::new(if role == Role::Peer { Some((node.config.id, id)) } else { None }),
            was_active: AtomicBool::new(false),
            role,
            peer: Mutex::new(Peer::new(node.config.peer)),
            urls: Mutex::new(urls),
            probed: Mutex::default(),
            probe_response_at: Mutex::default(),
            announced: Mutex::default(),
            clashes: LogLimit::default(),
            drops: LogLimit::default(),
            failed_snapshots: LogLimit::default(),
            wakers: [AtomicWaker::new(), AtomicWaker::new()],
        })
    }

    /// All of the other node's URLs.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.urls.lock().iter().map(Uri::to_string).collect()
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.role == Role::Remote
    }

    pub(crate) fn waker(&self, kind: StreamKind) -> &AtomicWaker {
        match kind {
            StreamKind::MsgApp => &self.wakers[0],
            StreamKind::Message => &self.wakers[1],
        }
    }

    /// Queues a message with an encoded length of `len` bytes. Never blocks: if the queue is full, the
    /// message is dropped and reported.
    pub(crate) fn send(&self, message: Message, len: usize) {
        let outcome = self.peer.lock().handle_send(message, len);
        match outcome {
            Outcome::Queued(Channel::Stream(kind)) => self.waker(kind).wake(),
            Outcome::Queued(_) => self.posts.notify_one(),
            Outcome::Discarded => {}
            Outcome::Dropped(error, reports) => {
                self.traffic.not_sent();
                if let Some(left_out) = self.drops.admit() {
                    tracing::warn!(peer = %Logged(self.id), %error, left_out, "dropped an outgoing Raft message");
                }
                self.report(&reports);
            }
        }
    }

    /// Attaches a stream that the peer opened, closing the previous stream of the same kind.
    pub(crate) fn attach(&self, kind: StreamKind) -> Attached {
        let (attached, reports) = self.peer.lock().handle_attach(Instant::now(), kind);
        self.waker(kind).wake();
        self.report(&reports);
        self.log_status_change(Channel::Stream(kind), "");
        attached
    }

    pub(crate) fn detach(&self, attached: Attached, lost: usize, reason: &str) {
        let reports = self.peer.lock().handle_detach(Instant::now(), attached, lost, reason);
        self.report(&reports);
        self.log_status_change(Channel::Stream(attached.kind()), reason);
    }

    /// Records that this node is reading the peer's stream, or why it can't.
    pub(crate) fn record_reader_status(&self, kind: StreamKind, result: Result<(), &str>) {
        let channel = Channel::Reader(kind);
        let mut peer = self.peer.lock();
        match result {
            Ok(()) => peer.status_mut().handle_active(Instant::now(), channel),
            Err(reason) => peer.status_mut().handle_failed(Instant::now(), channel, reason),
        };
        drop(peer);
        self.log_status_change(channel, result.err().unwrap_or_default());
    }

    /// Records that the peer closed a stream this node was reading, which is not an error.
    pub(crate) fn stopped_reading(&self, kind: StreamKind) {
        self.peer.lock().status_mut().handle_closed(Channel::Reader(kind));
        self.log_status_change(Channel::Reader(kind), "the peer ended its stream");
    }

    /// Logs when the peer becomes active or inactive. `channel` is the one whose status changed.
    fn log_status_change(&self, channel: Channel, reason: &str) {
        if self.is_remote() {
            return;
        }
        let is_active = self.peer.lock().status().active_since().is_some();
        if self.was_active.swap(is_active, Ordering::AcqRel) == is_active {
            return;
        }
        self.traffic.active(is_active);
        if is_active {
            tracing::info!(peer = %Logged(self.id), %channel, "peer became active");
        } else {
            tracing::warn!(peer = %Logged(self.id), %channel, reason, "peer became inactive");
        }
    }

    /// Records the result of a `POST`.
    pub(crate) fn record_post(&self, channel: Channel, message: &Message, result: Result<(), &str>) {
        if result.is_err() {
            self.traffic.not_sent();
        }
        let reports = self.peer.lock().handle_posted(Instant::now(), channel, message, result);
        self.report(&reports);
        self.log_status_change(channel, result.err().unwrap_or_default());
    }

    pub(crate) fn report(&self, reports: &Reports) {
        if self.is_remote() {
            return;
        }
        for report in reports {
            match report {
                Report::Unreachable => self.node.raft.report_unreachable(self.id),
                Report::SnapshotFinished => self.node.raft.report_snapshot(self.id, SnapshotStatus::Finished),
                Report::SnapshotFailed => self.node.raft.report_snapshot(self.id, SnapshotStatus::Failed),
            }
        }
    }

    pub(crate) fn url(&self) -> Uri {
        self.urls.lock().picked().clone()
    }

    pub(crate) fn url_failed(&self, url: &Uri) {
        self.urls.lock().handle_unreachable(url);
    }

    pub(crate) fn set_urls(&self, urls: PeerUrls) {
        *self.urls.lock() = urls;
    }

    /// Records the URLs advertised in a stream request. Logs an error if they alternate, which means that two
    /// nodes share an ID.
    pub(crate) fn record_announced_urls(&self, urls: &str) {
        let mut announced = self.announced.lock();
        if let Some(other) = announced.handle(urls)
            && self.clashes.admit().is_some()
        {
            tracing::error!(
                member = %Logged(self.id), one = other, other = urls,
                "two voters are running with the same ID; stop the one whose `cluster.voter.id` is wrong"
            );
        }
    }

    /// Records the state after a probe.
    pub(crate) fn set_probed(&self, status: ProbeStatus) {
        if let Some(round_trip) = status.round_trip {
            self.traffic.round_trip(round_trip);
        }
        if status.health == ProbeHealth::Healthy {
            *self.probe_response_at.lock() = Some(Instant::now());
        }
        *self.probed.lock() = Some(status);
    }

    /// The time of the latest successful probe.
    pub(crate) fn probe_response_at(&self) -> Option<Instant> {
        *self.probe_response_at.lock()
    }

    pub(crate) fn probed(&self) -> Option<ProbeStatus> {
        self.probed.lock().clone()
    }

    /// Signals all of the peer's tasks and streams to stop, without waiting for them.
    pub(crate) fn stop(&self) {
        self.peer.lock().stop();
        self.stop.cancel();
        self.tasks.close();
        for kind in StreamKind::ALL {
            self.waker(kind).wake();
        }
    }
}
