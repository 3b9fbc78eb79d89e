//! While nodes join, crash and lose their links, each user has one session.

mod alone;
mod checks;
mod fault;
mod handover;
mod strict;
mod world;

use self::fault::Fault;
use self::world::{Trouble, World};
use super::must_find;

/// Runs simulations with many seeds. Returns the number of displaced sessions.
fn run(trouble: Trouble, seeds: u64) -> u64 {
    let mut displaced = 0;
    for seed in 0..seeds {
        let outcome = World::new(seed, trouble, None).run();
        displaced += outcome.unwrap_or_else(|wrong| panic!("{trouble:?}, seed {seed}: {wrong}"));
    }
    displaced
}

#[test]
fn a_short_run_with_crashes_leaves_each_user_one_session() {
    assert!(run(Trouble::Crashes, 1) > 0);
}

#[test]
#[ignore = "slow: runs in CI"]
fn while_nodes_join_each_user_always_has_one_session_and_no_table_needs_a_repair() {
    assert!(run(Trouble::Joins, 40) > 1_000);
}

#[test]
#[ignore = "slow: runs in CI"]
fn after_crashes_each_user_has_one_session_and_no_table_has_old_ones() {
    assert!(run(Trouble::Crashes, 25) > 1_000);
}

#[test]
#[ignore = "slow: runs in CI"]
fn after_network_partitions_each_user_has_one_session_and_no_table_has_old_ones() {
    assert!(run(Trouble::Splits, 25) > 1_000);
}

#[test]
#[ignore = "slow: runs in CI"]
fn each_injected_fault_is_found() {
    for fault in Fault::ALL {
        must_find(fault, |seed| World::new(seed, fault.trouble(), Some(fault)).run().is_err());
    }
}
