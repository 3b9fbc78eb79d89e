//! Pusher's channels for Server-Sent Events and the node's own clients.

use dunlin::{ClientConfig, Node};
use dunlin_api::Pusher;
use serde_json::{Value, json};

use crate::adapters::reader::{Source, get};
use crate::adapters::socket::{Socket, sign, trigger};
use crate::adapters::support::{app, app_with, pause, pusher};

const ANN: &str = r#"{"user_id":"ann","user_info":{"name":"Ann"}}"#;

/// What a reader sends after the application has signed this socket ID.
fn signed(socket: &str, name: &str, user: Option<&str>) -> Value {
    let text = [socket, name].into_iter().chain(user).collect::<Vec<_>>().join(":");
    json!({"socket_id": socket, "auth": format!("key:{}", sign(&text)), "channel_data": user})
}

fn query(channel: &str, data: &Value) -> String {
    let mut query = form_urlencoded::Serializer::new(String::from("envelope=true"));
    query.append_pair("channel", channel).append_pair("data", &data.to_string()).finish()
}

async fn status(node: &Node, channel: &str, data: &Value) -> u16 {
    get(node, &query(channel, data)).await.text().await[9..12].parse().unwrap()
}

async fn socket_id(node: &Node) -> String {
    let text = get(node, "channel=pusher:private-a").await.text().await;
    let body: Value = serde_json::from_str(text.split_once("\r\n\r\n").unwrap().1).unwrap();
    body["details"]["socket_id"].as_str().unwrap().to_owned()
}

#[tokio::test(start_paused = true)]
async fn only_an_application_with_the_option_has_readers() {
    for (app, expected) in [(app(), 403), (app_with(Pusher { readers: true, ..pusher() }), 200)] {
        assert_eq!(status(&app.local().await.unwrap(), "pusher:news", &Value::Null).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_signature_opens_only_its_channel_with_an_issued_id_until_that_expires() {
    let app = app_with(Pusher { readers: true, ..pusher() });
    let node = app.local().await.unwrap();
    let (id, mut socket) = (socket_id(&node).await, Socket::connect(&node).await);
    let (valid, later) = (signed(&id, "private-a", None), id.replacen('0', "09", 1));
    for (channel, data, expected) in [
        ("pusher:private-a", valid.clone(), 200),
        ("pusher:private-b", valid.clone(), 401),
        ("pusher:private-a", signed(&id, "private-a", Some("7")), 400),
        ("pusher:private-a", signed(&socket.id, "private-a", None), 403),
        ("pusher:private-a", signed(&later, "private-a", None), 403),
        ("pusher:private-encrypted-a", signed(&id, "private-encrypted-a", None), 403),
        ("pusher:#server-to-user-ann", Value::Null, 403),
        ("pusher:~00", Value::Null, 403),
        ("pusher:presence-a", signed(&id, "presence-a", Some(ANN)), 400),
        ("pusher-presence:news", Value::Null, 400),
        ("pusher-presence:presence-a", signed(&id, "presence-a", None), 400),
    ] {
        assert_eq!(status(&node, channel, &data).await, expected, "{channel} {data}");
    }
    let data = json!({"channel": "private-a", "auth": valid["auth"]});
    socket.send(json!({"event": "pusher:subscribe", "data": data})).await;
    assert_eq!(socket.take().await[0]["data"]["status"], 401);
    pause(301.0).await;
    assert_eq!(status(&node, "pusher:private-a", &valid).await, 403);
    let renewed = signed(&socket_id(&node).await, "private-a", None);
    assert_eq!(status(&node, "pusher:private-a", &renewed).await, 200);
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_was_away_gets_the_events_or_a_reset() {
    for (away, expected) in [(20.0, "App\\\\Paid"), (200.0, "$reset=")] {
        let app = app_with(Pusher { readers: true, ..pusher() });
        let node = app.local().await.unwrap();
        let url = query("pusher:private-a", &signed(&socket_id(&node).await, "private-a", None));
        let mut source = Source::of(&get(&node, &url).await.text().await);
        pause(away).await;
        trigger(
            &node,
            json!({"name": "App\\Paid", "channel": "private-a", "data": "{}", "socket_id": "1.1"}),
        )
        .await;
        let text = source.connect(&node, &url).await.unwrap().text().await;
        source.take(&text);
        let shown = source.shown();
        assert!(shown.len() == 1 && shown[0].contains(expected), "{shown:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_presence_reader_is_listed_as_signed_and_can_neither_hide_nor_send() {
    let app = app_with(Pusher { readers: true, ..pusher() });
    let node = app.local().await.unwrap();
    let mut bob = Socket::connect(&node).await;
    bob.subscribe("presence-a", Some("bob")).await;
    let client = node.connect_with(ClientConfig::default()).await.unwrap();
    let data = signed(&socket_id(&node).await, "presence-a", Some(ANN));
    let ask = json!({"key": "presence-a", "data": data, "info": {"a": 1}, "event": "client-a"});
    for (method, is_allowed) in [("subscribe", true), ("set_info", false), ("send", false), ("pass", false)] {
        let route = format!("$channel:pusher-presence.{method}");
        assert_eq!(client.request::<Value>(&route, ask.clone()).await.is_ok(), is_allowed, "{method}");
    }
    assert_eq!(bob.shown().await, [r#"member_added={"user_id":"ann","user_info":{"name":"Ann"}}"#]);
}

#[tokio::test(start_paused = true)]
async fn streams_and_sockets_in_one_channel_each_receive_their_own_format() {
    let node = app_with(Pusher { readers: true, ..pusher() }).local().await.unwrap();
    let (mut stream, mut socket) = (get(&node, "channel=pusher:news").await, Socket::connect(&node).await);
    socket.subscribe("news", None).await;
    trigger(&node, json!({"name": "n", "channel": "news", "data": 1})).await;
    assert_eq!(socket.shown().await, ["n=1"]);
    assert_eq!(Source::of(&stream.text().await).shown(), ["n=1"]);
}
