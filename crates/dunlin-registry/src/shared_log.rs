//! A leaderless registry. A [`SharedLog`] totally orders the commands from all nodes, and each node applies
//! them to its own store. `dunlin-postgres` keeps such a log in a database.
//!
//! - `shared_log/registry.rs`: [`LogRegistry`](crate::LogRegistry), the application's handle.
//! - `shared_log/follower.rs`: the task that exchanges entries with the log, expires leases and saves images.
//! - `shared_log/replica.rs`: the store of one node. `shared_log/memory.rs`: a log for tests and simulations.
//!
//! Invariant: two nodes whose last entries have the same number and tag have applied the same commands.

mod follower;
mod memory;
pub(crate) mod registry;
mod replica;

use std::error::Error;
use std::fmt;

use bytes::Bytes;
use futures_util::future::BoxFuture;

pub use self::memory::MemoryLog;

/// A log that all nodes in a cluster append to. Each method is atomic and bounded by a timeout.
pub trait SharedLog: fmt::Debug + Send + Sync + 'static {
    /// Appends entries and returns those following `after`, the number and tag of the caller's last entry.
    /// The default [`Position`] precedes the first entry.
    ///
    /// Returns `None` without appending if that position is no longer in the log.
    ///
    /// # Errors
    ///
    /// [`SharedLogError`]. While the log is unwritable, even an exchange with no entries fails. After an
    /// error, the entries may have been appended, or may be appended later.
    fn exchange(
        &self,
        after: Position,
        entries: Vec<Entry>,
    ) -> BoxFuture<'_, Result<Option<Page>, SharedLogError>>;

    /// Returns the latest image and the position of its last entry, or `None` if no image has been saved.
    ///
    /// # Errors
    ///
    /// [`SharedLogError`].
    fn load_image(&self) -> BoxFuture<'_, Result<Option<(Position, Bytes)>, SharedLogError>>;

    /// Replaces the image and deletes the entries before the old image's position. Does nothing if `at` is
    /// not in the log, or if the existing image is at least as recent.
    ///
    /// # Errors
    ///
    /// [`SharedLogError`].
    fn save_image(&self, at: Position, image: Bytes) -> BoxFuture<'_, Result<(), SharedLogError>>;
}

/// Identifies an entry. Numbers are reused after the log is restored from an older state, but tags are not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Position {
    /// Entries are numbered consecutively, starting at 1.
    pub number: u64,
    /// A unique value chosen by the entry's writer.
    pub tag: u64,
}

impl Position {
    /// Creates a position from an entry's number and tag.
    #[must_use]
    pub const fn new(number: u64, tag: u64) -> Self {
        Self { number, tag }
    }
}

/// An entry of a [`SharedLog`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// See [`Position::tag`].
    pub tag: u64,
    /// An encoded [`Command`](crate::store::Command).
    pub command: Bytes,
}

impl Entry {
    /// Creates an entry.
    #[must_use]
    pub const fn new(tag: u64, command: Bytes) -> Self {
        Self { tag, command }
    }
}

/// The result of an [exchange](SharedLog::exchange).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The next entries, in order. A page ends no later than the entry that reaches
    /// [`LOG_PAGE_LEN_MAX`](crate::limits::LOG_PAGE_LEN_MAX). Before the end of the log, a page may only be
    /// empty if the exchange appended entries.
    pub entries: Vec<Entry>,
    /// Number of the last entry of the log.
    pub last: u64,
}

impl Page {
    /// Creates a page from a log whose final entry is number `last`.
    #[must_use]
    pub const fn new(entries: Vec<Entry>, last: u64) -> Self {
        Self { entries, last }
    }
}

/// Why a [`SharedLog`] call failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SharedLogError {
    /// The log is currently unreachable or unwritable.
    #[error(transparent)]
    Unavailable(Box<dyn Error + Send + Sync>),
    /// The settings or permissions need to be changed. A registry that has never reached its log fails its
    /// requests immediately. Otherwise it keeps retrying, since the log may be in the middle of a restore.
    #[error(transparent)]
    Rejected(Box<dyn Error + Send + Sync>),
}
