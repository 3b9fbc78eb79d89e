//! The files of a member, and failures to write them.

use std::path::Path;

use dunlin_registry::store::KeyRange;
use dunlin_registry::{Consistency, Health, Registry as _, RegistryExt as _};

use crate::group::{Group, until};

/// Total size in bytes of the files in a directory and its subdirectories.
fn len_of(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).unwrap().flatten();
    // A file may be removed while the directory is read.
    let len = |path: &Path| std::fs::metadata(path).map_or(0, |found| found.len());
    entries.map(|entry| entry.path()).map(|path| if path.is_dir() { len_of(&path) } else { len(&path) }).sum()
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn overwriting_a_key_repeatedly_takes_bounded_disk_space() {
    let mut group = Group::with(3, |config| config.snapshot_log_len_min = 8 << 20).await;
    let leader = group.leader().await;
    for n in 0..120_u8 {
        group.registry(leader).put("key", vec![n; 1 << 20], 0).await.unwrap();
    }
    for id in 1..=3 {
        // Two segments of 16 MiB, the writes during a snapshot, and two snapshots.
        until(async || (len_of(&group.dir_of(id)) < 60 << 20).then_some(())).await;
    }
    group.kill(leader).await;
    group.restart(leader).await;
    let found = group.registry(leader).get("key", Consistency::Linearizable).await.unwrap();
    assert_eq!(found.unwrap().value, vec![119; 1 << 20]);
}

#[tokio::test]
async fn a_voter_that_cannot_write_stops_and_reports_the_cause() {
    let group = Group::of(1).await;
    let registry = group.registry(1);
    let log = group.dir_of(1).join("log");
    std::fs::rename(&log, group.dir_of(1).join("elsewhere")).unwrap();
    // The open segment can still be written, but no new one can be created.
    while registry.put("key", vec![0; 1 << 20], 0).await.is_ok() {}
    let mut state = group.node(1).state();
    let stopped = state.wait_for(|state| matches!(state.health, Health::Stopped(_))).await.unwrap().clone();
    let Health::Stopped(Some(why)) = &stopped.health else { panic!("{stopped:?}") };
    assert!(why.contains("cannot create") && why.contains(".log"), "{why}");
    assert_eq!((stopped.leader, stopped.progress.len()), (0, 0));
}

#[tokio::test]
async fn a_failed_snapshot_does_not_stop_writes_and_is_reported_until_one_succeeds() {
    let group = Group::with(1, |config| (config.snapshot_entries, config.snapshot_tail) = (20, 2)).await;
    let (registry, snapshots) = (group.registry(1), group.dir_of(1).join("snapshots"));
    std::fs::remove_dir(&snapshots).unwrap();
    let mut state = group.node(1).state();
    for n in 0..100 {
        registry.put(format!("key-{n}"), "x", 0).await.unwrap();
    }
    let failed = state.wait_for(|state| state.snapshot_failure.is_some()).await.unwrap().clone();
    assert_eq!(failed.health, Health::Running);
    std::fs::create_dir(&snapshots).unwrap();
    state.wait_for(|state| state.snapshot_failure.is_none()).await.unwrap();
    until(async || std::fs::read_dir(&snapshots).unwrap().next()).await.unwrap();
    let (response, _) = registry.range(KeyRange::all(), 0, Consistency::Linearizable).await.unwrap();
    assert_eq!(response.entries.len(), 100);
}
