//! How often the checks of ranked matches had a case to decide.

use std::fmt;
use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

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
