//! Turns a store into a new group's initial state.
//!
//! Applications may keep running during a restore and compare old values with new ones. The new group
//! therefore starts far beyond any revision, index, lease ID or lock token that the old group could have
//! assigned.

use bytes::Bytes;
use dunlin_rafthost::node::NewGroup;

use super::client::Clients;
use super::command::LeaseRevoke;
use super::history::History;
use super::{LeaseStatus, Store};

impl Store {
    /// Turns the store into the initial state of a new group.
    /// Keys keep their revisions and leases. Leases with a key matching `is_of_process` are
    /// revoked, since they belong to the old cluster's processes. Returns `None` if the counters are close to
    /// overflowing, which doesn't happen in practice.
    pub(crate) fn into_new_group(
        mut self,
        group: NewGroup,
        is_of_process: impl Fn(&Bytes) -> bool,
    ) -> Option<Self> {
        let holds_one = |look: &LeaseStatus| self.leases.keys(look.id()).any(&is_of_process);
        let ended: Vec<u64> = self.leases.iter().filter(holds_one).map(|look| look.lease).collect();
        for lease in ended {
            self.revoke(LeaseRevoke { lease, if_renewed_at: None }).ok()?;
        }

        // A client whose sequence number is ahead of the store would be rejected forever, whereas an unknown
        // client can start over.
        self.clients = Clients::default();
        self.applied = group.advance(self.applied)?;
        self.revision = group.advance(self.revision)?;
        self.roster = group.roster;
        // Watches from before the restore end as compacted.
        self.history = History::after(self.revision);
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use dunlin_rafthttp::GroupId;

    use super::super::{
        Command, Compacted, KeyRange, LeaseGrant, Member, Operation, Put, Roster, StoreError,
    };
    use super::*;

    fn put(key: &str, lease: u64) -> Operation {
        Operation::Put(Put { key: key.to_owned().into(), value: "x".into(), lease })
    }

    fn grant(lease: u64) -> Operation {
        Operation::LeaseGrant(LeaseGrant { lease, ttl_ms: 5_000 })
    }

    /// Builds a store by applying these operations as client 7.
    fn store(operations: impl IntoIterator<Item = Operation>) -> Store {
        let mut store = Store::new();
        for (n, operation) in (1..).zip(operations) {
            let command =
                Command { client: 7, sequence: n, operation: Some(operation), ..Command::default() };
            store.apply(n, &command).unwrap();
        }
        store
    }

    fn is_node(key: &Bytes) -> bool {
        key.starts_with(b"nodes/")
    }

    fn group() -> GroupId {
        GroupId::new(99).unwrap()
    }

    fn new_group(id: u64) -> NewGroup {
        let roster = Roster::of_new_group(group(), &[Member { id, ..Member::default() }]);
        NewGroup { roster, now: UNIX_EPOCH + Duration::from_secs(1_800_000_000) }
    }

    #[test]
    fn a_new_group_has_all_data_except_the_nodes_of_the_old_cluster() {
        let before =
            store([grant(1), grant(2), put("nodes/a", 1), put("more", 1), put("lock", 2), put("key", 0)]);
        let entries = before.range(&KeyRange::all(), 0).entries;
        let after = before.into_new_group(new_group(4), is_node).unwrap();
        let kept = after.range(&KeyRange::all(), 0).entries;
        let kept_before: Vec<_> = entries.into_iter().filter(|entry| entry.lease != 1).collect();
        assert_eq!(kept, kept_before);
        assert_eq!(after.leases().map(|look| look.lease).collect::<Vec<_>>(), [2]);
        assert_eq!(after.members().map(|member| member.id).collect::<Vec<_>>(), [4]);
        assert_eq!((after.group(), after.directory(4).token), (Some(group()), 0));
    }

    #[test]
    fn numbers_of_the_old_group_are_not_reused() {
        let old = store([put("key", 0), put("key", 0)]);
        let mut new = old.clone().into_new_group(new_group(1), is_node).unwrap();
        let seen = old.revision() + 500_000;
        assert!(
            matches!(new.events_since(seen, &KeyRange::all(), 9), Err(Compacted { .. })),
            "a watch from before"
        );
        let index = new.applied() + 1;
        let unnamed = Command { operation: Some(grant(0)), ..Command::default() };
        new.apply(index, &unnamed).unwrap();
        assert!(
            new.leases().all(|look| look.lease > 1_000_000_000_000),
            "the id of a lease is the index of its entry"
        );
        let again = new.clone().into_new_group(new_group(1), is_node).unwrap();
        assert!(new.applied() < again.applied());
        assert!(new.revision() < again.revision());
    }

    #[test]
    fn a_client_ahead_of_the_backup_can_start_again() {
        let mut new = store([put("key", 0)]).into_new_group(new_group(1), is_node).unwrap();
        let ahead = Command { client: 7, sequence: 90, operation: Some(put("key", 0)), ..Command::default() };
        let rejected = new.apply(new.applied() + 1, &ahead).unwrap_err();
        assert_eq!(rejected, StoreError::ClientForgotten { client: 7 });
    }

    #[test]
    fn numbers_near_the_end_of_their_range_are_rejected() {
        let mut store = Store::new();
        store.skip(u64::MAX - 5);
        assert!(store.into_new_group(new_group(1), is_node).is_none());
    }
}
