//! A server that shuts down sends its clients away: requests before, during and after.

use std::time::Duration;

use dunlin_client::{Client, CloseReason, NotifyError, Reconnect, RequestError, State};

use crate::server::{AWAY, Behaviour, Seen, Server, serve};

const SOON: Reconnect = Reconnect::full_jitter(Duration::from_millis(1), Duration::from_millis(20));

async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), future).await.expect("in time")
}

async fn connect(behaviour: Behaviour, reconnect: Option<Reconnect>) -> (Server, Client) {
    let scheme = if behaviour.is_websocket { "ws" } else { "tcp" };
    let server = Server::start(behaviour).await;
    let mut builder = server.client(scheme);
    if let Some(reconnect) = reconnect {
        builder = builder.reconnect(reconnect);
    }
    let client = builder.connect().await.unwrap();
    (server, client)
}

fn number(client: &Client) -> Option<u64> {
    match client.state() {
        State::Connected { connection } => Some(connection),
        _ => None,
    }
}

#[tokio::test]
async fn request_sent_before_the_client_is_sent_away_gets_a_response_and_the_next_one_waits_for_a_new_connection()
 {
    for behaviour in [Behaviour::WEBSOCKET, Behaviour::TCP] {
        let (mut server, client) = connect(behaviour, Some(SOON)).await;
        for round in 1..4 {
            assert_eq!(within(client.request_raw("Away.answer", "late")).await.unwrap(), "late");
            assert_eq!(within(client.request_raw("Echo.echo", "next")).await.unwrap(), "next");
            assert_eq!(number(&client), Some(round + 1));
            server.wait_for(|seen| (seen == Seen::Gone).then_some(())).await;
        }
    }
}

#[tokio::test]
async fn slow_response_does_not_delay_the_next_connection() {
    for behaviour in [Behaviour::WEBSOCKET, Behaviour::TCP] {
        let (_server, client) = connect(behaviour, Some(SOON)).await;
        let waiting = tokio::spawn({
            let client = client.clone();
            async move { client.request_raw("Away.silent", "").await }
        });
        let mut states = client.watch_state();
        while number(&client) != Some(2) {
            within(states.changed()).await.unwrap();
        }
        assert_eq!(within(client.request_raw("Echo.echo", "new")).await.unwrap(), "new");
        assert!(!waiting.is_finished(), "its answer may still come on the old connection");
        client.close().await;
        let error = within(waiting).await.unwrap().unwrap_err();
        assert!(matches!(error, RequestError::Disconnected), "{error:?}");
    }
}

#[tokio::test]
async fn client_without_reconnect_gets_its_response_and_later_requests_are_reported_as_unsent() {
    for behaviour in [Behaviour::WEBSOCKET, Behaviour::TCP] {
        let (_server, client) = connect(behaviour, None).await;
        assert_eq!(within(client.request_raw("Away.answer", "late")).await.unwrap(), "late");
        let error = within(client.request_raw("Echo.echo", "")).await.unwrap_err();
        assert!(error.is_unsent(), "{error:?}");
        let reason = within(client.closed()).await;
        assert!(matches!(reason, CloseReason::SentAway { within } if within == AWAY), "{reason:?}");
        let error = client.notify_raw("Echo.echo", "").await.unwrap_err();
        assert!(matches!(error, NotifyError::Closed { .. }), "{error:?}");
    }
}

#[tokio::test]
async fn request_without_a_response_is_not_repeated_after_the_server_closes_at_once() {
    for behaviour in [Behaviour::WEBSOCKET, Behaviour::TCP] {
        let (_server, client) = connect(behaviour, Some(SOON)).await;
        let error = within(client.request_raw("Away.close", "")).await.unwrap_err();
        assert!(matches!(error, RequestError::Disconnected), "{error:?}");
        assert_eq!(within(client.request_raw("Echo.echo", "next")).await.unwrap(), "next");
        assert_eq!(number(&client), Some(2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_delivers_its_pushes_only_until_the_next_one_starts_and_then_reports_a_gap() {
    let dial = || {
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(serve(far, Behaviour::TCP, tokio::sync::mpsc::unbounded_channel().0));
        async { Ok(near) }
    };
    let mut builder = Client::builder("tcp://gate.test:1").dial_with(dial);
    let mut news = builder.subscribe_all();
    let client = builder.connect().await.unwrap();

    assert_eq!(client.request_raw("Away.push", "done").await.unwrap(), "done");
    assert_eq!(number(&client), Some(2));
    client.close().await;

    let mut received = Vec::new();
    while let Some(push) = news.recv().await {
        received.push(format!("{} {}", push.route, String::from_utf8_lossy(&push.payload)));
    }
    assert_eq!(received, ["onNews early", r#"$session.gap {"reason":"replaced"}"#]);
}
