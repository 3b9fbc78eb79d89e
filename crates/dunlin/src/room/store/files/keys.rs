//! In-memory index of a file store's keys, because a directory has no order. It covers only the services
//! whose keys were read in pages, and their files are scanned once.
//!
//! Invariant: changes are recorded from before a scan begins, and override what it finds.

use std::collections::{BTreeSet, HashMap};
use std::ops::Bound;

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(super) struct KeyIndex {
    services: Mutex<HashMap<String, ServiceKeys>>,
}

#[derive(Debug, Default)]
struct ServiceKeys {
    keys: BTreeSet<String>,
    /// The keys that were removed since a scan began, which may still have seen them. `None` after a scan.
    removed: Option<BTreeSet<String>>,
}

impl KeyIndex {
    pub(super) fn handle_saved(&self, service: &str, key: &str) {
        if let Some(indexed) = self.services.lock().get_mut(service) {
            indexed.keys.insert(key.to_owned());
        }
    }

    pub(super) fn handle_removed(&self, service: &str, key: &str) {
        let mut services = self.services.lock();
        let Some(indexed) = services.get_mut(service) else { return };

        indexed.keys.remove(key);
        if let Some(removed) = &mut indexed.removed {
            removed.insert(key.to_owned());
        }
    }

    /// Starts to record a service's changes. Returns whether the caller must scan its files.
    pub(super) fn begin_scan(&self, service: &str) -> bool {
        let unscanned = || ServiceKeys { keys: BTreeSet::new(), removed: Some(BTreeSet::new()) };
        self.services.lock().entry(service.to_owned()).or_insert_with(unscanned).removed.is_some()
    }

    /// Only the first of several concurrent scans counts.
    pub(super) fn handle_scanned(&self, service: &str, keys: Vec<String>) {
        let mut services = self.services.lock();
        let Some(indexed) = services.get_mut(service) else { return };
        let Some(removed) = indexed.removed.take() else { return };

        indexed.keys.extend(keys.into_iter().filter(|key| !removed.contains(key)));
    }

    pub(super) fn page(&self, service: &str, after: &str, count_max: usize) -> Vec<String> {
        let services = self.services.lock();
        let Some(indexed) = services.get(service) else { return Vec::new() };

        let later = indexed.keys.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        later.take(count_max).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_during_a_scan_override_it() {
        let index = KeyIndex::default();
        assert!(index.begin_scan("Table"));
        index.handle_saved("Table", "missed");
        index.handle_removed("Table", "closed");
        index.handle_removed("Table", "reopened");
        index.handle_saved("Table", "reopened");

        let scanned = || ["closed", "old", "reopened"].map(str::to_owned).to_vec();
        index.handle_scanned("Table", scanned());
        index.handle_scanned("Table", scanned());
        assert_eq!(index.page("Table", "", 9), ["missed", "old", "reopened"]);
        assert!(!index.begin_scan("Table"));
    }
}
