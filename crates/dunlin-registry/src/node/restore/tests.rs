//! Tests what restores read, write and reject.

use std::fs;

use dunlin_rafthost::log::{Batch, FsDisk, Identity, Log, LogConfig};
use dunlin_rafthost::node::{log_dir, replay};
use dunlin_rafthttp::raftpb::{Entry, HardState};
use prost::Message as _;

use super::*;
use crate::store::{Command, KeyRange, Operation, Put};

fn put(n: u64) -> Command {
    let put = Put { key: format!("key/{n}").into(), value: "x".into(), lease: 0 };
    Command { operation: Some(Operation::Put(put)), ..Command::default() }
}

/// Writes a voter's directory with one key per entry; entries up to `commit` are known to be committed.
fn voter(dir: &Path, entries: u64, commit: u64) {
    let disk = FsDisk::open(log_dir(dir)).unwrap();
    let identity = Identity { cluster_id: 1, member_id: 3 };
    let (mut log, _) = Log::open(disk, identity, LogConfig::default()).unwrap();
    let entry = |index| Entry { index, term: 2, data: put(index).encode_to_vec().into(), ..Entry::default() };
    let entries: Vec<Entry> = (1..=entries).map(entry).collect();
    let hard_state = Some(HardState { term: 2, vote: 1, commit });
    log.append(Batch { entries: &entries, hard_state, ..Batch::default() }).unwrap();
}

fn backup(file: &Path) -> Vec<u8> {
    let mut store = Store::new();
    (1..=30).for_each(|n| drop(store.apply(n, &put(n))));
    let bytes: Vec<u8> = store.image().chunks().flatten().collect();
    fs::write(file, &bytes).unwrap();
    bytes
}

fn restore(dir: &Path) -> Restore {
    let member = |id| Member { id, ..Member::default() };
    Restore::new(MemberId(1), ClusterId(1), dir, vec![member(1), member(2)])
}

fn keys(dir: &Path) -> usize {
    let (store, _) = replay::<Store>(dir).unwrap();
    store.range(&KeyRange::all(), 0).entries.len()
}

#[test]
fn entries_not_known_to_be_committed_are_restored() {
    let dir = tempfile::tempdir().unwrap();
    let (left, new) = (dir.path().join("left"), dir.path().join("new"));
    voter(&left, 20, 12);
    let restored = restore(&new).from_voter(&left).unwrap();
    assert_eq!((restored.keys, keys(&new), restored.replaced), (20, 20, None));
    assert_eq!(keys(&left), 20, "the source is unchanged");
}

#[test]
fn a_voters_own_directory_is_restored_in_place_and_its_files_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    voter(dir.path(), 20, 20);
    for folder in ["before-restore", "before-restore-2"] {
        let restored = restore(dir.path()).from_voter(dir.path()).unwrap();
        let kept = restored.replaced.unwrap();
        assert_eq!((kept.file_name().unwrap().to_str().unwrap(), keys(&kept)), (folder, 20));
        assert_eq!(keys(dir.path()), 20);
    }
}

#[test]
fn a_directory_is_rejected_only_if_it_contains_registry_files() {
    let dir = tempfile::tempdir().unwrap();
    let (file, target) = (dir.path().join("backup"), dir.path().join("target"));
    backup(&file);
    fs::create_dir_all(target.join("lost+found")).unwrap();
    fs::create_dir_all(target.join("restoring").join("of a restore that did not end")).unwrap();
    restore(&target).from_backup(&file).unwrap();
    let rejected = restore(&target).from_backup(&file).unwrap_err();
    assert!(matches!(rejected, RestoreError::NotEmpty { .. }), "{rejected:?}");
    assert_eq!(keys(&target), 30);
}

#[test]
fn a_damaged_or_foreign_file_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (file, target) = (dir.path().join("backup"), dir.path().join("target"));
    let bytes = backup(&file);
    let mut changed = bytes.clone();
    changed[500] ^= 1;
    let longer = [&*bytes, b"x"].concat();
    for damaged in [&*changed, &bytes[..600], &longer, b"", b"a text without any format"] {
        fs::write(&file, damaged).unwrap();
        let rejected = restore(&target).from_backup(&file).unwrap_err();
        assert!(matches!(rejected, RestoreError::Backup { .. }), "{rejected:?}");
        assert!(!target.exists());
    }
}

#[test]
fn running_unnamed_and_missing_voters_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (left, new) = (dir.path().join("left"), dir.path().join("new"));
    voter(&left, 1, 1);
    let running = FsDisk::open(log_dir(&left)).unwrap();
    let rejected = restore(&new).from_voter(&left).unwrap_err();
    assert!(matches!(rejected, RestoreError::Voter { .. }), "{rejected:?}");
    drop(running);
    let unnamed = Restore { id: MemberId(7), ..restore(&new) };
    assert!(matches!(unnamed.from_voter(&left), Err(RestoreError::NotNamed { id: 7 })));
    assert!(matches!(restore(&new).from_voter(dir.path()), Err(RestoreError::NoVoter { .. })));
    assert!(!new.exists());
}

#[cfg(unix)]
#[test]
fn the_files_belong_to_the_owner_of_the_directory_and_only_the_owner_can_read_them() {
    use std::os::unix::fs::{MetadataExt as _, chown};
    let dir = tempfile::tempdir().unwrap();
    let (file, target) = (dir.path().join("backup"), dir.path().join("target"));
    backup(&file);
    fs::create_dir(&target).unwrap();
    // Only an administrator can change the owner. Other users keep ownership of the directory.
    chown(&target, Some(12_345), Some(12_345)).ok();
    let owner = fs::metadata(&target).unwrap().uid();
    restore(&target).from_backup(&file).unwrap();
    let log = fs::read_dir(log_dir(&target)).unwrap().map(|entry| entry.unwrap().path());
    for path in log.chain([log_dir(&target), target.join("snapshots")]) {
        assert_eq!(fs::metadata(&path).unwrap().uid(), owner, "{}", path.display());
    }
    assert_eq!(fs::metadata(log_dir(&target)).unwrap().mode() & 0o077, 0);
}
