//! Load for key-value stores: three members of dunlin's registry or of etcd, with the same gRPC load. Stores
//! with the routes of etcd's raftexample get that load over HTTP.
//!
//! - `registry/clients.rs`: the clients of both, with a common trait.
//! - `registry/requests.rs`: puts and gets. `registry/watches.rs`: many watchers of one key.

pub mod clients;
pub mod requests;
pub mod watches;

use crate::kernel::Meter;

/// Members and duration of a load.
#[derive(Debug, clap::Args)]
pub struct Target {
    /// The URLs of the members.
    #[arg(long, value_delimiter = ',')]
    pub members: Vec<String>,
    /// Process ids of the members.
    #[arg(long, value_delimiter = ',')]
    pub pids: Vec<u32>,
    /// Duration of the measurement.
    #[arg(long, default_value_t = 3000)]
    pub duration_ms: u64,
    /// Duration of the load before the measurement.
    #[arg(long, default_value_t = 1000)]
    pub warm_up_ms: u64,
}

impl Target {
    /// The members, in another order for each client.
    #[must_use]
    pub fn members_from(&self, client: usize) -> Vec<String> {
        let count = self.members.len();
        (0..count).filter_map(|n| self.members.get((client + n) % count).cloned()).collect()
    }

    /// Meters of all members.
    #[must_use]
    pub fn meters(&self) -> Vec<Meter> {
        self.pids.iter().map(|pid| Meter::new(*pid)).collect()
    }
}
