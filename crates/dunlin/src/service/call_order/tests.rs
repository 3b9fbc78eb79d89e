//! Checks call ordering against a model that considers all previous calls.

use proptest::prelude::*;

use super::*;
use crate::App;
use crate::service::{RoomOrder, service_name};

/// The calls of one session. Their IDs count from 1.
struct Calls {
    entry: Arc<RouteEntry>,
    order: CallOrder,
    queue: CallQueue<()>,
    /// Calls that have not ended, with whether they run.
    open: Vec<(u64, Option<Strand>, bool)>,
    arrived: u64,
    now: Millis,
    is_strict: bool,
}

impl Calls {
    fn new() -> Self {
        let shard = App::for_tests().route("A.b", async || -> crate::Result<()> { Ok(()) }).into_shard();
        let entry = shard.router.lookup(b"A.b").unwrap().clone();
        Self {
            entry,
            order: CallOrder::Idle,
            queue: CallQueue::default(),
            open: Vec::new(),
            arrived: 0,
            now: Millis::ZERO,
            is_strict: false,
        }
    }

    /// `per_room` is the route and the key.
    fn arrive(&mut self, per_room: Option<(&str, usize)>) {
        let per_room = per_room.map(|(route, key)| {
            let order =
                RoomOrder::by_field("key").enters(&["subscribe"]).writes(&["send", "pass", "set_info"]);
            PerRoomCall::read(
                &order.for_service(service_name(route)),
                route,
                format!(r#"{{"key":"{key}"}}"#).as_bytes(),
            )
        });
        self.arrived += 1;
        self.open.push((self.arrived, per_room.map(|call| call.strand), false));
        let (entry, reply_to) = (self.entry.clone(), ReplyTo::new(Some(self.arrived)));
        let body = Bytes::from_static(b"xy");
        self.queue.push(QueuedCall {
            entry,
            reply_to,
            body,
            per_room,
            wait: Wait::UNLIMITED,
            announcement: None,
            context: (),
        });
        self.start_all();
    }

    fn end(&mut self, id: u64) {
        match self.open.remove(self.open.iter().position(|call| call.0 == id).unwrap()) {
            (_, Some(strand), _) => self.queue.finish(strand),
            (_, None, _) => self.order.finish(),
        }
        self.start_all();
    }

    fn pass(&mut self, ms: u64) {
        self.now = self.now.plus(ms);
        self.queue.handle_time(self.now);
        self.start_all();
    }

    fn start_all(&mut self) {
        let patience = Patience::new(self.now, self.is_strict);
        while let Some(call) = self.order.next_call(&mut self.queue, true, patience, |_| None) {
            if call.per_room.is_none() {
                self.order.begin();
            }
            self.open.iter_mut().find(|open| open.0 == call.reply_to.id).unwrap().2 = true;
        }
    }

    fn running(&self) -> Vec<u64> {
        self.open.iter().filter(|call| call.2).map(|call| call.0).collect()
    }
}

proptest! {
    #[test]
    fn a_call_runs_exactly_if_no_earlier_one_to_the_application_or_to_its_room_is_open(
        events in prop::collection::vec((0..4, prop::option::of(0..3_usize), 0..9_usize), 0..100),
    ) {
        let mut calls = Calls::new();
        for (kind, key, index) in events.into_iter().chain([(0, None, 0); 100]) {
            let running = calls.running();
            match kind {
                0 if running.is_empty() => {}
                0 => calls.end(running[index % running.len()]),
                1 => {
                    calls.queue.take_where(|call| call.reply_to.id % 9 == index as u64);
                    calls.open.retain(|call| call.2 || call.0 % 9 != index as u64);
                    calls.start_all();
                }
                _ => calls.arrive(key.map(|key| ("chat.history", key))),
            }
            for (place, &(id, strand, is_running)) in calls.open.iter().enumerate() {
                let waits = calls.open[..place].iter().any(|earlier| earlier.1.is_none() || earlier.1 == strand);
                prop_assert_eq!(is_running, !waits, "call {}", id);
            }
            let load = calls.queue.load();
            prop_assert_eq!(load.waiting(), calls.open.len() - calls.running().len());
            prop_assert_eq!(load.application.len + load.per_room.len, 2 * load.waiting());
        }
        prop_assert!(calls.queue.is_idle());
        prop_assert_eq!(calls.queue.load(), Load::default());
    }

    #[test]
    fn writes_that_end_in_time_and_all_strict_calls_run_one_after_another(
        is_strict: bool,
        events in prop::collection::vec((0..3, prop::option::of((0..3_usize, 0..3_usize))), 0..100),
    ) {
        let mut calls = Calls { is_strict, ..Calls::new() };
        let routes = if is_strict { ["chat.subscribe", "chat.history", "news.send"] } else { ["chat.send", "chat.pass", "news.set_info"] };
        for (kind, per_room) in events.into_iter().chain([(0, None); 100]) {
            match (kind, calls.open.first()) {
                (0, None) => {}
                (0, Some(&(id, ..))) => {
                    calls.pass(if is_strict { 60_000 } else { 0 });
                    prop_assert_eq!(calls.running(), [id]);
                    calls.end(id);
                }
                _ => calls.arrive(per_room.map(|(route, key)| (routes[route], key))),
            }
            prop_assert_eq!(calls.running(), Vec::from_iter(calls.open.first().map(|call| call.0)));
        }
        prop_assert!(calls.queue.is_idle() && !calls.order.must_wait(Some(&calls.queue)));
    }
}

#[test]
fn the_bound_on_subscriptions_delays_only_those_of_the_same_namespace() {
    let mut calls = Calls::new();
    (1..=34).for_each(|key| calls.arrive(Some(("chat.subscribe", key))));
    for per_room in
        [Some(("inbox.subscribe", 1)), Some(("chat.history", 99)), None, Some(("chat.history", 33))]
    {
        calls.arrive(per_room);
    }
    assert_eq!(calls.running(), (1..=32).chain(35..=37).collect::<Vec<_>>());
    calls.end(7);
    assert!(calls.running().contains(&33) && !calls.running().contains(&34));
}

#[test]
fn later_calls_wait_only_once_for_a_stalled_namespace() {
    let mut calls = Calls::new();
    for per_room in [Some(("chat.send", 1)), Some(("chat.send", 1)), Some(("chat.send", 2)), None] {
        calls.arrive(per_room);
    }
    assert_eq!((calls.running(), calls.queue.deadline()), (vec![1], Some(Millis(WRITE_PATIENCE_MS))));
    calls.pass(WRITE_PATIENCE_MS);
    assert_eq!((calls.running(), calls.queue.deadline()), (vec![1, 3, 4], None));
    calls.end(4);
    // Another namespace keeps its order meanwhile, and so does this one when it has recovered.
    for (route, ended) in [("news.send", &[][..]), ("chat.send", &[1, 2, 3])] {
        ended.iter().for_each(|id| calls.end(*id));
        calls.arrive(Some((route, 1)));
        calls.arrive(None);
        let (write, later) = (calls.arrived - 1, calls.arrived);
        assert_eq!(calls.running().last(), Some(&write), "{route}");
        calls.end(write);
        calls.end(later);
    }
}

#[test]
fn a_write_behind_a_slow_subscription_does_not_end_the_order_of_other_rooms() {
    let mut calls = Calls::new();
    for per_room in [Some(("chat.subscribe", 1)), Some(("chat.send", 1)), Some(("chat.send", 2)), None] {
        calls.arrive(per_room);
    }
    calls.pass(WRITE_PATIENCE_MS);
    assert_eq!(calls.running(), [1, 3]);
}

#[test]
fn the_times_of_many_rooms_do_not_add_up_and_the_application_still_comes_last() {
    let mut calls = Calls::new();
    for key in 0..30 {
        calls.arrive(Some(("chat.subscribe", key)));
        calls.arrive(Some(("chat.send", key)));
    }
    calls.arrive(None);
    let mut steps = 0;
    while calls.open.len() > 1 {
        let running = calls.running();
        assert!(!running.contains(&61), "{running:?}");
        calls.pass(200);
        running.into_iter().for_each(|id| calls.end(id));
        steps += 1;
    }
    assert!(steps <= 4 && calls.running() == [61], "{steps} steps");
}
