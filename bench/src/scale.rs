//! Costs at growing sizes. A run measures one case at one size, and prints a JSON line.
//!
//! - `scale/server.rs`: the gate under test, a process of its own. `scale/gate.rs` starts it and sends requests to it.
//! - `scale/others.rs`: a few other clients that send requests continuously and measure their delays.
//! - `scale/crowd.rs`: many sessions. `scale/groups.rs`: groups and their members. `scale/single.rs`: routes and timers.
//! - `scale/channels.rs`: many channels. `scale/keys.rs`: the registry. `scale/nodes.rs`: a cluster.

mod channels;
mod crowd;
mod gate;
mod groups;
mod keys;
mod nodes;
mod others;
pub mod server;
mod single;

use std::io::Write;
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use crate::report::float;

/// The measured cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Case {
    /// Open sessions: processor time of the gate and memory for each.
    Sessions,
    /// Sessions of different users whose connections are closed at once: processor time of the gate for each.
    Cut,
    /// Sessions of one user whose connections are closed at once: processor time of the gate for each.
    CutOfOneUser,
    /// Clients whose connections are closed at once, and that connect again: time until all are back, divided by their number.
    Return,
    /// Sessions whose connections are closed at once, and that wait for their clients: processor time of the gate and memory for each.
    Detached,
    /// Groups, while metrics and the cluster page are read: time to create one, and its memory.
    Groups,
    /// One session in many groups: time to leave one of them. The delays of others are measured while the session ends.
    Memberships,
    /// Members of one group: processor time of the gate for each delivery of a broadcast.
    Members,
    /// Members that never read, among a hundred that do: processor time of the gate for each delivery to the others.
    SlowReaders,
    /// Channels with one member: processor time of the gate to open one, and its memory.
    Channels,
    /// Stop of a node whose channels, with 10 items each, move to another one: its duration, divided by their number.
    ChannelsMove,
    /// The same with 100 items each.
    HistoriesMove,
    /// Channels whose members have left: processor time of the gate to end one, and its memory that later channels do not reuse.
    ChannelsEnd,
    /// Routes in the dictionary: processor time of the gate for a handshake.
    Routes,
    /// Timers of the application: time to start one, and its memory.
    Timers,
    /// Keys of the registry, written by 64 clients: time and memory for each.
    Keys,
    /// Restart of a member with many keys: time until it acknowledges a write, divided by their number.
    Restart,
    /// Watches of other keys: time of a put.
    Watches,
    /// Leases: time to grant one, and its memory. The delays of others are measured while all leases exist.
    Leases,
    /// Nodes of a cluster: time until a new one is connected to all others.
    Nodes,
}

/// Result of a run. The [`Case`] defines what is counted.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Cost {
    /// Microseconds for each.
    pub us_each: f64,
    /// Bytes of resident memory for each.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_each: Option<f64>,
    /// The longest time that another client waited for a response meanwhile, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub others_max_ms: Option<f64>,
    /// Number of channels and matches that did not move in time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<usize>,
}

impl Cost {
    fn new(total: Duration, count: usize) -> Self {
        Self { us_each: total.as_secs_f64() * 1e6 / float(count.max(1) as u64), ..Self::default() }
    }

    fn with_bytes(self, before: u64, after: u64, count: usize) -> Self {
        Self { bytes_each: Some(crate::report::growth_per(before, after, count as u64)), ..self }
    }

    fn with_others(self, waited_max: Duration) -> Self {
        Self { others_max_ms: Some(waited_max.as_secs_f64() * 1e3), ..self }
    }
}

/// Runs a case and prints its cost as a JSON line.
///
/// # Errors
///
/// When a connection or the registry fails, or processor time cannot be read.
pub fn run(case: Case, size: usize) -> Result<()> {
    let cost = match case {
        Case::Sessions => crowd::sessions(size),
        Case::Cut => crowd::cut(size, |number| format!("user-{number}")),
        Case::CutOfOneUser => crowd::cut(size, |_| "guest".to_owned()),
        Case::Return => crowd::come_back(size),
        Case::Detached => crowd::detached(size),
        Case::Groups => groups::exist(size),
        Case::Memberships => groups::of_one_session(size),
        Case::Members => groups::broadcast(size),
        Case::SlowReaders => groups::broadcast_beside_slow_readers(size),
        Case::Channels => channels::open(size),
        Case::ChannelsMove => channels::hand_over(size, 10),
        Case::HistoriesMove => channels::hand_over(size, 100),
        Case::ChannelsEnd => channels::end(size),
        Case::Routes => single::routes(size),
        Case::Timers => single::timers(size),
        Case::Keys => keys::run(keys::put_all(size)),
        Case::Restart => keys::run(keys::restart(size)),
        Case::Watches => keys::run(keys::put_beside_watches(size)),
        Case::Leases => keys::run(keys::grant_leases(size)),
        Case::Nodes => keys::run(nodes::join(size)),
    }?;

    writeln!(std::io::stdout(), "{}", serde_json::to_string(&cost)?)?;
    Ok(())
}
