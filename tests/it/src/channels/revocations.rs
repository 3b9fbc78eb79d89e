//! Rechecks, removals and erasures that meet a restart, a paused node, or a store that fails.

use std::sync::Arc;

use dunlin::internal::revocations::{Revocation, Revocations, Span};
use dunlin::{App, ClientConfig, ConnectError, FileStore, LocalClient, Node, TestCluster};
use dunlin_channels::{ChannelRules, Erase, Item, WithChannels as _};
use serde_json::{Value, json};

use crate::channels::database::Store;
use crate::channels::logins::{chat, renew};
use crate::channels::support::{HOUR, Line, Member, bodies_of, channels, pause};

const DAY_S: u64 = 24 * 60 * 60;

fn app() -> App {
    chat(ChannelRules::users().history(9, HOUR))
}

/// Returns a login with a token that was issued a few seconds ago.
fn token(node: &Node, uid: &str, lifetime_s: u64) -> Value {
    let issued = channels(node).now_us().unwrap() / 1_000_000 - 5;
    json!({ "uid": uid, "claims": { "iat": issued, "exp": issued + lifetime_s } })
}

async fn login_code(node: &Node, login: &Value) -> u16 {
    match node.connect_with(ClientConfig { user: login.clone(), ..ClientConfig::default() }).await {
        Ok(_) => 200,
        Err(ConnectError::Refused { code, .. }) => code,
        Err(other) => panic!("{other:?}"),
    }
}

async fn denial(node: &Arc<Node>, uid: &str, key: &str) -> Option<u32> {
    Member::connect(node, uid, false).await.call("subscribe", json!({ "key": key })).await.err()
}

/// Jumps ahead without running each of the node's ticks, and lets it delete what has expired.
async fn skip(time: std::time::Duration) {
    tokio::time::advance(time).await;
    pause(5.0).await;
}

async fn two_nodes() -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in ["a", "b"] {
        cluster.start(name, app()).await.unwrap();
    }
    cluster
}

fn suspend_b(cluster: &TestCluster) {
    cluster.cut("a", "b");
    cluster.cut_registry("b");
}

/// Rechecks Ann and removes Bob. Returns whether each is durable.
async fn revoke(node: &Node) -> [bool; 2] {
    let rechecked = node.users().recheck("ann").await.unwrap();
    [rechecked.is_durable, channels(node).remove("chat:pond", "bob").await.unwrap().is_durable]
}

#[tokio::test(start_paused = true)]
async fn a_server_with_a_directory_keeps_its_revocations_until_they_expire() {
    let dir = tempfile::tempdir().unwrap();
    let start = async || app().room_store(FileStore::open(dir.path()).unwrap()).local().await.unwrap();
    let node = start().await;
    let old = token(&node, "ann", 3_600);
    assert_eq!(revoke(&node).await, [true; 2]);
    node.stop().await;
    drop(node);

    pause(5.0).await;
    let node = start().await;
    assert_eq!((login_code(&node, &old).await, denial(&node, "bob", "pond").await), (401, Some(403)));
    assert_eq!(denial(&node, "bob", "lake").await, None);

    skip(26 * HOUR).await;
    assert_eq!(denial(&node, "bob", "pond").await, None);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_server_without_a_store_revokes_at_once_and_says_that_it_will_forget() {
    let node = app().local().await.unwrap();
    let old = token(&node, "ann", 3_600);
    assert_eq!(revoke(&node).await, [false; 2]);

    pause(5.0).await;
    assert_eq!((login_code(&node, &old).await, denial(&node, "bob", "pond").await), (401, Some(403)));
}

#[tokio::test(start_paused = true)]
async fn a_recheck_in_an_outage_takes_effect_fails_and_is_stored_afterward() {
    let store = Store::default();
    let start = async || app().history_store(store.clone()).local().await.unwrap();
    let node = start().await;
    let (ann, bob) = (token(&node, "ann", 3_600), token(&node, "bob", 3_600));

    store.lock().is_paused = true;
    let error = node.users().recheck("ann").await.unwrap_err();
    assert!(error.code() == 503 && error.message().contains("not durable"), "{error}");
    pause(5.0).await;
    assert_eq!((login_code(&node, &ann).await, login_code(&node, &bob).await), (401, 200));
    store.lock().is_paused = false;
    pause(5.0).await;
    node.stop().await;

    store.lock().is_paused = true;
    let node = start().await;
    assert_eq!((login_code(&node, &ann).await, login_code(&node, &bob).await), (503, 503));
    assert_eq!(login_code(&node, &json!({ "uid": "carl" })).await, 200, "a cookie doesn't depend on the log");
    store.lock().is_paused = false;
    pause(5.0).await;
    assert_eq!((login_code(&node, &ann).await, login_code(&node, &bob).await), (401, 200));
}

#[tokio::test(start_paused = true)]
async fn a_full_log_rejects_a_recheck_and_drops_no_other() {
    let mut cluster = TestCluster::new();
    cluster.start("a", app()).await.unwrap();
    let old = token(cluster.node("a"), "ann", 3_600);
    cluster.node("a").users().recheck("ann").await.unwrap();

    let mut rejection = None;
    for number in 0..2_100 {
        rejection = cluster.node("a").users().recheck(&format!("{number:04096}")).await.err();
        if rejection.is_some() {
            break;
        }
    }
    assert_eq!(rejection.unwrap().details(), Some(&json!({ "reason": "log_full" })));

    cluster.kill("a");
    pause(10.0).await;
    cluster.start("b", app()).await.unwrap();
    assert_eq!(login_code(cluster.node("b"), &old).await, 401);
}

#[tokio::test(start_paused = true)]
async fn a_revocation_outlasts_a_token_that_lives_for_a_week() {
    let node = app().local().await.unwrap();
    let old = token(&node, "ann", 7 * DAY_S);
    assert_eq!(login_code(&node, &old).await, 200);
    node.users().recheck("ann").await.unwrap();

    skip(165 * HOUR).await;
    assert_eq!(login_code(&node, &old).await, 401);
}

#[tokio::test(start_paused = true)]
async fn only_a_claim_lets_a_newer_login_lift_a_removal() {
    let matching = |pattern| ChannelRules::matching(&[pattern, "{claims.others}"]).unwrap();
    for (rules, expected) in [
        (ChannelRules::users(), Some(403)),
        (matching("chat:{uid}/*"), Some(403)),
        (matching("chat:{claims.org}/*"), None),
    ] {
        let node = chat(rules).local().await.unwrap();
        channels(&node).remove("chat:ann/*", "ann").await.unwrap();
        pause(10.0).await;

        let mut login = token(&node, "ann", 3_600);
        login["claims"]["org"] = "ann".into();
        let ann = Member::connect(&node, "ann", false).await;
        renew(&ann, login).await;
        assert_eq!(ann.call("subscribe", json!({ "key": "ann/notes" })).await.err(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn revocations_survive_the_death_of_all_nodes() {
    let mut cluster = two_nodes().await;
    let old = token(cluster.node("a"), "ann", 3_600);
    assert_eq!(revoke(cluster.node("a")).await, [true; 2]);
    cluster.kill("a");
    cluster.kill("b");

    pause(30.0).await;
    cluster.start("c", app()).await.unwrap();
    let node = cluster.node("c");
    assert_eq!((login_code(node, &old).await, denial(node, "bob", "pond").await), (401, Some(403)));
}

#[tokio::test(start_paused = true)]
async fn a_node_shows_no_item_that_was_erased_in_its_absence() {
    let cluster = two_nodes().await;
    let (a, b) = (channels(cluster.node("a")), channels(cluster.node("b")));
    let names: Vec<_> = (0..12).map(|key| format!("chat:{key}")).collect();
    for (index, name) in names.iter().enumerate() {
        for (author, text) in [("ann", "secret"), ("bob", "public")] {
            let item = Item::of(&Line(text)).unwrap().author(author);
            [&a, &b][index % 2].publish_item(name, item).await.unwrap();
        }
    }

    suspend_b(&cluster);
    pause(8.0).await;
    assert!(a.erase_user("ann").await.unwrap() < 12, "the other node has some of the channels");

    // In an even split, the node keeps serving, but hides its older items.
    let carl = Member::connect(cluster.node("b"), "carl", false).await;
    let mut served = 0;
    for key in (0..12).filter(|key| key % 2 == 1) {
        let ask = json!({ "key": key.to_string(), "last": 9 });
        if let Ok(response) = carl.call("subscribe", ask).await {
            assert_eq!((&response["items"], &response["cut"]), (&json!([]), &json!(true)));
            assert_eq!(b.history(&names[key], None, 9).await.unwrap_err().code(), 503);
            served += 1;
        }
    }
    assert!(served > 0);
    cluster.heal();

    for name in &names {
        for channels in [&b, &a] {
            // The node rejects calls until it has noticed that it is back.
            let mut page = channels.history(name, None, 9).await;
            for _ in 0..500 {
                if page.is_err() {
                    pause(0.01).await;
                    page = channels.history(name, None, 9).await;
                }
            }
            let page = json!(page.unwrap());
            assert_eq!(bodies_of(page["items"].as_array().unwrap()), json!(["public"]), "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_spares_later_items_when_their_channel_moves() {
    let mut cluster = two_nodes().await;
    let a = channels(cluster.node("a"));
    let b = channels(cluster.node("b"));
    b.erase_user("ann").await.unwrap();
    for key in 0..6 {
        let name = format!("chat:{key}");
        b.erase(&name, Erase::All).await.unwrap();
        b.publish_item(&name, Item::of(&Line("later")).unwrap().author("ann")).await.unwrap();
    }

    cluster.stop("b").await;
    for key in 0..6 {
        assert_eq!(a.history(&format!("chat:{key}"), None, 9).await.unwrap().items.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn logins_and_channels_go_on_while_the_registry_is_down() {
    let cluster = two_nodes().await;
    let node = cluster.node("a");
    let (mut bob, login) = (Member::subscribed(node, "bob").await, token(node, "ann", 3_600));
    cluster.cut_registry("a");
    cluster.cut_registry("b");
    pause(15.0).await;

    channels(node).publish("chat:pond", &Line(7)).await.unwrap();
    assert_eq!((bob.items().await, login_code(node, &login).await), (vec![7], 200));

    // The node that has sent the recheck dies before the registry returns.
    let mut cluster = cluster;
    assert_eq!(cluster.node("a").users().recheck("ann").await.unwrap_err().code(), 503);
    cluster.kill("a");
    cluster.heal();
    pause(15.0).await;
    cluster.kill("b");
    cluster.start("c", app()).await.unwrap();
    assert_eq!(login_code(cluster.node("c"), &login).await, 401);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_slept_reads_no_call_before_it_knows_the_rechecks() {
    let cluster = two_nodes().await;
    let connect = async |uid| {
        let config = ClientConfig { user: json!({ "uid": uid }), ..ClientConfig::default() };
        cluster.node("b").connect_with(config).await.unwrap()
    };
    let (ann, bob) = (connect("ann").await, connect("bob").await);
    let ask = json!({ "key": "pond" });
    ann.request::<Value>("$channel:chat.subscribe", &ask).await.unwrap();
    suspend_b(&cluster);
    assert_eq!(cluster.node("a").users().recheck("ann").await.unwrap().missing, ["b"]);

    // An unknown route is rejected by the gate itself, so its code shows that the gate has read the call.
    let is_read = async |client: &LocalClient| {
        let result = client.request::<Value>("Nothing.here", &ask).await;
        format!("{result:?}").contains("404")
    };
    tokio::time::advance(std::time::Duration::from_secs(20)).await;
    let (by_ann, by_bob, ()) = tokio::join!(is_read(&ann), is_read(&bob), async {
        pause(0.5).await;
        cluster.heal();
    });
    assert_eq!((by_ann, by_bob), (false, true));
}

#[tokio::test(start_paused = true)]
async fn a_single_server_on_the_database_of_a_cluster_keeps_its_revocations() {
    let store = Store::default();
    let mut cluster = TestCluster::new();
    cluster.start("a", app().history_store(store.clone())).await.unwrap();
    let old = token(cluster.node("a"), "ann", 3_600);
    store.lock().is_paused = true;
    assert!(cluster.node("a").users().recheck("ann").await.unwrap().is_durable);
    store.lock().is_paused = false;
    pause(10.0).await;
    channels(cluster.node("a")).remove("chat:pond", "bob").await.unwrap();
    cluster.kill("a");

    let node = app().history_store(store).local().await.unwrap();
    assert_eq!((login_code(&node, &old).await, denial(&node, "bob", "pond").await), (401, Some(403)));
}

#[tokio::test(start_paused = true)]
async fn a_lost_registry_gets_its_rechecks_back_from_the_store() {
    let store = Store::default();
    let mut lost = TestCluster::new();
    lost.start("a", app().history_store(store.clone())).await.unwrap();
    let old = token(lost.node("a"), "ann", 3_600);
    lost.node("a").users().recheck("ann").await.unwrap();
    pause(5.0).await;
    lost.kill("a");

    let mut cluster = TestCluster::new();
    cluster.start("backend", app().history_store(store)).await.unwrap();
    pause(5.0).await;
    cluster.stop("backend").await;

    cluster.start("gate", app()).await.unwrap();
    assert_eq!(login_code(cluster.node("gate"), &old).await, 401);
}

#[tokio::test(start_paused = true)]
async fn a_lost_registry_gets_the_longest_token_lifetime_back_from_the_store() {
    let store = Store::default();
    let mut lost = TestCluster::new();
    lost.start("a", app().history_store(store.clone())).await.unwrap();
    let lasting = token(lost.node("a"), "ann", 30 * DAY_S);
    assert_eq!(login_code(lost.node("a"), &lasting).await, 200);
    pause(5.0).await;
    lost.kill("a");

    let mut cluster = TestCluster::new();
    cluster.start("backend", app().history_store(store)).await.unwrap();
    pause(5.0).await;
    cluster.stop("backend").await;

    cluster.start("gate", app()).await.unwrap();
    let log = Revocations::of(&cluster.node("gate").extract().unwrap());
    let expires_us = lasting["claims"]["exp"].as_u64().unwrap() * 1_000_000;
    assert!(log.tokens_expire_us(0) >= expires_us);
}

#[tokio::test(start_paused = true)]
async fn erasures_that_fill_their_part_of_the_log_leave_space_for_rechecks() {
    let mut cluster = TestCluster::new();
    cluster.start("a", app()).await.unwrap();
    let node = cluster.node("a");
    let log = Revocations::of(&node.extract().unwrap());
    let span = Span { from_us: 1, until_us: u64::MAX };

    // Two of these fit in a bucket, but not in its part for erasures.
    let mut rejected = 0;
    for number in 0..200 {
        let record = Revocation { subject: "erase".to_owned(), uid: format!("{number:040000}"), span };
        rejected += usize::from(log.write(&record).await.is_err());
    }
    assert!(rejected >= 200 - 128);
    for user in 0..20 {
        assert!(node.users().recheck(&format!("{user:04096}")).await.unwrap().is_durable);
    }
}
