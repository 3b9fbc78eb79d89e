//! A ranked 2v2 game, from the matchmaking queue to the stored result.
//!
//! Unlike `examples/duel`, it has parties and a queue room of its own (`lobby.rs`). Add `App::room_store` to
//! make matches survive a crash.

mod game;
mod lobby;
#[cfg(test)]
mod tests;

use dunlin::{App, Msg, ServeError, Session};

use self::game::{Results, add_game};
use self::lobby::{Ratings, add_lobby};

fn gate() -> App {
    // A real server would check a password or a token here.
    let log_in = |session: Session, Msg(name): Msg<String>| async move { Ok(session.bind(name).await?) };
    App::new().route("Users.log_in", log_in)
}

fn app(ratings: Ratings, results: Results) -> App {
    add_game(add_lobby(gate(), ratings), results)
}

#[tokio::main]
async fn main() -> Result<(), ServeError> {
    app(Ratings::default(), Results::default()).serve("127.0.0.1:3250").await
}
