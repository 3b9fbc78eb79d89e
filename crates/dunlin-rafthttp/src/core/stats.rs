//! Append statistics that use etcd's names and JSON format but avoid its invalid values.
//!
//! etcd reports an infinite rate, which is not valid JSON, when all requests in the window arrived at the
//! same time. It also reports 2⁶³ as the minimum latency of a follower that never responded. This module
//! omits a rate with no measured duration, just like a zero rate, and reports that latency as 0. The fields
//! are described in section "Statistics" of `crates/dunlin-rafthttp/docs/protocol.md` in the repository.
//!
//! - `stats/server.rs`: received and sent appends, and the current leader.
//! - `stats/leader.rs`: a leader's per-follower statistics.
//! - `stats/rate.rs`: rates over recent requests. `stats/text.rs`: time formatting.
//!
//! Invariants: all serialized numbers are finite, and memory is bounded by the size of the request window and
//! the number of followers.

mod leader;
mod rate;
mod server;
#[cfg(test)]
mod tests;
mod text;

pub use self::leader::{FollowerStats, LatencyStats, LeaderStats};
pub(crate) use self::server::ServerStats;
pub use self::server::{ServerRole, ServerStatsReport};
