//! Connection pool statistics.

use std::collections::BTreeMap;
use std::hash::Hash;

use super::{ConnId, Phase, Pool};
use crate::stats::{CloseCause, ConnStats};

impl<K: Hash + Eq + Clone> Pool<K> {
    /// Returns the totals and the per-host statistics.
    pub(crate) fn stats(&self) -> (ConnStats, Vec<(K, ConnStats)>) {
        let mut total = self.totals;
        let mut hosts: BTreeMap<_, _> = self.hosts.iter().map(|(host, state)| (host, state.stats)).collect();
        for conn in self.conns.values() {
            let Some(stats) = hosts.get_mut(&conn.host) else { continue };
            match conn.phase {
                Phase::Dialing { .. } => stats.dialing += 1,
                Phase::Closing => stats.closing += 1,
                Phase::Open if conn.idle_since.is_none() => stats.active += 1,
                Phase::Open => {}
            }
        }

        let mut keyed = Vec::with_capacity(hosts.len());
        for (host, mut stats) in hosts {
            let Some(state) = self.hosts.get(host) else { continue };
            stats.waiting = state.idle_waiters.len();
            total.idle += stats.idle;
            total.active += stats.active;
            total.dialing += stats.dialing;
            total.closing += stats.closing;
            total.waiting += stats.waiting;
            keyed.push((state.key.clone(), stats));
        }
        (total, keyed)
    }

    /// Returns why a connection stopped accepting requests, if it has.
    pub(crate) fn retired(&self, id: ConnId) -> Option<CloseCause> {
        self.conns.get(id).and_then(|conn| conn.retired)
    }

    /// Returns a connection's key.
    #[cfg(test)]
    pub(super) fn key_of(&self, id: ConnId) -> K {
        let host = self.conns.get(id).map(|conn| conn.host);
        host.and_then(|host| self.hosts.get(host)).map(|state| state.key.clone()).expect("it is known")
    }
}
