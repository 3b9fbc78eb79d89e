//! Connections, gates and sessions that close in the middle of a reconnect.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_wire::{ClientEvent, KickReason, PacketKind};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::sleep;

use super::player::Player;
use super::{backend, gate, two_gates};
use crate::Error;
use crate::app::{App, CallError, Node, TestCluster};
use crate::session::{CloseReason, Session};

const MOMENT: Duration = Duration::from_millis(100);
/// A packet of no known kind, after which the gate closes the connection.
const VIOLATION: &[u8] = b"\x09\x00\x00\x00";

fn stop(gate: &Arc<Node>) -> tokio::task::JoinHandle<bool> {
    let gate = gate.clone();
    tokio::spawn(async move { gate.stop().await.is_clean })
}

#[tokio::test(start_paused = true)]
async fn a_session_outlives_a_connection_that_closes_during_the_claim() {
    let (cluster, _) = two_gates().await;
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    let mut player = Player::connect(one).await;
    player.link_gates(one, two).await;
    cluster.cut_one_way("one", "two");
    player.begin_return(two.pipe(), b"").await;
    sleep(MOMENT).await;
    player.pipe.write_all(VIOLATION).await.unwrap();
    sleep(MOMENT).await;
    cluster.heal();
    sleep(MOMENT).await;
    player.resume_at(one).await;
    assert_eq!(player.request("Keep.me", "hi").await, "hi");
}

#[tokio::test(start_paused = true)]
async fn a_session_outlives_a_connection_that_closes_right_after_its_handshake() {
    let (cluster, _) = two_gates().await;
    let one = cluster.node("one");
    let mut player = Player::connect(one).await;
    player.begin_return(one.pipe(), VIOLATION).await;
    sleep(MOMENT).await;
    player.resume_at(one).await;
    assert_eq!(player.request("Keep.me", "hi").await, "hi");
}

#[tokio::test(start_paused = true)]
async fn a_client_finds_its_session_after_it_has_missed_the_responses_of_two_gates() {
    for last in ["one", "two", "three", "four"] {
        let (mut cluster, _) = two_gates().await;
        cluster.start("three", gate()).await.unwrap();
        cluster.start("four", gate()).await.unwrap();
        let mut player = Player::connect(cluster.node("one")).await;
        for gate in ["two", "three"] {
            player.begin_return(cluster.node(gate).pipe(), b"").await;
            sleep(MOMENT).await;
        }
        player.resume_at(cluster.node(last)).await;
        assert_eq!(player.request("Keep.me", last).await, last);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_whose_token_names_a_stopped_gate_finds_its_session_at_a_draining_one() {
    let (mut cluster, _) = two_gates().await;
    cluster.start("three", gate()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    // The client misses this gate's response.
    player.begin_return(cluster.node("two").pipe(), b"").await;
    sleep(MOMENT).await;
    assert!(stop(cluster.node("one")).await.unwrap());
    sleep(MOMENT).await;
    let stopping = stop(cluster.node("two"));
    sleep(MOMENT).await;
    player.resume_at(cluster.node("three")).await;
    assert!(stopping.await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_session_moves_from_a_gate_that_stops_before_the_return_is_acknowledged() {
    let (cluster, _) = two_gates().await;
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    let mut player = Player::connect(one).await;
    player.begin_return(one.pipe(), b"").await;
    sleep(MOMENT).await;
    let stopping = stop(one);
    player.pipe.read_to_end(&mut Vec::new()).await.unwrap();
    player.resume_at(two).await;
    assert!(stopping.await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_returns_to_a_stopping_gate_is_sent_on_with_its_session() {
    let (cluster, _) = two_gates().await;
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    let mut player = Player::connect(one).await;
    // The gate drains its connections in batches, and these delay the last one.
    let mut others = Vec::new();
    for _ in 0..300 {
        others.push(Player::connect(one).await);
    }
    let late = one.pipe();
    sleep(MOMENT).await;
    let stopping = stop(one);
    assert!(matches!(player.event().await, ClientEvent::SentAway { .. }));
    player.begin_return(late, b"").await;
    sleep(MOMENT).await;
    assert_eq!(player.pipe.read_u8().await.unwrap(), PacketKind::Kick as u8);
    player.resume_at(two).await;
    assert!(stopping.await.unwrap());
}

/// Moves a client while the backend's confirmation is stalled, so that the backend buffers a push.
async fn buffer_a_push(stop_timeout: Duration) -> (TestCluster, Player) {
    let (mut cluster, kept) = (TestCluster::new(), Arc::default());
    let backend = backend(&kept).configure(|gate| gate.stop_timeout = stop_timeout);
    cluster.start("backend", backend).await.unwrap();
    cluster.start("one", gate()).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    cluster.cut_one_way("backend", "one");
    player.resume_at(cluster.node("two")).await;
    sleep(MOMENT).await;
    let session = kept.lock().unwrap().take().unwrap();
    session.push_raw("onNote", "buffered").unwrap();
    assert!(session.has_buffered_pushes());
    (cluster, player)
}

#[tokio::test(start_paused = true)]
async fn a_stopping_backend_delivers_the_pushes_that_it_has_buffered_for_a_move() {
    let (cluster, mut player) = buffer_a_push(Duration::from_secs(10)).await;
    let stopping = stop(cluster.node("backend"));
    sleep(7 * MOMENT).await;
    cluster.heal();
    assert_eq!(player.push().await, "buffered");
    assert!(stopping.await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_backend_that_cannot_wait_for_a_move_sends_its_buffered_pushes_after_a_gap_notice() {
    let (cluster, mut player) = buffer_a_push(5 * MOMENT).await;
    let stopping = stop(cluster.node("backend"));
    assert_eq!([player.push().await, player.push().await], [r#"{"reason":"link"}"#, "buffered"]);
    assert!(!stopping.await.unwrap());
}

/// Each reason with the code and the text of its kick.
fn kicks() -> [(CloseReason, (Option<&'static str>, &'static str)); 4] {
    let kicked = |reason: &str| CloseReason::Kicked { reason: reason.to_owned() };
    [
        (CloseReason::Replaced, (Some(KickReason::REPLACED), "logged in elsewhere")),
        (CloseReason::Expired, (Some(KickReason::EXPIRED), "the login has expired")),
        (kicked("cheat"), (None, "cheat")),
        (kicked("logged in elsewhere"), (None, "logged in elsewhere")),
    ]
}

async fn assert_kick(player: &mut Player, expected: (Option<&str>, &str)) {
    match player.event().await {
        ClientEvent::Kicked { reason } => assert_eq!((reason.code(), reason.as_str()), expected),
        other => panic!("{other:?}"),
    }
}

/// Returns a session that gate two has claimed from gate one. The grant waits on a cut link.
async fn claimed_session() -> (TestCluster, Player, Session) {
    let (mut cluster, opened) = (TestCluster::new(), Arc::new(Mutex::new(None::<Session>)));
    let noted = opened.clone();
    let note = move |session: &Session| *noted.lock().unwrap() = Some(session.clone());
    cluster.start("one", gate().on_opened(note)).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    Player::connect(one).await.link_gates(one, two).await;
    let mut player = Player::connect(one).await;
    cluster.cut_one_way("one", "two");
    player.begin_return(two.pipe(), b"").await;
    sleep(MOMENT).await;
    let session = opened.lock().unwrap().take().unwrap();
    (cluster, player, session)
}

#[tokio::test(start_paused = true)]
async fn a_session_that_ends_before_its_new_gate_has_installed_it_does_not_resume() {
    for is_kick in [false, true] {
        let (cluster, mut player, session) = claimed_session().await;
        let kick = CloseReason::Kicked { reason: "cheat".to_owned() };
        session.end(if is_kick { kick } else { CloseReason::ByServer }).unwrap();
        sleep(MOMENT).await;
        // The grant and its revocation arrive together.
        cluster.heal();
        match player.event().await {
            ClientEvent::Rejected { code: 410, .. } if is_kick => {}
            ClientEvent::SessionLost { .. } if !is_kick => {}
            other => panic!("kicked: {is_kick}, {other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_ends_at_its_old_gate_during_the_move_gets_the_same_kick() {
    for (reason, kick) in kicks() {
        let (cluster, mut player, session) = claimed_session().await;
        cluster.heal();
        // The other gate gets the session, and its confirmation is late.
        cluster.cut_one_way("two", "one");
        assert!(matches!(player.event().await, ClientEvent::Resumed { .. }));
        player.flush().await;
        sleep(MOMENT).await;
        session.end(reason).unwrap();
        assert_kick(&mut player, kick).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_another_node_ends_gets_the_same_kick() {
    for (reason, kick) in kicks() {
        let (cluster, kept) = two_gates().await;
        let mut player = Player::connect(cluster.node("one")).await;
        player.request("Keep.me", "hi").await;
        kept.lock().unwrap().take().unwrap().end(reason).unwrap();
        assert_kick(&mut player, kick).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_fails_because_a_node_has_lost_its_copy_may_be_repeated() {
    let lose = async |session: Session| {
        session.finish(&CloseReason::GateLost, || {});
        session.bind("ann").await?;
        Ok(())
    };
    let (mut cluster, _) = two_gates().await;
    cluster.start("other", App::for_tests().route("Lose.me", lose)).await.unwrap();
    let error = cluster.connect("one").await.unwrap().request::<()>("Lose.me", ()).await.unwrap_err();
    assert!(matches!(error, CallError::Server { code: Error::UNAVAILABLE, .. }), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn a_session_gets_a_new_copy_if_its_earlier_gate_ends_the_one_that_a_call_has_shared() {
    let (cluster, kept) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let copy = || kept.lock().unwrap().clone().unwrap();
    let first = copy();
    cluster.cut("two", "backend");
    player.resume_at(cluster.node("two")).await;
    assert_eq!(player.push().await, r#"{"reason":"state"}"#);
    let call = async |player: &mut Player| {
        player.ask("Keep.me", "hi");
        while !matches!(player.event().await, ClientEvent::Response { .. }) {}
    };
    cluster.heal();
    sleep(Duration::from_secs(3)).await;
    call(&mut player).await;
    assert!(first.is_closed() && !copy().is_closed());
    // This is the state after a call that has overtaken the end of the first copy.
    let hub = crate::cluster::ClusterHub::of(cluster.node("backend").shared()).unwrap();
    hub.mesh.gate(cluster.node("two").cluster_id().unwrap()).unwrap().add_session(first);
    // The first call finds that the copy is lost, and the second one brings the state.
    call(&mut player).await;
    call(&mut player).await;
    assert!(!copy().is_closed());
}

#[tokio::test(start_paused = true)]
async fn pushes_that_overflow_the_old_gates_queue_after_its_grant_are_a_gap() {
    let (mut cluster, kept) = (TestCluster::new(), Arc::default());
    let small_queue = backend(&kept).configure(|gate| gate.send_queue.packets_max = 10);
    cluster.start("one", small_queue).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.link_gates(cluster.node("one"), cluster.node("two")).await;
    player.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();

    let overflow = async {
        cluster.cut_one_way("one", "two");
        sleep(MOMENT).await;
        assert!((0..20).any(|_| session.push_raw("onNote", "lost").is_err()));
        cluster.heal();
    };
    tokio::join!(biased; overflow, player.resume_at(cluster.node("two")));

    let event = player.event().await;
    assert!(matches!(&event, ClientEvent::Push { route, .. } if route == "$session.gap"), "{event:?}");
}
