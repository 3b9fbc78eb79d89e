//! A Node process that is missing, loops, freezes or can't restart.

use std::time::{Duration, Instant};

use dunlin::{ClusterConfig, FaultKind, NotReady, TestCluster, VoterConfig};
use dunlin_client::Client;
use rustix::process::{Pid, test_kill_process};
use serde_json::{Value, json};

use crate::rig::{Log, Project, Store, app, ask, game, gate, join, pass, pushed, until};

#[track_caller]
pub(crate) fn wait_until(check: impl Fn() -> bool) {
    let began = Instant::now();
    while !check() {
        assert!(began.elapsed() < Duration::from_secs(120));
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn is_running(pid: &Value) -> bool {
    test_kill_process(Pid::from_raw(pid.to_string().parse().unwrap()).unwrap()).is_ok()
}

pub(super) fn wait_for_exit(pid: &Value) {
    wait_until(|| !is_running(pid));
}

#[test]
fn a_command_that_is_not_node_is_reported() {
    let cases = [("no-such-node", "it was not found; install Node 26"), ("false", "it ended during startup")];
    for (program, wanted) in cases {
        let error =
            Project::new("").load_with(|options| options.node = vec![program.to_owned()]).unwrap_err();
        assert!(error.to_string().contains(&format!("`{program}`: {wanted}")), "{error}");
    }
}

#[test]
#[ignore = "needs Node: runs in CI"]
fn an_older_node_is_reported_as_too_old() {
    let project = Project::new("");
    project.write("old.cjs", "Object.defineProperty(process.versions, 'node', { value: '24.11.1' })");
    let flag = format!("--require={}/game/old.cjs", project.0.path().display());
    let error = project.load_with(|options| options.node.push(flag)).unwrap_err().to_string();
    assert!(error.contains(": it is v2") && error.contains("; install Node 26"), "{error}");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn restarts_back_off_while_the_files_have_other_classes() {
    let (log, _guard) = Log::capture();
    let source = game("messages = { exit: () => process.exit(7) }");
    let project = Project::new(&source);
    let scripts = project.load(false).unwrap();
    let app = scripts.mount(gate());
    let ann = join(&app, "ann", "a").await;

    project.write("rooms.ts", &game("messages = { other() {} }"));
    let began = Instant::now();
    assert_eq!(ask(&ann, "exit", ()).await, 503);
    pushed(&ann, "$room.lost").await;
    wait_until(|| log.has("restart the node retry_in_ms=1000"));
    assert!(began.elapsed() >= Duration::from_millis(750));
    log.assert_has("exit status: 7");
    assert_eq!(ask(&ann, "join", "a").await, 503);

    project.write("rooms.ts", &source);
    wait_until(|| scripts.wait_for_node().is_ok());
    assert_eq!(ask(&ann, "join", "a").await, Value::Null);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_node_whose_process_cannot_restart_gets_no_rooms_or_clients_until_it_can() {
    let members = "messages = { exit: () => process.exit(7) }";
    let project = Project::new(&game(members));
    let scripts = project.load(false).unwrap();
    let mut cluster = TestCluster::new();
    cluster.start("broken", scripts.mount(gate())).await.unwrap();
    let ann = cluster.connect("broken").await.unwrap();
    ask(&ann, "join", "a").await;
    cluster.start("healthy", app(members)).await.unwrap();

    project.write("rooms.ts", "throw new Error('no database')");
    assert_eq!(ask(&ann, "exit", ()).await, 503);
    pass(3).await;
    for key in 'a'..='j' {
        assert_eq!(ask(&ann, "join", key).await, Value::Null, "{key}");
    }
    pass(7).await;
    assert_eq!(cluster.node("broken").faults()[0].kind(), FaultKind::RoomProcess);
    assert_eq!(cluster.node("broken").check_state(), Err(NotReady::Unfit));

    project.write("rooms.ts", &game(members));
    wait_until(|| scripts.wait_for_node().is_ok());
    pass(15).await;
    assert_eq!(cluster.node("broken").check_state(), Ok(()));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn objects_whose_keys_keep_changing_do_not_fill_the_heap() {
    // Keys without values cost only the process anything.
    let project = Project::new(&game(
        "state = { n: 0 }; onTick() { this.state.n++ } onJoin() { return process.pid }
        sync = { n: () => this.state.n, keys: () => ({ [`${this.state.n}`.padEnd(1e6, '.')]: undefined }) }",
    ));
    let scripts =
        project.load_with(|options| options.node.push("--max-old-space-size=64".to_owned())).unwrap();
    let app = scripts.mount(gate());
    let ann = app.connect().await.unwrap();
    let pid = ask(&ann, "join", "a").await;

    until(&mut ann.sync("Game.join", "a"), |view| view["n"].as_u64() > Some(150)).await;
    assert_eq!(ask(&ann, "join", "a").await, pid);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_cycle_in_a_part_is_logged_with_its_path() {
    let (log, _guard) = Log::capture();
    let app =
        app("onCreate() { this.state.game = { owner: this.state } } sync = { game: () => this.state.game }");
    let ann = app.connect().await.unwrap();
    let _view: dunlin::Synced<Value> = ann.sync("Game.join", "a");

    pass(1).await;
    log.assert_has("`value.owner.game` is a circular reference");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn no_payload_in_an_error_or_a_command_stops_the_process() {
    let uses = [
        "throw data",
        "throw new Error(`unknown card ${data}`)",
        "throw new ApiError(400, 'no', data)",
        "return Promise.reject(new Error(data))",
        "Promise.reject(new Error(data))",
        "queueMicrotask(() => { throw data })",
        "this.setTimer('ring', data)",
        "this.setDeadline(`ring:${data}`, 1e19, data)",
        "this.setInfo(data)",
        "this.broadcast(data, data)",
        "this.call(data, data, data)",
        "this.state.data = data",
    ];
    let payloads = [
        json!("\n    at file://elsewhere/a.js:1:1"),
        json!(format!("\n at{}", " (/".repeat(10_000))),
        json!({ "toString": 1, "stack": { "toString": 1 }, "then": 1 }),
        json!({ "name": "InternalError", "message": "out of memory" }),
        json!(1e19),
        (0..100).fold(Value::Null, |inner, _| json!([inner])),
    ];
    let handlers = uses.map(|code| format!("(data) => {{ {code} }}")).join(",");
    let app = app(&format!(
        "onJoin() {{ return process.pid }} timers = {{ ring() {{}} }}; sync = {{ data: () => this.state.data }};
        messages = {{ use: (_, [index, data]) => [{handlers}][index](data) }}"
    ));
    let bob = app.connect().await.unwrap();
    let pid = ask(&bob, "join", "b").await;

    for (index, code) in uses.iter().enumerate() {
        for (number, payload) in payloads.iter().enumerate() {
            // One user may open only a few rooms a minute.
            let key = format!("{index}-{number}");
            let ann = join(&app, &format!("ann-{key}"), &key).await;
            ann.notify("Game.use", (index, payload)).await.unwrap();
            assert_ne!(ask(&ann, "use", (index, payload)).await, 504, "{code}, {number}");
            ask(&ann, "$sync", ()).await;
            assert_eq!(ask(&bob, "join", "b").await, pid, "{code}, {number}");
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs alone"]
async fn a_key_from_a_client_adds_no_field_to_the_objects_of_other_rooms() {
    let app = app("messages = {
        write: (_, key) => { for (const table of [{}, []]) try { table[key].isAdmin = true } catch {} },
        read: (_, key) => [{}, []].flatMap((table) => [table.isAdmin, table[key].isAdmin]).some(Boolean),
        override: () => String(Object.assign({}, { toString: () => 'own' })),
    }");
    let (mallory, bob) = (join(&app, "mallory", "a").await, join(&app, "bob", "b").await);

    for key in ["__proto__", "constructor", "toString"] {
        assert_eq!(ask(&mallory, "write", key).await, Value::Null);
        assert_eq!(ask(&bob, "read", key).await, false, "{key}");
    }
    assert_eq!(ask(&bob, "override", ()).await, "own");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs alone"]
async fn each_kind_of_loop_is_interrupted_and_other_rooms_keep_working() {
    let loops = [
        "() => { for (;;) try { for (;;); } catch {} }",
        "() => /(a+)+$/.test('a'.repeat(50) + 'b')",
        "async () => { await 0; for (;;); }",
        "async () => { for (;;) await 0 }",
        "() => { setTimeout(() => { for (;;); }) }",
        "() => { setImmediate(() => { for (;;); }) }",
        "() => { setImmediate(() => {}); setImmediate(() => { for (;;); }); setImmediate(() => {}) }",
        "() => { setInterval(() => { for (;;); }) }",
        "() => { process.nextTick(() => { for (;;); }) }",
    ];
    for (index, code) in loops.into_iter().enumerate() {
        let (log, _guard) = Log::capture();
        let app = app(&format!(
            "messages = {{ loop: {code},
            later: () => {{ setTimeout(() => setImmediate(() => console.log('still runs'))); return process.pid }} }};
            onJoin() {{ return process.pid }}"
        ));
        let ann = join(&app, "ann", "a").await;
        let bob = app.connect().await.unwrap();
        let pid = ask(&bob, "join", "b").await;

        ann.request::<Value>("Game.loop", ()).await.ok();
        wait_until(|| log.has("interrupted") || !is_running(&pid));
        // Only the first two are within a job.
        let later = ask(&bob, "later", ()).await;
        assert!(later != 503 && (later == pid) == (index < 2), "{code}: {later}");
        wait_until(|| log.has("still runs"));
        log.assert_has("rooms.ts:2: interrupted");
    }
}

#[tokio::test]
#[ignore = "needs Node: runs alone"]
async fn a_frozen_process_costs_its_node_no_room_thread_link_or_lease() {
    let source = game(
        "static options = { saveEvery: 100 }; onTick() {} onJoin() { return process.pid }
        messages = { freeze: () => process.getBuiltinModule('child_process').execSync('sleep 1000') }",
    );
    let scripts = Project::new(&source).load(false).unwrap();

    let dir = tempfile::tempdir().unwrap();
    let addr = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let url = format!("http://{addr}");
    let config = |name: &str, addr: &str| ClusterConfig::new(name, addr).voters([(1, url.as_str())]);
    let voter = gate().cluster(config("voter", &addr).voter(VoterConfig::new(1, dir.path())));
    let voter = Box::pin(voter.listen("127.0.0.1:0").start()).await.unwrap();

    let host = scripts
        .mount(gate())
        .rooms::<Tally>()
        .room_store(Store::default())
        .configure(|gate| gate.room_threads = 1);
    let host = Box::pin(host.cluster(config("host", "127.0.0.1:0")).start()).await.unwrap();
    host.ready(Duration::from_secs(60)).await.unwrap();
    let connect = async || Client::connect(&format!("ws://{}/", voter.addrs()[0])).await.unwrap();
    let ann = connect().await;
    let bob = connect().await;
    while bob.request::<_, u32>("Tally.join", "b").await.is_err() {}

    let pid: Value = ann.request("Game.join", "a").await.unwrap();
    let counting = async {
        let mut count = 1;
        while is_running(&pid) {
            count += 1;
            assert_eq!(bob.request::<_, u32>("Tally.join", "b").await.unwrap(), count);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        count
    };
    let (frozen, count) = tokio::join!(ann.request::<_, Value>("Game.freeze", &()), counting);

    assert!(frozen.is_err() && count > 20, "{count}");
    tokio::task::spawn_blocking(move || scripts.wait_for_node()).await.unwrap().unwrap();
    assert_ne!(ann.request::<_, Value>("Game.join", "c").await.unwrap(), pid);
    assert!(host.faults().iter().all(|fault| fault.kind() == FaultKind::RoomProcess));
    host.stop().await;
    voter.abort();
}

/// It runs only while its node has a lease.
#[derive(Default)]
struct Tally(u32);

#[dunlin::service(room, ephemeral, strict)]
impl Tally {
    #[request(enter)]
    async fn join(&mut self, dunlin::Msg(_key): dunlin::Msg<String>) -> dunlin::Result<u32> {
        self.0 += 1;
        Ok(self.0)
    }
}
