//! The sender's view of the other nodes: which groups each one wants, and which responses it owes.
//!
//! Invariant: a subscriber receives ascending numbers. It learns of a push that it has missed before any
//! frame with a higher number.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster_proto::frame::{
    Broadcast, CatchUp, CaughtUp, Frame, ReachAnswer, ReachRequest, Subscribe, Subscribed,
};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::journal::Journal;
use super::keys::{self, CLIENTS, Key, Keys};
use super::{may_have_sessions, other_nodes};
use crate::cluster::mesh::gate_link::GateLink;
use crate::cluster::mesh::is_gate;
use crate::reach::Scope;
use crate::session::RemoteGate as _;

/// One node's response. The channel is closed if that node can't be asked, or its link ends.
pub(super) type Response = (NodeId, oneshot::Receiver<Bytes>);

pub(super) struct Subscribers {
    journal: Journal,
    by_node: BTreeMap<NodeId, Subscriber>,
    /// The table that `by_node` reflects.
    nodes: Arc<NodeTable>,
    last_request: u64,
    /// How long requests wait for a new node's first link.
    link_timeout: Duration,
}

struct Subscriber {
    is_gate: bool,
    is_joining: bool,
    /// Whether a caller has given up on it since its last response.
    is_stalled: bool,
    /// The latest number when this node learned of it. Its first link receives the later pushes.
    since: u64,
    /// Until when its first link is awaited. `None` once it has had one.
    expected_until: Option<Instant>,
    subscription: Option<Subscription>,
    /// The keys of its last link, until the next one has announced its own.
    lost_keys: HashSet<Key>,
    waiting: BTreeMap<u64, WaitingCaller>,
}

struct WaitingCaller {
    responder: oneshot::Sender<Bytes>,
    /// A request that awaits the first link. Pushes do that in the journal.
    unsent: Option<ReachRequest>,
}

/// What a subscriber has announced on its current link.
struct Subscription {
    gate: Weak<GateLink>,
    keys: HashSet<Key>,
    /// Whether its first list of keys is complete.
    is_ready: bool,
    /// The number after which the link has rejected a push. Later ones are dropped until that is reported.
    rejected_after: Option<u64>,
}

impl Subscribers {
    pub(super) fn new(link_timeout: Duration) -> Self {
        let journal = Journal::default();
        Self { journal, by_node: BTreeMap::new(), nodes: Arc::default(), last_request: 0, link_timeout }
    }

    pub(super) const fn journal(&self) -> &Journal {
        &self.journal
    }

    pub(super) fn is_linked(&self, node: NodeId) -> bool {
        self.by_node.get(&node).is_some_and(|subscriber| subscriber.ready().is_some())
    }

    /// Whether another node has members in a group.
    pub(super) fn has_holder(&self, key: Key) -> bool {
        self.holders(key).next().is_some()
    }

    /// The linked nodes that have subscribed to a key.
    pub(super) fn holders(&self, key: Key) -> impl Iterator<Item = NodeId> {
        let holds =
            move |subscriber: &Subscriber| subscriber.ready().is_some_and(|ready| ready.wants(&[key]));
        self.by_node.iter().filter(move |(_, subscriber)| holds(subscriber)).map(|(node, _)| *node)
    }

    /// The nodes that had subscribed to a key when their links were lost.
    pub(super) fn lost_holders(&self, key: Key) -> impl Iterator<Item = NodeId> {
        let nodes = self.by_node.iter().filter(move |(_, subscriber)| subscriber.lost_keys.contains(&key));
        nodes.map(|(node, _)| *node)
    }

    /// The nodes that have joined the cluster, but have never had a link to this one.
    pub(super) fn never_linked(&self) -> impl Iterator<Item = NodeId> {
        let is_new = |subscriber: &Subscriber| !subscriber.is_joining && subscriber.expected_until.is_some();
        self.by_node.iter().filter(move |(_, subscriber)| is_new(subscriber)).map(|(node, _)| *node)
    }

    pub(super) fn has_nodes(&self) -> bool {
        !self.by_node.is_empty()
    }

    pub(super) fn handle_nodes(&mut self, now: Instant, nodes: &Arc<NodeTable>, own: &NodeRecord) {
        if Arc::ptr_eq(&self.nodes, nodes) {
            return;
        }
        self.nodes = nodes.clone();
        self.by_node.retain(|id, subscriber| subscriber.subscription.is_some() || nodes.get(*id).is_some());

        let deadline = now + self.link_timeout;
        let since = self.journal.last_number();
        for node in other_nodes(nodes, own).filter(|node| may_have_sessions(node)) {
            let subscriber =
                self.by_node.entry(node.node_id()).or_insert_with(|| Subscriber::new(since, deadline));
            // A node dials the others only once it has joined.
            if subscriber.is_joining && subscriber.expected_until.is_some() {
                subscriber.expected_until = Some(deadline);
            }
            subscriber.is_gate = is_gate(node);
            subscriber.is_joining = node.state() == NodeState::Joining;
        }
    }

    pub(super) fn handle_time(&mut self, now: Instant) {
        self.journal.handle_time(now);
        for subscriber in self.by_node.values_mut() {
            let waiting_count = subscriber.waiting.len();
            subscriber.waiting.retain(|_, caller| !caller.responder.is_closed());
            subscriber.is_stalled |= subscriber.waiting.len() < waiting_count;
            if let Some(subscription) = subscriber.ready_mut()
                && subscription.rejected_after.is_some()
            {
                subscription.report(&self.journal, Subscribed::default());
            }
        }
    }

    pub(super) fn handle_unlinked(&mut self, node: NodeId) {
        if let Some(subscriber) = self.by_node.get_mut(&node)
            && let Some(subscription) = subscriber.subscription.take()
        {
            subscriber.lost_keys.extend(subscription.keys);
            subscriber.expected_until = None;
            subscriber.waiting.clear();
        }
    }

    /// Numbers a push, and sends it to the nodes that want it. Returns their responses if it `is_counted`.
    pub(super) fn push(
        &mut self,
        now: Instant,
        mut frame: Broadcast,
        keys: Keys,
        is_counted: bool,
    ) -> Vec<Response> {
        frame.number = self.journal.last_number() + 1;
        if is_counted {
            self.last_request += 1;
            frame.request = self.last_request;
        }

        let topics = topics_of(&frame, &keys);
        let mut responses = Vec::new();
        for (node, subscriber) in &mut self.by_node {
            if !subscriber.may_want(topics) {
                continue;
            }
            let may_respond = match subscriber.ready_mut() {
                Some(subscription) => subscription.push(&frame),
                None => subscriber.is_expected(now),
            };
            if is_counted {
                responses.push((*node, subscriber.await_response(frame.request, may_respond, None)));
            }
        }

        let forgotten = self.journal.forgotten();
        self.journal.add(now, keys, frame);
        if self.journal.forgotten() > forgotten {
            // A quiet subscriber's position must not fall behind what the journal can vouch for.
            self.report_to_all(&Subscribed::default());
        }
        responses
    }

    pub(super) fn ask(&mut self, now: Instant, scope: Scope<'_>, kind: &str, body: Bytes) -> Vec<Response> {
        self.last_request += 1;
        let request = ReachRequest { id: self.last_request, kind: kind.to_owned(), body };
        let topic = match scope {
            Scope::Gates => Some(CLIENTS),
            Scope::Holders(name) => Some(keys::of_group(name)),
            Scope::All | Scope::Nodes(_) => None,
        };

        let mut responses = Vec::new();
        for (node, subscriber) in &mut self.by_node {
            let is_asked = match (scope, topic) {
                (Scope::Nodes(named), _) => named.contains(node),
                (_, Some(topic)) => subscriber.may_want(&[topic]),
                (_, None) => subscriber.ready().is_some() || !subscriber.is_joining,
            };
            if !is_asked {
                continue;
            }

            let (may_respond, unsent) = match subscriber.ready() {
                Some(subscription) => (subscription.send(request.clone()), None),
                None => (subscriber.is_expected(now), Some(request.clone())),
            };
            responses.push((*node, subscriber.await_response(request.id, may_respond, unsent)));
        }
        responses
    }

    /// Sends a request without a body to the nodes that `is_asked` selects by their IDs and keys. Returns the
    /// responses that are worth waiting for.
    pub(super) fn flush(
        &mut self,
        kind: &str,
        is_asked: impl Fn(NodeId, &HashSet<Key>) -> bool,
    ) -> Vec<oneshot::Receiver<Bytes>> {
        self.last_request += 1;
        let id = self.last_request;

        let mut responses = Vec::new();
        for (node, subscriber) in &mut self.by_node {
            let Some(subscription) = subscriber.ready() else { continue };
            if subscription.rejected_after.is_some() || !is_asked(*node, &subscription.keys) {
                continue;
            }

            // A stalled node is asked too, because its response ends the stall.
            let is_sent = subscription.send(ReachRequest { id, kind: kind.to_owned(), body: Bytes::new() });
            if is_sent && !subscriber.is_stalled {
                responses.push(subscriber.await_response(id, true, None));
            }
        }
        responses
    }

    pub(super) fn handle_response(&mut self, node: NodeId, ReachAnswer { id, body }: ReachAnswer) {
        let Some(subscriber) = self.by_node.get_mut(&node) else { return };
        subscriber.is_stalled = false;
        if let Some(caller) = subscriber.waiting.remove(&id) {
            // The caller may have stopped waiting.
            caller.responder.send(body).ok();
        }
    }

    /// Tells every subscriber the latest number.
    pub(super) fn report_to_all(&mut self, frame: &Subscribed) {
        for subscription in self.by_node.values_mut().filter_map(Subscriber::ready_mut) {
            subscription.report(&self.journal, frame.clone());
        }
    }

    pub(super) fn handle_subscribe(&mut self, now: Instant, gate: &Arc<GateLink>, frame: &Subscribe) {
        let journal = &self.journal;
        let new = || Subscriber::new(journal.last_number(), now);
        let subscriber = self.by_node.entry(gate.node()).or_insert_with(new);
        let subscription = subscriber.subscription.get_or_insert_with(|| Subscription::new(gate));
        for key in &frame.removed {
            subscription.keys.remove(key);
        }
        subscription.keys.extend(&frame.added);

        if frame.is_first {
            subscriber.begin(journal, frame);
        } else if frame.id != 0 {
            let after = frame.after.unwrap_or(0);
            let unsent = frame.added.iter().copied().filter(|key| journal.has_sent(*key, after)).collect();
            subscription.report(journal, Subscribed { id: frame.id, unsent, ..Subscribed::default() });
        }
    }

    pub(super) fn handle_catch_up(&self, gate: &GateLink, request: &CatchUp) {
        let keys: HashSet<Key> = request.keys.iter().copied().collect();
        let missed =
            self.journal.after(request.after).filter(|entry| entry.keys.iter().any(|key| keys.contains(key)));
        let pushes = missed.map(|entry| entry.frame.clone()).collect();
        let has_gap = keys.iter().any(|key| self.journal.has_evicted(*key, request.after));

        let CatchUp { id, session, .. } = *request;
        let number = self.journal.last_number();
        if gate.send(CaughtUp { id, session, number, has_gap, pushes }).is_err() {
            // If even this doesn't fit, the subscriber reports the gap after a timeout.
            gate.send(CaughtUp { id, session, number, has_gap: true, pushes: Vec::new() }).ok();
        }
    }
}

impl Subscriber {
    fn new(since: u64, expected_until: Instant) -> Self {
        Self {
            is_gate: false,
            is_joining: false,
            is_stalled: false,
            since,
            expected_until: Some(expected_until),
            subscription: None,
            lost_keys: HashSet::new(),
            waiting: BTreeMap::new(),
        }
    }

    fn ready(&self) -> Option<&Subscription> {
        self.subscription.as_ref().filter(|subscription| subscription.is_ready)
    }

    fn ready_mut(&mut self) -> Option<&mut Subscription> {
        self.subscription.as_mut().filter(|subscription| subscription.is_ready)
    }

    fn is_expected(&self, now: Instant) -> bool {
        self.expected_until.is_some_and(|until| now < until)
    }

    /// Without a link, only the node's record can rule that out.
    fn may_want(&self, topics: &[Key]) -> bool {
        match self.ready() {
            Some(subscription) => subscription.wants(topics),
            None => !self.is_joining && (self.is_gate || topics != [CLIENTS]),
        }
    }

    fn await_response(
        &mut self,
        request: u64,
        may_respond: bool,
        unsent: Option<ReachRequest>,
    ) -> oneshot::Receiver<Bytes> {
        let (responder, response) = oneshot::channel();
        if may_respond {
            self.waiting.insert(request, WaitingCaller { responder, unsent });
        }
        response
    }

    /// Completes a link's first list of keys, and makes up for the time without a link.
    fn begin(&mut self, journal: &Journal, frame: &Subscribe) {
        let Some(subscription) = &mut self.subscription else { return };
        subscription.is_ready = true;
        self.expected_until = None;
        self.is_stalled = false;
        self.lost_keys = HashSet::new();

        let mut confirmation = Subscribed { id: frame.id, ..Subscribed::default() };
        let mut resent = HashSet::new();
        if frame.after.is_some() {
            // Its members have had a gap notice for the lost link, so older pushes would only confuse them.
            subscription.rejected_after = frame.after;
        } else {
            resent = subscription.resend(journal, self.since);
            if self.since > 0 {
                let keys = subscription.keys.iter().copied();
                confirmation.unsent =
                    keys.filter(|key| *key != CLIENTS && journal.has_sent(*key, 0)).collect();
            }
        }
        subscription.report(journal, confirmation);

        for (id, mut caller) in std::mem::take(&mut self.waiting) {
            let is_sent = match caller.unsent.take() {
                Some(request) => subscription.send(request),
                None if frame.after.is_none() && !resent.contains(&id) => {
                    // The node has no recipients for this push.
                    caller.responder.send(Bytes::new()).ok();
                    continue;
                }
                None => resent.contains(&id),
            };
            if is_sent {
                self.waiting.insert(id, caller);
            }
        }
    }
}

impl Subscription {
    fn new(gate: &Arc<GateLink>) -> Self {
        Self { gate: Arc::downgrade(gate), keys: HashSet::new(), is_ready: false, rejected_after: None }
    }

    fn wants(&self, topics: &[Key]) -> bool {
        topics.iter().any(|key| self.keys.contains(key))
    }

    /// Returns whether the link has accepted the frame.
    fn send(&self, frame: impl Into<Frame>) -> bool {
        self.gate.upgrade().is_some_and(|gate| gate.send(frame).is_ok())
    }

    fn push(&mut self, frame: &Broadcast) -> bool {
        if self.rejected_after.is_none() && !self.send(frame.clone()) {
            self.rejected_after = Some(frame.number - 1);
        }
        self.rejected_after.is_none()
    }

    /// Sends the pushes after a number, behind a report of those that are gone. Returns their requests' IDs.
    fn resend(&mut self, journal: &Journal, number: u64) -> HashSet<u64> {
        let mut report =
            Subscribed { number, direct_number: journal.direct_number(), ..Subscribed::default() };
        set_missed(&mut report, journal.evicted_keys(number));
        self.send(report);

        let mut requests = HashSet::new();
        for entry in journal.after(number) {
            if self.wants(topics_of(&entry.frame, &entry.keys)) {
                self.push(&entry.frame);
                requests.insert(entry.frame.request);
            }
        }
        requests
    }

    /// Sends the latest number, and the keys of the pushes that the link has rejected.
    fn report(&mut self, journal: &Journal, mut frame: Subscribed) {
        if let Some(number) = self.rejected_after.take() {
            set_missed(&mut frame, journal.sent_keys(number));
        }
        frame.number = journal.last_number();
        frame.direct_number = journal.direct_number();
        // If this doesn't fit, the link ends, and the next one begins with the same report.
        self.send(frame);
    }
}

/// Returns the keys that a node must have subscribed to, in order to receive a push.
fn topics_of<'a>(frame: &Broadcast, keys: &'a [Key]) -> &'a [Key] {
    if frame.groups.is_empty() { &[CLIENTS] } else { keys }
}

fn set_missed(frame: &mut Subscribed, keys: Option<Vec<Key>>) {
    frame.misses_all = keys.is_none();
    frame.missed = keys.unwrap_or_default();
}
