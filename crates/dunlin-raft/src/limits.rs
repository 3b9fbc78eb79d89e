//! The crate's limits and the reasons for them.

use std::num::NonZeroU64;

/// The highest term or index that a message may contain. No log grows that long, and sums of two of them do
/// not overflow.
pub const NUMBER_MAX: u64 = 1 << 62;

/// Maximum number of read index requests that a leader holds while it confirms its leadership. Excess
/// requests are dropped as if the network had lost them. Members can retry, and one request can serve any
/// number of reads.
pub const READS_MAX: usize = 4096;

/// Default number of entries between a [`Replica`](crate::Replica)'s snapshots. It bounds the log in memory
/// and the replay after a restart, while snapshots stay rare.
pub const SNAPSHOT_INTERVAL_DEFAULT: NonZeroU64 = NonZeroU64::new(10_000).expect("it is not zero");
