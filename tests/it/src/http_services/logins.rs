//! Logins that an application checks, their expiry, and logouts.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Json;
use axum::http::StatusCode;
use dunlin::{App, ClientConfig, ConnectError, Error, LocalClient, LocalEnd, Logins};
use dunlin_api::{HttpServices as _, Login, Webhook, Webhooks as _};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::http_services::rig::{Log, WEBHOOK_EVENTS, WebApp, code, login_at, webhook_at};

/// Settings of a client that sends this in its handshake.
fn with_user(user: Value) -> ClientConfig {
    ClientConfig { user, ..ClientConfig::default() }
}

#[tokio::test]
async fn cookie_of_the_application_logs_its_player_in() {
    let app = WebApp::start(|request| async move {
        let cookie = request.call["headers"]["cookie"].as_str().unwrap_or_default().to_owned();
        Json(json!({ "uid": cookie.strip_prefix("player=") }))
    })
    .await;
    let gate = App::for_tests()
        .http_login(Login { headers: vec!["Cookie:player".to_owned()], ..login_at(app.service()) })
        .unwrap();
    let gate = gate.route("Me.uid", |dunlin::Uid(uid): dunlin::Uid| async move { Ok(uid.to_string()) });
    let node = gate.listen("127.0.0.1:0").start().await.unwrap();
    let client = dunlin_client::Client::builder(&format!("ws://{}/", node.addrs()[0]));
    let client =
        client.header("cookie", &format!("ads={}; player=ann", "x".repeat(20_000))).connect().await.unwrap();
    assert_eq!(client.request::<_, String>("Me.uid", &()).await.unwrap(), "ann");
    node.stop().await;
}

#[tokio::test]
async fn application_lets_clients_in_or_rejects_them_with_its_own_code() {
    let app = WebApp::start(|request| async move {
        match request.call["body"]["name"].as_str() {
            Some(name) => Ok(Json(json!({ "uid": name, "body": { "coins": 7 } }))),
            None => Err((StatusCode::UNAUTHORIZED, Json(json!({ "message": "log in first" })))),
        }
    })
    .await;
    let gate = App::for_tests().http_login(login_at(app.service())).unwrap();
    let gate = gate.route("Me.uid", |dunlin::Uid(uid): dunlin::Uid| async move { Ok(uid.to_string()) });
    let client = gate.connect_with(with_user(json!({ "name": "ann" }))).await.unwrap();
    assert_eq!(client.request::<String>("Me.uid", ()).await.unwrap(), "ann");
    let request = &app.received()[0];
    assert_eq!((&*request.path, &request.call["kind"]), ("/chat", &"login".into()));
    let rejected = gate.connect_with(with_user(json!({}))).await.unwrap_err();
    assert_eq!(rejected, ConnectError::Refused { code: 401, message: Some("log in first".to_owned()) });
}

#[tokio::test]
async fn rejection_without_a_message_has_its_status_so_that_clients_do_not_retry() {
    let app = WebApp::start(|_| async { StatusCode::FORBIDDEN }).await;
    let rejected = App::for_tests().http_login(login_at(app.service())).unwrap().connect().await.unwrap_err();
    assert_eq!(rejected, ConnectError::Refused { code: 403, message: Some("Forbidden".to_owned()) });
}

#[tokio::test]
async fn later_login_of_a_user_ends_the_earlier_session() {
    let app = WebApp::obedient().await;
    let gate = App::for_tests().logins(Logins::newest_wins()).http_login(login_at(app.service())).unwrap();
    let earlier = gate.connect_with(with_user(json!({ "uid": 7 }))).await.unwrap();
    let _later = gate.connect_with(with_user(json!({ "uid": "7" }))).await.unwrap();
    assert_eq!(earlier.closed().await, LocalEnd::Kicked { reason: "logged in elsewhere".to_owned() });
}

#[tokio::test(start_paused = true)]
async fn login_is_renewed_although_the_application_hangs_and_fails_and_ends_when_it_rejects() {
    let count = Arc::new(AtomicUsize::new(0));
    let app = WebApp::start(move |_| {
        let number = count.fetch_add(1, Ordering::SeqCst);
        async move {
            match number {
                0 | 3 => Ok(Json(json!({ "uid": "ann", "expires_in": 600 }))),
                1 => std::future::pending().await,
                2 => Err(StatusCode::INTERNAL_SERVER_ERROR),
                _ => Err(StatusCode::UNAUTHORIZED),
            }
        }
    })
    .await;
    let node = App::for_tests().http_login(login_at(app.on_paused_clock())).unwrap().local().await.unwrap();
    let begin = Instant::now();
    let client = dunlin_client::Client::builder("tcp://gate:3250").user_with(|| async { Ok(json!({})) });
    let client = client.without_reconnect().connect_over(node.connect_stream().unwrap()).await.unwrap();
    client.closed().await;
    assert_eq!(client.kick_code(), None, "the rejection ends the session before it expires");
    assert!((600..1_200).contains(&begin.elapsed().as_secs()), "{:?}", begin.elapsed());
    let uids: Vec<Value> = app.received().iter().map(|request| request.call["uid"].clone()).collect();
    assert_eq!(Value::from(uids), json!([null, null, null, null, null]));
}

#[tokio::test]
async fn renewal_that_admits_a_guest_ends_the_session_of_a_user() {
    let app = WebApp::obedient().await;
    let gate = App::for_tests().http_login(login_at(app.service())).unwrap();
    let client = gate.connect_with(with_user(json!({ "uid": "ann" }))).await.unwrap();

    let error = client.request::<Value>("$login.refresh", json!({ "user": {} })).await.unwrap_err();
    assert_eq!(code(&error), Error::CONFLICT);
    client.closed().await;
}

/// Logs a client in, with an attribute and a group, and applies a reply. Returns user and attributes
/// afterwards, and whether it is still a member.
async fn after(client: &LocalClient, reply: &Value) -> Value {
    let login = json!({ "logout": true, "uid": "ann", "set": { "role": "admin" }, "join": ["staff"] });
    for reply in [&login, reply, &json!({ "push": [{ "group": "staff", "event": "onSecret" }] })] {
        client.request::<Value>("Chat.do", reply).await.unwrap();
    }
    let me: Value = client.request("Chat.me", ()).await.unwrap();
    json!([me["uid"], me["attributes"], client.try_push().is_some()])
}

#[tokio::test]
async fn logout_takes_the_groups_of_the_user_and_an_unset_uid_logs_no_user_out() {
    let app = WebApp::obedient().await;
    let unchanged = json!(["ann", { "role": "admin" }, true]);
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    for (reply, expected) in [
        (json!({ "uid": null, "body": "hi" }), &unchanged),
        (json!({ "uid": null, "body": "hi", "kick": null }), &unchanged),
        (json!({ "uid": null, "logout": false }), &unchanged),
        (json!({ "uid": null, "logout": true, "kick": null }), &json!([null, {}, false])),
        (json!({ "logout": true, "join": ["staff"] }), &json!([null, {}, true])),
        (json!({ "uid": "bob", "logout": true }), &json!(["bob", {}, false])),
    ] {
        assert_eq!(after(&client, &reply).await, *expected, "{reply}");
    }
}

#[tokio::test]
async fn each_logout_of_a_user_is_in_the_audit_log() {
    let (log, app) = (Log::begin(), WebApp::obedient().await);
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    let logout = json!({ "logout": true });
    for _ in 0..3 {
        // The second logout applies to a guest.
        for reply in [&json!({ "uid": "ann" }), &logout, &logout] {
            client.request::<Value>("Chat.do", reply).await.unwrap();
        }
    }

    let lines = log.lines("dunlin::audit: logout");
    assert!(lines.len() == 3 && lines.iter().all(|line| line.contains(r#"uid="ann""#)), "{lines:#?}");
}

#[tokio::test]
async fn webhook_that_names_only_other_events_gets_no_logout() {
    for (events, gets_logout) in [(&[][..], true), (&WEBHOOK_EVENTS[..], false)] {
        let app = WebApp::obedient().await;
        let webhook = Webhook {
            events: events.iter().map(ToString::to_string).collect(),
            ..webhook_at(app.at_path("/events"))
        };
        let gate = app.gate().webhooks("solo", [("app".to_owned(), webhook)]).unwrap();
        after(&gate.connect().await.unwrap(), &json!({ "logout": true })).await;
        gate.local().await.unwrap().stop().await;
        let got = |name| app.received().iter().any(|request| request.call.to_string().contains(name));
        assert_eq!([got("session.login"), got("session.logout")], [true, gets_logout]);
    }
}
