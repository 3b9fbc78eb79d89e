//! How often the checks had a case to decide.

use std::fmt;
use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

/// How much was checked.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Totals {
    /// Calls that returned a value.
    pub answers: u64,
    /// Pushes of the application.
    pub pushes: u64,
    /// Returns of clients to their sessions.
    pub resumes: u64,
    /// Times that a client was notified of a loss.
    pub notices: u64,
    /// Values that the store has accepted.
    pub saves: u64,
    /// Synchronized values that were equal to their room's.
    pub values: u64,
    /// Secrets in the bytes for clients; one for each owner and connection.
    pub secrets: u64,
    /// Items of the channel that clients have received.
    pub items: u64,
    /// Times that a client was notified of missing items.
    pub resets: u64,
    /// Received items that a client has sent.
    pub sent_items: u64,
    /// Items that the store has added.
    pub appends: u64,
    /// Logouts of users with a subscription.
    pub logouts: u64,
    /// Probes that had to end in time although a part was slow or half broken.
    pub probes: u64,
    /// Memberships that were followed from their first state to their removal or release.
    pub visits: u64,
    /// Items that the reader of Server-Sent Events has received.
    pub events: u64,
    /// Times that a nano client entered a room and responded to its push.
    pub plain_trips: u64,
    /// Times that a running gate disconnected a nano client, or ran the hook for its loss.
    pub plain_losses: u64,
    /// The checks of ranked matches.
    pub matches: MatchTotals,
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.answers += other.answers;
        self.pushes += other.pushes;
        self.resumes += other.resumes;
        self.notices += other.notices;
        self.saves += other.saves;
        self.values += other.values;

        self.secrets += other.secrets;
        self.items += other.items;
        self.resets += other.resets;
        self.sent_items += other.sent_items;
        self.appends += other.appends;

        self.logouts += other.logouts;
        self.probes += other.probes;
        self.visits += other.visits;
        self.events += other.events;
        self.plain_trips += other.plain_trips;
        self.plain_losses += other.plain_losses;
        self.matches += other.matches;
    }
}

/// How much was checked in ranked matches.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MatchTotals {
    /// Responses that waited for a save.
    pub confirmations: u64,
    /// Those of them that include the result of a round.
    pub results: u64,
    /// Rounds that a deadline has ended.
    pub deadlines: u64,
    /// Those of them for which the store has woken an empty room.
    pub wakes: u64,
    /// Handles that were closed with the last state.
    pub last_states: u64,
    /// Times that a player's state went back, and the player learned by how much.
    pub rollbacks: u64,
    /// Players who returned to their seats after a crash.
    pub rejoins: u64,
    /// Seats that were freed because their players did not return.
    pub expiries: u64,
    /// Searches of users who were in a running match.
    pub second_searches: u64,
    /// Declined matches that had to free the other player.
    pub declines: u64,
}

impl AddAssign for MatchTotals {
    fn add_assign(&mut self, other: Self) {
        self.confirmations += other.confirmations;
        self.results += other.results;
        self.deadlines += other.deadlines;
        self.wakes += other.wakes;
        self.last_states += other.last_states;
        self.rollbacks += other.rollbacks;
        self.rejoins += other.rejoins;
        self.expiries += other.expiries;
        self.second_searches += other.second_searches;
        self.declines += other.declines;
    }
}

impl fmt::Display for MatchTotals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { confirmations, results, deadlines, wakes, last_states, .. } = self;
        let Self { rollbacks, rejoins, expiries, second_searches, declines, .. } = self;
        write!(
            f,
            "{confirmations} confirmed saves ({results} of results), {deadlines} deadlines ({wakes} woken by \
             the store), {last_states} last states, {rollbacks} rollbacks, {rejoins} kept and {expiries} \
             expired seats, {second_searches} searches during a match and {declines} declines"
        )
    }
}
