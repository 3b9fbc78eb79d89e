//! What happens to calls when nodes die, freeze, or stop.

mod breaks;
mod crashes;
mod gaps;
mod listener;

use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, CallError, CallOptions, LocalClient, SessionGap, TestCluster};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::{Seen, room, with_gates};
use crate::support::Journal;

async fn two_backends() -> (TestCluster, Arc<Seen>) {
    let (mut cluster, seen) = (TestCluster::new(), Arc::new(Seen::default()));
    cluster.start("one", room("one", &seen)).await.unwrap();
    cluster.start("two", room("two", &seen)).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    (cluster, seen)
}

/// Clients by their backend.
async fn clients(cluster: &TestCluster) -> [Vec<LocalClient>; 2] {
    let mut clients = [Vec::new(), Vec::new()];
    for _ in 0..30 {
        let client = cluster.connect("gate").await.unwrap();
        let name = client.request::<String>("Room.name", ()).await.unwrap();
        clients[usize::from(name == "two")].push(client);
    }
    assert!(clients.iter().all(|clients| !clients.is_empty()));
    clients
}

fn is_unavailable<T>(response: &Result<T, CallError>) -> bool {
    matches!(response, Err(CallError::Server { code: 503, .. }))
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_node_dies_fails_after_comeback_and_the_next_one_goes_to_another_node() {
    let (mut cluster, _) = two_backends().await;
    let [one, two] = clients(&cluster).await;
    let waiting = join_all(one.iter().map(|client| client.request::<u64>("Room.wait", 9_000)));
    let others = join_all(two.iter().map(|client| client.request::<u64>("Room.wait", 3_000)));
    let killing = async {
        sleep(Duration::from_secs(1)).await;
        cluster.kill("one");
        Instant::now()
    };
    let timed = async {
        let responses = waiting.await;
        (responses, Instant::now())
    };
    let ((responses, responded_at), others, killed_at) = tokio::join!(timed, others, killing);
    assert!(responses.iter().all(is_unavailable), "{responses:?}");
    assert!(responded_at - killed_at <= Duration::from_secs(1), "{:?}", responded_at - killed_at);
    assert!(others.iter().all(Result::is_ok), "the other node's go on: {others:?}");
    for client in &one {
        assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "two");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_may_be_handled_twice_is_tried_once_with_another_node() {
    let (mut cluster, _) = two_backends().await;
    let [one, _two] = clients(&cluster).await;
    let asking = one[0].request::<String>("Room.again", ());
    let killing = async {
        sleep(Duration::from_secs(1)).await;
        cluster.kill("one");
    };
    let (response, ()) = tokio::join!(asking, killing);
    assert_eq!(response.unwrap(), "two");
    // Without a failed call, nothing else would reveal that the node's last pushes may be lost.
    assert_eq!(one[0].expect::<SessionGap>().await.unwrap().reason, SessionGap::LINK);

    let asking = one[0].request::<String>("Room.again", ());
    let killing = async {
        sleep(Duration::from_secs(1)).await;
        cluster.kill("two");
    };
    let (response, ()) = tokio::join!(asking, killing);
    assert!(is_unavailable(&response), "{response:?}");
}

#[tokio::test(start_paused = true)]
async fn skipping_a_dead_node_does_not_use_up_the_retry_of_a_server_side_call() {
    let (mut cluster, seen) = two_backends().await;
    cluster.start("three", room("three", &seen)).await.unwrap();
    cluster.settle().await;
    let gate = cluster.node("gate").cluster();
    cluster.kill("one");
    sleep(Duration::from_millis(100)).await;
    // A sixth of the keys wait for the link to `one`, and then go to `two`.
    let options: Vec<_> = (0..100_u8).map(|key| CallOptions::default().key([key])).collect();
    let calls = join_all(options.iter().map(|options| gate.call_with::<String>("Room.again", &(), options)));
    let killing = async {
        sleep(Duration::from_millis(1_500)).await;
        cluster.kill("two");
    };
    let (responses, ()) = tokio::join!(calls, killing);
    for response in responses {
        assert_eq!(response.unwrap(), "three");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stands_still_is_avoided_within_three_seconds() {
    let (cluster, _) = two_backends().await;
    let [one, two] = clients(&cluster).await;
    let frozen = Instant::now();
    cluster.cut("one", "gate");
    let responses = join_all(one.iter().map(|client| client.request::<String>("Room.name", ()))).await;
    assert!(responses.iter().all(is_unavailable), "{responses:?}");
    assert!(frozen.elapsed() <= Duration::from_secs(3), "{:?}", frozen.elapsed());
    for client in one.iter().chain(&two) {
        assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "two");
    }
    cluster.heal();
    cluster.settle().await;
    assert_eq!(one[0].request::<String>("Room.name", ()).await.unwrap(), "two", "it stays where it is");
}

#[tokio::test(start_paused = true)]
async fn a_backend_that_stops_loses_no_request() {
    let (mut cluster, _) = two_backends().await;
    let clients = clients(&cluster).await;
    let stopped = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let asking = join_all(clients.iter().flatten().map(async |client| {
        let mut count = 0;
        while !stopped.load(std::sync::atomic::Ordering::Acquire) {
            client.request::<u64>("Room.wait", 50).await.unwrap();
            client.request::<String>("Room.name", ()).await.unwrap();
            count += 2;
        }
        count
    }));
    let stopping = async {
        sleep(Duration::from_secs(1)).await;
        cluster.stop("one").await;
        sleep(Duration::from_secs(1)).await;
        stopped.store(true, std::sync::atomic::Ordering::Release);
    };
    let (counts, ()) = tokio::join!(asking, stopping);
    assert!(counts.iter().sum::<u32>() > 500, "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn without_any_node_that_serves_it_a_route_is_unavailable_and_then_unknown() {
    let (mut cluster, _) = two_backends().await;
    let [one, _two] = clients(&cluster).await;
    cluster.kill("one");
    cluster.kill("two");
    sleep(Duration::from_millis(100)).await;
    assert!(is_unavailable(&one[0].request::<String>("Room.name", ()).await));
    sleep(Duration::from_secs(10)).await;
    let gone = one[0].request::<String>("Room.name", ()).await;
    assert!(matches!(gone, Err(CallError::Server { code: 404, .. })), "{gone:?}");
}

#[tokio::test(start_paused = true)]
async fn a_route_is_unavailable_and_not_unknown_while_its_only_node_restarts() {
    let (mut cluster, seen) = with_gates(&["gate"]).await;
    let client = cluster.connect("gate").await.unwrap();
    assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "one");
    cluster.stop("one").await;
    let asking = cluster.node("gate").cluster();
    for _ in 0..5 {
        assert!(is_unavailable(&client.request::<String>("Room.name", ()).await));
        assert!(
            is_unavailable(&client.request::<String>("Room.echo", ()).await),
            "also one not asked before"
        );
        assert_eq!(asking.call::<String>("Room.name", &()).await.unwrap_err().code(), 503);
        sleep(Duration::from_secs(10)).await;
    }
    cluster.start("one", room("one", &seen)).await.unwrap();
    assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "one");
    cluster.stop("one").await;
    sleep(Duration::from_secs(61)).await;
    let gone = client.request::<String>("Room.name", ()).await;
    assert!(matches!(gone, Err(CallError::Server { code: 404, .. })), "{gone:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_others_ask_all_the_time_drains_as_fast_as_one_that_they_do_not() {
    let (mut cluster, _) = with_gates(&["gate"]).await;
    let asking = cluster.node("gate").cluster();
    let asking = tokio::spawn(async move {
        loop {
            // While the node stops, there may be no node for the service.
            asking.call_all::<String>("Room.name", &()).await.ok();
            sleep(Duration::from_millis(20)).await;
        }
    });
    sleep(Duration::from_millis(500)).await;
    let begin = Instant::now();
    cluster.stop("one").await;
    assert!(begin.elapsed() < Duration::from_secs(2), "{:?}", begin.elapsed());
    asking.abort();
}

#[tokio::test(start_paused = true)]
async fn a_gate_reports_each_session_whose_node_is_lost_once() {
    let (mut cluster, _) = two_backends().await;
    let journal = Journal::default();
    let hook = journal.clone();
    let gate =
        App::for_tests().on_lost(move |session, service| hook.note(format!("{service} {}", session.id())));
    cluster.stop("gate").await;
    cluster.start("gate", gate).await.unwrap();
    let [one, two] = clients(&cluster).await;
    cluster.kill("one");
    sleep(Duration::from_secs(10)).await;
    assert_eq!(journal.entries().len(), one.len());
    cluster.stop("two").await;
    sleep(Duration::from_secs(10)).await;
    let mut reported = journal.entries();
    assert!(reported.iter().all(|entry| entry.starts_with("Room ")), "{reported:?}");
    reported.sort();
    reported.dedup();
    assert_eq!(reported.len(), one.len() + two.len());
    assert_eq!(reported.len(), journal.entries().len());
}
