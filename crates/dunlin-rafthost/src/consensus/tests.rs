//! Tests of what [`MemberCore`] adds to `dunlin-raft`, and of the behavior that the registry relies on.

use bytes::BytesMut;
use dunlin_rafthttp::raftpb::{
    self, ConfChangeSingle, ConfChangeTransition, ConfChangeType, MessageType, Snapshot,
};

use super::*;

fn change(steps: &[(ConfChangeType, u64)]) -> ConfChangeV2 {
    let step = |(change_type, node_id): &(ConfChangeType, u64)| ConfChangeSingle {
        change_type: (*change_type).into(),
        node_id: *node_id,
    };
    ConfChangeV2 {
        transition: ConfChangeTransition::Auto.into(),
        changes: steps.iter().map(step).collect(),
        context: Bytes::from_static(b"context"),
    }
}

fn encoded(change: &ConfChangeV2) -> Bytes {
    let mut data = BytesMut::new();
    raftpb::encode(change, &mut data);
    data.freeze()
}

/// A member of a group of `count` that has applied the bootstrap entries.
fn core_of(id: u64, count: u64) -> MemberCore {
    let disk = Recovered::bootstrap((1..=count).map(|id| (id, Bytes::new())));
    let mut core = MemberCore::new(CoreConfig::new(id, 3), disk).unwrap();
    settle(&mut core);
    core
}

/// The leader of a single-member group.
fn leader() -> MemberCore {
    let mut core = core_of(1, 1);
    for _ in 0..30 {
        core.handle_tick();
        settle(&mut core);
    }
    assert_eq!(core.look().role, Role::Leader);
    core
}

/// Completes all of a core's pending work and returns the entries written.
fn settle(core: &mut MemberCore) -> Vec<Entry> {
    let mut written = Vec::new();
    while let Some(todo) = core.poll() {
        written.extend(todo.persist.entries);
        core.handle_persisted(todo.number);
        for entry in &todo.committed {
            if let Some(change) = change_of(entry) {
                core.apply_change(&change).unwrap();
            }
            core.handle_applied(entry.index);
        }
    }
    written
}

#[test]
fn a_proposed_change_is_written_byte_for_byte() {
    let mut core = leader();
    let learner = encoded(&change(&[(ConfChangeType::AddLearnerNode, 2)]));
    core.propose(EntryType::ConfChangeV2, learner.clone()).unwrap();
    let written = settle(&mut core);
    assert_eq!(written.first().map(|entry| &entry.data), Some(&learner));
    assert_eq!(core.conf_state().learners, [2]);
}

#[test]
fn an_update_of_a_member_keeps_its_vote() {
    let mut core = leader();
    core.propose(EntryType::ConfChangeV2, encoded(&change(&[(ConfChangeType::UpdateNode, 1)]))).unwrap();
    settle(&mut core);
    let conf_state = core.conf_state();
    assert_eq!((conf_state.voters, conf_state.learners), (vec![1], vec![]));
}

#[test]
fn a_change_that_another_member_proposes_is_forwarded_unchanged() {
    let mut core = core_of(2, 3);
    let heartbeat =
        Message { msg_type: MessageType::Heartbeat.into(), from: 1, to: 2, term: 2, ..Message::default() };
    core.handle_message(heartbeat).unwrap();
    let learner = encoded(&change(&[(ConfChangeType::AddLearnerNode, 4)]));
    core.propose(EntryType::ConfChangeV2, learner.clone()).unwrap();
    let todo = core.poll().unwrap();
    let sent: Vec<Message> = todo.messages.into_iter().chain(todo.messages_after).collect();
    let forwarded = sent.iter().find(|message| message.is(MessageType::Prop)).unwrap();
    assert_eq!((forwarded.to, &forwarded.entries[0].data), (1, &learner));
}

#[test]
fn a_second_change_before_the_first_is_applied_becomes_an_empty_entry() {
    let mut core = leader();
    let add = |id| encoded(&change(&[(ConfChangeType::AddLearnerNode, id)]));
    core.propose(EntryType::ConfChangeV2, add(2)).unwrap();
    assert!(core.has_pending_change());
    core.propose(EntryType::ConfChangeV2, add(3)).unwrap();
    let written = settle(&mut core);
    let last = written.last().unwrap();
    assert_eq!((last.entry_type(), last.data.len()), (Ok(EntryType::Normal), 0));
}

#[test]
fn a_rejection_of_the_core_does_not_end_the_member() {
    let mut core = core_of(1, 3);
    assert_eq!(core.propose(EntryType::Normal, Bytes::from_static(b"x")), Err(CoreError::Dropped));
    let response = |msg_type, from| Message { msg_type, from, to: 1, term: 1, ..Message::default() };
    assert_eq!(core.handle_message(response(MessageType::AppResp.into(), 9)), Err(CoreError::Rejected));
    assert_eq!(core.handle_message(response(23, 2)), Err(CoreError::Rejected), "an unknown type");
    core.handle_unreachable(9);
    core.handle_snapshot_sent(9, false);
    core.transfer_leader(9);
    core.ask_read_index(1);
    settle(&mut core);
    assert_eq!(core.look().role, Role::Follower);
}

#[test]
fn a_member_starts_from_a_snapshot_that_is_newer_than_its_last_commit_on_the_disk() {
    let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    let entry = Entry { term: 2, index: 8, ..Entry::default() };
    let disk = Recovered {
        hard_state: HardState { term: 2, vote: 0, commit: 4 },
        snapshot: SnapshotMetadata { index: 7, term: 2, conf_state },
        entries: vec![entry],
    };
    let core = MemberCore::new(CoreConfig::new(1, 3), disk).unwrap();
    let look = core.look();
    assert_eq!((look.committed, look.last_index), (7, 8));
}

#[test]
fn a_member_holds_no_election_before_a_leaders_snapshot_is_installed() {
    let mut core = core_of(1, 3);
    let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    let metadata = SnapshotMetadata { index: 50, term: 2, conf_state };
    let snapshot = Snapshot { metadata, ..Snapshot::default() };
    let msg_type = MessageType::Snap.into();
    core.handle_message(Message { msg_type, from: 2, to: 1, term: 2, snapshot, ..Message::default() })
        .unwrap();
    let todo = core.poll().unwrap();
    assert_eq!(todo.persist.snapshot.unwrap().index, 50);
    (0..30).for_each(|_| core.handle_tick());
    assert_eq!(core.look().role, Role::Follower);

    core.handle_persisted(todo.number);
    core.handle_applied(50);
    assert_eq!(core.restored(), 50);
    (0..30).for_each(|_| core.handle_tick());
    assert_eq!(core.look().role, Role::Candidate);
}

#[test]
fn of_the_log_before_a_snapshot_a_bounded_length_stays_in_memory() {
    let mib = Bytes::from(vec![0; 1 << 20]);
    let mut core = leader();
    for _ in 0..100 {
        core.propose(EntryType::Normal, mib.clone()).unwrap();
        settle(&mut core);
    }
    let last_index = core.look().last_index;
    let snapshot =
        SnapshotMetadata { index: last_index - 10, term: core.look().term, conf_state: core.conf_state() };
    core.handle_snapshot_taken(snapshot.clone(), 1);
    let tail_len = (crate::limits::SNAPSHOT_TAIL_LEN_MAX >> 20) as u64;
    let first_index = last_index - 10 - tail_len + 1;
    assert_eq!(core.term_of(first_index), Some(snapshot.term));
    assert_eq!(core.term_of(first_index - 2), None);
    core.handle_snapshot_taken(snapshot, last_index - 10);
    assert_eq!(core.term_of(last_index - 12), None);
    assert_eq!(core.term_of(last_index), Some(core.look().term));
}
