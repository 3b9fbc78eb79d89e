//! Pusher clients while nodes stop or die.

use std::sync::{Arc, Mutex};

use dunlin::{Admitted, App};
use dunlin_api::{Pusher, Sse};
use dunlin_channels::{ChannelRules, WithChannels as _};
use fastrand::Rng;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::adapters::socket::{Socket, query, trigger};
use crate::adapters::support::{Balancer, Nodes, Wire, app, app_with, pause, pusher};

const CHANNELS: [&str; 3] = ["public", "private-a", "presence-a"];

type Log<T> = Arc<Mutex<Vec<T>>>;

/// An application that logs what would be a webhook.
fn logging(hooks: &Log<String>) -> impl Fn() -> App + use<> {
    let hooks = hooks.clone();
    move || {
        let hooks = hooks.clone();
        app().on_channel_event(move |channel, event| {
            hooks.lock().unwrap().push(format!("{channel} {event:?}"));
        })
    }
}

/// Stays subscribed to all channels like pusher-js. The user's name identifies the browser.
async fn stay(balancer: Balancer, mut random: Rng, user: &str, log: Log<Value>) {
    loop {
        if let Some(wire) = Wire::open(&balancer.pick(&mut random)) {
            let mut socket = Socket::over(wire, "/app/key", &[("User-Agent", user)]).await;
            for channel in CHANNELS {
                // The application signs.
                pause(random.f64() * 0.1).await;
                socket.ask(channel, channel.starts_with("presence").then_some(user)).await;
            }
            while socket.wire.read().await {
                socket.decode().await;
                log.lock().unwrap().append(&mut socket.messages);
            }
        }
        pause(random.f64() * 0.3).await;
    }
}

/// The numbers that a client got in a channel. `None` is a reset.
fn numbers(log: &Log<Value>, channel: &str) -> Vec<Option<u64>> {
    let is_meant = |message: &&Value| {
        message["channel"] == channel && (message["event"] == "n" || message["event"] == "dunlin:reset")
    };
    log.lock().unwrap().iter().filter(is_meant).map(|message| message["data"].as_u64()).collect()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn replacing_all_nodes_loses_and_repeats_no_event_and_changes_no_presence() {
    for seed in 0..6 {
        let (hooks, mut random, mut clients) = (Log::default(), Rng::with_seed(seed), JoinSet::new());
        let mut nodes = Nodes::start(logging(&hooks)).await;
        let logs = ["ann", "ann", "ann", "ann", "bob", "cy"].map(|user| {
            let log = Log::default();
            clients.spawn(stay(nodes.balancer.clone(), random.fork(), user, log.clone()));
            log
        });
        pause(2.0).await;
        hooks.lock().unwrap().clear();
        logs.iter().for_each(|log| log.lock().unwrap().clear());
        let balancer = nodes.balancer.clone();
        let write = async {
            for number in 0..300 {
                trigger(
                    &balancer.pick(&mut random),
                    json!({"name": "n", "channels": CHANNELS, "data": number}),
                )
                .await;
            }
        };
        tokio::join!(write, nodes.deploy());
        // A leftover bookmark would show up when it expires.
        pause(60.0).await;
        assert_eq!(*hooks.lock().unwrap(), [""; 0], "seed {seed}");
        for log in &logs {
            for channel in CHANNELS {
                assert_eq!(
                    numbers(log, channel),
                    (0..300).map(Some).collect::<Vec<_>>(),
                    "seed {seed}, {channel}"
                );
            }
            let log = log.lock().unwrap();
            assert!(
                log.len() > 900
                    && log.iter().all(|message| !message["event"].as_str().unwrap().contains("member"))
            );
        }
        assert_eq!(
            query(&nodes.node("d"), "/channels/public", "&info=subscription_count").await["subscription_count"],
            6
        );
    }
}

/// A client of `private-a` whose gate has stopped, after which one event was published.
async fn bookmarked(nodes: &mut Nodes) {
    let mut socket = Socket::connect(&nodes.node("a")).await;
    socket.subscribe("private-a", None).await;
    socket.subscribe("presence-a", Some("ann")).await;
    nodes.stop("a").await;
    assert_eq!((socket.take().await.len(), socket.close_code), (0, Some(4200)));
    trigger(
        &nodes.node("b"),
        json!({"name": "own", "channel": "private-a", "data": 0, "socket_id": socket.id}),
    )
    .await;
    trigger(&nodes.node("b"), json!({"name": "n", "channels": ["private-a", "presence-a"], "data": 1})).await;
}

#[tokio::test(start_paused = true)]
async fn a_bookmark_outlasts_a_rejected_upgrade_and_is_taken_once_and_only_with_the_permission() {
    let mut nodes = Nodes::start(app).await;
    bookmarked(&mut nodes).await;
    nodes.add("d").await;
    nodes.stop("b").await;
    pause(15.0).await;
    let node = nodes.node("c");
    let mut other =
        Socket::over(Wire::open(&node).unwrap(), "/app/key?protocol=7", &[("User-Agent", "other")]).await;
    assert_eq!(other.subscribe("private-a", None).await, [""; 0]);
    let mut socket = Socket::connect(&node).await;
    socket
        .send(json!({"event": "pusher:subscribe", "data": {"channel": "private-a", "auth": "key:00"}}))
        .await;
    assert_eq!(
        socket.take().await.iter().map(|got| &got["event"]).collect::<Vec<_>>(),
        ["pusher:subscription_error"]
    );
    assert_eq!(socket.subscribe("presence-a", Some("bob")).await, [""; 0], "the bookmark of another user");
    assert_eq!(socket.subscribe("private-a", None).await, ["n=1"]);
    assert_eq!(Socket::connect(&node).await.subscribe("private-a", None).await, ["dunlin:reset={}"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_whose_bookmark_a_lookalike_has_just_taken_gets_one_reset() {
    for (seconds, expected) in [(5.0, &["dunlin:reset={}"][..]), (35.0, &[])] {
        let mut nodes = Nodes::start(app).await;
        bookmarked(&mut nodes).await;
        let node = nodes.node("b");
        let mut lookalike = Socket::connect(&node).await;
        assert_eq!(lookalike.subscribe("private-a", None).await, ["n=1"]);
        pause(seconds).await;

        let mut owner = Socket::connect(&node).await;
        assert_eq!(owner.subscribe("private-a", None).await, expected, "after {seconds} s");
        owner.close().await;
        let mut reloaded = Socket::connect(&node).await;
        assert_eq!(reloaded.subscribe("private-a", None).await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_taken_bookmark_causes_no_reset_without_an_event() {
    let mut nodes = Nodes::start(app).await;
    let mut old = Socket::connect(&nodes.node("a")).await;
    old.subscribe("private-a", None).await;
    nodes.stop("a").await;

    let node = nodes.node("b");
    let mut tabs = [Socket::connect(&node).await, Socket::connect(&node).await];
    for tab in &mut tabs {
        assert_eq!(tab.subscribe("private-a", None).await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn tabs_that_may_have_swapped_their_bookmarks_get_a_reset() {
    for (between, expected) in [(0, &[][..]), (1, &["dunlin:reset={}"])] {
        let mut nodes = Nodes::start(app).await;
        nodes.add("d").await;
        let mut tabs = Vec::new();
        for gate in ["a", "b"] {
            let mut tab = Socket::connect(&nodes.node(gate)).await;
            tab.subscribe("private-a", None).await;
            tabs.push(tab);
        }
        let event = json!({"name": "n", "channel": "private-a", "data": 1});
        nodes.stop("a").await;
        for _ in 0..between {
            trigger(&nodes.node("c"), event.clone()).await;
        }
        nodes.stop("b").await;
        for _ in 0..2 {
            let mut tab = Socket::connect(&nodes.node("c")).await;
            let mut shown = tab.subscribe("private-a", None).await;
            shown.retain(|event| event != "n=1");
            assert_eq!(shown, expected, "{between} events between the stops");
            tabs.push(tab);
        }

        // Both tabs are now bookmarked at one position.
        nodes.stop("c").await;
        trigger(&nodes.node("d"), event).await;
        assert_eq!(Socket::connect(&nodes.node("d")).await.subscribe("private-a", None).await, ["n=1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_bookmark_that_is_not_taken_ends_its_subscription_after_half_a_minute() {
    let hooks = Log::default();
    let mut nodes = Nodes::start(logging(&hooks)).await;
    bookmarked(&mut nodes).await;
    pause(25.0).await;
    assert_eq!(
        hooks.lock().unwrap().drain(..).count(),
        3,
        "two channels are occupied, and one user has joined"
    );
    pause(10.0).await;
    assert_eq!(hooks.lock().unwrap().len(), 3, "{hooks:?}");
    assert_eq!(query(&nodes.node("b"), "/channels", "").await, json!({"channels": {}}));
    let mut socket = Socket::connect(&nodes.node("b")).await;
    assert_eq!(socket.subscribe("private-a", None).await, ["dunlin:reset={}"]);
}

#[tokio::test(start_paused = true)]
async fn only_the_bookmarks_that_no_client_takes_count_as_expired() {
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    let _recording = dunlin::metrics::set_default_local_recorder(&recorder);

    // The client returns to only one of its two channels.
    let mut nodes = Nodes::start(app).await;
    bookmarked(&mut nodes).await;
    let mut socket = Socket::connect(&nodes.node("b")).await;
    assert_eq!(socket.subscribe("private-a", None).await, ["n=1"]);
    pause(35.0).await;

    let mut expired = Vec::new();
    for (key, _, _, value) in snapshotter.snapshot().into_vec() {
        if key.key().name() == "dunlin_channel_bookmarks_expired_total" {
            let labels: String = key.key().labels().map(dunlin::metrics::Label::value).collect();
            expired.push((labels, value));
        }
    }
    assert_eq!(expired, [("pusher-presence".to_owned(), DebugValue::Counter(1))]);
}

#[tokio::test(start_paused = true)]
async fn more_events_than_the_history_has_are_a_reset_and_without_bookmarks_none_is_repeated() {
    for (pusher, expected) in [
        (Pusher { history: 1, ..pusher() }, &["dunlin:reset={}"][..]),
        (Pusher { bookmarks: false, ..pusher() }, &[]),
    ] {
        let mut nodes = Nodes::start(move || app_with(pusher.clone())).await;
        bookmarked(&mut nodes).await;
        assert_eq!(Socket::connect(&nodes.node("b")).await.subscribe("private-a", None).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn when_the_node_of_a_channel_dies_sockets_stay_and_get_a_reset_and_the_members() {
    let mut nodes = Nodes::start(app).await;
    let mut sockets = Vec::new();
    for name in ["a", "b", "c"] {
        let mut socket = Socket::connect(&nodes.node(name)).await;
        socket.subscribe("presence-a", Some(name)).await;
        sockets.push((name, socket));
    }
    let host = nodes.host_of("presence-a", ["a", "b", "c"]);
    sockets.retain(|(name, _)| *name != host);
    nodes.kill(host);
    pause(20.0).await;
    trigger(&nodes.node(sockets[0].0), json!({"name": "n", "channel": "presence-a", "data": 1})).await;
    for (_, socket) in &mut sockets {
        let shown = socket.shown().await;
        let is_list = |event: &String| event.starts_with("subscription_succeeded");
        let (first, last) =
            (shown.iter().position(is_list).unwrap(), shown.iter().rposition(is_list).unwrap());
        assert!(shown[first + 1] == "dunlin:reset={}" && shown.last().unwrap() == "n=1", "{shown:?}");
        // A list replaces the members that a client has.
        assert_eq!(shown[last..].concat().matches(r#"{"name""#).count(), 2, "{shown:?}");
        assert_eq!(socket.close_code, None);
    }
}

#[tokio::test(start_paused = true)]
async fn events_for_the_channels_of_a_node_that_was_outside_of_the_cluster_are_a_reset() {
    // One of two nodes keeps its clients while it is cut off.
    let mut nodes = Nodes::start(app).await;
    nodes.stop("c").await;
    let mut first = Socket::connect(&nodes.node("a")).await;
    first.subscribe("public", None).await;
    let host = nodes.host_of("public", ["a", "b", "c"]);
    let other = if host == "a" { "b" } else { "a" };
    let mut socket = Socket::connect(&nodes.node(host)).await;
    socket.subscribe("public", None).await;
    first.close().await;
    // Its record outlasts this.
    nodes.cluster.cut_registry(host);
    pause(2.0).await;
    nodes.cluster.heal_registry(host);
    pause(10.0).await;
    assert_eq!(socket.shown().await, [""; 0]);

    nodes.cluster.cut_registry(host);
    nodes.cluster.cut(host, other);
    nodes.cluster.expire(host).await.unwrap();
    pause(12.0).await;
    trigger(&nodes.node(other), json!({"name": "n", "channel": "public", "data": 1})).await;
    nodes.cluster.heal_registry(host);
    nodes.cluster.heal();
    pause(10.0).await;
    trigger(&nodes.node(other), json!({"name": "n", "channel": "public", "data": 2})).await;
    assert_eq!(socket.shown().await, ["dunlin:reset={}", "n=2"]);
}

#[tokio::test(start_paused = true)]
async fn clients_miss_nothing_if_the_balancer_closes_their_connections_before_the_nodes_stop() {
    let mut nodes = Nodes::start(|| app_with(Pusher { bookmarks_after_breaks: true, ..pusher() })).await;
    let mut sockets = Vec::new();
    for (user, node) in [("ann", "a"), ("bob", "b")] {
        let mut socket =
            Socket::over(Wire::open(&nodes.node(node)).unwrap(), "/app/key", &[("User-Agent", user)]).await;
        for channel in CHANNELS {
            socket.subscribe(channel, channel.starts_with("presence").then_some(user)).await;
        }
        sockets.push(socket);
    }
    let (survivor, event) =
        (nodes.node("c"), |number| json!({"name": "n", "channels": CHANNELS, "data": number}));
    trigger(&survivor, event(0)).await;
    pause(0.1).await;
    drop(sockets);
    trigger(&survivor, event(1)).await;
    nodes.stop("a").await;
    nodes.stop("b").await;
    trigger(&survivor, event(2)).await;
    for user in ["ann", "bob"] {
        let mut socket =
            Socket::over(Wire::open(&survivor).unwrap(), "/app/key", &[("User-Agent", user)]).await;
        for channel in CHANNELS {
            let shown = socket.subscribe(channel, channel.starts_with("presence").then_some(user)).await;
            assert_eq!(shown, ["n=1", "n=2"], "{user} in {channel}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_closed_page_leaves_no_bookmark_and_the_user_of_a_broken_connection_soon_leaves_presence() {
    let nodes = Nodes::start(|| app_with(Pusher { bookmarks_after_breaks: true, ..pusher() })).await;
    let node = nodes.node("a");
    let open = async |user| {
        let mut socket = Socket::over(Wire::open(&node).unwrap(), "/app/key", &[("User-Agent", user)]).await;
        let shown = socket.subscribe("presence-a", Some(user)).await;
        (socket, shown)
    };
    let (closed, broken) = (open("ann").await.0, open("bob").await.0);
    closed.close().await;
    drop(broken);
    pause(4.0).await;
    assert_eq!(query(&node, "/channels/presence-a/users", "").await, json!({"users": []}));
    trigger(&node, json!({"name": "n", "channel": "presence-a", "data": 1})).await;
    assert_eq!(open("ann").await.1, [""; 0]);
    assert_eq!(open("bob").await.1, ["n=1"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_stop_delay_serves_triggers_and_sends_readers_on_until_its_port_closes() {
    let delayed = || app().configure(|gate| gate.stop_delay = Some(std::time::Duration::from_secs(2)));
    let nodes = Nodes::start(delayed).await;
    let mut socket = Socket::connect(&nodes.node("b")).await;
    socket.subscribe("public", None).await;
    let (node, begin) = (nodes.node("a"), tokio::time::Instant::now());
    let stopping = tokio::spawn({
        let node = node.clone();
        async move { node.stop().await }
    });
    for number in 0..3 {
        tokio::time::sleep_until(begin + std::time::Duration::from_secs(number + 1)).await;
        trigger(&node, json!({"name": "n", "channel": "public", "data": number})).await;
    }
    // Without the first reader, the port would be closed for the second one.
    for ms in [3_300, 4_000] {
        tokio::time::sleep_until(begin + std::time::Duration::from_millis(ms)).await;
        let mut reader = Wire::open(&node).unwrap();
        reader.send("GET /events?channel=news:a HTTP/1.1\r\nHost: a\r\n\r\n").await;
        let response = reader.text().await;
        assert!(response.starts_with("HTTP/1.1 200") && response.contains("retry: 100"), "{response}");
    }
    assert!(stopping.await.unwrap().is_clean);
    assert!(begin.elapsed().as_secs_f64() < 5.0, "{:?}", begin.elapsed());
    assert_eq!(socket.shown().await, ["n=0", "n=1", "n=2"]);
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_sends_a_new_reader_on_without_a_login() {
    let logins: Log<()> = Log::default();
    let app = App::for_tests().channels("news", ChannelRules::anyone()).validate({
        let logins = logins.clone();
        move |_, _| {
            logins.lock().unwrap().push(());
            async { Ok(Admitted::new()) }
        }
    });
    let app = app.configure(|gate| gate.stop_delay = Some(std::time::Duration::from_secs(2)));
    let node = Sse::new("/events").add_to(app).local().await.unwrap();
    let read = async |after_seconds| {
        pause(after_seconds).await;
        let mut reader = Wire::open(&node).unwrap();
        reader.send("GET /events?channel=news:a HTTP/1.1\r\nHost: a\r\n\r\n").await;
        reader.text().await
    };
    assert!(read(0.0).await.starts_with("HTTP/1.1 200"));
    let (_, response) = tokio::join!(node.stop(), read(2.5));
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("retry: 100\n"), "{response}");
    assert_eq!(logins.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_sends_a_new_client_on_without_a_socket_id() {
    let app = app().configure(|gate| gate.stop_delay = Some(std::time::Duration::from_secs(2)));
    let node = app.local().await.unwrap();
    let arrive = async {
        tokio::time::sleep(std::time::Duration::from_millis(2_500)).await;
        let mut socket = Socket::connect(&node).await;
        assert!(socket.take().await.is_empty());
        assert_eq!((&*socket.id, socket.close_code), ("", Some(4200)));
    };
    assert!(tokio::join!(node.stop(), arrive).0.is_clean);
}
