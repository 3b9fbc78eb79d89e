//! Cache of room locations, so that a call to a room can skip asking the room's owner.
//!
//! An entry may be wrong: that node then responds with the room's address. But it must never lead to a room
//! that a newer one has superseded. That takes a change in the node table, or more than [`TTL`] after one.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use dunlin_ids::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Less than the 6 s that a new owner waits for a host's rooms before it reopens them.
const TTL: Duration = Duration::from_secs(5);

/// Entries per period. Calls to further rooms ask their owners.
const ENTRIES_MAX: usize = 65_536;

/// The hosts that responded to recent calls. All entries expire together, so none needs a timer.
#[derive(Default)]
pub(super) struct LocationCache {
    hasher: RandomState,
    period: Mutex<Option<Period>>,
}

struct Period {
    /// The node table's revision.
    revision: u64,
    began: Instant,
    /// By the hash of service and key, so that a lookup does not allocate. A collision is just a wrong entry.
    hosts: HashMap<u64, NodeId>,
}

/// One room's cache entry, in one period.
pub(super) struct Location<'a> {
    cache: &'a LocationCache,
    room: u64,
    period: (u64, Instant),
    pub(super) host: Option<NodeId>,
}

impl LocationCache {
    /// Looks up a room. `revision` is the node table's revision.
    pub(super) fn get(&self, revision: u64, service: &str, key: &[u8]) -> Location<'_> {
        let room = self.hasher.hash_one((service, key));
        let now = Instant::now();
        let mut period = self.period.lock();
        period.take_if(|period| period.revision != revision || now >= period.began + TTL);
        let current = period.get_or_insert_with(|| Period { revision, began: now, hosts: HashMap::new() });
        let host = current.hosts.get(&room).copied();
        Location { cache: self, room, period: (revision, current.began), host }
    }
}

impl Location<'_> {
    /// Caches the remote node that responded, if any. Does nothing if the entry's period has ended.
    pub(super) fn set(self, host: Option<NodeId>) {
        if host == self.host {
            return;
        }
        let mut period = self.cache.period.lock();
        let Some(period) = period.as_mut() else { return };
        if (period.revision, period.began) != self.period {
            return;
        }

        match host {
            Some(host) if period.hosts.len() < ENTRIES_MAX => period.hosts.insert(self.room, host),
            _ => period.hosts.remove(&self.room),
        };
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_entry_ends_with_its_period_or_a_change_of_the_nodes_even_if_its_call_ends_later() {
        let (cache, host) = (LocationCache::default(), Some(NodeId(7)));
        let entry = |revision| cache.get(revision, "Table", b"pond");
        entry(1).set(host);
        advance(TTL / 2).await;
        assert_eq!((entry(1).host, cache.get(1, "Table", b"lake").host), (host, None));
        advance(TTL / 2).await;
        let slow_call = entry(1);
        assert_eq!(slow_call.host, None);
        entry(1).set(host);
        assert_eq!(entry(2).host, None);
        slow_call.set(host);
        assert_eq!(entry(2).host, None);
    }
}
