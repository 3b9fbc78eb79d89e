//! Rooms with named timers, a spectator, inputs, a history, a queue and a lineup.
//!
//! The files of `Duel` are in format 1, and have the same room in format 2 in their field `exact`.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::{App, History, Inputs, Msg, Node, Result, Room, Session, Uid, service};
use dunlin_matchmaking::{Lineup, Queue, Status};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::database::Server;
use super::fixtures::DUELS;
use super::support::{ask, becomes, gate, login};

#[derive(Serialize, Deserialize)]
struct Step {
    run: f32,
}

#[derive(Default, Serialize, Deserialize)]
struct Duel {
    places: BTreeMap<String, f32>,
    inputs: Inputs<Step>,
    past: History<BTreeMap<String, f32>>,
    ends_at: u64,
    notes: Vec<String>,
    /// The writer stored `Some(null)`, which format 1 turns into `None`.
    extra: Option<Value>,
}

#[service(room, saved = "100ms", idle = "10m", members_max = 2, spectators_max = 1)]
impl Duel {
    #[every("20ms")]
    async fn tick(&mut self) {}

    #[request(to)]
    async fn inspect(&mut self, Msg(_key): Msg<String>) -> Result<Value> {
        Ok(json!({
            "places": self.places,
            "input_queue_count": json!(self.inputs)["queues"].as_object().map(serde_json::Map::len),
            "newest": self.past.at(u64::MAX).map(|moment| moment.after),
            "notes": self.notes,
            "is_exact": self.extra.is_some(),
        }))
    }

    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn cancel(&mut self, room: Room, Msg(name): Msg<String>) -> Result<bool> {
        Ok(room.cancel_timer(&name))
    }

    #[notify(internal)]
    async fn ring(&mut self, Msg(text): Msg<String>) {
        self.notes.push(text);
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Ranked(Queue<u32>);

#[service(room, saved = "100ms", idle = "10m")]
impl Ranked {
    #[request(to)]
    async fn status(&mut self, session: Session, Msg(_mode): Msg<String>) -> Result<Status> {
        Ok(self.0.status(&session))
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Match(Lineup<u32>);

#[service(room, saved = "100ms", idle = "10m")]
impl Match {
    /// Returns whether the match has started, its queue, the caller's team, and all players.
    #[request(to)]
    async fn inspect(&mut self, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<Value> {
        let players: Vec<_> = self.0.teams().iter().flatten().map(|of| (&of.user, of.data)).collect();
        Ok(json!([self.0.has_started(), self.0.queue(), self.0.team_of(&user), players]))
    }
}

fn app() -> App {
    gate().rooms::<Duel>().rooms::<Ranked>().rooms::<Match>()
}

async fn check(node: &Arc<Node>, seen: &Value) {
    let (bob, eve) = (login(node, "bob").await, login(node, "eve").await);
    ask(&bob, "Duel.join", "pond").await;
    let duel = json!({
        "places": { "ann": 3.0 },
        "input_queue_count": 1,
        "newest": { "ann": 3.0 },
        "notes": ["short 🐸"],
        "is_exact": true,
    });
    becomes(async || ask(&bob, "Duel.inspect", "pond").await, duel).await;
    assert_eq!(ask(&bob, "Duel.cancel", "long").await, true);
    assert_eq!(ask(&bob, "Duel.cancel", "short").await, false);

    assert_eq!(ask(&bob, "Match.inspect", &seen["match"]).await, seen["lineup"]);
    let matched = ask(&bob, "Ranked.status", "duel").await;
    assert_eq!((&matched["stage"], &matched["room"]), (&json!("started"), &seen["match"]));
    let waiting = ask(&eve, "Ranked.status", "party").await;
    assert_eq!((&waiting["stage"], &waiting["party_missing"]), (&json!("waiting"), &json!(1)));
}

#[tokio::test(start_paused = true)]
async fn the_rooms_of_each_release_keep_their_exact_values_timers_inputs_and_queues() {
    for fixture in DUELS.fixtures() {
        let seen = fixture.json("match.json");
        fixture.with_store("match", app(), async |node| check(node, &seen["store"]).await).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_rooms_that_a_killed_server_of_each_release_held_open_again() {
    let server = Server::start();
    for fixture in DUELS.fixtures() {
        let node = server.restore(&fixture, "match.sql.gz").serve(app()).await;
        check(&node, &fixture.json("match.json")["postgres"]).await;
        node.stop().await;
    }
}
