//! Stored rooms are restored exactly after a shutdown, and almost exactly after a crash.

pub(crate) mod deadlines;
pub(crate) mod fencing;
mod ledger;
mod losses;
mod parking;
mod races;
mod scheduled;
mod shelf;
#[cfg(feature = "cluster")]
mod unreadable;
mod values;
mod versions;

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{
    App, ConnectError, FileStore, Left, LocalClient, Msg, Result, Room, RoomEnded, RoomStore, RoomToken,
    Session, SessionId, State, service,
};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

pub(crate) use self::ledger::Ledger;
pub(crate) use self::shelf::{Mood, Shelf};
use super::{because, rejected};
use crate::support::Journal;

/// Coins and their visitors.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Vault {
    coins: u32,
    visitors: BTreeMap<SessionId, String>,
    #[serde(skip)]
    is_ready: bool,
}

#[service(room, saved = "10s", idle = "30s")]
impl Vault {
    #[init]
    async fn build(&mut self, State(journal): State<Journal>) {
        journal.note("built");
    }

    #[after_init]
    async fn prepare(&mut self) {
        self.is_ready = true;
    }

    /// The coins, and the number of visitors.
    #[request(enter)]
    async fn enter(&mut self, session: Session, Msg(key): Msg<String>) -> Result<(u32, usize)> {
        assert!(self.is_ready);
        if key == "forbidden" {
            return Err(dunlin::Error::forbidden("not here"));
        }
        self.visitors.insert(session.id(), key);
        Ok((self.coins, self.visitors.len()))
    }

    #[request(join)]
    async fn visit(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.coins)
    }

    #[request(to)]
    async fn watch(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.coins)
    }

    #[request]
    async fn pay(&mut self, Msg(coins): Msg<u32>) -> Result<u32> {
        self.coins += coins;
        Ok(self.coins)
    }

    /// Adds coins after a minute.
    #[request]
    async fn invest(&mut self, room: Room, Msg(coins): Msg<u32>) -> Result<()> {
        room.later(Duration::from_secs(60), "Vault.pay", &coins)
    }

    #[request]
    async fn close(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }

    #[left]
    async fn gone(&mut self, session: Session, why: Left, State(journal): State<Journal>) {
        self.visitors.remove(&session.id());
        journal.note(format!("{why:?}"));
    }

    #[shutdown]
    async fn demolish(&mut self, State(journal): State<Journal>) {
        journal.note("demolished");
    }
}

pub(crate) fn vaults(store: impl RoomStore, journal: &Journal) -> App {
    App::for_tests().rooms::<Vault>().room_store(store).state(journal.clone())
}

pub(crate) async fn enter(client: &LocalClient, key: &str) -> (u32, usize) {
    client.request("Vault.enter", key).await.unwrap()
}

pub(crate) async fn pay(client: &LocalClient, coins: u32) -> u32 {
    client.request("Vault.pay", coins).await.unwrap()
}

async fn stop(app: App) {
    app.local().await.unwrap().stop().await;
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_members_enter_their_rooms_as_they_were() {
    let (dir, journal) = (tempfile::tempdir().unwrap(), Journal::default());
    let open = || vaults(FileStore::open(dir.path()).unwrap(), &journal);
    let app = open();
    let ann = app.connect().await.unwrap();
    for (key, coins) in [("pond", 5), ("lake", 7), ("sea", 9)] {
        assert_eq!(enter(&ann, key).await, (0, 1));
        pay(&ann, coins).await;
    }
    ann.request::<IgnoredAny>("Vault.invest", 100).await.unwrap();
    stop(app).await;
    assert_eq!(ann.expect::<RoomEnded>().await.unwrap().reason, "stopped");
    assert_eq!(journal.entries(), ["built", "built", "Changed", "built", "Changed", "Ended"]);
    drop(ann);
    let app = open();
    let ann = app.connect().await.unwrap();
    assert_eq!(enter(&ann, "pond").await, (5, 1));
    assert_eq!(ann.request::<u32>("Vault.visit", "lake").await.unwrap(), 7);
    assert_eq!(ann.request::<u32>("Vault.watch", "sea").await.unwrap(), 9);
    assert_eq!(rejected(&ann, "Vault.visit", "ocean").await, because(404, "no_room"));
    assert_eq!(ann.request::<u32>("Vault.visit", "sea").await.unwrap(), 9);
    // The scheduled call waits for the rest of its minute.
    sleep(Duration::from_secs(59)).await;
    assert_eq!(pay(&ann, 0).await, 9);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(pay(&ann, 0).await, 109);
    assert_eq!(journal.entries().iter().filter(|entry| *entry == "built").count(), 3, "once in a life");
    ann.request::<IgnoredAny>("Vault.close", ()).await.unwrap();
    assert_eq!(rejected(&ann, "Vault.visit", "sea").await, because(404, "no_room"));
    assert_eq!(journal.entries().last().unwrap(), "demolished");
    assert_eq!(enter(&ann, "sea").await, (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_crash_loses_at_most_the_time_between_two_saves_and_members_of_that_time_have_left() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = vaults(shelf.clone(), &journal);
    let (ann, bob) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    enter(&ann, "pond").await;
    enter(&bob, "pond").await;
    for _ in 0..95 {
        pay(&ann, 1).await;
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(shelf.lock().saves, 9);
    app.local().await.unwrap().abort();
    let app = vaults(shelf, &journal);
    let ann = app.connect().await.unwrap();
    let (coins, visitors) = enter(&ann, "pond").await;
    assert!((85..95).contains(&coins) && visitors == 1, "{coins} coins, {visitors} visitors");
    assert_eq!(journal.entries(), ["built", "Closed", "Closed"]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_room_ends_when_it_is_saved_and_is_not_lost_while_the_store_fails() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = vaults(shelf.clone(), &journal);
    let rooms = app.local().await.unwrap().rooms();
    let ann = app.connect().await.unwrap();
    enter(&ann, "pond").await;
    shelf.set(Mood::Fails);
    pay(&ann, 5).await;
    drop(ann);
    sleep(Duration::from_secs(600)).await;
    let coins = async || rooms.room("pond").call::<u32>("Vault.pay", &0).await.unwrap();
    assert_eq!((coins().await, shelf.lock().saves), (5, 0));
    shelf.set(Mood::Works);
    sleep(Duration::from_secs(41)).await;
    let saves = shelf.lock().saves;
    assert!((1..=2).contains(&saves), "{saves} saves");
    sleep(Duration::from_secs(600)).await;
    assert_eq!(shelf.lock().saves, saves, "the room has ended");
    assert_eq!(coins().await, 5, "and is loaded again");
    assert_eq!(journal.entries(), ["built", "Closed"]);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_hangs_delays_no_call_of_an_open_room_and_never_gives_an_empty_one() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = vaults(shelf.clone(), &journal);
    let ann = app.connect().await.unwrap();
    enter(&ann, "pond").await;
    shelf.set(Mood::Hangs);
    for coins in 1..=60 {
        let began = Instant::now();
        assert_eq!(pay(&ann, 1).await, coins);
        assert!(began.elapsed() < Duration::from_millis(5), "{:?}", began.elapsed());
        sleep(Duration::from_secs(1)).await;
    }
    shelf.set(Mood::Works);
    sleep(Duration::from_secs(21)).await;
    stop(app).await;
    let app = vaults(shelf.clone(), &journal);
    let ann = app.connect().await.unwrap();
    for mood in [Mood::Fails, Mood::Hangs] {
        shelf.set(mood);
        for route in ["Vault.enter", "Vault.visit"] {
            let began = Instant::now();
            assert_eq!(rejected(&ann, route, "pond").await, because(503, "not_loaded"));
            assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
        }
    }
    shelf.set(Mood::Works);
    assert_eq!(enter(&ann, "pond").await, (60, 1));
}

#[tokio::test(start_paused = true)]
async fn a_room_whose_value_cannot_be_read_is_rejected_and_stays_in_the_store() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let (key, token) = (("Vault".to_owned(), "pond".to_owned()), RoomToken::from_bytes([0; 16]));
    shelf.lock().rooms.insert(key.clone(), (token, "{\"value\":7}".into()));
    let app = vaults(shelf.clone(), &journal);
    let ann = app.connect().await.unwrap();
    assert_eq!(rejected(&ann, "Vault.enter", "pond").await, because(503, "not_loaded"));
    stop(app).await;
    assert_eq!(shelf.lock().rooms[&key].1, "{\"value\":7}");
    assert_eq!(journal.entries(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_room_ends_when_the_store_has_a_later_one_with_its_key() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = vaults(shelf.clone(), &journal);
    let ann = app.connect().await.unwrap();
    enter(&ann, "pond").await;
    sleep(Duration::from_secs(11)).await;
    let later = ("Vault".to_owned(), "pond".to_owned());
    shelf.lock().rooms.get_mut(&later).unwrap().0 = RoomToken::from_bytes([255; 16]);
    pay(&ann, 5).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(ann.expect::<RoomEnded>().await.unwrap().reason, "superseded");
    assert_eq!(rejected(&ann, "Vault.pay", 5).await, because(409, "not_in_room"));
    assert_eq!(journal.entries(), ["built"], "its hooks would act on an outdated state");
    let content = shelf.lock();
    assert_eq!((content.saves, content.rejected), (1, 1));
}

/// Its part changes without a call, so only a room's last round would send that.
#[derive(Default, Serialize, Deserialize)]
struct Clock {
    wound_at: u64,
}

#[service(room, saved = "10s")]
impl Clock {
    #[request(enter)]
    async fn wind(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<()> {
        self.wound_at = room.time();
        Ok(())
    }

    #[synced]
    fn hands(&self, room: &Room) -> &'static str {
        if room.time() < self.wound_at + 3_000 { "ticking" } else { "stopped" }
    }
}

#[tokio::test(start_paused = true)]
async fn a_superseded_room_sends_no_last_round() {
    let shelf = Shelf::default();
    let app = App::for_tests().room_store(shelf.clone()).rooms::<Clock>();
    let ann = app.connect().await.unwrap();
    ann.request::<()>("Clock.wind", "pond").await.unwrap();
    ann.request::<IgnoredAny>("Clock.$sync", serde_json::json!({})).await.unwrap();
    let key = ("Clock".to_owned(), "pond".to_owned());
    while !shelf.lock().rooms.contains_key(&key) {
        sleep(Duration::from_millis(100)).await;
    }

    // The next save, which finds the later room, is an interval away.
    sleep(Duration::from_millis(100)).await;
    shelf.lock().rooms.get_mut(&key).unwrap().0 = RoomToken::from_bytes([255; 16]);
    ann.request::<()>("Clock.wind", "pond").await.unwrap();
    sleep(Duration::from_secs(20)).await;

    let pushes: Vec<_> = std::iter::from_fn(|| ann.try_push()).collect();
    let was_sent = |text| pushes.iter().any(|push| String::from_utf8_lossy(&push.body).contains(text));
    assert!(was_sent("ticking") && was_sent("superseded"));
    assert!(!was_sent("stopped"));
}

#[tokio::test(start_paused = true)]
async fn no_new_room_opens_while_saves_fall_behind_but_a_stored_one_does() {
    let shelf = Shelf::default();
    let app = vaults(shelf.clone(), &Journal::default());
    let ann = app.connect().await.unwrap();
    enter(&ann, "old").await;
    ann.close().await;
    sleep(Duration::from_secs(40)).await;

    shelf.lock().save_time = Some(Duration::from_secs(3));
    let mut clients = Vec::new();
    for number in 0..200 {
        let client = app.connect().await.unwrap();
        enter(&client, &format!("vault-{number}")).await;
        clients.push(client);
    }
    sleep(Duration::from_secs(14)).await;

    let bob = app.connect().await.unwrap();
    assert_eq!(rejected(&bob, "Vault.enter", "new").await, because(529, "node_full"));
    enter(&bob, "old").await;
    sleep(Duration::from_secs(10)).await;
    enter(&bob, "new").await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_stop_ends_when_each_room_was_saved_or_has_run_its_shutdown() {
    for (mood, shutdowns) in [(Mood::Works, 0), (Mood::Fails, 1_000), (Mood::Hangs, 1_000)] {
        let (shelf, journal) = (Shelf::default(), Journal::default());
        let app = vaults(shelf.clone(), &journal);
        let rooms = app.local().await.unwrap().rooms();
        for number in 0..1_000 {
            rooms.call::<(u32, usize)>("Vault.enter", &format!("vault-{number}")).await.unwrap();
        }
        shelf.set(mood);
        let began = Instant::now();
        stop(app).await;
        assert!(began.elapsed() < Duration::from_secs(8), "{:?}", began.elapsed());
        assert_eq!(journal.entries().iter().filter(|entry| *entry == "demolished").count(), shutdowns);
        assert_eq!(shelf.lock().rooms.len(), 1_000 - shutdowns);
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_whose_first_call_is_rejected_is_not_stored() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = vaults(shelf.clone(), &journal);
    let ann = app.connect().await.unwrap();
    assert_eq!(rejected(&ann, "Vault.enter", "forbidden").await.0, 403);
    sleep(Duration::from_secs(60)).await;
    stop(app).await;
    assert_eq!(shelf.lock().saves, 0);
}

#[tokio::test(start_paused = true)]
async fn an_application_without_a_store_for_its_saved_rooms_does_not_start() {
    let app = App::for_tests().rooms::<Vault>().state(Journal::default());
    let Err(ConnectError::Start(error)) = app.connect().await else { panic!("it has started") };
    let cause = std::error::Error::source(&error).unwrap().to_string();
    assert_eq!(
        cause,
        "the rooms of `Vault` are `saved`, and the application has no store for them: add `.room_store(..)`"
    );
}
