//! Matchmaking: join or create a room by filter, or wait in a queue that forms matches by your own rule.
//!
//! Start with the guide, `docs/matchmaking.md` in the repository. This crate uses only dunlin's public
//! interface, and clients need only `request` and `sync`.
//!
//! - [`Matchmaker`] (`matchmaker.rs`) reserves seats in a service's rooms.
//! - [`add_queue`] (`queue_room.rs`) adds a whole queue, and [`finish_match`] (`finish.rs`) records a result.
//! - [`Queue`] (`queue.rs`) stores the waiting players. Your rule turns their [`Ticket`]s into teams.
//! - [`fill_by_rating`] and [`fill_around`] (`rules.rs`) are building blocks for that rule.
//! - [`Lineup`] (`lineup.rs`) starts a match once all its players have entered, or cancels it.
//! - [`CurrentMatch`] (`current.rs`) tracks each user's match and seats.
//! - [`PartyRoom`] (`party.rs`) groups friends.
//! - `matchmaker/{vacancies,openings,breaker}.rs` and `queue/entries.rs` are state machines without I/O or a
//!   clock.
//! - `calls.rs` wraps calls to the game's rooms, and `limits.rs` defines all limits.

/// Compiles the guide's examples as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/matchmaking.md")]
mod guide {}

mod calls;
mod current;
mod finish;
mod limits;
mod lineup;
mod matchmaker;
mod party;
mod queue;
mod queue_room;
mod request;
mod rules;
mod ticket;

pub use self::current::{CurrentMatch, MatchInfo};
pub use self::finish::finish_match;
pub use self::lineup::{Lineup, LineupCall, LineupStart, LineupState};
pub use self::matchmaker::Matchmaker;
pub use self::party::{PartyRoom, PartySearch, PartyStatus};
pub use self::queue::{Delay, Queue, Stage, Status};
pub use self::queue_room::{QueueModes, QueueRules, add_queue};
pub use self::request::fits;
pub use self::rules::{as_rule, fill_around, fill_by_rating};
pub use self::ticket::{Party, Player, Teams, Ticket, fill_teams};
