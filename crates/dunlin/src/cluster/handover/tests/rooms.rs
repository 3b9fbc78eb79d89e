//! Room members that move between nodes, each of which is both a gate and a backend.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_wire::ClientEvent;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Player, gate};
use crate::app::{App, Node, TestCluster};
use crate::login::Logins;
use crate::room::Room;
use crate::service;
use crate::service::{Msg, State};
use crate::session::Session;
use crate::{Error, Event, Result};

const NODES: [&str; 3] = ["one", "two", "three"];

/// How often `#[left]` has run, on all nodes.
#[derive(Clone, Default)]
struct Leavers(Arc<AtomicU32>);

impl Leavers {
    fn count(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Numbers its broadcasts.
#[derive(Default, Serialize, Deserialize)]
struct Pond {
    sent: u32,
}

#[derive(Serialize, Event)]
#[event("onNumber")]
struct Number(u32);

#[service(room)]
impl Pond {
    #[request(enter)]
    async fn join(&mut self, Msg(key): Msg<String>) -> Result<u32> {
        if key.starts_with("slow") {
            sleep(Duration::from_millis(500)).await;
        }
        Ok(self.sent)
    }

    /// Broadcasts after a time in milliseconds. Returns the number of the broadcast.
    #[request]
    async fn splash(&mut self, room: Room, Msg(ms): Msg<u64>) -> Result<u32> {
        sleep(Duration::from_millis(ms)).await;
        self.sent += 1;
        room.broadcast(&Number(self.sent))?;
        Ok(self.sent)
    }

    #[left]
    async fn left(&mut self, State(leavers): State<Leavers>) {
        leavers.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn node(leavers: &Leavers) -> App {
    let login = |session: Session, Msg(name): Msg<String>| async move {
        session.bind(name).await?;
        Ok(session.id().get())
    };
    let me = |session: Session| async move {
        session.uid().ok_or_else(|| Error::conflict("the login is lost"))?;
        Ok(session.id().get())
    };
    let app = gate().logins(Logins::newest_wins()).state(leavers.clone()).rooms::<Pond>();
    app.route("User.login", login).route("User.me", me)
}

async fn equal_nodes() -> (TestCluster, Leavers) {
    let (mut cluster, leavers) = (TestCluster::new(), Leavers::default());
    for name in NODES {
        cluster.start(name, node(&leavers)).await.unwrap();
    }
    sleep(Duration::from_secs(3)).await;
    (cluster, leavers)
}

/// The names of the nodes, beginning with the one that has the only room.
fn host_first(cluster: &TestCluster) -> [&'static str; 3] {
    let has_room =
        |name: &str| !cluster.node(name).shared().own_routes().unwrap().parts().rooms.rooms().is_empty();
    let mut names = NODES;
    names.sort_by_key(|name| !has_room(name));
    assert!(has_room(names[0]) && !has_room(names[1]));
    names
}

/// A member that checks that it receives each broadcast once and in order.
struct Member {
    player: Player,
    last: u32,
    /// The time within which the gate has asked it to leave.
    sent_away: Option<u64>,
}

impl Member {
    async fn join(gate: &Node, room: &str) -> Self {
        let mut player = Player::connect(gate).await;
        let last = player.request("Pond.join", &format!("{room:?}")).await.parse().unwrap();
        Self { player, last, sent_away: None }
    }

    /// Receives broadcasts until the next response.
    async fn response(&mut self) -> String {
        loop {
            match self.player.event().await {
                ClientEvent::Response { result, .. } => return String::from_utf8(result.unwrap()).unwrap(),
                ClientEvent::Push { payload, .. } => {
                    self.last += 1;
                    assert_eq!(String::from_utf8(payload).unwrap(), self.last.to_string());
                }
                ClientEvent::SentAway { within_ms } => self.sent_away = Some(within_ms),
                other => panic!("{other:?}"),
            }
        }
    }

    async fn request(&mut self, route: &str, payload: &str) -> String {
        self.player.ask(route, payload);
        self.response().await
    }

    /// Sends a call that broadcasts, without waiting for its response.
    async fn begin_splash(&mut self, ms: u64) {
        self.player.ask("Pond.splash", &ms.to_string());
        self.player.flush().await;
        sleep(Duration::from_millis(1)).await;
    }

    /// The response follows its call's broadcast.
    async fn end_splash(&mut self) {
        let number: u32 = self.response().await.parse().unwrap();
        assert!(number <= self.last, "the answer has overtaken broadcast {number}");
    }

    async fn splash(&mut self) {
        self.player.ask("Pond.splash", "0");
        self.end_splash().await;
    }

    async fn close(mut self) {
        self.player.protocol.close();
        self.player.flush().await;
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_returns_to_any_other_node_keeps_its_seat_until_its_session_ends() {
    let (cluster, leavers) = equal_nodes().await;
    let mut other = Member::join(cluster.node("one"), "pond").await;
    let [host, second, third] = host_first(&cluster);
    let mut member = Member::join(cluster.node(host), "pond").await;
    for gate in [second, host, third, second, third, host, second] {
        member.begin_splash(200).await;
        other.begin_splash(0).await;
        member.player.resume_at(cluster.node(gate)).await;
        member.end_splash().await;
        other.end_splash().await;
        member.splash().await;
    }
    assert_eq!((member.last, leavers.count()), (21, 0));
    member.close().await;
    assert_eq!(leavers.count(), 1);
    other.close().await;
    for node in NODES.map(|name| cluster.node(name).stats()) {
        assert_eq!((node.sessions(), node.travellers, node.visitors), (0, 0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_moves_while_it_enters_a_room_is_a_member_wherever_the_room_is() {
    let (cluster, leavers) = equal_nodes().await;
    let _other = Member::join(cluster.node("one"), "slow").await;
    let [host, second, third] = host_first(&cluster);
    for (from, to) in [(host, second), (second, host), (second, third)] {
        let mut player = Player::connect(cluster.node(from)).await;
        player.ask("Pond.join", "\"slow\"");
        player.flush().await;
        sleep(Duration::from_millis(100)).await;
        player.resume_at(cluster.node(to)).await;
        let last = player.response().await.parse().unwrap();
        let mut member = Member { player, last, sent_away: None };
        member.splash().await;
        member.close().await;
    }
    assert_eq!(leavers.count(), 3);
}

#[tokio::test(start_paused = true)]
async fn broadcasts_of_the_new_gate_do_not_overtake_those_on_their_way_through_the_old_one() {
    let (cluster, _) = equal_nodes().await;
    let _first = Member::join(cluster.node("one"), "pond").await;
    let [host, second, _] = host_first(&cluster);
    let mut other = Member::join(cluster.node(host), "pond").await;
    let mut member = Member::join(cluster.node(second), "pond").await;
    let is_over = Arc::new(AtomicBool::new(false));
    let splashing = tokio::spawn({
        let is_over = is_over.clone();
        async move {
            // Without a pause, so that broadcasts fall between all steps of the move.
            while !is_over.load(Ordering::Relaxed) {
                other.splash().await;
            }
        }
    });
    member.player.resume_at(cluster.node(host)).await;
    member.splash().await;
    is_over.store(true, Ordering::Relaxed);
    splashing.await.unwrap();
    assert!(member.last > 1);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_waits_for_its_moving_room_gets_a_response_after_its_session_has_moved() {
    for (from, to) in [(0, 1), (0, 2), (1, 2), (2, 1)] {
        let (mut cluster, leavers) = equal_nodes().await;
        let _first = Member::join(cluster.node("one"), "pond").await;
        let names = host_first(&cluster);
        let mut slow = Member::join(cluster.node(names[1]), "pond").await;
        let mut member = Member::join(cluster.node(names[from]), "pond").await;
        member.request("User.login", "\"ann\"").await;
        slow.begin_splash(2_500).await;
        let next_gate = cluster.node(names[to]).clone();
        let moving = async {
            sleep(Duration::from_millis(1_500)).await;
            member.begin_splash(0).await;
            member.player.resume_at(&next_gate).await;
            member.end_splash().await;
            member.splash().await;
            assert_eq!(leavers.count(), 0, "from {from} to {to}");
        };
        tokio::join!(cluster.stop(names[0]), moving);
        member.splash().await;
        assert_eq!(member.last, 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_the_shutdown_of_the_previous_gate_cuts_off_fails_and_costs_no_seat() {
    let wait = || async {
        sleep(Duration::from_secs(60)).await;
        Ok(())
    };
    let one = gate().route("Slow.wait", wait).configure(|gate| gate.stop_timeout = Duration::from_secs(5));
    let (mut cluster, leavers) = (TestCluster::new(), Leavers::default());
    cluster.start("host", gate().state(leavers.clone()).rooms::<Pond>()).await.unwrap();
    cluster.start("one", one).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    sleep(Duration::from_secs(3)).await;

    let mut member = Member::join(cluster.node("one"), "pond").await;
    member.player.ask("Slow.wait", "null");
    member.player.flush().await;
    sleep(Duration::from_millis(100)).await;
    member.player.resume_at(cluster.node("two")).await;
    assert_eq!(cluster.node("one").stop().await.to_string(), "calls cut off: 1");

    let event = member.player.event().await;
    assert!(matches!(event, ClientEvent::Response { result: Err(_), .. }), "{event:?}");
    sleep(Duration::from_secs(5)).await;

    // A notice would fail this call, because the member expects only broadcasts.
    member.splash().await;
    assert_eq!((member.last, leavers.count()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn the_next_gate_knows_the_rooms_that_a_session_has_moved_past() {
    let mut cluster = TestCluster::new();
    cluster.start("host", gate().state(Leavers::default()).rooms::<Pond>()).await.unwrap();
    cluster.start("one", gate()).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    sleep(Duration::from_secs(3)).await;

    let mut member = Member::join(cluster.node("one"), "pond").await;
    let room = cluster.node("host").open_rooms().remove(0);
    let copy = room.members().remove(0);
    let on_gate = |name: &str| cluster.node(name).shared().open_sessions.get(copy.id()).unwrap();
    let superseded = room.digest() ^ 1;
    on_gate("one").move_past(superseded);

    member.player.resume_at(cluster.node("two")).await;
    sleep(Duration::from_secs(1)).await;
    assert!(on_gate("two").has_moved_past(Some(superseded)));

    member.splash().await;
    assert_eq!(member.last, 1, "the current room still reaches the member");
}

/// Calls its room until the test is over. It leaves stopping gates for others, and occasionally loses its
/// connection.
async fn play(number: usize, gates: Arc<Mutex<Vec<Arc<Node>>>>, is_over: Arc<AtomicBool>) -> Member {
    let mut random = fastrand::Rng::with_seed(number as u64);
    let gate = |index: usize| {
        let gates = gates.lock().unwrap();
        gates[index % gates.len()].clone()
    };
    let mut member = Member::join(&gate(number), &format!("pond {}", number / 3)).await;
    let session = member.request("User.login", &format!("\"player {number}\"")).await;
    while !is_over.load(Ordering::Relaxed) {
        member.begin_splash(random.u64(..10)).await;
        if member.sent_away.take().is_some() || random.u8(..20) == 0 {
            member.player.resume_at(&gate(random.usize(..6))).await;
        }
        member.end_splash().await;
        sleep(Duration::from_millis(random.u64(..100))).await;
    }
    assert_eq!(member.request("User.me", "null").await, session);
    member
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn twelve_players_keep_session_login_and_seat_while_equal_nodes_are_restarted() {
    let (mut cluster, leavers) = equal_nodes().await;
    let gates = Arc::new(Mutex::new(NODES.map(|name| cluster.node(name).clone()).to_vec()));
    let is_over = Arc::new(AtomicBool::new(false));
    let players: Vec<_> =
        (0..12).map(|number| tokio::spawn(play(number, gates.clone(), is_over.clone()))).collect();
    for name in NODES {
        sleep(Duration::from_secs(2)).await;
        drop(gates.lock().unwrap().remove(0));
        cluster.stop(name).await;
        cluster.start(name, node(&leavers)).await.unwrap();
        gates.lock().unwrap().push(cluster.node(name).clone());
    }
    is_over.store(true, Ordering::Relaxed);
    let mut members = Vec::new();
    for player in players {
        members.push(player.await.unwrap());
    }
    assert!(members.iter().all(|member| member.last > 100));
    assert_eq!(leavers.count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_misses_the_token_of_its_new_gate_finds_its_session_after_the_old_gate_has_stopped() {
    let (mut cluster, _) = equal_nodes().await;
    let mut player = Player::connect(cluster.node("one")).await;
    let session = player.request("User.login", "\"ann\"").await;
    player.protocol.disconnect();
    let now = player.now();
    player.protocol.reconnect(now).unwrap();
    player.pipe = cluster.node("two").pipe();
    // The response to this handshake is never read.
    player.flush().await;
    sleep(Duration::from_millis(100)).await;
    cluster.stop("one").await;
    sleep(Duration::from_millis(100)).await;
    player.resume_at(cluster.node("three")).await;
    assert_eq!(player.request("User.me", "").await, session);
}
