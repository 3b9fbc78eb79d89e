//! Rooms with long runs, beside the model's other rooms.

use std::collections::BTreeMap;

use dunlin_cluster_proto::rooms::RoomKey;

use super::{INTERVAL, Model};
use crate::room::utilization::rule::Pressure;
use crate::room::utilization::slow::{LongRuns, RunSample, Threads};

/// `count` rooms that each run for `run_ms` once in `period_ms`.
#[derive(Debug, Clone, Copy)]
struct Pattern {
    threads: Threads,
    room_threads: usize,
    count: usize,
    run_ms: u64,
    period_ms: u64,
}

/// A tick of 300 ms on Node.
const SLOW_TICK: Pattern =
    Pattern { threads: Threads::External, room_threads: 4, count: 1, run_ms: 300, period_ms: 350 };
const NO_ROOM: Pattern = Pattern { count: 0, ..SLOW_TICK };

fn key(number: usize) -> RoomKey {
    RoomKey::new("Match", number.to_string())
}

impl Model {
    /// Returns whether the node was held up at any time.
    fn run_beside(&mut self, pattern: Pattern, seconds: u64) -> bool {
        let mut was_held_up = false;
        let interval_ms = INTERVAL.as_millis() as u64;
        for sample in 0..seconds * 1000 / interval_ms {
            let ended_by = |sample: u64| sample * interval_ms / pattern.period_ms;
            let mut by_room = BTreeMap::new();
            for _ in ended_by(sample)..ended_by(sample + 1) {
                for number in 0..pattern.count {
                    let runs = by_room.entry(key(number)).or_insert(LongRuns::new(pattern.threads));
                    runs.add(std::time::Duration::from_millis(pattern.run_ms));
                }
            }

            let room_threads = pattern.room_threads;
            self.rule.handle_long_runs(RunSample { elapsed: INTERVAL, room_threads, by_room });
            self.run(1);
            was_held_up |= self.is_held_up();
        }
        was_held_up
    }

    fn is_held_up(&self) -> bool {
        self.rule.pressure() == Pressure::HeldUp
    }
}

#[test]
fn a_slow_room_shows_in_the_utilization_and_diverts_new_rooms_but_rejects_none() {
    let mut model = Model::new(7, 0.002);
    assert!(model.run_beside(SLOW_TICK, 3));
    model.run_beside(SLOW_TICK, 10);

    assert!((0.8..=0.95).contains(&model.rule.utilization().cpu), "{:?}", model.rule.utilization());
    assert_eq!(model.admitted(), [true; 3]);
    let [slow] = &model.rule.slow_rooms()[..] else { panic!("one room is slow") };
    assert!(slow.room == key(0) && slow.holds_up);
    assert!(slow.cause().contains("300 ms"), "{}", slow.cause());
}

#[test]
fn a_room_is_slow_if_it_costs_its_neighbors_more_than_one_tick_in_twenty() {
    let cases =
        [(900, 950, true), (120, 1000, true), (5000, 5050, true), (90, 1000, false), (300, 9000, false)];
    for (run_ms, period_ms, is_slow) in cases {
        let was_held_up = Model::new(7, 0.002).run_beside(Pattern { run_ms, period_ms, ..SLOW_TICK }, 30);
        assert_eq!(was_held_up, is_slow, "{run_ms} ms in {period_ms} ms");
    }
}

#[test]
fn two_pauses_make_no_room_slow() {
    let mut model = Model::new(7, 0.002);
    assert!(!model.run_beside(Pattern { run_ms: 4000, period_ms: 4000, ..SLOW_TICK }, 9));
    assert!(!model.run_beside(NO_ROOM, 20));
}

#[test]
fn pauses_do_not_turn_harmless_long_runs_into_a_slow_room() {
    for seconds in [1, 2] {
        let mut model = Model::new(7, 0.002);
        assert!(!model.run_beside(Pattern { run_ms: 900, period_ms: 1000, ..SLOW_TICK }, seconds));
        assert!(!model.run_beside(Pattern { run_ms: 60, period_ms: 1000, ..SLOW_TICK }, 8));
        assert!(model.run_beside(SLOW_TICK, 3), "the pauses hide a slow tick");
    }
}

#[test]
fn slow_rooms_hold_up_a_pool_only_if_they_block_all_of_its_threads() {
    let cases =
        [(1, 1, 350, true), (2, 1, 350, false), (2, 2, 350, true), (4, 4, 350, true), (4, 4, 1000, false)];
    for (room_threads, count, period_ms, holds_up) in cases {
        let pattern = Pattern { threads: Threads::Rooms, room_threads, count, period_ms, ..SLOW_TICK };
        let mut model = Model::new(7, 0.002);

        assert_eq!(model.run_beside(pattern, 10), holds_up, "{pattern:?}");
        assert_eq!(model.rule.slow_rooms().len(), count, "{pattern:?}");
    }
}

#[test]
fn a_node_recovers_when_its_slow_room_ends_or_has_been_quick_for_ten_seconds() {
    let mut model = Model::new(7, 0.002);
    model.run_beside(SLOW_TICK, 60);
    model.run_beside(NO_ROOM, 9);
    assert!(model.is_held_up());
    model.run_beside(NO_ROOM, 2);
    assert!(!model.is_held_up());

    assert!(model.run_beside(SLOW_TICK, 3));
    model.rule.handle_room_ended(&key(0));
    assert!(!model.is_held_up() && model.rule.slow_rooms().is_empty());
}

#[test]
fn neighbors_need_what_they_did_before_they_were_held_up() {
    let mut model = Model::new(10, 0.03);
    model.run_beside(NO_ROOM, 3);
    model.slow = 0.95;
    model.run_beside(Pattern { run_ms: 240, period_ms: 250, ..SLOW_TICK }, 10);

    assert!((model.rule.room_share() - 0.03).abs() < 0.001, "{}", model.rule.room_share());
}

#[test]
fn a_slow_room_does_not_use_up_the_quota_of_a_deployment() {
    let mut model = Model { cores: 1.0, ..Model::new(10, 0.01) };
    model.run_beside(NO_ROOM, 3);
    let calm_fill = model.rule.fill();
    // The time after an `await` isn't attributed to a room.
    model.other = 0.6;
    model.run_beside(SLOW_TICK, 10);

    assert!(model.is_held_up());
    assert!(model.rule.fill() <= calm_fill + 0.01, "{} after {calm_fill}", model.rule.fill());
}
