//! Nodes that run while their registry is restored from a backup.

use dunlin_links::{ClusterConfig, VoterConfig};
use dunlin_rafthttp::{ClusterId, MemberId};
use dunlin_registry::{Consistency, RegistryExt as _, Restore};

use crate::rig::{Node, Rig};
use crate::voters::{addrs, ask, configs, start};

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_gate_that_runs_during_a_restore_finds_old_and_new_backends_after_it() {
    let (dir, rig, [addr]) = (tempfile::tempdir().unwrap(), Rig::new(), addrs());
    let url = format!("http://{addr}");
    let node = |name: &str, addr: &str| ClusterConfig::new(name, addr).voters([(1, url.as_str())]);
    let voter = |folder: &str| node("voter", &addr).voter(VoterConfig::new(1, dir.path().join(folder)));
    let first = rig.start(&voter("first"), &[]).await;
    let gate = rig.start(&node("gate", "127.0.0.1:0"), &[]).await;
    let old = rig.start(&node("old", "127.0.0.1:0"), &["Echo"]).await;
    ask(&gate, &old).await;

    let registry = first.cluster.voter().unwrap().registry();
    let image = registry.image(Consistency::Linearizable).await.unwrap();
    let file = dir.path().join("backup");
    std::fs::write(&file, image.chunks().flatten().collect::<Vec<u8>>()).unwrap();
    // The gate has seen revisions that are not in the backup.
    for n in 0..300 {
        registry.put("busy", n.to_string(), 0).await.unwrap();
    }
    first.stop().await;
    let restored = dir.path().join("second");
    let members = node("voter", &addr).voters;
    Restore::new(MemberId(1), ClusterId(1), restored, members).from_backup(&file).unwrap();
    let second = rig.start(&voter("second"), &[]).await;
    let new = rig.start(&node("new", "127.0.0.1:0"), &["Echo"]).await;
    ask(&gate, &new).await;
    ask(&gate, &old).await;
    for node in [gate, old, new, second] {
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_remaining_voter_and_two_with_empty_directories_form_a_new_group() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path(), None);
    let nodes = start(&configs).await;
    let registry = |node: &Node| node.cluster.voter().unwrap().registry();
    registry(&nodes[0]).put("key", "value", 0).await.unwrap();
    // The third voter has it, too.
    registry(&nodes[2]).get("key", Consistency::Linearizable).await.unwrap().unwrap();
    for node in nodes {
        node.stop().await;
    }
    for lost in ["voter-1", "voter-2"] {
        std::fs::remove_dir_all(dir.path().join(lost)).unwrap();
    }
    let left = dir.path().join("voter-3");
    let restore = Restore::new(MemberId(3), ClusterId(1), &left, configs[0].voters.clone());
    let restored = restore.from_voter(&left).unwrap();
    let nodes = start(&configs).await;
    for node in &nodes[..3] {
        let entry = registry(node).get("key", Consistency::Linearizable).await.unwrap();
        assert_eq!((entry.unwrap().value.as_ref(), registry(node).group()), (&b"value"[..], restored.group));
    }
    for node in nodes {
        node.stop().await;
    }
}
