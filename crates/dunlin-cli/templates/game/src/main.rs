//! A typing game: all players of a table see the same word, and the first one to type it gets a point.
//!
//! Each table is a room. It opens for its first player, and ends some time after the last one has left. A player who loses the connection or reloads
//! the page keeps the seat for `clients.resume_grace` in `dunlin.toml`. The same program runs as one node or as many.

use std::collections::BTreeMap;
use std::process::ExitCode;

use dunlin::{App, Error, Event, Msg, Result, Room, Session, SessionId, service};
use serde::{Deserialize, Serialize};

const WORDS: [&str; 8] = ["heron", "tadpole", "dragonfly", "pike", "lily", "kingfisher", "reed", "newt"];
const ROUND_SECONDS: u32 = 20;
const NAME_LEN_MAX: usize = 20;

/// The payload of `Table.join`.
#[derive(Serialize, Deserialize)]
struct Join {
    table: String,
    name: String,
}

/// The answer to `Table.join`.
#[derive(Serialize, Deserialize)]
struct Joined {
    /// The `id` of this player in the view.
    you: SessionId,
    view: View,
}

/// A table as its players see it. It is pushed after each change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event("onTable")]
struct View {
    round: usize,
    word: String,
    seconds_left: u32,
    /// The players with the most points are first.
    players: Vec<Player>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Player {
    id: SessionId,
    name: String,
    points: u32,
    /// The player has lost the connection, and can still return.
    is_away: bool,
}

/// With `moves` a table continues on another node when its own node stops. That node may run the next version of this program, so give new fields
/// `#[serde(default)]`.
#[derive(Default, Serialize, Deserialize)]
struct Table {
    players: BTreeMap<SessionId, Player>,
    round: usize,
    seconds_left: u32,
}

#[service(room, moves, members_max = 8)]
impl Table {
    /// Route `Table.join`: takes a seat at the table with this name, which is opened if it does not exist.
    #[request(enter = table)]
    async fn join(&mut self, room: Room, session: Session, Msg(join): Msg<Join>) -> Result<Joined> {
        let name = join.name.trim().to_owned();
        if name.is_empty() || name.chars().count() > NAME_LEN_MAX {
            return Err(Error::bad_request(format!("a name has 1 to {NAME_LEN_MAX} characters")));
        }
        if self.players.is_empty() {
            self.begin_round();
        }
        // A reloaded page joins again, and its player keeps the points.
        let id = session.id();
        self.players.entry(id).or_insert(Player { id, name, points: 0, is_away: false });
        // For the other players. This one gets the same state in the answer.
        room.broadcast(&self.view())?;
        Ok(Joined { you: id, view: self.view() })
    }

    /// Route `Table.answer`: returns whether the word is correct. The first correct answer ends the round.
    #[request]
    async fn answer(&mut self, room: Room, session: Session, Msg(word): Msg<String>) -> Result<bool> {
        if word.trim() != self.word() {
            return Ok(false);
        }
        if let Some(player) = self.players.get_mut(&session.id()) {
            player.points += 1;
        }
        self.begin_round();
        room.broadcast(&self.view())?;
        Ok(true)
    }

    /// Counts down the round, and marks the players who are away.
    #[every("1s")]
    async fn tick(&mut self, room: Room) -> Result<()> {
        self.seconds_left = self.seconds_left.saturating_sub(1);
        if self.seconds_left == 0 {
            self.begin_round();
        }
        for member in room.members() {
            if let Some(player) = self.players.get_mut(&member.id()) {
                player.is_away = member.is_detached();
            }
        }
        room.broadcast(&self.view())?;
        Ok(())
    }

    #[left]
    async fn remove_player(&mut self, room: Room, session: Session) -> Result<()> {
        self.players.remove(&session.id());
        room.broadcast(&self.view())?;
        Ok(())
    }
}

impl Table {
    fn begin_round(&mut self) {
        self.round += 1;
        self.seconds_left = ROUND_SECONDS;
    }

    fn word(&self) -> &'static str {
        WORDS[self.round % WORDS.len()]
    }

    fn view(&self) -> View {
        let mut players: Vec<_> = self.players.values().cloned().collect();
        players.sort_by_key(|player| std::cmp::Reverse(player.points));
        View { round: self.round, word: self.word().to_owned(), seconds_left: self.seconds_left, players }
    }
}

/// The game and its page.
fn app() -> App {
    App::new()
        .rooms::<Table>()
        .page("/", "text/html; charset=utf-8", include_str!("../page/index.html"))
        .page("/game.css", "text/css", include_str!("../page/game.css"))
        .page("/game.js", "text/javascript", include_str!("../page/game.js"))
        .page("/dunlin.js", "text/javascript", include_str!("../page/dunlin.js"))
}

fn main() -> ExitCode {
    dunlin_node::run_with_version(app(), env!("CARGO_PKG_VERSION"))
}

#[cfg(test)]
mod tests;
