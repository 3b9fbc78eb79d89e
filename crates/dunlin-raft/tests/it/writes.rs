//! Slow disks: what may be sent, counted and applied before a write is durable.

use bytes::Bytes;
use dunlin_raft::{Config, Raft, Recovered, Role};
use dunlin_raftpb::{Message, MessageType};

use crate::group::{Group, disk_of};
use crate::messages::{entries, member, message};

#[test]
fn a_lone_voter_leads_and_sends_nothing_before_its_vote_is_durable() {
    let mut raft = Raft::new(Config::new(1, 1), disk_of(&[1], &[2])).unwrap();
    raft.campaign();
    for role in [Role::PreCandidate, Role::Candidate] {
        let ready = raft.poll().unwrap();
        assert_eq!((raft.status().role, ready.messages.len()), (role, 0));
        assert!(raft.poll().is_none());
        raft.handle_written(ready.number);
    }
    assert_eq!(raft.status().role, Role::Leader);
    let ready = raft.poll().unwrap();
    assert!(ready.messages[0].is(MessageType::App) && ready.committed.is_empty());
    assert_eq!(raft.status().committed, 0, "its entry counts when it is durable");
    raft.handle_written(ready.number);
    assert_eq!(raft.status().committed, 1);
}

#[test]
fn a_candidate_asks_for_votes_when_its_term_is_durable() {
    let mut raft = member(&[1], 0);
    raft.campaign();
    let asks = raft.poll().unwrap();
    assert_eq!(asks.messages.iter().filter(|message| message.is(MessageType::PreVote)).count(), 2);
    raft.handle_written(asks.number);
    raft.handle_message(message(MessageType::PreVoteResp, 2, 2)).unwrap();
    let ready = raft.poll().unwrap();
    let write = ready.write.unwrap();
    assert_eq!((ready.messages.len(), write.must_sync), (0, true));
    assert!(write.messages.iter().all(|message| message.is(MessageType::Vote)) && write.messages.len() == 2);
    assert_eq!(write.hard_state.map(|state| (state.term, state.vote)), Some((2, 1)));
}

#[test]
fn votes_and_acknowledgements_wait_for_the_disk_and_responses_to_heartbeats_do_not() {
    let mut raft = member(&[1], 0);
    let vote = Message { log_term: 1, index: 1, ..message(MessageType::Vote, 2, 2) };
    let append =
        Message { log_term: 1, index: 1, entries: entries(2, &[2]), ..message(MessageType::App, 2, 2) };
    for (sent, response) in [(vote, MessageType::VoteResp), (append, MessageType::AppResp)] {
        raft.handle_message(sent).unwrap();
        let ready = raft.poll().unwrap();
        let write = ready.write.unwrap();
        assert!(ready.messages.is_empty() && write.must_sync && write.messages[0].is(response));
    }
    raft.handle_message(Message { commit: 1, ..message(MessageType::Heartbeat, 2, 2) }).unwrap();
    let ready = raft.poll().unwrap();
    assert!(ready.messages[0].is(MessageType::HeartbeatResp));
    assert!(!ready.write.unwrap().must_sync, "a commit alone may be lost");
}

#[test]
fn a_leader_sends_entries_while_its_own_disk_writes_them() {
    let mut group = Group::led(3);
    group.member(1).has_slow_disk = true;
    group.propose(1, "a");
    assert_eq!(group.member(2).state, ["a"], "a quorum has it without the leader");
    assert_eq!(group.member(1).state, [""; 0], "the leader applies what is on its own disk");
    group.member(1).has_slow_disk = false;
    group.settle();
    assert_eq!(group.states(), [["a"]; 3]);
}

#[test]
fn a_late_report_does_not_count_for_entries_that_were_replaced_by_equal_positions() {
    // A member writes entry 2 in term 2. The leader of term 3 overwrites it, and the leader of term 4
    // restores the original.
    let mut raft = member(&[1], 0);
    let append = |term, terms: &[u64]| Message {
        log_term: 1,
        index: 1,
        entries: entries(2, terms),
        ..message(MessageType::App, 2, term)
    };
    raft.handle_message(append(2, &[2])).unwrap();
    let first = raft.poll().unwrap();
    raft.handle_message(append(3, &[3])).unwrap();
    raft.handle_message(Message { commit: 2, ..append(4, &[2]) }).unwrap();
    let second = raft.poll().unwrap();
    raft.handle_written(first.number);
    assert!(raft.poll().is_none_or(|ready| ready.committed.is_empty()), "the disk may have term 3 there");
    raft.handle_written(second.number);
    assert_eq!(raft.poll().unwrap().committed, entries(2, &[2]));
}

#[test]
fn the_own_vote_of_a_lost_election_does_not_count_in_the_next_one() {
    for pre_vote in [false, true] {
        let mut config = Config::new(1, 1);
        config.pre_vote = pre_vote;
        let mut raft = Raft::new(config, disk_of(&[1, 2, 3], &[])).unwrap();
        raft.campaign();
        let lost = raft.poll().unwrap();
        // Another member wins before the write completes.
        raft.handle_message(message(MessageType::Heartbeat, 2, 1)).unwrap();
        raft.handle_written(lost.number);
        assert_eq!((raft.status().role, raft.status().leader), (Role::Follower, 2));
    }
}

#[test]
fn a_leaders_late_acknowledgement_of_its_own_entry_does_not_count_in_a_later_term() {
    let mut group = Group::led(3);
    let raft = group.raft(1);
    raft.propose(Bytes::from_static(b"a")).unwrap();
    let ready = raft.poll().unwrap();
    raft.handle_message(message(MessageType::Heartbeat, 2, 5)).unwrap();
    raft.handle_written(ready.number);
    assert_eq!((raft.status().role, raft.status().committed), (Role::Follower, 1));
}

#[test]
fn a_restarted_member_applies_committed_entries_again_and_a_new_group_begins_with_its_members() {
    let first = Recovered::bootstrap([(1, Bytes::from_static(b"address")), (2, Bytes::new())]);
    let mut group = Group::default();
    group.members.insert(1, crate::group::Member::new(Config::new(1, 1), first.clone()));
    group.members.insert(2, crate::group::Member::new(Config::new(2, 2), first));
    group.settle();
    assert_eq!((group.raft(1).conf_state().voters.clone(), group.raft(1).status().term), (vec![1, 2], 1));
    group.campaign(1);
    group.propose(1, "a");
    group.member(2).restart();
    assert!(group.member(2).state.is_empty());
    group.settle();
    assert_eq!(group.states(), [["a"]; 2]);
}

#[test]
fn there_is_nothing_to_do_without_an_input() {
    let mut group = Group::led(3);
    assert_eq!(group.raft(1).poll(), None);
    group.raft(2).handle_tick();
    assert_eq!(group.raft(2).poll(), None);
}
