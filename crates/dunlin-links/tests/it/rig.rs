//! Test nodes that echo each call's payload and record what they receive.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_cluster_proto::frame::{Answer, Call, Frame, FrameMessage, Outcome, Reply};
use dunlin_links::{
    Cluster, ClusterConfig, Host, IncomingLink, LinkHandler, Loss, MemoryNetwork, Offer, Peer, StartError,
    StartOptions,
};
use dunlin_registry::MemoryRegistry;
use tokio::time::{Instant, timeout};

pub(crate) struct Rig {
    pub(crate) network: MemoryNetwork,
    pub(crate) registry: MemoryRegistry,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) notes: Arc<Notes>,
}

/// What a node has received, and what it returns from `Host::alive`.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    pub(crate) frames: Mutex<Vec<FrameMessage>>,
    pub(crate) forgotten: Mutex<Vec<(u64, Instant)>>,
    pub(crate) alive: Mutex<Vec<u64>>,
    /// Calls to `Host::lost`, each with the number of frames that had arrived.
    pub(crate) losses: Mutex<Vec<(Loss, usize)>>,
    /// The last link that another node has opened.
    pub(crate) link: Mutex<Option<Arc<IncomingLink>>>,
    /// While this is set, deferred work waits here.
    pub(crate) deferred: Mutex<Option<Deferred>>,
}

#[derive(Default)]
pub(crate) struct Deferred(pub(crate) Vec<Box<dyn FnOnce() + Send>>);

impl fmt::Debug for Deferred {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} deferred jobs", self.0.len())
    }
}

struct EchoHost(Arc<Notes>);

struct Echo(Arc<Notes>, Arc<IncomingLink>);

impl Host for EchoHost {
    fn accept(&self, link: Arc<IncomingLink>) -> Box<dyn LinkHandler> {
        *self.0.link.lock().unwrap() = Some(link.clone());
        Box::new(Echo(self.0.clone(), link))
    }

    fn forget(&self, node: u64) {
        self.0.forgotten.lock().unwrap().push((node, Instant::now()));
    }

    fn leave(&self, _peer: &Peer) {}

    fn linked(&self, peer: &Peer) {
        assert!(peer.has_link());
    }

    fn unlinked(&self, peer: &Peer) {
        assert!(!peer.has_link());
    }

    fn lost(&self, _peer: &Peer, loss: Loss) {
        self.0.losses.lock().unwrap().push((loss, self.0.frames.lock().unwrap().len()));
    }

    fn alive(&self, _peer: &Peer) -> Vec<u64> {
        self.0.alive.lock().unwrap().clone()
    }

    fn handle_peer_frame(&self, _peer: &Arc<Peer>, frame: Frame) {
        self.0.frames.lock().unwrap().extend(frame.message);
    }

    fn defer(&self, work: Box<dyn FnOnce() + Send>) {
        if let Some(deferred) = &mut *self.0.deferred.lock().unwrap() {
            return deferred.0.push(work);
        }
        work();
    }
}

impl LinkHandler for Echo {
    fn handle_frame(&mut self, frame: Frame) {
        let Some(message) = frame.message else { return };
        if let FrameMessage::Call(Call { id, route, body, .. }) = &message
            && route != "Echo.never"
        {
            let outcome = Some(Outcome::Reply(Reply { body: body.clone(), is_text: false }));
            self.1.send(Answer { id: *id, outcome }).ok();
        }
        self.0.frames.lock().unwrap().push(message);
    }
}

impl Rig {
    pub(crate) fn new() -> Self {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        tracing_subscriber::fmt().with_test_writer().with_env_filter(filter).try_init().ok();
        Self { network: MemoryNetwork::new(), registry: MemoryRegistry::new() }
    }

    pub(crate) fn config(&self, name: &str) -> ClusterConfig {
        ClusterConfig::new(name, self.network.addr_of(name))
            .registry(self.registry.clone())
            .network(self.network.clone())
    }

    pub(crate) async fn node(&self, name: &str, services: &[&str]) -> Node {
        self.start(&self.config(name), services).await
    }

    pub(crate) async fn start(&self, config: &ClusterConfig, services: &[&str]) -> Node {
        self.try_start(config, services).await.unwrap()
    }

    pub(crate) async fn try_start(
        &self,
        config: &ClusterConfig,
        services: &[&str],
    ) -> Result<Node, StartError> {
        let notes = Arc::new(Notes::default());
        let services = services.iter().map(|service| (*service).to_owned()).collect();
        let host = Arc::new(EchoHost(notes.clone()));
        let offer = Offer { services, ..Offer::default() };
        let cluster = Cluster::start(config, offer, StartOptions::default(), host).await?;
        Ok(Node { cluster, notes })
    }
}

impl Node {
    /// Stops the node without waiting for other voters.
    pub(crate) async fn stop(&self) {
        self.cluster.stop(Instant::now()).await;
    }

    /// The other node as a peer, once there is a link.
    pub(crate) async fn peer(&self, other: &Self) -> Arc<Peer> {
        let id = other.cluster.node_id();
        let peer = until(|| self.cluster.peer(id)).await;
        timeout(Duration::from_secs(60), peer.wait_up()).await.unwrap();
        peer
    }
}

pub(crate) async fn until<T>(mut look: impl FnMut() -> Option<T>) -> T {
    let waiting = async {
        loop {
            if let Some(seen) = look() {
                return seen;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), waiting).await.unwrap()
}
