//! A deadline runs, whatever happens to its room, its members, its node or its handler.

pub(crate) mod calendar;
#[cfg(feature = "cluster")]
mod cluster;
mod idle;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Error, FileStore, Msg, Result, Room, RoomStore, State, service};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use self::calendar::Calendar;
use super::{Ledger, stop};
use crate::logs::Lines;

const HOUR: u64 = 3_600;

/// What the handler `finish` does.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Act {
    End,
    Succeed,
    Fail,
    Panic,
    Hang,
    FailAndCancel,
    FailAndEnd,
    /// Takes three seconds, and then ends the room.
    Slow,
}

/// A name, the delay in seconds, and each attempt's behavior. Further attempts end the room.
type Plan = (String, u64, Vec<Act>);

/// What the rooms of a test have done, in whole seconds since its start.
#[derive(Clone)]
struct Record {
    began: Instant,
    /// The start of each attempt, and the room's clock.
    attempts: Arc<Mutex<Vec<(u64, u64)>>>,
    openings: Arc<Mutex<Vec<u64>>>,
}

impl Record {
    fn new() -> Self {
        Self { began: Instant::now(), attempts: Arc::default(), openings: Arc::default() }
    }

    fn now(&self) -> u64 {
        whole_seconds(u64::try_from(self.began.elapsed().as_millis()).unwrap())
    }

    fn times(&self) -> Vec<u64> {
        self.attempts.lock().unwrap().iter().map(|(time, _)| *time).collect()
    }

    fn clocks(&self) -> Vec<u64> {
        self.attempts.lock().unwrap().iter().map(|(_, clock)| *clock).collect()
    }

    fn openings(&self) -> Vec<u64> {
        self.openings.lock().unwrap().clone()
    }
}

fn whole_seconds(ms: u64) -> u64 {
    (ms + 500) / 1_000
}

#[derive(Default, Serialize, Deserialize)]
struct Duel {
    attempts: usize,
}

#[service(room)]
impl Duel {
    #[after_init]
    async fn opened(&mut self, State(record): State<Record>) {
        record.openings.lock().unwrap().push(record.now());
    }

    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn deadline(&mut self, room: Room, Msg((name, delay, acts)): Msg<Plan>) -> Result<u64> {
        room.set_deadline(&name, Duration::from_secs(delay), "Duel.finish", &acts)
    }

    #[request]
    async fn timer(&mut self, room: Room, Msg((name, delay, acts)): Msg<Plan>) -> Result<u64> {
        room.set_timer(&name, Duration::from_secs(delay), "Duel.finish", &acts)
    }

    #[request]
    async fn cancel(&mut self, room: Room, Msg(name): Msg<String>) -> Result<bool> {
        Ok(room.cancel_timer(&name))
    }

    /// Whether a deadline and a timer accept a payload of the wrong type.
    #[request]
    async fn mistype(&mut self, room: Room) -> Result<(bool, bool)> {
        let (delay, route) = (Duration::from_secs(HOUR), "Duel.finish");
        let deadline = room.set_deadline("end", delay, route, "text");
        Ok((deadline.is_ok(), room.set_timer("other", delay, route, "text").is_ok()))
    }

    #[request(enter)]
    async fn reject(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<()> {
        room.set_deadline("end", Duration::from_secs(5), "Duel.finish", &[Act::End])?;
        Err(Error::forbidden("not here"))
    }

    #[notify(internal)]
    async fn finish(&mut self, room: Room, record: State<Record>, Msg(acts): Msg<Vec<Act>>) -> Result<()> {
        let State(record) = record;
        record.attempts.lock().unwrap().push((record.now(), whole_seconds(room.time())));
        let act = acts.get(self.attempts).copied().unwrap_or(Act::End);
        self.attempts += 1;
        match act {
            Act::Succeed | Act::Fail => {}
            Act::End | Act::FailAndEnd => room.end(),
            Act::Panic => panic!("the referee has fainted"),
            Act::Hang => std::future::pending().await,
            Act::FailAndCancel => assert!(room.cancel_timer("end")),
            Act::Slow => {
                sleep(Duration::from_secs(3)).await;
                room.end();
            }
        }
        let fails = matches!(act, Act::Fail | Act::FailAndCancel | Act::FailAndEnd);
        if fails { Err(Error::unavailable("the database is down")) } else { Ok(()) }
    }
}

fn unsaved(record: &Record) -> App {
    App::for_tests().rooms::<Duel>().state(record.clone())
}

fn saved(store: impl RoomStore, record: &Record) -> App {
    let duels =
        App::for_tests().rooms_as("Duel", Duel::default, |rooms| rooms.saved(Duration::from_secs(10)));
    duels.state(record.clone()).room_store(store)
}

/// Enters a room, calls `route` with a plan for the name `end`, and leaves.
async fn abandon(app: &App, key: &str, route: &str, delay: u64, acts: &[Act]) {
    let client = app.connect().await.unwrap();
    client.request::<()>("Duel.join", key).await.unwrap();
    client.request::<u64>(route, ("end", delay, acts)).await.unwrap();
}

async fn wait(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

/// The counts of failed timers, as "kind reason count".
fn failures(recorder: &DebuggingRecorder) -> Vec<String> {
    let metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
    let failed = metrics.filter(|(key, ..)| key.key().name() == "dunlin_room_timers_failed_total");
    let lines = failed.map(|(key, _, _, value)| {
        let DebugValue::Counter(count) = value else { panic!("not a counter") };
        let labels: Vec<_> = key.key().labels().skip(1).map(|label| label.value().to_owned()).collect();
        format!("{} {count}", labels.join(" "))
    });
    lines.collect()
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_room_stays_open_for_its_deadline_and_then_ends_idle() {
    let record = Record::new();
    let app = unsaved(&record);
    abandon(&app, "pond", "Duel.deadline", 90, &[Act::Succeed]).await;
    wait(600).await;
    abandon(&app, "pond", "Duel.timer", 1, &[]).await;
    assert_eq!((record.times(), record.openings()), (vec![90], vec![0, 600]));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_stored_room_closes_and_is_opened_for_its_deadline_with_its_clock_running() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let app = saved(calendar.clone(), &record);
    abandon(&app, "pond", "Duel.deadline", HOUR, &[Act::Succeed]).await;
    wait(2 * HOUR).await;
    assert_eq!((record.times(), record.clocks(), calendar.waiting()), (vec![HOUR], vec![HOUR], 0));
    assert!(matches!(record.openings()[..], [0, 3_597..=3_600]), "{:?}", record.openings());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn timers_run_on_in_a_closed_room_only_beside_a_deadline() {
    for (has_deadline, times) in [(true, vec![1_000]), (false, vec![])] {
        let record = Record::new();
        let app = saved(Calendar::default(), &record);
        abandon(&app, "pond", "Duel.timer", 500, &[Act::End]).await;
        if has_deadline {
            let ann = app.connect().await.unwrap();
            ann.request::<()>("Duel.join", "pond").await.unwrap();
            ann.request::<u64>("Duel.deadline", ("turn", HOUR, [Act::End])).await.unwrap();
        }
        wait(1_000).await;
        let bob = app.connect().await.unwrap();
        bob.request::<()>("Duel.join", "pond").await.unwrap();
        wait(10).await;
        assert_eq!(record.times(), times);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_room_stays_open_for_its_deadline_if_its_store_cannot_wake_it() {
    let record = Record::new();
    let app = saved(Ledger::default(), &record);
    abandon(&app, "pond", "Duel.deadline", HOUR, &[]).await;
    wait(2 * HOUR).await;
    assert_eq!((record.times(), record.openings()), (vec![HOUR], vec![0]));
}

#[tokio::test(start_paused = true)]
async fn a_deadline_is_saved_at_once_and_runs_after_a_crash_without_any_client() {
    for (downtime, due) in [(10, 90), (200, 203)] {
        let (calendar, record) = (Calendar::default(), Record::new());
        let app = saved(calendar.clone(), &record);
        abandon(&app, "pond", "Duel.deadline", 90, &[]).await;
        wait(1).await;
        app.local().await.unwrap().abort();
        wait(downtime).await;
        let _node = saved(calendar.clone(), &record).local().await.unwrap();
        wait(600).await;
        assert_eq!((record.times(), record.clocks(), calendar.waiting()), (vec![due], vec![due], 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_during_the_handler_does_not_lose_the_deadline() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let app = saved(calendar.clone(), &record);
    abandon(&app, "pond", "Duel.deadline", 20, &[Act::Slow]).await;
    wait(21).await;
    app.local().await.unwrap().abort();
    let _node = saved(calendar.clone(), &record).local().await.unwrap();
    wait(600).await;
    assert!(matches!(record.times()[..], [20, 21..=30]), "{:?}", record.times());
    assert_eq!(calendar.waiting(), 0);
}

#[tokio::test(start_paused = true)]
async fn only_a_room_from_the_store_counts_as_restored() {
    let (recorder, calendar, record) = (DebuggingRecorder::new(), Calendar::default(), Record::new());
    let _recording = metrics::set_default_local_recorder(&recorder);
    let restored = || {
        let mut all = recorder.snapshotter().snapshot().into_vec().into_iter();
        all.find(|(key, ..)| key.key().name() == "dunlin_rooms_restored_total").map(|(.., value)| value)
    };
    let app = saved(calendar.clone(), &record);
    abandon(&app, "pond", "Duel.deadline", 300, &[]).await;
    stop(app).await;
    assert_eq!(restored(), None);
    let _node = saved(calendar, &record).local().await.unwrap();
    wait(600).await;
    assert_eq!(restored(), Some(DebugValue::Counter(1)));
}

#[tokio::test(start_paused = true)]
async fn a_directory_keeps_a_deadline_through_a_restart() {
    let (dir, record) = (tempfile::tempdir().unwrap(), Record::new());
    let app = saved(FileStore::open(dir.path()).unwrap(), &record);
    abandon(&app, "pond", "Duel.deadline", 300, &[]).await;
    stop(app).await;
    wait(100).await;
    let _node = saved(FileStore::open(dir.path()).unwrap(), &record).local().await.unwrap();
    wait(600).await;
    assert_eq!(record.times(), [300]);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_handler_that_fails_panics_or_hangs_is_retried_with_backoff_and_each_failure_is_reported() {
    let (recorder, (lines, _guard), record) = (DebuggingRecorder::new(), Lines::caught(), Record::new());
    let _recording = metrics::set_default_local_recorder(&recorder);
    let app = unsaved(&record);
    abandon(&app, "pond", "Duel.deadline", 60, &[Act::Fail, Act::Panic, Act::Hang, Act::Succeed]).await;
    wait(HOUR).await;
    assert_eq!(record.times(), [60, 61, 63, 77]);
    assert_eq!(lines.with("a room's scheduled call failed").len(), 3);
    assert_eq!(failures(&recorder), ["deadline error 3"]);
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_reported_and_not_retried_after_a_cancellation_after_the_end_and_for_a_timer() {
    for (route, act, counted) in [
        ("Duel.deadline", Act::FailAndCancel, "deadline error 1"),
        ("Duel.deadline", Act::FailAndEnd, "deadline error 1"),
        ("Duel.timer", Act::Fail, "timer error 1"),
    ] {
        let (recorder, record) = (DebuggingRecorder::new(), Record::new());
        let _recording = metrics::set_default_local_recorder(&recorder);
        let app = saved(Calendar::default(), &record);
        abandon(&app, "pond", route, 5, &[act]).await;
        wait(600).await;
        assert_eq!((record.times(), failures(&recorder)), (vec![5], vec![counted.to_owned()]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_of_an_idle_room_and_a_deadline_of_a_stopped_one_are_reported_as_dropped() {
    let (recorder, (lines, _guard), record) = (DebuggingRecorder::new(), Lines::caught(), Record::new());
    let _recording = metrics::set_default_local_recorder(&recorder);
    let app = unsaved(&record);
    abandon(&app, "pond", "Duel.timer", 90, &[]).await;
    abandon(&app, "lake", "Duel.deadline", HOUR, &[]).await;
    wait(600).await;
    stop(app).await;
    let mut counted = failures(&recorder);
    counted.sort();
    assert_eq!(counted, ["deadline dropped 1", "timer dropped 1"]);
    assert_eq!((lines.with("dropped a timer").len(), lines.with("dropped a deadline").len()), (1, 1));
    assert!(record.times().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_payload_of_the_wrong_type_fails_a_deadline_and_keeps_the_previous_one() {
    let ((lines, _guard), record) = (Lines::caught(), Record::new());
    let app = unsaved(&record);
    abandon(&app, "pond", "Duel.deadline", 5, &[]).await;
    let ann = app.connect().await.unwrap();
    ann.request::<()>("Duel.join", "pond").await.unwrap();
    assert_eq!(ann.request::<(bool, bool)>("Duel.mistype", ()).await.unwrap(), (false, true));
    assert_eq!(lines.with("cannot decode its payload").len(), 1);
    wait(10).await;
    assert_eq!(record.times(), [5]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_deadline_and_that_of_a_rejected_first_call_leave_nothing_behind() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let app = saved(calendar.clone(), &record);
    abandon(&app, "pond", "Duel.deadline", 90, &[]).await;
    let ann = app.connect().await.unwrap();
    ann.request::<()>("Duel.reject", "lake").await.unwrap_err();
    ann.request::<()>("Duel.join", "pond").await.unwrap();
    assert!(ann.request::<bool>("Duel.cancel", "end").await.unwrap());
    wait(20).await;
    assert_eq!(calendar.waiting(), 0);
    wait(600).await;
    assert!(record.times().is_empty());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn unreadable_rooms_delay_no_other_and_a_stale_wake_time_is_cleared() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let app = saved(calendar.clone(), &record);
    let broken: Vec<String> = (0..150).map(|number| format!("broken-{number}")).collect();
    for key in broken.iter().map(String::as_str).chain(["older", "pond"]) {
        abandon(&app, key, "Duel.deadline", if key == "pond" { 320 } else { 300 }, &[]).await;
    }
    wait(100).await;
    for key in &broken {
        calendar.replace(key, r#""attempts":0"#, r#""attempts":[]"#);
    }
    // The first releases stored a deadline as a timer.
    calendar.replace("older", r#""deadline":"#, r#""ignored":"#);
    wait(400).await;
    assert_eq!((record.clocks(), calendar.waiting()), (vec![320], broken.len()));
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_is_running_when_its_node_stops_still_ends_the_room() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let app = saved(calendar.clone(), &record);
    abandon(&app, "pond", "Duel.deadline", 20, &[Act::Slow]).await;
    wait(22).await;
    stop(app).await;
    assert_eq!(record.times(), [20]);
    assert!(!calendar.contains("Duel", "pond").await.unwrap(), "it is stored without its deadline");
}

/// Has a reserved name, like `$current_match`.
#[derive(Default, Serialize, Deserialize)]
struct Reminder {
    delay: u64,
}

#[service(room, name = "$reminder", saved = "10s")]
impl Reminder {
    #[request(internal, open)]
    async fn set(&mut self, room: Room, Msg(delay): Msg<u64>) -> Result<u64> {
        self.delay = delay;
        room.set_deadline("ring", Duration::from_secs(delay), "$reminder.ring", &())
    }

    #[request(internal)]
    async fn ring(&mut self, room: Room, State(record): State<Record>) -> Result<()> {
        record.attempts.lock().unwrap().push((record.now(), self.delay));
        room.end();
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_room_of_a_built_in_service_is_opened_for_its_deadline() {
    let (dir, record) = (tempfile::tempdir().unwrap(), Record::new());
    let app = App::for_tests().rooms::<Reminder>().state(record.clone());
    let app = app.room_store(FileStore::open(dir.path()).unwrap());
    let rooms = app.local().await.unwrap().rooms();
    rooms.room("ann").call::<u64>("$reminder.set", &300).await.unwrap();
    wait(600).await;
    assert_eq!(record.times(), [300]);
}

#[tokio::test(start_paused = true)]
async fn a_deadline_that_has_run_clears_its_wake_time_without_waiting_for_the_save_interval() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let app =
        App::for_tests().rooms_as("Duel", Duel::default, |rooms| rooms.saved(Duration::from_secs(HOUR)));
    let app = app.state(record.clone()).room_store(calendar.clone());
    abandon(&app, "pond", "Duel.deadline", 20, &[Act::Succeed]).await;
    wait(21).await;
    assert_eq!((record.times(), calendar.waiting()), (vec![20], 0));
}
