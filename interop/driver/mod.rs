//! `cargo xtask interop`: dunlin together with programs of other projects. `interop/README.md` explains the
//! claims.
//!
//! - `clients`: third-party clients of a gate, `clients.rs`.
//! - `raft`: messages between a member of dunlin's and etcd's rafthttp, `raft.rs`.
//! - `mixed`: whole Raft groups of both, `mixed.rs`.
//! - `core`: our Raft core beside etcd's library, `core.rs`.
//! - `upgrade`: voters of the previous release beside those of this tree, `upgrade.rs`.
//! - `registry`: a cluster of etcd's servers as the registry, `registry.rs`.
//! - `nano`: clusters with nodes of Go's nano, `nano.rs`.
//! - `metrics`: a node's metrics in Prometheus's parser, `metrics.rs`.

use anyhow::Result;

mod clients;
mod core;
mod etcd;
mod metrics;
mod mixed;
mod nano;
mod raft;
mod registry;
mod upgrade;

/// The interop run.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Interop {
    /// Run third-party clients against a gate.
    Clients(clients::ClientsArgs),
    /// Send messages between a member of dunlin's and etcd's rafthttp.
    Raft(raft::RaftArgs),
    /// Run Raft groups of two members of etcd's and one of dunlin's.
    Mixed(mixed::MixedArgs),
    /// Check the registry's conformance with three servers of etcd's, some of which are killed.
    Registry(registry::RegistryArgs),
    /// Run clusters with nodes of Go's nano.
    Nano(nano::NanoArgs),
    /// Parse a node's metrics with Prometheus's parser.
    Metrics(metrics::MetricsArgs),
    /// Compare our Raft core with etcd's library on random schedules of inputs.
    Core(core::CoreArgs),
    /// Replace the voters of a group of the previous release one by one, and back.
    Upgrade(upgrade::UpgradeArgs),
}

impl Interop {
    /// Runs it.
    ///
    /// # Errors
    ///
    /// When a claim fails, or a program is missing or does not build.
    pub(crate) fn run(&self) -> Result<()> {
        match self {
            Self::Clients(args) => clients::run(args),
            Self::Raft(args) => raft::run(args),
            Self::Mixed(args) => mixed::run(args),
            Self::Registry(args) => registry::run(args),
            Self::Nano(args) => nano::run(args),
            Self::Metrics(args) => metrics::run(args),
            Self::Core(args) => core::run(args),
            Self::Upgrade(args) => upgrade::run(args),
        }
    }
}
