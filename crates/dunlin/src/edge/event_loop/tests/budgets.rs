//! A turn does a bounded amount of work, and no client is starved by others.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use dunlin_wire::PacketKind;
use tokio::time::{Instant, advance};

use super::super::ACCEPTS_MAX;
use super::super::churn::CHURN_MAX;
use super::super::timers::TIMERS_MAX;
use super::rig::{Received, Rig, packets, received, request};
use super::script::{Script, ScriptConn, ScriptNet};
use crate::app::App;
use crate::edge::net::{Accepted, Event, Net};
use crate::edge::{Shard, SlotKey};

#[tokio::test(start_paused = true)]
async fn many_connections_are_accepted_over_several_turns() {
    let mut rig = Rig::new();
    let lines: Vec<usize> = (0..200).map(|_| rig.script.connect()).collect();
    rig.turn();
    let accepted = lines.iter().filter(|at| rig.script.line(**at, |line| line.key.is_some())).count();
    assert_eq!(accepted, ACCEPTS_MAX);
    rig.settle();
    assert!(lines.iter().all(|at| rig.script.line(*at, |line| line.key.is_some())));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_flood_of_small_messages_neither_lengthens_a_turn_nor_delays_other_clients() {
    let mut rig = Rig::new();
    let floods: Vec<usize> = (0..40).map(|_| rig.open()).collect();
    let witness = rig.open();
    let flood: Vec<u8> = (0..20_000).flat_map(|id| request(id, "Echo.now", b"")).collect();
    for line in &floods {
        rig.script.send(*line, &flood);
    }
    rig.script.send(witness, &request(1, "Echo.now", b"me too"));
    let (mut turns_until_response, mut before) = (None, 0);
    for turn in 0..100_000 {
        rig.turn();
        let begun = rig.desk.begun();
        assert!(begun - before <= 5000, "{} messages in one turn", begun - before);
        before = begun;
        if turns_until_response.is_none() && rig.script.line(witness, |line| !line.output.is_empty()) {
            turns_until_response = Some(turn);
        }
        if begun == 40 * 20_000 + 1 {
            break;
        }
    }
    assert!(turns_until_response.is_some_and(|turns| turns < 100), "{turns_until_response:?}");
    rig.settle();
    for line in floods {
        assert_eq!(received(&rig.script.take_output(line)).len(), 20_000);
    }
}

#[tokio::test(start_paused = true)]
async fn input_that_is_processed_in_small_pieces_is_not_copied_each_time() {
    let mut rig = Rig::with(|app| app.configure(|gate| gate.unanswered_max = 1));
    let line = rig.open();
    let calls: Vec<u8> = (0..3000).flat_map(|id| request(id, "Wait.turn", b"")).collect();
    assert!(calls.len() < 64 * 1024);
    rig.script.send(line, &calls);
    rig.desk.permits.add(3000);
    rig.settle();
    assert_eq!(rig.script.line(line, |line| line.reads), 3, "handshake, acknowledgement, all requests");
    assert_eq!(received(&rig.script.take_output(line)).len(), 3000);
}

#[tokio::test(start_paused = true)]
async fn heartbeats_of_clients_that_connected_at_once_are_spread_over_turns() {
    let mut rig = Rig::new();
    let lines: Vec<usize> = (0..1000).map(|_| rig.script.connect()).collect();
    for line in &lines {
        rig.script.send(*line, b"\x01\x00\x00\x02{}\x02\x00\x00\x00");
    }
    rig.settle();
    for line in &lines {
        rig.script.take_output(*line);
    }
    rig.pass(Duration::from_secs(30)).await;
    advance(Duration::from_millis(100)).await;
    rig.turn();
    let received =
        |rig: &Rig| lines.iter().filter(|at| rig.script.line(**at, |line| !line.output.is_empty())).count();
    assert_eq!(received(&rig), TIMERS_MAX);
    rig.settle();
    assert_eq!(received(&rig), 1000);
}

#[tokio::test(start_paused = true)]
async fn heartbeats_longer_than_the_wheel_are_on_time() {
    for secs in [1, 30, 52, 55, 120, 600] {
        let mut rig =
            Rig::with(|app| app.configure(|gate| gate.heartbeat_interval = Duration::from_secs(secs)));
        let line = rig.open();
        let (start, mut beats) = (Instant::now(), Vec::new());
        while start.elapsed() < Duration::from_secs(secs * 5) && rig.is_open(line) {
            advance(Duration::from_millis(100)).await;
            rig.settle();
            for (kind, _) in packets(&rig.script.take_output(line)) {
                assert_eq!(kind, PacketKind::Heartbeat);
                beats.push(start.elapsed().as_millis());
            }
        }
        let interval_ms = u128::from(secs) * 1000;
        // The client sends nothing: one heartbeat for each of two intervals, then the end.
        for (count, beat) in (1..).zip(&beats) {
            let wanted = interval_ms * count;
            assert!((wanted..wanted + 300).contains(beat), "{secs} s: {beats:?}");
        }
        assert!(!rig.is_open(line), "{secs} s: a dead client is still connected");
        let died = start.elapsed().as_millis();
        assert!((interval_ms * 5 / 2..interval_ms * 5 / 2 + 300).contains(&died), "{secs} s: {died}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_replies_only_after_our_heartbeat_lives() {
    let mut rig = Rig::new();
    let line = rig.open();
    let (mut beats, mut due) = (0, None);
    for _ in 0..3000 {
        advance(Duration::from_millis(100)).await;
        rig.settle();
        if !rig.script.take_output(line).is_empty() {
            beats += 1;
            // A whole interval after ours, like old clients.
            due.get_or_insert(Instant::now() + Duration::from_secs(30));
        }
        if due.is_some_and(|due| due <= Instant::now()) {
            due = None;
            rig.script.send(line, &dunlin_wire::HEARTBEAT_PACKET);
        }
    }
    assert!(rig.is_open(line));
    assert!(beats >= 9, "{beats} heartbeats in 300 seconds");
}

#[tokio::test(start_paused = true)]
async fn without_heartbeats_there_are_no_ticks_and_no_client_is_disconnected() {
    let mut rig = Rig::with(|app| app.configure(|gate| gate.heartbeat_interval = Duration::ZERO));
    let line = rig.open();
    let mut ticks = 0;
    for _ in 0..3000 {
        advance(Duration::from_millis(100)).await;
        let now = rig.event_loop.clock.turn();
        rig.event_loop.run_timers(now);
        ticks += usize::from(rig.event_loop.table.get_mut(SlotKey { index: 0, generation: 0 }).is_none());
    }
    assert_eq!(ticks, 0);
    assert!(rig.is_open(line) && rig.script.take_output(line).is_empty());
}

#[tokio::test(start_paused = true)]
async fn connections_that_open_or_close_do_not_delay_other_clients_by_a_turn() {
    let mut rig = Rig::new();
    let leaving: Vec<usize> = (0..1000).map(|_| rig.open()).collect();
    let player = rig.open();
    for line in &leaving {
        rig.script.finish(*line);
    }
    rig.script.send(player, &request(1, "Echo.now", b"x"));
    rig.turn();
    assert_eq!(received(&rig.script.take_output(player)).len(), 1);
    let gone = |rig: &Rig| leaving.iter().filter(|at| rig.script.line(**at, |line| line.is_dropped)).count();
    assert_eq!(gone(&rig), CHURN_MAX);
    rig.settle();
    assert_eq!(gone(&rig), 1000);

    for _ in 0..1000 {
        let line = rig.script.connect();
        rig.script.send(line, b"\x01\x00\x00\x02{}");
    }
    for id in 2..30 {
        rig.script.send(player, &request(id, "Echo.now", b"x"));
        rig.turn();
        assert_eq!(received(&rig.script.take_output(player)).len(), 1, "request {id}");
    }
}

#[tokio::test(start_paused = true)]
async fn large_pushes_to_many_clients_are_spread_over_turns() {
    let mut rig = Rig::new();
    let lines: Vec<usize> = (0..100).map(|_| rig.open()).collect();
    for at in 0..100 {
        rig.session(at).push_raw("onNote", vec![b'x'; 100_000]).unwrap();
    }
    rig.turn();
    let written =
        |rig: &Rig| lines.iter().map(|at| rig.script.line(*at, |line| line.output.len())).sum::<usize>();
    let first = written(&rig);
    assert!((100_000..1_000_000).contains(&first), "{first} bytes in one turn");
    rig.settle();
    assert!(written(&rig) > 10_000_000);
}

#[tokio::test(start_paused = true)]
async fn long_pushes_leave_in_pieces_while_other_clients_are_served() {
    let mut rig = Rig::new();
    let lines: Vec<usize> = (0..20).map(|_| rig.open()).collect();
    let player = rig.open();
    let note = vec![b'x'; 1_000_000];
    for at in 0..lines.len() {
        rig.session(at).push_raw("onNote", note.clone()).unwrap();
    }
    let written =
        |rig: &Rig| lines.iter().map(|at| rig.script.line(*at, |line| line.output.len())).sum::<usize>();
    let mut before = 0;
    while before < lines.len() * note.len() {
        rig.script.send(player, &request(1, "Echo.now", b"x"));
        rig.turn();
        assert_eq!(received(&rig.script.take_output(player)).len(), 1, "after {before} bytes");
        let in_turn = written(&rig) - before;
        assert!((1..2_000_000).contains(&in_turn), "{in_turn} bytes in one turn");
        before += in_turn;
    }
    rig.settle();
    for line in lines {
        assert_eq!(received(&rig.script.take_output(line)), [Received::Push(note.clone().into())]);
    }
}

/// A network that always has events, as when another thread pushes continuously.
struct Restless(ScriptNet);

impl Net for Restless {
    type Conn = ScriptConn;

    fn poll_events(&mut self, _: &mut Context<'_>, _: &mut Vec<Event>, _: usize) -> Poll<io::Result<bool>> {
        Poll::Ready(Ok(false))
    }

    fn accept(&mut self, now_ms: u64) -> Option<Accepted<ScriptConn>> {
        self.0.accept(now_ms)
    }

    fn stop_accepting(&mut self) {
        self.0.stop_accepting();
    }

    fn register(&mut self, conn: &mut ScriptConn, key: SlotKey) -> io::Result<()> {
        self.0.register(conn, key)
    }

    fn watch_writable(&mut self, conn: &mut ScriptConn, key: SlotKey, is_wanted: bool) -> io::Result<()> {
        self.0.watch_writable(conn, key, is_wanted)
    }

    fn deregister(&mut self, conn: &mut ScriptConn) {
        self.0.deregister(conn);
    }
}

#[tokio::test]
async fn continuous_events_do_not_starve_other_tasks_of_the_runtime() {
    let shard = Shard::new(Restless(ScriptNet(Script::default())), App::for_tests().into_shard());
    let mut run = Box::pin(shard.run());
    // One poll of the shard returns, although it could continue forever.
    let is_over = poll_fn(|cx| Poll::Ready(run.as_mut().poll(cx).is_ready())).await;
    assert!(!is_over);
}

#[tokio::test(start_paused = true)]
async fn a_busy_shard_is_not_late_while_the_runtime_fires_no_timers() {
    let handle = App::for_tests().into_shard();
    let pulse = handle.inbox.pulse.clone();
    let mut run = Box::pin(Shard::new(Restless(ScriptNet(Script::default())), handle).run());
    for _ in 0..10 {
        assert!(poll_fn(|cx| Poll::Ready(run.as_mut().poll(cx).is_pending())).await);
        pulse.check();
        assert!(!pulse.is_late());
    }
}
