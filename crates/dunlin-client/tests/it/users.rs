//! Changes of user that need a scripted gate. `dunlin-tests` runs each kind of call against real ones.

use std::future::ready;
use std::time::Duration;

use dunlin_client::{Client, ClientBuilder, RenewError, RequestError};
use dunlin_wire::PacketKind;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::script::Gate;

const SECOND: Duration = Duration::from_secs(1);

fn with_tokens(builder: ClientBuilder) -> ClientBuilder {
    builder.user_with(|| ready(Ok(json!("token"))))
}

fn new_session(tag: &str) -> Value {
    let login = json!({ "user_tag": tag, "by_handler": false, "serial": 1, "renew": "request" });
    json!({ "code": 200, "sys": { "resume": { "token": "T" }, "login": login } })
}

async fn connect_as_ann(configure: impl FnOnce(ClientBuilder) -> ClientBuilder) -> (Gate, Client) {
    let (mut gate, client) = Gate::connect(configure).await;
    gate.cut().await;
    gate.accept(new_session("ann")).await;
    sleep(SECOND).await;
    (gate, client)
}

/// Starts a request, and waits until it's sent or queued.
async fn buy(client: &Client) -> JoinHandle<Result<Value, RequestError>> {
    let client = client.clone();
    let task = tokio::spawn(async move { client.request("Shop.buy", &()).await });
    sleep(SECOND).await;
    task
}

#[tokio::test(start_paused = true)]
async fn calls_on_both_sides_of_a_stopping_gate_end_with_their_user() {
    let (mut gate, client) = connect_as_ann(with_tokens).await;
    let sent = buy(&client).await;
    gate.send(PacketKind::Kick, json!({ "away_ms": 0 })).await;
    sleep(SECOND).await;
    let queued = buy(&client).await;

    gate.accept(new_session("bob")).await;
    // The script closes its previous connection at the same moment.
    assert!(matches!(sent.await.unwrap(), Err(RequestError::UserChanged | RequestError::Disconnected)));
    assert!(matches!(queued.await.unwrap(), Err(RequestError::UserChanged)));
    assert!(gate.call().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn server_without_login_reports_receives_a_guests_calls_but_not_a_users() {
    let (mut gate, client) = Gate::connect(with_tokens).await;
    gate.cut().await;
    sleep(SECOND).await;
    let kept = buy(&client).await;
    gate.welcome(json!({})).await;
    gate.respond(json!(7)).await;
    assert_eq!(kept.await.unwrap().unwrap(), 7);

    let (mut gate, client) = connect_as_ann(with_tokens).await;
    gate.cut().await;
    sleep(SECOND).await;
    let discarded = buy(&client).await;
    gate.welcome(json!({})).await;
    assert!(matches!(discarded.await.unwrap(), Err(RequestError::UserChanged)));
}

#[tokio::test(start_paused = true)]
async fn automatic_renewals_conflict_starts_a_login_that_is_manual_until_it_is_admitted() {
    let (mut gate, client) = connect_as_ann(with_tokens).await;
    let sent = buy(&client).await;
    gate.call().await.unwrap();
    gate.push("$login.expires", json!({ "in_ms": 4_000 })).await;
    gate.reject(409, "").await;
    assert!(matches!(sent.await.unwrap(), Err(RequestError::UserChanged)));

    for response in [json!({ "code": 503 }), new_session("bob")] {
        gate.accept(response).await;
        assert_eq!(gate.hello["sys"]["manual"], true);
        assert_eq!(gate.hello["sys"].get("resume"), None);
    }
    assert!(gate.call().await.is_none());

    gate.new_session().await;
    assert_eq!(gate.hello["sys"]["manual"], false);
}

#[tokio::test(start_paused = true)]
async fn conflict_behind_a_full_push_queue_ends_a_session_that_is_about_to_move() {
    let (mut gate, client) =
        connect_as_ann(|builder| with_tokens(builder).push_queue(1).push_backpressure()).await;
    let _unread = client.subscribe("news");
    let rejecting = async {
        sleep(SECOND).await;
        // The client receives all of these in one read.
        gate.send(PacketKind::Kick, json!({ "away_ms": 0, "resume": true })).await;
        gate.push("news", json!(1)).await;
        gate.push("news", json!(2)).await;
        gate.reject(409, "").await;
    };

    let (outcome, ()) = tokio::join!(client.renew_login(), rejecting);
    assert!(matches!(outcome, Err(RenewError::Request(RequestError::UserChanged))), "{outcome:?}");
    gate.accept(new_session("bob")).await;
    assert_eq!(gate.hello["sys"].get("resume"), None);
}

#[tokio::test(start_paused = true)]
async fn conflict_starts_a_session_with_the_rejected_data_of_a_client_with_a_fixed_login() {
    let (mut gate, client) = connect_as_ann(|builder| builder.user(json!("ann"))).await;
    let (outcome, ()) = tokio::join!(client.renew_login_with(json!("bob")), gate.reject(409, ""));
    assert!(matches!(outcome, Err(RequestError::UserChanged)), "{outcome:?}");

    gate.accept(new_session("bob")).await;
    assert_eq!((&gate.hello["user"], gate.hello["sys"].get("resume")), (&json!("bob"), None));
}

#[tokio::test(start_paused = true)]
async fn renewal_that_waits_for_its_token_is_not_sent_in_the_next_users_session() {
    let slow_token = || async {
        sleep(5 * SECOND).await;
        Ok(json!("token"))
    };
    let (mut gate, client) = connect_as_ann(|builder| builder.user_with(slow_token)).await;
    gate.cut().await;
    sleep(SECOND).await;

    let (outcome, ()) = tokio::join!(client.renew_login(), gate.accept(new_session("bob")));
    assert!(matches!(outcome, Err(RenewError::Request(RequestError::UserChanged))));
    assert!(gate.call().await.is_none());
}

/// Connects a client whose user a handler has logged in.
async fn log_in_as_ann() -> (Gate, Client) {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    gate.cut().await;
    gate.accept(json!({ "code": 200, "sys": { "login": handlers_login("ann", 1) } })).await;
    sleep(SECOND).await;
    (gate, client)
}

fn handlers_login(tag: &str, serial: u64) -> Value {
    json!({ "user_tag": tag, "by_handler": true, "serial": serial })
}

#[tokio::test(start_paused = true)]
async fn calls_behind_a_login_are_sent_even_if_its_tag_overtakes_them() {
    let (mut gate, client) = log_in_as_ann().await;
    client.notify("Account.switch", &"bob").await.unwrap();
    // These exceed the connection's buffers, so the last ones stay in the client's queue.
    for _ in 0..20 {
        client.notify("Chat.say", &"x".repeat(20_000)).await.unwrap();
    }

    assert_eq!(gate.call().await.unwrap().route, "Account.switch");
    gate.push("$login.user", handlers_login("bob", 2)).await;
    sleep(SECOND).await;

    for _ in 0..20 {
        assert_eq!(gate.call().await.unwrap().route, "Chat.say");
    }
}

#[tokio::test(start_paused = true)]
async fn no_call_from_before_an_imposed_logout_follows_its_confirmation() {
    let (mut gate, client) = log_in_as_ann().await;
    // These exceed the connection's buffers, so the last ones stay in the client's queue.
    for _ in 0..20 {
        client.notify("Chat.say", &"x".repeat(20_000)).await.unwrap();
    }

    gate.push("$login.user", json!({ "user_tag": "", "serial": 2, "confirm": 1 })).await;
    sleep(SECOND).await;
    client.notify("Shop.browse", &()).await.unwrap();

    let mut call = gate.call().await.unwrap();
    while call.route == "Chat.say" {
        call = gate.call().await.unwrap();
    }
    assert_eq!((call.route.as_str(), call.body), ("$login.confirm", json!({ "logout": 1 })));
    assert_eq!(gate.call().await.unwrap().route, "Shop.browse");
}

#[tokio::test(start_paused = true)]
async fn call_is_not_retried_after_a_handler_has_changed_the_user() {
    let (mut gate, client) = log_in_as_ann().await;
    let find =
        client.retry_while_full(60 * SECOND, || client.request::<_, Value>("Duel.find", &()), |_, _| {});
    let switch = async {
        gate.reject(529, "node_full").await;
        gate.push("$login.user", handlers_login("bob", 2)).await;
    };

    let (result, ()) = tokio::join!(find, switch);
    assert!(matches!(result, Err(RequestError::UserChanged)), "{result:?}");
}
