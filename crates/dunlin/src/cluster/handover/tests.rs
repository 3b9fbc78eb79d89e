//! Clients that reconnect to a different gate.

mod absent;
mod gather;
#[cfg(feature = "nano")]
mod go_nodes;
mod groups;
mod logins;
mod next_copy;
mod overtaking;
mod player;
mod races;
mod rooms;
mod twice;
mod users;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_wire::ClientEvent;
use dunlin_wire::resume::ResumeReason;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use self::player::Player;
use crate::Result;
use crate::app::{App, Node, TestCluster};
use crate::context::{Resume, lines_of};
use crate::login::Logins;
use crate::service;
use crate::service::{Msg, Raw};
use crate::session::Session;

fn gate() -> App {
    App::for_tests()
}

/// A backend that keeps the session of its last call.
fn backend(kept: &Arc<Mutex<Option<Session>>>) -> App {
    let kept = kept.clone();
    App::for_tests().route("Keep.me", move |session: Session, Raw(body): Raw| {
        *kept.lock().unwrap() = Some(session);
        async { Ok(Raw(body)) }
    })
}

async fn two_gates() -> (TestCluster, Arc<Mutex<Option<Session>>>) {
    two_gates_of(gate).await
}

async fn two_gates_of(gate: fn() -> App) -> (TestCluster, Arc<Mutex<Option<Session>>>) {
    let (mut cluster, kept) = (TestCluster::new(), Arc::default());
    cluster.start("backend", backend(&kept)).await.unwrap();
    cluster.start("one", gate()).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    (cluster, kept)
}

#[tokio::test(start_paused = true)]
async fn a_session_continues_on_another_gate_with_every_push_once_and_in_order() {
    let (cluster, kept) = two_gates().await;
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    let mut player = Player::connect(one).await;
    assert_eq!(player.request("Keep.me", "hi").await, "hi");
    let session = kept.lock().unwrap().clone().unwrap();
    for (round, gate) in [two, one, two, one].into_iter().enumerate() {
        session.push_raw("onNote", format!("{round} before")).unwrap();
        sleep(Duration::from_millis(50)).await;
        player.resume_at(gate).await;
        session.push_raw("onNote", format!("{round} after")).unwrap();
        assert_eq!(player.push().await, format!("{round} before"));
        assert_eq!(player.push().await, format!("{round} after"));
        assert_eq!(player.request("Keep.me", "again").await, "again");
        assert!(*kept.lock().unwrap().as_ref().unwrap() == session, "it is the same session");
    }
    assert_eq!((one.stats().sessions(), two.stats().sessions()), (1, 0));
    assert!(!session.is_closed() && !session.is_detached());
    player.protocol.close();
    player.flush().await;
    sleep(Duration::from_secs(1)).await;
    assert!(session.is_closed());
    for node in ["one", "two", "backend"].map(|name| cluster.node(name).stats()) {
        assert_eq!((node.sessions(), node.travellers, node.visitors, node.sessions_detached), (0, 0, 0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn pushes_and_responses_do_not_overtake_a_push_that_is_on_its_way_to_the_old_gate() {
    let (cluster, kept) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();
    cluster.cut_one_way("backend", "one");
    session.push_raw("onNote", "first").unwrap();
    player.resume_at(cluster.node("two")).await;
    sleep(Duration::from_millis(100)).await;
    assert_eq!(session.gate(), cluster.node("two").cluster_id(), "the backend knows the new gate");
    session.push_raw("onNote", "second").unwrap();
    player.ask("Keep.me", "third");
    player.flush().await;
    sleep(Duration::from_millis(100)).await;
    cluster.heal();
    assert_eq!(
        [player.push().await, player.push().await, player.response().await],
        ["first", "second", "third"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_session_stops_waiting_for_pushes_through_its_old_gate_and_is_notified() {
    let (cluster, kept) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();
    cluster.cut_one_way("backend", "one");
    player.resume_at(cluster.node("two")).await;
    sleep(Duration::from_millis(100)).await;
    session.push_raw("onNote", "held").unwrap();
    let asked = Instant::now();
    player.ask("Keep.me", "hi");
    assert_eq!(player.push().await, r#"{"reason":"link"}"#);
    assert_eq!([player.push().await, player.response().await], ["held", "hi"]);
    assert!(asked.elapsed() < Duration::from_secs(4), "{:?}", asked.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_copy_ends_if_the_announcement_of_a_move_is_lost_with_the_link() {
    let (cluster, kept) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let copy = kept.lock().unwrap().clone().unwrap();
    cluster.cut("two", "backend");
    player.resume_at(cluster.node("two")).await;
    assert_eq!(player.push().await, r#"{"reason":"state"}"#);
    sleep(Duration::from_millis(100)).await;
    assert!(copy.is_closed(), "the first gate has ended it");
    assert_eq!(cluster.node("backend").stats().visitors, 0);
}

#[tokio::test(start_paused = true)]
async fn a_purchase_does_not_overtake_the_sale_that_runs_at_the_old_gate() {
    let (sold, log) = (Arc::new(Notify::new()), Arc::new(Mutex::new(Vec::new())));
    let shop = |name: &'static str| {
        let (sold, sales, purchases) = (sold.clone(), log.clone(), log.clone());
        let sell = move |Raw(body): Raw| {
            let (sold, sales) = (sold.clone(), sales.clone());
            async move {
                sold.notified().await;
                sales.lock().unwrap().push(format!("sold at {name}"));
                Ok(Raw(body))
            }
        };
        let buy = move |Raw(body): Raw| {
            purchases.lock().unwrap().push(format!("bought {} at {name}", String::from_utf8_lossy(&body)));
            async { Ok(Raw(body)) }
        };
        gate().route("Shop.sell", sell).route("Shop.buy", buy)
    };
    let mut cluster = TestCluster::new();
    cluster.start("one", shop("one")).await.unwrap();
    cluster.start("two", shop("two")).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.ask("Shop.sell", "fish");
    player.ask("Shop.buy", "rod");
    player.flush().await;
    sleep(Duration::from_millis(100)).await;
    player.resume_at(cluster.node("two")).await;
    player.ask("Shop.buy", "boat");
    player.flush().await;
    sleep(Duration::from_secs(1)).await;
    assert!(log.lock().unwrap().is_empty(), "the purchases wait for the sale");
    sold.notify_one();
    let responses = [player.response().await, player.response().await, player.response().await];
    assert_eq!(responses, ["fish", "rod", "boat"]);
    assert_eq!(*log.lock().unwrap(), ["sold at one", "bought rod at two", "bought boat at two"]);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_gate_keeps_its_sessions_until_other_gates_have_them() {
    let (cluster, kept) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();
    let (one, two) = (cluster.node("one").clone(), cluster.node("two").clone());
    let stopping = tokio::spawn(async move { one.stop().await });
    assert!(matches!(player.event().await, ClientEvent::SentAway { .. }));
    player.ask("Keep.me", "still here");
    player.flush().await;
    player.resume_at(&two).await;
    assert_eq!(player.response().await, "still here");
    assert!(stopping.await.unwrap().is_clean);
    session.push_raw("onNote", "later").unwrap();
    assert_eq!(player.push().await, "later");
    assert_eq!(player.request("Keep.me", "bye").await, "bye");
    assert!(!session.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_client_of_a_dead_gate_gets_a_new_session_at_once_and_the_reason() {
    let (mut cluster, _) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    cluster.kill("one");
    let killed = Instant::now();
    // The first claim times out just as the link between the gates is given up.
    let mut event = player.return_to(cluster.node("two")).await;
    if matches!(event, ClientEvent::Rejected { code: 503, .. }) {
        sleep(Duration::from_millis(50)).await;
        event = player.return_to(cluster.node("two")).await;
    }
    assert!(
        matches!(event, ClientEvent::SessionLost { reason: Some(ResumeReason::GateLost), .. }),
        "{event:?}"
    );
    assert!(killed.elapsed() < Duration::from_millis(1_200), "{:?}", killed.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_client_tries_again_and_keeps_its_session_while_the_gate_that_has_it_is_slow() {
    let (cluster, _) = two_gates().await;
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    let mut player = Player::connect(one).await;
    player.link_gates(one, two).await;
    cluster.cut_one_way("one", "two");
    assert!(matches!(player.return_to(two).await, ClientEvent::Rejected { code: 503, .. }));
    cluster.heal();
    sleep(Duration::from_secs(1)).await;
    player.resume_at(two).await;
    assert_eq!(player.request("Keep.me", "hi").await, "hi");
}

#[tokio::test(start_paused = true)]
async fn a_client_of_a_frozen_gate_gets_a_new_session_when_the_link_has_ended() {
    let (cluster, _) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.link_gates(cluster.node("one"), cluster.node("two")).await;
    cluster.cut("one", "two");
    let frozen = Instant::now();
    let reason = loop {
        match player.return_to(cluster.node("two")).await {
            ClientEvent::Rejected { code: 503, .. } => sleep(Duration::from_millis(100)).await,
            ClientEvent::SessionLost { reason, .. } => break reason,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(reason, Some(ResumeReason::GateLost));
    assert!(frozen.elapsed() < Duration::from_secs(4), "{:?}", frozen.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_away_while_its_gate_stops_finds_its_session_on_another_gate() {
    let (cluster, kept) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();
    player.pipe = cluster.node("two").pipe();
    sleep(Duration::from_millis(100)).await;
    assert!(session.is_detached());
    let (one, begin) = (cluster.node("one").clone(), Instant::now());
    let stopping = tokio::spawn(async move { one.stop().await });
    sleep(Duration::from_secs(8)).await;
    session.push_raw("onNote", "missed").unwrap();
    player.resume_at(cluster.node("two")).await;
    assert_eq!(player.push().await, "missed");
    assert!(stopping.await.unwrap().is_clean);
    assert!(begin.elapsed() < Duration::from_secs(9), "the gate does not wait longer than necessary");
}

#[tokio::test(start_paused = true)]
async fn a_session_with_a_value_at_its_gate_does_not_move() {
    let (mut cluster, _) = two_gates().await;
    cluster.start("three", gate().on_opened(|session| assert_eq!(session.set(7_u8), None))).await.unwrap();
    let mut player = Player::connect(cluster.node("three")).await;
    assert_eq!(player.lose_at(cluster.node("two")).await, Some(ResumeReason::StateLost));
}

#[tokio::test]
async fn the_log_names_the_type_that_keeps_a_session_on_its_gate() {
    struct Basket;
    fn say_goodbye(_: &Session, _: &crate::CloseReason) {}
    async fn remind() {}

    let line_after = |keep: fn(&Session)| {
        let session = Session::unconnected(App::for_tests().into_shard().app.clone());
        keep(&session);
        lines_of(|| assert!(session.must_stay())).concat()
    };
    let line = line_after(|session| assert!(session.set(Basket).is_none()));
    assert!(line.contains("part=\"values\"") && line.contains("::Basket"), "{line}");
    let line = line_after(|session| session.on_close(say_goodbye).unwrap());
    assert!(line.contains("part=\"on_close callbacks\"") && line.contains("::say_goodbye"), "{line}");
    let line = line_after(|session| drop(session.timers().after(Duration::from_secs(9), remind).unwrap()));
    assert!(line.contains("part=\"timers\"") && line.contains("::remind"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn a_session_does_not_move_to_a_gate_where_route_codes_mean_something_else() {
    let (mut cluster, _) = two_gates().await;
    cluster.start("three", gate().dictionary([("Keep.me", 1)])).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    assert_eq!(player.lose_at(cluster.node("three")).await, Some(ResumeReason::Changed));
}

#[derive(Default)]
struct Table {
    games: u32,
}

#[service(room, ephemeral)]
impl Table {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.games)
    }

    #[request]
    async fn play(&mut self) -> Result<u32> {
        self.games += 1;
        Ok(self.games)
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_moves_is_still_in_its_room_on_another_node() {
    let mut cluster = TestCluster::new();
    cluster.start("tables", App::for_tests().rooms::<Table>()).await.unwrap();
    cluster.start("one", gate()).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    assert_eq!(player.request("Table.join", "\"pond\"").await, "0");
    for (game, gate) in ["two", "one", "two"].into_iter().enumerate() {
        player.resume_at(cluster.node(gate)).await;
        assert_eq!(player.request("Table.play", "null").await, (game + 1).to_string());
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_waits_for_its_client_is_still_in_its_room() {
    let mut cluster = TestCluster::new();
    cluster.start("one", gate().rooms::<Table>()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    assert_eq!(player.request("Table.join", "\"pond\"").await, "0");
    assert_eq!(player.request("Table.play", "null").await, "1");
    player.pipe = cluster.node("one").pipe();
    // Longer than a room without members exists.
    sleep(Duration::from_secs(50)).await;
    assert_eq!(cluster.node("one").stats().sessions_detached, 1);
    player.resume_at(cluster.node("one")).await;
    assert_eq!(player.request("Table.play", "null").await, "2");
}

#[tokio::test(start_paused = true)]
async fn a_client_tries_again_while_more_than_8_mib_wait_between_the_gates() {
    let (mut cluster, kept) = (TestCluster::new(), Arc::default());
    cluster
        .start("one", backend(&kept).configure(|gate| gate.resume = Some(Resume::default())))
        .await
        .unwrap();
    cluster.start("two", gate()).await.unwrap();
    let mut friend = Player::connect(cluster.node("two")).await;
    friend.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    cluster.cut_one_way("one", "two");
    for _ in 0..10 {
        session.push_raw("onNote", vec![b'x'; 1 << 20]).unwrap();
    }
    let returning = player.return_to(cluster.node("two"));
    let healing = async {
        sleep(Duration::from_millis(100)).await;
        cluster.heal();
    };
    let (response, ()) = tokio::join!(returning, healing);
    assert!(matches!(response, ClientEvent::Rejected { code: 503, .. }), "{response:?}");
    player.resume_at(cluster.node("two")).await;
}

/// Asks without a pause and counts pushes, until the test is over. Leaves stopping gates for others.
async fn play(gates: Arc<Mutex<Vec<Arc<Node>>>>, is_over: Arc<AtomicBool>) -> u32 {
    let next_gate = || {
        let gates = gates.lock().unwrap();
        gates[fastrand::usize(..gates.len())].clone()
    };
    let mut player = Player::connect(&next_gate()).await;
    let (mut asked, mut response, mut pushed) = (0, 0, 0);
    while !is_over.load(Ordering::Relaxed) {
        player.ask("Count.next", &asked.to_string());
        asked += 1;
        while response < asked || pushed < asked {
            match player.event().await {
                ClientEvent::Response { result, .. } => {
                    assert_eq!(String::from_utf8(result.unwrap()).unwrap(), response.to_string());
                    response += 1;
                }
                ClientEvent::Push { payload, .. } => {
                    assert_eq!(String::from_utf8(payload).unwrap(), pushed.to_string());
                    pushed += 1;
                }
                ClientEvent::SentAway { within_ms } => {
                    sleep(Duration::from_millis(fastrand::u64(..=within_ms))).await;
                    player.resume_at(&next_gate()).await;
                }
                other => panic!("{other:?}"),
            }
        }
        sleep(Duration::from_millis(20)).await;
    }
    asked
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn no_client_notices_that_all_gates_are_restarted() {
    const GATES: [&str; 3] = ["one", "two", "three"];
    let counter = App::for_tests().route("Count.next", |session: Session, Raw(body): Raw| async move {
        session.push_raw("onCount", body.clone()).unwrap();
        Ok(Raw(body))
    });
    let mut cluster = TestCluster::new();
    cluster.start("backend", counter).await.unwrap();
    let (gates, is_over) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
    for name in GATES {
        cluster.start(name, gate()).await.unwrap();
        gates.lock().unwrap().push(cluster.node(name).clone());
    }
    let players: Vec<_> = (0..30).map(|_| tokio::spawn(play(gates.clone(), is_over.clone()))).collect();
    for name in GATES {
        sleep(Duration::from_secs(1)).await;
        drop(gates.lock().unwrap().remove(0));
        cluster.stop(name).await;
        cluster.start(name, gate()).await.unwrap();
        gates.lock().unwrap().push(cluster.node(name).clone());
    }
    is_over.store(true, Ordering::Relaxed);
    for player in players {
        assert!(player.await.unwrap() > 100);
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_stays_logged_in_when_the_session_moves() {
    let app = || {
        gate().logins(Logins::newest_wins()).route("Chat.login", |session: Session| async move {
            session.bind("ann").await?;
            Ok(())
        })
    };
    let mut cluster = TestCluster::new();
    cluster.start("one", app()).await.unwrap();
    cluster.start("two", app()).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    let (one, two) = (cluster.node("one"), cluster.node("two"));
    let mut player = Player::connect(one).await;
    player.request("Chat.login", "null").await;
    let token = one.sessions().of_uid("ann")[0].login_token();
    assert!(token.is_some());
    player.resume_at(two).await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(two.sessions().of_uid("ann")[0].login_token(), token);
    assert_eq!(one.users().find("ann").await.unwrap().len(), 1);
    assert_eq!((one.logins().unwrap().repairs, two.logins().unwrap().repairs), (0, 0));
    let mut tablet = Player::connect(one).await;
    tablet.request("Chat.login", "null").await;
    assert!(matches!(player.event().await, ClientEvent::Kicked { .. }));
}

#[tokio::test(start_paused = true)]
async fn of_two_gates_that_get_a_client_the_later_one_keeps_its_session() {
    let (mut cluster, kept) = two_gates().await;
    cluster.start("three", gate()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();
    // The handshake reaches the second gate, but the response is lost.
    player.protocol.disconnect();
    let now = player.now();
    player.protocol.reconnect(now).unwrap();
    player.pipe = cluster.node("two").pipe();
    player.flush().await;
    sleep(Duration::from_millis(20)).await;
    player.resume_at(cluster.node("three")).await;
    session.push_raw("onNote", "here").unwrap();
    assert_eq!(player.push().await, "here");
    let sessions = ["one", "two", "three"].map(|name| cluster.node(name).stats().sessions());
    assert_eq!(sessions, [0, 0, 1]);
}
