//! Several Pusher applications in one cluster: their secrets and limits, and what teams migrating from Reverb
//! and Soketi expect.

use std::time::{SystemTime, UNIX_EPOCH};

use dunlin::{App, ClusterConfig, Node, TestCluster};
use dunlin_api::values::{Limit, Size};
use dunlin_api::{Pusher, PusherLimits};
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use serde_json::{Value, json};

use crate::adapters::socket::{Socket, ask, query, request, sign, sign_with, trigger};
use crate::adapters::support::{Nodes, SECRET, Wire, app, app_with, pause, publish, pusher};

const NOTHING: [&str; 0] = [];

const BLOG_SECRET: &str = "the blog's secret";

fn blog() -> Pusher {
    Pusher::new("8", "blog", BLOG_SECRET).named("blog")
}

fn secret_of(key: &str) -> &'static str {
    if key == "blog" { BLOG_SECRET } else { SECRET }
}

async fn connect(node: &Node, path: &str) -> Socket {
    Socket::over(Wire::open(node).unwrap(), path, &[]).await
}

/// A request to the second application without a body. The parameters are sorted, and begin with `&`.
async fn ask_blog(node: &Node, method: &str, path: &str, parameters: &str) -> (u16, Value) {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let query = format!("auth_key=blog&auth_timestamp={time}{parameters}");
    let signature = sign_with(BLOG_SECRET, &format!("{method}\n/apps/8{path}\n{}", query.to_lowercase()));
    ask(node, &format!("{method} /apps/8{path}?{query}&auth_signature={signature} HTTP/1.1\r\n\r\n")).await
}

/// Subscribes to `presence-a` with the signature of an application, and returns the data of the response.
async fn join(socket: &mut Socket, key: &str, user: Value) -> Value {
    let (data, channel) = (user.to_string(), "presence-a");
    let auth = format!("{key}:{}", sign_with(secret_of(key), &format!("{}:{channel}:{data}", socket.id)));
    let data = json!({"channel": channel, "auth": auth, "channel_data": data});
    socket.send(json!({"event": "pusher:subscribe", "data": data})).await;
    socket.wire.read().await;
    socket.take().await[0]["data"].clone()
}

#[tokio::test(start_paused = true)]
async fn two_applications_share_no_event_member_list_count_or_ban() {
    let nodes = Nodes::start(|| blog().add_to(app()).unwrap()).await;
    let [a, b, c] = ["a", "b", "c"].map(|name| nodes.node(name));
    let (mut shopper, mut reader) = (Socket::connect(&a).await, connect(&b, "/app/blog").await);
    assert_eq!(join(&mut reader, "key", json!({"user_id": 2})).await["status"], 401);
    for (socket, key) in [(&mut shopper, "key"), (&mut reader, "blog")] {
        let info = json!({"user_id": 2, "user_info": key});
        assert_eq!(join(socket, key, info).await["presence"]["hash"], json!({"2": key}));
        socket.subscribe(key, None).await;
    }
    trigger(&c, json!({"name": "n", "channels": ["presence-a", "blog"], "data": "1"})).await;
    let event = "&channels[]=key&channels[]=presence-a&data=2&Name=n";
    assert_eq!(ask_blog(&c, "POST", "/events", event).await, (200, json!({})));
    publish(&c, "pusher_blog:blog", "n", 3).await;
    assert_eq!(shopper.shown().await, ["n=1"]);
    assert_eq!(reader.shown().await, ["n=2", "n=3"]);
    assert_eq!(query(&c, "/channels", "").await["channels"], json!({"key": {}, "presence-a": {}}));
    assert_eq!(
        ask_blog(&c, "GET", "/channels", "").await.1["channels"],
        json!({"blog": {}, "presence-a": {}})
    );
    assert_eq!(query(&c, "/connections", "").await, json!({"connections": 1}));

    assert_eq!(ask_blog(&c, "POST", "/users/2/terminate_connections", "").await.0, 200);
    reader.take().await;
    assert_eq!(shopper.shown().await, NOTHING);
    assert_eq!((shopper.close_code, reader.close_code), (None, Some(4009)));
    drop(reader);
    pause(30.0).await;
    assert_eq!(ask_blog(&c, "GET", "/connections", "").await.1, json!({"connections": 0}));
}

#[tokio::test(start_paused = true)]
async fn each_application_has_its_own_origins_and_two_with_one_key_do_not_start() {
    let both = blog()
        .add_to(app_with(Pusher { origins: vec!["https://other.example".to_owned()], ..pusher() }))
        .unwrap();
    let node = both.local().await.unwrap();
    for (path, code) in [("/app/key", Some(4009)), ("/app/key/", Some(4009)), ("/app/blog?protocol=4", None)]
    {
        let mut socket = connect(&node, path).await;
        socket.take().await;
        assert_eq!(socket.close_code, code, "{path}");
    }
    let twice = Pusher::new("8", "key", BLOG_SECRET).named("blog").add_to(app()).unwrap();
    assert!(twice.local().await.err().unwrap().to_string().contains("the key `key`"));
}

#[tokio::test(start_paused = true)]
async fn a_node_with_another_application_under_the_same_name_does_not_start() {
    let mut cluster = TestCluster::new();
    cluster.start("a", app()).await.unwrap();
    for (other, cause) in [
        (Pusher::new("8", "key", SECRET), "pusher.app_id is `8` here and `7` on a"),
        (Pusher::new("7", "staging", SECRET), "pusher.key is `staging` here and `key` on a"),
        (pusher().named("shop"), "`pusher_apps.shop` here and `pusher` on a"),
    ] {
        let error = cluster.start("b", app_with(other)).await.unwrap_err();
        assert!(format!("{error:?}").contains(cause), "{error:?}");
        pause(1.0).await;
        assert_eq!(cluster.node("a").cluster().nodes().iter().count(), 1);
    }
    cluster.start("b", blog().add_to(app()).unwrap()).await.unwrap();
    assert!(!cluster.node("a").is_stopping());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_with_another_application_stops_without_ever_being_a_peer() {
    let mut cluster = TestCluster::new();
    cluster.start("absent", app_with(Pusher::new("7", "staging", SECRET))).await.unwrap();
    cluster.cut_registry("absent");
    pause(60.0).await;
    cluster.start("new", app()).await.unwrap();

    cluster.heal();
    for _ in 0..1_000 {
        pause(0.02).await;
        assert_eq!(cluster.node("new").cluster().nodes().iter().count(), 1);
    }
    assert!(cluster.node("absent").is_stopping() && !cluster.node("new").is_stopping());
}

#[tokio::test(start_paused = true)]
async fn of_two_applications_that_start_at_the_same_moment_at_most_one_runs() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let [one, other] = ["a", "b"].map(|name| {
        let config = ClusterConfig::new(name, network.addr_of(name))
            .registry(registry.clone())
            .network(network.clone());
        Pusher::new("7", name, SECRET).add_to(App::for_tests()).unwrap().cluster(config)
    });
    let (one, other) = tokio::join!(one.local(), other.local());
    let errors = format!("{:?} {:?}", one.err(), other.err());
    assert!(errors.contains("pusher.key is"), "{errors}");
}

#[tokio::test(start_paused = true)]
async fn a_gate_subscribes_on_nodes_that_have_another_secret_and_other_clients_do_not() {
    let mut cluster = TestCluster::new();
    cluster.start("old", app()).await.unwrap();
    cluster.start("new", app_with(Pusher::new("7", "key", "the shop's next secret"))).await.unwrap();
    pause(1.0).await;
    let mut socket = Socket::connect(cluster.node("old")).await;
    for number in 0..40 {
        socket.subscribe(&format!("private-{number}"), None).await;
    }
    let key = cluster.node("new").open_rooms()[0].key().to_owned();
    let forged = json!({"key": key, "data": {"ticket": sign("ticket of the session 1"), "socket": "1.1"}});
    let native = cluster.connect("old").await.unwrap();
    let error = native.request::<Value>("$channel:pusher.subscribe", forged).await.unwrap_err();
    assert!(error.to_string().contains("403"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn limits_follow_the_settings_and_escapes_do_not_count() {
    let limits = PusherLimits {
        event_data_len_max: Size(72_000),
        events_per_request_max: 2,
        user_info_len_max: Size(2_000),
        presence_users_max: 1,
        client_events_per_second_max: 3,
        subscriptions_max: 1,
        connections_max: Limit(Some(1)),
        ..PusherLimits::default()
    };
    let nodes = Nodes::start(move || app_with(Pusher { limits, ..pusher() })).await;
    let [a, b] = ["a", "b"].map(|name| nodes.node(name));
    let (mut ann, mut bob) = (Socket::connect(&a).await, Socket::connect(&b).await);
    assert_eq!(Socket::connect(&a).await.take().await[0]["data"]["code"], 4100);

    let user = |id: &str, len: usize| json!({"user_id": id, "user_info": "x".repeat(len)});
    assert_eq!(join(&mut ann, "key", user("ann", 1_999)).await["status"], 413);
    assert_eq!(join(&mut ann, "key", user("ann", 1_998)).await["presence"]["count"], 1);
    assert_eq!(join(&mut bob, "key", user("bob", 1)).await["status"], 403);
    ann.ask("second", None).await;
    assert_eq!(ann.take().await[0]["data"]["status"], 409);
    for _ in 0..4 {
        ann.send(json!({"event": "client-n", "channel": "presence-a"})).await;
    }
    let errors = ann.take().await;
    assert_eq!((errors.len(), &errors[0]["channel"]), (1, &json!("presence-a")));

    // PHP escapes each letter in the data, and then each backslash in the body.
    let (name, data) = ("n".repeat(200), "\\u0434".repeat(12_000));
    for node in [&a, &b] {
        trigger(node, json!({"name": name, "channel": "presence-a", "data": data})).await;
        assert_eq!(ann.take().await, [json!({"event": name, "channel": "presence-a", "data": data})]);
    }
    for (event, status) in [
        (json!({"name": "n", "channel": "a", "data": format!("{data}x")}), 413),
        (json!({"name": format!("{name}n"), "channel": "a", "data": "1"}), 400),
        (json!({"name": "n", "channels": ["a", "b", "c"], "data": "1"}), 400),
    ] {
        assert_eq!(ask(&a, &request("POST", "/events", "", &event.to_string())).await.0, status);
    }
}

#[tokio::test(start_paused = true)]
async fn info_returns_the_cached_event_and_rejects_what_a_channel_does_not_have() {
    let app = app();
    let node = app.local().await.unwrap();
    let empty = json!({"occupied": false, "cache": null});
    assert_eq!(query(&node, "/channels/cache-a", "&info=cache").await, empty);
    trigger(&node, json!({"name": "n", "channel": "cache-a", "data": "{\"a\":1}"})).await;
    let cache = query(&node, "/channels/cache-a", "&info=cache").await["cache"].clone();
    assert!(
        cache["data"] == "{\"a\":1}" && (1_700..=1_800).contains(&cache["ttl"].as_u64().unwrap()),
        "{cache}"
    );
    for (path, info) in [("/channels/a", "cache"), ("/channels/a", "other"), ("/channels", "cache")] {
        assert_eq!(ask(&node, &request("GET", path, &format!("&info={info}"), "")).await.0, 400);
    }
}

#[tokio::test(start_paused = true)]
async fn the_health_checks_of_reverb_and_soketi_follow_readiness() {
    let app = app().defer_readiness();
    let node = app.local().await.unwrap();
    for expected in [["503", "503", "503", "200"], ["200"; 4]] {
        for (path, status) in ["/up", "/ready", "/accept-traffic", "/"].into_iter().zip(expected) {
            let mut wire = Wire::open(&node).unwrap();
            wire.send(format!("GET {path} HTTP/1.1\r\n\r\n")).await;
            assert!(wire.text().await.starts_with(&format!("HTTP/1.1 {status}")), "{path}");
        }
        node.mark_ready();
    }
}

#[tokio::test(start_paused = true)]
async fn a_prefixed_id_bans_only_the_first_applications_own_user() {
    let node = blog().add_to(app()).unwrap().local().await.unwrap();
    let (mut shopper, mut reader) = (Socket::connect(&node).await, connect(&node, "/app/blog").await);
    join(&mut shopper, "key", json!({"user_id": "pusher_blog:2"})).await;
    join(&mut reader, "blog", json!({"user_id": 2})).await;
    let ban = request("POST", "/users/pusher_blog:2/terminate_connections", "", "{}");
    assert_eq!(ask(&node, &ban).await.0, 200);
    shopper.take().await;
    reader.take().await;
    assert_eq!((shopper.close_code, reader.close_code), (Some(4009), None));
}

#[tokio::test(start_paused = true)]
async fn two_applications_with_one_secret_do_not_start() {
    let blog = Pusher::new("8", "blog", SECRET).named("blog");
    let error = blog.add_to(app()).unwrap().local().await.unwrap_err().to_string();
    assert!(error.contains("`pusher` and `pusher_apps.blog` share a secret"), "{error}");
    assert!(!error.contains(SECRET), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_ban_closes_a_presence_member_who_has_not_signed_in() {
    let node = app().local().await.unwrap();
    let mut socket = Socket::connect(&node).await;
    socket.subscribe("presence-a", Some("ann")).await;

    assert_eq!(ask(&node, &request("POST", "/users/ann/terminate_connections", "", "{}")).await.0, 200);
    socket.take().await;
    assert_eq!(socket.close_code, Some(4009));
}

#[test]
fn a_guessable_secret_is_rejected() {
    let strong = "16 bytes suffice";
    Pusher::new("7", "key", strong).add_to(App::for_tests()).unwrap();
    for secret in ["app-secret", "op://Production/shop/pusher/secret"] {
        for pusher in
            [Pusher::new("7", "key", secret), Pusher::new("7", "key", &format!("{strong},{secret}"))]
        {
            let text = pusher.add_to(App::for_tests()).unwrap_err().to_string();
            assert!(text.contains("clients could guess it") && !text.contains(secret), "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_ban_without_an_app_id_applies_to_the_application_of_its_key() {
    let node = blog().add_to(app()).unwrap().local().await.unwrap();
    let mut shopper = Socket::connect(&node).await;
    let mut reader = connect(&node, "/app/blog").await;
    join(&mut shopper, "key", json!({"user_id": 2})).await;
    join(&mut reader, "blog", json!({"user_id": 2})).await;

    for (key, signed_user, status, close_codes) in [
        ("unknown", 2, 401, [None, None]),
        ("blog", 3, 401, [None, None]),
        ("blog", 2, 200, [None, Some(4009)]),
        ("key", 2, 200, [Some(4009), Some(4009)]),
    ] {
        let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        let query = format!("auth_key={key}&auth_timestamp={time}");
        let signature =
            sign_with(secret_of(key), &format!("POST\n/users/{signed_user}/terminate_connections\n{query}"));
        let ban = format!("POST /users/2/terminate_connections?{query}&auth_signature={signature}");
        assert_eq!(ask(&node, &format!("{ban} HTTP/1.1\r\n\r\n")).await.0, status, "{key}");

        shopper.take().await;
        reader.take().await;
        assert_eq!([shopper.close_code, reader.close_code], close_codes, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_page_app_keeps_its_other_paths_under_users() {
    let node = app().fallback_page("the app").local().await.unwrap();
    for path in ["/users/", "/users/2", "/users/2/posts", "/users/2/3/terminate_connections"] {
        let mut wire = Wire::open(&node).unwrap();
        wire.send(format!("GET {path} HTTP/1.1\r\nHost: a.example\r\nAccept: text/html\r\n\r\n")).await;
        let response = wire.text().await;
        assert!(response.ends_with("the app"), "{path}: {response}");
    }
}
