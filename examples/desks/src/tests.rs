//! Plays the game on paused time, without a database. `interop/processes/desks.mjs` plays it with nano's Go
//! connector and PostgreSQL.

use dunlin::{App, ClientConfig, ClientSys, LocalClient, TestCluster};
use prost::Message;

use super::messages::{Board, Create, Join, Login, Status, Take};
use super::{Account, Database, Desk, Lobby, base, scramble};

/// A client that announces no capabilities, like nano's.
struct Player(LocalClient);

impl Player {
    async fn connect(cluster: &TestCluster) -> Self {
        let config = ClientConfig { sys: ClientSys::default(), ..ClientConfig::default() };
        Self(cluster.node("gate").connect_with(config).await.unwrap())
    }

    async fn log_in(cluster: &TestCluster, name: &str) -> Self {
        let player = Self::connect(cluster).await;
        player.request("Account.Login", Login { name: name.to_owned() }).await.unwrap();
        player
    }

    async fn request(&self, route: &str, message: impl Message) -> Result<Board, u32> {
        let response = self.0.request_raw(route, scramble(&message.encode_to_vec())).await.unwrap();
        match Status::decode(scramble(&response)).unwrap().code {
            0 => Ok(Board::decode(scramble(&response)).unwrap()),
            code => Err(code),
        }
    }

    async fn join(&self, desk: &str) -> Result<Board, u32> {
        self.request("Desk.Join", Join { desk: desk.to_owned() }).await
    }

    async fn next_board(&self) -> Board {
        loop {
            let push = self.0.next_push().await.unwrap();
            if push.route == "onBoard" {
                return Board::decode(scramble(&push.body)).unwrap();
            }
        }
    }
}

fn without_database() -> App {
    base(Database::new("").unwrap())
}

fn backend() -> App {
    without_database().service(Lobby).rooms::<Desk>()
}

async fn start() -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("one", backend()).await.unwrap();
    cluster.start("two", backend()).await.unwrap();
    cluster.start("gate", without_database().service(Account::default())).await.unwrap();
    cluster
}

#[tokio::test(start_paused = true)]
async fn rejected_requests_have_their_code_in_the_response() {
    let cluster = start().await;
    let guest = Player::connect(&cluster).await;
    assert_eq!(guest.request("Lobby.Create", Create::default()).await.unwrap_err(), 401);

    let ann = Player::log_in(&cluster, "ann").await;
    assert_eq!(ann.request("Desk.Open", ()).await.unwrap_err(), 404);
    assert_eq!(ann.join("000000").await.unwrap_err(), 404);

    let desk = ann.request("Lobby.Create", Create { turn_seconds: 60 }).await.unwrap().desk;
    let bob = Player::log_in(&cluster, "bob").await;
    bob.join(&desk).await.unwrap();
    assert_eq!(Player::log_in(&cluster, "cat").await.join(&desk).await.unwrap_err(), 409);
    assert_eq!(bob.request("Desk.Take", Take { turn: 1, stones: 1 }).await.unwrap_err(), 409);
    assert_eq!(ann.request("Desk.Take", Take { turn: 1, stones: 4 }).await.unwrap_err(), 400);
}

#[tokio::test(start_paused = true)]
async fn the_turn_timer_and_the_seats_survive_restarts_and_a_reconnect() {
    let mut cluster = start().await;
    let ann = Player::log_in(&cluster, "ann").await;
    let desk = ann.request("Lobby.Create", Create { turn_seconds: 60 }).await.unwrap().desk;
    assert_eq!(desk.len(), 6);
    Player::log_in(&cluster, "bob").await.join(&desk).await.unwrap();
    assert_eq!(ann.next_board().await.player, "ann");

    for name in ["one", "two"] {
        cluster.stop(name).await;
        cluster.start(name, backend()).await.unwrap();
    }
    assert_eq!(ann.next_board().await.stones, 20);

    let bob = Player::log_in(&cluster, "bob").await;
    let turn = bob.join(&desk).await.unwrap().turn;
    bob.request("Desk.Take", Take { turn, stones: 3 }).await.unwrap();
    assert_eq!(ann.next_board().await.stones, 17);
}

#[test]
fn the_guides_quote_this_example() {
    let sources = [
        include_str!("main.rs"),
        include_str!("account.rs"),
        include_str!("lobby.rs"),
        include_str!("desk.rs"),
    ];
    let guides = [
        include_str!("../../../docs/coming-from-nano.md"),
        include_str!("../../../docs/zh-CN/coming-from-nano.md"),
    ];
    let compact = |text: &str| text.split_whitespace().collect::<String>();
    let sources = compact(&sources.concat());

    for guide in guides {
        let blocks: Vec<_> =
            guide.split("```").filter_map(|block| block.strip_prefix("rust,ignore")).collect();
        assert!(!blocks.is_empty());
        for block in blocks {
            assert!(sources.contains(&compact(block)), "{block}");
        }
    }
}
