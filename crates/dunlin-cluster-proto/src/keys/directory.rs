//! One node's key directory, which keeps, claims and owns keys, and routes local messages between these
//! roles.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use dunlin_ids::{NodeId, SessionId};

use super::claims::Claims;
use super::keeper::Keeper;
use super::limits::REPORT_KEYS_MAX;
use super::message::{CallKey, ClaimResult, KeyMessage, KeyReport};
use super::owner::Owner;
use crate::Time;
use crate::directory::Placement;

/// One node's key directory. After any other call, call [`poll_output`](Self::poll_output) until it returns
/// `None`. Call [`handle_timeout`](Self::handle_timeout) when [`next_timeout`](Self::next_timeout) is
/// reached.
#[derive(Debug)]
pub struct KeyDirectory {
    node: NodeId,
    now: Time,
    /// Has no owners until the cluster's first view.
    placement: Arc<Placement>,
    /// Nodes reachable over an outbound link, plus this node.
    linked: BTreeSet<NodeId>,
    keeper: Keeper,
    claims: Claims,
    owner: Owner,
    out: VecDeque<KeyOutput>,
}

/// An action that a [`KeyDirectory`] asks its caller to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyOutput {
    /// Send a message to another node, preserving order.
    Send {
        /// The destination.
        to: NodeId,
        /// The message.
        message: KeyMessage,
    },
    /// A lookup completed.
    Found {
        /// The lookup's ID.
        search: u64,
        /// The node that keeps the key. If `None`, no node keeps it, and it is routed by hash for now.
        node: Option<NodeId>,
    },
}

impl KeyDirectory {
    /// Creates a directory with no view. Lookups wait for one.
    #[must_use]
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            now: Time::ZERO,
            placement: Arc::default(),
            linked: BTreeSet::from([node]),
            keeper: Keeper::default(),
            claims: Claims::default(),
            owner: Owner::new(node),
            out: VecDeque::new(),
        }
    }

    /// Returns whether this node keeps the key. If so, retains it for at least
    /// [`KEY_TIME`](super::limits::KEY_TIME).
    pub fn renew(&mut self, now: Time, key: CallKey) -> bool {
        self.keeper.renew(now, key)
    }

    /// Pins a key at least until the calling session ends. Returns `false` if this node doesn't keep the key.
    pub fn hold(&mut self, now: Time, key: CallKey, session: SessionId) -> bool {
        self.keeper.pin(now, key, session)
    }

    /// Unpins the keys of a session that ended.
    pub fn end_session(&mut self, now: Time, session: SessionId) {
        self.keeper.end_session(now, session);
    }

    /// Starts looking up a key's keeper, which becomes this node if there is no other. Returns the lookup's
    /// ID. [`KeyOutput::Found`] reports the result.
    pub fn find(&mut self, now: Time, key: CallKey) -> u64 {
        self.now = now;
        let search = self.claims.add(now, key);
        if self.keeper.renew(now, key) {
            self.finish(search, Some(self.node));
        } else {
            self.claim(search);
        }
        search
    }

    /// Applies a new view. Older views are ignored.
    pub fn handle_view(&mut self, now: Time, placement: &Arc<Placement>) {
        self.now = now;
        if placement.view() <= self.view() {
            return;
        }
        self.placement = placement.clone();
        self.owner.handle_view(placement);
        self.claims.repeat_where(|_| true);
        self.report(|_| true);
    }

    /// Sets the nodes that can keep keys, and whether each accepts new ones. Must be called before the first
    /// view.
    pub fn handle_nodes(&mut self, now: Time, nodes: BTreeMap<NodeId, bool>) {
        self.now = now;
        self.owner.handle_nodes(nodes);
    }

    /// Handles an outbound link going up or down. The link carries [`KeyMessage::is_from_opener`] messages
    /// and their responses.
    pub fn handle_link(&mut self, now: Time, node: NodeId, is_up: bool) {
        self.now = now;
        if !is_up {
            self.linked.remove(&node);
            self.claims.repeat_where(|owner| owner == node);
        } else if self.linked.insert(node) {
            self.report(|owner| owner == node);
        }
    }

    /// Handles an inbound link going up or down.
    pub fn handle_keeper_link(&mut self, now: Time, node: NodeId, is_up: bool) {
        self.now = now;
        self.owner.handle_link(node, is_up);
    }

    /// Handles a message from another node.
    pub fn handle_message(&mut self, now: Time, from: NodeId, message: KeyMessage) {
        self.now = now;
        match message {
            KeyMessage::Claim { id, view, key } => {
                let result = self.owner.handle_claim(from, view, key);
                self.send(from, KeyMessage::Claimed { id, view, key, result });
            }
            KeyMessage::Claimed { id, view, key, result } => self.handle_claimed(id, view, key, result),
            KeyMessage::Kept(report) => {
                let lost = self.owner.handle_kept(from, report);
                if !lost.is_empty() {
                    self.send(from, KeyMessage::Lost(lost));
                }
            }
            KeyMessage::Released(keys) => self.owner.handle_released(from, &keys),
            KeyMessage::Lost(keys) => self.keeper.remove(&keys.into_iter().collect()),
        }
    }

    /// Handles timeouts.
    pub fn handle_timeout(&mut self, now: Time) {
        self.now = now;
        let released = self.keeper.release_idle(now);
        self.release(released);
        let (late, repeated) = self.claims.handle_timeout(now);
        late.into_iter().for_each(|search| self.out.push_back(KeyOutput::Found { search, node: None }));
        repeated.into_iter().for_each(|search| self.claim(search));
    }

    /// When [`handle_timeout`](Self::handle_timeout) must be called next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        self.keeper.next_timeout().into_iter().chain(self.claims.next_timeout()).min()
    }

    /// Returns the next action to perform.
    pub fn poll_output(&mut self) -> Option<KeyOutput> {
        loop {
            match self.out.pop_front()? {
                KeyOutput::Send { to, message } if to == self.node => {
                    self.handle_message(self.now, to, message);
                }
                output => return Some(output),
            }
        }
    }

    /// The keys that this node keeps.
    pub fn keys(&self) -> impl Iterator<Item = CallKey> {
        self.keeper.keys()
    }

    fn view(&self) -> u64 {
        self.placement.view()
    }

    /// Sends a claim to the owner if one exists and is linked. Otherwise the claim is retried, even while a
    /// new cluster has no view yet.
    fn claim(&mut self, id: u64) {
        let Some(key) = self.claims.key(id) else { return };
        if let Some(owner) = self.placement.owner(key.partition())
            && self.linked.contains(&owner)
        {
            self.claims.set_owner(id, Some(owner));
            self.send(owner, KeyMessage::Claim { id, view: self.view(), key });
        }
    }

    fn handle_claimed(&mut self, id: u64, view: u64, key: CallKey, result: ClaimResult) {
        // The current view's owner doesn't know about a claim that a previous owner accepted.
        let result = if view == self.view() { result } else { ClaimResult::Later };
        match result {
            ClaimResult::At(node) if node == self.node => {
                let is_kept = self.keeper.add(self.now, key);
                if !is_kept {
                    self.release(vec![key]);
                }
                self.finish(id, if is_kept { Some(node) } else { None });
            }
            ClaimResult::At(node) => self.finish(id, Some(node)),
            ClaimResult::Unreached => self.finish(id, None),
            ClaimResult::Later => self.claims.set_owner(id, None),
        }
    }

    fn finish(&mut self, search: u64, node: Option<NodeId>) {
        if self.claims.end(search) {
            self.out.push_back(KeyOutput::Found { search, node });
        }
    }

    /// Notifies owners that this node no longer keeps these keys.
    fn release(&mut self, keys: Vec<CallKey>) {
        for (owner, keys) in self.by_owner(keys.into_iter()) {
            self.send(owner, KeyMessage::Released(keys));
        }
    }

    /// Sends owners the keys that this node keeps in their partitions.
    fn report(&mut self, is_meant: impl Fn(NodeId) -> bool) {
        let placement = self.placement.clone();
        let view = self.view();
        let mut by_owner = self.by_owner(self.keeper.keys());
        for owner in placement.nodes().iter().copied().filter(|owner| is_meant(*owner)) {
            let keys = by_owner.remove(&owner).unwrap_or_default();
            let mut chunks = keys.chunks(REPORT_KEYS_MAX).peekable();
            loop {
                let keys = chunks.next().map(<[CallKey]>::to_vec).unwrap_or_default();
                let is_last = chunks.peek().is_none();
                self.send(owner, KeyMessage::Kept(KeyReport { view, keys, is_last }));
                if is_last {
                    break;
                }
            }
        }
    }

    fn by_owner(&self, keys: impl Iterator<Item = CallKey>) -> BTreeMap<NodeId, Vec<CallKey>> {
        let mut by_owner: BTreeMap<NodeId, Vec<CallKey>> = BTreeMap::new();
        for key in keys {
            if let Some(owner) = self.placement.owner(key.partition()) {
                by_owner.entry(owner).or_default().push(key);
            }
        }
        by_owner
    }

    fn send(&mut self, to: NodeId, message: KeyMessage) {
        // The report on the next link covers whatever an owner misses while disconnected.
        if self.linked.contains(&to) || !message.is_from_opener() {
            self.out.push_back(KeyOutput::Send { to, message });
        }
    }
}
