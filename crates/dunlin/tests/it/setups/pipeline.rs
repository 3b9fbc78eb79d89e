//! A cipher runs exactly once in each direction, although every node has it.

use dunlin::service::{Call, CallFuture, Reply, filter_fn};
use dunlin::{App, Error};
use prost::Message as _;
use serde_json::Value;

use super::game::Note;
use super::{Player, Setup, Site, decrypt, encrypt};
use crate::support::echo;

const KEY: u8 = 101;

fn with_cipher(app: App) -> App {
    app.inbound(|_, _, body| Ok(decrypt(KEY, &body))).outbound(|_, _, body| encrypt(KEY, &body))
}

async fn connect(site: &Site) -> Player {
    Player { key: KEY, ..Player::connect(site).await }
}

#[tokio::test(start_paused = true)]
async fn calls_responses_and_pushes_are_transformed_once_and_calls_inside_the_server_never() {
    for setup in Setup::all() {
        let site = setup.start(&|app| with_cipher(app).configure(|gate| gate.compress_from = Some(64))).await;
        let mut ann = connect(&site).await;
        let long = "🀄".repeat(100);

        assert_eq!(ann.request("Lobby.push", &long).await.unwrap(), long);
        ann.request("Lobby.greet", "group").await.unwrap();
        assert_eq!(ann.request("Lobby.relay", "Desk.open 123456").await.unwrap(), "123456");
        assert_eq!(ann.request("Lobby.as_server", "Desk.join 123456").await.unwrap(), "123456");
        ann.request("Desk.remind", "").await.unwrap();
        assert_eq!(ann.received().await, [&*long, "group", "later", "timer", "deadline"]);
    }
}

#[tokio::test(start_paused = true)]
async fn errors_are_transformed_once_whoever_raises_them() {
    for setup in Setup::all() {
        let configure = |app| {
            with_cipher(app).inbound(|_, route, body| match route {
                "Lobby.greet" => Err(Error::forbidden("bad signature")),
                "Lobby.push" => panic!("a faulty stage"),
                _ => Ok(body),
            })
        };
        let site = setup.start(&configure).await;
        let ann = connect(&site).await;

        let errors = [
            ("Lobby.fail", 1001),
            ("Lobby.nope", 404),
            ("Nope.nope", 404),
            ("Desk.say", 409),
            ("Lobby.greet", 403),
            ("Lobby.push", 500),
            ("Lobby.hang", 504),
        ];
        for (route, code) in errors {
            assert_eq!(ann.request(route, "").await, Err(code), "{route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn running_and_waiting_calls_are_transformed_once_when_the_session_moves() {
    for setup in Setup::clusters() {
        let site = setup.start(&|app| with_cipher(app).route("Gate.relay", super::game::relay)).await;
        let mut ann = connect(&site).await;

        let running = ann.request("Gate.relay", "Lobby.relay_late Lobby.push running");
        let waiting = ann.request("Lobby.push", "waiting");
        let (running, waiting, ()) =
            tokio::join!(biased; running, waiting, ann.move_to(site.cluster.node("b")));
        assert_eq!([running.unwrap(), waiting.unwrap()], ["running", "waiting"]);
        assert_eq!(ann.received().await, ["running", "waiting"]);
    }
}

#[tokio::test(start_paused = true)]
async fn synchronized_state_bypasses_the_pipeline_and_no_handler_does() {
    let fallback = |_: Call| -> CallFuture { Box::pin(async { Ok(Reply::empty()) }) };
    for setup in Setup::all() {
        let site = setup.start(&|app| with_cipher(app).fallback(fallback)).await;
        let mut ann = connect(&site).await;
        ann.request("Lobby.relay", "Desk.open 123456").await.unwrap();
        ann.request("Desk.say", "").await.unwrap();

        let code = encrypt(KEY, &Note::of("123456").0.encode_to_vec());
        let mut state = ann.client.sync_raw::<Value>("Desk.join", code, None);
        assert_eq!(state.changed().await.unwrap()["lines"], 1);

        ann.request("Nope.nope", "").await.unwrap();
        ann.key = 0;
        for route in ["$nope.nope", "Lobby.$sync", "Lobby.$ack"] {
            assert_eq!(ann.request(route, "").await, Err(404), "{route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn push_filters_see_plain_payloads() {
    for setup in Setup::all() {
        let filter = || filter_fn(|_, _, body| !body.ends_with(b"secret"));
        let site = setup.start(&|app| with_cipher(app).push_filter(filter())).await;
        let mut ann = connect(&site).await;

        ann.request("Lobby.push", "secret").await.unwrap();
        ann.request("Lobby.push", "public").await.unwrap();
        assert_eq!(ann.received().await, ["public"]);
    }
}

#[tokio::test(start_paused = true)]
async fn stages_run_in_the_order_in_which_they_were_added() {
    let app = echo()
        .inbound(|_, _, body| Ok([&*body, b"1"].concat().into()))
        .inbound(|_, _, body| Ok([&*body, b"2"].concat().into()))
        .outbound(|_, _, body| [&*body, b"3"].concat().into())
        .outbound(|_, route, body| [&*body, route.as_bytes()].concat().into());
    let client = app.connect().await.unwrap();
    assert_eq!(client.request_raw("Echo.ping", "0").await.unwrap(), "0123Echo.ping");
}

#[tokio::test(start_paused = true)]
async fn an_outbound_stage_that_panics_closes_the_session_and_sends_nothing() {
    let app = echo().outbound(|_, _, _| panic!("a faulty stage"));
    let client = app.connect().await.unwrap();
    assert_eq!(client.request_raw("Echo.ping", "secret").await, Err(dunlin::CallError::Closed));
}
