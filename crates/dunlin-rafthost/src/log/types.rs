//! The log's identity and configuration, and the data it writes and recovers.

use std::fmt;

use dunlin_rafthttp::raftpb::{Entry, HardState, SnapshotMetadata};

/// A log's identity. Stored in every segment, so a log in the wrong directory is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(clippy::exhaustive_structs, reason = "callers create it")]
pub struct Identity {
    /// ID of the cluster.
    pub cluster_id: u64,
    /// ID of the member.
    pub member_id: u64,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {:x} of cluster {:x}", self.member_id, self.cluster_id)
    }
}

/// Configuration of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogConfig {
    /// Size in bytes at which the log rolls over to a new segment. The last frame may extend past it.
    pub segment_len: u64,
}

impl Default for LogConfig {
    fn default() -> Self {
        // Long enough that new segments are rare, short enough that a snapshot soon frees space.
        Self { segment_len: 16 << 20 }
    }
}

impl LogConfig {
    /// Sets the segment size.
    #[must_use]
    pub fn with_segment_len(mut self, segment_len: u64) -> Self {
        self.segment_len = segment_len;
        self
    }
}

/// Data written atomically: after a crash, either all or none of it is recovered. The snapshot mark is
/// applied before the entries.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::exhaustive_structs, reason = "callers create it")]
pub struct Batch<'a> {
    /// Contiguous entries. They replace all existing entries at or after the first one's index.
    pub entries: &'a [Entry],
    /// The new hard state.
    pub hard_state: Option<HardState>,
    /// Marks a durable snapshot covering all entries up to its index. If the log has an entry with this index
    /// and term, later entries are kept. Otherwise all entries are dropped, since they belong to a different
    /// history.
    pub snapshot: Option<&'a SnapshotMetadata>,
}

impl Batch<'_> {
    /// Whether there is nothing to write.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.hard_state.is_none() && self.snapshot.is_none()
    }
}

/// The log's contents when it was opened, all of which are durable.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Recovered {
    /// The last hard state; zeros if there was none.
    pub hard_state: HardState,
    /// The last snapshot mark; index 0 if there was none.
    pub snapshot: SnapshotMetadata,
    /// The contiguous entries following the mark.
    pub entries: Vec<Entry>,
    /// Number of bytes truncated from a torn final write, which was never acknowledged.
    pub cut: Option<u64>,
}
