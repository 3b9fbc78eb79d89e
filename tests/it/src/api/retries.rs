//! Retries with an idempotency key while nodes join, stop or die.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use dunlin::{App, Cluster, Result};
use dunlin_api::{Api, ServerApi as _};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::api::rig::{Rig, gate, pass};
use crate::http_services::rig::Log;

const GATES: [&str; 3] = ["one", "two", "three"];
/// With this many IDs, each node almost certainly runs some.
pub(super) const ID_COUNT: u32 = 30;

/// An application whose route `Shop.order` returns how often it has run before.
pub(crate) fn shop(orders: &Arc<AtomicU32>) -> App {
    let orders = orders.clone();
    gate().route("Shop.order", move || {
        let number = orders.fetch_add(1, Ordering::Relaxed);
        async move { Ok(number) }
    })
}

pub(crate) async fn order(rig: &Rig, api: usize, id: u32) -> (u16, Value) {
    let key = format!("Bearer {}", rig.key);
    let id = id.to_string();
    let headers = [("authorization", &*key), ("idempotency-key", &*id)];
    rig.post_with(api, "call", &headers, json!({ "route": "Shop.order" })).await
}

/// Sends or retries all orders. One that ran twice would have a higher number.
pub(super) async fn order_all(rig: &Rig, api: usize) {
    for id in 0..ID_COUNT {
        assert_eq!(order(rig, api, id).await, (200, json!(id)));
    }
}

#[tokio::test]
async fn a_retry_gets_the_first_response_after_a_node_joins_and_replaces_the_first() {
    let orders = Arc::default();
    let mut rig = Rig::start(&["one"], || shop(&orders)).await;
    order_all(&rig, 0).await;

    rig.cluster.start("two", shop(&orders).server_api()).await.unwrap();
    let api = Api::start(rig.config(), rig.cluster.node("two")).await.unwrap();
    rig.apis.push(api);
    order_all(&rig, 1).await;

    rig.cluster.stop("one").await;
    order_all(&rig, 1).await;
}

#[tokio::test]
async fn a_retry_gets_the_first_response_after_several_nodes_join() {
    let orders = Arc::default();
    let mut rig = Rig::start(&["one"], || shop(&orders)).await;
    order_all(&rig, 0).await;

    for name in ["two", "three", "four"] {
        rig.cluster.start(name, shop(&orders).server_api()).await.unwrap();
    }
    pass(Duration::from_secs(1)).await;
    order_all(&rig, 0).await;
}

#[tokio::test]
async fn a_retry_gets_the_first_response_after_its_node_dies() {
    let orders = Arc::default();
    let mut rig = Rig::start(&GATES, || shop(&orders)).await;
    order_all(&rig, 0).await;
    pass(Duration::from_secs(1)).await;

    rig.cluster.kill("two");
    pass(Duration::from_secs(90)).await;
    order_all(&rig, 2).await;
}

#[tokio::test]
async fn commands_with_an_id_stay_fast_while_two_nodes_are_cut_off_from_each_other() {
    let orders = Arc::default();
    let rig = Rig::start(&GATES, || shop(&orders)).await;
    let log = Log::begin();
    rig.cluster.cut("two", "three");

    let began = Instant::now();
    order_all(&rig, 0).await;
    // A second for each order that those nodes run would be about 20 s.
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
    assert!(!log.lines("the node that backs up a command's ID is silent").is_empty());
}

#[tokio::test]
async fn a_retry_is_rejected_if_the_node_died_while_running_the_command() {
    let (sender, mut runners) = mpsc::channel(2);
    let app = || {
        let sender = sender.clone();
        gate().route("Shop.order", move |cluster: Cluster| {
            sender.try_send(cluster.node_id()).unwrap();
            std::future::pending::<Result<u32>>()
        })
    };
    let mut rig = Rig::start(&GATES, app).await;
    let runner = tokio::select! {
        response = order(&rig, 0, 7) => panic!("{response:?}"),
        runner = runners.recv() => runner.unwrap(),
    };

    let index = GATES.iter().position(|name| rig.cluster.node(name).cluster().node_id() == runner).unwrap();
    rig.cluster.kill(GATES[index]);
    pass(Duration::from_secs(90)).await;

    let (status, body) = order(&rig, (index + 1) % GATES.len(), 7).await;
    assert_eq!((status, &body["details"]), (409, &json!({ "reason": "outcome_unknown" })), "{body}");
    assert!(runners.is_empty());
}
