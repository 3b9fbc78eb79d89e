//! Empty values in replies, which `b0d6e39` read as values and `84bf08c` as unset fields.

use dunlin::{App, ClientConfig, ConnectError, LocalEnd, Session};
use dunlin_bridge::{EmptyValues, HttpServices as _};
use serde_json::{Value, json};

use crate::bridge::rig::{Log, WebApp};

/// The columns of the tables in this file.
const MEANINGS: [EmptyValues; 3] = [EmptyValues::Auto, EmptyValues::Literal, EmptyValues::Unset];

fn gate(app: &WebApp, meaning: EmptyValues) -> App {
    App::for_tests().http_service("Chat", app.service().empty_values(meaning)).unwrap()
}

#[tokio::test]
async fn login_with_only_an_empty_uid_or_with_the_number_0_is_refused() {
    let (log, app) = (Log::begin(), WebApp::obedient().await);
    let who = |session: Session| async move { Ok(session.uid().as_deref().unwrap_or("guest").to_owned()) };
    for (reply, outcomes) in [
        (json!({ "uid": "" }), [Err(400), Err(400), Ok("guest")]),
        (json!({ "uid": "", "join": null, "kick": "" }), [Ok("guest"), Err(400), Ok("guest")]),
        (json!({ "uid": 0 }), [Err(500), Err(500), Ok("0")]),
        (json!({ "uid": 0.0, "join": null }), [Err(500), Err(500), Ok("0")]),
        (json!([]), [Ok("guest"), Err(500), Ok("guest")]),
        (json!({ "uid": "0" }), [Ok("0"); 3]),
        (json!({ "uid": null }), [Ok("guest"); 3]),
    ] {
        for (meaning, expected) in MEANINGS.into_iter().zip(outcomes) {
            let gate = App::for_tests()
                .route("Me.who", who)
                .http_login(app.service().empty_values(meaning))
                .unwrap();
            let config = ClientConfig { user: reply.clone(), ..ClientConfig::default() };
            let outcome = match gate.connect_with(config).await {
                Ok(client) => Ok(client.request::<String>("Me.who", ()).await.unwrap()),
                Err(ConnectError::Refused { code, .. }) => Err(code),
                Err(error) => panic!("{error}"),
            };
            assert_eq!(outcome, expected.map(str::to_owned), "{meaning:?}: {reply}");
        }
    }
    assert_eq!(log.lines("to reject such clients").len(), 1);
    assert_eq!(log.lines("0 often means no user").len(), 4);
}

#[tokio::test]
async fn event_whose_empty_receiver_stands_alone_does_not_reach_the_caller() {
    let app = WebApp::obedient().await;
    let (alone, of_framework) = ([false, false, true], [true, false, true]);
    for (mut event, outcomes) in [
        (json!({ "user": "" }), alone),
        (json!({ "group": "" }), alone),
        (json!({ "session": "" }), alone),
        (json!({ "channel": "" }), alone),
        (json!({ "users": [] }), alone),
        (json!({ "users": [""] }), alone),
        (json!({ "user": "", "group": null, "session": null }), alone),
        (json!({ "user": "", "group": "", "users": null }), of_framework),
        (json!({ "user": null, "group": null, "users": [] }), of_framework),
        (json!({ "user": null }), [true; 3]),
        (json!({ "user": "", "group": "pond" }), [true; 3]),
    ] {
        event["event"] = json!("onSecret");
        for (meaning, is_reached) in MEANINGS.into_iter().zip(outcomes) {
            let gate = gate(&app, meaning);
            let client = gate.connect().await.unwrap();
            client.request::<Value>("Chat.do", json!({ "join": ["pond"], "push": [event] })).await.unwrap();
            assert_eq!(client.try_push().is_some(), is_reached, "{meaning:?}: {event}");
        }
    }
}

#[tokio::test]
async fn empty_kick_that_stands_alone_ends_the_session() {
    let app = WebApp::obedient().await;
    for (reply, reasons) in [
        (json!({ "kick": "" }), ["", "", "later"]),
        (json!({ "kick": "", "body": 1 }), ["later", "", "later"]),
    ] {
        for (meaning, reason) in MEANINGS.into_iter().zip(reasons) {
            let gate = gate(&app, meaning);
            let client = gate.connect().await.unwrap();
            client.request::<Value>("Chat.do", &reply).await.unwrap();
            client.notify("Chat.do", json!({ "kick": "later" })).await.ok();
            let kicked = LocalEnd::Kicked { reason: reason.to_owned() };
            assert_eq!(client.closed().await, kicked, "{meaning:?}: {reply}");
        }
    }
}

#[tokio::test]
async fn ignored_null_body_answers_an_empty_object() {
    let app = WebApp::obedient().await;
    let gate = App::for_tests().http_service("Chat", app.service().ignore_null_body(true)).unwrap();
    let client = gate.connect().await.unwrap();
    for (body, answer) in [(json!(null), json!({})), (json!(0), json!(0))] {
        assert_eq!(client.request::<Value>("Chat.do", json!({ "body": body })).await.unwrap(), answer);
    }
}
