//! Pools with random counts, behind load balancers of several kinds. A failure names its seed.

use fastrand::Rng;

use super::*;

/// Rounds between the end of the wait after a rollout and the end of two minutes.
const ROUNDS: usize = 43;
const SEEDS: u64 = 500;

/// Where a thing arrives that a node gives away.
#[derive(Debug, Clone, Copy)]
enum Arrival {
    /// At the receiver, as rooms do.
    AsDecided,
    RoundRobin,
    LeastConnections,
    /// At one of the first nodes, at random.
    Among(usize),
    /// At its own node.
    Back,
}

struct World {
    rng: Rng,
    counts: Vec<usize>,
    pools: Vec<Pool>,
    moves: usize,
}

impl World {
    fn of(seed: u64, counts: &[usize]) -> Self {
        let pools = vec![Pool::default(); counts.len()];
        Self { rng: Rng::with_seed(seed), counts: counts.to_vec(), pools, moves: 0 }
    }

    /// Up to 12 nodes, of which some are empty.
    fn random(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let most = rng.choice([3, 10, 40, 300, 3_000]).unwrap();
        let counts = (0..rng.usize(1..=12)).map(|_| if rng.u8(..3) == 0 { 0 } else { rng.usize(..=most) });
        Self::of(seed, &counts.collect::<Vec<_>>())
    }

    fn view(&self) -> Vec<(NodeId, usize)> {
        (0..).map(NodeId).zip(self.counts.iter().copied()).collect()
    }

    /// Runs rounds in which some nodes see the moves of others, and some do not. Returns the number of moves.
    fn run(&mut self, rounds: usize, arrival: Arrival) -> usize {
        let before = self.moves;
        for _ in 0..rounds {
            let mut view = self.view();
            for own in 0..self.counts.len() {
                if self.rng.bool() {
                    view = self.view();
                }
                let Decision::Shed(receivers) = self.pools[own].decide(view[own].0, &view) else { continue };
                assert!((1..=view[own].1.div_ceil(10).min(2_000)).contains(&receivers.len()), "{view:?}");
                self.pools[own].handle_attempts(receivers.len());
                receivers.into_iter().for_each(|receiver| self.shift(own, receiver, arrival));
            }
        }
        self.moves - before
    }

    fn shift(&mut self, from: usize, receiver: NodeId, arrival: Arrival) {
        self.counts[from] -= 1;
        self.moves += 1;
        let len = self.counts.len();
        let to = match arrival {
            Arrival::AsDecided => usize::try_from(receiver.0).unwrap(),
            Arrival::RoundRobin => self.moves % len,
            Arrival::LeastConnections => (0..len).min_by_key(|node| self.counts[*node]).unwrap(),
            Arrival::Among(first) => self.rng.usize(..first.min(len)),
            Arrival::Back => from,
        };
        self.counts[to] += 1;
    }

    fn total(&self) -> usize {
        self.counts.iter().sum()
    }

    /// Whether no node has more than 1.25 times the mean, or than the mean rounded up.
    fn is_even(&self) -> bool {
        let (most, len) = (*self.counts.iter().max().unwrap(), self.counts.len());
        most * len * 4 <= self.total() * 5 || most == self.total().div_ceil(len)
    }
}

#[test]
fn things_that_go_where_they_are_sent_are_even_in_time_and_hardly_any_moves_twice() {
    for seed in 0..SEEDS {
        let mut world = World::random(seed);
        let mean = world.total().div_ceil(world.counts.len());
        let surplus: usize = world.counts.iter().map(|count| count.saturating_sub(mean)).sum();
        let moves = world.run(ROUNDS, Arrival::AsDecided);
        assert!(world.is_even(), "seed {seed}: {:?}", world.counts);
        assert!(moves <= surplus + surplus / 4, "seed {seed}: {moves} moves for {surplus}");
        assert_eq!(world.run(100, Arrival::AsDecided), 0, "seed {seed}");
    }
}

#[test]
fn sessions_are_even_in_time_behind_load_balancers_that_use_all_nodes() {
    for seed in 0..SEEDS {
        for arrival in [Arrival::RoundRobin, Arrival::LeastConnections, Arrival::Among(usize::MAX)] {
            let mut world = World::random(seed);
            world.run(ROUNDS, arrival);
            // With a few sessions for each node, chance decides.
            let is_small = world.total() < 10 * world.counts.len();
            let is_excused = is_small && !matches!(arrival, Arrival::LeastConnections);
            assert!(world.is_even() || is_excused, "seed {seed}, {arrival:?}: {:?}", world.counts);
        }
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn moves_end_wherever_the_things_arrive() {
    for seed in 0..SEEDS {
        let some = [1, 2, 3, 6, usize::MAX].map(Arrival::Among);
        for arrival in some.into_iter().chain([Arrival::Back, Arrival::RoundRobin]) {
            let mut world = World::random(seed);
            world.run(300, arrival);
            assert_eq!(world.run(50, arrival), 0, "seed {seed}, {arrival:?}: {:?}", world.counts);
        }
    }
}

#[test]
fn a_load_balancer_that_picks_one_node_costs_two_rounds_also_while_clients_come_and_go() {
    let mut world = World::of(1, &[10_000, 0, 0]);
    assert_eq!(world.run(10, Arrival::Among(1)), 2_000);
    for _ in 0..1_000 {
        world.counts[0] = world.rng.usize(5_000..15_000);
        assert_eq!(world.run(1, Arrival::Among(1)), 0);
    }
}

#[test]
fn a_stalled_node_continues_when_the_load_balancer_begins_to_use_the_empty_one() {
    let mut world = World::of(1, &[300, 300, 0]);
    world.run(ROUNDS, Arrival::Among(2));
    assert_eq!(world.run(ROUNDS, Arrival::RoundRobin), 0);
    world.counts[2] += 1;
    world.run(ROUNDS, Arrival::RoundRobin);
    assert!(world.is_even(), "{:?}", world.counts);
}

#[test]
fn nothing_moves_if_no_other_distribution_is_better_or_the_difference_is_small() {
    for counts in [&[0, 0][..], &[7], &[1, 0, 0], &[2, 1, 1], &[2, 2, 0], &[120, 100, 80]] {
        assert_eq!(World::of(1, counts).run(ROUNDS, Arrival::AsDecided), 0, "{counts:?}");
    }
}

#[test]
fn a_large_node_keeps_to_the_greatest_rate_and_is_even_in_time() {
    let mut world = World::of(1, &[100_000, 50_000, 0]);
    assert_eq!(world.run(1, Arrival::RoundRobin), 2_000);
    world.run(ROUNDS - 1, Arrival::RoundRobin);
    assert!(world.is_even(), "{:?}", world.counts);
}

#[test]
fn twelve_clients_that_come_and_go_on_three_nodes_are_hardly_ever_moved() {
    for seed in 0..50 {
        let mut world = World::of(seed, &[4, 4, 4]);
        // 3,200 sessions in 27 minutes.
        for _ in 0..800 {
            world.run(1, Arrival::RoundRobin);
            for _ in 0..4 {
                let client = world.rng.usize(..12);
                let gate = (0..3).flat_map(|node| repeat_n(node, world.counts[node])).nth(client).unwrap();
                world.counts[gate] -= 1;
                world.counts[world.rng.usize(..3)] += 1;
            }
        }
        assert!(world.moves <= 32, "seed {seed}: {} moves", world.moves);
    }
}

#[test]
fn a_pool_that_was_even_corrects_a_large_difference_at_once_and_a_small_one_if_it_lasts() {
    for (counts, wait) in [([12, 0, 0], 0), ([48, 24, 0], 0), ([1_300, 900, 800], 0), ([7, 3, 2], 149)] {
        let mut world = World::of(1, &[4, 4, 4]);
        world.run(1, Arrival::LeastConnections);
        world.counts = counts.to_vec();
        assert_eq!(world.run(wait, Arrival::LeastConnections), 0, "{counts:?}");
        world.run(ROUNDS, Arrival::LeastConnections);
        assert!(world.is_even(), "{counts:?}: {:?}", world.counts);
    }
}

#[test]
fn seventy_two_clients_even_out_and_rest_after_scaling_up_and_after_a_rollout() {
    for seed in 0..100 {
        for counts in [[72, 0, 0], [48, 24, 0], [36, 36, 0]] {
            let mut world = World::of(seed, &counts);
            world.run(ROUNDS, Arrival::RoundRobin);
            assert!(world.is_even(), "seed {seed}: {:?}", world.counts);
            assert_eq!(world.run(200, Arrival::RoundRobin), 0, "seed {seed}");
        }
    }
}
