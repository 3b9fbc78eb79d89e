//! What the admin port says about a drain, and when it rejects one.

use std::path::Path;

use dunlin::VoterConfig;

use super::*;

#[tokio::test]
async fn a_single_server_does_not_promise_its_clients_another_node() {
    let port = Port::new(loopback()).await;
    let node = gate("solo").await;
    port.admin.watch("solo", &node);

    let (status, cost) = port.get("/admin/api/drain?node=solo").await;
    assert!(status == 200 && cost.contains("all clients are disconnected"), "{cost}");
    assert_eq!(port.get("/admin/api/drain?node=other").await.0, 404);
    assert_eq!(port.act("drain", json!({ "node": "solo" })).await.0, 200);
}

/// Starts the voter with this ID. The first of `addrs` belongs to voter 1.
async fn start_voter(id: u64, addrs: &[String], dir: &Path) -> Arc<Node> {
    let urls: Vec<String> = addrs.iter().map(|addr| format!("http://{addr}")).collect();
    let name = format!("n{id}");
    let addr = addrs[usize::try_from(id).unwrap() - 1].clone();
    let config = ClusterConfig::new(name.as_str(), addr)
        .voters((1_u64..).zip(urls.iter().map(String::as_str)))
        .voter(VoterConfig::new(id, dir.join(&name)))
        .timing(patient_timing());
    Arc::new(Box::pin(App::for_tests().cluster(config).start()).await.unwrap())
}

fn free_addrs(count: usize) -> Vec<String> {
    (0..count).map(|_| dunlin_test_ports::reserve().unwrap().to_string()).collect()
}

/// Waits until the cost of draining `n1` contains this text.
async fn await_cost(port: &Port, text: &str) {
    let waiting = async {
        while !port.get("/admin/api/drain?node=n1").await.1.contains(text) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.unwrap();
}

#[tokio::test]
async fn the_only_voter_drains_without_force() {
    let port = Port::new(loopback()).await;
    let dir = tempfile::tempdir().unwrap();
    let node = start_voter(1, &free_addrs(1), dir.path()).await;
    port.admin.watch("n1", &node);
    await_cost(&port, "leaves 0 of 1 voters").await;

    let (status, message) = port.act("drain", json!({ "node": "n1" })).await;
    assert_eq!(status, 200, "{message}");
    node.stop().await;
}

#[tokio::test]
async fn the_drain_of_a_second_voter_of_three_is_rejected_unless_it_is_forced() {
    let port = Port::new(loopback()).await;
    let dir = tempfile::tempdir().unwrap();
    let addrs = free_addrs(3);
    let (first, second, third) = tokio::join!(
        start_voter(1, &addrs, dir.path()),
        start_voter(2, &addrs, dir.path()),
        start_voter(3, &addrs, dir.path()),
    );
    port.admin.watch("n1", &first);
    await_cost(&port, "leaves 2 of 3 voters").await;
    third.stop().await;
    await_cost(&port, "leaves 1 of 3 voters").await;

    let (status, message) = port.act("drain", json!({ "node": "n1" })).await;
    assert!(status == 409 && message.contains("leaves 1 of 3 voters"), "{message}");

    let (status, message) = port.act("drain", json!({ "node": "n1", "force": true })).await;
    assert_eq!(status, 200, "{message}");
    first.stop().await;
    second.stop().await;
}

#[tokio::test]
async fn only_one_of_two_simultaneous_drains_of_three_voters_is_accepted() {
    let port = Port::new(loopback()).await;
    let dir = tempfile::tempdir().unwrap();
    let addrs = free_addrs(3);
    let (first, second, third) = tokio::join!(
        start_voter(1, &addrs, dir.path()),
        start_voter(2, &addrs, dir.path()),
        start_voter(3, &addrs, dir.path()),
    );
    port.admin.watch("n1", &first);
    await_cost(&port, "leaves 2 of 3 voters").await;

    let (one, other) =
        tokio::join!(port.act("drain", json!({ "node": "n2" })), port.act("drain", json!({ "node": "n3" })),);
    let mut statuses = [one.0, other.0];
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 409], "{}; {}", one.1, other.1);
    third.stop().await;
    first.stop().await;
    second.stop().await;
}
