//! The Pusher HTTP API: signatures, bodies and connections.

use serde_json::json;

use crate::adapters::socket::{Socket, ask, request, sign};
use crate::adapters::support::{Nodes, Wire, app, app_with, pause};

const EVENT: &str = r#"{"name":"n","channel":"a","data":"1"}"#;

#[tokio::test(start_paused = true)]
async fn a_request_that_differs_from_its_signature_or_is_malformed_has_no_effect() {
    let app = app();
    let node = app.local().await.unwrap();
    let mut socket = Socket::connect(&node).await;
    socket.subscribe("a", None).await;
    let (good, post) =
        (request("POST", "/events", "", EVENT), |body: &str| request("POST", "/events", "", body));
    let signed = |query: &str| {
        let signature = sign(&format!("POST\n/apps/7/events\n{query}"));
        format!(
            "POST /apps/7/events?{query}&auth_signature={signature} HTTP/1.1\r\ncontent-length: 37\r\n\r\n{EVENT}"
        )
    };
    let without_md5 = good.split(['?', '&']).skip(1).take(2).collect::<Vec<_>>().join("&");
    let batch = json!({"batch": [{"name": "n", "channel": "a", "data": "1"}, {"name": "", "channel": "a", "data": "1"}]});
    for (request, status, cause) in [
        (good.replace(r#""1""#, r#""2""#), 401, "body_md5"),
        (good.replace("/events", "/batch_events"), 401, "auth_signature"),
        (good.replace("auth_key=key", "auth_key=other"), 401, "pusher.key"),
        (signed("auth_key=key&auth_timestamp=1700000000"), 401, "auth_timestamp"),
        (signed(&without_md5), 401, "body_md5"),
        (good.replace("/apps/7", "/apps/8"), 404, "pusher.app_id"),
        (request("PUT", "/events", "", EVENT), 404, "unknown API method"),
        (good.replace("content-length: 37", "transfer-encoding: chunked"), 411, "content-length"),
        (good.replace("length: 37", "length: 37\r\ncontent-length: 37"), 400, "repeated"),
        (good.replace("length: 37", "length: +37"), 400, "malformed"),
        (good.replace("length: 37", "length: 1048577"), 413, "1048576"),
        (post("{"), 400, ""),
        (post(r#"{"name":"n","data":"1"}"#), 400, "channel"),
        (post(r#"{"name":"n","channel":"a","data":"1","socket_id":"x"}"#), 400, "socket_id"),
        (post(&json!({"name": "n", "channel": "a", "data": "x".repeat(70_000)}).to_string()), 413, "65536"),
        (post(&json!({"name": "n", "channels": vec!["a"; 101], "data": "1"}).to_string()), 400, "100"),
        (request("POST", "/batch_events", "", &batch.to_string()), 400, "event name"),
        (request("GET", "/channels/a/users", "", ""), 400, "presence-"),
        (request("GET", "/channels", "&info=user_count", ""), 400, "presence-"),
    ] {
        let (got, body) = ask(&node, &request).await;
        assert!(
            got == status && body["error"].as_str().unwrap().contains(cause),
            "{request:.200}: {got} {body}"
        );
    }
    assert_eq!(socket.take().await.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn sockets_and_requests_work_behind_a_path_prefix() {
    let app = app();
    let node = app.local().await.unwrap();
    let mut socket = Socket::over(Wire::open(&node).unwrap(), "/ws/app/key?protocol=7", &[]).await;
    assert!(!socket.id.is_empty());
    socket.subscribe("a", None).await;

    let prefixed = request("POST", "/events", "", EVENT).replace("/apps/7", "/ws/apps/7");
    let (front, rest) = prefixed.split_once("&auth_signature=").unwrap();
    let (_, query) = front.split_once('?').unwrap();
    let (_, rest) = rest.split_once(' ').unwrap();
    let signed_for = |path: &str| {
        let signature = sign(&format!("POST\n{path}\n{query}"));
        format!("{front}&auth_signature={signature} {rest}")
    };
    for (path, status) in [("/apps/7/events", 200), ("/ws/apps/7/events", 200), ("/other/apps/7/events", 401)]
    {
        assert_eq!(ask(&node, &signed_for(path)).await.0, status, "{path}");
    }
    assert_eq!(socket.shown().await, ["n=1", "n=1"]);
}

#[tokio::test(start_paused = true)]
async fn the_signature_is_checked_before_the_body_is_asked_for_and_the_body_has_a_deadline() {
    let app = app();
    let node = app.local().await.unwrap();
    let head = request("POST", "/events", "", EVENT)
        .replace("\r\n\r\n", "\r\nExpect: 100-continue\r\n\r\n")
        .replace(EVENT, "");
    let [mut forged, mut good, mut slow] = [(); 3].map(|()| Wire::open(&node).unwrap());
    forged.send(head.replace("body_md5=", "body_md5=0")).await;
    assert!(forged.text().await.starts_with("HTTP/1.1 401") && forged.is_closed);
    for wire in [&mut good, &mut slow] {
        wire.send(&head).await;
        assert_eq!(wire.text().await, "HTTP/1.1 100 Continue\r\n\r\n");
    }
    good.send(EVENT).await;
    assert!(good.text().await.starts_with("HTTP/1.1 200"));
    pause(70.0).await;
    assert!(slow.text().await.starts_with("HTTP/1.1 408"));
    assert!(good.text().await.is_empty() && !good.is_closed);
    pause(10.0).await;
    assert!(good.text().await.is_empty() && good.is_closed);
    assert_eq!((node.stats().sessions_opened, node.stats().handshakes_timed_out), (0, 1));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn requests_in_pieces_of_any_size_get_responses_in_order_and_an_upgrade_may_follow() {
    let nodes = Nodes::start(app).await;
    let mut socket = Socket::connect(&nodes.node("a")).await;
    socket.subscribe("a", None).await;
    for seed in 0..30 {
        let (mut random, mut bytes) = (fastrand::Rng::with_seed(seed), String::new());
        for number in 0..20 {
            let event = json!({"name": "n", "channel": "a", "data": number.to_string(), "more": "x".repeat(random.usize(..2_000))});
            bytes += &(request("POST", "/events", "", &event.to_string())
                + &request("GET", "/channels/a", "", ""));
        }
        let (mut wire, mut rest) = (Wire::open(&nodes.balancer.pick(&mut random)).unwrap(), bytes.as_bytes());
        while !rest.is_empty() {
            let len = random.usize(1..=4 << (seed % 15)).min(rest.len());
            wire.send(rest.split_off(..len).unwrap()).await;
            tokio::task::yield_now().await;
        }
        let text = wire.text().await;
        let bodies: Vec<_> =
            text.split("HTTP/1.1 200 OK").skip(1).map(|rest| rest.rsplit('\n').next().unwrap()).collect();
        assert_eq!(bodies, ["{}", r#"{"occupied":true}"#].repeat(20), "seed {seed}");
        assert_eq!(socket.shown().await, (0..20).map(|number| format!("n={number}")).collect::<Vec<_>>());
        assert!(!Socket::over(wire, "/app/key", &[]).await.id.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_crosses_a_stop_gets_a_response_and_its_connection_is_closed() {
    let mut nodes = Nodes::start(app).await;
    let (mut socket, mut wire) =
        (Socket::connect(&nodes.node("b")).await, Wire::open(&nodes.node("a")).unwrap());
    socket.subscribe("a", None).await;
    let trigger = async {
        let mut count = 0;
        loop {
            wire.send(request("POST", "/events", "", EVENT)).await;
            wire.read().await;
            let text = wire.text().await;
            assert!(text.starts_with("HTTP/1.1 200"), "{text}");
            count += 1;
            if text.contains("connection: close") {
                return count;
            }
        }
    };
    let (count, ()) = tokio::join!(trigger, nodes.stop("a"));
    assert!(count > 1 && socket.take().await.len() == count);
}

#[tokio::test(start_paused = true)]
async fn a_connection_from_just_before_a_stop_gets_its_first_response_but_no_session() {
    let mut nodes = Nodes::start(app).await;
    let wires = [(); 4].map(|()| Wire::open(&nodes.node("a")).unwrap());
    let ask = async {
        let [mut api, mut websocket, mut tcp, mut stream] = wires;
        // The gate closes a stream when it begins to drain.
        stream.send("GET /events?channel=news:a HTTP/1.1\r\n\r\n").await;
        while stream.read().await {}
        api.send(request("POST", "/events", "", EVENT)).await;
        websocket.send("GET / HTTP/1.1\r\nupgrade: websocket\r\nconnection: upgrade\r\n\r\n").await;
        tcp.send(b"\x01\0\0\x02{}").await;
        [api.text().await, websocket.text().await, tcp.text().await].map(|text| format!("{text:.12}"))
    };
    assert_eq!(tokio::join!(ask, nodes.stop("a")).0, ["HTTP/1.1 200", "HTTP/1.1 503", ""]);
}

#[tokio::test(start_paused = true)]
async fn a_second_secret_is_accepted_and_pages_keep_their_paths() {
    let secrets = format!("the shop's next secret,{}", crate::adapters::support::SECRET);
    let pusher = dunlin_api::Pusher::new("7", "key", &secrets);
    let app = app_with(pusher).page("/app/main.js", "text/javascript", "1");
    let node = app.local().await.unwrap();
    Socket::connect(&node).await.subscribe("private-a", None).await;
    assert_eq!(ask(&node, &request("POST", "/events", "", EVENT)).await.0, 200);
    assert_eq!(ask(&node, "GET /app/main.js HTTP/1.1\r\n\r\n").await, (200, json!(1)));
}
