//! Errors, grouped by what became of the request.

/// The result of a request to a group.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request failed. Each text names the operation and its cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request had no effect, and may succeed later: there is no quorum, or this member is overloaded.
    #[error("{0}")]
    Unavailable(String),
    /// The request had no effect, and is invalid or unsafe.
    #[error("{0}")]
    Rejected(String),
    /// The request may have taken effect, or still may, but at most once. Sending it again makes a new one.
    #[error("{0}; it may still take effect")]
    OutcomeUnknown(String),
    /// The command took effect. But this member skipped it by loading a snapshot, and those only keep outputs
    /// of up to 16 KiB.
    #[error("the command took effect, but its output is no longer available")]
    OutputLost,
    /// A subscriber has missed events, because it fell behind or this member loaded a snapshot. Read the
    /// state to catch up. The subscription continues.
    #[error("the subscriber has missed events")]
    EventsMissed,
    /// This member has stopped, or could not start. The request had no effect.
    #[error("{0}")]
    Stopped(String),
    /// This member has stopped, because its group has removed it. The request had no effect.
    #[error("this member was removed from its group")]
    Removed,
}

impl Error {
    /// Whether the request is sure to have changed nothing, so that it is safe to send again, to any member.
    #[must_use]
    pub const fn had_no_effect(&self) -> bool {
        !matches!(self, Self::OutcomeUnknown(_) | Self::OutputLost)
    }
}
