//! Tells the other nodes which users have seats in this node's rooms, so that a user's next session
//! (`room/call/abandoned.rs`) or search (`room/rooms/of_user.rs`) asks only the nodes that it must wait for.
//!
//! A service and a user form a key, which this node subscribes to like a group's, although nothing is pushed
//! to it. A new key is announced at once. An unused one is withdrawn with the next tick, so a switch between
//! two local rooms sends nothing.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

use dunlin_ids::NodeId;
use tokio::time::Instant;

use super::ClusterReach;
use super::keys::{self, Key};
use crate::context::SeatAnnouncement;

/// The announced keys.
#[derive(Default)]
pub(super) struct SeatKeys {
    /// The number of seats with each key.
    counts: BTreeMap<Key, usize>,
    /// The keys whose number is 0.
    unused: BTreeSet<Key>,
}

impl SeatKeys {
    pub(super) fn all(&self) -> impl Iterator<Item = Key> {
        self.counts.keys().copied()
    }

    /// Counts a seat. Returns whether its key is new.
    pub(super) fn add(&mut self, key: Key) -> bool {
        self.unused.remove(&key);
        let entry = self.counts.entry(key);
        let is_new = matches!(entry, Entry::Vacant(_));
        *entry.or_default() += 1;
        is_new
    }

    pub(super) fn remove(&mut self, key: Key) {
        let count = self.counts.get_mut(&key).expect("a seat is removed once, after it was added");
        *count -= 1;
        if *count == 0 {
            self.unused.insert(key);
        }
    }

    /// Forgets the unused keys, and returns them.
    pub(super) fn take_unused(&mut self) -> Vec<Key> {
        let unused = std::mem::take(&mut self.unused);
        for key in &unused {
            self.counts.remove(key);
        }
        unused.into_iter().collect()
    }
}

struct AnnouncedSeat {
    reach: Weak<ClusterReach>,
    key: Key,
}

impl ClusterReach {
    pub(in crate::cluster) fn announce_seat(&self, service: &str, uid: &str) -> SeatAnnouncement {
        let key = keys::of_seat(service, uid);
        self.state.lock().sources.add_seat(Instant::now(), key);
        Box::new(AnnouncedSeat { reach: self.weak.clone(), key })
    }

    pub(in crate::cluster) fn hosts_of_seats(&self, service: &str, uid: &str) -> Vec<NodeId> {
        let key = keys::of_seat(service, uid);
        let state = self.state.lock();
        // A host without a link may still have the seat, and would run its hook later.
        state.subscribers.holders(key).chain(state.subscribers.lost_holders(key)).collect()
    }

    pub(in crate::cluster) fn unannounced_hosts(&self, services: &[&str]) -> Vec<NodeId> {
        let nodes = self.mesh.nodes();
        let is_host = |node: &NodeId| {
            nodes
                .get(*node)
                .is_some_and(|record| record.services.iter().any(|own| services.contains(&&**own)))
        };

        let mut state = self.state.lock();
        state.subscribers.handle_nodes(Instant::now(), &nodes, &self.mesh.record);
        // A host that the cluster has marked as cut off may stay so, and must not stop all searches.
        state.subscribers.never_linked().filter(|node| is_host(node) && !nodes.is_cut_off(*node)).collect()
    }
}

impl Drop for AnnouncedSeat {
    fn drop(&mut self) {
        if let Some(reach) = self.reach.upgrade() {
            reach.state.lock().sources.remove_seat(self.key);
        }
    }
}
