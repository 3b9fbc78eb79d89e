//! Tests of a member's input queue and of the history bound.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::queue::{Queue, WAITING_MAX};
use super::{History, InputBatch, STEPS_MAX};
use crate::room::handle::TickTime;
use crate::serializer::exact;

/// A queue whose inputs are their own numbers.
struct Member {
    queue: Queue<u64>,
    tick: TickTime,
    count_max: usize,
}

impl Member {
    fn new(period_ms: u64) -> Self {
        Self {
            queue: Queue::new(),
            tick: TickTime { time: 10_000, period: Duration::from_millis(period_ms) },
            count_max: STEPS_MAX,
        }
    }

    fn send(&mut self, numbers: RangeInclusive<u64>) {
        self.queue.push(InputBatch::new(*numbers.start(), numbers.collect()));
    }

    fn tick(&mut self) -> Vec<u64> {
        self.tick.time += u64::try_from(self.tick.period.as_millis()).unwrap();
        self.queue.take(self.tick, self.count_max).map(|(number, _)| number).collect()
    }

    fn run(&mut self, ticks: usize) -> Vec<u64> {
        (0..ticks).flat_map(|_| self.tick()).collect()
    }
}

#[test]
fn repeated_inputs_and_those_behind_a_gap_are_ignored() {
    let mut member = Member::new(50);
    for numbers in [1..=2, 1..=3, 5..=6, u64::MAX..=u64::MAX, 2..=2, 4..=5] {
        member.send(numbers);
    }
    assert_eq!((member.run(10), member.queue.applied()), (vec![1, 2, 3, 4, 5], 5));
}

#[test]
fn a_queue_takes_no_more_than_its_limit() {
    let mut member = Member::new(50);
    member.send(1..=10_000);
    assert_eq!(member.run(1_000).len(), WAITING_MAX);
}

#[test]
fn a_flood_gains_one_second_once_at_any_period() {
    for period in [5, 16, 33, 50, 200, 2_000] {
        let (mut member, ticks) = (Member::new(period), 60_000 / period);
        for _ in 0..ticks {
            let applied = member.queue.applied();
            member.send(applied + 1..=applied + 100);
            assert!(member.tick().len() <= 2);
        }
        let steps = member.queue.applied();
        assert!((ticks - 1..=ticks + 1_060 / period + 1).contains(&steps), "{steps} steps of {period} ms");
    }
}

#[test]
fn inputs_with_50_ms_of_jitter_are_taken_one_in_each_tick() {
    let mut random = fastrand::Rng::with_seed(1);
    for period in [16, 33, 50, 100] {
        let arrivals: Vec<u64> = (0..500).map(|step| 10_007 + step * period + random.u64(..50)).collect();
        let mut member = Member::new(period);
        let counts = (0..490).map(|_| {
            let arrived = arrivals.iter().take_while(|at| **at <= member.tick.time + period).count();
            member.send(1..=u64::try_from(arrived).unwrap());
            member.tick().len()
        });
        assert!(counts.skip_while(|count| *count == 0).all(|count| count == 1), "at {period} ms");
    }
}

#[test]
fn a_member_catches_up_after_a_delay_and_after_skipped_ticks() {
    for is_skipped in [false, true] {
        let mut member = Member::new(50);
        for sent in 1..=100 {
            if !(30..46).contains(&sent) {
                member.send(1..=sent);
                member.tick();
            } else if is_skipped {
                member.tick.time += 50;
            } else {
                member.tick();
            }
        }
        assert!(member.queue.applied() >= 97, "{}", member.queue.applied());
    }
}

#[test]
fn a_backlog_shrinks_to_the_buffer_after_a_stall_of_any_length() {
    for (period, buffer) in [(16, 4), (33, 2), (50, 1)] {
        let cases = (1..=800 / period).flat_map(|stall| [(STEPS_MAX, stall), (WAITING_MAX, stall)]);
        for (count_max, stall) in cases {
            let mut member = Member { count_max, ..Member::new(period) };
            let (mut taken, last) = (Vec::new(), 100 + stall + 1_200 / period);
            for sent in 1..=last {
                if !(100..100 + stall).contains(&sent) {
                    member.send(1..=sent);
                }
                taken.extend(member.tick());
            }
            assert!(taken.into_iter().eq(1..=last - buffer), "after {stall} ticks of {period} ms");
        }
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn shrinking_a_backlog_never_leaves_a_tick_without_an_input_under_jitter() {
    for (seed, period) in (0..30).flat_map(|seed| [16, 33, 50].map(|period| (seed, period))) {
        let mut random = fastrand::Rng::with_seed(seed);
        let arrivals: Vec<u64> = (0..500).map(|step| 10_007 + step * period + random.u64(..50)).collect();
        let mut member = Member::new(period);
        let counts = (0..490).map(|_| {
            let arrived = arrivals.iter().take_while(|at| **at <= member.tick.time + period).count();
            member.send(1..=u64::try_from(arrived).unwrap());
            member.tick().len()
        });
        assert!(counts.skip_while(|count| *count == 0).all(|count| count > 0), "seed {seed}, {period} ms");
    }
}

#[test]
fn a_flood_gains_no_more_than_one_second_of_late_inputs() {
    let mut member = Member { count_max: WAITING_MAX, ..Member::new(50) };
    for _ in 0..1_200 {
        let applied = member.queue.applied();
        member.send(applied + 1..=applied + 100);
        member.tick();
    }
    assert!((1_200..=1_222).contains(&member.queue.applied()), "{}", member.queue.applied());
}

#[test]
fn ticks_of_60_hz_with_times_in_whole_milliseconds_take_one_input_each_for_an_hour() {
    let (mut queue, period) = (Queue::new(), Duration::from_nanos(16_666_667));
    for number in 1..=216_000_u32 {
        let time = u64::try_from((period * number).as_millis()).unwrap();
        queue.push(InputBatch::new(number.into(), vec![()]));
        assert_eq!(queue.take(TickTime { time, period }, STEPS_MAX).count(), usize::from(number > 3));
    }
}

#[test]
fn a_queue_that_went_back_to_a_save_ignores_undone_numbers_and_continues_after_the_saved_ones() {
    let mut member = Member::new(50);
    member.send(1..=10);
    member.run(20);
    let saved = (exact::write(&member.queue).unwrap(), member.tick);
    member.send(11..=30);
    member.run(20);

    (member.queue, member.tick) = (exact::read(saved.0.as_bytes()).unwrap(), saved.1);
    member.send(31..=40);
    assert_eq!((member.run(3), member.queue.applied()), (vec![], 10));
    member.send(11..=12);
    assert_eq!(member.run(3), [11, 12]);
}

#[test]
fn a_client_with_a_fast_clock_does_not_fall_behind() {
    let mut member = Member::new(50);
    for tick in 1..=100_000 {
        let sent = tick + tick / 2_000;
        member.send(member.queue.applied() + 1..=sent);
        member.tick();
        assert!(member.queue.applied() + 4 >= sent, "in tick {tick}");
    }
}

#[test]
fn a_history_blends_between_ticks_and_reaches_no_further_than_its_bound() {
    let mut history = History::new(Duration::from_millis(120));
    assert_eq!(history.at(0), None);
    (1..=20).for_each(|tick| history.add(tick * 50, tick));
    let at = |time| history.at(time).map(|moment| (*moment.before, *moment.after, moment.share)).unwrap();
    assert_eq!([at(925), at(950)], [(18, 19, 0.5), (19, 20, 0.0)]);
    assert_eq!([at(0).0, at(0).1, at(u64::MAX).0], [17, 18, 20]);
    assert_eq!(at(0), at(880));
    assert_eq!(serde_json::to_value(&history).unwrap()["entries"].as_array().unwrap().len(), 4);

    history.add(10, 99);
    assert_eq!(history.at(925).unwrap().before, &99);
}

#[test]
fn only_a_time_before_the_bound_is_flagged() {
    let mut history = History::new(Duration::from_millis(120));
    let is_flagged = |history: &History<u64>, time| history.at(time).unwrap().is_beyond_bound;
    history.add(50, 1);
    assert!(!is_flagged(&history, 0));
    (2..=20).for_each(|tick| history.add(tick * 50, tick));
    // A time in the future is that of a picture from before the room went back.
    assert_eq!([879, 880, 1_000, 5_000].map(|time| is_flagged(&history, time)), [true, false, false, false]);
}

#[test]
fn waiting_inputs_that_are_null_in_json_stay_apart_from_unreadable_ones_when_a_room_moves() {
    let mut queue = Queue::<()>::new();
    queue.push(serde_json::from_str(r#"{"first":1,"inputs":[null,7,null]}"#).unwrap());
    let mut queue: Queue<()> = exact::read(exact::write(&queue).unwrap().as_bytes()).unwrap();
    let tick = |number: u64| TickTime { time: number * 50, period: Duration::from_millis(50) };
    let taken: usize = (0..9).map(|number| queue.take(tick(number), STEPS_MAX).count()).sum();
    assert_eq!((taken, queue.applied()), (2, 3));
}

#[cfg(feature = "schema")]
#[test]
fn the_schema_of_a_batch_has_plain_inputs() {
    let schema = schemars::schema_for!(InputBatch<bool>).to_value();
    let inputs = &schema["properties"]["inputs"];
    assert_eq!(inputs["items"], serde_json::json!({ "type": "boolean" }));
    assert_eq!(schema["title"], "InputBatch");
    assert_eq!(schema["required"], serde_json::json!(["first", "inputs"]));
}

/// Rooms are stored with these values, so later versions have to read them.
#[test]
fn stored_inputs_and_histories_are_read() {
    let stored = r#"[
        {"queues":{"7":{"applied":3,"waiting":[[4,120],[5,null]],"buffered":{"secs":0,"nanos":50000000}}},
         "period_ms":50.0},
        {"bound":{"secs":0,"nanos":500000000},"entries":[[100,1],[150,2]]}
    ]"#;
    let (inputs, history): (super::Inputs<u64>, History<u64>) = serde_json::from_str(stored).unwrap();
    let written = serde_json::to_value((&inputs, &history)).unwrap();
    assert_eq!(written, serde_json::from_str::<serde_json::Value>(stored).unwrap(), "for a rollback");
    let mut member = Member { queue: inputs.queues.into_values().next().unwrap(), ..Member::new(50) };
    assert_eq!((member.run(2), member.queue.applied()), (vec![4, 5], 5));
    assert_eq!(history.at(150).unwrap().before, &2);
}
