//! Users by uid: pushes, the end of their sessions, and validators.

use dunlin::{Admitted, App, ClientConfig, ConnectError, Event, Msg, Refusal, Session, Users};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize, Event, Debug, PartialEq, Eq)]
#[event("onWhisper")]
pub(crate) struct Whisper {
    pub(crate) text: String,
}

pub(crate) fn chat() -> App {
    App::for_tests()
        .route("Chat.login", |session: Session, users: Users, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            users.kick_others(&session, "logged in elsewhere").await
        })
        .route("Chat.join", |session: Session, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            Ok(())
        })
        .route("Chat.whisper", |users: Users, Msg((uid, text)): Msg<(String, String)>| async move {
            Ok(users.push(&uid, &Whisper { text }).await?.queued)
        })
}

#[tokio::test(start_paused = true)]
async fn a_private_message_reaches_all_sessions_of_its_user_and_no_other() {
    let app = chat();
    let (ann, phone, bob) =
        (app.connect().await.unwrap(), app.connect().await.unwrap(), app.connect().await.unwrap());
    for (client, uid) in [(&ann, "ann"), (&phone, "ann"), (&bob, "bob")] {
        client.request::<()>("Chat.join", &uid).await.unwrap();
    }
    assert_eq!(bob.request::<usize>("Chat.whisper", &("ann", "hi")).await.unwrap(), 2);
    for client in [&ann, &phone] {
        assert_eq!(client.expect::<Whisper>().await.unwrap().text, "hi");
    }
    assert_eq!(ann.request::<usize>("Chat.whisper", &("carl", "hi")).await.unwrap(), 0);
    assert!(bob.expect::<Whisper>().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_login_ends_the_other_sessions_of_its_user() {
    let app = chat();
    let (old, bob, new) =
        (app.connect().await.unwrap(), app.connect().await.unwrap(), app.connect().await.unwrap());
    assert_eq!(old.request::<usize>("Chat.login", &"ann").await.unwrap(), 0);
    assert_eq!(bob.request::<usize>("Chat.login", &"bob").await.unwrap(), 0);
    assert_eq!(new.request::<usize>("Chat.login", &"ann").await.unwrap(), 1);
    old.closed().await;
    assert_eq!(new.request::<usize>("Chat.whisper", &("ann", "still here")).await.unwrap(), 1);
    let users = app.local().await.unwrap().users();
    assert_eq!((users.sessions("ann").len(), users.kick("bob", "enough").await.unwrap()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_check_that_comes_first_does_not_replace_the_programs_own() {
    let app = App::for_tests()
        .validate(|session, _| async move {
            // The first validator has bound the uid.
            match session.uid().as_deref() {
                Some("banned") => Err(Refusal::new(403, "banned")),
                _ => Ok(Admitted::new()),
            }
        })
        .validate_first(|session: Session, handshake| async move {
            let Some(uid) = handshake.user["token"].as_str() else {
                return Err(Refusal::new(401, "no token"));
            };
            session.bind(uid).await.map_err(|_| Refusal::new(500, "no"))?;
            Ok(Admitted::with_user(json!({ "level": 7 })))
        });
    let with = |token: &str| ClientConfig { user: json!({ "token": token }), ..ClientConfig::default() };
    let code = |result: Result<_, ConnectError>| match result.map(drop) {
        Err(ConnectError::Refused { code, .. }) => code,
        other => panic!("{other:?}"),
    };
    assert_eq!(code(app.connect().await), 401);
    assert_eq!(code(app.connect_with(with("banned")).await), 403);
    app.connect_with(with("ann")).await.unwrap();
}
