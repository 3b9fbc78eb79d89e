//! Permissions derived from the login, and their revalidation.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{Admitted, App, Claims, Error, Node, Session};
use dunlin_channels::{ChannelRules, Grant, WithChannels as _};
use serde_json::{Value, json};

use crate::channels::cluster::{NAMES, three};
use crate::channels::database::Store;
use crate::channels::support::{HOUR, Member, channels, pause};

/// An application whose logins have the `claims` and `attributes` that their clients name.
pub(super) fn chat(rules: ChannelRules) -> App {
    App::for_tests().channels("chat", rules).validate(|session, handshake| async move {
        if let Some(uid) = handshake.user["uid"].as_str() {
            session.bind(uid).await?;
        }
        handshake.user["claims"].as_object().map(|claims| session.set(Claims::from(claims.clone())));
        if let Some(values) = handshake.user["attributes"].as_object() {
            session.share_all(values).unwrap();
        }
        Ok(Admitted::new())
    })
}

pub(super) async fn renew(member: &Member, mut login: Value) {
    login["uid"] = "ann".into();
    member.client.request::<_, Value>("$login.refresh", &json!({ "user": login })).await.unwrap();
}

/// A member of twelve channels, so that each node has some.
async fn in_many(node: &Arc<Node>, login: Value) -> Member {
    let ann = Member::connect(node, "ann", true).await;
    renew(&ann, login).await;
    for key in 0..12 {
        ann.call("subscribe", json!({"key": format!("acme/{key}")})).await.unwrap();
    }
    ann
}

#[tokio::test(start_paused = true)]
async fn patterns_admit_the_channels_that_the_login_names_and_no_others() {
    let patterns = [
        "chat:{claims.org}/*",
        "chat:n{claims.https://example.com/meta.ids}",
        "{claims.channels}",
        "chat:team-{attributes.team.name}-{uid}",
    ];
    let rules = ChannelRules::matching(&patterns)
        .unwrap()
        .removal_lasts(HOUR)
        .presence()
        .info_claims(&["name", "role"]);
    let node = chat(rules).local().await.unwrap();
    let ann = Member::connect(&node, "ann", false).await;
    let claims = json!({"org": ["acme", "", "x*"], "https://example.com/meta": {"ids": [7, null]}, "name": "Ann",
        "channels": ["chat:hr", "chat:*", "news:all", "chat:{uid}"]});
    renew(&ann, json!({"claims": claims, "attributes": {"team": {"name": "red"}}})).await;
    for key in ["acme/general", "x*/1", "n7", "hr", "team-red-ann"] {
        assert_eq!(ann.call("subscribe", json!({ "key": key })).await.err(), None, "{key}");
    }
    for key in [
        "acme",
        "acme-corp/a",
        "/a",
        "xy/1",
        "n77",
        "nnull",
        "hr2",
        "all",
        "ann",
        "team-red-bob",
        "team--ann",
    ] {
        assert_eq!(ann.call("subscribe", json!({ "key": key })).await.err(), Some(403), "{key}");
    }
    ann.call("set_info", json!({"key": "hr", "info": {"role": "boss", "typing": true}})).await.unwrap();
    let page = ann.call("members", json!({"key": "hr"})).await.unwrap();
    assert_eq!(page["members"]["ann"], json!({"name": "Ann", "role": null, "typing": true}));
    renew(&ann, json!({"claims": {"name": "Annie", "channels": "chat:hr"}})).await;
    pause(0.1).await;
    let page = ann.call("members", json!({"key": "hr"})).await.unwrap();
    assert_eq!(page["members"]["ann"], json!({"name": "Annie", "role": null, "typing": true}));
    assert_eq!(
        Member::connect(&node, "", false).await.call("subscribe", json!({"key": "hr"})).await,
        Err(401)
    );
    for pattern in [
        "chat:{uid}*",
        "chat:*",
        "chat:hr",
        "chat:{org}",
        "chat:{claims.}",
        "chat:{uid",
        "*:{uid}",
        "a}{uid}",
        "",
    ] {
        assert!(ChannelRules::matching(&[pattern]).is_err(), "{pattern}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_by_a_pattern_ends_on_each_node_when_its_value_changes() {
    for source in ["claims", "attributes"] {
        let rules =
            ChannelRules::matching(&[&format!("chat:{{{source}.org}}/*")]).unwrap().removal_lasts(HOUR);
        let (_cluster, nodes) = three(|| chat(rules.clone())).await;
        let mut ann = in_many(&nodes[0], json!({source: {"org": "acme"}})).await;
        renew(&ann, json!({source: {"org": "acme", "exp": 2}})).await;
        assert_eq!(ann.pushed("$room.left").await.len(), 0);
        if source == "claims" {
            renew(&ann, json!({source: {"org": "other"}})).await;
        } else {
            nodes[0].users().sessions("ann")[0].share("org", &"other").unwrap();
        }
        assert_eq!(ann.pushed("$room.left").await.len(), 12, "{source}");
        assert_eq!(ann.call("subscribe", json!({"key": "acme/0"})).await, Err(403));
    }
}

/// The decision of an application, and the claims of all its checks.
#[derive(Clone, Default)]
struct Decisions(Arc<Mutex<(Option<bool>, Vec<Value>)>>);

impl Decisions {
    fn rules(&self) -> ChannelRules {
        let decisions = self.clone();
        ChannelRules::allow(move |session: Session, _, _| {
            let (may_send, checks) = &mut *decisions.0.lock().unwrap();
            checks.push(json!(session.get::<Claims>()));
            let grant = may_send
                .map(|may_send| Grant::new().may_send(may_send))
                .ok_or_else(|| Error::forbidden("no"));
            async move {
                pause(0.05).await;
                grant
            }
        })
    }

    /// Returns the checks so far.
    fn set(&self, may_send: Option<bool>) -> Vec<Value> {
        std::mem::replace(&mut *self.0.lock().unwrap(), (may_send, Vec::new())).1
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_runs_the_check_of_the_application_with_the_new_claims() {
    for (claims, next) in [(json!({"exp": 2}), None), (Value::Null, Some(false))] {
        let decisions = Decisions::default();
        let (_cluster, nodes) = three(|| chat(decisions.rules())).await;
        decisions.set(Some(true));
        let mut ann = in_many(&nodes[0], json!({})).await;
        decisions.set(Some(true));
        renew(&ann, json!({ "claims": claims })).await;
        assert_eq!(ann.pushed("$room.left").await.len(), 0);
        assert_eq!(decisions.set(next), vec![claims; 12]);
        renew(&ann, json!({})).await;
        assert_eq!(
            ann.pushed("$room.left").await.len(),
            12,
            "a refusal or another grant ends a subscription"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_ticket_that_works_once_outlasts_a_renewal_that_is_not_rechecked() {
    let decisions = Decisions::default();
    let (_cluster, nodes) = three(|| chat(decisions.rules().recheck_at_renewal(false))).await;
    decisions.set(Some(true));
    let mut ann = in_many(&nodes[0], json!({})).await;
    decisions.set(None);
    renew(&ann, json!({"claims": {"exp": 2}})).await;
    assert_eq!((ann.pushed("$room.left").await.len(), decisions.set(None).len()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn renewals_in_a_row_share_their_checks() {
    let decisions = Decisions::default();
    let node = chat(decisions.rules()).local().await.unwrap();
    decisions.set(Some(true));
    let ann = in_many(&node, json!({})).await;
    for number in 0..8 {
        renew(&ann, json!({"claims": {"number": number}})).await;
    }
    pause(5.0).await;
    let checks = decisions.set(None);
    assert!(checks.len() <= 12 + 16 + 12 && checks.ends_with(&vec![json!({"number": 7}); 12]), "{checks:?}");
}

#[tokio::test(start_paused = true)]
async fn permissions_are_checked_in_their_interval_also_across_a_move() {
    let decisions = Decisions::default();
    let (mut cluster, nodes) = three(|| chat(decisions.rules().recheck_every(Duration::from_secs(60)))).await;
    decisions.set(Some(true));
    let mut ann = in_many(&nodes[0], json!({})).await;
    decisions.set(Some(true));
    pause(90.0).await;
    assert_eq!((decisions.set(None).len(), ann.pushed("$room.left").await.len()), (12, 0));
    let began = tokio::time::Instant::now();
    cluster.stop("b").await;
    pause(32.0 - began.elapsed().as_secs_f64()).await;
    assert_eq!(ann.pushed("$room.left").await.len(), 12);
}

#[tokio::test(start_paused = true)]
async fn a_check_that_fails_is_reported_with_its_channel_for_a_minute() {
    let rules = ChannelRules::allow(async |_, _, _| Ok(Grant::new().info("x".repeat(2_000).into())));
    let node = chat(rules.presence()).local().await.unwrap();
    assert_eq!(Member::connect(&node, "ann", false).await.call("subscribe", json!({})).await, Err(503));
    let failures = channels(&node).failures();
    assert!(failures[0].channel == "chat:pond" && failures[0].cause.contains("2002 bytes"), "{failures:?}");
    pause(60.0).await;
    assert_eq!(channels(&node).failures(), []);
}

/// Rules under which a newer token lifts a removal, because the check may read its claims.
pub(super) fn by_token() -> ChannelRules {
    ChannelRules::allow(async |_, _, _| Ok(Grant::new()))
}

/// The claims of a token of this age. A much older one would be rejected even without a removal.
fn issued(node: &Node, age_s: u64) -> Value {
    json!({"iat": channels(node).now_us().unwrap() / 1_000_000 - age_s})
}

/// The error code of a subscription to `chat:pond` with these claims.
async fn denial(node: &Arc<Node>, claims: Value) -> Option<u32> {
    let ann = Member::connect(node, "ann", false).await;
    renew(&ann, json!({ "claims": claims })).await;
    ann.call("subscribe", json!({})).await.err()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_removal_denies_older_tokens_on_all_nodes_even_after_a_deployment() {
    let app = || chat(by_token().removal_lasts(HOUR));
    let (mut cluster, nodes) = three(app).await;
    let old = issued(&nodes[0], 5);
    // These share buckets of the log with each other, and with the last one.
    for number in 0..1_001 {
        channels(&nodes[0]).remove("chat:lake", &number.to_string()).await.unwrap();
    }
    channels(&nodes[0]).remove("chat:pond", "ann").await.unwrap();
    for node in &nodes {
        assert_eq!(denial(node, old.clone()).await, Some(403));
    }
    cluster.start("d", app()).await.unwrap();
    cluster.settle().await;
    pause(1.0).await;
    for name in NAMES {
        cluster.stop(name).await;
    }
    cluster.settle().await;
    let node = cluster.node("d");
    pause(120.0).await;
    assert_eq!(denial(node, old).await, Some(403));
    assert_eq!(denial(node, issued(node, 0)).await, None);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_removal_denies_a_login_without_iat_for_its_time() {
    for (time, expected) in [(HOUR, Some(403)), (Duration::ZERO, None)] {
        let node = chat(ChannelRules::users().removal_lasts(time)).local().await.unwrap();
        channels(&node).remove("chat:pond", "ann").await.unwrap();
        // A check that begins at the same instant counts as overlapping the removal, and has to be retried.
        pause(1.0).await;
        assert_eq!(denial(&node, json!({})).await, expected);
        pause(3_660.0).await;
        assert_eq!(denial(&node, json!({})).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_removal_survives_a_restart_even_if_the_database_is_down_at_both_times() {
    let (store, rules) = (Store::default(), by_token().removal_lasts(HOUR));
    let app = || chat(rules.clone()).history_store(store.clone());
    let node = app().local().await.unwrap();
    let old = issued(&node, 5);
    channels(&node).remove("chat:pond", "bob").await.unwrap();
    assert_eq!(store.lock().removals.len(), 1, "it is stored before the call returns");
    store.lock().is_paused = true;
    assert_eq!(channels(&node).remove("chat:pond", "ann").await.unwrap_err().code(), 503);
    store.lock().is_paused = false;
    pause(5.0).await;
    node.stop().await;

    store.lock().is_paused = true;
    let node = app().local().await.unwrap();
    assert_eq!(denial(&node, json!({})).await, Some(503));
    pause(15.0).await;
    assert_eq!(denial(&node, issued(&node, 0)).await, None);
    store.lock().is_paused = false;
    pause(5.0).await;
    assert_eq!(denial(&node, old).await, Some(403));
}

#[tokio::test(start_paused = true)]
async fn a_wildcard_removes_a_user_from_a_tenants_open_and_future_channels_on_all_nodes() {
    let (_cluster, nodes) = three(|| chat(ChannelRules::users())).await;
    let mut ann = Member::connect(&nodes[0], "ann", false).await;
    let bob = Member::connect(&nodes[1], "bob", false).await;
    for key in (0..9).map(|number| format!("7/{number}")).chain(["77/0".to_owned()]) {
        bob.call("subscribe", json!({ "key": key })).await.unwrap();
        ann.call("subscribe", json!({ "key": key })).await.unwrap();
    }
    assert_eq!(channels(&nodes[2]).remove("chat:7/*", "ann").await.unwrap().count, 9);
    assert_eq!(ann.pushed("$channel.removed").await.len(), 9);
    for (key, expected) in [("7/0", Some(403)), ("7/new/a", Some(403)), ("77/1", None), ("7", Some(403))] {
        assert_eq!(ann.call("subscribe", json!({ "key": key })).await.err(), expected, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wildcard_removal_reaches_channels_that_are_moving() {
    let (mut cluster, nodes) = three(|| chat(ChannelRules::users())).await;
    let mut members = Vec::new();
    for uid in 0..12 {
        let member = Member::connect(&nodes[0], &uid.to_string(), false).await;
        for key in 0..9 {
            member.call("subscribe", json!({ "key": format!("7/{key}") })).await.unwrap();
        }
        members.push(member);
    }
    // The delays double from 1 ms, to cover the phases of the shutdown.
    let removals = (0..12_u32).map(|uid| {
        let channels = channels(&nodes[0]);
        async move {
            tokio::time::sleep(Duration::from_millis((1_u64 << uid) / 2)).await;
            channels.remove("chat:7/*", &uid.to_string()).await.unwrap();
        }
    });
    tokio::join!(cluster.stop("c"), futures_util::future::join_all(removals));
    for member in &mut members {
        assert_eq!(member.pushed("$channel.removed").await.len(), 9);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wildcard_removal_overrules_a_running_check() {
    let rules = ChannelRules::allow(async |_, _, _| {
        pause(2.0).await;
        Ok(Grant::new())
    });
    let node = chat(rules).local().await.unwrap();
    let ann = Member::connect(&node, "ann", false).await;
    let remove = async {
        pause(1.0).await;
        channels(&node).remove("chat:7/*", "ann").await.unwrap().count
    };
    assert_eq!(tokio::join!(ann.call("subscribe", json!({"key": "7/a"})), remove), (Err(503), 0));
}

#[tokio::test(start_paused = true)]
async fn a_star_without_a_separator_fails_and_is_no_wildcard() {
    for name in ["chat:7*", "chat:*"] {
        let node = chat(ChannelRules::users().removal_lasts(HOUR)).local().await.unwrap();
        let ann = Member::connect(&node, "ann", false).await;
        ann.call("subscribe", json!({"key": "7/a"})).await.unwrap();
        assert_eq!(channels(&node).remove(name, "ann").await.unwrap_err().code(), 400, "{name}");
        ann.call("subscribe", json!({"key": "7/b"})).await.unwrap();
        assert_eq!(channels(&node).failures()[0].channel, name);
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_with_its_separator_matches_nothing() {
    let rules =
        ChannelRules::matching(&["chat:{claims.org}", "chat:{claims.org}/*", "{claims.channels}"]).unwrap();
    let node = chat(rules.removal_lasts(Duration::ZERO)).local().await.unwrap();
    let ann = Member::connect(&node, "ann", false).await;
    renew(&ann, json!({"claims": {"org": ["acme/hr", "a-b"], "channels": ["chat:x/y"]}})).await;
    for (key, expected) in
        [("acme/hr", Some(403)), ("acme/hr/1", Some(403)), ("a-b/c/d", None), ("x/y", None)]
    {
        assert_eq!(ann.call("subscribe", json!({ "key": key })).await.err(), expected, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_does_not_fit_in_the_info_is_null() {
    let node = chat(ChannelRules::users().presence().info_claims(&["name", "role"])).local().await.unwrap();
    let ann = Member::connect(&node, "ann", false).await;
    renew(&ann, json!({"claims": {"name": "x".repeat(2_000), "role": "boss"}})).await;
    ann.call("subscribe", json!({})).await.unwrap();
    let page = ann.call("members", json!({})).await.unwrap();
    assert_eq!(page["members"]["ann"], json!({"name": null, "role": "boss"}));
}

#[tokio::test(start_paused = true)]
async fn a_client_can_neither_send_nor_pass_a_notice() {
    let node = chat(ChannelRules::users().may_send()).local().await.unwrap();
    let ann = Member::subscribed(&node, "ann").await;
    for method in ["send", "pass"] {
        for (event, expected) in [("$erased", Some(400)), ("$too_large", Some(400)), ("$own", None)] {
            assert_eq!(ann.call(method, json!({ "event": event })).await.err(), expected, "{method} {event}");
        }
    }
}
