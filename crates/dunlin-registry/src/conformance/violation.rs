//! [`Violation`]: why a claim is false.

use std::fmt::Debug;
use std::time::Duration;

use tokio::time::timeout;

use crate::error::RegistryError;

/// How long to wait for an expected event.
pub(super) const SOON: Duration = Duration::from_secs(20);

/// Why a claim is false.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// A request failed unexpectedly.
    #[error("{what} failed")]
    Fails {
        /// The request.
        what: &'static str,
        /// The underlying error.
        source: RegistryError,
    },
    /// A value differs from what was expected.
    #[error("{what}: found {seen}, expected {expected}")]
    Differs {
        /// Name of the value.
        what: &'static str,
        /// The actual value.
        seen: String,
        /// The expected value.
        expected: String,
    },
    /// A statement is false.
    #[error("assertion failed: {what}")]
    DoesNotHold {
        /// The statement.
        what: &'static str,
    },
    /// An expected event did not happen in time.
    #[error("timed out waiting for {what}")]
    TooLate {
        /// The event.
        what: &'static str,
    },
    /// The claim did not finish within [`CLAIM_TIMEOUT`](super::CLAIM_TIMEOUT).
    #[error("the claim timed out")]
    Endless,
}

/// Checks that `seen` equals `expected`.
pub(super) fn same<T: PartialEq + Debug>(what: &'static str, seen: T, expected: T) -> Result<(), Violation> {
    if seen == expected {
        return Ok(());
    }
    // Megabyte-sized values would make the message unreadable.
    let text = |value: T| format!("{value:.200?}").chars().take(500).collect();
    Err(Violation::Differs { what, seen: text(seen), expected: text(expected) })
}

/// Checks that a statement is true.
pub(super) const fn holds(what: &'static str, does: bool) -> Result<(), Violation> {
    if does { Ok(()) } else { Err(Violation::DoesNotHold { what }) }
}

/// Checks that a request was rejected with this error.
pub(super) fn rejected<T: Debug>(
    what: &'static str,
    done: Result<T, RegistryError>,
    expected: impl Into<RegistryError>,
) -> Result<(), Violation> {
    same(what, done.map(|done| format!("{done:?}")), Err(expected.into()))
}

/// Converts the failure of a request that must succeed into a [`Violation`].
pub(super) trait Done<T> {
    fn done(self, what: &'static str) -> Result<T, Violation>;
}

impl<T> Done<T> for Result<T, RegistryError> {
    fn done(self, what: &'static str) -> Result<T, Violation> {
        self.map_err(|source| Violation::Fails { what, source })
    }
}

/// Waits for an event that must happen soon.
pub(super) async fn soon<T>(what: &'static str, coming: impl Future<Output = T>) -> Result<T, Violation> {
    within(SOON, what, coming).await
}

/// Like [`soon`], but with a custom timeout.
pub(super) async fn within<T>(
    limit: Duration,
    what: &'static str,
    coming: impl Future<Output = T>,
) -> Result<T, Violation> {
    timeout(limit, coming).await.map_err(|_| Violation::TooLate { what })
}
