//! What `tests/js/payloads.test.js` can't reach: clusters, services in Rust, and mistakes at startup.

use dunlin::{ClientConfig, Msg};
use serde_json::{Value, json};

use crate::lifecycle::cluster_with;
use crate::rig::{Log, Project, Store, app, ask, game, join, pass, user};

#[tokio::test(start_paused = true)]
async fn bytes_in_the_state_and_in_a_timer_survive_a_move() {
    let members = "state = {}; timers = { ring: (data) => { this.state.rung = data } };
        messages = { get: () => this.state,
            keep: (_, bytes) => { this.state.kept = bytes; this.setTimer('ring', 30000, [bytes.subarray(1)]) } }";
    let (mut cluster, ann) = cluster_with(app(members)).await;
    ask(&ann, "keep", json!({ "$bytes": "AQID" })).await;

    cluster.start("new", app(members)).await.unwrap();
    cluster.stop("old").await;
    pass(31).await;

    let state = json!({ "kept": { "$bytes": "AQID" }, "rung": [{ "$bytes": "AgM=" }] });
    assert_eq!(ask(&ann, "get", ()).await, state);
}

#[tokio::test(start_paused = true)]
async fn a_stored_room_keeps_the_bytes_in_its_state_and_in_a_timer() {
    let members = "static options = { saveEvery: 300 }; state = {};
        timers = { ring: ([bytes]) => { this.state.rung = bytes } };
        messages = { get: () => [this.state.kept, this.state.rung].map((bytes) => [...bytes]) }";
    // A real server saved this room. Never regenerate it.
    let store = Store::default();
    store.0.lock().insert("a".to_owned(), Some(include_str!("stored-bytes.json").into()));
    let app = app(members).room_store(store);
    let ann = app.connect().await.unwrap();
    ann.request::<Value>("Game.join", "a").await.unwrap();

    pass(21).await;

    assert_eq!(ask(&ann, "get", ()).await, json!([[1, 2, 3], [2, 3]]));
}

#[tokio::test(start_paused = true)]
async fn a_gate_without_scripts_lists_the_services_that_tag_bytes() {
    let (cluster, _ann) = cluster_with(app("")).await;

    for node in ["old", "gate"] {
        let client = cluster.node(node).connect_with(user("bob")).await.unwrap();
        assert_eq!(client.welcome().sys.as_ref().unwrap().other["bytes"], json!(["Game"]), "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_with_an_integer_that_javascript_would_round_fails_its_call() {
    let app = app("messages = { id: (_, bits) => this.call('Ids.next', bits).catch(String) }");
    let app = app
        .route("Ids.next", |Msg(bits): Msg<u32>| async move { Ok::<_, dunlin::Error>((1_u64 << bits) + 1) });
    let ann = join(&app, "ann", "a").await;

    assert_eq!(ask(&ann, "id", 52).await, (1_u64 << 52) + 1);
    let error = "TypeError: cannot read the response of `Ids.next`: JavaScript would round the integer \
                 9007199254740993: send it as a string";
    assert_eq!(ask(&ann, "id", 53).await, error);
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_javascript_would_round_fails_only_the_code_that_reads_it() {
    let app = app(
        "messages = { claim(client, name) { try { return client.claims[name] } catch (error) { return error.message } } }",
    );
    let claims = json!({ "name": "ann", "guilds": [1_u64 << 60] });
    let ann = app.connect_with(ClientConfig { user: claims, ..user("ann") }).await.unwrap();
    ask(&ann, "join", "a").await;

    assert_eq!(ask(&ann, "claim", "name").await, "ann");
    let error = "cannot read the claim `guilds`: JavaScript would round the integer 1152921504606846976: \
                 send it as a string";
    assert_eq!(ask(&ann, "claim", "guilds").await, error);
}

#[tokio::test(start_paused = true)]
async fn too_much_timer_data_fails_its_handler() {
    let members = "timers = { ring() {} }; messages = { set: () => { this.setDeadline('ring', 1e6, 'x'.repeat(6e5)) } }";
    let (log, _guard) = Log::capture();

    assert_eq!(ask(&join(&app(members), "ann", "a").await, "set", ()).await, 500);
    log.assert_has("over the limit of 524288");
}

#[test]
#[ignore = "slow: runs in CI"]
fn a_member_that_would_do_nothing_is_an_error() {
    for (members, wanted) in [
        ("onBeforePatch() {}", "rooms.ts:2: `onBeforePatch` would never run: compute the value in `sync`"),
        ("static onAuthenticate() {}", "rooms.ts:2: `onAuthenticate` would never run: use `onAuth`"),
        ("onUncaughtException() {}", "rooms.ts:2: `onUncaughtException` would never run: import `onError`"),
        ("static onFetch() {}", "rooms.ts:2: `onFetch` would never run"),
        ("onjoin() {}", "rooms.ts:2: `onjoin` would never run: use `onJoin`"),
        ("static onDispose() {}", "rooms.ts:2: `onDispose` can't be static"),
        ("static messages = {}", "rooms.ts:2: `messages` can't be static"),
        ("get maxClients() { return 2 }", "rooms.ts:2: `maxClients` has no effect: set `maxClients` in"),
    ] {
        let project = Project::new(&game(members));
        let error = project.load(false).unwrap_err().to_string();
        assert!(error.starts_with(wanted), "{error}");
    }
}

#[test]
fn an_unknown_hook_is_a_warning_unless_the_project_calls_it() {
    let members = "onUpdate() {} onHit() {} onBeforePatch() {} lock() {}
        onTick() { this.onHit(); this.onBeforePatch(); this.lock() }";
    let warnings = Project::new(&game(members)).load(false).unwrap().warnings();

    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("rooms.ts:2: nothing seems to call `onUpdate`"), "{warnings:?}");
}

#[test]
fn an_option_of_another_framework_is_rejected_with_our_name() {
    let project = Project::new(&game("static options = { patchRate: 50 }"));
    let wanted =
        "rooms.ts:2: TypeError: `options.patchRate` doesn't exist: set `syncEvery` in `static options`";

    assert_eq!(project.load(false).unwrap_err().to_string(), wanted);
}

#[tokio::test(start_paused = true)]
async fn a_clients_payload_cannot_have_a_key_that_leads_to_a_prototype() {
    let app = app("messages = { echo: (_, data) => data }");
    let ann = join(&app, "ann", "a").await;

    for payload in [json!({ "__proto__": {} }), json!({ "at": [{ "constructor": { "prototype": {} } }] })] {
        assert_eq!(ask(&ann, "echo", &payload).await, 400, "{payload}");
        assert_eq!(ask(&ann, "join", json!({ "room": "a", "extra": payload })).await, 400, "{payload}");
    }

    let harmless = json!({ "constructor": "Ferrari", "prototype": { "text": "__proto__" } });
    assert_eq!(ask(&ann, "echo", &harmless).await, harmless);
}
