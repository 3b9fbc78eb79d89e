//! A layer's code after the call sees a handler's timeout or panic.

use std::future::pending;
use std::time::Duration;

use dunlin::service::{FromFnLayer, MeterLayer, Reply, from_fn};
use dunlin::{App, Error, Result, Session};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::time::{Instant, sleep};

use super::world::{self, Trip};
use super::{Player, Setup, Topology};
use crate::support::Journal;

/// Notes each call's error code, after `cleanup` has passed.
fn noting(journal: &Journal, cleanup: Duration) -> FromFnLayer {
    let journal = journal.clone();
    from_fn(move |call, next| {
        let journal = journal.clone();
        async move {
            let route = call.route().to_owned();
            let result = next.run(call).await;

            if !cleanup.is_zero() {
                sleep(cleanup).await;
            }
            journal.note(format!("{route} {}", result.as_ref().err().map_or(200, Error::code)));
            result
        }
    })
}

async fn panic_now() -> Result<()> {
    panic!("asked to");
}

fn with_bugs(app: App) -> App {
    let panic_late = async || {
        sleep(Duration::from_millis(10)).await;
        panic_now().await
    };
    app.route("Bug.hang", pending::<Result<()>>).route("Bug.panic", panic_now).route("Bug.late", panic_late)
}

fn impatient(app: App) -> App {
    with_bugs(app).configure(|gate| gate.request_timeout = Duration::from_secs(2))
}

#[tokio::test(start_paused = true)]
async fn every_layer_on_the_gate_and_the_backend_sees_the_error() {
    for setup in Setup::all() {
        let journal = Journal::default();
        let layer = || noting(&journal, Duration::from_millis(100));
        let site = setup.start_with(&|app| app.layer(layer()).layer(layer()), &with_bugs).await;
        let ann = Player::connect(&site).await;
        let layers = if setup.topology == Topology::SeparateGates { 4 } else { 2 };

        let mut expected = Vec::new();
        for (route, code) in [("Bug.hang", 504), ("Bug.panic", 500), ("Bug.late", 500)] {
            assert_eq!(ann.request(route, "").await, Err(code));
            expected.extend(vec![format!("{route} {code}"); layers]);
        }
        assert_eq!(journal.entries(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_and_a_panic_are_counted_once() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let journal = Journal::default();
    let app =
        impatient(App::for_tests()).layer(MeterLayer::new("node")).layer(noting(&journal, Duration::ZERO));
    let ann = app.connect().await.unwrap();

    for route in ["Bug.hang", "Bug.panic"] {
        ann.request::<()>(route, ()).await.unwrap_err();
    }
    assert_eq!(journal.entries().len(), 2);

    let stats = app.local().await.unwrap().stats();
    assert_eq!((stats.timeouts, stats.panics), (1, 1));
    let mut dropped = recorder.snapshotter().snapshot().into_vec();
    dropped.retain(|(key, .., value)| {
        *value == DebugValue::Counter(1) && key.key().labels().any(|label| label.value() == "dropped")
    });
    assert_eq!(dropped.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_layer_finishes_if_its_result_arrives_at_the_deadline() {
    for (loading_ms, code) in [(1_990, 200), (20_000, 504)] {
        let journal = Journal::default();
        let app =
            impatient(world::add_to(App::for_tests())).layer(noting(&journal, Duration::from_millis(100)));
        let ann = app.connect().await.unwrap();

        ann.request::<()>("Scene.enter", Trip { loading_ms, ..Trip::to(1) }).await.ok();
        assert_eq!(journal.entries(), [format!("Scene.enter {code}")]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_layer_can_replace_the_error() {
    let layer = from_fn(async |call, next| {
        next.run(call).await.or_else(|error| Ok(Reply::text(error.code().to_string())))
    });
    let app = impatient(App::for_tests()).layer(layer);
    let ann = app.connect().await.unwrap();

    assert_eq!(ann.request::<u32>("Bug.hang", ()).await.unwrap(), 504);
    assert_eq!(ann.request::<u32>("Bug.panic", ()).await.unwrap(), 500);
}

#[tokio::test(start_paused = true)]
async fn a_layer_that_hangs_after_a_timeout_is_dropped_a_second_later() {
    let journal = Journal::default();
    let hanging = noting(&journal, Duration::from_secs(3_600));
    let app = impatient(App::for_tests()).layer(noting(&journal, Duration::ZERO)).layer(hanging);
    let ann = app.connect().await.unwrap();

    let began = Instant::now();
    ann.request::<()>("Bug.hang", ()).await.unwrap_err();
    assert_eq!(began.elapsed().as_secs(), 3);
    assert_eq!(journal.entries(), ["Bug.hang 504"]);
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_times_out_ends_its_own_call_through_the_layers() {
    let journal = Journal::default();
    let continued = journal.clone();
    let relay = move |session: Session| {
        let continued = continued.clone();
        async move {
            sleep(Duration::from_secs(1)).await;
            let result = session.call::<()>("Bug.hang", &()).await;
            continued.note("the handler outlived its timeout");
            result
        }
    };
    let app = impatient(App::for_tests()).route("Bug.relay", relay).layer(noting(&journal, Duration::ZERO));

    app.connect().await.unwrap().request::<()>("Bug.relay", ()).await.unwrap_err();
    assert_eq!(journal.entries(), ["Bug.hang 504", "Bug.relay 504"]);
}
