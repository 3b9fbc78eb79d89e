//! Detects a registry rollback, caused by a restore or a failover to a lagging standby.
//!
//! The host list is then wrong in two ways. Running hosts are missing until they rewrite their records, so an
//! owner retains them for a while and doesn't replace their rooms. Hosts that left long ago are listed until
//! their leases expire again, which must not count as losing them; see `absence.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::limits::HOST_WAIT;
use super::message::{HostOffer, Hosts};
use crate::Time;

/// The registry's last state, and the hosts it has lost.
#[derive(Debug, Default)]
pub(super) struct Rollback {
    /// How long missing hosts are retained, if configured.
    pub(super) wait: Option<Time>,
    revision: u64,
    /// The revision at which each node's record was created.
    records: BTreeMap<NodeId, u64>,
    listed: Arc<Hosts>,
    /// Hosts that were listed before the rollback but not since.
    missing: Hosts,
    /// When the missing hosts count as gone.
    until: Option<Time>,
}

impl Rollback {
    /// Applies the records at a revision, and returns the nodes whose records may be stale.
    pub(super) fn handle_records(
        &mut self,
        now: Time,
        revision: u64,
        records: BTreeMap<NodeId, u64>,
    ) -> Vec<NodeId> {
        // In a single history, a record that the last state lacked was created after it.
        let is_from_past = |(node, created): &(&NodeId, &u64)| {
            **created <= self.revision && !self.records.contains_key(node)
        };
        let revived: Vec<NodeId> = records.iter().filter(is_from_past).map(|(node, _)| *node).collect();
        if revision < self.revision || !revived.is_empty() {
            let without_new_rooms = |offer: &HostOffer| HostOffer { takes_new: false, ..offer.clone() };
            self.missing.extend(self.listed.iter().map(|(host, offer)| (*host, without_new_rooms(offer))));
            self.until = Some(now + self.wait.unwrap_or(HOST_WAIT));
        }

        self.revision = revision;
        self.records = records;
        revived
    }

    pub(super) fn handle_hosts(&mut self, hosts: &Arc<Hosts>) {
        self.missing.retain(|host, _| !hosts.contains_key(host));
        self.listed = hosts.clone();
    }

    /// Returns whether the grace period for missing hosts just expired.
    pub(super) fn handle_timeout(&mut self, now: Time) -> bool {
        let is_over = self.until.is_some_and(|until| until <= now);
        if is_over {
            self.until = None;
            self.missing.clear();
        }
        is_over
    }

    pub(super) const fn next_timeout(&self) -> Option<Time> {
        self.until
    }

    /// The hosts whose rooms keep their keys.
    pub(super) fn hosts(&self) -> Arc<Hosts> {
        let mut hosts = self.listed.clone();
        if !self.missing.is_empty() {
            Arc::make_mut(&mut hosts).extend(self.missing.clone());
        }
        hosts
    }
}
