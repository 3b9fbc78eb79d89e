//! Snapshots: when they are sent, and how a member resumes from one.

use dunlin_raft::ProgressState;
use dunlin_raftpb::{ConfState, Message, MessageType, Snapshot, SnapshotMetadata};

use crate::group::Group;
use crate::messages::{member, message, responses};

/// Member 1 leads and has compacted what member 3 needs.
fn behind() -> Group {
    let mut group = Group::led(3);
    group.cut.insert(3);
    group.propose(1, "a");
    group.propose(1, "b");
    group.member(1).take_snapshot();
    group
}

fn progress_of(group: &mut Group, id: u64) -> ProgressState {
    group.raft(1).progress().find(|progress| progress.id == id).unwrap().state
}

#[test]
fn a_follower_that_needs_compacted_entries_gets_the_snapshot_and_then_the_log() {
    let mut group = behind();
    group.cut.clear();
    group.tick(1);
    assert_eq!(group.states(), [["a", "b"]; 3]);
    assert_eq!(progress_of(&mut group, 3), ProgressState::Replicate, "its acknowledgement is enough");
    group.propose(1, "c");
    assert_eq!(group.states(), [["a", "b", "c"]; 3]);
    group.member(3).restart();
    group.tick(1);
    assert_eq!(group.states(), [["a", "b", "c"]; 3]);
}

#[test]
fn no_entries_are_sent_while_a_snapshot_is_on_its_way_until_its_outcome_is_reported() {
    for (has_arrived, next) in [(true, 4), (false, 2)] {
        let mut group = behind();
        group.cut.clear();
        group.lost.push(MessageType::Snap);
        group.tick(1);
        assert_eq!(progress_of(&mut group, 3), ProgressState::Snapshot { index: 3 });
        group.propose(1, "c");
        let raft = group.raft(1);
        raft.handle_snapshot_sent(3, has_arrived);
        let three = raft.progress().last().unwrap();
        assert_eq!((three.state, three.next, three.is_paused), (ProgressState::Probe, next, true));
        group.lost.clear();
        group.tick(3);
        assert_eq!(group.states(), [["a", "b", "c"]; 3], "it is sent again if it is lost");
    }
}

#[test]
fn a_member_that_does_not_respond_gets_no_snapshot() {
    let mut group = behind();
    group.tick(15);
    assert!(matches!(progress_of(&mut group, 3), ProgressState::Probe | ProgressState::Replicate));
}

#[test]
fn a_leader_without_a_fitting_snapshot_asks_for_one() {
    let mut group = Group::led(3);
    group.propose(1, "a");
    group.member(1).take_snapshot();
    group.start_empty(4);
    group.change(1, "l4");
    group.tick(2);
    assert!(group.raft(1).take_snapshot_wanted(), "member 4 is not in the configuration of the snapshot");
    assert_eq!(group.raft(4).status().last_index, 0);
    group.member(1).take_snapshot();
    group.tick(2);
    assert!(!group.raft(1).take_snapshot_wanted());
    assert_eq!(group.states(), [["a"]; 4]);
}

fn snapshot(term: u64, index: u64, voters: &[u64], learners: &[u64]) -> Message {
    let conf_state = ConfState { voters: voters.into(), learners: learners.into(), ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state, index, term };
    Message { snapshot: Snapshot { metadata, ..Snapshot::default() }, ..message(MessageType::Snap, 2, 3) }
}

#[test]
fn a_snapshot_replaces_log_and_configuration_when_it_is_durable() {
    let mut raft = member(&[1, 1], 1);
    raft.handle_message(snapshot(3, 9, &[2, 3], &[1])).unwrap();
    assert_eq!((raft.status().last_index, raft.status().committed, raft.term_of(9)), (9, 9, Some(3)));
    assert_eq!(raft.conf_state().learners, [1]);
    let ready = raft.poll().unwrap();
    let write = ready.write.unwrap();
    assert_eq!(write.snapshot.unwrap().metadata.index, 9);
    assert!(write.must_sync && ready.messages.is_empty() && ready.committed.is_empty());
    assert_eq!(write.messages[0].index, 9, "the acknowledgement waits for the disk");
    assert_eq!(raft.status().applied, 0);
    raft.handle_written(ready.number);
    assert_eq!(raft.status().applied, 9);
}

#[test]
fn a_member_does_not_campaign_while_it_restores_a_snapshot() {
    let mut raft = member(&[1, 1], 1);
    raft.handle_message(snapshot(3, 9, &[1, 2, 3], &[])).unwrap();
    (0..30).for_each(|_| raft.handle_tick());
    assert_eq!(raft.status().role, dunlin_raft::Role::Follower);
    responses(&mut raft);
    (0..30).for_each(|_| raft.handle_tick());
    assert_eq!(raft.status().role, dunlin_raft::Role::PreCandidate);
}

#[test]
fn snapshots_that_a_member_does_not_need_or_is_not_part_of_are_ignored() {
    // The log's terms are 1, 1, 2, and index 1 is committed. (snapshot, acknowledged index, commit, last
    // index)
    let cases = [
        (snapshot(1, 1, &[1, 2, 3], &[]), 1, 1, 3),
        (snapshot(2, 3, &[1, 2, 3], &[]), 3, 3, 3),
        (snapshot(3, 9, &[2, 3], &[]), 1, 1, 3),
    ];
    for (snapshot, acknowledged, committed, last_index) in cases {
        let mut raft = member(&[1, 1, 2], 1);
        raft.handle_message(snapshot).unwrap();
        let status = raft.status();
        assert_eq!((status.committed, status.last_index), (committed, last_index));
        assert_eq!(responses(&mut raft)[0].index, acknowledged);
    }
}

#[test]
fn compaction_keeps_what_no_snapshot_contains() {
    let mut group = Group::led(1);
    group.propose(1, "a");
    group.raft(1).compact(99);
    assert_eq!(group.raft(1).entries().len(), 2);
    group.member(1).take_snapshot();
    group.propose(1, "b");
    group.raft(1).compact(99);
    assert_eq!(group.raft(1).entries().len(), 1);
}
