//! Pusher's webhooks: their delay, types and notices, and receivers that fail.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_api::Pusher;
use dunlin_api::values::Time;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::adapters::socket::Socket;
use crate::adapters::support::{Nodes, Wire, app_with, pause, pusher};

const NOTHING: [&str; 0] = [];

/// A web application on a port of its own.
#[derive(Clone)]
struct Receiver {
    url: String,
    accepted: Arc<Mutex<Vec<String>>>,
}

impl Receiver {
    /// `status` gets the events of a request, each as its name, channel and user.
    async fn start(status: impl Fn(&[String]) -> u16 + Clone + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/hook", listener.local_addr().unwrap());
        let receiver = Self { url, accepted: Arc::default() };
        let serving = receiver.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(stream, status.clone()));
            }
        });
        // The paused clock jumps to the next timer while data is in a socket, so one must always be near.
        tokio::spawn(async {
            loop {
                pause(0.01).await;
            }
        });
        receiver
    }

    async fn serve(self, mut stream: TcpStream, status: impl Fn(&[String]) -> u16) {
        let mut bytes = Vec::new();
        while stream.read_buf(&mut bytes).await.is_ok_and(|len| len > 0) {
            let text = String::from_utf8_lossy(&bytes).into_owned();
            let Some((_, body)) = text.split_once("\r\n\r\n") else { continue };
            let Ok(body) = serde_json::from_str::<Value>(body) else { continue };
            bytes.clear();
            let show = |event: &Value| {
                let fields = ["name", "channel", "user_id"].map(|key| event[key].as_str().unwrap_or(""));
                fields.join(" ").trim_end().to_owned()
            };
            let events: Vec<_> = body["events"].as_array().unwrap().iter().map(show).collect();
            let code = status(&events);
            if code == 200 {
                self.accepted.lock().unwrap().extend(events);
            }
            let response = format!("HTTP/1.1 {code} X\r\ncontent-length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.ok();
        }
    }

    /// Waits this long, then takes the accepted events.
    async fn after(&self, seconds: f64) -> Vec<String> {
        pause(seconds).await;
        std::mem::take(&mut *self.accepted.lock().unwrap())
    }

    fn pusher(&self) -> Pusher {
        Pusher { webhook_url: Some(self.url.clone()), ..pusher() }
    }
}

async fn visit(node: &dunlin::Node, channel: &str, user: Option<&str>) -> Socket {
    let mut socket = Socket::connect(node).await;
    socket.subscribe(channel, user).await;
    socket
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_back_within_the_delay_causes_no_webhook_even_after_a_broken_connection() {
    let receiver = Receiver::start(|_| 200).await;
    let app = app_with(receiver.pusher());
    let node = app.local().await.unwrap();
    let mut socket = visit(&node, "presence-a", Some("ann")).await;
    assert_eq!(receiver.after(1.0).await, ["channel_occupied presence-a", "member_added presence-a ann"]);
    for is_clean in [true, false, true, true] {
        if is_clean {
            socket.close().await;
        } else {
            drop(socket);
        }
        pause(2.0).await;
        socket = visit(&node, "presence-a", Some("ann")).await;
    }
    assert_eq!(receiver.after(20.0).await, NOTHING);
    socket.close().await;
    assert_eq!(receiver.after(2.5).await, NOTHING);
    assert_eq!(receiver.after(1.5).await, ["member_removed presence-a ann", "channel_vacated presence-a"]);
}

#[tokio::test(start_paused = true)]
async fn two_applications_have_their_own_url_types_and_delay() {
    let (shop, blog) = (Receiver::start(|_| 200).await, Receiver::start(|_| 200).await);
    let second = Pusher {
        webhook_url: Some(blog.url.clone()),
        ..Pusher::new("8", "blog", "the blog's secret").named("blog")
    };
    let second = Pusher { webhook_events: vec!["channel_vacated".to_owned()], ..second };
    let app =
        second.add_to(app_with(Pusher { webhook_delay: Time(Duration::ZERO), ..shop.pusher() })).unwrap();
    let node = app.local().await.unwrap();
    let mut reader = Socket::over(Wire::open(&node).unwrap(), "/app/blog", &[]).await;
    reader.subscribe("a", None).await;
    reader.close().await;
    visit(&node, "a", None).await.close().await;
    assert_eq!(shop.after(1.0).await, ["channel_occupied a", "channel_vacated a"]);
    assert_eq!(blog.after(0.0).await, NOTHING);
    assert_eq!(blog.after(3.0).await, ["channel_vacated a"]);
    assert_eq!(shop.after(0.0).await, NOTHING);
}

#[test]
fn an_unknown_type_is_rejected_with_the_known_ones() {
    let error = Pusher { webhook_events: vec!["channel.empty".to_owned()], ..pusher() }
        .check()
        .unwrap_err()
        .to_string();
    assert!(error.contains("`channel.empty`") && error.contains("channel_vacated"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_stop_within_the_delay_sends_the_absence_once_and_before_the_return() {
    let receiver = Receiver::start(|_| 200).await;
    let settings = receiver.pusher();
    let mut nodes = Nodes::start(move || app_with(settings.clone())).await;
    visit(&nodes.node("a"), "news", None).await.close().await;
    let host = nodes.host_of("news", ["a", "b", "c"]);
    nodes.stop(host).await;
    let _back = visit(&nodes.node(if host == "a" { "b" } else { "a" }), "news", None).await;
    let expected = ["channel_occupied news", "channel_vacated news", "channel_occupied news"];
    assert_eq!(receiver.after(10.0).await, expected);
}

#[tokio::test(start_paused = true)]
async fn one_node_reports_a_crash_and_each_node_its_start() {
    for name in ["a", "b", "c"] {
        let receiver = Receiver::start(|_| 200).await;
        let settings = Pusher {
            webhook_events: vec!["dunlin:node_started".to_owned(), "dunlin:node_lost".to_owned()],
            ..receiver.pusher()
        };
        let mut nodes = Nodes::start(move || app_with(settings.clone())).await;
        assert_eq!(receiver.after(2.0).await, ["dunlin:node_started"; 3]);
        nodes.kill(name);
        assert_eq!(receiver.after(40.0).await, ["dunlin:node_lost"]);
    }
}

fn fails_on_bad(events: &[String]) -> u16 {
    if events.iter().any(|event| event.contains("bad")) { 500 } else { 200 }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn events_that_fail_often_delay_no_others_and_are_reported_as_lost() {
    let receiver = Receiver::start(fails_on_bad).await;
    let app = app_with(Pusher { webhook_events: vec!["channel_vacated".to_owned()], ..receiver.pusher() });
    let node = app.local().await.unwrap();
    for number in 0..20 {
        visit(&node, &format!("bad-{}", number % 5), None).await.close().await;
        visit(&node, "good", None).await.close().await;
        assert_eq!(receiver.after(5.0).await, ["channel_vacated good"]);
    }
    assert_eq!(receiver.after(450.0).await, ["dunlin:events_lost"; 20]);
}

#[tokio::test(start_paused = true)]
async fn an_event_that_fails_for_a_while_is_overtaken_only_by_those_of_other_channels() {
    let begin = Instant::now();
    let receiver = Receiver::start(move |events| {
        let is_bad = events.iter().any(|event| event == "channel_occupied a");
        if is_bad && begin.elapsed().as_secs() < 20 { 500 } else { 200 }
    })
    .await;
    let app = app_with(receiver.pusher());
    let node = app.local().await.unwrap();
    visit(&node, "a", None).await.close().await;
    visit(&node, "b", None).await.close().await;
    assert_eq!(receiver.after(5.0).await, ["channel_occupied b", "channel_vacated b"]);
    assert_eq!(receiver.after(60.0).await, ["channel_occupied a", "channel_vacated a"]);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_receiver_that_is_down_loses_nothing() {
    // The second one accepts an empty request, as an application without its database does.
    for (empty_status, seconds) in [(500, 700), (200, 280)] {
        let begin = Instant::now();
        let receiver = Receiver::start(move |events| match events {
            _ if begin.elapsed().as_secs() >= seconds => 200,
            [] => empty_status,
            _ => 500,
        })
        .await;
        let app = app_with(receiver.pusher());
        let node = app.local().await.unwrap();
        for channel in ["a", "b"] {
            visit(&node, channel, None).await.close().await;
        }
        let mut events = receiver.after(800.0).await;
        events.sort_by_key(|event| event.ends_with('b'));
        assert_eq!(
            events,
            ["channel_occupied a", "channel_vacated a", "channel_occupied b", "channel_vacated b"]
        );
    }
}
