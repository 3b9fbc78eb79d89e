//! Matchmaking: seats in any fitting room, and queues that form matches by a rule of the application.
//!
//! The guide is `docs/matchmaking.md` in the repository. This crate uses only the public interface of
//! `dunlin`, and clients need nothing but `request` and `sync`.
//!
//! - `matchmaker.rs`: [`Matchmaker`], the room that hands out the seats of a service.
//! - `queue.rs`: [`Queue`], a field of the room in which players wait. `ticket.rs`: what its rule works with.
//! - `rules.rs`: functions for a rule that keep ranges and waiting order with parties.
//! - `lineup.rs`: [`Lineup`], a field of the match, which decides whether all players have come.
//! - `current.rs`: [`CurrentMatch`], the room that knows a user's match. `party.rs`: [`PartyRoom`].
//! - State machines without IO or clock: `matchmaker/vacancies.rs`, `queue/entries.rs`.
//! - `calls.rs`: calls to the rooms of a game. `limits.rs` has all limits.

/// The guide, whose examples are compiled as tests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/matchmaking.md")]
mod guide {}

mod calls;
mod current;
mod limits;
mod lineup;
mod matchmaker;
mod party;
mod queue;
mod rules;
mod ticket;

pub use self::current::{CurrentMatch, MatchInfo};
pub use self::lineup::{Lineup, LineupCall, LineupStart, LineupState};
pub use self::matchmaker::Matchmaker;
pub use self::party::{PartyRoom, PartySearch, PartyStatus};
pub use self::queue::{Queue, Stage, Status};
pub use self::rules::{as_rule, fill_around, fill_by_rating};
pub use self::ticket::{Party, Player, Teams, Ticket, fill_teams};
