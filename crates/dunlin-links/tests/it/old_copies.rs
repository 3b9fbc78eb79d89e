//! Voters that are started from old copies of their directories.

use std::path::{Path, PathBuf};

use dunlin_links::ClusterConfig;
use dunlin_registry::{Health, State};
use futures_util::future::{join, join_all};
use tokio::sync::watch::Receiver;
use tokio::time::timeout;

use crate::identity::{PATIENCE, copy, group_of, has, put, start, start_all, stop};
use crate::rig::{Node, Rig, until};
use crate::voters::configs;

fn dir_of(config: &ClusterConfig) -> &Path {
    &config.voter.as_ref().unwrap().dir
}

/// Copies the directory of a stopped voter.
fn save(config: &ClusterConfig) -> PathBuf {
    let saved = dir_of(config).with_extension("copy");
    copy(dir_of(config), &saved);
    saved
}

fn put_back(config: &ClusterConfig, saved: &Path) {
    std::fs::remove_dir_all(dir_of(config)).unwrap();
    copy(saved, dir_of(config));
}

/// Starts a voter that is expected to fail, and returns the reason.
async fn failure(config: &ClusterConfig) -> String {
    match timeout(PATIENCE, Rig::new().try_start(config, &[])).await.expect("the node ends in time") {
        Err(error) => dunlin_files::chain(&error),
        Ok(node) => {
            let state = node.cluster.voter().unwrap().state();
            until(|| match &state.borrow().health {
                Health::Stopped(why) => why.clone(),
                _ => None,
            })
            .await
        }
    }
}

/// Writes until all these voters have a record of what they have acknowledged by now.
async fn write_until_recorded(nodes: &[Node]) {
    let applied = |node: &Node| node.cluster.voter().unwrap().state().borrow().applied;
    // The entry after a write is a record, or an occasional lease renewal.
    for _ in 0..8 {
        let before = nodes.iter().map(applied).max().unwrap();
        put(&nodes[0], "on all").await;
        until(|| nodes.iter().all(|node| applied(node) > before + 1).then_some(())).await;
    }
}

/// Three running voters, and an old copy of the directory of the third one.
async fn with_copy(configs: &[ClusterConfig]) -> (Vec<Node>, PathBuf) {
    let mut nodes = start_all(configs).await;
    join_all(nodes.iter().map(group_of)).await;
    stop(nodes.pop()).await;
    let saved = save(&configs[2]);
    nodes.push(start(&configs[2]).await);
    write_until_recorded(&nodes).await;
    (nodes, saved)
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn an_old_copy_beside_two_healthy_voters_stops_and_does_not_start_again() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    let (mut nodes, saved) = with_copy(configs).await;
    stop(nodes.pop()).await;
    put_back(&configs[2], &saved);
    let first = failure(&configs[2]).await;
    assert!(first.contains("is an old copy") && first.contains("`dunlin members replace 3`"), "{first}");
    assert!(has(&nodes[0], "on all").await);
    stop(nodes).await;
    let again = failure(&configs[2]).await;
    assert!(again.contains("`dunlin members replace 3`") && again.contains("outdated"), "{again}");
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn an_old_copy_and_a_voter_that_lags_elect_no_leader_and_no_acknowledged_write_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    let (mut nodes, saved) = with_copy(configs).await;
    stop([nodes.remove(1)]).await;
    put(&nodes[0], "on two").await;
    stop(nodes).await;
    put_back(&configs[2], &saved);
    let others = async {
        let why = failure(&configs[2]).await;
        assert!(why.contains("voter 2 saw it") && why.contains("`dunlin members replace 3`"), "{why}");
        start(&configs[0]).await
    };
    let (lagging, first) = join(start(&configs[1]), others).await;
    assert!(has(&lagging, "on two").await && has(&first, "on two").await);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn the_voter_with_the_newest_copy_stops_when_two_older_ones_have_continued_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    let nodes = start_all(configs).await;
    join_all(nodes.iter().map(group_of)).await;
    stop(nodes).await;
    let saved = [save(&configs[0]), save(&configs[1])];
    let nodes = start_all(configs).await;
    write_until_recorded(&nodes).await;
    let newest = nodes[2].cluster.voter().unwrap().state();
    stop(nodes).await;
    configs.iter().zip(&saved).for_each(|(config, saved)| put_back(config, saved));
    // Until their term and their logs are ahead, the third voter could be the one to stop them.
    let mut older = start_all(&configs[..2]).await;
    let term = |state: Receiver<State>| state.borrow().term;
    while term(older[0].cluster.voter().unwrap().state()) <= term(newest.clone()) {
        stop(older).await;
        older = start_all(&configs[..2]).await;
    }
    for _ in 0..100 {
        put(&older[0], "other history").await;
    }
    let why = failure(&configs[2]).await;
    assert!(
        why.contains("`dunlin restore --from-dir`") && why.contains("`dunlin members replace 3`"),
        "{why}"
    );
}
