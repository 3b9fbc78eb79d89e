//! Calls that are forwarded to another node.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, CallError, Policy, TestCluster};
use futures_util::future::join_all;
use serde::de::IgnoredAny;
use tokio::time::Instant;

use super::{Line, Seen, room, with_gates};

fn code_of(error: &CallError) -> u32 {
    match error {
        CallError::Server { code, .. } => *code,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_route_of_another_node_gets_a_response_as_if_it_were_here() {
    let (cluster, _) = with_gates(&["gate"]).await;
    let client = cluster.connect("gate").await.unwrap();
    assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "one");
    assert_eq!(client.request::<String>("Gate.name", ()).await.unwrap(), "gate");
    assert_eq!(client.request_raw("Room.echo", vec![0xff; 60_000]).await.unwrap().len(), 60_000);
    client.request::<IgnoredAny>("Room.push", "hello").await.unwrap();
    assert_eq!(client.expect::<Line>().await.unwrap().text, "hello");
}

#[tokio::test(start_paused = true)]
async fn every_way_in_which_a_call_can_fail_gets_one_response_with_its_own_code() {
    let (cluster, _) = with_gates(&["gate"]).await;
    let client = cluster.connect("gate").await.unwrap();
    let fail = client.request::<IgnoredAny>("Room.fail", ()).await.unwrap_err();
    let details = Some(serde_json::json!({ "seats": 4 }));
    assert_eq!(fail, CallError::Server { code: 1001, message: "the table is full".into(), details });
    assert_eq!(code_of(&client.request::<IgnoredAny>("Room.panic", ()).await.unwrap_err()), 500);
    assert_eq!(code_of(&client.request::<IgnoredAny>("Room.wait", "no number").await.unwrap_err()), 400);
    assert_eq!(code_of(&client.request::<IgnoredAny>("Room.nothing", ()).await.unwrap_err()), 404);
    assert_eq!(code_of(&client.request::<IgnoredAny>("Nobody.has", ()).await.unwrap_err()), 404);
    let begin = Instant::now();
    assert_eq!(code_of(&client.request::<IgnoredAny>("Room.wait", 60_000).await.unwrap_err()), 504);
    assert!(begin.elapsed() < Duration::from_secs(6), "{:?}", begin.elapsed());
    assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "one", "and it goes on");
}

#[tokio::test(start_paused = true)]
async fn messages_of_one_session_are_handled_in_order_across_the_hop() {
    let (cluster, seen) = with_gates(&["gate"]).await;
    let clients = join_all((0..10).map(|_| cluster.connect("gate"))).await;
    let clients: Vec<_> = clients.into_iter().map(Result::unwrap).collect();
    join_all(clients.iter().map(async |client| {
        for n in 0..200 {
            client.notify("Room.say", n).await.unwrap();
        }
        // An ordered request completes after all earlier notifications.
        client.request::<String>("Room.name", ()).await.unwrap();
    }))
    .await;
    let lines = seen.lines.lock().unwrap().clone();
    assert_eq!(lines.len(), 2_000);
    let mut by_session: std::collections::BTreeMap<u64, Vec<u64>> = std::collections::BTreeMap::new();
    for (session, n) in lines {
        by_session.entry(session).or_default().push(n);
    }
    assert_eq!(by_session.len(), 10);
    assert!(by_session.into_values().all(|lines| lines.into_iter().eq(0..200)));
}

#[tokio::test(start_paused = true)]
async fn a_session_whose_handler_waits_delays_no_other_one() {
    let (cluster, _) = with_gates(&["gate"]).await;
    let (slow, quick) = (cluster.connect("gate").await.unwrap(), cluster.connect("gate").await.unwrap());
    let begin = Instant::now();
    let waiting = slow.request::<u64>("Room.wait", 4_000);
    let responding = async {
        for _ in 0..50 {
            quick.request::<String>("Room.name", ()).await.unwrap();
        }
        begin.elapsed()
    };
    let (waited, took) = tokio::join!(waiting, responding);
    assert_eq!(waited.unwrap(), 4_000);
    assert!(took < Duration::from_secs(1), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_session_stays_with_its_node_a_hash_brings_equal_keys_together_and_a_function_chooses() {
    let (mut cluster, seen) = (TestCluster::new(), Arc::new(Seen::default()));
    cluster.start("one", room("one", &seen)).await.unwrap();
    cluster.start("two", room("two", &seen)).await.unwrap();
    let by_body = |app: App| app.dispatch_by("Room", |call| call.body().to_vec());
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("hashing", by_body(App::for_tests())).await.unwrap();
    cluster.start("balancing", App::for_tests().dispatch("Room", Policy::LeastLoaded)).await.unwrap();
    let mut names = std::collections::BTreeSet::new();
    for _ in 0..20 {
        let client = cluster.connect("gate").await.unwrap();
        let name = client.request::<String>("Room.name", ()).await.unwrap();
        for _ in 0..5 {
            assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), name);
        }
        names.insert(name);
    }
    assert_eq!(names.len(), 2, "both are used");
    let (ann, bob) = (cluster.connect("hashing").await.unwrap(), cluster.connect("hashing").await.unwrap());
    let mut names = std::collections::BTreeSet::new();
    for key in 0..20 {
        let name = ann.request::<String>("Room.name", key).await.unwrap();
        assert_eq!(bob.request::<String>("Room.name", key).await.unwrap(), name);
        names.insert(name);
    }
    assert_eq!(names.len(), 2);
    let to_two = |_: &dunlin::service::Call, nodes: &[Arc<dunlin::NodeRecord>]| {
        nodes.iter().find(|node| node.name == "two").map(|node| node.id)
    };
    cluster.start("choosing", App::for_tests().dispatch_with("Room", to_two)).await.unwrap();
    let client = cluster.connect("choosing").await.unwrap();
    assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "two");
    let client = cluster.connect("balancing").await.unwrap();
    let both = join_all((0..2).map(|_| client.request::<u64>("Room.wait", 100))).await;
    assert!(both.into_iter().all(|waited| waited.is_ok()));
}

#[tokio::test(start_paused = true)]
async fn a_route_code_leads_to_another_node_as_its_name_does() {
    let (mut cluster, seen) = (TestCluster::new(), Arc::new(Seen::default()));
    cluster.start("one", room("one", &seen)).await.unwrap();
    let dictionary = [("Room.name", 1_u16), ("Room.say", 2), ("Gate.name", 3), ("Nobody.has", 4)];
    let gate = App::for_tests().route("Gate.name", || async { Ok("gate") }).dictionary(dictionary);
    cluster.start("gate", gate).await.unwrap();
    let client = cluster.connect("gate").await.unwrap();
    assert_eq!(client.welcome().sys.as_ref().unwrap().dict.as_ref().unwrap()["Room.name"], 1);
    client.notify("Room.say", 1).await.unwrap();
    assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "one");
    assert_eq!(client.request::<String>("Gate.name", ()).await.unwrap(), "gate");
    assert_eq!(code_of(&client.request::<IgnoredAny>("Nobody.has", ()).await.unwrap_err()), 404);
    assert_eq!(seen.lines.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn players_of_nodes_that_are_gate_and_backend_meet_where_a_function_sends_them() {
    let (mut cluster, seen) = (TestCluster::new(), Arc::new(Seen::default()));
    let asked: Arc<Mutex<Vec<Vec<u64>>>> = Arc::default();
    for name in ["one", "two"] {
        let asked = asked.clone();
        let to_two = move |_: &dunlin::service::Call, nodes: &[Arc<dunlin::NodeRecord>]| {
            asked.lock().unwrap().push(nodes.iter().map(|node| node.id).collect());
            nodes.iter().find(|node| node.name == "two").map(|node| node.id)
        };
        cluster.start(name, room(name, &seen).dispatch_with("Room", to_two)).await.unwrap();
    }
    for _ in 0..12 {
        let (ann, bob) = (cluster.connect("one").await.unwrap(), cluster.connect("two").await.unwrap());
        for client in [&ann, &bob] {
            assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "two");
            client.request::<IgnoredAny>("Room.join", ()).await.unwrap();
        }
        assert_eq!(ann.request::<(usize, usize)>("Room.shout", "hi").await.unwrap(), (2, 0));
        assert_eq!(bob.expect::<Line>().await.unwrap().text, "hi");
        drop((ann, bob));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let asked = asked.lock().unwrap();
    assert_eq!(asked.len(), 12 * 5, "once for each call");
    assert!(asked.iter().all(|nodes| *nodes == asked[0] && nodes.len() == 2), "all gates have the same list");
}

#[tokio::test(start_paused = true)]
async fn a_function_that_chooses_no_node_causes_503_even_where_the_service_is() {
    let mut cluster = TestCluster::new();
    let app = room("one", &Arc::default()).dispatch_with("Room", |_, _| None);
    cluster.start("one", app).await.unwrap();
    let client = cluster.connect("one").await.unwrap();
    assert_eq!(code_of(&client.request::<IgnoredAny>("Room.name", ()).await.unwrap_err()), 503);
}

#[tokio::test(start_paused = true)]
async fn a_group_of_a_backend_has_sessions_of_any_gate_and_counts_what_was_queued() {
    let (mut cluster, _) = with_gates(&["gate-1", "gate-2"]).await;
    let mut clients = Vec::new();
    for n in 0..20 {
        let client = cluster.connect(if n % 2 == 0 { "gate-1" } else { "gate-2" }).await.unwrap();
        client.request::<IgnoredAny>("Room.join", ()).await.unwrap();
        clients.push(client);
    }
    let delivery = clients[0].request::<(usize, usize)>("Room.shout", "all").await.unwrap();
    assert_eq!(delivery, (20, 0));
    for client in &clients {
        assert_eq!(client.expect::<Line>().await.unwrap().text, "all");
    }
    cluster.kill("gate-2");
    let shout = async || clients[0].request::<(usize, usize)>("Room.shout", "again").await.unwrap();
    assert_eq!(shout().await, (20, 0), "pushes wait for a gate that may come back");
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(shout().await, (10, 0));
}

struct Bank(&'static str);

#[dunlin::service(client)]
impl Bank {
    #[request(idempotent)]
    async fn owner(&self, dunlin::Msg(account): dunlin::Msg<String>) -> dunlin::Result<String> {
        Ok(format!("{account} at {}", self.0))
    }

    #[request]
    async fn name(&self) -> dunlin::Result<String> {
        Ok(self.0.to_owned())
    }

    #[notify]
    async fn open(
        &self,
        cluster: dunlin::Cluster,
        dunlin::Msg(account): dunlin::Msg<String>,
    ) -> dunlin::Result<()> {
        // A handler may make calls, even to its own node.
        assert_eq!(BankClient::owner(&cluster, &account).await?, format!("{account} at {}", self.0));
        Ok(())
    }

    #[request]
    async fn who(&self, session: dunlin::Session) -> dunlin::Result<bool> {
        Ok(session.push_raw("onNothing", "").is_err())
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_calls_services_of_other_nodes_by_stubs_by_key_and_all_at_once() {
    let mut cluster = TestCluster::new();
    cluster.start("shop", App::for_tests()).await.unwrap();
    let shop = cluster.node("shop").cluster();
    let nobody = BankClient::name(&shop).await.unwrap_err();
    assert_eq!(nobody.code(), 404);
    for name in ["north", "south"] {
        cluster.start(name, App::for_tests().service(Bank(name))).await.unwrap();
    }
    let response = BankClient::owner(&shop, &"ann".to_owned()).await.unwrap();
    assert!(response.starts_with("ann at "), "{response}");
    BankClient::open(&shop, &"bob".to_owned()).await.unwrap();
    assert!(BankClient::who(&shop).await.unwrap(), "there is no client to push to");
    let north = cluster.node("north").cluster();
    assert_eq!(BankClient::name(&north).await.unwrap(), "north", "what is here is asked here");
    let options = dunlin::CallOptions::default().key("ann");
    let by_key = shop.call_with::<String>("Bank.name", &(), &options).await.unwrap();
    assert_eq!(north.call_with::<String>("Bank.name", &(), &options).await.unwrap(), by_key);
    let mut all: Vec<String> =
        shop.call_all("Bank.name", &()).await.unwrap().into_iter().map(|node| node.answer.unwrap()).collect();
    all.sort_unstable();
    assert_eq!(all, ["north", "south"]);
    assert_eq!(north.call_raw("Bank.name", "{}", &options).await.unwrap(), format!("\"{by_key}\""));
    let others = north.call_others_raw("Bank.name", "{}", &options).await.unwrap();
    assert_eq!(others.into_iter().map(|node| node.answer.unwrap()).collect::<Vec<_>>(), ["\"south\""]);
    cluster.kill("north");
    cluster.kill("south");
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(BankClient::name(&shop).await.unwrap_err().code(), 503);
}

/// Responds with as many bytes as it's asked for, or pushes them.
fn bulk() -> App {
    App::for_tests()
        .route("Bulk.get", |dunlin::Msg(len): dunlin::Msg<usize>| async move { Ok("x".repeat(len)) })
        .route("Bulk.push", |session: dunlin::Session, dunlin::Msg(len): dunlin::Msg<usize>| async move {
            session.push_raw("onBulk", vec![b'x'; len])?;
            Ok::<_, dunlin::Error>(())
        })
}

#[tokio::test(start_paused = true)]
async fn large_responses_of_a_backend_cost_no_other_call_its_response() {
    let mut cluster = TestCluster::new();
    cluster.start("backend", bulk()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();

    let mut calls = Vec::new();
    for len in [9_000_000, 9_000_000, 9_000_000, 1] {
        let client = cluster.connect("gate").await.unwrap();
        calls.push(async move {
            assert_eq!(client.request::<String>("Bulk.get", len).await.unwrap().len(), len);
        });
    }
    join_all(calls).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_that_fits_no_packet_fails_at_once_on_any_node() {
    let mut cluster = TestCluster::new();
    cluster.start("backend", bulk()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();

    for node in ["backend", "gate"] {
        let client = cluster.connect(node).await.unwrap();
        for (route, len) in [("Bulk.get", 20 << 20), ("Bulk.push", 20 << 20), ("Bulk.push", 1 << 24)] {
            let error = client.request::<IgnoredAny>(route, len).await.unwrap_err();
            assert!(matches!(error, CallError::Server { code: 500, .. }), "{node}: {error:?}");
        }
    }
}
