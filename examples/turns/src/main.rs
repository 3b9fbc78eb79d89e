//! A turn-based game: two players in turn take one to three stones from a heap, and the player who takes the
//! last one wins.
//!
//! Each table is a room with synchronized state and a deadline for the turn. A move has its turn's number,
//! so a late or repeated one is rejected instead of being used for the next turn. A page needs no more than:
//!
//! ```js
//! const table = sync(client, "Table.sit", { table: "pond", name: "ann" }, { tied: true }); // close() resigns
//! setInterval(() => show(table.value?.game.turn_ends_at - table.now()), 100);
//! ```

use std::time::Duration;

use dunlin::{App, Error, Event, Msg, Result, Room, ServeError, Session, SessionId, service};
use serde::{Deserialize, Serialize};

const STONES: u32 = 21;
const TAKEN_MAX: u32 = 3;
const TURN_TIME: Duration = Duration::from_secs(10);
const SEATS: usize = 2;

// Error codes from 1000 on are for applications.
const NOT_YOUR_TURN: u32 = 1002;
const NO_SUCH_MOVE: u32 = 1003;

#[derive(Serialize, Deserialize)]
struct Seat {
    table: String,
    name: String,
}

#[derive(Serialize, Deserialize)]
struct Move {
    turn: u32,
    stones: u32,
}

/// What players and spectators see.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Game {
    /// 0 until both players are there.
    turn: u32,
    player: String,
    stones: u32,
    /// End of the turn on the room's clock.
    turn_ends_at: u64,
}

/// Sent after the last state, when the game is over.
#[derive(Debug, Serialize, Deserialize, Event)]
#[event("onEnd")]
struct End {
    winner: String,
    has_other_left: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct Table {
    players: Vec<(SessionId, String)>,
    game: Game,
    is_over: bool,
}

#[service(room, members_max = 2)]
impl Table {
    #[synced]
    fn game(&self) -> &Game {
        &self.game
    }

    /// Route `Table.sit`: takes a seat. The game begins with the second player.
    #[request(enter = table)]
    async fn sit(&mut self, room: Room, session: Session, Msg(seat): Msg<Seat>) -> Result<()> {
        // A client that returns makes this call again.
        if room.contains(&session) {
            return Ok(());
        }

        self.players.push((session.id(), seat.name));
        if self.players.len() == SEATS {
            self.game.stones = STONES;
            self.begin_turn(&room)?;
        }
        Ok(())
    }

    /// Route `Table.watch`: follows a table without a seat.
    #[request(watch)]
    async fn watch(&mut self, Msg(_table): Msg<String>) -> Result<()> {
        Ok(())
    }

    /// Route `Table.take`: a move of the current player.
    #[request]
    async fn take(&mut self, room: Room, session: Session, Msg(step): Msg<Move>) -> Result<()> {
        let is_mine = self.current_player().is_some_and(|(id, _)| *id == session.id());
        if !is_mine || step.turn != self.game.turn {
            let details = serde_json::json!({ "turn": self.game.turn });
            return Err(Error::new(NOT_YOUR_TURN, "it is not your turn").with_details(details));
        }

        if !(1..=TAKEN_MAX.min(self.game.stones)).contains(&step.stones) {
            return Err(Error::new(NO_SUCH_MOVE, "take one to three of the stones that are left"));
        }

        self.game.stones -= step.stones;
        if self.game.stones > 0 {
            return self.begin_turn(&room);
        }
        self.end(&room, &End { winner: self.game.player.clone(), has_other_left: false })
    }

    /// Ends a turn whose time is up.
    #[request(internal)]
    async fn time_is_up(&mut self, room: Room) -> Result<()> {
        self.begin_turn(&room)
    }

    /// A player who leaves loses.
    #[left]
    async fn resign(&mut self, room: Room, session: Session) -> Result<()> {
        self.players.retain(|(id, _)| *id != session.id());
        if !self.is_over
            && let Some((_, winner)) = self.players.first()
        {
            self.end(&room, &End { winner: winner.clone(), has_other_left: true })?;
        }
        Ok(())
    }
}

impl Table {
    fn current_player(&self) -> Option<&(SessionId, String)> {
        if self.game.turn == 0 {
            return None;
        }
        let seat = usize::try_from(self.game.turn).ok()? % SEATS;
        self.players.get(seat)
    }

    fn begin_turn(&mut self, room: &Room) -> Result<()> {
        self.game.turn += 1;
        self.game.player = self.current_player().map(|(_, name)| name.clone()).unwrap_or_default();
        // It replaces the deadline of the previous turn.
        self.game.turn_ends_at = room.set_deadline("turn", TURN_TIME, "Table.time_is_up", &())?;
        Ok(())
    }

    fn end(&mut self, room: &Room, end: &End) -> Result<()> {
        self.is_over = true;
        room.broadcast_after_sync(end)?;
        room.end();
        Ok(())
    }
}

fn app() -> App {
    App::new().rooms::<Table>()
}

#[tokio::main]
async fn main() -> Result<(), ServeError> {
    app().serve("127.0.0.1:3250").await
}

#[cfg(test)]
mod tests;
