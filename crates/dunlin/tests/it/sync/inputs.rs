//! Inputs of predicting clients, the times of pushes, and hits on what a member saw.

use std::time::Duration;

use dunlin::{App, Confirmation, History, InputBatch, Inputs, Msg, Result, Room, Session, service};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::resumable;
use super::viewer::pause;
use crate::logs::Lines;

/// Defines a room in which a target moves by one in each tick.
macro_rules! range {
    ($name:ident, $period:tt) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name {
            target: u16,
            /// Each input, with the target that its member saw.
            shots: Vec<(u64, f32)>,
            inputs: Inputs<u64>,
            targets: History<u16>,
        }

        #[service(room)]
        impl $name {
            #[request(enter)]
            async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
                Ok(())
            }

            #[request]
            async fn shoot(&mut self, session: Session, Msg(batch): Msg<InputBatch<u64>>) -> Result<()> {
                self.inputs.push(&session, batch);
                Ok(())
            }

            #[every($period)]
            async fn tick(&mut self, room: Room) {
                for input in self.inputs.take(&room) {
                    let seen = self.targets.at(input.seen).unwrap();
                    self.shots.push((input.value, f32::from(*seen.before) + seen.share));
                }
                self.target += 1;
                self.targets.record(&room, self.target);
            }

            #[every("2s")]
            async fn rarely(&mut self) {}

            #[synced]
            fn target(&self) -> u16 {
                self.target
            }

            #[synced]
            fn shots(&self) -> &[(u64, f32)] {
                &self.shots
            }

            #[synced]
            fn inputs(&self, session: &Session) -> Confirmation {
                self.inputs.confirmation(session)
            }
        }
    };
}

range!(Range, "33ms");
range!(Slow, "120ms");
range!(Slowest, "400ms");

fn ranges() -> App {
    resumable(App::for_tests().rooms::<Range>().rooms::<Slow>().rooms::<Slowest>())
}

#[tokio::test(start_paused = true)]
async fn the_times_of_pushes_give_a_constant_speed_at_any_period_of_the_tick() {
    let app = ranges();
    for (service, period) in [("Range", 33), ("Slow", 120), ("Slowest", 400)] {
        let ann = app.connect().await.unwrap();
        let mut range = ann.sync::<Value>(&format!("{service}.join"), "pond");
        range.wait_for(|value| value["target"] != 0).await.unwrap();
        let mut origins = Vec::new();
        for _ in 0..100 {
            let target = range.changed().await.unwrap()["target"].as_u64().unwrap();
            origins.push(range.time().unwrap() - Duration::from_millis(target * period));
            // A call causes a round, which delays that of the next tick.
            pause(period.saturating_sub(45)).await;
            ann.notify(&format!("{service}.shoot"), InputBatch::<u64>::new(1, Vec::new())).await.unwrap();
        }
        origins.dedup();
        assert_eq!(origins.len(), 1, "{service}: {origins:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_finds_what_a_member_saw_within_the_bound() {
    let app = ranges();
    let ann = app.connect().await.unwrap();
    let mut range = ann.sync::<Value>("Range.join", "pond");
    let seen = range.wait_for(|value| value["target"].as_u64() > Some(50)).await.unwrap()["target"].clone();
    let (seen, time) = (seen.as_f64().unwrap(), range.time().unwrap().as_millis());
    pause(200).await;
    let batch = json!({ "first": 1, "inputs": [1, 2, 3], "seen": [time, time - 11, 0] });
    ann.request::<()>("Range.shoot", batch).await.unwrap();
    let value = range.wait_for(|value| value["inputs"]["applied"] == 3).await.unwrap();
    let [exact, between, early] = [0, 1, 2].map(|shot| value["shots"][shot][1].as_f64().unwrap());
    assert_eq!((exact, ((between - seen) * 3.0).round()), (seen, -1.0));
    let reach_ms = (value["target"].as_f64().unwrap() - early) * 33.0;
    assert!((500.0..600.0).contains(&reach_ms), "{reach_ms}");
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_input_is_confirmed_and_logged_and_costs_no_other() {
    let (lines, _guard) = Lines::caught();
    let app = ranges();
    let ann = app.connect().await.unwrap();
    let mut range = ann.sync::<Value>("Range.join", "pond");
    range.wait_for(|value| value["target"] != 0).await.unwrap();
    for _ in 0..3 {
        let batch = json!({ "first": 1, "inputs": [1, null, { "run": [] }, 4] });
        ann.request::<()>("Range.shoot", batch).await.unwrap();
    }
    let value = range.wait_for(|value| value["inputs"]["applied"] == 4).await.unwrap();
    assert!(value["shots"].as_array().unwrap().iter().map(|shot| &shot[0]).eq(&[json!(1), json!(4)]));
    assert_eq!(lines.with("skipped an input that cannot be deserialized").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_metric_counts_only_the_rewinds_beyond_the_bound() {
    let recorder = DebuggingRecorder::new();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let app = ranges();
    let ann = app.connect().await.unwrap();
    let mut range = ann.sync::<Value>("Range.join", "pond");
    range.wait_for(|value| value["target"].as_u64() > Some(50)).await.unwrap();
    let time = range.time().unwrap().as_millis();
    let batch = json!({ "first": 1, "inputs": [1, 2, 3], "seen": [time, time - 600, 0] });
    ann.request::<()>("Range.shoot", batch).await.unwrap();
    range.wait_for(|value| value["inputs"]["applied"] == 3).await.unwrap();
    let mut metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
    let rewinds = metrics.find(|(key, ..)| key.key().name() == "dunlin_room_rewinds_beyond_bound_total");
    assert_eq!(rewinds.unwrap().3, DebugValue::Counter(2));
}

/// A room with default inputs, which are 0.
#[derive(Default, Serialize, Deserialize)]
struct Level {
    ticks: u64,
    /// Each step of any member, with its late inputs.
    steps: Vec<(u64, Vec<u64>)>,
    inputs: Inputs<u64>,
}

#[service(room, ephemeral, sync_every = "60Hz")]
impl Level {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn act(&mut self, session: Session, Msg(batch): Msg<InputBatch<u64>>) -> Result<()> {
        self.inputs.push(&session, batch);
        Ok(())
    }

    #[request]
    async fn quit(&mut self, session: Session, room: Room) -> Result<()> {
        room.remove(&session);
        Ok(())
    }

    #[request]
    async fn report(&mut self) -> Result<(u64, Vec<(u64, Vec<u64>)>)> {
        Ok((self.ticks, self.steps.clone()))
    }

    #[every("60Hz")]
    async fn tick(&mut self, room: Room) {
        self.ticks += 1;
        for input in self.inputs.take_or(&room, |_| 0) {
            self.steps.push((input.value, input.late.iter().map(|late| late.value).collect()));
        }
    }

    #[synced]
    fn ticks(&self) -> u64 {
        self.ticks
    }

    #[synced]
    fn inputs(&self, session: &Session) -> Confirmation {
        self.inputs.confirmation(session)
    }
}

#[tokio::test(start_paused = true)]
async fn queued_inputs_end_with_their_membership_however_soon_the_member_returns() {
    // Without `away_ms`, the member enters again without leaving, so its second batch is a duplicate.
    for (away_ms, expected) in [(Some(0), [11, 12]), (Some(100), [11, 12]), (None, [1, 2])] {
        for quiet_ms in [0, 100] {
            let app = App::for_tests().rooms::<Level>();
            let ann = app.connect().await.unwrap();
            ann.request::<()>("Level.join", "pond").await.unwrap();
            ann.request::<()>("Level.act", InputBatch::<u64>::new(1, vec![1, 2])).await.unwrap();

            if let Some(away_ms) = away_ms {
                ann.request::<()>("Level.quit", ()).await.unwrap();
                pause(away_ms).await;
            }
            ann.request::<()>("Level.join", "pond").await.unwrap();
            pause(quiet_ms).await;
            ann.request::<()>("Level.act", InputBatch::<u64>::new(1, vec![11, 12])).await.unwrap();
            pause(200).await;

            let (_, steps): (u64, Vec<(u64, Vec<u64>)>) = ann.request("Level.report", ()).await.unwrap();
            let applied: Vec<u64> = steps.iter().map(|step| step.0).filter(|input| *input != 0).collect();
            assert_eq!(applied, expected, "away for {away_ms:?} ms, then quiet for {quiet_ms} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_holds_inputs_back_makes_one_step_in_each_tick_and_loses_no_input() {
    let app = App::for_tests().rooms::<Level>();
    let ann = app.connect().await.unwrap();
    ann.request::<()>("Level.join", "pond").await.unwrap();
    pause(2_000).await;
    ann.request::<()>("Level.act", InputBatch::<u64>::new(1, (1..=30).collect())).await.unwrap();
    pause(200).await;
    let (ticks, steps): (usize, Vec<(u64, Vec<u64>)>) = ann.request("Level.report", ()).await.unwrap();
    assert_eq!(steps.len(), ticks);
    let sent: Vec<_> = steps.into_iter().filter(|step| *step != (0, vec![])).collect();
    assert_eq!(sent, [(27, Vec::from_iter(1..=26)), (28, vec![]), (29, vec![]), (30, vec![])]);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn each_tick_of_60_hz_has_a_push_whose_time_does_not_drift() {
    let app = App::for_tests().rooms::<Level>();
    let ann = app.connect().await.unwrap();
    let mut level = ann.sync::<Value>("Level.join", "pond");
    let first = level.wait_for(|value| value["ticks"] != 0).await.unwrap()["ticks"].as_u64().unwrap();
    let began = level.time().unwrap();
    for count in 1..=3_600_u32 {
        let value = level.changed().await.unwrap();
        assert_eq!(value["ticks"], first + u64::from(count));
        assert!((value["inputs"]["period_ms"].as_f64().unwrap() - 1_000.0 / 60.0).abs() < 1e-5);
        let error = (level.time().unwrap() - began).abs_diff(Duration::from_secs(count.into()) / 60);
        assert!(error <= Duration::from_millis(1), "{error:?} after {count} ticks");
    }
}

#[cfg(feature = "cluster")]
mod crashes {
    use dunlin::TestCluster;

    use super::*;
    use crate::rooms::stored::Shelf;

    #[derive(Default, Serialize, Deserialize)]
    struct Arena {
        last: u64,
        inputs: Inputs<u64>,
    }

    #[service(room, saved = "10s", rejoin = "20s")]
    impl Arena {
        #[request(enter)]
        async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
            Ok(())
        }

        #[request]
        async fn act(&mut self, session: Session, Msg(batch): Msg<InputBatch<u64>>) -> Result<()> {
            self.inputs.push(&session, batch);
            Ok(())
        }

        /// The number of sessions of which `Inputs` has a record.
        #[request]
        async fn queues(&mut self) -> Result<usize> {
            Ok(serde_json::to_value(&self.inputs).unwrap()["queues"].as_object().unwrap().len())
        }

        #[every("50ms")]
        async fn tick(&mut self, room: Room) {
            self.last = self.inputs.take(&room).last().map_or(self.last, |input| input.value);
        }

        #[synced]
        fn last(&self) -> u64 {
            self.last
        }

        #[synced]
        fn inputs(&self, session: &Session) -> Confirmation {
            self.inputs.confirmation(session)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn inputs_work_at_once_in_a_room_that_went_back_to_a_save() {
        let (mut cluster, shelf) = (TestCluster::new(), Shelf::default());
        let arenas = || App::for_tests().rooms::<Arena>().room_store(shelf.clone());
        let gate =
            App::for_tests().route("Login.enter", |session: Session, Msg(user): Msg<String>| async move {
                session.bind(user).await?;
                Ok::<_, dunlin::Error>(())
            });
        cluster.start("host", arenas()).await.unwrap();
        cluster.start("gate", gate).await.unwrap();
        let connect = async |cluster: &TestCluster, user: &str| {
            let client = cluster.connect("gate").await.unwrap();
            client.request::<()>("Login.enter", user).await.unwrap();
            client
        };
        // Ann returns with her session, Bob with a new one, and Eve never.
        let mut players = Vec::new();
        for user in ["ann", "bob", "eve"] {
            let client = connect(&cluster, user).await;
            client.request::<()>("Arena.join", "pond").await.unwrap();
            client.request::<()>("Arena.act", InputBatch::new(1, vec![1_u64; 5])).await.unwrap();
            players.push(client);
        }
        cluster.start("next", arenas()).await.unwrap();
        pause(11_000).await;
        players[0].request::<()>("Arena.act", InputBatch::new(6, vec![2_u64; 5])).await.unwrap();
        pause(500).await;
        cluster.kill("host");
        pause(6_000).await;

        let bob = connect(&cluster, "bob").await;
        for (client, applied, input) in [(&players[0], 5_u64, 3_u64), (&bob, 0, 4)] {
            let mut arena = client.sync::<Value>("Arena.join", "pond");
            let value = arena.wait_for(|_| true).await.unwrap();
            assert_eq!(value["inputs"], json!({ "applied": applied, "period_ms": 50.0 }));
            let began = tokio::time::Instant::now();
            // A batch with numbers from before the crash is still in flight.
            client.request::<()>("Arena.act", InputBatch::new(11, vec![2_u64])).await.unwrap();
            client.request::<()>("Arena.act", InputBatch::new(applied + 1, vec![input])).await.unwrap();
            let value = arena.wait_for(|value| value["last"] == input).await.unwrap();
            assert_eq!(value["inputs"]["applied"], applied + 1);
            assert!(began.elapsed() < Duration::from_millis(250));
        }
        pause(21_000).await;
        assert_eq!(bob.request::<usize>("Arena.queues", ()).await.unwrap(), 2);
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn each_input_is_applied_once_and_in_order_through_resumes_and_moves() {
    use super::viewer::Viewer;

    /// Sends the inputs up to `last` that the viewer's state does not confirm. Each is its own number.
    async fn shoot_up_to(viewer: &Viewer, last: u64) {
        let first = viewer.value()["inputs"]["applied"].as_u64().unwrap() + 1;
        viewer.client.notify("Range.shoot", &InputBatch::new(first, (first..=last).collect())).await.ok();
    }

    /// The inputs that the state contains. It has to confirm exactly these.
    fn applied(viewer: &Viewer) -> Vec<u64> {
        let value = viewer.value();
        let shots = value["shots"].as_array().unwrap();
        assert_eq!(value["inputs"], json!({ "applied": shots.len(), "period_ms": 33.0 }));
        shots.iter().map(|shot| shot[0].as_u64().unwrap()).collect()
    }

    let mut cluster = dunlin::TestCluster::new();
    let nodes = ["one", "two", "three"];
    for node in nodes {
        cluster.start(node, ranges()).await.unwrap();
    }
    let ann = Viewer::enter(cluster.node("one"), "Range", "pond").await;
    let mut sent = 0;
    for (node, next) in [("one", "two"), ("two", "three"), ("three", "one")] {
        for step in 0..60 {
            match step {
                20 => ann.redial(None),
                40 => ann.redial(Some(cluster.node(next))),
                _ => {}
            }
            sent += 1;
            shoot_up_to(&ann, sent).await;
            pause(33).await;
            applied(&ann);
        }
        // These wait in the room while it moves, and are not sent again.
        ann.call("shoot", InputBatch::new(sent + 1, (sent + 1..=sent + 100).collect())).await;
        sent += 100;
        cluster.stop(node).await;
        cluster.start(node, ranges()).await.unwrap();
        pause(5_000).await;
        assert_eq!(applied(&ann), (1..=sent).collect::<Vec<_>>(), "after the stop of {node}");
    }
}
