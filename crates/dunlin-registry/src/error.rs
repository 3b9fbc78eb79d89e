//! Errors of the registry, by what the caller can do about them.

use crate::driver::ChangeError;
use crate::store::{Compacted, MemberError, StoreError};

/// Why a registry request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistryError {
    /// No leader was known until the deadline. A read had no effect; a command may still be committed by a later leader.
    #[error("the registry is unreachable or has no leader")]
    NoLeader,
    /// The deadline passed. The outcome of a command is unknown; sent again with the same number, it is applied once.
    #[error("registry request timed out; its outcome is unknown")]
    TimedOut,
    /// Too many requests are pending on this member. The request had no effect and may succeed later.
    #[error("member overloaded: too many pending requests")]
    Overloaded,
    /// The command is longer than an entry of the log may be.
    #[error("a command of {len} bytes is over the limit of {len_max}")]
    TooLarge {
        /// Length of the command in bytes.
        len: usize,
        /// The limit in force.
        len_max: usize,
    },
    /// The store rejects the command, on every member alike.
    #[error("the store rejected the command")]
    Store(#[from] StoreError),
    /// The state machine rejects the change of members.
    #[error("the state machine rejected the membership change")]
    Member(#[from] MemberError),
    /// The change of members is not safe.
    #[error("the membership change is not safe right now")]
    Change(#[from] ChangeError),
    /// The events at which the watch continues were compacted.
    #[error("the watch's next events were compacted")]
    Compacted(#[from] Compacted),
    /// A remote member rejected the request, and other members would reject it as well.
    #[error("request rejected: {reason}")]
    Refused {
        /// Reason that the member gave.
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
    /// Whether the same request may succeed later. A command must be sent again with the same number, since it may have been applied.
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
