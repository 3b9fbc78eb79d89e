//! A mistake names its line, and costs at most its room.

use dunlin::{Admitted, App};
use serde_json::{Value, json};

use crate::rig::{self, Log, Project, Store, app, ask, game, gate, join, on_node, pass, pushed, until};

#[test]
#[ignore = "slow: runs in CI"]
fn a_script_that_cannot_run_is_rejected_with_its_line() {
    let modules = rig::cases(
        &[
            ("let a: = 1", "rooms.ts:2: SyntaxError"),
            ("let a; let a;", "rooms.ts:2: SyntaxError"),
            ("null.x", "rooms.ts:2: TypeError"),
            ("import { Rom } from 'dunlin'; Rom", "rooms.ts:2: SyntaxError"),
            ("", "rooms.ts: it exports no class"),
        ],
        &[
            ("import '../outside.ts'", "rooms.ts:2: cannot import `../outside.ts`: it is outside"),
            ("import './link.ts'", "rooms.ts:2: cannot import `./link.ts`: it is outside"),
            ("import './.env'", "rooms.ts:2: cannot import `./.env`: it is not a .ts"),
            ("import './gone'", "rooms.ts:2: cannot import `./gone`"),
            ("import 'node:fs'", "rooms.ts:2: cannot import `node:fs`"),
        ],
        &[("import './gone'", "rooms.ts:2: Error [ERR_MODULE_NOT_FOUND]")],
    );
    let classes = rig::cases(
        &[
            ("score = 0", "rooms.ts:3: TypeError: the field `score`"),
            ("onAuth() {}", "rooms.ts:3: TypeError: `onAuth` must be static"),
            ("static onJoin() {}", "rooms.ts:3: TypeError: `onJoin` can't be static"),
            ("static onDrop() {}", "rooms.ts:3: TypeError: `onDrop` can't be static"),
            ("maxClients = 4", "rooms.ts:3: TypeError: the field `maxClients` has no effect"),
            ("sync = { n: 1 }", "rooms.ts:3: TypeError: `sync.n` must be a function"),
            ("messages = { join() {} }", "rooms.ts:3: the message `join`"),
            ("messages = { $sync() {} }", "rooms.ts:3: the name `$sync`"),
            ("static options = { tickrate: 1 }", "rooms.ts:3: invalid options: unknown field `tickrate`"),
            ("static options = { tickRate: 0 }", "rooms.ts:3: `tickRate`"),
            ("static options = { version: 2 }", "rooms.ts:3: `version` needs"),
        ],
        &[
            (
                "state = { at: new Date() }",
                "rooms.ts:3: cannot save `state.at`, which is an instance of Date",
            ),
            ("state = { key: this.key }", "rooms.ts:2: Error: the room isn't running yet"),
            ("state = { a: [{ get sum() { return 1 } }] }", "rooms.ts:3: TypeError: the getter `sum`"),
        ],
        &[
            ("state = { at: new WeakMap() }", "rooms.ts:3: TypeError: cannot save: `state.at`"),
            ("state = { key: this.key }", "rooms.ts:3: Error: the room isn't running yet"),
        ],
    );
    let cases = modules.into_iter().map(|(source, wanted)| (source.to_owned(), wanted));
    let wrong = cases.chain(classes.into_iter().map(|(members, wanted)| (game(members), wanted))).filter_map(
        |(source, wanted)| {
            let project = Project::new(&format!("type Unused = 1;\n{source}"));
            project.write("../outside.ts", "");
            project.write(".env", "");
            std::os::unix::fs::symlink("../outside.ts", project.0.path().join("game/link.ts")).unwrap();
            let error = project.load(false).unwrap_err().to_string();
            (!error.starts_with(wanted)).then_some((wanted, error))
        },
    );
    assert_eq!(wrong.collect::<Vec<_>>(), []);
}

#[test]
fn a_script_from_windows_is_read_and_keeps_its_lines() {
    let (project, text) = (Project::new(""), "\u{feff}type Unused = 1;\r\nthrow new Error('café');\r\n");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), utf16.as_slice()] {
        std::fs::write(project.0.path().join("game/rooms.ts"), bytes).unwrap();
        let error = project.load(false).unwrap_err().to_string();
        assert!(error.starts_with("rooms.ts:2: Error: café"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_handler_fails_only_its_call() {
    let cases = rig::cases(
        &[
            ("() => { this.state.n++; null.x }", "TypeError"),
            ("async () => { await 0; throw new Error('late') }", "Error: late"),
            ("() => { throw 'text' }", "threw"),
            ("() => { this.setTimer('typo', 1) }", "TypeError: `timers` has no entry"),
            ("() => { this.broadcast('$room.ended') }", "Error: an event's name"),
            ("function deep() { deep(); deep() }", "RangeError"),
        ],
        &[
            ("() => { this.score = 1 }", "TypeError: object is not extensible; keep"),
            ("() => { this.messages = {} }", "TypeError: 'messages' is read-only"),
            ("() => { setTimeout(() => {}) }", "TypeError: a callback can't move"),
            ("() => new Promise(() => {})", "TypeError: the handler awaits"),
            (
                "() => Promise.all(Array(65).fill('Game').map((s) => this.listRooms(s)))",
                "Error: only a handler",
            ),
            ("() => { for (;;) try { for (;;); } catch {} }", "interrupted after more than 100 ms"),
            ("() => { new Promise(() => { for (;;); }) }", "interrupted"),
            ("async () => { for (;;) await 0 }", "interrupted"),
            ("() => /(a+)+$/.test('a'.repeat(50) + 'b')", "interrupted"),
        ],
        &[
            (
                "() => { this.score = 1 }",
                "TypeError: Cannot add property score, object is not extensible; keep",
            ),
            ("() => { this.messages = {} }", "TypeError: Cannot assign to read only property"),
            (
                "() => (function deep(r, n) { if (n % 9 === 0) r.dueTime('a'); deep(r, n + 1) })(this, 0)",
                "RangeError",
            ),
            (
                // The other room can't respond while this handler occupies Node, so all calls stay pending.
                "() => Promise.all(Array(1025).fill('b').map((key) => this.call('Game.join', key)))",
                "TypeError: a room can have",
            ),
        ],
    );
    let handlers: Vec<_> = cases.iter().enumerate().map(|(at, case)| format!("m{at}: {},", case.0)).collect();
    // With a tick, an endless handler ends after 100 ms instead of 2 s.
    let source = game(&format!(
        "static options = {{ tickRate: 0.1 }}; onTick() {{}} state = {{ n: 0 }}; messages = {{ n: () => this.state.n,\n{} }}",
        handlers.join("\n")
    ));
    let scripts = Project::new(&source).load(false).unwrap();
    for (at, (_, wanted)) in cases.iter().enumerate() {
        let ((log, _guard), app) = (Log::capture(), scripts.mount(gate()));
        let ann = join(&app, "ann", "a").await;
        let error = ann.request::<Value>(&format!("Game.m{at}"), ()).await.unwrap_err();
        assert_eq!(error.to_string(), "server error 500: internal error");
        log.assert_has(&format!("rooms.ts:{}: {wanted}", at + 3));
        if !wanted.starts_with("interrupted") {
            assert_eq!(ask(&ann, "n", ()).await, u8::from(at == 0), "nothing is rolled back");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn mistakes_outside_a_call_are_logged_with_their_lines() {
    let (log, _guard) = Log::capture();
    let source = game(
        "onJoin() { Promise.reject(1).catch(() => {}); (async () => null.x)() }
        sync = { bad: () => new WeakMap(), good: () => 1,
            cycle: () => { const a = {}; return a.a = a } };
        onCreate() { this.state.all = new Map([['ann', [new (class Vec { constructor() {} })()]]]) }",
    );
    let app = Project::new(&source).load(true).unwrap().mount(gate());
    let ann = app.connect().await.unwrap();
    let view = until(&mut ann.sync("Game.join", "a"), |view| view["good"] == 1).await;
    assert_eq!(view["$failed"], json!(["bad", "cycle"]));
    pass(2).await;
    log.assert_has("unhandled rejection: rooms.ts:2: TypeError");
    log.assert_has("rooms.ts:3: TypeError: an instance of WeakMap can't be synchronized");
    log.assert_has(if on_node() {
        "`state.all.ann.0` is an instance of Vec"
    } else {
        "rooms.ts:5: cannot save `state.all.ann.0`, which is an instance of Vec"
    });
}

/// Calls a handler until it has aborted its room, which must then continue from its last save.
async fn assert_aborts(handler: &str, wanted: &str) -> usize {
    let (log, _guard) = Log::capture();
    let app = app(&format!(
        "messages = {{ n: () => this.state.n, bad: async () => {{ this.state.n = -1; {handler} }} }};
        static options = {{ saveEvery: 60_000, rejoin: 5000 }}; static kept = [];
        onCreate() {{ this.state.n = 7; this.setDeadline('save', 1e6) }} timers = {{ save() {{}} }}"
    ));
    let app = app.room_store(Store::default());
    let (ann, bob) = (join(&app, "ann", "a").await, join(&app, "bob", "b").await);
    pass(1).await;
    let mut calls = 0;
    while ask(&ann, "n", ()).await.as_i64() <= Some(7) {
        ask(&ann, "bad", ()).await;
        calls += 1;
    }
    pushed(&ann, "$room.lost").await;
    log.assert_has(&format!("rooms.ts:2: {wanted}"));
    ask(&ann, "join", "a").await;
    assert_eq!((ask(&ann, "n", ()).await, ask(&bob, "n", ()).await), (json!(7), json!(7)));
    calls
}

#[tokio::test(start_paused = true)]
async fn the_first_overrun_aborts_the_room() {
    assert_eq!(assert_aborts("for (;;);", "interrupted").await, 1);
}

#[tokio::test(start_paused = true)]
async fn on_quickjs_a_room_that_loops_or_fills_its_heap_on_its_saved_state_is_parked() {
    for fault in ["for (;;);", "for (let kept = []; ; ) kept.push(new ArrayBuffer(1 << 20))"] {
        let app = app(&format!(
            "static options = {{ saveEvery: 100, tickRate: 1 }}; onTick() {{ if (this.key === 'bad') {{ {fault} }} }}"
        ));
        let app = app.room_store(Store::default());
        let ann = join(&app, "ann", "good").await;
        let bob = app.connect().await.unwrap();
        for _ in 0..3 {
            assert_eq!(ask(&bob, "join", "bad").await, Value::Null);
            pass(2).await;
        }

        assert_eq!(ask(&bob, "join", "bad").await, 503);
        assert_eq!(ask(&ann, "join", "good").await, Value::Null);
        let [room] = &app.local().await.unwrap().failing_rooms()[..] else { panic!("one room has failed") };
        assert!(room.key == "bad" && room.cause.starts_with("rooms.ts:2: "), "{room:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_hook_receives_every_exception_with_its_place() {
    let (log, _guard) = Log::capture();
    let source = game(
        "static onAuth(_, key) { if (key === 'no') throw new Error('auth'); return true }
        onJoin() { this.setTimer('ring', 10) } onLeave() { throw new Error('leave') }
        onTick() { if (!this.state.hasTicked) { this.state.hasTicked = true; throw new Error('tick') } }
        timers = { ring() { throw new Error('timer') } }; sync = { bad() { throw new Error('part') } };
        messages = { async fail() { await 0; throw new Error('message') }, stray() { Promise.reject(new Error('stray')) },
            reject() { throw new ApiError(400, 'ordinary') }, quit: (client) => client.leave() }",
    );
    let hooks = "import { onError } from 'dunlin';
        onError(() => { throw new Error('a broken hook') });
        onError((error, at) => console.log(['reported', error.message, at.handler, at.service, at.key, at.userId].join(' ')));";
    let app = Project::new(&format!("{source}\n{hooks}")).load(false).unwrap().mount(gate());
    let ann = join(&app, "ann", "a").await;
    let _view: dunlin::Synced<Value> = ann.sync("Game.join", "a");
    pass(1).await;

    for (method, body) in [("join", "no"), ("fail", ""), ("stray", ""), ("reject", ""), ("quit", "")] {
        ask(&ann, method, body).await;
    }
    pass(1).await;
    for reported in [
        "auth onAuth Game  ann",
        "message messages.fail Game a ann",
        "stray callback Game a",
        "timer timers.ring Game a",
        "tick onTick Game a",
        "part sync Game a",
        "leave onLeave Game a ann",
    ] {
        log.assert_has(&format!("reported {reported}"));
    }
    assert!(!log.has("reported ordinary"));
    log.assert_has("`onError` failed: rooms.ts:10: Error: a broken hook");
}

#[tokio::test(start_paused = true)]
async fn a_frequent_exception_hides_no_other() {
    let (log, _guard) = Log::capture();
    let app = app("messages = { use: (_, isRare) => { if (!isRare) throw new Error('common');
        throw new Error('rare', { cause: new Error('the reason') }) } }");
    let ann = join(&app, "ann", "a").await;

    for is_rare in [false, false, false, true] {
        ask(&ann, "use", is_rare).await;
    }
    assert_eq!(log.count("Error: common"), 1);
    log.assert_has("rooms.ts:3: Error: rare; caused by rooms.ts:3: Error: the reason");
}

#[tokio::test(start_paused = true)]
async fn development_warns_once_of_players_that_are_keyed_by_session() {
    for (field, count) in [("sessionId", 1), ("userId", 0)] {
        let (log, _guard) = Log::capture();
        let source = game(&format!(
            "state = {{ players: new Map() }}; onJoin(client) {{ this.state.players.set(client.{field}, 0) }}"
        ));
        let app = Project::new(&source).load(true).unwrap().mount(gate());
        let _ann = join(&app, "ann", "a").await;

        pass(3).await;
        assert_eq!(log.count("`state` has a member's `sessionId`"), count);
    }
}

#[tokio::test(start_paused = true)]
async fn development_does_not_warn_of_a_user_id_that_equals_its_session_id() {
    let (log, _guard) = Log::capture();
    let source = game(
        "state = { players: [] };
        onJoin(client) { this.state.players.push(client.userId); return client.userId === client.sessionId }",
    );
    let guests = App::for_tests().validate_first(|session, _| async move {
        session.bind(session.id().to_string()).await?;
        Ok(Admitted::new())
    });
    let app = Project::new(&source).load(true).unwrap().mount(guests);
    let guest = app.connect().await.unwrap();
    assert_eq!(ask(&guest, "join", "a").await, true);

    pass(3).await;
    assert_eq!(log.count("`state` has a member's `sessionId`"), 0);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn on_quickjs_a_leak_aborts_the_room_and_the_process_survives() {
    for leak in [
        "{ i }",
        "'x'.repeat(999) + i",
        "new Map([[i, [i]]])",
        "() => i",
        "await [i, i, i]",
        "JSON.parse('[{}]')",
    ] {
        let handler = format!(
            "Game.ballast ??= new ArrayBuffer(60 << 20); \
            for (let i = 0; i < 2000; i++) Game.kept = [Game.kept, {leak}]"
        );
        assert_aborts(&handler, "ran out of its 64 MiB").await;
    }
}
