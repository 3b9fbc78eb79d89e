//! Go nodes that send one session's calls to different dunlin nodes.

use std::time::Duration;

use dunlin_cluster_proto::frame::{FrameMessage, Push};
use tokio::time::sleep;

use super::go::{Go, Received};
use super::rig::{Node, Rig, until};
use super::{call, request};
use crate::convert::ended;
use crate::messages::NotifyMessage;

/// Longer than any loss takes to be noticed.
const SETTLE_TIME: Duration = Duration::from_secs(10);

struct Game {
    rig: Rig,
    one: Node,
    two: Node,
    gate: Go,
    lobby: Go,
}

impl Game {
    async fn start() -> Self {
        let rig = Rig::new();
        let one = rig.host("one").await;
        let two = rig.host("two").await;
        one.peer_with("Room").await;
        let gate = Go::start(&rig, "gate", &[]).await;
        let lobby = Go::start(&rig, "lobby", &["Lobby"]).await;
        Self { rig, one, two, gate, lobby }
    }

    /// The lobby's `s.RPC`.
    async fn seat(&self, node: &Node, session: i64) {
        self.lobby.handle_notify(node, rpc(self.gate.addr(), session, "Room.enter")).await.unwrap();
    }

    /// The client's own call.
    async fn play(&self, node: &Node, session: i64) {
        self.gate.handle_request(node, request(&self.gate, session, 1, "Room.echo")).await.unwrap();
    }

    async fn disconnected(&self) -> Vec<i64> {
        sleep(SETTLE_TIME).await;
        let mut sessions = self.gate.received(|message| match message {
            Received::Close(session) => Some(session),
            _ => None,
        });
        sessions.sort_unstable();
        sessions.dedup();
        sessions
    }
}

fn rpc(gate_addr: String, session_id: i64, route: &str) -> NotifyMessage {
    NotifyMessage { gate_addr, session_id, route: route.to_owned(), ..NotifyMessage::default() }
}

/// The routes that a node has run, and `ended` for the end of a session.
fn history(node: &Node) -> Vec<String> {
    let name = |message: &FrameMessage| match message {
        FrameMessage::Call(call) => Some(call.route.clone()),
        FrameMessage::Ended(_) => Some("ended".to_owned()),
        _ => None,
    };
    node.notes.frames.lock().unwrap().iter().filter_map(name).collect()
}

#[tokio::test(start_paused = true)]
async fn a_players_calls_and_end_reach_the_node_where_a_go_backend_has_seated_it() {
    let game = Game::start().await;
    game.seat(&game.one, 5).await;
    game.play(&game.two, 5).await;
    until(|| game.gate.has_received(|message| matches!(message, Received::Response(_))).then_some(())).await;

    game.gate.session_closed(&game.two, 5).await;
    assert!(game.disconnected().await.is_empty());
    assert_eq!(history(&game.one), ["Room.enter", "Room.echo", "ended"]);
    assert_eq!(game.one.notes.sessions().len(), 1);
    assert!(history(&game.two).is_empty());
}

#[tokio::test(start_paused = true)]
async fn simultaneous_first_calls_run_on_one_node() {
    let game = Game::start().await;
    for session in 1..=20 {
        tokio::join!(game.seat(&game.one, session), game.play(&game.two, session));
    }
    assert_eq!(game.one.notes.sessions().len() + game.two.notes.sessions().len(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_later_finds_the_seat() {
    let game = Game::start().await;
    game.seat(&game.one, 5).await;
    game.play(&game.rig.host("three").await, 5).await;
    assert_eq!(history(&game.one), ["Room.enter", "Room.echo"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_has_left_is_not_seated() {
    let game = Game::start().await;
    game.play(&game.one, 1).await;
    game.gate.session_closed(&game.one, 5).await;
    game.lobby.handle_notify(&game.one, rpc(game.gate.addr(), 5, "Room.enter")).await.unwrap_err();
    assert_eq!(history(&game.one), ["Room.echo"]);
}

#[tokio::test(start_paused = true)]
async fn a_crash_or_a_freeze_disconnects_exactly_the_clients_that_depend_on_the_node() {
    for is_crash in [true, false] {
        let game = Game::start().await;
        let Game { one, two, .. } = &game;
        for (session, seating, playing) in [(1, one, one), (2, one, two), (3, two, one), (4, two, two)] {
            game.seat(seating, session).await;
            game.play(playing, session).await;
        }

        if is_crash {
            one.cluster.abort();
        } else {
            game.rig.network.cut("one", "two");
            game.rig.network.cut("one", "gate");
        }
        assert_eq!(game.disconnected().await, [1, 2, 3]);
        game.play(two, 4).await;
        game.seat(two, 5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_disconnects_the_clients_of_other_services_too_but_a_clean_stop_does_not() {
    for (is_crash, disconnected) in [(true, vec![1]), (false, vec![])] {
        let game = Game::start().await;
        let Game { one, two, gate, .. } = &game;
        for (session, node) in [(1, two), (2, one), (3, two)] {
            gate.handle_notify(node, rpc(gate.addr(), session, "Chat.join")).await.unwrap();
        }
        gate.session_closed(two, 3).await;
        assert!(game.disconnected().await.is_empty());

        if is_crash {
            two.cluster.abort();
        } else {
            two.stop().await;
        }
        assert_eq!(game.disconnected().await, disconnected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reset_connection_between_nodes_disconnects_no_client() {
    let game = Game::start().await;
    game.seat(&game.one, 5).await;
    game.play(&game.two, 5).await;

    game.rig.network.reset("one", "two");
    assert!(game.disconnected().await.is_empty());
    game.play(&game.two, 5).await;
}

#[tokio::test(start_paused = true)]
async fn the_last_node_to_stop_sends_its_pushes_and_disconnects_only_its_rooms_clients() {
    let game = Game::start().await;
    game.two.stop().await;
    game.seat(&game.one, 5).await;
    game.gate.handle_notify(&game.one, rpc(game.gate.addr(), 6, "Mail.read")).await.unwrap();

    let link = game.one.notes.links.lock().unwrap().last().unwrap().clone();
    for _ in 0..10 {
        link.send(Push { sessions: game.one.notes.sessions(), ..Push::default() }).unwrap();
    }
    game.one.stop().await;
    assert_eq!(game.disconnected().await, [5]);
    assert_eq!(game.gate.received(|message| matches!(message, Received::Push(_)).then_some(())).len(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_gate_that_was_unreachable_disconnects_the_clients_that_lost_their_seats_meanwhile() {
    let game = Game::start().await;
    game.seat(&game.one, 5).await;
    game.seat(&game.two, 6).await;

    game.rig.network.cut("one", "gate");
    sleep(SETTLE_TIME).await;
    game.rig.network.heal();
    assert_eq!(game.disconnected().await, [5]);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_gate_keeps_the_clients_that_reuse_its_session_ids() {
    let mut game = Game::start().await;
    game.seat(&game.one, 5).await;
    game.gate.kill();
    sleep(SETTLE_TIME).await;

    game.gate = Go::start_at(&game.rig, "gate", game.gate.addr(), &[]).await;
    game.seat(&game.two, 5).await;
    game.play(&game.one, 5).await;
    assert!(game.disconnected().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_rpc_for_a_client_of_a_dunlin_gate_returns_to_that_gate_until_the_client_leaves() {
    let Game { one: gate, two: other, lobby, .. } = &Game::start().await;
    lobby.register(gate).await.unwrap();
    let peer = gate.peer_with("Lobby").await;
    peer.call(call(5, "Lobby.echo")).unwrap().await.unwrap();

    for node in [gate, other] {
        lobby.handle_notify(node, rpc(gate.addr(), 5, "Room.enter")).await.unwrap();
        let content = gate.notes.peer_frames.lock().unwrap().pop();
        assert!(
            matches!(content, Some(FrameMessage::Call(call)) if call.session == 5 && call.route == "Room.enter")
        );
    }

    peer.send(ended(dunlin_ids::SessionId::of(5))).unwrap();
    until(|| lobby.has_received(|message| *message == Received::Closed(5)).then_some(())).await;
    lobby.handle_notify(other, rpc(gate.addr(), 5, "Room.enter")).await.unwrap_err();
    lobby.handle_notify(other, rpc(gate.addr(), 5, "Mail.logout")).await.unwrap();
    assert_eq!(history(other), ["Mail.logout"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_the_bridge_does_not_delay_a_claim() {
    let game = Game::start().await;
    let _plain = game.rig.node_without_bridge("plain").await;

    let began = tokio::time::Instant::now();
    game.seat(&game.one, 5).await;
    assert!(began.elapsed() < dunlin_links::limits::HELLO_TIMEOUT);
}
