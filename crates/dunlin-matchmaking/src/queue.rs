//! [`Queue`]: the players of a room who wait for a match. It makes the calls; `queue/entries.rs` decides.
//!
//! Invariant: the entries change only after an answer, so a tick that is aborted leaves them consistent.

mod entries;

use std::collections::BTreeSet;

use dunlin::{Error, Result, Room, Rooms, Session};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use self::entries::Entries;
use crate::calls::{explain_opening, in_time, mistake, new_key, reason};
use crate::limits::MATCHES_PER_TICK_MAX;
use crate::lineup::{LineupCall, LineupStart, LineupState, Progress, Step};
use crate::ticket::{Party, Player, Teams, Ticket};

/// Players who wait for a match: a field of a room, which moves with it. `T` is the application's data about
/// a player, such as a rating.
///
/// The room calls [`add`](Self::add) when a player enters, [`tick`](Self::tick) periodically and
/// [`handle`](Self::handle) when a match starts, and has [`status`](Self::status) as a part. A player waits
/// while a session of the user is a member.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Queue<T>(Entries<T>);

/// What a player sees of the queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "QueueStatus"))]
#[non_exhaustive]
pub struct Status {
    /// How far the player has come.
    pub stage: Stage,
    /// Key of the match to enter, in the stages `found` and `started`.
    pub room: Option<String>,
    /// Seconds from the entry to the last tick.
    pub waited_secs: u32,
    /// Number of players that the player's party still lacks.
    pub party_missing: u16,
}

/// The stages of a player in a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "QueueStage"))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Stage {
    /// No match was found yet, or another player has not come to it.
    #[default]
    Waiting,
    /// The player has 15 seconds to enter the match.
    Found,
    /// All players have entered the match. The player is removed from the queue.
    Started,
    /// The player has not entered the match in time, and is removed from the queue.
    Missed,
}

impl<T: Clone + Serialize + Send + Sync> Queue<T> {
    /// Adds a user, in the room's entering handler. A user who is there already keeps the waiting time, and
    /// a match that was found.
    ///
    /// # Errors
    ///
    /// Code 400 for a party without players or with a long ID; 409 with the reason `party_complete` if the
    /// party is complete without the user.
    pub fn add(&mut self, room: &Room, user: &str, data: T, party: Option<Party>) -> Result<()> {
        let missing =
            party.as_ref().map(|party| self.0.count_missing(user, party, &users(room.members().iter())));
        self.0.add(room.age(), user, data, party.zip(missing.transpose()?));
        Ok(())
    }

    /// Removes the players of a match that has started. The queue needs a `#[request(internal)]` that does
    /// only this, and whose route the match passes to [`Lineup::enter`](crate::Lineup::enter).
    pub fn handle(&mut self, room: &Room, start: &LineupStart) {
        self.0.handle_progress(&start.key, &Progress::Started);
        self.remove_finished(room);
    }

    /// The status of a member, for a `#[synced]` method.
    #[must_use]
    pub fn status(&self, session: &Session) -> Status {
        session.uid().and_then(|user| self.0.status(&user)).unwrap_or_default()
    }

    /// Follows the matches that have not started, and forms new ones. Call it about once a second.
    ///
    /// `rule` gets the tickets of all connected players, the longest waiting first. It returns the teams of
    /// one match, and is called again with the remaining tickets until it returns `None`. `route` is the
    /// match's route that calls [`Lineup::handle`](crate::Lineup::handle).
    ///
    /// # Errors
    ///
    /// An error of `route`; the players of a match that could not be opened continue to wait. Code 500 if
    /// `rule` returns a match without tickets, or with one ticket twice, and with the remedy as its cause
    /// for a mistake in the setup.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the next call continues. A match that no player has seen ends idle.
    pub async fn tick(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        route: &str,
        rule: impl for<'a> FnMut(&'a [Ticket<T>]) -> Option<Teams<'a, T>>,
    ) -> Result<()> {
        self.0.handle_members(room.age(), &users(room.members().iter()));
        let checked = self.check_matches(rooms, route).await;
        let members = self.remove_finished(room);
        let connected = users(members.iter().filter(|member| !member.is_detached()));
        self.0.count_parties(&connected);
        let matches = form_matches(self.0.tickets(&connected), rule)?;
        checked.and(self.open_matches(room, rooms, route, matches).await)
    }

    /// Removes the members that have played or missed their match, and returns the others.
    fn remove_finished(&self, room: &Room) -> Vec<Session> {
        let mut members = room.members();
        for member in members.extract_if(.., |member| self.0.has_finished(member.uid().as_deref())) {
            room.remove(&member);
        }
        members
    }

    async fn check_matches(&mut self, rooms: &Rooms, route: &str) -> Result<()> {
        let (keys, due): (Vec<String>, Vec<Vec<String>>) = self.0.checks().into_iter().unzip();
        let steps = due.into_iter().map(|due| Step::<T>::Check { due }).collect();
        let (answers, mut outcome) = (call_all(rooms, route, &keys, steps).await, Ok(()));
        for (key, answer) in keys.iter().zip(answers) {
            match answer {
                Ok(progress) => self.0.handle_progress(key, &progress),
                Err(error) if error.code() == Error::NOT_FOUND => self.0.handle_missing(key),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    async fn open_matches(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        route: &str,
        matches: Vec<Vec<Vec<Player<T>>>>,
    ) -> Result<()> {
        let (mut keys, mut users, mut steps) = (Vec::new(), Vec::new(), Vec::new());
        for teams in matches {
            keys.push(new_key());
            users.push(teams.iter().flatten().map(|player| player.user.clone()).collect());
            steps.push(Step::Open { queue: room.key().to_owned(), route: route.to_owned(), teams });
        }
        let (answers, mut outcome) = (call_all(rooms, route, &keys, steps).await, Ok(()));
        for ((key, users), answer) in keys.into_iter().zip(users).zip(answers) {
            match answer {
                Ok(_) => self.0.handle_opened(room.age(), key, users),
                Err(error) if reason(&error) == Some("full") => {
                    let count = Vec::len(&users);
                    let cause = format!("`{route}` has no room for {count} players: raise its `members_max`");
                    outcome = Err(mistake(cause));
                }
                Err(error) => outcome = Err(explain_opening(route, error)),
            }
        }
        outcome
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self(Entries::default())
    }
}

fn users<'a>(members: impl Iterator<Item = &'a Session>) -> BTreeSet<String> {
    members.filter_map(|member| Some(member.uid()?.to_string())).collect()
}

/// Calls the matches with these keys at the same time, each with its step.
async fn call_all<T: Serialize>(
    rooms: &Rooms,
    route: &str,
    keys: &[String],
    steps: Vec<Step<T>>,
) -> Vec<Result<Progress>> {
    let mut calls = Vec::new();
    for (key, step) in keys.iter().zip(steps) {
        let (room, call) = (rooms.room(key.as_str()), LineupCall(step));
        calls.push(in_time(async move { Ok(room.call::<LineupState>(route, &call).await?.0) }));
    }
    join_all(calls).await
}

/// Applies the rule until it finds no further match.
fn form_matches<T: Clone>(
    mut tickets: Vec<Ticket<T>>,
    mut rule: impl for<'a> FnMut(&'a [Ticket<T>]) -> Option<Teams<'a, T>>,
) -> Result<Vec<Vec<Vec<Player<T>>>>> {
    let mut matches = Vec::new();
    while matches.len() < MATCHES_PER_TICK_MAX
        && let Some(teams) = rule(&tickets)
    {
        let players =
            |team: &Vec<&Ticket<T>>| team.iter().flat_map(|ticket| ticket.players.clone()).collect();
        let teams: Vec<Vec<Player<T>>> = teams.iter().map(players).collect();
        let users: BTreeSet<&String> = teams.iter().flatten().map(|player| &player.user).collect();
        if users.is_empty() || users.len() < teams.iter().flatten().count() {
            let cause = "the rule of a queue has returned a match without tickets, or with one ticket twice";
            return Err(mistake(cause.to_owned()));
        }
        tickets.retain(|ticket| !ticket.players.iter().any(|player| users.contains(&player.user)));
        matches.push(teams);
    }
    Ok(matches)
}
