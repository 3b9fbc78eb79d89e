//! A word game at many tables. Each table is a room: its first player opens it, and it ends some time after
//! the last one has left.
//!
//! All players of a table see the first letter of a word and its length. The first one to guess it gets a
//! point, and the next round begins, as it does when the time is up. The game needs no lock, no list of
//! tables and no cleanup, because the framework manages the rooms. In a cluster the tables are spread over the nodes
//! with this program, and move to other nodes when their node stops.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, Event, Msg, Result, Room, ServeError, Session, SessionId, service};
use serde::{Deserialize, Serialize};

const WORDS: [&str; 6] = ["heron", "tadpole", "reed", "dragonfly", "pike", "lily"];
const ROUND_TIME: Duration = Duration::from_secs(30);

#[derive(Serialize, Deserialize)]
struct Join {
    table: String,
    name: String,
}

/// State of the table for its players: returned to a player who joins, and pushed after each change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event("onTable")]
struct View {
    round: usize,
    hint: String,
    scores: BTreeMap<String, u32>,
}

#[derive(Serialize, Deserialize)]
struct Player {
    name: String,
    score: u32,
}

#[derive(Default, Serialize, Deserialize)]
struct Table {
    players: BTreeMap<SessionId, Player>,
    round: usize,
}

#[service(room, members_max = 4)]
impl Table {
    /// Route `Table.join`: joins a table, which is opened if it does not exist.
    #[request(enter = table)]
    async fn join(&mut self, room: Room, session: Session, Msg(join): Msg<Join>) -> Result<View> {
        if self.players.is_empty() {
            self.begin_round(&room)?;
        }
        self.players.entry(session.id()).or_insert(Player { name: join.name, score: 0 });
        // Sent to the other players. This one gets the same state in the response.
        room.broadcast(&self.view())?;
        Ok(self.view())
    }

    /// Route `Table.watch`: shows a table that exists, also a full one. Spectators cannot guess.
    #[request(watch)]
    async fn watch(&mut self, Msg(_table): Msg<String>) -> Result<View> {
        Ok(self.view())
    }

    /// Route `Table.guess`: returns whether the word is correct.
    #[request]
    async fn guess(&mut self, room: Room, session: Session, Msg(word): Msg<String>) -> Result<bool> {
        if word != self.word() {
            return Ok(false);
        }
        if let Some(player) = self.players.get_mut(&session.id()) {
            player.score += 1;
        }
        self.begin_round(&room)?;
        Ok(true)
    }

    /// Ends a round whose time is up.
    #[request(internal)]
    async fn time_is_up(&mut self, room: Room) -> Result<()> {
        self.begin_round(&room)
    }

    #[left]
    async fn remove_player(&mut self, room: Room, session: Session) -> Result<()> {
        self.players.remove(&session.id());
        if self.players.is_empty() {
            // Rounds without players would keep the table open.
            room.cancel_timer("round");
        }
        room.broadcast(&self.view())?;
        Ok(())
    }
}

impl Table {
    fn begin_round(&mut self, room: &Room) -> Result<()> {
        self.round += 1;
        room.broadcast(&self.view())?;
        // It replaces the timer of a round whose word was guessed.
        room.set_timer("round", ROUND_TIME, "Table.time_is_up", &())?;
        Ok(())
    }

    fn word(&self) -> &'static str {
        WORDS.iter().cycle().nth(self.round % WORDS.len()).copied().unwrap_or_default()
    }

    fn view(&self) -> View {
        let word = self.word();
        let hint = word.chars().take(1).chain(word.chars().skip(1).map(|_| '_')).collect();
        let scores = self.players.values().map(|player| (player.name.clone(), player.score)).collect();
        View { round: self.round, hint, scores }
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
