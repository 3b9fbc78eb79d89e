//! `find`, queues, parties, spectators and the lobby, on either engine. `tests/js/matchmaking.test.js` has
//! the cases with real connections, and compares `dunlin/testing`.

mod grid;

use std::time::Duration;

use dunlin::{App, LocalClient, Synced};
use serde_json::{Value, json};

use crate::rig::{Log, Project, Store, app, ask, game, gate, join, pass, until, user};

const RANKED: &str = "static options = { queues: { solo: { range: 100, rangePerSecond: 10 }, duo: { teamSize: 2 } } };
    static onAuth(_, options, method) { return method !== 'queue' || options.token !== 'wrong' }
    static async ratingOf({ userId }, mode) { return { 'ann solo': 1000, 'bob solo': 1400, 'cat solo': 1050.5, 'odd solo': '7' }[`${userId} ${mode}`] ?? 0 }
    sync = { lineup: () => this.state.lineup };
    messages = { end: () => this.end() };
    onMatchStart(lineup) { this.state.lineup = lineup }";

async fn connect(app: &App, name: &str) -> LocalClient {
    app.connect_with(user(name)).await.unwrap()
}

fn search(client: &LocalClient, options: &Value) -> Synced<Value> {
    client.sync("Queue.wait", options).tied().starts_over()
}

/// The payload of `watchRooms`.
fn query(is_vacant: bool, filter: &Value) -> Value {
    json!({ "room": json!([is_vacant, filter]).to_string(), "vacant": is_vacant, "filter": filter })
}

fn watch_rooms(client: &LocalClient, is_vacant: bool, filter: &Value) -> Synced<Value> {
    let query = query(is_vacant, filter);
    client.sync_room("Game:lobby.watch", &query, query["room"].as_str().unwrap()).tied().starts_over()
}

/// Waits for this stage, and returns the key of its match.
async fn reach(search: &mut Synced<Value>, stage: &str) -> Value {
    until(search, |view| view["status"]["stage"] == stage).await["status"]["room"].take()
}

async fn started(room: &mut Synced<Value>) -> Value {
    until(room, |view| view["hasStarted"] == true).await
}

/// The users of each team, sorted.
fn teams_of(view: &Value) -> Vec<Vec<&str>> {
    let mut teams = Vec::new();
    for team in view["lineup"]["teams"].as_array().unwrap() {
        let mut users: Vec<_> =
            team.as_array().unwrap().iter().map(|player| player["userId"].as_str().unwrap()).collect();
        users.sort_unstable();
        teams.push(users);
    }
    teams.sort_unstable();
    teams
}

#[tokio::test(start_paused = true)]
async fn a_queue_matches_close_ratings_first_and_distant_ones_after_a_wait() {
    let app = app(RANKED);
    let solo = json!({ "mode": "Game.solo" });
    let (ann, bob, cat) =
        (connect(&app, "ann").await, connect(&app, "bob").await, connect(&app, "cat").await);
    let (mut of_ann, mut of_bob) = (search(&ann, &solo), search(&bob, &solo));
    pass(10).await;

    let _of_cat = search(&cat, &solo);
    let key = reach(&mut of_ann, "found").await;
    let (mut room, _other) =
        (ann.sync("Game.joinExisting", &key), cat.sync::<Value>("Game.joinExisting", &key));
    let teams = json!([[{ "userId": "ann", "rating": 1000 }], [{ "userId": "cat", "rating": 1050.5 }]]);
    assert_eq!(started(&mut room).await["lineup"], json!({ "mode": "solo", "teams": teams }));

    let dan = connect(&app, "dan").await;
    let _of_dan = search(&dan, &solo);
    pass(100).await;
    assert_eq!(of_bob.get().unwrap()["status"]["stage"], "waiting");
    reach(&mut of_bob, "found").await;
}

#[tokio::test(start_paused = true)]
async fn a_player_has_one_match_until_leaving_it_or_its_end() {
    let app = app(RANKED);
    let solo = json!({ "mode": "Game.solo" });
    let (ann, cat) = (connect(&app, "ann").await, connect(&app, "cat").await);
    let (mut of_ann, of_cat) = (search(&ann, &solo), search(&cat, &solo));
    let key = reach(&mut of_ann, "found").await;
    for client in [&ann, &cat] {
        ask(client, "joinExisting", &key).await;
    }
    reach(&mut of_ann, "started").await;
    drop((of_ann, of_cat));
    assert_eq!(reach(&mut search(&cat, &json!({ "mode": "Game.duo" })), "started").await, key);

    let current =
        async |client: &LocalClient| client.request::<Value>("CurrentMatch.find", ()).await.unwrap();
    cat.leave_room("Game", None).await.unwrap();
    assert_eq!(current(&cat).await, Value::Null);
    assert_eq!(current(&ann).await, json!({ "service": "Game", "key": key, "has_started": true }));

    ask(&ann, "end", ()).await;
    assert_eq!(current(&ann).await, Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_player_whom_a_running_match_rejects_can_search_again() {
    let app = app("static options = { queues: { solo: {} } };
        onJoin(_, { code }) { if (code) throw new ApiError(code, 'stay out') }
        onMatchStart() {}");
    let solo = json!({ "mode": "Game.solo" });
    let (ann, cat) = (connect(&app, "ann").await, connect(&app, "cat").await);
    let (mut of_ann, of_cat) = (search(&ann, &solo), search(&cat, &solo));
    let key = reach(&mut of_ann, "found").await;
    let mut room = ann.sync("Game.joinExisting", &key);
    ask(&cat, "joinExisting", &key).await;
    started(&mut room).await;

    drop(of_cat);
    let cat = connect(&app, "cat").await;
    for (code, stage) in [(503, "started"), (403, "waiting")] {
        assert_eq!(ask(&cat, "joinExisting", json!({ "room": key, "code": code })).await, code);
        let of_cat = search(&cat, &solo);
        pass(3).await;
        assert_eq!(of_cat.get().unwrap()["status"]["stage"], stage, "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_player_who_fails_twice_to_return_is_free_and_can_return_until_getting_another_match() {
    for (fault, code) in [("auth", 403), ("authBug", 500), ("joinBug", 500)] {
        let app = app("static options = { queues: { solo: {} } };
            static onAuth(_, { fault }) { if (fault === 'authBug') throw new TypeError('a bug'); return fault !== 'auth' }
            onJoin(_, { fault }) { if (fault === 'joinBug') throw new TypeError('a bug'); return 'in' }
            onMatchStart() {}");
        let solo = json!({ "mode": "Game.solo" });
        let (ann, cat) = (connect(&app, "ann").await, connect(&app, "cat").await);
        let (mut of_ann, of_cat) = (search(&ann, &solo), search(&cat, &solo));
        let key = reach(&mut of_ann, "found").await;
        let good = json!({ "room": key });
        let bad = json!({ "room": key, "fault": fault });
        let mut room = ann.sync("Game.joinExisting", &good);
        assert_eq!(ask(&cat, "joinExisting", &good).await, "in");
        started(&mut room).await;
        drop(of_cat);

        let current = async |client: &LocalClient| {
            client.request::<Value>("CurrentMatch.find", ()).await.unwrap()["key"].take()
        };
        let fail_twice = async |previous: LocalClient| {
            drop(previous);
            pass(120).await;
            let cat = connect(&app, "cat").await;
            for expected in [&key, &Value::Null] {
                assert_eq!(ask(&cat, "joinExisting", &bad).await, code, "{fault}");
                assert_eq!(current(&cat).await, *expected, "{fault}");
            }
            cat
        };

        let cat = fail_twice(cat).await;
        assert_eq!(ask(&cat, "joinExisting", &good).await, "in");
        assert_eq!(current(&cat).await, key);

        let cat = fail_twice(cat).await;
        let dan = connect(&app, "dan").await;
        let (mut of_cat, _of_dan) = (search(&cat, &solo), search(&dan, &solo));
        assert_ne!(reach(&mut of_cat, "found").await, key);
        assert_eq!(ask(&cat, "joinExisting", &good).await, 409);
    }
}

#[tokio::test(start_paused = true)]
async fn a_match_that_locks_itself_still_admits_its_players() {
    let app = app("static options = { queues: { solo: {} } };
        onCreate() { this.setMaxClients(0) }
        onJoin() { return 'in' }
        onMatchStart() { this.setMaxClients(0) }");
    let solo = json!({ "mode": "Game.solo" });
    let (ann, cat) = (connect(&app, "ann").await, connect(&app, "cat").await);
    let (mut of_ann, of_cat) = (search(&ann, &solo), search(&cat, &solo));
    let key = reach(&mut of_ann, "found").await;
    let mut room = ann.sync("Game.joinExisting", &key);
    assert_eq!(ask(&cat, "joinExisting", &key).await, "in");
    started(&mut room).await;

    drop(of_cat);
    drop(cat);
    pass(120).await;
    let cat = connect(&app, "cat").await;
    assert_eq!(reach(&mut search(&cat, &solo), "started").await, key);
    assert_eq!(ask(&cat, "joinExisting", &key).await, "in");
}

#[tokio::test(start_paused = true)]
async fn a_match_whose_start_keeps_failing_ends_and_frees_its_players() {
    let (log, _guard) = Log::capture();
    let app = app("static options = { queues: { solo: {} } }; onMatchStart() { throw new Error('no map') }");
    let solo = json!({ "mode": "Game.solo" });
    let (ann, cat) = (connect(&app, "ann").await, connect(&app, "cat").await);
    let (mut of_ann, _of_cat) = (search(&ann, &solo), search(&cat, &solo));
    let key = reach(&mut of_ann, "found").await;
    let room = ann.sync::<Value>("Game.joinExisting", &key);
    ask(&cat, "joinExisting", &key).await;

    tokio::time::timeout(Duration::from_secs(20), room.ended()).await.unwrap();
    assert_eq!(room.get().unwrap()["hasStarted"], false);
    log.assert_has("its `onMatchStart` keeps failing");
    for client in [&ann, &cat] {
        assert_eq!(client.request::<Value>("CurrentMatch.find", ()).await.unwrap(), Value::Null);
    }
}

#[tokio::test(start_paused = true)]
async fn a_declined_match_ends_without_a_start_and_the_other_player_keeps_waiting() {
    let app = app(RANKED);
    let solo = json!({ "mode": "Game.solo" });
    let (ann, cat) = (connect(&app, "ann").await, connect(&app, "cat").await);
    let (mut of_ann, of_cat) = (search(&ann, &solo), search(&cat, &solo));
    let key = reach(&mut of_ann, "found").await;
    let mut room = ann.sync("Game.joinExisting", &key);
    assert_eq!(until(&mut room, |_| true).await["hasStarted"], false);

    drop(of_cat);
    reach(&mut of_ann, "waiting").await;
    assert_eq!(ask(&cat, "joinExisting", &key).await, 404);
}

#[tokio::test(start_paused = true)]
async fn a_search_in_an_unknown_mode_is_told_the_modes() {
    let app = app(RANKED);
    let ann = connect(&app, "ann").await;
    let error = ann.request::<Value>("Queue.wait", &json!({ "mode": "Game.sol" })).await.unwrap_err();
    let message = error.to_string();
    assert!(message.contains("unknown mode Game.sol; the modes are"), "{message}");
    assert!(message.contains("Game.solo"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn a_stop_without_a_store_reports_no_lost_deadline_for_a_users_record() {
    let (log, _guard) = Log::capture();
    let app = app("static options = { maxClients: 2 }");
    let ann = connect(&app, "ann").await;
    assert!(ask(&ann, "find", json!({})).await.is_string());

    app.local().await.unwrap().stop().await;
    assert!(!log.has("dropped a deadline"));
}

#[tokio::test(start_paused = true)]
async fn a_queue_rejects_what_its_class_does_not_allow() {
    let (log, _guard) = Log::capture();
    let app = app(RANKED);
    for (name, options, code) in [
        ("ann", json!({ "mode": "Game.solo", "token": "wrong" }), 403),
        ("ann", json!({ "mode": "solo" }), 400),
        ("ann", json!({ "mode": "Game.solo", "party": { "id": "ducks", "size": 2 } }), 400),
        ("odd", json!({ "mode": "Game.solo" }), 500),
    ] {
        let error = connect(&app, name).await.request::<Value>("Queue.wait", &options).await.unwrap_err();
        assert!(
            matches!(error, dunlin::CallError::Server { code: found, .. } if found == code),
            "{options}: {error}"
        );
    }
    log.assert_has("`ratingOf` must return a number from -1e9 to 1e9, but it returned a string");

    let ann = connect(&app, "ann").await;
    assert_eq!(ask(&ann, "find", ()).await, 400);
    assert_eq!(ask(&ann, "queue:line_up", ()).await, 404);
}

#[test]
fn a_mistake_in_a_queue_is_named_at_startup() {
    let with = |options: &str, rest: &str| game(&format!("static options = {{ {options} }}; {rest}"));
    let start = "onMatchStart() {}";
    for (source, wanted) in [
        (with("queues: { a: {} }", ""), "`queues` needs `onMatchStart"),
        (with("queues: { a: { size: 2 } }", start), "unknown field `size`"),
        (with("queues: { 'a.b': {} }", start), "the name `a.b` must be"),
        (with("queues: { a: { teams: 0 } }", start), "`queues.a`: `teams` and `teamSize` must be at least 1"),
        (
            with("maxClients: 2, queues: { a: { teamSize: 2 } }", start),
            "a match has 4 players, but `maxClients` is 2",
        ),
        (with("queues: { a: { range: 9 } }", start), "need `static ratingOf(client, mode)`"),
        (with("queues: { a: {} }", "onMatchStart() {} ratingOf() {}"), "`ratingOf` must be static"),
        (
            with("queues: { a: {} }", "onMatchStart() {} sync = { hasStarted: () => 1 }"),
            "a part named `hasStarted`",
        ),
        (
            with("queues: { a: {} }", start) + " export class Queue extends Room {}",
            "rename the class `Queue`",
        ),
        (with("maxSpectators: 5", "messages = { watch() {} }"), "`watch` has the name of a built-in route"),
    ] {
        let error = Project::new(&source).load(false).unwrap_err().to_string();
        assert!(error.starts_with("rooms.ts:") && error.contains(wanted), "{source}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_match_keeps_its_lineup_and_starts_after_a_restart() {
    // A real server saved these bytes just before `onMatchStart`. Never regenerate them.
    let store = Store::default();
    store.0.lock().insert("a".to_owned(), Some(include_str!("../stored-match.json").into()));
    let app = app(RANKED).room_store(store);

    let ann = connect(&app, "ann").await;
    assert_eq!(teams_of(&started(&mut ann.sync("Game.joinExisting", "a")).await), [["ann"], ["cat"]]);
    pass(40).await;
    assert_eq!(ask(&connect(&app, "eve").await, "joinExisting", "a").await, 403);
}

#[tokio::test(start_paused = true)]
async fn rooms_have_no_spectators_and_no_lobby_by_default() {
    let app = app("");
    let ann = join(&app, "ann", "a").await;
    assert_eq!(ask(&connect(&app, "eve").await, "watch", "a").await, 404);
    assert!(ann.request::<Value>("Game:lobby.watch", query(false, &json!({}))).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_lobby_shows_what_its_query_selects_and_ends_with_its_last_watcher() {
    let app = app("static options = { publicList: true, maxClients: 2 };
        static onAuth(client, _, method) { return method !== 'list' || client.userId !== 'eve' }
        onCreate() { if (this.key !== 'secret') this.setInfo({ map: this.key[0] }) }");
    let mut players = Vec::new();
    for (name, key) in [("ann", "a1"), ("bob", "a2"), ("cat", "b1"), ("dan", "secret")] {
        players.push(join(&app, name, key).await);
    }
    let keys = |view: &Value| view["rooms"].as_object().unwrap().keys().cloned().collect::<Vec<_>>();

    let yan = connect(&app, "yan").await;
    let mut all = watch_rooms(&yan, false, &json!({}));
    let mut vacant = watch_rooms(&yan, true, &json!({ "map": "a" }));
    assert_eq!(keys(&until(&mut all, |_| true).await), ["a1", "a2", "b1"]);
    assert_eq!(keys(&until(&mut vacant, |_| true).await), ["a1", "a2"]);

    players.push(join(&app, "fay", "a1").await);
    until(&mut vacant, |view| keys(view) == ["a2"]).await;
    let full = json!({ "key": "a1", "clients": 2, "maxClients": 2, "info": { "map": "a" } });
    until(&mut all, |view| view["rooms"]["a1"] == full).await;

    let eve = connect(&app, "eve").await;
    assert!(eve.request::<Value>("Game:lobby.watch", query(false, &json!({}))).await.is_err());
    let long = query(false, &json!({ "map": "x".repeat(200) }));
    assert!(yan.request::<Value>("Game:lobby.watch", long).await.is_err());
    let unlike_its_key = json!({ "room": "[false,{}]", "filter": { "map": "a" } });
    assert!(yan.request::<Value>("Game:lobby.watch", unlike_its_key).await.is_err());

    drop((all, vacant));
    pass(5).await;
    let rooms = app.local().await.unwrap().open_rooms();
    assert!(rooms.iter().all(|room| **room.service() == *"Game"), "{rooms:?}");
}

#[tokio::test(start_paused = true)]
async fn a_room_whose_players_are_offline_is_found_only_if_no_other_can_open() {
    for (options, is_found) in [("maxClients: 2", false), ("maxClients: 2, serverCreates: true", true)] {
        let source = game(&format!("static options = {{ {options} }}; onCreate() {{ this.setInfo({{}}) }}"));
        let mut cluster = dunlin::TestCluster::new();
        cluster.start("host", Project::new(&source).load(false).unwrap().mount(gate())).await.unwrap();
        cluster.start("gate", gate()).await.unwrap();
        cluster.node("host").rooms().call::<Value>("Game.join", "a").await.unwrap();
        let ann = cluster.node("gate").connect_with(user("ann")).await.unwrap();
        ask(&ann, "join", "a").await;

        cluster.kill("gate");
        pass(20).await;
        let bob = cluster.node("host").connect_with(user("bob")).await.unwrap();
        let key = ask(&bob, "find", ()).await;
        assert!(key.is_string() && (key == "a") == is_found, "{options}: {key}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_rooms_of_the_guide_are_found_and_finish_when_a_player_leaves() {
    let guide = include_str!("../../../../../docs/matchmaking.md");
    let load =
        |block: &str| Project::new(block.split_once("```").unwrap().0).load(false).unwrap().mount(gate());
    let [tables, duels] =
        guide.split("```ts\n").skip(1).map(load).collect::<Vec<_>>().try_into().ok().unwrap();

    let ann = connect(&tables, "ann").await;
    let key: Value = ann.request("Table.find", json!({ "filter": { "mode": "race" } })).await.unwrap();
    until(&mut ann.sync("Table.joinExisting", &key), |view| view["players"] == json!(["ann"])).await;

    let ranked = json!({ "mode": "Duel.ranked" });
    let (ann, bob) = (connect(&duels, "ann").await, connect(&duels, "bob").await);
    let (mut of_ann, _of_bob) = (search(&ann, &ranked), search(&bob, &ranked));
    let key = reach(&mut of_ann, "found").await;
    let mut room = ann.sync("Duel.joinExisting", &key);
    bob.request::<Value>("Duel.joinExisting", &key).await.unwrap();
    assert_eq!(started(&mut room).await["game"]["teams"], json!([["ann"], ["bob"]]));

    bob.leave_room("Duel", None).await.unwrap();
    room.ended().await;
    assert_eq!(room.get().unwrap()["game"]["loser"], "bob");
}
