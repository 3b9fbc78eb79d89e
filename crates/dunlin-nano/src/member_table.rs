//! The Go nodes that have registered with this node, and the members that each of them knows.
//!
//! A Go node adds an entry for every notification of a member, even a duplicate, and a removal deletes only
//! one entry. It is therefore never notified of a member twice without a removal in between. If a
//! notification may not have arrived, the member is removed there before being added again.
//!
//! Invariants: no node is notified of itself; a registration expires after the longest allowed silence, and
//! not earlier.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable};

use crate::convert;
use crate::messages::MemberInfo;

/// Members by address.
pub(crate) type Members = BTreeMap<String, MemberInfo>;

/// The members that registered Go nodes must know: all serving nodes, plus this one unless it has stopped
/// accepting calls.
pub(crate) fn visible_members(table: &NodeTable, me: &NodeRecord, is_leaving: bool) -> Members {
    let serves = |node: &&NodeRecord| node.state() == NodeState::Up && !node.services.is_empty();
    let others = table.iter().filter(serves).filter(|node| node.id != me.id);
    let accepts_calls = |node: &NodeRecord| matches!(node.state(), NodeState::Joining | NodeState::Up);
    let is_visible = !is_leaving && table.get(me.id).is_none_or(accepts_calls);
    let visible_self = if is_visible { Some(me) } else { None };
    let nodes = others.chain(visible_self);
    // A restarted node has two records until the first lease expires. They share an address, so the expiry
    // changes nothing here.
    nodes.filter_map(convert::member_info).map(|info| (info.service_addr.clone(), info)).collect()
}

/// A membership change to send to a Go node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MemberChange {
    Added(MemberInfo),
    /// Holds the member's address.
    Removed(String),
}

impl MemberChange {
    fn addr(&self) -> &str {
        match self {
            Self::Added(info) => &info.service_addr,
            Self::Removed(addr) => addr,
        }
    }
}

/// What a Go node knows of the member at an address.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Known {
    Member(MemberInfo),
    /// It is unknown whether the node has received the last notification.
    Uncertain,
}

#[derive(Debug)]
struct Registration {
    id: NodeId,
    /// When the node was last seen alive.
    alive_at: Instant,
    known: BTreeMap<String, Known>,
}

/// The registered Go nodes.
#[derive(Debug)]
pub(crate) struct MemberTable {
    by_addr: BTreeMap<String, Registration>,
    silence_max: Duration,
}

impl MemberTable {
    /// Creates an empty table whose registrations expire after `silence_max` of silence.
    pub(crate) const fn new(silence_max: Duration) -> Self {
        Self { by_addr: BTreeMap::new(), silence_max }
    }

    /// Registers a node, replacing any previous one at its address. Returns the members for the response.
    pub(crate) fn handle_register(
        &mut self,
        now: Instant,
        addr: &str,
        id: NodeId,
        visible: &Members,
    ) -> Vec<MemberInfo> {
        let members: Vec<MemberInfo> = others(visible, addr).cloned().collect();
        let known = members.iter().map(|info| (info.service_addr.clone(), Known::Member(info.clone())));
        let registration = Registration { id, alive_at: now, known: known.collect() };
        self.by_addr.insert(addr.to_owned(), registration);
        members
    }

    /// Adopts a node that registered with this node's previous process or with another node. Its member list
    /// is unknown.
    pub(crate) fn handle_adopted(&mut self, now: Instant, addr: &str, id: NodeId, visible: &Members) {
        let known = others(visible, addr).map(|info| (info.service_addr.clone(), Known::Uncertain)).collect();
        self.by_addr.insert(addr.to_owned(), Registration { id, alive_at: now, known });
    }

    /// Notes a sign of life. Returns whether a node is registered at this address.
    pub(crate) fn handle_alive(&mut self, now: Instant, addr: &str) -> bool {
        self.by_addr.get_mut(addr).is_some_and(|registration| {
            registration.alive_at = registration.alive_at.max(now);
            true
        })
    }

    /// Removes a registration, unless another node has registered at the address since.
    pub(crate) fn remove(&mut self, addr: &str, id: NodeId) {
        if self.id(addr) == Some(id) {
            self.by_addr.remove(addr);
        }
    }

    /// The node that is registered at an address.
    pub(crate) fn id(&self, addr: &str) -> Option<NodeId> {
        Some(self.by_addr.get(addr)?.id)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_addr.len()
    }

    /// Addresses and IDs of all registered nodes.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, NodeId)> {
        self.by_addr.iter().map(|(addr, registration)| (&**addr, registration.id))
    }

    /// When a registration expires without another sign of life; `None` if there is no such registration.
    pub(crate) fn expires_at(&self, addr: &str, id: NodeId) -> Option<Instant> {
        Some(self.registration(addr, id)?.alive_at + self.silence_max)
    }

    /// The next change to notify a node of; `None` when it knows all visible members.
    pub(crate) fn next_change(&self, addr: &str, id: NodeId, visible: &Members) -> Option<MemberChange> {
        let registration = self.registration(addr, id)?;
        let is_current = |(other, known): &(&String, &Known)| match (known, visible.get(*other)) {
            (Known::Member(known), Some(visible)) => known == visible,
            _ => false,
        };
        if let Some((other, _)) = registration.known.iter().find(|entry| !is_current(entry)) {
            return Some(MemberChange::Removed(other.clone()));
        }
        let is_missing = |info: &&MemberInfo| !registration.known.contains_key(&info.service_addr);
        others(visible, addr).find(is_missing).cloned().map(MemberChange::Added)
    }

    /// Notes that a node was notified of a change. `is_received` is `false` if it may have missed the
    /// notification.
    pub(crate) fn handle_notified(
        &mut self,
        addr: &str,
        id: NodeId,
        change: &MemberChange,
        is_received: bool,
    ) {
        let Some(registration) = self.by_addr.get_mut(addr) else { return };
        if registration.id != id {
            return;
        }

        let other = change.addr().to_owned();
        match (change, is_received) {
            (MemberChange::Added(info), true) => {
                registration.known.insert(other, Known::Member(info.clone()));
            }
            (MemberChange::Removed(_), true) => {
                registration.known.remove(&other);
            }
            (_, false) => {
                registration.known.insert(other, Known::Uncertain);
            }
        }
    }

    fn registration(&self, addr: &str, id: NodeId) -> Option<&Registration> {
        let registration = self.by_addr.get(addr)?;
        if registration.id == id { Some(registration) } else { None }
    }
}

/// All members but the one at this address.
fn others<'a>(members: &'a Members, addr: &str) -> impl Iterator<Item = &'a MemberInfo> {
    members.values().filter(move |info| info.service_addr != addr)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const SILENCE_MAX: Duration = Duration::from_secs(120);
    const ID: NodeId = NodeId(1);

    fn info(addr: &str, service: &str) -> MemberInfo {
        MemberInfo {
            label: addr.to_owned(),
            service_addr: addr.to_owned(),
            services: vec![service.to_owned()],
        }
    }

    fn members(infos: &[(&str, &str)]) -> Members {
        infos.iter().map(|(addr, service)| ((*addr).to_owned(), info(addr, service))).collect()
    }

    fn removed(addr: &str) -> Option<MemberChange> {
        Some(MemberChange::Removed(addr.to_owned()))
    }

    #[test]
    fn the_response_to_a_registration_has_all_other_members_and_no_notification_repeats_them() {
        let mut table = MemberTable::new(SILENCE_MAX);
        let visible = members(&[("a", "A"), ("me", "M")]);
        assert_eq!(table.handle_register(Instant::now(), "a", ID, &visible), [info("me", "M")]);
        assert_eq!(table.next_change("a", ID, &visible), None);
    }

    #[test]
    fn a_member_with_other_services_than_before_is_removed_and_added_again() {
        let mut table = MemberTable::new(SILENCE_MAX);
        table.handle_register(Instant::now(), "a", ID, &members(&[("b", "B")]));
        let visible = members(&[("b", "C")]);
        let change = table.next_change("a", ID, &visible);
        assert_eq!(change, removed("b"));
        table.handle_notified("a", ID, &change.unwrap(), true);
        assert_eq!(table.next_change("a", ID, &visible), Some(MemberChange::Added(info("b", "C"))));
    }

    #[test]
    fn a_member_whose_notification_may_be_lost_is_removed_before_it_is_added_again() {
        let mut table = MemberTable::new(SILENCE_MAX);
        let visible = members(&[("b", "B")]);
        table.handle_register(Instant::now(), "a", ID, &Members::new());
        let added = table.next_change("a", ID, &visible).unwrap();
        table.handle_notified("a", ID, &added, false);
        assert_eq!(table.next_change("a", ID, &visible), removed("b"));
        // The same holds for members that another node has notified it of.
        table.handle_adopted(Instant::now(), "a", ID, &visible);
        assert_eq!(table.next_change("a", ID, &visible), removed("b"));
    }

    #[test]
    fn a_registration_expires_after_the_longest_allowed_silence() {
        let mut table = MemberTable::new(SILENCE_MAX);
        let begin = Instant::now();
        table.handle_register(begin, "a", ID, &Members::new());
        assert!(table.handle_alive(begin + Duration::from_secs(30), "a"));
        assert_eq!(table.expires_at("a", ID), Some(begin + Duration::from_secs(150)));
        table.handle_register(begin, "a", NodeId(2), &Members::new());
        assert_eq!(table.expires_at("a", ID), None, "another node is registered there now");
        table.remove("a", ID);
        assert_eq!(table.id("a"), Some(NodeId(2)));
        assert!(!table.handle_alive(begin, "b"));
    }

    proptest! {
        #[test]
        fn no_member_is_added_twice_and_in_the_end_all_are_known(
            steps in proptest::collection::vec((0_usize..5, any::<bool>(), any::<bool>()), 1..100),
        ) {
            const ADDRS: [&str; 5] = ["a", "b", "c", "d", "e"];
            let mut table = MemberTable::new(SILENCE_MAX);
            let mut visible = Members::new();
            table.handle_register(Instant::now(), "a", ID, &visible);
            // The Go node's member list. It applies every notification that arrives, but its response can be
            // lost.
            let mut has = BTreeSet::new();
            let mut notify = |table: &mut MemberTable, visible: &Members, arrives: bool, has_response: bool| {
                let Some(change) = table.next_change("a", ID, visible) else { return Ok(false) };
                if arrives {
                    match &change {
                        MemberChange::Added(info) => prop_assert!(has.insert(info.service_addr.clone())),
                        MemberChange::Removed(addr) => drop(has.remove(addr)),
                    }
                }
                table.handle_notified("a", ID, &change, arrives && has_response);
                prop_assert!(!has.contains("a"));
                Ok(true)
            };
            for (which, arrives, has_response) in steps {
                if visible.remove(ADDRS[which]).is_none() {
                    visible.insert(ADDRS[which].to_owned(), info(ADDRS[which], "S"));
                }
                notify(&mut table, &visible, arrives, has_response)?;
            }
            while notify(&mut table, &visible, true, true)? {}
            visible.remove("a");
            prop_assert_eq!(has, visible.into_keys().collect());
        }
    }
}
