//! Posted messages, calls that aren't awaited, and callbacks.

use std::time::Duration;

use dunlin::{Error, FaultKind, LocalClient, Msg, Session, TestCluster};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::STALL;
use crate::rig::{Log, Project, Store, app, ask, game, gate, join, pass, pushed, until, user};

async fn wait(Msg(seconds): Msg<u64>) -> Result<(), Error> {
    pass(seconds).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_call_that_is_not_awaited_holds_no_room_and_one_to_itself_fails_at_once() {
    let app =
        app("messages = { slow: () => { this.call('Clock.wait', 5).then(() => this.broadcast('onDone')) },
        own: () => Promise.all([this.call('Game.slow', null, this.key), this.call('Game.join', this.key)]
            .map((call) => call.catch((error) => error.reason))) }");
    let app = app.route("Clock.wait", wait);
    let ann = join(&app, "ann", "a").await;

    let began = Instant::now();
    ask(&ann, "slow", ()).await;
    assert_eq!(ask(&ann, "own", ()).await, json!(["own_room", "own_room"]));
    assert_eq!(began.elapsed().as_secs(), 0);
    pushed(&ann, "onDone").await;
    assert_eq!(began.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_handler_that_resumes_after_its_timeout_cannot_affect_the_room() {
    let members = "state = { purse: { coins: 10 } }; messages = {
        buy: async (client, isSlow) => {
            const { purse } = this.state;
            if (purse.coins < 10) return 'too poor';
            if (isSlow) await new Promise((resolve) => { resume = resolve });
            purse.coins -= 10;
            for (const use of [() => this.state, () => client.leave(), () => this.end()].filter(() => isSlow)) {
                try { use() } catch (error) { errors.push(error.message) }
            }
            return 'bought' },
        ping() {},
        resume: async () => { resume(); await null; return [this.state.purse.coins, errors] } }";
    let source = format!("let resume; const errors = []; {}", game(members));
    let app = Project::new(&source).load(false).unwrap().mount(gate());
    let ann = join(&app, "ann", "a").await;

    assert!(ann.request::<Value>("Game.buy", true).await.is_err());
    // The room first waits for the handler, on Node's own clock.
    while ann.request::<Value>("Game.ping", ()).await.is_err() {
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(ask(&ann, "buy", false).await, "bought");
    let errors = ["a handler timed out, so its room has continued with a new object"; 3];
    assert_eq!(ask(&ann, "resume", ()).await, json!([0, errors]));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn two_rooms_notify_each_other_in_order_while_both_move_and_before_one_ends() {
    let members = "state = { inbox: [] }; messages = {
        tell: (_, [key, from]) => { for (let n = from; n < from + 100; n++) this.call('Game.hear', n, key) },
        hear: (_, n) => { this.state.inbox.push(n) }, inbox: () => this.state.inbox, end: () => this.end() }";
    let mut cluster = TestCluster::new();
    cluster.start("old", app(members)).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let ann = cluster.node("gate").connect_with(user("ann")).await.unwrap();
    let bob = cluster.node("gate").connect_with(user("bob")).await.unwrap();
    tokio::join!(ask(&ann, "join", "a"), ask(&bob, "join", "b"));
    cluster.start("new", app(members)).await.unwrap();

    tokio::join!(ask(&ann, "tell", ("b", 0)), ask(&bob, "tell", ("a", 0)));
    cluster.stop("old").await;
    assert_eq!(ask(&ann, "inbox", ()).await, Value::from_iter(0..100));

    ann.notify("Game.tell", ("b", 100)).await.unwrap();
    ann.notify("Game.end", ()).await.unwrap();
    pass(2).await;
    assert_eq!(ask(&bob, "inbox", ()).await, Value::from_iter(0..200));
}

/// Returns the members of the room `a` on the node `old`, and of `b` on the node `new`.
async fn rooms_on_two_nodes(members: &str) -> (TestCluster, LocalClient, LocalClient) {
    let nap = |Msg(ms): Msg<u64>| async move {
        sleep(Duration::from_millis(ms)).await;
        Ok::<_, Error>(())
    };
    let mut cluster = TestCluster::new();
    cluster.start("old", app(members)).await.unwrap();
    cluster.start("gate", gate().route("Clock.nap", nap)).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();
    ask(&ann, "join", "a").await;

    cluster.start("new", app(members)).await.unwrap();
    pass(3).await;
    let bob = cluster.connect("gate").await.unwrap();
    ask(&bob, "join", "b").await;
    (cluster, ann, bob)
}

const SLOW_LISTENER: &str = "state = { sent: 0, inbox: [] }; messages = {
    tell: (_, count) => { while (count--) this.call('Game.hear', this.state.sent++, 'b'); return this.state.sent },
    hear: async (_, n) => { await this.call('Clock.nap', 200); this.state.inbox.push(n) },
    inbox: () => this.state.inbox }";

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_moved_room_does_not_overtake_its_calls_to_a_slow_room() {
    let (mut cluster, ann, bob) = rooms_on_two_nodes(SLOW_LISTENER).await;
    ask(&ann, "tell", 12).await;
    let telling = async {
        sleep(Duration::from_millis(1800)).await;
        ask(&ann, "tell", 2).await
    };
    tokio::join!(cluster.stop("old"), telling);

    pass(3).await;
    assert_eq!(ask(&bob, "inbox", ()).await, Value::from_iter(0..14));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn calls_that_would_outlast_a_shutdown_are_reported_and_cost_no_room() {
    let (log, _guard) = Log::capture();
    let (mut cluster, ann, _bob) = rooms_on_two_nodes(SLOW_LISTENER).await;
    ask(&ann, "tell", 500).await;
    cluster.stop("old").await;

    assert_eq!(ask(&ann, "tell", 0).await, 500);
    log.assert_has("moving a room with unanswered calls");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_move_waits_for_a_chain_of_calls_and_keeps_what_their_callbacks_change() {
    let members =
        "state = { naps: 0 }; messages = { start: () => { this.nap() }, naps: () => this.state.naps };
        async nap() { for (; this.state.naps < 4; this.state.naps++) await this.call('Clock.nap', 200) }";
    let (mut cluster, ann, _bob) = rooms_on_two_nodes(members).await;
    ask(&ann, "start", ()).await;
    cluster.stop("old").await;
    assert_eq!(ask(&ann, "naps", ()).await, 4);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn no_call_to_another_service_overtakes_a_notification_on_any_node() {
    let (log, _guard) = Log::capture();
    let members =
        format!("{STALL} messages = {{ note: (_, text) => {{ this.stall(100); console.log(text) }} }}");
    let has_run = move |Msg(text): Msg<String>| {
        let has_run = log.has(&text);
        async move { Ok::<_, Error>(has_run) }
    };
    let mut cluster = TestCluster::new();
    cluster.start("host", app(&members).route("Log.has", has_run)).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();

    for node in ["host", "gate"] {
        let client = cluster.node(node).connect_with(user(node)).await.unwrap();
        ask(&client, "join", "a").await;

        for round in 0..2 {
            let text = format!("noted {round} through {node}");
            client.notify("Game.note", "first").await.unwrap();
            client.notify("Game.note", &text).await.unwrap();
            assert!(client.request::<bool>("Log.has", &text).await.unwrap(), "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_posted_message_sees_its_sender_as_it_was_and_none_runs_after_its_removal() {
    let (log, _guard) = Log::capture();
    let app = app(&format!(
        "messages = {{ fail: () => null.x, stall: () => this.stall(200), leave: (c) => c.leave(),
            note: (c) => {{ this.state.seen.push([c.userId, c.claims.name]); c.send('onNote', c.userId) }} }};
        state = {{ seen: [] }}; onJoin() {{ return this.state.seen }} {STALL}"
    ));
    let app = app.route("Login.out", |session: Session| async move {
        session.unbind();
        Ok::<_, Error>(())
    });
    let ann = join(&app, "ann", "a").await;
    for route in ["Game.stall", "Game.fail", "Game.note", "Game.leave", "Game.note"] {
        ann.notify(route, ()).await.unwrap();
    }
    assert_eq!(ask(&ann, "note", ()).await, 409);
    assert_eq!(pushed(&ann, "onNote").await, "ann");

    ask(&ann, "join", "a").await;
    for route in ["Game.stall", "Game.note", "Login.out", "Game.note"] {
        ann.notify(route, ()).await.unwrap();
    }
    assert_eq!(ask(&ann, "note", ()).await, 409);
    assert_eq!(ask(&ann, "join", "a").await, json!([["ann", "ann"], ["ann", "ann"]]));
    log.assert_has("a handler failed: rooms.ts:2: TypeError");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn messages_do_not_pile_up_while_ticks_overrun_their_period() {
    let project = Project::new(&game(&format!(
        "{STALL} onTick() {{ this.stall(30) }} state = {{ n: 0 }}; sync = {{ n: () => this.state.n }};
        messages = {{ set: (_, n) => {{ this.state.n = n }} }}"
    )));
    let scripts = project.load_unattended(|_| {}).unwrap();
    project.attend(&scripts, Duration::from_millis(130));
    let app = scripts.mount(gate());
    let ann = app.connect().await.unwrap();
    let mut view = ann.sync("Game.join", "a");
    until(&mut view, |_| true).await;

    for n in 1..=200 {
        ann.notify("Game.set", n).await.unwrap();
        sleep(Duration::from_millis(20)).await;
    }
    let sent = Instant::now();
    until(&mut view, |view| view["n"] == 200).await;
    assert!(sent.elapsed() < Duration::from_millis(400), "{:?}", sent.elapsed());
}

/// Sends five messages between two ticks, and returns how many have run when another room looks.
async fn runs_before_tick(player: &LocalClient, observer: &LocalClient, method: &str, sends: bool) -> u64 {
    let runs = async || ask(observer, "runs", ()).await.as_u64().unwrap();
    let tick_count = ask(player, "ticks", ()).await;
    while ask(player, "ticks", ()).await == tick_count {
        sleep(Duration::from_millis(10)).await;
    }

    let before = runs().await;
    for _ in 0..5 {
        player.notify(&format!("Game.{method}"), sends).await.unwrap();
    }
    sleep(Duration::from_millis(10)).await;
    let early = runs().await - before;

    sleep(Duration::from_millis(50)).await;
    assert_eq!(runs().await, before + 5, "the tick takes the rest");
    early
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_message_waits_for_the_tick_only_as_long_as_it_has_never_sent_anything() {
    let members = "state = { ticks: 0 }; onTick() { this.state.ticks++ }
        messages = { steer: (client, sends) => { runs++; if (sends) client.send('onHit', 1) },
            say: () => { runs++; this.broadcast('onSaid') }, runs: () => runs, ticks: () => this.state.ticks }";
    let source = format!("let runs = 0; {}", game(members));
    let app = Project::new(&source).load(false).unwrap().mount(gate());
    let ann = join(&app, "ann", "a").await;
    let bob = join(&app, "bob", "b").await;

    // A run that the machine has delayed doesn't count as quick.
    let mut rounds = 0;
    while runs_before_tick(&ann, &bob, "steer", false).await > 0 {
        assert_eq!(runs_before_tick(&ann, &bob, "say", false).await, 5);
        rounds += 1;
        assert!(rounds < 1000, "no message was held");
    }
    assert!(rounds >= 19, "held after {rounds} rounds");
    assert_eq!(runs_before_tick(&ann, &bob, "say", false).await, 5);

    runs_before_tick(&ann, &bob, "steer", true).await;
    for _ in 0..30 {
        assert_eq!(runs_before_tick(&ann, &bob, "steer", false).await, 5);
    }
}

/// Node's timers run on real time, so each of the clock's seconds takes some too.
async fn eventually(check: impl Fn() -> bool) {
    for _ in 0..3000 {
        if check() {
            return;
        }
        std::thread::sleep(Duration::from_millis(20));
        pass(1).await;
    }
    panic!("it never happened");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn what_a_callback_changes_is_synchronized_and_saved() {
    let store = Store::default();
    let app = app("static options = { saveEvery: 1000 }; static listeners = [];
        state = { box: { by: '' } }; sync = { by: () => this.state.box.by };
        timers = { ring: () => { this.state.box.by = 'ring' } };
        messages = {
            timeout: () => { setTimeout(() => { this.state.box.by = 'timeout' }, 100) },
            captured: () => { const { box } = this.state; setTimeout(() => { box.by = 'captured' }, 700) },
            call: () => { const { box } = this.state; this.call('Clock.wait', 3).then(() => { box.by = 'call' }) },
            ring: () => { setTimeout(() => this.setTimer('ring', 0), 100) },
            listener: () => { Game.listeners.push(() => { this.state.box.by = 'listener' }) },
            emit: () => Game.listeners.pop()?.(),
        }");
    let app = app.route("Clock.wait", wait).room_store(store.clone());
    let ann = app.connect().await.unwrap();
    let mut view = ann.sync("Game.join", "a");
    until(&mut view, |_| true).await;
    let bob = join(&app, "bob", "b").await;

    for kind in ["timeout", "captured", "call", "ring", "listener"] {
        ask(&ann, kind, ()).await;
        pass(2).await;
        ask(&bob, "emit", ()).await;
        eventually(|| view.get().unwrap()["by"] == kind).await;
        pass(2).await;
        let stored = store.0.lock()["a"].clone().unwrap();
        assert!(String::from_utf8_lossy(&stored).contains(kind), "{kind}");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn members_see_a_captured_change_that_a_save_has_found_first() {
    let app = app("static options = { saveEvery: 200 }; state = { n: 0 }; sync = { n: () => this.state.n };
        onCreate() { Game.first ??= this.state } messages = { touch() {}, add: () => ++Game.first.n }");
    let app = app.room_store(Store::default());
    let ann = app.connect().await.unwrap();
    let mut view = ann.sync("Game.join", "a");
    until(&mut view, |_| true).await;
    let bob = join(&app, "bob", "b").await;

    ask(&ann, "touch", ()).await;
    sleep(Duration::from_millis(100)).await;
    ask(&bob, "add", ()).await;
    pass(1).await;
    assert_eq!(view.get().unwrap()["n"], 1);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_timer_that_a_callback_has_canceled_never_runs() {
    let app = app("state = { seen: [] }; timers = { ring: () => this.state.seen.push('ring') };
        messages = { seen: () => this.state.seen, race: () => {
            this.setTimer('ring', 4);
            queueMicrotask(() => this.state.seen.push(this.cancelTimer('ring')));
        } }");
    let ann = join(&app, "ann", "a").await;
    for _ in 0..20 {
        ask(&ann, "race", ()).await;
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(ask(&ann, "seen", ()).await, Value::from(vec![true; 20]));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn development_warns_of_a_callback_that_keeps_no_room_open_and_fails_after_its_end() {
    let (log, _guard) = Log::capture();
    let source = game(
        "onCreate() { setInterval(() => this.state.n++, 5) } state = { n: 0 };
        [Symbol.dispose]() { console.log('disposed of', typeof this.state.n) }",
    );
    let app = Project::new(&source).load(true).unwrap().mount(gate());
    let ann = join(&app, "ann", "a").await;
    eventually(|| log.has("a callback changed `state`")).await;

    ann.close().await;
    eventually(|| log.has("a callback failed: rooms.ts:2: Error: the room has ended or moved")).await;
    log.assert_has("disposed of number");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_release_that_drops_a_known_class_halts_its_rollout() {
    let old =
        app("static known = { Card: class {} }; onCreate() { this.state.card = new Game.known.Card() }");
    let mut cluster = TestCluster::new();
    cluster.start("old", old).await.unwrap();
    let ann = cluster.connect("old").await.unwrap();
    ask(&ann, "join", "a").await;

    cluster.start("new", app("")).await.unwrap();
    pass(3).await;
    assert_eq!(cluster.node("new").faults()[0].kind(), FaultKind::RoomVersion);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_large_room_moves_from_quickjs_to_node_and_back() {
    let project = Project::new(&game(
        "state = { on: [], text: 'é'.repeat(400_000) };
        onJoin() { this.state.on.push(typeof process); return [this.state.on, this.state.text.length] }",
    ));
    let quickjs = project.load_with(|options| options.node.clear()).unwrap();
    let mut cluster = TestCluster::new();
    cluster.start("first", quickjs.mount(gate())).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();

    for (old, new, scripts) in
        [("first", "second", project.load(false).unwrap()), ("second", "third", quickjs)]
    {
        ask(&ann, "join", "a").await;
        cluster.start(new, scripts.mount(gate())).await.unwrap();
        cluster.stop(old).await;
    }
    assert_eq!(ask(&ann, "join", "a").await, json!([["undefined", "object", "undefined"], 400_000]));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn sixty_timers_block_node_twice_and_a_call_never() {
    // Each response is read in two parts.
    let app = app("timers = { t() {} };
        roundTrips(work) {
            const fs = process.getBuiltinModule('fs'), { readSync } = fs;
            let count = 0;
            fs.readSync = (...values) => (count++, readSync(...values));
            try { work() } finally { fs.readSync = readSync }
            return count / 2 }
        messages = { count: () => [
            this.roundTrips(() => { for (let at = 0; at < 60; at++) this.setTimer(`t:${at}`, 1000) }),
            this.roundTrips(() => this.call('Game.join', 'other')) ] }");
    assert_eq!(ask(&join(&app, "ann", "a").await, "count", ()).await, json!([2, 0]));
}
