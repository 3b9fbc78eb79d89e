//! Matchmaking works whatever format the clients use, even if it runs on another node than the game.

#[path = "../../../../crates/dunlin/tests/it/serializers/formats.rs"]
mod formats;

use std::time::Duration;

use dunlin::serializer::SerializerKind;
use dunlin::{Admitted, App, ClientConfig, LocalClient, Msg, Result, Room, Rooms, TestCluster, Uid, service};
use dunlin_matchmaking::{
    Lineup, LineupCall, LineupState, MatchInfo, Matchmaker, Party, PartyRoom, QueueRules, Teams, Ticket,
    add_queue, fill_teams,
};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

#[derive(Serialize, Deserialize)]
struct Search {
    mode: String,
    party: Option<Party>,
}

#[derive(Default)]
struct Game(Lineup<u32>);

#[service(room, ephemeral, members_max = 2, json_fallback)]
impl Game {
    #[request(internal, open)]
    async fn open(&mut self, room: Room, Msg(search): Msg<Search>) -> Result<()> {
        room.set_info(&search)
    }

    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<u32>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }

    #[request(join)]
    async fn join(&mut self, room: Room, rooms: Rooms, user: Uid, Msg(_key): Msg<String>) -> Result<bool> {
        self.0.enter(&room, &rooms, "Queue.started", &user)
    }
}

struct Duels;

impl QueueRules for Duels {
    type Data = u32;
    const MODES: &'static [(&'static str, u16)] = &[("duel", 1)];
    const LINE_UP: &'static str = "Game.line_up";

    async fn load(&self, _mode: &str, _user: &str) -> Result<u32> {
        Ok(1500)
    }

    fn teams<'a>(&self, _mode: &str, tickets: &'a [Ticket<u32>]) -> Option<Teams<'a, u32>> {
        fill_teams(tickets, 2, 1)
    }
}

async fn start(format: &SerializerKind) -> TestCluster {
    let app = || App::for_tests().serializer(format.clone());
    let lobby = add_queue(app(), Duels).rooms::<Matchmaker>().rooms_with(|| PartyRoom::new(2));
    let gate = app().validate(|session, handshake| async move {
        session.bind(handshake.user.as_str().unwrap()).await?;
        Ok(Admitted::new())
    });

    let mut cluster = TestCluster::new();
    for (name, app) in [("lobby", lobby), ("game", app().rooms::<Game>()), ("gate", gate)] {
        cluster.start(name, app).await.unwrap();
    }
    cluster
}

async fn connect(cluster: &TestCluster, user: &str) -> LocalClient {
    let config = ClientConfig { user: user.into(), ..ClientConfig::default() };
    cluster.node("gate").connect_with(config).await.unwrap()
}

fn duel() -> Search {
    Search { mode: "duel".to_owned(), party: None }
}

#[tokio::test(start_paused = true)]
async fn the_matchmaker_fills_a_room_and_then_opens_another() {
    for format in formats::all() {
        let cluster = start(&format).await;
        let rooms = cluster.node("gate").rooms();
        let mut keys = Vec::new();
        for user in ["ann", "bob", "cat"] {
            keys.push(Matchmaker::find(&rooms, "Game.open", &duel(), &[user]).await.unwrap());
        }
        assert!(keys[0] == keys[1] && keys[1] != keys[2], "{format:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn players_enter_a_party_and_a_queue_and_start_their_match() {
    for format in formats::all() {
        let cluster = start(&format).await;
        let players = [connect(&cluster, "ann").await, connect(&cluster, "bob").await];
        for player in &players {
            assert_eq!(player.request("PartyRoom.enter", "friends").await, Ok(()), "{format:?}");
            assert_eq!(player.request("Queue.wait", duel()).await, Ok(()), "{format:?}");
        }
        sleep(Duration::from_secs(3)).await;

        for (player, is_last) in players.iter().zip([false, true]) {
            let found: Option<MatchInfo> = player.request("CurrentMatch.find", ()).await.unwrap();
            assert_eq!(player.request("Game.join", found.unwrap().key).await, Ok(is_last), "{format:?}");
        }
    }
}
