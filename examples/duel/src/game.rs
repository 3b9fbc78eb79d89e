//! The match: two players take turns to remove one to three stones, and the last stone wins.

use std::time::Duration;

use dunlin::{Deferred, Error, Msg, Result, Room, Rooms, State, Uid, service};
use dunlin_matchmaking::{Lineup, LineupCall, LineupState, finish_match};
use serde::{Deserialize, Serialize};

use super::database::Database;

const TURN_TIME: Duration = Duration::from_secs(30);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Match {
    lineup: Lineup<u64>,
    board: Board,
}

/// When the game is over, `mover` has lost: there is no stone or no time left.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Board {
    pub(crate) stones: u8,
    pub(crate) mover: String,
    pub(crate) other: String,
    pub(crate) is_over: bool,
}

#[service(room)]
impl Match {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<u64>>) -> Result<LineupState> {
        self.lineup.handle(&room, call)
    }

    #[request(join)]
    async fn join(&mut self, room: Room, rooms: Rooms, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<()> {
        if self.lineup.enter(&room, &rooms, "Queue.started", &user)? { self.start(&room) } else { Ok(()) }
    }

    #[request(internal, deferred)]
    async fn finish(&mut self, room: Room, State(db): State<Database>) -> Result<Deferred<()>> {
        self.board.is_over = true;
        let key = room.key().to_owned();
        let Board { mover, other, .. } = self.board.clone();
        finish_match(&room, "Match.finish", async move {
            db.query("SELECT record_result($1, $2, $3)", &[&key, &other, &mover]).await.map(drop)
        })
    }

    fn start(&mut self, room: &Room) -> Result<()> {
        let mut users = self.lineup.teams().iter().flatten().map(|player| player.user.clone());
        let (mover, other) = users.next().zip(users.next()).unwrap_or_default();
        self.board = Board { stones: 15, mover, other, is_over: false };
        room.set_turn_deadline("turn", TURN_TIME, "Match.finish", &())
    }

    #[request]
    async fn take(&mut self, room: Room, Uid(user): Uid, Msg(count): Msg<u8>) -> Result<()> {
        let board = &mut self.board;
        if board.is_over || board.mover != *user || !(1..=board.stones.min(3)).contains(&count) {
            return Err(Error::conflict("that move is not allowed now"));
        }

        board.stones -= count;
        std::mem::swap(&mut board.mover, &mut board.other);
        if board.stones == 0 {
            return room.set_deadline("turn", Duration::ZERO, "Match.finish", &()).map(drop);
        }
        room.set_turn_deadline("turn", TURN_TIME, "Match.finish", &())
    }

    #[synced]
    fn board(&self) -> Option<&Board> {
        self.lineup.has_started().then_some(&self.board)
    }
}
