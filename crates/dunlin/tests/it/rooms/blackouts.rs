//! Turn deadlines while players lose their connections, on the room's own gate and through another one.

use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{Admitted, App, Msg, Node, Result, Room, State, TestCluster, service};
use dunlin_client::{Client, Reconnect};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::DuplexStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use self::Change::{Cut, Hang, Mend};

#[derive(Clone)]
struct Forfeit(watch::Sender<Option<Instant>>);

#[derive(Default, Serialize, Deserialize)]
struct Duel {}

#[service(room)]
impl Duel {
    #[request(enter)]
    async fn join(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<()> {
        room.set_turn_deadline("turn", Duration::from_secs(10), "Duel.forfeit", &())
    }

    #[request(internal)]
    async fn forfeit(&mut self, State(forfeit): State<Forfeit>) -> Result<()> {
        forfeit.0.send_replace(Some(Instant::now()));
        Ok(())
    }
}

fn gate(app: App) -> App {
    app.validate(|session, handshake| async move {
        session.bind(handshake.user.as_str().unwrap()).await?;
        Ok(Admitted::new())
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Proxy {
    Up,
    /// It closes and rejects connections.
    Down,
    /// It keeps its connections open, and forwards nothing.
    Hanging,
}

async fn forward(mut front: DuplexStream, node: Arc<Node>, mut state: watch::Receiver<Proxy>) {
    let mut back = node.connect_stream().unwrap();
    let mut copying = pin!(tokio::io::copy_bidirectional(&mut front, &mut back));
    loop {
        let current = *state.borrow_and_update();
        tokio::select! {
            biased;
            changed = state.changed() => {
                if changed.is_err() || *state.borrow() == Proxy::Down {
                    return;
                }
            }
            _ = &mut copying, if current == Proxy::Up => return,
        }
    }
}

async fn connect(node: Arc<Node>, user: &str, proxy: watch::Receiver<Proxy>) -> Client {
    let builder = Client::builder("ws://gate/").dial_with(move || {
        if *proxy.borrow() == Proxy::Down {
            return std::future::ready(Err(ErrorKind::ConnectionRefused.into()));
        }

        let (client, front) = tokio::io::duplex(1 << 16);
        tokio::spawn(forward(front, node.clone(), proxy.clone()));
        std::future::ready(Ok(client))
    });

    let reconnect = Reconnect::full_jitter(Duration::from_millis(100), Duration::from_millis(300));
    builder.user(json!(user)).reconnect(reconnect).connect().await.unwrap()
}

/// What happens to the connections of the players with these indexes.
#[derive(Clone, Copy)]
enum Change {
    Cut(&'static [usize]),
    Hang(&'static [usize]),
    Mend(&'static [usize]),
}

const DUEL: &[&str] = &["ann", "bob"];
const BOTH: &[usize] = &[0, 1];

/// Applies each change at its second, and checks the second in which a turn of 10 s expires.
async fn assert_expiry(users: &[&str], changes: &[(f64, Change)], second: u64) {
    for adapter in ["host", "gate"] {
        let (forfeit, mut forfeited) = watch::channel(None);
        let mut cluster = TestCluster::new();
        cluster.start("host", gate(App::for_tests()).rooms::<Duel>().state(Forfeit(forfeit))).await.unwrap();
        cluster.start("gate", gate(App::for_tests())).await.unwrap();

        let mut proxies = Vec::new();
        let mut clients = Vec::new();
        for user in users {
            let proxy = watch::Sender::new(Proxy::Up);
            let client = connect(cluster.node(adapter).clone(), user, proxy.subscribe()).await;
            client.request::<_, ()>("Duel.join", "ring").await.unwrap();
            proxies.push(proxy);
            clients.push(client);
        }

        let began = Instant::now();
        for (at, change) in changes {
            sleep_until(began + Duration::from_secs_f64(*at)).await;
            let (players, state) = match change {
                Cut(players) => (players, Proxy::Down),
                Hang(players) => (players, Proxy::Hanging),
                Mend(players) => (players, Proxy::Up),
            };
            for player in *players {
                proxies[*player].send_replace(state);
            }
        }

        let expiry = tokio::time::timeout(Duration::from_secs(100), forfeited.wait_for(Option::is_some));
        let expired_at = expiry.await.unwrap().unwrap().unwrap();
        assert_eq!((expired_at - began).as_secs_f64().round() as u64, second, "through the {adapter}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_balancers_outage_neither_takes_a_turn_nor_refunds_it() {
    assert_expiry(DUEL, &[(2.5, Cut(BOTH)), (15.5, Mend(BOTH))], 23).await;
}

#[tokio::test(start_paused = true)]
async fn an_outage_in_a_turns_last_moment_leaves_time_to_move() {
    assert_expiry(DUEL, &[(9.9, Cut(BOTH)), (15.5, Mend(BOTH))], 21).await;
}

#[tokio::test(start_paused = true)]
async fn a_balancer_that_hangs_briefly_does_not_stop_the_clock() {
    assert_expiry(DUEL, &[(2.5, Hang(BOTH)), (6.5, Mend(BOTH))], 10).await;
}

#[tokio::test(start_paused = true)]
async fn one_player_cannot_stop_the_clock() {
    assert_expiry(DUEL, &[(0.5, Hang(&[0]))], 10).await;
    assert_expiry(DUEL, &[(2.5, Cut(&[0]))], 10).await;
    assert_expiry(&["ann"], &[(2.5, Cut(&[0]))], 10).await;
    assert_expiry(&["ann", "ann"], &[(2.5, Cut(BOTH))], 10).await;
    assert_expiry(DUEL, &[(1.5, Cut(&[1])), (7.5, Cut(&[0]))], 10).await;
}

#[tokio::test(start_paused = true)]
async fn the_turn_waits_for_a_slower_player_but_only_as_long_as_the_outage_lasted() {
    assert_expiry(DUEL, &[(2.5, Cut(BOTH)), (15.5, Mend(&[0])), (24.5, Mend(&[1]))], 32).await;
    assert_expiry(DUEL, &[(2.5, Cut(BOTH)), (15.5, Mend(&[0]))], 36).await;
}

#[tokio::test(start_paused = true)]
async fn a_match_that_all_have_left_still_ends() {
    assert_expiry(DUEL, &[(2.9, Cut(BOTH))], 70).await;
}

#[tokio::test(start_paused = true)]
async fn a_player_who_comes_and_goes_cannot_prolong_the_pause_beyond_a_minute() {
    let visits = [(30.5, Mend(&[0])), (35.5, Cut(&[0])), (55.5, Mend(&[0])), (57.5, Cut(&[0]))];
    assert_expiry(DUEL, &[&[(2.9, Cut(BOTH))], &visits[..]].concat(), 70).await;
}

#[tokio::test(start_paused = true)]
async fn a_turn_pauses_while_a_balancer_hangs() {
    assert_expiry(DUEL, &[(0.5, Hang(BOTH)), (13.5, Mend(BOTH))], 19).await;
}
