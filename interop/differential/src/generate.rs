//! Random schedules: a seed gives a schedule.
//!
//! Each schedule prefers some inputs and leaves others out, so that a thousand of them get further than a thousand equal mixtures.

use fastrand::Rng;

use crate::group::{NODE_COUNT, OLDER_CHANGE};
use crate::schedule::{Schedule, Step};

/// How often each input comes, compared with the others.
const WEIGHTS: [(&str, u64); 21] = [
    ("run", 15),
    ("slow", 20),
    ("tick-all", 10),
    ("tick", 10),
    ("propose", 14),
    ("deliver", 14),
    ("take", 8),
    ("write", 8),
    ("apply", 6),
    ("drop", 4),
    ("repeat", 4),
    ("cut", 3),
    ("change", 5),
    ("read", 4),
    ("compact", 5),
    ("restart", 3),
    ("campaign", 3),
    ("transfer", 2),
    ("unreachable", 2),
    ("snapshot-sent", 4),
    ("forget", 1),
];

/// Most steps of a schedule.
const STEPS_MAX: usize = 150;

/// Makes the schedule of a seed.
pub(crate) fn generate(seed: u64) -> Schedule {
    let random = &mut Rng::with_seed(seed);
    let settings = settings(seed, random);
    let voters =
        settings.iter().find(|(name, _)| *name == "voters").map_or(NODE_COUNT, |(_, voters)| *voters);

    let weights = WEIGHTS.map(|(verb, weight)| (verb, weight * pick(random, &[0, 1, 1, 1, 2, 6])));
    let all: u64 = weights.iter().map(|(_, weight)| weight).sum();

    let mut steps = Vec::new();
    if random.u8(..4) > 0 {
        steps.push(Step { verb: "campaign", args: vec![1] });
        steps.push(Step { verb: "run", args: vec![3] });
    }

    let count = steps.len() + random.usize(10..=STEPS_MAX);
    while all > 0 && steps.len() < count {
        // Choose a verb with a probability in proportion to its weight.
        let mut place = random.u64(..all);
        for (verb, weight) in weights {
            if place < weight {
                steps.push(Step { verb, args: args(verb, voters, random) });
                break;
            }
            place -= weight;
        }
    }

    Schedule { settings, steps }
}

fn settings(seed: u64, random: &mut Rng) -> Vec<(&'static str, u64)> {
    let on_in = |random: &mut Rng, count: u64| u64::from(random.u64(..count) == 0);
    vec![
        ("seed", seed),
        ("voters", pick(random, &[1, 2, 3, 3, 3, 4, 5])),
        ("heartbeat", random.u64(1..=2)),
        ("election", random.u64(2..=12)),
        ("pre-vote", on_in(random, 2)),
        ("check-quorum", on_in(random, 2)),
        ("lease", on_in(random, 3)),
        ("message-bytes", pick(random, &[0, 12, 40, 1 << 20, 1 << 20])),
        ("apply-bytes", pick(random, &[10, 100, 1 << 20, 1 << 20])),
        ("uncommitted-bytes", pick(random, &[5, 30, 1 << 20, 1 << 20])),
        ("inflight", pick(random, &[1, 2, 5, 256])),
        ("inflight-bytes", pick(random, &[1, 30, 1 << 20, 1 << 20])),
        ("no-forwarding", on_in(random, 4)),
        ("step-down", on_in(random, 2)),
    ]
}

/// The numbers of an input.
fn args(verb: &str, voters: u64, random: &mut Rng) -> Vec<u64> {
    let anyone = random.u64(1..=NODE_COUNT);
    let node = if random.u8(..5) == 0 { anyone } else { random.u64(1..=voters) };

    match verb {
        "run" => vec![random.u64(1..=3)],
        "slow" => vec![random.u64(1..=5)],
        "tick-all" => vec![random.u64(1..=4)],
        "tick" => vec![node, pick(random, &[1, 1, 2, 5, 25])],
        "propose" => vec![node, random.u64(1..=3), pick(random, &[0, 1, 6, 6, 30])],
        // Mostly the oldest messages, so that not all arrive out of order.
        "deliver" | "drop" | "repeat" => vec![pick(random, &[0, 0, 0, 1, 2, 7, 20])],
        "cut" => {
            let any = random.u64(..1 << NODE_COUNT) << 1;
            vec![pick(random, &[0, 0, 1 << anyone, any])]
        }
        "change" => change(node, random),
        "compact" => vec![node, random.u64(..4)],
        "transfer" | "unreachable" => vec![node, anyone],
        "snapshot-sent" => vec![node, random.u64(..2)],
        _ => vec![node],
    }
}

/// A change of members: how it goes about, then the kind and the ID of each member.
fn change(node: u64, random: &mut Rng) -> Vec<u64> {
    /// Add a voter, remove, update, add a learner: raftpb's numbers.
    const KINDS: [u64; 6] = [0, 0, 1, 2, 3, 3];
    let transition = random.u64(..=OLDER_CHANGE);
    let mut args = vec![node, transition];
    let count = if transition == OLDER_CHANGE { 1 } else { random.usize(..=3) };
    let mut id = random.u64(1..=NODE_COUNT);
    for _ in 0..count {
        args.extend([pick(random, &KINDS), id]);
        // Sometimes the same member again: one that is removed and added by one change begins anew.
        if random.u8(..4) > 0 {
            id = random.u64(1..=NODE_COUNT);
        }
    }
    args
}

fn pick(random: &mut Rng, of: &[u64]) -> u64 {
    of.get(random.usize(..of.len())).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_reads_as_what_was_written() {
        for seed in 0..100 {
            let schedule = generate(seed);
            assert_eq!(schedule.to_string().parse::<Schedule>().unwrap(), schedule);
        }
    }
}
