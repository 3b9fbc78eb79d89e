//! Which calls pass the layers, and what a rejected call leaves behind.

use std::time::Duration;

use dunlin::service::{MeterLayer, from_fn};
use dunlin::{Proto, Raw, Session};
use metrics_util::debugging::DebuggingRecorder;

use super::game::Note;
use super::{Player, Setup, Topology};
use crate::support::Journal;
use crate::variants::logged_in;

#[tokio::test(start_paused = true)]
async fn layers_see_each_origin_and_no_server_call() {
    for setup in Setup::all() {
        let journal = Journal::default();
        let noting = journal.clone();
        let layer = from_fn(move |call, next| {
            noting.note(format!("{:?}", call.origin()));
            next.run(call)
        });
        let site = setup.start(&|app| app.layer(layer.clone())).await;

        let mut expected = vec!["Client"];
        if setup.topology != Topology::OneNode {
            expected.push("Forwarded");
        }
        let who = Player::connect(&site).await.request("Lobby.who", "").await;
        assert_eq!(who, Ok(format!("{} guest", expected.last().unwrap())));

        let who: Proto<Note> = site.gate.cluster().call("Lobby.who", &()).await.unwrap();
        assert_eq!(who.0.text, "Server guest");
        assert_eq!(journal.entries(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_guest_gets_past_a_login_layer_on_no_route() {
    for setup in Setup::all() {
        let site =
            setup.start(&|app| app.layer(from_fn(logged_in)).route("Login.relay", super::game::relay)).await;
        let guest = Player::connect(&site).await;

        for route in ["Lobby.who", "Desk.join", "Desk.$sync"] {
            assert_eq!(guest.request(route, "123456").await, Err(401), "{route}");
        }
        for route in ["Desk.open", "Desk.ring", "Desk.$reserve", "Desk.$wake", "$room.leave", "$users.reach"]
        {
            assert!(matches!(guest.request(route, "123456").await, Err(401 | 404)), "{route}");
        }
        assert_eq!(guest.request("Login.relay", "Desk.open 123456").await, Err(401));
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_call_neither_logs_in_nor_joins_a_group() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let ann = Player::connect(&site).await;

        for call in ["Login.as bob", "Lobby.greet hi"] {
            let code = ann.request("Lobby.as_server", call).await.err();
            assert_eq!(code, Some(500), "{call}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn server_calls_are_still_measured() {
    for setup in Setup::all() {
        let recorder = DebuggingRecorder::new();
        let _recording = metrics::set_default_local_recorder(&recorder);
        let passing = from_fn(|call, next| next.run(call));
        let site = setup.start(&|app| app.layer(passing.clone()).layer(MeterLayer::new("node"))).await;

        site.gate.cluster().call::<Raw>("Lobby.who", &()).await.unwrap();
        let metrics = recorder.snapshotter().snapshot().into_vec();
        assert!(metrics.iter().any(|(key, ..)| key.key().labels().any(|label| label.value() == "Lobby.who")));
    }
}

#[tokio::test(start_paused = true)]
async fn no_layer_keeps_a_member_from_leaving() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app.layer(from_fn(logged_in))).await;
        let ann = Player::connect(&site).await;
        let bob = Player::connect(&site).await;
        for (player, name) in [(&ann, "ann"), (&bob, "bob")] {
            player.request("Login.as", name).await.unwrap();
            player.request("Lobby.relay", "Desk.open 123456").await.unwrap();
        }

        bob.request("Login.as", "").await.unwrap();
        bob.client.request_raw("$member.release", r#"{"service":"Desk"}"#).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(ann.request("Desk.say", "").await.unwrap(), "123456 1");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_first_call_does_not_cost_the_session_its_next_one() {
    // No link has room for this payload.
    let flood =
        |session: Session| async move { session.call_raw("Lobby.who", vec![0; 21 << 20]).await.map(drop) };
    for setup in Setup::clusters() {
        let site = setup.start(&|app| app.route("Gate.flood", flood)).await;
        for (route, code) in
            [("Lobby.nope", 404), ("Desk.ring", 404), ("Lobby.fail", 1001), ("Gate.flood", 529)]
        {
            let mut ann = Player::connect(&site).await;
            let (first, next) =
                tokio::join!(biased; ann.request(route, ""), ann.request("Lobby.push", "next"));
            assert_eq!(first, Err(code), "{route}");
            assert_eq!(next.as_deref(), Ok("next"), "{route}");
            assert_eq!(ann.received().await, ["next"], "{route}");
        }
    }
}
