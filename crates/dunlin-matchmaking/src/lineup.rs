//! [`Lineup`]: the players of a match, and the calls with which its queue follows their arrival.
//!
//! Invariant: a match either starts or is cancelled. Both are decided in the turn of its room.

use dunlin::{Error, Result, Room, RoomRef, Rooms, Session};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::calls::reason;
use crate::current::CurrentMatch;
use crate::limits::{GATHER_TIME, SEAT_TIME};
use crate::ticket::Player;

/// Name of the timer that ends a match which does not start.
const TIMER: &str = "$lineup";

/// The teams that a [`Queue`](crate::Queue) has formed for a match: a field of the match's room.
#[derive(Debug, Serialize, Deserialize)]
pub struct Lineup<T> {
    queue: String,
    teams: Vec<Vec<Player<T>>>,
    has_started: bool,
    /// The route that calls `handle`, if [`CurrentMatch`] tracks the players.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tracked_at: Option<String>,
}

/// A call of a queue to its match, for [`Lineup::handle`].
#[derive(Debug, Serialize, Deserialize)]
pub struct LineupCall<T>(pub(crate) Step<T>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Step<T> {
    Open {
        queue: String,
        /// The route of this call.
        route: String,
        teams: Vec<Vec<Player<T>>>,
        /// Whether [`CurrentMatch`] tracks the players.
        #[serde(default)]
        is_exclusive: bool,
    },
    /// Cancels a match that has not started and lacks one of these users.
    Check {
        due: Vec<String>,
        /// If this user is in no team, the response is 404. Older nodes ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        player: Option<String>,
    },
}

/// The notice of a match to its queue that it has started, for [`Queue::handle`](crate::Queue::handle).
#[derive(Debug, Serialize, Deserialize)]
pub struct LineupStart {
    pub(crate) key: String,
}

/// The answer to a [`LineupCall`].
#[derive(Debug, Serialize, Deserialize)]
pub struct LineupState(pub(crate) Progress);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Progress {
    Gathering,
    Started,
    Cancelled { missed_by: Vec<String> },
}

impl<T> Lineup<T> {
    /// Answers the queue. The match needs a `#[request(internal, open)]` that does only this.
    ///
    /// The first call reserves the seats. A later one ends the room if a player has not come. If the
    /// queue is lost, a timer does so after 20 seconds.
    ///
    /// # Errors
    ///
    /// Code 409 if the room is too small for the players; 404 if the match has ended or was lost.
    pub fn handle(&mut self, room: &Room, call: LineupCall<T>) -> Result<LineupState> {
        let progress = match call.0 {
            Step::Open { queue, route, teams, is_exclusive } => {
                (self.queue, self.teams) = (queue, teams);
                let due: Vec<String> = self.users().map(str::to_owned).collect();
                room.reserve(&due, SEAT_TIME)?;
                let call = LineupCall::<()>(Step::Check { due, player: None });
                room.set_timer(TIMER, GATHER_TIME, &route, &call)?;
                self.tracked_at = is_exclusive.then_some(route);
                Progress::Gathering
            }
            Step::Check { .. } if self.teams.is_empty() => return Err(Error::not_found("no such match")),
            Step::Check { player: Some(user), .. } if self.team_of(&user).is_none() => {
                return Err(not_a_player());
            }
            Step::Check { .. } if self.has_started => Progress::Started,
            Step::Check { due, .. } => check(room, due),
        };
        Ok(LineupState(progress))
    }

    /// Admits a user, as the last check of the match's entering handler. Returns `true` once: when all
    /// players are there, and the match starts. The queue then gets a notice at `route`, which calls
    /// [`Queue::handle`](crate::Queue::handle).
    ///
    /// # Errors
    ///
    /// Code 403 for a user of no team.
    pub fn enter(&mut self, room: &Room, rooms: &Rooms, route: &str, user: &str) -> Result<bool> {
        if self.team_of(user).is_none() {
            return Err(Error::forbidden("the match is for other players"));
        }
        let members = room.members();
        let starts =
            !self.has_started && self.users().all(|other| other == user || has_user(&members, other));
        if starts {
            self.has_started = true;
            room.cancel_timer(TIMER);
            // The queue may be waiting for this room, and the room may end before the notice arrives.
            let start = LineupStart { key: room.key().to_owned() };
            tokio::spawn(report_start(rooms.room(self.queue.as_str()), route.to_owned(), start));
        }
        Ok(starts)
    }

    /// Takes a player out of a started match for good, and removes the user's sessions from the room. The
    /// user can no longer enter, and is free for another match.
    ///
    /// # Errors
    ///
    /// Code 409 with the reason `not_started` before the start; 404 for a user of no team.
    pub fn remove(&mut self, room: &Room, user: &str) -> Result<()> {
        self.check_leaver(user)?;
        for team in &mut self.teams {
            team.retain(|player| player.user != user);
        }
        dismiss(room, user);
        Ok(())
    }

    /// Same as [`remove`](Self::remove), but gives the leaver's place in the team to `player`, who can then
    /// enter with the match's key. In a match of [`Queue::tick_exclusive`](crate::Queue::tick_exclusive),
    /// it becomes that user's [`CurrentMatch`].
    ///
    /// # Errors
    ///
    /// Those of `remove`; code 409 with the reason `in_match` if `player` is in this match or another one;
    /// otherwise those of [`CurrentMatch::find`]. The teams are unchanged after an error.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the teams are unchanged.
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
            is_free = CurrentMatch::claim(rooms, route, room.key(), &player.user).await?;
        }
        if !is_free {
            return Err(conflict("the user is in a match already", "in_match"));
        }
        if let Some(place) = self.teams.iter_mut().flatten().find(|other| other.user == leaver) {
            *place = player;
        }
        dismiss(room, leaver);
        Ok(())
    }

    fn check_leaver(&self, user: &str) -> Result<()> {
        if !self.has_started {
            return Err(conflict("the match has not started", "not_started"));
        }
        self.team_of(user).map(drop).ok_or_else(not_a_player)
    }

    /// Whether all players have come. It stays `true` when they leave, so they may not be there.
    #[must_use]
    pub const fn has_started(&self) -> bool {
        self.has_started
    }

    /// Key of the queue's room, such as a mode of the game.
    #[must_use]
    pub fn queue(&self) -> &str {
        &self.queue
    }

    /// The teams in the order of the rule, each a list of its players.
    #[must_use]
    pub fn teams(&self) -> &[Vec<Player<T>>] {
        &self.teams
    }

    /// Index of a user's team.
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
        Self { queue: String::new(), teams: Vec::new(), has_started: false, tracked_at: None }
    }
}

/// If this fails, the queue learns of the start in its next tick, unless the match has ended by then.
async fn report_start(queue: RoomRef, route: String, start: LineupStart) {
    if let Err(error) = queue.call::<()>(&route, &start).await
        && reason(&error) != Some("no_room")
    {
        let remedy = "the route has to be that of the queue which calls `Queue::handle`";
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

/// Removes the sessions of a former player.
fn dismiss(room: &Room, user: &str) {
    for member in room.members().iter().filter(|member| member.uid().as_deref() == Some(user)) {
        room.remove(member);
    }
    // The user may get another match now, so a crash should not bring back the old teams.
    drop(room.save());
}

fn not_a_player() -> Error {
    Error::not_found("the user is in no team of the match")
}

fn conflict(message: &'static str, reason: &str) -> Error {
    Error::conflict(message).with_details(json!({ "reason": reason }))
}

pub(crate) fn has_user(members: &[Session], user: &str) -> bool {
    members.iter().any(|member| member.uid().as_deref() == Some(user))
}
