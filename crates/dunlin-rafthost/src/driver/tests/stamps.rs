//! The leader's time in commands, and proposals that are withdrawn.

use std::time::{Duration, UNIX_EPOCH};

use super::*;

#[test]
fn a_command_gets_the_time_of_the_leader_whoever_proposes_it() {
    let (mut group, leader) = Group::led(3);
    let follower = group.others(leader)[0];
    group.driver(leader).set_time(UNIX_EPOCH + Duration::from_micros(7));
    group.driver(follower).set_time(UNIX_EPOCH + Duration::from_micros(9));
    group.driver(leader).handle_proposal(1, proposal("a")).unwrap();
    group.driver(follower).handle_proposal(2, proposal("b")).unwrap();
    group.tick(1);

    let expected = [&b"a\x71\x07\0\0\0\0\0\0\0"[..], b"b\x71\x07\0\0\0\0\0\0\0"];
    assert_eq!(group.member(follower).applied, expected);
}

#[test]
fn only_a_proposal_that_never_reached_the_core_is_withdrawn_for_sure() {
    let mut group = Group::of(3);
    group.driver(1).handle_proposal(1, proposal("early")).unwrap();
    group.tick(1);
    assert!(group.driver(1).withdraw(1));
    group.tick(40);
    assert!(group.member(1).applied.is_empty());

    group.driver(1).handle_proposal(2, proposal("late")).unwrap();
    group.driver(1).poll();
    assert!(!group.driver(1).withdraw(2));
}
