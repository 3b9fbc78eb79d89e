//! Keys of `App::dispatch_by`, which stay on their nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, CallError, CallOptions, LocalClient, Policy, TestCluster};
use dunlin_links::core::{Candidate, choose};
use tokio::time::sleep;

use super::{Seen, room};

const KEYS: u32 = 60;

fn by_body() -> App {
    App::for_tests().dispatch_by("Room", |call| call.body().to_vec())
}

/// A cluster with a gate and two nodes that run the service. The nodes have had time to agree on the owners.
async fn with_two(seen: &Arc<Seen>) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("one", room("one", seen)).await.unwrap();
    cluster.start("two", room("two", seen)).await.unwrap();
    cluster.start("gate", by_body()).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    cluster
}

/// The node that handles each key.
async fn places(client: &LocalClient) -> Vec<String> {
    let mut places = Vec::new();
    for key in 0..KEYS {
        places.push(client.request("Room.name", key).await.unwrap());
    }
    places
}

/// The nodes that the keys hash to.
fn hashed(cluster: &TestCluster, names: &[&str]) -> Vec<String> {
    let id = |name: &str| cluster.node(name).record().unwrap().id;
    let candidates = names.iter().map(|name| Candidate { node: id(name), in_flight: 0 });
    let candidates: Vec<Candidate> = candidates.collect();
    let place = |key: u32| {
        let node = choose(Policy::Hash, &candidates, None, Some(key.to_string().as_bytes()), 0);
        names.iter().find(|name| Some(id(name)) == node).unwrap().to_string()
    };
    (0..KEYS).map(place).collect()
}

#[tokio::test(start_paused = true)]
async fn keys_stay_where_they_are_when_a_node_starts_and_when_one_restarts_that_has_none() {
    let seen = Arc::default();
    let mut cluster = with_two(&seen).await;
    let ann = cluster.connect("gate").await.unwrap();
    let before = places(&ann).await;
    assert_eq!(before, hashed(&cluster, &["one", "two"]), "the hash decides where a key begins");
    for _ in 0..2 {
        cluster.start("three", room("three", &seen)).await.unwrap();
        cluster.start("new gate", by_body()).await.unwrap();
        let bob = cluster.connect("new gate").await.unwrap();
        assert_eq!((places(&bob).await, places(&ann).await), (before.clone(), before.clone()));
        sleep(Duration::from_secs(2)).await;
        assert_eq!((places(&bob).await, places(&ann).await), (before.clone(), before.clone()));
        let own = cluster.node("new gate").cluster();
        let options = CallOptions::default().key("7");
        assert_eq!(own.call_with::<String>("Room.name", &(), &options).await.unwrap(), before[7]);
        cluster.stop("new gate").await;
        cluster.stop("three").await;
    }
    cluster.start("three", room("three", &seen)).await.unwrap();
    let mut begun = BTreeSet::new();
    for key in KEYS..2 * KEYS {
        begun.insert(ann.request::<String>("Room.name", key).await.unwrap());
    }
    assert_eq!(begun.len(), 3, "new keys begin on all nodes");
}

#[tokio::test(start_paused = true)]
async fn keys_that_are_used_in_the_first_moment_of_a_cluster_stay() {
    let (mut cluster, seen) = (TestCluster::new(), Arc::default());
    cluster.start("gate", by_body()).await.unwrap();
    cluster.start("one", room("one", &seen)).await.unwrap();
    cluster.start("two", room("two", &seen)).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();
    let before = places(&ann).await;
    cluster.start("three", room("three", &seen)).await.unwrap();
    for _ in 0..3 {
        assert_eq!(places(&ann).await, before);
        sleep(Duration::from_secs(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_keys_of_a_node_that_stops_or_dies_begin_again_elsewhere() {
    let seen = Arc::default();
    let mut cluster = with_two(&seen).await;
    let ann = cluster.connect("gate").await.unwrap();
    let before = places(&ann).await;
    for name in ["three", "four"] {
        cluster.start(name, room(name, &seen)).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    cluster.kill("one");
    sleep(Duration::from_millis(100)).await;
    let mut after = places(&ann).await;
    for wait in [1, 10] {
        sleep(Duration::from_secs(wait)).await;
        cluster.start("new gate", by_body()).await.unwrap();
        let bob = cluster.connect("new gate").await.unwrap();
        after = places(&ann).await;
        assert_eq!(places(&bob).await, after);
        cluster.stop("new gate").await;
    }
    let stayed = |name: &str, before: &[String], after: &[String]| {
        before
            .iter()
            .zip(after)
            .all(|(before, after)| if before == name { after != name } else { before == after })
    };
    assert!(stayed("one", &before, &after), "{before:?} {after:?}");
    cluster.stop("two").await;
    let last = places(&ann).await;
    assert!(stayed("two", &after, &last), "{after:?} {last:?}");
}

#[tokio::test(start_paused = true)]
async fn a_gate_without_a_link_to_a_keys_node_does_not_start_the_key_on_a_second_one() {
    let seen = Arc::default();
    let cluster = with_two(&seen).await;
    let ann = cluster.connect("gate").await.unwrap();
    let before = places(&ann).await;
    let key = before.iter().position(|node| node == "one").unwrap();

    cluster.cut("gate", "one");
    sleep(Duration::from_millis(3_500)).await;
    let own = cluster.node("gate").cluster();
    let options = CallOptions::default().key(key.to_string());
    let (of_client, of_node) = tokio::join!(
        ann.request::<String>("Room.name", key),
        own.call_with::<String>("Room.name", &(), &options)
    );
    assert!(matches!(of_client, Err(CallError::Server { code: 503, .. })), "{of_client:?}");
    assert_eq!(of_node.unwrap_err().code(), 503);

    cluster.heal();
    sleep(Duration::from_secs(4)).await;
    assert_eq!(places(&ann).await, before);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_key_is_forgotten_ten_minutes_after_its_last_session() {
    let seen = Arc::default();
    let mut cluster = with_two(&seen).await;
    let ann = cluster.connect("gate").await.unwrap();
    let before = places(&ann).await;
    cluster.start("three", room("three", &seen)).await.unwrap();
    let bob = cluster.connect("gate").await.unwrap();
    assert_eq!(bob.request::<String>("Room.name", 7).await.unwrap(), before[7]);
    drop(ann);
    sleep(Duration::from_secs(590)).await;
    assert_eq!(bob.request::<String>("Room.name", 8).await.unwrap(), before[8]);
    sleep(Duration::from_secs(30)).await;
    let (after, mut expected) = (places(&bob).await, hashed(&cluster, &["one", "two", "three"]));
    (expected[7], expected[8]) = (before[7].clone(), before[8].clone());
    assert_eq!(after, expected);
    assert!(after != before);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn calls_of_a_session_keep_their_order_while_its_keys_are_searched() {
    let seen: Arc<Seen> = Arc::default();
    let mut cluster = with_two(&seen).await;
    cluster
        .start(
            "pond gate",
            App::for_tests().dispatch_by("Room", |call| vec![u8::from(call.body().len() > 2)]),
        )
        .await
        .unwrap();
    for _ in 0..20 {
        let client = cluster.connect("pond gate").await.unwrap();
        for n in 0..300 {
            client.notify("Room.say", n).await.unwrap();
        }
        client.request::<String>("Room.name", 1).await.unwrap();
        client.request::<String>("Room.name", 100).await.unwrap();
    }
    let mut lines = seen.lines.lock().unwrap().clone();
    // Two nodes have recorded them, each in its order.
    lines.sort_by_key(|(session, n)| (*session, *n > 99));
    assert_eq!(lines.len(), 20 * 300);
    assert!(lines.chunks(300).all(|lines| lines.iter().map(|(_, n)| *n).eq(0..300)), "{lines:?}");
}
