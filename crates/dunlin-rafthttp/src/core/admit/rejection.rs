//! [`AdmitError`]: why a message does not reach Raft, and the status of the response.

use http::StatusCode;

use super::ConfigurationError;
use crate::core::MemberId;
use crate::limits::{COMMIT_JUMP_MAX, INDEX_MAX, TERM_JUMP_MAX};
use crate::raftpb::{DecodeError, LogIndex, MessageType, Term, UnknownValue};

/// Why a message was rejected. No correct member would send it to this one, and none of it reached Raft.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AdmitError {
    /// The author was removed from the group. It must be notified.
    #[error("member {from} has been permanently removed from the cluster")]
    Removed {
        /// Author of the message.
        from: MemberId,
    },
    /// The sender is not the author, and this message type is never forwarded.
    #[error("member {sender} sent a message in the name of member {from}")]
    InAnothersName {
        /// The claimed author.
        from: MemberId,
        /// Member that sent it.
        sender: MemberId,
    },
    /// The message is addressed to another member.
    #[error("message is addressed to member {to}")]
    NotForMe {
        /// The intended recipient.
        to: MemberId,
    },
    /// The message has no author.
    #[error("message of type {msg_type:?} has no sender")]
    NoSender {
        /// Type of the message.
        msg_type: MessageType,
    },
    /// The author is not a member, and only members may send this type.
    #[error("message of type {msg_type:?} from unknown member {from}")]
    UnknownPeer {
        /// Author of the message.
        from: MemberId,
        /// Type of the message.
        msg_type: MessageType,
    },
    /// The term is missing.
    #[error("message of type {msg_type:?} has no term")]
    NoTerm {
        /// Type of the message.
        msg_type: MessageType,
    },
    /// The message has a term, but its type must not have one.
    #[error("message of type {msg_type:?} has term {term}, but must not have one")]
    UnexpectedTerm {
        /// Type of the message.
        msg_type: MessageType,
        /// Term of the message.
        term: Term,
    },
    /// The term is further ahead than elections can explain.
    #[error("term {term} is more than {TERM_JUMP_MAX} ahead of the local term {local_term}")]
    TermJump {
        /// Term of the message.
        term: Term,
        /// Term of this member.
        local_term: Term,
    },
    /// An index exceeds [`INDEX_MAX`].
    #[error("index {index} is over the limit of {INDEX_MAX}")]
    IndexTooLarge {
        /// The index.
        index: LogIndex,
    },
    /// The number of entries is not allowed for this type.
    #[error("message of type {msg_type:?} has {entries} entries")]
    EntryCount {
        /// Type of the message.
        msg_type: MessageType,
        /// Number of entries.
        entries: usize,
    },
    /// An entry has an unknown type.
    #[error("entry {position} has an unknown type")]
    EntryType {
        /// Zero-based position of the entry.
        position: usize,
        /// The type.
        source: UnknownValue,
    },
    /// An append's indexes are not contiguous.
    #[error("entry {position} has index {index} instead of {expected}")]
    EntryIndex {
        /// Zero-based position of the entry.
        position: usize,
        /// Index of the entry.
        index: LogIndex,
        /// Index that follows the previous entry.
        expected: u64,
    },
    /// An entry's term is lower than the previous entry's, or higher than the append's.
    #[error("entry {position} has term {term}, which is not between {term_min} and {term_max}")]
    EntryTerm {
        /// Zero-based position of the entry.
        position: usize,
        /// Term of the entry.
        term: Term,
        /// The previous entry's term, and at least 1.
        term_min: u64,
        /// Term of the append.
        term_max: u64,
    },
    /// A proposed configuration change cannot be decoded.
    #[error("malformed configuration change in entry {position}")]
    Change {
        /// Zero-based position of the entry.
        position: usize,
        /// The underlying error.
        source: DecodeError,
    },
    /// A proposed configuration change contains an unknown value.
    #[error("unknown kind of configuration change in entry {position}")]
    ChangeType {
        /// Zero-based position of the entry.
        position: usize,
        /// The value.
        source: UnknownValue,
    },
    /// The position preceding the append is invalid: it lacks a term or an index, or its term is higher than
    /// the append's.
    #[error("append of term {term} follows the impossible position of index {index} and term {log_term}")]
    Place {
        /// Term of the append.
        term: Term,
        /// Index before its entries.
        index: LogIndex,
        /// Term of the entry at that index.
        log_term: Term,
    },
    /// The commit index is ahead of the entries by more than any log's length.
    #[error("commit {commit} is more than {COMMIT_JUMP_MAX} ahead of the append's last index {index_last}")]
    CommitJump {
        /// Commit index of the append.
        commit: u64,
        /// Index of its last entry.
        index_last: u64,
    },
    /// A heartbeat commits entries that this member does not have. A leader commits only what a member has
    /// acknowledged, so either the heartbeat is forged or this member has lost acknowledged entries.
    #[error("heartbeat commits index {commit}, but the local log ends at index {last_index}")]
    CommitBeyondLog {
        /// Commit index of the heartbeat.
        commit: u64,
        /// Last index of this member's log.
        last_index: LogIndex,
    },
    /// The snapshot's position is invalid: it lacks a term or an index, or its term is higher than the
    /// message's.
    #[error(
        "message of term {term} contains a snapshot with the impossible position of index {index} and term {snapshot_term}"
    )]
    SnapshotPlace {
        /// Term of the message.
        term: Term,
        /// Index of the snapshot.
        index: LogIndex,
        /// Term of the snapshot.
        snapshot_term: Term,
    },
    /// The configuration in a snapshot is invalid.
    #[error("invalid configuration in a snapshot")]
    Configuration {
        /// The underlying error.
        source: ConfigurationError,
    },
}

impl AdmitError {
    /// Returns the HTTP status to respond with if the message was posted.
    #[must_use]
    pub const fn status(&self) -> StatusCode {
        match self {
            // An etcd member that receives this status considers itself removed, so no other rejection may
            // use it.
            Self::Removed { .. } => StatusCode::FORBIDDEN,
            Self::InAnothersName { .. } => StatusCode::UNAUTHORIZED,
            _ => StatusCode::BAD_REQUEST,
        }
    }
}
