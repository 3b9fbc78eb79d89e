//! Which calls wait while a handler seats their session, and which don't.

use std::time::Duration;

use dunlin::{App, RoomLeft, RoomLost, TestCluster};
use tokio::time::{Instant, sleep};

use super::world::{self, Trip, Welcome, connect_plain, locate};
use super::{Setup, Topology};

#[tokio::test(start_paused = true)]
async fn only_calls_to_the_same_service_wait_for_a_seating() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let client = connect_plain(&site.gate).await;
        client.notify("Master.send_later", Trip { loading_ms: 3_000, ..Trip::to(1) }).await.unwrap();
        client.expect::<Welcome>().await.unwrap();

        let began = Instant::now();
        client.request_raw("Lobby.who", "").await.unwrap();
        assert!(began.elapsed() < Duration::from_millis(100));
        assert_eq!(locate(&client, "Scene.locate").await, "1");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deferred_response_can_wait_for_the_next_call_of_its_client() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let client = connect_plain(&site.gate).await;

        // The second route names the scene without entering it.
        for route in ["Master.send", "Master.observe"] {
            let began = Instant::now();
            client.notify(route, Trip::to(1)).await.unwrap();
            client.expect::<Welcome>().await.unwrap();
            assert_eq!(locate(&client, "Scene.locate").await, "1");
            assert!(began.elapsed() < Duration::from_secs(1), "{route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_part_of_a_seating_reaches_the_previous_room() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let client = connect_plain(&site.gate).await;
        client.request::<()>("Scene.enter", Trip::to(1)).await.unwrap();
        client.expect::<Welcome>().await.unwrap();

        client.notify("Master.transfer", Trip::to(2)).await.unwrap();
        assert_eq!(client.expect::<Welcome>().await.unwrap().0, 1);
        assert_eq!(locate(&client, "Scene.locate").await, "2");
    }
}

#[tokio::test(start_paused = true)]
async fn leaving_a_room_does_not_undo_a_quick_return_to_it() {
    for setup in Setup::clusters() {
        let site = setup.start(&|app| app.configure(|gate| gate.rooms_per_minute_max = usize::MAX)).await;
        let client = connect_plain(&site.gate).await;

        // Some of these scenes share a node with the master, whose call delays the gate's order to leave.
        for home in 0..12 {
            client.request::<()>("Master.tour", [home, 100 + home, home].map(Trip::to)).await.unwrap();
            sleep(Duration::from_millis(100)).await;
            assert_eq!(locate(&client, "Scene.locate").await, home.to_string());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn leaving_a_room_does_not_undo_a_return_that_is_still_running() {
    for setup in Setup::clusters() {
        let site = setup.start(&|app| app.configure(|gate| gate.rooms_per_minute_max = usize::MAX)).await;
        let client = connect_plain(&site.gate).await;

        for home in 0..12 {
            client.request::<()>("Master.send", Trip::to(home)).await.unwrap();
            client.request::<()>("Master.bounce", [100 + home, home].map(Trip::to)).await.unwrap();
            sleep(Duration::from_millis(100)).await;
            assert_eq!(locate(&client, "Scene.locate").await, home.to_string());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_seating_that_outlives_its_link_does_not_take_the_next_seat() {
    let mut cluster = TestCluster::new();
    cluster.start("host", world::add_to(App::for_tests())).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let client = cluster.connect("gate").await.unwrap();
    client.notify("Master.send_later", Trip { loading_ms: 9_000, ..Trip::to(1) }).await.unwrap();
    client.expect::<Welcome>().await.unwrap();

    cluster.cut("gate", "host");
    sleep(Duration::from_secs(4)).await;
    cluster.heal();
    cluster.settle().await;
    client.request::<()>("Scene.enter", Trip::to(2)).await.unwrap();

    sleep(Duration::from_secs(5)).await;
    assert_eq!(client.expect::<RoomLeft>().await.ok(), None);
    assert_eq!(locate(&client, "Scene.locate").await, "2");
}

#[tokio::test(start_paused = true)]
async fn a_client_learns_that_an_abandoned_entry_was_undone() {
    async fn give_up(session: dunlin::Session) -> dunlin::Result<bool> {
        let entered =
            tokio::time::timeout(Duration::from_millis(5), session.call::<()>("Scene.enter", &Trip::to(1)))
                .await;
        Ok(entered.is_ok())
    }

    for setup in Setup::all().filter(|setup| setup.topology == Topology::OneNode) {
        let site = setup.start(&|app| app.route("Gate.give_up", give_up)).await;
        let client = site.gate.connect_with(dunlin::ClientConfig::default()).await.unwrap();

        assert!(!client.request::<bool>("Gate.give_up", ()).await.unwrap());
        client.expect::<RoomLost>().await.unwrap();
        assert_eq!(locate(&client, "Scene.locate").await, "error 409");
    }
}
