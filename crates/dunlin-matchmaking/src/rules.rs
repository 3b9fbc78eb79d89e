//! Building blocks for a queue's rule. They respect rating ranges and waiting order, even with parties.
//!
//! Invariants: the anchor is always in its match. Of all ticket sets that fill the teams, the earliest wins.
//! Read next: `rules/packing.rs`, which fits party sizes into teams.

mod packing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::packing::{Packer, Supply};
use crate::ticket::{Teams, Ticket};

/// Fills `count` teams of `size` players with similarly rated tickets, or returns `None` if none match.
///
/// The *anchor* is the first ticket that can form a match with tickets whose `rating` is within its `range`.
/// [`fill_around`] then picks the teams. This takes O(n log n) time for n tickets, even if none match.
pub fn fill_by_rating<T>(
    tickets: &[Ticket<T>],
    count: usize,
    size: usize,
    rating: impl Fn(&Ticket<T>) -> u64,
    range: impl Fn(&Ticket<T>) -> u64,
) -> Option<Teams<'_, T>> {
    let rated: Vec<(u64, &Ticket<T>)> = tickets.iter().map(|ticket| (rating(ticket), ticket)).collect();
    let mut ratings_by_len: BTreeMap<usize, Vec<u64>> = BTreeMap::new();
    for (rating, ticket) in &rated {
        ratings_by_len.entry(ticket.players.len()).or_default().push(*rating);
    }
    for ratings in ratings_by_len.values_mut() {
        ratings.sort_unstable();
    }

    let mut packer = Packer::new(count, size);
    rated.iter().find_map(|&(own, anchor)| {
        let range = range(anchor);
        let low = own.saturating_sub(range);
        let high = own.saturating_add(range);

        // Whether a match exists depends only on the ticket count per size, so count before scanning.
        let counts = ratings_by_len.iter().map(|(len, ratings)| {
            let below = ratings.partition_point(|rating| *rating < low);
            (*len, ratings.partition_point(|rating| *rating <= high) - below)
        });
        let mut supply = packer.supply(counts);
        packer.require(&mut supply, anchor.players.len())?;

        let in_range = rated.iter().filter(|(rating, _)| (low..=high).contains(rating));
        fill_around(anchor, in_range.map(|(_, ticket)| *ticket), count, size)
    })
}

/// Fills `count` teams of `size` players with `anchor` and some of the `candidates`, without splitting a
/// party. Returns `None` if that is impossible.
///
/// Earlier candidates take priority: one is skipped only if the teams can't be completed with it and those
/// already chosen. `candidates` may include the anchor.
pub fn fill_around<'a, T>(
    anchor: &'a Ticket<T>,
    candidates: impl IntoIterator<Item = &'a Ticket<T>>,
    count: usize,
    size: usize,
) -> Option<Teams<'a, T>> {
    let others: Vec<_> = candidates.into_iter().filter(|other| !std::ptr::eq(*other, anchor)).collect();
    let mut counts = BTreeMap::from([(anchor.players.len(), 1_usize)]);
    for other in &others {
        *counts.entry(other.players.len()).or_default() += 1;
    }

    let mut packer = Packer::new(count, size);
    let mut supply: Vec<Supply> = packer.supply(counts);
    let mut plan = packer.require(&mut supply, anchor.players.len())?;
    let mut chosen = vec![anchor];
    for other in others {
        if let Some(next) = packer.require(&mut supply, other.players.len()) {
            plan = next;
            chosen.push(other);
        }
    }

    let mut take = |len: usize| {
        let index = chosen.iter().position(|ticket| ticket.players.len() == len)?;
        Some(chosen.remove(index))
    };
    plan.into_iter().map(|team| team.into_iter().map(&mut take).collect::<Option<Vec<_>>>()).collect()
}

/// Gives a closure a rule's signature, so that you can store it in a variable. Without this, Rust can't infer
/// that the teams borrow from the tickets.
///
/// ```
/// use dunlin_matchmaking::{Ticket, as_rule, fill_teams};
///
/// let team_size = 3;
/// let mut rule = as_rule(|tickets: &[Ticket<u64>]| fill_teams(tickets, 2, team_size));
/// assert!(rule(&[]).is_none());
/// ```
pub const fn as_rule<T, F>(rule: F) -> F
where
    F: for<'a> FnMut(&'a [Ticket<T>]) -> Option<Teams<'a, T>>,
{
    rule
}
