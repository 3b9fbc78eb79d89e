//! [`Unfit`]: unhealthy hosts, which are running but can't do all of their work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dunlin_ids::NodeId;

/// Unhealthy hosts, which are running but can't do all of their work.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Unfit {
    /// For each service, the hosts that get its rooms only if no other host takes them.
    pub avoided: BTreeMap<Arc<str>, BTreeSet<NodeId>>,
    /// Hosts that have lacked links for some time. They keep their records and rooms, but may be in no view.
    pub cut_off: BTreeSet<NodeId>,
    /// Hosts that have left the list but may still be running, each with the services whose rooms exist only
    /// in its memory. Those rooms are not replaced.
    pub absent: BTreeMap<NodeId, BTreeSet<Arc<str>>>,
    /// This node's own such services, unless it has recently been absent for longer than the others wait.
    pub spared: BTreeSet<Arc<str>>,
}

impl Unfit {
    pub(super) fn may_still_run(&self, host: NodeId, service: &str) -> bool {
        self.absent.get(&host).is_some_and(|services| services.contains(service))
    }

    pub(super) fn avoids(&self, host: NodeId, service: &str) -> bool {
        self.avoided.get(service).is_some_and(|hosts| hosts.contains(&host))
    }
}
