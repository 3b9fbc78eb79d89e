//! Rooms in format 1 with a member limit, a reserved seat, a list entry and a scheduled call.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::{
    App, Msg, Node, Result, RoomStore, RoomStoreError, RoomToken, SaveId, Session, SessionId, TestCluster,
    service,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::fixtures::FARMS;
use super::support::{ask, call, gate, login};

/// The first key doesn't fit in a file's name.
const KEYS: [&str; 2] = ["Höfe/水 ../🐸 and a key that is longer than forty characters", "pond"];

#[derive(Default, Clone, Serialize, Deserialize)]
struct Farm {
    apples: BTreeMap<String, u32>,
    present: BTreeMap<SessionId, String>,
    /// The hooks and scheduled calls that have run.
    history: Vec<String>,
}

#[service(room, saved = "10s", idle = "60s")]
impl Farm {
    #[init]
    async fn init(&mut self) -> Result<()> {
        self.history.push("init".to_owned());
        Ok(())
    }

    #[after_init]
    async fn opened(&mut self) -> Result<()> {
        self.history.push("opened".to_owned());
        Ok(())
    }

    #[every("1h")]
    async fn tick(&mut self) {}

    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(to)]
    async fn look(&mut self, Msg(_key): Msg<String>) -> Result<Self> {
        Ok(self.clone())
    }

    #[request(internal)]
    async fn harvest(&mut self, Msg(what): Msg<String>) -> Result<()> {
        self.history.push(what);
        Ok(())
    }

    #[left]
    async fn left(&mut self, session: Session) {
        let name = self.present.remove(&session.id()).unwrap_or_default();
        self.history.push(format!("{name} left"));
    }
}

/// The token and the value of each room, by `SERVICE KEY`.
type Rows = BTreeMap<String, ([u8; 16], String)>;

/// An application's own store.
#[derive(Clone)]
struct Table(Arc<Mutex<Rows>>);

impl RoomStore for Table {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        let mut rows = self.0.lock().unwrap();
        let Some((stored, value)) = rows.get_mut(&format!("{service} {key}")) else { return Ok(None) };
        if *stored > token.to_bytes() {
            return Err(RoomStoreError::Superseded);
        }

        *stored = token.to_bytes();
        Ok(Some(value.clone().into()))
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        let name = format!("{service} {key}");
        let mut rows = self.0.lock().unwrap();
        match value {
            Some(value) => rows.insert(name, (id.token.to_bytes(), String::from_utf8(value.into()).unwrap())),
            None => rows.remove(&name),
        };
        Ok(())
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        Ok(self.0.lock().unwrap().contains_key(&format!("{service} {key}")))
    }
}

fn app() -> App {
    gate().rooms_as("Farm", Farm::default, |rooms| rooms.rejoin(Duration::ZERO))
}

async fn check(node: &Arc<Node>) {
    let mut members = Vec::new();
    let eve = login(node, "eve").await;
    for key in KEYS {
        let mut farm: Farm = serde_json::from_value(ask(&eve, "Farm.look", key).await).unwrap();
        farm.history.sort();
        assert_eq!(json!([farm.apples, farm.present]), json!([{ "ann": 3 }, {}]));
        assert_eq!(farm.history, ["ann left", "init", "opened", "opened"]);

        // The room has two seats, and one of them is reserved for Bob.
        let (ann, bob) = (login(node, "ann").await, login(node, "bob").await);
        ask(&ann, "Farm.enter", key).await;
        let (code, details) = call(&eve, "Farm.enter", key).await.unwrap_err();
        assert_eq!((code, &details["reason"]), (409, &json!("full")));
        ask(&bob, "Farm.enter", key).await;
        members.extend([ann, bob]);
    }

    sleep(Duration::from_secs(101)).await;
    for key in KEYS {
        let mut farm: Farm = serde_json::from_value(ask(&eve, "Farm.look", key).await).unwrap();
        // A cluster may have moved the room since.
        farm.history.retain(|entry| entry != "opened");
        assert_eq!(farm.history[2..], ["ripe"]);
    }
    let listed = node.rooms().list::<Value>("Farm").page(None, 10).await.unwrap();
    let listed: Vec<_> = listed.iter().map(|room| (&*room.key, room.info["crop"].as_str())).collect();
    assert_eq!(listed, KEYS.map(|key| (key, Some("apples"))));
}

#[tokio::test(start_paused = true)]
async fn the_rooms_of_each_release_keep_their_seats_entries_and_scheduled_calls() {
    for fixture in FARMS.fixtures() {
        fixture.with_store("rooms/stopped", app(), check).await;
        fixture.with_store("rooms/crashed", app(), check).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_rooms_of_each_release_open_from_a_custom_store() {
    for fixture in FARMS.fixtures() {
        let rows = serde_json::from_value(fixture.json("rooms/rows.json")).unwrap();
        let table = Table(Arc::new(Mutex::new(rows)));
        let mut cluster = TestCluster::new();
        for name in ["one", "two"] {
            cluster.start(name, app().room_store(table.clone())).await.unwrap();
        }

        check(cluster.node("two")).await;
    }
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "the test never opened rooms/stopped/Farm-H")]
async fn a_test_that_skips_a_stored_room_fails() {
    let fixture = FARMS.fixtures().next().unwrap();
    let open_one = async |node: &_| drop(ask(&login(node, "eve").await, "Farm.look", "pond").await);
    fixture.with_store("rooms/stopped", app(), open_one).await;
}
