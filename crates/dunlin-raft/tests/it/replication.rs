//! Replication: what is committed, and how divergent logs are reconciled.

use bytes::Bytes;
use dunlin_raft::{Config, ProgressState, Role};
use dunlin_raftpb::{Message, MessageType};

use crate::group::{Group, Member};
use crate::messages::{entries, lead, member, message, responses};

#[test]
fn a_proposal_of_any_member_is_applied_by_all_members_in_order() {
    let mut group = Group::with(&[1, 2, 3], &[4], |_| {});
    group.campaign(1);
    group.propose(1, "a");
    group.propose(2, "b");
    group.propose(4, "c");
    group.tick(1);
    assert_eq!(group.states(), [["a", "b", "c"]; 4]);
}

#[test]
fn nothing_is_committed_without_a_quorum_and_learners_do_not_count() {
    let mut group = Group::with(&[1, 2, 3], &[4, 5], |_| {});
    group.campaign(1);
    group.cut = [2, 3].into();
    group.propose(1, "a");
    assert_eq!(group.raft(1).status().committed, 1);
    group.cut.remove(&2);
    group.tick(2);
    assert_eq!(group.raft(1).status().committed, 2);
}

#[test]
fn a_follower_without_forwarding_drops_proposals() {
    let mut group = Group::with(&[1, 2, 3], &[], |config| config.forwards_proposals = false);
    group.campaign(1);
    assert!(group.raft(2).propose(Bytes::from_static(b"x")).is_err());
    assert!(group.raft(1).propose(Bytes::from_static(b"x")).is_ok());
}

#[test]
fn entries_of_earlier_terms_are_committed_only_with_one_of_the_current_term() {
    // Member 1 leads term 3 with uncommitted entries from terms 1 and 2.
    let mut raft = member(&[1, 2], 0);
    lead(&mut raft);
    assert_eq!((raft.status().role, raft.status().last_index), (Role::Leader, 3));
    for (acknowledged, committed) in [(1, 0), (2, 0), (3, 3)] {
        let response = Message { index: acknowledged, ..message(MessageType::AppResp, 2, 3) };
        raft.handle_message(response).unwrap();
        assert_eq!(raft.status().committed, committed);
    }
}

#[test]
fn a_leader_tells_followers_of_a_commit_at_once() {
    let mut group = Group::led(3);
    group.propose(1, "a");
    assert_eq!(group.states(), [["a"]; 3]);
}

#[test]
fn logs_that_differ_in_any_way_end_equal_to_the_leaders() {
    // Terms of the follower's log; the leader's are 1, 1, 1, 4, 4, 5, 5, 6, 6, 6, and then one of term 8.
    let followers: [&[u64]; 6] = [
        &[1, 1, 1, 4, 4, 5, 5, 6, 6],
        &[1, 1, 1, 4],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
        &[1, 1, 1, 4, 4, 4, 4],
        &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ];
    for terms in followers {
        let disk = |terms: &[u64]| {
            let mut disk = crate::group::disk_of(&[1, 2, 3], &[]);
            disk.entries = entries(1, terms);
            disk.hard_state.term = 7;
            disk
        };
        let mut group = Group::default();
        group.members.insert(1, Member::new(Config::new(1, 1), disk(&[1, 1, 1, 4, 4, 5, 5, 6, 6, 6])));
        group.members.insert(2, Member::new(Config::new(2, 2), disk(terms)));
        // Its vote is enough.
        group.members.insert(3, Member::new(Config::new(3, 3), disk(&[])));
        group.campaign(1);
        group.tick(2);
        let expected: Vec<u64> = group.raft(1).entries().map(|entry| entry.term).collect();
        assert_eq!(expected, [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 8]);
        let found: Vec<u64> = group.raft(2).entries().map(|entry| entry.term).collect();
        assert_eq!(found, expected, "{terms:?}");
    }
}

#[test]
fn a_long_difference_is_found_in_few_exchanges() {
    let mut raft = member(&[1; 50], 0);
    // The leader probes at index 90 of term 9; nothing of that term can match here.
    raft.handle_message(Message { log_term: 9, index: 90, ..message(MessageType::App, 2, 9) }).unwrap();
    let response = responses(&mut raft).pop().unwrap();
    assert_eq!((response.reject_hint, response.log_term), (50, 1));
}

#[test]
fn a_lost_append_is_sent_again_after_the_next_heartbeat() {
    let mut group = Group::led(3);
    group.lost.push(MessageType::App);
    group.propose(1, "a");
    group.lost.clear();
    group.raft(1).handle_unreachable(2);
    group.raft(1).handle_unreachable(3);
    assert!(group.raft(1).progress().skip(1).all(|member| member.state == ProgressState::Probe));
    group.tick(2);
    assert_eq!(group.states(), [["a"]; 3]);
    assert!(group.raft(1).progress().all(|member| member.state == ProgressState::Replicate));
}

#[test]
fn repeated_and_reordered_messages_do_no_harm() {
    let mut group = Group::led(3);
    for command in ["a", "b", "c"] {
        group.raft(1).propose(Bytes::from_static(command.as_bytes())).unwrap();
        group.work(1);
    }
    let sent: Vec<_> = group.network.drain(..).collect();
    group.network.extend(sent.iter().rev().chain(&sent).cloned());
    group.settle();
    group.tick(2);
    assert_eq!(group.states(), [["a", "b", "c"]; 3]);
}

#[test]
fn heartbeats_go_to_all_members_in_their_interval() {
    let mut group = Group::with(&[1, 2, 3], &[4], |config| config.heartbeat_ticks = 3);
    group.campaign(1);
    let raft = group.raft(1);
    for expected in [0, 0, 3, 0] {
        raft.handle_tick();
        let heartbeats = responses(raft).iter().filter(|sent| sent.is(MessageType::Heartbeat)).count();
        assert_eq!(heartbeats, expected);
    }
}
