//! Decides which nodes are alive, from this node's connections and the registry together.
//!
//! `docs/design/012-who-is-alive.md` has the table of all cases.
//!
//! Invariant: a node is never removed for missing connections alone. It must also have announced its
//! shutdown, failed to respond in the registry, or let its lease expire.

use std::collections::BTreeMap;
use std::time::Instant;

use dunlin_ids::NodeId;

use super::IsolationRule;
use crate::waits::Waits;

/// The nodes in the registry.
pub(crate) type Listed = BTreeMap<NodeId, Listing>;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Listing {
    /// Whether the node responds to liveness probes in the registry.
    pub(crate) responds: bool,
    /// Whether it has clients or services. A node that only votes is part of the registry.
    pub(crate) serves: bool,
}

/// A liveness signal from a connection in either direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    Connected,
    /// The other side closed the connection, or it failed.
    Closed,
    /// This node ended the connection, usually after silence.
    Abandoned,
    /// The node has begun to shut down.
    Draining,
    /// The node has ended its rooms and sent its last push.
    Parted,
}

/// Why a node could not be dialed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DialFailure {
    /// Its machine responded, but the node's process isn't at the address.
    Refused,
    Unreachable,
}

/// The liveness verdict for a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Life {
    /// It counts as alive until its lease expires.
    Alive,
    /// All its connections have been closed since this time, so it should be probed.
    Suspect(Instant),
    /// It stopped and left its record behind, which should be removed.
    Stopped,
    Gone,
}

#[derive(Debug, Default)]
struct Contact {
    connections: u32,
    /// Set while there is no connection.
    down_since: Option<Instant>,
    /// When the last completed outage began, if it was long enough for the other node to remove this one.
    long_break: Option<Instant>,
    /// A silent node may only be paused, and a paused one cannot respond.
    was_abandoned: bool,
    /// Whether its port refused the last attempt to end the current outage.
    has_refused: bool,
    /// Whether the current outage has been handled.
    is_handled: bool,
    is_draining: bool,
    has_parted: bool,
}

/// All nodes that this one has had a connection with.
#[derive(Debug)]
pub(crate) struct Contacts {
    waits: Waits,
    listed: Listed,
    by_node: BTreeMap<NodeId, Contact>,
    /// When this node was last known to be registered with no probe pending against it.
    spared_at: Option<Instant>,
}

impl Contacts {
    pub(crate) const fn new(waits: Waits) -> Self {
        Self { waits, listed: Listed::new(), by_node: BTreeMap::new(), spared_at: None }
    }

    pub(crate) fn handle_listed(&mut self, listed: Listed) {
        self.by_node.retain(|node, contact| contact.connections > 0 || listed.contains_key(node));
        self.listed = listed;
    }

    pub(crate) fn handle_sign(&mut self, now: Instant, node: NodeId, sign: Sign) {
        let contact = self.by_node.entry(node).or_default();

        match sign {
            Sign::Connected => {
                if let Some(since) = contact.down_since.take()
                    && now >= since + self.waits.exposure
                {
                    contact.long_break = Some(since);
                }
                contact.connections += 1;
                contact.was_abandoned = false;
                contact.has_refused = false;
            }
            Sign::Closed | Sign::Abandoned => {
                contact.connections -= 1;
                contact.was_abandoned |= sign == Sign::Abandoned;
                contact.down_since = if contact.connections == 0 { Some(now) } else { None };
                contact.is_handled = false;
            }
            Sign::Draining => contact.is_draining = true,
            Sign::Parted => contact.has_parted = true,
        }
    }

    /// Returns whether the failure is new. A firewall can refuse connections to a running node, so it affects
    /// only [`isolated_from`](Self::isolated_from).
    pub(crate) fn handle_dial_failure(&mut self, node: NodeId, failure: DialFailure) -> bool {
        let has_refused = failure == DialFailure::Refused;
        match self.by_node.get_mut(&node) {
            Some(contact) if contact.connections == 0 && contact.has_refused != has_refused => {
                contact.has_refused = has_refused;
                true
            }
            _ => false,
        }
    }

    /// The nodes whose connections have all ended.
    pub(crate) fn disconnected(&self) -> impl Iterator<Item = NodeId> {
        self.by_node.iter().filter(|(_, contact)| contact.down_since.is_some()).map(|(node, _)| *node)
    }

    pub(crate) fn life(&self, node: NodeId) -> Life {
        let Some(&Listing { responds, .. }) = self.listed.get(&node) else { return Life::Gone };
        match self.by_node.get(&node) {
            Some(Contact { down_since: Some(_), has_parted: true, .. }) => Life::Stopped,
            Some(Contact { down_since: Some(since), was_abandoned: false, .. }) if responds => {
                Life::Suspect(*since)
            }
            _ => Life::Alive,
        }
    }

    pub(crate) fn is_connected(&self, node: NodeId) -> bool {
        self.by_node.get(&node).is_some_and(|contact| contact.connections > 0)
    }

    pub(crate) fn has_parted(&self, node: NodeId) -> bool {
        self.by_node.get(&node).is_some_and(|contact| contact.has_parted)
    }

    /// When a node was last seen alive; `None` if it was never connected to this one.
    pub(crate) fn seen_at(&self, now: Instant, node: NodeId) -> Option<Instant> {
        Some(self.silent_since(self.by_node.get(&node)?).unwrap_or(now))
    }

    fn silent_since(&self, contact: &Contact) -> Option<Instant> {
        let since = contact.down_since?;
        if contact.was_abandoned {
            Some(since.checked_sub(self.waits.silence).unwrap_or(since))
        } else {
            Some(since)
        }
    }

    /// The nodes that this one should be connected to.
    fn partners(&self) -> impl Iterator<Item = &Contact> {
        let serving =
            self.by_node.iter().filter(|(node, _)| self.listed.get(node).is_none_or(|node| node.serves));
        // Nodes that have left on purpose can't remove their records while the registry is down.
        let has_left =
            |contact: &Contact| contact.connections == 0 && (contact.has_parted || contact.is_draining);
        serving.map(|(_, contact)| contact).filter(move |contact| !has_left(contact))
    }

    /// Whether this node may remove another one early, whose connections were closed at `since`. If this node
    /// has lost most nodes or the registry too, the fault is probably shared, and the others return a bit
    /// later. Only a voter's death explains a loss of the registry.
    pub(crate) fn may_remove(
        &self,
        since: Instant,
        registry_lost_at: Option<Instant>,
        is_voter: bool,
    ) -> bool {
        let connected = self.partners().filter(|contact| contact.connections > 0).count();
        let has_half = 2 * (connected + 1) > self.partners().count();
        has_half && (is_voter || registry_lost_at.is_none_or(|at| at + self.waits.registry < since))
    }

    /// When this node becomes isolated, unless it renews its lease or regains links first.
    pub(crate) fn isolated_from(&self, renewed_at: Instant, rule: IsolationRule) -> Option<Instant> {
        // A refusal shows that the network works and the process is dead, so it can't take over any clients.
        let may_run = || self.partners().filter(|contact| !contact.has_refused);
        let losses_max = rule.losses_max(may_run().count() + 1);

        let mut silences: Vec<_> = may_run().filter_map(|contact| self.silent_since(contact)).collect();
        silences.sort_unstable();
        let outnumbered_since = *silences.get(losses_max)?;
        Some(outnumbered_since.max(renewed_at) + self.waits.absence)
    }

    /// The nodes that have announced their shutdown, regardless of their records.
    pub(crate) fn draining(&self) -> impl Iterator<Item = NodeId> {
        self.by_node.iter().filter(|(_, contact)| contact.is_draining).map(|(node, _)| *node)
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.by_node.values().filter_map(|contact| self.due_at(contact)).min()
    }

    /// Returns each node once per outage, when the outage has lasted long enough to act on.
    pub(crate) fn poll_break(&mut self, now: Instant) -> Option<NodeId> {
        let is_due = |contact| self.due_at(contact).is_some_and(|at| at <= now);
        let node = *self.by_node.iter().find(|(_, contact)| is_due(contact))?.0;
        self.by_node.get_mut(&node)?.is_handled = true;
        Some(node)
    }

    fn due_at(&self, contact: &Contact) -> Option<Instant> {
        if contact.is_handled {
            return None;
        }
        Some(contact.down_since? + self.waits.question)
    }

    pub(crate) const fn handle_spared(&mut self, at: Instant) {
        self.spared_at = Some(at);
    }

    /// The earliest time at which another node may have removed this one. Nodes that have left the registry
    /// don't remove others.
    pub(crate) fn exposed_from(&self) -> Option<Instant> {
        let Waits { removal, response, exposure, .. } = self.waits;
        let askers = self.by_node.iter().filter(|(node, _)| self.listed.contains_key(node));
        let breaks = askers.flat_map(|(_, contact)| [contact.down_since, contact.long_break]).flatten();
        let since = breaks.filter(|since| self.spared_at < Some(*since + removal + response)).min()?;
        Some(since + exposure).max(self.spared_at.map(|at| at + response))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::DialFailure::{Refused, Unreachable};
    use super::IsolationRule::{LostHalf, LostMajority};
    use super::Sign::{Abandoned, Closed, Connected, Parted};
    use super::*;
    use crate::config::Timing;

    const NODE: NodeId = NodeId(2);

    fn after(now: Instant, responds: bool, signs: &[Sign]) -> Contacts {
        let mut contacts = Contacts::new(Timing::default().waits());
        contacts.handle_listed([(NODE, Listing { responds, serves: true })].into());
        for sign in [Connected, Connected].iter().chain(signs) {
            contacts.handle_sign(now, NODE, *sign);
        }
        contacts
    }

    #[test]
    fn only_a_node_that_responds_and_whose_connections_were_all_closed_is_suspect() {
        let now = Instant::now();
        for (responds, signs, life) in [
            (true, &[Closed, Closed][..], Life::Suspect(now)),
            (true, &[Closed], Life::Alive),
            (true, &[Abandoned, Closed], Life::Alive),
            (true, &[Closed, Closed, Connected], Life::Alive),
            (false, &[Closed, Closed], Life::Alive),
            (false, &[Parted, Closed], Life::Alive),
            (false, &[Parted, Closed, Closed], Life::Stopped),
        ] {
            assert_eq!(after(now, responds, signs).life(NODE), life, "{responds} {signs:?}");
        }
        assert_eq!(after(now, true, &[]).life(NodeId(3)), Life::Gone);
    }

    /// This node's contacts with `count` others, of which the first `closed` lost their connection at `now`.
    fn among(now: Instant, count: u64, closed: u64) -> Contacts {
        let mut contacts = Contacts::new(Timing::default().waits());
        (0..count).for_each(|node| contacts.handle_sign(now, NodeId(node), Connected));
        (0..closed).for_each(|node| contacts.handle_sign(now, NodeId(node), Closed));
        contacts
    }

    #[test]
    fn a_node_that_has_lost_most_nodes_or_the_registry_removes_nobody_early() {
        let now = Instant::now();
        let removes = |(count, closed)| among(now, count, closed).may_remove(now, None, true);
        assert_eq!([(1, 1), (2, 1), (2, 2), (4, 2), (4, 3)].map(removes), [true, true, false, true, false]);
        let contacts = among(now, 2, 1);
        assert!(!contacts.may_remove(now, Some(now), false));
        assert!(contacts.may_remove(now, Some(now), true), "the dead voter may have been the leader");
        assert!(contacts.may_remove(now + Duration::from_secs(2), Some(now), false));
    }

    #[test]
    fn a_node_is_isolated_once_its_lease_and_most_of_its_links_have_been_missing_for_a_ttl() {
        let now = Instant::now();
        let at = |seconds| now + Duration::from_secs(seconds);
        let is_isolated = |(count, closed)| among(now, count, closed).isolated_from(now, LostHalf).is_some();
        assert_eq!(
            [(0, 0), (1, 1), (2, 1), (2, 2), (3, 2)].map(is_isolated),
            [false, true, false, true, true]
        );
        assert_eq!(
            among(at(60), 2, 2).isolated_from(now, LostHalf),
            Some(at(65)),
            "a short break in a long outage"
        );
        assert_eq!(among(now, 2, 2).isolated_from(at(60), LostHalf), Some(at(65)));
        assert_eq!(after(at(2), true, &[Abandoned, Abandoned]).isolated_from(now, LostHalf), Some(at(5)));
        assert_eq!(after(now, true, &[Parted, Closed, Closed]).isolated_from(now, LostHalf), None);
    }

    #[test]
    fn the_rule_decides_whether_an_even_split_isolates() {
        let now = Instant::now();
        for (others, closed, expected) in [
            (1, 1, [false, true]),
            (2, 1, [false, false]),
            (2, 2, [true, true]),
            (3, 2, [false, true]),
            (3, 3, [true, true]),
        ] {
            let is_isolated = |rule| among(now, others, closed).isolated_from(now, rule).is_some();
            assert_eq!([LostMajority, LostHalf].map(is_isolated), expected, "{closed} of {others}");
        }
    }

    #[test]
    fn refusals_prevent_isolation_but_permit_no_removal() {
        let now = Instant::now();
        let mut contacts = among(now, 2, 2);
        assert!(contacts.handle_dial_failure(NodeId(0), Refused));
        assert!(contacts.isolated_from(now, LostHalf).is_some());
        assert_eq!(contacts.isolated_from(now, LostMajority), None);

        assert!(contacts.handle_dial_failure(NodeId(1), Refused));
        assert_eq!(contacts.isolated_from(now, LostHalf), None);
        assert!(!contacts.may_remove(now, None, true));

        assert!(contacts.handle_dial_failure(NodeId(1), Unreachable));
        assert!(contacts.isolated_from(now, LostHalf).is_some());
    }

    #[test]
    fn a_refusal_counts_only_for_its_own_outage() {
        let now = Instant::now();
        let mut contacts = after(now, true, &[Closed, Closed]);
        assert!(contacts.handle_dial_failure(NODE, Refused));
        contacts.handle_sign(now, NODE, Connected);
        assert!(!contacts.handle_dial_failure(NODE, Refused));

        contacts.handle_sign(now, NODE, Abandoned);
        assert!(contacts.isolated_from(now, LostHalf).is_some());
    }

    #[test]
    fn losing_dedicated_voters_is_only_an_outage_of_the_registry() {
        let now = Instant::now();
        let mut contacts = among(now, 5, 3);
        contacts.handle_listed(
            (0..5).map(|id| (NodeId(id), Listing { responds: true, serves: id >= 3 })).collect(),
        );
        assert_eq!(contacts.isolated_from(now, LostHalf), None);
    }

    #[test]
    fn a_break_is_reported_once() {
        let now = Instant::now();
        let mut contacts = after(now, true, &[Closed, Closed]);
        let polls = [199, 200, 900].map(|ms| contacts.poll_break(now + Duration::from_millis(ms)));
        assert_eq!((polls, contacts.next_timeout()), ([None, Some(NODE), None], None));
    }

    #[test]
    fn a_long_break_exposes_this_node_until_it_is_spared_or_the_other_node_is_gone() {
        let now = Instant::now();
        let at = |ms| now + Duration::from_millis(ms);
        for (back_at, exposed_from) in [(700, None), (800, Some(at(750)))] {
            let mut contacts = after(now, true, &[Closed, Closed]);
            assert_eq!(contacts.exposed_from(), Some(at(750)));
            contacts.handle_sign(at(back_at), NODE, Connected);
            assert_eq!(contacts.exposed_from(), exposed_from);
            for (spared_at, expected) in [(1_500, None), (1_499, exposed_from.map(|_| at(1_999)))] {
                contacts.handle_spared(at(spared_at));
                assert_eq!(contacts.exposed_from(), expected);
            }
            contacts.handle_listed(Listed::new());
            assert_eq!(contacts.exposed_from(), None);
        }
    }
}
