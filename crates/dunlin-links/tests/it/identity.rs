//! Voters whose directories are lost, copied, moved or from another group, and voters that start at different
//! times.

use std::path::Path;
use std::time::Duration;

use dunlin_links::{ClusterConfig, StartError, Timing, VoterConfig, VoterRejection};
use dunlin_rafthttp::{Builder, ClusterId, MemberId};
use dunlin_registry::store::Member;
use dunlin_registry::{Begin, Consistency, Node as Voter, NodeConfig, RegistryExt as _};
use futures_util::future::join_all;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::rig::{Node, Rig, until};
use crate::voters::{Authority, addrs, configs};

pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) async fn start(config: &ClusterConfig) -> Node {
    timeout(PATIENCE, Rig::new().start(config, &[])).await.expect("the node starts in time")
}

pub(crate) async fn start_all(configs: &[ClusterConfig]) -> Vec<Node> {
    join_all(configs.iter().map(start)).await
}

async fn rejection(config: &ClusterConfig) -> VoterRejection {
    let rejected = timeout(PATIENCE, Rig::new().try_start(config, &[])).await.expect("the node ends in time");
    match rejected {
        Err(StartError::Rejected(rejection)) => rejection,
        other => panic!("{other:?}"),
    }
}

pub(crate) async fn stop(nodes: impl IntoIterator<Item = Node>) {
    join_all(nodes.into_iter().map(|node| async move { node.stop().await })).await;
}

pub(crate) async fn put(node: &Node, key: &'static str) {
    node.cluster.registry().put(key, "value", 0).await.unwrap();
}

pub(crate) async fn has(node: &Node, key: &'static str) -> bool {
    node.cluster.registry().get(key, Consistency::Linearizable).await.unwrap().is_some()
}

/// Identity of the group, once this voter knows it and its own directory is recorded.
pub(crate) async fn group_of(node: &Node) -> u64 {
    let registry = node.cluster.voter().unwrap().registry();
    until(|| {
        let known = registry.known_identities();
        let is_recorded = known.directories.iter().any(|known| known.member == registry.member_id());
        (is_recorded && known.group != 0).then_some(known.group)
    })
    .await
}

pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_voter_that_lost_its_directory_is_rejected_and_no_acknowledged_write_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    let mut nodes = start_all(configs).await;
    join_all(nodes.iter().map(group_of)).await;
    stop(nodes.drain(2..)).await;
    put(&nodes[0], "acked").await;
    stop(nodes).await;
    std::fs::remove_dir_all(dir.path().join("voter-2")).unwrap();
    // Voter 3 waits for a quorum meanwhile.
    let third = tokio::spawn({
        let config = configs[2].clone();
        async move { start(&config).await }
    });
    let rejected = rejection(&configs[1]).await;
    assert_eq!(rejected, VoterRejection::InUse { id: 2 });
    assert!(rejected.to_string().contains("dunlin members replace 2"), "{rejected}");
    assert!(rejected.to_string().contains("an old voter still runs, so stop it"), "{rejected}");
    let first = start(&configs[0]).await;
    assert!(has(&first, "acked").await && has(&third.await.unwrap(), "acked").await);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn voters_of_a_new_group_may_start_at_different_times() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    let nodes = join_all((0_u32..).zip(configs).map(async |(place, config)| {
        sleep(place * Duration::from_millis(700)).await;
        start(config).await
    }))
    .await;

    put(&nodes[0], "early").await;
    assert!(has(&nodes[2], "early").await);
    let groups = join_all(nodes.iter().map(group_of)).await;
    assert!(groups.iter().all(|group| *group == groups[0]), "{groups:x?}");
}

#[tokio::test]
async fn directories_of_a_version_without_identities_get_one_and_keep_their_data() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    // Like that version, a member that is not a cluster node records no identities.
    let old = join_all(configs.iter().map(async |config| {
        let voter = config.voter.as_ref().unwrap();
        let mut node = NodeConfig::new(MemberId(voter.id), ClusterId(voter.group), &voter.dir);
        node.tick = voter.tick;
        node.urls = vec![format!("http://{}", config.listen)];
        let listener = TcpListener::bind(&config.listen).await.unwrap();
        Voter::start_unguarded(&node, &Begin::Bootstrap(config.voters.clone()), listener, Builder::plain_text)
            .unwrap()
    }))
    .await;
    old[0].registry().put("key", "value", 0).await.unwrap();
    assert_eq!(old[0].registry().revision(), 1);
    join_all(old.iter().map(Voter::stop)).await;
    drop(old);
    assert!(!dir.path().join("voter-1").join("identity").exists());

    let nodes = start_all(configs).await;
    assert!(has(&nodes[1], "key").await);
    let groups = join_all(nodes.iter().map(group_of)).await;
    assert!(groups.iter().all(|group| *group == groups[0]), "{groups:x?}");
    stop(nodes).await;
    std::fs::remove_dir_all(dir.path().join("voter-1")).unwrap();
    let others = configs[1..].iter().cloned().map(|config| tokio::spawn(async move { start(&config).await }));
    let _others: Vec<_> = others.collect();
    assert_eq!(rejection(&configs[0]).await, VoterRejection::InUse { id: 1 });
}

#[tokio::test]
async fn copied_directories_are_rejected_and_never_connect_to_the_original_addresses() {
    let dir = tempfile::tempdir().unwrap();
    let originals = &configs(&dir.path().join("original"), None)[..3];
    let nodes = start_all(originals).await;
    join_all(nodes.iter().map(group_of)).await;
    put(&nodes[0], "key").await;
    stop(nodes).await;
    copy(&dir.path().join("original"), &dir.path().join("copy"));
    let copies = &configs(&dir.path().join("copy"), None)[..3];
    // Detects connections to the original addresses.
    let traps = join_all(originals.iter().map(|config| TcpListener::bind(config.listen.clone()))).await;
    let caught = async {
        let accepting = traps.iter().map(|trap| Box::pin(trap.as_ref().unwrap().accept()));
        futures_util::future::select_all(accepting).await.0.unwrap();
    };
    let trying = async {
        for copy in copies {
            let rejected = rejection(copy).await;
            assert!(matches!(rejected, VoterRejection::OtherAddress { .. }), "{rejected:?}");
        }
        // Started as moved voters, they form a separate cluster at the new addresses.
        let moved: Vec<_> = copies
            .iter()
            .cloned()
            .map(|mut config| {
                config.voter_has_moved = true;
                config
            })
            .collect();
        let nodes = start_all(&moved).await;
        assert!(has(&nodes[1], "key").await);
        let registry = nodes[0].cluster.voter().unwrap().registry();
        let urls =
            |members: Vec<Member>| members.into_iter().flat_map(|member| member.urls).collect::<Vec<_>>();
        let expected = urls(copies[0].voters.clone());
        until(|| (urls(registry.members()) == expected).then_some(())).await;
        stop(nodes).await;
        // From now on the directories belong to these addresses.
        let nodes = start_all(copies).await;
        assert!(has(&nodes[2], "key").await);
    };
    tokio::select! {
        () = trying => {}
        () = caught => panic!("a copy connected to an original address"),
    }
}

#[tokio::test]
async fn voters_that_start_as_moved_can_switch_their_group_to_tls() {
    let dir = tempfile::tempdir().unwrap();
    let plain = &configs(dir.path(), None)[..3];
    let nodes = start_all(plain).await;
    join_all(nodes.iter().map(group_of)).await;
    put(&nodes[0], "key").await;
    stop(nodes).await;
    let authority = Authority::new();
    let mut secure = plain.to_vec();
    for config in &mut secure {
        config.tls = Some(authority.files(dir.path(), &config.name));
        config.voters.iter_mut().for_each(|voter| voter.urls[0] = voter.urls[0].replace("http:", "https:"));
        config.voter_has_moved = true;
    }
    let nodes = start_all(&secure).await;
    assert!(has(&nodes[1], "key").await);
    for node in &nodes {
        let registry = node.cluster.voter().unwrap().registry();
        let is_reported = || registry.members().iter().all(|member| member.urls[0].starts_with("https:"));
        until(|| is_reported().then_some(())).await;
    }
    stop(nodes).await;
    secure.iter_mut().for_each(|config| config.voter_has_moved = false);
    assert!(has(&start_all(&secure).await[2], "key").await);
}

#[tokio::test]
async fn a_single_voter_does_not_become_three_by_a_change_of_its_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    let mut alone = configs[0].clone();
    alone.voters.truncate(1);
    let node = start(&alone).await;
    put(&node, "key").await;
    group_of(&node).await;
    // While it runs, the others learn that they are not in its group.
    assert_eq!(rejection(&configs[1]).await, VoterRejection::NotMember { id: 2 });
    stop([node]).await;
    assert_eq!(rejection(&configs[0]).await, VoterRejection::OtherVoters { missing: vec![2, 3] });
    // Follow the procedure that the errors describe.
    let node = start(&alone).await;
    let (mut others, mut running) = (configs[1..].to_vec(), Vec::new());
    for config in &mut others {
        config.voter = config.voter.take().map(VoterConfig::joining);
        let joined = start(config).await;
        assert!(has(&joined, "key").await);
        let registry = joined.cluster.voter().unwrap().registry();
        until(|| registry.members().iter().all(|member| !member.is_learner).then_some(())).await;
        running.push(joined);
    }
    stop([node]).await;
    start(&configs[0]).await;
}

#[tokio::test]
async fn a_lost_voter_is_replaced_under_a_new_id_with_its_configuration_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    let mut nodes = start_all(configs).await;
    join_all(nodes.iter().map(group_of)).await;
    put(&nodes[0], "key").await;
    stop(nodes.drain(2..)).await;
    std::fs::remove_dir_all(dir.path().join("voter-3")).unwrap();
    assert_eq!(rejection(&configs[2]).await, VoterRejection::InUse { id: 3 });
    let registry = nodes[0].cluster.voter().unwrap().registry();
    assert_eq!(registry.replace_member(3, Vec::new()).await.unwrap(), 4);
    for _ in 0..2 {
        let successor = start(&configs[2]).await;
        let voter = successor.cluster.voter().unwrap().registry();
        assert_eq!(voter.member_id(), 4);
        assert!(has(&successor, "key").await);
        until(|| registry.members().iter().any(|member| member.id == 4 && !member.is_learner).then_some(()))
            .await;
        group_of(&successor).await;
        stop([successor]).await;
    }
    // It forms a quorum with one other voter, so its acknowledgments count.
    let successor = start(&configs[2]).await;
    stop(nodes.drain(1..)).await;
    put(&nodes[0], "later").await;
    assert!(has(&successor, "later").await);
}

#[tokio::test]
async fn the_directory_of_another_voter_and_the_id_of_another_address_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path(), None)[..3];
    let nodes = start_all(configs).await;
    join_all(nodes.iter().map(group_of)).await;
    stop(nodes).await;
    let mut swapped = configs[1].clone();
    swapped.voter = Some(VoterConfig::new(2, dir.path().join("voter-3")));
    assert_eq!(rejection(&swapped).await, VoterRejection::OtherVoter { id: 2, found: 3 });
    // The configuration of voter 3 on another machine.
    let mut twice = configs[2].clone();
    [twice.listen] = addrs();
    twice.voter = Some(VoterConfig::new(3, dir.path().join("fourth")));
    let rejected = rejection(&twice).await;
    assert!(matches!(rejected, VoterRejection::NotOwnAddress { id: 3, .. }), "{rejected:?}");
    twice.voters.truncate(2);
    assert_eq!(rejection(&twice).await, VoterRejection::NotNamed { id: 3 });
}

#[tokio::test]
async fn a_voter_with_an_empty_directory_reports_the_voters_that_did_not_respond() {
    let dir = tempfile::tempdir().unwrap();
    let timing = Timing { join_timeout: Duration::from_secs(1), ..Timing::default() };
    let config = configs(dir.path(), None)[0].clone().timing(timing);
    let waited = timeout(PATIENCE, Rig::new().try_start(&config, &[])).await.unwrap();
    assert!(
        matches!(&waited, Err(StartError::VotersSilent { id: 1, silent }) if silent == &[2, 3]),
        "{waited:?}"
    );
}
