//! Runs the registry conformance tests against an etcd cluster.

use std::sync::Arc;

use dunlin_etcd::EtcdRegistry;
use dunlin_registry::conformance::{self, Finding};
use dunlin_registry::store::KeyRange;
use dunlin_registry::{Registry as _, RegistryExt as _};

use crate::members::{Members, until_it_responds};

async fn claim_of(one: &EtcdRegistry, other: &EtcdRegistry) {
    let findings = conformance::run(Arc::new(one.clone()), Arc::new(other.clone())).await;
    let wrong: Vec<&Finding> = findings.iter().filter(|finding| finding.violation.is_some()).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd: runs alone"]
async fn a_server_alone_conforms() {
    let members = Members::of(1, &[]).await;
    claim_of(&members.registry(), &members.registry()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd: runs alone"]
async fn a_cluster_conforms_after_member_crashes_and_watches_continue() {
    let mut members = Members::of(3, &[]).await;
    let (one, other) = (members.registry(), members.registry());
    let mut watch = one.watch(KeyRange::key("held"), 0).await.unwrap();
    for round in 1..=3 {
        // Proposals are lost when a leader crashes, so wait for a new leader first.
        until_it_responds(&one).await;
        until_it_responds(&other).await;
        claim_of(&one, &other).await;
        let put = other.put("held", round.to_string(), 0).await.unwrap();
        let event = watch.next().await.unwrap();
        assert_eq!((event.entry.version, event.revision()), (round, put));
        match round {
            1 => members.kill(0),
            2 => {
                members.start(0);
                until_it_responds(&members.registry()).await;
                members.kill(1);
            }
            _ => {}
        }
    }
}
