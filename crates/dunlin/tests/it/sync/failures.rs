//! Parts that cannot be sent, and how operators observe sync rounds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, Msg, Result, Session, SessionId, service};
use futures_util::FutureExt as _;
use futures_util::future::{join, join_all};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use serde::ser::Error as _;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::viewer::{Viewer, pause};
use super::{ann_and_bob, tables};
use crate::logs::Lines;

#[derive(Clone, Copy, Debug, Deserialize)]
enum Fault {
    Panic,
    Refusal,
    Depth,
    Size,
}

impl Serialize for Fault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Panic => panic!("out of cards"),
            Self::Refusal => Err(S::Error::custom("no such card")),
            Self::Depth => (0..65).fold(Value::Null, |inner, _| vec![inner].into()).serialize(serializer),
            Self::Size => "x".repeat(512 << 10).serialize(serializer),
        }
    }
}

#[derive(Default)]
struct Fragile {
    calls: u32,
    faults: BTreeMap<SessionId, Option<Fault>>,
}

#[service(room, ephemeral)]
impl Fragile {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn set(&mut self, session: Session, Msg(fault): Msg<Option<Fault>>) -> Result<()> {
        self.calls += 1;
        self.faults.insert(session.id(), fault);
        Ok(())
    }

    #[synced]
    fn calls(&self) -> u32 {
        self.calls
    }

    #[synced]
    fn own(&self, session: &Session) -> Option<Fault> {
        *self.faults.get(&session.id())?
    }
}

#[tokio::test(start_paused = true)]
async fn the_other_parts_continue_while_one_fails_and_the_value_and_the_log_name_it() {
    let causes =
        [("Panic", "out of cards"), ("Refusal", "no such card"), ("Depth", "64"), ("Size", "524288 bytes")];
    for (fault, cause) in causes {
        let (lines, _guard) = Lines::caught();
        let app = App::for_tests().rooms::<Fragile>();
        let node = app.local().await.unwrap();
        let ann = Viewer::enter(&node, "Fragile", "vase").await;
        let bob = Viewer::enter(&node, "Fragile", "vase").await;
        ann.act("set", fault).await;
        bob.act("set", ()).await;
        pause(3_000).await;
        assert_eq!(ann.value(), json!({ "calls": 2, "own": null, "$failed": ["own"] }), "{fault}");
        assert_eq!(bob.value(), json!({ "calls": 2, "own": null }), "{fault}");
        let logged = lines.with("cannot send a room's state");
        let names_all =
            |line: &String| ["Fragile", "vase", "part=\"own\"", cause].iter().all(|text| line.contains(text));
        assert!(logged.len() == 1 && names_all(&logged[0]), "{logged:?}");
        ann.act("set", ()).await;
        pause(1_000).await;
        assert_eq!(ann.value(), json!({ "calls": 3, "own": null, "$failed": [] }), "{fault}");
        assert!(ann.is_live(), "{fault}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_names_each_room_whose_part_fails() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Fragile>();
    let node = app.local().await.unwrap();
    let keys = ["vase", "cup", "jug"];
    let mut viewers = Vec::new();
    for key in keys {
        let viewer = Viewer::enter(&node, "Fragile", key).await;
        viewer.act("set", "Refusal").await;
        viewers.push(viewer);
    }
    pause(10_000).await;
    let logged = lines.with("cannot send a room's state");
    assert_eq!(keys.map(|key| logged.iter().filter(|line| line.contains(key)).count()), [1; 3], "{logged:?}");
}

#[tokio::test(start_paused = true)]
async fn metrics_count_rounds_bytes_snapshots_and_skipped_members() {
    let recorder = DebuggingRecorder::new();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    let read = || {
        let metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
        let counts = metrics.filter_map(|(key, _, _, value)| {
            let name = key.key().name().strip_prefix("dunlin_room_sync_")?.to_owned();
            assert!(key.key().labels().all(|label| (label.key(), label.value()) == ("service", "Table")));
            match value {
                DebugValue::Counter(count) => Some((name, usize::try_from(count).unwrap())),
                DebugValue::Histogram(times) => Some((name, times.len())),
                DebugValue::Gauge(_) => None,
            }
        });
        counts.collect::<BTreeMap<_, _>>()
    };
    assert_eq!(read()["snapshots_total"], 2);
    bob.redial(None);
    pause(10).await;
    ann.act("advance", ()).await;
    let (counts, len) = (read(), ann.take_pushes()[0].payload.len());
    let names = ["seconds", "bytes_total", "snapshots_total", "skipped_total", "errors_total"];
    // The disconnect and the call each cause a round, and both skip Bob.
    assert_eq!(names.map(|name| counts[name]), [2, len, 0, 2, 0]);
}

#[derive(Default)]
struct Mill {
    failures_left: u32,
}

#[service(room, ephemeral)]
impl Mill {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn jam(&mut self, Msg(ticks): Msg<u32>) -> Result<()> {
        self.failures_left = ticks;
        Ok(())
    }

    #[every("100ms")]
    async fn turn(&mut self) {
        if self.failures_left > 0 {
            self.failures_left -= 1;
            panic!("the mill is jammed");
        }
    }

    #[synced]
    fn failures_left(&self) -> u32 {
        self.failures_left
    }
}

#[tokio::test(start_paused = true)]
async fn a_handle_is_not_live_while_the_tick_keeps_failing_and_requests_wait_for_it() {
    let app = App::for_tests().rooms::<Mill>();
    let ann = app.connect().await.unwrap();
    let mut mill = ann.sync::<Value>("Mill.enter", "brook");
    mill.changed().await.unwrap();
    ann.request::<()>("Mill.jam", 30).await.unwrap();
    for (left, is_live) in [(25, true), (15, false)] {
        mill.wait_for(|value| value["failures_left"] == left).await.unwrap();
        assert_eq!((mill.is_live(), mill.error().is_none()), (is_live, is_live));
    }
    let value = mill.when_live(|| std::future::ready(Ok(mill.get().unwrap()))).await.unwrap();
    assert_eq!(value, json!({ "failures_left": 0, "$failed": [] }));
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_for_a_live_handle_keep_their_order() {
    let app = App::for_tests().rooms::<Mill>();
    let ann = app.connect().await.unwrap();
    let mut mill = ann.sync::<Value>("Mill.enter", "brook");
    mill.changed().await.unwrap();
    ann.request::<()>("Mill.jam", 30).await.unwrap();
    mill.wait_for(|value| value["failures_left"] == 15).await.unwrap();

    // The handle is live again after 1.5 s, so some calls begin before that, and some after.
    let sent = RefCell::new(Vec::new());
    let calls = (0..40).map(async |number| {
        sleep(Duration::from_millis(number * 70)).await;
        let request = || async {
            sent.borrow_mut().push(number);
            sleep(Duration::from_secs(10)).await;
            Ok(())
        };
        mill.when_live(request).await.unwrap();
    });
    let canceled = timeout(Duration::from_millis(100), mill.when_live(|| async { Ok(()) }));
    let (canceled, _) = join(canceled, join_all(calls)).await;

    assert!(canceled.is_err());
    assert_eq!(sent.into_inner(), Vec::from_iter(0..40));
}

#[tokio::test(start_paused = true)]
async fn a_waiting_request_that_is_not_polled_holds_up_later_ones_only_briefly() {
    let app = App::for_tests().rooms::<Mill>();
    let ann = app.connect().await.unwrap();
    let mill = ann.sync::<Value>("Mill.enter", "brook");
    let mut first = Box::pin(mill.when_live(|| async { Ok(1) }));
    assert!((&mut first).now_or_never().is_none());

    let second = timeout(Duration::from_secs(1), mill.when_live(|| async { Ok(2) })).await;
    assert_eq!(second.unwrap().unwrap(), 2);
    assert_eq!(first.await.unwrap(), 1);
}
