//! What a node logs about other nodes and their clients.

use std::time::Duration;

use dunlin::{App, TestCluster};

use crate::logs::{Lines, room};

#[tokio::test(start_paused = true)]
async fn a_backend_logs_the_misspelt_route_of_another_nodes_client() {
    let (lines, _guard) = Lines::caught();
    let mut cluster = TestCluster::new();
    cluster.start("back", room()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let client = cluster.connect("gate").await.unwrap();
    client.request::<()>("Room.login", &"ann").await.unwrap();
    client.request::<()>("Room.drwa", &"x").await.unwrap_err();
    let [line] = &lines.with("a route that no node serves")[..] else { panic!("{:?}", lines.with("")) };
    assert!(line.contains("Room.drwa") && line.contains("session="), "{line}");
}

#[tokio::test(start_paused = true)]
async fn the_planned_stop_of_a_node_is_no_warning_on_others_and_a_crash_is() {
    let (lines, _guard) = Lines::caught();
    let mut cluster = TestCluster::new();
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("planned", room()).await.unwrap();
    cluster.stop("planned").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(lines.with("WARN"), [""; 0]);
    cluster.start("crashed", room()).await.unwrap();
    cluster.kill("crashed");
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(lines.with("WARN").iter().any(|line| line.contains("crashed")), "{:?}", lines.with("WARN"));
}
