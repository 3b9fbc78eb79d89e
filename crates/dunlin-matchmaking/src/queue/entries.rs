//! A queue's users and their pending matches. A state machine that uses the room's clock.
//!
//! Invariants: a user has one entry and at most one unstarted match. An entry keeps its waiting time until
//! the user plays, misses or declines a match, or is away for [`RETURN_TIME`]. A match affects only the
//! searches that it was found for, never a later search by the same users. A status changes only for the
//! users that [`Entries::take_changed`] then returns.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use dunlin::{Error, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Delay, Stage, Status};
use crate::limits::{LIMITED_PAUSE, LOOKUPS_PER_TICK_MAX, PARTY_ID_LEN_MAX, RETURN_TIME, SEAT_TIME};
use crate::lineup::Progress;
use crate::ticket::{Party, Player, Ticket};

/// The users of the room's members, and whether each has a session that isn't detached.
pub(super) type Census = HashMap<Arc<str>, bool>;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entries<T> {
    by_user: BTreeMap<String, Entry<T>>,
    /// Unstarted matches, by room key.
    matches: BTreeMap<String, Match>,
    /// Time of the last tick.
    now: Duration,
    /// By user. A new search doesn't clear it, and the first tick after a move restores it.
    #[serde(skip)]
    delays: BTreeMap<String, Delayed>,
    /// The users whose status may have changed.
    #[serde(skip)]
    changed: BTreeSet<String>,
    /// The users of the entries with each party. `None` until it is first needed on this node.
    #[serde(skip)]
    by_party: Option<BTreeMap<Party, BTreeSet<String>>>,
}

#[derive(Debug)]
struct Delayed {
    by: Delay,
    /// The first tick from this time on tries again.
    until: Duration,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry<T> {
    data: T,
    party: Option<Party>,
    party_missing: u16,
    entered_at: Duration,
    /// When the user was last a member.
    seen_at: Duration,
    stage: Stage,
    room: Option<String>,
    /// Whether the last lookup found no current match. Only exclusive queues use it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_free: bool,
    /// The tick at which its status last changed. The first tick after a move sets it again.
    #[serde(skip)]
    changed_at: Option<Duration>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Match {
    users: Vec<String>,
    /// The deadline for all users to enter.
    due_at: Duration,
    /// Whether a check has already failed to find the match's room.
    is_missing: bool,
}

/// A user's current match, as it concerns one queue.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    Free,
    /// An unstarted match of another queue.
    Elsewhere,
    /// An unstarted match of this queue.
    Found(String),
    Started(String),
}

impl<T> Entry<T> {
    const fn has_finished(&self) -> bool {
        matches!(self.stage, Stage::Started | Stage::Missed)
    }

    const fn needs_lookup(&self) -> bool {
        matches!(self.stage, Stage::Waiting) && !self.is_free
    }
}

impl<T: Clone> Entries<T> {
    /// `party` includes the number of players that it still lacks.
    pub(super) fn add(&mut self, now: Duration, user: &str, data: T, party: Option<(Party, u16)>) {
        let (entered_at, stage, room) = match self.remove(user) {
            Some(entry) if !entry.has_finished() => (entry.entered_at, entry.stage, entry.room),
            _ => (now, Stage::Waiting, None),
        };
        let (party, party_missing) = party.map_or((None, 0), |(party, missing)| (Some(party), missing));
        if let (Some(by_party), Some(party)) = (&mut self.by_party, &party) {
            by_party.entry(party.clone()).or_default().insert(user.to_owned());
        }

        let entry = Entry {
            data,
            party,
            party_missing,
            entered_at,
            seen_at: now,
            stage,
            room,
            is_free: false,
            changed_at: None,
        };
        self.by_user.insert(user.to_owned(), entry);
        self.changed.insert(user.to_owned());
    }

    fn remove(&mut self, user: &str) -> Option<Entry<T>> {
        let entry = self.by_user.remove(user)?;
        if let (Some(by_party), Some(party)) = (&mut self.by_party, &entry.party)
            && let Some(users) = by_party.get_mut(party)
        {
            users.remove(user);
            if users.is_empty() {
                by_party.remove(party);
            }
        }
        Some(entry)
    }

    /// The users whose entries have this party, even if their search has ended.
    fn users_of(&mut self, party: &Party) -> BTreeSet<String> {
        let by_party = self.by_party.get_or_insert_with(|| {
            let mut by_party = BTreeMap::<Party, BTreeSet<String>>::new();
            for (user, entry) in &self.by_user {
                if let Some(party) = &entry.party {
                    by_party.entry(party.clone()).or_default().insert(user.clone());
                }
            }
            by_party
        });
        by_party.get(party).cloned().unwrap_or_default()
    }

    /// Returns the users whose status may have changed since the last call, and updates their waiting times.
    pub(super) fn take_changed(&mut self) -> BTreeSet<String> {
        let changed = std::mem::take(&mut self.changed);
        for user in &changed {
            if let Some(entry) = self.by_user.get_mut(user) {
                entry.changed_at = Some(self.now);
            }
        }
        changed
    }

    /// Ends a user's search, and returns the key of the match that it had found.
    pub(super) fn decline(&mut self, user: &str) -> Option<String> {
        let entry = self.by_user.get_mut(user)?;
        if entry.has_finished() {
            return None;
        }
        entry.stage = Stage::Missed;
        self.changed.insert(user.to_owned());
        entry.room.take()
    }

    /// Whether a tick has any [checks](Self::checks) or [lookups](Self::lookups) to make.
    pub(super) fn has_open_questions(&self, is_exclusive: bool) -> bool {
        !self.matches.is_empty() || (is_exclusive && self.by_user.values().any(Entry::needs_lookup))
    }

    /// The waiting users whose current match needs a lookup, longest waiting first.
    pub(super) fn lookups(&self) -> Vec<String> {
        let mut due: Vec<_> = self.by_user.iter().filter(|(_, entry)| entry.needs_lookup()).collect();
        due.sort_by_key(|(_, entry)| entry.entered_at);
        due.into_iter().take(LOOKUPS_PER_TICK_MAX).map(|(user, _)| user.clone()).collect()
    }

    /// A current match pauses the user's search until it starts, and then ends the search.
    pub(super) fn handle_lookup(&mut self, now: Duration, user: &str, lookup: Lookup) {
        let Some(entry) = self.by_user.get_mut(user) else { return };
        entry.is_free = lookup == Lookup::Free;

        match lookup {
            Lookup::Free | Lookup::Elsewhere => {}
            Lookup::Started(key) => {
                self.changed.insert(user.to_owned());
                entry.stage = Stage::Started;
                entry.room = Some(key);
            }
            Lookup::Found(key) => {
                let new = || Match { users: Vec::new(), due_at: now + SEAT_TIME, is_missing: false };
                let found = self.matches.entry(key.clone()).or_insert_with(new);
                // A user who is already listed has declined it. Otherwise the queue has lost it in a crash.
                if !found.users.iter().any(|other| other == user) {
                    found.users.push(user.to_owned());
                    self.changed.insert(user.to_owned());
                    entry.stage = Stage::Found;
                    entry.room = Some(key);
                }
            }
        }
    }

    /// Withholds the user's ticket until a lookup shows that the user is free.
    pub(super) fn handle_unclaimed(&mut self, user: &str) {
        if let Some(entry) = self.by_user.get_mut(user) {
            entry.is_free = false;
        }
    }

    /// How many players a party lacks once this user joins. Only room members count.
    pub(super) fn count_missing(
        &mut self,
        user: &str,
        party: &Party,
        is_member: impl Fn(&str) -> bool,
    ) -> Result<u16> {
        if party.size == 0 || party.id.len() > PARTY_ID_LEN_MAX {
            let message =
                format!("a party needs at least one player, and an ID of at most {PARTY_ID_LEN_MAX} bytes");
            return Err(Error::bad_request(message));
        }

        let users = self.users_of(party);
        let mut friends =
            users.iter().filter(|other| *other != user && !self.has_finished(other) && is_member(other));
        let missing = friends.try_fold(party.size - 1, |missing, _| missing.checked_sub(1));
        missing.ok_or_else(|| {
            Error::conflict("the party already has all its players")
                .with_details(json!({ "reason": "party_complete" }))
        })
    }

    /// Records for each waiting player how many party members aren't connected.
    pub(super) fn count_parties(&mut self, census: &Census) {
        let mut missing = HashMap::new();
        for (user, entry) in &self.by_user {
            if let Some(party) = &entry.party
                && !entry.has_finished()
                && is_connected(census, user)
            {
                let count = missing.entry(party.clone()).or_insert(party.size);
                *count = count.saturating_sub(1);
            }
        }

        for (user, entry) in &mut self.by_user {
            let party = entry.party.as_ref().filter(|_| entry.stage == Stage::Waiting);
            let count = party.and_then(|party| missing.get(party)).copied().unwrap_or(0);
            if entry.party_missing != count {
                entry.party_missing = count;
                self.changed.insert(user.clone());
            }
        }
    }

    pub(super) fn status(&self, user: &str) -> Option<Status> {
        let entry = self.by_user.get(user)?;
        let waited = entry.changed_at.unwrap_or(self.now).saturating_sub(entry.entered_at);
        Some(Status {
            stage: entry.stage,
            room: entry.room.clone(),
            entered_at_ms: entry.entered_at.as_millis().try_into().unwrap_or(u64::MAX),
            waited_secs: waited.as_secs().try_into().unwrap_or(u32::MAX),
            party_missing: entry.party_missing,
            delayed_by: self.delays.get(user).map(|delayed| delayed.by),
        })
    }

    pub(super) fn has_finished(&self, user: &str) -> bool {
        self.by_user.get(user).is_some_and(Entry::has_finished)
    }

    pub(super) fn finished_users(&self) -> impl Iterator<Item = &String> {
        self.by_user.iter().filter(|(_, entry)| entry.has_finished()).map(|(user, _)| user)
    }

    /// Starts a tick.
    pub(super) fn handle_members(&mut self, now: Duration, census: &Census) {
        let previous = std::mem::replace(&mut self.now, now);
        let expired = self.delays.extract_if(.., |_, delayed| delayed.until <= now);
        self.changed.extend(expired.map(|(user, _)| user));

        // Give up on matches that never respond. Their seats expired long ago.
        let silent = self.matches.iter().filter(|(_, found)| found.due_at + SEAT_TIME <= now);
        for key in silent.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.handle_lost(&key);
        }

        let mut gone = Vec::new();
        for (user, entry) in &mut self.by_user {
            entry.changed_at.get_or_insert(previous);
            if census.contains_key(user.as_str()) {
                entry.seen_at = now;
            } else if entry.stage != Stage::Found && entry.seen_at + RETURN_TIME <= now {
                gone.push(user.clone());
            }
        }
        for user in gone {
            self.remove(&user);
        }
    }

    /// Whether time alone would change nothing but the waiting times. Ask at the end of a tick.
    pub(super) fn is_settled(&self, is_exclusive: bool) -> bool {
        let is_waiting = |entry: &Entry<T>| entry.stage == Stage::Waiting && entry.seen_at == self.now;
        self.delays.is_empty()
            && !self.has_open_questions(is_exclusive)
            && self.by_user.values().all(is_waiting)
    }

    /// Starts a tick of a [settled](Self::is_settled) queue whose members are the same, and updates the last
    /// tick's tickets.
    pub(super) fn handle_idle_tick(&mut self, now: Duration, tickets: &mut [Ticket<T>]) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.now, now));
        for ticket in tickets {
            ticket.waited += elapsed;
        }
        for entry in self.by_user.values_mut() {
            entry.seen_at = now;
        }
    }

    /// Each unstarted match, with the users who must have entered it by now. After its deadline, that is
    /// everyone. Before, it is those who have declined or left the queue.
    pub(super) fn checks(&self) -> Vec<(String, Vec<String>)> {
        let has_left = |user: &String, key: &String| match self.by_user.get(user) {
            Some(entry) if entry.room.as_ref() == Some(key) => entry.seen_at + RETURN_TIME <= self.now,
            _ => true,
        };
        let mut checks = Vec::new();
        for (key, Match { users, due_at, .. }) in &self.matches {
            let due = users.iter().filter(|user| *due_at <= self.now || has_left(user, key));
            checks.push((key.clone(), due.cloned().collect()));
        }
        checks
    }

    /// The connected users' tickets, longest waiting first. An incomplete party gets none.
    pub(super) fn tickets(&self, census: &Census, is_exclusive: bool) -> Vec<Ticket<T>> {
        // A new search must wait until the match that its user declined is canceled.
        let lined_up: BTreeSet<&String> = self.matches.values().flat_map(|found| &found.users).collect();
        let mut tickets = Vec::new();
        let mut parties = BTreeMap::new();
        let new = || Ticket { players: Vec::new(), waited: Duration::ZERO };

        for (user, entry) in &self.by_user {
            let is_taken = lined_up.contains(user) || (is_exclusive && !entry.is_free);
            let is_available = is_connected(census, user) && !self.delays.contains_key(user);
            if entry.stage != Stage::Waiting || is_taken || !is_available {
                continue;
            }

            let mut ticket = entry.party.as_ref().and_then(|party| parties.remove(party)).unwrap_or_else(new);
            ticket.players.push(Player { user: user.clone(), data: entry.data.clone() });
            ticket.waited = ticket.waited.max(self.now.saturating_sub(entry.entered_at));
            match &entry.party {
                Some(party) if ticket.players.len() < usize::from(party.size) => {
                    drop(parties.insert(party, ticket));
                }
                _ => tickets.push(ticket),
            }
        }

        tickets.sort_by_key(|ticket| std::cmp::Reverse(ticket.waited));
        tickets
    }

    /// The user whose search began last.
    pub(super) fn newest<'a>(&self, users: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        users.max_by_key(|user| self.by_user.get(*user).map(|entry| entry.entered_at))
    }

    /// Withholds the ticket of a user who may open no room. The user's party waits too, and learns why.
    pub(super) fn handle_limited(&mut self, payer: &str) {
        let party = self.by_user.get(payer).and_then(|entry| entry.party.clone());
        let friends = party.map(|party| self.users_of(&party)).unwrap_or_default();
        for user in friends.into_iter().chain([payer.to_owned()]) {
            self.delay(user, Delayed { by: Delay::Rooms, until: self.now + LIMITED_PAUSE });
        }
    }

    pub(super) fn handle_node_full(&mut self, users: &[String]) {
        for user in users {
            self.delay(user.clone(), Delayed { by: Delay::NodeFull, until: self.now });
        }
    }

    fn delay(&mut self, user: String, delayed: Delayed) {
        self.changed.insert(user.clone());
        self.delays.insert(user, delayed);
    }

    pub(super) fn handle_opened(&mut self, now: Duration, key: String, users: Vec<String>) {
        for user in &users {
            if let Some(entry) = self.by_user.get_mut(user) {
                entry.stage = Stage::Found;
                entry.room = Some(key.clone());
                self.changed.insert(user.clone());
            }
        }
        self.matches.insert(key, Match { users, due_at: now + SEAT_TIME, is_missing: false });
    }

    pub(super) fn handle_progress(&mut self, key: &str, progress: &Progress) {
        match progress {
            Progress::Gathering => {}
            Progress::Started => self.finish(key, Stage::Started),
            Progress::Cancelled { missed_by } => {
                for user in missed_by {
                    self.settle(user, key, Stage::Missed);
                }
                self.handle_lost(key);
            }
        }
    }

    /// A check didn't find the match's room. The match counts as lost only the second time, because it may
    /// have been played already, with its start notification still in flight.
    pub(super) fn handle_missing(&mut self, key: &str) {
        if self.matches.get_mut(key).is_some_and(|found| std::mem::replace(&mut found.is_missing, true)) {
            self.handle_lost(key);
        }
    }

    /// Returns the match's players to the queue.
    fn handle_lost(&mut self, key: &str) {
        self.finish(key, Stage::Waiting);
    }

    fn finish(&mut self, key: &str, stage: Stage) {
        for user in self.matches.remove(key).into_iter().flat_map(|found| found.users) {
            self.settle(&user, key, stage);
        }
    }

    /// Moves the user from `Found` to `stage`, but only if their current search found this match.
    fn settle(&mut self, user: &str, key: &str, stage: Stage) {
        if let Some(entry) = self.by_user.get_mut(user)
            && entry.room.as_deref() == Some(key)
        {
            entry.stage = stage;
            self.changed.insert(user.to_owned());
            if stage != Stage::Started {
                entry.room = None;
            }
        }
    }
}

fn is_connected(census: &Census, user: &str) -> bool {
    census.get(user) == Some(&true)
}

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self {
            by_user: BTreeMap::new(),
            matches: BTreeMap::new(),
            now: Duration::ZERO,
            delays: BTreeMap::new(),
            changed: BTreeSet::new(),
            by_party: None,
        }
    }
}
