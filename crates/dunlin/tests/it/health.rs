//! Health of a node: whether it is ready, and the reason if it is not.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, NotReady, StartError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::{echo, eventually, serve};

/// Longer than a healthy shard takes on a busy machine.
pub(crate) const ECHO_TIME: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousands_of_probes_at_the_same_time_all_get_responses() {
    let (node, _) = serve(echo()).await;
    let node = Arc::new(node);
    let probes: Vec<_> = (0..2_000)
        .map(|_| {
            let node = node.clone();
            tokio::spawn(async move { node.echo(ECHO_TIME).await })
        })
        .collect();
    for probe in probes {
        assert_eq!(probe.await.unwrap(), Ok(()));
    }
    node.stop().await;
    assert_eq!(node.ready(ECHO_TIME).await, Err(NotReady::Stopping));
}

#[tokio::test]
async fn an_address_that_another_server_has_is_rejected_at_the_start() {
    let addr = dunlin_test_ports::reserve().unwrap();
    let node = echo().listen(addr).start().await.unwrap();
    let error = echo().listen(addr.to_string()).start().await.unwrap_err();
    assert!(matches!(error, StartError::Bind { .. }), "{error}");
    node.stop().await;
    eventually("the address is free", || TcpListener::bind(addr).is_ok()).await;
}

#[tokio::test]
async fn the_error_of_a_client_whose_application_does_not_start_names_the_cause() {
    let route = || async { Ok(()) };
    let error =
        App::for_tests().route("A.b", route).route("A.b", route).connect().await.unwrap_err().to_string();
    assert!(error.starts_with("failed to start the application: "), "{error}");
    assert!(error.contains("A.b"), "{error}");
}

async fn status_of(addr: SocketAddr, path: &str) -> String {
    let mut stream = tokio::net::TcpStream::connect(addr).await.unwrap();
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").as_bytes())
        .await
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    format!("{} {}", head.split(' ').nth(1).unwrap(), body.trim())
}

#[tokio::test]
async fn the_port_for_clients_reports_health_unless_the_program_has_these_pages() {
    let (_node, addr) = serve(echo()).await;
    assert_eq!(status_of(addr, "/readyz?probe=1").await, "200 ready");
    assert_eq!(status_of(addr, "/healthz").await, "200 the process is running");
    let (_node, addr) = serve(echo().page("/readyz", "text/plain", "mine")).await;
    assert_eq!(status_of(addr, "/readyz").await, "200 mine");
}

#[tokio::test]
async fn a_node_serves_new_clients_during_its_stop_delay_although_it_is_not_ready() {
    let hour = Duration::from_secs(3_600);
    let app = echo().configure(|gate| (gate.stop_delay, gate.stop_timeout) = (Some(hour), 2 * hour));
    let (node, addr) = serve(app).await;
    let mut stopping = Box::pin(node.stop());
    assert!(futures_util::poll!(&mut stopping).is_pending());
    assert_eq!(status_of(addr, "/readyz").await, "503 not ready");
    assert_eq!(status_of(addr, "/healthz").await, "200 the process is running");
    let client = dunlin_client::Client::builder(&format!("ws://{addr}/")).connect().await;
    assert!(client.is_ok(), "{:?}", client.err());
}

#[tokio::test]
async fn a_program_can_defer_readiness_until_its_other_ports_are_open() {
    let (node, addr) = serve(echo().defer_readiness()).await;
    assert_eq!(status_of(addr, "/readyz").await, "503 not ready");
    assert_eq!(node.ready(ECHO_TIME).await, Err(NotReady::Starting));
    node.mark_ready();
    assert_eq!(status_of(addr, "/readyz").await, "200 ready");
}
