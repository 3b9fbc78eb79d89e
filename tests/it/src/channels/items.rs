//! Items, positions and recovery on one node.

use std::time::Duration;

use dunlin::service::RateLimit;
use dunlin::{App, Protobuf};
use dunlin_channels::{Body, ChannelRules, Item, Position, WithChannels as _};
use serde_json::json;

use crate::channels::support::{HOUR, Line, Member, bodies, channels, chat, pause, publish};

#[tokio::test(start_paused = true)]
async fn a_client_gets_items_as_json_with_every_serializer_and_the_position_after_a_burst() {
    let node = chat(ChannelRules::anyone()).serializer(Protobuf).local().await.unwrap();
    let mut ann = Member::connect(&node, "", false).await;
    let response = ann.call("subscribe", json!({})).await.unwrap();
    assert!(
        response["position"].as_str().unwrap().starts_with("0-") && response.get("recovered").is_none(),
        "{response}"
    );
    let first = publish(&node, [7]).await;
    let bytes = Item::new("onBytes", Body::Bytes(vec![0, 255].into())).id("secret");
    let second = channels(&node).publish_item("chat:pond", bytes).await.unwrap();
    assert_eq!((first.number, second.number), (1, 2));
    assert_eq!(
        ann.pushed("$channel.item").await,
        [
            json!({"channel": "chat:pond", "position": first, "event": "onLine", "body": 7}),
            json!({"channel": "chat:pond", "position": second, "event": "onBytes", "body_base64": "AP8="}),
        ]
    );
    pause(60.0).await;
    assert_eq!(ann.pushed("$channel.item").await, [json!({"channel": "chat:pond", "position": second})]);
}

#[tokio::test(start_paused = true)]
async fn from_each_position_a_client_gets_exactly_the_rest_or_is_not_recovered() {
    let node = chat(ChannelRules::anyone().history(3, HOUR)).local().await.unwrap();
    let mut positions = vec![channels(&node).position("chat:pond").await.unwrap()];
    for number in 1..=5 {
        positions.push(publish(&node, [number]).await);
    }
    let ann = Member::connect(&node, "", false).await;
    for (number, position) in (0..).zip(&positions) {
        let expected = if number >= 2 { (true, (number + 1..=5).collect()) } else { (false, vec![]) };
        assert_eq!(ann.recover(*position).await, expected);
        assert_eq!(ann.recover(Position { time_us: 1, ..*position }).await, (false, vec![]));
    }
    let response = ann.call("subscribe", json!({"since": "9-9", "last": 2})).await.unwrap();
    assert_eq!((&response["recovered"], bodies(&response)), (&json!(false), vec![4, 5]));
    for since in [json!(""), json!("5"), json!("1--1"), json!("18446744073709551615-1"), json!(5)] {
        assert_eq!(ann.call("subscribe", json!({ "since": since })).await, Err(400));
    }
}

#[tokio::test(start_paused = true)]
async fn history_has_pages_until_its_items_expire_and_the_channel_ends_then() {
    let node = chat(ChannelRules::anyone().history(100, Duration::from_secs(600))).local().await.unwrap();
    let last = publish(&node, 1..=5).await;
    pause(500.0).await;
    let ann = Member::subscribed(&node, "").await;
    let newest = ann.call("history", json!({"limit": 3})).await.unwrap();
    let older = ann.call("history", json!({"limit": 3, "before": newest["next"]})).await.unwrap();
    assert_eq!((bodies(&newest), bodies(&older), older.get("next")), (vec![3, 4, 5], vec![1, 2], None));
    pause(200.0).await;
    assert!(channels(&node).history("chat:pond", None, 10).await.unwrap().items.is_empty());
    assert_eq!(ann.recover(last).await, (true, vec![]));
    ann.cut();
    pause(700.0).await;
    assert_eq!(channels(&node).position("chat:pond").await.unwrap().number, 0);
}

#[tokio::test(start_paused = true)]
async fn items_past_a_limit_are_rejected_and_change_nothing() {
    let node = chat(ChannelRules::anyone().history(100, HOUR)).local().await.unwrap();
    let (channels, long) = (channels(&node), "x".repeat(64 * 1024 - 2));
    for _ in 0..5 {
        channels.publish("chat:pond", &Line(&long)).await.unwrap();
    }
    assert_eq!(channels.publish("chat:pond", &Line(format!("{long}x"))).await.unwrap_err().code(), 413);
    let names = [("pond", 400), ("chat:", 400), ("chat:a\0", 400), ("a.b:c", 400), ("news:pond", 404)];
    for (name, code) in names {
        assert_eq!(channels.publish(name, &Line(1)).await.unwrap_err().code(), code, "{name}");
    }
    let page = channels.history("chat:pond", None, 100).await.unwrap();
    assert_eq!(page.next, Some(page.items[0].position));
    assert_eq!(page.items.iter().map(|item| item.position.number).collect::<Vec<_>>(), [3, 4, 5]);
}

#[tokio::test(start_paused = true)]
async fn the_longest_histories_give_way_at_the_memory_limit_of_the_node() {
    let node =
        chat(ChannelRules::anyone().history(100, HOUR)).history_memory_max(100_000).local().await.unwrap();
    let (channels, long) = (channels(&node), "x".repeat(10_000));
    publish(&node, 1..=3).await;
    for round in 0..30 {
        channels.publish(&format!("chat:{}", round / 10), &Line(&long)).await.unwrap();
    }
    let mut counts = Vec::new();
    for key in ["0", "1", "2", "pond"] {
        counts.push(channels.history(&format!("chat:{key}"), None, 100).await.unwrap().items.len());
    }
    assert!(counts[..3].iter().sum::<usize>() < 10 && !counts.contains(&0) && counts[3] == 3, "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_session_has_128_subscriptions_and_a_node_its_limit_of_channels() {
    let node = chat(ChannelRules::anyone().channels_max(129)).local().await.unwrap();
    let (ann, bob) = (Member::connect(&node, "", false).await, Member::connect(&node, "", false).await);
    let subscribe = async |member: &Member, key: u32| {
        member.call("subscribe", json!({"key": key.to_string()})).await.err()
    };
    for key in 0..128 {
        assert_eq!(subscribe(&ann, key).await, None);
    }
    assert_eq!((subscribe(&ann, 128).await, subscribe(&ann, 0).await), (Some(409), None));
    assert_eq!((subscribe(&bob, 128).await, subscribe(&bob, 129).await), (None, Some(503)));
    ann.call("unsubscribe", json!({"key": "0"})).await.unwrap();
    pause(31.0).await;
    assert_eq!(subscribe(&ann, 129).await, None);
}

#[tokio::test(start_paused = true)]
async fn layers_limit_the_calls_of_subscribers() {
    let node = chat(ChannelRules::anyone()).layer(RateLimit::per_session(1, HOUR)).local().await.unwrap();
    let mut ann = Member::subscribed(&node, "").await;
    assert_eq!(ann.call("history", json!({})).await, Err(429));
    publish(&node, 1..=3).await;
    assert_eq!(ann.items().await, [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_namespace_is_named_and_no_namespace_adds_no_route() {
    let error = App::for_tests().channels("a.b", ChannelRules::anyone()).local().await.unwrap_err();
    assert!(error.to_string().contains("invalid channel namespace \"a.b\""), "{error}");
    assert!(App::for_tests().on_channel_event(|_, _| {}).local().await.unwrap().routes().is_empty());
}
