//! State that all parts of a running application share. Start with [`AppContext`] in `shared.rs`.
//!
//! - Settings: `config.rs`, `resume.rs`, `hooks.rs`, and `admission.rs` for the validators of handshakes.
//! - Monitoring: `stats.rs`, `readiness.rs`, `call_log.rs`, `client_log.rs`, and `logged.rs` for tests.
//! - `calls.rs` makes server-side calls, `directory.rs` drives the directories, and `clock.rs` computes
//!   deadlines. `cluster.rs` is the interface to the cluster.

mod admission;
mod call_log;
mod calls;
mod client_log;
mod clock;
mod cluster;
mod config;
mod directory;
mod hooks;
#[cfg(test)]
mod logged;
mod readiness;
mod resume;
mod shared;
mod stats;

pub(crate) use admission::in_order;
pub use admission::{Admission, Admitted, Refusal, UpgradeHeaders};
pub(crate) use admission::{Validate, Verdict};
pub(crate) use call_log::{CallLog, Waited, Who, who};
pub use calls::{CallOptions, Cluster, NodeAnswer};
pub(crate) use calls::{OwnCall, decode_reply};
pub(crate) use client_log::ClientLog;
pub(crate) use clock::{deadline_in, ms, runtime_unix_ms, unix_ms, unix_us};
pub(crate) use cluster::{NodeCluster, SeatAnnouncement};
pub(crate) use config::EdgeLimits;
pub use config::GateConfig;
pub(crate) use directory::{Directory, DirectoryShell, run_timer};
pub(crate) use hooks::{Hooks, contain};
#[cfg(test)]
pub(crate) use logged::lines_of;
pub use readiness::NotReady;
pub(crate) use resume::Tokens;
pub use resume::{Resume, Resumed};
pub(crate) use resume::{ResumeLimits, ShardBlocked};
pub(crate) use shared::{AppContext, readable};
pub use stats::GateStats;
pub(crate) use stats::{Counter, ShardStats, Stats};
