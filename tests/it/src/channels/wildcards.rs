//! A removal that ends with `*` keeps its meaning on nodes with other rules.

use std::sync::Arc;

use dunlin::{App, CallOptions, Cluster, Node, TestCluster};
use dunlin_channels::{ChannelRules, StoredRemoval, WithChannels as _};
use serde_json::json;

use crate::channels::database::Store;
use crate::channels::logins::chat;
use crate::channels::support::{HOUR, Member, channels, pause};

const NAME: &str = "chat:7/*";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Rules {
    Wildcards,
    Literal,
}

impl Rules {
    const ALL: [Self; 2] = [Self::Wildcards, Self::Literal];

    fn has_wildcards(self) -> bool {
        self == Self::Wildcards
    }

    fn app(self) -> App {
        let rules = ChannelRules::users().removal_lasts(HOUR);
        chat(if self.has_wildcards() { rules } else { rules.literal_removals() })
    }
}

/// Whether ann is denied the channels that start with `7/`. She must be denied `7/*` itself, and no others.
async fn is_wildcard_on(node: &Arc<Node>) -> bool {
    // A check that begins at the instant of a removal would have to be retried.
    pause(1.0).await;
    let ann = Member::connect(node, "ann", false).await;
    assert_eq!(ann.call("subscribe", json!({"key": "7/*"})).await.err(), Some(403));
    ann.call("subscribe", json!({"key": "77/a"})).await.unwrap();

    let denial = ann.call("subscribe", json!({"key": "7/a"})).await.err();
    assert!(matches!(denial, None | Some(403)), "{denial:?}");
    denial.is_some()
}

async fn denies_root(node: &Arc<Node>) -> bool {
    let ann = Member::connect(node, "ann", false).await;
    ann.call("subscribe", json!({"key": "77"})).await.unwrap();
    ann.call("subscribe", json!({"key": "7"})).await == Err(403)
}

fn store_with(names: &[&str]) -> Store {
    let store = Store::default();
    for &name in names {
        let removal =
            StoredRemoval { channel: name.into(), uid: "ann".into(), from_us: 1, until_us: u64::MAX };
        store.lock().removals.push(removal);
    }
    store
}

async fn remove_and_stop(rules: Rules, store: &Store) {
    let node = rules.app().history_store(store.clone()).local().await.unwrap();
    channels(&node).remove(NAME, "ann").await.unwrap();
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_stored_removal_means_what_it_meant_when_it_was_made() {
    for writer in Rules::ALL {
        let store = Store::default();
        remove_and_stop(writer, &store).await;

        for reader in Rules::ALL {
            let node = reader.app().history_store(store.clone()).local().await.unwrap();
            assert_eq!(is_wildcard_on(&node).await, writer.has_wildcards(), "{writer:?}, {reader:?}");
            assert_eq!(denies_root(&node).await, writer.has_wildcards(), "{writer:?}, {reader:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn stored_removals_with_a_star_are_read_in_each_format() {
    for reader in Rules::ALL {
        for (names, is_wildcard) in [
            (&["chat:7/*"][..], true),
            (&["chat:7/*", "wildcard=chat:7/*"][..], true),
            (&["chat:7/*", "literal=chat:7/*"][..], false),
            (&["!copy=chat:7/*", "chat:7/*", "literal=chat:7/*"][..], false),
            (&["literal=chat:7/*"][..], false),
        ] {
            let node = reader.app().history_store(store_with(names)).local().await.unwrap();
            assert_eq!(is_wildcard_on(&node).await, is_wildcard, "{names:?}, {reader:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_literal_removal_does_not_lift_an_older_wildcard() {
    for names in [&["chat:7/*"][..], &["chat:7/*", "wildcard=chat:7/*"][..]] {
        let store = store_with(names);
        remove_and_stop(Rules::Literal, &store).await;

        let node = Rules::Wildcards.app().history_store(store).local().await.unwrap();
        assert!(is_wildcard_on(&node).await, "{names:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_with_different_rules_agree_on_a_removal() {
    for (origin, is_wildcard) in [("literal", false), ("wildcards", true), ("bare", true)] {
        let mut cluster = TestCluster::new();
        cluster.start("literal", Rules::Literal.app()).await.unwrap();
        cluster.start("wildcards", Rules::Wildcards.app()).await.unwrap();
        cluster.start("bare", App::for_tests()).await.unwrap();
        cluster.settle().await;
        let ann = Member::connect(cluster.node("literal"), "ann", false).await;
        for key in 0..12 {
            ann.call("subscribe", json!({ "key": format!("7/{key}") })).await.unwrap();
        }

        let count = channels(cluster.node(origin)).remove(NAME, "ann").await.unwrap().count;
        assert_eq!(count, if is_wildcard { 12 } else { 0 }, "{origin}");

        // A node with the opposite rules reads the removal, and outlives the others.
        let opposite = if is_wildcard { Rules::Literal } else { Rules::Wildcards };
        cluster.start("late", opposite.app()).await.unwrap();
        cluster.settle().await;
        pause(1.0).await;
        cluster.stop("literal").await;
        cluster.stop("wildcards").await;
        cluster.settle().await;
        assert_eq!(is_wildcard_on(cluster.node("late")).await, is_wildcard, "{origin}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_star_without_a_separator_removes_from_one_channel_and_fails_unless_removals_are_literal() {
    for rules in Rules::ALL {
        for origin in ["host", "bare"] {
            let mut cluster = TestCluster::new();
            cluster.start("host", rules.app()).await.unwrap();
            cluster.start("bare", App::for_tests()).await.unwrap();
            cluster.settle().await;
            let mut ann = Member::connect(cluster.node("host"), "ann", false).await;
            for key in ["7*", "7/a"] {
                ann.call("subscribe", json!({ "key": key })).await.unwrap();
            }

            let result = channels(cluster.node(origin)).remove("chat:7*", "ann").await;

            let outcome = result.map(|removed| removed.count).map_err(|error| error.code());
            let expected = if rules.has_wildcards() { Err(400) } else { Ok(1) };
            assert_eq!(outcome, expected, "{rules:?}, {origin}");
            assert_eq!(ann.pushed("$channel.removed").await.len(), 1, "{rules:?}, {origin}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_receiver_decides_the_scope_of_a_request_without_one() {
    for receiver in Rules::ALL {
        let mut cluster = TestCluster::new();
        cluster.start("sender", App::for_tests()).await.unwrap();
        cluster.start("receiver", receiver.app()).await.unwrap();
        cluster.settle().await;

        let sender: Cluster = cluster.node("sender").extract().unwrap();
        let body = r#"{"channel":"chat:7/*","uid":"ann"}"#;
        sender.call_others_raw("$removals.apply", body, &CallOptions::default()).await.unwrap();
        assert_eq!(is_wildcard_on(cluster.node("receiver")).await, receiver.has_wildcards());
        assert_eq!(denies_root(cluster.node("receiver")).await, receiver.has_wildcards());
    }
}

#[tokio::test(start_paused = true)]
async fn a_wildcard_ends_subscriptions_to_its_root_on_nodes_with_any_rules() {
    for origin in ["wildcards", "bare"] {
        let mut cluster = TestCluster::new();
        cluster.start("literal", Rules::Literal.app()).await.unwrap();
        cluster.start("wildcards", Rules::Wildcards.app()).await.unwrap();
        cluster.start("bare", App::for_tests()).await.unwrap();
        cluster.settle().await;
        let ann = Member::connect(cluster.node("literal"), "ann", false).await;
        let origin_channels = channels(cluster.node(origin));

        // With this many tenants, each node hosts some roots.
        for tenant in 0..8 {
            let root = json!({ "key": tenant.to_string() });
            ann.call("subscribe", root.clone()).await.unwrap();
            ann.call("subscribe", json!({ "key": format!("{tenant}/a") })).await.unwrap();

            let count = origin_channels.remove(&format!("chat:{tenant}/*"), "ann").await.unwrap().count;
            assert_eq!(count, 2, "{origin}");
            pause(0.1).await;
            assert_eq!(ann.call("subscribe", root).await.err(), Some(403), "{origin}");
        }
        assert_eq!(origin_channels.remove("chat:/*", "ann").await.unwrap().count, 0, "it has no root");
    }
}

#[tokio::test(start_paused = true)]
async fn a_removal_repeated_before_the_load_keeps_its_stored_meaning() {
    for (names, is_wildcard) in [(&["chat:7/*", "literal=chat:7/*"][..], false), (&["chat:7/*"][..], true)] {
        let store = store_with(names);
        let app = || Rules::Literal.app().history_store(store.clone());

        store.lock().is_paused = true;
        let node = app().local().await.unwrap();
        assert_eq!(channels(&node).remove(NAME, "ann").await.unwrap_err().code(), 503);
        store.lock().is_paused = false;
        pause(5.0).await;
        assert_eq!(is_wildcard_on(&node).await, is_wildcard, "{names:?}");
        node.stop().await;

        let restarted = app().local().await.unwrap();
        assert_eq!(is_wildcard_on(&restarted).await, is_wildcard, "{names:?}");
    }
}
