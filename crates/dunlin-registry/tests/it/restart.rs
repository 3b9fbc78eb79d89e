//! Members that are restarted with nothing but their directory.

use std::path::Path;

use dunlin_rafthost::log::LogError;
use dunlin_rafthttp::{Builder, ClusterId, MemberId};
use dunlin_registry::store::Member;
use dunlin_registry::{Begin, Consistency, Node, NodeConfig, RegistryExt as _, StartError};
use tokio::net::TcpListener;

use crate::group::{Group, until};

/// Restarts a member with the configuration stored in its directory.
async fn restart(dir: &Path) -> Node {
    let config = NodeConfig::recover(dir).unwrap().unwrap();
    let addr = config.urls[0].trim_start_matches("http://").to_owned();
    let listener = until(async || TcpListener::bind(&addr).await.ok()).await;
    Node::start_unguarded(&config, &Begin::Restart, listener, Builder::plain_text).unwrap()
}

#[tokio::test]
async fn a_group_restarts_from_its_directories() {
    let mut group = Group::of(3).await;
    group.registry(1).put("key", "value", 0).await.unwrap();
    for id in 1..=3 {
        group.kill(id).await;
    }
    for id in 1..=3 {
        let config = NodeConfig::recover(group.dir_of(id)).unwrap().unwrap();
        let urls = &group.members.iter().find(|member| member.id == id).unwrap().urls;
        assert_eq!((config.id, config.cluster, &config.urls), (MemberId(id), ClusterId(0x77), urls));
        let node = restart(&group.dir_of(id)).await;
        group.put_back(id, node);
    }
    let entry = group.registry(2).get("key", Consistency::Linearizable).await.unwrap();
    assert_eq!(entry.unwrap().value, "value");
}

#[tokio::test]
async fn a_member_with_only_a_snapshot_knows_its_new_address() {
    let mut group = Group::with(1, |config| {
        (config.snapshot_entries, config.snapshot_tail) = (20, 2);
    })
    .await;
    let newcomer = group.join().await;
    let mut state = group.node(newcomer).state();
    state.wait_for(|state| state.is_voter).await.unwrap();
    let urls = vec!["http://127.0.0.1:1".to_owned(), group.members[1].urls[0].clone()];
    let moved = Member { urls: urls.clone(), ..group.members[1].clone() };
    let leader = group.leader().await;
    group.registry(leader).update_member(&moved).await.unwrap();
    for n in 0..100 {
        group.registry(leader).put(format!("key-{n}"), "x", 0).await.unwrap();
    }
    let registry = group.registry(newcomer);
    until(async || registry.get("key-99", Consistency::Stale).await.unwrap()).await;
    let snapshots = group.dir_of(newcomer).join("snapshots");
    until(async || std::fs::read_dir(&snapshots).unwrap().next()).await.unwrap();
    group.kill(newcomer).await;
    let config = NodeConfig::recover(group.dir_of(newcomer)).unwrap().unwrap();
    assert_eq!((config.id, config.urls), (MemberId(newcomer), urls));
}

#[tokio::test]
async fn a_directory_without_a_member_is_rejected_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let nobody = dir.path().join("nobody");
    assert!(NodeConfig::recover(&nobody).unwrap().is_none());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = NodeConfig::new(MemberId(1), ClusterId(1), &nobody);
    let rejected =
        Node::start_unguarded(&config, &Begin::Restart, listener, Builder::plain_text).unwrap_err();
    assert!(matches!(&rejected, StartError::NoMember { path } if *path == nobody), "{rejected:?}");
    assert!(!nobody.exists());
}

#[tokio::test]
async fn a_directory_in_use_cannot_be_read_and_one_of_another_member_is_named() {
    let mut group = Group::of(1).await;
    let dir = group.dir_of(1);
    assert!(matches!(NodeConfig::recover(&dir), Err(StartError::LogDirectory(_))));
    group.kill(1).await;
    let found = NodeConfig::recover(&dir).unwrap().unwrap();
    for config in [
        NodeConfig { id: MemberId(2), ..found.clone() },
        NodeConfig { cluster: ClusterId(0x78), ..found.clone() },
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let rejected =
            Node::start_unguarded(&config, &Begin::Restart, listener, Builder::plain_text).unwrap_err();
        let StartError::Log(LogError::OtherIdentity { .. }) = &rejected else { panic!("{rejected:?}") };
        let message = std::error::Error::source(&rejected).unwrap().to_string();
        let asked = format!("member {:x} of cluster {:x}", config.id.0, config.cluster.0);
        assert!(message.contains("member 1 of cluster 77") && message.contains(&asked), "{message}");
    }
}
