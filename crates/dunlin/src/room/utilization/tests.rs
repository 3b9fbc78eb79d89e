//! Runs the rule against a model of a node.

use std::time::Duration;

use super::cpu::{Busiest, CpuSample, Pool, TickWork, Work};
use super::memory::{MemoryKind, MemorySample};
use super::rule::{Activity, Decision, Phase, Priority, Reserve, Rule, Shortage};

mod bursts;
mod slow_rooms;

const INTERVAL: Duration = Duration::from_millis(250);
const PRIORITIES: [Priority; 3] = [Priority::New, Priority::Stored, Priority::Unsaved];

/// A node whose equal rooms tick on one thread.
struct Model {
    rule: Rule,
    rooms: usize,
    /// Each room's share of the thread.
    cost: f64,
    /// The share that one more room takes first.
    slow: f64,
    /// The share of its busy time in which the thread has a core.
    efficiency: f64,
    cores: f64,
    /// The cores that threads outside the pool use.
    other: f64,
}

impl Model {
    fn new(rooms: usize, cost: f64) -> Self {
        let mut model = Self {
            rule: Rule::default(),
            rooms: 0,
            cost,
            slow: 0.0,
            efficiency: 1.0,
            cores: 4.0,
            other: 0.0,
        };
        model.set_rooms(rooms);
        model
    }

    fn set_rooms(&mut self, count: usize) {
        for _ in self.rooms..count {
            self.rule.add_room(Phase::Running, Activity::Ticking);
        }
        for _ in count..self.rooms {
            self.rule.remove_room(Phase::Running, Activity::Ticking);
        }
        self.rooms = count;
    }

    fn offer(&mut self, count: usize) {
        for _ in 0..count {
            if self.rule.decide(Priority::New, Activity::Ticking) == Decision::Admit {
                self.set_rooms(self.rooms + 1);
            }
        }
    }

    fn sample(&self) -> CpuSample {
        let needed = self.rooms as f64 * self.cost;
        let served = needed.min(1.0 - self.slow);
        let busy = INTERVAL.mul_f64(served + self.slow);
        let busiest = Busiest { room: 1, lead: INTERVAL.mul_f64((self.slow - self.cost).max(0.0)) };
        let work = Work { threads: 1, elapsed: INTERVAL, busy, cpu: busy.mul_f64(self.efficiency), busiest };

        let ticks = TickWork {
            ran: (served * 1000.0) as u64,
            starved: ((needed - served) * 1000.0) as u64,
            threads: served + self.slow,
        };
        let process_cores = (served + self.slow) * self.efficiency + self.other;
        CpuSample { cores: self.cores, pools: [(Pool::Rooms, work)].into(), ticks, process_cores }
    }

    /// Returns whether the node was full at any time.
    fn run(&mut self, samples: usize) -> bool {
        let mut was_full = false;
        for _ in 0..samples {
            self.rule.handle_cpu(&self.sample());
            was_full |= self.is_full();
        }
        was_full
    }

    /// Sets the rooms, and the used megabytes out of 1,000.
    fn hold(&mut self, rooms: usize, used: u64) {
        self.set_rooms(rooms);
        self.rule.handle_memory(&[MemorySample {
            kind: MemoryKind::Resident,
            used: used << 20,
            limit: 1000 << 20,
            empty: None,
        }]);
    }

    /// A node that has grown from 100 MB by 7 MB for each of its 100 rooms.
    fn out_of_memory() -> Self {
        let mut model = Self::new(0, 0.0);
        for rooms in 0..=100 {
            assert!(!model.is_full());
            model.hold(rooms, 100 + 7 * rooms as u64);
        }
        assert!(model.is_full());
        model
    }

    fn is_full(&self) -> bool {
        self.rule.utilization().is_full
    }

    fn admitted(&self) -> [bool; 3] {
        PRIORITIES.map(|priority| self.rule.decide(priority, Activity::Ticking) == Decision::Admit)
    }
}

#[test]
fn a_crowd_of_four_times_the_capacity_fills_most_of_it_and_no_more() {
    for capacity in [8, 20, 300, 5000] {
        let mut model = Model::new(0, 1.0 / capacity as f64);
        model.run(8);
        for sample in 0..80 {
            model.offer(capacity * (sample + 1) / 20 - capacity * sample / 20);
            model.run(1);
        }
        assert!(
            (capacity * 3 / 4..=capacity * 9 / 10).contains(&model.rooms),
            "{} of {capacity}",
            model.rooms
        );

        model.set_rooms(capacity * 7 / 10);
        model.run(8);
        assert!(!model.is_full(), "{capacity}");
    }
}

#[test]
fn a_new_node_is_not_overrun_by_a_crowd_that_would_fill_it_in_a_second() {
    let mut model = Model::new(0, 0.01);
    model.run(8);
    for _ in 0..20 {
        model.offer(25);
        model.run(1);
    }
    assert!((75..=90).contains(&model.rooms), "{}", model.rooms);
}

#[test]
fn an_overloaded_node_shows_what_it_needs_and_still_takes_existing_rooms() {
    let mut model = Model::new(80, 0.05);
    model.run(8);
    assert!((3.9..4.1).contains(&model.rule.utilization().cpu));
    assert!(model.rule.placement_load() > 4000);
    assert_eq!(model.rule.decide(Priority::New, Activity::Ticking), Decision::Reject(Shortage::Cpu));
    assert_eq!(model.admitted(), [false, true, true]);
}

#[test]
fn one_slow_room_fills_no_node_but_leaves_less_for_the_others() {
    assert!(!Model { slow: 0.95, ..Model::new(10, 0.02) }.run(40));
    assert!(!Model { slow: 0.95, cores: 1.0, ..Model::new(10, 0.02) }.run(40));
    assert!(!Model::new(22, 0.02).run(40));
    assert!(Model { slow: 0.5, ..Model::new(22, 0.02) }.run(40));
}

#[test]
fn a_single_pause_fills_no_node() {
    for pause in [1, 8, 60].map(Duration::from_secs) {
        let mut model = Model::new(15, 0.05);
        model.run(8);

        let work = Work { threads: 1, elapsed: pause, busy: pause, cpu: pause, ..Work::default() };
        let ticks = TickWork { ran: 15, starved: 300 * pause.as_secs(), threads: 1.0 };
        let pools = [(Pool::Rooms, work)].into();
        model.rule.handle_cpu(&CpuSample { cores: 1.0, pools, ticks, process_cores: 1.0 });
        assert!(!model.is_full() && !model.run(10));
    }
}

#[test]
fn preemption_fills_a_node_only_if_it_has_much_to_do() {
    assert!(!Model { efficiency: 0.1, ..Model::new(8, 0.25) }.run(40));
    assert!(!Model { efficiency: 0.5, ..Model::new(3, 0.5) }.run(40));
    assert!(Model { efficiency: 0.5, ..Model::new(8, 0.25) }.run(40));
    assert!(Model { efficiency: 0.1, ..Model::new(80, 0.025) }.run(40));
}

#[test]
fn late_ticks_fill_a_node_with_idle_threads_only_if_it_is_denied_their_cores() {
    for (rooms, efficiency, is_full) in [(10, 0.5, true), (10, 1.0, false), (10, 0.2, false), (5, 0.5, false)]
    {
        let mut model = Model { efficiency, ..Model::new(rooms, 0.5 / rooms as f64) };
        model.run(8);

        let mut late = model.sample();
        late.ticks.starved = late.ticks.ran / 10;
        for _ in 0..3 {
            assert!(!model.is_full());
            model.rule.handle_cpu(&late);
        }
        assert_eq!(model.is_full(), is_full, "{rooms}, {efficiency}");
    }
}

#[test]
fn a_node_and_its_child_share_the_quota_of_their_container() {
    let mut model = Model { cores: 0.5, ..Model::new(10, 0.025) };
    assert!(!model.run(8));

    for report in 0..5 {
        let mut sample = model.sample();
        let work = Work { elapsed: INTERVAL + Duration::from_micros(report), ..sample.pools[&Pool::Rooms] };
        sample.pools.insert(Pool::External(7), work);
        model.rule.handle_cpu(&sample);
    }
    assert!(model.is_full());
}

#[test]
fn threads_outside_the_pools_count_once() {
    for (rooms, expected) in [(0, 0.36), (10, 0.56)] {
        let mut model = Model { cores: 1.0, other: 0.36, ..Model::new(rooms, 0.02) };
        assert!(!model.run(8));
        assert!((model.rule.utilization().cpu - expected).abs() < 0.01, "{:?}", model.rule.utilization());
    }
    assert!(Model { cores: 1.0, other: 0.65, ..Model::new(10, 0.02) }.run(8));
}

#[test]
fn new_rooms_get_only_the_capacity_that_overloaded_nodes_do_not_need() {
    let mut model = Model::new(0, 0.04);
    model.rule.set_reserve(Reserve::Kept { share: 0.5, room_share: 0.04 });
    for _ in 0..7 {
        assert_eq!(model.admitted(), [true; 3]);
        model.rule.admit(Activity::Ticking);
    }
    assert_eq!(model.rule.decide(Priority::New, Activity::Quiet), Decision::Reject(Shortage::Relief));
    assert_eq!(model.admitted(), [false, true, true]);
    assert!(!model.is_full(), "a full node would receive no rooms");

    model.rule.set_reserve(Reserve::None);
    assert_eq!(model.admitted(), [true; 3]);
}

#[test]
fn a_quota_limits_only_new_rooms() {
    let mut model = Model::new(0, 0.04);
    model.rule.set_quota(Some(2));
    for _ in 0..2 {
        assert_eq!(model.admitted(), [true; 3]);
        model.rule.admit(Activity::Ticking);
    }
    assert_eq!(model.rule.decide(Priority::New, Activity::Quiet), Decision::Reject(Shortage::Deployment));
    assert_eq!(model.admitted(), [false, true, true]);

    model.rule.set_quota(None);
    assert_eq!(model.admitted(), [true; 3]);
}

#[test]
fn the_fill_leaves_out_the_memory_of_an_idle_node() {
    let mut model = Model::new(0, 0.0);
    for (rooms, used, fill) in [(0, 400, 0.0), (10, 600, 0.5), (20, 800, 1.0)] {
        model.hold(rooms, used);
        assert!((model.rule.fill() - fill).abs() < 0.01, "{rooms} rooms fill {}", model.rule.fill());
    }
}

#[test]
fn a_new_room_waits_for_the_other_nodes_but_does_not_fail_without_them() {
    let mut model = Model::new(0, 0.04);
    model.rule.set_reserve(Reserve::Unknown);

    assert_eq!(model.admitted(), [false, true, true]);
    assert_eq!(model.rule.decide(Priority::New, Activity::Ticking).at_deadline(), Decision::Admit);
}

#[test]
fn as_memory_runs_out_new_rooms_go_first_and_unsaved_ones_last() {
    let mut model = Model::out_of_memory();
    assert_eq!(model.admitted(), [false, true, true]);
    model.hold(100, 910);
    assert_eq!(model.admitted(), [false, false, true]);
    model.hold(100, 960);
    assert_eq!(model.admitted(), [false; 3]);
}

#[test]
fn memory_that_the_allocator_keeps_holds_as_many_rooms_again() {
    for used in [800, 830, 970] {
        let mut model = Model::out_of_memory();
        model.hold(100, used);
        model.hold(1, used);
        assert!(model.rule.utilization().memory < 0.15, "{used}");
        model.hold(45, used);
        assert!(!model.is_full(), "{used}");
        model.hold(100, used);
        assert!(model.is_full(), "{used}");
    }
}

#[test]
fn memory_that_grows_with_fewer_rooms_was_not_free() {
    let mut model = Model::out_of_memory();
    for used in (800..=930).step_by(10) {
        model.hold(10, used);
    }
    assert!(model.is_full());
}

#[test]
fn memory_that_was_returned_is_no_credit_for_larger_rooms() {
    let mut model = Model::out_of_memory();
    model.hold(0, 100);
    model.hold(10, 810);
    assert!(model.is_full());
}

#[test]
fn a_burst_opens_only_as_many_rooms_at_once_as_surely_fit() {
    let mut model = Model::new(0, 0.0);
    model.hold(0, 700);
    for _ in 0..25 {
        assert_eq!(model.rule.decide(Priority::Stored, Activity::Ticking), Decision::Admit);
        model.rule.add_room(Phase::Opening, Activity::Quiet);
    }
    assert_eq!(model.rule.decide(Priority::New, Activity::Ticking), Decision::Wait(Some(Shortage::Memory)));

    for _ in 0..10 {
        model.rule.add_room(Phase::Opening, Activity::Quiet);
    }
    assert_eq!(
        model.rule.decide(Priority::Stored, Activity::Ticking),
        Decision::Wait(Some(Shortage::Memory))
    );
    assert!(!model.is_full());
}

#[test]
fn a_process_that_starts_with_rooms_knows_what_they_need() {
    let mut model = Model::new(20, 0.0);
    let heap = |used: u64| MemorySample {
        kind: MemoryKind::Heap(1),
        used: used << 20,
        limit: 1000 << 20,
        empty: Some(20 << 20),
    };
    model.rule.handle_memory(&[heap(420)]);

    let mut opening = 0;
    while model.rule.decide(Priority::New, Activity::Quiet) == Decision::Admit {
        model.rule.add_room(Phase::Opening, Activity::Quiet);
        opening += 1;
    }
    assert_eq!(opening, 11, "each room reserves twice its 20 MB");

    model.set_rooms(0);
    model.rule.handle_memory(&[heap(420)]);
    assert!(model.rule.utilization().memory < 0.05, "the garbage counts as used");
}

#[test]
fn a_waiting_crowd_does_not_keep_a_node_full_after_its_rooms_have_ended() {
    let mut model = Model::out_of_memory();
    for ended in 1..=100 {
        model.rule.handle_sessions(ended * 40);
        model.hold(100 - ended, 800);
        assert!(ended < 10 || !model.is_full(), "{ended}");
    }
    assert!(model.rule.utilization().memory < 0.3);

    model.hold(100, 800);
    assert!(model.is_full());
}

#[test]
fn a_node_that_is_full_of_sessions_gains_little_when_a_room_ends() {
    let mut model = Model::new(0, 0.0);
    model.hold(0, 100);
    model.rule.handle_sessions(5000);
    model.hold(2, 850);

    model.hold(1, 850);
    assert!(model.is_full());
}

#[test]
fn a_room_can_open_another_beside_a_large_cache() {
    let mut model = Model::new(0, 0.0);
    model.hold(0, 10);
    model.hold(1, 460);

    model.rule.add_room(Phase::Opening, Activity::Quiet);
    assert_eq!(model.admitted(), [true; 3]);
}
