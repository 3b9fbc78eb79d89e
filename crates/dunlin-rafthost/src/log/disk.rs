//! The log's file operations: a flat directory with explicit syncs.
//!
//! - `disk/fs.rs`: [`FsDisk`], a file system directory.
//! - `disk/mem.rs`: [`MemDisk`], an in-memory directory for tests and simulations, which can lose unsynced
//!   data and fail on demand.
//!
//! Contract: a crash may lose written data until [`Disk::sync`] returns, and file names until
//! [`Disk::sync_directory`] returns. A failed call may have partially completed.

mod fs;
mod mem;

use std::io;

pub use fs::{DirectoryError, FsDisk, create_dir_durably};
pub use mem::{Fate, MemDisk, Unsynced};

/// One flat directory of files that are appended to. All calls block.
///
/// # Errors
///
/// All methods return the underlying OS error. [`io::ErrorKind::StorageFull`] and
/// [`io::ErrorKind::QuotaExceeded`] both mean that the disk is full.
#[expect(clippy::missing_errors_doc, reason = "documented once for the trait")]
pub trait Disk {
    /// Lists all file names, in no particular order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Reads a file's contents.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Creates an empty file. Fails if it exists.
    fn create(&mut self, name: &str) -> io::Result<()>;

    /// Appends to a file. On error, some of the bytes may have been written.
    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()>;

    /// Overwrites part of a file with the bytes it already contains, forcing the next sync to write them
    /// again.
    fn rewrite(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes a file's contents and length durable. Retrying after an error is not enough: the OS may have
    /// dropped the unwritten data, and only [`Disk::rewrite`] makes it write that data again.
    fn sync(&mut self, name: &str) -> io::Result<()>;

    /// Truncates a file.
    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()>;

    /// Removes a file.
    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Renames a file, replacing the destination if it exists.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Makes creations, removals and renames durable, but not file contents.
    fn sync_directory(&mut self) -> io::Result<()>;
}

/// Whether an error means that the disk is full.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
