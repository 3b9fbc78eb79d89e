//! dunlin's side of the game with synchronized state, written as the guide teaches.
//!
//! Its load has the real clients: `bench/arena`.

use std::collections::BTreeMap;

use dunlin::{Left, Msg, Result, Session, SessionId, Uid, service};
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

impl Player {
    fn steer(&mut self, input: &Input) {
        self.gaps += u32::from(input.number != self.input + 1);
        self.input = input.number;
        self.dx = input.dx;
        self.dy = input.dy;
    }

    fn advance(&mut self) {
        self.x += self.dx;
        self.y += self.dy;
    }
}

/// A room whose ticks move its players.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Arena {
    players: BTreeMap<SessionId, Player>,
}

#[service(room, gathers)]
impl Arena {
    #[synced]
    fn players(&self) -> &BTreeMap<SessionId, Player> {
        &self.players
    }

    /// A key such as `7+90` gives the room 90 bots.
    #[request(enter)]
    async fn join(&mut self, session: Session, Msg(key): Msg<String>) -> Result<SessionId> {
        let bots = key.split('+').nth(1).and_then(|bots| bots.parse::<u16>().ok()).unwrap_or(0);
        for id in 1..=u64::from(bots) {
            let bot = Player { dx: 0.37, dy: -0.21, ..Player::default() };
            self.players.entry(SessionId::of(id)).or_insert(bot);
        }
        self.players.entry(session.id()).or_default();
        Ok(session.id())
    }

    #[notify]
    async fn steer(&mut self, session: Session, Msg(input): Msg<Input>) {
        if let Some(player) = self.players.get_mut(&session.id()) {
            player.steer(&input);
        }
    }

    #[every("50ms")]
    async fn tick(&mut self) {
        self.players.values_mut().for_each(Player::advance);
    }

    #[left]
    async fn gone(&mut self, session: Session) {
        self.players.remove(&session.id());
    }
}

/// The same game with players kept by user, so that their seats can outlast their sessions.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Ranked {
    players: BTreeMap<String, Player>,
}

#[service(room, gathers)]
impl Ranked {
    #[synced]
    fn players(&self) -> &BTreeMap<String, Player> {
        &self.players
    }

    /// Returns whether the user already had a seat.
    #[request(enter)]
    async fn join(&mut self, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<bool> {
        let had_seat = self.players.contains_key(&*user);
        self.players.entry(user.to_string()).or_default();
        Ok(had_seat)
    }

    #[notify]
    async fn steer(&mut self, Uid(user): Uid, Msg(input): Msg<Input>) {
        if let Some(player) = self.players.get_mut(&*user) {
            player.steer(&input);
        }
    }

    #[every("50ms")]
    async fn tick(&mut self) {
        self.players.values_mut().for_each(Player::advance);
    }

    #[left]
    async fn gone(&mut self, session: Session, why: Left) {
        if let Some(user) = session.uid().filter(|_| why != Left::Replaced) {
            self.players.remove(&*user);
        }
    }
}
