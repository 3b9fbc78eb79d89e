//! [`QueueOptions`]: one entry of a class's `queues`, and the rule that it stands for.

use dunlin_matchmaking::{Teams, Ticket, fill_by_rating};
use serde::Deserialize;

use crate::limits::PLAYERS_MAX;

const DEFAULT_RANGE: f64 = 50.0;
const DEFAULT_RANGE_PER_SECOND: f64 = 10.0;
/// The rule needs unsigned integers, so ratings are shifted by this much, and counted in thousandths. It is
/// also the limit in `js/queues.js`.
const RATING_MAX: f64 = 1e9;

/// `QueueOptions` of `js/dunlin.d.ts`.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct QueueOptions {
    teams: u16,
    pub(crate) team_size: u16,
    range: Option<f64>,
    range_per_second: Option<f64>,
}

impl Default for QueueOptions {
    fn default() -> Self {
        Self { teams: 2, team_size: 1, range: None, range_per_second: None }
    }
}

impl QueueOptions {
    /// Picks one match's teams. A party has the mean of its ratings.
    pub(crate) fn pick<'a>(&self, tickets: &'a [Ticket<f64>]) -> Option<Teams<'a, f64>> {
        let rating = |ticket: &Ticket<f64>| {
            let sum: f64 = ticket.players.iter().map(|player| player.data).sum();
            thousandths(sum / ticket.players.len() as f64 + RATING_MAX)
        };
        let growth = self.range_per_second.unwrap_or(DEFAULT_RANGE_PER_SECOND);
        let range = |ticket: &Ticket<f64>| {
            thousandths(growth.mul_add(ticket.waited.as_secs_f64(), self.range.unwrap_or(DEFAULT_RANGE)))
        };
        fill_by_rating(tickets, self.teams.into(), self.team_size.into(), rating, range)
    }

    /// Returns the first mistake in these options.
    pub(super) fn mistake(&self, max_clients: Option<usize>, has_rating: bool) -> Option<String> {
        let players = usize::from(self.teams) * usize::from(self.team_size);
        let max_clients = max_clients.unwrap_or(PLAYERS_MAX);
        let ranges = [self.range, self.range_per_second];

        if players == 0 {
            Some("`teams` and `teamSize` must be at least 1".to_owned())
        } else if players > max_clients {
            Some(format!("a match has {players} players, but `maxClients` is {max_clients}"))
        } else if ranges.iter().flatten().any(|range| *range < 0.0) {
            Some("`range` and `rangePerSecond` can't be negative".to_owned())
        } else if ranges.iter().any(Option::is_some) && !has_rating {
            Some("`range` and `rangePerSecond` need `static ratingOf(client, mode)`".to_owned())
        } else {
            None
        }
    }
}

fn thousandths(value: f64) -> u64 {
    (value * 1000.0).round() as u64
}
