//! A room's end, size, events and fields, and which classes become services, on either engine.

use std::sync::Arc;

use dunlin::Msg;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::lifecycle::cluster_with;
use crate::rig::{Log, Project, Store, app, ask, game, join, pass, pushed, user};

#[tokio::test(start_paused = true)]
async fn on_dispose_runs_once_after_the_last_leave_and_not_for_a_move() {
    let results = Arc::new(Mutex::new(Vec::new()));
    let node = || {
        let results = results.clone();
        let app =
            app("static options = { idle: 1000 }; state = { left: 0 }; messages = { end: () => this.end() };
            onCreate(key) { if (key === 'bad') throw new ApiError(400, 'no') }
            onLeave() { this.state.left++ }
            async onDispose() { await this.call('Results.add', `${this.key} ${this.state.left}`) }");
        app.route("Results.add", move |Msg(result): Msg<String>| {
            results.lock().push(result);
            async { Ok::<_, dunlin::Error>(()) }
        })
    };
    let (mut cluster, ann) = cluster_with(node()).await;
    cluster.start("new", node()).await.unwrap();
    cluster.stop("old").await;
    assert!(results.lock().is_empty());

    ask(&ann, "end", ()).await;
    assert_eq!(ask(&ann, "join", "bad").await, 400);
    ask(&ann, "join", "idle").await;
    ann.close().await;
    pass(5).await;
    assert_eq!(*results.lock(), ["a 1", "idle 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_locked_room_admits_only_its_members_even_after_a_move() {
    let members = "messages = { resize: (_, count) => this.setMaxClients(count) }; onJoin() { return 'in' }";
    let (mut cluster, ann) = cluster_with(app(members)).await;
    let bob = cluster.node("gate").connect_with(user("bob")).await.unwrap();
    let cid = cluster.node("gate").connect_with(user("cid")).await.unwrap();

    ask(&ann, "resize", 0).await;
    cluster.start("new", app(members)).await.unwrap();
    cluster.stop("old").await;
    assert_eq!(ask(&bob, "join", "a").await, 409);
    assert_eq!(ask(&ann, "join", "a").await, "in");
    assert!(ask(&bob, "find", ()).await.as_str().is_some_and(|key| key != "a"));

    ask(&ann, "resize", 2).await;
    assert_eq!(ask(&bob, "join", "a").await, "in");
    assert_eq!(ask(&cid, "join", "a").await, 409);
    assert_eq!(ask(&ann, "resize", -1).await, 500);
}

#[tokio::test(start_paused = true)]
async fn a_class_keeps_its_own_members_with_the_names_of_newer_ones() {
    let members =
        "setMaxClients = (text) => `own ${text}`; messages = { list: () => this.setMaxClients('list') };";
    assert_eq!(ask(&join(&app(members), "ann", "a").await, "list", ()).await, "own list");

    let both = game("static options = { publicList: true }; messages = { list() {} }");
    let error = Project::new(&both).load(false).unwrap_err().to_string();
    assert!(error.contains("the message `list` has the name of a built-in route"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_in_on_join_reaches_the_joiner_once() {
    let members = "messages = { say: () => this.broadcast('onLine', 'last', { afterSync: true }) };
        onJoin(client) {
            if (client.userId === 'eve') throw new ApiError(403, 'no');
            this.broadcast('onLine', 'others', { except: client });
            this.broadcast('onLine', 'now');
            this.broadcast('onLine', 'later', { afterSync: true });
        }";

    for parts in ["", "sync = { n: () => 1 };"] {
        let app = app(&format!("{parts} {members}"));
        let ann = app.connect().await.unwrap();
        for _ in 0..2 {
            ask(&ann, "join", "a").await;
            assert_eq!(pushed(&ann, "onLine").await, "now");
            assert_eq!(pushed(&ann, "onLine").await, "later");
        }

        let eve = app.connect_with(user("eve")).await.unwrap();
        assert_eq!(ask(&eve, "join", "a").await, 403);
        ask(&ann, "say", ()).await;
        assert_eq!(pushed(&ann, "onLine").await, "last");
        tokio::select! {
            line = pushed(&eve, "onLine") => panic!("a rejected client received {line}"),
            () = pass(2) => {}
        }
    }
}

/// Loads the room `a` into a class with this initial state, and returns its state before `change`.
async fn visit(store: &Store, state: &str, change: &str) -> Value {
    let app = app(&format!(
        "static options = {{ saveEvery: 1000, idle: 1 }}; state = {state};
        onJoin() {{ const before = {{ ...this.state }}; {change}; return before }}"
    ));
    let app = app.room_store(store.clone());
    let ann = app.connect().await.unwrap();

    let before = ask(&ann, "join", "a").await;
    ann.close().await;
    pass(3).await;
    before
}

#[tokio::test(start_paused = true)]
async fn a_deleted_field_stays_deleted_and_a_new_one_is_added() {
    // The key `$` changes the stored form of the root.
    for kept in ["deleted", "$"] {
        let store = Store::default();
        visit(&store, &format!("{{ prize: 100, {kept}: ['added'] }}"), "delete this.state.prize").await;

        for _ in 0..2 {
            let state = visit(&store, &format!("{{ prize: 100, {kept}: [], added: 1 }}"), "").await;
            assert_eq!(state, json!({ kept: ["added"], "added": 1 }));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_renamed_field_keeps_a_room_from_loading_and_leaves_it_intact() {
    let (log, _guard) = Log::capture();
    let store = Store::default();
    visit(&store, "{ gold: 0 }", "this.state.gold = 7").await;

    assert_eq!(visit(&store, "{ coins: 0 }", "").await, 503);
    log.assert_has("`state` has lost the field `gold` and gained `coins`");
    assert_eq!(visit(&store, "{ gold: 0 }", "").await, json!({ "gold": 7 }));
}

#[tokio::test(start_paused = true)]
async fn a_field_that_a_room_has_added_is_no_rename_and_hides_none() {
    let store = Store::default();
    visit(&store, "{ gold: 0 }", "this.state.winner = 'ann'").await;

    assert_eq!(visit(&store, "{ coins: 0 }", "").await, 503);
    let state = visit(&store, "{ gold: 0, gems: 1 }", "").await;
    assert_eq!(state, json!({ "gold": 0, "gems": 1, "winner": "ann" }));
}

#[tokio::test(start_paused = true)]
async fn a_renamed_nested_field_keeps_a_room_from_loading_and_leaves_it_intact() {
    let (log, _guard) = Log::capture();
    let store = Store::default();
    visit(&store, "{ bag: { gold: 0 } }", "this.state.bag.gold = 7").await;

    assert_eq!(visit(&store, "{ bag: { coins: 0 } }", "").await, 503);
    log.assert_has("`state` has lost the field `bag.gold` and gained `bag.coins`");
    assert_eq!(visit(&store, "{ bag: { gold: 0 } }", "").await, json!({ "bag": { "gold": 7 } }));
}

#[tokio::test(start_paused = true)]
async fn adding_deleting_or_respelling_a_nested_field_is_no_rename() {
    let later_states = [
        "{ bag: { gold: 0, keys: 0, gems: 0 } }",
        "{ bag: { gold: 0 } }",
        "{ bag: { ...Object.fromEntries([['gold', 0]]), keys: 0, gems: 0 } }",
    ];
    for state in later_states {
        let store = Store::default();
        visit(&store, "{ bag: { gold: 0, keys: 0 } }", "this.state.bag.gold = 7").await;

        assert_eq!(visit(&store, state, "").await["bag"]["gold"], 7, "{state}");
    }
}

#[tokio::test(start_paused = true)]
async fn nested_keys_that_are_data_are_no_rename() {
    let store = Store::default();
    let state = "{ food: { [`at${String(Math.random()).slice(2)}`]: 1 }, seats: { bot: 0 } }";
    visit(&store, state, "this.state.seats = { ann: 1 }").await;

    assert_eq!(visit(&store, state, "").await["seats"], json!({ "ann": 1 }));
}

#[tokio::test(start_paused = true)]
async fn a_stored_list_of_nested_fields_is_honored() {
    // A real server saved these bytes. Never regenerate them.
    let store = Store::default();
    store.0.lock().insert("a".to_owned(), Some(include_str!("stored-nested.json").into()));

    assert_eq!(visit(&store, "{ bag: { coins: 0 } }", "").await, 503);
    assert_eq!(visit(&store, "{ bag: { gold: 0 } }", "").await, json!({ "bag": { "gold": 100 } }));
}

#[tokio::test(start_paused = true)]
async fn a_stored_list_of_deleted_fields_is_honored() {
    // A real server saved these bytes. Never regenerate them.
    let store = Store::default();
    store.0.lock().insert("a".to_owned(), Some(include_str!("stored-deletion.json").into()));
    assert_eq!(visit(&store, "{ prize: 100, gold: 0 }", "").await, json!({ "gold": 100 }));
}

#[tokio::test(start_paused = true)]
async fn a_stored_list_of_declared_fields_is_honored() {
    // Never regenerate these bytes.
    let store = Store::default();
    store.0.lock().insert("a".to_owned(), Some(include_str!("stored-declaration.json").into()));
    let state = visit(&store, "{ gold: 0, gems: 1 }", "").await;
    assert_eq!(state, json!({ "gold": 100, "gems": 1, "winner": "ann" }));

    // Without the list, `gold` may be a field that the room has added.
    store.0.lock().insert("a".to_owned(), Some(include_str!("stored-deletion.json").into()));
    assert_eq!(visit(&store, "{ prize: 100, gems: 1 }", "").await, json!({ "gold": 100, "gems": 1 }));
}

#[tokio::test(start_paused = true)]
async fn throwing_null_fails_only_its_call() {
    let (log, _guard) = Log::capture();
    let app = app("state = { n: 0 }; messages = { n: () => this.state.n,
        bad: () => { this.state.n++; throw null }, stray: () => { Promise.reject(null); return 'ok' } }");
    let ann = join(&app, "ann", "a").await;

    assert_eq!(ask(&ann, "bad", ()).await, 500);
    log.assert_has("threw null");
    assert_eq!(ask(&ann, "stray", ()).await, "ok");
    assert_eq!(ask(&ann, "n", ()).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_release_with_an_older_version_is_told_how_to_return() {
    let (log, _guard) = Log::capture();
    let release = |version| {
        app(&format!("static options = {{ version: {version} }}; static migrate(state) {{ return state }}"))
    };
    let (mut cluster, ann) = cluster_with(release(2)).await;

    cluster.start("back", release(1)).await.unwrap();
    pass(3).await;
    log.assert_has("give it a `version` above 2 and a `migrate`");

    cluster.stop("back").await;
    cluster.start("advised", release(3)).await.unwrap();
    cluster.stop("old").await;
    assert_eq!(ask(&ann, "joinExisting", "a").await, Value::Null);
}

#[test]
fn an_abstract_class_is_no_service() {
    let project = Project::new(
        "import { Base } from './base.ts'; export { Base as Renamed };
        // This is no abstract class Game.
        export class Game extends Base<number> {}",
    );
    project.write("base.ts", "import { Room } from 'dunlin';\nexport abstract class Base<T> extends Room {}");
    assert_eq!(project.load(false).unwrap().services(), ["Game"]);
}

#[test]
fn a_hook_of_partykit_is_reported_unless_the_class_calls_it() {
    let project = Project::new(&game("onMessage() {} onConnect() {} onJoin() { this.onConnect() }"));
    let wanted = "rooms.ts:2: `onMessage` would never run: use `messages`";

    assert_eq!(project.load(false).unwrap_err().to_string(), wanted);
}
