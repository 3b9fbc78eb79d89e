//! Who may open, find, list and join a room, on either engine.

use dunlin::{App, LocalClient};
use serde_json::{Value, json};

use crate::lifecycle::cluster_with;
use crate::rig::{Log, Project, Store, app, ask, game, gate, join, pass, user};

const FALSY: &str = "static options = { publicList: true };
    static async onAuth(_, { at }) { return [undefined, null, '', 0, NaN, false, [], true][at] }";

async fn connect(app: &App, name: &str) -> LocalClient {
    app.connect_with(user(name)).await.unwrap()
}

/// Adds a lobby whose `join` makes the call that it is sent.
fn with_lobby(members: &str) -> App {
    let lobby =
        "export class Lobby extends Room { onJoin(_, { route, body }) { return this.call(route, body) } }";
    Project::new(&format!("{}\n{lobby}", game(members))).load(false).unwrap().mount(gate())
}

async fn call_as_server(client: &LocalClient, route: &str, body: Value) -> Value {
    client.request("Lobby.join", json!({ "room": "lobby", "route": route, "body": body })).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn every_falsy_or_empty_result_of_on_auth_closes_every_entry_point() {
    let (log, _guard) = Log::capture();
    let app = app(FALSY);
    let ann = connect(&app, "ann").await;

    for method in ["join", "joinExisting", "create", "find", "list"] {
        let admitted = ask(&ann, method, json!({ "room": "a", "at": 7 })).await;
        assert!(!admitted.is_number(), "{method}: {admitted}");

        let eve = connect(&app, "eve").await;
        for at in 0..7 {
            assert_eq!(ask(&eve, method, json!({ "room": "a", "at": at })).await, 403, "{method} {at}");
        }
    }
    log.assert_has("return a truthy value to admit a client");
}

#[tokio::test(start_paused = true)]
async fn find_takes_its_filter_only_from_filter() {
    let app = app("static options = { publicList: true }");
    let ann = connect(&app, "ann").await;
    let bob = connect(&app, "bob").await;

    let key = ask(&ann, "find", json!({ "token": "Ann's" })).await;
    assert_eq!(ask(&bob, "find", json!({ "token": "Bob's" })).await, key);
    pass(3).await;
    assert_eq!(ask(&bob, "list", ()).await[0]["info"], json!({}));

    let filtered = ask(&bob, "find", json!({ "filter": { "mode": "x" } })).await;
    assert!(filtered.is_string() && filtered != key);
    assert_eq!(ask(&bob, "find", "x").await, 400);
}

#[tokio::test(start_paused = true)]
async fn on_create_takes_no_client_for_the_server() {
    let app = with_lobby(
        "onCreate(_, caller) { this.state.by = [caller.isServer, caller.userId, caller.claims.name] }
        onJoin() { return this.state.by }",
    );
    let ann = connect(&app, "ann").await;

    let found = ask(&ann, "find", json!({ "filter": { "ranked": true } })).await;
    assert_eq!(ask(&ann, "join", found).await, json!([false, null, null]));
    let created = ask(&ann, "create", ()).await;
    assert_eq!(ask(&ann, "join", created).await, json!([false, "ann", "ann"]));
    assert_eq!(ask(&ann, "join", "new").await, json!([false, "ann", "ann"]));
    let ranked = call_as_server(&ann, "Game.create", Value::Null).await;
    assert_eq!(ask(&ann, "join", ranked).await, json!([true, null, null]));
}

#[tokio::test(start_paused = true)]
async fn clients_enter_but_never_open_rooms_that_the_server_creates() {
    let app = with_lobby(
        "static options = { serverCreates: true }; onCreate() { this.setListed(true) }
        onJoin() { return this.key }",
    );
    let ann = connect(&app, "ann").await;
    assert_eq!(ask(&ann, "create", ()).await, 403);
    assert_eq!(ask(&ann, "find", ()).await, 403);
    assert_eq!(ask(&ann, "join", "a").await, 404);

    call_as_server(&ann, "Game.join", json!("a")).await;
    pass(3).await;
    assert_eq!(ask(&ann, "find", ()).await, "a");
    assert_eq!(ask(&ann, "join", "a").await, "a");

    let key = call_as_server(&ann, "Game.create", Value::Null).await;
    assert_eq!(ask(&ann, "join", &key).await, key);
}

#[tokio::test(start_paused = true)]
async fn a_public_list_shows_the_listed_rooms_after_a_key() {
    let app = app("static options = { publicList: true, maxClients: 4 };
        static onAuth(client, _, method) { return method === 'list' || !!client.userId }
        onCreate() { this.setInfo({ map: this.key }); this.setListed(this.key !== 'c') }");
    let _members = [join(&app, "ann", "a").await, join(&app, "bob", "b").await, join(&app, "cid", "c").await];
    let visitor = app.connect().await.unwrap();
    pass(3).await;

    let listed = |key| json!({ "key": key, "clients": 1, "maxClients": 4, "info": { "map": key } });
    assert_eq!(ask(&visitor, "list", ()).await, json!([listed("a"), listed("b")]));
    assert_eq!(ask(&visitor, "list", json!({ "after": "a" })).await, json!([listed("b")]));
    assert_eq!(ask(&visitor, "join", "a").await, 403);
}

/// Its rooms decide for themselves whether they are listed.
const LISTING: &str = "static options = { publicList: true, idle: 1000 };
    messages = { info: () => this.setInfo({}), show: (_, isListed) => this.setListed(isListed) }";

async fn listed_keys(client: &LocalClient) -> Vec<Value> {
    pass(3).await;
    ask(client, "list", ()).await.as_array().unwrap().iter().map(|room| room["key"].clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn find_offers_only_rooms_that_it_opened_or_that_listed_themselves() {
    let app = app(LISTING);
    let ann = connect(&app, "ann").await;
    let invitation = ask(&ann, "create", ()).await;
    let _bob = join(&app, "bob", "secret").await;
    let cid = join(&app, "cid", "hidden").await;
    ask(&cid, "show", false).await;
    ask(&cid, "info", ()).await;
    assert_eq!(listed_keys(&ann).await, [Value::Null; 0]);

    let eve = connect(&app, "eve").await;
    let found = ask(&eve, "find", ()).await;
    assert!(found.is_string() && ![&invitation, &json!("secret"), &json!("hidden")].contains(&&found));
    ask(&eve, "joinExisting", &found).await;
    assert_eq!(listed_keys(&ann).await, [found]);

    ask(&eve, "show", false).await;
    ask(&ann, "info", ()).await;
    pass(3).await;
    assert_eq!(ask(&connect(&app, "dan").await, "find", ()).await, invitation);
}

#[tokio::test(start_paused = true)]
async fn a_move_keeps_whether_a_room_is_listed_hidden_or_neither() {
    let (mut cluster, ann) = cluster_with(app(LISTING)).await;
    let mut others = Vec::new();
    for (key, is_listed) in [("shown", true), ("hidden", false)] {
        let client = cluster.node("gate").connect_with(user(key)).await.unwrap();
        ask(&client, "join", key).await;
        ask(&client, "show", is_listed).await;
        others.push(client);
    }

    cluster.start("new", app(LISTING)).await.unwrap();
    cluster.stop("old").await;
    assert_eq!(listed_keys(&ann).await, ["shown"]);

    ask(&ann, "info", ()).await;
    ask(&others[1], "info", ()).await;
    assert_eq!(listed_keys(&ann).await, ["a", "shown"]);
}

#[tokio::test(start_paused = true)]
async fn a_stored_room_is_listed_only_if_it_had_asked_for_that() {
    let store = Store::default();
    // Both were listed when an older release stored them, but only the first had set an info.
    let with_info = include_str!("stored-room.json").replace("Cards.", "Game.");
    store.0.lock().insert("old-info".to_owned(), Some(with_info.into()));
    store.0.lock().insert("old-silent".to_owned(), Some(include_str!("stored-deletion.json").into()));
    // The first one is full, unless it frees its stored members' seats.
    let saved = LISTING.replace("idle", "saveEvery: 300, rejoin: 0, idle");
    let members = format!("{saved}; timers = {{ turn() {{}} }}");

    let first = app(&members).room_store(store.clone());
    let clients = (join(&first, "ann", "shown").await, join(&first, "bob", "silent").await);
    ask(&clients.0, "show", true).await;
    drop(clients);
    pass(120).await;

    let second = app(&members).room_store(store);
    let mut clients = Vec::new();
    for key in ["old-info", "old-silent", "shown", "silent"] {
        let client = connect(&second, key).await;
        assert_eq!(ask(&client, "joinExisting", key).await, Value::Null, "{key}");
        clients.push(client);
    }
    assert_eq!(listed_keys(&clients[0]).await, ["old-info", "shown"]);
}

#[tokio::test(start_paused = true)]
async fn rooms_are_not_listed_to_clients_by_default() {
    let app = app("");
    assert_eq!(ask(&join(&app, "ann", "a").await, "list", ()).await, 404);
}

#[tokio::test(start_paused = true)]
async fn a_cut_emoji_reaches_every_handler_as_a_replacement_character() {
    let app = app("static onAuth(_, options) { return this.check(options) }
        static check({ name }) { if (name !== 'hi\\ufffd') throw new ApiError(418, 'not repaired'); return true }
        onCreate(options) { Game.check(options) }
        onJoin(_, options) { Game.check(options) }
        messages = { say: (_, data) => Game.check(data) }");
    let ann = connect(&app, "ann").await;

    for method in ["join", "joinExisting", "create", "find", "say"] {
        let options = r#"{"room":"a","name":"hi\ud83d","filter":{"name":"hi\ud83d"}}"#;
        let result = ann.request_raw(&format!("Game.{method}"), options).await;
        assert!(result.is_ok(), "{method}: {result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn find_and_create_share_a_limit_that_outlasts_a_reconnect() {
    let app = app("");
    for level in 0..12 {
        let method = if level % 2 == 0 { "find" } else { "create" };
        let response =
            ask(&connect(&app, "eve").await, method, json!({ "filter": { "level": level } })).await;
        assert!(if level < 10 { response.is_string() } else { response == 429 }, "{level}: {response}");
    }
}

#[tokio::test(start_paused = true)]
async fn find_leaves_no_room_open_that_hides_itself() {
    let app = app("onCreate() { this.setListed(false) }");
    assert_eq!(ask(&connect(&app, "eve").await, "find", ()).await, 500);

    pass(1).await;
    let rooms = app.local().await.unwrap().open_rooms();
    assert!(rooms.iter().all(|room| room.service().starts_with('$')), "{rooms:?}");
}

#[tokio::test(start_paused = true)]
async fn a_filter_that_no_room_can_match_is_a_bad_request_and_leaves_no_room_open() {
    let app = app("onCreate({ mode }) { this.setInfo({ mode, map: 'pond' }) }");
    let ann = connect(&app, "ann").await;
    let too_large = json!({ "mode": "x".repeat(2_000) });
    for filter in [json!({ "mood": "duel" }), json!({ "map": "moon" }), too_large] {
        assert_eq!(ask(&ann, "find", json!({ "filter": filter })).await, 400, "{filter}");
    }

    pass(1).await;
    let rooms = app.local().await.unwrap().open_rooms();
    assert!(rooms.iter().all(|room| room.service().starts_with('$')), "{rooms:?}");

    let found = ask(&ann, "find", json!({ "filter": { "mode": "duel", "map": null } })).await;
    assert!(found.is_string(), "{found}");
}
