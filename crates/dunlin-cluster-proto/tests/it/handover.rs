//! Simulates sessions moving between gates with delayed, duplicated and lost messages. Deterministic for a
//! given seed.

#![expect(clippy::indexing_slicing, reason = "the simulation numbers its own sessions")]

mod fault;
mod gate;
mod network;
mod rules;
mod world;

use fault::Fault;
use world::{Trouble, World};

/// The same seeds are clean without a fault, and find each injected one.
const SEEDS: u64 = 500;

#[test]
fn a_short_run_with_delays_loses_and_doubles_nothing() {
    let mut moves = 0;
    for seed in 0..5 {
        moves += World::new(seed, Trouble::Delays, None).run().unwrap().moves;
    }
    assert!(moves > 0);
}

#[test]
#[ignore = "slow: runs in CI"]
fn nothing_is_lost_or_doubled_and_calls_keep_their_order_while_links_hold() {
    let mut moves = 0;
    for seed in 0..SEEDS {
        let report = World::new(seed, Trouble::Delays, None).run();
        moves += report.unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}")).moves;
    }
    assert!(moves > 5_000, "sessions moved only {moves} times");
}

#[test]
#[ignore = "slow: runs in CI"]
fn one_copy_remains_and_no_call_runs_twice_when_links_are_lost() {
    let mut ended = 0;
    for seed in 0..SEEDS {
        let report = World::new(seed, Trouble::LostLinks, None).run();
        ended += report.unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}")).ended;
    }
    assert!(ended < 50, "{ended} of 1,000 sessions ended");
}

#[test]
#[ignore = "slow: runs in CI"]
fn each_injected_fault_is_found() {
    for fault in Fault::ALL {
        let is_found = |seed: u64| World::new(seed, fault.trouble(), Some(fault)).run().is_err();
        assert!((0..SEEDS).any(is_found), "{fault:?} was not found");
    }
}
