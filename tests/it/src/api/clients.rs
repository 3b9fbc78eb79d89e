//! What commands do to clients on any gate.

use dunlin::{App, Logins, Msg, Result, service};
use serde_json::{Value, json};

use crate::api::rig::{Rig, gate, with_routes};

const GATES: [&str; 3] = ["one", "two", "three"];

/// Sends events to users and groups through each node.
async fn push_from_everywhere(app: impl Fn() -> App) {
    let rig = Rig::start(&GATES, app).await;
    let (ann, _) = rig.client("one", "ann").await;
    let (bob, session) = rig.client("three", "bob").await;
    for api in 0..GATES.len() {
        let one = json!({ "queued": 1, "refused": 0 });
        let two = json!({ "queued": 2, "refused": 0 });
        let to_user = json!({ "event": "toUser", "body": [1], "user": "ann" });
        assert_eq!(rig.post(api, "push", to_user).await, (200, one.clone()));
        let to_users = json!({ "event": "toUsers", "users": ["ann", "bob", "eve"] });
        assert_eq!(rig.post(api, "push", to_users).await, (200, two.clone()));
        let to_group = json!({ "event": "toGroup", "group": "pond" });
        assert_eq!(rig.post(api, "push", to_group).await, (200, two));
        let to_session = json!({ "event": "toSession", "session": session });
        assert_eq!(rig.post(api, "push", to_session).await, (200, one.clone()));
        let to_others = json!({ "event": "toOthers", "group": "pond", "except": [session] });
        assert_eq!(rig.post(api, "push", to_others).await, (200, one));
        let to_offline = json!({ "event": "e", "user": "eve" });
        assert_eq!(rig.post(api, "push", to_offline).await, (200, json!({ "queued": 0, "refused": 0 })));
    }
    let events = rig.events(&[&ann, &bob]).await;
    assert_eq!(events[0], ["toUser", "toUsers", "toGroup", "toOthers"].repeat(3));
    assert_eq!(events[1], ["toUsers", "toGroup", "toSession"].repeat(3));
}

#[tokio::test]
async fn event_reaches_each_session_once_on_any_gate_whichever_node_is_asked() {
    push_from_everywhere(gate).await;
}

#[tokio::test]
async fn event_reaches_each_session_once_when_the_directory_of_logins_finds_users() {
    push_from_everywhere(|| gate().logins(Logins::newest_wins())).await;
}

#[tokio::test]
async fn clients_are_counted_listed_grouped_and_kicked() {
    let rig = Rig::start(&["one", "two"], gate).await;
    let (ann, first) = rig.client("one", "ann").await;
    let (_bob, second) = rig.client("two", "bob").await;
    let online = rig.post(0, "online", json!({ "users": ["ann", "eve"] })).await;
    assert_eq!(online, (200, json!({ "users": { "ann": 1, "eve": 0 } })));

    let page = rig.post(0, "members", json!({ "group": "pond", "limit": 1 })).await.1;
    assert_eq!(page, json!({ "users": ["ann"], "next": "ann" }));
    let page = rig.post(1, "members", json!({ "group": "pond", "after": "ann" })).await.1;
    assert_eq!(page, json!({ "users": ["bob"] }));

    let mut ids = [first.clone(), second];
    ids.sort_unstable_by_key(|id| id.parse::<u64>().unwrap());
    let page = rig.post(1, "sessions", json!({ "limit": 1 })).await.1;
    assert_eq!((&page["sessions"][0]["session"], &page["next"]), (&json!(ids[0]), &json!(ids[0])));
    let page = rig.post(0, "sessions", json!({ "after": ids[0] })).await.1;
    assert_eq!(page["sessions"].as_array().unwrap().len(), 1, "{page}");
    let of_ann = rig.post(1, "sessions", json!({ "user": "ann" })).await.1;
    assert_eq!(
        (&of_ann["sessions"][0]["uid"], &of_ann["sessions"][0]["session"]),
        (&json!("ann"), &json!(first))
    );

    let one = (200, json!({ "count": 1 }));
    for _ in 0..2 {
        assert_eq!(
            rig.post(1, "join", json!({ "group": "lake", "user": "ann" })).await,
            one,
            "no error twice"
        );
    }
    assert_eq!(rig.post(0, "members", json!({ "group": "lake" })).await.1["users"], json!(["ann"]));
    assert_eq!(rig.post(1, "leave", json!({ "group": "lake", "session": first })).await, one);
    assert_eq!(rig.post(0, "members", json!({ "group": "lake" })).await.1["users"], json!([]));
    assert_eq!(rig.post(1, "kick", json!({ "user": "ann", "reason": "spam" })).await, one);
    assert!(ann.next_push().await.is_none());
}

#[tokio::test]
async fn routes_are_called_without_a_client_and_a_batch_has_a_result_for_each_command() {
    let rig = Rig::start(&["one"], gate).await;
    assert_eq!(rig.post(0, "call", json!({ "route": "Shop.twice", "body": 4 })).await, (200, json!(8)));
    let secret = rig.post(0, "call", json!({ "route": "Shop.secret" })).await;
    assert_eq!(secret, (200, json!("secret")), "only clients cannot call an internal route");
    for route in ["Shop.none", "$api.run"] {
        assert_eq!(rig.post(0, "call", json!({ "route": route })).await.0, 404, "{route}");
    }
    let (ann, _) = rig.client("one", "ann").await;
    let commands = json!({ "commands": [
        { "push": { "event": "first", "user": "ann" } },
        { "push": { "event": "nowhere" } },
        { "call": { "route": "Shop.twice", "body": 1 } },
        { "push": { "event": "last", "user": "ann" } },
    ] });
    let (status, body) = rig.post(0, "batch", commands).await;
    assert_eq!((status, &body["message"]), (424, &json!("1 of 4 commands failed")));
    let results = &body["details"]["results"];
    assert_eq!((&results[0]["queued"], &results[2]), (&json!(1), &json!(2)));
    assert_eq!(results[1]["error"]["code"], 400);
    assert_eq!(rig.events(&[&ann]).await, [["first", "last"]]);
}

#[tokio::test]
async fn same_id_at_two_nodes_acts_once() {
    let rig = Rig::start(&GATES, gate).await;
    let (ann, _) = rig.client("two", "ann").await;
    let push = |event: &str| json!({ "event": event, "user": "ann", "id": "order-7" });
    let first = rig.post(0, "push", push("paid")).await;
    assert_eq!(first, (200, json!({ "queued": 1, "refused": 0 })));
    for api in [1, 2, 0] {
        assert_eq!(rig.post(api, "push", push("paid")).await, first);
    }
    assert_eq!(rig.post(1, "push", push("cancelled")).await.0, 409);
    assert_eq!(rig.events(&[&ann]).await, [["paid"]]);
}

#[tokio::test]
async fn a_gate_that_does_not_respond_is_named_as_missing() {
    let mut rig = Rig::start(&["one"], gate).await;
    rig.cluster.start("old", gate()).await.unwrap();
    rig.cluster.cut("one", "old");
    let (_, body) = rig.post(0, "push", json!({ "event": "e", "user": "ann" })).await;
    let details = json!({ "queued": 0, "refused": 0, "missing": ["old"] });
    assert_eq!(
        body,
        json!({ "code": 424, "message": "no response from these nodes: old", "details": details })
    );
}

#[tokio::test]
async fn retry_of_a_partly_failed_batch_fails_again_and_repeats_nothing() {
    let rig = Rig::start(&GATES, gate).await;
    let (ann, _) = rig.client("two", "ann").await;
    let key = format!("Bearer {}", rig.key);
    let headers = [("authorization", &*key), ("idempotency-key", "order-7")];
    let batch = json!({ "commands": [{ "push": { "event": "paid", "user": "ann" } }, { "kick": {} }] });

    let first = rig.post_with(0, "batch", &headers, batch.clone()).await;
    assert_eq!(first.0, 424);
    assert_eq!(rig.post_with(1, "batch", &headers, batch).await, first);
    assert_eq!(rig.post_with(1, "batch", &headers, json!({ "commands": [{ "groups": {} }] })).await.0, 409);
    assert_eq!(rig.events(&[&ann]).await, [["paid"]]);
}

#[tokio::test]
async fn event_for_several_groups_or_all_clients_reaches_each_session_once() {
    let rig = Rig::start(&["one", "two"], gate).await;
    let ((ann, _), (bob, of_bob)) = (rig.client("one", "ann").await, rig.client("two", "bob").await);
    let guest = rig.cluster.connect("two").await.unwrap();
    rig.post(0, "join", json!({ "group": "lake", "user": "bob" })).await;
    for (mut push, queued) in [
        (json!({ "event": "both", "groups": ["lake", "pond", "sea"] }), 2),
        (json!({ "event": "lake", "groups": ["sea", "lake"] }), 1),
        (json!({ "event": "all", "all": true }), 3),
        (json!({ "event": "others", "all": true, "except": [of_bob] }), 2),
    ] {
        push["id"] = push["event"].clone();
        assert_eq!(rig.post(0, "push", push).await, (200, json!({ "queued": queued, "refused": 0 })));
    }
    assert_eq!(rig.events(&[&ann, &bob]).await, [["both", "all", "others"], ["both", "lake", "all"]]);
    assert_eq!(guest.next_push().await.unwrap().route, "all");
}

#[tokio::test]
async fn groups_of_all_nodes_are_listed_in_pages_with_their_sessions() {
    let rig = Rig::start(&["one", "two"], gate).await;
    let _clients = (rig.client("one", "ann").await, rig.client("two", "bob").await);
    let _without_members = rig.cluster.node("one").groups().group("empty");
    for (group, user) in [("room:b", "ann"), ("room:a", "bob"), ("room:c", "bob")] {
        rig.post(0, "join", json!({ "group": group, "user": user })).await;
    }
    for (list, page) in [
        (json!({ "limit": 2 }), json!({ "groups": { "pond": 2, "room:a": 1 }, "next": "room:a" })),
        (json!({ "after": "room:a" }), json!({ "groups": { "room:b": 1, "room:c": 1 } })),
        (json!({ "prefix": "po" }), json!({ "groups": { "pond": 2 } })),
    ] {
        assert_eq!(rig.post(0, "groups", list).await, (200, page));
    }
}

#[tokio::test]
async fn session_gets_all_attributes_of_a_command_or_none() {
    let rig = Rig::start(&["one", "two"], gate).await;
    let (ann, _) = rig.client("two", "ann").await;
    let set = async |attributes: Value| {
        let (status, _) = rig.post(0, "set", json!({ "user": "ann", "attributes": attributes })).await;
        (status, ann.request::<Value>("Me.attributes", &()).await.unwrap())
    };
    let long = "x".repeat(10_000);
    let first = json!({ "role": "guest", "z": long });
    assert_eq!(set(first.clone()).await, (200, first.clone()));
    assert_eq!(set(json!({ "role": null, "a": 1, "b": long })).await, (400, first));
    let second = json!({ "b": long, "z": 1 });
    assert_eq!(set(json!({ "role": null, "b": long, "z": 1 })).await, (200, second));
}

#[tokio::test]
async fn every_method_and_a_batch_fail_with_424_if_a_node_is_missing() {
    let mut rig = Rig::start(&["one"], gate).await;
    rig.cluster.start("far", gate()).await.unwrap();
    let (_ann, session) = rig.client("far", "ann").await;
    rig.cluster.cut("one", "far");

    let check = async |(method, body): (&str, Value)| {
        let batch = json!({ "commands": [{ method: body }] });
        let ((status, response), batch) =
            tokio::join!(rig.post(0, method, body), rig.post(0, "batch", batch));
        assert_eq!((status, &response["details"]["missing"]), (424, &json!(["far"])), "{method}: {response}");
        assert_eq!((batch.0, &batch.1["details"]["results"][0]["error"]), (424, &response), "{method}");
    };
    let commands = [
        ("push", json!({ "event": "e", "group": "pond" })),
        ("push", json!({ "event": "e", "groups": ["pond"] })),
        ("push", json!({ "event": "e", "user": "ann" })),
        ("push", json!({ "event": "e", "session": session })),
        ("push", json!({ "event": "e", "all": true })),
        ("set", json!({ "user": "ann", "attributes": {} })),
        ("online", json!({ "users": ["ann"] })),
        ("members", json!({ "group": "pond" })),
        ("groups", json!({})),
        ("sessions", json!({})),
        ("join", json!({ "group": "lake", "user": "ann" })),
        ("leave", json!({ "group": "pond", "user": "ann" })),
        ("recheck", json!({ "user": "ann" })),
        ("kick", json!({ "user": "ann" })),
    ];
    futures_util::future::join_all(commands.map(check)).await;
}

#[tokio::test]
async fn the_api_reaches_the_clients_of_a_gate_without_it() {
    let mut rig = Rig::start(&["one"], gate).await;
    rig.cluster.start("plain", gate()).await.unwrap();
    let ann = rig.cluster.connect("plain").await.unwrap();
    ann.request::<String>("Me.login", "ann").await.unwrap();

    for (method, body, field, expected) in [
        ("push", json!({ "event": "e", "groups": ["pond"] }), "queued", json!(1)),
        ("push", json!({ "event": "e", "user": "ann" }), "queued", json!(1)),
        ("push", json!({ "event": "e", "all": true }), "queued", json!(1)),
        ("set", json!({ "user": "ann", "attributes": {} }), "count", json!(1)),
        ("online", json!({ "users": ["ann"] }), "users", json!({ "ann": 1 })),
        ("members", json!({ "group": "pond" }), "users", json!(["ann"])),
        ("groups", json!({}), "groups", json!({ "pond": 1 })),
        ("kick", json!({ "user": "ann" }), "count", json!(1)),
    ] {
        let (status, response) = rig.post(0, method, body).await;
        assert_eq!((status, &response[field]), (200, &expected), "{method}");
    }
}

#[tokio::test]
async fn events_of_a_batch_reach_each_client_in_their_order() {
    for app in [gate, || gate().logins(Logins::newest_wins())] {
        let rig = Rig::start(&GATES, app).await;
        let ((ann, _), (bob, _)) = (rig.client("two", "ann").await, rig.client("three", "bob").await);
        let events: Vec<String> = (0..120).map(|number| format!("on{number}")).collect();
        let (to_group, to_users) = events.split_at(110);
        let to_users = to_users
            .iter()
            .flat_map(|event| ["ann", "bob"].map(|user| json!({ "event": event, "user": user })));
        let to_group = to_group.iter().map(|event| json!({ "event": event, "group": "pond" }));
        let commands: Vec<Value> = to_group.chain(to_users).map(|push| json!({ "push": push })).collect();
        let results = rig.post(0, "batch", json!({ "commands": commands })).await.1;
        assert_eq!(results["results"].as_array().unwrap().len(), 130);
        assert_eq!(rig.events(&[&ann, &bob]).await, [&*events; 2]);
    }
}

#[tokio::test]
async fn a_call_without_a_client_leaves_no_user_or_group() {
    let rig = Rig::start(&["one"], || with_routes(App::for_tests())).await;
    assert_eq!(rig.post(0, "call", json!({ "route": "Me.login", "body": "ann" })).await.0, 500);
    assert_eq!(rig.post(0, "online", json!({ "users": ["ann"] })).await.1, json!({ "users": { "ann": 0 } }));
    assert_eq!(rig.post(0, "groups", json!({})).await.1, json!({ "groups": {} }));
}

#[tokio::test]
async fn a_call_from_another_node_leaves_no_user_or_group() {
    let mut rig = Rig::start(&["one"], App::for_tests).await;
    rig.cluster
        .start("back", dunlin_api::ServerApi::server_api(with_routes(App::for_tests())))
        .await
        .unwrap();
    assert_eq!(rig.post(0, "call", json!({ "route": "Me.login", "body": "ann" })).await.0, 500);
    assert_eq!(rig.post(0, "online", json!({ "users": ["ann"] })).await.1, json!({ "users": { "ann": 0 } }));
    assert_eq!(rig.post(0, "groups", json!({})).await.1, json!({ "groups": {} }));
}

#[tokio::test]
async fn a_recheck_reaches_another_node_and_needs_a_user() {
    let rig = Rig::start(&["one", "two"], gate).await;
    let (ann, _) = rig.client("one", "7").await;
    for invalid in [json!({}), json!({ "user": "" }), json!({ "user": null }), json!({ "session": "1" })] {
        assert_eq!(rig.post(1, "recheck", invalid).await.0, 400);
    }

    assert_eq!(rig.post(1, "recheck", json!({ "user": 7 })).await, (200, json!({ "count": 1 })));
    ann.closed().await;

    let batch = json!({ "commands": [{ "recheck": { "user": "bob" } }] });
    assert_eq!(rig.post(0, "batch", batch).await.1, json!({ "results": [{ "count": 0 }] }));
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Table;

#[service(room)]
impl Table {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn rooms_lists_a_users_seats_whichever_node_is_asked() {
    let rig = Rig::start(&GATES, || gate().rooms::<Table>()).await;
    let (ann, _) = rig.client("one", "7").await;
    ann.request::<()>("Table.join", "pond").await.unwrap();

    let seats = json!({ "rooms": [{ "service": "Table", "key": "pond", "connected": true }] });
    for api in 0..GATES.len() {
        assert_eq!(rig.post(api, "rooms", json!({ "user": 7 })).await, (200, seats.clone()));
    }
    let batch = json!({ "commands": [{ "rooms": { "user": "bob" } }] });
    assert_eq!(rig.post(0, "batch", batch).await, (200, json!({ "results": [{ "rooms": [] }] })));
    assert_eq!(rig.post(0, "rooms", json!({ "user": "" })).await.0, 400);
}
