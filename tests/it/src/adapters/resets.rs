//! Only Pusher clients that may have missed events get `dunlin:reset`.

use std::sync::Arc;

use dunlin::{App, Node};
use dunlin_api::Pusher;
use serde_json::json;

use crate::adapters::socket::{Socket, ask, query, request, sign, trigger};
use crate::adapters::support::{Nodes, Wire, app, app_with, pause, publish, pusher};

const CHANNEL: &str = "private-a";
const RESET: [&str; 1] = ["dunlin:reset={}"];
const NOTHING: [&str; 0] = [];

/// A new page of the same browser, and what follows the confirmation of its subscription.
async fn page_in(node: &Node, channel: &str) -> (Socket, Vec<String>) {
    let mut socket = Socket::connect(node).await;
    let shown = socket.subscribe(channel, channel.starts_with("presence").then_some("ann")).await;
    (socket, shown)
}

async fn page(node: &Node) -> (Socket, Vec<String>) {
    page_in(node, CHANNEL).await
}

async fn event(node: &Node) {
    trigger(node, json!({"name": "n", "channel": CHANNEL, "data": 1})).await;
}

async fn flood(node: &Node, count: usize) {
    for _ in 0..count {
        publish(node, "pusher:private-a", "n", "x".repeat(9_000)).await;
    }
    pause(0.1).await;
}

/// Three nodes with the channel open, the name of its host, and those of the other two.
async fn cluster() -> (Nodes, &'static str, [&'static str; 2]) {
    let nodes = Nodes::start(app).await;
    page(&nodes.node("a")).await.0.close().await;
    let host = nodes.host_of(CHANNEL, ["a", "b", "c"]);
    let others: Vec<_> = ["a", "b", "c"].into_iter().filter(|name| *name != host).collect();
    (nodes, host, others.try_into().unwrap())
}

/// Breaks the connection of a subscriber, and triggers an event that it misses.
async fn break_and_miss(gate: &Node, other: &Node) {
    drop(page(gate).await);
    pause(0.1).await;
    event(other).await;
}

/// Starts an only node, and waits until it no longer resets all clients because of its restart.
async fn single_with(pusher: Pusher) -> Arc<Node> {
    let node = app_with(pusher).local().await.unwrap();
    pause(91.0).await;
    node
}

async fn single() -> Arc<Node> {
    single_with(pusher()).await
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_client_that_was_dropped_as_too_slow_gets_one_reset_unless_bookmarks_are_off() {
    for (pusher, expected) in [(pusher(), &RESET[..]), (Pusher { bookmarks: false, ..pusher() }, &[])] {
        let node = single_with(pusher).await;
        let (mut slow, _) = page(&node).await;
        flood(&node, 900).await;
        pause(15.0).await;
        slow.wire.settle().await;
        assert!(slow.wire.is_closed);
        let (back, shown) = page(&node).await;
        assert_eq!(shown, expected);
        back.close().await;
        assert_eq!(page(&node).await.1, NOTHING, "the page has reloaded");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_was_closed_for_silence_or_a_fault_gets_a_reset() {
    for is_silent in [true, false] {
        let node = single().await;
        let (mut socket, _) = page(&node).await;
        if is_silent {
            pause(120.0).await;
        } else {
            socket.send("x".repeat(70_000)).await;
        }
        socket.take().await;
        assert_eq!(socket.close_code, Some(if is_silent { 4200 } else { 1009 }));
        event(&node).await;
        assert_eq!(page(&node).await.1, RESET);
    }
}

#[tokio::test(start_paused = true)]
async fn a_clean_close_an_unsubscribe_and_a_kick_cause_no_reset() {
    let node = single().await;
    let [closed, mut unsubscribed, mut kicked] =
        [page(&node).await.0, page(&node).await.0, page(&node).await.0];
    closed.close().await;
    unsubscribed.send(json!({"event": "pusher:unsubscribe", "data": {"channel": CHANNEL}})).await;
    unsubscribed.take().await;
    drop(unsubscribed);
    let user = r#"{"id":7}"#;
    let auth = format!("key:{}", sign(&format!("{}::user::{user}", kicked.id)));
    kicked.send(json!({"event": "pusher:signin", "data": {"auth": auth, "user_data": user}})).await;
    kicked.take().await;
    ask(&node, &request("POST", "/users/7/terminate_connections", "", "{}")).await;
    kicked.take().await;
    assert_eq!(kicked.close_code, Some(4009));
    event(&node).await;
    assert_eq!(page(&node).await.1, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn a_broken_connection_causes_no_reset_without_an_event_nor_for_another_browser() {
    let node = single().await;
    event(&node).await;
    drop(page(&node).await);
    pause(1.0).await;
    let (back, shown) = page(&node).await;
    assert_eq!(shown, NOTHING);
    back.close().await;

    break_and_miss(&node, &node).await;
    let mut other = Socket::over(Wire::open(&node).unwrap(), "/app/key", &[("User-Agent", "other")]).await;
    assert_eq!(other.subscribe(CHANNEL, None).await, NOTHING);
    assert_eq!(page(&node).await.1, RESET);
}

#[tokio::test(start_paused = true)]
async fn a_trace_keeps_its_channel_open_for_five_minutes_but_not_occupied() {
    for (seconds, expected) in [(280.0, &RESET[..]), (320.0, &[])] {
        let node = single().await;
        drop(page(&node).await);
        pause(0.1).await;
        assert_eq!(query(&node, "/channels", "").await, json!({"channels": {}}));
        pause(seconds).await;
        event(&node).await;
        assert_eq!(page(&node).await.1, expected, "after {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_trace_keeps_no_user_in_presence() {
    let node = single().await;
    drop(page_in(&node, "presence-a").await);
    pause(11.0).await;
    assert_eq!(query(&node, "/channels/presence-a/users", "").await, json!({"users": []}));
    trigger(&node, json!({"name": "n", "channel": "presence-a", "data": 1})).await;
    assert_eq!(page_in(&node, "presence-a").await.1, RESET);
}

#[tokio::test(start_paused = true)]
async fn a_reload_without_a_close_frame_leaves_no_trace_in_the_other_channels_of_the_page() {
    let node = single().await;
    break_and_miss(&node, &node).await;
    let (mut reloading, shown) = page(&node).await;
    assert_eq!(shown, RESET);
    assert_eq!(reloading.subscribe("private-b", None).await, NOTHING);
    drop(reloading);
    pause(0.1).await;
    trigger(&node, json!({"name": "n", "channels": [CHANNEL, "private-b"], "data": 1})).await;
    let (mut reloaded, shown) = page(&node).await;
    assert_eq!(shown, NOTHING);
    assert_eq!(reloaded.subscribe("private-b", None).await, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn reloads_that_could_leave_bookmarks_use_up_a_trace() {
    let node = single_with(Pusher { bookmarks_after_breaks: true, ..pusher() }).await;
    let (first, second) = (page(&node).await, page(&node).await);
    drop(first);
    pause(35.0).await;
    drop(second);
    pause(0.1).await;
    event(&node).await;
    let mut resets = 0;
    for _ in 0..5 {
        let (socket, shown) = page(&node).await;
        resets += shown.iter().filter(|event| *event == RESET[0]).count();
        drop(socket);
        pause(0.1).await;
    }
    assert!((1..=2).contains(&resets), "{resets}");
}

#[tokio::test(start_paused = true)]
async fn the_expired_bookmark_of_a_broken_connection_keeps_its_channel_open() {
    let node = single_with(Pusher { bookmarks_after_breaks: true, ..pusher() }).await;
    drop(page(&node).await);
    pause(200.0).await;
    event(&node).await;
    assert_eq!(page(&node).await.1, RESET);
}

#[tokio::test(start_paused = true)]
async fn a_page_that_reloads_without_a_close_frame_is_not_reset_forever() {
    let node = single().await;
    break_and_miss(&node, &node).await;
    assert_eq!(page(&node).await.1, RESET);
    pause(0.1).await;
    event(&node).await;
    assert_eq!(page(&node).await.1, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_returns_before_its_old_connection_times_out_gets_the_reset_then() {
    let node = single().await;
    let _half_open = page(&node).await;
    event(&node).await;
    let (mut back, mut shown) = page(&node).await;
    assert_eq!(shown, NOTHING);
    for _ in 0..12 {
        pause(10.0).await;
        shown.extend(back.shown().await);
    }
    event(&node).await;
    shown.extend(back.shown().await);
    assert_eq!(shown, [RESET[0], "n=1"]);
    back.close().await;
    assert_eq!(page(&node).await.1, NOTHING, "the page has reloaded");
}

#[tokio::test(start_paused = true)]
async fn the_client_of_a_crashed_gate_gets_one_reset_whether_it_returns_at_once_or_later() {
    for seconds in [0.0, 30.0] {
        let (mut nodes, host, [gate, _]) = cluster().await;
        let (_lost, node) = (page(&nodes.node(gate)).await, nodes.node(host));
        nodes.kill(gate);
        event(&node).await;
        pause(seconds).await;
        let (mut back, mut shown) = page(&node).await;
        pause(30.0).await;
        shown.extend(back.shown().await);
        assert_eq!(shown, RESET, "after {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn the_crash_of_a_node_that_only_pushes_to_users_causes_no_resubscription() {
    let (mut nodes, _, [gate, _]) = cluster().await;
    nodes.cluster.start("far", App::for_tests()).await.unwrap();
    pause(1.0).await;
    let (mut socket, _) = page(&nodes.node(gate)).await;
    nodes.node("far").users().push_raw("ann", "onNote", "{}").await.unwrap();
    pause(1.0).await;

    let forwarded = nodes.node(gate).stats().forwarded_out;
    nodes.cluster.kill("far");
    pause(8.0).await;
    assert_eq!(nodes.node(gate).stats().forwarded_out, forwarded);
    assert_eq!(socket.shown().await, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn a_trace_moves_with_its_channel() {
    let (mut nodes, host, [gate, other]) = cluster().await;
    break_and_miss(&nodes.node(gate), &nodes.node(other)).await;
    nodes.stop(host).await;
    pause(100.0).await;
    assert_eq!(page(&nodes.node(other)).await.1, RESET);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_while_its_gate_stops_gets_a_reset_instead_of_a_bookmark() {
    let (mut nodes, host, [gate, _]) = cluster().await;
    let _blocked = page(&nodes.node(gate)).await;
    flood(&nodes.node(host), 40).await;
    nodes.stop(gate).await;
    pause(3.0).await;
    assert_eq!(page(&nodes.node(host)).await.1, RESET);
}

#[tokio::test(start_paused = true)]
async fn a_gate_that_cannot_reach_the_channel_in_its_stop_sends_a_reset_and_so_does_the_channel() {
    let (mut nodes, host, [gate, _]) = cluster().await;
    let (mut socket, _) = page(&nodes.node(gate)).await;
    nodes.cluster.cut(gate, host);
    event(&nodes.node(host)).await;
    nodes.stop(gate).await;
    assert_eq!(socket.shown().await, RESET);
    pause(30.0).await;
    assert_eq!(page(&nodes.node(host)).await.1, RESET);
}

#[tokio::test(start_paused = true)]
async fn both_tabs_get_a_reset_if_one_has_a_bookmark_and_the_other_a_trace() {
    let (mut nodes, host, [gate, _]) = cluster().await;
    let (_bookmarked, node) = (page(&nodes.node(gate)).await, nodes.node(host));
    break_and_miss(&node, &node).await;
    nodes.stop(gate).await;
    let tabs = [page(&node).await, page(&node).await];
    assert!(tabs.iter().all(|(_, shown)| *shown == RESET));
    assert_eq!(page(&node).await.1, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn two_tabs_on_gates_that_stop_together_get_each_event_once_or_a_reset() {
    for delay in [0.0, 0.05, 0.3] {
        let (nodes, host, gates) = cluster().await;
        let [node, first, second] = [host, gates[0], gates[1]].map(|name| nodes.node(name));
        let mut tabs = [page(&first).await.0, page(&second).await.0];
        let write = async {
            for number in 0..50 {
                publish(&node, "pusher:private-a", "n", number).await;
                pause(0.02).await;
            }
        };
        let stop_later = async {
            pause(delay).await;
            second.stop().await
        };
        tokio::join!(write, first.stop(), stop_later);
        let all: Vec<_> = (0..50).map(|number| format!("n={number}")).collect();
        let mut pages = Vec::new();
        for tab in &mut tabs {
            let (back, later) = page(&node).await;
            let shown = [tab.shown().await, later].concat();
            assert!(shown == all || shown.iter().any(|event| event == RESET[0]), "{delay}: {shown:?}");
            pages.push(back);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_tab_misses_an_event_that_excludes_only_the_old_socket_of_another() {
    let (mut nodes, host, [gate, _]) = cluster().await;
    let old = [page(&nodes.node(gate)).await.0, page(&nodes.node(gate)).await.0];
    nodes.stop(gate).await;
    let node = nodes.node(host);
    trigger(&node, json!({"name": "n", "channel": CHANNEL, "data": 1, "socket_id": old[0].id})).await;
    let tabs = [page(&node).await, page(&node).await];
    assert!(tabs.iter().all(|(_, shown)| *shown == ["n=1"]));
}

#[tokio::test(start_paused = true)]
async fn a_cache_channel_gives_its_event_or_the_miss_to_a_page_that_takes_a_bookmark_or_a_trace() {
    let names = ["cache-old", "cache-none", "cache-own"];
    let mut nodes = Nodes::start(app).await;
    let node = nodes.node("b");
    trigger(&node, json!({"name": "n", "channel": "cache-old", "data": 1})).await;
    let mut old = Socket::connect(&nodes.node("a")).await;
    for name in names {
        old.subscribe(name, None).await;
    }
    nodes.stop("a").await;
    trigger(&node, json!({"name": "n", "channel": "cache-own", "data": 2, "socket_id": old.id})).await;
    let mut new = Socket::connect(&node).await;
    for (name, expected) in names.into_iter().zip(["n=1", "pusher:cache_miss={}", "n=2"]) {
        assert_eq!(new.subscribe(name, None).await, [expected], "{name}");
    }
    drop(new);
    pause(0.1).await;
    trigger(&node, json!({"name": "n", "channel": "cache-old", "data": 3})).await;
    assert_eq!(page_in(&node, "cache-old").await.1, [RESET[0], "n=3"]);
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_of_the_only_node_each_tab_is_reset_once_however_it_reloads() {
    let node = app().local().await.unwrap();
    pause(15.0).await;
    let [(closing, first), (breaking, second)] = [page(&node).await, page(&node).await];
    assert_eq!([first, second], [RESET; 2]);
    closing.close().await;
    drop(breaking);
    pause(0.1).await;
    event(&node).await;
    for _ in 0..2 {
        for (socket, shown) in [page(&node).await, page(&node).await] {
            assert_eq!(shown, NOTHING);
            socket.close().await;
        }
    }
    pause(80.0).await;
    let mut late = Socket::over(Wire::open(&node).unwrap(), "/app/key", &[("User-Agent", "other")]).await;
    assert_eq!(late.subscribe(CHANNEL, None).await, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn a_new_node_that_has_had_company_resets_nobody() {
    let mut nodes = Nodes::start(app).await;
    pause(2.0).await;
    nodes.stop("a").await;
    nodes.stop("b").await;
    assert_eq!(page(&nodes.node("c")).await.1, NOTHING);
}
