//! The playground that the `dev` command runs: a web page with an application's routes, simulated clients,
//! and fault injection. Knows nothing of the node's settings, which `dev/` translates.
//!
//! ```text
//! page ─▶ this process ─ simulated clients ─┐
//!                             real clients ─┴─▶ proxy ─▶ nodes, as child processes
//! ```
//!
//! Everything the page shows about a client comes from packets passing through the proxy, so real and
//! simulated clients are treated alike.
//!
//! Invariants: every listener is on a loopback address; signals go only to processes that this one has
//! started, and none of them outlives it.
//!
//! - Startup and shutdown: `options.rs`, `run.rs`. Processes: `nodes.rs`, `process.rs`, `types.rs`,
//!   and `child.rs`, which runs inside a node and sends the messages in `report.rs`. The nodes share the room
//!   store in `store.rs`. `sources.rs` tells when a node that is down is worth another start.
//! - Traffic: `simulated.rs` runs the clients, `proxy.rs` relays their connections, and `packets.rs` decodes
//!   them. `observed.rs` tracks one client, using `replicas.rs` and `subscriptions.rs`, and emits the events
//!   in `event.rs`. `world.rs` stores it all.
//! - Faults: `faults.rs` injects them, and `account.rs` summarizes each.
//! - The page: `http.rs` defines its routes, `view.rs` its data, and `actions.rs` its actions. Its files
//!   are in `page/`.
#![cfg_attr(
    not(all(feature = "http-services", feature = "scripts")),
    expect(dead_code, reason = "only HTTP services report exchanges, and only scripts report edits")
)]

mod account;
mod actions;
mod child;
mod event;
mod faults;
mod http;
mod nodes;
mod observed;
mod options;
mod packets;
mod process;
mod proxy;
mod replicas;
mod report;
mod run;
mod simulated;
mod sources;
mod store;
mod subscriptions;
mod types;
mod view;
mod world;

#[cfg(feature = "scripts")]
pub(crate) use self::child::Edits;
pub(crate) use self::child::{Child, Reporter};
pub(crate) use self::options::{Options, Project};
#[cfg(feature = "http-services")]
pub(crate) use self::report::Exchange;
pub(crate) use self::report::Ports;
pub(crate) use self::run::run;
pub(crate) use self::sources::Sources;
