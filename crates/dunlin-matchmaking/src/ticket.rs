//! Tickets and teams: the input and output of a queue's rule.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A user, together with your data about them, such as a rating.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Player<T> {
    /// The player's user ID.
    pub user: String,
    /// The data passed to [`Queue::add`](crate::Queue::add).
    pub data: T,
}

impl<T> Player<T> {
    /// Creates a player for [`Lineup::replace`](crate::Lineup::replace).
    pub fn new(user: impl Into<String>, data: T) -> Self {
        Self { user: user.into(), data }
    }
}

/// A single player or a complete party. A ticket's players always end up on the same team.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Ticket<T> {
    /// The players, sorted by user ID. Never empty.
    pub players: Vec<Player<T>>,
    /// How long the earliest of these players has waited.
    pub waited: Duration,
}

/// The teams of one match. A game without teams uses a single team.
pub type Teams<'a, T> = Vec<Vec<&'a Ticket<T>>>;

/// Friends who wait together. Each of them enters the queue with an equal value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Party {
    /// A name that only the friends have, of up to 128 bytes.
    pub id: String,
    /// Number of players. The party waits until all are there.
    pub size: u16,
}

impl Party {
    /// Creates a party of `size` players.
    #[must_use]
    pub fn new(id: impl Into<String>, size: u16) -> Self {
        Self { id: id.into(), size }
    }
}

/// Fills `count` teams of exactly `size` players without splitting a party, or returns `None`.
///
/// Each team takes the largest parties that can complete it, and the earliest tickets of each size, so the
/// first ticket may be left out. To respect rating ranges and waiting order with parties, use
/// [`fill_by_rating`](crate::fill_by_rating) or [`fill_around`](crate::fill_around).
pub fn fill_teams<'a, T>(
    tickets: impl IntoIterator<Item = &'a Ticket<T>>,
    count: usize,
    size: usize,
) -> Option<Teams<'a, T>> {
    let mut pool = tickets.into_iter().collect();
    (0..count).map(|_| take_team(&mut pool, size, size)).collect()
}

/// Takes tickets that total exactly `free` players, none larger than `party_len_max`, or takes nothing.
fn take_team<'a, T>(
    pool: &mut Vec<&'a Ticket<T>>,
    free: usize,
    party_len_max: usize,
) -> Option<Vec<&'a Ticket<T>>> {
    if free == 0 {
        return Some(Vec::new());
    }
    for len in (1..=free.min(party_len_max)).rev() {
        let Some(index) = pool.iter().position(|ticket| ticket.players.len() == len) else { continue };
        let ticket = pool.remove(index);
        if let Some(mut team) = take_team(pool, free - len, len) {
            team.insert(0, ticket);
            return Some(team);
        }
        pool.insert(index, ticket);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn teams_are_filled_exactly_also_where_the_order_of_arrival_would_fail() {
        let fill = |parties: &[usize], size| {
            let player = Player { user: String::new(), data: () };
            let ticket = |len: &usize| Ticket { players: vec![player.clone(); *len], waited: Duration::ZERO };
            let tickets: Vec<_> = parties.iter().map(ticket).collect();
            let lens = |team: &Vec<&Ticket<()>>| team.iter().map(|ticket| ticket.players.len()).collect();
            fill_teams(&tickets, 2, size).map(|teams| teams.iter().map(lens).collect::<Vec<Vec<_>>>())
        };
        assert_eq!(fill(&[1, 1, 2, 2], 3), Some(vec![vec![2, 1], vec![2, 1]]));
        assert_eq!(fill(&[1, 3, 5, 3], 3), Some(vec![vec![3], vec![3]]));
        assert_eq!(fill(&[3, 2, 2, 4], 4), Some(vec![vec![4], vec![2, 2]]));
        assert_eq!(fill(&[2, 2, 2], 3), None);
    }
}
