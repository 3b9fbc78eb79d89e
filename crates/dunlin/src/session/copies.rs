//! Tracks the nodes that handle a session's calls. Each of them keeps a *copy*.
//!
//! A node ends its copy when the link is lost, so a new link's first call carries the full state.
//! `replication.rs` sends the changes after that.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{Client, Holding};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use tokio::time::Instant;

use super::{Session, SessionClosed};

/// The nodes that have a copy of a session, and the node to which each of its services is pinned.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    nodes: Vec<CopyNode>,
    /// Sticky services, each with the node that receives its calls.
    bound: Vec<(Arc<str>, NodeId)>,
}

#[derive(Debug)]
struct CopyNode {
    peer: Arc<Peer>,
    /// The generation of the link that last carried the full state.
    link: u64,
    /// What the node last reported (`handle/holding.rs`). After a move, it's `State` until the next report.
    holding: Holding,
}

/// The state of a node's copy before the session's next call arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyState {
    Missing,
    /// The node has ended its copy.
    Stale,
    /// The copy includes every change that was sent.
    Current,
}

impl Copies {
    /// Restores the pinned services of a session that has moved to this gate.
    pub(crate) fn moved(bound: impl IntoIterator<Item = (String, u64)>) -> Self {
        let bound = bound.into_iter().map(|(service, node)| (service.into(), NodeId(node))).collect();
        Self { nodes: Vec::new(), bound }
    }

    pub(crate) fn bound_nodes(&self) -> impl Iterator<Item = (String, u64)> {
        self.bound.iter().map(|(service, node)| (service.to_string(), node.0))
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = &Arc<Peer>> {
        self.nodes.iter().map(|copy| &copy.peer)
    }

    /// Marks the node's copy as current, and returns its previous state.
    fn renew(&mut self, peer: &Arc<Peer>) -> CopyState {
        let link = peer.generation();
        match self.nodes.iter_mut().find(|copy| copy.peer.node_id() == peer.node_id()) {
            Some(copy) if copy.link == link => CopyState::Current,
            Some(copy) => {
                copy.link = link;
                CopyState::Stale
            }
            None => {
                self.nodes.push(CopyNode { peer: peer.clone(), link, holding: Holding::Nothing });
                CopyState::Missing
            }
        }
    }

    /// Registers a copy that another gate has created, and that may hold anything.
    fn adopt(&mut self, peer: &Arc<Peer>) {
        self.renew(peer);
        self.set_holding(peer.node_id(), Holding::State);
    }

    fn set_holding(&mut self, node: NodeId, holding: Holding) {
        if let Some(copy) = self.nodes.iter_mut().find(|copy| copy.peer.node_id() == node) {
            copy.holding = holding;
        }
    }

    fn outdate(&mut self, node: NodeId) {
        if let Some(copy) = self.nodes.iter_mut().find(|copy| copy.peer.node_id() == node) {
            copy.link = u64::MAX;
        }
    }

    fn bound(&self, service: &str) -> Option<NodeId> {
        self.bound.iter().find(|(bound, _)| **bound == *service).map(|(_, node)| *node)
    }

    fn bind(&mut self, service: &str, node: NodeId) {
        match self.bound.iter_mut().find(|(bound, _)| **bound == *service) {
            Some((_, known)) => *known = node,
            None => self.bound.push((service.into(), node)),
        }
    }

    fn forget(&mut self, node: NodeId) {
        self.nodes.retain(|copy| copy.peer.node_id() != node);
        self.bound.retain(|(_, bound)| *bound != node);
    }
}

/// The gate's side of replication.
impl Session {
    /// Returns the node to which this session's calls to `service` are pinned.
    pub(crate) fn bound(&self, service: &str) -> Option<NodeId> {
        self.state().as_ref()?.copies.as_ref()?.bound(service)
    }

    /// Pins this session's calls to `service` to a node.
    pub(crate) fn bind_service(&self, service: &str, node: NodeId) {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if !state.is_over {
            state.copies.get_or_insert_default().bind(service, node);
        }
    }

    /// Unpins and returns the services that are pinned to a node.
    pub(crate) fn unbind_node(&self, node: NodeId) -> Vec<Arc<str>> {
        let mut guard = self.state();
        let Some(copies) = guard.as_mut().and_then(|state| state.copies.as_mut()) else { return Vec::new() };
        copies.bound.extract_if(.., |(_, bound)| *bound == node).map(|(service, _)| service).collect()
    }

    pub(crate) fn forget_node(&self, node: NodeId) {
        if let Some(copies) = self.state().as_mut().and_then(|state| state.copies.as_mut()) {
            copies.forget(node);
        }
    }

    /// Records that a node has ended its copy, so that the next call to it carries the full state.
    pub(crate) fn outdate_copy(&self, node: NodeId) {
        if let Some(copies) = self.state().as_mut().and_then(|state| state.copies.as_mut()) {
            copies.outdate(node);
        }
    }

    /// Records what a node with a copy holds for the session.
    pub(crate) fn set_holding_on(&self, node: NodeId, holding: Holding) {
        if let Some(copies) = self.state().as_mut().and_then(|state| state.copies.as_mut()) {
            copies.set_holding(node, holding);
        }
    }

    /// Returns what the session would lose with a node, including its seats. That may be anything if the node
    /// can't have reported it: it runs Go's nano, or doesn't know this gate yet.
    pub(crate) fn holding_on(&self, node: NodeId) -> Holding {
        if self.has_membership(|membership| membership.host() == Some(node)) {
            return Holding::State;
        }

        let reported = self.with_copies(|copies| {
            let copy = copies.nodes.iter().find(|copy| copy.peer.node_id() == node)?;
            if copy.peer.record().is_bridged() { None } else { Some(copy.holding) }
        });
        reported.flatten().unwrap_or(Holding::State)
    }

    pub(crate) fn replace_copies(&self, copies: Copies) -> Option<Box<Copies>> {
        self.state().get_or_insert_default().copies.replace(Box::new(copies))
    }

    /// Registers an existing copy after this node becomes the session's gate.
    pub(crate) fn add_copy(&self, peer: &Arc<Peer>) {
        self.state().get_or_insert_default().copies.get_or_insert_default().adopt(peer);
    }

    /// Returns the node's peer, if the node has a copy.
    pub(crate) fn copy_on(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.with_copies(|copies| copies.peers().find(|peer| peer.node_id() == node).cloned())?
    }

    pub(crate) fn with_copies<R>(&self, read: impl FnOnce(&Copies) -> R) -> Option<R> {
        self.state().as_ref()?.copies.as_deref().map(read)
    }

    /// Tells the nodes to stop delaying their responses to the session's notifications: another call is
    /// waiting.
    pub(crate) fn hurry_calls(&self) {
        self.with_copies(|copies| copies.peers().for_each(|peer| peer.hurry()));
    }

    /// Whether every node with a copy can follow the session to another gate. A Go nano node can't.
    pub(crate) fn can_move(&self) -> bool {
        self.with_copies(|copies| copies.peers().all(|peer| !peer.record().is_bridged())).unwrap_or(true)
    }

    pub(crate) fn take_copies(&self) -> Option<Box<Copies>> {
        let mut guard = self.state();
        let state = guard.as_mut()?;
        debug_assert!(state.is_over, "a session that has not ended may get more copies");
        state.copies.take()
    }

    /// Sends one of the session's calls to a node. `send` receives the copy's state and, unless the copy is
    /// current, the full session state. The session can't end while `send` runs, so the node sees the call
    /// before the end.
    pub(crate) fn send_to<T, E>(
        &self,
        peer: &Arc<Peer>,
        send: impl FnOnce(CopyState, Option<Client>) -> Result<T, E>,
    ) -> Result<Result<T, E>, SessionClosed> {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if state.is_over {
            return Err(SessionClosed);
        }

        let copy = state.copies.get_or_insert_default().renew(peer);
        let needs_state = copy != CopyState::Current;

        let client = if needs_state { Some(self.describe(state)) } else { None };
        let sent = send(copy, client);
        // The link has rejected the state along with the call, so the next call must carry it.
        if needs_state && sent.is_err() {
            state.copies.get_or_insert_default().outdate(peer.node_id());
        }
        Ok(sent)
    }

    /// Sends the full state to a node with `send`, and registers its copy if that succeeds. No change can
    /// fall in between.
    pub(crate) fn announce_to(&self, peer: &Arc<Peer>, send: impl FnOnce(Client) -> bool) -> bool {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        let is_sent = send(self.describe(state));
        if is_sent {
            state.copies.get_or_insert_default().adopt(peer);
        }
        is_sent
    }

    /// Whether this node learned of the session's user no later than `time`.
    pub(crate) fn was_bound_by(&self, time: Instant) -> bool {
        self.state().as_ref().and_then(|state| state.bound_at).is_some_and(|at| at <= time)
    }
}
