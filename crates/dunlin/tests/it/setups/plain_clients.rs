//! A client that knows only nano's protocol receives no notices, and is never left stranded.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{
    App, ClientConfig, ClientLoss, ClientSys, CloseReason, Error, LocalClient, LocalEnd, Recovery, Session,
    TestCluster,
};
use tokio::time::{sleep, timeout};

use super::world::{Trip, connect_plain, locate};
use super::{Setup, game};

async fn start(gate: App) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("host", game::add_to(App::for_tests())).await.unwrap();
    cluster.start("gate", gate).await.unwrap();
    cluster
}

async fn seated_client(cluster: &TestCluster) -> LocalClient {
    let client = connect_plain(cluster.node("gate")).await;
    client.request::<()>("Master.send", Trip::to(1)).await.unwrap();
    client
}

/// Waits for any loss to show. Returns how the connection has ended, and the routes of the client's notices.
async fn outcome(client: &LocalClient) -> (Option<LocalEnd>, Vec<String>) {
    let end = timeout(Duration::from_secs(20), client.closed()).await.ok();
    let routes = std::iter::from_fn(|| client.try_push()).map(|push| push.route);
    (end, routes.filter(|route| route.starts_with('$')).collect())
}

#[tokio::test(start_paused = true)]
async fn what_the_application_does_on_purpose_disconnects_no_one() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let client = connect_plain(&site.gate).await;

        for how in ["remove", "end"] {
            client.request::<()>("Master.tour", [1, 2].map(Trip::to)).await.unwrap();
            client.request::<()>("Scene.finish", how).await.unwrap();
        }
        assert_eq!(outcome(&client).await, (None, vec![]));

        client.request::<()>("Master.send", Trip::to(3)).await.unwrap();
        client.notify("Scene.finish", "abort").await.unwrap();
        assert_eq!(outcome(&client).await, (Some(LocalEnd::Closed), vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_seat_or_group_disconnects_nano_pomelo_and_pitaya_clients() {
    for is_crash in [true, false] {
        let reasons = Arc::new(Mutex::new(Vec::new()));
        let recorded = reasons.clone();
        let gate = App::for_tests().on_closed(move |_, reason| recorded.lock().unwrap().push(reason.clone()));
        let mut cluster = start(gate).await;

        let mut clients = Vec::new();
        for sys in ["{}", r#"{"protoVersion":0}"#, r#"{"libVersion":"1"}"#] {
            let handshake = format!(r#"{{"sys":{sys}}}"#);
            let sys: ClientSys = dunlin::HandshakeRequest::parse(handshake.as_bytes()).unwrap().sys;
            let config = ClientConfig { sys, ..ClientConfig::default() };

            let in_room = cluster.node("gate").connect_with(config.clone()).await.unwrap();
            in_room.request::<()>("Scene.enter", Trip::to(1)).await.unwrap();
            let in_group = cluster.node("gate").connect_with(config).await.unwrap();
            in_group.request_raw("Lobby.greet", "").await.unwrap();
            clients.extend([in_room, in_group]);
        }
        let bystander = connect_plain(cluster.node("gate")).await;

        if is_crash {
            cluster.kill("host");
        } else {
            cluster.stop("host").await;
        }
        for client in &clients {
            assert_eq!(outcome(client).await, (Some(LocalEnd::Closed), vec![]));
        }
        assert_eq!(outcome(&bystander).await, (None, vec![]));
        assert_eq!(*reasons.lock().unwrap(), vec![CloseReason::Stranded; clients.len()]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_hook_runs_once_for_a_crash_and_can_seat_the_client_again() {
    let losses = Arc::new(Mutex::new(Vec::new()));
    let recorded = losses.clone();
    let gate = App::for_tests().on_client_loss(move |session: Session, loss: ClientLoss| {
        recorded.lock().unwrap().push((loss.seats[0].service.clone(), loss.has_lost_state));
        async move {
            let trip = Trip::to(loss.seats[0].room.parse().unwrap());
            while session.call::<()>("Scene.enter", &trip).await.is_err() {
                sleep(Duration::from_millis(500)).await;
            }
            Ok(Recovery::Handled)
        }
    });
    let mut cluster = start(gate).await;
    let client = seated_client(&cluster).await;
    let own_client = cluster.connect("gate").await.unwrap();
    own_client.request::<()>("Scene.enter", Trip::to(1)).await.unwrap();
    cluster.start("spare", game::add_to(App::for_tests())).await.unwrap();

    cluster.kill("host");
    assert_eq!(outcome(&client).await, (None, vec![]));
    assert_eq!(locate(&client, "Scene.locate").await, "1");
    assert_eq!(*losses.lock().unwrap(), [("Scene".to_owned(), true)]);
    assert_eq!(outcome(&own_client).await.1, ["$room.lost", "$session.gap"]);
}

#[tokio::test(start_paused = true)]
async fn the_hook_sees_that_the_client_has_found_another_seat() {
    let (sender, mut verdicts) = tokio::sync::mpsc::channel(1);
    let gate = App::for_tests().on_client_loss(move |session, loss| {
        let sender = sender.clone();
        async move {
            let at_first = loss.seats[0].is_superseded(&session);
            sleep(Duration::from_secs(1)).await;
            sender.try_send([at_first, loss.seats[0].is_superseded(&session)]).unwrap();
            Ok(Recovery::Handled)
        }
    });
    let cluster = start(gate).await;
    let client = seated_client(&cluster).await;

    client.notify("Scene.finish", "abort").await.unwrap();
    sleep(Duration::from_millis(500)).await;
    client.request::<()>("Scene.enter", Trip::to(2)).await.unwrap();
    assert_eq!(verdicts.recv().await, Some([false, true]));
}

#[tokio::test(start_paused = true)]
async fn a_hook_that_does_not_recover_leaves_no_client_stranded() {
    for behavior in ["declines", "fails", "hangs", "panics"] {
        let gate = App::for_tests().on_client_loss(move |_, _| async move {
            match behavior {
                "declines" => Ok(Recovery::Unhandled),
                "fails" => Err(Error::unavailable("no scene")),
                "hangs" => std::future::pending().await,
                _ => panic!("on purpose"),
            }
        });
        let mut cluster = start(gate).await;
        let client = seated_client(&cluster).await;

        cluster.kill("host");
        assert_eq!(outcome(&client).await, (Some(LocalEnd::Closed), vec![]), "{behavior}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_notification_reaches_the_hook_but_costs_no_connection() {
    let (sender, mut losses) = tokio::sync::mpsc::channel(8);
    let gate = App::for_tests().on_client_loss(move |_, loss| {
        sender.try_send(loss).unwrap();
        async { Ok(Recovery::Unhandled) }
    });
    let mut cluster = start(gate).await;
    let client = connect_plain(cluster.node("gate")).await;

    cluster.stop("host").await;
    client.notify("Master.send", Trip::to(1)).await.unwrap();
    assert_eq!(outcome(&client).await, (None, vec![]));
    assert!(losses.try_recv().unwrap().has_lost_messages);
}
