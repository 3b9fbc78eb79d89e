//! A gate that is unaware of multi-node rooms, such as an older version. The node it calls forwards its
//! calls.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, ClusterConfig};
use dunlin_cluster::frame::{Call, Client, Ended, Frame, Outcome, Push, Said};
use dunlin_cluster::{Cluster, Host, IncomingLink, LinkHandler, MemoryNetwork, Offer, Peer};
use dunlin_registry::MemoryRegistry;
use tokio::time::sleep;

use super::{NodeName, Table};

/// Records pushes.
#[derive(Default)]
pub(crate) struct Gate(pub(crate) Mutex<Vec<Push>>);

struct NoFrames;

impl LinkHandler for NoFrames {
    fn handle_frame(&mut self, _: Frame) {}
}

impl Host for Gate {
    fn accept(&self, _: Arc<IncomingLink>) -> Box<dyn LinkHandler> {
        Box::new(NoFrames)
    }

    fn forget(&self, _: u64) {}

    fn leave(&self, _: &Peer) {}

    fn alive(&self, _: &Peer) -> Vec<u64> {
        Vec::new()
    }

    fn handle_peer_frame(&self, _: &Arc<Peer>, frame: Frame) {
        match frame.said {
            Some(Said::Push(push)) => self.0.lock().unwrap().push(push),
            other => panic!("a gate without rooms got {other:?}"),
        }
    }
}

pub(crate) async fn call(peer: &Arc<Peer>, session: u64, route: &str, body: &str) -> String {
    let call = Call {
        session,
        route: route.to_owned(),
        body: body.to_owned().into(),
        timeout_ms: 10_000,
        client: Some(Client::default()),
        ..Call::default()
    };
    match peer.call(call).unwrap().await.unwrap() {
        Outcome::Reply(reply) => String::from_utf8(reply.body.to_vec()).unwrap(),
        other => panic!("{route}: {other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn clients_of_earlier_gates_play_in_rooms_of_all_nodes() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let config = |name: &str| {
        ClusterConfig::new(name, network.addr_of(name)).registry(registry.clone()).network(network.clone())
    };
    let host = |name| App::for_tests().rooms::<Table>().state(NodeName(name)).cluster(config(name));
    let one = host("one").local().await.unwrap();
    let _two = host("two").local().await.unwrap();
    let gate = Arc::new(Gate::default());
    let links = Cluster::start(&config("gate"), Offer::default(), gate.clone()).await.unwrap();
    let peers = links.peers_with("Table");
    let peer = peers.iter().find(|peer| peer.record().name == "one").unwrap();
    let mut nodes = Vec::new();
    for session in 1..=12 {
        let table = format!("\"table-{session}\"");
        let friend = one.connect_with(dunlin_wire::ClientConfig::default()).await.unwrap();
        assert_eq!(call(peer, session, "Table.join", &table).await, "0");
        friend.request_raw("Table.join", table).await.unwrap();
        assert_eq!(call(peer, session, "Table.add", "1").await, "2");
        assert_eq!(friend.request::<usize>("Table.add", 1).await.unwrap(), 2);
        nodes.push(call(peer, session, "Table.node", "null").await);
        sleep(Duration::from_millis(10)).await;
        let pushes = std::mem::take(&mut *gate.0.lock().unwrap());
        assert_eq!(pushes.iter().map(|push| &*push.sessions).collect::<Vec<_>>(), [[session], [session]]);
        peer.send(Ended { session, cause: 1, detail: String::new() }).unwrap();
        sleep(Duration::from_millis(10)).await;
        assert_eq!(friend.request::<usize>("Table.add", 1).await.unwrap(), 1, "the session has left");
    }
    assert!(nodes.iter().any(|node| node.contains("one")) && nodes.iter().any(|node| node.contains("two")));
}
