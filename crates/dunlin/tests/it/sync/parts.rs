//! How often `#[synced]` methods are called, and which options they combine with.

use std::collections::BTreeMap;

use dunlin::{App, Msg, Raw, Result, Room, Session, SessionId, service};
use serde_json::json;

use super::viewer::{Viewer, pause};
use crate::logs::Lines;
use crate::support::Journal;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Cell(u8);

/// A map of cells, which records the calls of its parts.
#[derive(Default)]
struct World {
    calls: Journal,
    places: BTreeMap<SessionId, Cell>,
    trees: [u32; 2],
    name: String,
}

#[service(room, ephemeral, rename = "camelCase")]
impl World {
    #[request(enter)]
    async fn join(&mut self, Msg(name): Msg<String>) -> Result<()> {
        self.name = name;
        Ok(())
    }

    #[request]
    async fn walk(&mut self, session: Session, Msg(cell): Msg<u8>) -> Result<()> {
        self.places.insert(session.id(), Cell(cell));
        Ok(())
    }

    #[request]
    async fn plant(&mut self, Msg(cell): Msg<usize>) -> Result<()> {
        self.trees[cell] += 1;
        Ok(())
    }

    #[synced]
    fn all_trees(&self) -> u32 {
        self.calls.note("all");
        self.trees.iter().sum()
    }

    #[synced(version = self.name)]
    fn name(&self) -> &str {
        self.calls.note("name");
        &self.name
    }

    #[synced(by = cell_of, version = self.trees[usize::from(cell.0)])]
    fn near(&self, cell: &Cell) -> u32 {
        self.calls.note(format!("cell {}", cell.0));
        self.trees[usize::from(cell.0)]
    }

    #[synced(version = self.cell_of(session))]
    fn place(&self, session: &Session) -> u8 {
        self.calls.note("place");
        self.cell_of(session).0
    }

    fn cell_of(&self, session: &Session) -> Cell {
        self.places.get(&session.id()).copied().unwrap_or_default()
    }
}

fn worlds(calls: &Journal) -> App {
    let calls = calls.clone();
    App::for_tests().rooms_with(move || World { calls: calls.clone(), ..World::default() })
}

#[tokio::test(start_paused = true)]
async fn a_part_is_called_once_for_each_key_and_with_a_version_only_when_that_has_changed() {
    let calls = Journal::default();
    let app = worlds(&calls);
    let (node, mut members) = (app.local().await.unwrap(), Vec::new());
    for cell in [0, 0, 1] {
        let member = Viewer::enter(&node, "World", "earth").await;
        member.act("walk", cell).await;
        members.push(member);
    }
    let before = calls.entries().len();
    members[0].act("plant", 0).await;
    members[0].act("plant", 1).await;
    members[0].act("walk", 1).await;
    pause(5_000).await;
    assert_eq!(calls.entries()[before..], ["all", "cell 0", "all", "cell 1", "all", "place"]);
    assert_eq!(members[0].value(), json!({ "allTrees": 2, "name": "earth", "near": 1, "place": 1 }));
}

#[tokio::test(start_paused = true)]
async fn no_part_is_called_while_no_member_asks_for_the_state() {
    let calls = Journal::default();
    let app = worlds(&calls);
    let client = app.connect().await.unwrap();
    client.request::<()>("World.join", "earth").await.unwrap();
    client.request::<()>("World.plant", 0).await.unwrap();
    pause(1_000).await;
    assert_eq!(calls.entries(), [""; 0]);
}

/// Never changes the version of its part.
#[derive(Default)]
struct Forest {
    calls: Journal,
    trees: u32,
    edits: u32,
}

#[service(room, ephemeral)]
impl Forest {
    #[request(enter)]
    async fn join(&mut self, Msg(_forest): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn plant(&mut self, room: Room, Msg(is_last): Msg<bool>) -> Result<()> {
        self.trees += 1;
        if is_last {
            room.end();
        }
        Ok(())
    }

    #[synced(version = self.edits)]
    fn trees(&self) -> u32 {
        self.calls.note("trees");
        self.trees
    }
}

#[tokio::test(start_paused = true)]
async fn one_audit_sends_and_logs_an_edit_without_a_new_version() {
    let (lines, _guard) = Lines::caught();
    let calls = Journal::default();
    let journal = calls.clone();
    let app = App::for_tests().rooms_with(move || Forest { calls: journal.clone(), ..Forest::default() });
    let ann = Viewer::enter(&app.local().await.unwrap(), "Forest", "north").await;

    ann.act("plant", false).await;
    assert_eq!(ann.value(), json!({ "trees": 0 }));
    pause(11_000).await;
    assert_eq!(ann.value(), json!({ "trees": 1 }));
    let warnings = lines.with("an edit reached the members late");
    assert!(warnings.len() == 1 && warnings[0].contains("trees"), "{warnings:?}");

    pause(25_000).await;
    assert_eq!(calls.entries(), ["trees"; 2], "a quiet room needs no further audit");
}

#[tokio::test(start_paused = true)]
async fn the_final_state_has_an_edit_without_a_new_version() {
    let app = App::for_tests().rooms::<Forest>();
    let ann = Viewer::enter(&app.local().await.unwrap(), "Forest", "north").await;

    ann.act("plant", true).await;
    assert_eq!(ann.value(), json!({ "trees": 1 }));
}

#[derive(Default)]
struct Race {
    ticks: u32,
    inputs: u32,
}

#[service(room, ephemeral, sync_every = "200ms")]
impl Race {
    #[request(enter)]
    async fn join(&mut self, Msg(_race): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn steer(&mut self) -> Result<()> {
        self.inputs += 1;
        Ok(())
    }

    #[every("200ms")]
    async fn tick(&mut self) {
        self.ticks += 1;
    }

    #[synced]
    fn counts(&self) -> (u32, u32) {
        (self.ticks, self.inputs)
    }
}

#[tokio::test(start_paused = true)]
async fn a_tick_with_the_period_of_the_rounds_is_followed_by_its_round_whenever_calls_arrive() {
    let app = App::for_tests().rooms::<Race>();
    let ann = Viewer::enter(&app.local().await.unwrap(), "Race", "ring").await;
    for _ in 0..30 {
        ann.call("steer", ()).await;
        pause(70).await;
    }
    let times = ann.take_times();
    assert!(times.len() >= 10 && times.iter().all(|time| time % 200 <= 1), "{times:?}");
}

/// Counters, of which a session may watch several.
#[derive(Default)]
pub(super) struct Counter {
    count: u32,
}

#[service(room, ephemeral, many)]
impl Counter {
    #[request(enter)]
    async fn join(&mut self, Msg(_counter): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(to)]
    async fn add(&mut self, Msg(_counter): Msg<String>) -> Result<()> {
        self.count += 1;
        Ok(())
    }

    #[synced]
    fn count(&self) -> u32 {
        self.count
    }
}

/// Checks that the state of several rooms keeps coming, which it does only if each room gets its
/// acknowledgements.
pub(super) async fn assert_rooms_sync_separately(ann: &Viewer) {
    let keys = ["a", "b", "c", "d", "e", "f"];
    for key in keys {
        ann.call("join", key).await;
        ann.sync(Some(key));
    }
    for round in 0..keys.len() {
        pause(1_600).await;
        for key in &keys[round..] {
            ann.call("add", key).await;
        }
    }
    pause(100).await;
    assert_eq!(ann.values(), [1, 2, 3, 4, 5, 6].map(|count| json!({ "count": count })));
    assert!(!ann.take_kinds().contains(&"probe".to_owned()));
    let error = ann.client.request_raw("Counter.$sync", r#"{"room":"z"}"#).await.unwrap_err();
    assert_eq!(error.server().map(|error| error.code), Some(409), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_session_in_many_rooms_has_the_state_of_each() {
    let app = App::for_tests().rooms::<Counter>();
    assert_rooms_sync_separately(&Viewer::connect(&app.local().await.unwrap(), "Counter").await).await;
}

#[derive(Default)]
struct Bytes;

#[service(room, ephemeral)]
impl Bytes {
    #[request(create)]
    async fn join(&mut self) -> Result<Raw> {
        Ok(Raw("null".into()))
    }

    #[synced]
    fn answer(&self) -> u32 {
        42
    }
}

#[tokio::test(start_paused = true)]
async fn state_and_its_routes_do_not_depend_on_the_serializer() {
    let app = App::for_tests().rooms::<Bytes>().serializer(dunlin::Protobuf);
    let ann = Viewer::enter(&app.local().await.unwrap(), "Bytes", "").await;
    pause(6_000).await;
    assert_eq!((ann.value(), ann.take_kinds()), (json!({ "answer": 42 }), vec![]));
}
