//! Runs the slow start against crowds that arrive faster than the regular estimate can follow.

use std::collections::VecDeque;

use super::super::slow_start::Probe;
use super::*;

const STEP_MS: usize = 10;
const PROBE_MS: usize = 100;
const SAMPLE_MS: usize = 250;
const PATIENCE_MS: usize = 750;

/// A node with one core, and the rooms that wait for it.
struct Crowd {
    rule: Rule,
    /// Each room's share of the core.
    cost: f64,
    /// How long a room takes from its admission to its first tick.
    opening_ms: usize,
    /// Until this time, the rooms' ticks cost nothing.
    loaded_from_ms: usize,
    /// The greatest relative error of a probe.
    noise: f64,
    rng: fastrand::Rng,

    now_ms: usize,
    /// When each room arrived, or was admitted.
    waiting: VecDeque<usize>,
    opening: VecDeque<usize>,
    running: usize,
    rejected: usize,
    longest_wait_ms: usize,
    /// What the ticks have needed since the last probe and the last sample.
    probed: f64,
    sampled: f64,
}

impl Crowd {
    fn new(cost: f64) -> Self {
        let mut rule = Rule::default();
        rule.enable_slow_start();
        Self { rule, ..Self::without_slow_start(cost) }
    }

    fn without_slow_start(cost: f64) -> Self {
        Self {
            rule: Rule::default(),
            cost,
            opening_ms: 30,
            loaded_from_ms: 0,
            noise: 0.0,
            rng: fastrand::Rng::with_seed(1),
            now_ms: 0,
            waiting: VecDeque::new(),
            opening: VecDeque::new(),
            running: 0,
            rejected: 0,
            longest_wait_ms: 0,
            probed: 0.0,
            sampled: 0.0,
        }
    }

    fn burst(&mut self, count: usize) {
        self.waiting.extend(std::iter::repeat_n(self.now_ms, count));
        self.stream(0, 1);
    }

    fn stream(&mut self, per_second: usize, seconds: usize) {
        let arrived_by = |step: usize| per_second * step * STEP_MS / 1000;
        for step in 0..seconds * 1000 / STEP_MS {
            self.waiting.extend(std::iter::repeat_n(self.now_ms, arrived_by(step + 1) - arrived_by(step)));
            self.admit();
            self.run_rooms();
            self.measure();
        }
    }

    fn admit(&mut self) {
        while let Some(&arrived_ms) = self.waiting.front() {
            let waited_ms = self.now_ms - arrived_ms;
            let decision = self.rule.decide(Priority::New, Activity::Ticking);
            match if waited_ms >= PATIENCE_MS { decision.at_deadline() } else { decision } {
                Decision::Admit => {
                    self.rule.admit(Activity::Ticking);
                    self.opening.push_back(self.now_ms);
                }
                Decision::Reject(_) => self.rejected += 1,
                Decision::Wait(_) => return,
            }
            self.longest_wait_ms = self.longest_wait_ms.max(waited_ms);
            self.waiting.pop_front();
        }
    }

    fn run_rooms(&mut self) {
        self.now_ms += STEP_MS;
        self.probed += self.needed() * STEP_MS as f64 / PROBE_MS as f64;
        self.sampled += self.needed() * STEP_MS as f64 / SAMPLE_MS as f64;

        while self.opening.front().is_some_and(|admitted_ms| admitted_ms + self.opening_ms <= self.now_ms) {
            self.opening.pop_front();
            self.rule.remove_room(Phase::Opening, Activity::Ticking);
            self.rule.add_room(Phase::Running, Activity::Ticking);
            self.running += 1;
        }
    }

    fn measure(&mut self) {
        if self.now_ms.is_multiple_of(PROBE_MS) {
            let error = 1.0 + self.noise * (2.0 * self.rng.f64() - 1.0);
            let share = (std::mem::take(&mut self.probed) * error).min(1.0);
            self.rule.handle_probe(Probe { elapsed: Duration::from_millis(PROBE_MS as u64), share });
        }
        if self.now_ms.is_multiple_of(SAMPLE_MS) {
            self.rule.handle_cpu(&CpuSample::of_ticks(INTERVAL, std::mem::take(&mut self.sampled)));
        }
    }

    fn needed(&self) -> f64 {
        if self.now_ms <= self.loaded_from_ms { 0.0 } else { self.running as f64 * self.cost }
    }
}

#[test]
fn no_crowd_overloads_an_idle_node_however_fast_it_arrives() {
    for cost in [0.16, 0.04, 0.01, 0.001] {
        for per_second in [5, 30, 150, 5000] {
            for seed in 0..10 {
                let mut crowd =
                    Crowd { noise: 0.15, rng: fastrand::Rng::with_seed(seed), ..Crowd::new(cost) };
                crowd.stream(0, 3);
                crowd.stream(per_second, 10);
                crowd.stream(0, 1);

                let offered = (per_second * 10) as f64 * cost;
                let expected = offered.min(0.75) - 0.001..=0.97;
                assert!(
                    expected.contains(&crowd.needed()),
                    "{cost}, {per_second}, {seed}: {}",
                    crowd.running
                );
            }
        }
    }
}

#[test]
fn the_same_crowd_overloads_a_node_without_the_slow_start() {
    let mut crowd = Crowd::without_slow_start(0.16);
    crowd.stream(0, 3);
    crowd.stream(150, 10);
    assert!(crowd.needed() > 4.0, "{}", crowd.running);
}

#[test]
fn a_burst_that_fits_opens_completely() {
    for (count, cost) in [(4, 0.16), (18, 0.04), (700, 0.001), (20_000, 0.000_01)] {
        let mut crowd = Crowd::new(cost);
        crowd.burst(count);
        assert_eq!((crowd.running, crowd.rejected), (count, 0));
    }
}

#[test]
fn a_burst_stops_before_the_room_that_would_overfill_the_node() {
    let mut crowd = Crowd::new(0.125);
    crowd.burst(150);
    assert_eq!((crowd.running, crowd.rejected), (6, 144));
}

#[test]
fn first_rooms_whose_load_begins_late_do_not_let_a_burst_overload_the_node() {
    for cost in [0.16, 0.12, 0.08] {
        for loaded_from_ms in (0..=200).step_by(20) {
            let mut crowd = Crowd { loaded_from_ms, ..Crowd::new(cost) };
            crowd.burst(150);
            assert!(crowd.needed() <= 0.97, "{cost}, {loaded_from_ms}: {}", crowd.running);
        }
    }
}

#[test]
fn rooms_that_are_slow_to_open_delay_others_but_reject_none() {
    let mut crowd = Crowd { opening_ms: 5000, ..Crowd::new(0.001) };
    crowd.burst(100);
    assert_eq!((crowd.opening.len(), crowd.rejected), (100, 0));
}

#[test]
fn rooms_that_arrive_steadily_do_not_wait() {
    let mut crowd = Crowd::new(0.0001);
    crowd.stream(1, 10);
    crowd.stream(10, 10);
    crowd.stream(100, 10);
    assert_eq!((crowd.longest_wait_ms, crowd.rejected), (0, 0));
}

#[test]
fn a_node_that_has_been_idle_starts_slowly_again() {
    let mut crowd = Crowd::new(0.0001);
    crowd.burst(500);
    crowd.stream(0, 3);
    for _ in 0..std::mem::take(&mut crowd.running) {
        crowd.rule.remove_room(Phase::Running, Activity::Ticking);
    }
    crowd.stream(0, 3);

    crowd.cost = 0.04;
    crowd.burst(500);
    assert!((19..=22).contains(&crowd.running), "{}", crowd.running);
}

#[test]
fn rooms_without_ticks_and_saved_rooms_are_not_paced() {
    let mut crowd = Crowd::new(0.04);
    for _ in 0..4 {
        crowd.rule.admit(Activity::Ticking);
    }

    assert_eq!(crowd.rule.decide(Priority::New, Activity::Ticking), Decision::Wait(None));
    assert_eq!(crowd.rule.decide(Priority::New, Activity::Quiet), Decision::Admit);
    assert_eq!(crowd.rule.decide(Priority::Stored, Activity::Ticking), Decision::Admit);
}
