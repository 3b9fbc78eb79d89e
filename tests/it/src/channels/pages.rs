//! Paginated recovery, truncated histories, and quiet channels.

use std::time::Duration;

use dunlin_channels::{ChannelRules, Item, Position};
use serde_json::{Value, json};

use crate::channels::cluster::{NAMES, three};
use crate::channels::support::{HOUR, Line, Member, bodies, bodies_of, channels, chat, pause, publish};

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn fifteen_thousand_pieces_are_recovered_after_their_node_has_stopped() {
    let (mut cluster, nodes) = three(|| chat(ChannelRules::anyone().history(20_000, HOUR))).await;
    let start = channels(&nodes[0]).position("chat:pond").await.unwrap();
    let host = nodes.iter().position(|node| !node.open_rooms().is_empty()).unwrap();
    let pieces: Vec<_> = (0..15_000).map(|number| json!({"text": format!("piece {number}")})).collect();
    for (number, piece) in pieces.iter().enumerate() {
        let item = Item::of(&Line(piece)).unwrap().id(format!("answer-7/{number}"));
        channels(&nodes[host]).publish_item("chat:pond", item).await.unwrap();
    }
    cluster.stop(NAMES[host]).await;
    let ann = Member::connect(&nodes[(host + 1) % 3], "", false).await;
    for (since, last) in [(Some(start), 0), (None, 20_000)] {
        let (items, flags) = ann.read_pages(since, last).await;
        assert!(bodies_of(&items) == json!(pieces) && flags.is_empty(), "{} {flags:?}", items.len());
    }
    // A client without pagination gets one page ending with the newest item, and a flag that others are
    // missing.
    assert_eq!(ann.recover(start).await, (false, vec![]));
    let response = ann.call("subscribe", json!({"last": 20_000})).await.unwrap();
    let items = response["items"].as_array().unwrap();
    assert_eq!((&response["cut"], response.get("more")), (&json!(true), None));
    assert_eq!(bodies_of(items), json!(pieces[pieces.len() - items.len()..]));
}

#[tokio::test(start_paused = true)]
async fn a_history_that_lacks_its_beginning_says_so() {
    let node = chat(ChannelRules::anyone().history(3, HOUR)).local().await.unwrap();
    let (ann, first) = (Member::connect(&node, "", false).await, publish(&node, [1]).await);
    let read = async |since, last| {
        let (items, flags) = ann.read_pages(since, last).await;
        (bodies_of(&items), flags.join(" "))
    };
    assert_eq!(read(None, 9).await, (json!([1]), String::new()));
    let second = publish(&node, [2]).await;
    publish(&node, 3..=5).await;
    assert_eq!(read(None, 3).await, (json!([3, 4, 5]), String::new()));
    assert_eq!(read(None, 4).await, (json!([3, 4, 5]), "cut".into()));
    assert_eq!(read(Some(first), 4).await, (json!([3, 4, 5]), "reset cut".into()));
    assert_eq!(read(Some(second), 4).await, (json!([3, 4, 5]), String::new()));

    let newest = ann.call("history", json!({"limit": 2})).await.unwrap();
    let oldest = ann.call("history", json!({"before": newest["next"]})).await.unwrap();
    assert_eq!((newest.get("cut"), bodies(&oldest), &oldest["cut"]), (None, vec![3], &json!(true)));
    let page = ann.call("history", json!({"after": second, "limit": 2})).await.unwrap();
    let rest = ann.call("history", json!({"after": page["next"]})).await.unwrap();
    assert_eq!((bodies(&page), &page["after"]), (vec![3, 4], &json!(second)));
    assert_eq!((bodies(&rest), rest.get("next")), (vec![5], None));
    assert_eq!(ann.call("history", json!({ "after": first })).await, Err(409));
    assert_eq!(ann.call("history", json!({"after": second, "before": second})).await, Err(400));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn an_empty_channel_keeps_its_position_for_the_age_of_its_history() {
    let (mut cluster, nodes) = three(|| chat(ChannelRules::anyone().history(9, HOUR))).await;
    let ann = Member::connect(&nodes[2], "", false).await;
    let mut positions = Vec::new();
    for key in 0..12 {
        let by_client = ann.call("subscribe", json!({"key": format!("left{key}")})).await.unwrap();
        ann.call("unsubscribe", json!({"key": format!("left{key}")})).await.unwrap();
        let by_server = channels(&nodes[2]).position(&format!("chat:read{key}")).await.unwrap();
        positions.push((format!("left{key}"), by_client["position"].clone()));
        positions.push((format!("read{key}"), json!(by_server)));
    }
    cluster.stop("a").await;
    pause(300.0).await;
    for (key, since) in positions {
        channels(&nodes[1]).publish(&format!("chat:{key}"), &Line(1)).await.unwrap();
        let response = ann.call("subscribe", json!({"key": key, "since": since})).await.unwrap();
        assert_eq!((&response["recovered"], bodies(&response)), (&json!(true), vec![1]), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn empty_channels_take_at_most_half_of_the_places_and_end_in_time() {
    let rules = ChannelRules::anyone().history(9, Duration::from_secs(100)).channels_max(10);
    let node = chat(rules).local().await.unwrap();
    for key in 0..10 {
        channels(&node).position(&format!("chat:{key}")).await.unwrap();
    }
    pause(31.0).await;
    assert_eq!(node.open_rooms().len(), 5);
    pause(70.0).await;
    assert_eq!(node.open_rooms().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_empty_channel_without_members_gives_way_to_a_new_one_and_no_other_does() {
    let node = chat(ChannelRules::anyone().history(10, HOUR).channels_max(20)).local().await.unwrap();
    let ann = Member::connect(&node, "", false).await;
    let call = async |method, key: u32| ann.call(method, json!({"key": key.to_string()})).await.map(drop);
    for key in 0..10 {
        assert_eq!((call("subscribe", key).await, call("unsubscribe", key).await), (Ok(()), Ok(())));
    }
    pause(70.0).await;
    call("subscribe", 0).await.unwrap();
    channels(&node).publish("chat:1", &Line(1)).await.unwrap();
    for key in 100..118 {
        assert_eq!(call("subscribe", key).await, Ok(()), "{key}");
    }
    assert_eq!(call("subscribe", 118).await, Err(503));
    pause(1.0).await;
    let open = node.open_rooms();
    assert!(open.len() == 20 && ["0", "1"].iter().all(|key| open.iter().any(|room| room.key() == *key)));
}

#[tokio::test(start_paused = true)]
async fn one_publish_names_many_channels_and_reports_each() {
    let (_cluster, nodes) = three(|| chat(ChannelRules::anyone().history(9, HOUR))).await;
    let mut names: Vec<_> = (0..300).map(|key| format!("chat:{key}")).collect();
    names.insert(7, "news:7".into());
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let results = channels(&nodes[0]).publish_to_all(&names, Item::of(&Line(1)).unwrap()).await;
    let codes = results
        .iter()
        .map(|result| result.as_ref().map(|Position { number, .. }| *number).map_err(dunlin::Error::code));
    assert!(codes.enumerate().all(|(index, code)| code == if index == 7 { Err(404) } else { Ok(1) }));
    let page = channels(&nodes[1]).history("chat:299", None, 9).await.unwrap();
    assert_eq!(json!(page.items)[0]["body"], Value::from(1));
}
