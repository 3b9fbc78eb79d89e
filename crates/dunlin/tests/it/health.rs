//! Health of a node: whether it is ready, and the reason if it is not.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, NotReady, StartError};

use crate::support::{echo, eventually, serve};

/// Longer than a healthy shard takes on a busy machine.
pub(crate) const ECHO_TIME: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousands_of_probes_at_the_same_time_are_all_answered() {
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
async fn an_address_that_another_server_has_is_refused_at_the_start() {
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
    let error = App::new().route("A.b", route).route("A.b", route).connect().await.unwrap_err().to_string();
    assert!(error.starts_with("failed to start the application: "), "{error}");
    assert!(error.contains("A.b"), "{error}");
}
