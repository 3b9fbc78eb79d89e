//! A backend with the latest defaults, behind a gate that has no layers and announces no features.

use std::sync::Arc;

use dunlin::service::from_fn;
use dunlin::{App, ClusterConfig};
use dunlin_cluster::frame::{Call, Client, Outcome};
use dunlin_cluster::{Cluster, MemoryNetwork, Offer};
use dunlin_registry::MemoryRegistry;
use prost::Message as _;

use super::game::{self, Note};
use crate::cluster::room_hosts::earlier_gates::Gate;
use crate::variants::logged_in;

#[tokio::test(start_paused = true)]
async fn an_older_gates_clients_pass_the_backends_layers_and_a_call_as_their_session_fails() {
    let network = MemoryNetwork::new();
    let registry = MemoryRegistry::new();
    let config = |name: &str| {
        ClusterConfig::new(name, network.addr_of(name)).registry(registry.clone()).network(network.clone())
    };
    let app = game::add_to(App::for_tests()).layer(from_fn(logged_in));
    let _backend = app.cluster(config("backend")).local().await.unwrap();
    let links = Cluster::start(&config("gate"), Offer::default(), Arc::new(Gate::default())).await.unwrap();

    let error_code = async |session, uid: Option<&str>, route: &str| {
        let call = Call {
            session,
            route: route.to_owned(),
            body: Note::of("Lobby.who").0.encode_to_vec().into(),
            timeout_ms: 10_000,
            client: Some(Client { uid: uid.map(str::to_owned), ..Client::default() }),
            ..Call::default()
        };
        let outcome = links.peers_with("Lobby")[0].call(call).unwrap().await.unwrap();
        if let Outcome::Refusal(refusal) = outcome { Some(refusal.code) } else { None }
    };
    assert_eq!(error_code(0, None, "Lobby.who").await, None);
    assert_eq!(error_code(1, None, "Lobby.who").await, Some(401));
    assert_eq!(error_code(2, Some("ann"), "Lobby.who").await, None);
    assert_eq!(error_code(2, Some("ann"), "Desk.open").await, Some(404));
    assert_eq!(error_code(2, Some("ann"), "Lobby.relay").await, Some(503));
}
