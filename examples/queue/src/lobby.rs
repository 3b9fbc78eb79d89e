//! The lobby: one queue per mode, party rooms, and a route that finds a user's current match.

use std::collections::BTreeMap;

use dunlin::{App, Error, Left, Msg, Result, Room, Rooms, Session, State, Uid, service};
use dunlin_matchmaking::{
    CurrentMatch, LineupStart, Party, PartyRoom, Queue, Status, Teams, Ticket, fill_by_rating,
};
use serde::{Deserialize, Serialize};

const TEAM_SIZE: u16 = 2;

/// A placeholder for your database.
#[derive(Default)]
pub(crate) struct Ratings(pub(crate) BTreeMap<String, u64>);

/// Picks two teams. A ticket accepts ratings within 50 of its own, plus 10 for each second it has waited.
fn rule(tickets: &[Ticket<u64>]) -> Option<Teams<'_, u64>> {
    let rating = |ticket: &Ticket<u64>| ticket.players.iter().map(|player| player.data).max().unwrap_or(0);
    let range = |ticket: &Ticket<u64>| 50 + 10 * ticket.waited.as_secs();
    fill_by_rating(tickets, 2, TEAM_SIZE.into(), rating, range)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Wish {
    pub(crate) mode: String,
    pub(crate) party: Option<Party>,
}

#[derive(Default, Serialize, Deserialize)]
struct Ranked(Queue<u64>);

/// Its clients fill it again after a crash, so it needs no saves.
#[service(room, in_memory, members_max = 10_000)]
impl Ranked {
    async fn load_rating(Uid(user): Uid, State(ratings): State<Ratings>) -> Result<u64> {
        Ok(ratings.0.get(&*user).copied().unwrap_or(1_500))
    }

    /// Each mode has its own queue.
    #[request(enter = mode, admit = Self::load_rating)]
    async fn wait(&mut self, room: Room, Uid(user): Uid, Msg(wish): Msg<Wish>, rating: u64) -> Result<()> {
        if !["ranked", "casual"].contains(&wish.mode.as_str()) {
            return Err(Error::bad_request("unknown mode"));
        }
        // A party that doesn't fit on a team would wait forever.
        if wish.party.as_ref().is_some_and(|party| party.size > TEAM_SIZE) {
            return Err(Error::bad_request("the party is larger than a team"));
        }
        self.0.add(&room, &user, rating, wish.party)
    }

    /// Closing the tied handle cancels the player's search, and declines any match that was found.
    #[left]
    async fn left(&mut self, room: Room, rooms: Rooms, session: Session, why: Left) {
        self.0.handle_left(&room, &rooms, &session, why).await;
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room, rooms: Rooms) -> Result<()> {
        // The only part is the status, and the queue marks the players whose status changes.
        room.use_manual_sync();
        self.0.tick_exclusive(&room, &rooms, "Match.line_up", rule).await
    }

    /// A match calls this route when it starts.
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

pub(crate) fn add_lobby(app: App, ratings: Ratings) -> App {
    let find = |rooms: Rooms, Uid(user): Uid| async move { CurrentMatch::find(&rooms, &user).await };
    app.state(ratings)
        .rooms::<Ranked>()
        .rooms::<CurrentMatch>()
        .rooms_with(|| PartyRoom::new(TEAM_SIZE))
        .route("Lobby.current_match", find)
}
