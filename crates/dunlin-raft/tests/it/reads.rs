//! Linearizable reads: which index they get, and when a leader may serve them.

use bytes::Bytes;
use dunlin_raft::{ReadMode, ReadState};
use dunlin_raftpb::{Message, MessageType};

use crate::group::Group;
use crate::messages::responses;

fn reads(group: &mut Group, id: u64) -> Vec<(u64, Bytes)> {
    let reads = std::mem::take(&mut group.member(id).reads);
    reads.into_iter().map(|ReadState { index, context, .. }| (index, context)).collect()
}

#[test]
fn a_read_gets_the_commit_of_the_leader_wherever_it_is_asked() {
    let mut group = Group::with(&[1, 2, 3], &[4], |_| {});
    group.campaign(1);
    for (id, index) in [(1, 2), (2, 3), (4, 4)] {
        group.propose(1, "a");
        group.raft(id).read_index(Bytes::from_static(b"read"));
        group.settle();
        assert_eq!(reads(&mut group, id), [(index, Bytes::from_static(b"read"))]);
    }
}

#[test]
fn a_leader_that_reaches_no_quorum_serves_no_read() {
    let mut group = Group::led(3);
    group.cut = [2, 3].into();
    group.raft(1).read_index(Bytes::from_static(b"read"));
    group.settle();
    assert_eq!(reads(&mut group, 1), []);
    // The next heartbeat retries the confirmation.
    group.cut.remove(&2);
    group.tick(1);
    assert_eq!(reads(&mut group, 1).len(), 1);
}

#[test]
fn a_quorum_for_a_later_read_confirms_the_earlier_ones() {
    let mut group = Group::led(3);
    group.lost.push(MessageType::Heartbeat);
    group.raft(1).read_index(Bytes::from_static(b"a"));
    group.settle();
    group.lost.clear();
    group.raft(1).read_index(Bytes::from_static(b"b"));
    group.settle();
    assert_eq!(reads(&mut group, 1), [(1, Bytes::from_static(b"a")), (1, Bytes::from_static(b"b"))]);
}

/// Delivers messages until none is left, and returns those for member 1.
fn settle_and_keep(group: &mut Group) -> Vec<Message> {
    let mut kept = Vec::new();
    while let Some(message) = group.network.pop_front() {
        kept.extend(Some(message.clone()).filter(|message| message.to == 1));
        group.deliver(message);
    }
    kept
}

#[test]
fn repeated_messages_of_an_earlier_read_confirm_no_later_one() {
    let mut group = Group::with(&[1, 2, 3], &[], |config| config.check_quorum = false);
    group.campaign(1);
    group.raft(2).read_index(Bytes::from_static(b"early"));
    group.work(2);
    let kept = settle_and_keep(&mut group);
    assert_eq!((kept.len(), reads(&mut group, 2).len()), (3, 1), "the request and two responses");
    group.cut.insert(1);
    group.campaign(2);
    group.propose(2, "newer");
    assert!(group.raft(2).status().committed > group.raft(1).status().committed);
    group.raft(1).read_index(Bytes::from_static(b"late"));
    for message in kept {
        group.raft(1).handle_message(message).unwrap();
    }
    group.settle();
    assert_eq!(reads(&mut group, 1), []);
}

#[test]
fn responses_with_a_context_that_the_leader_has_not_sent_confirm_nothing() {
    let mut group = Group::led(3);
    group.cut.insert(1);
    group.raft(1).read_index(Bytes::from_static(b"read"));
    let (msg_type, term) = (MessageType::HeartbeatResp.into(), group.raft(1).status().term);
    for (context, count) in
        [(&b"read"[..], 0), (&2_u64.to_le_bytes(), 0), (&[0xff; 8], 0), (&1_u64.to_le_bytes(), 1)]
    {
        let context = Bytes::copy_from_slice(context);
        let response = Message { msg_type, from: 2, to: 1, term, context, ..Message::default() };
        group.raft(1).handle_message(response).unwrap();
        group.settle();
        assert_eq!(reads(&mut group, 1).len(), count);
    }
}

#[test]
fn a_new_leader_serves_reads_when_it_has_committed_an_entry_of_its_term() {
    for voters in [1, 3] {
        let mut group = Group::of(voters);
        group.member(1).has_slow_disk = true;
        group.lost.push(MessageType::App);
        group.raft(1).campaign();
        // Complete the election's writes, but not the first entry's.
        while group.leader().is_none() {
            group.settle();
            let sent = group.member(1).finish_write();
            group.network.extend(sent);
        }
        group.raft(1).read_index(Bytes::from_static(b"read"));
        group.settle();
        assert_eq!(reads(&mut group, 1), [], "{voters} voters");
        group.lost.clear();
        group.member(1).has_slow_disk = false;
        group.tick(3);
        assert_eq!(reads(&mut group, 1), [(1, Bytes::from_static(b"read"))], "{voters} voters");
    }
}

#[test]
fn a_leader_that_was_removed_asks_the_one_voter_that_is_left() {
    let mut group = Group::led(2);
    group.change(1, "r1");
    group.cut.insert(2);
    group.raft(1).read_index(Bytes::from_static(b"read"));
    group.settle();
    assert_eq!(reads(&mut group, 1), []);
    group.cut.clear();
    group.tick(1);
    assert_eq!(reads(&mut group, 1).len(), 1);
}

#[test]
fn by_its_lease_a_leader_responds_at_once() {
    let mut group = Group::with(&[1, 2, 3], &[], |config| config.read_mode = ReadMode::Lease);
    group.campaign(1);
    group.raft(1).read_index(Bytes::from_static(b"read"));
    let ready = group.raft(1).poll().unwrap();
    assert_eq!((ready.messages.len(), ready.read_states.len()), (0, 1));
    group.raft(2).forget_leader();
    assert_eq!(group.raft(2).status().leader, 1, "its lease counts on the members");
}

#[test]
fn reads_that_wait_are_limited() {
    let mut group = Group::led(3);
    let raft = group.raft(1);
    for number in 0..2 * dunlin_raft::limits::READS_MAX as u64 {
        raft.read_index(number.to_be_bytes().to_vec().into());
        responses(raft);
    }
    group.tick(1);
    assert_eq!(reads(&mut group, 1).len(), dunlin_raft::limits::READS_MAX);
}
