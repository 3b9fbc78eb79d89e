//! Flow control: what a leader sends, accepts and hands out at a time.

use bytes::Bytes;
use dunlin_raft::{ProgressState, StepError};
use dunlin_raftpb::{Entry, Message, MessageType, encoded_len};

use crate::group::Group;
use crate::messages::responses;

const KIB: usize = 1024;

fn proposal(len: usize) -> Bytes {
    vec![b'x'; len].into()
}

/// Returns the entry count of each append sent to a member.
fn appends(sent: &[Message], to: u64) -> Vec<usize> {
    let appends = sent.iter().filter(|message| message.to == to && message.is(MessageType::App));
    appends.map(|append| append.entries.len()).collect()
}

#[test]
fn appends_in_flight_are_limited_and_continue_with_acknowledgements() {
    let mut group = Group::with(&[1, 2], &[], |config| config.appends_in_flight_max = 3);
    group.campaign(1);
    let raft = group.raft(1);
    for _ in 0..5 {
        raft.propose(proposal(1)).unwrap();
    }
    assert_eq!(appends(&responses(raft), 2), [1, 1, 1]);
    let response = |index| Message { index, ..crate::messages::message(MessageType::AppResp, 2, 1) };
    // A heartbeat response acknowledges nothing, so the leader sends one empty append with the commit index.
    raft.handle_message(crate::messages::message(MessageType::HeartbeatResp, 2, 1)).unwrap();
    assert_eq!(appends(&responses(raft), 2), [0]);
    raft.handle_message(response(3)).unwrap();
    let sent = appends(&responses(raft), 2);
    assert_eq!(sent.iter().sum::<usize>(), 2, "the rest fits into the free places: {sent:?}");
}

#[test]
fn an_append_carries_entries_up_to_its_length_and_a_longer_entry_alone() {
    let mut group = Group::with(&[1, 2], &[], |config| config.append_len_max = 2 * KIB as u64);
    group.campaign(1);
    group.cut.insert(2);
    let raft = group.raft(1);
    raft.handle_unreachable(2);
    responses(raft);
    for len in [900, 900, 900, 5000] {
        raft.propose(proposal(len)).unwrap();
    }
    // The probe has the first entry only; the others follow when it is acknowledged.
    assert_eq!(appends(&responses(raft), 2), [1]);
    let response = Message { index: 2, ..crate::messages::message(MessageType::AppResp, 2, 1) };
    raft.handle_message(response).unwrap();
    let sent = appends(&responses(raft), 2);
    assert_eq!(sent.into_iter().filter(|count| *count > 0).collect::<Vec<_>>(), [2, 1]);
}

#[test]
fn bytes_in_flight_are_limited() {
    let configure = |config: &mut dunlin_raft::Config| {
        (config.append_len_max, config.bytes_in_flight_max) = (KIB as u64, 2 * KIB as u64);
    };
    let mut group = Group::with(&[1, 2], &[], configure);
    group.campaign(1);
    let raft = group.raft(1);
    for _ in 0..5 {
        raft.propose(proposal(KIB)).unwrap();
    }
    assert_eq!(appends(&responses(raft), 2), [1, 1]);
}

#[test]
fn a_leader_drops_proposals_while_too_much_is_uncommitted() {
    let mut group = Group::with(&[1, 2, 3], &[], |config| config.uncommitted_len_max = KIB as u64);
    group.campaign(1);
    group.cut = [2, 3].into();
    let raft = group.raft(1);
    raft.propose(proposal(5 * KIB)).expect("one proposal of any length gets through");
    assert_eq!(raft.propose(proposal(1)), Err(StepError::ProposalDropped));
    raft.propose(Bytes::new()).expect("entries without data always do");
    let last_index = raft.status().last_index;
    group.cut.clear();
    group.tick(3);
    let raft = group.raft(1);
    assert_eq!(raft.status().applied, last_index);
    raft.propose(proposal(KIB)).expect("everything before is applied");
}

#[test]
fn committed_entries_are_handed_out_up_to_their_limit_until_they_are_applied() {
    let entry = Entry { term: 1, index: 9, data: proposal(100), ..Entry::default() };
    let len = encoded_len(&entry) as u64;
    let mut group = Group::with(&[1], &[], |config| config.committed_len_max = 2 * len);
    group.campaign(1);
    let raft = group.raft(1);
    for _ in 0..5 {
        raft.propose(proposal(100)).unwrap();
    }
    let mut committed = |applied: Option<u64>| {
        applied.into_iter().for_each(|index| raft.handle_applied(index));
        let mut indexes = Vec::new();
        while let Some(ready) = raft.poll() {
            raft.handle_written(ready.number);
            indexes.extend(ready.committed.into_iter().map(|entry| entry.index));
        }
        indexes
    };
    assert_eq!(committed(None), [2, 3]);
    assert_eq!(committed(Some(2)), [0; 0], "the batch is not applied as a whole");
    assert_eq!(committed(Some(3)), [4, 5]);
    assert_eq!(committed(Some(5)), [6]);
}

#[test]
fn a_member_that_does_not_respond_gets_one_append_and_then_heartbeats() {
    let mut group = Group::led(3);
    group.cut.insert(3);
    group.raft(1).handle_unreachable(3);
    let raft = group.raft(1);
    for _ in 0..3 {
        raft.propose(proposal(1)).unwrap();
    }
    assert_eq!(appends(&responses(raft), 3), [1]);
    let three = raft.progress().last().unwrap();
    assert_eq!((three.id, three.state, three.is_paused), (3, ProgressState::Probe, true));
}
