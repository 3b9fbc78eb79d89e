//! A world whose zones load a player's gold on entry, and slowly save it in `#[left]`.

mod expiry;
mod faults;
mod sessions;
mod stored;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use dunlin::{
    App, Error, Left, LocalClient, Msg, Result, Room, RoomLeft, Session, State, TestCluster, service,
};
use dunlin_client::StayEnd;
use dunlin_wire::ClientConfig;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Setup, Site};
use crate::rooms::{because, rejected, rejection};
use crate::support::Journal;

const SAVE_TIME: Duration = Duration::from_millis(50);
const ZONES: u32 = 8;

/// The database that all nodes share.
#[derive(Clone, Default)]
struct Bank {
    gold: Arc<AtomicU32>,
    /// The code with which zone 0 fails to open, unless it is 0.
    opening_error: Arc<AtomicU32>,
    journal: Journal,
}

impl Bank {
    fn gold(&self) -> u32 {
        self.gold.load(Ordering::Relaxed)
    }
}

#[derive(Deserialize)]
struct Destination {
    zone: i64,
}

fn zone(id: impl Into<i64>) -> Value {
    json!({ "zone": id.into() })
}

#[derive(Default, Serialize, Deserialize)]
struct Zone {
    gold: u32,
    has_napped: bool,
    is_jammed: bool,
}

#[service(room)]
impl Zone {
    #[request(enter = zone)]
    async fn enter(
        &mut self,
        room: Room,
        State(bank): State<Bank>,
        Msg(to): Msg<Destination>,
    ) -> Result<u32> {
        if to.zone < 0 {
            return Err(Error::forbidden("the zone is locked"));
        }

        bank.journal.note(format!("enter {}", room.key()));
        self.gold = bank.gold();
        Ok(self.gold)
    }

    /// Sends the player to zone 0 instead.
    async fn arrest(session: Session) -> Result<()> {
        session.call::<u32>("Zone.enter", &zone(0)).await?;
        Err(Error::forbidden("you are under arrest"))
    }

    #[request(enter = zone, admit = Self::arrest)]
    async fn sneak_in(&mut self, Msg(_to): Msg<Destination>, _admitted: ()) -> Result<()> {
        Ok(())
    }

    #[request(watch = zone)]
    async fn watch(&mut self, Msg(_to): Msg<Destination>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn loot(&mut self) -> Result<()> {
        sleep(Duration::from_millis(5)).await;
        self.gold += 1;
        Ok(())
    }

    #[request]
    async fn expel(&mut self, room: Room, session: Session) -> Result<bool> {
        Ok(room.remove(&session))
    }

    #[request]
    async fn collapse(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }

    #[request]
    async fn portal(&mut self, session: Session, Msg(to): Msg<Value>) -> Result<()> {
        tokio::spawn(async move { session.call::<u32>("Zone.enter", &to).await.unwrap() });
        Ok(())
    }

    #[request]
    async fn blocking_portal(&mut self, room: Room, session: Session, Msg(to): Msg<Value>) -> Result<u32> {
        session.call(&format!("{}.enter", room.service()), &to).await
    }

    #[request]
    async fn drop_all(&mut self) -> Result<u32> {
        Ok(std::mem::take(&mut self.gold))
    }

    #[notify]
    async fn nap(&mut self) {
        self.has_napped = true;
        sleep(Duration::from_secs(3)).await;
    }

    #[request]
    async fn jam(&mut self) -> Result<()> {
        self.is_jammed = true;
        Ok(())
    }

    #[after_init]
    async fn arrive(&mut self, room: Room, State(bank): State<Bank>) -> Result<()> {
        let code = bank.opening_error.load(Ordering::Relaxed);
        if room.key() == "0" && code != 0 {
            return Err(Error::new(code, "the zone's map is missing"));
        }

        if self.has_napped {
            bank.journal.note("moved");
        }
        Ok(())
    }

    #[left]
    async fn left(&mut self, room: Room, State(bank): State<Bank>, why: Left) {
        if self.is_jammed {
            std::future::pending::<()>().await;
        }

        sleep(SAVE_TIME).await;
        bank.gold.store(self.gold, Ordering::Relaxed);
        bank.journal.note(format!("{why:?} {}", room.key()));
    }

    #[synced]
    fn gold(&self) -> u32 {
        self.gold
    }
}

async fn log_in(session: Session, Msg(user): Msg<String>) -> Result<()> {
    session.bind(user).await?;
    Ok(())
}

async fn travel(session: Session, Msg(to): Msg<Value>) -> Result<u32> {
    session.leave_room("Zone").await?;
    session.call("Zone.enter", &to).await
}

async fn travel_or_go_home(session: Session, Msg(to): Msg<Value>) -> Result<u32> {
    match session.call("Zone.enter", &to).await {
        Ok(gold) => Ok(gold),
        Err(_) => session.call("Zone.enter", &zone(0)).await,
    }
}

/// Seats the player from a task, in the middle of the switch that the client makes next.
async fn travel_later(session: Session, Msg(to): Msg<Value>) -> Result<()> {
    tokio::spawn(async move {
        sleep(SAVE_TIME / 2).await;
        session.call::<u32>("Zone.enter", &to).await.unwrap();
    });
    Ok(())
}

fn with_world(app: App, bank: &Bank) -> App {
    app.state(bank.clone())
        .route("World.log_in", log_in)
        .route("World.travel", travel)
        .route("World.travel_or_go_home", travel_or_go_home)
        .route("World.travel_later", travel_later)
        .route("World.sneak_in", async |session: Session| session.call::<()>("Zone.sneak_in", &zone(1)).await)
        .rooms::<Zone>()
        .rooms_as("Many", Zone::default, |rooms| rooms.many())
        .rooms_as("Solo", Zone::default, |rooms| rooms.members_max(1))
        .rooms_as("Duo", Zone::default, |rooms| rooms.members_max(2))
}

async fn start(setup: Setup) -> (Site, LocalClient, Bank) {
    let bank = Bank::default();
    let site = setup.start_with(&|app| app, &|app| with_world(app, &bank)).await;
    let ann = site.gate.connect_with(ClientConfig::default()).await.unwrap();
    (site, ann, bank)
}

/// Ann loots zone 1 on the node `old`. Then the node `new` joins.
async fn start_on_old_host(service: &str) -> (TestCluster, LocalClient, Bank) {
    let bank = Bank::default();
    let mut cluster = TestCluster::new();
    cluster.start("old", with_world(App::for_tests(), &bank)).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();

    let ann = cluster.connect("gate").await.unwrap();
    enter_and_loot(&ann, service, 1).await;
    cluster.start("new", with_world(App::for_tests(), &bank)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    (cluster, ann, bank)
}

/// Returns the gold that the zone has loaded. Two loots are still on their way then.
async fn enter_and_loot(client: &LocalClient, service: &str, id: u32) -> u32 {
    let gold = client.request(&format!("{service}.enter"), zone(id)).await.unwrap();
    for _ in 0..2 {
        client.notify(&format!("{service}.loot"), ()).await.unwrap();
    }
    gold
}

#[tokio::test(start_paused = true)]
async fn a_leave_resolves_after_earlier_calls_and_the_hook() {
    for setup in Setup::all() {
        let (_site, ann, bank) = start(setup).await;
        for id in 0..ZONES {
            assert_eq!(enter_and_loot(&ann, "Zone", id).await, 2 * id);
            ann.leave_room("Zone", None).await.unwrap();
            assert_eq!(bank.journal.entries().pop().unwrap(), format!("Released {id}"));
        }

        ann.leave_room("Zone", None).await.unwrap();
        assert_eq!(rejected(&ann, "Zone.loot", ()).await, because(409, "not_in_room"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_with_a_key_keeps_the_other_rooms() {
    for setup in Setup::all() {
        let (_site, ann, bank) = start(setup).await;
        for id in 1..=3 {
            ann.request::<u32>("Many.enter", zone(id)).await.unwrap();
        }

        ann.leave_room("Many", Some("2")).await.unwrap();
        assert_eq!(bank.journal.entries()[3..], ["Released 2"]);
        ann.leave_room("Many", None).await.unwrap();
        assert_eq!(bank.journal.entries()[4..], ["Released 1", "Released 3"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_zone_does_not_cost_the_previous_seat() {
    for setup in Setup::all() {
        let (site, ann, bank) = start(setup).await;
        let bob = site.gate.connect_with(ClientConfig::default()).await.unwrap();
        ann.request::<u32>("Solo.enter", zone(1)).await.unwrap();
        bob.request::<u32>("Solo.enter", zone(2)).await.unwrap();

        assert_eq!(rejected(&ann, "Solo.enter", zone(2)).await, because(409, "full"));
        ann.request::<()>("Solo.loot", ()).await.unwrap();
        assert_eq!(bank.journal.entries(), ["enter 1", "enter 2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn no_one_takes_the_next_seat_while_the_previous_zone_saves() {
    for setup in Setup::all() {
        let (site, ann, bank) = start(setup).await;
        let bob = site.gate.connect_with(ClientConfig::default()).await.unwrap();
        ann.request::<u32>("Solo.enter", zone(1)).await.unwrap();

        ann.notify("Solo.enter", zone(2)).await.unwrap();
        sleep(SAVE_TIME / 2).await;
        assert_eq!(rejected(&bob, "Solo.enter", zone(2)).await, because(409, "full"));
        ann.request::<()>("Solo.loot", ()).await.unwrap();
        assert_eq!(bank.journal.entries(), ["enter 1", "Changed 1", "enter 2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_switch_that_cannot_leave_frees_the_next_seat() {
    for setup in Setup::all() {
        let (site, ann, _bank) = start(setup).await;
        let bob = site.gate.connect_with(ClientConfig::default()).await.unwrap();
        ann.request::<u32>("Solo.enter", zone(1)).await.unwrap();

        assert_eq!(rejected(&ann, "Solo.blocking_portal", zone(2)).await, because(500, "own_room"));
        bob.request::<u32>("Solo.enter", zone(2)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_sword_is_dropped_only_once_by_a_client_that_never_waits() {
    for setup in Setup::all() {
        let (_site, ann, bank) = start(setup).await;
        bank.gold.store(1, Ordering::Relaxed);

        let mut dropped = Vec::new();
        for id in 0..ZONES {
            ann.notify("Zone.enter", zone(id)).await.unwrap();
            dropped.push(ann.request::<u32>("Zone.drop_all", ()).await.unwrap());
        }
        assert_eq!(dropped, [1, 0, 0, 0, 0, 0, 0, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn each_zone_loads_what_the_previous_one_has_saved() {
    for setup in Setup::all() {
        let (_site, ann, bank) = start(setup).await;
        for id in 0..ZONES {
            assert_eq!(enter_and_loot(&ann, "Zone", id).await, 2 * id);
        }

        // Entering the same zone is no switch, and a failed switch ends in no zone.
        ann.request::<u32>("Zone.enter", zone(7)).await.unwrap();
        ann.request::<u32>("Zone.enter", zone(-1)).await.unwrap_err();
        assert_eq!(bank.journal.entries()[14..], ["enter 7", "enter 7", "Changed 7"]);
        assert_eq!(rejected(&ann, "Zone.loot", ()).await, because(409, "not_in_room"));

        // The client learns of that, whereas the responses have confirmed its other switches.
        let notice = ann.expect::<RoomLeft>().await.unwrap();
        assert_eq!((&*notice.room, &*notice.reason), ("7", "changed"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_also_waits_for_the_hook_of_a_room_that_was_left_in_another_way() {
    for setup in Setup::all() {
        let (_site, ann, _bank) = start(setup).await;
        let exits = ["$member.release", "Zone.expel", "Zone.collapse"];
        for (id, exit) in (0..ZONES).zip(exits.into_iter().cycle()) {
            assert_eq!(enter_and_loot(&ann, "Zone", id).await, 2 * id);
            ann.notify(exit, json!({ "service": "Zone" })).await.unwrap();
            sleep(SAVE_TIME / 2).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_leaves_for_its_client_and_then_seats_it() {
    for setup in Setup::all() {
        let (_site, ann, _bank) = start(setup).await;
        for id in 0..ZONES {
            assert_eq!(ann.request::<u32>("World.travel", zone(id)).await.unwrap(), id);
            ann.request::<()>("Zone.loot", ()).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_zone_sends_its_player_on_from_a_task_but_cannot_wait_for_itself() {
    for setup in Setup::all() {
        let (_site, ann, bank) = start(setup).await;
        enter_and_loot(&ann, "Zone", 1).await;
        assert_eq!(rejected(&ann, "Zone.blocking_portal", zone(2)).await, because(500, "own_room"));

        ann.request::<()>("Zone.portal", zone(2)).await.unwrap();
        sleep(2 * SAVE_TIME).await;
        assert_eq!(bank.journal.entries(), ["enter 1", "Changed 1", "enter 2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_tasks_entry_waits_for_the_clients_own() {
    for setup in Setup::all() {
        let (_site, ann, bank) = start(setup).await;
        ann.request::<u32>("Zone.enter", zone(0)).await.unwrap();
        ann.request::<()>("World.travel_later", zone(2)).await.unwrap();
        ann.request::<u32>("Zone.enter", zone(1)).await.unwrap();

        sleep(4 * SAVE_TIME).await;
        assert_eq!(bank.journal.entries(), ["enter 0", "Changed 0", "enter 1", "Changed 1", "enter 2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_does_not_hold_back_the_one_that_its_admit_function_makes() {
    for setup in Setup::all() {
        for route in ["Zone.sneak_in", "World.sneak_in"] {
            let (_site, ann, bank) = start(setup).await;
            assert_eq!(rejected(&ann, route, zone(1)).await.0, 403, "{route}");
            assert_eq!(bank.journal.entries(), ["enter 0"], "{route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_follows_a_room_that_moves_first() {
    let (mut cluster, ann, bank) = start_on_old_host("Zone").await;
    let bob = cluster.connect("gate").await.unwrap();
    bob.request::<u32>("Zone.enter", zone(1)).await.unwrap();

    // The move and the leave both wait for this call, and a room moves before it takes its next job.
    bob.notify("Zone.nap", ()).await.unwrap();
    sleep(SAVE_TIME).await;
    let leaving = async {
        ann.leave_room("Zone", None).await.unwrap();
        bank.journal.entries()
    };

    let (entries, ()) = tokio::join!(leaving, cluster.stop("old"));
    assert_eq!(entries[2..], ["moved", "Released 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_users_next_device_gets_the_seat_that_is_held_for_the_previous_one() {
    for setup in Setup::all() {
        let (site, laptop, _bank) = start(setup).await;
        let connect = async || site.gate.connect_with(ClientConfig::default()).await.unwrap();
        let [phone, bob, cid] = [connect().await, connect().await, connect().await];
        laptop.request::<()>("World.log_in", "ann").await.unwrap();
        for (client, id) in [(&laptop, 1), (&bob, 1), (&cid, 2)] {
            client.request::<u32>("Duo.enter", zone(id)).await.unwrap();
        }

        // The laptop's leave waits for this call, and meanwhile it holds the last seat of zone 2.
        bob.notify("Duo.nap", ()).await.unwrap();
        sleep(SAVE_TIME).await;
        let changing_devices = async {
            sleep(Duration::from_secs(1)).await;
            phone.request::<()>("World.log_in", "ann").await.unwrap();
            phone.request::<u32>("Duo.enter", zone(2)).await.unwrap();
            phone.request::<()>("Duo.loot", ()).await.unwrap();
        };

        // Without `App::logins`, the laptop's session lives on, and replaces the phone's once it enters.
        let (entered, ()) = tokio::join!(laptop.request::<u32>("Duo.enter", zone(2)), changing_devices);
        entered.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_device_that_gets_a_held_seat_waits_for_the_hook_of_the_previous_zone() {
    let bank = Bank::default();
    let server = with_world(App::for_tests(), &bank).local().await.unwrap();
    let connect = async || server.connect_with(ClientConfig::default()).await.unwrap();
    let [laptop, phone, cid] = [connect().await, connect().await, connect().await];
    for device in [&laptop, &phone] {
        device.request::<()>("World.log_in", "ann").await.unwrap();
    }
    for (client, id) in [(&laptop, 1), (&cid, 2)] {
        client.request::<u32>("Duo.enter", zone(id)).await.unwrap();
    }
    laptop.request::<()>("Duo.loot", ()).await.unwrap();

    let during_hook = async {
        sleep(SAVE_TIME / 2).await;
        phone.request::<u32>("Duo.enter", zone(2)).await.unwrap()
    };
    let (_, gold) = tokio::join!(laptop.request::<u32>("Duo.enter", zone(2)), during_hook);
    assert_eq!(gold, 1);
}

#[tokio::test(start_paused = true)]
async fn the_next_seat_moves_with_its_room() {
    let bank = Bank::default();
    let mut cluster = TestCluster::new();
    cluster.start("old", with_world(App::for_tests(), &bank)).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let connect = async || cluster.connect("gate").await.unwrap();
    let [ann, bob, cid, dan] = [connect().await, connect().await, connect().await, connect().await];
    for (client, id) in [(&ann, 1), (&bob, 1), (&cid, 2)] {
        client.request::<u32>("Duo.enter", zone(id)).await.unwrap();
    }
    cluster.start("new", with_world(App::for_tests(), &bank)).await.unwrap();
    sleep(Duration::from_secs(1)).await;

    // Ann's leave waits for this call, while zone 2 moves.
    bob.notify("Duo.nap", ()).await.unwrap();
    sleep(SAVE_TIME).await;
    let stopping = async {
        sleep(SAVE_TIME).await;
        cluster.stop("old").await;
    };
    let competing = async {
        sleep(Duration::from_secs(2)).await;
        rejected(&dan, "Duo.enter", zone(2)).await
    };

    let (entered, (), rejection) =
        tokio::join!(ann.request::<u32>("Duo.enter", zone(2)), stopping, competing);
    assert_eq!(rejection, because(409, "full"));
    entered.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_crash_during_the_hook_fails_the_leave_but_not_the_next_entry() {
    let (mut cluster, ann, bank) = start_on_old_host("Zone").await;
    let crash = async {
        sleep(SAVE_TIME / 2).await;
        cluster.kill("old");
    };
    let (left, ()) = tokio::join!(ann.leave_room("Zone", None), crash);
    assert_eq!(rejection(&left.unwrap_err()), because(503, "lost"));

    sleep(Duration::from_secs(10)).await;
    assert_eq!(enter_and_loot(&ann, "Zone", 2).await, bank.gold());
}

#[tokio::test(start_paused = true)]
async fn a_handle_with_an_integer_key_ends_with_a_switch_or_a_leave() {
    let app = with_world(App::for_tests(), &Bank::default());
    let ann = app.connect().await.unwrap();
    let mut first = ann.sync::<Value>("Zone.enter", zone(1));
    first.changed().await.unwrap();
    let mut second = ann.sync::<Value>("Zone.enter", zone(2)).tied();
    second.changed().await.unwrap();

    ann.leave_room("Zone", None).await.unwrap();
    assert_eq!((first.end(), second.end()), (Some(StayEnd::Switched), Some(StayEnd::Left)));

    // The tie has ended too, so dropping its handle doesn't cost the next seat.
    enter_and_loot(&ann, "Zone", 3).await;
    drop(second);
    ann.request::<()>("Zone.loot", ()).await.unwrap();
}
