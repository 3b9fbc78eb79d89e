//! A registry without a leader: a [`SharedLog`] puts the commands of all nodes in one order, and each node
//! applies them to a store of its own. `dunlin-postgres` keeps such a log in a database.
//!
//! - `shared_log/registry.rs`: [`LogRegistry`](crate::LogRegistry), the handle of programs.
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

/// A log to which all nodes of a cluster append. Each method is atomic, and ends within a time limit.
pub trait SharedLog: fmt::Debug + Send + Sync + 'static {
    /// Appends entries, and returns those after the caller's last one, whose number and tag are `after`.
    /// The default [`Position`] is the one before the first entry.
    ///
    /// Returns `None`, and appends nothing, if the log does not have that position any more.
    ///
    /// # Errors
    ///
    /// [`SharedLogError`], also without entries while the log cannot be written. The entries may have been
    /// appended, or may be appended later.
    fn exchange(
        &self,
        after: Position,
        entries: Vec<Entry>,
    ) -> BoxFuture<'_, Result<Option<Page>, SharedLogError>>;

    /// Returns the latest image with the position of its last entry; `None` before the first one.
    ///
    /// # Errors
    ///
    /// [`SharedLogError`].
    fn load_image(&self) -> BoxFuture<'_, Result<Option<(Position, Bytes)>, SharedLogError>>;

    /// Replaces the image, and deletes the entries before the position of the replaced one. Does nothing
    /// if the log does not have the position `at`, or has an image that is not older.
    ///
    /// # Errors
    ///
    /// [`SharedLogError`].
    fn save_image(&self, at: Position, image: Bytes) -> BoxFuture<'_, Result<(), SharedLogError>>;
}

/// Identifies an entry. A number is used again after the log was restored from an older state; a tag is not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Position {
    /// Entries are numbered from 1 on, without a gap.
    pub number: u64,
    /// Number that the writer of the entry chose, which no other entry has.
    pub tag: u64,
}

impl Position {
    /// The position of the entry with this number and tag.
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
    /// An entry with this tag and command.
    #[must_use]
    pub const fn new(tag: u64, command: Bytes) -> Self {
        Self { tag, command }
    }
}

/// The result of an [exchange](SharedLog::exchange).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The next entries, in order. A page ends with the entry that reaches
    /// [`LOG_PAGE_LEN_MAX`](crate::limits::LOG_PAGE_LEN_MAX), or earlier. Only that of an exchange which has
    /// appended may be empty before the end of the log.
    pub entries: Vec<Entry>,
    /// Number of the last entry of the log.
    pub last: u64,
}

impl Page {
    /// A page with these entries, of a log that ends with the number `last`.
    #[must_use]
    pub const fn new(entries: Vec<Entry>, last: u64) -> Self {
        Self { entries, last }
    }
}

/// Why a call of a [`SharedLog`] has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SharedLogError {
    /// The log cannot be reached or written at present.
    #[error(transparent)]
    Unavailable(Box<dyn Error + Send + Sync>),
    /// The settings or rights have to be changed. A registry that has never reached its log then fails its
    /// requests at once. Any other one keeps trying, since the log may be in the middle of a restore.
    #[error(transparent)]
    Refused(Box<dyn Error + Send + Sync>),
}
