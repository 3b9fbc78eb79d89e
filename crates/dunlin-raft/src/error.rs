//! Why the state machine refuses an input. A refused input never ends the process.

use dunlin_raftpb::{DecodeError, LogIndex, UnknownValue};

use crate::{ChangeError, ConfigError};

/// Why [`Raft::new`](crate::Raft::new) refuses to start a member.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration of the member is invalid.
    #[error("invalid Raft configuration")]
    Config {
        /// The cause.
        #[from]
        source: ConfigError,
    },
    /// The group that the snapshot names cannot exist.
    #[error("invalid group configuration in the recovered snapshot")]
    Group {
        /// The cause.
        #[from]
        source: ChangeError,
    },
    /// The recovered entries do not continue the snapshot without a gap, or their terms decrease.
    #[error("recovered log is inconsistent at index {index}")]
    Log {
        /// Index of the first entry that does not fit.
        index: LogIndex,
    },
    /// The recovered log lacks entries that were committed.
    #[error("recovered log ends at index {last_index}, before the committed index {commit}")]
    CommitBeyondLog {
        /// The committed index of the hard state.
        commit: u64,
        /// The last index of the log.
        last_index: LogIndex,
    },
}

/// Why an input was refused.
///
/// A refused message changed neither log nor commit, but its term may have been taken over.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    /// No leader is known, a transfer of leadership is in progress, or too much is uncommitted. The proposal may be made again.
    #[error("proposal dropped: no leader is accepting proposals")]
    ProposalDropped,
    /// The type has a meaning only within one member.
    #[error("message of a type that members never send to each other")]
    LocalMessage,
    /// A response of a member that is not in the configuration.
    #[error("response from unknown member {from}")]
    UnknownMember {
        /// The sender.
        from: u64,
    },
    /// An enumeration of the message or of an entry contains an unknown value.
    #[error("message contains an unknown value")]
    Unknown {
        /// The value.
        #[from]
        source: UnknownValue,
    },
    /// The data of a proposed configuration change cannot be decoded.
    #[error("proposed configuration change is malformed")]
    Change {
        /// The cause.
        #[from]
        source: DecodeError,
    },
    /// The group in a snapshot cannot exist.
    #[error("invalid group configuration in a snapshot")]
    Group {
        /// The cause.
        #[from]
        source: ChangeError,
    },
    /// The fields of the message contradict each other, or a number is over [`NUMBER_MAX`](crate::limits::NUMBER_MAX).
    #[error("inconsistent message: {reason}")]
    Inconsistent {
        /// The contradiction.
        reason: &'static str,
    },
    /// A leader has committed entries that this member acknowledged and no longer has. Its disk lost data.
    #[error("leader committed index {commit}, but the log ends at {last_index}: entries were lost")]
    CommitBeyondLog {
        /// The committed index of the message.
        commit: u64,
        /// The last index of the log.
        last_index: LogIndex,
    },
    /// A leader's entry differs from a committed one: members do not belong to the same group, or a disk lost data.
    #[error("leader's entry {index} differs from the committed one")]
    CommittedConflict {
        /// Index of the entry.
        index: LogIndex,
    },
}
