//! Pusher pages that track their position learn of every loss, and of nothing else.

use dunlin::Node;
use dunlin_api::Pusher;
use serde_json::{Value, json};

use crate::adapters::reader::{Source, get};
use crate::adapters::socket::{Socket, ask, request, trigger};
use crate::adapters::support::{Nodes, Wire, app, app_with, pause, publish, pusher};

const CHANNEL: &str = "private-a";
const NODES: [&str; 3] = ["a", "b", "c"];
const NOTHING: [&str; 0] = [];

/// The guide's `onMissedEvents`, for one channel. `interop/entrances` runs the original.
#[derive(Default)]
struct Page {
    channel: &'static str,
    /// Changes the page's mark, as another address does.
    network: &'static str,
    socket: Option<Socket>,
    previous: Option<String>,
    position: Option<Value>,
}

impl Page {
    async fn open(node: &Node, channel: &'static str) -> Self {
        let mut page = Self { channel, network: "wifi", ..Self::default() };
        assert_eq!(page.connect(node).await, NOTHING);
        page
    }

    async fn connect(&mut self, node: &Node) -> Vec<String> {
        let wire = Wire::open(node).unwrap();
        let mut socket = Socket::over(wire, "/app/key", &[("User-Agent", self.network)]).await;
        let previous = self.previous.replace(socket.id.clone());
        socket.send(json!({"event": "dunlin:track", "data": {"previous": previous}})).await;
        socket.ask(self.channel, self.channel.starts_with("presence").then_some("ann")).await;
        socket.wire.read().await;
        self.socket = Some(socket);
        self.shown().await
    }

    /// Drops the connection, with everything that the page hasn't read.
    async fn disconnect(&mut self) {
        self.socket = None;
        pause(0.1).await;
    }

    /// The data of each new event, and `missed` for each callback.
    async fn shown(&mut self) -> Vec<String> {
        let mut shown = Vec::new();
        for message in self.socket.as_mut().unwrap().take().await {
            let data = &message["data"];
            match message["event"].as_str().unwrap() {
                "dunlin:reset" => shown.push("missed".to_owned()),
                "pusher_internal:position" => self.position = Some(data["position"].clone()),
                "pusher_internal:subscription_succeeded" => {
                    let last = self.position.replace(Value::Null);
                    if last.is_some_and(|last| data.get("continues") != Some(&last)) {
                        shown.push("missed".to_owned());
                    }
                }
                "pusher_internal:member_added" => {}
                _ => shown.push(data.to_string()),
            }
        }
        shown
    }
}

async fn event(node: &Node, number: u32) {
    trigger(node, json!({"name": "n", "channel": CHANNEL, "data": number})).await;
}

/// Opens the channel, and returns its host.
async fn host(nodes: &Nodes) -> &'static str {
    publish(&nodes.node("a"), "pusher:private-a", "n", 0).await;
    nodes.host_of(CHANNEL, NODES)
}

fn other_than(name: &str) -> &'static str {
    NODES.into_iter().find(|other| *other != name).unwrap()
}

/// Cuts a node off without closing anything, and waits until the others have replaced it.
async fn isolate(nodes: &Nodes, name: &str) {
    nodes.cluster.cut_registry(name);
    NODES.into_iter().filter(|other| *other != name).for_each(|other| nodes.cluster.cut(name, other));
    pause(25.0).await;
}

#[tokio::test(start_paused = true)]
async fn two_tabs_continue_through_a_deployment_and_skip_only_their_own_events() {
    for channel in ["public", CHANNEL, "presence-a"] {
        let mut nodes = Nodes::start(app).await;
        let mut writer = Page::open(&nodes.node("a"), channel).await;
        let mut twin = Page::open(&nodes.node("a"), channel).await;
        for (old, next, new) in [("a", "b", "d"), ("b", "c", "e"), ("c", "d", "f")] {
            let (node, own) = (nodes.node(next), writer.previous.clone());
            trigger(&node, json!({"name": "n", "channel": channel, "data": 1, "socket_id": own})).await;
            nodes.stop(old).await;
            trigger(&node, json!({"name": "n", "channel": channel, "data": 2, "socket_id": own})).await;
            trigger(&node, json!({"name": "n", "channel": channel, "data": 3})).await;
            assert_eq!([writer.shown().await, writer.connect(&node).await].concat(), ["3"], "{channel}");
            assert_eq!([twin.shown().await, twin.connect(&node).await].concat(), ["1", "2", "3"]);
            nodes.add(new).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_connection_is_a_loss_only_if_it_swallowed_an_event() {
    for after_breaks in [false, true] {
        let node =
            app_with(Pusher { bookmarks_after_breaks: after_breaks, ..pusher() }).local().await.unwrap();
        let mut page = Page::open(&node, CHANNEL).await;
        event(&node, 1).await;
        assert_eq!(page.shown().await, ["1"]);
        page.disconnect().await;
        event(&node, 2).await;
        assert_eq!(page.connect(&node).await, ["2"]);
        // The second loss follows the first at once.
        for number in [3, 4] {
            event(&node, number).await;
            page.disconnect().await;
            assert_eq!(page.connect(&node).await, ["missed"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_the_only_node_is_reported_once_and_after_the_outage() {
    let start = async || app().local().await.unwrap();
    let old = start().await;
    let mut page = Page::open(&old, CHANNEL).await;
    old.stop().await;
    assert_eq!(page.shown().await, NOTHING);
    let new = start().await;
    // The channel is closed, so it will have the same item number as before.
    event(&new, 1).await;
    assert_eq!(page.connect(&new).await, ["missed"]);
}

#[tokio::test(start_paused = true)]
async fn a_crash_of_the_channels_host_is_reported_on_that_gate_and_on_others() {
    let mut nodes = Nodes::start(app).await;
    let host = host(&nodes).await;
    let other = nodes.node(other_than(host));
    let mut near = Page::open(&nodes.node(host), CHANNEL).await;
    let mut far = Page::open(&other, CHANNEL).await;
    nodes.kill(host);
    pause(20.0).await;
    event(&other, 1).await;
    assert_eq!(far.shown().await, ["missed", "1"]);
    assert_eq!(near.connect(&other).await, ["missed"]);
}

#[tokio::test(start_paused = true)]
async fn a_page_that_returns_from_another_network_or_much_later_learns_whether_it_missed_events() {
    let node = app().local().await.unwrap();
    let mut page = Page::open(&node, CHANNEL).await;
    page.disconnect().await;
    page.network = "mobile";
    assert_eq!(page.connect(&node).await, NOTHING);
    for (seconds, network) in [(900.0, "mobile"), (0.0, "office")] {
        page.disconnect().await;
        pause(seconds).await;
        event(&node, 1).await;
        page.network = network;
        assert_eq!(page.connect(&node).await, ["missed"], "after {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_bookmark_that_another_tab_took_or_that_the_history_has_passed_is_one_loss() {
    let node = app_with(Pusher { history: 1, ..pusher() }).local().await.unwrap();
    let mut page = Page::open(&node, CHANNEL).await;
    page.disconnect().await;
    let mut twin =
        Page { channel: CHANNEL, network: "wifi", previous: Some("1.1".into()), ..Page::default() };
    twin.connect(&node).await;
    event(&node, 1).await;
    assert_eq!(page.connect(&node).await, ["missed"]);
    page.disconnect().await;
    event(&node, 2).await;
    event(&node, 3).await;
    assert_eq!(page.connect(&node).await, ["missed"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_page_gets_no_older_events_and_leaves_the_bookmark_to_its_owner() {
    let node = app().local().await.unwrap();
    let mut old = Page::open(&node, CHANNEL).await;
    old.disconnect().await;
    event(&node, 1).await;

    let mut new = Page::open(&node, CHANNEL).await;
    event(&node, 2).await;
    assert_eq!(new.shown().await, ["2"]);

    new.disconnect().await;
    event(&node, 3).await;
    assert_eq!(new.connect(&node).await, ["3"]);
    assert_eq!(old.connect(&node).await, ["1", "2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_confirmation_is_no_loss() {
    let node = app().local().await.unwrap();
    let mut page = Page::open(&node, CHANNEL).await;
    event(&node, 1).await;
    page.socket.as_mut().unwrap().ask(CHANNEL, None).await;
    assert_eq!(page.shown().await, ["1"]);
}

#[tokio::test(start_paused = true)]
async fn a_page_that_gives_up_on_a_frozen_gate_learns_of_its_loss() {
    for is_host in [false, true] {
        let nodes = Nodes::start(app).await;
        let host = host(&nodes).await;
        let gate = if is_host { host } else { other_than(host) };
        let other = nodes.node(other_than(gate));
        let mut page = Page::open(&nodes.node(gate), CHANNEL).await;
        isolate(&nodes, gate).await;
        event(&other, 1).await;
        assert_eq!(page.connect(&other).await, ["missed"], "{is_host}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_bookmark_does_not_hide_events_that_were_dropped_while_its_node_was_isolated() {
    let nodes = Nodes::start(app).await;
    let host = host(&nodes).await;
    let mut page = Page::open(&nodes.node(host), CHANNEL).await;
    isolate(&nodes, host).await;
    event(&nodes.node(other_than(host)), 1).await;
    page.disconnect().await;
    nodes.cluster.heal();
    pause(10.0).await;
    assert_eq!(page.connect(&nodes.node(host)).await, ["missed"]);
}

#[tokio::test(start_paused = true)]
async fn an_isolated_gate_resets_its_pusher_clients_and_rejects_clients_and_triggers_until_it_is_back() {
    for is_host in [false, true] {
        let nodes = Nodes::start(app).await;
        let host = host(&nodes).await;
        let name = if is_host { host } else { other_than(host) };
        let (gate, other) = (nodes.node(name), nodes.node(other_than(name)));
        let (mut page, mut plain) = (Page::open(&gate, CHANNEL).await, Socket::connect(&gate).await);
        plain.subscribe(CHANNEL, None).await;
        isolate(&nodes, name).await;
        assert_eq!(plain.shown().await, ["dunlin:reset={}"]);
        assert_eq!(page.shown().await, NOTHING);
        assert_eq!([plain.close_code, page.socket.as_ref().unwrap().close_code], [Some(4100); 2]);

        // After a failed upgrade, pusher-js would wait for 15 s.
        let mut rejected = Socket::connect(&gate).await;
        assert_eq!(rejected.shown().await, NOTHING);
        assert_eq!((&*rejected.id, rejected.close_code), ("", Some(4100)));
        let body = json!({"name": "n", "channel": CHANNEL, "data": 1}).to_string();
        assert_eq!(ask(&gate, &request("POST", "/events", "", &body)).await.0, 503);
        event(&other, 1).await;
        assert_eq!(page.connect(&other).await, ["missed"]);

        nodes.cluster.heal();
        pause(15.0).await;
        let mut new = Page::open(&gate, CHANNEL).await;
        event(&gate, 2).await;
        assert_eq!(new.shown().await, ["2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_gate_ends_streams_so_that_they_continue_or_reset_on_another() {
    const QUERY: &str = "channel=news:today";
    for (is_host, expected) in [(false, "n=1"), (true, r#"$reset={"channel":"news:today"}"#)] {
        let nodes = Nodes::start(app).await;
        publish(&nodes.node("a"), "news:today", "n", 0).await;
        let host = nodes.host_of("today", NODES);
        let name = if is_host { host } else { other_than(host) };
        let (gate, other) = (nodes.node(name), nodes.node(other_than(name)));
        let mut wire = get(&gate, QUERY).await;
        wire.read().await;
        isolate(&nodes, name).await;
        let mut source = Source::of(&wire.text().await);
        assert!(wire.is_closed && !source.last_id.is_empty());

        // A browser would give up after any other status.
        let mut rejected = source.connect(&gate, QUERY).await.unwrap();
        rejected.read().await;
        let response = rejected.text().await;
        assert!(response.starts_with("HTTP/1.1 200") && response.contains("retry: "), "{response}");
        assert!(Source::of(&response).events.is_empty() && !response.contains("\nid:"), "{response}");

        publish(&other, "news:today", "n", 1).await;
        let mut next = source.connect(&other, QUERY).await.unwrap();
        next.read().await;
        source.take(&next.text().await);
        assert_eq!(source.shown(), [expected]);
    }
}
