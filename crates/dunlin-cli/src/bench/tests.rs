//! Runs benchmarks against an in-process gate.

use std::sync::atomic::{AtomicU64, Ordering};

use clap::Parser as _;
use dunlin::{App, Error, Node, Raw, Session};
use serde_json::Value;

use super::*;
use crate::cli::{Cli, Command, Tool};

/// The number of received notifications.
type Counter = Arc<AtomicU64>;

async fn gate() -> (Node, String, Counter) {
    let counter = Counter::default();
    let counting = Arc::clone(&counter);
    let app = App::for_tests()
        .route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) })
        .route("Echo.refuse", |_body: Raw| async move { Err::<Raw, _>(Error::overloaded("not now")) })
        .route("Echo.slow", |Raw(body): Raw| async move {
            tokio::time::sleep(Duration::from_millis(10)).await;
            Ok(Raw(body))
        })
        .route("Echo.silent", |_body: Raw| std::future::pending::<dunlin::Result<Raw>>())
        .route("Echo.leave", |peer: Session, _body: Raw| async move {
            peer.kick("go away").ok();
            std::future::pending::<dunlin::Result<Raw>>().await
        })
        .notify_route("Echo.count", move |_body: Raw| {
            counting.fetch_add(1, Ordering::Relaxed);
            async { Ok::<(), Error>(()) }
        });
    let node = app.listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    (node, url, counter)
}

/// Runs a command line. Returns the report, and whether nothing was lost.
fn report(url: &str, line: &str) -> (Value, bool) {
    let line = ["dunlin", "bench", url, "--json"].into_iter().chain(line.split(' '));
    let Command::Tool(Tool::Bench(args)) = Cli::try_parse_from(line).unwrap().command else {
        panic!("expected the command `bench`")
    };
    let mut out = Vec::new();
    let code = run(&args, &mut out).unwrap();
    (serde_json::from_slice(&out).unwrap_or_default(), code == ExitCode::SUCCESS)
}

/// The run needs its own runtime, so it can't share the gate's thread.
async fn bench(url: &str, line: &'static str) -> (Value, bool) {
    let url = url.to_owned();
    tokio::task::spawn_blocking(move || report(&url, line)).await.unwrap()
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn without_a_rate_every_request_gets_a_response() {
    let (node, url, _) = gate().await;
    let line = "--route Echo.ping --body [1] --clients 3 --in-flight 2 --duration 500ms --warmup 0s";
    let (found, is_whole) = bench(&url, line).await;
    assert!(is_whole, "{found}");
    assert!(found["answered"].as_u64() > Some(0), "{found}");
    assert_eq!(found["answered"], found["sent"]);
    assert_eq!(found["body_bytes_in"].as_u64(), found["answered"].as_u64().map(|responses| 3 * responses));
    assert!(found["latency_us"]["max"].as_u64() > Some(0), "{found}");
    node.stop().await;
}

#[tokio::test]
async fn with_a_rate_all_scheduled_requests_are_sent_or_counted() {
    let (node, url, _) = gate().await;
    let line = "--route Echo.ping --clients 4 --rate 500 --in-flight 1000 --duration 400ms --warmup 0s";
    let (found, is_whole) = bench(&url, line).await;
    assert!(is_whole, "{found}");
    let (sent, unsent) = (found["sent"].as_u64().unwrap(), found["unsent"].as_u64().unwrap());
    assert_eq!(sent + unsent, 200, "{found}");
    node.stop().await;
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn error_responses_are_counted_by_their_code() {
    let (node, url, _) = gate().await;
    let (found, is_whole) = bench(&url, "--route Echo.refuse --duration 100ms --warmup 0s").await;
    assert!(is_whole, "{found}");
    assert_eq!(found["errors"][Error::OVERLOADED.to_string()], found["sent"]);
    node.stop().await;
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn requests_without_a_response_fail_the_run() {
    let (node, url, _) = gate().await;
    let line = "--route Echo.silent --clients 2 --duration 50ms --warmup 0s --timeout 2s";
    let (found, is_whole) = bench(&url, line).await;
    assert!(!is_whole, "{found}");
    assert_eq!((&found["timed_out"], &found["sent"]), (&2.into(), &2.into()));
    let (found, is_whole) = bench(&url, "--route Echo.leave --clients 3 --duration 10s --warmup 0s").await;
    assert!(!is_whole, "{found}");
    assert_eq!((&found["disconnected"], &found["clients_dropped"]), (&3.into(), &3.into()));
    node.stop().await;
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_graceful_stop_loses_nothing_and_later_requests_are_unsent() {
    let (node, url, _) = gate().await;
    let line = "--route Echo.slow --clients 40 --rate 400 --duration 3s --warmup 0s";
    let running = tokio::spawn(async move { bench(&url, line).await });
    while node.stats().answers_out < 40 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    node.stop().await;
    let (found, _) = running.await.unwrap();
    // A request may be sent just as the server closes the connection.
    let lost = found["timed_out"].as_u64().unwrap() + found["disconnected"].as_u64().unwrap();
    assert!(lost <= 1, "{found}");
    assert_eq!((&found["clients_dropped"], &found["unsent"]), (&40.into(), &0.into()), "{found}");
    let unsent = found["unsent_disconnected"].as_u64().unwrap();
    assert_eq!(found["sent"].as_u64().unwrap() + unsent, 1200, "{found}");
}

#[tokio::test]
async fn reported_notifications_have_arrived() {
    let (node, url, counter) = gate().await;
    let line = "--kind notify --route Echo.count --clients 2 --rate 1000 --duration 500ms --warmup 0s";
    let (found, is_whole) = bench(&url, line).await;
    assert!(is_whole, "{found}");
    node.stop().await;
    assert_eq!(Some(counter.load(Ordering::Relaxed)), found["sent"].as_u64());
}

#[tokio::test]
async fn idle_clients_stay_connected() {
    let (node, url, _) = gate().await;
    let (found, is_whole) = bench(&url, "--kind idle --clients 20 --duration 50ms --warmup 0s").await;
    assert!(is_whole, "{found}");
    assert_eq!((&found["clients_dropped"], &found["sent"]), (&0.into(), &0.into()));
    node.stop().await;
}
