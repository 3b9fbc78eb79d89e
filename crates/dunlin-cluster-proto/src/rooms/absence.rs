//! Reconciles a node's rooms after the cluster continued without it.
//!
//! Any owner in a view that excluded this node may have opened successors to its rooms. When the node
//! returns, those hosts' reports reveal the successors, and the owners end the older rooms. If a host is lost
//! before it reports, any of this node's older rooms could be stale, so they end. Rooms that were already
//! saved continue, because the store holds their successors' tokens. So do in-memory rooms after a short
//! absence, because no owner has replaced them.
//!
//! A rolled-back registry lists hosts that left long ago, and views include them until their leases expire
//! again. Such a host has opened nothing, so its loss counts only if it has sent a message since.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::message::{Hosted, Hosts};
use crate::directory::Placement;

/// The hosts from which this node needs a report.
#[derive(Debug)]
pub(super) struct Absence {
    node: NodeId,
    placement: Arc<Placement>,
    /// Whether any view has included this node. Views before that don't count as an absence.
    has_joined: bool,
    /// A draining node is also excluded from views, but its rooms aren't replaced.
    is_draining: bool,
    /// A cut-off node is also excluded from views. The owners it is linked to receive its reports and don't
    /// replace its rooms.
    pub(super) is_cut_off: bool,
    /// Whether it was cut off in a view for which it still awaits reports. Owners spare no rooms then.
    was_cut_off: bool,
    /// See [`Unfit::spared`](super::Unfit::spared).
    pub(super) spared: BTreeSet<Arc<str>>,
    /// Number of the last view without this node.
    missed: u64,
    /// Hosts that may have opened successors, and have not reported for a later view.
    awaited: BTreeSet<NodeId>,
    /// Nodes that reappeared in a registry rollback and have sent nothing since.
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

    /// `is_linked` returns whether this node has a link to the given one.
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
            // The previous view's owners may have been in the views that this node missed.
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

    /// Returns a view, once, if rooms older than it must end. `is_lost` returns whether a host has neither a
    /// record nor a link.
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
