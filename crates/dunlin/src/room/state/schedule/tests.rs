//! Tests of deadlines in a schedule.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn call(name: &str, failures: Option<u32>) -> ScheduledCall {
    ScheduledCall {
        name: Some(name.to_owned()),
        route: "Table.end".to_owned(),
        body: Bytes::new(),
        failures,
        turn: None,
    }
}

/// Sends the next call, and starts its handler.
fn run(schedule: &mut Schedule, now: Instant) -> CallId {
    let (id, _) = schedule.send(now).unwrap();
    schedule.queue(id);
    assert!(schedule.start(id));
    id
}

#[test]
fn the_backoff_of_a_deadline_doubles_up_to_its_limit_and_outlasts_a_save() {
    let (mut now, mut schedule) = (Instant::now(), Schedule::default());
    schedule.add(now, call("end", Some(0)));
    for seconds in [1, 2, 4, 8, 16, 32, 64, 128, 256].into_iter().chain([300; 40]) {
        let id = run(&mut schedule, now);
        assert_eq!(schedule.finish(id, false, now), Outcome::Retried(SECOND * seconds));
        let packed = schedule.pack(now, 0);
        schedule = Schedule::default();
        schedule.unpack(&packed, now);
        now += SECOND * seconds;
        assert_eq!(schedule.due(), Some(now));
    }
}

#[test]
fn a_handler_that_succeeds_after_its_sender_has_timed_out_is_not_retried() {
    let (now, mut schedule) = (Instant::now(), Schedule::default());
    schedule.add(now, call("end", Some(0)));
    let id = run(&mut schedule, now);
    assert_eq!(schedule.finish(id, false, now), Outcome::Retried(SECOND));
    schedule.succeed(id);
    assert_eq!(schedule.next_deadline(), None);
}

#[test]
fn the_outcome_of_a_replaced_deadline_leaves_its_successor_alone() {
    let (now, mut schedule) = (Instant::now(), Schedule::default());
    schedule.add(now, call("end", Some(0)));
    let id = run(&mut schedule, now);
    schedule.add(now + SECOND * 9, call("end", Some(0)));
    schedule.succeed(id);
    assert!(!schedule.take_cancelled(id), "a failure of the handler is still reported");
    assert_eq!(schedule.finish(id, false, now), Outcome::Removed);
    assert_eq!(schedule.next_deadline(), Some(now + SECOND * 9));
}

#[test]
fn calls_that_became_due_in_the_store_keep_their_order() {
    let (now, mut saved, mut loaded) = (Instant::now(), Schedule::default(), Schedule::default());
    for (name, seconds) in [("c", 30), ("b", 20), ("a", 10)] {
        saved.add(now + SECOND * seconds, call(name, None));
    }
    loaded.unpack(&saved.pack(now, 0), now);
    loaded.advance(SECOND * 25, now);
    let calls: Vec<_> = loaded.calls().map(|(due, call)| (call.name.as_deref(), due - now)).collect();
    assert_eq!(calls, [(Some("a"), Duration::ZERO), (Some("b"), Duration::ZERO), (Some("c"), SECOND * 5)]);
}

#[test]
fn a_deadline_stays_due_through_any_failures_until_it_succeeds() {
    for seed in 0..200 {
        let (mut rng, mut now) = (fastrand::Rng::with_seed(seed), Instant::now());
        let mut schedule = Schedule::default();
        schedule.add(now, call("end", Some(0)));
        for _ in 0..50 {
            now = schedule.due().unwrap_or_else(|| panic!("seed {seed}: the deadline is lost")).max(now);
            let (id, _) = schedule.send(now).unwrap();
            // A layer rejects it, it times out in the mailbox, or its handler fails.
            let steps = rng.u8(..3);
            if steps > 0 {
                schedule.queue(id);
            }
            assert!(steps < 2 || schedule.start(id));
            assert_ne!(schedule.finish(id, false, now), Outcome::Removed, "seed {seed}");
            assert!(!schedule.start(id), "seed {seed}: a call has started without its sender");
        }
        let id = run(&mut schedule, now + DEADLINE_RETRY_MAX);
        schedule.succeed(id);
        assert_eq!(schedule.due(), None);
    }
}

#[test]
fn a_suspended_turn_neither_runs_nor_delays_other_calls_and_is_stored_whole() {
    let (began, mut schedule) = (Instant::now(), Schedule::default());
    schedule.add(began, ScheduledCall { turn: Some(SECOND * 30), ..call("turn", Some(0)) });
    schedule.add(began + SECOND * 99, call("end", Some(0)));
    let (in_flight, _) = schedule.send(began).unwrap();
    schedule.queue(in_flight);
    schedule.set_turn_clock(began, TurnClock::Suspended);
    assert!(!schedule.start(in_flight));
    assert_eq!((schedule.due_of("turn"), schedule.due()), (None, Some(began + SECOND * 99)));

    let (now, mut loaded) = (began + SECOND * 40, Schedule::default());
    loaded.unpack(&schedule.pack(now, 0), now);
    assert_eq!(loaded.due_of("turn"), Some(now + SECOND * 30));
    loaded.set_turn_clock(now, TurnClock::Suspended);
    loaded.set_turn_clock(now + SECOND, TurnClock::Running);
    assert_eq!(loaded.due(), Some(now + SECOND * 31));
}

#[test]
fn an_outage_does_not_restart_a_turn_that_has_expired() {
    let (now, mut schedule) = (Instant::now(), Schedule::default());
    schedule.add(now, ScheduledCall { turn: Some(SECOND * 30), ..call("turn", Some(0)) });
    let id = run(&mut schedule, now);
    schedule.finish(id, false, now);
    schedule.set_turn_clock(now, TurnClock::Suspended);
    assert_eq!(schedule.due(), Some(now + SECOND));
}
