//! What the admin port says about a drain, and when it rejects one.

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

#[tokio::test]
async fn a_drain_that_loses_the_quorum_is_rejected_unless_it_is_forced() {
    let port = Port::new(loopback()).await;
    let (dir, addr) = (tempfile::tempdir().unwrap(), dunlin_test_ports::reserve().unwrap());
    let url = format!("http://{addr}");
    let config = ClusterConfig::new("voter", addr.to_string())
        .voters([(1, url.as_str())])
        .voter(VoterConfig::new(1, dir.path().join("voter")))
        .timing(patient_timing());
    let node = Arc::new(App::for_tests().cluster(config).start().await.unwrap());
    port.admin.watch("voter", &node);
    port.until(|state| state["nodes"][0]["roles"].to_string().contains("voter")).await;

    let (status, message) = port.act("drain", json!({ "node": "voter" })).await;
    assert!(status == 409 && message.contains("leaves 0 of 1 voters"), "{message}");

    let (status, message) = port.act("drain", json!({ "node": "voter", "force": true })).await;
    assert_eq!(status, 200, "{message}");
    node.stop().await;
}
