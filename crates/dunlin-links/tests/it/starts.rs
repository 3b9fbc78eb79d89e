//! Nodes that start while the registry is slow, or must not start.

use std::time::Duration;

use dunlin_links::{ClusterConfig, StartError};
use dunlin_registry::nodes::{NodeState, key_of};
use dunlin_registry::{Consistency, RegistryExt as _};
use tokio::time::sleep;

use crate::rig::{Rig, until};
use crate::voters::Authority;

#[tokio::test]
async fn a_node_without_tls_does_not_advertise_a_public_address() {
    let rig = Rig::new();
    let mut config = ClusterConfig::new("open", "127.0.0.1:0").registry(rig.registry.clone());
    config.advertise = Some("8.8.8.8:7001".to_owned());
    assert!(matches!(rig.try_start(&config, &[]).await, Err(StartError::OpenPort(_))));
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_lease_expires_during_its_start_is_announced_again() {
    let rig = Rig::new();
    let first = rig.node("first", &["Echo"]).await;
    // The second node is announced, and then waits for a link to the first one.
    rig.network.cut("first", "second");
    let expiring = async {
        let second = || first.cluster.nodes().iter().find(|node| node.name == "second").map(|node| node.id);
        let key = key_of(until(second).await);
        // Just before it stops waiting, and after its last renewal before that.
        sleep(Duration::from_millis(2_900)).await;
        let record = rig.registry.get(key, Consistency::Linearizable).await.unwrap().unwrap();
        rig.registry.revoke_lease(record.lease).await.unwrap();
    };
    let (second, ()) = tokio::join!(rig.node("second", &[]), expiring);
    let state = || first.cluster.nodes().get(second.cluster.node_id()).map(|node| node.state());
    until(|| state().filter(|state| *state == NodeState::Up)).await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_ca_is_reported_even_if_no_node_has_services() {
    let (rig, dir, authority) = (Rig::new(), tempfile::tempdir().unwrap(), Authority::new());
    let config = |name: &str, authority: &Authority| rig.config(name).tls(authority.files(dir.path(), name));
    let _first = rig.start(&config("first", &authority), &[]).await;
    let second = rig.start(&config("second", &authority), &[]).await;
    assert!(second.cluster.peers().is_empty());

    let foreign = rig.start(&config("foreign", &Authority::new()), &[]).await;
    let outage = foreign.cluster.peers()[0].outage().unwrap();
    assert!(outage.cause.contains("invalid peer certificate"), "{outage:?}");
}
