//! The disk of a member, with the bugs of a disk.

use std::io;

use dunlin_rafthost::log::{Disk, Fate, MemDisk, Unsynced};
use fastrand::Rng;

/// A disk in memory, which may report a sync that it has not done.
#[derive(Debug, Clone)]
pub(crate) struct SimDisk {
    pub(crate) disk: MemDisk,
    /// Whether it reports syncs that it has not done.
    pub(crate) lies: bool,
}

impl Disk for SimDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.disk.read(name)
    }

    fn create(&mut self, name: &str) -> io::Result<()> {
        self.disk.create(name)
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.disk.append(name, bytes)
    }

    fn rewrite(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.rewrite(name, offset, bytes)
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        if self.lies { Ok(()) } else { self.disk.sync(name) }
    }

    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.disk.truncate(name, len)
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        self.disk.sync_directory()
    }
}

/// Free space on the disk of a member, which its log and its snapshots share.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Room {
    /// Bytes that are free for the log while something else fills the disk.
    pub(crate) left_len: Option<u64>,
    /// Whether the disk has no room for the member's own snapshots beside the log.
    pub(crate) is_small: bool,
    /// Whether the incomplete file of a failed snapshot takes all free space.
    pub(crate) has_remains: bool,
}

impl Room {
    /// Whether a snapshot of the member's own fits.
    pub(crate) const fn fits_own(self) -> bool {
        self.fits_received() && !self.is_small
    }

    /// Whether a snapshot from the leader fits, which replaces the log.
    pub(crate) const fn fits_received(self) -> bool {
        self.left_len.is_none() && !self.has_remains
    }

    /// Limits the log to the free space.
    pub(crate) fn limit(self, disk: &MemDisk) {
        disk.set_free_len(if self.has_remains { Some(0) } else { self.left_len });
    }
}

/// The contents after a power failure.
pub(crate) fn crash(disk: &MemDisk, rng: &mut Rng) -> MemDisk {
    disk.crash(|what| match (rng.u8(0..4), what) {
        (0 | 1, _) => Fate::Lost,
        (2, _) => Fate::Kept,
        (_, Unsynced::Bytes { synced_len, len, .. }) => {
            let zeroed = if rng.bool() { 0 } else { rng.u64(..) };
            Fate::Torn { len: rng.usize(0..=len.saturating_sub(synced_len)), zeroed }
        }
        (_, _) => Fate::Kept,
    })
}

/// Removes some of the last synced bytes.
pub(crate) fn cut_end(disk: &MemDisk, rng: &mut Rng) {
    let mut names = disk.list().unwrap_or_default();
    names.sort_unstable();
    let Some(name) = names.pop() else { return };
    let Ok(mut bytes) = disk.read(&name) else { return };
    let gone = rng.usize(1..=40);
    // The header of a file is not its last write.
    if bytes.len() > gone + 200 {
        bytes.truncate(bytes.len() - gone);
        disk.put(&name, bytes);
    }
}
