//! Configuration changes submitted to non-leaders.

use super::members::change_entry;
use super::*;
use crate::limits::{FORWARDED_CHANGES_LEN_MAX, FORWARDED_CHANGES_MAX};
use crate::roster::MemberError;

/// Submits a change to a non-leader.
fn ask(group: &mut Group, asked: u64, change_type: ConfChangeType, id: u64) -> Result<(), ChangeError> {
    let (change, proposal) = change_entry(change_type, id);
    group.driver(asked).handle_change(1 << 50, (&change, proposal))?;
    group.settle();
    group.driver(asked).handle_forgotten(1 << 50);
    group.tick(2);
    Ok(())
}

fn voters(group: &mut Group, id: u64) -> Vec<u64> {
    let mut voters = group.driver(id).conf_state().voters;
    voters.sort_unstable();
    voters
}

#[test]
fn followers_and_learners_forward_configuration_changes() {
    use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
    let (mut group, leader) = Group::led(3);
    let follower = group.others(leader)[0];
    ask(&mut group, follower, AddLearnerNode, 4).unwrap();
    assert_eq!(group.driver(leader).conf_state().learners, [4]);
    group.members.insert(4, Member::new(4, Recovered::default()));
    group.tick(5);
    ask(&mut group, 4, AddNode, 4).unwrap();
    assert_eq!(voters(&mut group, follower), [1, 2, 3, 4]);
    ask(&mut group, follower, RemoveNode, 4).unwrap();
    assert_eq!((voters(&mut group, leader), voters(&mut group, follower)), (vec![1, 2, 3], vec![1, 2, 3]));
    assert!(group.members.values().all(|member| member.rejected_forwarded.is_empty()));
}

#[test]
fn a_follower_rejects_invalid_changes_without_forwarding_them() {
    use ConfChangeType::{AddNode, RemoveNode};
    let (mut group, leader) = Group::led(2);
    let follower = group.others(leader)[0];
    assert_eq!(ask(&mut group, follower, AddNode, 9), Err(ChangeError::NotLearner { id: 9 }));
    assert_eq!(ask(&mut group, follower, RemoveNode, leader), Err(ChangeError::LeavesOne { id: leader }));
    let mut alone = Group::of(1);
    alone.member(1).perform_steps();
    assert_eq!(ask(&mut alone, 1, RemoveNode, 1), Err(ChangeError::LastVoter { id: 1 }));
}

#[test]
fn the_leader_rejects_invalid_forwarded_changes_without_proposing_them() {
    use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
    let (mut group, leader) = Group::led(3);
    let [asked, gone] = group.others(leader)[..] else { panic!() };
    ask(&mut group, asked, AddLearnerNode, 4).unwrap();

    let last_index = group.driver(leader).status().last_index;
    ask(&mut group, asked, AddNode, 4).unwrap();
    let behind = group.member(leader).rejected_forwarded.pop();
    assert!(
        matches!(behind, Some(ForwardedChangeError::Change(ChangeError::Behind { id: 4, .. }))),
        "{behind:?}"
    );

    group.cut.insert(gone);
    group.tick(25);
    ask(&mut group, asked, RemoveNode, asked).unwrap();
    let quorum = group.member(leader).rejected_forwarded.pop();
    assert!(
        matches!(quorum, Some(ForwardedChangeError::Change(ChangeError::Quorum { active: 1, .. }))),
        "{quorum:?}"
    );

    assert_eq!(group.driver(leader).status().last_index, last_index);
    assert_eq!(voters(&mut group, leader), [1, 2, 3]);
}

#[test]
fn a_leader_validates_forwarded_changes_one_by_one_against_its_state() {
    let (mut group, leader) = Group::led(3);
    let from = group.others(leader)[0];
    let (_, Proposal { entry_type, data, .. }) = change_entry(ConfChangeType::AddLearnerNode, 4);
    let change = Entry { entry_type: entry_type.into(), data, ..Entry::default() };
    let unreadable = Entry { data: Bytes::from_static(b"\xff\xff"), ..change };
    let command = Entry { data: Bytes::from_static(b"beside"), ..Entry::default() };
    let forwarded = |entries| {
        let msg_type = MessageType::Prop.into();
        Message { msg_type, from, to: leader, entries, ..Message::default() }
    };

    let driver = group.driver(leader);
    let removed = MemberError::Removed { id: 4 };
    let rejected = driver.handle_message(forwarded(vec![change.clone(), command]), |_| Err(removed));
    assert_eq!(rejected, Err(ForwardedChangeError::Member(removed)));
    let rejected = driver.handle_message(forwarded(vec![unreadable]), |_| Ok(()));
    assert_eq!(rejected, Err(ForwardedChangeError::Unreadable));

    driver.handle_message(forwarded(vec![change]), |_| Ok(())).unwrap();
    group.tick(2);
    assert!(group.members.values().all(|member| member.applied == ["beside"]));
    assert_eq!(group.driver(from).conf_state().learners, [4]);
}

#[test]
fn a_forwarded_change_waits_for_the_one_in_progress_and_is_validated_after_it() {
    use ConfChangeType::{AddLearnerNode, RemoveNode};
    let (mut group, leader) = Group::led(3);
    let follower = group.others(leader)[0];
    let entry = |(change_type, id)| {
        let (_, Proposal { entry_type, data, .. }) = change_entry(change_type, id);
        Entry { entry_type: entry_type.into(), data, ..Entry::default() }
    };
    let entries = vec![entry((AddLearnerNode, 4)), entry((RemoveNode, 4)), entry((AddLearnerNode, 4))];
    let msg_type = MessageType::Prop.into();
    let message = Message { msg_type, from: follower, to: leader, entries, ..Message::default() };

    let driver = group.driver(leader);
    driver.handle_message(message, |_| Ok(())).unwrap();
    assert!(driver.take_forwarded_changes().is_none());

    let removed = MemberError::Removed { id: 4 };
    for (turn, learners) in [vec![4], vec![]].into_iter().enumerate() {
        group.tick(2);
        let driver = group.driver(leader);
        assert_eq!(driver.conf_state().learners, learners);
        let message = driver.take_forwarded_changes().unwrap();
        let taken = driver.handle_message(message, |_| if turn == 1 { Err(removed) } else { Ok(()) });
        assert_eq!(taken, if turn == 1 { Err(ForwardedChangeError::Member(removed)) } else { Ok(()) });
    }

    assert!(group.driver(leader).take_forwarded_changes().is_none());
}

#[test]
fn waiting_changes_are_limited() {
    let (mut group, leader) = Group::led(3);
    let (_, Proposal { entry_type, data, .. }) = change_entry(ConfChangeType::AddLearnerNode, 4);
    let change = Entry { entry_type: entry_type.into(), data, ..Entry::default() };
    let long = Entry { data: vec![0; FORWARDED_CHANGES_LEN_MAX + 1].into(), ..change };
    let mut pass_on = |entry: &Entry| {
        let msg_type = MessageType::Prop.into();
        let message =
            Message { msg_type, from: 9, to: leader, entries: vec![entry.clone()], ..Message::default() };
        group.driver(leader).handle_message(message, |_| Ok(()))
    };
    let too_many = Err(ForwardedChangeError::Change(ChangeError::OneAtATime));
    pass_on(&change).unwrap();
    assert_eq!(pass_on(&long), too_many);
    (0..FORWARDED_CHANGES_MAX).for_each(|_| pass_on(&change).unwrap());
    assert_eq!(pass_on(&change), too_many);
}

#[test]
fn a_change_that_waits_for_a_leader_is_validated_by_the_new_leader() {
    let mut group = Group::of(3);
    let ids = group.others(0);
    for id in &ids {
        // Every member, including the eventual leader, receives the request before a leader is known. Member
        // 3 is disconnected, so members 1 and 2 form the quorum.
        let (change, proposal) = change_entry(ConfChangeType::RemoveNode, 1);
        group.driver(*id).handle_change(7, (&change, proposal)).unwrap();
    }
    group.cut.insert(3);
    let leader = group.wait_for_leader();
    let rejected: Vec<_> = group.members[&leader].rejected.clone();
    let still_three = voters(&mut group, leader) == [1, 2, 3];
    let is_known =
        |error: &ChangeError| matches!(error, ChangeError::Quorum { .. } | ChangeError::OneAtATime);
    assert!(still_three && rejected.len() == 1, "{rejected:?}");
    assert!(rejected.iter().all(|(request, error)| *request == 7 && is_known(error)));
}
