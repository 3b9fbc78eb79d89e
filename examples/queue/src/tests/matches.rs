//! Plays matches on two nodes that share a store. Players connect to a third node, which hosts no rooms.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::{
    CallError, LocalClient, RoomStore, RoomStoreError, RoomToken, SaveId, StayEnd, Synced, TestCluster,
};
use dunlin_matchmaking::{MatchInfo, Party, PartyStatus, Stage, Status};
use serde::Deserialize;
use tokio::sync::Mutex;

use super::super::game::{Points, Results, Round};
use super::super::lobby::{Ratings, Wish};
use super::View;

const USERS: [&str; 4] = ["ann", "bob", "cat", "dan"];
const BACKENDS: [&str; 2] = ["a", "b"];

type Rows = BTreeMap<(String, String), (SaveId, Option<Bytes>)>;

#[derive(Clone, Default)]
struct Store {
    rows: Arc<Mutex<Rows>>,
    rejects_saves: Arc<AtomicBool>,
}

impl RoomStore for Store {
    async fn load(&self, service: &str, key: &str, _: RoomToken) -> Result<Option<Bytes>, RoomStoreError> {
        let rows = self.rows.lock().await;
        Ok(rows.get(&(service.to_owned(), key.to_owned())).and_then(|(_, value)| value.clone()))
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        if self.rejects_saves.load(Ordering::Relaxed) {
            return Err(RoomStoreError::failed("the disk is full"));
        }
        let mut rows = self.rows.lock().await;
        let row = rows.entry((service.to_owned(), key.to_owned())).or_insert((id, None));
        if row.0 > id {
            return Err(RoomStoreError::Superseded);
        }
        *row = (id, value);
        Ok(())
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        let rows = self.rows.lock().await;
        Ok(rows.get(&(service.to_owned(), key.to_owned())).is_some_and(|(_, value)| value.is_some()))
    }
}

#[derive(Deserialize)]
struct MatchView {
    round: Round,
}

#[derive(Deserialize)]
struct PartyView {
    party: PartyStatus,
}

struct Site {
    cluster: TestCluster,
    store: Store,
    results: Results,
}

impl Site {
    async fn new() -> Self {
        let (mut cluster, store, results) = (TestCluster::new(), Store::default(), Results::default());
        for name in BACKENDS {
            let app = super::super::app(Ratings::default(), results.clone()).room_store(store.clone());
            cluster.start(name, app).await.unwrap();
        }
        cluster.start("gate", super::super::gate()).await.unwrap();
        pause(1.0).await;
        Self { cluster, store, results }
    }

    async fn log_in(&self, user: &str) -> LocalClient {
        let client = self.cluster.connect("gate").await.unwrap();
        client.request::<()>("Users.log_in", user).await.unwrap();
        client
    }

    async fn search(&self, users: &[&str]) -> Vec<(LocalClient, Synced<View>)> {
        let mut players = Vec::new();
        for user in users {
            let client = self.log_in(user).await;
            let queue = search(&client, None);
            players.push((client, queue));
        }
        pause(1.5).await;
        players
    }

    /// Starts a match with all users, and has Ann score a point.
    async fn start_match(&self) -> (String, Vec<(LocalClient, Synced<MatchView>)>) {
        let searches = self.search(&USERS).await;
        let key = status(&searches[0].1).room.unwrap();
        let games: Vec<Synced<MatchView>> =
            searches.iter().map(|(client, _)| client.sync("Match.join", &key).tied()).collect();
        pause(0.5).await;
        searches[0].0.request::<()>("Match.score", ()).await.unwrap();
        (key, searches.into_iter().map(|(client, _)| client).zip(games).collect())
    }

    fn host_of_match(&self) -> &'static str {
        let has_match = |name: &&str| {
            self.cluster.node(name).open_rooms().iter().any(|room| **room.service() == *"Match")
        };
        BACKENDS.into_iter().find(has_match).unwrap()
    }
}

async fn pause(seconds: f64) {
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
}

fn search(client: &LocalClient, party: Option<Party>) -> Synced<View> {
    client.sync("Ranked.wait", Wish { mode: "ranked".to_owned(), party }).tied()
}

fn status(queue: &Synced<View>) -> Status {
    queue.get().unwrap().status
}

async fn current(client: &LocalClient) -> Option<String> {
    let current: Option<MatchInfo> = client.request("Lobby.current_match", ()).await.unwrap();
    current.map(|current| current.key)
}

fn points(of_ann: u32) -> Points {
    USERS.into_iter().map(str::to_owned).zip([of_ann, 0, 0, 0]).collect()
}

fn assert_confirmed(players: &[(LocalClient, Synced<MatchView>)], expected: &Points) {
    for (_, game) in players {
        let round = game.get().unwrap().round;
        assert_eq!((game.end(), round.is_confirmed, &round.points), (Some(StayEnd::Closed), true, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn all_players_see_the_stored_result_and_are_free_afterwards() {
    let site = Site::new().await;
    let (key, players) = site.start_match().await;
    pause(91.0).await;
    assert_confirmed(&players, &points(1));
    let ann = &players[0].0;
    assert_eq!(ann.request::<Option<Points>>("Lobby.result", &key).await.unwrap(), Some(points(1)));
    assert_eq!(current(ann).await, None);
    assert_ne!(site.start_match().await.0, key);
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_match_gets_a_result_and_is_not_mistaken_for_a_lost_one() {
    let site = Site::new().await;
    let (key, players) = site.start_match().await;
    for (client, _) in players {
        client.close().await;
    }
    pause(95.0).await;
    assert_eq!(site.results.get(&key).await.unwrap(), Some(points(1)));
    let ann = site.log_in("ann").await;
    for (key, is_finished) in [(key.as_str(), true), ("lost", false)] {
        let response = ann.request::<bool>("Match.join", key).await;
        let Err(CallError::Server { code: 404, details: Some(details), .. }) = response else {
            panic!("{response:?}");
        };
        assert_eq!(details["finished"] == true, is_finished);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_decline_the_others_wait_again_at_once_and_play_with_the_next_player() {
    let site = Site::new().await;
    let mut players = site.search(&USERS).await;
    let (_in_menu, queue) = players.pop().unwrap();
    let declined = status(&queue).room.unwrap();
    drop(queue);
    pause(0.2).await;
    assert!(players.iter().all(|(_, queue)| status(queue).stage == Stage::Waiting));
    players.extend(site.search(&["eve"]).await);
    assert!(players.iter().all(|(_, queue)| status(queue).room.is_some_and(|key| key != declined)));
}

#[tokio::test(start_paused = true)]
async fn a_new_tab_finds_the_running_match_and_gets_no_second_one() {
    let site = Site::new().await;
    let (key, _players) = site.start_match().await;
    let tabs = site.search(&["ann", "eve", "fay", "gus"]).await;
    let rooms: Vec<_> = tabs.iter().map(|(_, queue)| status(queue).room).collect();
    assert_eq!(rooms, [Some(key.clone()), None, None, None]);

    let ann = &tabs[0].0;
    assert_eq!(current(ann).await.as_ref(), Some(&key));
    let mut game: Synced<MatchView> = ann.sync("Match.join", &key);
    assert_eq!(game.changed().await.unwrap().round.points, points(1));
}

#[tokio::test(start_paused = true)]
async fn a_party_starts_together_and_gets_its_match_although_a_friend_reloads() {
    let site = Site::new().await;
    let follow = async |client: &LocalClient| {
        let mut room: Synced<PartyView> = client.sync("PartyRoom.enter", "ducks");
        let view = room.wait_for(|view| view.party.search.is_some()).await.unwrap();
        search(client, view.party.search.map(|search| search.party))
    };
    let (ann, bob) = (site.log_in("ann").await, site.log_in("bob").await);
    for friend in [&ann, &bob] {
        friend.request::<()>("PartyRoom.enter", "ducks").await.unwrap();
    }
    ann.request::<()>("PartyRoom.start", "ranked").await.unwrap();
    let (of_ann, _of_bob) = (follow(&ann).await, follow(&bob).await);
    pause(1.5).await;
    bob.close().await;
    let others = site.search(&["cat", "dan"]).await;
    assert_eq!((status(&of_ann).stage, status(&of_ann).party_missing), (Stage::Waiting, 1));

    let bob = site.log_in("bob").await;
    let of_bob = follow(&bob).await;
    pause(1.5).await;
    let key = status(&of_ann).room;
    assert!(key.is_some() && status(&of_bob).room == key && status(&others[0].1).room == key);
}

#[tokio::test(start_paused = true)]
async fn a_match_continues_to_its_result_after_a_crash_of_its_node() {
    let mut site = Site::new().await;
    let (key, players) = site.start_match().await;
    pause(2.0).await;
    site.cluster.kill(site.host_of_match());
    pause(10.0).await;
    assert!(players.iter().all(|(_, game)| game.is_live()));
    for user in USERS {
        assert_eq!(current(&site.log_in(user).await).await.as_ref(), Some(&key), "{user}");
    }
    players[0].0.request::<()>("Match.score", ()).await.unwrap();
    pause(90.0).await;
    assert_confirmed(&players, &points(2));
    assert_eq!(site.results.get(&key).await.unwrap(), Some(points(2)));
}

#[tokio::test(start_paused = true)]
async fn a_result_is_neither_stored_nor_confirmed_until_the_match_is_saved() {
    let site = Site::new().await;
    let (key, players) = site.start_match().await;
    pause(88.0).await;
    site.store.rejects_saves.store(true, Ordering::Relaxed);
    pause(4.0).await;
    let round = players[0].1.get().unwrap().round;
    assert_eq!((round.is_over, round.is_confirmed), (true, false));
    assert_eq!(site.results.get(&key).await.unwrap(), None);
    assert!(players[0].0.request::<()>("Match.score", ()).await.is_err());

    site.store.rejects_saves.store(false, Ordering::Relaxed);
    pause(20.0).await;
    assert_confirmed(&players, &points(1));
}
