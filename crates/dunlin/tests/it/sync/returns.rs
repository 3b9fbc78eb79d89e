//! Members that have missed pushes: their clock after a resume, and their last state.

use super::viewer::pause;
use super::{ann_and_bob, tables};

#[tokio::test(start_paused = true)]
async fn a_member_that_has_lost_a_patch_gets_the_last_state_as_a_snapshot() {
    for age_ms in [1, 100] {
        let app = tables();
        let (ann, bob) = ann_and_bob(&app).await;
        bob.seen().lost_push = Some(0);
        ann.call("advance", ()).await;
        pause(age_ms).await;
        ann.act("win", ()).await;
        assert_eq!(bob.take_kinds(), ["snapshot", "onAfter", "$room.ended"], "after {age_ms} ms");
        assert_eq!(bob.round(), 99);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_detached_at_the_end_gets_the_last_state_when_it_resumes() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    bob.redial(None);
    pause(100).await;
    ann.act("advance", ()).await;
    ann.act("win", ()).await;
    bob.redial(Some(&app.local().await.unwrap()));
    pause(500).await;
    assert_eq!(bob.take_kinds(), ["snapshot", "onAfter", "$room.ended"]);
    assert_eq!(bob.round(), 99);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_resumes_in_a_quiet_room_gets_the_time_of_the_room() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    bob.redial(None);
    pause(10_000).await;
    bob.redial(Some(&app.local().await.unwrap()));
    pause(500).await;
    let times = bob.take_times();
    assert!(matches!(times[..], [time] if time >= 12_000), "{times:?}");
    assert!(bob.is_live() && ann.take_kinds().is_empty());
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_member_gets_the_time_of_its_room_after_a_resume_on_any_gate() {
    let gate = || super::resumable(dunlin::App::for_tests());
    let mut cluster = dunlin::TestCluster::new();
    for (name, app) in [("host", tables()), ("one", gate()), ("two", gate())] {
        cluster.start(name, app).await.unwrap();
    }
    let bob = super::viewer::Viewer::enter(cluster.node("one"), "Table", "pond").await;
    for next in ["one", "two", "host", "one"] {
        bob.redial(None);
        pause(5_000).await;
        bob.redial(Some(cluster.node(next)));
        pause(1_000).await;
        let kinds = bob.take_kinds();
        assert!(!kinds.is_empty() && kinds.iter().all(|kind| kind == "probe"), "on {next}: {kinds:?}");
        assert!(bob.is_live(), "on {next}");
    }
}
