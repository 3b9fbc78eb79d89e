//! Ephemeral events, which reach current subscribers but aren't stored in history.

use dunlin_channels::ChannelRules;
use serde_json::json;

use crate::channels::cluster::three;
use crate::channels::support::{HOUR, Line, Member, bodies, channels, chat, publish};

#[tokio::test(start_paused = true)]
async fn passing_events_come_in_order_with_the_items_and_displace_none() {
    let (_cluster, nodes) = three(|| chat(ChannelRules::users().history(3, HOUR).may_pass())).await;
    channels(&nodes[0]).pass("chat:pond", &Line("unheard")).await.unwrap();
    assert!(nodes.iter().all(|node| node.open_rooms().is_empty()));
    let (ann, mut bob) =
        (Member::subscribed(&nodes[0], "ann").await, Member::subscribed(&nodes[1], "bob").await);
    let mut expected = Vec::new();
    for number in 1..=3 {
        let position = publish(&nodes[2], [number]).await;
        expected.push(json!(["$channel.item", position, number, null]));
        for _ in 0..5 {
            ann.call("pass", json!({"event": "typing", "body": "a"})).await.unwrap();
            channels(&nodes[2]).pass("chat:pond", &Line("b")).await.unwrap();
            expected.push(json!(["$channel.event", position, "a", "ann"]));
            expected.push(json!(["$channel.event", position, "b", null]));
        }
    }
    let pushes = bob.all_pushed().await;
    let seen =
        pushes.iter().map(|(route, push)| json!([route, push["position"], push["body"], push["from"]]));
    assert_eq!(Vec::from_iter(seen), expected);
    assert_eq!(bodies(&bob.call("subscribe", json!({"last": 20})).await.unwrap()), [1, 2, 3]);
    assert_eq!(ann.call("send", json!({"event": "onLine"})).await, Err(403));
}

#[tokio::test(start_paused = true)]
async fn only_a_permitted_user_sends_passing_events() {
    let rules = [
        (ChannelRules::anyone(), "ann", Some(403)),
        (ChannelRules::anyone().may_pass(), "", Some(401)),
        (ChannelRules::anyone().may_send(), "ann", None),
    ];
    for (rules, uid, code) in rules {
        let node = chat(rules).local().await.unwrap();
        let member = Member::subscribed(&node, uid).await;
        assert_eq!(member.call("pass", json!({"event": "typing"})).await.err(), code);
        assert_eq!(member.call("pass", json!({"event": ""})).await.err(), code.or(Some(400)));
    }
}
