//! Stalled members, and when a leader hands over.

use super::*;
use crate::limits::{DISK_STALL_TICKS, LEADER_SILENCE_TICKS};

/// The ticks in which leader 1 hands over, with the successors. It appends one entry per tick, and `written`
/// returns each voter's last index in a tick. Voters are inactive in every tenth tick.
fn handovers<const N: usize>(is_full: bool, written: impl Fn(u64) -> [u64; N]) -> Vec<(u64, u64)> {
    let mut stalls = Stalls::default();
    let poll = |tick: u64| {
        let (role, is_active) = (Role::Leader, !tick.is_multiple_of(10));
        let status = CoreStatus { role, term: 2, leader: 1, committed: 0, last_index: tick, is_voter: true };
        let progress = |(id, matched)| Progress { id, matched, is_active, is_learner: false };
        let voters = (1..).zip(written(tick)).map(progress).collect();
        stalls.poll_successor(&status, voters, is_full).map(|to| (tick, to))
    };
    (1..=60).filter_map(poll).collect()
}

#[test]
fn a_leader_that_lags_behind_a_quorum_hands_over_to_the_voter_with_the_longest_log() {
    assert_eq!(handovers(false, |tick| [0, tick, tick]), [(21, 3), (41, 3)]);
    assert_eq!(handovers(false, |tick| [0, tick, tick - 1, tick - 1, 0])[0], (21, 2));
    assert!(!handovers(false, |tick| [tick / 10, tick, tick]).is_empty(), "a disk that crawls");
    assert_eq!(handovers(true, |tick| [0, tick, tick])[0], (1, 3), "a full disk needs no wait");
}

#[test]
fn a_leader_stays_if_it_lags_only_briefly_or_no_quorum_does_better() {
    assert!(handovers(false, |tick| [tick.saturating_sub(15), tick, tick]).is_empty());
    assert!(handovers(false, |tick| [0, tick, 0]).is_empty());
    assert!(handovers(false, |tick| [0, tick, tick.min(3)]).is_empty());
    assert!(handovers(false, |tick| [0, tick.min(3), tick.min(3)]).is_empty());
    assert!(handovers(true, |tick| [0, tick]).is_empty());
    assert!(handovers(true, |_| [0]).is_empty());
}

#[test]
fn a_write_in_progress_is_measured_and_becomes_a_stall_until_it_finishes() {
    let (mut group, leader) = Group::led(1);
    let driver = group.driver(leader);
    driver.handle_proposal(1, proposal("x")).unwrap();
    let number = driver.poll().unwrap().number;
    for tick in 0..DISK_STALL_TICKS {
        assert_eq!(driver.stall(), None);
        driver.handle_tick();
        assert_eq!(driver.write_ticks(), tick);
    }
    assert_eq!(driver.stall(), Some(Stall::Disk));
    driver.handle_persisted(number);
    assert_eq!((driver.stall(), driver.write_ticks()), (None, 0));
}

#[test]
fn an_election_stalls_only_the_member_that_is_cut_off() {
    let (mut group, leader) = Group::led(3);
    group.cut.insert(leader);
    for _ in 0..2 * LEADER_SILENCE_TICKS {
        group.tick(1);
        for id in group.others(leader) {
            assert_eq!(group.driver(id).stall(), None);
        }
    }
    assert_eq!(group.driver(leader).stall(), Some(Stall::NoLeader));
    group.cut.clear();
    group.tick(2);
    assert_eq!(group.driver(leader).stall(), None);
}
