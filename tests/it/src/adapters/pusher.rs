//! Pusher sockets: signatures, channel types, client events, sign-in and bad input.

use dunlin_api::Pusher;
use serde_json::{Value, json};

use crate::adapters::socket::{Socket, ask, query, request, sign, trigger};
use crate::adapters::support::{Nodes, Wire, app, app_with, pause, publish, pusher};

const NOTHING: [&str; 0] = [];

#[tokio::test(start_paused = true)]
async fn a_connection_is_rejected_after_its_upgrade_with_the_code_of_the_cause() {
    let app = app();
    let strict = app_with(Pusher { origins: vec!["https://other.example".to_owned()], ..pusher() });
    for (app, path, code) in
        [(&app, "/app/other", 4001), (&app, "/app/key?protocol=3", 4007), (&strict, "/app/key", 4009)]
    {
        let mut socket = Socket::over(Wire::open(&app.local().await.unwrap()).unwrap(), path, &[]).await;
        assert_eq!(
            (socket.take().await[0]["data"]["code"].as_u64(), socket.close_code),
            (Some(code.into()), Some(code))
        );
    }
    let node = app.local().await.unwrap();
    let mut java =
        Socket::over(Wire::open(&node).unwrap(), "/app/key?client=java-client&protocol=5", &[]).await;
    java.send(json!({"event": "pusher:ping"})).await;
    assert_eq!(java.shown().await, ["pusher:pong={}"]);
    assert_ne!(java.id, Socket::connect(&node).await.id);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_client_that_only_replies_to_pings_stays_and_a_silent_one_is_closed() {
    let app = app();
    let node = app.local().await.unwrap();
    let (mut quiet, mut silent) = (Socket::connect(&node).await, Socket::connect(&node).await);
    for _ in 0..300 {
        pause(30.0).await;
        quiet.take().await;
    }
    silent.take().await;
    assert_eq!((quiet.close_code, quiet.wire.is_closed, silent.close_code), (None, false, Some(4200)));
}

#[tokio::test(start_paused = true)]
async fn a_client_is_counted_under_its_protocol_until_it_disconnects() {
    let app = app();
    let node = app.local().await.unwrap();
    let socket = Socket::connect(&node).await;
    assert_eq!(Vec::from_iter(node.clients_by_protocol()), [("native", 0), ("pusher", 1)]);
    drop(socket);
    pause(30.0).await;
    assert_eq!(node.clients_by_protocol()["pusher"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_signature_for_another_socket_channel_or_user_gives_nothing() {
    let app = app();
    let node = app.local().await.unwrap();
    let (mut socket, other) = (Socket::connect(&node).await, Socket::connect(&node).await);
    let (id, ann, bob) = (socket.id.clone(), r#"{"user_id":"ann"}"#, r#"{"user_id":"bob"}"#);
    let auth = |text: String| json!(format!("key:{}", sign(&text)));
    for (channel, auth, data, status) in [
        ("private-a", Value::Null, None, 401),
        ("private-a", json!(sign(&format!("{id}:private-a"))), None, 401),
        ("private-a", auth(format!("{}:private-a", other.id)), None, 401),
        ("private-encrypted-a", auth(format!("{id}:private-a")), None, 401),
        ("presence-a", auth(format!("{id}:presence-a:{ann}")), Some(bob), 401),
        ("presence-a", auth(format!("{id}:presence-a")), Some(ann), 401),
        ("presence-a", auth(format!("{id}:presence-a")), None, 400),
        ("presence-a", auth(format!("{id}:presence-a:[]")), Some("[]"), 400),
        ("private-a", auth(format!("{id}:private-a:7")), Some("7"), 400),
        ("#server-to-user-ann", Value::Null, None, 403),
    ] {
        socket.send(json!({"event": "pusher:subscribe", "data": {"channel": channel, "auth": auth, "channel_data": data}})).await;
        trigger(&node, json!({"name": "n", "channel": channel, "data": "secret"})).await;
        let got = socket.take().await;
        let rejection = (&got[0]["event"], &got[0]["channel"], &got[0]["data"]["status"], got.len());
        assert_eq!(rejection, (&json!("pusher:subscription_error"), &json!(channel), &json!(status), 1));
    }
    let native = node.connect_with(dunlin::ClientConfig::default()).await.unwrap();
    let forged = json!({"key": "public", "last": 9, "data": {"ticket": sign("ticket of the session 1"), "socket": "1.1"}});
    assert!(
        native
            .request::<Value>("$channel:pusher.subscribe", forged)
            .await
            .unwrap_err()
            .to_string()
            .contains("403")
    );
    assert!(native.request::<Value>("$pusher.sign_in", "ann").await.unwrap_err().to_string().contains("404"));
}

#[tokio::test(start_paused = true)]
async fn two_tabs_on_two_gates_are_one_member_and_events_skip_their_sender() {
    let nodes = Nodes::start(app).await;
    let [a, b, c] = ["a", "b", "c"].map(|name| nodes.node(name));
    let (mut bob, mut ann, mut tab) =
        (Socket::connect(&a).await, Socket::connect(&b).await, Socket::connect(&c).await);
    bob.subscribe("presence-room", Some("bob")).await;
    ann.subscribe("presence-room", Some("ann")).await;
    tab.ask("presence-room", Some("ann")).await;
    let presence =
        json!({"count": 2, "ids": ["ann", "bob"], "hash": {"ann": {"name": "ANN"}, "bob": {"name": "BOB"}}});
    assert_eq!(tab.take().await[0]["data"]["presence"], presence);
    assert_eq!(bob.shown().await, [r#"member_added={"user_id":"ann","user_info":{"name":"ANN"}}"#]);
    let counts = json!({"occupied": true, "user_count": 2, "subscription_count": 3});
    assert_eq!(query(&a, "/channels/presence-room", "&info=user_count,subscription_count").await, counts);
    assert_eq!(
        query(&b, "/channels/presence-room/users", "").await,
        json!({"users": [{"id": "ann"}, {"id": "bob"}]})
    );
    for node in [&a, &b, &c] {
        let list = query(node, "/channels", "&filter_by_prefix=presence-&info=user_count").await;
        assert_eq!(list, json!({"channels": {"presence-room": {"user_count": 2}}}));
    }

    trigger(&c, json!({"name": "n", "channel": "presence-room", "data": "no JSON", "socket_id": ann.id}))
        .await;
    ann.send(json!({"event": "client-typing", "channel": "presence-room", "data": {"at": 1}})).await;
    let expected = [
        json!({"event": "n", "channel": "presence-room", "data": "no JSON"}),
        json!({"event": "client-typing", "channel": "presence-room", "data": {"at": 1}, "user_id": "ann"}),
    ];
    assert_eq!(
        (bob.take().await, tab.take().await, ann.take().await),
        (expected.to_vec(), expected.to_vec(), vec![])
    );

    tab.close().await;
    assert_eq!(bob.shown().await, NOTHING);
    ann.close().await;
    assert_eq!(bob.shown().await, [r#"member_removed={"user_id":"ann"}"#]);
    bob.send(json!({"event": "pusher:unsubscribe", "data": {"channel": "presence-room"}})).await;
    assert_eq!((bob.shown().await.len(), query(&a, "/channels", "").await), (0, json!({"channels": {}})));
}

#[tokio::test(start_paused = true)]
async fn client_events_need_their_kind_of_channel_and_have_a_rate() {
    let app = app();
    let node = app.local().await.unwrap();
    let (mut ann, mut bob) = (Socket::connect(&node).await, Socket::connect(&node).await);
    for channel in ["public", "private-encrypted-a", "private-a"] {
        ann.subscribe(channel, None).await;
        bob.subscribe(channel, None).await;
    }
    bob.subscribe("private-b", None).await;
    for channel in ["public", "private-encrypted-a", "private-b"].into_iter().chain(["private-a"; 12]) {
        ann.send(json!({"event": "client-n", "channel": channel, "data": channel})).await;
    }
    assert_eq!(ann.take().await.iter().map(|error| &error["data"]["code"]).collect::<Vec<_>>(), [4301; 5]);
    assert_eq!((bob.shown().await, ann.close_code), (vec![r#"client-n="private-a""#.to_owned(); 10], None));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_cache_channel_sends_its_last_event_of_half_an_hour_and_others_open_for_none() {
    let app = app();
    let node = app.local().await.unwrap();
    // Until then, the only node resets each client because of its restart.
    pause(91.0).await;
    let long = format!("private-cache-{}", "x".repeat(186));
    for channel in ["cache-a", "private-encrypted-cache-a", &long] {
        assert_eq!(Socket::connect(&node).await.subscribe(channel, None).await, ["pusher:cache_miss={}"]);
        for number in ["1", "2"] {
            trigger(&node, json!({"name": "n", "channels": [channel, "absent"], "data": number})).await;
        }
        pause(1_700.0).await;
        assert_eq!(Socket::connect(&node).await.subscribe(channel, None).await, ["n=2"]);
        pause(200.0).await;
        assert_eq!(Socket::connect(&node).await.subscribe(channel, None).await, ["pusher:cache_miss={}"]);
    }
    assert!(node.open_rooms().iter().all(|room| room.key() != "absent"));
}

#[tokio::test(start_paused = true)]
async fn names_that_are_no_keys_work_like_others_and_rust_publishes_by_the_key() {
    let app = app();
    let node = app.local().await.unwrap();
    let mut socket = Socket::connect(&node).await;
    let names =
        ["a_-=@,.;9".to_owned(), "x".repeat(128), "x".repeat(129), "x".repeat(200), "a~b:c d\n".to_owned()];
    for name in &names {
        socket.subscribe(name, None).await;
        trigger(&node, json!({"name": "n", "channel": name, "data": "1"})).await;
        assert_eq!(socket.take().await, [json!({"event": "n", "channel": name, "data": 1})]);
    }
    let listed = query(&node, "/channels", "").await;
    assert!(names.iter().all(|name| listed["channels"][name] == json!({})), "{listed}");
    publish(&node, "pusher:a_-=@,.;9", "n", json!({"order": 7})).await;
    assert_eq!(socket.shown().await, [r#"n={"order":7}"#]);
}

#[tokio::test(start_paused = true)]
async fn a_user_who_has_signed_in_gets_own_events_and_can_be_disconnected_from_any_node() {
    let nodes = Nodes::start(|| app().logins(dunlin::Logins::newest_wins())).await;
    let (mut sockets, user) = (Vec::new(), r#"{"id":7,"user_info":true}"#);
    for name in ["a", "b"] {
        let mut socket = Socket::connect(&nodes.node(name)).await;
        for (signed, response) in [("{}", "pusher:error"), (user, "pusher:signin_success")] {
            let auth = format!("key:{}", sign(&format!("{}::user::{signed}", socket.id)));
            socket.send(json!({"event": "pusher:signin", "data": {"auth": auth, "user_data": user}})).await;
            assert_eq!(socket.take().await[0]["event"], response);
        }
        socket.subscribe("#server-to-user-7", None).await;
        socket.ask("presence-room", None).await;
        assert_eq!(socket.take().await[0]["data"]["presence"]["hash"], json!({"7": true}));
        sockets.push(socket);
    }
    trigger(&nodes.node("c"), json!({"name": "n", "channels": ["#server-to-user-7"], "data": "1"})).await;
    assert_eq!(
        ask(&nodes.node("c"), &request("POST", "/users/7/terminate_connections", "", "{}")).await.0,
        200
    );
    for mut socket in sockets {
        assert_eq!((&*socket.shown().await[0], socket.close_code), ("n=1", Some(4009)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_ban_closes_a_connection_that_was_in_presence_as_another_user_first() {
    let nodes = Nodes::start(app).await;
    let (mut shared, mut own) =
        (Socket::connect(&nodes.node("a")).await, Socket::connect(&nodes.node("a")).await);
    own.subscribe("presence-own", Some("ann")).await;
    shared.subscribe("presence-first", Some("ann")).await;
    shared.subscribe("presence-second", Some("bob")).await;

    let ban = request("POST", "/users/bob/terminate_connections", "", "{}");
    assert_eq!(ask(&nodes.node("c"), &ban).await.0, 200);
    shared.take().await;
    own.take().await;
    assert_eq!((shared.close_code, own.close_code), (Some(4009), None));
}

#[tokio::test(start_paused = true)]
async fn a_ban_fails_if_it_misses_a_gate_and_still_closes_the_other_connections() {
    let nodes = Nodes::start(app).await;
    let mut reachable = Socket::connect(&nodes.node("a")).await;
    let mut cut_off = Socket::connect(&nodes.node("b")).await;
    reachable.subscribe("presence-room", Some("bob")).await;
    cut_off.subscribe("presence-room", Some("bob")).await;

    let ban = request("POST", "/users/bob/terminate_connections", "", "{}");
    nodes.cluster.cut("b", "c");
    assert_eq!(ask(&nodes.node("c"), &ban).await.0, 503);
    reachable.take().await;
    assert_eq!(reachable.close_code, Some(4009));

    nodes.cluster.heal();
    pause(2.0).await;
    assert_eq!(ask(&nodes.node("c"), &ban).await.0, 200);
    cut_off.take().await;
    assert_eq!(cut_off.close_code, Some(4009));
}

#[tokio::test(start_paused = true)]
async fn any_message_gets_a_response_of_the_protocol_and_only_a_long_one_ends_the_connection() {
    let app = app();
    let node = app.local().await.unwrap();
    let (mut socket, mut random) = (Socket::connect(&node).await, fastrand::Rng::with_seed(1));
    let events = ["pusher:subscribe", "pusher:unsubscribe", "pusher:signin", "client-a", "other", ""];
    let values = [
        json!(null),
        json!(1),
        json!(""),
        json!("a"),
        json!("private-a"),
        json!("#"),
        json!("{"),
        json!([]),
        json!({}),
    ];
    let mut errors = 0;
    for _ in 0..3_000 {
        let fields = ["channel", "auth", "channel_data", "user_data"]
            .map(|name| (name.to_owned(), random.choice(&values).unwrap().clone()));
        let data = Value::Object(fields.into_iter().filter(|_| random.u8(..4) > 0).collect());
        let data = if random.bool() { data } else { data.to_string().into() };
        let text = json!({"event": random.choice(events), "channel": random.choice(&values), "data": data})
            .to_string();
        socket.send(&text[..if random.u8(..8) == 0 { random.usize(..text.len()) } else { text.len() }]).await;
        errors += socket
            .take()
            .await
            .iter()
            .filter(|message| message["event"].as_str().unwrap().ends_with("error"))
            .count();
    }
    assert!(errors > 2_000 && socket.close_code.is_none() && node.stats().panics == 0);
    socket.send("x".repeat(70_000)).await;
    socket.take().await;
    assert_eq!(socket.close_code, Some(1009));
}

#[tokio::test(start_paused = true)]
async fn a_recheck_makes_a_user_who_has_signed_in_reconnect_without_a_loss() {
    let nodes = Nodes::start(app).await;
    let mut socket = Socket::connect(&nodes.node("a")).await;
    let user = r#"{"id":7}"#;
    let auth = format!("key:{}", sign(&format!("{}::user::{user}", socket.id)));
    socket.send(json!({"event": "pusher:signin", "data": {"auth": auth, "user_data": user}})).await;
    assert_eq!(socket.take().await[0]["event"], "pusher:signin_success");
    socket.subscribe("private-a", None).await;

    assert_eq!(nodes.node("b").users().recheck("7").await.unwrap().count, 1);
    socket.take().await;
    assert_eq!(socket.close_code, Some(4100));

    trigger(&nodes.node("c"), json!({"name": "n", "channels": ["private-a"], "data": "1"})).await;
    let mut next = Socket::connect(&nodes.node("b")).await;
    next.ask("private-a", None).await;
    assert!(next.shown().await.contains(&"n=1".to_owned()));
}
