//! A desk: two players take turns to remove one to three stones, and the last stone wins. Seats belong to
//! users, so a player who reconnects joins again with the same code.

use std::time::Duration;

use dunlin::{Error, Msg, Proto, Result, Room, State, Uid, service};
use serde::{Deserialize, Serialize};

use super::database::Database;
use super::messages::{Board, Join, Take};

const SEATS: usize = 2;
const STONES: u32 = 21;
const TAKEN_MAX: u32 = 3;
const TURN_SECONDS_MAX: u32 = 300;

/// Only the lobby sends this, so it needs no protobuf definition.
#[derive(Serialize, Deserialize)]
pub(crate) struct Opening {
    pub(crate) code: String,
    pub(crate) turn_seconds: u32,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Desk {
    /// Identifies the game in the database, because codes are reused.
    game: String,
    players: Vec<String>,
    turn_time: Duration,
    board: Board,
}

#[service(room, idle = "5m", rename = "PascalCase")]
impl Desk {
    #[request(internal, enter = code)]
    async fn open(&mut self, Uid(name): Uid, Msg(opening): Msg<Opening>) -> Result<Proto<Board>> {
        if !self.players.is_empty() {
            return Err(Error::conflict("the code is taken"));
        }

        self.game = format!("{:032x}", fastrand::u128(..));
        self.players.push(name.to_string());
        self.turn_time = Duration::from_secs(opening.turn_seconds.clamp(1, TURN_SECONDS_MAX).into());
        self.board = Board { desk: opening.code, stones: STONES, ..Board::default() };
        Ok(Proto(self.board.clone()))
    }

    #[request(join = desk)]
    async fn join(&mut self, room: Room, Uid(name): Uid, Proto(_join): Proto<Join>) -> Result<Proto<Board>> {
        let name = name.to_string();
        if !self.players.contains(&name) {
            if self.players.len() == SEATS {
                return Err(Error::conflict("the desk is full"));
            }
            self.players.push(name);
            self.begin_turn(&room)?;
        }
        Ok(Proto(self.board.clone()))
    }

    #[request]
    async fn take(&mut self, room: Room, Uid(name): Uid, Proto(take): Proto<Take>) -> Result<Proto<Board>> {
        if self.board.player != *name || self.board.turn != take.turn {
            return Err(Error::conflict("it is not your turn"));
        }
        if !(1..=self.board.stones.min(TAKEN_MAX)).contains(&take.stones) {
            return Err(Error::bad_request("take one to three of the stones that are left"));
        }
        self.remove_stones(&room, take.stones)?;
        Ok(Proto(self.board.clone()))
    }

    /// Moves for a player who has run out of time.
    #[request(internal)]
    async fn time_out(&mut self, room: Room) -> Result<()> {
        self.remove_stones(&room, 1)
    }

    /// Runs as a deadline, so it's retried until the database has the result.
    #[request(internal)]
    async fn finish(&mut self, room: Room, State(database): State<Database>) -> Result<()> {
        database.record_result(&self.game, &self.board.player).await?;
        room.broadcast(&self.board)?;
        room.end();
        Ok(())
    }

    fn remove_stones(&mut self, room: &Room, count: u32) -> Result<()> {
        self.board.stones -= count;
        if self.board.stones > 0 {
            return self.begin_turn(room);
        }
        room.set_deadline("turn", Duration::ZERO, "Desk.Finish", &())?;
        Ok(())
    }

    fn begin_turn(&mut self, room: &Room) -> Result<()> {
        let next = self.players.iter().find(|name| **name != self.board.player);
        self.board.player = next.cloned().unwrap_or_default();
        self.board.turn += 1;

        room.set_deadline("turn", self.turn_time, "Desk.TimeOut", &())?;
        room.broadcast(&self.board)?;
        Ok(())
    }
}
