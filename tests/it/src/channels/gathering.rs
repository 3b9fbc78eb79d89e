//! Clients behind a round-robin balancer find their matches' nodes while using a lobby and channels.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{Msg, Node, Result, Room, Session, TestCluster, service};
use dunlin_channels::ChannelRules;
use dunlin_client::{Client, Reconnect};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::channels::support::{Events, chat, pause};

#[derive(Default, Serialize, Deserialize)]
struct Duel {
    calls: u64,
}

#[service(room, gathers, idle = "1h")]
impl Duel {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn call(&mut self) -> Result<u64> {
        self.calls += 1;
        Ok(self.calls)
    }
}

#[derive(Default)]
struct Lobby;

#[service(room, ephemeral)]
impl Lobby {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

/// Equal nodes with `balance`, behind round robin.
#[derive(Default)]
struct World {
    cluster: TestCluster,
    nodes: Arc<Mutex<Vec<Arc<Node>>>>,
    connections: Arc<AtomicUsize>,
    moves: Arc<AtomicUsize>,
    events: Events,
}

impl World {
    async fn start(&mut self, names: &[&str]) {
        for name in names {
            let (app, moves) = (chat(ChannelRules::users().presence()), self.moves.clone());
            let app = self.events.of(app).balance(true).rooms::<Duel>().rooms::<Lobby>();
            let app = app.on_moved(move |_, _| {
                moves.fetch_add(1, Ordering::Relaxed);
            });
            self.cluster.start(name, app).await.unwrap();
            self.nodes.lock().unwrap().push(self.cluster.node(name).clone());
        }
        pause(3.0).await;
    }

    async fn connect(&self, uid: &str, gathers: bool) -> Client {
        let (nodes, connections) = (self.nodes.clone(), self.connections.clone());
        let builder = Client::builder("ws://game/").dial_with(move || {
            let (nodes, turn) = (nodes.lock().unwrap(), connections.fetch_add(1, Ordering::Relaxed));
            std::future::ready(nodes[turn % nodes.len()].connect_stream().map_err(std::io::Error::other))
        });
        let reconnect = Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1));
        let builder = builder.user(json!({ "uid": uid })).reconnect(reconnect).gather(gathers);
        builder.connect().await.unwrap()
    }

    /// The duels of each node.
    fn duels(&self) -> Vec<Vec<Room>> {
        let is_duel = |room: &Room| &**room.service() == "Duel";
        let nodes = self.nodes.lock().unwrap();
        nodes.iter().map(|node| node.open_rooms().into_iter().filter(is_duel).collect()).collect()
    }

    fn remote_members(&self) -> usize {
        self.duels().iter().flatten().flat_map(Room::members).filter(Session::is_remote).count()
    }

    fn moves(&self) -> usize {
        self.moves.load(Ordering::Relaxed)
    }

    fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

async fn join(client: &Client, service: &str, key: &str) {
    client.request::<_, Value>(&format!("{service}.join"), &key).await.unwrap();
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_session_with_a_lobby_and_twenty_channels_switches_once_for_each_match_and_keeps_its_presence() {
    let mut world = World::default();
    world.start(&["a", "b", "c"]).await;
    let opener = world.connect("bob", false).await;
    for key in 0..9 {
        join(&opener, "Duel", &key.to_string()).await;
    }
    opener.close().await;
    // Balancing has spread the duels by now and is idle.
    pause(120.0).await;
    let client = world.connect("ann", true).await;
    join(&client, "Lobby", "main").await;
    for key in 0..20 {
        let key = json!({ "key": key.to_string() });
        client.request::<_, Value>("$channel:chat.subscribe", &key).await.unwrap();
    }
    pause(60.0).await;
    assert!(world.events.take().contains(&"+ann".to_owned()) && world.moves() == 0);
    for (index, duels) in world.duels().iter().enumerate() {
        let is_there = world.nodes.lock().unwrap()[index].stats().sessions() == 1;
        let moves = world.moves() + usize::from(!is_there);
        join(&client, "Duel", duels[0].key()).await;
        pause(10.0).await;
        assert_eq!((world.remote_members(), world.moves()), (0, moves));
        pause(60.0).await;
        assert_eq!((client.request::<_, u64>("Duel.call", &()).await.unwrap(), world.moves()), (1, moves));
    }
    assert!(world.moves() >= 2 && world.events.take().is_empty());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_new_node_gets_its_share_of_rooms_with_their_players_and_then_no_session_moves() {
    let (mut world, mut clients) = (World::default(), Vec::new());
    world.start(&["a"]).await;
    for player in 0..16 {
        // One duel is so large that the sessions are uneven when the rooms are even.
        let client = world.connect(&player.to_string(), true).await;
        join(&client, "Duel", &player.min(3).to_string()).await;
        clients.push(client);
    }
    world.start(&["b"]).await;
    pause(120.0).await;
    let rooms: Vec<_> = world.duels().iter().map(Vec::len).collect();
    assert_eq!((rooms, world.remote_members()), (vec![2, 2], 0));
    let arrived = world.cluster.node("b").stats().sessions();
    assert_eq!(u64::try_from(world.moves()).unwrap(), arrived, "only the members of moved rooms have moved");
    let before = (world.moves(), world.connections());
    pause(600.0).await;
    assert_eq!((world.moves(), world.connections()), before);
    for client in &clients {
        client.request::<_, u64>("Duel.call", &()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_ignores_invitations_plays_on_through_its_gate() {
    let mut world = World::default();
    world.start(&["a", "b"]).await;
    let clients = [world.connect("ann", false).await, world.connect("bob", false).await];
    for client in &clients {
        join(client, "Duel", "one").await;
    }
    pause(120.0).await;
    for (calls, client) in (1..).zip(&clients) {
        assert_eq!(client.request::<_, u64>("Duel.call", &()).await.unwrap(), calls);
    }
    assert_eq!((world.remote_members(), world.moves(), world.connections()), (1, 0, 2));
}
