//! A queue for matches of two against two: players and parties get opponents of about their rank.
//!
//! The queue of each mode is a room, and so is each match. In a cluster they are spread over the nodes, and
//! move when their node stops. `docs/matchmaking.md` has the code of a page.

use dunlin::{App, Error, Msg, Result, Room, Rooms, ServeError, Session, Uid, service};
use dunlin_matchmaking::{
    Lineup, LineupCall, LineupStart, LineupState, Party, Queue, Status, Teams, Ticket, fill_teams,
};
use serde::{Deserialize, Serialize};

/// Ranks may differ by 50 from that of a waiting ticket, and by 10 more for each second of its wait.
fn rule(tickets: &[Ticket<u32>]) -> Option<Teams<'_, u32>> {
    let rank = |ticket: &Ticket<u32>| ticket.players.iter().map(|player| player.data).max().unwrap_or(0);
    tickets.iter().find_map(|first| {
        let range = 50 + 10 * first.waited.as_secs();
        fill_teams(tickets.iter().filter(|other| u64::from(rank(other).abs_diff(rank(first))) <= range), 2, 2)
    })
}

#[derive(Serialize, Deserialize)]
struct Wish {
    mode: String,
    /// A real server reads the rank from its database.
    rank: u32,
    party: Option<Party>,
}

#[derive(Default, Serialize, Deserialize)]
struct Ranked(Queue<u32>);

#[service(room, moves)]
impl Ranked {
    #[request(enter = mode)]
    async fn wait(&mut self, room: Room, Uid(user): Uid, Msg(wish): Msg<Wish>) -> Result<()> {
        // A larger party fits no team, and would wait permanently.
        if wish.party.as_ref().is_some_and(|party| party.size > 2) {
            return Err(Error::bad_request("a party has at most two players"));
        }
        self.0.add(&room, &user, wish.rank, wish.party)
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room, rooms: Rooms) -> Result<()> {
        self.0.tick(&room, &rooms, "Match.line_up", rule).await
    }

    /// A match reports its start with this route.
    #[request(internal)]
    async fn started(&mut self, room: Room, Msg(start): Msg<LineupStart>) -> Result<()> {
        self.0.handle(&room, &start);
        Ok(())
    }

    #[synced]
    fn status(&self, session: &Session) -> Status {
        self.0.status(session)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Match(Lineup<u32>);

#[service(room, moves, unlisted, members_max = 4)]
impl Match {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<u32>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }

    /// Enters the match with the key of the queue's status. Returns whether all players are there now.
    #[request(join)]
    async fn join(
        &mut self,
        room: Room,
        rooms: Rooms,
        Uid(user): Uid,
        Msg(_key): Msg<String>,
    ) -> Result<bool> {
        self.0.enter(&room, &rooms, "Ranked.started", &user)
    }
}

fn app() -> App {
    // A real server checks a password or a token.
    let log_in = |session: Session, Msg(name): Msg<String>| async move { Ok(session.bind(name).await?) };
    App::new().rooms::<Ranked>().rooms::<Match>().route("Users.log_in", log_in)
}

#[tokio::main]
async fn main() -> Result<(), ServeError> {
    app().serve("127.0.0.1:3250").await
}

#[cfg(test)]
mod tests;
