//! Tests for leadership transfer.

use bytes::Bytes;
use dunlin_raft::{Role, StepError};
use dunlin_raftpb::MessageType;

use crate::group::Group;

#[test]
fn any_member_can_be_asked_to_transfer_leadership_to_a_voter() {
    let mut group = Group::led(3);
    for (asked, to) in [(1, 2), (1, 1), (2, 3), (3, 3)] {
        group.raft(asked).transfer_leader(to);
        group.settle();
        assert_eq!(group.leader(), Some(to), "member {asked} was asked");
        assert_eq!(group.raft(to).status().transferee, 0);
    }
}

#[test]
fn a_voter_that_lags_behind_gets_the_log_first() {
    let mut group = Group::led(3);
    group.cut.insert(3);
    group.propose(1, "a");
    group.cut.clear();
    group.raft(1).transfer_leader(3);
    group.settle();
    group.tick(2);
    assert_eq!(group.leader(), Some(3));
    assert_eq!(group.states(), [["a"]; 3]);
}

#[test]
fn a_leader_drops_proposals_while_it_hands_over_and_gives_up_after_an_election_timeout() {
    let mut group = Group::led(3);
    group.lost.push(MessageType::TimeoutNow);
    group.raft(1).transfer_leader(3);
    group.settle();
    assert_eq!(group.raft(1).status().transferee, 3);
    assert_eq!(group.raft(1).propose(Bytes::from_static(b"x")), Err(StepError::ProposalDropped));
    group.tick(9);
    assert_eq!(group.raft(1).status().transferee, 3);
    group.tick(1);
    assert_eq!((group.leader(), group.raft(1).status().transferee), (Some(1), 0));
    group.propose(1, "x");
}

#[test]
fn a_later_request_replaces_an_earlier_one() {
    let mut group = Group::led(3);
    group.cut.insert(3);
    group.propose(1, "a");
    for (to, expected) in [(3, 3), (3, 3), (1, 0), (3, 3)] {
        group.raft(1).transfer_leader(to);
        assert_eq!(group.raft(1).status().transferee, expected);
    }
    group.raft(1).transfer_leader(2);
    group.settle();
    assert_eq!(group.leader(), Some(2));
}

#[test]
fn leadership_goes_neither_to_learners_nor_to_unknown_or_removed_members() {
    let mut group = Group::with(&[1, 2, 3], &[4], |_| {});
    group.campaign(1);
    for to in [4, 9] {
        group.raft(1).transfer_leader(to);
        group.settle();
        assert_eq!((group.leader(), group.raft(1).status().transferee), (Some(1), 0));
    }
    for removal in ["r3", "l2"] {
        let to = removal[1..].parse().unwrap();
        group.raft(1).propose_change(&crate::group::change(Default::default(), removal)).unwrap();
        group.lost.push(MessageType::TimeoutNow);
        group.raft(1).transfer_leader(to);
        assert_eq!(group.raft(1).status().transferee, to);
        group.settle();
        assert_eq!(group.raft(1).status().transferee, 0, "the change is applied: {removal}");
        group.lost.clear();
    }
}

#[test]
fn a_member_that_is_no_voter_any_more_does_not_campaign_when_asked_to() {
    let mut group = Group::with(&[1, 2], &[3], |_| {});
    group.campaign(1);
    let order = dunlin_raftpb::Message { to: 3, ..crate::messages::message(MessageType::TimeoutNow, 1, 1) };
    group.raft(3).handle_message(order).unwrap();
    assert_eq!(group.raft(3).status().role, Role::Follower);
}
