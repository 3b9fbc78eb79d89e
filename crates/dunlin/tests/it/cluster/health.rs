//! Health of a node in a cluster: its voter, and the services of other nodes.

use std::time::Duration;

use dunlin::{App, ClusterConfig, Node, NotReady, ServeError, StartError, TestCluster, Timing, VoterConfig};
use dunlin_registry::shared_log::{Entry, MemoryLog, Position, SharedLog as _};
use dunlin_registry::{LogRegistry, RegistryExt as _};
use tokio::net::TcpStream;

use crate::health::ECHO_TIME;
use crate::support::{PATIENCE, echo};

/// A node that is its own sole voter, and its data directory.
async fn lone_voter() -> (Node, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let addr = dunlin_test_ports::reserve().unwrap().to_string();
    let voter = VoterConfig { tick: Duration::from_millis(10), ..VoterConfig::new(1, dir.path()) };
    let url = format!("http://{addr}");
    let cluster = ClusterConfig::new("alone", addr).voters([(1, &*url)]).voter(voter);
    (echo().cluster(cluster).listen("127.0.0.1:0").start().await.unwrap(), dir)
}

/// Writes until the log needs a file that it can't create.
async fn fail_disk(node: &Node, dir: &tempfile::TempDir) {
    std::fs::rename(dir.path().join("log"), dir.path().join("gone")).unwrap();
    let registry = node.registry().unwrap();
    while registry.put("key", vec![0; 900_000], 0).await.is_ok() {}
}

#[tokio::test]
async fn a_voter_that_stops_by_itself_ends_its_node_with_the_cause() {
    let (node, dir) = lone_voter().await;
    assert_eq!(node.ready(ECHO_TIME).await, Ok(()));
    assert_eq!(node.voter_failure(), None);
    let serving = node.run_until_signal();
    let failing = fail_disk(&node, &dir);
    let (served, ()) =
        tokio::time::timeout(PATIENCE, async { tokio::join!(serving, failing) }).await.unwrap();
    let Err(ServeError::VoterStopped { cause }) = served else { panic!("{served:?}") };
    assert!(cause.contains("No such file"), "{cause}");
}

#[tokio::test]
async fn a_node_that_cannot_read_an_entry_of_the_registry_stops_with_the_cause_and_does_not_start_again() {
    let log = MemoryLog::default();
    let start = || {
        let cluster = ClusterConfig::new("alone", "127.0.0.1:0").registry(LogRegistry::new(log.clone()));
        echo().cluster(cluster).listen("127.0.0.1:0").start()
    };
    let node = start().await.unwrap();
    log.exchange(Position::default(), vec![Entry::new(1, "damaged".into())]).await.unwrap().unwrap();
    let served = tokio::time::timeout(PATIENCE, node.run_until_signal()).await.unwrap();
    let Err(ServeError::RegistryHalted { cause }) = served else { panic!("{served:?}") };
    assert!(cause.contains("of the registry log is corrupt"), "{cause}");
    let rejection = start().await.unwrap_err();
    assert!(format!("{rejection:?}").contains(&cause), "{rejection:?}");
}

#[tokio::test]
async fn a_node_without_a_runner_is_not_ready_once_its_voter_has_stopped() {
    let (node, dir) = lone_voter().await;
    fail_disk(&node, &dir).await;
    let cause = tokio::time::timeout(PATIENCE, node.voter_failed()).await.unwrap();
    assert_eq!(node.voter_failure(), Some(cause));
    assert_eq!(node.echo(ECHO_TIME).await, Err(NotReady::VoterStopped));
    assert_eq!(node.ready(ECHO_TIME).await, Err(NotReady::VoterStopped));
    assert_eq!(node.voter().unwrap().state().leader, 0, "a stopped voter knows no leader");
    node.stop().await;
}

#[tokio::test]
async fn a_planned_stop_is_no_failure_of_the_voter() {
    let (node, _dir) = lone_voter().await;
    node.stop().await;
    assert_eq!(node.voter_failure(), None);
}

#[tokio::test(start_paused = true)]
async fn a_gate_is_ready_once_it_has_reached_each_service_and_stays_so() {
    let mut cluster = TestCluster::new();
    cluster.start("back", echo()).await.unwrap();
    cluster.cut("back", "gate");
    cluster.start("gate", App::for_tests()).await.unwrap();
    let gate = cluster.node("gate").clone();
    assert_eq!(gate.ready(ECHO_TIME).await, Err(NotReady::Unreached));
    assert_eq!(gate.unreached_services(), ["Echo"]);
    cluster.heal();
    cluster.settle().await;
    assert_eq!(gate.ready(ECHO_TIME).await, Ok(()));
    cluster.kill("back");
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(gate.ready(ECHO_TIME).await, Ok(()), "one dead backend does not take all gates away");
}

#[tokio::test(start_paused = true)]
async fn a_new_node_without_links_is_unfit_also_if_it_has_all_services_itself() {
    let mut cluster = TestCluster::new();
    cluster.start("one", echo()).await.unwrap();
    cluster.cut("one", "two");
    cluster.start("two", echo()).await.unwrap();
    assert_eq!(cluster.node("two").unreached_services(), [""; 0]);
    assert_eq!(cluster.node("two").ready(ECHO_TIME).await, Err(NotReady::Unfit));
    assert_eq!(cluster.node("one").ready(ECHO_TIME).await, Ok(()));
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_gate_that_waits_for_its_cluster_takes_no_clients_and_names_the_voter_it_cannot_reach() {
    let (clients, voter) =
        (dunlin_test_ports::reserve().unwrap().port(), dunlin_test_ports::reserve().unwrap().port());
    let url = format!("http://127.0.0.1:{voter}");
    let timing = Timing { join_timeout: Duration::from_secs(1), ..Timing::default() };
    let cluster = ClusterConfig::new("gate", "127.0.0.1:0").voters([(1, &*url)]).timing(timing);
    let app = App::for_tests().cluster(cluster).listen(format!("127.0.0.1:{clients}"));
    let starting = tokio::spawn(app.start());
    while !starting.is_finished() {
        let connected = TcpStream::connect(("127.0.0.1", clients)).await;
        assert!(connected.is_err(), "a balancer would send clients there");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let error = starting.await.unwrap().unwrap_err();
    let StartError::Cluster(error) = error else { panic!("{error}") };
    let error = error.to_string();
    assert!(error.contains(&url) && error.contains("onnection refused"), "{error}");
}
