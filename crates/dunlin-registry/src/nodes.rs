//! A cluster's node records, stored in the registry and mirrored on every node.
//!
//! A node announces itself with a [`NodeRecord`] under a lease, so the record disappears when the node stops
//! renewing it. The module works with every implementation of [`Registry`](crate::Registry).
//!
//! - `nodes/record.rs`: the record. `nodes/table.rs`: the records of all nodes.
//! - `nodes/features.rs`: every feature that a record can list. `nodes/protocol.rs`: the number that all
//!   nodes of a cluster share.
//! - `nodes/announce.rs`: maintains a node's own record. `nodes/watch.rs`: keeps the local copy of all
//!   records up to date.
//! - `nodes/report.rs`: a node's faults. `nodes/fitness.rs`: which work it is fit (healthy enough) for.
//! - `nodes/stop.rs`: asks a node to stop. `nodes/question.rs`: asks whether a node is alive.
//! - `nodes/missing.rs`: reports which nodes cannot reach each other. `nodes/removal.rs`: who removed a node.
//!
//! Invariants: a node ID identifies one process and is never reused; concurrently announced nodes have
//! distinct numbers; the last copy of the records is kept while the registry is unreachable.

use bytes::Bytes;

mod announce;
pub mod features;
mod fitness;
mod missing;
mod protocol;
mod question;
mod record;
mod removal;
mod report;
mod stop;
mod table;
mod watch;

pub use self::announce::{AnnounceError, Announced, Reporter, remove_previous};
pub use self::missing::{MissingLink, missing_links, report_missing_links};
pub use self::protocol::{PROTOCOL, ProtocolMismatch, find_mismatch};
pub use self::question::Question;
pub use self::record::{NodeRecord, NodeRole, NodeState, RoomService};
pub use self::removal::removed_early;
pub use self::report::{FaultKind, NodeFault, NodeReport, RoomVersion};
pub use self::stop::{KnownStops, ask_to_stop, ask_to_stop_after, mark_stopping, stop_asked};
pub use self::table::{NodeTable, key_of, named};
pub use self::watch::Nodes;

/// Whether a key belongs to a single node process: its record, number, missing links, stop request or removal
/// note.
pub(crate) fn is_of_process(key: &Bytes) -> bool {
    [RECORDS, NUMBERS, MISSING, STOPS, REMOVALS].iter().any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// Key prefix for node records.
const RECORDS: &str = "nodes/";

/// Key prefix for reserved numbers.
const NUMBERS: &str = "numbers/";

/// Key prefix for missing-link reports.
const MISSING: &str = "missing/";

/// Key prefix for stop requests.
const STOPS: &str = "stops/";

/// Key prefix for removal notes.
const REMOVALS: &str = "removed-nodes/";
