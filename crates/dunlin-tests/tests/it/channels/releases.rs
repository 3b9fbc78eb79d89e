//! Each old behavior of channels lasts until the release that ended it, and no longer.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{Admitted, App, Claims, Defaults, Node};
use dunlin_channels::{ChannelRules, StoredRemoval, WithChannels as _};
use serde_json::{Value, json};

use crate::channels::database::Store;
use crate::channels::logins::renew;
use crate::channels::support::{HOUR, Member, channels, pause};

/// Lists no defaults and each release, with whether that is older than `end`.
fn releases(end: Defaults) -> impl Iterator<Item = (Option<Defaults>, bool)> {
    let released = Defaults::ALL.iter().map(move |&release| (Some(release), release < end));
    [(None, true)].into_iter().chain(released)
}

/// An application whose logins have the claims that their clients name.
fn app(defaults: Option<Defaults>, rules: ChannelRules) -> App {
    let app = defaults.map_or_else(App::new, App::with_defaults);
    app.channels("chat", rules).validate(|session, handshake| async move {
        session.bind("ann").await?;
        if let Some(claims) = handshake.user["claims"].as_object() {
            session.set(Claims::from(claims.clone()));
        }
        Ok(Admitted::new())
    })
}

fn lasting() -> ChannelRules {
    ChannelRules::users().removal_lasts(HOUR)
}

/// The error code of a subscription with these claims.
async fn denial(node: &Arc<Node>, key: &str, claims: Value) -> Option<u32> {
    // A check that begins at the instant of a removal would have to be retried.
    pause(1.0).await;
    let ann = Member::connect(node, "ann", false).await;
    renew(&ann, json!({ "claims": claims })).await;
    ann.call("subscribe", json!({ "key": key })).await.err()
}

#[tokio::test(start_paused = true)]
async fn a_value_with_a_separator_matches_a_pattern_only_before_0_1_4() {
    for (defaults, is_old) in releases(Defaults::V0_1_4) {
        let rules = ChannelRules::matching(&["chat:{claims.org}/*"]).unwrap().removal_lasts(Duration::ZERO);
        let node = app(defaults, rules).local().await.unwrap();

        let denial = denial(&node, "acme/hr/1", json!({"org": "acme/hr"})).await;
        assert_eq!(denial, (!is_old).then_some(403), "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn patterns_start_without_removal_lasts_only_before_0_1_4() {
    for (defaults, is_old) in releases(Defaults::V0_1_4) {
        let rules = ChannelRules::matching(&["chat:{uid}"]).unwrap();
        let error = app(defaults, rules).local().await.err().map(|error| error.to_string());

        assert_eq!(error.is_none(), is_old, "{defaults:?}");
        assert!(error.is_none_or(|error| error.contains("removal_lasts")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_star_in_a_removal_is_literal_only_before_0_1_4() {
    for (defaults, is_old) in releases(Defaults::V0_1_4) {
        let node = app(defaults, lasting()).local().await.unwrap();
        channels(&node).remove("chat:7/*", "ann").await.unwrap();

        assert_eq!(denial(&node, "7/a", json!({})).await, (!is_old).then_some(403), "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_token_is_admitted_without_the_stored_removals_only_before_0_1_4() {
    for (defaults, is_old) in releases(Defaults::V0_1_4) {
        let store = Store::default();
        store.lock().is_paused = true;
        let node = app(defaults, lasting()).history_store(store).local().await.unwrap();

        let issued_s = channels(&node).now_us().unwrap() / 1_000_000 - 60;
        let denial = denial(&node, "pond", json!({ "iat": issued_s })).await;
        assert_eq!(denial, (!is_old).then_some(503), "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wildcard_spares_its_root_only_before_0_1_5() {
    for (defaults, is_old) in releases(Defaults::V0_1_5) {
        let node = app(defaults, lasting()).local().await.unwrap();
        channels(&node).remove("chat:7/*", "ann").await.unwrap();

        assert_eq!(denial(&node, "7", json!({})).await, (!is_old).then_some(403), "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_irrevocable_token_is_admitted_only_before_0_1_5() {
    for (defaults, is_old) in releases(Defaults::V0_1_5) {
        let node = app(defaults, lasting()).local().await.unwrap();
        let now_s = channels(&node).now_us().unwrap() / 1_000_000;

        let denial = denial(&node, "pond", json!({"iat": now_s, "exp": now_s + 2 * HOUR.as_secs()})).await;
        assert_eq!(denial, (!is_old).then_some(403), "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_namespace_keeps_defaults_that_are_newer_than_its_applications() {
    let rules = lasting().with_defaults(Defaults::V0_1_5);
    let node = app(Some(Defaults::V0_1_4), rules).local().await.unwrap();
    channels(&node).remove("chat:7/*", "ann").await.unwrap();

    assert_eq!(denial(&node, "7", json!({})).await, Some(403));
}

#[tokio::test(start_paused = true)]
async fn a_removal_repeated_before_the_load_keeps_the_meaning_that_an_older_release_stored() {
    let literal_of_0_1_5 = &["chat:7/*", "literal=chat:7/*"][..];
    let wildcard_of_0_1_4 = &["chat:7/*"][..];
    for (names, expected) in [(literal_of_0_1_5, None), (wildcard_of_0_1_4, Some(403))] {
        let store = Store::default();
        for &name in names {
            let removal =
                StoredRemoval { channel: name.into(), uid: "ann".into(), from_us: 1, until_us: u64::MAX };
            store.lock().removals.push(removal);
        }
        let app = || app(Some(Defaults::NEWEST), lasting().literal_removals()).history_store(store.clone());

        store.lock().is_paused = true;
        let node = app().local().await.unwrap();
        channels(&node).remove("chat:7/*", "ann").await.unwrap();
        store.lock().is_paused = false;
        pause(2.0).await;
        assert_eq!(denial(&node, "7/a", json!({})).await, expected, "{names:?}");
        node.stop().await;

        let restarted = app().local().await.unwrap();
        assert_eq!(denial(&restarted, "7/a", json!({})).await, expected, "{names:?}");
        assert_eq!(denial(&restarted, "7/*", json!({})).await, Some(403), "{names:?}");
    }
}
