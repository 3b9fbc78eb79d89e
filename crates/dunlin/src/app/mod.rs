//! The application: [`App`] builds it, and [`Node`] is a running one. The top layer: no other module imports it.
//!
//! - `builder.rs`: [`App`]. `extension.rs`: parts that other crates add. `start.rs`: how an application starts. `node.rs`: a running application. `health.rs`: its health checks.
//! - `stop.rs`: how it stops. `signals.rs`: the signals that stop it. `shards.rs` and `room_threads.rs`: its threads. `blocked.rs` logs code that blocks one.
//! - `cluster/`: the application as one node of a cluster.
//! - `local/`: clients inside the process, for tests.

mod blocked;
mod builder;
#[cfg(feature = "cluster")]
mod cluster;
#[cfg(feature = "schema")]
mod document;
mod extension;
mod health;
mod local;
mod node;
mod room_threads;
mod shards;
mod signals;
mod start;
mod stop;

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
