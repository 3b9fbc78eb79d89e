//! Rooms in TypeScript on QuickJS, and matches with a turn deadline or an unrecorded result.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};

use dunlin::{App, Deferred, LocalClient, Msg, Node, Result, Room, State, service};
use dunlin_matchmaking::{CurrentMatch, Lineup, LineupCall, LineupState, finish_match};
use dunlin_scripts::{ScriptOptions, Scripts};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::database::Server;
use super::fixtures::{JOURNAL, SCRIPTED};
use super::support::{ask, becomes, call, gate, login};

/// Each class of `vault.ts`, and its room's log once the game's next version has read it.
const CLASSES: [(&str, &[&str]); 4] = [
    ("Vault", &["created"]),
    ("Diary", &["created", "from 1"]),
    ("Ledger", &["created", "from 2"]),
    ("Safe", &["created"]),
];

/// Adds the next version of a script that wrote fixtures.
pub(super) fn mount(app: App, script: &str) -> App {
    let mut options = ScriptOptions::default();
    options.env.insert("LATER".to_owned(), "1".to_owned());
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("data/scripts").join(script);
    Scripts::load(path, options).unwrap().mount(app)
}

/// The keys of the matches whose results were recorded.
#[derive(Clone, Default)]
struct Results(Arc<Mutex<BTreeSet<String>>>);

#[derive(Default, Serialize, Deserialize)]
struct Match {
    lineup: Lineup<u64>,
    moves: u32,
}

#[service(room, saved = "1s", rejoin = "60m", lingers = "10m")]
impl Match {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<u64>>) -> Result<LineupState> {
        self.lineup.handle(&room, call)
    }

    #[request(join)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    /// Returns the moves, and the minutes that are left of the turn, rounded up to tens.
    #[request]
    async fn inspect(&mut self, room: Room) -> Result<(u32, Option<u64>)> {
        let left_ms = room.due_time("turn").map(|due| due - room.time());
        Ok((self.moves, left_ms.map(|ms| ms.div_ceil(600_000) * 10)))
    }

    #[request(internal, deferred)]
    async fn finish(&mut self, room: Room, State(results): State<Results>) -> Result<Deferred<()>> {
        let key = room.key().to_owned();
        finish_match(&room, "Match.finish", async move {
            results.0.lock().unwrap().insert(key);
            Ok(())
        })
    }
}

fn app(results: &Results) -> App {
    mount(gate().state(results.clone()).rooms::<Match>().rooms::<CurrentMatch>(), "vault.ts")
}

async fn check_vaults([ann, bob]: &[LocalClient; 2]) {
    for (class, log) in CLASSES {
        let (join, inspect) = (format!("{class}.joinExisting"), format!("{class}.inspect"));
        ask(ann, &join, "pond").await;
        let mut expected = json!({ "changed": [], "log": log, "added": "initial", "pending": ["ring:timer", "ring:deadline"] });
        assert_eq!(ask(ann, &inspect, ()).await, expected, "{class}");

        // The turn starts over once both players are back.
        ask(bob, &join, "pond").await;
        expected["pending"] = json!(["ring:timer", "ring:deadline", "ring:turn"]);
        becomes(async || ask(ann, &inspect, ()).await, expected).await;
    }
    becomes(async || ask(ann, "Vault.listed", ()).await, json!([["pond", 5, { "mode": "kept" }]])).await;
}

async fn check_timers_and_finished_room(node: &Arc<Node>) {
    let eve = login(node, "eve").await;
    ask(&eve, "Vault.joinExisting", "lake").await;
    let sorted_log = async || {
        let mut log: Vec<Value> =
            serde_json::from_value(ask(&eve, "Vault.inspect", ()).await["log"].take()).unwrap();
        log.sort_by_key(Value::to_string);
        json!(log)
    };
    let log = json!(["created", ["deadline", "later"], ["turn", "later"], [{ "timer": ["水"] }, "later"]]);
    becomes(sorted_log, log).await;

    let (code, details) = call(&login(node, "stranger").await, "Vault.join", "over").await.unwrap_err();
    assert_eq!((code, &details["finished"]), (404, &json!(true)));
}

async fn check_matches(node: &Arc<Node>, [ann, bob]: &[LocalClient; 2], seen: &Value, results: &Results) {
    let current =
        async |user| CurrentMatch::find(&node.rooms(), user).await.ok().map(|found| found.map(|of| of.key));
    let key_of = |name: &str| seen[name].as_str().unwrap().to_owned();

    ask(ann, "Match.join", &seen["running"]).await;
    assert_eq!(ask(ann, "Match.inspect", ()).await, json!([1, null]));
    ask(bob, "Match.join", &seen["running"]).await;
    becomes(async || ask(ann, "Match.inspect", ()).await, json!([1, 60])).await;
    for user in ["ann", "bob"] {
        becomes(async || current(user).await, Some(Some(key_of("running")))).await;
    }

    // The writer couldn't record this match's result, so its deadline `$finish` retries that.
    for user in ["eve", "zoe"] {
        becomes(async || current(user).await, Some(None)).await;
    }
    becomes(async || results.0.lock().unwrap().clone(), [key_of("unrecorded")].into()).await;
}

async fn check(node: &Arc<Node>, seen: &Value, results: &Results) {
    let players = [login(node, "ann").await, login(node, "bob").await];
    check_timers_and_finished_room(node).await;
    check_vaults(&players).await;
    check_matches(node, &players, seen, results).await;
}

#[tokio::test(start_paused = true)]
async fn the_scripted_rooms_and_matches_of_each_release_keep_their_values_versions_and_turns() {
    for fixture in SCRIPTED.fixtures() {
        let (seen, results) = (fixture.json("scripted.json"), Results::default());
        let check = async |node: &_| check(node, &seen["store"], &results).await;
        fixture.with_store("scripted", app(&results), check).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_scripted_rooms_and_matches_of_each_release_continue() {
    let server = Server::start();
    for fixture in SCRIPTED.fixtures() {
        let results = Results::default();
        let node = server.restore(&fixture, "scripted.sql.gz").serve(app(&results)).await;
        check(&node, &fixture.json("scripted.json")["postgres"], &results).await;
        node.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_field_that_a_script_of_each_release_deleted_stays_deleted() {
    for fixture in JOURNAL.fixtures() {
        let check = async |node: &_| {
            let ann = login(node, "ann").await;
            ask(&ann, "Journal.joinExisting", "pond").await;
            assert_eq!(
                ask(&ann, "Journal.inspect", ()).await,
                json!({ "isOriginal": true, "added": "initial" })
            );
        };
        fixture.with_store("journal", mount(gate(), "journal.ts"), check).await;
    }
}
