//! What one bad room costs the others in its Node process. `interop/processes/containment.mjs` has clusters.

use std::time::Duration;

use dunlin::{App, LocalClient};
use serde_json::{Value, json};

use crate::rig::{Log, Project, Store, ask, game, gate, join, pass};

const LEDGER: &str = "static options = { saveEvery: 50 }; state = { debits: 0, credits: 0 };
    onJoin() { return process.pid }";

fn serve(members: &str) -> App {
    let project = Project::new(&game(&format!("{LEDGER} {members}")));
    let scripts = project.load_with(|options| {
        options.node.push("--max-old-space-size=96".to_owned());
    });
    scripts.unwrap().mount(gate()).room_store(Store::default())
}

async fn eventually(mut check: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !check().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), waiting).await.unwrap();
}

/// Enters the room again, and returns the ID of its process.
async fn pid(client: &LocalClient, key: &str) -> u64 {
    let mut pid = None;
    eventually(async || {
        pid = client.request("Game.join", key).await.ok();
        pid.is_some()
    })
    .await;
    pid.unwrap()
}

#[tokio::test]
#[ignore = "needs Node: runs alone"]
async fn a_loop_outside_a_job_leaves_no_handler_half_done_and_costs_a_quiet_room_nothing() {
    for code in ["for (;;);", "for (;;) await 0"] {
        let (log, _guard) = Log::capture();
        let app = serve(
            &format!(
                "messages = {{ state: () => this.state, open: () => void setTimeout(Game.gate.resolve),
                loop: async () => {{ Game.waiting++; await Game.gate.promise; {code} }}, waiting: () => Game.waiting,
                pay: async () => {{ this.state.debits++; Game.waiting++; await Game.gate.promise; await new Promise(setImmediate); this.state.credits++ }} }};
                static gate = Promise.withResolvers(); static waiting = 0"
            ),
        );
        let [culprit, busy, quiet] =
            [join(&app, "a", "culprit").await, join(&app, "b", "busy").await, join(&app, "c", "quiet").await];
        let first = pid(&quiet, "quiet").await;

        let opening = async {
            eventually(async || ask(&quiet, "waiting", ()).await == 2).await;
            ask(&quiet, "open", ()).await
        };
        let (_, paid, _) = tokio::join!(ask(&culprit, "loop", ()), ask(&busy, "pay", ()), opening);
        assert_eq!(paid, 503, "{code}");
        log.assert_has("key=\"culprit\" error=rooms.ts:4: interrupted");

        assert_eq!(
            ask(&quiet, "state", ()).await,
            json!({ "debits": 0, "credits": 0 }),
            "it has kept its seat"
        );
        assert_ne!(pid(&quiet, "quiet").await, first);
        pid(&busy, "busy").await;
        assert_eq!(ask(&busy, "state", ()).await, json!({ "debits": 0, "credits": 0 }));

        let struck: Vec<_> =
            app.local().await.unwrap().failing_rooms().into_iter().map(|room| room.key).collect();
        assert_eq!(struck, ["culprit"]);
    }
}

#[tokio::test]
#[ignore = "needs Node: runs alone"]
async fn a_loop_earns_its_strike_even_if_a_tracing_package_has_an_async_hook() {
    let app = serve(
        "static hook = process.getBuiltinModule('async_hooks').createHook({ init() {} }).enable();
        messages = { loop: () => void setTimeout(() => { for (;;); }) }",
    );
    ask(&join(&app, "ann", "a").await, "loop", ()).await;

    let node = app.local().await.unwrap();
    eventually(async || node.failing_rooms().iter().any(|room| room.key == "a")).await;
}

#[tokio::test]
#[ignore = "needs Node: runs alone"]
async fn a_handler_that_waits_for_other_threads_is_not_interrupted() {
    let app = serve(
        "messages = { wait: () => {
            const { Worker } = process.getBuiltinModule('worker_threads');
            const workers = [0, 1].map(() => new Worker('for (;;);', { eval: true }));
            const cell = new Int32Array(new SharedArrayBuffer(4));
            const end = Date.now() + 4000;
            while (Date.now() < end) Atomics.wait(cell, 0, 0, 100);
            for (const worker of workers) worker.terminate();
            return 'done' } }",
    );
    assert_eq!(ask(&join(&app, "ann", "a").await, "wait", ()).await, "done");
}

#[tokio::test]
#[ignore = "needs Node: runs alone"]
async fn a_leak_costs_no_room() {
    let app = serve(
        "static leaked = []; messages = { leak: () => {
            Game.leaked.push(Array.from({ length: 1 << 16 }, Math.random));
            return [++this.state.debits, process.pid] } }",
    );
    let ann = join(&app, "ann", "a").await;
    let first = pid(&ann, "a").await;

    let mut count = 0;
    let mut response = Value::Null;
    eventually(async || {
        count += 1;
        response = ask(&ann, "leak", ()).await;
        response != json!([count, first])
    })
    .await;
    assert_eq!(response[0], count, "{response}");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn an_unsavable_room_earns_a_strike_and_keeps_its_last_good_save() {
    let store = Store::default();
    let scripts = Project::new(&game(&format!(
        "{LEDGER} messages = {{ pay: () => ++this.state.debits, spoil: () => {{ this.state.last = new Error() }} }}"
    )));
    let scripts = scripts.load(false).unwrap();
    let app = scripts.mount(gate()).room_store(store.clone());
    let ann = join(&app, "ann", "a").await;
    ask(&ann, "pay", ()).await;
    pass(1).await;

    ask(&ann, "spoil", ()).await;
    pass(1).await;
    let node = app.local().await.unwrap();
    assert!(node.failing_rooms()[0].cause.contains("`state.last`"), "{:?}", node.failing_rooms());
    assert_eq!(ask(&ann, "pay", ()).await, 409);
    node.stop().await;

    let app = scripts.mount(gate()).room_store(store);
    assert_eq!(ask(&join(&app, "ann", "a").await, "pay", ()).await, 2);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_shutdown_logs_one_pending_timer_of_each_room() {
    let (log, _guard) = Log::capture();
    let app = serve(
        "messages = { timeout: () => { setTimeout(() => {}, 1e6); setTimeout(() => {}, 1e6) },
        interval: () => { setInterval(() => {}, 1e6) },
        promise: () => { process.getBuiltinModule('timers/promises').setTimeout(1e6) },
        cleared: () => { clearTimeout(setTimeout(() => {}, 1e6)) }, fired: () => new Promise((done) => setTimeout(done)) }",
    );
    let mut clients = Vec::new();
    for key in ["timeout", "interval", "promise", "cleared", "fired"] {
        let client = join(&app, key, key).await;
        client.request::<Value>(&format!("Game.{key}"), ()).await.ok();
        clients.push(client);
    }

    app.local().await.unwrap().stop().await;
    for line in 3..=5 {
        log.assert_has(&format!("rooms.ts:{line}: this timer is dropped"));
    }
    assert_eq!(log.count("this timer is dropped"), 3);
}
