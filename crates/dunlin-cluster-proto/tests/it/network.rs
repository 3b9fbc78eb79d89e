//! Links between simulated nodes. Messages are delayed or lost but stay in order, and the two ends detect a
//! broken link at different times.

use std::collections::{BTreeMap, VecDeque};

use dunlin_cluster_proto::keys::KeyMessage;
use dunlin_cluster_proto::logins::Message;
use dunlin_cluster_proto::rooms::RoomMessage;
use dunlin_ids::NodeId;
use fastrand::Rng;

/// How long a node may take to restore a lost link.
const COMEBACK_MS: u64 = 1_000;

/// A message with the link that carries it.
pub(crate) trait Routed {
    /// Whether messages that are sent one after another arrive together.
    const IS_BATCHED: bool;

    /// Whether it travels on the link dialed by its sender rather than by its receiver.
    fn is_from_dialer(&self) -> bool;
}

impl Routed for Message {
    const IS_BATCHED: bool = false;

    fn is_from_dialer(&self) -> bool {
        self.is_for_owner()
    }
}

impl Routed for RoomMessage {
    const IS_BATCHED: bool = true;

    fn is_from_dialer(&self) -> bool {
        self.is_from_opener()
    }
}

impl Routed for KeyMessage {
    const IS_BATCHED: bool = true;

    fn is_from_dialer(&self) -> bool {
        self.is_from_opener()
    }
}

/// An event at one end of a link.
pub(crate) enum News<M> {
    /// A message for a node, from another one.
    Message { to: NodeId, from: NodeId, message: M },
    /// An outbound link went up or down.
    Link { node: NodeId, owner: NodeId, is_up: bool },
    /// An inbound link went up or down.
    GateLink { node: NodeId, gate: NodeId, is_up: bool },
    /// An inbound link failed to reconnect.
    GateLost { node: NodeId, gate: NodeId },
}

/// A link, keyed by its dialing and accepting nodes.
struct Link<M> {
    is_up_at_dialer: bool,
    is_up_at_owner: bool,
    to_owner: VecDeque<(u64, M)>,
    to_dialer: VecDeque<(u64, M)>,
    redial_at: u64,
    /// When each end notices that nothing arrives any more.
    ends_at: Option<(u64, u64)>,
    lost_at: Option<u64>,
}

impl<M> Default for Link<M> {
    fn default() -> Self {
        Self {
            is_up_at_dialer: false,
            is_up_at_owner: false,
            to_owner: VecDeque::new(),
            to_dialer: VecDeque::new(),
            redial_at: 0,
            ends_at: None,
            lost_at: None,
        }
    }
}

/// All links.
pub(crate) struct Network<M> {
    links: BTreeMap<(NodeId, NodeId), Link<M>>,
    /// Whether messages overtake each other.
    loses_order: bool,
}

impl<M: Routed> Network<M> {
    pub(crate) fn new(loses_order: bool) -> Self {
        Self { links: BTreeMap::new(), loses_order }
    }

    /// Sends a message, which is lost if there is no link.
    pub(crate) fn send(&mut self, (from, to): (NodeId, NodeId), message: M, now: u64, rng: &mut Rng) {
        let is_for_owner = message.is_from_dialer();
        let ends = if is_for_owner { (from, to) } else { (to, from) };
        let Some(link) = self.links.get_mut(&ends) else { return };
        let (queue, is_up) = if is_for_owner {
            (&mut link.to_owner, link.is_up_at_dialer)
        } else {
            (&mut link.to_dialer, link.is_up_at_owner)
        };
        if is_up {
            let earliest = queue.back().map_or(now, |(due, _)| *due).max(now);
            let delay = rng.u64(0..30);
            let due = if M::IS_BATCHED { earliest.max(now + delay) } else { earliest + delay };
            queue.push_back((due, message));
            let last = queue.len() - 1;
            if self.loses_order && last > 0 && rng.bool() {
                let due = queue[last].0;
                queue.swap(last - 1, last);
                (queue[last - 1].0, queue[last].0) = (due, due);
            }
        }
    }

    /// Advances time. `reach` returns whether two nodes are running and can reach each other.
    pub(crate) fn advance(
        &mut self,
        nodes: &[NodeId],
        now: u64,
        rng: &mut Rng,
        reach: impl Fn(NodeId, NodeId) -> bool,
    ) -> Vec<News<M>> {
        for dialer in nodes {
            for owner in nodes.iter().filter(|owner| *owner != dialer) {
                self.links.entry((*dialer, *owner)).or_default();
            }
        }
        let mut news = Vec::new();
        for ((dialer, owner), link) in &mut self.links {
            news.extend(link.advance((*dialer, *owner), now, rng, reach(*dialer, *owner)));
        }
        news
    }
}

impl<M> Link<M> {
    fn advance(
        &mut self,
        (dialer, owner): (NodeId, NodeId),
        now: u64,
        rng: &mut Rng,
        is_reached: bool,
    ) -> Vec<News<M>> {
        let mut news = Vec::new();
        if is_reached && !self.is_up_at_dialer && now >= self.redial_at {
            if self.is_up_at_owner {
                news.push(News::GateLink { node: owner, gate: dialer, is_up: false });
            }
            *self = Self { is_up_at_dialer: true, is_up_at_owner: true, ..Self::default() };
            news.push(News::GateLink { node: owner, gate: dialer, is_up: true });
            news.push(News::Link { node: dialer, owner, is_up: true });
        }
        if is_reached && self.ends_at.is_none() {
            while let Some(message) = pop_due(&mut self.to_owner, now) {
                news.push(News::Message { to: owner, from: dialer, message });
            }
            while let Some(message) = pop_due(&mut self.to_dialer, now) {
                news.push(News::Message { to: dialer, from: owner, message });
            }
        } else if self.is_up_at_dialer || self.is_up_at_owner {
            let silence_ms = [rng.u64(1_500..2_500), rng.u64(1_500..2_500)];
            self.ends_at.get_or_insert((now + silence_ms[0], now + silence_ms[1]));
        }
        if let Some((at_dialer, at_owner)) = self.ends_at {
            if self.is_up_at_dialer && now >= at_dialer {
                (self.is_up_at_dialer, self.redial_at) = (false, now + 100);
                news.push(News::Link { node: dialer, owner, is_up: false });
            }
            if self.is_up_at_owner && now >= at_owner {
                (self.is_up_at_owner, self.lost_at) = (false, Some(now + COMEBACK_MS));
                news.push(News::GateLink { node: owner, gate: dialer, is_up: false });
            }
        }
        if self.lost_at.take_if(|at| *at <= now).is_some() {
            news.push(News::GateLost { node: owner, gate: dialer });
        }
        news
    }
}

/// The first message, if it has arrived.
fn pop_due<M>(queue: &mut VecDeque<(u64, M)>, now: u64) -> Option<M> {
    queue.front().filter(|(due, _)| *due <= now)?;
    queue.pop_front().map(|(_, message)| message)
}
