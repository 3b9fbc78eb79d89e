//! The Raft group whose registry a node uses. Nodes reject links from other groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dunlin_net::LogLimit;
use dunlin_rafthttp::GroupId;

/// Identity of this node's group, as soon as it is known. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct KnownGroup {
    /// The identity as a number; 0 while unknown. Set by the voter of this node, or by the registry's client.
    pub(crate) number: Arc<AtomicU64>,
    log_limit: Arc<LogLimit>,
}

impl KnownGroup {
    pub(crate) fn get(&self) -> u64 {
        self.number.load(Ordering::Relaxed)
    }

    /// Whether another node may be using the same registry. An unknown identity matches any other. A mismatch
    /// is logged with the node's name and URL.
    pub(crate) fn matches(&self, other: u64, name: &str, url: &str) -> bool {
        let (Some(own), Some(other)) = (GroupId::new(self.get()), GroupId::new(other)) else { return true };
        if own == other {
            return true;
        }
        if self.log_limit.admit().is_some() {
            tracing::warn!(
                node = name,
                url,
                group = %other,
                own_group = %own,
                "rejected a link: the node uses the registry of another Raft group"
            );
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_known_and_different_identities_do_not_match() {
        let group = KnownGroup::default();
        assert!(group.matches(7, "one", ""));
        group.number.store(8, Ordering::Relaxed);
        assert!(group.matches(0, "one", "") && group.matches(8, "one", ""));
        assert!(!group.matches(7, "one", "") && !group.matches(7, "one", ""));
    }
}
