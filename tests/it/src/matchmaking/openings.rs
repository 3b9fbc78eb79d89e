//! Rooms that are slow to open, and the clients that pay for them.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use dunlin::{App, Error, Msg, Result, Room, Rooms, Uid, service};
use dunlin_client::Client;
use dunlin_matchmaking::{
    Lineup, LineupCall, LineupState, Matchmaker, QueueRules, Teams, Ticket, add_queue, fill_teams,
};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::matchmaking::support::{Site, pause};

#[derive(Default, Serialize, Deserialize)]
struct Duel(Lineup<()>);

#[service(room, members_max = 2)]
impl Duel {
    #[request(internal, open)]
    async fn open(&mut self, room: Room, Msg(mode): Msg<String>) -> Result<()> {
        pause(0.2).await;
        match &*mode {
            "broken" => return Err(Error::unavailable("no game server is free")),
            "hidden" => room.set_listed(false),
            "slow" => pause(1.5).await,
            "large" => room.set_members_max(10),
            "contested" => {
                room.set_members_max(10);
                requeue(20).await;
            }
            _ => {}
        }
        room.set_info(&mode)
    }

    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<()>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }

    #[request(create)]
    async fn create(&mut self) -> Result<()> {
        Ok(())
    }

    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

struct Pairs;

impl QueueRules for Pairs {
    type Data = ();
    const MODES: &'static [(&'static str, u16)] = &[("pairs", 2)];
    const LINE_UP: &'static str = "Duel.line_up";

    async fn load(&self, _: &str, _: &str) -> Result<()> {
        Ok(())
    }

    fn teams<'a>(&self, _: &str, tickets: &'a [Ticket<()>]) -> Option<Teams<'a, ()>> {
        fill_teams(tickets, 1, 2)
    }
}

fn game(app: App) -> App {
    let find = |rooms: Rooms, Uid(user): Uid, Msg(mode): Msg<String>| async move {
        Matchmaker::find(&rooms, "Duel.open", &mode, &[user]).await
    };
    add_queue(app, Pairs).rooms::<Duel>().rooms::<Matchmaker>().route("Lobby.find", find)
}

pub(super) fn app() -> App {
    game(App::for_tests())
}

/// Returns the response, or the error's code and reason.
pub(super) async fn ask(client: &Client, route: &str, body: &str) -> Result<Value, Value> {
    client.request(route, body).await.map_err(|error| {
        let dunlin_client::RequestError::Server(error) = error else { unreachable!("{error:?}") };
        json!([error.code, error.details.unwrap_or_default()["reason"]])
    })
}

async fn find(client: &Client, mode: &str) -> Result<Value, Value> {
    ask(client, "Lobby.find", mode).await
}

async fn crowd(site: &Site, count: usize) -> Vec<Client> {
    join_all((0..count).map(async |number| site.connect(&number.to_string()).await)).await
}

/// Enters a room of this mode, and returns how long that took.
async fn play(client: &Client, mode: &str) -> Duration {
    let began = Instant::now();
    let key = find(client, mode).await.unwrap();
    ask(client, "Duel.enter", key.as_str().unwrap()).await.unwrap();
    began.elapsed()
}

fn counts(site: &Site) -> Vec<usize> {
    let mut counts: Vec<usize> = site.rooms("Duel").iter().map(Room::count).collect();
    counts.sort_unstable();
    counts
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn two_hundred_players_a_second_get_seats_and_none_sits_alone() {
    let site = Site::new(app).await;
    let players = crowd(&site, 400).await;

    let arrivals = players.iter().zip(0..).map(async |(client, number)| {
        pause(f64::from(number) / 200.0).await;
        play(client, "duel").await
    });
    let waits = join_all(arrivals).await;

    // The first players also wait for the room that shows how large a duel is.
    assert!(waits.iter().all(|wait| wait.as_millis() < 500), "{waits:?}");
    assert!(waits[100..].iter().all(|wait| wait.as_millis() < 250), "{waits:?}");
    assert_eq!(counts(&site), [2; 200]);
}

#[tokio::test(start_paused = true)]
async fn each_filter_has_its_own_room_size_and_a_slow_one_delays_no_other() {
    let site = Site::new(app).await;
    let players = crowd(&site, 60).await;
    let modes = ["slow", "duel", "large"].into_iter().cycle();

    join_all(players.iter().zip(modes).map(async |(client, mode)| {
        let wait = play(client, mode).await;
        assert!(mode == "slow" || wait.as_millis() < 500, "{mode}: {wait:?}");
    }))
    .await;
    assert_eq!(counts(&site), [&[2; 20][..], &[10; 2]].concat());
}

#[tokio::test(start_paused = true)]
async fn players_get_seats_although_the_matchmakers_node_goes_while_rooms_open() {
    for is_graceful in [true, false] {
        let mut site = Site::new(app).await;
        play(&site.connect("first").await, "large").await;
        let host = site.host_of("$matchmaker");
        let rooms = site.cluster.node(if host == "a" { "b" } else { "a" }).rooms();

        let searches = (0..80).map(async |number| {
            pause(f64::from(number) / 20.0).await;
            Matchmaker::find(&rooms, "Duel.open", "duel", &[number.to_string()]).await.unwrap()
        });
        let leaving = async {
            pause(0.52).await;
            if is_graceful { site.stop(host).await } else { site.kill(host) }
        };
        let (mut keys, ()) = tokio::join!(join_all(searches), leaving);

        keys.sort_unstable();
        assert!(keys.chunk_by(String::eq).all(|seats| seats.len() <= 2));
        keys.dedup();
        assert!(keys.len() <= 42, "graceful: {is_graceful}, rooms: {}", keys.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_opening_fails_its_waiting_players_together() {
    let site = Site::new(app).await;
    let players = crowd(&site, 20).await;

    let began = Instant::now();
    let outcomes = join_all(players.iter().map(|client| find(client, "broken"))).await;
    assert_eq!(outcomes, vec![Err(json!([503, null])); 20]);
    assert!(began.elapsed().as_millis() < 300);
}

#[tokio::test(start_paused = true)]
async fn a_search_that_is_dropped_while_it_opens_a_room_strands_nobody() {
    let app = app();
    let rooms = app.local().await.unwrap().rooms();
    let find = async |user| Matchmaker::find(&rooms, "Duel.open", "duel", &[user]).await.unwrap();

    let dropped = tokio::time::timeout(Duration::from_millis(100), find("ann"));
    let (ann, bob, cat) = tokio::join!(dropped, find("bob"), find("cat"));
    assert!(ann.is_err());
    assert_eq!(bob, cat);
}

#[tokio::test(start_paused = true)]
async fn a_search_that_arrives_as_a_room_opens_takes_no_seat_of_a_waiting_party() {
    // The room opens within one instant, so the late search tries each place among that instant's tasks.
    for polls in 0..60 {
        let node = app().local().await.unwrap();
        let find = |name: &'static str, count: usize, delay: f64, polls: u32| {
            let rooms = node.rooms();
            let users: Vec<_> = (0..count).map(|number| format!("{name} {number}")).collect();
            tokio::spawn(async move {
                pause(delay).await;
                requeue(polls).await;
                Matchmaker::find(&rooms, "Duel.open", "contested", &users).await.unwrap()
            })
        };
        // A full room, which tells the matchmaker the size.
        find("earlier", 10, 0.0, 0).await.unwrap();

        let first = find("first", 1, 0.0, 0);
        let party = find("friend", 9, 0.1, 0);
        let late = find("late", 1, 0.2, polls);
        let (first, party, late) = tokio::try_join!(first, party, late).unwrap();

        assert_eq!(party, first, "after {polls} polls");
        assert_ne!(late, first, "after {polls} polls");
    }
}

/// Lets each ready task run `times` times. Tokio's `yield_now` would wait until none is ready.
async fn requeue(mut times: u32) {
    poll_fn(|context| {
        if times == 0 {
            return Poll::Ready(());
        }
        times -= 1;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_users_tabs_share_one_seat_in_a_room_that_is_still_opening() {
    let site = Site::new(app).await;
    let tabs = join_all(["ann", "bob", "bob", "ann", "bob"].map(|user| site.connect(user))).await;

    let keys = join_all(tabs.iter().map(|tab| find(tab, "duel"))).await;
    assert!(keys.iter().all(|key| key.is_ok() && *key == keys[0]), "{keys:?}");
}

#[tokio::test(start_paused = true)]
async fn a_room_that_nobody_could_find_does_not_stay_open() {
    let site = Site::new(app).await;
    assert_eq!(find(&site.connect("ann").await, "hidden").await, Err(json!([500, null])));
    pause(0.1).await;
    assert_eq!(site.rooms("Duel"), []);
}

#[tokio::test(start_paused = true)]
async fn a_user_opens_ten_rooms_a_minute_through_any_gate_and_still_gets_free_seats() {
    let site = Site::new(app).await;
    for level in 0..10 {
        find(&site.connect("eve").await, &level.to_string()).await.unwrap();
    }

    let eve = site.connect("eve").await;
    assert_eq!(find(&eve, "duel").await, Err(json!([429, "rooms"])));
    assert_eq!(site.rooms("Duel").len(), 10);

    let key = find(&site.connect("ann").await, "duel").await.unwrap();
    assert_eq!(find(&eve, "duel").await, Ok(key));
}

#[tokio::test(start_paused = true)]
async fn a_player_who_keeps_declining_pays_for_the_matches_and_blocks_nobody() {
    let site = Site::new(app).await;
    let [ann, bob, eve] = [site.connect("ann").await, site.connect("bob").await, site.connect("eve").await];
    let search = |client: &Client| client.sync::<Value>("Queue.wait", &json!({ "mode": "pairs" })).tied();

    let of_ann = search(&ann);
    for _ in 0..10 {
        pause(0.5).await;
        let declined = search(&eve);
        pause(1.5).await;
        assert_eq!(declined.get().unwrap()["status"]["stage"], "found");
    }

    pause(0.5).await;
    let of_eve = search(&eve);
    pause(1.5).await;
    assert_eq!(of_eve.get().unwrap()["status"]["delayed_by"], "rooms");

    let _of_bob = search(&bob);
    pause(1.5).await;
    assert_eq!(of_ann.get().unwrap()["status"]["stage"], "found");
    assert_eq!(of_eve.get().unwrap()["status"]["stage"], "waiting");
}
