//! Slow and absent members, lost messages, and acknowledgements.

use dunlin::service::RateLimit;
use dunlin::{App, Msg, Result, SendQueue, WhenFull, service};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::viewer::{Viewer, pause};
use super::{ann_and_bob, tables};
use crate::rooms::stored::Shelf;

/// Adds a route whose handler takes eight seconds.
pub(super) fn with_slow_route(app: App) -> App {
    app.route("Web.slow", || async {
        pause(8_000).await;
        Ok(())
    })
}

/// Checks that `bob` gets each change of `ann` in time, while its own call to the slow route runs.
pub(super) async fn assert_patches_pass_a_slow_call(ann: &Viewer, bob: &Viewer) {
    let playing = async {
        for _ in 0..15 {
            let round = ann.call("advance", ()).await;
            pause(500).await;
            assert_eq!(bob.round(), round);
        }
    };
    let (response, ()) = tokio::join!(bob.client.request::<_, Value>("Web.slow", &()), playing);
    response.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_nothing_for_a_minute_delays_nobody_and_gets_one_merged_patch() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    bob.seen().is_stalled = true;
    for round in 1..=120 {
        ann.call("advance", ()).await;
        pause(500).await;
        assert_eq!(ann.round(), round);
    }
    bob.seen().is_stalled = false;
    pause(1_000).await;
    let expected = [vec!["patch"; 3], vec!["probe"; 12], vec!["patch"]].concat();
    assert_eq!(bob.take_kinds(), expected, "1.5 s of patches, a push each 5 s, and the rest in one patch");
    assert_eq!(bob.round(), 120);
}

#[tokio::test(start_paused = true)]
async fn a_client_is_right_within_six_seconds_whichever_push_or_acknowledgement_is_lost() {
    for (lost, is_push) in (0..4).flat_map(|lost| [(lost, true), (lost, false)]) {
        let app = tables();
        let (ann, bob) = ann_and_bob(&app).await;
        let (lost_push, lost_ack) = (is_push.then_some(lost), (!is_push).then_some(lost));
        bob.seen().lost_push = lost_push;
        bob.seen().lost_ack = lost_ack;
        // The pause is long enough to close the window.
        for _ in 0..4 {
            ann.call("advance", ()).await;
            pause(1_600).await;
        }
        pause(6_000 - 1_600).await;
        assert_eq!(bob.round(), 4, "{lost_push:?} {lost_ack:?}");
        let seen = bob.seen();
        assert_eq!((seen.lost_push, seen.lost_ack), (None, None), "the loss has happened");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_client_is_right_within_six_seconds_after_its_send_queue_was_full() {
    for when_full in [WhenFull::Disconnect, WhenFull::DropOldest, WhenFull::DropNewest, WhenFull::Coalesce] {
        let queue = SendQueue { bytes_max: 1 << 20, packets_max: 8, when_full };
        let app = tables().configure(|gate| gate.send_queue = queue);
        let (ann, bob) = ann_and_bob(&app).await;
        bob.seen().is_stalled = true;
        // All within the time in which the member is not skipped.
        for _ in 0..200 {
            ann.call("shout", 2_000).await;
            pause(7).await;
        }
        pause(100).await;
        let stats = app.local().await.unwrap().stats();
        assert!(stats.pushes_dropped + stats.pushes_refused > 0, "{when_full:?}");
        bob.seen().is_stalled = false;
        pause(6_000).await;
        assert_eq!(bob.round(), 200, "{when_full:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_resumes_gets_one_merged_patch_and_no_snapshot() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    bob.redial(None);
    pause(100).await;
    for _ in 0..80 {
        ann.act("advance", ()).await;
    }
    bob.redial(Some(&app.local().await.unwrap()));
    pause(500).await;
    assert_eq!((bob.take_kinds(), bob.round()), (vec!["patch".to_owned()], 80));
}

#[tokio::test(start_paused = true)]
async fn a_slow_call_of_the_session_does_not_stall_its_patches() {
    let app = with_slow_route(tables());
    let (ann, bob) = ann_and_bob(&app).await;
    assert_patches_pass_a_slow_call(&ann, &bob).await;
}

#[derive(Default, Serialize, Deserialize)]
struct Farm {
    apples: u32,
}

#[service(room, saved = "100ms", mailbox = 1)]
impl Farm {
    #[request(enter)]
    async fn join(&mut self, Msg(_farm): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn pick(&mut self, Msg(ms): Msg<u64>) -> Result<()> {
        pause(ms).await;
        self.apples += 1;
        Ok(())
    }

    #[synced]
    fn apples(&self) -> u32 {
        self.apples
    }
}

#[tokio::test(start_paused = true)]
async fn acknowledgements_cause_no_save_and_pass_no_rate_limit() {
    let (shelf, limit) = (Shelf::default(), RateLimit::per_session(2, std::time::Duration::from_secs(3_600)));
    let app = App::for_tests().rooms::<Farm>().room_store(shelf.clone()).layer(limit.clone());
    let ann = Viewer::enter(&app.local().await.unwrap(), "Farm", "hill").await;
    let saves = shelf.lock().saves;
    for _ in 0..20 {
        ann.client.request_raw("Farm.$ack", r#"{"time":1}"#).await.unwrap();
        pause(200).await;
    }
    assert_eq!((shelf.lock().saves, limit.requests_rejected(), limit.notifies_dropped()), (saves, 0, 0));
    let stored = shelf.lock().rooms.values().next().unwrap().1.clone();
    assert!(!String::from_utf8_lossy(&stored).contains("sync"), "a stored room has the format of before");
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_needs_no_place_in_the_mailbox() {
    let app = App::for_tests().rooms::<Farm>().room_store(Shelf::default());
    let node = app.local().await.unwrap();
    let (ann, bob) = (Viewer::enter(&node, "Farm", "hill").await, Viewer::enter(&node, "Farm", "hill").await);
    let waiting = async {
        pause(10).await;
        bob.call("pick", 0).await
    };
    let acknowledging = async {
        pause(20).await;
        let began = tokio::time::Instant::now();
        ann.client.request_raw("Farm.$ack", r#"{"time":1}"#).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), 0);
    };
    tokio::join!(ann.call("pick", 3_000), waiting, acknowledging);
}
