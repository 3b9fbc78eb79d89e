//! Guarantees for players, tested with paused time.

use std::time::Duration;

use dunlin::{App, CallError, LocalClient, Synced};
use serde::Deserialize;
use tokio::time::sleep;

use super::{End, Game, Move, NO_SUCH_MOVE, NOT_YOUR_TURN, STONES, Seat, TURN_TIME, app};

#[derive(Deserialize)]
struct View {
    game: Game,
}

struct Player {
    client: LocalClient,
    table: Synced<View>,
}

impl Player {
    async fn sit(app: &App, name: &str) -> Self {
        let client = app.connect().await.unwrap();
        let mut table = client.sync("Table.sit", seat(name)).tied();
        table.changed().await.unwrap();
        Self { client, table }
    }

    /// Makes a move, and returns the code of its error.
    async fn take(&self, turn: u32, stones: u32) -> Option<u32> {
        self.client.request::<()>("Table.take", Move { turn, stones }).await.err().map(|error| code(&error))
    }

    /// Waits for a turn, and returns its player and the stones that are left.
    async fn turn(&mut self, turn: u32) -> (String, u32) {
        let View { game } = self.table.wait_for(|view| view.game.turn == turn).await.unwrap();
        (game.player, game.stones)
    }
}

fn seat(name: &str) -> Seat {
    Seat { table: "pond".to_owned(), name: name.to_owned() }
}

fn code(error: &CallError) -> u32 {
    if let CallError::Server { code, .. } = error { *code } else { 0 }
}

/// Starts a game. `bob` joined last and moves first; both players see that.
async fn begun() -> (App, Player, Player) {
    let app = app();
    let (mut ann, mut bob) = (Player::sit(&app, "ann").await, Player::sit(&app, "bob").await);
    for player in [&mut ann, &mut bob] {
        assert_eq!(player.turn(1).await, ("bob".to_owned(), STONES));
    }
    (app, ann, bob)
}

#[tokio::test(start_paused = true)]
async fn only_one_of_three_simultaneous_moves_is_accepted() {
    let (_app, mut ann, bob) = begun().await;
    let codes = tokio::join!(ann.take(1, 1), bob.take(1, 2), bob.take(1, 3));
    assert_eq!(codes, (Some(NOT_YOUR_TURN), None, Some(NOT_YOUR_TURN)));
    assert_eq!(ann.turn(2).await, ("ann".to_owned(), STONES - 2));
}

#[tokio::test(start_paused = true)]
async fn a_repeated_move_does_not_count_for_the_next_turn() {
    let (_app, ann, bob) = begun().await;
    assert_eq!((bob.take(1, 1).await, ann.take(2, 1).await), (None, None));
    assert_eq!((bob.take(1, 1).await, bob.take(3, 1).await), (Some(NOT_YOUR_TURN), None));
}

#[tokio::test(start_paused = true)]
async fn a_late_player_loses_the_turn_at_the_end_of_the_countdown() {
    let (_app, mut ann, bob) = begun().await;
    sleep(TURN_TIME - Duration::from_secs(1)).await;
    let View { game } = ann.table.get().unwrap();
    let left = Duration::from_millis(game.turn_ends_at).saturating_sub(ann.table.now().unwrap());
    assert!(game.turn == 1 && (900..=1_000).contains(&left.as_millis()), "{left:?}");
    assert_eq!(ann.turn(2).await, ("ann".to_owned(), STONES));
    assert_eq!((bob.take(1, 1).await, ann.take(2, 1).await), (Some(NOT_YOUR_TURN), None));
}

#[tokio::test(start_paused = true)]
async fn a_player_who_closes_the_handle_resigns() {
    let (_app, ann, bob) = begun().await;
    drop(bob.table);
    let end: End = ann.client.expect().await.unwrap();
    assert_eq!((end.winner.as_str(), end.has_other_left), ("ann", true));
}

#[tokio::test(start_paused = true)]
async fn a_third_client_can_only_watch_and_sees_the_last_stone_go_before_the_result() {
    let (app, ann, bob) = begun().await;
    let cid = app.connect().await.unwrap();
    assert_eq!(code(&cid.request::<()>("Table.sit", seat("cid")).await.unwrap_err()), 409);
    let mut table = cid.sync::<View>("Table.watch", "pond");
    table.changed().await.unwrap();
    for turn in 1..=STONES / 3 {
        let mover = if turn % 2 == 1 { &bob } else { &ann };
        assert_eq!(mover.take(turn, 3).await, None);
    }
    let end: End = cid.expect().await.unwrap();
    assert_eq!(
        (end.winner.as_str(), end.has_other_left, table.get().unwrap().game.stones),
        ("bob", false, 0)
    );
}

#[tokio::test(start_paused = true)]
async fn an_impossible_move_is_rejected() {
    let (_app, _ann, bob) = begun().await;
    for stones in [0, 4] {
        assert_eq!(bob.take(1, stones).await, Some(NO_SUCH_MOVE), "{stones} stones");
    }
}
