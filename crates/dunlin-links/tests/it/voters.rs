//! Voter nodes, over plain TCP and mutual TLS.

use std::path::Path;
use std::time::Duration;

use dunlin_cluster_proto::frame::{Call, Outcome};
use dunlin_links::{ClusterConfig, StartError, Timing, TlsConfig, VoterConfig};
use dunlin_registry::store::KeyRange;
use dunlin_registry::{Lock, Registry as _, RegistryExt as _};
use futures_util::stream::{StreamExt as _, TryStreamExt as _, iter};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::rig::{Node, Rig, until};

/// Addresses for voters, which know each other before they start.
pub(crate) fn addrs<const N: usize>() -> [String; N] {
    [(); N].map(|()| dunlin_test_ports::reserve().unwrap().to_string())
}

pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Certificate files for a node, signed by this authority.
    pub(crate) fn files(&self, dir: &Path, name: &str) -> TlsConfig {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["dunlin".to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        let write = |what: &str, text: String| {
            let path = dir.join(format!("{name}-{what}.pem"));
            std::fs::write(&path, text).unwrap();
            path
        };
        TlsConfig::new(
            write("ca", self.0.pem()),
            write("cert", certificate.pem()),
            write("key", key.serialize_pem()),
        )
    }
}

pub(crate) fn configs(dir: &Path, tls: Option<&Authority>) -> Vec<ClusterConfig> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let voters = addrs::<3>();
    let urls: Vec<String> = voters.iter().map(|addr| format!("{scheme}://{addr}")).collect();
    let config = |name: &str, addr: &str| {
        let config = ClusterConfig::new(name, addr).voters((1..).zip(urls.iter().map(String::as_str)));
        match tls {
            Some(authority) => config.tls(authority.files(dir, name)),
            None => config,
        }
    };
    let voter = |(id, addr): (u64, &String)| {
        let mut voter = VoterConfig::new(id, dir.join(format!("voter-{id}")));
        voter.tick = Duration::from_millis(20);
        config(&format!("voter-{id}"), addr).voter(voter)
    };
    (1..).zip(&voters).map(voter).chain([config("gate", "127.0.0.1:0")]).collect()
}

/// Starts three voters, the first of which has a service, and a node that is not a voter.
pub(crate) async fn start(configs: &[ClusterConfig]) -> Vec<Node> {
    let rig = Rig::new();
    let starting = configs.iter().map(|config| {
        let services: &[&str] = if config.name == "voter-1" { &["Echo"] } else { &[] };
        rig.start(config, services)
    });
    futures_util::future::join_all(starting).await
}

pub(crate) async fn ask(gate: &Node, backend: &Node) {
    let peer = gate.peer(backend).await;
    let call = Call { route: "Echo.say".into(), body: "hello".into(), ..Call::default() };
    let Ok(Outcome::Reply(reply)) = peer.call(call).unwrap().await else { panic!() };
    assert_eq!(reply.body, "hello");
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn one_port_serves_raft_the_registry_and_links_and_one_voter_may_crash() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(&configs(dir.path(), None)).await;
    ask(&nodes[3], &nodes[0]).await;
    until(|| (nodes[3].cluster.nodes().len() == 4).then_some(())).await;
    let voter = nodes[0].cluster.voter().unwrap().registry();
    let leader = until(|| Some(voter.state().leader).filter(|leader| *leader != 0)).await;
    let place = usize::try_from(leader).unwrap() - 1;
    nodes[place].cluster.abort();
    // The crashed node's record expires with its lease, which requires the others to elect a leader.
    until(|| (nodes[3].cluster.nodes().len() == 3).then_some(())).await;
    if place != 0 {
        ask(&nodes[3], &nodes[0]).await;
    }
    for node in nodes.drain(..) {
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn with_mutual_tls_the_cluster_works_and_nodes_without_a_valid_certificate_are_rejected() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let configs = configs(dir.path(), Some(&authority));
    let nodes = start(&configs).await;
    ask(&nodes[3], &nodes[0]).await;
    let timing = Timing { join_timeout: Duration::from_secs(1), ..Timing::default() };
    let foreign = |tls: Option<TlsConfig>| {
        let mut config = configs[3].clone().timing(timing);
        config.tls = tls;
        config.name = "foreign".to_owned();
        config
    };
    let rig = Rig::new();
    let plain = rig.try_start(&foreign(None), &[]).await;
    assert!(matches!(plain, Err(StartError::Announce(_) | StartError::NoVoter { .. })), "{plain:?}");
    let forged = foreign(Some(Authority::new().files(dir.path(), "foreign")));
    let forged = rig.try_start(&forged, &[]).await;
    let Err(StartError::NoVoter { reason, .. }) = forged else { panic!("{forged:?}") };
    assert!(reason.contains("invalid peer certificate"), "{reason}");
}

#[tokio::test]
async fn a_missing_registry_and_missing_certificates_are_errors() {
    let rig = Rig::new();
    let config = ClusterConfig::new("alone", "127.0.0.1:0");
    assert!(matches!(rig.try_start(&config, &[]).await, Err(StartError::NoRegistry)));
    let config = config.tls(TlsConfig::new("/nowhere/ca.pem", "/nowhere/cert.pem", "/nowhere/key.pem"));
    let error = rig.try_start(&config, &[]).await.unwrap_err();
    assert!(matches!(error, StartError::Tls(_)), "{error:?}");
}

#[tokio::test]
async fn a_voter_joins_a_running_group_through_any_of_its_voters() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path(), None);
    let nodes = start(&configs).await;
    let mut config = configs[3].clone();
    config.name = "voter-4".to_owned();
    let mut voter = VoterConfig::new(4, dir.path().join("voter-4")).joining();
    // It learns the ID of the group when it joins.
    voter.group = 9;
    voter.tick = Duration::from_millis(20);
    let config = config.voter(voter);
    let joined = Rig::new().start(&config, &[]).await;
    let is_voter = |node: &Node| {
        let members = node.cluster.voter().unwrap().registry().members();
        members.iter().any(|member| member.id == 4 && !member.is_learner)
    };
    until(|| (is_voter(&joined) && is_voter(&nodes[0])).then_some(())).await;
    joined.stop().await;
    // After a restart it resumes from its directory.
    Rig::new().start(&config, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time: runs alone"]
async fn a_node_with_very_many_watches_and_lock_requests_stays_in_its_cluster() {
    const WATCHES: usize = 1_000;
    let dir = tempfile::tempdir().unwrap();
    let [addr] = addrs::<1>();
    let url = format!("http://{addr}");
    let config = |name: &str, addr: &str| ClusterConfig::new(name, addr).voters([(1, &*url)]);
    let voter = config("voter", &addr).voter(VoterConfig::new(1, dir.path().join("voter")));
    let nodes = start(&[voter, config("gate", "127.0.0.1:0")]).await;
    let registry = nodes[1].cluster.registry();
    let begin = (0..WATCHES).map(|n| registry.watch(KeyRange::key(format!("watched-{n}")), 0));
    let watches: Vec<_> = iter(begin).buffer_unordered(100).try_collect().await.unwrap();
    let lock = Lock::new(registry.clone(), "lock", Duration::from_secs(20));
    let held = lock.acquire().await.unwrap();
    let waits: Vec<_> = (0..250)
        .map(|_| {
            let lock = lock.clone();
            tokio::spawn(async move { lock.acquire().await.unwrap().release().await.unwrap() })
        })
        .collect();
    let begin = std::time::Instant::now();
    while begin.elapsed() < Timing::default().lease_ttl * 3 / 2 {
        registry.put("key", "value", 0).await.unwrap();
        let there = nodes[0].cluster.nodes();
        assert!(
            there.get(nodes[1].cluster.node_id()).is_some(),
            "the gate is gone after {:?}",
            begin.elapsed()
        );
    }
    held.release().await.unwrap();
    for wait in waits {
        wait.await.unwrap();
    }
    drop(watches);
}
