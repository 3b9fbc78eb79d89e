//! The hub's lifetime: it serves links while its node joins, and ends with the node.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::ClusterHub;
use crate::{App, CallOptions, Msg, NodeId, NodeState, Result, TestCluster, service};

struct Echo;

#[service]
impl Echo {
    #[request]
    async fn echo(&self, Msg(number): Msg<u32>) -> Result<u32> {
        Ok(number)
    }
}

async fn two_nodes() -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        cluster.start(name, App::for_tests().service(Echo)).await.unwrap();
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_node_handles_calls_while_it_waits_for_its_first_links() {
    let mut cluster = two_nodes().await;
    let one = cluster.node("one").clone();
    cluster.cut("two", "new");
    let calling = async {
        let id = loop {
            if let Some(link) = one.links().iter().find(|link| link.name == "new" && link.is_up) {
                break NodeId(link.node);
            }
            sleep(Duration::from_millis(10)).await;
        };
        assert_eq!(
            one.cluster().call_node_raw(id, "Echo.echo", "7", &CallOptions::default()).await.unwrap(),
            "7"
        );
        assert_eq!(one.cluster().nodes().get(id).unwrap().state(), NodeState::Joining);
    };
    let calling = timeout(Duration::from_secs(2), calling);
    let (started, called) = tokio::join!(cluster.start("new", App::for_tests().service(Echo)), calling);
    started.unwrap();
    called.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_stopped_or_killed_node_frees_its_links_and_features() {
    for is_killed in [false, true] {
        let mut cluster = two_nodes().await;
        let links = Arc::downgrade(&ClusterHub::of(cluster.node("two").shared()).unwrap().mesh.links);
        cluster.node("one").cluster().call_all::<u32>("Echo.echo", &7).await.unwrap();
        if is_killed {
            cluster.kill("two");
        } else {
            cluster.stop("two").await;
        }
        sleep(Duration::from_secs(60)).await;
        assert_eq!(links.strong_count(), 0, "killed: {is_killed}");
    }
}
