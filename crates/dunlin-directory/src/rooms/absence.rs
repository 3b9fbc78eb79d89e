//! What a node has to find out when the other nodes have continued without it.
//!
//! Each owner of a view without this node may have opened successors of its rooms. When the node is back, the
//! reports of these hosts show that, and the owners end the earlier rooms. A host that is lost before its
//! report takes that knowledge with it. Then the earlier rooms of the node end, because each may be outdated.
//! Rooms that were already in their store continue, because it has the tokens of their successors.
//! So do in-memory rooms after a short absence, because no owner has replaced them.
//!
//! A registry that has gone back lists hosts that have left long ago, and views name them until their leases
//! expire again. Such a host has opened nothing, so its loss counts only if it has sent a message since.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::message::{Hosted, Hosts};
use crate::placement::Placement;

/// The hosts from which this node needs a report.
#[derive(Debug)]
pub(super) struct Absence {
    node: NodeId,
    placement: Arc<Placement>,
    /// Whether a view has had this node. The views before that are no absence.
    has_joined: bool,
    /// A node that drains is in no view either, but its rooms are not replaced.
    is_draining: bool,
    /// A node that is cut off is in no view either. The owners to which it has a link get its reports, and do
    /// not replace its rooms.
    pub(super) is_cut_off: bool,
    /// Whether it was cut off in a view for which it still awaits reports. Owners spare no rooms then.
    was_cut_off: bool,
    /// See [`Unfit::spared`](super::Unfit::spared).
    pub(super) spared: BTreeSet<Arc<str>>,
    /// Number of the last view without this node.
    missed: u64,
    /// Hosts that may have opened successors, and have not reported for a later view.
    awaited: BTreeSet<NodeId>,
    /// Nodes that have appeared when the registry went back, and have sent nothing since.
    pub(super) revived: BTreeSet<NodeId>,
}

impl Absence {
    pub(super) fn new(node: NodeId) -> Self {
        let (placement, awaited, revived) = Default::default();
        Self {
            node,
            placement,
            has_joined: false,
            is_draining: false,
            is_cut_off: false,
            was_cut_off: false,
            spared: BTreeSet::new(),
            missed: 0,
            awaited,
            revived,
        }
    }

    /// `is_linked`: this node has a link to another one.
    pub(super) fn handle_view(&mut self, placement: &Arc<Placement>, is_linked: impl Fn(NodeId) -> bool) {
        if placement.view() <= self.placement.view() {
            return;
        }
        let previous = std::mem::replace(&mut self.placement, placement.clone());
        if placement.nodes().contains(&self.node) {
            self.has_joined = true;
        } else if self.has_joined {
            if self.is_cut_off && placement.nodes().iter().all(|owner| is_linked(*owner)) {
                return;
            }
            self.was_cut_off = self.is_cut_off || (self.was_cut_off && !self.is_resolved());
            self.missed = placement.view();
            self.awaited.extend(placement.nodes());
            // The owners of the previous view may have been in those that this node has not seen.
            if previous.view() + 1 < placement.view() {
                self.awaited.extend(previous.nodes().iter().filter(|node| **node != self.node));
            }
        }
    }

    pub(super) fn handle_hosts(&mut self, hosts: &Hosts) {
        if let Some(offer) = hosts.get(&self.node) {
            self.is_draining = !offer.takes_new;
        }
    }

    pub(super) fn handle_hosted(&mut self, host: NodeId, hosted: &Hosted) {
        self.revived.remove(&host);
        if hosted.is_last && hosted.view > self.missed {
            self.awaited.remove(&host);
        }
    }

    pub(super) fn was_spared(&self, service: &str) -> bool {
        !self.was_cut_off && !self.is_cut_off && self.spared.contains(service)
    }

    pub(super) fn is_resolved(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Returns a view, once, if the rooms from before it have to end. `is_lost`: a host has neither a record
    /// nor a link.
    pub(super) fn poll_outdated(&mut self, is_lost: impl Fn(NodeId) -> bool) -> Option<u64> {
        // The list of hosts may be older than the view.
        let is_gone = |host: &NodeId| is_lost(*host) && !self.placement.nodes().contains(host);
        for host in self.revived.iter().filter(|host| is_gone(host)) {
            self.awaited.remove(host);
        }
        self.revived.retain(|host| !is_gone(host));
        if self.is_draining || !self.awaited.iter().any(is_gone) {
            return None;
        }
        self.awaited.clear();
        Some(self.missed)
    }
}
