//! The application: [`App`] builds it, and [`Node`] runs it. This is the top layer: no other module imports
//! it.
//!
//! - Setup: `builder.rs`, `parts.rs`, `extension.rs` for other crates, and `cluster/` for cluster nodes.
//! - Lifecycle: `start.rs`, `node.rs`, `health.rs`, `stop.rs` and `signals.rs`. `exposure.rs` decides what
//!   a node skips in development and tests.
//! - Threads: `shards.rs`, `room_threads.rs`, and `blocked.rs`, which logs code that blocks one.
//!   `runtimes.rs` decides when they end, and `utilization.rs` samples how busy they are.
//! - Tools: `local/` is the in-process test client, `for_tests.rs` is where our own tests start, and
//!   `document.rs` generates the API document.

mod blocked;
mod blocking_work;
mod builder;
#[cfg(feature = "cluster")]
mod cluster;
#[cfg(feature = "schema")]
mod document;
mod exposure;
mod extension;
mod for_tests;
mod health;
mod local;
mod node;
mod parts;
mod room_threads;
mod runtimes;
mod shards;
mod signals;
mod start;
mod stop;
mod utilization;

pub use builder::App;
#[cfg(feature = "cluster")]
pub use cluster::{LinkState, TestCluster};
#[cfg(feature = "schema")]
pub use document::ApiDocument;
pub use extension::Extension;
pub use local::{CallError, ConnectError, ExpectError, LocalClient, LocalEnd, Push};
pub use node::{Node, ServeError};
pub use shards::Shards;
pub use signals::StopSignals;
pub use start::StartError;
pub use stop::Stopped;
