//! Matches on one node: saves that a handler waits for, members after a crash, and finished rooms.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{
    App, CallError, Deferred, Left, LocalClient, Msg, Result, Room, RoomOpened, Session, State, Uid, service,
};
use dunlin_wire::Millis;
use dunlin_wire::sync::{PATCH_ROUTE, Replica};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::stored::{Mood, Shelf};
use super::{because, rejected};
use crate::logs::Lines;
use crate::support::Journal;

/// A match of two, with points by user.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Bout {
    points: BTreeMap<String, u32>,
}

#[service(room, rejoin = "10s", lingers = "10m", members_max = 2)]
impl Bout {
    #[request(enter)]
    async fn enter(&mut self, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(*self.points.entry(user.to_string()).or_default())
    }

    #[request(join)]
    async fn join(&mut self, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(*self.points.entry(user.to_string()).or_default())
    }

    #[request(watch)]
    async fn watch(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn score(&mut self, Uid(user): Uid) -> Result<()> {
        *self.points.entry(user.to_string()).or_default() += 1;
        Ok(())
    }

    /// Saves, and may end the room in the same handler. Returns whether the save was confirmed.
    #[request(deferred)]
    async fn save(&mut self, room: Room, Msg(ends): Msg<bool>) -> Result<Deferred<bool>> {
        let saving = room.save();
        if ends {
            room.end();
        }
        Ok(Deferred::new(async move { Ok(saving.await) }))
    }

    /// Ends the match after slow work, during which the points still change.
    #[request(to)]
    async fn finish(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<()> {
        sleep(Duration::from_secs(3)).await;
        self.points.values_mut().for_each(|points| *points += 100);
        room.end();
        Ok(())
    }

    /// The number of members, and the users of the expected ones.
    #[request(to)]
    async fn seats(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<(usize, Vec<String>)> {
        let users = room.expected().iter().filter_map(Session::uid).map(|user| user.to_string()).collect();
        Ok((room.count(), users))
    }

    #[request(to)]
    async fn has_closed_member(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<bool> {
        Ok(room.members().iter().any(Session::is_closed))
    }

    #[request(to)]
    async fn expel(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<bool> {
        Ok(room.expected().iter().all(|member| room.remove(member)))
    }

    #[left]
    async fn left(&mut self, session: Session, why: Left, State(journal): State<Journal>) {
        let user = session.uid().unwrap();
        if why != Left::Replaced {
            self.points.remove(&*user);
        }
        journal.note(format!("{user} {why:?}"));
    }

    #[synced]
    fn own(&self, session: &Session) -> Option<u32> {
        self.points.get(&*session.uid()?).copied()
    }
}

pub(crate) fn gate() -> App {
    with_login(App::for_tests())
}

pub(crate) fn with_login(app: App) -> App {
    app.route("Gate.login", |session: Session, Msg(user): Msg<String>| async move {
        Ok(session.bind(user).await?)
    })
}

pub(crate) fn bouts(shelf: Option<&Shelf>, journal: &Journal) -> App {
    let app = gate().rooms::<Bout>().state(journal.clone());
    match shelf {
        Some(shelf) => app.room_store(shelf.clone()),
        None => app,
    }
}

pub(crate) async fn logged_in(client: LocalClient, user: &str) -> LocalClient {
    client.request::<()>("Gate.login", user).await.unwrap();
    client
}

/// A member of the room `ring` that has scored once.
pub(crate) async fn player(client: LocalClient, user: &str) -> LocalClient {
    let client = logged_in(client, user).await;
    stay(&client, "Bout.enter").await;
    client.request::<()>("Bout.score", ()).await.unwrap();
    client
}

/// Enters the room `ring` as a stay does, and so receives `$room.opened`. Returns the player's points.
pub(crate) async fn stay(client: &LocalClient, route: &str) -> u32 {
    client.notify("$member.stay", json!({ "id": 1, "route": route })).await.unwrap();
    client.request(route, "ring").await.unwrap()
}

pub(crate) async fn seats(client: &LocalClient) -> (usize, Vec<String>) {
    client.request("Bout.seats", "ring").await.unwrap()
}

pub(crate) async fn wait(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

/// Calls the room, which must be gone. Returns whether it is finished, and the state that preceded the error.
pub(crate) async fn late_call(client: &LocalClient, route: &str) -> (bool, Option<Value>) {
    while client.try_push().is_some() {}
    let error = client.request::<Value>(route, "ring").await.unwrap_err();
    let CallError::Server { code: 404, details: Some(details), .. } = error else { panic!("{error}") };
    assert_eq!(details["reason"], "no_room");
    let mut replica = Replica::new("Bout", Some("ring"));
    replica.start();
    for push in std::iter::from_fn(|| client.try_push()).filter(|push| push.route == PATCH_ROUTE) {
        replica.handle_push(Millis::ZERO, &push.body).unwrap();
    }
    (details["finished"] == true, replica.state().map(|state| state.read().unwrap()))
}

/// Crashes the node, and starts another one with the same store.
async fn after_crash(app: App, shelf: &Shelf, journal: &Journal) -> App {
    app.local().await.unwrap().abort();
    wait(1).await;
    bouts(Some(shelf), journal)
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_save_outlasts_a_crash_and_its_member_keeps_the_seat() {
    let (lines, _guard) = Lines::caught();
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = bouts(Some(&shelf), &journal);
    let ann = player(app.connect().await.unwrap(), "ann").await;
    let first = ann.expect::<RoomOpened>().await.unwrap();
    sleep(Duration::from_millis(400)).await;
    let _bob = player(app.connect().await.unwrap(), "bob").await;
    assert!(ann.request::<bool>("Bout.save", false).await.unwrap());
    ann.request::<()>("Bout.score", ()).await.unwrap();

    let app = after_crash(app, &shelf, &journal).await;
    let eve = logged_in(app.connect().await.unwrap(), "eve").await;
    assert_eq!(rejected(&eve, "Bout.join", "ring").await, because(409, "full"));
    assert_eq!(lines.with("restored a room from its last save").len(), 1);
    let ann = logged_in(app.connect().await.unwrap(), "ann").await;
    ann.request::<()>("Bout.watch", "ring").await.unwrap();
    assert_eq!(seats(&ann).await.1.len(), 2, "a spectator takes no seat");
    assert_eq!(stay(&ann, "Bout.join").await, 1);
    let second = ann.expect::<RoomOpened>().await.unwrap();
    assert!(first.time == 0 && first.id != second.id && (400..500).contains(&second.time), "{second:?}");
    assert_eq!(seats(&ann).await, (2, vec!["bob".to_owned()]));
    wait(9).await;
    assert_eq!(journal.entries(), ["ann Replaced"]);
    wait(60).await;
    assert_eq!(journal.entries(), ["ann Replaced", "bob Closed"]);
    assert_eq!(eve.request::<u32>("Bout.join", "ring").await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn only_the_receipt_of_an_undone_request_is_later_than_the_loaded_save() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = bouts(Some(&shelf), &journal);
    let ann = player(app.connect().await.unwrap(), "ann").await;
    ann.request::<Value>("Bout.$sync", json!({})).await.unwrap();
    sleep(Duration::from_millis(400)).await;
    assert!(ann.request::<bool>("Bout.save", false).await.unwrap());
    // These change no part.
    seats(&ann).await;
    seats(&ann).await;
    let receipts = std::iter::from_fn(|| ann.try_push()).filter(|push| push.route == "$room.called");
    let times: Vec<u64> =
        receipts.map(|push| serde_json::from_slice::<RoomOpened>(&push.body).unwrap().time).collect();

    let app = after_crash(app, &shelf, &journal).await;
    let ann = player(app.connect().await.unwrap(), "ann").await;
    let saved_at = ann.expect::<RoomOpened>().await.unwrap().time;
    assert_eq!(times.iter().map(|time| *time > saved_at).collect::<Vec<_>>(), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_misses_a_load_learns_how_much_of_its_own_timeline_was_kept() {
    let shelf = Shelf::default();
    let journal = Journal::default();
    let app = bouts(Some(&shelf), &journal);
    let ann = player(app.connect().await.unwrap(), "ann").await;
    let first = ann.expect::<RoomOpened>().await.unwrap();
    sleep(Duration::from_millis(400)).await;
    assert!(ann.request::<bool>("Bout.save", false).await.unwrap());

    let app = after_crash(app, &shelf, &journal).await;
    let bob = player(app.connect().await.unwrap(), "bob").await;
    let second = bob.expect::<RoomOpened>().await.unwrap();
    sleep(Duration::from_millis(400)).await;
    assert!(bob.request::<bool>("Bout.save", false).await.unwrap());

    let app = after_crash(app, &shelf, &journal).await;
    let ann = player(app.connect().await.unwrap(), "ann").await;
    let third = ann.expect::<RoomOpened>().await.unwrap();
    assert!(second.time < third.time);
    assert_eq!(third.kept, [(first.id, second.time), (second.id, third.time)].into());
}

#[tokio::test(start_paused = true)]
async fn an_expected_member_that_is_removed_leaves_once() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = bouts(Some(&shelf), &journal);
    let _ann = player(app.connect().await.unwrap(), "ann").await;
    wait(2).await;
    let app = after_crash(app, &shelf, &journal).await;
    let eve = app.connect().await.unwrap();
    assert!(eve.request::<bool>("Bout.expel", "ring").await.unwrap());
    assert_eq!(seats(&eve).await, (0, vec![]));
    wait(60).await;
    assert_eq!(journal.entries(), ["ann Removed"]);
}

#[tokio::test(start_paused = true)]
async fn a_save_is_not_confirmed_without_a_store_or_while_the_store_is_down() {
    let app = bouts(None, &Journal::default());
    let ann = player(app.connect().await.unwrap(), "ann").await;
    let began = Instant::now();
    assert!(!ann.request::<bool>("Bout.save", false).await.unwrap());
    assert_eq!(began.elapsed().as_secs(), 0);
    for ends in [false, true] {
        let shelf = Shelf::default();
        let app = bouts(Some(&shelf), &Journal::default());
        let ann = player(app.connect().await.unwrap(), "ann").await;
        shelf.set(Mood::Fails);
        assert!(!ann.request::<bool>("Bout.save", ends).await.unwrap(), "ends: {ends}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_save_before_the_end_is_confirmed_when_the_store_has_the_end() {
    for (lingers, rows) in [(Duration::ZERO, 0), (Duration::from_secs(60), 1)] {
        let shelf = Shelf::default();
        let app = gate().rooms_as("Bout", Bout::default, move |rooms| rooms.lingers(lingers));
        let app = app.state(Journal::default()).room_store(shelf.clone());
        let ann = player(app.connect().await.unwrap(), "ann").await;
        wait(2).await;
        assert!(ann.request::<bool>("Bout.save", true).await.unwrap());
        let stored: Vec<_> = shelf.lock().rooms.values().map(|(_, value)| value.clone()).collect();
        assert_eq!(stored.len(), rows);
        assert!(stored.iter().all(|value| !String::from_utf8_lossy(value).contains("points")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_finished_room_gives_each_member_its_own_final_state_until_its_time_is_over() {
    for shelf in [None, Some(Shelf::default())] {
        let journal = Journal::default();
        let app = bouts(shelf.as_ref(), &journal);
        let ann = player(app.connect().await.unwrap(), "ann").await;
        let bob = player(app.connect().await.unwrap(), "bob").await;
        bob.request::<()>("Bout.score", ()).await.unwrap();
        ann.request::<()>("Bout.finish", "ring").await.unwrap();
        wait(590).await;
        let tab = logged_in(app.connect().await.unwrap(), "bob").await;
        let eve = logged_in(app.connect().await.unwrap(), "eve").await;
        assert_eq!(late_call(&ann, "Bout.join").await, (true, Some(json!({ "own": 101 }))));
        assert_eq!(late_call(&tab, "Bout.enter").await, (true, Some(json!({ "own": 102 }))));
        assert_eq!(late_call(&eve, "Bout.enter").await, (true, None));
        assert_eq!(late_call(&ann, "Bout.seats").await, (true, None));
        let rooms = app.local().await.unwrap().rooms();
        let error = rooms.call::<Value>("Bout.seats", "ring").await.unwrap_err();
        assert_eq!(error.details().unwrap()["finished"], true);
        assert!(rooms.list::<Value>("Bout").page(None, 10).await.unwrap().is_empty());
        wait(20).await;
        assert!(shelf.iter().all(|shelf| shelf.lock().rooms.is_empty()), "no call has dropped the row");
        assert_eq!(late_call(&ann, "Bout.join").await, (false, None));
        assert_eq!(ann.request::<u32>("Bout.enter", "ring").await.unwrap(), 0);
        assert_eq!(journal.entries().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn an_end_that_the_store_has_missed_is_retried_and_then_outlasts_a_crash() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = bouts(Some(&shelf), &journal);
    let ann = player(app.connect().await.unwrap(), "ann").await;
    wait(2).await;
    shelf.set(Mood::Fails);
    ann.request::<()>("Bout.finish", "ring").await.unwrap();
    wait(30).await;
    shelf.set(Mood::Works);
    wait(20).await;
    let app = after_crash(app, &shelf, &journal).await;
    let ann = logged_in(app.connect().await.unwrap(), "ann").await;
    assert_eq!(late_call(&ann, "Bout.enter").await, (true, Some(json!({ "own": 101 }))));
    let stored = shelf.lock().rooms.values().next().unwrap().1.clone();
    assert!(
        String::from_utf8_lossy(&stored).contains("\"version\":4294967295"),
        "a node without `lingers` rejects it"
    );
    wait(600).await;
    assert!(shelf.lock().rooms.is_empty());
}

#[tokio::test(start_paused = true)]
async fn finished_rooms_give_way_to_new_ones() {
    let app = gate().rooms_as("Bout", Bout::default, |rooms| rooms.rooms_max(1)).state(Journal::default());
    let ann = player(app.connect().await.unwrap(), "ann").await;
    ann.request::<()>("Bout.finish", "ring").await.unwrap();
    wait(1).await;
    ann.request::<u32>("Bout.enter", "other").await.unwrap();
    wait(1).await;
    assert_eq!(late_call(&ann, "Bout.join").await, (false, None));
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn rooms_move_to_a_new_node_by_default() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = || with_login(App::new()).rooms::<Bout>().state(journal.clone()).room_store(shelf.clone());
    let mut cluster = dunlin::TestCluster::new();
    cluster.start("old", app()).await.unwrap();
    let mut players = Vec::new();
    for key in 0..8 {
        let client = logged_in(cluster.connect("old").await.unwrap(), &format!("player {key}")).await;
        client.request::<u32>("Bout.enter", key.to_string()).await.unwrap();
        players.push(client);
    }

    cluster.start("new", app()).await.unwrap();
    wait(90).await;
    assert!(!cluster.node("new").open_rooms().is_empty());
}
