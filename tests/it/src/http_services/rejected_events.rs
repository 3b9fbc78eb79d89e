//! Webhooks whose application rejects some events.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use dunlin::{App, Msg, Session};
use dunlin_api::{Webhook, Webhooks as _};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::http_services::rig::{WebApp, webhook_at};

/// Logs these users in while the application is down. It then responds to each request with what `status`
/// returns for the body. Returns the names that it accepted within ten minutes, and `lost` for each loss
/// report.
async fn accepted(names: &[String], status: fn(&str) -> u16) -> Vec<String> {
    let (begin, accepted) = (Instant::now(), Arc::new(Mutex::new(Vec::new())));
    let log = accepted.clone();
    let app = WebApp::start(move |request| {
        let is_down = begin.elapsed() < Duration::from_secs(30);
        let status = if is_down { 503 } else { status(&request.call.to_string()) };
        if status == 200 {
            let name = |event: &Value| event["data"]["uid"].as_str().unwrap_or("lost").to_owned();
            log.lock().unwrap().extend(request.call["events"].as_array().unwrap().iter().map(name));
        }
        async move { StatusCode::from_u16(status).unwrap() }
    })
    .await;
    let gate = gate(&app);
    for name in names {
        let client = gate.connect().await.unwrap();
        client.request::<Value>("Chat.join", name).await.unwrap();
    }
    sleep(Duration::from_secs(600)).await;
    assert!(app.received().len() < 100, "{} requests", app.received().len());
    accepted.lock().unwrap().clone()
}

fn gate(app: &WebApp) -> App {
    let join = |session: Session, Msg(name): Msg<String>| async move { Ok(session.bind(name).await?) };
    let webhook = Webhook { events: vec!["session.login".to_owned()], ..webhook_at(app.on_paused_clock()) };
    App::for_tests().route("Chat.join", join).webhooks("solo", [("app".to_owned(), webhook)]).unwrap()
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn requests_become_shorter_after_413_and_only_an_event_that_is_too_long_alone_is_lost() {
    let short: Vec<String> = (0..20).map(|number| format!("user {number}")).collect();
    let all = [&short[..10], &["x".repeat(2_000)], &short[10..]].concat();
    let accepted = accepted(&all, |text| if text.len() > 1_000 { 413 } else { 200 }).await;
    assert_eq!(accepted, [short, names(&["lost"])].concat());
}

#[tokio::test(start_paused = true)]
async fn event_that_an_application_rejects_or_fails_on_does_not_block_later_ones() {
    let status = |text: &str| match text {
        _ if text.contains("<script>") => 403,
        _ if text.contains("\\u0000") => 500,
        _ => 200,
    };
    let accepted = accepted(&names(&["ann", "<script>", "bob", "a\0b", "cid"]), status).await;
    assert_eq!(accepted, ["ann", "bob", "cid", "lost", "lost"]);
}

#[tokio::test(start_paused = true)]
async fn rejected_report_of_a_loss_causes_no_further_one() {
    let status = |text: &str| if text.contains("ann") || text.contains("events.lost") { 422 } else { 200 };
    assert_eq!(accepted(&names(&["ann", "bob"]), status).await, ["bob"]);
}

#[tokio::test(start_paused = true)]
async fn application_that_rejects_all_requests_loses_no_event() {
    for status in [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE] {
        let begin = Instant::now();
        let app = WebApp::start(move |_| async move {
            if begin.elapsed() < Duration::from_secs(100) { status } else { StatusCode::OK }
        })
        .await;
        let gate = gate(&app);
        gate.connect().await.unwrap().request::<Value>("Chat.join", "ann").await.unwrap();
        sleep(Duration::from_secs(200)).await;
        assert_eq!(app.received().last().unwrap().call["events"][0]["data"]["uid"], "ann");
    }
}

#[tokio::test(start_paused = true)]
async fn request_is_not_repeated_before_the_time_that_the_application_names() {
    let app = WebApp::start(|_| async { (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "30")]) }).await;
    let gate = gate(&app);
    gate.connect().await.unwrap().request::<Value>("Chat.join", "ann").await.unwrap();
    for requests in [1, 2, 3] {
        sleep(Duration::from_secs(25)).await;
        assert_eq!(app.received().len(), requests);
    }
}
