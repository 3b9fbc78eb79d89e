//! dunlin's side of the game with synchronized state, written as the guide teaches.
//!
//! Its load has the real clients: `bench/arena`.

use std::collections::BTreeMap;

use dunlin::{Msg, Result, Session, SessionId, service};
use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize)]
struct Input {
    /// Count of the player's inputs, including this one.
    number: u32,
    dx: f32,
    dy: f32,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Player {
    x: f32,
    y: f32,
    dx: f32,
    dy: f32,
    /// Number of the last input.
    input: u32,
    /// Count of the inputs that did not have the next number.
    gaps: u32,
}

/// A room whose ticks move its players.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Arena {
    players: BTreeMap<SessionId, Player>,
}

#[service(room, moves)]
impl Arena {
    #[synced]
    fn players(&self) -> &BTreeMap<SessionId, Player> {
        &self.players
    }

    #[request(enter)]
    async fn join(&mut self, session: Session, Msg(_key): Msg<String>) -> Result<SessionId> {
        self.players.entry(session.id()).or_default();
        Ok(session.id())
    }

    #[notify]
    async fn steer(&mut self, session: Session, Msg(input): Msg<Input>) {
        if let Some(player) = self.players.get_mut(&session.id()) {
            player.gaps += u32::from(input.number != player.input + 1);
            (player.input, player.dx, player.dy) = (input.number, input.dx, input.dy);
        }
    }

    #[every("50ms")]
    async fn tick(&mut self) {
        for player in self.players.values_mut() {
            player.x += player.dx;
            player.y += player.dy;
        }
    }

    #[left]
    async fn gone(&mut self, session: Session) {
        self.players.remove(&session.id());
    }
}
