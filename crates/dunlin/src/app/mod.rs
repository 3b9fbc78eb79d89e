//! The application: [`App`] builds it, and [`Node`] is a running one.
//!
//! - `builder.rs`: [`App`]. `config.rs`: limits and times. `page.rs`: pages on the client port. `hooks.rs`: hooks on the life of sessions.
//! - `start.rs`: how an application starts. `node.rs`: a running application. `health.rs`: its health checks.
//! - `stop.rs`: how it stops. `signals.rs`: the signals that stop it.
//! - `shared.rs`: settings and tables that all parts of a running application use. `stats.rs`: its counters.
//! - `calls.rs`: calls that the application makes itself.
//! - `admission.rs`, `welcome.rs`, `resume.rs`: admitting clients, the handshake response, and settings for sessions that can be resumed.
//! - `call_log.rs`, `client_log.rs`: log lines about calls and clients. `logged.rs`: those lines, for tests.
//! - `local/`: clients inside the process, for tests.

mod admission;
mod builder;
mod call_log;
mod calls;
mod client_log;
mod config;
mod health;
mod hooks;
mod local;
#[cfg(test)]
mod logged;
mod node;
mod page;
mod resume;
mod shared;
mod signals;
mod start;
mod stats;
mod stop;
mod welcome;

pub use admission::{Admission, Admitted, Refusal, UpgradeHeaders};
pub(crate) use admission::{Validate, Verdict};
pub use builder::App;
pub(crate) use call_log::{CallLog, Who, printable, who};
pub(crate) use calls::OwnCall;
pub use calls::{CallOptions, Cluster, NodeAnswer};
pub(crate) use client_log::ClientLog;
pub use config::GateConfig;
pub use health::NotReady;
pub(crate) use hooks::{Hooks, contain};
pub use local::{CallError, ConnectError, ExpectError, LocalClient, LocalEnd, Push};
#[cfg(test)]
pub(crate) use logged::lines_of;
pub use node::{Node, ServeError};
pub(crate) use resume::ResumeLimits;
pub use resume::{Resume, Resumed};
pub(crate) use shared::Shared;
pub use signals::StopSignals;
pub use start::StartError;
pub(crate) use start::unix_ms;
pub use stats::GateStats;
pub(crate) use stats::{Counter, ShardStats, Stats};
pub use stop::Stopped;
pub(crate) use welcome::{DictionaryFields, Wanted};
