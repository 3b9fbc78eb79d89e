//! A node whose shards are blocked, with real threads and sockets: readiness, new clients, and clients that
//! return. `blocked_shards/gates.rs` has the same in a cluster.

#[cfg(feature = "cluster")]
mod gates;

use std::time::Duration;

use dunlin::{App, Node, NotReady, Resume, Session, State};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::blockade::{Gate, Opener, block, call, client};
use crate::health::ECHO_TIME;
use crate::support::{Journal, PATIENCE, Wire, eventually, serve};

/// Delay before retrying a probe, which may be stuck on the blocked shard.
const PROBE_TIME: Duration = Duration::from_millis(100);

/// The journal lists the calls of `Shop.buy`, and the IDs of the sessions that have ended.
fn app(gate: &Gate, resume: Resume, journal: &Journal) -> App {
    let closed = journal.clone();
    App::for_tests()
        .configure(|config| (config.resume, config.request_timeout) = (Some(resume), Duration::from_secs(60)))
        .state(gate.clone())
        .state(journal.clone())
        .on_closed(move |session, _| closed.note(session.id().to_string()))
        .route("Shard.block", |State(gate): State<Gate>| async move {
            // After a wait, the rest of the turn includes reading the sockets.
            tokio::task::yield_now().await;
            gate.block()
        })
        .route("Shard.index", || async { Ok(own_shard()) })
        .route("Session.id", |session: Session| async move { Ok(session.id().to_string()) })
        .route("Session.login", |session: Session| async move { Ok(session.bind("ann").await?) })
        .route("Shop.buy", |State(journal): State<Journal>| async move {
            journal.note("bought");
            Ok(())
        })
}

fn own_shard() -> u8 {
    std::thread::current().name().unwrap().strip_prefix("dunlin-shard-").unwrap().parse().unwrap()
}

/// Blocks a shard, and returns the connection of the caller.
async fn block_shard(node: &Node, shard: u8, gate: &Gate) -> Wire {
    loop {
        let mut wire = client(node).await;
        if call(&mut wire, "Shard.index", json!(null)).await == shard {
            block(&mut wire, "Shard.block", gate).await;
            return wire;
        }
    }
}

/// A client with a resumable session on shard 0.
struct Player {
    wire: Wire,
    session: String,
    token: String,
    connections: u64,
}

impl Player {
    /// Packets that a player has received when `connect` returns.
    const RECEIVED: u64 = 2;

    async fn connect(node: &Node) -> Self {
        loop {
            let (mut wire, response) = shake_hands(node, 1, json!({})).await;
            if call(&mut wire, "Shard.index", json!(null)).await == 0 {
                let text = |value: &Value| value.as_str().unwrap().to_owned();
                let session = text(&call(&mut wire, "Session.id", json!(null)).await);
                return Self {
                    wire,
                    session,
                    token: text(&response["sys"]["resume"]["token"]),
                    connections: 1,
                };
            }
        }
    }

    /// Tries once to resume the session. The old connection stays open.
    async fn come_back(&mut self, node: &Node) -> (Wire, Value) {
        self.connections += 1;
        shake_hands(node, self.connections, json!({ "token": self.token, "received": Self::RECEIVED })).await
    }

    /// The token with one character changed. The process part is near its start, and the secret near its end.
    fn altered_token(&self, at: usize) -> String {
        let mut token = self.token.clone();
        token.replace_range(at..=at, if token.as_bytes()[at] == b'A' { "B" } else { "A" });
        token
    }

    /// Requests the session from the player's node with a wrong secret, until it responds with this code.
    async fn probe(&self, node: &Node, code: u16) {
        let resume = json!({ "token": self.altered_token(self.token.len() - 5), "received": 0 });
        let attempt = || timeout(PROBE_TIME, shake_hands(node, 1, resume.clone()));
        let probing = async {
            while !attempt().await.is_ok_and(|(_, response)| response["code"] == code) {
                // Without a pause, a fast machine exceeds `accepts_per_second_max`.
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(PATIENCE, probing).await.unwrap();
    }
}

async fn shake_hands(node: &Node, connection: u64, resume: Value) -> (Wire, Value) {
    let mut sys = json!({ "caps": ["resume/1"], "client": "9f3a61c04be27d15", "connection": connection });
    if resume["token"].is_string() {
        sys["resume"] = resume;
    }
    let mut wire = Wire::tcp(node.addrs()[0]).await;
    let response = wire.shake_hands(&json!({ "sys": sys }).to_string()).await;
    (wire, response)
}

/// Checks that `other` asks a player on a blocked shard of `home` to retry, and that these attempts don't
/// hinder the first one after the handler returns.
async fn assert_session_waits_for_its_shard(home: &Node, other: &Node, gate: &Gate) {
    let opener = Opener(gate.clone());
    let mut player = Player::connect(home).await;
    let _blocker = block_shard(home, 0, gate).await;
    player.probe(home, 503).await;
    for _ in 0..3 {
        assert_eq!(player.come_back(other).await.1["code"], 503);
    }
    drop(opener);
    // Two echoes span a full turn.
    for _ in 0..2 {
        home.echo(ECHO_TIME).await.unwrap();
    }
    let (mut wire, response) = player.come_back(other).await;
    assert_eq!(response["sys"]["resume"]["outcome"], "resumed", "{response}");
    assert_eq!(call(&mut wire, "Session.id", json!(null)).await, player.session);
}

/// Checks that a player on a blocked shard of `home` gets a new session at `other`, and that the old one ends
/// without running the call in its socket.
async fn assert_session_is_replaced(home: &Node, other: &Node, gate: &Gate, journal: &Journal) {
    let opener = Opener(gate.clone());
    let (mut player, mut patient) = (Player::connect(home).await, Player::connect(home).await);
    let _blocker = block_shard(home, 0, gate).await;
    player.wire.send_message(b"\x00\x0a\x08Shop.buynull").await;
    patient.probe(home, 200).await;
    let (mut wire, response) = player.come_back(other).await;
    let resume = &response["sys"]["resume"];
    assert_eq!((&resume["outcome"], &resume["reason"]), (&json!("new"), &json!("gate_lost")), "{response}");
    assert_ne!(call(&mut wire, "Session.id", json!(null)).await, player.session);
    drop(opener);
    eventually("the old session ends", || journal.entries().contains(&player.session)).await;
    assert!(!journal.entries().contains(&"bought".to_owned()));
    // The probes have named this session, but without its secret.
    assert_eq!(call(&mut patient.wire, "Session.id", json!(null)).await, patient.session);
}

#[tokio::test]
async fn a_node_is_ready_until_its_last_shard_is_blocked() {
    let gate = Gate::default();
    let _opener = Opener(gate.clone());
    let (node, _) = serve(app(&gate, Resume::default(), &Journal::default())).await;
    let _first = block_shard(&node, 0, &gate).await;
    assert_eq!(node.ready(ECHO_TIME).await, Ok(()));
    assert_eq!(node.echo(PROBE_TIME).await, Err(NotReady::Deaf { shard: 0 }));
    let _second = block_shard(&node, 1, &gate).await;
    assert_eq!(node.ready(PROBE_TIME).await, Err(NotReady::Deaf { shard: 0 }));
}

#[tokio::test]
async fn a_free_shard_serves_all_new_clients_until_the_blocked_one_returns() {
    let gate = Gate::default();
    let opener = Opener(gate.clone());
    let (node, addr) = serve(app(&gate, Resume::default(), &Journal::default())).await;
    let _blocker = block_shard(&node, 0, &gate).await;
    for _ in 0..30 {
        assert_eq!(call(&mut client(&node).await, "Shard.index", json!(null)).await, 1);
    }
    drop(opener);
    timeout(PATIENCE, Player::connect(&node)).await.unwrap();
    node.stop().await;
    assert!(std::net::TcpStream::connect(addr).is_err(), "a listener is still open");
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn tasks_for_the_shards_skip_a_blocked_one() {
    let gate = Gate::default();
    let _opener = Opener(gate.clone());
    let (node, _) = serve(app(&gate, Resume::default(), &Journal::default())).await;
    let player = Player::connect(&node).await;
    let _blocker = block_shard(&node, 0, &gate).await;
    player.probe(&node, 503).await;
    for _ in 0..4 {
        let (sender, shard) = oneshot::channel();
        let task = Box::pin(async { sender.send(own_shard()).unwrap() });
        timeout(PATIENCE, node.shards().run(task)).await.unwrap();
        assert_eq!(shard.await, Ok(1));
    }
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_client_that_returns_to_its_blocked_shard_gets_503_and_keeps_its_session() {
    let gate = Gate::default();
    let (node, _) = serve(app(&gate, Resume::default(), &Journal::default())).await;
    assert_session_waits_for_its_shard(&node, &node, &gate).await;
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn by_default_a_client_waits_for_a_blocked_shard_only_as_long_as_a_silent_client_keeps_its_session() {
    let (gate, journal) = (Gate::default(), Journal::default());
    let app = app(&gate, Resume::default().grace(Duration::from_secs(2)), &journal);
    let (node, _) = serve(app.configure(|config| config.heartbeat_interval = Duration::ZERO)).await;
    let began = std::time::Instant::now();
    assert_session_is_replaced(&node, &node, &gate, &journal).await;
    assert!(began.elapsed() >= Duration::from_secs(2));
}
