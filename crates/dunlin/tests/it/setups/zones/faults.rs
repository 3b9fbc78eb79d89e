//! Switches that fail, or that meet a session's move or a stalled link.

use std::time::Duration;

use dunlin::{App, LocalClient, LocalEnd, Recovery, RoomLeft};
use fastrand::Rng;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::{Bank, SAVE_TIME, ZONES, start, with_world, zone};
use crate::setups::game::Note;
use crate::setups::layouts::delay_links;
use crate::setups::world::connect_plain;
use crate::setups::{Player, Setup, Site};

async fn end_of(client: &LocalClient) -> Option<LocalEnd> {
    timeout(Duration::from_secs(20), client.closed()).await.ok()
}

#[tokio::test(start_paused = true)]
async fn a_failed_switch_disconnects_a_plain_client_unless_it_finds_another_seat() {
    for setup in Setup::all() {
        let (site, _, _bank) = start(setup).await;
        let bob = connect_plain(&site.gate).await;

        // First it has no seat to lose, then it falls back by itself, and then a handler does that.
        let steps: [(&str, &[i64]); 3] =
            [("Zone.enter", &[-1]), ("Zone.enter", &[1, -1, 2]), ("World.travel_or_go_home", &[-1])];
        for (route, zones) in steps {
            for id in zones {
                bob.request::<Value>(route, zone(*id)).await.ok();
            }
            assert_eq!(end_of(&bob).await, None, "{route} {zones:?}");
        }

        bob.notify("Zone.enter", zone(-1)).await.unwrap();
        assert_eq!(end_of(&bob).await, Some(LocalEnd::Closed));
    }
}

#[tokio::test(start_paused = true)]
async fn the_loss_hook_can_return_a_plain_client_to_its_previous_zone() {
    let with_hook = |app: App| {
        app.on_client_loss(|session, loss| async move {
            let previous: i64 = loss.seats[0].room.parse().unwrap();
            session.call::<u32>("Zone.enter", &zone(previous)).await?;
            Ok(Recovery::Handled)
        })
    };

    for setup in Setup::all() {
        let bank = Bank::default();
        let site = setup.start_with(&with_hook, &|app| with_world(app, &bank)).await;
        let bob = connect_plain(&site.gate).await;
        bob.request::<u32>("Zone.enter", zone(1)).await.unwrap();

        bob.notify("Zone.enter", zone(-1)).await.unwrap();
        assert_eq!(end_of(&bob).await, None);
        assert_eq!(bank.journal.entries(), ["enter 1", "Changed 1", "enter 1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn every_client_learns_that_it_has_left_if_the_switch_times_out_in_the_hook() {
    for setup in Setup::all() {
        let (site, ann, _bank) = start(setup).await;
        let bob = connect_plain(&site.gate).await;

        for (id, client) in [(1, &ann), (2, &bob)] {
            let sleeper = connect_plain(&site.gate).await;
            sleeper.request::<u32>("Zone.enter", zone(id)).await.unwrap();
            client.request::<u32>("Zone.enter", zone(id)).await.unwrap();
            client.request::<()>("Zone.jam", ()).await.unwrap();

            // The hook starts late, so the switch times out before the hook does.
            sleeper.notify("Zone.nap", ()).await.unwrap();
            sleep(SAVE_TIME).await;
            client.notify("Zone.enter", zone(3)).await.unwrap();
            sleep(Duration::from_secs(20)).await;
        }

        assert_eq!(ann.expect::<RoomLeft>().await.unwrap().room, "1");
        assert_eq!(end_of(&bob).await, Some(LocalEnd::Closed));
    }
}

#[tokio::test(start_paused = true)]
async fn a_plain_client_whose_seat_a_newer_session_takes_is_kicked() {
    for setup in Setup::all() {
        let (site, _, _bank) = start(setup).await;
        let older = connect_plain(&site.gate).await;
        let newer = connect_plain(&site.gate).await;
        for client in [&older, &newer] {
            client.notify("Login.as", Note::of("bob")).await.unwrap();
            sleep(SAVE_TIME).await;
            client.request::<u32>("Solo.enter", zone(1)).await.unwrap();
        }

        assert!(matches!(end_of(&older).await, Some(LocalEnd::Kicked { .. })));
        assert!(older.try_push().is_none());
        assert_eq!(end_of(&newer).await, None);
    }
}

/// Loots zones, and switches in each of the ordered ways. Every zone must load all the gold.
async fn tour(player: &Player) {
    let client = &player.client;
    let mut gold = 0;
    for route in ["Zone.enter", "World.travel_or_go_home", "World.travel"] {
        for id in 1..=ZONES {
            let loaded = client.request_raw(route, zone(id).to_string()).await.expect(route);
            assert_eq!(loaded, gold.to_string(), "{route} {id}");
            client.request_raw("Zone.loot", "null").await.expect(route);
            gold += 1;

            if id % 3 == 0 {
                client.leave_room("Zone", None).await.expect(route);
            }
        }
    }
}

async fn keep_moving(player: &Player, site: &Site, mut rng: Rng) {
    for gate in ["b", "a"].into_iter().cycle() {
        sleep(Duration::from_millis(rng.u64(50..200))).await;
        if player.uplink.lock().unwrap().connection.is_some() {
            player.move_to(site.cluster.node(gate)).await;
        }
    }
}

async fn keep_stalling(site: &Site, mut rng: Rng) {
    for (from, to) in [("a", "c"), ("c", "a")].into_iter().cycle() {
        sleep(Duration::from_millis(rng.u64(100..200))).await;
        site.cluster.cut_one_way(from, to);
        sleep(Duration::from_millis(1_500)).await;
        site.cluster.heal();
    }
}

async fn start_tour(setup: Setup) -> (Site, Player) {
    let bank = Bank::default();
    let unlimited = |app: App| app.configure(|gate| gate.rooms_per_minute_max = usize::MAX);
    let site = setup.start_with(&unlimited, &|app| with_world(app, &bank)).await;
    let player = Player::connect(&site).await;
    (site, player)
}

#[tokio::test(start_paused = true)]
async fn switches_keep_their_order_while_the_session_changes_gates() {
    for setup in Setup::clusters() {
        for seed in 0..2 {
            let (site, player) = start_tour(setup).await;
            tokio::select! {
                () = tour(&player) => {}
                () = keep_moving(&player, &site, Rng::with_seed(seed)) => unreachable!(),
                never = delay_links(&site.cluster, Rng::with_seed(seed)), if seed > 0 => never,
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn switches_keep_their_order_while_a_link_stalls() {
    for setup in Setup::clusters() {
        let (site, player) = start_tour(setup).await;
        tokio::select! {
            () = tour(&player) => {}
            () = keep_stalling(&site, Rng::with_seed(0)) => unreachable!(),
        }
    }
}
