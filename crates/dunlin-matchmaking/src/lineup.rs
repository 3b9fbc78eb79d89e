//! [`Lineup`]: a match's players, and the calls that its queue uses to track their arrival.
//!
//! Invariant: a match either starts or is canceled, never both, because its own room decides both.

use std::collections::BTreeMap;

use dunlin::{Error, Result, Room, RoomRef, Rooms, Session};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::calls::{is_unknown_route, reason};
use crate::current::CurrentMatch;
use crate::limits::{FAILED_RETURNS_MAX, GATHER_TIME, SEAT_TIME};
use crate::ticket::Player;

/// Name of the timer that cancels a match that never starts.
const TIMER: &str = "$lineup";

/// The teams that a [`Queue`](crate::Queue) formed for a match. Store it in the match's room.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Lineup<T> {
    queue: String,
    teams: Vec<Vec<Player<T>>>,
    has_started: bool,
    /// The route that calls `handle`, if [`CurrentMatch`] tracks the players.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tracked_at: Option<String>,
    /// How often in a row each player has failed to return to the started match.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    failed_returns: BTreeMap<String, u8>,
}

/// A call from a queue to one of its matches. Pass it to [`Lineup::handle`].
#[derive(Debug, Serialize, Deserialize)]
pub struct LineupCall<T>(pub(crate) Step<T>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Step<T> {
    Open {
        queue: String,
        /// The route that receives this call. The match's fallback timer calls it too.
        route: String,
        teams: Vec<Vec<Player<T>>>,
        /// Whether [`CurrentMatch`] tracks the players.
        #[serde(default)]
        is_exclusive: bool,
    },
    /// Cancels an unstarted match if any `due` user hasn't entered.
    Check {
        due: Vec<String>,
        /// If this user is on no team, or is free for another match, the call fails with 404.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        player: Option<String>,
        /// If another queue opened the match, the call fails with 404.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        queue: Option<String>,
    },
}

/// Tells a queue that one of its matches has started. Pass it to [`Queue::handle`](crate::Queue::handle).
#[derive(Debug, Serialize, Deserialize)]
pub struct LineupStart {
    pub(crate) key: String,
}

/// The response to a [`LineupCall`].
#[derive(Debug, Serialize, Deserialize)]
pub struct LineupState(pub(crate) Progress);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Progress {
    Gathering,
    Started,
    Cancelled { missed_by: Vec<String> },
}

impl<T> Lineup<T> {
    /// Handles a call from the queue. Give the match a `#[request(internal, open)]` that does only this.
    ///
    /// The first call reserves the seats. A later call ends the room if a player failed to enter. If the
    /// queue is lost, a timer does that after 20 seconds.
    ///
    /// # Errors
    ///
    /// Code 409 if the room is too small for the players, or 404 if the match has ended or was lost.
    pub fn handle(&mut self, room: &Room, call: LineupCall<T>) -> Result<LineupState> {
        let progress = match call.0 {
            Step::Open { queue, route, teams, is_exclusive } => {
                self.queue = queue;
                self.teams = teams;
                let due: Vec<String> = self.users().map(str::to_owned).collect();
                room.reserve(&due, SEAT_TIME)?;
                let call = LineupCall::<()>(Step::Check { due, player: None, queue: None });
                room.set_timer(TIMER, GATHER_TIME, &route, &call)?;
                self.tracked_at = if is_exclusive { Some(route) } else { None };
                Progress::Gathering
            }
            Step::Check { .. } if self.teams.is_empty() => return Err(Error::not_found("no such match")),
            Step::Check { player: Some(user), .. }
                if self.team_of(&user).is_none() || self.is_free(&user) =>
            {
                return Err(not_a_player());
            }
            Step::Check { queue: Some(queue), .. } if queue != self.queue => {
                return Err(Error::not_found("the match belongs to another queue"));
            }
            Step::Check { .. } if self.has_started => Progress::Started,
            Step::Check { due, .. } => check(room, due),
        };
        Ok(LineupState(progress))
    }

    /// Admits a user. Call it as the last check in the match's join handler.
    ///
    /// Returns `true` exactly once, when the last player enters and the match starts. It then notifies the
    /// queue at `route`, whose handler must call [`Queue::handle`](crate::Queue::handle).
    ///
    /// # Errors
    ///
    /// Code 403 if the user is on no team, or is free and hasn't passed [`readmit`](Self::readmit).
    pub fn enter(&mut self, room: &Room, rooms: &Rooms, route: &str, user: &str) -> Result<bool> {
        if self.team_of(user).is_none() || self.is_free(user) {
            return Err(Error::forbidden("the match is for other players"));
        }
        self.failed_returns.remove(user);

        let members = room.members();
        let starts =
            !self.has_started && self.users().all(|other| other == user || has_user(&members, other));
        if starts {
            self.has_started = true;
            room.cancel_timer(TIMER);
            // Spawned, because the queue may be waiting for this room, and the room may end first.
            let start = LineupStart { key: room.key().to_owned() };
            tokio::spawn(report_start(rooms.room(self.queue.as_str()), route.to_owned(), start));
        }
        Ok(starts)
    }

    /// Counts a player's failure to return to a started match. Call it if your join handler rejects a player
    /// with an error that clients don't retry.
    ///
    /// After two failures in a row, the user is free for another match, because each search would only lead
    /// back to this one. The user stays on the team, and can return through [`readmit`](Self::readmit).
    pub fn handle_failed_return(&mut self, room: &Room, user: &str) {
        let is_held = self.has_started && self.tracked_at.is_some() && self.team_of(user).is_some();
        if !is_held || self.is_free(user) || has_user(&room.members(), user) {
            return;
        }

        *self.failed_returns.entry(user.to_owned()).or_default() += 1;
        if self.is_free(user) {
            // The user can now join another match, so a crash shouldn't admit them here without a claim.
            drop(room.save());
        }
    }

    /// Makes this the user's [`CurrentMatch`] again, if [failed returns](Self::handle_failed_return) have
    /// freed that user. Call it before [`enter`](Self::enter).
    ///
    /// # Errors
    ///
    /// Same as [`CurrentMatch::find`], plus code 409 with the reason `in_match` if the user has got another
    /// match meanwhile.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future early leaves the user free.
    pub async fn readmit(&mut self, room: &Room, rooms: &Rooms, user: &str) -> Result<()> {
        let is_free = self.is_free(user);
        let Some(route) = self.tracked_at.as_ref().filter(|_| is_free) else { return Ok(()) };
        if !CurrentMatch::claim(rooms, route, room.key(), user, &[]).await? {
            return Err(conflict("the user is already in a match", "in_match"));
        }

        self.failed_returns.insert(user.to_owned(), FAILED_RETURNS_MAX - 1);
        drop(room.save());
        Ok(())
    }

    fn is_free(&self, user: &str) -> bool {
        self.failed_returns.get(user).is_some_and(|count| *count >= FAILED_RETURNS_MAX)
    }

    /// Permanently removes a player from a started match, and the user's sessions from the room. The user can
    /// no longer enter, and is free for another match.
    ///
    /// # Errors
    ///
    /// Code 409 with the reason `not_started` before the match starts, or 404 if the user is on no team.
    pub fn remove(&mut self, room: &Room, user: &str) -> Result<()> {
        self.check_leaver(user)?;
        for team in &mut self.teams {
            team.retain(|player| player.user != user);
        }
        self.failed_returns.remove(user);
        dismiss(room, user);
        Ok(())
    }

    /// Same as [`remove`](Self::remove), but gives the leaver's place to `player`, who can then enter with
    /// the match's key. If [`Queue::tick_exclusive`](crate::Queue::tick_exclusive) opened the match, it
    /// becomes that user's [`CurrentMatch`].
    ///
    /// # Errors
    ///
    /// Same as `remove` and [`CurrentMatch::find`], plus code 409 with the reason `in_match` if `player` is
    /// already in this match or another one. An error leaves the teams unchanged.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future early leaves the teams unchanged.
    pub async fn replace(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        leaver: &str,
        player: Player<T>,
    ) -> Result<()> {
        self.check_leaver(leaver)?;

        let mut is_free = self.team_of(&player.user).is_none();
        if is_free && let Some(route) = &self.tracked_at {
            is_free = CurrentMatch::claim(rooms, route, room.key(), &player.user, &[]).await?;
        }
        if !is_free {
            return Err(conflict("the user is already in a match", "in_match"));
        }

        if let Some(place) = self.teams.iter_mut().flatten().find(|other| other.user == leaver) {
            *place = player;
        }
        self.failed_returns.remove(leaver);
        dismiss(room, leaver);
        Ok(())
    }

    fn check_leaver(&self, user: &str) -> Result<()> {
        if !self.has_started {
            return Err(conflict("the match has not started", "not_started"));
        }
        self.team_of(user).map(drop).ok_or_else(not_a_player)
    }

    /// Whether all players have entered. It stays `true` after they leave.
    #[must_use]
    pub const fn has_started(&self) -> bool {
        self.has_started
    }

    /// The key of the queue's room, such as a game mode.
    #[must_use]
    pub fn queue(&self) -> &str {
        &self.queue
    }

    /// The teams, in the order that the rule returned them.
    #[must_use]
    pub fn teams(&self) -> &[Vec<Player<T>>] {
        &self.teams
    }

    /// The index of the user's team, or `None` if the user isn't in this match.
    #[must_use]
    pub fn team_of(&self, user: &str) -> Option<usize> {
        self.teams.iter().position(|team| team.iter().any(|player| player.user == user))
    }

    fn users(&self) -> impl Iterator<Item = &str> {
        self.teams.iter().flatten().map(|player| &*player.user)
    }
}

impl<T> Default for Lineup<T> {
    fn default() -> Self {
        Self {
            queue: String::new(),
            teams: Vec::new(),
            has_started: false,
            tracked_at: None,
            failed_returns: BTreeMap::new(),
        }
    }
}

/// If this fails, the queue learns of the start on its next tick, unless the match has ended by then.
async fn report_start(queue: RoomRef, route: String, start: LineupStart) {
    if let Err(error) = queue.call::<()>(&route, &start).await
        && reason(&error) != Some("no_room")
    {
        let is_mistake = is_unknown_route(&error) || error.code() == Error::BAD_REQUEST;
        let remedy = if is_mistake { Some("use the queue's route that calls `Queue::handle`") } else { None };
        tracing::warn!(route, key = start.key, %error, remedy, "cannot report the start of a match");
    }
}

fn check(room: &Room, mut due: Vec<String>) -> Progress {
    let members = room.members();
    due.retain(|user| !has_user(&members, user));
    if due.is_empty() {
        return Progress::Gathering;
    }
    room.end();
    Progress::Cancelled { missed_by: due }
}

fn dismiss(room: &Room, user: &str) {
    for member in room.members().iter().filter(|member| member.uid().as_deref() == Some(user)) {
        room.remove(member);
    }
    // The user can now join another match, so a crash shouldn't restore the old teams.
    drop(room.save());
}

fn not_a_player() -> Error {
    Error::not_found("the user is not on any team in this match")
}

fn conflict(message: &'static str, reason: &str) -> Error {
    Error::conflict(message).with_details(json!({ "reason": reason }))
}

pub(crate) fn has_user(members: &[Session], user: &str) -> bool {
    members.iter().any(|member| member.uid().as_deref() == Some(user))
}
