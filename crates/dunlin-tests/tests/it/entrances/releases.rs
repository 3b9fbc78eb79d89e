//! What a Pusher app does with the defaults of each release, unless it says otherwise.

use dunlin::App;
use dunlin::Defaults::V0_1_4;
use dunlin_entrances::Pusher;

use crate::bridge::rig::Log;
use crate::entrances::socket::{Socket, ask, request};
use crate::entrances::support::{SECRET, Wire, pause, publish, pusher};
use crate::entrances::webhooks::{Receiver, fails_on_bad, visit};
use crate::variants::Release;

/// A Pusher app can have the release from its application, or by itself.
fn both_ways(release: Release, pusher: Pusher) -> [App; 2] {
    let own = release.0.into_iter().fold(pusher.clone(), Pusher::with_defaults);
    [pusher.add_to(release.app()).unwrap(), own.add_to(App::new()).unwrap()]
}

#[tokio::test(start_paused = true)]
async fn a_ban_spares_a_presence_user_who_has_not_signed_in_before_0_1_4() {
    for release in Release::all() {
        for app in both_ways(release, pusher()) {
            let node = app.local().await.unwrap();
            let mut socket = visit(&node, "presence-a", Some("ann")).await;
            assert_eq!(
                ask(&node, &request("POST", "/users/ann/terminate_connections", "", "{}")).await.0,
                200
            );

            socket.take().await;
            assert_eq!(socket.close_code, if release.predates(V0_1_4) { None } else { Some(4009) });
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_the_only_node_resets_nobody_before_0_1_4() {
    for release in Release::all() {
        for app in both_ways(release, pusher()) {
            let node = app.local().await.unwrap();
            pause(15.0).await;

            let expected: &[&str] = if release.predates(V0_1_4) { &[] } else { &["dunlin:reset={}"] };
            assert_eq!(Socket::connect(&node).await.subscribe("private-a", None).await, expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_event_overtakes_one_that_fails_before_0_1_4() {
    for release in Release::all() {
        let receiver = Receiver::start(fails_on_bad).await;
        let app = receiver.pusher().webhook_events(["channel_vacated"]).add_to(release.app()).unwrap();
        let node = app.local().await.unwrap();
        visit(&node, "bad", None).await.close().await;
        visit(&node, "good", None).await.close().await;

        if release.predates(V0_1_4) {
            assert_eq!(receiver.after(120.0).await, [""; 0]);
        } else {
            assert_eq!(receiver.after(5.0).await, ["channel_vacated good"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn webhooks_have_no_delay_before_0_1_4() {
    for release in Release::all() {
        let receiver = Receiver::start(|_| 200).await;
        for app in both_ways(release, receiver.pusher().webhook_events(["channel_vacated"])) {
            let node = app.local().await.unwrap();
            visit(&node, "a", None).await.close().await;

            let counts = [receiver.after(2.5).await.len(), receiver.after(1.5).await.len()];
            assert_eq!(counts, if release.predates(V0_1_4) { [1, 0] } else { [0, 1] });
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_secret_is_only_a_warning_before_0_1_4_and_the_channels_stay_apart() {
    for release in Release::all() {
        let log = Log::begin();
        let blog = Pusher::new("8", "blog", SECRET).named("blog");
        let started = blog.add_to(pusher().add_to(release.app()).unwrap()).unwrap().local().await;
        if !release.predates(V0_1_4) {
            let error = started.err().unwrap();
            assert!(error.to_string().contains("`pusher` and `pusher_apps.blog` share a secret"), "{error}");
            continue;
        }

        let text = log.lines("Pusher").concat();
        assert!(text.contains("share a secret") && !text.contains(SECRET), "{text}");

        let node = started.unwrap();
        let mut shopper = visit(&node, "a", None).await;
        let mut reader = Socket::over(Wire::open(&node).unwrap(), "/app/blog", &[]).await;
        reader.subscribe("a", None).await;
        publish(&node, "pusher:a", "n", 1).await;
        publish(&node, "pusher_blog:a", "n", 2).await;
        assert_eq!([shopper.shown().await, reader.shown().await], [["n=1"], ["n=2"]]);

        // The signature is valid for both, but it names the other application's key.
        reader.ask("private-a", None).await;
        assert_eq!(reader.take().await[0]["data"]["status"], 401);
    }
}
