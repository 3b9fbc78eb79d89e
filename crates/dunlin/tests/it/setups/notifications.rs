//! The sender learns of a notification that didn't run, on one node and on a cluster alike.

use std::time::Duration;

use dunlin::service::{Call, Next, RateLimit, from_fn};
use dunlin::{App, ClientConfig, Error, LocalClient, Msg, Result, SessionGap};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::world::{Trip, connect_plain};
use super::{Player, Setup};

/// Adds routes whose handlers succeed, fail and panic, and one that a layer rejects.
fn add_desk(app: App) -> App {
    let guard = |call: Call, next: Next| async move {
        if call.route() == "Desk.guarded" {
            return Err(Error::forbidden("staff only"));
        }
        next.run(call).await
    };

    app.layer(from_fn(guard))
        .notify_route("Desk.count", |Msg(_number): Msg<u32>| async {})
        .notify_route("Desk.guarded", || async {})
        .notify_route("Desk.decline", || async { Result::<()>::Err(Error::conflict("not now")) })
        .notify_route("Desk.panic", panic_now)
}

async fn panic_now() {
    panic!("on purpose");
}

/// Waits for any gap notices, and returns their reasons.
async fn gaps(client: &LocalClient) -> Vec<String> {
    sleep(Duration::from_secs(3)).await;
    let pushes = std::iter::from_fn(|| client.try_push()).filter(|push| push.route == "$session.gap");
    pushes.map(|push| serde_json::from_slice::<SessionGap>(&push.body).unwrap().reason).collect()
}

/// Each cause of a lost notification, with a route and a payload that meet it.
fn lost_notifications() -> [(&'static str, &'static str, Value); 7] {
    [
        ("an unknown service", "Gone.say", json!(1)),
        ("an unknown method", "Desk.gone", json!(1)),
        ("an unreadable payload", "Desk.count", json!("one")),
        ("a layer's rejection", "Desk.guarded", json!(1)),
        ("a panic", "Desk.panic", json!(1)),
        ("no seat", "Scene.finish", json!("end")),
        ("a rejected entry", "Scene.enter", json!(Trip { is_rejected: true, ..Trip::to(1) })),
    ]
}

#[tokio::test(start_paused = true)]
async fn each_notification_that_does_not_run_causes_a_gap() {
    for setup in Setup::all() {
        let site = setup.start_with(&|app| app, &add_desk).await;
        let client = site.gate.connect_with(ClientConfig::default()).await.unwrap();

        for (cause, route, payload) in lost_notifications() {
            client.notify_raw(route, payload.to_string()).await.unwrap();
            assert_eq!(gaps(&client).await, [SessionGap::NOTIFICATION], "{cause}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_ran_a_request_and_an_acknowledgment_cause_no_gap() {
    for setup in Setup::all() {
        let site = setup.start_with(&|app| app, &add_desk).await;
        let client = site.gate.connect_with(ClientConfig::default()).await.unwrap();

        for route in ["Desk.count", "Desk.decline", "Scene.$ack", "Gone.$ack"] {
            client.notify_raw(route, "1").await.unwrap();
        }
        client.request_raw("Desk.guarded", "1").await.unwrap_err();
        assert_eq!(gaps(&client).await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_over_its_rate_limit_receives_one_gap_per_second() {
    for setup in Setup::all() {
        let limited = |app| add_desk(app).layer(RateLimit::per_session(1, Duration::from_secs(60)));
        let site = setup.start_with(&|app| app, &limited).await;
        let client = site.gate.connect_with(ClientConfig::default()).await.unwrap();

        for _ in 0..250 {
            client.notify_raw("Desk.count", "1").await.unwrap();
            sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(gaps(&client).await, [SessionGap::NOTIFICATION; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_plain_client_stays_connected_and_receives_nothing() {
    for setup in Setup::all() {
        let site = setup.start_with(&|app| app, &add_desk).await;
        let client = connect_plain(&site.gate).await;

        for (_, route, payload) in lost_notifications() {
            client.notify_raw(route, payload.to_string()).await.unwrap();
        }
        assert_eq!(gaps(&client).await, [""; 0]);
        client.request::<()>("Scene.enter", Trip::to(2)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_gap_follows_a_session_whose_gate_stops_before_it_is_due() {
    for setup in Setup::clusters() {
        let resumable = |app: App| app.configure(|gate| gate.resume = Some(dunlin::Resume::default()));
        let mut site = setup.start(&resumable).await;
        let mut player = Player::connect(&site).await;

        player.client.notify("Gone.say", &1).await.unwrap();
        player.move_to(site.cluster.node("b")).await;
        sleep(Duration::from_millis(100)).await;
        site.cluster.stop("a").await;
        assert_eq!(player.received().await, ["$session.gap"]);
    }
}
