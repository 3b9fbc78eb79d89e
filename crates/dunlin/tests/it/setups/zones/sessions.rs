//! A user's next session enters another zone than the previous one was in.

use std::time::Duration;

use dunlin::{App, LocalClient, Node, TestCluster, UserRoom};
use prost::Message as _;
use tokio::time::{Instant, sleep, timeout};

use super::{Bank, SAVE_TIME, ZONES, start, with_world, zone};
use crate::setups::game::{self, Note};
use crate::setups::world::connect_plain;
use crate::setups::{Player, Setup};

pub(super) async fn log_in(gate: &Node, name: &str) -> LocalClient {
    let client = connect_plain(gate).await;
    log_in_as(&client, name).await;
    client
}

pub(super) async fn log_in_as(client: &LocalClient, name: &str) {
    client.request_raw("Login.as", Note::of(name).0.encode_to_vec()).await.unwrap();
}

/// Returns the gold that the zone has loaded.
pub(super) async fn enter(client: &LocalClient, id: u32) -> u32 {
    client.request("Zone.enter", zone(id)).await.unwrap()
}

/// Same as `enter`, while the cluster recovers from a fault.
pub(super) async fn enter_with_retries(client: &LocalClient, id: u32) -> u32 {
    let retrying = async {
        loop {
            if let Ok(gold) = client.request("Zone.enter", zone(id)).await {
                return gold;
            }
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(25), retrying).await.unwrap()
}

async fn rooms_of(node: &Node, name: &str) -> Vec<(String, bool)> {
    let rooms = node.users().rooms(name).await.unwrap();
    let describe = |room: UserRoom| (format!("{}/{}", room.service, room.key), room.is_connected);
    rooms.into_iter().map(describe).collect()
}

/// Zones on the nodes `c` and `d`, behind the gates `a` and `b`.
async fn start_behind_gates(bank: &Bank) -> TestCluster {
    let mut cluster = TestCluster::new();
    for host in ["c", "d"] {
        cluster.start(host, with_world(App::for_tests(), bank)).await.unwrap();
    }
    for gate in ["a", "b"] {
        cluster.start(gate, App::for_tests().route("Login.as", game::log_in)).await.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn the_next_session_waits_for_the_hook_of_one_that_has_just_closed() {
    for setup in Setup::all() {
        let (site, _, _bank) = start(setup).await;
        for id in 0..ZONES {
            let bob = log_in(&site.gate, "bob").await;
            assert_eq!(enter(&bob, id).await, id);
            bob.request::<()>("Zone.loot", ()).await.unwrap();
            bob.close().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_seat_that_a_gates_end_has_abandoned_is_saved_before_the_next_zone_loads() {
    let absences = [0, 500, 10_000].map(Duration::from_millis);
    for (is_crash, absence) in absences.into_iter().flat_map(|time| [(false, time), (true, time)]) {
        // These cover the same host and the other one.
        for next in 1..=4 {
            let bank = Bank::default();
            let mut cluster = start_behind_gates(&bank).await;
            let before = log_in(cluster.node("a"), "bob").await;
            enter(&before, 0).await;
            before.request::<()>("Zone.loot", ()).await.unwrap();

            if is_crash {
                cluster.kill("a");
            } else {
                cluster.stop("a").await;
            }
            sleep(absence).await;

            let after = log_in(cluster.node("b"), "bob").await;
            assert_eq!(enter(&after, next).await, 1, "crash: {is_crash}, {absence:?}, zone {next}");
            after.request::<()>("Zone.loot", ()).await.unwrap();
            after.leave_room("Zone", None).await.unwrap();

            sleep(Duration::from_secs(60)).await;
            assert_eq!(bank.gold(), 2, "crash: {is_crash}, {absence:?}, zone {next}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_session_waits_for_a_host_that_it_cannot_reach() {
    // These cover the same host and the other one.
    for next in 1..=4 {
        let bank = Bank::default();
        let mut cluster = start_behind_gates(&bank).await;
        let before = log_in(cluster.node("a"), "bob").await;
        enter(&before, 0).await;
        before.request::<()>("Zone.loot", ()).await.unwrap();
        let ann = log_in(cluster.node("b"), "ann").await;
        enter(&ann, next).await;

        cluster.kill("a");
        cluster.cut("c", "d");
        sleep(Duration::from_secs(5)).await;

        let after = log_in(cluster.node("b"), "bob").await;
        let healing = async {
            sleep(Duration::from_secs(2)).await;
            cluster.heal();
        };
        let (gold, ()) = tokio::join!(enter_with_retries(&after, next), healing);
        assert_eq!(gold, 1, "zone {next}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_without_a_connection_loses_its_seat_to_the_next_zone_and_learns_that_on_its_return() {
    for setup in Setup::all() {
        let (site, _, _bank) = start(setup).await;
        let mut phone = Player::connect(&site).await;
        phone.request("Login.as", "bob").await.unwrap();
        phone.client.request_raw("Zone.enter", zone(0).to_string()).await.unwrap();
        phone.client.request_raw("Zone.loot", "null").await.unwrap();

        // A stopped server accepts no connection.
        let nowhere = App::for_tests().local().await.unwrap();
        nowhere.stop().await;
        phone.move_to(&nowhere).await;
        sleep(SAVE_TIME).await;

        let laptop = log_in(&site.gate, "bob").await;
        assert_eq!(enter(&laptop, 1).await, 1);

        phone.uplink.lock().unwrap().gate = site.gate.clone();
        let notice = async { while phone.pushes.recv().await.unwrap().route.as_ref() != "$room.left" {} };
        timeout(Duration::from_secs(5), notice).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_spectator_ends_no_seat_until_it_becomes_a_member() {
    for next in [1, 2] {
        let bank = Bank::default();
        let mut cluster = start_behind_gates(&bank).await;
        let before = log_in(cluster.node("a"), "bob").await;
        enter(&before, 0).await;
        before.request::<()>("Zone.loot", ()).await.unwrap();
        cluster.stop("a").await;

        let ann = log_in(cluster.node("b"), "ann").await;
        enter(&ann, 1).await;
        let after = log_in(cluster.node("b"), "bob").await;
        after.request::<()>("Zone.watch", zone(1)).await.unwrap();
        assert_eq!(rooms_of(cluster.node("b"), "bob").await, [("Zone/0".to_owned(), false)]);
        assert_eq!(enter(&after, next).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn each_of_a_users_tabs_gets_its_own_seat_back() {
    let bank = Bank::default();
    let mut cluster = start_behind_gates(&bank).await;
    let mut tabs = Vec::new();
    for id in 1..=4 {
        let tab = log_in(cluster.node("a"), "bob").await;
        let began = Instant::now();
        enter(&tab, id).await;
        assert!(began.elapsed() < SAVE_TIME);
        tabs.push(tab);
    }

    cluster.stop("a").await;
    let seats = |is_connected| (1..=4).map(|id| (format!("Zone/{id}"), is_connected)).collect::<Vec<_>>();
    assert_eq!(rooms_of(cluster.node("b"), "bob").await, seats(false));

    for id in 1..=4 {
        let tab = log_in(cluster.node("b"), "bob").await;
        enter(&tab, id).await;
        tabs.push(tab);
    }
    assert_eq!(rooms_of(cluster.node("b"), "bob").await, seats(true));
    assert!(!bank.journal.entries().iter().any(|entry| entry.starts_with("Changed")));
}

#[tokio::test(start_paused = true)]
async fn a_users_rooms_follow_its_logins_switches_and_leaves() {
    for setup in Setup::all() {
        let (site, _, _bank) = start(setup).await;
        let rooms =
            async || rooms_of(&site.gate, "bob").await.into_iter().map(|(room, _)| room).collect::<Vec<_>>();

        // A guest that logs in keeps its seat.
        let bob = connect_plain(&site.gate).await;
        enter(&bob, 1).await;
        assert!(rooms().await.is_empty());
        log_in_as(&bob, "bob").await;
        sleep(SAVE_TIME).await;
        assert_eq!(rooms().await, ["Zone/1"]);

        for id in [3, 2] {
            bob.request::<u32>("Many.enter", zone(id)).await.unwrap();
        }
        enter(&bob, 5).await;
        assert_eq!(rooms().await, ["Many/2", "Many/3", "Zone/5"]);
        assert!(rooms_of(&site.gate, "ann").await.is_empty());

        bob.request::<()>("Zone.collapse", ()).await.unwrap();
        bob.leave_room("Many", Some("2")).await.unwrap();
        assert_eq!(rooms().await, ["Many/3"]);

        bob.close().await;
        sleep(SAVE_TIME).await;
        assert!(rooms().await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_users_rooms_include_moved_ones_and_are_an_error_while_a_node_is_silent() {
    let bank = Bank::default();
    let mut cluster = start_behind_gates(&bank).await;
    let bob = log_in(cluster.node("a"), "bob").await;
    for id in 1..=4 {
        bob.request::<u32>("Many.enter", zone(id)).await.unwrap();
    }
    let rooms = rooms_of(cluster.node("b"), "bob").await;
    assert_eq!(rooms.len(), 4);

    cluster.stop("c").await;
    assert_eq!(rooms_of(cluster.node("b"), "bob").await, rooms);

    cluster.cut("b", "d");
    assert_eq!(cluster.node("b").users().rooms("bob").await.unwrap_err().code(), 503);
}
