//! Tests the log writer thread against a disk that is temporarily full or fails.

use dunlin_rafthttp::raftpb::Entry;

use super::*;
use crate::consensus::Persist;
use crate::log::{Fate, Identity, LogConfig, MemDisk};

/// Starts a writer; returns its disk, its queue and its results.
fn start() -> (MemDisk, mpsc::Sender<WriteJob>, mpsc::Receiver<Written>) {
    let (disk, identity) = (MemDisk::default(), Identity { cluster_id: 1, member_id: 2 });
    let (log, _) = Log::open(disk.clone(), identity, LogConfig::default().with_segment_len(1_000)).unwrap();
    let (jobs, queue) = mpsc::channel(16);
    let (tell, written) = mpsc::channel(16);
    thread::spawn(move || Writer::new(log, queue, tell).run());
    (disk, jobs, written)
}

fn step(index: u64, len: usize) -> WriteJob {
    let entry = Entry { index, term: 1, data: vec![7; len].into(), ..Entry::default() };
    WriteJob::Step {
        number: index,
        persist: Persist { entries: vec![entry], must_sync: true, ..Persist::default() },
    }
}

/// Opens what a crash would leave. The disk itself still belongs to the writer, which removes segments.
fn recovered(disk: &MemDisk) -> crate::log::Recovered {
    let copy = disk.crash(|_| Fate::Lost);
    Log::open(copy, Identity { cluster_id: 1, member_id: 2 }, LogConfig::default()).unwrap().1
}

#[test]
fn a_full_disk_delays_a_write_until_there_is_room_and_loses_nothing() {
    let (disk, jobs, mut written) = start();
    disk.set_free_len(Some(100));
    jobs.blocking_send(step(1, 500)).unwrap();
    assert!(matches!(written.blocking_recv(), Some(Written::Full(_))));
    disk.set_free_len(None);
    assert!(matches!(written.blocking_recv(), Some(Written::Fits)));
    assert!(matches!(written.blocking_recv(), Some(Written::Persisted { number: 1, .. })));
    assert_eq!(recovered(&disk).entries.len(), 1);
}

#[test]
fn on_a_full_disk_a_snapshot_is_recorded_before_the_waiting_write() {
    let (disk, jobs, mut written) = start();
    for index in 1..=5 {
        jobs.blocking_send(step(index, 900)).unwrap();
        assert!(matches!(written.blocking_recv(), Some(Written::Persisted { .. })));
    }
    disk.set_free_len(Some(400));
    jobs.blocking_send(step(6, 900)).unwrap();
    assert!(matches!(written.blocking_recv(), Some(Written::Full(_))));
    let snapshot = SnapshotMetadata { index: 4, term: 1, ..SnapshotMetadata::default() };
    jobs.blocking_send(WriteJob::Mark(snapshot)).unwrap();
    assert!(matches!(written.blocking_recv(), Some(Written::Marked(snapshot)) if snapshot.index == 4));
    disk.set_free_len(None);
    assert!(matches!(written.blocking_recv(), Some(Written::Fits)));
    assert!(matches!(written.blocking_recv(), Some(Written::Persisted { number: 6, .. })));
    let recovered = recovered(&disk);
    let indexes: Vec<u64> = recovered.entries.iter().map(|entry| entry.index).collect();
    assert_eq!((recovered.snapshot.index, indexes), (4, vec![5, 6]));
}

#[test]
fn a_write_after_a_snapshot_waits_for_the_removal_of_at_most_one_segment() {
    let (disk, identity) = (MemDisk::default(), Identity { cluster_id: 1, member_id: 2 });
    let (mut log, _) =
        Log::open(disk.clone(), identity, LogConfig::default().with_segment_len(1_000)).unwrap();
    for index in 1..=10 {
        let entries = [Entry { index, term: 1, data: vec![7; 1_000].into(), ..Entry::default() }];
        log.append(Batch { entries: &entries, ..Batch::default() }).unwrap();
    }

    let (jobs, queue) = mpsc::channel(16);
    let (tell, mut written) = mpsc::channel(16);
    let snapshot = SnapshotMetadata { index: 10, term: 1, ..SnapshotMetadata::default() };
    jobs.blocking_send(WriteJob::Mark(snapshot)).unwrap();
    jobs.blocking_send(step(11, 10)).unwrap();
    drop(jobs);
    Writer::new(log, queue, tell).run();

    assert!(matches!(written.blocking_recv(), Some(Written::Marked(_))));
    assert!(matches!(written.blocking_recv(), Some(Written::Persisted { log_len: 9_000.., .. })));
    assert_eq!(disk.list().unwrap().len(), 1, "the others are removed once it is idle");
}

#[test]
fn a_failed_disk_ends_the_writer_with_its_cause() {
    let (disk, jobs, mut written) = start();
    disk.fail_all_after(0);
    jobs.blocking_send(step(1, 10)).unwrap();
    assert!(matches!(written.blocking_recv(), Some(Written::Failed(LogError::Disk { .. }))));
    assert!(written.blocking_recv().is_none());
}
