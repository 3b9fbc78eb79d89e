//! Who may open, find, list and join a room, on either engine.

use dunlin::{App, LocalClient};
use serde_json::{Value, json};

use crate::rig::{Log, Project, app, ask, game, gate, join, pass, user};

const FALSY: &str = "static options = { publicList: true };
    static async onAuth(_, { at }) { return [undefined, null, '', 0, NaN, false, true][at] }";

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
async fn every_falsy_result_of_on_auth_closes_every_entrance() {
    let (log, _guard) = Log::capture();
    let app = app(FALSY);
    let ann = connect(&app, "ann").await;

    for method in ["join", "joinExisting", "create", "find", "list"] {
        let admitted = ask(&ann, method, json!({ "room": "a", "at": 6 })).await;
        assert!(!admitted.is_number(), "{method}: {admitted}");

        let eve = connect(&app, "eve").await;
        for at in 0..6 {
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
    let app = with_lobby("static options = { serverCreates: true }; onJoin() { return this.key }");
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
        let result = ann.request_raw(&format!("Game.{method}"), r#"{"room":"a","name":"hi\ud83d"}"#).await;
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
async fn find_leaves_no_room_of_an_unlisted_class_open() {
    let app = app("static options = { unlisted: true }");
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
