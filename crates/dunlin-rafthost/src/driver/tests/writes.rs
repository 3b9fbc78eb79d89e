//! Messages that wait for the disk, and messages that do not.

use super::*;
use crate::limits::HELD_MESSAGES_MAX;

/// Sets up a follower that is still writing an appended entry. Returns the append, the follower's ID and the
/// write's number.
fn writing_follower(group: &mut Group, leader: u64) -> (Message, u64, u64) {
    let follower = group.others(leader)[0];
    group.driver(leader).handle_proposal(1, proposal("x")).unwrap();
    let step = group.driver(leader).poll().unwrap();
    let append = step.messages.into_iter().find(|message| message.to == follower).unwrap();
    group.member(follower).receive(append.clone());
    let write = group.driver(follower).poll().unwrap();
    assert_eq!(
        (write.messages.len(), write.messages_after.len()),
        (0, 1),
        "the response waits for the write"
    );
    (append, follower, write.number)
}

#[test]
fn a_response_without_data_waits_for_earlier_writes_and_a_forwarded_proposal_does_not() {
    let (mut group, leader) = Group::led(3);
    let (append, follower, number) = writing_follower(&mut group, leader);
    group.member(follower).receive(append);
    let driver = group.driver(follower);
    if let Some(repeated) = driver.poll() {
        assert_eq!(
            (repeated.number, repeated.messages.len()),
            (0, 0),
            "there is nothing to write or to send yet"
        );
    }
    driver.handle_proposal(2, proposal("y")).unwrap();
    let forwarded = driver.poll().unwrap().messages;
    assert!(forwarded.len() == 1 && forwarded[0].is(MessageType::Prop), "{forwarded:?}");

    driver.handle_persisted(number);
    let responses = driver.poll().unwrap().messages;
    assert!(responses.len() == 1 && responses[0].is(MessageType::AppResp), "{responses:?}");
    assert!(driver.poll().is_none());
}

#[test]
fn delayed_messages_are_limited() {
    let (mut group, leader) = Group::led(3);
    let (append, follower, number) = writing_follower(&mut group, leader);
    for _ in 0..2 * HELD_MESSAGES_MAX {
        group.member(follower).receive(append.clone());
        group.driver(follower).poll();
    }
    let driver = group.driver(follower);
    driver.handle_persisted(number);
    assert_eq!(driver.poll().unwrap().messages.len(), HELD_MESSAGES_MAX);
}

#[test]
fn a_leader_holds_commands_back_only_under_load_and_until_the_commit_or_the_deadline() {
    let (mut group, leader) = Group::led(3);
    let mut requests = 1..;
    // Returns how many entries the leader appends.
    let mut propose = |group: &mut Group, count| {
        let before = group.driver(leader).status().last_index;
        for request in requests.by_ref().take(count) {
            group.driver(leader).handle_proposal(request, proposal("a")).unwrap();
        }
        let messages = group.member(leader).perform_steps();
        group.in_flight.extend(messages);
        group.driver(leader).status().last_index - before
    };

    group.driver(leader).set_batching(true);
    assert_eq!([1, 7, 1].map(|count| propose(&mut group, count)), [1, 7, 0]);
    group.settle();
    assert_eq!(group.member(leader).applied.len(), 9);

    assert_eq!([8, 255, 1, 1].map(|count| propose(&mut group, count)), [8, 0, 256, 0]);
    group.driver(leader).set_batching(false);
    assert_eq!(propose(&mut group, 0), 1);
}

#[test]
fn the_entries_before_a_snapshot_are_freed_in_steps_even_on_an_idle_member() {
    let (mut group, leader) = Group::led(1);
    for request in 1..=3_000 {
        group.driver(leader).handle_proposal(request, proposal("a")).unwrap();
    }
    group.settle();

    let driver = group.driver(leader);
    let snapshot = driver.snapshot_at(driver.applied()).unwrap();
    driver.handle_snapshot_taken(snapshot, 10);
    assert!(driver.core().raft().entries().count() > 1_500);

    driver.handle_tick();
    driver.handle_tick();
    assert_eq!(driver.core().raft().entries().count(), 10);
}
