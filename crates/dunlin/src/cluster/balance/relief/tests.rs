//! Plans for chosen and for random pools. A failure names its seed.

use fastrand::Rng;

use super::*;

fn member(node: usize, rooms: usize, utilization: f64) -> Member {
    let strain = Strain::of(Utilization {
        total: utilization,
        cpu: utilization,
        memory: 0.0,
        is_full: utilization >= FULL,
    });
    let usage = Usage { utilization, cores: 1.0, is_stuck: false };
    Member { node: NodeId(node.try_into().unwrap()), rooms, strain, usage }
}

/// Nodes with these numbers of equal rooms.
fn pool(counts: &[usize], cost: f64) -> Vec<Member> {
    counts.iter().enumerate().map(|(node, &rooms)| member(node, rooms, rooms as f64 * cost)).collect()
}

fn counts_after(members: &[Member]) -> Vec<usize> {
    let transfers = plan(members);
    let count_of = |member: &Member| {
        let received = transfers.iter().filter(|transfer| transfer.to == member.node).count();
        let shed = transfers.iter().filter(|transfer| transfer.from == member.node).count();
        member.rooms + received - shed
    };
    members.iter().map(count_of).collect()
}

#[test]
fn a_survivor_sheds_its_whole_excess_to_its_replacement_which_reserves_that_much() {
    let members = pool(&[40, 0], 0.039);
    assert_eq!(counts_after(&members), [21, 19]);

    let transfers = plan(&members);
    let Reserve::Kept { share, room_share } = reserve(members[1].node, &transfers) else { panic!() };
    assert!((share - 0.741).abs() < 0.001 && (room_share - 0.039).abs() < 0.001);
    assert_eq!(reserve(members[0].node, &transfers), Reserve::None);
}

#[test]
fn overloaded_nodes_share_a_receiver_that_cannot_take_everything() {
    assert_eq!(counts_after(&pool(&[40, 40, 21, 0], 0.04)), [29, 29, 21, 22]);
}

#[test]
fn the_idlest_nodes_receive_and_the_others_reserve_nothing() {
    assert_eq!(counts_after(&pool(&[30, 15, 2, 4], 0.039)), [21, 15, 8, 7]);
}

#[test]
fn a_smaller_node_receives_fewer_rooms() {
    let mut members = pool(&[400, 0], 0.004);
    members[0].usage.cores = 4.0;
    assert_eq!(counts_after(&members), [344, 56]);
}

#[test]
fn a_spare_node_tries_one_room_that_seems_too_large() {
    assert_eq!(counts_after(&[member(0, 2, 3.0), member(1, 9, 0.5)]), [1, 10]);
    assert_eq!(counts_after(&[member(0, 2, 3.0), member(1, 9, 0.7)]), [2, 9]);
}

#[test]
fn a_node_that_is_held_up_sheds_all_waiting_rooms_that_fit_elsewhere_and_receives_none() {
    let held_up = Member { strain: Strain::HeldUp, ..member(0, 20, 0.25) };
    assert_eq!(counts_after(&[held_up, member(1, 9, 0.1)]), [0, 29]);
    assert_eq!(counts_after(&[held_up, member(1, 9, 0.78)]), [11, 18]);
    assert_eq!(counts_after(&[held_up, member(1, 9, 1.5)]), [20, 9]);
    assert_eq!(counts_after(&[held_up, Member { node: NodeId(1), ..held_up }]), [20, 20]);
}

#[test]
fn random_pools_settle_in_one_round_and_overload_no_receiver() {
    for seed in 0..500 {
        let mut rng = Rng::with_seed(seed);
        let capacity = rng.choice([6, 25, 100]).unwrap();
        let cost = 1.0 / capacity as f64;
        let before: Vec<_> = (0..rng.usize(1..=8)).map(|_| rng.usize(..=2 * capacity)).collect();

        let after = counts_after(&pool(&before, cost));
        for (&before, &after) in before.iter().zip(&after) {
            let (before, after) = (before as f64 * cost, after as f64 * cost);
            assert!(after <= before || (before < FULL && after < OVERLOADED_MIN), "seed {seed}");
            assert!(after >= before || (before >= OVERLOADED_MIN && after > 0.79), "seed {seed}");
        }
        assert_eq!(plan(&pool(&after, cost)), [], "seed {seed}: {before:?}, {after:?}");
    }
}

#[test]
fn nothing_is_reserved_for_a_node_whose_moves_keep_failing() {
    let mut progress = Progress::default();
    for _ in 0..FAILED_ROUNDS_MAX {
        assert!(!progress.is_stuck());
        progress.handle_round(19, 0);
    }
    let mut members = pool(&[40, 0], 0.039);
    members[0].usage.is_stuck = progress.is_stuck();
    assert_eq!(plan(&members), []);

    progress.handle_round(19, 1);
    assert!(!progress.is_stuck() && progress.take_pause() && !progress.take_pause());
}
