//! Retries, ordering and concurrency of calls to the application.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use dunlin::{App, Error};
use dunlin_api::values::Time;
use dunlin_api::{HttpService, HttpServices as _};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::http_services::rig::{WebApp, code};

/// An application that takes a moment and counts how many calls it handles at a time.
async fn slow(pause: Duration) -> (WebApp, Arc<AtomicUsize>) {
    let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let most_seen = most.clone();
    let app = WebApp::start(move |request| {
        let (running, most) = (running.clone(), most.clone());
        async move {
            most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            sleep(pause).await;
            running.fetch_sub(1, Ordering::SeqCst);
            Json(json!({ "body": request.call["body"] }))
        }
    })
    .await;
    (app, most_seen)
}

#[tokio::test]
async fn calls_of_one_session_are_handled_in_order_one_at_a_time() {
    let (app, most) = slow(Duration::from_millis(2)).await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    for number in 0..20 {
        client.notify("Chat.say", number).await.unwrap();
    }
    assert_eq!(client.request::<u32>("Chat.say", 20).await.unwrap(), 20);
    let order: Vec<u64> = app.received().iter().map(|call| call.call["body"].as_u64().unwrap()).collect();
    assert_eq!(order, (0..=20).collect::<Vec<_>>());
    assert_eq!(most.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn sessions_overlap_up_to_the_limit_and_calls_beyond_the_queue_are_rejected_at_once() {
    let (app, most) = slow(Duration::from_millis(200)).await;
    let gate = App::for_tests()
        .http_service("Chat", HttpService { requests_max: 4, waiting_max: 4, ..app.on_paused_clock() })
        .unwrap();
    let mut calls = JoinSet::new();
    for _ in 0..12 {
        let client = gate.connect().await.unwrap();
        calls.spawn(async move {
            let begin = Instant::now();
            let response = client.request::<u32>("Chat.say", 1).await;
            (response.map_err(|error| code(&error)), begin.elapsed())
        });
    }
    let responses = calls.join_all().await;
    let rejected: Vec<_> =
        responses.iter().filter(|(response, _)| *response == Err(Error::OVERLOADED)).collect();
    assert_eq!(rejected.len(), 4, "{responses:?}");
    assert!(rejected.iter().all(|(_, time)| *time < Duration::from_millis(100)), "{rejected:?}");
    assert_eq!(responses.iter().filter(|(response, _)| response.is_ok()).count(), 8);
    assert_eq!(most.load(Ordering::SeqCst), 4);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_gets_no_place_within_the_timeout_of_its_service_is_marked_as_not_run() {
    let (app, _) = slow(Duration::from_secs(60)).await;
    let service =
        HttpService { requests_max: 1, timeout: Time(Duration::from_secs(3)), ..app.on_paused_clock() };
    let gate = App::for_tests().http_service("Chat", service).unwrap();
    let (first, second) = (gate.connect().await.unwrap(), gate.connect().await.unwrap());
    let responses =
        tokio::join!(biased; first.request::<u32>("Chat.say", 1), second.request::<u32>("Chat.say", 2));
    let is_expired = |response| format!("{response:?}").contains("expired");
    assert_eq!([responses.0, responses.1].map(is_expired), [false, true]);
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_request_that_has_waited_for_a_place_past_its_deadline_is_not_sent() {
    let (app, _) = slow(Duration::from_millis(950)).await;
    let gate = App::for_tests().configure(|gate| gate.request_timeout = Duration::from_secs(1));
    let gate = gate.http_service("Chat", HttpService { requests_max: 1, ..app.service() }).unwrap();
    let (first, second) = (gate.connect().await.unwrap(), gate.connect().await.unwrap());
    let (_, late) =
        tokio::join!(biased; first.request::<u32>("Chat.say", 1), second.request::<u32>("Chat.say", 2));
    assert_eq!(late.map_err(|error| code(&error)), Err(504));
    assert!(app.received().len() <= 1);
}

#[tokio::test]
async fn idempotent_call_is_repeated_with_its_id_and_others_are_not() {
    let count = Arc::new(AtomicUsize::new(0));
    let app = WebApp::start(move |_| {
        let count = count.clone();
        async move {
            match count.fetch_add(1, Ordering::SeqCst) {
                0..3 => StatusCode::SERVICE_UNAVAILABLE.into_response(),
                _ => Json(json!({ "body": "here" })).into_response(),
            }
        }
    })
    .await;
    let gate = App::for_tests()
        .http_service("Chat", HttpService { idempotent: vec!["look".to_owned()], ..app.service() })
        .unwrap();
    let client = gate.connect().await.unwrap();
    let rejected = client.request::<Value>("Chat.say", 1).await.unwrap_err();
    assert_eq!((code(&rejected), app.received().len()), (Error::UNAVAILABLE, 1));
    assert_eq!(client.request::<String>("Chat.look", 1).await.unwrap(), "here");
    let calls = &app.received()[1..];
    assert_eq!(calls.len(), 3);
    assert!(calls.iter().all(|call| call.headers["webhook-id"] == calls[0].headers["webhook-id"]));
    assert!(calls.iter().all(|call| call.headers["idempotency-key"] == call.headers["webhook-id"]));
}

#[tokio::test(start_paused = true)]
async fn idempotent_call_is_not_repeated_before_the_time_that_the_application_names() {
    let app = WebApp::start(|request| async move {
        (StatusCode::SERVICE_UNAVAILABLE, [("retry-after", request.call["body"].to_string())])
    })
    .await;
    let gate = App::for_tests()
        .http_service("Chat", HttpService { idempotent: vec!["look".to_owned()], ..app.on_paused_clock() })
        .unwrap();
    let client = gate.connect().await.unwrap();
    // The call's timeout is 5 s.
    for (seconds, requests) in [(3, 2), (60, 3)] {
        assert_eq!(
            code(&client.request::<Value>("Chat.look", seconds).await.unwrap_err()),
            Error::UNAVAILABLE
        );
        assert_eq!(app.received().len(), requests);
    }
}

#[tokio::test]
async fn call_whose_connection_is_cut_at_any_byte_of_the_response_arrives_once() {
    const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 13\r\n\r\n{\"body\":true}";
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let app = WebApp::own(listener.local_addr().unwrap());
    let arrived = Arc::new(AtomicUsize::new(0));
    let counted = arrived.clone();
    tokio::spawn(async move {
        for cut in 0..=RESPONSE.len() {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            // The body of the request ends with the payload.
            while !request.ends_with(b"\"body\":1}") {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0);
            }
            counted.fetch_add(1, Ordering::SeqCst);
            stream.write_all(&RESPONSE[..cut]).await.unwrap();
        }
    });
    // The circuit stays closed, since only failures without a response count, and these are fewer than ten in
    // a row for one service.
    for cut in 0..=RESPONSE.len() {
        let gate = app.gate();
        let client = gate.connect().await.unwrap();
        let response = client.request::<bool>("Chat.say", 1).await;
        assert_eq!(response.is_ok(), cut == RESPONSE.len(), "{cut}: {response:?}");
        assert_ne!(response.err().as_ref().map(code), Some(Error::UNAVAILABLE), "it has been handled");
        assert_eq!(arrived.load(Ordering::SeqCst), cut + 1);
    }
}
