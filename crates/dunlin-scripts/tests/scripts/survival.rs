//! What a room survives without any option, and what happens to the data that a move would drop.

use dunlin::{App, FaultKind, TestCluster};
use serde_json::json;

use crate::lifecycle::cluster_with;
use crate::rig::{Log, Project, Store, app, ask, cases, game, gate, join, pass};

const COUNTER: &str = "state = { n: 0 }; messages = { add: () => ++this.state.n };
    onDispose() { console.log('disposed of', this.key) }";

async fn stop(app: App) {
    app.local().await.unwrap().stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_room_without_options_survives_a_restart_and_is_disposed_of_when_it_idles_out() {
    let (log, _guard) = Log::capture();
    let store = Store::default();
    let first = app(COUNTER).room_store(store.clone());
    let ann = join(&first, "ann", "a").await;
    assert_eq!(ask(&ann, "add", ()).await, 1);
    stop(first).await;
    assert!(!log.has("disposed of"));

    let second = app(COUNTER).room_store(store.clone());
    let ann = join(&second, "ann", "a").await;
    assert_eq!(ask(&ann, "add", ()).await, 2);

    ann.close().await;
    pass(40).await;
    assert_eq!(log.count("disposed of a"), 1);
    assert!(store.0.lock().values().all(Option::is_none));
}

#[tokio::test(start_paused = true)]
async fn an_ephemeral_room_keeps_anything_and_is_never_saved() {
    let (log, _guard) = Log::capture();
    let members = "static options = { ephemeral: true }; state = { later: Promise.resolve() };
        #count = 0; hooks = [() => 1]; messages = { add: () => ++this.#count };";
    let store = Store::default();
    let app = Project::new(&game(members)).load(true).unwrap().mount(gate()).room_store(store.clone());

    let ann = join(&app, "ann", "a").await;
    assert_eq!(ask(&ann, "add", ()).await, 1);
    pass(5).await;
    assert_eq!(ask(&ann, "add", ()).await, 2);
    assert!(store.0.lock().is_empty() && !log.has("ERROR"));
}

#[test]
fn private_data_and_a_saved_ephemeral_room_fail_at_startup() {
    for (members, wanted) in [
        (
            "\n#count: number = 0; add() { this.#count++ }",
            "rooms.ts:3: TypeError: the field `#count` would be lost",
        ),
        (
            "static options = { ephemeral: true, saveEvery: 100 }",
            "`saveEvery` can't save an `ephemeral` room",
        ),
    ] {
        let error = Project::new(&game(members)).load(false).unwrap_err().to_string();
        assert!(error.contains(wanted) && error.contains("ephemeral"), "{error}");
    }
}

#[test]
fn a_closure_is_a_warning_in_production_but_a_private_method_is_not() {
    let members =
        "#deal<T>(card: T): T { return card } #top = (): number => this.#deal(1); own = () => this.#top();
        roll = seeded(7);";
    let source = format!("const seeded = (seed: number) => () => seed; {}", game(members));

    let warnings = Project::new(&source).load(false).unwrap().warnings();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("rooms.ts:3: `roll` is a closure"), "{warnings:?}");
}

const COUNTING: &str = "function counter() { let n = 0; return () => n++ }";

#[test]
fn a_counter_in_a_closure_fails_at_startup_unless_the_room_is_ephemeral() {
    for (members, wanted) in [
        ("next = (() => { let n = 0; return () => ++n })()", "`next` is a closure that counts"),
        ("next = counter()", "`next` is a closure that counts"),
        ("messages = (() => { let n: number = 0; return { add: () => (n += 1) } })()", "`messages.add` is"),
    ] {
        let source = |options: &str| format!("{COUNTING} {}", game(&format!("{options} {members}")));
        let error = Project::new(&source("")).load(false).unwrap_err().to_string();
        assert!(error.contains(wanted), "{members}: {error}");

        Project::new(&source("static options = { ephemeral: true };")).load(false).unwrap();
    }
}

#[test]
fn an_imported_handler_that_counts_is_a_warning_because_it_may_keep_a_metric() {
    let source = format!("{COUNTING} {}", game("messages = { add: counter() }"));
    let warnings = Project::new(&source).load(false).unwrap().warnings();

    assert!(warnings.len() == 1 && warnings[0].contains("`messages.add` is a closure"), "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn only_an_ephemeral_room_can_replace_the_function_in_a_field() {
    let members = "next = () => 0; messages = { swap: () => { this.next = () => 1; return this.next() } };";
    for (options, wanted) in [("", 500), ("static options = { ephemeral: true };", 1)] {
        let app = app(&format!("{options} {members}"));
        assert_eq!(ask(&join(&app, "ann", "a").await, "swap", ()).await, wanted);
    }
}

/// Returns whether a release halts beside a running one that has no open room.
async fn halts(running: &str, joining: &str) -> bool {
    let mut cluster = TestCluster::new();
    cluster.start("running", app(running)).await.unwrap();
    cluster.start("joining", app(joining)).await.unwrap();
    pass(3).await;
    cluster.node("joining").faults().iter().any(|fault| fault.kind() == FaultKind::RoomVersion)
}

const SECOND_VERSION: &str = "static options = { version: 2 }; static migrate(state) { return state }";

#[tokio::test(start_paused = true)]
async fn a_rollback_halts_if_it_lacks_what_no_room_uses_yet() {
    let both = [("timers = { ring() {} }", "lacks `timers.ring`"), (SECOND_VERSION, "release has version 2")];
    let on_node = [("static known = { Boss: class {} }", "lacks `known.Boss`")];

    for (newer, wanted) in cases(&both, &[], &on_node) {
        let (log, _guard) = Log::capture();
        assert!(!halts("", newer).await, "{newer}");
        assert!(halts(newer, "").await, "{newer}");
        log.assert_has(wanted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_higher_version_or_a_stand_in_removes_a_timer() {
    let running = "timers = { ring: () => this.end() }";
    assert!(!halts(running, SECOND_VERSION).await);
    assert!(!halts(running, "timers = { ring() {} }").await);
}

const FUSE: &str = "state = { rings: 0 }; messages = { rings: () => this.state.rings,
    light: (_, ms) => { setTimeout(() => this.state.rings++, ms) } };";

#[tokio::test]
#[ignore = "needs Node: runs in CI"]
async fn a_shutdown_waits_for_a_timeout_that_is_about_to_fire() {
    let (log, _guard) = Log::capture();
    let store = Store::default();
    let first = app(FUSE).room_store(store.clone());
    let ann = join(&first, "ann", "a").await;
    ask(&ann, "light", 200).await;
    stop(first).await;

    let second = app(FUSE).room_store(store);
    assert_eq!(ask(&join(&second, "ann", "a").await, "rings", ()).await, 1);
    assert!(!log.has("this timer is dropped"));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_move_reports_a_later_timeout_or_an_interval_as_an_error() {
    for set in ["setTimeout", "setInterval"] {
        let (log, _guard) = Log::capture();
        let members = FUSE.replace("setTimeout", set);
        let (mut cluster, ann) = cluster_with(app(&members)).await;
        ask(&ann, "light", 1_000_000).await;
        cluster.start("new", app(&members)).await.unwrap();
        cluster.stop("old").await;

        assert_eq!(ask(&ann, "rings", ()).await, json!(0));
        assert_eq!(log.count("a callback of Game is lost: rooms.ts:3: this timer is dropped"), 1, "{set}");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn a_save_warns_once_of_a_timer_that_a_crash_would_drop() {
    for set in ["setTimeout", "setInterval"] {
        let (log, _guard) = Log::capture();
        let app = app(&FUSE.replace("setTimeout", set)).room_store(Store::default());
        let ann = join(&app, "ann", "a").await;
        for _ in 0..2 {
            ask(&ann, "light", 12_000).await;
            pass(3).await;
        }
        assert_eq!(log.count("the timer at rooms.ts:3 would not survive a crash"), 1, "{set}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_whose_ticks_change_nothing_is_not_written_again() {
    let store = Store::default();
    let app = app("state = { fuse: 100 }; onTick() { this.state.fuse = Math.max(0, this.state.fuse - 1) }");
    let app = app.room_store(store.clone());
    let _ann = join(&app, "ann", "a").await;
    pass(12).await;

    let mut saves = Vec::new();
    for _ in 0..10 {
        saves.push(store.0.lock().clone());
        pass(2).await;
    }
    saves.dedup();
    assert!(saves.len() <= 2, "only its cleanup time may advance: {saves:?}");
    assert!(format!("{saves:?}").contains("fuse"), "{saves:?}");
}
