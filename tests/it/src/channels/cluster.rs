//! Channels on three equal nodes, which stop and die.

use std::sync::Arc;

use dunlin::{App, Node, TestCluster, service};
use dunlin_channels::{Body, ChannelRules, Channels, Item};
use futures_util::future::join_all;
use serde_json::json;

use crate::channels::support::{Events, HOUR, Line, Member, channels, chat, pause, publish};

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];

pub(crate) async fn three(app: impl Fn() -> App) -> (TestCluster, Vec<Arc<Node>>) {
    let mut cluster = TestCluster::new();
    for name in NAMES {
        cluster.start(name, app()).await.unwrap();
    }
    cluster.settle().await;
    let nodes = NAMES.map(|name| cluster.node(name).clone()).to_vec();
    (cluster, nodes)
}

fn app(events: &Events) -> App {
    events.of(chat(ChannelRules::users().history(1_000, HOUR).presence()))
}

/// A resuming subscriber on each node.
async fn subscribers(nodes: &[Arc<Node>]) -> Vec<Member> {
    let mut members = Vec::new();
    for (name, node) in NAMES.into_iter().zip(nodes) {
        let member = Member::connect(node, name, true).await;
        member.call("subscribe", json!({})).await.unwrap();
        members.push(member);
    }
    members
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_keeps_sessions_and_items_and_causes_no_event() {
    let events = Events::default();
    let (mut cluster, mut nodes) = three(|| app(&events)).await;
    let mut members = subscribers(&nodes).await;
    let start = channels(&nodes[0]).position("chat:pond").await.unwrap();
    events.take();
    for (index, name) in (0..).zip(NAMES) {
        let next = nodes[(index as usize + 1) % 3].clone();
        members.iter().for_each(|member| member.dial(&next));
        let publishing = async {
            for number in index * 40..(index + 1) * 40 {
                publish(&next, [number]).await;
                pause(0.01 * (number % 40) as f64).await;
            }
        };
        tokio::join!(cluster.stop(name), publishing);
        let renamed = format!("{name}2");
        cluster.start(&renamed, app(&events)).await.unwrap();
        cluster.settle().await;
        nodes[index as usize] = cluster.node(&renamed).clone();
    }
    pause(15.0).await;
    for member in &mut members {
        assert_eq!(member.items().await, Vec::from_iter(0..120));
    }
    assert_eq!(events.take(), [""; 0]);
    assert_eq!(members[0].recover(start).await, (true, Vec::from_iter(0..120)));
}

#[tokio::test(start_paused = true)]
async fn after_a_death_no_client_is_wrongly_recovered_and_presence_becomes_right() {
    let mut resets = 0;
    let (mut cluster, nodes) = three(|| app(&Events::default())).await;
    let members = subscribers(&nodes).await;
    let mut positions = Vec::new();
    for key in 0..20 {
        for member in &members {
            member.call("subscribe", json!({"key": key.to_string()})).await.unwrap();
        }
        positions.push(channels(&nodes[0]).publish(&format!("chat:{key}"), &Line(0)).await.unwrap());
    }
    members[2].cut();
    cluster.kill("c");
    pause(6.0).await;
    for (key, since) in positions.iter().enumerate() {
        let name = format!("chat:{key}");
        // The new channel's numbers overtake the client's position.
        let mut last = *since;
        for number in 1..=2 {
            last = channels(&nodes[1]).publish(&name, &Line(number)).await.unwrap();
        }
        for member in &members[..2] {
            let response =
                member.call("subscribe", json!({"key": key.to_string(), "since": since})).await.unwrap();
            let expected = if last.number == 3 { (true, vec![1, 2]) } else { (false, vec![]) };
            assert_eq!(
                (response["recovered"] == true, crate::channels::support::bodies(&response)),
                expected
            );
        }
        resets += usize::from(last.number != 3);
    }
    assert!((1..20).contains(&resets), "{resets}");
    pause(10.0).await;
    for key in 0..20 {
        let page = channels(&nodes[0]).members(&format!("chat:{key}"), None).await.unwrap();
        assert_eq!(Vec::from_iter(page.members.keys()), ["a", "b"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_of_any_gate_leaves_at_once_after_a_goodbye_a_kick_or_the_grace_period() {
    let events = Events::default();
    let (_cluster, nodes) = three(|| app(&events)).await;
    let _keeper = Member::subscribed(&nodes[0], "keeper").await;
    for way in ["goodbye", "kick", "grace"] {
        let members = subscribers(&nodes).await;
        events.take();
        for ((member, node), name) in members.iter().zip(&nodes).zip(NAMES) {
            match way {
                "goodbye" => member.client.close().await,
                "kick" => assert_eq!(node.users().kick(name, "out").await.unwrap(), 1),
                _ => member.cut(),
            }
        }
        if way == "grace" {
            pause(59.0).await;
            assert_eq!(events.take(), [""; 0]);
        }
        pause(3.0).await;
        let mut left = events.take();
        left.sort();
        assert_eq!(left, ["-a", "-b", "-c"], "{way}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_same_id_from_all_nodes_at_once_is_one_item() {
    let (_cluster, nodes) = three(|| app(&Events::default())).await;
    let item = Item::new("onLine", Body::Bytes("x".into())).id("order-7");
    let positions = join_all(
        nodes.iter().map(async |node| channels(node).publish_item("chat:pond", item.clone()).await.unwrap()),
    )
    .await;
    assert!(
        positions.iter().all(|position| *position == positions[0] && position.number == 1),
        "{positions:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_cut_off_reports_no_leave_and_its_stray_items_cause_a_reset() {
    let events = Events::default();
    let (cluster, nodes) = three(|| app(&events)).await;
    publish(&nodes[0], [0]).await;
    let host = nodes.iter().position(|node| !node.open_rooms().is_empty()).unwrap();
    let other = (host + 1) % 3;
    let mut ann = Member::subscribed(&nodes[other], "ann").await;
    cluster.cut_registry(NAMES[host]);
    NAMES.iter().filter(|name| **name != NAMES[host]).for_each(|name| cluster.cut(NAMES[host], name));
    pause(12.0).await;
    // There is no successor channel yet for these to contradict.
    events.take();
    ann.call("subscribe", json!({})).await.unwrap();
    let later = publish(&nodes[other], [1]).await;
    publish(&nodes[host], [2]).await;
    assert_eq!(ann.items().await, [1]);
    cluster.heal();
    cluster.heal_registry(NAMES[host]);
    pause(8.0).await;
    assert_eq!(ann.pushed("$room.ended").await.len(), 1);
    assert_eq!(ann.recover(later).await, (false, vec![]));
    pause(20.0).await;
    let anew = ["Occupied chat:pond", "+ann"];
    assert_eq!(events.take(), [anew, ["-ann", "Empty chat:pond"], anew].concat());
}

#[tokio::test(start_paused = true)]
async fn a_page_that_is_loaded_again_loses_the_subscriptions_of_the_earlier_one() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let packet = |kind: u8, body: &[u8]| [&[kind, 0, 0, body.len() as u8], body].concat();
    let subscribe = packet(4, b"\0\x01\x17$channel:chat.subscribe{\"key\":\"pond\"}");
    let events = Events::default();
    let (_cluster, nodes) = three(|| app(&events)).await;
    let _bob = Member::subscribed(&nodes[0], "bob").await;
    events.take();
    let (mut resume, mut streams) = (None, Vec::new());
    // The pages are on each gate in turn, and all but the last subscribe.
    for page in 0..5 {
        let mut sys =
            json!({"caps": ["resume/1"], "client": format!("{page}000000000000001"), "connection": 1});
        resume.take().into_iter().for_each(|token: String| sys["resume"] = json!({ "token": token }));
        let mut stream = nodes[page % 3].connect_stream().unwrap();
        stream
            .write_all(&packet(1, json!({"sys": sys, "user": {"uid": "ann"}}).to_string().as_bytes()))
            .await
            .unwrap();
        let mut response = vec![0; (stream.read_u32().await.unwrap() & 0xff_ffff) as usize];
        stream.read_exact(&mut response).await.unwrap();
        let response = &serde_json::from_slice::<serde_json::Value>(&response).unwrap()["sys"]["resume"];
        assert_eq!(response["reason"].as_str(), (page > 0).then_some("reloaded"));
        resume = response["token"].as_str().map(str::to_owned);
        stream
            .write_all(&[&packet(2, b"")[..], if page < 4 { &subscribe } else { b"" }].concat())
            .await
            .unwrap();
        streams.push(stream);
        pause(1.0).await;
        let sessions = channels(&nodes[0]).members("chat:pond", None).await.unwrap().sessions;
        assert_eq!(sessions, if page < 4 { 2 } else { 1 }, "{page}");
    }
    assert_eq!(events.take(), ["+ann"]);
    pause(10.0).await;
    assert_eq!(events.take(), ["-ann"]);
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_moves_pushes_its_position_only_if_that_was_due() {
    for (seconds_before, count) in [(0.0, 1), (60.0, 0)] {
        let mut cluster = TestCluster::new();
        let app = || chat(ChannelRules::anyone());
        cluster.start("old", app()).await.unwrap();
        let position = publish(cluster.node("old"), [1]).await;
        cluster.start("new", app()).await.unwrap();
        cluster.settle().await;
        let mut ann = Member::connect(cluster.node("new"), "", false).await;
        ann.call("subscribe", json!({})).await.unwrap();
        let last = publish(cluster.node("new"), [2]).await;
        assert_eq!(last.number, position.number + 1);
        pause(seconds_before).await;
        ann.pushed("$channel.item").await;
        cluster.stop("old").await;
        pause(60.0).await;
        let expected = vec![json!({"channel": "chat:pond", "position": last}); count];
        assert_eq!(ann.pushed("$channel.item").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_to_a_channel_after_its_node_has_left_does_not_delay_the_stop() {
    struct Late;

    #[service]
    impl Late {
        #[shutdown]
        async fn call(&self, channels: Channels) {
            for key in 0..10 {
                let published = channels.publish(&format!("chat:{key}"), &Line(key)).await;
                assert_eq!(published.unwrap_err().code(), 503);
            }
        }
    }

    let (_cluster, nodes) = three(|| chat(ChannelRules::anyone()).service(Late)).await;
    let began = tokio::time::Instant::now();
    let stopped = nodes[0].stop().await;
    assert!(stopped.is_clean && began.elapsed().as_secs() < 3, "{stopped} after {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_member_reaches_its_channel_from_a_gate_that_has_an_earlier_one() {
    let (cluster, nodes) = three(|| app(&Events::default())).await;
    publish(&nodes[0], [0]).await;
    let stale = nodes.iter().position(|node| !node.open_rooms().is_empty()).unwrap();
    let other = &nodes[(stale + 1) % 3];
    cluster.cut_registry(NAMES[stale]);
    pause(12.0).await;
    let ann = Member::connect(other, "ann", true).await;
    ann.call("subscribe", json!({})).await.unwrap();
    ann.cut();
    ann.dial(&nodes[stale]);
    pause(6.0).await;
    assert_eq!(ann.call("unsubscribe", json!({})).await.err(), None);
    assert_eq!(channels(other).members("chat:pond", None).await.unwrap().sessions, 0);
}

#[tokio::test(start_paused = true)]
async fn a_member_unsubscribes_while_the_record_of_its_channels_host_is_missing() {
    let mut cluster = TestCluster::new();
    let app = || chat(ChannelRules::anyone().presence());
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("host", app()).await.unwrap();
    cluster.settle().await;
    let ann = Member::connect(cluster.node("gate"), "", false).await;
    ann.call("subscribe", json!({})).await.unwrap();
    cluster.start("other", app()).await.unwrap();
    cluster.settle().await;
    cluster.cut_registry("host");
    cluster.expire("host").await.unwrap();
    pause(1.0).await;
    assert_eq!(ann.call("unsubscribe", json!({})).await.err(), None);
    cluster.heal();
    pause(5.0).await;
    assert_eq!(channels(cluster.node("other")).members("chat:pond", None).await.unwrap().sessions, 0);
}

#[tokio::test(start_paused = true)]
async fn a_namespace_does_not_enlarge_the_node_record_by_announcing_its_order() {
    let (_cluster, nodes) = three(|| chat(ChannelRules::anyone())).await;
    let features = &nodes[0].record().unwrap().features;
    assert!(!features.iter().any(|feature| feature.starts_with("order/")), "{features:?}");
}

#[tokio::test(start_paused = true)]
async fn a_send_to_a_channel_whose_host_crashed_is_a_transient_failure_only_for_its_subscribers() {
    let (mut cluster, rules) = (TestCluster::new(), || ChannelRules::users().may_send());
    cluster.start("host", chat(rules())).await.unwrap();
    let _first = Member::subscribed(cluster.node("host"), "first").await;
    cluster.start("gate", chat(rules())).await.unwrap();
    cluster.settle().await;
    let ann = Member::subscribed(cluster.node("gate"), "ann").await;
    let bob = Member::subscribed(cluster.node("gate"), "bob").await;
    let line = json!({"event": "onLine", "body": 1});
    cluster.kill("host");
    for _ in 0..20 {
        assert_eq!(ann.call("send", line.clone()).await, Err(503));
        pause(1.0).await;
    }
    assert_eq!(bob.call("unsubscribe", json!({})).await, Err(404));
    assert_eq!(bob.call("send", line.clone()).await, Err(404));
    ann.call("subscribe", json!({})).await.unwrap();
    ann.call("send", line).await.unwrap();
}
