//! A gate's cache of key locations.
//!
//! A node keeps a key for at least 10 minutes after its last use, so a gate caches it for half that time.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dunlin_cluster_proto::keys::CallKey;
use dunlin_cluster_proto::keys::limits::KEY_TIME;
use dunlin_ids::NodeId;
use parking_lot::RwLock;
use tokio::time::Instant;

use crate::context::ms;

/// Cache capacity. Clients can invent keys, so the cache is cleared if it fills up with live entries.
const KNOWN_MAX: usize = 1_000_000;
/// How long a keeper is cached after the key's last call.
const NODE_TIME: Duration = Duration::from_secs(KEY_TIME.as_secs() / 2);
/// How long "no keeper" is cached. A node may keep the key as soon as an owner or a link recovers.
const HASH_TIME: Duration = Duration::from_secs(1);

pub(super) struct KnownKeys {
    began: Instant,
    keys: RwLock<HashMap<CallKey, Known>>,
}

struct Known {
    /// `None` if no node keeps the key, so that its hash decides.
    node: Option<NodeId>,
    /// In milliseconds since `began`.
    until: AtomicU64,
}

impl Default for KnownKeys {
    fn default() -> Self {
        Self { began: Instant::now(), keys: RwLock::default() }
    }
}

impl KnownKeys {
    fn after(&self, time: Duration) -> u64 {
        ms(self.began.elapsed() + time)
    }

    /// Returns a key's keeper: `None` on a cache miss, and `Some(None)` if the hash decides.
    pub(super) fn get(&self, key: CallKey) -> Option<Option<NodeId>> {
        let keys = self.keys.read();
        let known = keys.get(&key)?;
        if known.until.load(Ordering::Relaxed) <= self.after(Duration::ZERO) {
            return None;
        }

        if known.node.is_some() {
            known.until.store(self.after(NODE_TIME), Ordering::Relaxed);
        }
        Some(known.node)
    }

    pub(super) fn insert(&self, key: CallKey, node: Option<NodeId>) {
        let now = self.after(Duration::ZERO);
        let until = self.after(if node.is_some() { NODE_TIME } else { HASH_TIME });
        let mut keys = self.keys.write();
        if keys.len() >= KNOWN_MAX {
            keys.retain(|_, known| *known.until.get_mut() > now);
            if keys.len() >= KNOWN_MAX {
                keys.clear();
            }
        }
        keys.insert(key, Known { node, until: AtomicU64::new(until) });
    }

    pub(super) fn remove(&self, key: CallKey) {
        self.keys.write().remove(&key);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_is_known_while_its_key_is_used_and_a_hash_for_a_moment() {
        let (known, pond, lake) =
            (KnownKeys::default(), CallKey::new("Table", b"pond"), CallKey::new("Table", b"lake"));
        known.insert(pond, Some(NodeId(7)));
        known.insert(lake, None);
        assert_eq!((known.get(pond), known.get(lake)), (Some(Some(NodeId(7))), Some(None)));
        advance(NODE_TIME - Duration::from_secs(1)).await;
        assert_eq!((known.get(pond), known.get(lake)), (Some(Some(NodeId(7))), None));
        advance(NODE_TIME - Duration::from_secs(1)).await;
        assert_eq!(known.get(pond), Some(Some(NodeId(7))));
        advance(NODE_TIME).await;
        assert_eq!(known.get(pond), None);
    }
}
