//! Generates session IDs that are unique across nodes and restarts, without coordination between nodes.

use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

use dunlin_ids::SessionId;

/// Counter bits below the startup time in milliseconds. A node can average 8,192 sessions per millisecond
/// before its IDs overlap with those that it would generate after a restart.
const COUNTER_BITS: u32 = 13;
/// 2025-01-01T00:00:00Z in Unix milliseconds; 41 bits of milliseconds last until 2094.
const EPOCH_MS: u64 = 1_735_689_600_000;

#[derive(Debug)]
pub(crate) struct SessionIds {
    node: AtomicU16,
    next: AtomicU64,
}

impl SessionIds {
    /// `started_at_ms` is the startup time in Unix milliseconds. Only the lowest 10 bits of `node` are used.
    pub(crate) fn new(node: u16, started_at_ms: u64) -> Self {
        let since_epoch = started_at_ms.saturating_sub(EPOCH_MS) & ((1 << 41) - 1);
        // Between nodes, ID 0 marks the server's calls. No client may receive it, even if the clock is wrong.
        let first = (since_epoch << COUNTER_BITS).max(1);
        Self { node: AtomicU16::new(node), next: AtomicU64::new(first) }
    }

    /// Sets the node's number in its cluster. Must be called before the first session is created.
    pub(crate) fn set_node(&self, node: u16) {
        self.node.store(node, Ordering::Relaxed);
    }

    pub(crate) fn next(&self) -> SessionId {
        SessionId::new(self.node.load(Ordering::Relaxed), self.next.fetch_add(1, Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_after_a_restart_are_greater_than_all_earlier_ones() {
        let before = SessionIds::new(7, EPOCH_MS + 1_000);
        let last_before = (0..8_000).map(|_| before.next()).last().unwrap();
        let first_after = SessionIds::new(7, EPOCH_MS + 1_001).next();
        assert!(first_after > last_before);
    }

    #[test]
    fn no_client_receives_the_id_of_the_server() {
        assert_ne!(SessionIds::new(0, 0).next(), SessionId::NONE);
    }

    #[test]
    fn ids_of_two_nodes_differ() {
        let (one, two) = (SessionIds::new(1, EPOCH_MS), SessionIds::new(2, EPOCH_MS));
        assert_ne!(one.next(), two.next());
        assert_eq!((one.next().node(), two.next().node()), (1, 2));
    }
}
