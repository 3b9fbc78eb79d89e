//! The nodes of a cluster: their records in the registry, and a copy of all records on every node.
//!
//! A node announces itself with a [`NodeRecord`] under a lease, so the record disappears when the node stops renewing it. The module works
//! with every implementation of [`Registry`](crate::Registry).
//!
//! - `nodes/record.rs`: the record. `nodes/table.rs`: the records of all nodes.
//! - `nodes/announce.rs`: keeps a node's own record. `nodes/watch.rs`: keeps the copy of all records.
//! - `nodes/report.rs`: what does not work for a node. `nodes/fitness.rs`: what it is fit for.
//! - `nodes/stop.rs`: asks a node to stop. `nodes/question.rs`: asks whether a node is alive.
//! - `nodes/missing.rs`: reports which nodes cannot reach each other. `nodes/removal.rs`: who removed a node.
//!
//! Invariants: the ID of a node identifies one process and is never used again; two nodes that are announced at the same time have
//! different numbers; while the registry cannot be reached, the last copy is kept.

use bytes::Bytes;

mod announce;
mod fitness;
mod missing;
mod question;
mod record;
mod removal;
mod report;
mod stop;
mod table;
mod watch;

pub use self::announce::{AnnounceError, Announced, Reporter, remove_earlier};
pub use self::missing::{MissingLink, missing_links, report_missing_links};
pub use self::question::Question;
pub use self::record::{NodeRecord, NodeRole, NodeState, RoomService};
pub use self::removal::removed_early;
pub use self::report::{FaultKind, NodeFault, NodeReport, RoomVersion};
pub use self::stop::{ask_to_stop, stop_asked};
pub use self::table::{NodeTable, key_of, named};
pub use self::watch::Nodes;

/// Whether a key belongs to one process of the cluster: its record, its number, its missing links, a
/// request to stop it, or the note of its removal.
pub(crate) fn is_of_process(key: &Bytes) -> bool {
    [RECORDS, NUMBERS, MISSING, STOPS, REMOVALS].iter().any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// Prefix of the keys of node records.
const RECORDS: &str = "nodes/";

/// Prefix of the keys of reserved numbers.
const NUMBERS: &str = "numbers/";

/// Prefix of the keys of missing-link reports.
const MISSING: &str = "missing/";

/// Prefix of the keys of stop requests.
const STOPS: &str = "stops/";

/// Prefix of the keys of removal notes.
const REMOVALS: &str = "removed-nodes/";
