//! The users of a queue and their matches. A state machine; times are those of the room's clock.
//!
//! Invariants: a user has one entry and at most one match that has not started; an entry keeps its waiting
//! time until the user has played, has missed a match, or has been away for [`RETURN_TIME`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dunlin::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{Stage, Status};
use crate::limits::{PARTY_ID_LEN_MAX, RETURN_TIME, SEAT_TIME};
use crate::lineup::Progress;
use crate::ticket::{Party, Player, Ticket};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entries<T> {
    by_user: BTreeMap<String, Entry<T>>,
    /// The matches that have not started, by their keys.
    matches: BTreeMap<String, Match>,
    /// Time of the last tick.
    now: Duration,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry<T> {
    data: T,
    party: Option<Party>,
    entered_at: Duration,
    /// When the user was last a member.
    seen_at: Duration,
    stage: Stage,
    room: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Match {
    users: Vec<String>,
    /// When all of them have to be there.
    due_at: Duration,
}

impl<T> Entry<T> {
    const fn has_finished(&self) -> bool {
        matches!(self.stage, Stage::Started | Stage::Missed)
    }
}

impl<T: Clone> Entries<T> {
    pub(super) fn add(&mut self, now: Duration, user: &str, data: T, party: Option<Party>) -> Result<()> {
        if let Some(party) = &party {
            self.check_party(user, party)?;
        }
        let earlier = self.by_user.remove(user).filter(|entry| !entry.has_finished());
        let (entered_at, stage, room) =
            earlier.map_or((now, Stage::Waiting, None), |entry| (entry.entered_at, entry.stage, entry.room));
        self.by_user.insert(user.to_owned(), Entry { data, party, entered_at, seen_at: now, stage, room });
        Ok(())
    }

    fn check_party(&self, user: &str, party: &Party) -> Result<()> {
        if party.size == 0 || party.id.len() > PARTY_ID_LEN_MAX {
            let message = format!("a party has players, and an ID of up to {PARTY_ID_LEN_MAX} bytes");
            return Err(Error::bad_request(message));
        }
        let others = self.by_user.iter().filter(|(other, entry)| *other != user && !entry.has_finished());
        if others.filter(|(_, entry)| entry.party.as_ref() == Some(party)).count() >= usize::from(party.size)
        {
            return Err(Error::conflict("the party is complete"));
        }
        Ok(())
    }

    pub(super) fn status(&self, user: &str) -> Option<Status> {
        let entry = self.by_user.get(user)?;
        let waited_secs = self.now.saturating_sub(entry.entered_at).as_secs().try_into().unwrap_or(u32::MAX);
        Some(Status { stage: entry.stage, room: entry.room.clone(), waited_secs })
    }

    pub(super) fn has_finished(&self, user: Option<&str>) -> bool {
        user.and_then(|user| self.by_user.get(user)).is_some_and(Entry::has_finished)
    }

    /// Begins a tick, with the users of all members.
    pub(super) fn handle_members(&mut self, now: Duration, members: &BTreeSet<String>) {
        self.now = now;
        // The seats of a match that does not answer have expired long ago.
        let silent = self.matches.iter().filter(|(_, found)| found.due_at + SEAT_TIME <= now);
        for key in silent.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.handle_lost(&key);
        }
        self.by_user.retain(|user, entry| {
            if members.contains(user) {
                entry.seen_at = now;
            }
            entry.stage == Stage::Found || now < entry.seen_at + RETURN_TIME
        });
    }

    /// Each match that has not started, with the users that have to be there by now: all after its time, and
    /// before that those who have left the queue.
    pub(super) fn checks(&self) -> Vec<(String, Vec<String>)> {
        let has_left = |user: &String| {
            self.by_user.get(user).is_none_or(|entry| entry.seen_at + RETURN_TIME <= self.now)
        };
        let mut checks = Vec::new();
        for (key, Match { users, due_at }) in &self.matches {
            let due = users.iter().filter(|user| *due_at <= self.now || has_left(user));
            checks.push((key.clone(), due.cloned().collect()));
        }
        checks
    }

    /// The tickets of these users, the longest waiting first. A party needs all of its players.
    pub(super) fn tickets(&self, connected: &BTreeSet<String>) -> Vec<Ticket<T>> {
        let (mut tickets, mut parties) = (Vec::new(), BTreeMap::new());
        let new = || Ticket { players: Vec::new(), waited: Duration::ZERO };
        for (user, entry) in &self.by_user {
            if entry.stage != Stage::Waiting || !connected.contains(user) {
                continue;
            }
            let mut ticket = entry.party.as_ref().and_then(|party| parties.remove(party)).unwrap_or_else(new);
            ticket.players.push(Player { user: user.clone(), data: entry.data.clone() });
            ticket.waited = ticket.waited.max(self.now.saturating_sub(entry.entered_at));
            match &entry.party {
                Some(party) if ticket.players.len() < usize::from(party.size) => {
                    drop(parties.insert(party, ticket))
                }
                _ => tickets.push(ticket),
            }
        }
        tickets.sort_by_key(|ticket| std::cmp::Reverse(ticket.waited));
        tickets
    }

    pub(super) fn handle_opened(&mut self, now: Duration, key: String, users: Vec<String>) {
        for user in &users {
            self.set(user, Stage::Found, Some(&key));
        }
        self.matches.insert(key, Match { users, due_at: now + SEAT_TIME });
    }

    pub(super) fn handle_progress(&mut self, key: &str, progress: &Progress) {
        match progress {
            Progress::Gathering => {}
            Progress::Started => self.finish(key, Stage::Started, Some(key)),
            Progress::Cancelled { missed_by } => {
                self.handle_lost(key);
                missed_by.iter().for_each(|user| self.set(user, Stage::Missed, None));
            }
        }
    }

    /// The players of a match wait again.
    pub(super) fn handle_lost(&mut self, key: &str) {
        self.finish(key, Stage::Waiting, None);
    }

    fn finish(&mut self, key: &str, stage: Stage, room: Option<&str>) {
        for user in self.matches.remove(key).into_iter().flat_map(|found| found.users) {
            self.set(&user, stage, room);
        }
    }

    fn set(&mut self, user: &str, stage: Stage, room: Option<&str>) {
        if let Some(entry) = self.by_user.get_mut(user) {
            (entry.stage, entry.room) = (stage, room.map(str::to_owned));
        }
    }
}

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self { by_user: BTreeMap::new(), matches: BTreeMap::new(), now: Duration::ZERO }
    }
}
