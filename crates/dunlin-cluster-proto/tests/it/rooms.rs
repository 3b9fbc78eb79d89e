//! While nodes start, stop, crash and stall, each key has one room, and all nodes find it.

mod absence;
mod fault;
mod lists;
mod loads;
mod moves;
mod nodes;
mod pieces;
mod strict;
mod world;

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::rooms::{FindMode, Found, HostOffer, RoomDirectory, RoomKey, RoomOutput};

use dunlin_ids::NodeId;

use self::fault::Fault;
use self::world::{Tally, Trouble, World};
use super::must_find;

const NODE: NodeId = NodeId(1);

/// Runs simulations with many seeds.
fn run(trouble: Trouble, seeds: u64) -> Tally {
    let mut sum = Tally::default();
    for seed in 0..seeds {
        let outcome = World::new(seed, trouble, None).run();
        let tally = outcome.unwrap_or_else(|wrong| panic!("{trouble:?}, seed {seed}: {wrong}"));
        (sum.calls, sum.moves) = (sum.calls + tally.calls, sum.moves + tally.moves);
    }
    sum
}

#[test]
fn a_short_run_with_stops_leaves_each_key_one_room() {
    assert!(run(Trouble::Stops, 1).calls > 0);
}

/// Each of over a thousand keys is entered on several nodes at once.
#[test]
#[ignore = "slow: runs in CI"]
fn while_nodes_start_stop_and_crash_there_are_never_two_rooms_with_one_key_and_none_loses_a_call() {
    for trouble in [Trouble::Stops, Trouble::Crashes] {
        let tally = run(trouble, 15);
        assert!(tally.calls > 10_000 && tally.moves > 100, "{tally:?}");
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn a_pause_of_a_node_leads_to_no_second_room() {
    assert!(run(Trouble::Pauses, 15).calls > 10_000);
}

#[test]
#[ignore = "slow: runs in CI"]
fn after_stalls_and_broken_links_one_room_with_each_key_remains() {
    assert!(run(Trouble::Stalls, 20).calls > 10_000);
}

#[test]
#[ignore = "slow: runs in CI"]
fn two_strict_rooms_with_one_key_never_run_at_the_same_time() {
    assert!(run(Trouble::Leases, 30).calls > 10_000);
}

#[test]
#[ignore = "slow: runs in CI"]
fn each_injected_fault_of_rooms_is_found() {
    for fault in Fault::ALL {
        must_find(fault, |seed| World::new(seed, fault.trouble(), Some(fault)).run().is_err());
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn a_hundred_thousand_rooms_of_a_single_node_leave_no_entry() {
    let mut directory = RoomDirectory::new(NODE);
    let services = BTreeSet::from(["Table".into()]);
    let offer = HostOffer { services, takes_new: true, ..HostOffer::default() };
    directory.handle_hosts(Time::ZERO, &Arc::new([(NODE, offer)].into()));
    directory.handle_view(Time::ZERO, &Arc::new(Placement::new(View { number: 1, nodes: vec![NODE] })));
    for number in 0..100_000_u64 {
        let now = Time::from_micros(number);
        let search = directory.find(now, RoomKey::new("Table", number.to_string()), FindMode::Enter);
        let Some(RoomOutput::Open(room)) = directory.poll_output() else { panic!("the room is not opened") };
        directory.handle_opened(now, &room, Ok(()));
        let found = Found::At { host: NODE, token: room.token };
        assert_eq!(directory.poll_output(), Some(RoomOutput::Found { search, found }));
        directory.handle_ended(now, &room);
        assert_eq!(directory.poll_output(), None);
    }
    assert_eq!((directory.owned_rooms().count(), directory.hosted_rooms().count()), (0, 0));
    assert_eq!(directory.next_timeout(), None);
}
