//! Reconnects after lost connections, and none after permanent rejections.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use dunlin_client::{CloseReason, Reconnect, RequestError, State};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::script::Gate;
use crate::server::{Behaviour, Seen, Server};

const SOON: Reconnect = Reconnect::full_jitter(Duration::from_millis(1), Duration::from_millis(20));

async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), future).await.expect("in time")
}

#[tokio::test]
async fn client_reconnects_and_its_subscriptions_continue() {
    for (behaviour, scheme) in [(Behaviour::WEBSOCKET, "ws"), (Behaviour::TCP, "tcp")] {
        let server = Server::start(behaviour).await;
        let client = server.client(scheme).reconnect(SOON).connect().await.unwrap();
        let mut ticks = client.subscribe("onTick");
        let mut states = client.watch_state();
        for connection in 2..5 {
            let error = client.request_raw("Bye.drop", "").await.unwrap_err();
            assert!(matches!(error, RequestError::Disconnected), "{error:?}");
            let is_back =
                |state| matches!(state, State::Connected { connection: number } if number == connection);
            while !is_back(within(states.changed()).await.unwrap()) {}
            client.request::<_, ()>("Push.many", &1).await.unwrap();
            assert!(within(ticks.recv()).await.is_some());
        }
        client.close().await;
        while within(states.changed()).await.is_some() {}
    }
}

#[tokio::test]
async fn state_contains_the_reason_of_a_lost_connection() {
    let server = Server::start(Behaviour::WEBSOCKET).await;
    // Slow enough to observe the state in between.
    let slow = Reconnect::full_jitter(Duration::from_secs(10_000_000), Duration::from_secs(10_000_000));
    let client = server.client("ws").reconnect(slow).connect().await.unwrap();
    let mut states = client.watch_state();
    client.request_raw("Bye.drop", "").await.unwrap_err();
    let state = within(states.changed()).await.unwrap();
    let State::Reconnecting { reason, attempt: 1, .. } = state else { panic!("{state:?}") };
    assert!(matches!(reason, CloseReason::ByServer { code: None, .. }), "{reason:?}");
    let error = within(client.request_raw("Echo.echo", "")).await.unwrap_err();
    assert!(matches!(error, RequestError::NotConnected) && error.is_unsent(), "{error:?}");
    within(client.close()).await;
    assert!(matches!(client.state(), State::Closed { reason: CloseReason::ByUs }));
}

#[tokio::test(start_paused = true)]
async fn rejected_login_is_retried_after_the_time_that_it_names_and_ten_minutes_at_most() {
    let (mut gate, _client) = Gate::connect(|builder| builder).await;
    gate.cut().await;
    let mut wait_s: u64 = 0;
    for (named, next_wait_s) in
        [(json!(4), 4), (json!(null), 0), (json!(1e300), 600), (json!(-1), 0), (json!("4"), 0), (json!(0), 0)]
    {
        let began = Instant::now();
        // The gate waits for 100 seconds at most.
        sleep(Duration::from_secs(wait_s.saturating_sub(50))).await;
        gate.accept(json!({ "code": 429, "user": { "retry_after_s": named } })).await;
        assert_eq!(began.elapsed().as_secs(), wait_s, "before {named}");
        wait_s = next_wait_s;
    }
}

#[tokio::test]
async fn user_data_is_obtained_for_each_connection_and_errors_are_retried() {
    let mut server = Server::start(Behaviour::WEBSOCKET).await;
    let asked = Arc::new(AtomicU32::new(0));
    let builder = server.client("ws").reconnect(SOON).user_with(move || {
        let number = asked.fetch_add(1, Ordering::Relaxed);
        async move {
            match number {
                1 => Err("no token at the moment".into()),
                number => Ok(json!({ "token": number })),
            }
        }
    });
    let client = builder.connect().await.unwrap();
    client.request_raw("Bye.drop", "").await.unwrap_err();
    for number in [0, 2] {
        let user = server.wait_for(|seen| match seen {
            Seen::Handshake { user, .. } => Some(user),
            _ => None,
        });
        assert_eq!(user.await, json!({ "token": number }));
    }
}

#[tokio::test]
async fn headers_are_obtained_for_each_connection() {
    let mut server = Server::start(Behaviour::WEBSOCKET).await;
    let asked = Arc::new(AtomicU32::new(0));
    let builder = server.client("ws").reconnect(SOON).header_with("User-Agent", move || {
        let number = asked.fetch_add(1, Ordering::Relaxed);
        async move { Ok(format!("bot/{number}")) }
    });
    let client = builder.connect().await.unwrap();
    client.request_raw("Bye.drop", "").await.unwrap_err();
    for expected in ["bot/0", "bot/1"] {
        let user = server.wait_for(|seen| match seen {
            Seen::Upgrade { user_agent, .. } => user_agent,
            _ => None,
        });
        assert_eq!(user.await, expected);
    }
}

#[tokio::test]
async fn client_gives_up_after_the_maximum_of_attempts() {
    let mut server = Server::start(Behaviour::TCP).await;
    let client = server.client("tcp").reconnect(SOON.attempts_max(3)).connect().await.unwrap();
    server.wait_for(|seen| matches!(seen, Seen::Handshake { .. }).then_some(())).await;
    server.stop().await;
    let reason = within(client.closed()).await;
    assert!(matches!(reason, CloseReason::GaveUp { attempts: 3, .. }), "{reason:?}");
}

#[tokio::test]
async fn short_connections_count_as_failed_attempts() {
    let server = Server::start(Behaviour { is_brief: true, ..Behaviour::TCP }).await;
    let policy = Reconnect::full_jitter(Duration::from_millis(1), Duration::from_secs(1000)).attempts_max(3);
    let client = server.client("tcp").reconnect(policy).connect().await.unwrap();
    let reason = within(client.closed()).await;
    assert!(matches!(reason, CloseReason::ByServer { code: None, .. }), "{reason:?}");
}

#[tokio::test]
async fn client_that_stays_in_a_room_enters_it_again_when_it_may_have_left() {
    let server = Server::start(Behaviour::WEBSOCKET).await;
    let client = server.client("ws").reconnect(SOON).connect().await.unwrap();
    let (entered, mut responses) = tokio::sync::mpsc::unbounded_channel();
    let stay = client.stay("Table.join", "pond", move |response: Result<String, _>| {
        entered.send(response.unwrap()).unwrap();
    });
    assert_eq!(within(responses.recv()).await.unwrap(), "pond", "the first answer has the code 503");
    let lose = async |service| {
        client.request::<_, ()>("Push.lost", &json!({ "service": service, "room": "pond" })).await.unwrap();
    };
    lose("Chat").await;
    lose("Table").await;
    assert_eq!(within(responses.recv()).await.unwrap(), "pond");
    client.request_raw("Bye.drop", "").await.unwrap_err();
    assert_eq!(within(responses.recv()).await.unwrap(), "pond");
    client.request_raw("Echo.echo", "").await.unwrap();
    assert!(responses.try_recv().is_err(), "once for each reason");
    drop(stay);
    assert!(within(responses.recv()).await.is_none());
}

#[tokio::test]
async fn rejected_entry_is_reported_and_not_repeated() {
    let server = Server::start(Behaviour::WEBSOCKET).await;
    let client = server.client("ws").connect().await.unwrap();
    let (entered, mut responses) = tokio::sync::mpsc::unbounded_channel();
    let _stay = client.stay("Echo.fail", "pond", move |response: Result<(), RequestError>| {
        entered.send(response.unwrap_err().server().unwrap().code).unwrap();
    });
    assert_eq!(within(responses.recv()).await, Some(409));
    client.close().await;
    assert_eq!(within(responses.recv()).await, None);
}
