//! A room without options survives while it runs, and leaves nothing behind. If it can't, its players learn
//! that.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{
    App, CallError, Error, Left, LocalClient, Msg, Result, Room, RoomCondition, RoomEnded, RoomLost,
    RoomOpened, RoomStore, Session, State, Uid, service,
};
use dunlin_client::StayEnd;
use serde::{Deserialize, Serialize, Serializer, ser};
use serde_json::{Value, json};

use super::matches::{gate, logged_in, wait};
use super::stored::Shelf;
use super::stored::deadlines::calendar::Calendar;
use super::{because, rejected};
use crate::logs::Lines;
use crate::support::Journal;

#[derive(Default, Serialize, Deserialize)]
struct Pond {
    coins: BTreeMap<String, u32>,
    #[serde(serialize_with = "fail_if_set")]
    is_broken: bool,
    is_slow_to_drain: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn fail_if_set<S: Serializer>(is_set: &bool, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    if *is_set { Err(ser::Error::custom("the pond is broken")) } else { serializer.serialize_bool(false) }
}

#[service(room)]
impl Pond {
    #[request(enter)]
    async fn enter(&mut self, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<u32> {
        if &*user == "banned" {
            return Err(Error::forbidden("not you"));
        }

        let coins = *self.coins.entry(user.to_string()).or_default();
        if &*user == "nameless" { Err(Error::bad_request("a name is required")) } else { Ok(coins) }
    }

    #[request(create)]
    async fn create(&mut self, room: Room, Uid(user): Uid) -> Result<String> {
        self.coins.entry(user.to_string()).or_default();
        Ok(room.key().to_owned())
    }

    #[request]
    async fn earn(&mut self, Uid(user): Uid) -> Result<()> {
        *self.coins.entry(user.to_string()).or_default() += 1;
        Ok(())
    }

    #[request]
    async fn earn_later(&mut self, room: Room) -> Result<()> {
        room.later(Duration::from_secs(20), "Pond.reward_all", &())
    }

    #[request(internal)]
    async fn reward_all(&mut self) -> Result<()> {
        self.coins.values_mut().for_each(|coins| *coins += 10);
        Ok(())
    }

    #[request]
    async fn players(&mut self) -> Result<Vec<String>> {
        Ok(self.coins.keys().cloned().collect())
    }

    #[request]
    async fn break_state(&mut self) -> Result<()> {
        self.is_broken = true;
        Ok(())
    }

    #[request]
    async fn finish(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }

    #[request]
    async fn win(&mut self, room: Room, Uid(user): Uid) -> Result<()> {
        self.coins.insert(user.to_string(), 100);
        self.is_slow_to_drain = true;
        room.end();
        Ok(())
    }

    #[left]
    async fn left(&mut self, session: Session, why: Left, State(journal): State<Journal>) {
        let user = session.uid().unwrap();
        if why != Left::Replaced {
            self.coins.remove(&*user);
        }
        journal.note(format!("{user} {why:?}"));
    }

    #[shutdown]
    async fn drain(&mut self, State(journal): State<Journal>) {
        if self.is_slow_to_drain {
            wait(3).await;
        }
        journal.note("drained");
    }

    #[synced]
    fn coins(&self) -> &BTreeMap<String, u32> {
        &self.coins
    }
}

fn ponds(store: &Shelf, journal: &Journal) -> App {
    gate().rooms::<Pond>().state(journal.clone()).room_store(store.clone())
}

async fn user(app: &App, name: &str) -> LocalClient {
    logged_in(app.connect().await.unwrap(), name).await
}

async fn enter(client: &LocalClient) -> u32 {
    client.request("Pond.enter", "pond").await.unwrap()
}

async fn call(client: &LocalClient, method: &str) {
    client.request::<()>(&format!("Pond.{method}"), ()).await.unwrap();
}

/// Makes a stay's call. Returns its response and the room's ticket, or the error's details.
async fn stay(client: &LocalClient, method: &str, ticket: Option<&str>) -> Result<(Value, String), Value> {
    let route = format!("Pond.{method}");
    while client.try_push().is_some() {}
    client.notify("$member.stay", json!({ "id": 1, "route": route, "ticket": ticket })).await.unwrap();

    match client.request(&route, "pond").await {
        Ok(response) => Ok((response, client.expect::<RoomOpened>().await.unwrap().ticket.unwrap())),
        Err(CallError::Server { code: 404, details: Some(details), .. }) => Err(details),
        Err(error) => panic!("{error}"),
    }
}

async fn crash(app: App) {
    app.local().await.unwrap().abort();
    wait(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_room_keeps_its_state_seats_and_timers_through_a_restart_and_a_crash() {
    for is_crash in [false, true] {
        let (shelf, journal) = (Shelf::default(), Journal::default());
        let app = ponds(&shelf, &journal);
        let ann = user(&app, "ann").await;
        enter(&ann).await;
        call(&ann, "earn").await;
        call(&ann, "earn_later").await;
        if is_crash {
            wait(3).await;
            crash(app).await;
        } else {
            assert!(app.local().await.unwrap().stop().await.is_clean);
        }

        let app = ponds(&shelf, &journal);
        let bob = user(&app, "bob").await;
        enter(&bob).await;
        wait(25).await;
        assert_eq!(enter(&user(&app, "ann").await).await, 11, "crash: {is_crash}");
        assert_eq!(journal.entries(), ["ann Replaced"], "crash: {is_crash}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_room_is_not_saved_again_and_an_idle_one_deletes_its_record() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = ponds(&shelf, &journal);
    let ann = user(&app, "ann").await;
    enter(&ann).await;
    wait(300).await;
    assert_eq!(shelf.lock().saves, 1);

    ann.close().await;
    wait(29).await;
    assert_eq!(shelf.lock().rooms.len(), 1);
    wait(2).await;
    assert_eq!(shelf.lock().rooms.len(), 0);
    assert_eq!(journal.entries(), ["ann Closed", "drained"]);
}

#[tokio::test(start_paused = true)]
async fn a_room_to_which_no_one_returns_runs_its_hooks_and_deletes_its_record() {
    let (calendar, journal) = (Calendar::default(), Journal::default());
    let duels = || gate().rooms_as("Duel", Pond::default, |rooms| rooms).state(journal.clone());
    let app = duels().room_store(calendar.clone());
    let ann = user(&app, "ann").await;
    ann.request::<u32>("Duel.enter", "pond").await.unwrap();
    wait(3).await;
    crash(app).await;

    let app = duels().room_store(calendar.clone());
    app.local().await.unwrap();
    wait(10 * 60).await;
    assert!(calendar.contains("Duel", "pond").await.unwrap());
    wait(12 * 60).await;
    assert!(!calendar.contains("Duel", "pond").await.unwrap());
    assert_eq!(journal.entries(), ["ann Closed", "drained"]);
}

#[tokio::test(start_paused = true)]
async fn a_ticket_returns_to_its_room_even_after_an_early_crash_and_never_opens_another() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = ponds(&shelf, &journal);
    let ann = user(&app, "ann").await;
    let (_, ticket) = stay(&ann, "enter", None).await.unwrap();
    tokio::time::sleep(Duration::from_millis(10)).await;
    crash(app).await;

    let app = ponds(&shelf, &journal);
    let ann = user(&app, "ann").await;
    assert_eq!(stay(&ann, "enter", Some(&ticket)).await.unwrap().1, ticket);

    ann.close().await;
    wait(31).await;
    let (ann, bob) = (user(&app, "ann").await, user(&app, "bob").await);
    let no_room = Err(json!({ "reason": "no_room" }));
    assert_eq!(stay(&ann, "enter", Some(&ticket)).await, no_room);
    assert_ne!(stay(&bob, "enter", None).await.unwrap().1, ticket);
    assert_eq!(stay(&ann, "enter", Some(&ticket)).await, no_room);
    assert_eq!(bob.request::<Vec<String>>("Pond.players", ()).await.unwrap(), ["bob"]);
}

#[tokio::test(start_paused = true)]
async fn only_its_creator_can_run_a_create_route_in_a_room_again() {
    let app = ponds(&Shelf::default(), &Journal::default());
    let (ann, bob) = (user(&app, "ann").await, user(&app, "bob").await);
    let (key, ticket) = stay(&ann, "create", None).await.unwrap();
    assert_eq!(stay(&ann, "create", Some(&ticket)).await.unwrap(), (key.clone(), ticket));

    bob.notify("$member.stay", json!({ "id": 1, "route": "Pond.enter" })).await.unwrap();
    bob.request::<u32>("Pond.enter", &key).await.unwrap();
    let guests_ticket = bob.expect::<RoomOpened>().await.unwrap().ticket;
    assert_eq!(stay(&bob, "create", guests_ticket.as_deref()).await, Err(json!({ "reason": "no_room" })));
}

#[tokio::test(start_paused = true)]
async fn a_player_who_missed_the_end_learns_of_it_and_the_key_can_then_be_used_again() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = ponds(&shelf, &journal);
    let (ann, bob) = (user(&app, "ann").await, user(&app, "bob").await);
    enter(&ann).await;
    let (_, ticket) = stay(&bob, "enter", None).await.unwrap();
    call(&bob, "earn").await;
    wait(3).await;
    crash(app).await;

    let app = ponds(&shelf, &journal);
    let (ann, bob) = (user(&app, "ann").await, user(&app, "bob").await);
    stay(&bob, "enter", Some(&ticket)).await.unwrap();
    call(&bob, "finish").await;
    wait(1).await;
    let finished = Err(json!({ "reason": "no_room", "finished": true, "room": "pond" }));
    assert_eq!(stay(&bob, "enter", Some(&ticket)).await, finished);
    assert_eq!(stay(&bob, "enter", None).await, finished, "Ann has yet to come for her result");
    assert_eq!(stay(&ann, "enter", None).await, finished);

    assert_eq!(enter(&bob).await, 0);
    assert_eq!(bob.request::<Vec<String>>("Pond.players", ()).await.unwrap(), ["bob"]);
}

#[tokio::test(start_paused = true)]
async fn a_crash_after_one_player_has_seen_the_end_shows_the_other_the_same_result() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = ponds(&shelf, &journal);
    let (ann, bob) = (user(&app, "ann").await, user(&app, "bob").await);
    enter(&ann).await;
    enter(&bob).await;
    wait(3).await;
    call(&ann, "win").await;
    assert_eq!(ann.expect::<RoomEnded>().await.unwrap().reason, "closed");
    crash(app).await;

    let app = ponds(&shelf, &journal);
    let bob = user(&app, "bob").await;
    let pond = bob.sync::<Value>("Pond.enter", "pond");
    assert_eq!(pond.ended().await, StayEnd::Closed);
    assert_eq!(pond.get().unwrap(), json!({ "coins": { "ann": 100, "bob": 0 } }));
    assert_eq!(journal.entries().last().unwrap(), "drained");
}

#[tokio::test(start_paused = true)]
async fn a_player_whose_connection_may_have_been_dead_at_the_end_gets_the_result_once() {
    let app = ponds(&Shelf::default(), &Journal::default());
    let first_tab = user(&app, "ann").await;
    enter(&first_tab).await;
    call(&first_tab, "finish").await;
    wait(1).await;

    let next_tab = user(&app, "ann").await;
    assert_eq!(stay(&next_tab, "enter", None).await.unwrap_err()["finished"], true);
    assert_eq!(stay(&next_tab, "enter", None).await.unwrap().0, 0);
}

#[tokio::test(start_paused = true)]
async fn a_stored_room_outlives_its_members_even_under_a_release_without_the_option() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = gate().rooms_as("Pond", Pond::default, |rooms| rooms.saved(Duration::from_secs(10)));
    let app = app.state(journal.clone()).room_store(shelf.clone());
    enter(&user(&app, "ann").await).await;
    app.local().await.unwrap().stop().await;

    let app = ponds(&shelf, &journal);
    for _ in 0..2 {
        enter(&user(&app, "ann").await).await;
        wait(120).await;
        assert!(app.local().await.unwrap().open_rooms().is_empty());
        assert_eq!(shelf.lock().rooms.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_cannot_be_saved_tells_its_members_and_continues_from_its_last_save() {
    let app = ponds(&Shelf::default(), &Journal::default());
    let ann = user(&app, "ann").await;
    enter(&ann).await;
    call(&ann, "earn").await;
    wait(3).await;

    call(&ann, "break_state").await;
    wait(2).await;
    assert_eq!(ann.expect::<RoomLost>().await.unwrap().room, "pond");
    assert_eq!(rejected(&ann, "Pond.earn", ()).await, because(409, "not_in_room"));
    assert_eq!(enter(&ann).await, 1);

    let failing = app.local().await.unwrap().failing_rooms();
    assert!(
        matches!(&*failing, [room] if room.condition == RoomCondition::Struck && room.cause.contains("broken")),
        "{failing:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_failed_entry_is_cleaned_up_only_if_it_has_changed_the_room() {
    let journal = Journal::default();
    let app = ponds(&Shelf::default(), &journal);
    let (ann, banned, nameless) =
        (user(&app, "ann").await, user(&app, "banned").await, user(&app, "nameless").await);
    enter(&ann).await;

    banned.request::<u32>("Pond.enter", "pond").await.unwrap_err();
    nameless.request::<u32>("Pond.enter", "pond").await.unwrap_err();
    assert_eq!(ann.request::<Vec<String>>("Pond.players", ()).await.unwrap(), ["ann"]);
    assert_eq!(journal.entries(), ["nameless Failed"]);
}

#[derive(Default)]
struct Hall {
    guests: Vec<String>,
}

#[service(room, ephemeral)]
impl Hall {
    #[request(enter)]
    async fn enter(&mut self, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<Vec<String>> {
        if &*user == "banned" {
            return Err(Error::forbidden("not you"));
        }

        self.guests.push(user.to_string());
        match &*user {
            "unlucky" => Err(Error::unavailable("no profile")),
            "gone" => Err(Error::new(Error::CLOSED, "the session is closed")),
            _ => Ok(self.guests.clone()),
        }
    }

    #[left]
    async fn left(&mut self, session: Session, why: Left, State(journal): State<Journal>) {
        let user = session.uid().unwrap();
        self.guests.retain(|guest| *guest != *user);
        journal.note(format!("{user} {why:?}"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_ephemeral_room_cleans_up_after_a_failure_but_not_after_a_rejection() {
    let journal = Journal::default();
    let app = gate().rooms::<Hall>().state(journal.clone());
    let ann = user(&app, "ann").await;
    ann.request::<Value>("Hall.enter", "hall").await.unwrap();
    for name in ["banned", "unlucky", "gone"] {
        user(&app, name).await.request::<Value>("Hall.enter", "hall").await.unwrap_err();
    }

    let bob = user(&app, "bob").await;
    assert_eq!(bob.request::<Vec<String>>("Hall.enter", "hall").await.unwrap(), ["ann", "bob"]);
    assert_eq!(journal.entries(), ["unlucky Failed", "gone Failed"]);
}

/// Its ticks only change it while the bomb is burning.
#[derive(Default, Serialize, Deserialize)]
struct Bomb {
    fuse: u32,
    #[serde(serialize_with = "fail_if_set")]
    is_broken: bool,
}

#[service(room)]
impl Bomb {
    #[request(enter)]
    async fn add(&mut self, room: Room, Msg(ticks): Msg<String>) -> Result<u32> {
        room.set_deadline("end", Duration::from_secs(86_400), "Bomb.explode", &())?;
        self.fuse += ticks.parse::<u32>().unwrap_or_default();
        Ok(self.fuse)
    }

    #[request]
    async fn look(&mut self) -> Result<u32> {
        Ok(self.fuse)
    }

    #[request(to)]
    async fn spoil(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        self.is_broken = !self.is_broken;
        Ok(())
    }

    #[request(internal)]
    async fn explode(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }

    #[every("100ms")]
    async fn burn(&mut self) {
        self.fuse = self.fuse.saturating_sub(1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_ticking_room_is_only_written_while_it_changes_or_has_calls() {
    let shelf = Shelf::default();
    let app = gate().rooms::<Bomb>().room_store(shelf.clone());
    let ann = user(&app, "ann").await;
    let saves_in = async |seconds| {
        let before = shelf.lock().saves;
        wait(seconds).await;
        shelf.lock().saves - before
    };
    let stored = || String::from_utf8(shelf.lock().rooms.values().next().unwrap().1.to_vec()).unwrap();

    ann.request::<u32>("Bomb.add", "200").await.unwrap();
    assert!(saves_in(25).await >= 10);
    assert!(stored().contains(r#""fuse":0"#), "{}", stored());
    assert!(saves_in(600).await <= 1, "only its cleanup time advances");

    ann.request::<u32>("Bomb.look", ()).await.unwrap();
    assert!(saves_in(3).await >= 1, "the call would count as undone");
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_cluster_without_a_store_lists_a_room_for_as_long_as_it_could_not_move() {
    let mut cluster = dunlin::TestCluster::new();
    cluster.start("a", gate().rooms::<Bomb>()).await.unwrap();
    let ann = logged_in(cluster.connect("a").await.unwrap(), "ann").await;
    ann.request::<u32>("Bomb.add", "1").await.unwrap();

    ann.request::<()>("Bomb.spoil", "1").await.unwrap();
    wait(11).await;
    let failing = cluster.node("a").failing_rooms();
    assert!(
        matches!(&*failing, [room] if room.condition == RoomCondition::Unsavable && room.cause.contains("broken")),
        "{failing:?}"
    );

    ann.request::<()>("Bomb.spoil", "1").await.unwrap();
    wait(11).await;
    assert_eq!(cluster.node("a").failing_rooms(), []);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_without_a_store_names_the_running_rooms_that_it_ends() {
    let (lines, _guard) = Lines::caught();
    let app = gate().rooms::<Pond>().state(Journal::default());
    let ann = user(&app, "ann").await;
    enter(&ann).await;

    app.local().await.unwrap().stop().await;
    assert!(matches!(&*lines.with("the server has no store"), [line] if line.contains("pond")));
}
