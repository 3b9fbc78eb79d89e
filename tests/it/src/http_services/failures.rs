//! An application that is down, hangs or returns garbage.

use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use dunlin::{App, Error, SessionGap};
use dunlin_api::values::{Size, Time};
use dunlin_api::{HttpService, HttpServices as _};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::yield_now;
use tokio::time::{Instant, advance};

use crate::http_services::rig::{WebApp, code, hold_clock};

#[tokio::test(start_paused = true)]
async fn hanging_application_costs_its_callers_the_timeout_and_others_no_time() {
    const SESSIONS: usize = 17;
    let _clock = hold_clock();
    let app = WebApp::start(|_| std::future::pending::<()>()).await;
    let gate = App::for_tests()
        .http_service("Chat", HttpService { concurrent: vec!["say".to_owned()], ..app.service() })
        .unwrap();
    let gate = gate.route("Game.move", || async { Ok(true) });
    let begin = Instant::now();
    // Enough calls to fill the concurrency limit and the queue.
    let HttpService { requests_max, waiting_max, timeout: Time(timeout), .. } = app.service();
    let calls_max = requests_max + waiting_max;
    let mut stuck = Vec::new();
    for _ in 0..SESSIONS {
        stuck.push(gate.connect().await.unwrap());
    }
    for client in stuck.iter().cycle().take(calls_max) {
        client.notify("Chat.say", 1).await.unwrap();
        // The session itself can continue too, and its notification has been read.
        assert!(client.request::<bool>("Game.move", ()).await.unwrap());
    }
    let client = gate.connect().await.unwrap();
    for _ in 0..100 {
        assert!(client.request::<bool>("Game.move", ()).await.unwrap());
        let rejected = client.request::<Value>("Chat.say", 1).await.unwrap_err();
        assert_eq!(code(&rejected), Error::OVERLOADED);
    }
    assert_eq!(begin.elapsed(), Duration::ZERO);
    while app.received().len() < requests_max {
        yield_now().await;
    }

    advance(timeout - Duration::from_millis(1)).await;
    let rejected = client.request::<Value>("Chat.say", 1).await.unwrap_err();
    assert_eq!(code(&rejected), Error::OVERLOADED);
    advance(Duration::from_millis(2)).await;
    // The calls timed out, and their failures opened the circuit.
    let rejected = client.request::<Value>("Chat.say", 1).await.unwrap_err();
    assert_eq!(code(&rejected), Error::UNAVAILABLE);
    assert_eq!(app.received().len(), requests_max);
}

#[tokio::test]
async fn notification_to_an_application_that_is_down_or_lacks_the_route_causes_a_gap() {
    let down = WebApp::own(dunlin_test_ports::reserve().unwrap());
    let without_route = WebApp::start(|_| async { StatusCode::NOT_FOUND }).await;
    for app in [down, without_route] {
        let gate = app.gate();
        let client = gate.connect().await.unwrap();
        client.notify("Chat.say", 1).await.unwrap();
        assert_eq!(client.expect::<SessionGap>().await.unwrap().reason, SessionGap::NOTIFICATION);
    }
}

#[tokio::test(start_paused = true)]
async fn circuit_opens_after_ten_failures_and_closes_when_the_application_is_back() {
    let _clock = hold_clock();
    let addr = dunlin_test_ports::reserve().unwrap();
    let app = WebApp::own(addr);
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    for _ in 0..10 {
        assert_eq!(code(&client.request::<Value>("Chat.say", 1).await.unwrap_err()), Error::UNAVAILABLE);
    }
    let listener = TcpListener::bind(addr).await.unwrap();
    let router = axum::Router::new().fallback(|| async { Json(json!({ "body": "back" })) });
    tokio::spawn(async move { axum::serve(listener, router).await });
    // The circuit is open, so the application isn't called even though it is back.
    assert_eq!(code(&client.request::<Value>("Chat.say", 1).await.unwrap_err()), Error::UNAVAILABLE);
    advance(Duration::from_millis(1_050)).await;
    assert_eq!(client.request::<String>("Chat.say", 1).await.unwrap(), "back");
    assert_eq!(client.request::<String>("Chat.say", 1).await.unwrap(), "back");
}

#[tokio::test(start_paused = true)]
async fn client_that_keeps_calling_a_failing_method_closes_nothing_for_others() {
    let _clock = hold_clock();
    let app = WebApp::start(|request| async move {
        if request.call["body"] == "declined" { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK }
    })
    .await;
    let gate = app.gate();
    let (ann, bob) = (gate.connect().await.unwrap(), gate.connect().await.unwrap());
    for _ in 0..30 {
        assert_eq!(
            code(&ann.request::<Value>("Chat.pay", "declined").await.unwrap_err()),
            Error::UNAVAILABLE
        );
    }
    assert_eq!(app.received().len(), 10, "the application is spared the rest");
    for (client, route) in [(&ann, "Chat.say"), (&bob, "Chat.say"), (&bob, "Chat.pay")] {
        client.request::<Value>(route, "fine").await.unwrap();
    }
}

#[tokio::test]
async fn response_that_is_too_long_or_an_error_page_becomes_an_internal_error() {
    let app = WebApp::start(|request| async move {
        match &*request.path {
            "/chat/long" => (StatusCode::OK, format!("{{\"body\":\"{}\"}}", "x".repeat(2_000))),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "<pre>DB_PASSWORD=hunter2</pre>".to_owned()),
        }
    })
    .await;
    let gate = App::for_tests()
        .http_service("Chat", HttpService { response_max: Size(1_000), ..app.service() })
        .unwrap();
    let client = gate.connect().await.unwrap();
    for route in ["Chat.long", "Chat.broken"] {
        let error = client.request::<Value>(route, ()).await.unwrap_err();
        assert_eq!(code(&error), Error::INTERNAL, "{route}");
        assert!(!format!("{error:?}").contains("hunter2"));
    }
}

#[tokio::test]
async fn name_of_a_method_cannot_lead_to_another_path_and_a_payload_that_is_not_json_is_rejected() {
    let app = WebApp::start(|_| async { Json(json!({})) }).await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    for route in ["Chat./admin", "Chat.a?b=c", "Chat.%2e%2e", "Chat.é", "Chat."] {
        let error = client.request_raw(route, "1").await.unwrap_err();
        assert_eq!(code(&error), Error::NOT_FOUND, "{route}");
    }
    assert_eq!(code(&client.request_raw("Chat.say", "{").await.unwrap_err()), Error::BAD_REQUEST);
    assert!(app.received().is_empty());
}

#[tokio::test]
async fn service_without_a_usable_secret_or_url_is_rejected_when_the_application_is_built() {
    let app = WebApp::own("127.0.0.1:9".parse().unwrap());
    let error = |service| App::for_tests().http_service("Chat", service).unwrap_err().to_string();
    assert!(error(HttpService::new("http://127.0.0.1:9")).contains("no secret to sign requests"));
    assert!(error(app.service().secret_file("/does/not/exist")).contains("secret"));
}
