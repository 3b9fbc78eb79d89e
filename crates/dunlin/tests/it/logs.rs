//! What a node logs at `info` about failed calls and rejected clients.

use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{Admitted, App, ClientConfig, Error, Msg, Raw, Refusal, Result, Session, service};
use serde::Deserialize;
use tracing::Level;
use tracing::subscriber::DefaultGuard;

/// The log lines of this thread.
#[derive(Clone, Default)]
pub(crate) struct Lines(Arc<Mutex<Vec<u8>>>);

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Lines {
    pub(crate) fn caught() -> (Self, DefaultGuard) {
        let lines = Self::default();
        let writer = lines.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(Level::INFO)
            .with_ansi(false)
            .with_writer(move || writer.clone())
            .finish();
        // With a single subscriber, `tracing` turns a log statement off for all threads if another thread is
        // the first to reach it.
        static SECOND: std::sync::OnceLock<tracing::Dispatch> = std::sync::OnceLock::new();
        SECOND.get_or_init(|| tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new()));
        (lines, tracing::subscriber::set_default(subscriber))
    }

    /// Warnings from all threads without their own subscriber, including other tests'.
    #[cfg(feature = "cluster")]
    pub(crate) fn of_all_threads() -> Self {
        static ALL: std::sync::LazyLock<Lines> = std::sync::LazyLock::new(|| {
            let (lines, subscriber) = (Lines::default(), tracing_subscriber::fmt().with_ansi(false));
            let writer = lines.clone();
            subscriber.with_max_level(Level::WARN).with_writer(move || writer.clone()).init();
            lines
        });
        ALL.clone()
    }

    pub(crate) fn with(&self, text: &str) -> Vec<String> {
        let all = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
        all.lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
    }
}

#[derive(Deserialize)]
struct Draw {
    #[expect(dead_code, reason = "it must be there")]
    color: String,
}

pub(crate) fn room() -> App {
    App::for_tests()
        .route("Room.login", |session: Session, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            Ok(())
        })
        .notify_route("Room.draw", |Msg(_): Msg<Draw>| async {})
        .notify_route("Room.fail", |Raw(_): Raw| async { Err::<(), _>(Error::internal("the pen is broken")) })
}

#[tokio::test(start_paused = true)]
async fn a_misspelt_route_a_wrong_payload_and_a_failed_notify_are_logged_with_route_and_user() {
    let (lines, _guard) = Lines::caught();
    let app = room();
    let client = app.connect().await.unwrap();
    client.request::<()>("Room.login", &"ann").await.unwrap();
    client.notify("Room.drwa", &"x").await.unwrap();
    client.notify("Room.draw", &serde_json::json!({})).await.unwrap();
    client.notify("Room.fail", &"x").await.unwrap();
    client.request::<()>("Room.login", &"ann").await.unwrap();
    for (route, what) in [
        ("Room.drwa", "a route that no node serves"),
        ("Room.draw", "missing field `color`"),
        ("Room.fail", "the pen is broken"),
    ] {
        let [line] = &lines.with(what)[..] else { panic!("{what}: {:?}", lines.with("")) };
        assert!(line.contains("INFO") && line.contains(route) && line.contains("ann"), "{line}");
        assert!(line.contains("session="), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_the_server_fails_are_logged_with_route_and_user_and_rejections_of_handlers_are_not() {
    let (lines, _guard) = Lines::caught();
    let app = room()
        .route("Room.break", |Raw(_): Raw| async { Err::<(), _>(Error::internal("the door is broken")) })
        .route("Room.lose", |Raw(_): Raw| async {
            Err::<(), _>(Error::internal("lost").with_cause(std::io::Error::other("the disk is on fire")))
        })
        .route("Room.panic", |Raw(_): Raw| async { if true { panic!("on purpose") } else { Ok(()) } })
        .route("Room.wait", |Raw(_): Raw| async {
            std::future::pending::<()>().await;
            Ok(())
        })
        .route("Room.full", |Raw(_): Raw| async { Err::<(), _>(Error::new(1001, "the room is full")) });
    let client = app.connect_with(ClientConfig { request_timeout_ms: 60_000, ..ClientConfig::default() });
    let client = client.await.unwrap();
    client.request::<()>("Room.login", &"ann").await.unwrap();
    for route in ["Room.break", "Room.lose", "Room.panic", "Room.wait", "Room.full"] {
        client.request::<()>(route, &"x").await.unwrap_err();
    }
    for (route, what) in [
        ("Room.break", "the door is broken"),
        ("Room.lose", "the disk is on fire"),
        ("Room.panic", "a handler panicked"),
        ("Room.wait", "a handler timed out"),
    ] {
        let [line] = &lines.with(what)[..] else { panic!("{what}: {:?}", lines.with("")) };
        assert!(line.contains(route) && line.contains("user=ann") && line.contains("session="), "{line}");
    }
    assert_eq!(lines.with("Room.full"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_login_is_logged_with_what_the_client_receives() {
    let (lines, _guard) = Lines::caught();
    let app = room().validate(|_, _| async { Err::<Admitted, _>(Refusal::new(401, "the token is expired")) });
    for _ in 0..3 {
        app.connect().await.unwrap_err();
    }
    let [line] = &lines.with("rejected a client's handshake")[..] else { panic!("{:?}", lines.with("")) };
    assert!(line.contains("code=401") && line.contains("the token is expired"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_calls_unknown_routes_without_end_gets_one_line_a_second() {
    let (lines, _guard) = Lines::caught();
    let app = room();
    let client = app.connect().await.unwrap();
    for second in 0..3 {
        for call in 0..200 {
            client.request::<()>(&format!("Made\u{1b}.up{second}x{call}"), &"x").await.unwrap_err();
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let lines = lines.with("a route that no node serves");
    assert_eq!(lines.len(), 3, "{lines:?}");
    assert!(lines[1].contains("left_out=199") && lines[1].contains("Made\\u{1b}.up1x0"), "{}", lines[1]);
}

#[derive(Default)]
struct Slow;

#[service(room, ephemeral, mailbox = 1)]
impl Slow {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_with_more_calls_than_it_can_handle_is_named_once_a_minute() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Slow>();
    let mut clients = Vec::new();
    for _ in 0..10 {
        clients.push(app.connect().await.unwrap());
    }
    let joins = clients.iter().map(|client| client.request::<()>("Slow.join", "pond"));
    let responses = futures_util::future::join_all(joins).await;
    assert!(responses.iter().filter(|response| response.is_err()).count() > 5);
    let [line] = &lines.with("a room is overloaded")[..] else { panic!("{:?}", lines.with("")) };
    assert!(line.contains("pond") && line.contains("Slow"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_a_dependency_is_one_warning_instead_of_an_error_for_each_call() {
    let (lines, _guard) = Lines::caught();
    let app = room().route("Room.store", |Raw(_): Raw| async {
        Err::<(), _>(Error::unavailable("store unavailable").with_cause("connection refused"))
    });
    let client = app.connect().await.unwrap();
    for _ in 0..4 {
        client.request::<()>("Room.store", &"x").await.unwrap_err();
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    let [line] = &lines.with("Room.store")[..] else { panic!("{:?}", lines.with("")) };
    assert!(line.contains("WARN") && line.contains("connection refused"), "{line}");
}
