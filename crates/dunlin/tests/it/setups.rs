//! One game on a single node, on equal nodes and with separate gates.

mod bursts;
mod game;
mod layers;
mod layouts;
mod notifications;
mod origins;
mod pipeline;
mod plain_clients;
mod play;
mod seatings;
mod session_calls;
mod world;
mod zones;

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use dunlin::{App, Node, TestCluster};
use dunlin_client::{Client, Pushes, Reconnect, RequestError};
use prost::Message as _;
use tokio::io::{copy_bidirectional, duplex};
use tokio::task::AbortHandle;
use tokio::time::sleep;

use self::game::Note;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Topology {
    OneNode,
    EqualNodes,
    SeparateGates,
}

#[derive(Debug, Clone, Copy)]
struct Setup {
    topology: Topology,
}

impl Setup {
    fn all() -> impl Iterator<Item = Self> {
        let topologies = [Topology::OneNode, Topology::EqualNodes, Topology::SeparateGates];
        topologies.into_iter().map(|topology| Self { topology })
    }

    fn clusters() -> impl Iterator<Item = Self> {
        Self::all().filter(|setup| setup.topology != Topology::OneNode)
    }

    /// Starts the nodes, each of which `configure` changes. In a cluster, the gates are `a` and `b`, and the
    /// lobby's calls go to a node other than `a`.
    async fn start(self, configure: &dyn Fn(App) -> App) -> Site {
        self.start_with(configure, &|app| app).await
    }

    /// Same as `start`, and `extend` adds services to the nodes that run the game.
    #[expect(clippy::print_stdout, reason = "a failed test's output names its setup")]
    async fn start_with(self, configure: &dyn Fn(App) -> App, extend: &dyn Fn(App) -> App) -> Site {
        println!("{self:?}");
        let gate = || configure(App::for_tests());
        let mut cluster = TestCluster::new();
        let hosts: &[&str] = match self.topology {
            Topology::OneNode => {
                return Site { cluster, gate: game::add_to(extend(gate())).local().await.unwrap() };
            }
            Topology::EqualNodes => &["a", "b", "c"],
            Topology::SeparateGates => &["c", "d"],
        };

        for name in hosts {
            let app = game::add_to(extend(gate())).dispatch_with("Lobby", |_, nodes| {
                nodes.iter().filter(|node| node.name != "a").min_by_key(|node| &node.name).map(|node| node.id)
            });
            cluster.start(name, app).await.unwrap();
        }
        if self.topology == Topology::SeparateGates {
            cluster.start("a", gate()).await.unwrap();
            cluster.start("b", gate()).await.unwrap();
        }
        sleep(Duration::from_secs(1)).await;
        Site { gate: cluster.node("a").clone(), cluster }
    }
}

struct Site {
    cluster: TestCluster,
    /// The node to which players connect first.
    gate: Arc<Node>,
}

/// A player's network path.
struct Uplink {
    gate: Arc<Node>,
    connection: Option<AbortHandle>,
}

/// A client that resumes its session.
struct Player {
    client: Client,
    pushes: Pushes,
    uplink: Arc<Mutex<Uplink>>,
    /// The key of the client's cipher. With 0, payloads stay as they are.
    key: u8,
}

impl Player {
    async fn connect(site: &Site) -> Self {
        let uplink = Arc::new(Mutex::new(Uplink { gate: site.gate.clone(), connection: None }));
        let dialed = uplink.clone();
        let dial = move || -> io::Result<_> {
            let mut uplink = dialed.lock().unwrap();
            let mut stream = uplink.gate.connect_stream().map_err(io::Error::other)?;
            let (near, mut far) = duplex(1 << 16);
            let copying = tokio::spawn(async move { copy_bidirectional(&mut far, &mut stream).await });
            uplink.connection = Some(copying.abort_handle());
            Ok(near)
        };

        let delays = Reconnect::full_jitter(Duration::from_millis(10), Duration::from_millis(20));
        let builder =
            Client::builder("tcp://gate:1").reconnect(delays).request_timeout(Duration::from_secs(20));
        let mut builder = builder.dial_with(move || std::future::ready(dial()));
        let pushes = builder.subscribe_all();
        Self { client: builder.connect().await.unwrap(), pushes, uplink, key: 0 }
    }

    /// Breaks the connection after a moment, and resumes on `gate`.
    async fn move_to(&self, gate: &Arc<Node>) {
        sleep(Duration::from_millis(100)).await;
        let mut uplink = self.uplink.lock().unwrap();
        uplink.gate = gate.clone();
        uplink.connection.take().unwrap().abort();
    }

    /// Returns the response's text, or the error's code.
    async fn request(&self, route: &str, text: &str) -> Result<String, u32> {
        match self.client.request_raw(route, encrypt(self.key, &Note::of(text).0.encode_to_vec())).await {
            Ok(body) => Ok(self.read(&body)),
            Err(RequestError::Server(error)) if self.key == 0 => Err(error.code),
            Err(RequestError::Server(error)) => {
                let body: serde_json::Value =
                    serde_json::from_slice(&decrypt(self.key, &error.body)).unwrap();
                Err(body["code"].as_u64().unwrap().try_into().unwrap())
            }
            Err(error) => panic!("{route}: {error:?}"),
        }
    }

    /// Waits for timers and pushes in flight. Returns the notes that have arrived, and any notice of a loss.
    async fn received(&mut self) -> Vec<String> {
        sleep(Duration::from_secs(2)).await;
        let mut received = Vec::new();
        while let Some(push) = self.pushes.try_recv() {
            match &*push.route {
                "onNote" => received.push(self.read(&push.payload)),
                "$session.gap" | "$room.lost" | "$room.ended" => received.push(push.route.to_string()),
                _ => {}
            }
        }
        received
    }

    fn read(&self, body: &[u8]) -> String {
        Note::decode(decrypt(self.key, body)).unwrap().text
    }
}

/// Unlike XOR, this doesn't cancel itself if it runs twice.
fn encrypt(key: u8, body: &[u8]) -> Bytes {
    body.iter().map(|byte| byte.wrapping_add(key)).collect()
}

fn decrypt(key: u8, body: &[u8]) -> Bytes {
    encrypt(key.wrapping_neg(), body)
}
