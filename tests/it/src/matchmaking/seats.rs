//! Join or create: players enter any room that matches their filter.

use std::time::Duration;

use dunlin::{App, Msg, Result, Room, Rooms, RouteOptions, Uid, service};
use dunlin_client::Client;
use dunlin_matchmaking::Matchmaker;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::matchmaking::support::{NODES, Site, pause};
use crate::variants::Variant;

#[derive(Default, Serialize, Deserialize)]
struct Table(Value);

#[service(room, json_fallback, members_max = 4)]
impl Table {
    #[request(internal, open)]
    async fn open(&mut self, room: Room, Msg(wish): Msg<Value>) -> Result<()> {
        self.0 = json!({ "mode": wish["mode"], "map": wish["map"].as_str().unwrap_or("pond") });
        room.set_info(&self.0)
    }

    #[request(create)]
    async fn create(&mut self, room: Room) -> Result<String> {
        Ok(room.key().to_owned())
    }

    #[request(join)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<Value> {
        Ok(self.0.clone())
    }

    #[request]
    async fn begin(&mut self, room: Room) -> Result<()> {
        room.set_listed(false);
        Ok(())
    }

    #[request]
    async fn end(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }
}

async fn find(
    rooms: Rooms,
    Uid(user): Uid,
    Msg((wish, mut users)): Msg<(Value, Vec<String>)>,
) -> Result<String> {
    users.insert(0, user.to_string());
    Matchmaker::find(&rooms, "Table.open", &wish, &users).await
}

fn app() -> App {
    App::for_tests().rooms::<Table>().rooms::<Matchmaker>().route_with(
        "Lobby.find",
        RouteOptions::default().json_fallback(),
        find,
    )
}

async fn seats(client: &Client, wish: &Value, friends: &[&str]) -> String {
    client.request("Lobby.find", &(wish, friends)).await.unwrap()
}

/// Enters any table of a mode, and returns its key.
async fn play(client: &Client, mode: usize) -> String {
    let key = seats(client, &json!({ "mode": mode }), &[]).await;
    let info: Value = client.request("Table.join", &key).await.unwrap();
    assert_eq!(info["mode"], mode);
    key
}

async fn crowd(site: &Site, name: &str, count: usize) -> Vec<Client> {
    join_all((0..count).map(async |number| site.connect(&format!("{name}{number}")).await)).await
}

/// Each table's member count, sorted.
fn counts(site: &Site) -> Vec<usize> {
    let mut counts: Vec<usize> = site.rooms("Table").iter().map(Room::count).collect();
    counts.sort_unstable();
    counts
}

#[tokio::test(start_paused = true)]
async fn an_uninvited_user_never_finds_a_room_whose_key_is_an_invitation() {
    let site = Site::new(app).await;
    let (ann, eve) = (site.connect("ann").await, site.connect("eve").await);
    let invitation: String = ann.request("Table.create", &()).await.unwrap();
    pause(2.0).await;

    assert_ne!(seats(&eve, &Value::Null, &[]).await, invitation);
}

#[tokio::test(start_paused = true)]
async fn two_hundred_players_at_once_fill_fifty_tables_and_later_ones_the_seats_of_those_who_left() {
    let site = Site::new(app).await;
    let mut players = crowd(&site, "early", 200).await;
    join_all(players.iter().map(|client| play(client, 0))).await;
    assert_eq!(counts(&site), [4; 50]);
    for name in NODES {
        assert!(site.cluster.node(name).open_rooms().len() > 5, "{name} has its share");
    }

    for _ in 0..30 {
        players.swap_remove(fastrand::usize(..players.len())).close().await;
    }
    pause(1.0).await;
    let later = crowd(&site, "late", 30).await;
    join_all(later.iter().map(|client| play(client, 0))).await;
    assert_eq!(counts(&site), [4; 50]);
}

#[tokio::test(start_paused = true)]
async fn two_hundred_players_with_three_filters_leave_one_table_of_each_incomplete() {
    let site = Site::new(app).await;
    let players = crowd(&site, "player", 200).await;
    join_all(players.iter().enumerate().map(|(number, client)| play(client, number % 3))).await;
    assert_eq!(counts(&site), [&[2, 3, 3][..], &[4; 48]].concat());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn two_hundred_players_fill_fifty_tables_while_the_node_of_the_matchmaker_stops() {
    let mut site = Site::new(app).await;
    let players = crowd(&site, "player", 200).await;
    let (first, others) = players.split_at(42);
    join_all(first.iter().map(|client| play(client, 0))).await;
    let arrivals = others.iter().zip(0..).map(async |(client, number)| {
        tokio::time::sleep(Duration::from_millis(number * number / 10)).await;
        play(client, 0).await
    });
    let host = site.host_of("$matchmaker");
    tokio::join!(join_all(arrivals), site.stop(host));
    pause(2.0).await;
    assert_eq!(counts(&site), [4; 50]);
}

#[tokio::test(start_paused = true)]
async fn every_player_gets_a_seat_right_after_a_crash_of_the_matchmakers_node() {
    let mut site = Site::new(app).await;
    play(&site.connect("first").await, 0).await;
    site.kill(site.host_of("$matchmaker"));
    let players = crowd(&site, "player", 20).await;
    let wish = json!({ "mode": 1 });
    join_all(players.iter().map(|client| seats(client, &wish, &[]))).await;
}

#[tokio::test(start_paused = true)]
async fn a_table_that_has_just_begun_or_ended_gets_no_player() {
    let site = Site::new(app).await;
    let players = crowd(&site, "player", 3).await;
    let mut keys = Vec::new();
    for (client, route) in players.iter().zip(["Table.begin", "Table.end", "Table.end"]) {
        let key = play(client, 0).await;
        assert!(!keys.contains(&key));
        keys.push(key);
        pause(1.0).await;
        client.request::<_, Value>(route, &()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn friends_sit_together_and_single_players_fill_the_fullest_fitting_table() {
    for variant in Variant::ALL {
        let site = Site::with_variant(app, variant).await;
        let players = crowd(&site, "player", 4).await;
        let (any, lake) = (json!({ "mode": 0, "map": null }), json!({ "mode": 0, "map": "lake" }));
        let three = seats(&players[0], &lake, &["ann", "bob"]).await;
        let two = seats(&players[1], &any, &["cat"]).await;
        assert_ne!(three, two);
        pause(1.0).await;
        assert_eq!(seats(&players[2], &any, &[]).await, three);
        pause(1.0).await;
        assert_eq!(seats(&players[2], &any, &[]).await, three, "a repeated call takes no second seat");
        let new = seats(&players[3], &lake, &[]).await;
        assert!(new != two && new != three);
    }
}

#[tokio::test(start_paused = true)]
async fn the_seats_of_players_who_do_not_come_are_given_to_others() {
    for variant in Variant::ALL {
        let site = Site::with_variant(app, variant).await;
        let players = crowd(&site, "player", 2).await;
        let key = seats(&players[0], &json!({ "mode": 0 }), &["ann", "bob", "cat"]).await;
        pause(16.0).await;
        assert_eq!(play(&players[1], 0).await, key);
    }
}
