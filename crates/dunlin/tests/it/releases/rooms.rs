//! The rules for rooms that the defaults of a release have changed.

use std::time::Duration;

use dunlin::Defaults::{V0_1_4, V0_1_5};
use dunlin::{App, RoomOpened};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::rooms::matches::{Bout, logged_in, player, seats, wait, with_login};
use crate::rooms::openings::{NewDatabase, Pond, enters, user};
use crate::rooms::stored::Shelf;
use crate::rooms::turns::{Chess, seated};
use crate::support::Journal;
use crate::sync::failures::Mill;
use crate::variants::Release;

fn bouts(release: Release, shelf: &Shelf, journal: &Journal) -> App {
    with_login(release.app()).rooms::<Bout>().state(journal.clone()).room_store(shelf.clone())
}

#[tokio::test(start_paused = true)]
async fn a_room_does_not_pace_its_clients_before_0_1_4() {
    for release in Release::all() {
        let app = bouts(release, &Shelf::default(), &Journal::default());
        let ann = player(app.connect().await.unwrap(), "ann").await;

        let pace_ms = ann.expect::<RoomOpened>().await.unwrap().pace_ms;
        assert_eq!(pace_ms, if release.predates(V0_1_4) { None } else { Some(2_000) });
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_gives_up_the_seats_before_0_1_4() {
    for release in Release::all() {
        let (shelf, journal) = (Shelf::default(), Journal::default());
        let app = bouts(release, &shelf, &journal);
        let _ann = player(app.connect().await.unwrap(), "ann").await;
        assert!(app.local().await.unwrap().stop().await.is_clean);
        wait(45).await;

        let app = bouts(release, &shelf, &journal);
        let (_, expected_users) = seats(&logged_in(app.connect().await.unwrap(), "bob").await).await;
        if release.predates(V0_1_4) {
            assert_eq!((journal.entries(), expected_users), (vec!["ann Ended".to_owned()], vec![]));
        } else {
            assert_eq!((journal.entries(), expected_users), (vec![], vec!["ann".to_owned()]));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_during_a_turn_keeps_the_seats_with_any_defaults() {
    for release in Release::all() {
        let journal = Journal::default();
        let app =
            with_login(release.app()).rooms::<Chess>().state(journal.clone()).room_store(Shelf::default());
        let _ann = seated(&app, "ann").await;

        assert!(app.local().await.unwrap().stop().await.is_clean);
        assert_eq!(journal.entries(), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_tick_changes_neither_the_status_nor_the_value_before_0_1_4() {
    for release in Release::all() {
        let app = release.app().rooms::<Mill>();
        let ann = app.connect().await.unwrap();
        let mut mill = ann.sync::<Value>("Mill.enter", "brook");
        mill.changed().await.unwrap();
        ann.request::<()>("Mill.jam", 30).await.unwrap();

        let value = mill.wait_for(|value| value["failures_left"] == 15).await.unwrap();
        assert_eq!(mill.is_live(), release.predates(V0_1_4));
        assert_eq!(value == json!({ "failures_left": 15 }), release.predates(V0_1_4), "{value}");
    }
}

#[tokio::test(start_paused = true)]
async fn reconnecting_resets_the_limit_on_openings_before_0_1_5() {
    for release in Release::all() {
        let app = with_login(release.app()).rooms::<Pond>().room_store(Shelf::default());
        for key in 0..10 {
            assert!(enters(&user(&app, "ann").await, &key.to_string()).await);
        }

        assert_eq!(enters(&user(&app, "ann").await, "one more").await, release.predates(V0_1_5));
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_server_starts_without_its_store_before_0_1_5() {
    for release in Release::all() {
        let began = Instant::now();
        let store = NewDatabase { ready_at: began + Duration::from_millis(4_500) };
        let app = with_login(release.app()).rooms::<Pond>().room_store(store);

        let ann = user(&app, "ann").await;
        assert_eq!(began.elapsed().as_secs(), if release.predates(V0_1_5) { 0 } else { 5 });
        assert_eq!(enters(&ann, "pond").await, !release.predates(V0_1_5));
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_turn_expires_during_an_outage_before_0_1_5() {
    use crate::rooms::blackouts::Change::{Cut, Mend};
    use crate::rooms::blackouts::{BOTH, DUEL, assert_expiry_in};

    for release in Release::all() {
        let app = || release.app().configure(|gate| gate.resume = Some(dunlin::Resume::default()));
        let second = if release.predates(V0_1_5) { 10 } else { 23 };
        assert_expiry_in(&app, DUEL, &[(2.5, Cut(BOTH)), (15.5, Mend(BOTH))], second).await;
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_turn_expires_while_a_balancer_hangs_before_0_1_6() {
    use crate::rooms::blackouts::Change::{Hang, Mend};
    use crate::rooms::blackouts::{BOTH, DUEL, assert_expiry_in};

    for release in Release::all() {
        let app = || release.app().configure(|gate| gate.resume = Some(dunlin::Resume::default()));
        let second = if release.predates(dunlin::Defaults::V0_1_6) { 10 } else { 19 };
        assert_expiry_in(&app, DUEL, &[(0.5, Hang(BOTH)), (13.5, Mend(BOTH))], second).await;
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn rooms_do_not_move_to_a_new_node_before_0_1_4() {
    for release in Release::all() {
        let (shelf, journal) = (Shelf::default(), Journal::default());
        let mut cluster = dunlin::TestCluster::new();
        cluster.start("old", bouts(release, &shelf, &journal)).await.unwrap();
        let mut players = Vec::new();
        for key in 0..8 {
            let client = logged_in(cluster.connect("old").await.unwrap(), &format!("player {key}")).await;
            client.request::<u32>("Bout.enter", key.to_string()).await.unwrap();
            players.push(client);
        }

        cluster.start("new", bouts(release, &shelf, &journal)).await.unwrap();
        wait(90).await;
        assert_eq!(cluster.node("new").open_rooms().is_empty(), release.predates(V0_1_4));
    }
}
