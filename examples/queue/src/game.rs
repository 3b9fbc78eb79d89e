//! The match room: admits its lineup, runs a round, and stores the result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Deferred, Error, Msg, Result, Room, Rooms, State, Uid, service};
use dunlin_matchmaking::{Lineup, LineupCall, LineupState, finish_match};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

const ROUND_TIME: Duration = Duration::from_secs(90);

/// Points, keyed by user because a reload or a crash gives a player a new session.
pub(crate) type Points = BTreeMap<String, u32>;

/// A placeholder for a database table whose primary key is the match's key.
#[derive(Clone, Default)]
pub(crate) struct Results(Arc<Mutex<BTreeMap<String, Points>>>);

impl Results {
    /// Idempotent, like `INSERT .. ON CONFLICT DO NOTHING`. Update ratings in the same transaction, and only
    /// if the row is new.
    async fn insert(&self, key: &str, points: Points) -> Result<()> {
        self.0.lock().await.entry(key.to_owned()).or_insert(points);
        Ok(())
    }

    pub(crate) async fn get(&self, key: &str) -> Result<Option<Points>> {
        Ok(self.0.lock().await.get(key).cloned())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Match {
    lineup: Lineup<u64>,
    round: Round,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Round {
    /// A time on the room's clock, or `None` until all players have joined.
    pub(crate) ends_at: Option<u64>,
    pub(crate) points: Points,
    pub(crate) is_over: bool,
    /// Whether these points are stored in the database as the result.
    pub(crate) is_confirmed: bool,
}

#[service(room)]
impl Match {
    /// The queue calls this route to create the match and to check its progress.
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<u64>>) -> Result<LineupState> {
        self.lineup.handle(&room, call)
    }

    /// Admits only players in the lineup. Returns whether this call started the match.
    #[request(join)]
    async fn join(
        &mut self,
        room: Room,
        rooms: Rooms,
        Uid(user): Uid,
        Msg(_key): Msg<String>,
    ) -> Result<bool> {
        let starts = self.lineup.enter(&room, &rooms, "Ranked.started", &user)?;
        if starts {
            let players = self.lineup.teams().iter().flatten();
            self.round.points = players.map(|player| (player.user.clone(), 0)).collect();
            // Unlike a timer, a deadline runs even after all players have left.
            self.round.ends_at = Some(room.set_deadline("round", ROUND_TIME, "Match.finish", &())?);
        }
        Ok(starts)
    }

    /// A placeholder for your gameplay.
    #[request]
    async fn score(&mut self, Uid(user): Uid) -> Result<()> {
        let points = match self.round.points.get_mut(&*user) {
            Some(points) if !self.round.is_over => points,
            _ => return Err(Error::conflict("the round is not running")),
        };
        *points += 1;
        Ok(())
    }

    /// Freezes the points, saves the room, and stores the result. Each step is safe to retry.
    #[request(internal, deferred)]
    async fn finish(&mut self, room: Room, rooms: Rooms, State(db): State<Results>) -> Result<Deferred<()>> {
        self.round.is_over = true;
        let own = rooms.room(room.key());
        let points = self.round.points.clone();
        finish_match(&room, "Match.finish", async move {
            db.insert(own.key(), points).await?;
            own.call::<()>("Match.confirm", &()).await
        })
    }

    #[request(internal)]
    async fn confirm(&mut self) -> Result<()> {
        self.round.is_confirmed = true;
        Ok(())
    }

    #[synced]
    fn round(&self) -> &Round {
        &self.round
    }
}

pub(crate) fn add_game(app: App, results: Results) -> App {
    let result = |State(db): State<Results>, Msg(key): Msg<String>| async move { db.get(&key).await };
    app.state(results).rooms::<Match>().route("Lobby.result", result)
}
