//! A zone that reopens from its save must not overwrite what its player has done in another zone since.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin::{App, ClientConfig, LocalClient, Node, RoomStore, TestCluster};
use tokio::time::sleep;

use super::sessions::{enter, enter_with_retries, log_in, log_in_as};
use super::{Bank, Zone, with_world, zone};
use crate::logs::Lines;
use crate::rooms::stored::deadlines::calendar::Calendar;
use crate::rooms::stored::{Ledger, Mood, Shelf};
use crate::rooms::{because, rejected};
use crate::setups::game;

/// Longer than the default save interval.
const UNTIL_SAVED: Duration = Duration::from_millis(2_500);

fn world(bank: &Bank, store: &(impl RoomStore + Clone)) -> App {
    with_world(App::for_tests(), bank)
        .route("Login.as", game::log_in)
        .rooms_as("Farm", Zone::default, |rooms| rooms.saved(Duration::from_secs(1)))
        .room_store(store.clone())
}

async fn start_server(bank: &Bank, shelf: &Shelf) -> Arc<Node> {
    world(bank, shelf).local().await.unwrap()
}

/// Bob finds one gold in zone 0, which saves that with his seat.
async fn loot_first_zone(node: &Node) -> LocalClient {
    let bob = log_in(node, "bob").await;
    enter(&bob, 0).await;
    bob.request::<()>("Zone.loot", ()).await.unwrap();
    sleep(UNTIL_SAVED).await;
    bob
}

async fn loot_and_leave(client: &LocalClient) {
    client.request::<()>("Zone.loot", ()).await.unwrap();
    client.leave_room("Zone", None).await.unwrap();
}

/// Opens zone 0, and waits until it has given up on any members.
async fn reopen_first_zone(node: &Node) {
    let spectator = node.connect_with(ClientConfig::default()).await.unwrap();
    spectator.request::<()>("Zone.watch", zone(0)).await.unwrap();
    sleep(Duration::from_secs(60)).await;
}

#[tokio::test(start_paused = true)]
async fn a_seat_from_before_a_restart_is_saved_before_the_next_zone_loads() {
    for is_crash in [false, true] {
        let (bank, shelf) = (Bank::default(), Shelf::default());
        let server = start_server(&bank, &shelf).await;
        let _before = loot_first_zone(&server).await;
        if is_crash {
            server.abort();
        } else {
            server.stop().await;
        }

        let server = start_server(&bank, &shelf).await;
        let after = log_in(&server, "bob").await;
        assert_eq!(enter(&after, 1).await, 1, "crash: {is_crash}");
        loot_and_leave(&after).await;

        reopen_first_zone(&server).await;
        assert_eq!(bank.gold(), 2, "crash: {is_crash}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_soon_after_a_leave_does_not_repeat_its_hook_with_older_data() {
    let (bank, shelf) = (Bank::default(), Shelf::default());
    let server = start_server(&bank, &shelf).await;
    let ann = log_in(&server, "ann").await;
    enter(&ann, 0).await;
    let bob = loot_first_zone(&server).await;
    loot_and_leave(&bob).await;
    assert_eq!(bank.gold(), 2);
    sleep(Duration::from_millis(10)).await;
    server.abort();

    let server = start_server(&bank, &shelf).await;
    assert_eq!(enter(&log_in(&server, "bob").await, 1).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_seat_on_a_crashed_host_is_saved_before_the_next_zone_loads() {
    for absence in [0, 10].map(Duration::from_secs) {
        let (bank, shelf) = (Bank::default(), Shelf::default());
        let mut cluster = TestCluster::new();
        cluster.start("old", world(&bank, &shelf)).await.unwrap();
        let _before = loot_first_zone(cluster.node("old")).await;
        for name in ["new", "other"] {
            cluster.start(name, world(&bank, &shelf)).await.unwrap();
        }

        cluster.kill("old");
        sleep(absence).await;
        let after = log_in(cluster.node("new"), "bob").await;
        assert_eq!(enter_with_retries(&after, 1).await, 1, "{absence:?}");
        loot_and_leave(&after).await;

        reopen_first_zone(cluster.node("other")).await;
        assert_eq!(bank.gold(), 2, "{absence:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_right_after_a_switch_does_not_bring_back_the_previous_seat() {
    let (bank, shelf) = (Bank::default(), Shelf::default());
    let server = start_server(&bank, &shelf).await;
    let bob = loot_first_zone(&server).await;
    enter(&bob, 1).await;
    loot_and_leave(&bob).await;
    server.abort();

    let server = start_server(&bank, &shelf).await;
    reopen_first_zone(&server).await;
    assert_eq!(bank.gold(), 2);
}

#[tokio::test(start_paused = true)]
async fn each_tab_gets_its_seat_back_after_a_restart_and_a_new_one_ends_both() {
    for returns in [true, false] {
        let (bank, shelf) = (Bank::default(), Shelf::default());
        let server = start_server(&bank, &shelf).await;
        let mut tabs = Vec::new();
        for id in [1, 2] {
            let tab = log_in(&server, "bob").await;
            enter(&tab, id).await;
            tabs.push(tab);
        }
        server.stop().await;

        let server = start_server(&bank, &shelf).await;
        let (ids, expected): (&[u32], &[&str]) = if returns {
            (&[1, 2], &["Replaced 1", "enter 1", "Replaced 2", "enter 2"])
        } else {
            (&[3], &["Changed 1", "Changed 2", "enter 3"])
        };
        for id in ids {
            let tab = log_in(&server, "bob").await;
            enter(&tab, *id).await;
            tabs.push(tab);
        }
        assert_eq!(bank.journal.entries()[2..], *expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_does_not_reopen_a_previous_room_whose_save_has_no_seat() {
    // Reading a room without opening it needs `stored_token`, which a shelf lacks.
    let ledger = Ledger::default();
    let server = world(&Bank::default(), &ledger).local().await.unwrap();
    let bob = log_in(&server, "bob").await;
    bob.request::<u32>("Farm.enter", zone(1)).await.unwrap();
    bob.leave_room("Farm", None).await.unwrap();
    sleep(Duration::from_secs(60)).await;

    let token = async || ledger.stored_token("Farm", "1").await.unwrap().unwrap();
    let before = token().await;
    bob.request::<u32>("Farm.enter", zone(2)).await.unwrap();
    assert_eq!(token().await, before);
}

#[tokio::test(start_paused = true)]
async fn a_saved_room_that_no_one_calls_after_a_crash_still_runs_its_leave_hook() {
    let (bank, calendar) = (Bank::default(), Calendar::default());
    let start = async || {
        let app = world(&bank, &calendar);
        let app = app.rooms_as("Duel", Zone::default, |rooms| rooms.saved(Duration::from_secs(1)));
        app.local().await.unwrap()
    };
    let server = start().await;
    let bob = log_in(&server, "bob").await;
    bob.request::<u32>("Duel.enter", zone(0)).await.unwrap();
    bob.request::<()>("Duel.loot", ()).await.unwrap();
    sleep(UNTIL_SAVED).await;
    server.abort();

    let _server = start().await;
    sleep(Duration::from_secs(30 * 60)).await;
    assert_eq!(bank.journal.entries(), ["enter 0", "Closed 0"]);
    assert_eq!((bank.gold(), calendar.waiting()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn an_erasure_deletes_a_users_list_of_seats_once_no_save_has_a_seat() {
    const SHA1_OF_BOB: &str = "48181acd22b3edaebc8a447868a7df7ce629920a";
    let (bank, ledger) = (Bank::default(), Ledger::default());
    let survives_erasure = async |node: &Node| {
        node.cluster().erase_seat_lists("bob").await.unwrap();
        ledger.text(SHA1_OF_BOB).is_some()
    };

    // The ledger doesn't tell services apart, so this server has only one that lists its seats.
    let start = async || {
        let app = App::for_tests().state(bank.clone()).route("Login.as", game::log_in);
        app.rooms::<Zone>().room_store(ledger.clone()).local().await.unwrap()
    };
    let server = start().await;
    let _before = loot_first_zone(&server).await;
    assert!(survives_erasure(&server).await, "the seat is in an open room");
    server.abort();

    let server = start().await;
    assert!(survives_erasure(&server).await, "the seat is in a save");
    let after = log_in(&server, "bob").await;
    enter(&after, 1).await;
    loot_and_leave(&after).await;
    sleep(UNTIL_SAVED).await;
    assert!(!survives_erasure(&server).await);

    assert_eq!(enter(&after, 2).await, 2);
    assert!(ledger.text(SHA1_OF_BOB).is_some());
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_zone_keeps_its_player_out_of_no_other() {
    let (lines, _guard) = Lines::caught();
    let (bank, shelf) = (Bank::default(), Shelf::default());
    let server = start_server(&bank, &shelf).await;
    let _before = loot_first_zone(&server).await;
    server.abort();
    let first_zone = ("Zone".to_owned(), "0".to_owned());
    shelf.lock().rooms.get_mut(&first_zone).unwrap().1 = "{}".into();

    let server = start_server(&bank, &shelf).await;
    let after = server.connect_with(ClientConfig::default()).await.unwrap();
    log_in_as(&after, "bob").await;
    assert_eq!(enter(&after, 1).await, 0);
    assert!(lines.with("has moved on from")[0].contains(r#"service="Zone" key="0" user="bob""#));
    assert_eq!(rejected(&after, "Zone.enter", zone(0)).await, because(503, "not_loaded"));
}

#[tokio::test(start_paused = true)]
async fn a_zone_that_keeps_failing_to_open_neither_locks_its_player_out_nor_overwrites_newer_data() {
    for code in [404, 500] {
        let (bank, ledger) = (Bank::default(), Ledger::default());
        let server = world(&bank, &ledger).local().await.unwrap();
        let _before = loot_first_zone(&server).await;
        server.abort();
        bank.opening_error.store(code, Ordering::Relaxed);

        let server = world(&bank, &ledger).local().await.unwrap();
        let after = log_in(&server, "bob").await;
        assert_eq!(enter(&after, 1).await, 1, "{code}");
        loot_and_leave(&after).await;

        bank.opening_error.store(0, Ordering::Relaxed);
        reopen_first_zone(&server).await;
        assert_eq!(bank.gold(), 2, "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_zone_whose_save_cannot_be_checked_is_reported_to_its_player_and_in_the_log() {
    let (lines, _guard) = Lines::caught();
    let (bank, shelf) = (Bank::default(), Shelf::default());
    let server = start_server(&bank, &shelf).await;
    let _before = loot_first_zone(&server).await;
    server.abort();
    bank.opening_error.store(500, Ordering::Relaxed);

    let server = start_server(&bank, &shelf).await;
    let after = server.connect_with(ClientConfig::default()).await.unwrap();
    log_in_as(&after, "bob").await;
    assert_eq!(rejected(&after, "Zone.enter", zone(1)).await, because(503, "previous_room"));
    let logged = lines.with("their previous one fails to open");
    assert!(
        logged[0].contains(r#"key="0" user="bob""#) && logged[0].contains("map is missing"),
        "{logged:?}"
    );

    bank.opening_error.store(0, Ordering::Relaxed);
    assert_eq!(enter(&after, 1).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_leave_hook_is_logged_with_its_room_and_user_and_blocks_no_later_entry() {
    let (lines, _guard) = Lines::caught();
    let server = start_server(&Bank::default(), &Shelf::default()).await;
    let bob = loot_first_zone(&server).await;
    bob.request::<()>("Zone.jam", ()).await.unwrap();
    bob.request::<bool>("Zone.expel", ()).await.unwrap();
    sleep(Duration::from_secs(60)).await;

    let logged = lines.with("a room's leave hook failed");
    assert!(logged[0].contains(r#"service="Zone" key="0" user="bob""#), "{logged:?}");
    assert_eq!(enter(&bob, 1).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_is_down_rejects_a_switch_and_leaves_the_player_its_seat() {
    let (bank, shelf) = (Bank::default(), Shelf::default());
    let server = start_server(&bank, &shelf).await;
    let ann = log_in(&server, "ann").await;
    enter(&ann, 1).await;
    let bob = server.connect_with(ClientConfig::default()).await.unwrap();
    log_in_as(&bob, "bob").await;
    enter(&bob, 0).await;

    shelf.set(Mood::Fails);
    assert_eq!(rejected(&bob, "Zone.enter", zone(1)).await, because(503, "not_loaded"));
    bob.request::<()>("Zone.loot", ()).await.unwrap();

    shelf.set(Mood::Works);
    assert_eq!(enter(&bob, 1).await, 1);
}
