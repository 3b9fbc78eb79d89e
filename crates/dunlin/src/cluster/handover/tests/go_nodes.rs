//! Sessions that have called a Go nano backend.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::{Answer, Frame, FrameMessage, Outcome, Reply};
use dunlin_links::{
    Cluster, ClusterConfig, Host, IncomingLink, LinkHandler, MemoryNetwork, Offer, Peer, StartOptions,
};
use dunlin_registry::MemoryRegistry;
use dunlin_registry::nodes::{Announced, NodeRecord, NodeState};
use dunlin_wire::resume::ResumeReason;

use super::gate;
use super::player::Player;

/// A backend that echoes its calls.
struct Backend;

struct Echo(Arc<IncomingLink>);

impl Host for Backend {
    fn accept(&self, link: Arc<IncomingLink>) -> Box<dyn LinkHandler> {
        Box::new(Echo(link))
    }

    fn forget(&self, _: u64) {}

    fn leave(&self, _: &Peer) {}

    fn alive(&self, _: &Peer) -> Vec<u64> {
        Vec::new()
    }

    fn handle_peer_frame(&self, _: &Arc<Peer>, _: Frame) {}
}

impl LinkHandler for Echo {
    fn handle_frame(&mut self, frame: Frame) {
        if let Some(FrameMessage::Call(call)) = frame.message {
            let reply = Reply { body: call.body, is_text: false };
            self.0.send(Answer { id: call.id, outcome: Some(Outcome::Reply(reply)) }).unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_a_go_backend_knows_does_not_move() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let config = |name: &str| ClusterConfig::new(name, network.addr_of(name)).network(network.clone());

    // The backend is alone in its registry, so the gates reach it only by nano's protocol.
    let options = StartOptions { bridge: Some(dunlin_nano::start), ..StartOptions::default() };
    let alone = config("go").registry(MemoryRegistry::new());
    let _backend = Cluster::start(&alone, Offer::default(), options, Arc::new(Backend)).await.unwrap();
    let record = NodeRecord {
        id: 7,
        urls: vec![format!("nano://{}", alone.listen)],
        services: vec!["Go".to_owned()],
        state: NodeState::Up.into(),
        ..NodeRecord::default()
    };
    let _record = Announced::announce(registry.clone(), record, Duration::from_secs(60)).await.unwrap();

    let one = gate().cluster(config("one").registry(registry.clone())).local().await.unwrap();
    let two = gate().cluster(config("two").registry(registry)).local().await.unwrap();
    let mut player = Player::connect(&one).await;
    player.resume_at(&two).await;
    assert_eq!(player.request("Go.echo", "hi").await, "hi");
    assert_eq!(player.lose_at(&one).await, Some(ResumeReason::OldNodes));
}
