//! Sessions that reach a node before their calls do, because a grant and a call travel on different links.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_links::{ClusterConfig, MemoryNetwork};
use dunlin_registry::MemoryRegistry;
use dunlin_wire::ClientEvent;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Player, backend, gate};
use crate::Result;
use crate::app::{App, Node};
use crate::cluster::ClusterHub;
use crate::context::Resume;
use crate::service;
use crate::service::Msg;
use crate::session::{CloseReason, Session};

const MOMENT: Duration = Duration::from_millis(100);

/// A cluster whose listeners have their own names on the network, so that a test can stall a single link.
struct Nodes {
    network: MemoryNetwork,
    registry: MemoryRegistry,
    running: Vec<(App, Arc<Node>)>,
}

impl Nodes {
    fn new() -> Self {
        Self { network: MemoryNetwork::new(), registry: MemoryRegistry::new(), running: Vec::new() }
    }

    async fn start(&mut self, name: &str, app: App) -> Arc<Node> {
        let config = ClusterConfig::new(name, self.network.addr_of(&format!("{name}-listener")));
        let app = app.cluster(config.registry(self.registry.clone()).network(self.network.clone()));
        let node = app.local().await.unwrap();
        self.running.push((app, node.clone()));
        sleep(Duration::from_secs(3)).await;
        node
    }

    /// Stalls only the link that `from` has opened.
    fn stall_link(&self, from: &str, to: &str) {
        self.network.cut(from, &format!("{to}-listener"));
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Duel {
    rounds: u32,
}

#[service(room, rejoin = "60s")]
impl Duel {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.rounds)
    }

    #[request]
    async fn play(&mut self) -> Result<u32> {
        self.rounds += 1;
        Ok(self.rounds)
    }
}

/// Returns the route of the next loss or gap notice, or `None` if a successful response comes first.
async fn next_notice(player: &mut Player) -> Option<String> {
    loop {
        match player.event().await {
            ClientEvent::Push { route, .. } => {
                if route == "$room.lost" || route == "$session.gap" {
                    return Some(route);
                }
            }
            ClientEvent::Response { result: Ok(_), .. } => return None,
            other => panic!("{other:?}"),
        }
    }
}

/// Moves a room to node two, and its member a second later. The call that follows the room is stalled.
async fn overtake_follow_call() -> (Nodes, Player) {
    let login = |session: Session| async move {
        session.bind("ann").await?;
        Ok(())
    };
    let mut nodes = Nodes::new();
    let host = nodes.start("host", App::for_tests().rooms::<Duel>()).await;
    let one = nodes.start("one", gate().route("User.login", login)).await;
    let mut player = Player::connect(&one).await;
    player.request("User.login", "null").await;
    player.request("Duel.join", "\"ring\"").await;
    let two = nodes.start("two", gate().route("User.login", login).rooms::<Duel>()).await;

    nodes.stall_link("one", "two");
    assert_eq!(ClusterHub::of(host.shared()).unwrap().rooms.move_rooms_away(5 * MOMENT).await, 1);
    sleep(10 * MOMENT).await;
    player.resume_at(&two).await;
    sleep(MOMENT).await;
    (nodes, player)
}

#[tokio::test(start_paused = true)]
async fn a_session_that_overtakes_its_follow_call_keeps_its_room() {
    let (nodes, mut player) = overtake_follow_call().await;
    nodes.network.heal();

    player.ask("Duel.play", "null");
    assert_eq!(next_notice(&mut player).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_session_whose_follow_call_never_arrives_loses_a_room_that_reserves_its_seat() {
    let (nodes, mut player) = overtake_follow_call().await;
    // The room stops waiting for its member before node two gives up on the previous gate.
    nodes.stall_link("two", "one");

    let notice = next_notice(&mut player).await;
    assert_eq!(notice.as_deref(), Some("$room.lost"));
}

/// Connects a client to node one. Also returns node two, which alone serves `Keep.me`.
async fn client_and_service(kept: &Arc<Mutex<Option<Session>>>) -> (Nodes, Player, Arc<Node>) {
    let mut nodes = Nodes::new();
    let two = nodes.start("two", backend(kept).configure(|gate| gate.resume = Some(Resume::default()))).await;
    let one = nodes.start("one", gate()).await;
    let player = Player::connect(&one).await;
    (nodes, player, two)
}

async fn overtake_service_call(nodes: &Nodes, player: &mut Player, two: &Node) {
    nodes.stall_link("one", "two");
    player.ask("Keep.me", "overtaken");
    player.flush().await;
    sleep(MOMENT).await;

    player.resume_at(two).await;
    sleep(MOMENT).await;
    nodes.network.heal();
    assert_eq!(player.response().await, "overtaken");
}

#[tokio::test(start_paused = true)]
async fn a_session_that_overtakes_its_first_call_to_a_service_has_no_gap() {
    let (nodes, mut player, two) = client_and_service(&Arc::default()).await;
    overtake_service_call(&nodes, &mut player, &two).await;

    assert_eq!(player.request("Keep.me", "next").await, "next");
}

#[tokio::test(start_paused = true)]
async fn a_session_that_overtakes_a_call_to_its_lost_copy_has_a_gap() {
    let kept = Arc::new(Mutex::new(None::<Session>));
    let (nodes, mut player, two) = client_and_service(&kept).await;
    player.request("Keep.me", "first").await;

    // The copy ends, and its gate doesn't know yet.
    let copy = kept.lock().unwrap().take().unwrap();
    let link = ClusterHub::of(two.shared()).unwrap().mesh.gate(copy.gate().unwrap()).unwrap();
    link.remove_session(copy.id());
    copy.finish(&CloseReason::GateLost, || {});
    overtake_service_call(&nodes, &mut player, &two).await;

    assert_eq!(player.push().await, r#"{"reason":"state"}"#);
}
