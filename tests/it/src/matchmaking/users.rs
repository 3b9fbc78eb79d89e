//! `find` knows who has the seats.

use dunlin::{App, Msg, Result, Room, Rooms, Uid, service};
use dunlin_client::Client;
use dunlin_matchmaking::{CurrentMatch, Matchmaker};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::matchmaking::support::{NODES, Site, pause};

#[derive(Default, Serialize, Deserialize)]
struct Duel;

#[service(room, members_max = 2)]
impl Duel {
    #[request(internal, open)]
    async fn open(&mut self, room: Room, Msg(mode): Msg<String>) -> Result<()> {
        room.set_info(&mode)
    }

    #[request(join)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn begin(&mut self, room: Room) -> Result<()> {
        room.set_members_max(0);
        room.set_listed(false);
        room.set_info("running")
    }

    #[request]
    async fn end(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }
}

fn app() -> App {
    let find = |rooms: Rooms, Uid(user): Uid, Msg(mode): Msg<String>| async move {
        Matchmaker::find(&rooms, "Duel.open", &mode, &[user]).await
    };
    App::for_tests().rooms::<Duel>().rooms::<Matchmaker>().route("Lobby.find", find)
}

async fn find(client: &Client, mode: &str) -> String {
    client.request("Lobby.find", mode).await.unwrap()
}

async fn play(client: &Client) -> String {
    let key = find(client, "duel").await;
    client.request::<_, Value>("Duel.join", &key).await.unwrap();
    key
}

/// Seats Ann and Bob in one room, and waits until their reservations are forgotten.
async fn pair(site: &Site) -> (Client, Client, String) {
    let (ann, bob) = (site.connect("ann").await, site.connect("bob").await);
    let key = play(&ann).await;
    assert_eq!(play(&bob).await, key);
    pause(20.0).await;
    (ann, bob, key)
}

#[tokio::test(start_paused = true)]
async fn a_user_returns_to_a_locked_and_hidden_room_unless_the_filter_differs() {
    let site = Site::new(app).await;
    let (ann, _bob, key) = pair(&site).await;
    ann.request::<_, Value>("Duel.begin", &()).await.unwrap();

    // By then, the record has checked its seats twice.
    pause(1_000.0).await;
    let tab = site.connect("ann").await;
    assert_ne!(find(&tab, "race").await, key);
    assert_eq!(play(&tab).await, key);
}

#[tokio::test(start_paused = true)]
async fn a_users_tabs_on_all_gates_get_one_room_and_one_seat() {
    let site = Site::new(app).await;
    let tabs = join_all(NODES.map(|_| site.connect("ann"))).await;
    let keys = join_all(tabs.iter().map(play)).await;
    assert!(keys.iter().all(|key| *key == keys[0]), "{keys:?}");
    assert_eq!(site.rooms("Duel").iter().map(Room::count).collect::<Vec<_>>(), [1]);

    pause(1.0).await;
    assert_eq!(play(&site.connect("bob").await).await, keys[0]);
}

#[tokio::test(start_paused = true)]
async fn a_user_who_has_left_or_finished_gets_another_room() {
    let site = Site::new(app).await;
    let (ann, bob, key) = pair(&site).await;
    assert_eq!(play(&ann).await, key);

    ann.request::<_, Value>(dunlin_wire::member::RELEASE_ROUTE, &json!({ "service": "Duel" })).await.unwrap();
    pause(1.0).await;
    let next = play(&ann).await;
    assert_ne!(next, key);

    bob.request::<_, Value>("Duel.end", &()).await.unwrap();
    assert_eq!(play(&bob).await, next);
}

#[tokio::test(start_paused = true)]
async fn a_user_whose_session_has_closed_gets_the_free_seat_back() {
    let site = Site::new(app).await;
    let (ann, bob, key) = pair(&site).await;
    let _cat = play(&site.connect("cat").await).await;
    tokio::join!(ann.close(), bob.close());

    pause(1.0).await;
    assert_eq!(play(&site.connect("bob").await).await, key);
}

#[tokio::test(start_paused = true)]
async fn a_user_returns_to_a_room_that_was_entered_by_its_key() {
    let site = Site::new(app).await;
    let key = play(&site.connect("ann").await).await;
    let bob = site.connect("bob").await;
    bob.request::<_, Value>("Duel.join", &key).await.unwrap();
    site.rooms("Duel")[0].set_members_max(0);

    pause(1.0).await;
    assert_eq!(play(&site.connect("bob").await).await, key);
}

#[tokio::test(start_paused = true)]
async fn a_users_record_ends_after_the_last_seat() {
    let site = Site::new(app).await;
    let (ann, _bob, _) = pair(&site).await;
    assert_eq!(site.rooms("$current_match").len(), 2);

    ann.request::<_, Value>("Duel.end", &()).await.unwrap();
    pause(300.0).await;
    assert_eq!(site.rooms("$current_match"), []);
}

#[tokio::test(start_paused = true)]
async fn an_application_can_register_the_records_before_or_after_the_matchmaker() {
    app().rooms::<CurrentMatch>().local().await.unwrap();
    App::for_tests().rooms::<CurrentMatch>().rooms::<Matchmaker>().local().await.unwrap();
}
