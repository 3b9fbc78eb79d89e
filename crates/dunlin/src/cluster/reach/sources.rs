//! The groups that this node has subscribed to, and the senders that must know of them.
//!
//! Each change is an *announcement* with an ID. A sender confirms it behind all pushes that it has sent
//! before, so a confirmed group receives all later ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::{SenderPosition, Subscribe, Subscribed};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_registry::nodes::{NodeRecord, NodeTable};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::keys::{self, CLIENTS, Key};
use super::moves::Recipient;
use super::positions::Positions;
use super::seats::SeatKeys;
use super::source::Source;
use super::{may_have_sessions, other_nodes};
use crate::group::Groups;
use crate::service::BoxFuture;
use crate::session::{Session, SessionId};

/// Maximum keys in one frame, which is 512 KiB.
const FRAME_KEYS_MAX: usize = 65_536;

pub(super) struct Sources {
    by_node: BTreeMap<NodeId, Source>,
    /// The table that `by_node` reflects.
    nodes: Arc<NodeTable>,
    groups: BTreeMap<Key, Announced>,
    seats: SeatKeys,
    /// Whether this node wants the direct pushes.
    has_clients: bool,
    last_id: u64,
    /// The joins that wait for each announcement. Dropping a channel releases its join.
    waiting: BTreeMap<u64, Vec<oneshot::Sender<()>>>,
    join_timeout: Duration,
}

struct Announced {
    name: Arc<str>,
    id: u64,
}

impl Sources {
    pub(super) fn new(join_timeout: Duration, has_clients: bool) -> Self {
        Self {
            by_node: BTreeMap::new(),
            nodes: Arc::default(),
            groups: BTreeMap::new(),
            seats: SeatKeys::default(),
            has_clients,
            last_id: 0,
            waiting: BTreeMap::new(),
            join_timeout,
        }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Source> {
        self.by_node.get(&node)
    }

    pub(super) fn source(&mut self, now: Instant, node: NodeId) -> &mut Source {
        self.by_node.entry(node).or_insert_with(|| Source::new(now))
    }

    pub(super) fn name_of(&self, key: Key) -> Option<&Arc<str>> {
        self.groups.get(&key).map(|group| &group.name)
    }

    pub(super) fn names(&self) -> Vec<Arc<str>> {
        self.groups.values().map(|group| group.name.clone()).collect()
    }

    pub(super) fn handle_nodes(&mut self, now: Instant, nodes: &Arc<NodeTable>, own: &NodeRecord) {
        if Arc::ptr_eq(&self.nodes, nodes) || !may_have_sessions(own) {
            return;
        }

        self.nodes = nodes.clone();
        for node in other_nodes(nodes, own) {
            self.source(now, node.node_id());
        }
    }

    /// Returns the moved sessions that have waited in vain for a sender's pushes.
    pub(super) fn handle_time(&mut self, now: Instant, nodes: &NodeTable, timeout: Duration) -> Vec<Session> {
        let mut abandoned = Vec::new();
        for source in self.by_node.values_mut() {
            abandoned.extend(source.handle_time(now, timeout));
            if source.lags() {
                self.last_id += 1;
                source.announce(now, Subscribe { id: self.last_id, ..Subscribe::default() });
            }
        }

        for keys in self.seats.take_unused().chunks(FRAME_KEYS_MAX) {
            self.announce(now, &Subscribe { removed: keys.to_vec(), ..Subscribe::default() });
        }

        self.by_node.retain(|node, source| nodes.get(*node).is_some() || !source.is_outdated(now));
        self.release_joins(now);
        abandoned
    }

    pub(super) fn handle_linked(&mut self, now: Instant, peer: &Arc<Peer>) {
        let mut keys: Vec<Key> = self.groups.keys().copied().chain(self.seats.all()).collect();
        if self.has_clients {
            keys.push(CLIENTS);
        }

        let part = |keys: &[Key]| Subscribe { added: keys.to_vec(), ..Subscribe::default() };
        let mut frames: Vec<Subscribe> = keys.chunks(FRAME_KEYS_MAX).map(part).collect();
        let last = frames.pop().unwrap_or_default();
        self.last_id += 1;
        frames.push(Subscribe { id: self.last_id, is_first: true, ..last });

        self.source(now, peer.node_id()).handle_linked(now, peer, frames);
    }

    pub(super) fn handle_unlinked(&mut self, now: Instant, node: NodeId) {
        if let Some(source) = self.by_node.get_mut(&node) {
            source.handle_unlinked(now);
        }
        self.release_joins(now);
    }

    /// See [`Source::handle_subscribed`].
    pub(super) fn handle_subscribed<'a>(
        &mut self,
        now: Instant,
        node: NodeId,
        frame: &'a Subscribed,
    ) -> &'a [Key] {
        let timeout = self.join_timeout;
        let unsent = self.source(now, node).handle_subscribed(now, frame, timeout);
        self.release_joins(now);
        unsent
    }

    /// Subscribes to the direct pushes.
    pub(super) fn announce_clients(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.has_clients, true) {
            self.announce(now, &Subscribe { added: vec![CLIENTS], ..Subscribe::default() });
        }
    }

    pub(super) fn add_seat(&mut self, now: Instant, key: Key) {
        if self.seats.add(key) {
            self.announce(now, &Subscribe { added: vec![key], ..Subscribe::default() });
        }
    }

    pub(super) fn remove_seat(&mut self, key: Key) {
        self.seats.remove(key);
    }

    /// Announces those of these groups that have gained their first member or lost their last.
    ///
    /// It reads the groups' current state, so the order in which threads report their changes doesn't matter.
    pub(super) fn update<'a>(&mut self, now: Instant, groups: &Groups, names: impl Iterator<Item = &'a str>) {
        let mut frame = Subscribe::default();
        for name in names {
            let key = keys::of_group(name);
            let is_wanted = groups.find(name).is_some_and(|group| group.wants_broadcasts());
            if is_wanted && !self.groups.contains_key(&key) {
                frame.id = self.last_id + 1;
                frame.added.push(key);
                self.groups.insert(key, Announced { name: name.into(), id: frame.id });
            } else if !is_wanted && self.groups.remove(&key).is_some() {
                frame.removed.push(key);
            }
        }

        if !frame.added.is_empty() || !frame.removed.is_empty() {
            self.announce(now, &frame);
        }
    }

    fn announce(&mut self, now: Instant, frame: &Subscribe) {
        self.last_id = self.last_id.max(frame.id);
        for source in self.by_node.values_mut() {
            source.announce(now, frame.clone());
        }
    }

    /// Returns a future that waits until all senders know of a group, or `None` if they do.
    pub(super) fn confirmation(&mut self, now: Instant, key: Key) -> Option<BoxFuture<'static, ()>> {
        self.wait_for(now, self.groups.get(&key)?.id)
    }

    /// Returns a future that waits for all pushes that other nodes have sent here so far.
    pub(super) fn flush(&mut self, now: Instant) -> Option<BoxFuture<'static, ()>> {
        self.announce(now, &Subscribe { id: self.last_id + 1, ..Subscribe::default() });
        self.wait_for(now, self.last_id)
    }

    fn wait_for(&mut self, now: Instant, id: u64) -> Option<BoxFuture<'static, ()>> {
        if id <= self.confirmed(now) {
            return None;
        }

        let (release, released) = oneshot::channel();
        self.waiting.entry(id).or_default().push(release);
        let time = self.join_timeout;
        Some(Box::pin(async move { drop(timeout(time, released).await) }))
    }

    fn confirmed(&self, now: Instant) -> u64 {
        self.by_node.values().map(|source| source.confirmed(now, self.join_timeout)).min().unwrap_or(u64::MAX)
    }

    fn release_joins(&mut self, now: Instant) {
        if self.waiting.is_empty() {
            return;
        }

        let confirmed = self.confirmed(now);
        while let Some(oldest) = self.waiting.first_entry()
            && *oldest.key() <= confirmed
        {
            oldest.remove();
        }
    }

    pub(super) fn positions(&self, session: SessionId) -> Positions {
        let mut positions = Positions::default();
        for (node, source) in &self.by_node {
            positions.insert(*node, source.position(session));
        }
        positions
    }

    /// Forgets a session that moves away, and returns how far it has received each sender's pushes.
    pub(super) fn depart(&mut self, session: SessionId) -> Vec<SenderPosition> {
        self.by_node.iter_mut().map(|(node, source)| source.depart(*node, session)).collect()
    }

    /// Continues from the positions of a session that has moved here. Returns whether it has a gap.
    pub(super) fn arrive(
        &mut self,
        now: Instant,
        recipient: &Arc<Recipient>,
        positions: &BTreeMap<NodeId, SenderPosition>,
    ) -> bool {
        // The previous gate may have seen a new node first.
        for (node, _) in positions.iter().filter(|(_, position)| !position.is_unlinked) {
            self.source(now, *node);
        }

        self.last_id += 1;
        let mut has_gap = false;
        for (node, source) in &mut self.by_node {
            has_gap |= source.arrive(now, self.last_id, recipient, positions.get(node).copied());
        }
        has_gap
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        for source in self.by_node.values_mut() {
            source.remove(session);
        }
    }
}
