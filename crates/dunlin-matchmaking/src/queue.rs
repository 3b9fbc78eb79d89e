//! [`Queue`]: players waiting for a match. This file makes the calls, and `queue/entries.rs` decides.
//!
//! Invariant: a call's effect is recorded only after its response, so an aborted tick corrupts no entry.

mod entries;

use std::collections::BTreeSet;

use dunlin::service::OpeningCharge;
use dunlin::{Error, Left, Result, Room, Rooms, Session};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

pub(crate) use self::entries::Lookup;
use self::entries::{Census, Entries};
use crate::calls::{explain_opening, in_time, is_node_full, mistake, new_key, reason, service_of};
use crate::current::CurrentMatch;
use crate::limits::MATCHES_PER_TICK_MAX;
use crate::lineup::{LineupCall, LineupStart, LineupState, Progress, Step};
use crate::ticket::{Party, Player, Teams, Ticket};

/// Players waiting for a match. Store it in one of your rooms, and it moves with that room. `T` is your data
/// about a player, such as a rating.
///
/// Call [`add`](Self::add) when a player enters, [`tick`](Self::tick) periodically, and
/// [`handle`](Self::handle) when a match starts. Return [`status`](Self::status) from a `#[synced]` method. A
/// player keeps waiting while any of the user's sessions is a member of the room.
///
/// The queue [marks](Room::mark_changed_for) each member whose status changes. So if the room has no other
/// parts, [`Room::use_manual_sync`] spares it from recomputing every status after each call.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Queue<T> {
    entries: Entries<T>,
    /// The matches' route, cached from the last tick on this node.
    #[serde(skip)]
    route: Option<String>,
    /// Set if nothing has happened since the last tick.
    #[serde(skip, default = "Option::default")]
    idle: Option<Idle<T>>,
}

/// What the next tick of an idle queue reuses, so that only the rule looks at each player.
#[derive(Debug)]
struct Idle<T> {
    members_version: u64,
    tickets: Vec<Ticket<T>>,
}

#[derive(Clone, Copy)]
pub(crate) struct Opening<'a> {
    pub(crate) route: &'a str,
    /// Whether the players are claimed in [`CurrentMatch`].
    pub(crate) is_exclusive: bool,
    /// The routes of other queues' matches, as far as they are known.
    pub(crate) other_routes: &'a [String],
}

struct NewMatch<T> {
    key: String,
    teams: Vec<Vec<Player<T>>>,
    charge: Option<OpeningCharge>,
}

enum NotOpened {
    Failed(Error),
    /// No node has space for these users' match.
    NodeFull(Vec<String>),
    /// One of these users is in another match, or a claim failed with this error.
    Unclaimed(Vec<String>, Option<Error>),
}

/// What a player sees of the queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "QueueStatus"))]
#[non_exhaustive]
pub struct Status {
    /// How far the player has come.
    pub stage: Stage,
    /// Key of the match to enter, in the stages `found` and `started`.
    pub room: Option<String>,
    /// When the search began, on the room's clock. For a live timer, subtract it from the handle's `now()`.
    #[serde(default)]
    pub entered_at_ms: u64,
    /// Seconds from the entry to the last change of this status. It stands still while the player waits.
    pub waited_secs: u32,
    /// Number of players that the player's party still lacks.
    pub party_missing: u16,
    /// Why the player's match can't open yet. The player keeps waiting, and the queue retries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delayed_by: Option<Delay>,
}

/// Why a match can't open yet. The names are the reasons of the corresponding errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "QueueDelay"))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Delay {
    /// No node has space for another room.
    NodeFull,
    /// The player, or the player's address, has opened too many rooms in the last minute.
    Rooms,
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
    /// All players have entered the match. The player is removed from the queue. In an exclusive queue, this
    /// can also be a match that the user has got in another search.
    Started,
    /// The player has not entered the match in time or has declined, and is removed from the queue.
    Missed,
}

impl<T: Clone + Serialize + Send + Sync> Queue<T> {
    /// Adds a user. Call it in the room's enter handler. A user who is already queued keeps their waiting
    /// time and any match that was found.
    ///
    /// # Errors
    ///
    /// Code 400 if the party's size is zero or its ID exceeds 128 bytes. Code 409 with the reason
    /// `party_complete` if the party is already complete without this user.
    pub fn add(&mut self, room: &Room, user: &str, data: T, party: Option<Party>) -> Result<()> {
        let count = |party: &Party| self.entries.count_missing(user, party, |friend| is_member(room, friend));
        let missing = party.as_ref().map(count);
        self.entries.add(room.age(), user, data, party.zip(missing.transpose()?));
        self.publish_changes(room);
        Ok(())
    }

    /// Same as [`add`](Self::add), with a lookup that has just run outside the room.
    pub(crate) fn add_looked_up(
        &mut self,
        room: &Room,
        Player { user, data }: Player<T>,
        party: Option<Party>,
        lookup: Option<Lookup>,
    ) -> Result<()> {
        // For a known user, the queue may have opened or canceled a match since the lookup.
        let is_new = self.entries.status(&user).is_none();
        self.add(room, &user, data, party)?;
        if is_new && let Some(lookup) = lookup {
            self.entries.handle_lookup(room.age(), &user, lookup);
            self.publish_changes(room);
        }
        Ok(())
    }

    /// Removes the players of a match that has started. Give the queue a `#[request(internal)]` that does
    /// only this, and pass that route to [`Lineup::enter`](crate::Lineup::enter).
    pub fn handle(&mut self, room: &Room, start: &LineupStart) {
        self.entries.handle_progress(&start.key, &Progress::Started);
        let changed = self.publish_changes(room);
        remove_users(room, changed.iter().filter(|user| self.entries.has_finished(user)));
    }

    /// Ends a user's search with the stage `missed`, and removes the user's sessions from the room. A later
    /// [`add`](Self::add) starts a new search.
    ///
    /// If a match was found, it is canceled, and its other players resume waiting immediately. Entering the
    /// match's room counts as accepting it, so it is then canceled only if the player leaves before the
    /// start.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future early, the next tick cancels the match.
    pub async fn decline(&mut self, room: &Room, rooms: &Rooms, user: &str) {
        let found = self.entries.decline(user);
        remove_users(room, [user]);
        let (Some(key), Some(route)) = (found, &self.route) else { return };
        // If this fails, the next tick retries the check and reports the error.
        if let Ok(progress) = check(rooms, route, &key, vec![user.to_owned()]).await {
            self.entries.handle_progress(&key, &progress);
            self.publish_changes(room);
        }
    }

    /// Call this in the room's `#[left]` hook. It [declines](Self::decline) when a user's last session closes
    /// its tied handle or enters another queue of the service. A lost connection doesn't decline.
    ///
    /// # Cancel safety
    ///
    /// Same as `decline`.
    pub async fn handle_left(&mut self, room: &Room, rooms: &Rooms, session: &Session, why: Left) {
        let Some(user) = session.uid() else { return };
        if matches!(why, Left::Released | Left::Changed | Left::LoggedOut) && !is_member(room, &user) {
            self.decline(room, rooms, &user).await;
        }
    }

    /// Returns a member's status, for use in a `#[synced]` method.
    #[must_use]
    pub fn status(&self, session: &Session) -> Status {
        session.uid().and_then(|user| self.entries.status(&user)).unwrap_or_default()
    }

    /// Checks on the matches that haven't started, and forms new ones. Call it about once a second.
    ///
    /// `rule` receives the tickets of all connected players, longest waiting first, and returns one match's
    /// teams. It is called again with the remaining tickets until it returns `None`. `route` is the match's
    /// route that calls [`Lineup::handle`](crate::Lineup::handle).
    ///
    /// # Errors
    ///
    /// Any error from `route`. If a match can't be opened, its players keep waiting. Code 500 for a setup
    /// mistake, or if `rule` returns no tickets or the same ticket twice; the error's cause explains it. A
    /// [`Delay`] is no error, and appears in the players' status instead.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future early, the next tick continues. A match that no player has seen times out.
    pub async fn tick(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        route: &str,
        rule: impl for<'a> FnMut(&'a [Ticket<T>]) -> Option<Teams<'a, T>>,
    ) -> Result<()> {
        self.run_tick(room, rooms, Opening { route, is_exclusive: false, other_routes: &[] }, rule).await
    }

    /// Same as [`tick`](Self::tick), but never gives a user a second match, across all queues that use this
    /// method. You must register [`CurrentMatch`].
    ///
    /// A user who is in another match gets no ticket. Once that match starts, the user's search ends with the
    /// stage `started` and that match's key. A match that this queue opened before a crash is `found` again.
    ///
    /// # Errors
    ///
    /// Same as `tick` and [`CurrentMatch::find`]. The affected players keep waiting.
    ///
    /// # Cancel safety
    ///
    /// Same as `tick`.
    pub async fn tick_exclusive(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        route: &str,
        rule: impl for<'a> FnMut(&'a [Ticket<T>]) -> Option<Teams<'a, T>>,
    ) -> Result<()> {
        self.run_tick(room, rooms, Opening { route, is_exclusive: true, other_routes: &[] }, rule).await
    }

    pub(crate) async fn run_tick(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        opening: Opening<'_>,
        rule: impl for<'a> FnMut(&'a [Ticket<T>]) -> Option<Teams<'a, T>>,
    ) -> Result<()> {
        self.route = Some(opening.route.to_owned());
        let outcome = self.advance(room, rooms, opening, rule).await;
        self.publish_changes(room);
        outcome
    }

    async fn advance(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        opening: Opening<'_>,
        rule: impl for<'a> FnMut(&'a [Ticket<T>]) -> Option<Teams<'a, T>>,
    ) -> Result<()> {
        let members_version = room.members_version();
        let mut checked = Ok(());
        let (mut tickets, is_settled) = match self.idle.take() {
            Some(mut idle) if idle.members_version == members_version => {
                self.entries.handle_idle_tick(room.age(), &mut idle.tickets);
                (idle.tickets, true)
            }
            _ => {
                let (census, outcome) = self.update_entries(room, rooms, opening).await;
                checked = outcome;
                let is_settled = self.entries.is_settled(opening.is_exclusive);
                (self.entries.tickets(&census, opening.is_exclusive), is_settled)
            }
        };

        let matches = form_matches(&mut tickets, rule)?;
        if is_settled && matches.is_empty() {
            self.idle = Some(Idle { members_version, tickets });
        }
        checked.and(self.open_matches(room, rooms, opening, matches).await)
    }

    /// Brings the entries up to date with the members and the matches. An error doesn't interrupt that, so
    /// that one unreachable room doesn't stall the whole queue.
    async fn update_entries(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        opening: Opening<'_>,
    ) -> (Census, Result<()>) {
        let mut census = take_census(room);
        self.entries.handle_members(room.age(), &census);

        // Check first, so that the players of a canceled match can be rematched in this tick.
        let mut checked = Ok(());
        if self.entries.has_open_questions(opening.is_exclusive) {
            checked = self.check_matches(rooms, opening.route).await;
            if opening.is_exclusive {
                checked = checked.and(self.look_up_users(room, rooms, opening.route).await);
            }
            // Players may have left during those calls.
            census = take_census(room);
        }

        remove_users(room, self.entries.finished_users());
        self.entries.count_parties(&census);
        (census, checked)
    }

    /// Marks the members whose status has changed, and returns their users.
    fn publish_changes(&mut self, room: &Room) -> BTreeSet<String> {
        let users = self.entries.take_changed();
        if !users.is_empty() {
            self.idle = None;
        }

        for member in users.iter().flat_map(|user| room.members_of_uid(user)) {
            room.mark_changed_for(&member);
        }
        users
    }

    async fn check_matches(&mut self, rooms: &Rooms, route: &str) -> Result<()> {
        let checks = self.entries.checks();
        let mut calls = Vec::new();
        let mut outcome = Ok(());
        for (key, due) in &checks {
            calls.push(check(rooms, route, key, due.clone()));
        }
        let responses = join_all(calls).await;
        for ((key, _), response) in checks.iter().zip(responses) {
            match response {
                Ok(progress) => self.entries.handle_progress(key, &progress),
                Err(error) if error.code() == Error::NOT_FOUND => self.entries.handle_missing(key),
                // The match may be waiting in the store. If it is gone, it times out.
                Err(error) if is_node_full(&error) => {}
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    async fn look_up_users(&mut self, room: &Room, rooms: &Rooms, route: &str) -> Result<()> {
        let users = self.entries.lookups();
        let mut calls = Vec::new();
        let mut outcome = Ok(());
        for user in &users {
            calls.push(in_time(look_up(rooms, route, room.key(), user)));
        }
        let responses = join_all(calls).await;
        for (user, response) in users.iter().zip(responses) {
            match response {
                Ok(current) => self.entries.handle_lookup(room.age(), user, current),
                Err(error) if is_node_full(&error) => {
                    self.entries.handle_node_full(std::slice::from_ref(user));
                }
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    async fn open_matches(
        &mut self,
        room: &Room,
        rooms: &Rooms,
        opening: Opening<'_>,
        matches: Vec<Vec<Vec<Player<T>>>>,
    ) -> Result<()> {
        let mut calls = Vec::new();
        for teams in matches {
            let key = new_key();
            // The last player to arrive has caused the match. So one who keeps declining pays for it.
            let players = teams.iter().flatten().map(|player| player.user.as_str());
            let payer = self.entries.newest(players).expect("`form_matches` rejects an empty match");

            match charge(rooms, room.members_of_uid(payer).last(), opening.route, &key) {
                Ok(charge) => {
                    calls.push(open_match(rooms, room.key(), opening, NewMatch { key, teams, charge }));
                }
                Err(error) if error.code() == Error::RATE_LIMITED => self.entries.handle_limited(payer),
                Err(error) => return Err(error),
            }
        }

        let mut outcome = Ok(());
        for opened in join_all(calls).await {
            match opened {
                Ok((key, users)) => self.entries.handle_opened(room.age(), key, users),
                Err(NotOpened::NodeFull(users)) => self.entries.handle_node_full(&users),
                Err(NotOpened::Failed(error)) => outcome = Err(error),
                Err(NotOpened::Unclaimed(users, error)) => {
                    // Look all of them up again: the others may be in the same match as the unclaimed user.
                    users.iter().for_each(|user| self.entries.handle_unclaimed(user));
                    outcome = error.map_or(outcome, Err);
                }
            }
        }
        outcome
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { entries: Entries::default(), route: None, idle: None }
    }
}

fn take_census(room: &Room) -> Census {
    let mut census = Census::with_capacity(room.count());
    for member in room.members() {
        if let Some(user) = member.uid() {
            // Detached sessions keep their place, but get no match that they might be unable to enter.
            *census.entry(user).or_default() |= !member.is_detached();
        }
    }
    census
}

fn is_member(room: &Room, user: &str) -> bool {
    !room.members_of_uid(user).is_empty()
}

fn remove_users(room: &Room, users: impl IntoIterator<Item: AsRef<str>>) {
    for member in users.into_iter().flat_map(|user| room.members_of_uid(user.as_ref())) {
        // The final state has the match that the player goes to.
        room.remove_after_sync(&member);
    }
}

/// Finds a user's current match, and whether the queue with the key `queue` opened it through `route`.
pub(crate) async fn look_up(rooms: &Rooms, route: &str, queue: &str, user: &str) -> Result<Lookup> {
    let Some(current) = CurrentMatch::find(rooms, user).await? else { return Ok(Lookup::Free) };
    if current.has_started {
        return Ok(Lookup::Started(current.key));
    }
    if current.service != service_of(route) {
        return Ok(Lookup::Elsewhere);
    }
    let call = LineupCall::<()>(Step::Check { due: Vec::new(), player: None, queue: Some(queue.to_owned()) });
    let room = rooms.room(current.key.as_str());
    match room.call::<LineupState>(route, &call).await {
        Ok(_) => Ok(Lookup::Found(current.key)),
        Err(error) if error.code() == Error::NOT_FOUND => Ok(Lookup::Elsewhere),
        Err(error) => Err(error),
    }
}

/// Asks a match for its progress. This cancels the match if any `due` user hasn't entered.
async fn check(rooms: &Rooms, route: &str, key: &str, due: Vec<String>) -> Result<Progress> {
    let room = rooms.room(key);
    let call = LineupCall::<()>(Step::Check { due, player: None, queue: None });
    Ok(in_time(room.call::<LineupState>(route, &call)).await?.0)
}

/// Charges a match to a player, unless that player has just left or the application doesn't charge users.
fn charge(rooms: &Rooms, payer: Option<&Session>, route: &str, key: &str) -> Result<Option<OpeningCharge>> {
    let opener = payer.and_then(|session| rooms.clone().for_client(session).opener());
    let Some(opener) = opener else { return Ok(None) };
    rooms.charge_opening(opener, service_of(route), key).map(Some)
}

/// Returns the new match's key and users.
async fn open_match<T: Serialize>(
    rooms: &Rooms,
    queue: &str,
    Opening { route, is_exclusive, other_routes }: Opening<'_>,
    NewMatch { key, teams, charge }: NewMatch<T>,
) -> Result<(String, Vec<String>), NotOpened> {
    let mut users: Vec<String> = teams.iter().flatten().map(|player| player.user.clone()).collect();
    // Open before claiming: a claim whose match doesn't exist yet would look stale, and be taken over.
    let step = Step::Open { queue: queue.to_owned(), route: route.to_owned(), teams, is_exclusive };
    let room = rooms.room(key);
    if let Err(error) = in_time(room.call::<LineupState>(route, &LineupCall(step))).await {
        if let Some(charge) = charge {
            charge.handle_failure(&error);
        }
        return Err(match reason(&error) {
            _ if is_node_full(&error) => NotOpened::NodeFull(users),
            Some("full") => {
                let count = users.len();
                let cause = format!("`{route}` has no room for {count} players: raise its `members_max`");
                NotOpened::Failed(mistake(cause))
            }
            _ => NotOpened::Failed(explain_opening(route, error)),
        });
    }

    if is_exclusive {
        // Every queue claims in sorted order, so if two compete for the same users, one wins them all.
        users.sort_unstable();
        for user in &users {
            let claimed = CurrentMatch::claim(rooms, route, room.key(), user, other_routes).await;
            if !matches!(claimed, Ok(true)) {
                // Canceling frees the users claimed so far. If it fails, the match's timer does so later.
                check(rooms, route, room.key(), users.clone()).await.ok();
                return Err(NotOpened::Unclaimed(users.clone(), claimed.err()));
            }
        }
    }
    Ok((room.key().to_owned(), users))
}

fn form_matches<T: Clone>(
    tickets: &mut Vec<Ticket<T>>,
    mut rule: impl for<'a> FnMut(&'a [Ticket<T>]) -> Option<Teams<'a, T>>,
) -> Result<Vec<Vec<Vec<Player<T>>>>> {
    let mut matches = Vec::new();
    while matches.len() < MATCHES_PER_TICK_MAX
        && let Some(teams) = rule(tickets)
    {
        let players =
            |team: &Vec<&Ticket<T>>| team.iter().flat_map(|ticket| ticket.players.clone()).collect();
        let teams: Vec<Vec<Player<T>>> = teams.iter().map(players).collect();

        let users: BTreeSet<&String> = teams.iter().flatten().map(|player| &player.user).collect();
        if users.is_empty() || users.len() < teams.iter().flatten().count() {
            let cause = "a queue's rule returned a match with no tickets or a duplicate ticket";
            return Err(mistake(cause.to_owned()));
        }

        tickets.retain(|ticket| !ticket.players.iter().any(|player| users.contains(&player.user)));
        matches.push(teams);
    }
    Ok(matches)
}
