//! Erased items, in memory and in files. `dunlin-postgres` tests them in a database.

use std::path::Path;

use dunlin::{FileStore, Node};
use dunlin_channels::{ChannelRules, Erase, Item, Position};
use serde_json::json;

use crate::channels::cluster::three;
use crate::channels::support::{HOUR, Line, Member, bodies_of, channels, chat, pause, publish};

async fn write(node: &Node, channel: &str, author: &str, text: &str) -> Position {
    let item = Item::of(&Line(text)).unwrap().id(text).author(author);
    channels(node).publish_item(channel, item).await.unwrap()
}

async fn texts(node: &Node, channel: &str) -> serde_json::Value {
    let page = json!(channels(node).history(channel, None, 1_000).await.unwrap());
    bodies_of(page["items"].as_array().unwrap())
}

#[tokio::test(start_paused = true)]
async fn an_erased_item_is_in_no_response_and_all_subscribers_get_a_notice() {
    let (_cluster, nodes) = three(|| chat(ChannelRules::users().history(99, HOUR).may_send())).await;
    let (mut ann, bob) =
        (Member::subscribed(&nodes[0], "ann").await, Member::subscribed(&nodes[1], "bob").await);
    let (channels, start) = (channels(&nodes[2]), channels(&nodes[2]).position("chat:pond").await.unwrap());
    let mut at = Vec::new();
    for (author, text) in [("ann", "a"), ("ann", "b"), ("bob", "c"), ("ann", "d")] {
        at.push(write(&nodes[0], "chat:pond", author, text).await);
    }
    let sent = bob.call("send", json!({"event": "onLine", "body": "e"})).await.unwrap()["position"].take();
    ann.all_pushed().await;

    let wrong_time = Position { time_us: 1, ..at[3] };
    let erasures = [(Erase::At(at[0]), 1), (Erase::Id("b".into()), 1), (Erase::User("bob".into()), 2)];
    for (what, count) in erasures.into_iter().chain([(Erase::At(wrong_time), 0)]) {
        assert_eq!(channels.erase("chat:pond", what.clone()).await.unwrap(), count, "{what:?}");
        assert_eq!(channels.erase("chat:pond", what).await.unwrap(), 0);
    }
    let notices = json!([{"positions": [at[0]]}, {"positions": [at[1]]}, {"positions": [at[2], sent]}]);
    assert_eq!(bodies_of(&ann.pushed("$channel.item").await), notices);
    // Retrying the publish doesn't bring the item back.
    assert_eq!(write(&nodes[1], "chat:pond", "ann", "b").await, at[1]);
    assert_eq!(texts(&nodes[1], "chat:pond").await, json!(["d"]));
    assert_eq!(bodies_of(&bob.read_pages(None, 1).await.0), json!(["d"]));
    for since in [start, at[0], at[2]] {
        let (items, flags) = bob.read_pages(Some(since), 0).await;
        assert_eq!(
            (&items[0]["body"], bodies_of(&items[1..]), flags),
            (&json!("d"), notices.clone(), vec![])
        );
    }

    let forged = Item::new("$erased", Item::of(&Line(json!({"all": true}))).unwrap().body);
    assert_eq!(channels.publish_item("chat:pond", forged).await.unwrap_err().code(), 400);
    for count in [1, 0] {
        assert_eq!(channels.erase("chat:pond", Erase::All).await.unwrap(), count);
    }
    assert_eq!(bodies_of(&ann.pushed("$channel.item").await), json!([{"all": true}]));
    publish(&nodes[0], [7]).await;
    assert_eq!(
        ann.call("history", json!({}))
            .await
            .map(|page| (page["items"][0]["body"].clone(), page.get("cut").is_some())),
        Ok((json!(7), false))
    );
    assert_eq!(bob.read_pages(Some(start), 0).await.0.len(), 5, "four notices and the new item");
}

#[tokio::test(start_paused = true)]
async fn the_items_of_a_user_are_erased_on_all_nodes_also_while_one_stops() {
    for delay in [0.0, 0.001, 0.01, 0.1, 1.0] {
        let (mut cluster, nodes) = three(|| chat(ChannelRules::users().history(9, HOUR))).await;
        let names: Vec<_> = (0..30).map(|key| format!("chat:{key}")).collect();
        for name in &names {
            write(&nodes[0], name, "ann", "secret").await;
            write(&nodes[0], name, "bob", "public").await;
        }
        let erasing = async {
            pause(delay).await;
            channels(&nodes[0]).erase_user("ann").await.unwrap()
        };
        assert_eq!(tokio::join!(cluster.stop("b"), erasing).1, 30, "{delay}");
        for name in &names {
            assert_eq!(texts(&nodes[2], name).await, json!(["public"]), "{delay} {name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn more_items_than_one_notice_names_are_erased_by_one_call() {
    let node = chat(ChannelRules::users().history(9_999, HOUR)).local().await.unwrap();
    for number in 0..2_001 {
        write(&node, "chat:pond", "ann", &number.to_string()).await;
    }
    assert_eq!(channels(&node).erase_user("ann").await.unwrap(), 2_001);
    assert_eq!(texts(&node, "chat:pond").await, json!([]));
    assert_eq!(channels(&node).erase_user("").await.unwrap_err().code(), 400);
}

fn files(dir: &Path) -> String {
    std::fs::read_dir(dir)
        .unwrap()
        .map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn no_file_has_an_item_when_its_erasure_returns_also_of_a_closed_channel() {
    let dir = tempfile::tempdir().unwrap();
    let app = || {
        chat(ChannelRules::users().history(9, HOUR).stored()).room_store(FileStore::open(dir.path()).unwrap())
    };
    let node = app().local().await.unwrap();
    for (name, author, text) in
        [("chat:a", "annabel", "first"), ("chat:b", "annabel", "second"), ("chat:b", "bob", "third")]
    {
        write(&node, name, author, &format!("{text} line")).await;
    }
    pause(100.0).await;
    assert!(node.open_rooms().is_empty() && files(dir.path()).matches(r#"line\""#).count() == 3);
    assert_eq!(channels(&node).erase_user("annabel").await.unwrap(), 2);
    let text = files(dir.path());
    assert!(text.matches(r#"line\""#).count() == 1 && !text.contains("annabel"), "{text}");
    assert_eq!(channels(&node).erase("chat:b", Erase::All).await.unwrap(), 1);
    assert!(!files(dir.path()).contains(r#"line\""#));
}
