//! A Go nano gate knows nothing about rooms, so the node that it calls relays its calls.

mod groups;

use std::sync::Arc;
use std::time::Duration;

use dunlin::service::from_fn;
use dunlin::{App, ClusterConfig, Node, Session};
use dunlin_cluster_proto::frame::Ended;
use dunlin_links::{Cluster, MemoryNetwork, Offer, Peer, StartOptions};
use dunlin_registry::MemoryRegistry;
use dunlin_registry::nodes::{Announced, NodeRecord, NodeState};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::{NodeName, Table};
use crate::cluster::bare_gate::{BareGate, call};
use crate::variants::logged_in;

/// Stands in for a Go gate. It has a registry of its own, and calls nodes by nano's protocol.
struct GoGate {
    host: Arc<BareGate>,
    /// The first of its nodes.
    peer: Arc<Peer>,
    links: Arc<Cluster>,
    _records: Vec<Announced>,
}

impl GoGate {
    async fn start(network: &MemoryNetwork, node: &Node) -> Self {
        Self::start_at(network, &network.addr_of("gate"), &[(node, "Any")]).await
    }

    /// Starts a gate that knows each node by a service's name.
    async fn start_at(network: &MemoryNetwork, addr: &str, nodes: &[(&Node, &str)]) -> Self {
        let registry = MemoryRegistry::new();
        let mut records = Vec::new();
        for (node, service) in nodes {
            records.push(announce_as_go_node(&registry, node, service).await);
        }

        let host = Arc::new(BareGate::default());
        let options = StartOptions { bridge: Some(dunlin_nano::start), ..StartOptions::default() };
        let config = ClusterConfig::new("gate", addr.to_owned()).registry(registry).network(network.clone());
        let links = Cluster::start(&config, Offer::default(), options, host.clone()).await.unwrap();
        for (_, service) in nodes {
            let peer = links.peers_with(service)[0].clone();
            timeout(Duration::from_secs(60), peer.wait_up()).await.unwrap();
        }
        let peer = links.peers_with(nodes[0].1)[0].clone();
        Self { host, peer, links, _records: records }
    }
}

async fn announce_as_go_node(registry: &MemoryRegistry, node: &Node, service: &str) -> Announced {
    let record = NodeRecord {
        id: node.record().unwrap().id,
        name: service.to_owned(),
        urls: vec![node.record().unwrap().urls[0].replace("http://", "nano://")],
        services: vec![service.to_owned()],
        state: NodeState::Up.into(),
        ..NodeRecord::default()
    };
    Announced::announce(registry.clone(), record, Duration::from_secs(60)).await.unwrap()
}

fn config(network: &MemoryNetwork, registry: &MemoryRegistry, name: &str) -> ClusterConfig {
    ClusterConfig::new(name, network.addr_of(name)).registry(registry.clone()).network(network.clone())
}

#[tokio::test(start_paused = true)]
async fn its_clients_play_in_rooms_of_all_nodes() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let host = |name| {
        App::for_tests().rooms::<Table>().state(NodeName(name)).cluster(config(&network, &registry, name))
    };
    let one = host("one").local().await.unwrap();
    let _two = host("two").local().await.unwrap();
    let gate = GoGate::start(&network, &one).await;

    let mut nodes = Vec::new();
    for session in 1..=12 {
        let table = format!("\"table-{session}\"");
        let friend = one.connect_with(dunlin_wire::ClientConfig::default()).await.unwrap();
        assert_eq!(call(&gate.peer, session, "Table.join", &table).await, "0");
        friend.request_raw("Table.join", table).await.unwrap();
        assert_eq!(call(&gate.peer, session, "Table.add", "1").await, "2");
        assert_eq!(friend.request::<usize>("Table.add", 1).await.unwrap(), 2);
        nodes.push(call(&gate.peer, session, "Table.node", "null").await);

        sleep(Duration::from_millis(10)).await;
        let pushes = gate.host.take_pushes();
        assert_eq!(pushes.iter().map(|push| &*push.sessions).collect::<Vec<_>>(), [[session], [session]]);

        gate.peer.send(Ended { session, ..Ended::default() }).unwrap();
        sleep(Duration::from_millis(10)).await;
        assert_eq!(friend.request::<usize>("Table.add", 1).await.unwrap(), 1, "the session has left");
    }
    assert!(nodes.iter().any(|node| node.contains("one")) && nodes.iter().any(|node| node.contains("two")));
}

#[tokio::test(start_paused = true)]
async fn its_clients_pass_the_layers_and_a_call_as_their_session_fails() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let app = App::for_tests()
        .route("Login.enter", |session: Session| async move { Ok(session.bind("ann").await?) })
        .route("Lobby.who", |session: Session| async move { Ok(session.uid().map(|uid| uid.to_string())) })
        .route("Lobby.relay", |session: Session| async move { session.call::<Value>("Lobby.who", &()).await })
        .layer(from_fn(logged_in));
    let backend = app.cluster(config(&network, &registry, "backend")).local().await.unwrap();
    let gate = GoGate::start(&network, &backend).await;
    let request = async |route| call(&gate.peer, 1, route, "null").await.parse::<Value>().unwrap();

    assert_eq!(request("Lobby.who").await["code"], 401);
    call(&gate.peer, 1, "Login.enter", "null").await;
    assert_eq!(request("Lobby.who").await, "ann");
    assert_eq!(request("Lobby.relay").await["code"], 503);
}

#[tokio::test(start_paused = true)]
async fn a_logout_ends_a_session_that_a_go_node_knows() {
    // Like the gate above, this node stands in for a Go node.
    let network = MemoryNetwork::new();
    let app = App::for_tests().route("Chat.join", || async { Ok(()) });
    let go = app.cluster(config(&network, &MemoryRegistry::new(), "go")).local().await.unwrap();
    let registry = MemoryRegistry::new();
    let _record = announce_as_go_node(&registry, &go, "Chat").await;

    let app = App::for_tests()
        .route("Login.enter", |session: Session| async move { Ok(session.bind("ann").await?) })
        .route("Login.leave", |session: Session| async move { Ok(session.unbind().is_some()) });
    let gate = app.cluster(config(&network, &registry, "gate")).local().await.unwrap();
    sleep(Duration::from_secs(2)).await;

    for is_known in [false, true] {
        let client = gate.connect_with(dunlin_wire::ClientConfig::default()).await.unwrap();
        client.request_raw("Login.enter", "null").await.unwrap();
        if is_known {
            client.request_raw("Chat.join", "null").await.unwrap();
        }
        assert!(client.request::<bool>("Login.leave", ()).await.unwrap());
        assert_eq!(client.request_raw("Login.enter", "null").await.is_err(), is_known);
    }
}
