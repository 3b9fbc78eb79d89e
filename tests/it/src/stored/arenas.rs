//! Deadlines and their wake times, expected members, a finished room, a party, current matches, a downgraded
//! room, and a Pusher channel with the trace of a lost client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, EarlierRoom, Error, Msg, Node, Result, Room, Session, service};
use dunlin_api::Pusher;
use dunlin_matchmaking::{CurrentMatch, Lineup, LineupCall, LineupState, PartyRoom, Queue, Status};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::database::Server;
use super::fixtures::ARENAS;
use super::support::{FORTY_YEARS, PATIENCE, ask, becomes, call, channels, gate_with_log, has_passed, login};

const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Serialize, Deserialize)]
struct Alarm {
    name: String,
    /// How often the handler fails first.
    failures: u32,
}

#[derive(Default, Serialize, Deserialize)]
struct Arena {
    points: BTreeMap<String, u32>,
    notes: Vec<String>,
    failures: u32,
}

#[service(room, saved = "1h", rejoin = "1h")]
impl Arena {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    /// Returns the points, the notes and the expected users.
    #[request(to)]
    async fn inspect(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<Value> {
        let members = room.expected().into_iter().filter_map(|member| room.member(member.id()));
        let expected: BTreeSet<_> = members.filter_map(|member| Some(member.uid()?.to_string())).collect();
        Ok(json!([self.points, self.notes, expected]))
    }

    #[request]
    async fn cancel(&mut self, room: Room, Msg(name): Msg<String>) -> Result<bool> {
        Ok(room.cancel_timer(&name))
    }

    #[request(internal)]
    async fn ring(&mut self, Msg(alarm): Msg<Alarm>) -> Result<()> {
        if self.failures < alarm.failures {
            self.failures += 1;
            return Err(Error::unavailable("not yet"));
        }

        self.notes.push(alarm.name);
        Ok(())
    }

    #[synced]
    fn points(&self) -> &BTreeMap<String, u32> {
        &self.points
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Ranked(Queue<u64>);

#[service(room, saved = "100ms")]
impl Ranked {
    #[request(to)]
    async fn status(&mut self, session: Session, Msg(_mode): Msg<String>) -> Result<Status> {
        Ok(self.0.status(&session))
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Match(Lineup<u64>);

#[service(room, saved = "100ms", rejoin = "1h")]
impl Match {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<u64>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }

    /// The route of a deadline that is forty years away.
    #[request(internal)]
    async fn forfeit(&mut self, room: Room, Msg(user): Msg<String>) -> Result<()> {
        self.0.remove(&room, &user)
    }
}

#[derive(Deserialize)]
struct FirstFarm {
    apples: u32,
}

/// The writer had this version too, but saved its rooms as version 1.
#[derive(Default, Serialize, Deserialize)]
struct Farm {
    baskets: Vec<u32>,
}

#[service(room, saved = "100ms", version = 2, migrate = Self::migrate)]
impl Farm {
    fn migrate(earlier: EarlierRoom<'_>) -> Result<Self> {
        Ok(Self { baskets: vec![earlier.read::<FirstFarm>()?.apples] })
    }

    #[request(to)]
    async fn baskets(&mut self, Msg(_key): Msg<String>) -> Result<Vec<u32>> {
        Ok(self.baskets.clone())
    }
}

fn app() -> App {
    let app = gate_with_log()
        .rooms::<Ranked>()
        .rooms::<Match>()
        .rooms::<CurrentMatch>()
        .rooms::<Farm>()
        .rooms_as("PartyRoom", || PartyRoom::new(2), |rooms| rooms.saved(HOUR).rejoin(HOUR))
        .rooms_as("Arena", Arena::default, |rooms| rooms.lingers(FORTY_YEARS));
    Pusher { stored: true, ..Pusher::new("1001", "shop-key", "the secret of the shop") }.add_to(app).unwrap()
}

async fn check_arenas(node: &Arc<Node>, seen: &Value) {
    let (bob, eve) = (login(node, "bob").await, login(node, "eve").await);

    // The store opens this room for its overdue deadline, unless the clock is behind the writer's.
    if has_passed(&seen["due"]) {
        becomes(async || node.open_rooms().iter().any(|room| room.key() == "lake"), true).await;
    }
    becomes(async || ask(&bob, "Arena.inspect", "lake").await[1].take(), json!(["short"])).await;

    assert_eq!(ask(&eve, "Arena.inspect", "pond").await, json!([{ "ann": 0, "bob": 1 }, [], ["ann", "bob"]]));
    ask(&bob, "Arena.join", "pond").await;
    assert_eq!(ask(&bob, "Arena.inspect", "pond").await[2], json!(["ann"]));
    assert_eq!(ask(&bob, "Arena.cancel", "long").await, true);

    // A finished room rejects everyone, and shows its members their last state.
    let (code, details) = call(&bob, "Arena.join", "over").await.unwrap_err();
    assert_eq!((code, &details["finished"]), (404, &json!(true)));
    let last = eve.sync::<Value>("Arena.join", "over");
    timeout(PATIENCE, last.ended()).await.unwrap();
    assert_eq!(last.get().unwrap(), json!({ "points": { "eve": 1 } }));
}

async fn check_matchmaking(node: &Arc<Node>, seen: &Value) {
    for user in ["ann", "bob"] {
        let find = async || {
            let current = CurrentMatch::find(&node.rooms(), user).await.ok()??;
            Some(json!([current.service, current.key, current.has_started]))
        };
        becomes(find, Some(json!(["Match", seen["match"], true]))).await;
    }

    let bob = login(node, "bob").await;
    assert_eq!(ask(&bob, "Ranked.status", "duel").await["room"], Value::Null);

    let mut party = bob.sync::<Value>("PartyRoom.enter", "ducks");
    let state = timeout(PATIENCE, party.changed()).await.unwrap().unwrap();
    assert_eq!(state["party"]["users"], json!(["ann", "bob"]));
    assert_eq!(state["party"]["search"]["mode"], "duel");
}

async fn check(node: &Arc<Node>, seen: &Value) {
    check_arenas(node, seen).await;
    check_matchmaking(node, seen).await;
    assert_eq!(ask(&login(node, "ann").await, "Farm.baskets", "pond").await, json!([4]));

    let position = channels(node).position("pusher:private-orders").await.unwrap();
    assert_eq!(position.to_string(), seen["position"]);
}

#[tokio::test(start_paused = true)]
async fn the_rooms_of_each_release_keep_their_deadlines_expected_members_and_final_states() {
    for fixture in ARENAS.fixtures() {
        let seen = fixture.json("ranked.json");
        fixture.with_store("ranked", app(), async |node| check(node, &seen["store"]).await).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_rooms_of_each_release_keep_their_deadlines_and_wake_times() {
    let server = Server::start();
    for fixture in ARENAS.fixtures() {
        let node = server.restore(&fixture, "ranked.sql.gz").serve(app()).await;
        check(&node, &fixture.json("ranked.json")["postgres"]).await;
        node.stop().await;
    }
}
