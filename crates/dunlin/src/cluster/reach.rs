//! Carries pushes and requests for groups, users and sessions between nodes.
//! `docs/design/020-names.md` describes the protocol.
//!
//! Every node that can have sessions dials all others, and *subscribes* to the groups in which it has
//! members. A sender's broadcasts return on that link, in order with its responses and other pushes.
//!
//! - `sending.rs` sends. `subscribers.rs` tracks who wants what, and `journal.rs` keeps the recent pushes.
//! - `receiving.rs` delivers. `sources.rs` announces this node's groups, and `source.rs` follows one sender.
//! - `joins.rs` keeps a session from being a member twice, and `moves.rs` moves it between gates.
//! - `takeovers.rs` holds broadcasts back during a join, and `positions.rs` says which ones to skip.
//! - `arbitration.rs` lets the gate end a second membership that a join has missed.
//! - `holders.rs` finds the nodes that a takeover or an arbitration has to ask.
//! - `flushes.rs` keeps a join, a leave or a kick behind an earlier broadcast.
//! - `seats.rs` announces the users that have seats in this node's rooms.
//! - `keys.rs` derives the digests of names, and `frames.rs` converts pushes.
//!
//! Invariants: a recipient gets one sender's pushes once and in order, or a gap notice. One lock orders
//! numbering a push, finding its recipients and moving a session. No application code runs under that lock.

mod arbitration;
mod flushes;
mod frames;
mod holders;
mod joins;
mod journal;
mod keys;
mod moves;
mod positions;
mod receiving;
mod seats;
mod sending;
mod source;
mod sources;
mod subscribers;
mod takeovers;

use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_cluster_proto::frame::FrameMessage;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeTable};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use self::moves::Transits;
use self::sources::Sources;
use self::subscribers::Subscribers;
use self::takeovers::Takeovers;
use super::mesh::delivery::notify;
use super::mesh::{Mesh, is_gate};
use super::subsystem::{Link, Sender, Subsystem};
use crate::event::SessionGap;
use crate::group::LocalGroup;
use crate::session::Session;

/// How long a join waits for another node to confirm it. A frozen node must not stall the cluster's logins.
const JOIN_TIMEOUT: Duration = Duration::from_millis(500);
/// How often deadlines are checked, and an overloaded link is tried again.
const TICK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct ClusterReach {
    mesh: Arc<Mesh>,
    /// For the futures that wait for other nodes.
    weak: Weak<Self>,
    state: Mutex<State>,
}

struct State {
    subscribers: Subscribers,
    sources: Sources,
    transits: Transits,
    takeovers: Takeovers,
    /// The application can seed the thread's generator, and a repeated ID would make gates drop a push.
    dedup_ids: fastrand::Rng,
    /// The last number that was offered as a membership's stamp.
    last_stamp: u64,
}

impl State {
    /// Returns the stamp that identifies a membership, or `None` if it has ended.
    fn stamp(&mut self, group: &LocalGroup, member: &Session) -> Option<u64> {
        self.last_stamp += 1;
        group.stamp(member.id(), self.last_stamp)
    }
}

impl ClusterReach {
    pub(super) fn new(mesh: Arc<Mesh>) -> Arc<Self> {
        let state = Mutex::new(State {
            subscribers: Subscribers::new(mesh.waits.progress),
            sources: Sources::new(JOIN_TIMEOUT * mesh.waits.slowness, is_gate(&mesh.record)),
            transits: Transits::default(),
            takeovers: Takeovers::default(),
            dedup_ids: fastrand::Rng::with_seed(mesh.id().0),
            last_stamp: 0,
        });
        Arc::new_cyclic(|weak| Self { mesh, weak: weak.clone(), state })
    }

    /// Dials each node that the registry lists, and handles the deadlines.
    async fn maintain(self: Arc<Self>) {
        let mut nodes = self.mesh.links.subscribe();
        loop {
            nodes.mark_unchanged();
            self.dial_others();
            self.handle_time();
            if let Ok(Err(_)) = timeout(TICK_INTERVAL, nodes.changed()).await {
                return;
            }
        }
    }

    fn dial_others(&self) {
        if may_have_sessions(&self.mesh.record) {
            for node in other_nodes(&self.mesh.nodes(), &self.mesh.record) {
                self.mesh.links.keep_dialing(node.node_id());
            }
        }
    }

    fn handle_time(&self) {
        let now = Instant::now();
        let nodes = self.mesh.nodes();

        let mut state = self.state.lock();
        state.subscribers.handle_nodes(now, &nodes, &self.mesh.record);
        state.subscribers.handle_time(now);
        state.transits.handle_time(now, self.mesh.waits.absence);
        state.sources.handle_nodes(now, &nodes, &self.mesh.record);
        let abandoned = state.sources.handle_time(now, &nodes, self.mesh.waits.absence);
        drop(state);

        report_gaps(&abandoned);
    }

    fn handle_linked(&self, node: NodeId) {
        // The links may hold their table's lock while they report an event, so read it before locking.
        let Some(peer) = self.mesh.links.peer_or_expired(node) else { return };
        if may_have_sessions(&self.mesh.record) && !peer.record().is_bridged() {
            self.state.lock().sources.handle_linked(Instant::now(), &peer);
        }
    }
}

impl Subsystem for Arc<ClusterReach> {
    fn begin(&self) {
        self.mesh.links.spawn(self.clone().maintain());
    }

    fn handle_link(&self, link: Link, is_up: bool) {
        match (link, is_up) {
            (Link::To(node), true) => self.handle_linked(node),
            (Link::To(node), false) => self.state.lock().sources.handle_unlinked(Instant::now(), node),
            (Link::From(node), true) => {
                // A Go gate takes no part, so the nodes that its clients have called act for it.
                if self.mesh.gate(node).is_some_and(|gate| gate.is_bridged) {
                    self.state.lock().sources.announce_clients(Instant::now());
                }
            }
            (Link::From(node), false) => self.state.lock().subscribers.handle_unlinked(node),
        }
    }

    fn handle_frame(&self, sender: Sender<'_>, message: FrameMessage) -> Option<FrameMessage> {
        match (sender, message) {
            (Sender::Gate(gate), FrameMessage::Subscribe(frame)) => {
                self.state.lock().subscribers.handle_subscribe(Instant::now(), gate, &frame);
            }
            (Sender::Gate(gate), FrameMessage::CatchUp(frame)) => {
                self.state.lock().subscribers.handle_catch_up(gate, &frame);
            }
            (Sender::Gate(_), FrameMessage::ReachAnswer(frame)) => {
                self.state.lock().subscribers.handle_response(sender.node(), frame);
            }
            (Sender::Peer(peer), FrameMessage::Subscribed(frame)) => {
                self.handle_subscribed(peer.node_id(), &frame);
            }
            (Sender::Peer(peer), FrameMessage::Broadcast(frame)) => self.handle_broadcast(peer, frame),
            (Sender::Peer(peer), FrameMessage::CaughtUp(frame)) => {
                self.handle_caught_up(peer.node_id(), frame);
            }
            (Sender::Peer(peer), FrameMessage::ReachRequest(frame)) => self.handle_request(peer, &frame),
            (_, message) => return Some(message),
        }
        None
    }
}

/// Lists the other dunlin nodes, except this node's previous process, whose record stays for a while.
fn other_nodes<'a>(nodes: &'a NodeTable, own: &'a NodeRecord) -> impl Iterator<Item = &'a NodeRecord> {
    nodes.iter().filter(move |node| !node.is_bridged() && !is_same_place(node, own))
}

/// Whether two records belong to one process, or to two of which one has replaced the other.
fn is_same_place(one: &NodeRecord, other: &NodeRecord) -> bool {
    one.name == other.name && one.urls == other.urls
}

fn may_have_sessions(node: &NodeRecord) -> bool {
    is_gate(node) || !node.services.is_empty()
}

fn report_gaps(sessions: &[Session]) {
    for session in sessions {
        notify(session, &SessionGap::counted(SessionGap::LINK));
    }
}
