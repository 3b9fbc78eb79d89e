//! Empty values in replies are taken literally, and only `null` is unset.

use dunlin::{App, ClientConfig, ConnectError, LocalEnd, Session};
use dunlin_api::HttpServices as _;
use serde_json::{Value, json};

use crate::http_services::rig::{Log, WebApp, login_at};

#[tokio::test]
async fn login_with_an_empty_uid_the_number_0_or_no_object_is_rejected() {
    let (log, app) = (Log::begin(), WebApp::obedient().await);
    let who = |session: Session| async move { Ok(session.uid().as_deref().unwrap_or("guest").to_owned()) };
    for (reply, expected) in [
        (json!({ "uid": "" }), Err(400)),
        (json!({ "uid": "", "join": null, "kick": "" }), Err(400)),
        (json!({ "uid": 0 }), Err(500)),
        (json!({ "uid": 0.0, "join": null }), Err(500)),
        (json!([]), Err(500)),
        (json!({ "uid": "0" }), Ok("0")),
        (json!({ "uid": null }), Ok("guest")),
    ] {
        let gate = App::for_tests().route("Me.who", who).http_login(login_at(app.service())).unwrap();
        let config = ClientConfig { user: reply.clone(), ..ClientConfig::default() };
        let outcome = match gate.connect_with(config).await {
            Ok(client) => Ok(client.request::<String>("Me.who", ()).await.unwrap()),
            Err(ConnectError::Refused { code, .. }) => Err(code),
            Err(error) => panic!("{error}"),
        };
        assert_eq!(outcome, expected.map(str::to_owned), "{reply}");
    }
    assert_eq!(log.lines("0 often means no user").len(), 2);
}

#[tokio::test]
async fn event_with_only_empty_recipients_does_not_reach_the_caller() {
    let app = WebApp::obedient().await;
    for (mut event, is_reached) in [
        (json!({ "user": "" }), false),
        (json!({ "group": "" }), false),
        (json!({ "session": "" }), false),
        (json!({ "channel": "" }), false),
        (json!({ "users": [] }), false),
        (json!({ "users": [""] }), false),
        (json!({ "user": "", "group": null, "session": null }), false),
        (json!({ "user": "", "group": "", "users": null }), false),
        (json!({ "user": null, "group": null, "users": [] }), false),
        (json!({ "user": null }), true),
        (json!({ "user": "", "group": "pond" }), true),
    ] {
        event["event"] = json!("onSecret");
        let gate = app.gate();
        let client = gate.connect().await.unwrap();
        client.request::<Value>("Chat.do", json!({ "join": ["pond"], "push": [event] })).await.unwrap();
        assert_eq!(client.try_push().is_some(), is_reached, "{event}");
    }
}

#[tokio::test]
async fn empty_kick_ends_the_session() {
    let app = WebApp::obedient().await;
    for reply in [json!({ "kick": "" }), json!({ "kick": "", "body": 1 })] {
        let gate = app.gate();
        let client = gate.connect().await.unwrap();
        client.request::<Value>("Chat.do", &reply).await.unwrap();
        assert_eq!(client.closed().await, LocalEnd::Kicked { reason: String::new() }, "{reply}");
    }
}
