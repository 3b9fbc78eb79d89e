//! The founding entries reach the disk, whether or not the application also stores them itself.

use bytes::Bytes;
use dunlin_raft::{Config, Raft, Recovered, StartError, change_in};

fn founders(count: u64) -> Recovered {
    Recovered::bootstrap((1..=count).map(|id| (id, Bytes::new())))
}

/// What a store does with an entry at an index that it already has.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Store {
    Replaces,
    Appends,
}

/// Does all pending work, and returns the commands that were applied.
fn work(raft: &mut Raft, disk: &mut Recovered, store: Store) -> Vec<u8> {
    let mut applied = Vec::new();
    while let Some(ready) = raft.poll() {
        for entry in ready.committed {
            assert!(entry.term == 1 || disk.entries.contains(&entry), "later entries are durable first");
            match change_in(&entry).unwrap() {
                Some(change) => drop(raft.apply_change(&change).unwrap()),
                None => applied.extend(entry.data),
            }
            raft.handle_applied(entry.index);
        }

        let write = ready.write.unwrap_or_default();
        if let (Store::Replaces, Some(first)) = (store, write.entries.first()) {
            disk.entries.retain(|entry| entry.index < first.index);
        }
        disk.entries.extend(write.entries);
        disk.hard_state = write.hard_state.unwrap_or(disk.hard_state);
        raft.handle_written(ready.number);
    }
    applied
}

#[test]
fn the_first_write_has_the_founding_entries() {
    let ready = Raft::new(Config::new(1, 1), founders(3)).unwrap().poll().unwrap();
    assert_eq!(ready.committed, founders(3).entries);

    let write = ready.write.unwrap();
    assert_eq!(write.entries, founders(3).entries);
    assert_eq!(write.hard_state, Some(founders(3).hard_state));
    assert!(write.must_sync);
}

#[test]
fn a_founder_restarts_whether_or_not_it_stored_the_founding_entries_itself() {
    for store in [Store::Replaces, Store::Appends] {
        for early_restarts in 0..3 {
            for mut disk in [Recovered::default(), founders(1)] {
                let mut raft = Raft::new(Config::new(1, 1), founders(1)).unwrap();
                work(&mut raft, &mut disk, store);
                for _ in 0..early_restarts {
                    raft = Raft::new(Config::new(1, 1), disk.clone()).unwrap();
                    work(&mut raft, &mut disk, store);
                }

                raft.campaign();
                work(&mut raft, &mut disk, store);
                raft.propose(Bytes::from_static(b"a")).unwrap();
                work(&mut raft, &mut disk, store);

                let stored = disk.clone();
                let mut raft = Raft::new(Config::new(1, 1), disk.clone()).unwrap();
                assert_eq!(work(&mut raft, &mut disk, store), b"a", "{store:?}, {early_restarts}");
                assert_eq!(disk, stored, "a later start writes nothing again");
            }
        }
    }
}

#[test]
fn only_exact_copies_of_founding_entries_are_dropped() {
    let mut disk = founders(3);
    disk.entries.extend(founders(3).entries);
    assert!(Raft::new(Config::new(1, 1), disk.clone()).unwrap().entries().eq(&founders(3).entries));

    disk.entries.extend(Recovered::bootstrap([(7, Bytes::new())]).entries);
    assert_eq!(Raft::new(Config::new(1, 1), disk).unwrap_err(), StartError::Log { index: 1 });
}

#[test]
fn a_founder_restarts_if_its_first_snapshot_overtook_its_first_write() {
    for mut disk in [Recovered::default(), founders(1)] {
        disk.snapshot.metadata.index = 1;
        disk.snapshot.metadata.term = 1;
        disk.snapshot.metadata.conf_state.voters = vec![1];

        let mut raft = Raft::new(Config::new(1, 1), disk.clone()).unwrap();
        raft.campaign();
        work(&mut raft, &mut disk, Store::Replaces);
        assert_eq!(disk.hard_state.term, 2);
    }
}
