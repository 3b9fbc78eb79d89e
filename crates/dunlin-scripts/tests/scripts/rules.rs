//! What a correct script can do on one node.

use dunlin::{CallError, InputBatch, Msg};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::rig::{Log, Project, app, ask, game, gate, join, on_node, pass, pushed, until, user};

#[tokio::test(start_paused = true)]
async fn each_entry_point_opens_only_the_rooms_that_it_should() {
    let app = app("static options = { maxClients: 2 };
        onCreate(options: unknown) { this.state.options = options }
        onJoin() { return [this.key, this.state.options, this.clients.length] }
        messages = { key: () => this.key, end: () => this.end() }");
    let (ann, options) = (app.connect().await.unwrap(), json!({ "room": "a", "map": 7 }));
    assert_eq!(ask(&ann, "joinExisting", "a").await, 404);
    for wrong in [json!(7), json!(""), json!({}), json!("k".repeat(999))] {
        assert_eq!(ask(&ann, "join", wrong).await, 400);
    }
    assert_eq!(ask(&ann, "join", &options).await, json!(["a", options, 0]));
    let (bob, cid) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    assert_eq!(ask(&bob, "joinExisting", "a").await, json!(["a", options, 1]));
    assert_eq!(ask(&cid, "join", "a").await, 409);
    let key = ask(&cid, "create", ()).await;
    assert!(key.is_string() && key == ask(&cid, "key", ()).await);
    assert!(matches!(cid.request_raw("Game.key", "{").await, Err(CallError::Server { code: 400, .. })));
    ask(&ann, "end", ()).await;
    assert_eq!(pushed(&bob, "$room.ended").await["reason"], "closed");
}

#[tokio::test(start_paused = true)]
async fn find_fills_the_rooms_that_match_its_filter() {
    let app = app("static options = { maxClients: 2 };
        messages = { list: () => this.listRooms('Game'), hide: () => this.setListed(false),
            rename: () => this.setInfo({ mode: 'z' }) }");
    assert_eq!(ask(&app.connect().await.unwrap(), "find", ()).await, 401);
    let mut keys = Vec::new();
    for (name, mode) in [("ann", "x"), ("bob", "y"), ("cid", "x"), ("dan", "x")] {
        keys.push(
            ask(&app.connect_with(user(name)).await.unwrap(), "find", json!({ "filter": { "mode": mode } }))
                .await,
        );
    }
    assert!(keys[0] == keys[2] && keys[0] != keys[1] && keys[0] != keys[3], "{keys:?}");
    let (ann, bob) = (
        join(&app, "ann", keys[0].as_str().unwrap()).await,
        join(&app, "bob", keys[1].as_str().unwrap()).await,
    );
    ask(&ann, "hide", ()).await;
    ask(&bob, "rename", ()).await;
    pass(3).await;
    let Value::Array(list) = ask(&ann, "list", ()).await else { panic!("no list") };
    let bobs = json!({ "key": keys[1], "clients": 1, "maxClients": 2, "info": { "mode": "z" } });
    assert!(list.len() == 2 && list.contains(&bobs), "{list:?}");
}

#[tokio::test(start_paused = true)]
async fn on_auth_guards_every_entry_point_from_outside_the_room() {
    let app = app("static calls = 0;
        static async onAuth(c, options) {
            this.calls++;
            if (c.userId === 'eve') throw new ApiError(403, 'banned', 'ban');
            return new Map([['claims', c.claims], ['options', options]]);
        }
        onJoin(c, _, auth) { return [auth.get('claims').name, auth.get('options'), Game.calls] }");
    let (ann, eve) =
        (app.connect_with(user("ann")).await.unwrap(), app.connect_with(user("eve")).await.unwrap());
    assert_eq!(ask(&ann, "join", "a").await, json!(["ann", "a", u8::from(on_node())]));
    for route in ["Game.join", "Game.joinExisting", "Game.create", "Game.find"] {
        let result = eve.request::<Value>(route, json!({ "room": "a" })).await;
        let Err(CallError::Server { code, message, details }) = result else { panic!("{route} admits Eve") };
        assert_eq!((code, &*message, details), (403, "banned", Some(json!({ "reason": "ban" }))));
    }
    assert_eq!(ask(&eve, "find:open", ()).await, 404);
}

#[tokio::test(start_paused = true)]
async fn parts_show_collections_and_keep_private_values_apart() {
    let app = app("state = { n: 0 };
        sync = { n: () => this.state.n, all: () => ({ z: new Map([['b', 2 ** 40], [1, -0.5]]),
            10: null, 9: true, a: [new Set(['é']), undefined, { y: 1, x: 2 }, { y: 3, x: 4 }], gone: undefined }),
            cut: () => '😀'.slice(0, 1) };
        syncPrivate = { me: (c) => c.userId + this.state.n };
        messages = { add: () => ++this.state.n }");
    let (ann, bob) = (join(&app, "ann", "a").await, join(&app, "bob", "a").await);
    let (mut anns, mut bobs) = (ann.sync("Game.join", "a"), bob.sync("Game.join", "a"));
    let first = until(&mut anns, |_| true).await;
    let list = json!([["é"], null, { "x": 2, "y": 1 }, { "x": 4, "y": 3 }]);
    assert_eq!(
        first["all"],
        json!({ "z": { "b": 1_u64 << 40, "1": -0.5 }, "10": null, "9": true, "a": list })
    );
    assert!(first["cut"].is_string());
    for n in 1..4 {
        ask(&ann, "add", ()).await;
        assert_eq!(until(&mut anns, |view| view["n"] == n).await["me"], format!("ann{n}"));
        assert_eq!(until(&mut bobs, |view| view["n"] == n).await["me"], format!("bob{n}"));
    }
}

#[tokio::test(start_paused = true)]
async fn inputs_are_confirmed_with_their_effects_and_a_failed_one_is_skipped() {
    for prefix in ["", "async"] {
        let (log, _guard) = Log::capture();
        let app = app(&format!(
            "{prefix} onInput(c, input, ms) {{ this.state.x += input.dx * ms }}
            static options = {{ tickRate: 40 }}; state = {{ x: 0, seen: 0, ticks: 0, reads: 0 }};
            onTick() {{ this.state.seen = this.state.x; this.state.ticks++ }}
            sync = {{ x: () => this.state.seen, extra: () => ++this.state.reads - this.state.ticks }}"
        ));
        let ann = app.connect().await.unwrap();
        let mut view = ann.sync("Game.join", "a");
        until(&mut view, |_| true).await;
        ask(&ann, "inputs", InputBatch::new(1, vec![json!({ "dx": 1 }), Value::Null, json!({ "dx": 2 })]))
            .await;
        let confirmed = until(&mut view, |view| view["inputs"]["applied"] == 3).await;
        assert_eq!(confirmed["x"], 75);
        log.assert_has("`onInput` failed: rooms.ts:2: TypeError");
        pass(1).await;
        assert_eq!(view.get().unwrap()["extra"], confirmed["extra"], "a part is read once per tick");
    }
}

#[tokio::test(start_paused = true)]
async fn events_reach_their_recipients_and_on_leave_learns_why() {
    let app = app("sync = { n: () => 1 }; static options = { rejoin: 1000 };
        onLeave(c, why) { this.broadcast('onLeft', [c.userId, why]) }
        messages = { go: (c) => {
            this.broadcast('onLine', new Map([['to', 'others']]), { except: c });
            c.leave();
            c.send('onLine', 'bye', { afterSync: true });
        } }");
    let (ann, bob) = (join(&app, "ann", "a").await, join(&app, "bob", "a").await);
    ask(&ann, "go", ()).await;
    assert_eq!(pushed(&ann, "onLine").await, "bye");
    assert_eq!(pushed(&bob, "onLine").await, json!({ "to": "others" }));
    assert_eq!(pushed(&bob, "onLeft").await, json!(["ann", "removed"]));
    let (_first, second) = (join(&app, "cid", "a").await, join(&app, "cid", "a").await);
    assert_eq!(pushed(&bob, "onLeft").await, json!(["cid", "replaced"]));
    second.close().await;
    assert_eq!(pushed(&bob, "onLeft").await, json!(["cid", "closed"]));
}

#[tokio::test(start_paused = true)]
async fn timers_run_once_and_deadlines_until_they_succeed() {
    let app = app("state = { ran: [], tries: 0 };
        timers = { note: (data) => this.state.ran.push([data, Math.round(this.time / 1000)]),
            flaky: () => { if (++this.state.tries < 3) throw new Error('again') } };
        onJoin() {
            for (const id of [1, 2, 3]) this.setTimer('note:' + id, id * 1000, id);
            this.setDeadline('flaky', 0);
            const due = this.setTimer('note:1', 4000, 'replaced');
            return [this.cancelTimer('note:2'), this.dueTime('note:2'), due === this.dueTime('note:1')];
        }
        messages = { state: () => this.state }");
    let ann = app.connect().await.unwrap();
    assert_eq!(ask(&ann, "join", "a").await, json!([true, null, true]));
    assert_eq!(ask(&ann, "timer:note", "1").await, 404);
    pass(20).await;
    assert_eq!(ask(&ann, "state", ()).await, json!({ "ran": [[3, 3], ["replaced", 4]], "tries": 3 }));
}

#[tokio::test(start_paused = true)]
async fn handlers_run_one_at_a_time_and_one_that_timed_out_never_continues() {
    let app = app("state = { n: 0 };
        async add(s) { const { n } = this.state;
            await this.call('Clock.wait', s); return this.state.n = n + 1 }
        messages = { add: (_, s) => this.add(s), forget: () => { this.add(1) } }");
    let app = app.route("Clock.wait", |Msg(seconds): Msg<u64>| async move {
        pass(seconds).await;
        Ok::<_, dunlin::Error>(())
    });
    let (ann, bob) = (join(&app, "ann", "a").await, join(&app, "bob", "a").await);
    assert_eq!(tokio::join!(ask(&ann, "add", 2), ask(&bob, "add", 1)), (json!(1), json!(2)));
    ask(&ann, "forget", ()).await;
    if on_node() {
        // There, a call that isn't awaited doesn't hold the room.
        pass(2).await;
    }
    assert_eq!(ask(&bob, "add", 0).await, 4);
    assert!(ann.request::<Value>("Game.add", 15).await.is_err());
    pass(20).await;
    assert_eq!(ask(&bob, "add", 0).await, 5);
}

#[tokio::test(start_paused = true)]
async fn rooms_call_each_other_and_share_module_variables_only_on_node() {
    let source = game(
        "messages = { count: (c) => [next(), c.isServer], open: () => this.call('Game.join', 'b'),
        other: () => this.call('Game.count', null, 'b').catch((error) => error.reason) }",
    );
    let project = Project::new(&format!("import {{ next, type N }} from './shared/count.ts'; {source}"));
    project.write(
        "shared/count.ts",
        "import '../rooms.ts'; enum Step { One = 1 } let n = 0; export const next = () => n += Step.One",
    );
    let app = project.load(false).unwrap().mount(gate());
    let ann = join(&app, "ann", "a").await;
    assert_eq!(ask(&ann, "count", ()).await, json!([1, false]));
    assert_eq!(ask(&ann, "other", ()).await, "no_room");
    ask(&ann, "open", ()).await;
    assert_eq!(ask(&ann, "other", ()).await, json!([if on_node() { 2 } else { 1 }, true]));
}

#[tokio::test(start_paused = true)]
async fn a_script_sees_only_its_own_variables_and_modules() {
    let (log, _guard) = Log::capture();
    let app = app("async onJoin(_, name) { console.warn('hello', new Set([1]));
        return [env.COLOR, env.PATH, typeof process, await import(name).catch(() => 'rejected')] }");
    let unlisted = if on_node() { "dunlin:/js/fields" } else { "./rooms.ts" };
    for name in ["qjs:std", "dunlin:embedder.js", unlisted] {
        let seen = ask(&app.connect().await.unwrap(), "join", name).await;
        assert_eq!(seen, json!(["red", null, if on_node() { "object" } else { "undefined" }, "rejected"]));
    }
    let set = if on_node() { "Set(1) { 1 }" } else { "[1]" };
    log.assert_has(&format!("WARN dunlin_scripts::console: hello {set}"));
}

#[tokio::test]
async fn fetch_exchanges_text_and_uses_tls_for_https() {
    let app = app("static async onAuth(_, { url }) {
            const reply = await fetch(url, { method: 'put', headers: { 'X-Key': 'k' }, body: 'ping' });
            return [reply.ok, reply.status, reply.headers.get('X-Pong'), await reply.json()];
        }
        onJoin(_, options, auth) { return auth }
        messages = { get: (_, url) => fetch(url).catch((error) => error.message) }");
    let (listener, ann) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), app.connect().await.unwrap());
    let address = listener.local_addr().unwrap();
    let serve = async {
        let (mut socket, mut request) = (listener.accept().await.unwrap().0, String::new());
        while !request.ends_with("ping") {
            request.push(socket.read_u8().await.unwrap().into());
        }
        assert!(request.starts_with("PUT /x ") && request.to_lowercase().contains("x-key: k"), "{request}");
        socket.write_all(b"HTTP/1.1 201 Created\r\nx-pong: 1\r\ncontent-length: 3\r\n\r\n[7]").await.unwrap();
    };
    let options = json!({ "room": "a", "url": format!("http://{address}/x") });
    assert_eq!(tokio::join!(ask(&ann, "join", options), serve).0, json!([true, 201, "1", [7]]));

    let first_byte = async { listener.accept().await.unwrap().0.read_u8().await.unwrap() };
    let (error, first_byte) = tokio::join!(ask(&ann, "get", format!("https://{address}/secret")), first_byte);
    assert_eq!(first_byte, 0x16, "a TLS handshake");
    assert!(error.as_str().is_some_and(|text| text.starts_with("fetch failed") && !text.contains("secret")));
}

#[tokio::test(start_paused = true)]
async fn on_auth_rejects_with_false_and_its_options_stay_out_of_the_filter() {
    let app = app("static onAuth(c, { token }) { return token === c.userId }
        async onJoin() { return (await this.listRooms('Game')).map((room) => room.info) }");
    let (ann, bob) =
        (app.connect_with(user("ann")).await.unwrap(), app.connect_with(user("bob")).await.unwrap());
    let options = |token| json!({ "filter": { "mode": "x" }, "token": token });
    let key = ask(&ann, "find", options("ann")).await;
    assert_eq!(ask(&bob, "find", options("bob")).await, key);
    pass(3).await;
    assert_eq!(ask(&bob, "join", json!({ "room": key, "token": "wrong" })).await, 403);
    assert_eq!(ask(&bob, "join", json!({ "room": key, "token": "bob" })).await, json!([{ "mode": "x" }]));
}

#[tokio::test(start_paused = true)]
async fn an_oversized_input_is_confirmed_without_an_effect() {
    let app = app("state = { seen: [] }; sync = { seen: () => this.state.seen };
        onInput(_, text) { this.state.seen.push(text.length) }");
    let ann = join(&app, "ann", "a").await;
    ask(&ann, "inputs", InputBatch::new(1, [1022, 1023, 1].map(|len| "x".repeat(len)).to_vec())).await;
    let view = until(&mut ann.sync("Game.join", "a"), |view| view["inputs"]["applied"] == 3).await;
    assert_eq!(view["seen"], json!([1022, 1]));
}

#[tokio::test(start_paused = true)]
async fn text_that_is_cut_within_an_emoji_can_be_sent() {
    let app = app("messages = { cut: (_, text) => {
        const name = text.slice(0, -1); this.setInfo({ name }); return name } }");
    assert_eq!(ask(&join(&app, "ann", "a").await, "cut", "\\ud83d😀😀").await, "\\ud83d😀\u{fffd}");
}
