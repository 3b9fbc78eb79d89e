//! Where the turns of rooms run: quick calls in the caller's task, everything else on threads that serve no
//! client.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use dunlin::{App, CallError, Left, LocalClient, Msg, Node, Result, Room, State, service};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::try_id;
use tokio::time::sleep;

use crate::blockade::{Gate, Opener, block, client};
use crate::health::ECHO_TIME;
use crate::logs::Lines;
use crate::support::{Journal, Wire, echo, eventually, serve};

/// Notes in which task its calls begin and end.
#[derive(Default)]
struct Desk {
    own_task: Option<tokio::task::Id>,
}

#[service(room, ephemeral)]
impl Desk {
    #[init]
    async fn open(&mut self) {
        self.own_task = try_id();
    }

    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    /// Waits for that many milliseconds, or yields for 1. Returns whether the call began and ended in the
    /// room's task.
    #[request]
    async fn work(&mut self, State(journal): State<Journal>, Msg(time): Msg<u64>) -> Result<[bool; 2]> {
        let began_in = try_id();
        match time {
            0 => {}
            1 => tokio::task::yield_now().await,
            _ => sleep(Duration::from_millis(time)).await,
        }
        journal.note(format!("worked {time}"));
        Ok([began_in == self.own_task, try_id() == self.own_task])
    }

    #[request]
    async fn dismiss(&mut self, room: Room) -> Result<()> {
        room.members().iter().take(1).for_each(|member| assert!(room.remove(member)));
        Ok(())
    }

    #[request(to)]
    async fn peek(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn fail(&mut self) -> Result<()> {
        panic!("on purpose")
    }

    #[left]
    async fn left(&mut self, State(journal): State<Journal>, why: Left) {
        journal.note(format!("{why:?}"));
    }
}

async fn desk(journal: &Journal) -> (App, [LocalClient; 3]) {
    let app = App::for_tests().state(journal.clone()).rooms::<Desk>();
    let clients = [app.connect().await.unwrap(), app.connect().await.unwrap(), app.connect().await.unwrap()];
    for client in &clients {
        client.request::<()>("Desk.join", "a").await.unwrap();
    }
    (app, clients)
}

async fn work(client: &LocalClient, time: u64) -> [bool; 2] {
    client.request("Desk.work", time).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn calls_of_a_quick_route_run_in_the_caller_s_task_until_they_wait() {
    let (_app, [client, ..]) = desk(&Journal::default()).await;
    assert_eq!(work(&client, 0).await, [true, true], "nothing is known of the route");
    assert_eq!(work(&client, 0).await, [false, false]);
    assert_eq!(work(&client, 1).await, [false, true]);
    assert_eq!(work(&client, 10).await, [false, true]);
    assert_eq!(work(&client, 0).await, [true, true], "the route has become slow");
    for _ in 0..200 {
        work(&client, 0).await;
    }
    assert_eq!(work(&client, 0).await, [false, false]);
}

#[tokio::test(start_paused = true)]
async fn a_task_that_makes_quick_calls_in_a_loop_lets_other_tasks_run() {
    let (app, _clients) = desk(&Journal::default()).await;
    let cluster = app.local().await.unwrap().cluster();
    // The first call of a route goes to the mailbox.
    cluster.call::<()>("Desk.peek", "a").await.unwrap();
    let other = tokio::spawn(async {});
    for _ in 0..1_000 {
        cluster.call::<()>("Desk.peek", "a").await.unwrap();
    }
    assert!(other.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_call_that_waits_keeps_the_room_and_ends_without_its_caller() {
    let journal = Journal::default();
    let (_app, [first, second, _third]) = desk(&journal).await;
    work(&first, 0).await;
    first.notify("Desk.work", 1_000).await.unwrap();
    sleep(Duration::from_millis(10)).await;
    drop(first);
    assert_eq!(work(&second, 0).await, [true, true]);
    assert_eq!(journal.entries()[..2], ["worked 0", "worked 1000"]);
}

#[tokio::test(start_paused = true)]
async fn what_a_quick_call_does_to_its_room_comes_before_the_next_call() {
    let journal = Journal::default();
    let (app, [_first, _second, third]) = desk(&journal).await;
    for _ in 0..2 {
        let failed = third.request::<()>("Desk.fail", ()).await;
        assert!(matches!(&failed, Err(CallError::Server { code: 500, .. })), "{failed:?}");
        third.notify("Desk.dismiss", ()).await.unwrap();
        work(&third, 0).await;
    }
    assert_eq!(journal.entries(), ["Removed", "worked 0", "Removed", "worked 0"]);
    assert_eq!(app.local().await.unwrap().stats().panics, 2);
}

/// Its ticks block their threads until the test joins them.
#[derive(Default)]
struct Mill {
    has_ground: bool,
}

#[service(room, ephemeral)]
impl Mill {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    /// Returns the name of its thread.
    #[request]
    async fn thread(&mut self) -> Result<Option<String>> {
        Ok(std::thread::current().name().map(str::to_owned))
    }

    #[every("500ms")]
    async fn grind(&mut self, State(journal): State<Journal>, State(end): State<Arc<Barrier>>) {
        if !std::mem::replace(&mut self.has_ground, true) {
            journal.note("grinds");
            end.wait();
        }
    }
}

fn mills(journal: &Journal, end: &Arc<Barrier>) -> App {
    echo().state(journal.clone()).state(end.clone()).rooms::<Mill>()
}

async fn call(wire: &mut Wire, route: &str, body: Value) -> Value {
    serde_json::from_slice(&wire.request(1, route, body.to_string().as_bytes()).await.1).unwrap()
}

#[tokio::test]
async fn rooms_compute_in_parallel_while_clients_and_health_checks_get_responses() {
    let (journal, end) = (Journal::default(), Arc::new(Barrier::new(4)));
    let (node, addr) = serve(mills(&journal, &end).configure(|gate| gate.room_threads = 3)).await;
    let mut members = Vec::new();
    for key in ["a", "b", "c"] {
        let mut wire = Wire::tcp(addr).await;
        wire.shake_hands("{}").await;
        members.push((wire, key));
    }
    for (wire, key) in &mut members {
        call(wire, "Mill.join", json!(key)).await;
        // Timers that are due together, as those on one beat, wake several threads in any case.
        sleep(Duration::from_millis(20)).await;
    }
    // The runtime of the application has this one thread.
    eventually("three ticks run at a time", || journal.entries().len() == 3).await;
    for (wire, _) in &mut members {
        assert_eq!(wire.request(2, "Echo.ping", b"7").await.1, b"7");
    }
    assert_eq!(node.ready(ECHO_TIME).await, Ok(()));
    end.wait();
    assert!(node.stop().await.is_clean);
}

#[tokio::test]
async fn the_log_says_that_all_threads_of_rooms_are_blocked_while_they_are() {
    let (lines, _guard) = Lines::caught();
    let end = Arc::new(Barrier::new(2));
    let (node, addr) = serve(mills(&Journal::default(), &end).configure(|gate| gate.room_threads = 1)).await;
    let mut wire = Wire::tcp(addr).await;
    wire.shake_hands("{}").await;
    call(&mut wire, "Mill.join", json!("a")).await;
    eventually("the log has the cause", || !lines.with("blocking all room threads").is_empty()).await;
    end.wait();
    assert!(node.stop().await.is_clean);
}

#[cfg(feature = "cluster")]
#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_node_whose_threads_of_rooms_are_blocked_gets_no_new_rooms() {
    use tokio::time::timeout;

    let (network, registry) = (dunlin_links::MemoryNetwork::new(), dunlin_registry::MemoryRegistry::new());
    let start = |name: &str, end| {
        let config = dunlin::ClusterConfig::new(name, network.addr_of(name));
        let config = config.registry(registry.clone()).network(network.clone());
        serve(mills(&Journal::default(), end).configure(|gate| gate.room_threads = 1).cluster(config))
    };
    let enter = async |addr, key: u32| {
        let mut wire = Wire::tcp(addr).await;
        wire.shake_hands("{}").await;
        let response = timeout(Duration::from_secs(1), call(&mut wire, "Mill.join", json!(key.to_string())));
        response.await.is_ok_and(|response| response.get("code").is_none()).then_some(wire)
    };
    let (end, no_wait) = (Arc::new(Barrier::new(2)), Arc::new(Barrier::new(1)));
    let (_blocked, addr) = start("blocked", &end).await;
    let mut member = Wire::tcp(addr).await;
    member.shake_hands("{}").await;
    call(&mut member, "Mill.join", json!("a")).await;
    let (_free, addr) = start("free", &no_wait).await;

    // The first rooms may be placed before the block is reported. Without the report, at least half of all
    // rooms would wait.
    let (mut key, mut members) = (0, Vec::new());
    while members.len() < 30 && key < 120 {
        key += 1;
        match enter(addr, key).await {
            Some(member) => members.push(member),
            None => members.clear(),
        }
    }
    end.wait();
    assert_eq!(members.len(), 30, "rooms in a row that have opened at once");
}

/// A node, and a member of its room `a`, whose tick does not block.
async fn member_of_mill() -> (Node, Wire) {
    let (node, addr) = serve(mills(&Journal::default(), &Arc::new(Barrier::new(1)))).await;
    let mut wire = Wire::tcp(addr).await;
    wire.shake_hands("{}").await;
    call(&mut wire, "Mill.join", json!("a")).await;
    (node, wire)
}

/// Channels and health checks use that runtime, too.
#[tokio::test]
async fn no_call_of_a_room_runs_on_the_runtime_of_the_application() {
    let (node, _wire) = member_of_mill().await;
    for _ in 0..1_000 {
        let thread: String = node.rooms().room("a").call("Mill.thread", &()).await.unwrap();
        assert_eq!(thread, "dunlin-room");
    }
}

#[derive(Default)]
struct Clock {
    has_failed: bool,
}

#[service(room, ephemeral)]
impl Clock {
    #[request(create)]
    async fn create(&mut self) -> Result<()> {
        Ok(())
    }

    #[every("1s")]
    async fn tick(&mut self) {
        assert!(std::mem::replace(&mut self.has_failed, true), "the first tick fails");
    }
}

#[tokio::test(start_paused = true)]
async fn the_panic_of_a_tick_is_counted() {
    let app = App::for_tests().rooms::<Clock>();
    let client = app.connect().await.unwrap();
    client.request::<()>("Clock.create", ()).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(app.local().await.unwrap().stats().panics, 1);
}

/// The ticks of each room take as many milliseconds as its key says.
#[derive(Default)]
struct Press;

#[service(room, ephemeral)]
impl Press {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[every("50ms")]
    async fn tick(&mut self, room: Room) {
        sleep(Duration::from_millis(room.key().parse().unwrap())).await;
    }
}

/// Every tick fails.
#[derive(Default)]
struct Wreck;

#[service(room, ephemeral)]
impl Wreck {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[every("100ms")]
    async fn tick(&mut self) -> Result<()> {
        Err(dunlin::Error::internal("on purpose"))
    }
}

#[tokio::test(start_paused = true)]
async fn failing_ticks_log_one_line_per_second_for_each_service() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Wreck>().service(Census);
    let client = app.connect().await.unwrap();
    client.request::<()>("Wreck.join", "pond").await.unwrap();
    sleep(Duration::from_millis(2_950)).await;

    let failures = lines.with(r#"a tick failed service="Wreck""#);
    assert_eq!(failures.len(), 3, "{failures:?}");
    assert!(failures[1].contains("left_out=9"), "{failures:?}");
    assert_eq!(lines.with(r#"a tick failed service="Census""#).len(), 1);
}

/// Its tick is slow, and fails.
struct Census;

#[service]
impl Census {
    #[every("1s")]
    async fn tick(&self) -> Result<()> {
        sleep(Duration::from_millis(1_500)).await;
        Err(dunlin::Error::internal("on purpose"))
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_names_a_shared_service_whose_tick_is_long_or_fails() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().service(Census);
    let _client = app.connect().await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(lines.with(r#"service="Census" took_ms=1500 period_ms=1000"#).len(), 1);
    assert_eq!(lines.with(r#"a tick failed service="Census""#).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn slow_ticks_and_calls_of_built_in_services_are_not_reported_as_the_application_s() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests()
        .service_as("$census", Census)
        .route("$store.wait", std::future::pending::<Result<()>>);
    let node = app.local().await.unwrap();
    assert_eq!(node.cluster().call::<()>("$store.wait", &()).await.unwrap_err().code(), 504);
    assert_eq!((lines.with(" took "), node.stats().timeouts), (vec![], 0));
    assert_eq!(lines.with("a handler timed out"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_log_names_a_room_whose_tick_takes_longer_than_its_period() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Press>();
    let clients = [app.connect().await.unwrap(), app.connect().await.unwrap()];
    for (client, key) in clients.iter().zip(["45", "60"]) {
        client.request::<()>("Press.join", key).await.unwrap();
    }
    sleep(Duration::from_secs(5)).await;
    let long = lines.with("a tick took longer than its period");
    assert_eq!(long.len(), 1, "{long:?}");
    assert!(long[0].contains(r#"service="Press" key="60" took_ms=60 period_ms=50"#), "{long:?}");
}

/// Its tick never ends.
struct Vigil;

#[service]
impl Vigil {
    #[every("1s")]
    async fn tick(&self) {
        std::future::pending::<()>().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_tick_that_awaits_forever_is_named_as_stuck_and_not_as_slow() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Press>().service(Vigil);
    let client = app.connect().await.unwrap();
    client.request::<()>("Press.join", "3600000").await.unwrap();
    sleep(Duration::from_secs(15)).await;

    let stuck = lines.with("a tick is stuck");
    assert!(stuck.iter().any(|line| line.contains(r#"service="Press" key="3600000""#)), "{stuck:?}");
    assert!(stuck.iter().any(|line| line.contains(r#"service="Vigil""#)), "{stuck:?}");
    assert_eq!(lines.with("a tick took longer"), [""; 0]);
}

/// Wakes another room just before a call blocks, as the timer of a tick may.
#[derive(Default)]
struct Belfry;

#[service(room, ephemeral)]
impl Belfry {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn listen(&mut self, State(bell): State<Arc<Notify>>, State(log): State<Journal>) -> Result<()> {
        log.note("listening");
        bell.notified().await;
        Ok(())
    }

    /// Waits, so that the next call is in the mailbox by the end of this one.
    #[request]
    async fn ring(&mut self, State(bell): State<Arc<Notify>>, State(log): State<Journal>) -> Result<()> {
        log.note("ringing");
        sleep(Duration::from_millis(300)).await;
        bell.notify_one();
        Ok(())
    }

    #[request]
    async fn block(&mut self, State(gate): State<Gate>) -> Result<()> {
        gate.block()
    }
}

#[tokio::test]
async fn a_call_that_blocks_its_room_does_not_strand_the_room_that_its_thread_woke_last() {
    let (gate, journal) = (Gate::default(), Journal::default());
    let _opener = Opener(gate.clone());
    let app = App::for_tests().state(gate.clone()).state(journal.clone()).state(Arc::new(Notify::new()));
    let (node, _) = serve(app.rooms::<Belfry>().configure(|gate| gate.room_threads = 2)).await;
    let [mut listener, mut ringer, mut blocker] =
        [client(&node).await, client(&node).await, client(&node).await];
    for (wire, key) in [(&mut listener, "a"), (&mut ringer, "b"), (&mut blocker, "b")] {
        call(wire, "Belfry.join", json!(key)).await;
    }
    listener.send_message(b"\x00\x02\x0dBelfry.listennull").await;
    ringer.send_message(b"\x00\x02\x0bBelfry.ringnull").await;
    eventually("both calls run", || journal.entries().len() == 2).await;
    block(&mut blocker, "Belfry.block", &gate).await;
    assert_eq!(listener.response(2).await.0, 0x04);
}

#[derive(Default)]
struct Pool;

#[service(room, ephemeral)]
impl Pool {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<usize> {
        Ok(tokio::runtime::Handle::current().metrics().num_workers())
    }
}

#[tokio::test]
async fn a_spare_thread_is_added_only_to_the_default_count() {
    let cores = std::thread::available_parallelism().unwrap().get();
    for (setting, threads) in [(0, cores + 1), (1, 1)] {
        let app = App::for_tests().rooms::<Pool>().spare_room_thread();
        let (node, _) = serve(app.configure(|gate| gate.room_threads = setting)).await;
        assert_eq!(call(&mut client(&node).await, "Pool.join", json!("a")).await, json!(threads));
        node.stop().await;
    }
}
