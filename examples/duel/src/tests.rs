//! Plays the duel. `interop/browser/duel.mjs` and `clients/web/test/matchmaking.test.js` test its page.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, CallError, ClientConfig, LocalClient, Result, StayEnd, Synced, TestCluster};
use dunlin_matchmaking::{QueueRules, Stage, Status, Teams, Ticket, fill_teams};
use dunlin_test_postgres::Instance;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::app;
use super::database::Database;
use super::game::Board;

const MAIN: &str = include_str!("main.rs");
const DATABASE: &str = include_str!("database.rs");
const GAME: &str = include_str!("game.rs");
const PAGE: &str = include_str!("../index.html");
const SCHEMA: &str = include_str!("../schema.sql");

#[derive(Deserialize)]
struct QueueView {
    status: Status,
}

#[derive(Deserialize)]
struct MatchView {
    board: Option<Board>,
}

struct Unrated;

impl QueueRules for Unrated {
    type Data = u64;
    const MODES: &'static [(&'static str, u16)] = Database::MODES;
    const LINE_UP: &'static str = Database::LINE_UP;

    async fn load(&self, _mode: &str, _user: &str) -> Result<u64> {
        Ok(0)
    }

    fn teams<'a>(&self, _mode: &str, tickets: &'a [Ticket<u64>]) -> Option<Teams<'a, u64>> {
        fill_teams(tickets, 2, 1)
    }
}

/// The game with a database whose queries all fail without I/O.
fn without_database() -> App {
    app(Unrated).state(Database::new("no URL".to_owned()))
}

fn login(name: &str) -> ClientConfig {
    ClientConfig { user: name.into(), ..ClientConfig::default() }
}

fn search(client: &LocalClient) -> Synced<QueueView> {
    client.sync("Queue.wait", BTreeMap::from([("mode", "ranked")]))
}

async fn found(queue: &mut Synced<QueueView>) -> String {
    queue.wait_for(|view| view.status.stage == Stage::Found).await.unwrap().status.room.unwrap()
}

/// Returns the players in the order of their turns, and a handle of their match.
async fn start(app: &App) -> ([LocalClient; 2], Synced<MatchView>) {
    let ann = app.connect_with(login("ann")).await.unwrap();
    let bob = app.connect_with(login("bob")).await.unwrap();
    let mut queues = [search(&ann), search(&bob)];
    let key = found(&mut queues[0]).await;
    ann.request::<()>("Match.join", &key).await.unwrap();
    let mut game: Synced<MatchView> = bob.sync("Match.join", &key);
    let board = game.changed().await.unwrap().board.unwrap();
    (if board.mover == "ann" { [ann, bob] } else { [bob, ann] }, game)
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_last_move_ends_the_match_and_counts_once_despite_a_database_restart() {
    let mut server = Instance::new().unwrap();
    server.initialize("trust").unwrap();
    server.start(&[]).unwrap();
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", server.port());
    let (admin, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    admin.batch_execute(SCHEMA).await.unwrap();

    let app = app(Database::new(url.clone()));
    let (players, game) = timeout(Duration::from_secs(60), start(&app)).await.unwrap();
    let first = game.get().unwrap().board.unwrap();
    server.start(&[]).unwrap();
    for player in players.iter().cycle().take(5) {
        player.request::<()>("Match.take", 3).await.unwrap();
    }
    assert_eq!(timeout(Duration::from_secs(60), game.ended()).await.unwrap(), StayEnd::Closed);

    let db = Database::new(url);
    db.query("SELECT record_result(match, winner, loser) FROM results", &[]).await.unwrap();
    assert_eq!(db.load("ranked", &first.mover).await.unwrap(), 1_516);
    assert_eq!(db.load("ranked", &first.other).await.unwrap(), 1_484);
}

#[tokio::test(start_paused = true)]
async fn an_idle_player_forfeits_and_the_match_stays_open_until_that_is_recorded() {
    let app = without_database();
    let ([first, second], game) = start(&app).await;
    let winner = game.get().unwrap().board.unwrap().mover;
    assert!(second.request::<()>("Match.take", 1).await.is_err());
    first.request::<()>("Match.take", 1).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    let board = game.get().unwrap().board.unwrap();
    assert_eq!((board.is_over, board.other, game.end()), (true, winner, None));
    assert!(second.request::<()>("Match.take", 1).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn the_first_status_of_a_new_queue_shows_the_match_that_the_previous_one_found() {
    let mut cluster = TestCluster::new();
    cluster.start("a", without_database()).await.unwrap();
    let node = cluster.node("a");
    let ann = node.connect_with(login("ann")).await.unwrap();
    let bob = node.connect_with(login("bob")).await.unwrap();
    let mut queues = [search(&ann), search(&bob)];
    let key = found(&mut queues[0]).await;
    node.open_rooms().iter().find(|room| **room.service() == *"Queue").unwrap().end();
    queues[1].ended().await;
    let status = search(&bob).changed().await.unwrap().status;
    assert_eq!((status.stage, status.room), (Stage::Found, Some(key)));
}

#[tokio::test(start_paused = true)]
async fn a_missing_name_an_unknown_mode_and_a_party_are_rejected() {
    let app = without_database();
    assert!(app.connect().await.is_err());
    let ann = app.connect_with(login("ann")).await.unwrap();
    for search in [r#"{"mode":"blitz"}"#, r#"{"mode":"ranked","party":{"id":"ducks","size":2}}"#] {
        let response = ann.request_raw("Queue.wait", search).await;
        assert!(matches!(response, Err(CallError::Server { code: 400, .. })), "{response:?}");
    }
}

/// The part of `file` from `first` on.
fn from<'a>(file: &'a str, first: &str) -> &'a str {
    file.split_at(file.find(first).unwrap()).1
}

#[test]
fn the_guide_shows_the_games_rules() {
    let guide = include_str!("../../../docs/matchmaking.md");
    let code = from(MAIN, "impl ").split_once("\nfn app").unwrap().0;
    assert!(guide.contains(code), "copy this into docs/matchmaking.md:\n{code}");
}

/// Counts the login, pages, queue, database connection, a match's entry and end, and the client's setup.
#[test]
fn the_plumbing_takes_at_most_70_lines() {
    let handlers = from(GAME, "#[request").split_once("fn start").unwrap().0;
    let client = from(PAGE, "const user").split_once("\n\n").unwrap().0;
    let code = [from(MAIN, "impl "), from(DATABASE, "pub("), handlers, client].join("\n");
    let count =
        code.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//")).count();
    assert!(count <= 70, "{count} lines");
}
