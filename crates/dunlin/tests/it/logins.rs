//! One login per user on a single node, and login expiry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use dunlin::{
    Admitted, App, CallError, ClientConfig, LocalClient, LocalEnd, Logins, Msg, Refusal, Session, Users,
};
use dunlin_wire::PacketKind;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::support::{Journal, Wire, serve};

/// The reason that the client of a replaced session receives.
const ELSEWHERE: &str = "logged in elsewhere";

/// `Chat.login` binds the session and returns its token. `Chat.save` takes as many milliseconds as its
/// payload says.
fn chat(logins: Logins, journal: &Journal) -> App {
    let (saved, closed) = (journal.clone(), journal.clone());
    App::for_tests()
        .logins(logins)
        .route("Chat.login", |session: Session, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            Ok(session.login_token().map(|token| token.to_string()))
        })
        .route("Chat.save", move |Msg(ms): Msg<u64>| {
            let saved = saved.clone();
            async move {
                sleep(Duration::from_millis(ms)).await;
                saved.note(format!("saved {ms}"));
                Ok(())
            }
        })
        .route("Chat.find", |users: Users, Msg(uid): Msg<String>| async move {
            Ok((users.online(&uid).await?, users.find(&uid).await?.len()))
        })
        .on_closed(move |session, reason| {
            closed.note(format!("{} {reason}", session.uid().unwrap_or_default()));
        })
}

async fn login(client: &LocalClient, uid: &str) -> Result<Option<String>, CallError> {
    client.request("Chat.login", uid).await
}

fn code_of<T: std::fmt::Debug>(response: Result<T, CallError>) -> u32 {
    match response {
        Err(CallError::Server { code, .. }) => code,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_login_ends_the_session_before_it_and_its_token_is_greater() {
    let journal = Journal::default();
    let app = chat(Logins::newest_wins(), &journal);
    let mut tokens = Vec::new();
    let mut old: Option<LocalClient> = None;
    for _ in 0..5 {
        let client = app.connect().await.unwrap();
        tokens.push(login(&client, "ann").await.unwrap().unwrap());
        if let Some(old) = old.replace(client) {
            assert_eq!(old.closed().await, LocalEnd::Kicked { reason: ELSEWHERE.into() });
        }
    }
    assert!(tokens.is_sorted_by(|one, next| one < next), "{tokens:?}");
    assert_eq!(journal.entries(), ["ann logged in elsewhere"; 4]);
    let new = old.unwrap();
    assert_eq!(new.request::<(bool, usize)>("Chat.find", "ann").await.unwrap(), (true, 1));
    drop(new);
    sleep(Duration::from_secs(1)).await;
    let stats = app.local().await.unwrap().logins().unwrap();
    assert_eq!((stats.ok, stats.displaced, stats.entries, stats.repairs), (5, 4, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_login_waits_for_the_running_calls_of_the_session_before_it_and_no_other_call_of_that_starts() {
    let journal = Journal::default();
    let app = chat(Logins::newest_wins(), &journal);
    let (old, new) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    login(&old, "ann").await.unwrap();
    old.notify("Chat.save", 500).await.unwrap();
    old.notify("Chat.save", 1).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    let logging_in = async {
        login(&new, "ann").await.unwrap();
        journal.note("logged in");
    };
    let insisting = async {
        sleep(Duration::from_millis(100)).await;
        old.notify("Chat.save", 2).await.unwrap();
    };
    tokio::join!(logging_in, insisting);
    assert_eq!(journal.entries(), ["saved 500", "ann logged in elsewhere", "logged in"]);
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_does_not_end_delays_a_new_login_by_two_seconds_or_not_at_all() {
    for (logins, expected) in [(Logins::newest_wins(), 2_000), (Logins::newest_wins().without_waiting(), 0)] {
        let journal = Journal::default();
        let app = chat(logins, &journal);
        let (old, new) = (app.connect().await.unwrap(), app.connect().await.unwrap());
        login(&old, "ann").await.unwrap();
        old.notify("Chat.save", 8_000).await.unwrap();
        sleep(Duration::from_millis(100)).await;
        let begin = Instant::now();
        login(&new, "ann").await.unwrap();
        let taken = begin.elapsed();
        let expected = Duration::from_millis(expected);
        assert!(taken >= expected && taken < expected + Duration::from_millis(100), "{taken:?}");
        assert_eq!(old.closed().await, LocalEnd::Kicked { reason: ELSEWHERE.into() });
        assert_eq!(journal.entries(), ["saved 8000", "ann logged in elsewhere"]);
    }
}

/// An old session ending used to remove the new one from a server's table, because both had the same uid.
#[tokio::test(start_paused = true)]
async fn pitaya_251_the_late_end_of_an_old_session_leaves_the_new_one_logged_in() {
    let app = chat(Logins::newest_wins().without_waiting(), &Journal::default());
    let (old, new, newest) =
        (app.connect().await.unwrap(), app.connect().await.unwrap(), app.connect().await.unwrap());
    login(&old, "ann").await.unwrap();
    old.notify("Chat.save", 3_000).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    login(&new, "ann").await.unwrap();
    old.closed().await;
    assert_eq!(new.request::<(bool, usize)>("Chat.find", "ann").await.unwrap(), (true, 1));
    login(&newest, "ann").await.unwrap();
    assert_eq!(new.closed().await, LocalEnd::Kicked { reason: ELSEWHERE.into() });
}

/// Kicking a dead session used to fail, and that error rejected the new login.
#[tokio::test(start_paused = true)]
async fn pitaya_452_a_dead_client_cannot_reject_the_next_login() {
    let app = chat(Logins::newest_wins(), &Journal::default());
    for _ in 0..20 {
        let client = app.connect().await.unwrap();
        login(&client, "ann").await.unwrap();
        // Its connection is lost without notice, and nothing reads the kick.
        client.close().await;
    }
}

/// A session that was bound and closed concurrently used to stay in the table permanently.
#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn pitaya_454_sessions_that_end_while_they_log_in_leave_nothing_behind() {
    let app = chat(Logins::newest_wins(), &Journal::default());
    for round in 0..2_000_u64 {
        let client = app.connect().await.unwrap();
        client.notify("Chat.login", format!("user-{}", round % 7)).await.unwrap();
        if round % 3 == 0 {
            tokio::task::yield_now().await;
        }
        drop(client);
    }
    sleep(Duration::from_secs(5)).await;
    let node = app.local().await.unwrap();
    assert_eq!((node.logins().unwrap().entries, node.sessions().uid_count()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_login_whose_future_is_dropped_has_no_effect() {
    let is_given_up = Arc::new(AtomicBool::new(false));
    let given_up = is_given_up.clone();
    let app = chat(Logins::newest_wins(), &Journal::default()).route(
        "Chat.try",
        move |session: Session, Msg(uid): Msg<String>| {
            let given_up = given_up.clone();
            async move {
                let binding = tokio::time::timeout(Duration::from_millis(300), session.bind(uid));
                given_up.store(binding.await.is_err(), Ordering::Relaxed);
                Ok(session.uid().is_some())
            }
        },
    );
    let (old, new) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    login(&old, "ann").await.unwrap();
    old.notify("Chat.save", 1_000).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    assert!(!new.request::<bool>("Chat.try", "ann").await.unwrap());
    assert!(is_given_up.load(Ordering::Relaxed));
    sleep(Duration::from_secs(3)).await;
    assert_eq!(app.local().await.unwrap().logins().unwrap().entries, 0);
    login(&new, "bob").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn each_class_of_devices_has_a_session_of_its_own() {
    let logins = Logins::newest_wins().one_for(|session| match session.shared::<String>("device") {
        Some(device) => device,
        None => "web".to_owned(),
    });
    let app = chat(logins, &Journal::default()).route(
        "Chat.device",
        |session: Session, Msg(device): Msg<String>| async move {
            session.share("device", &device)?;
            Ok(())
        },
    );
    let (web, phone, phone_2) =
        (app.connect().await.unwrap(), app.connect().await.unwrap(), app.connect().await.unwrap());
    for client in [&phone, &phone_2] {
        client.request::<serde::de::IgnoredAny>("Chat.device", "phone").await.unwrap();
    }
    for client in [&web, &phone, &phone_2] {
        login(client, "ann").await.unwrap();
    }
    phone.closed().await;
    assert_eq!(web.request::<(bool, usize)>("Chat.find", "ann").await.unwrap(), (true, 2));
}

/// The ids of a client object and its connection in the handshake.
fn client(id: u64, connection: u64) -> ClientConfig {
    let mut config = ClientConfig::default();
    config.sys.other.insert("client".to_owned(), json!(format!("{id:016x}")));
    config.sys.other.insert("connection".to_owned(), json!(connection));
    config
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn an_automatic_reconnect_does_not_take_a_login_back() {
    let app = chat(Logins::newest_wins(), &Journal::default());
    let phone = app.connect_with(client(1, 1)).await.unwrap();
    login(&phone, "ann").await.unwrap();
    let tablet = app.connect_with(client(2, 1)).await.unwrap();
    login(&tablet, "ann").await.unwrap();
    sleep(Duration::from_secs(3_600)).await;
    let returned = app.connect_with(client(1, 2)).await.unwrap();
    assert_eq!(code_of(login(&returned, "ann").await), 409);
    assert_eq!(returned.closed().await, LocalEnd::Kicked { reason: ELSEWHERE.into() });
    assert_eq!(tablet.request::<(bool, usize)>("Chat.find", "ann").await.unwrap(), (true, 1));
    // The automatic reconnect of the tablet replaces its dead connection. A new client object is a new login.
    let tablet_2 = app.connect_with(client(2, 2)).await.unwrap();
    login(&tablet_2, "ann").await.unwrap();
    let phone = app.connect_with(client(3, 1)).await.unwrap();
    login(&phone, "ann").await.unwrap();
    assert_eq!(tablet_2.closed().await, LocalEnd::Kicked { reason: ELSEWHERE.into() });
}

#[tokio::test(start_paused = true)]
async fn devices_that_displace_each_other_without_end_are_slowed_down() {
    let app = chat(Logins::newest_wins(), &Journal::default());
    let mut last = app.connect().await.unwrap();
    let (begin, mut count) = (Instant::now(), 0);
    while begin.elapsed() < Duration::from_secs(60) {
        let client = app.connect().await.unwrap();
        login(&client, "ann").await.unwrap();
        last = client;
        count += 1;
    }
    assert!((10..25).contains(&count), "{count} logins within a minute");
    drop(last);
}

#[tokio::test(start_paused = true)]
async fn a_name_that_is_too_long_is_rejected_and_another_login_of_the_session_too() {
    let app = chat(Logins::newest_wins(), &Journal::default());
    let client = app.connect().await.unwrap();
    assert_eq!(code_of(login(&client, &"a".repeat(257)).await), 400);
    login(&client, &"a".repeat(256)).await.unwrap();
    login(&client, &"a".repeat(256)).await.unwrap();
    assert_eq!(code_of(login(&client, "bob").await), 409);
}

#[tokio::test]
async fn every_client_gets_the_code_of_a_kick() {
    let (node, addr) = serve(chat(Logins::newest_wins(), &Journal::default())).await;
    for sys in [r#"{"caps":["away/1"]}"#, "{}"] {
        let (mut old, mut new) = (Wire::tcp(addr).await, Wire::ws(addr).await);
        old.shake_hands(&format!("{{\"sys\":{sys}}}")).await;
        new.shake_hands("{}").await;
        old.request(1, "Chat.login", b"\"ann\"").await;
        new.request(1, "Chat.login", b"\"ann\"").await;
        let kick = loop {
            let (kind, body) = old.recv().await.unwrap();
            if kind == PacketKind::Kick {
                break String::from_utf8(body).unwrap();
            }
        };
        assert_eq!(kick, r#"{"code":"replaced","reason":"logged in elsewhere"}"#);
    }
    node.stop().await;
}

/// A validator whose clients send a name and the duration of their login in seconds.
fn expiring() -> App {
    chat(Logins::newest_wins(), &Journal::default()).validate(|session, handshake| async move {
        let (Some(name), Some(secs)) = (handshake.user["name"].as_str(), handshake.user["secs"].as_u64())
        else {
            return Err(Refusal::new(401, "log in first"));
        };
        session.bind(name).await?;
        session.expires_at(SystemTime::now() + Duration::from_secs(secs))?;
        Ok(Admitted::with_user(json!({ "secs": secs })))
    })
}

fn for_secs(secs: u64) -> ClientConfig {
    ClientConfig { user: json!({ "name": "ann", "secs": secs }), ..ClientConfig::default() }
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_with_its_login_unless_the_client_renews_it() {
    let app = expiring();
    let begin = Instant::now();
    let client = app.connect_with(for_secs(60)).await.unwrap();
    assert_eq!(client.closed().await, LocalEnd::Kicked { reason: "the login has expired".into() });
    assert!(begin.elapsed().abs_diff(Duration::from_secs(60)) < Duration::from_secs(1));

    let client = app.connect_with(for_secs(60)).await.unwrap();
    let renew = |user| client.request::<serde_json::Value>("$login.refresh", json!({ "user": user }));
    for _ in 0..10 {
        sleep(Duration::from_secs(50)).await;
        assert_eq!(renew(json!({ "name": "ann", "secs": 60 })).await.unwrap()["secs"], 60);
    }
    assert_eq!(code_of(renew(json!({})).await), 401);
    assert_eq!(code_of(renew(json!({ "name": "bob", "secs": 60 })).await), 409);
    assert!(client.request::<(bool, usize)>("Chat.find", "ann").await.unwrap().0, "a refusal ends nothing");
    sleep(Duration::from_secs(61)).await;
    assert_eq!(client.closed().await, LocalEnd::Kicked { reason: "the login has expired".into() });
}

#[tokio::test(start_paused = true)]
async fn without_the_setting_nothing_is_unique_and_the_route_does_not_exist() {
    let app = App::for_tests().route("Chat.login", |session: Session, Msg(uid): Msg<String>| async move {
        session.bind(uid).await?;
        Ok(session.login_token().is_some())
    });
    let (one, two) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    for client in [&one, &two] {
        assert!(!client.request::<bool>("Chat.login", "a".repeat(1_000)).await.unwrap());
    }
    let node = app.local().await.unwrap();
    assert_eq!(node.sessions().of_uid(&"a".repeat(1_000)).len(), 2);
    assert!(node.logins().is_none());
    assert_eq!(code_of(one.request::<serde_json::Value>("$login.refresh", json!({})).await), 404);
}

#[tokio::test(start_paused = true)]
async fn validators_run_in_the_order_of_adding_after_the_first_checks() {
    let journal = Journal::default();
    let validator = |name: &'static str| {
        let journal = journal.clone();
        move |_, _| {
            journal.note(name);
            async { Ok(Admitted::new()) }
        }
    };
    let app = App::for_tests().validate(validator("one")).validate_first(validator("check"));
    app.validate(validator("two")).connect().await.unwrap();
    assert_eq!(journal.entries(), ["check", "one", "two"]);
}
