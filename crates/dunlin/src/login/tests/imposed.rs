//! Logouts that the client hasn't asked for, and the calls that it sent before it learned of them.

use dunlin_wire::login::{CONFIRM_ROUTE, encode_confirmation};

use super::*;
use crate::RouteOptions;

const SECOND: Duration = Duration::from_secs(1);

/// `Desk.hand_over` replaces the user a second after it has returned, and `Desk.doze` takes two seconds.
/// `Desk.hand_over_concurrently` is the concurrent version of `Desk.hand_over`.
fn desk(app: App) -> App {
    let hand_over = |session: Session| async move {
        tokio::spawn(async move {
            sleep(SECOND).await;
            session.unbind();
            session.bind("bob").await.unwrap();
        });
        Ok(())
    };
    let doze = |_session: Session| async move {
        sleep(2 * SECOND).await;
        Ok(())
    };
    let who = |session: Session| async move { Ok(json!({ "uid": session.uid().as_deref() })) };
    app.route("Desk.hand_over", hand_over)
        .route_with("Desk.hand_over_concurrently", RouteOptions::default().concurrent(), hand_over)
        .route("Desk.doze", doze)
        .route("Desk.who", who)
}

async fn confirming_tab(node: &Node) -> Tab {
    let mut tab = Tab::newest();
    tab.caps.push("user/3");
    tab.connect(node, json!({ "guest": true })).await;
    tab.request("Me.login", json!("ann")).await;
    tab
}

async fn confirm(tab: &mut Tab, logout: u32) {
    let head = MessageHead::Notify { route: Route::Name(CONFIRM_ROUTE.into()) };
    let mut packet = Vec::new();
    dunlin_wire::encode_data_packet(&head, false, &encode_confirmation(logout), 1 << 20, &mut packet)
        .unwrap();
    tab.send(&packet).await;
}

/// Returns the response to an earlier request, and drops everything before it.
async fn response_to(tab: &mut Tab, request: u64) -> Value {
    loop {
        let (PacketKind::Data, body) = tab.packet().await.unwrap() else { continue };
        tab.received += 1;
        let message = dunlin_wire::decode_message(&body).unwrap();
        if matches!(message.head, MessageHead::Response { id, .. } if id == request) {
            return serde_json::from_slice(message.payload).unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn calls_fail_until_the_client_confirms_the_logout() {
    let app = desk(gate(Resume::default()));
    let node = started(&app).await;
    let mut tab = confirming_tab(&node).await;
    tab.request("Desk.hand_over", Value::Null).await;
    sleep(2 * SECOND).await;

    assert_eq!(tab.me().await["details"]["reason"], "logged_out");
    assert_eq!(tab.pushes.last().unwrap().1["confirm"], 1);

    confirm(&mut tab, 2).await;
    assert_eq!(tab.me().await["code"], 409, "that logout doesn't exist");
    confirm(&mut tab, 1).await;
    assert_eq!(tab.me().await["uid"], "bob");
}

#[tokio::test(start_paused = true)]
async fn client_that_calls_without_confirming_is_asked_again_once_a_second() {
    let app = desk(gate(Resume::default()));
    let node = started(&app).await;
    let mut tab = confirming_tab(&node).await;
    session_of(&node, "ann").unbind();

    for requests in 1..=2 {
        for _ in 0..3 {
            assert_eq!(tab.me().await["code"], 409);
        }
        assert_eq!(tab.pushes.iter().filter(|(_, state)| state["confirm"] == 1).count(), requests);
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn queued_call_of_any_client_does_not_start_as_the_next_user() {
    let app = desk(gate(Resume::default()));
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;
    tab.request("Desk.hand_over", Value::Null).await;

    tab.send_request(2, "Desk.doze", Value::Null).await;
    tab.send_request(3, "Desk.who", Value::Null).await;
    assert_eq!(response_to(&mut tab, 3).await["code"], 409);
    assert_eq!(tab.me().await["uid"], "bob", "this client sends no confirmation");
}

#[tokio::test(start_paused = true)]
async fn task_of_a_concurrent_call_imposes_its_logout_while_another_call_runs() {
    let app = desk(gate(Resume::default()));
    let node = started(&app).await;
    let mut tab = confirming_tab(&node).await;

    tab.send_request(2, "Desk.doze", Value::Null).await;
    tab.send_request(3, "Desk.hand_over_concurrently", Value::Null).await;
    tab.send_request(4, "Desk.who", Value::Null).await;
    assert_eq!(response_to(&mut tab, 4).await["code"], 409);
}

#[tokio::test(start_paused = true)]
async fn confirmation_does_not_release_the_calls_that_precede_it() {
    let app = desk(gate(Resume::default()));
    let node = started(&app).await;
    let mut tab = confirming_tab(&node).await;
    tab.request("Desk.hand_over", Value::Null).await;
    tab.send_request(2, "Desk.doze", Value::Null).await;
    sleep(SECOND + SECOND / 2).await;

    tab.send_request(3, "Desk.who", Value::Null).await;
    confirm(&mut tab, 1).await;
    tab.send_request(4, "Desk.who", Value::Null).await;
    assert_eq!(response_to(&mut tab, 3).await["code"], 409);
    assert_eq!(response_to(&mut tab, 4).await["uid"], "bob");
}

#[tokio::test(start_paused = true)]
async fn call_behind_the_clients_own_switch_needs_no_confirmation() {
    let app = desk(gate(Resume::default()));
    let node = started(&app).await;
    let mut tab = confirming_tab(&node).await;

    tab.send_request(2, "Me.switch", json!("bob")).await;
    tab.send_request(3, "Desk.who", Value::Null).await;
    assert_eq!(response_to(&mut tab, 3).await["uid"], "bob");
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn backends_logout_stops_its_queued_calls_and_stays_unconfirmed_across_a_move() {
    let mut cluster = gates::two_gates(|| gate(Resume::default())).await;
    cluster.start("backend", desk(App::for_tests())).await.unwrap();
    let guest = json!({ "guest": true });
    let mut tab = confirming_tab(cluster.node("one")).await;
    tab.request("Desk.hand_over", Value::Null).await;

    tab.send_request(2, "Desk.doze", Value::Null).await;
    tab.send_request(3, "Desk.who", Value::Null).await;
    assert_eq!(response_to(&mut tab, 3).await["code"], 409);

    assert_eq!(tab.connect(cluster.node("two"), guest.clone()).await["sys"]["login"]["confirm"], 1);
    assert_eq!(tab.me().await["code"], 409);
    confirm(&mut tab, 1).await;
    assert_eq!(tab.me().await["uid"], "bob");

    assert_eq!(tab.connect(cluster.node("one"), guest).await["sys"]["login"]["confirm"], Value::Null);
    assert_eq!(tab.me().await["uid"], "bob");
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn task_of_a_backends_concurrent_call_imposes_its_logout() {
    let mut cluster = gates::two_gates(|| gate(Resume::default())).await;
    cluster.start("backend", desk(App::for_tests())).await.unwrap();
    let mut tab = confirming_tab(cluster.node("one")).await;
    tab.request("Desk.hand_over_concurrently", Value::Null).await;
    sleep(2 * SECOND).await;

    assert_eq!(tab.me().await["code"], 409);
    confirm(&mut tab, 1).await;
    assert_eq!(tab.me().await["uid"], "bob");
}
