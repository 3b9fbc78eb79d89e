//! Registry errors, grouped by what the caller can do about them.

use dunlin_rafthost::node::NodeError;

use crate::store::{Compacted, MemberError, StoreError};
use dunlin_rafthost::driver::ChangeError;

/// Why a registry request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistryError {
    /// No leader was found before the deadline. A read has no effect, but a command may still be committed by
    /// a later leader.
    #[error("the registry is unreachable or has no leader")]
    NoLeader,
    /// The deadline passed, so a command's outcome is unknown. If retried with the same sequence number, it
    /// is applied only once.
    #[error("registry request timed out; its outcome is unknown")]
    TimedOut,
    /// Too many requests are pending on this member. The request had no effect and may succeed later.
    #[error("member overloaded: too many pending requests")]
    Overloaded,
    /// The command exceeds the maximum log entry size.
    #[error("a command of {len} bytes is over the limit of {len_max}")]
    TooLarge {
        /// Length of the command in bytes.
        len: usize,
        /// The limit that was exceeded.
        len_max: usize,
    },
    /// The store rejected the command, as it does on every member.
    #[error("the store rejected the command")]
    Store(#[from] StoreError),
    /// The state machine rejected the membership change.
    #[error("the state machine rejected the membership change")]
    Member(#[from] MemberError),
    /// The membership change is not safe.
    #[error("the membership change is not safe right now")]
    Change(#[from] ChangeError),
    /// The events that the watch needs next have been compacted.
    #[error("the watch's next events were compacted")]
    Compacted(#[from] Compacted),
    /// A remote member rejected the request, and other members would reject it as well.
    #[error("request rejected: {reason}")]
    Refused {
        /// The reason given by the member.
        reason: String,
    },
    /// A remote member sent a response that contains no valid result.
    #[error("malformed response from a registry member")]
    NoAnswer,
    /// This member has stopped.
    #[error("this member has stopped")]
    Stopped,
}

impl RegistryError {
    /// Whether the same request may succeed later. A command must be retried with the same sequence number,
    /// since it may already have been applied.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::NoLeader
                | Self::TimedOut
                | Self::Overloaded
                | Self::Change(ChangeError::OneAtATime | ChangeError::Overloaded)
        )
    }
}

impl From<NodeError> for RegistryError {
    fn from(error: NodeError) -> Self {
        match error {
            NodeError::NoLeader | NodeError::Unproposed => Self::NoLeader,
            NodeError::TimedOut => Self::TimedOut,
            NodeError::Overloaded => Self::Overloaded,
            NodeError::Member(error) => Self::Member(error),
            NodeError::Change(error) => Self::Change(error),
            NodeError::Stopped => Self::Stopped,
        }
    }
}
