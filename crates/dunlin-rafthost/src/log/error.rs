//! Log errors, grouped by what the caller can do about them.

use std::{fmt, io};

use super::name::SegmentName;
use super::types::Identity;
use dunlin_rafthttp::raftpb::LogIndex;

/// Why an operation on the log failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The disk is full. The log is unchanged, and the call can be retried once space is available.
    #[error("no space left on the disk for {file}")]
    Full {
        /// The file being extended or created.
        file: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The batch is inconsistent with the log, which is a bug in the caller. Nothing was written.
    #[error("the batch does not continue the log")]
    Batch(#[source] BatchError),
    /// The log belongs to another cluster or member. Nothing was changed.
    #[error("the log belongs to {found}, not to {expected}")]
    OtherIdentity {
        /// The identity passed by the caller.
        expected: Identity,
        /// Identity in the log.
        found: Identity,
    },
    /// The log is corrupt in a way that a crash can't explain. Replace the member or repair the log manually.
    #[error("{file} is damaged at byte {offset}: {what}")]
    Damaged {
        /// Name of the file.
        file: String,
        /// Byte offset of the corruption.
        offset: u64,
        /// The kind of corruption.
        what: Damage,
    },
    /// The disk failed, so the member must stop. After a failed sync, the disk's contents are unknown, and a
    /// retry wouldn't reveal them.
    #[error("cannot {step} {file}")]
    Disk {
        /// Operation that failed.
        step: Step,
        /// The file name. For a directory operation, this is the file that changed.
        file: String,
        /// The underlying error.
        source: io::Error,
    },
    /// A previous operation failed. The member must stop.
    #[error("the log rejects writes after a previous disk failure")]
    Poisoned,
}

impl LogError {
    /// Whether the call can be retried later on the same log.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Full { .. })
    }

    pub(super) fn damaged(name: SegmentName, offset: usize, what: Damage) -> Self {
        Self::Damaged { file: name.to_string(), offset: offset as u64, what }
    }
}

/// An operation on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// List the files.
    List,
    /// Read a file.
    Read,
    /// Create a file.
    Create,
    /// Append to a file.
    Append,
    /// Rewrite the last frame of a file.
    Rewrite,
    /// Make the content of a file durable.
    Sync,
    /// Truncate a file.
    Truncate,
    /// Remove a file.
    Remove,
    /// Make the creation or removal of a file durable.
    SyncDirectory,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::List => "list",
            Self::Read => "read",
            Self::Create => "create",
            Self::Append => "append to",
            Self::Rewrite => "rewrite the end of",
            Self::Sync => "sync",
            Self::Truncate => "truncate",
            Self::Remove => "remove",
            Self::SyncDirectory => "sync the directory after changing",
        })
    }
}

/// How a batch is inconsistent with the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BatchError {
    /// Entries are missing before the first one.
    #[error("the batch begins at entry {index}, but the log ends at entry {last_index}")]
    Gap {
        /// Index of the first entry in the batch.
        index: LogIndex,
        /// Last index of the log.
        last_index: LogIndex,
    },
    /// The entries' indexes are not contiguous.
    #[error("entry {index} is not followed by the next index")]
    NotContiguous {
        /// Index of the entry before the gap.
        index: LogIndex,
    },
    /// The entry is part of a snapshot, and therefore committed.
    #[error("entry {index} is covered by the snapshot mark {mark}")]
    Covered {
        /// Index of the first entry in the batch.
        index: LogIndex,
        /// Index of the snapshot mark.
        mark: u64,
    },
    /// The snapshot mark is older than the current one.
    #[error("the snapshot mark {index} is older than the current one at {mark}")]
    MarkBehind {
        /// Index of the new mark.
        index: LogIndex,
        /// Index of the current mark.
        mark: u64,
    },
    /// The batch is too long for one frame.
    #[error("a batch of {len} bytes is over the limit of {len_max}")]
    TooLong {
        /// Length of the encoded batch in bytes.
        len: usize,
        /// The limit in bytes.
        len_max: usize,
    },
}

/// The kind of corruption found in a log file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    /// A file has the segment extension but an invalid name.
    #[error("invalid segment name")]
    Name,
    /// The segment before this one is missing.
    #[error("the preceding segment {sequence:016x} is missing")]
    MissingSegment {
        /// Number of the missing segment.
        sequence: u64,
    },
    /// Two segments have the same number.
    #[error("another segment has the same number")]
    DuplicateSegment,
    /// The header doesn't match this segment.
    #[error("invalid segment header, or unknown format version")]
    SegmentHeader,
    /// The segment has no complete frame, but must have had one for the preceding segments to be removed.
    #[error("the first frame is incomplete, but segments before it were removed")]
    NoFirstFrame,
    /// The header of a frame is neither valid nor all zeros.
    #[error("frame header checksum mismatch")]
    HeaderChecksum,
    /// A frame's payload has changed, although none of its sectors are missing.
    #[error("frame payload checksum mismatch")]
    PayloadChecksum,
    /// A frame's padding contains nonzero bytes.
    #[error("invalid frame padding")]
    Padding,
    /// A frame is out of sequence.
    #[error("found frame {number} instead of frame {expected}")]
    FrameNumber {
        /// Number of the frame.
        number: u32,
        /// The next number in the sequence.
        expected: u32,
    },
    /// A frame is incomplete in a segment that is not the last.
    #[error("incomplete frame in a segment that is not the last")]
    TornInside,
    /// A frame is incomplete but is followed by another, so it must once have been complete.
    #[error("incomplete frame, followed by frame {number} at byte {offset}")]
    FrameFollows {
        /// Number of the following frame.
        number: u32,
        /// Offset of the following frame.
        offset: u64,
    },
    /// A frame's payload is malformed despite a valid checksum.
    #[error("malformed frame payload")]
    Payload,
    /// A segment's first frame is missing the segment's initial state.
    #[error("the first frame does not contain the log's identity")]
    NoStart,
    /// A frame other than the first contains the segment's initial state.
    #[error("a frame other than the first contains the log's identity")]
    StartInside,
    /// A segment's initial state doesn't match the previous segment's final state.
    #[error("the segment does not continue from the previous one")]
    StartDiffers,
    /// A frame's batch is inconsistent with the preceding frames.
    #[error("the frame does not continue the log")]
    Misfit(#[source] BatchError),
    /// Entries are missing after the snapshot mark.
    #[error("the entries from {from} up to {to} are missing")]
    MissingEntries {
        /// Index of the first missing entry.
        from: u64,
        /// Index of the first existing entry.
        to: u64,
    },
}
