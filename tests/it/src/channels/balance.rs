//! Sessions, rooms and channels even out among equal nodes, while clients use them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Msg, Node, Result, Resume, Room, Session, TestCluster, service};
use dunlin_channels::{ChannelRules, WithChannels as _};
use dunlin_client::{Client, Pushes, Reconnect};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::channels::support::{Line, channels, pause};

#[derive(Default, Serialize, Deserialize)]
struct Table {
    calls: u64,
}

#[service(room)]
impl Table {
    #[request(create)]
    async fn create(&mut self, _room: Room) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn call(&mut self) -> Result<u64> {
        self.calls += 1;
        Ok(self.calls)
    }
}

/// The nodes that receive connections, round robin.
#[derive(Default)]
struct Balancer {
    nodes: Mutex<Vec<Arc<Node>>>,
    connections: AtomicUsize,
}

struct Player {
    client: Client,
    pushes: Pushes,
    calls: u64,
}

impl Player {
    /// The body of the next item. A push without one only repeats the position.
    async fn next_item(&mut self) -> u64 {
        loop {
            let push = self.pushes.recv().await.unwrap();
            assert_eq!(&*push.route, "$channel.item");
            if let Some(body) = serde_json::from_slice::<Value>(&push.payload).unwrap()["body"].as_u64() {
                return body;
            }
        }
    }
}

#[derive(Default)]
struct World {
    cluster: TestCluster,
    names: Vec<String>,
    balancer: Arc<Balancer>,
    players: Vec<Player>,
    is_off: bool,
    resume: Resume,
}

impl World {
    async fn of(names: &[&str], players: usize) -> Self {
        let mut world = Self::default();
        for name in names {
            world.start(name).await;
        }
        world.add_players(players, true).await;
        world
    }

    fn app(&self) -> App {
        let resume = self.resume.clone();
        let app = App::for_tests().configure(|gate| gate.resume = Some(resume)).balance(!self.is_off);
        let app = app.rooms::<Table>().channels("chat", ChannelRules::anyone());
        app.route("Gate.keep", |session: Session, Msg(value): Msg<u8>| async move {
            session.set(value);
            Ok(())
        })
    }

    async fn start(&mut self, name: &str) {
        self.start_app(name, self.app()).await;
    }

    async fn start_app(&mut self, name: &str, app: App) {
        self.cluster.start(name, app).await.unwrap();
        self.names.push(name.to_owned());
        self.route_to(&self.names);
    }

    async fn stop(&mut self, name: &str) {
        self.names.retain(|other| other != name);
        self.route_to(&self.names);
        assert!(self.cluster.node(name).stop().await.is_clean);
        self.cluster.stop(name).await;
    }

    fn route_to(&self, names: &[impl AsRef<str>]) {
        let nodes = names.iter().map(|name| self.cluster.node(name.as_ref()).clone());
        *self.balancer.nodes.lock().unwrap() = nodes.collect();
    }

    async fn add_players(&mut self, count: usize, resumes: bool) {
        for _ in 0..count {
            let balancer = self.balancer.clone();
            let mut builder = Client::builder("tcp://gate:1").dial_with(move || {
                let (nodes, turn) =
                    (balancer.nodes.lock().unwrap(), balancer.connections.fetch_add(1, Ordering::Relaxed));
                std::future::ready(nodes[turn % nodes.len()].connect_stream().map_err(std::io::Error::other))
            });
            builder =
                builder.reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1)));
            if !resumes {
                builder = builder.without_resume();
            }
            let (pushes, client) = (builder.subscribe_all(), builder.connect().await.unwrap());
            client.request::<_, Value>("Table.create", &()).await.unwrap();
            let key = json!({ "key": self.players.len().to_string() });
            client.request::<_, Value>("$channel:chat.subscribe", &key).await.unwrap();
            self.players.push(Player { client, pushes, calls: 0 });
        }
    }

    /// Plays for some time. Each call runs once in its room, and the only pushes are the items, each once.
    async fn play(&mut self, seconds: u64) {
        let channels = channels(self.cluster.node(&self.names[0]));
        let end = tokio::time::Instant::now() + Duration::from_secs(seconds);
        let play = async |(key, player): (usize, &mut Player)| {
            while tokio::time::Instant::now() < end {
                pause(fastrand::f64() * 6.0).await;
                let calls: u64 = player.client.request("Table.call", &()).await.unwrap();
                assert_eq!(calls, player.calls + 1);
                player.calls = calls;
                channels.publish(&format!("chat:{key}"), &Line(calls)).await.unwrap();
                let item = tokio::time::timeout(Duration::from_secs(3), player.next_item()).await;
                assert_eq!(item, Ok(calls));
            }
        };
        join_all(self.players.iter_mut().enumerate().map(play)).await;
    }

    fn sessions(&self) -> Vec<u64> {
        self.names.iter().map(|name| self.cluster.node(name).stats().sessions()).collect()
    }

    /// The rooms of a service on each node.
    fn rooms(&self, service: &str) -> Vec<u64> {
        let count = |name: &String| {
            let rooms = self.cluster.node(name).open_rooms();
            rooms.iter().filter(|room| room.service().to_string() == service).count() as u64
        };
        self.names.iter().map(count).collect()
    }

    fn load(&self) -> [Vec<u64>; 3] {
        [self.sessions(), self.rooms("Table"), self.rooms("$channel:chat")]
    }

    fn connections(&self) -> usize {
        self.balancer.connections.load(Ordering::Relaxed)
    }

    async fn assert_rests(&mut self) {
        let before = (self.load(), self.connections());
        pause(120.0).await;
        assert_eq!((self.load(), self.connections()), before);
    }
}

fn is_even(counts: &[u64]) -> bool {
    counts.iter().max().unwrap() * counts.len() as u64 * 4 <= counts.iter().sum::<u64>() * 5
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn nothing_moves_during_a_rollout_and_two_minutes_after_it_the_load_is_even_and_rests() {
    let mut world = World::of(&["a", "b", "c"], 60).await;
    for name in ["a", "b", "c"] {
        world.stop(name).await;
        world.start(&format!("{name}2")).await;
        let before = world.load();
        world.play(20).await;
        assert_eq!(world.load(), before);
    }
    assert!(world.load().iter().all(|counts| counts[2] == 0));
    world.play(90).await;
    assert!(world.load().iter().all(|counts| is_even(counts)), "{:?}", world.load());
    world.assert_rests().await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn the_first_node_gives_at_most_a_tenth_in_each_round_and_fills_no_new_node_beyond_the_mean() {
    let mut world = World::of(&["a"], 40).await;
    for name in ["b", "c", "d"] {
        world.start(name).await;
    }
    // Counts are taken between the rounds. During one, they would include its first clients but not the rest.
    pause(1.0).await;
    for _ in 0..25 {
        let before = world.load();
        pause(2.0).await;
        let is_bounded = |(before, now): (&Vec<u64>, Vec<u64>)| now[0] + before[0].div_ceil(10) >= before[0];
        assert!(before.iter().zip(world.load()).all(is_bounded), "{before:?} {:?}", world.load());
    }
    world.play(60).await;
    assert!(world.load().iter().all(|counts| is_even(counts)), "{:?}", world.load());
    assert_eq!(world.rooms("Table")[0], 11);
    assert!(world.rooms("Table")[1..].iter().all(|count| *count <= 10), "{:?}", world.load());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn behind_a_balancer_that_picks_one_node_clients_come_to_rest_and_rooms_are_even() {
    let mut world = World::of(&["a"], 30).await;
    world.start("b").await;
    world.route_to(&["a"]);
    world.play(100).await;
    assert_eq!(world.sessions(), [30, 0]);
    assert!((31..=55).contains(&world.connections()), "{}", world.connections());
    assert!(world.load()[1..].iter().all(|counts| is_even(counts)), "{:?}", world.load());
    world.assert_rests().await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn clients_that_cannot_resume_and_sessions_with_values_stay() {
    let mut world = World::of(&["a"], 6).await;
    for player in &world.players[..4] {
        player.client.request::<_, Value>("Gate.keep", &1).await.unwrap();
    }
    world.add_players(6, false).await;
    world.start("b").await;
    world.route_to(&["b"]);
    world.play(100).await;
    assert_eq!((world.sessions(), world.connections()), (vec![10, 2], 14));
    assert!(is_even(&world.rooms("Table")), "{:?}", world.load());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn no_client_is_asked_to_leave_while_a_gate_could_not_continue_its_session() {
    let mut world = World::of(&["a"], 12).await;
    world.start_app("b", world.app().configure(|gate| gate.resume = None)).await;
    world.play(100).await;
    assert_eq!((world.connections(), is_even(&world.rooms("Table"))), (12, true));
}

#[tokio::test(start_paused = true)]
async fn nothing_moves_to_a_node_that_is_not_reached() {
    let mut world = World::of(&["a"], 12).await;
    world.start("b").await;
    world.cluster.cut("a", "b");
    pause(100.0).await;
    assert_eq!((world.connections(), world.rooms("Table")), (12, vec![12, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_returns_by_the_url_of_its_gate_is_sent_on_to_the_balancer() {
    let mut world = World { resume: Resume::default().public_url("tcp://a:1"), ..World::default() };
    world.start("a").await;
    world.add_players(2, true).await;
    world.start("b").await;
    // The third connection attempt reaches `a`, as an attempt at its own URL would.
    world.route_to(&["a", "b"]);
    while world.connections() == 2 {
        pause(0.1).await;
    }
    pause(1.2).await;
    assert_eq!((world.sessions(), world.connections()), (vec![1, 1], 4));
    world.play(10).await;
}

#[tokio::test(start_paused = true)]
async fn without_the_setting_nothing_moves_and_new_rooms_go_by_load_also_those_that_one_gate_creates() {
    let mut world = World { is_off: true, ..World::default() };
    world.start("a").await;
    world.add_players(20, true).await;
    world.start("b").await;
    world.route_to(&["a"]);
    world.assert_rests().await;
    world.add_players(100, true).await;
    // Each node decides from a sample of the rooms.
    let is_shared = |counts: &Vec<u64>| counts[0] + counts[1] == 120 && (25..=95).contains(&counts[1]);
    assert!(world.load()[1..].iter().all(is_shared), "{:?}", world.load());
}
