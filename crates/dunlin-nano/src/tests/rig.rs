//! Dunlin nodes that echo each call's payload and record what they receive.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_cluster_proto::frame::{Answer, Call, Frame, FrameMessage, Outcome, Refusal, Reply};
use dunlin_links::{
    Cluster, ClusterConfig, Host, IncomingLink, LinkHandler, MemoryNetwork, Offer, Peer, StartOptions,
};
use dunlin_registry::MemoryRegistry;
use dunlin_registry::nodes::RoomService;
use tokio::time::{Instant, sleep, timeout};

pub(super) struct Rig {
    pub(super) network: MemoryNetwork,
    registry: MemoryRegistry,
}

pub(super) struct Node {
    pub(super) cluster: Arc<Cluster>,
    pub(super) notes: Arc<Notes>,
}

#[derive(Default)]
pub(super) struct Notes {
    /// Messages from gates.
    pub(super) frames: Mutex<Vec<FrameMessage>>,
    pub(super) peer_frames: Mutex<Vec<FrameMessage>>,
    pub(super) forgotten: Mutex<Vec<(u64, Instant)>>,
    pub(super) links: Mutex<Vec<Arc<IncomingLink>>>,
    pub(super) alive: Mutex<Vec<u64>>,
}

struct NotingHost(Arc<Notes>);

struct Echo(Arc<Notes>, Arc<IncomingLink>);

impl Host for NotingHost {
    fn accept(&self, link: Arc<IncomingLink>) -> Box<dyn LinkHandler> {
        self.0.links.lock().unwrap().push(link.clone());
        Box::new(Echo(self.0.clone(), link))
    }

    fn forget(&self, node: u64) {
        self.0.forgotten.lock().unwrap().push((node, Instant::now()));
    }

    fn leave(&self, _peer: &Peer) {}

    fn alive(&self, _peer: &Peer) -> Vec<u64> {
        self.0.alive.lock().unwrap().clone()
    }

    fn handle_peer_frame(&self, _peer: &Arc<Peer>, frame: Frame) {
        self.0.peer_frames.lock().unwrap().extend(frame.message);
    }
}

impl LinkHandler for Echo {
    fn handle_frame(&mut self, frame: Frame) {
        let Some(message) = frame.message else { return };
        if let FrameMessage::Call(Call { id, route, body, .. }) = &message {
            let outcome = match &**route {
                "Room.echo" => Some(Outcome::Reply(Reply { body: body.clone(), is_text: false })),
                "Room.refuse" => Some(Outcome::Refusal(Refusal {
                    code: 418,
                    message: "no".to_owned(),
                    ..Refusal::default()
                })),
                _ => None,
            };
            if let (Some(outcome), 1..) = (outcome, *id) {
                self.1.send(Answer { id: *id, outcome: Some(outcome) }).ok();
            }
        }
        self.0.frames.lock().unwrap().push(message);
    }
}

impl Notes {
    /// Gate sessions, ordered by their first call.
    pub(super) fn sessions(&self) -> Vec<u64> {
        let mut sessions = Vec::new();
        for message in &*self.frames.lock().unwrap() {
            if let FrameMessage::Call(call) = message
                && !sessions.contains(&call.session)
            {
                sessions.push(call.session);
            }
        }
        sessions
    }

    pub(super) async fn link(&self) -> Arc<IncomingLink> {
        until(|| self.links.lock().unwrap().last().cloned()).await
    }
}

impl Rig {
    pub(super) fn new() -> Self {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        tracing_subscriber::fmt().with_test_writer().with_env_filter(filter).try_init().ok();
        Self { network: MemoryNetwork::new(), registry: MemoryRegistry::new() }
    }

    pub(super) fn config(&self, name: &str) -> ClusterConfig {
        ClusterConfig::new(name, self.network.addr_of(name))
            .registry(self.registry.clone())
            .network(self.network.clone())
    }

    pub(super) async fn node(&self, name: &str, services: &[&str]) -> Node {
        self.start(&self.config(name), services).await
    }

    /// A node with the room service `Room` and the ordinary service `Mail`.
    pub(super) async fn host(&self, name: &str) -> Node {
        let offer = Offer {
            services: vec!["Mail".to_owned(), "Room".to_owned()],
            rooms: vec![RoomService { name: "Room".to_owned(), ..RoomService::default() }],
            ..Offer::default()
        };
        Self::start_with(&self.config(name), offer).await
    }

    pub(super) async fn node_without_bridge(&self, name: &str) -> Arc<Cluster> {
        let host = Arc::new(NotingHost(Arc::default()));
        Cluster::start(&self.config(name), Offer::default(), StartOptions::default(), host).await.unwrap()
    }

    pub(super) async fn start(&self, config: &ClusterConfig, services: &[&str]) -> Node {
        let services = services.iter().map(|service| (*service).to_owned()).collect();
        Self::start_with(config, Offer { services, ..Offer::default() }).await
    }

    async fn start_with(config: &ClusterConfig, offer: Offer) -> Node {
        let notes = Arc::new(Notes::default());
        let host = Arc::new(NotingHost(notes.clone()));
        let options = StartOptions { bridge: Some(crate::start), ..StartOptions::default() };
        let cluster = Cluster::start(config, offer, options, host).await.unwrap();
        Node { cluster, notes }
    }
}

impl Node {
    pub(super) async fn stop(&self) {
        self.cluster.stop(Instant::now()).await;
    }

    pub(super) fn addr(&self) -> String {
        self.cluster.record().urls[0].trim_start_matches("http://").to_owned()
    }

    /// The node that has a service, once it is connected.
    pub(super) async fn peer_with(&self, service: &str) -> Arc<Peer> {
        let peer = until(|| self.cluster.peers_with(service).first().cloned()).await;
        timeout(Duration::from_secs(60), peer.wait_up()).await.unwrap();
        peer
    }
}

pub(super) async fn until<T>(mut look: impl FnMut() -> Option<T>) -> T {
    let waiting = async {
        loop {
            if let Some(seen) = look() {
                return seen;
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), waiting).await.unwrap()
}
