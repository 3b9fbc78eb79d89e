//! Decides which nodes are alive, from this node's connections and the registry together.
//!
//! `docs/design/012-who-is-alive.md` has the table of all cases.
//!
//! Invariant: missing connections alone remove no node. It must also have announced its stop, failed to
//! respond in the registry, or let its lease expire.

use std::collections::BTreeMap;
use std::time::Instant;

use dunlin_ids::NodeId;

use crate::waits::Waits;

/// The nodes in the registry, each with whether it responds to questions there.
pub(crate) type Listed = BTreeMap<NodeId, bool>;

/// What a connection in either direction shows about its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    Connected,
    /// The other side closed the connection, or it failed.
    Closed,
    /// This node ended the connection, usually after silence.
    Abandoned,
    /// The node has begun to stop.
    Draining,
    /// The node has ended its rooms and sent its last push.
    Parted,
}

/// What follows for a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Life {
    /// It counts as alive until its lease expires.
    Alive,
    /// All its connections have been closed since this time: ask it.
    Suspect(Instant),
    /// It has stopped without removing its record: remove that.
    Stopped,
    Gone,
}

#[derive(Debug, Default)]
struct Contact {
    connections: u32,
    /// Set while there is no connection.
    down_since: Option<Instant>,
    /// Start of the last break that has ended, if it was long enough for the other node to remove this one.
    long_break: Option<Instant>,
    /// A silent node may only be paused, and a paused one cannot respond.
    was_abandoned: bool,
    /// Whether the current break was acted on.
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
    /// When this node was last known to have its record, and not to be asked.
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
                let ended = contact.down_since.take().filter(|since| now >= *since + self.waits.exposure);
                contact.long_break = ended.or(contact.long_break);
                (contact.connections, contact.was_abandoned) = (contact.connections + 1, false);
            }
            Sign::Closed | Sign::Abandoned => {
                contact.connections -= 1;
                contact.was_abandoned |= sign == Sign::Abandoned;
                (contact.down_since, contact.is_handled) = ((contact.connections == 0).then_some(now), false);
            }
            Sign::Draining => contact.is_draining = true,
            Sign::Parted => contact.has_parted = true,
        }
    }

    pub(crate) fn life(&self, node: NodeId) -> Life {
        let Some(&responds) = self.listed.get(&node) else { return Life::Gone };
        match self.by_node.get(&node) {
            Some(Contact { down_since: Some(_), has_parted: true, .. }) => Life::Stopped,
            Some(Contact { down_since: Some(since), was_abandoned: false, .. }) if responds => {
                Life::Suspect(*since)
            }
            _ => Life::Alive,
        }
    }

    /// The nodes that have said that they stop, whatever their records say.
    pub(crate) fn draining(&self) -> impl Iterator<Item = NodeId> {
        self.by_node.iter().filter(|(_, contact)| contact.is_draining).map(|(node, _)| *node)
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.by_node.values().filter_map(|contact| self.due_at(contact)).min()
    }

    /// Returns each node once per break, when the break has lasted long enough to act on it.
    pub(crate) fn poll_break(&mut self, now: Instant) -> Option<NodeId> {
        let is_due = |contact| self.due_at(contact).is_some_and(|at| at <= now);
        let node = *self.by_node.iter().find(|(_, contact)| is_due(contact))?.0;
        self.by_node.get_mut(&node)?.is_handled = true;
        Some(node)
    }

    fn due_at(&self, contact: &Contact) -> Option<Instant> {
        Some(contact.down_since.filter(|_| !contact.is_handled)? + self.waits.question)
    }

    pub(crate) const fn handle_spared(&mut self, at: Instant) {
        self.spared_at = Some(at);
    }

    /// The time from which another node may have removed this one. A node that has left the registry itself
    /// removes no other.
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

    use super::Sign::{Abandoned, Closed, Connected, Parted};
    use super::*;
    use crate::config::Timing;

    const NODE: NodeId = NodeId(2);

    fn after(now: Instant, responds: bool, signs: &[Sign]) -> Contacts {
        let mut contacts = Contacts::new(Timing::default().waits());
        contacts.handle_listed([(NODE, responds)].into());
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
