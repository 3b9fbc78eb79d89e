//! The rules for the inputs of one member, and the bound of a history.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::queue::{Queue, WAITING_MAX};
use super::{History, InputBatch};
use crate::room::handle::TickTime;
use crate::serializer::exact;

/// A queue whose inputs are their own numbers.
struct Member {
    queue: Queue<u64>,
    tick: TickTime,
}

impl Member {
    fn new(period_ms: u64) -> Self {
        Self {
            queue: Queue::new(),
            tick: TickTime { time: 10_000, period: Duration::from_millis(period_ms) },
        }
    }

    fn send(&mut self, numbers: RangeInclusive<u64>) {
        self.queue.push(InputBatch::new(*numbers.start(), numbers.collect()));
    }

    fn tick(&mut self) -> Vec<u64> {
        self.tick.time += u64::try_from(self.tick.period.as_millis()).unwrap();
        self.queue.take(self.tick).map(|(number, _)| number).collect()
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
fn waiting_inputs_that_are_null_in_json_stay_apart_from_unreadable_ones_when_a_room_moves() {
    let mut queue = Queue::<()>::new();
    queue.push(serde_json::from_str(r#"{"first":1,"inputs":[null,7,null]}"#).unwrap());
    let mut queue: Queue<()> = exact::read(exact::write(&queue).unwrap().as_bytes()).unwrap();
    let tick = |number: u64| TickTime { time: number * 50, period: Duration::from_millis(50) };
    let taken: usize = (0..9).map(|number| queue.take(tick(number)).count()).sum();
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
    let mut member = Member { queue: inputs.queues.into_values().next().unwrap(), ..Member::new(50) };
    assert_eq!((member.run(2), member.queue.applied()), (vec![4, 5], 5));
    assert_eq!(history.at(150).unwrap().before, &2);
}
