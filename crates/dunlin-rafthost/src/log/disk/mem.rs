//! [`MemDisk`]: an in-memory disk for tests and simulations. Tracks unsynced data and fails on demand.
//!
//! In a crash, unsynced bytes are lost, kept or torn. A torn write leaves a prefix of any length in which any
//! sector may be zeroed, as when a file was extended but its contents weren't written. An unsynced name may
//! or may not survive. As on Linux, data covered by a failed sync is lost for good, even if a later sync
//! succeeds. The disk is deterministic, because the caller chooses each crash's outcome.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::Disk;

/// The disk's atomic write size, in bytes.
const SECTOR_LEN: usize = 512;

/// Unsynced data whose fate in a crash must be decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unsynced<'a> {
    /// Bytes at the end of a file.
    Bytes {
        /// Name of the file.
        name: &'a str,
        /// Length at the last sync, or less if the file was truncated since.
        synced_len: usize,
        /// Current length.
        len: usize,
    },
    /// The creation, removal or renaming of a file.
    Name {
        /// Name of the file.
        name: &'a str,
    },
}

/// What a crash does with unsynced data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// The data reverts to its last synced state.
    Lost,
    /// The data survives as if it had been synced.
    Kept,
    /// Only some of the bytes survive. A name is kept.
    Torn {
        /// Number of unsynced bytes that remain.
        len: usize,
        /// Bitmask of zeroed sectors, starting with the first sector that has unsynced bytes. That sector's
        /// synced bytes are preserved.
        zeroed: u64,
    },
}

/// An in-memory disk. Clones share its contents.
#[derive(Debug, Clone, Default)]
pub struct MemDisk {
    shared: Arc<Mutex<DiskState>>,
}

#[derive(Debug, Clone, Default)]
struct DiskState {
    /// Files keyed by an internal ID, since names can change.
    files: BTreeMap<u64, MemFile>,
    names: BTreeMap<String, u64>,
    synced_names: BTreeMap<String, u64>,
    /// Name changes since the last sync, in order.
    changes: Vec<Change>,
    file_count: u64,
    call_count: u64,
    faults: Faults,
}

#[derive(Debug, Clone, Default)]
struct MemFile {
    bytes: Vec<u8>,
    synced: Vec<u8>,
    /// Length of the common prefix of `bytes` and `synced`.
    same_len: usize,
    /// Whether the file was modified since the last sync, even by a no-op.
    is_dirty: bool,
    /// Bytes that a failed sync did not write and that later syncs will not write either.
    doomed: Option<Range<usize>>,
}

#[derive(Debug, Clone)]
enum Change {
    Create(String, u64),
    Remove(String),
    Rename(String, String),
}

#[derive(Debug, Clone, Default)]
struct Faults {
    syncs_left: Option<u64>,
    calls_left: Option<u64>,
    free_len: Option<u64>,
}

impl MemDisk {
    /// Fails one file or directory sync after `count` successful ones.
    #[cfg(test)]
    pub(crate) fn fail_sync_after(&self, count: u64) {
        self.shared.lock().faults.syncs_left = Some(count);
    }

    /// Makes every change fail after `count` successful ones, as after a power failure.
    pub fn fail_all_after(&self, count: u64) {
        self.shared.lock().faults.calls_left = Some(count);
    }

    /// Sets the free space in bytes; `None` for no limit. An append that exceeds it writes what fits and
    /// fails; creating a file needs at least one free byte.
    pub fn set_free_len(&self, len: Option<u64>) {
        self.shared.lock().faults.free_len = len;
    }

    /// Whether every change is durable.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn is_synced(&self) -> bool {
        let shared = self.shared.lock();
        shared.changes.is_empty() && !shared.files.values().any(|file| file.is_dirty)
    }

    /// Number of mutating calls, including syncs.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn call_count(&self) -> u64 {
        self.shared.lock().call_count
    }

    /// Creates or replaces a file, as if the content had always been there.
    pub fn put(&self, name: &str, bytes: Vec<u8>) {
        let mut shared = self.shared.lock();
        let number = shared.file_count;
        shared.file_count += 1;
        shared.files.insert(number, MemFile::synced(bytes));
        shared.names.insert(name.to_owned(), number);
        shared.synced_names.insert(name.to_owned(), number);
    }

    /// Returns a copy of the disk after a crash. `choose` decides the fate of unsynced data: first names, in
    /// the order they changed, then files, oldest first. This disk is left unchanged, so you can try several
    /// crashes.
    #[must_use]
    pub fn crash(&self, mut choose: impl FnMut(Unsynced<'_>) -> Fate) -> Self {
        let shared = self.shared.lock();
        let mut names = shared.synced_names.clone();
        for change in &shared.changes {
            if choose(Unsynced::Name { name: change.name() }) != Fate::Lost {
                change.apply(&mut names);
            }
        }

        let mut files: Vec<_> = names.iter().map(|(name, number)| (*number, name.as_str())).collect();
        files.sort_unstable();
        let mut found = BTreeMap::new();
        for (number, name) in files {
            if let Some(file) = shared.files.get(&number) {
                found.insert(number, MemFile::synced(file.after_crash(name, &mut choose)));
            }
        }

        let file_count = shared.file_count;
        let shared = DiskState {
            files: found,
            synced_names: names.clone(),
            names,
            file_count,
            ..DiskState::default()
        };
        Self { shared: Arc::new(Mutex::new(shared)) }
    }

    fn begin(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let mut shared = self.shared.lock();
        shared.call_count += 1;
        match &mut shared.faults.calls_left {
            Some(0) => return Err(io::Error::other("the simulated power is off")),
            Some(count) => *count -= 1,
            None => {}
        }
        Ok(shared)
    }
}

impl DiskState {
    fn file(&mut self, name: &str) -> io::Result<&mut MemFile> {
        let number = self.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(self.files.get_mut(number).ok_or(io::ErrorKind::NotFound)?)
    }

    fn change(&mut self, change: Change) {
        change.apply(&mut self.names);
        self.changes.push(change);
    }

    fn give_back(&mut self, len: usize) {
        if let Some(free_len) = &mut self.faults.free_len {
            *free_len += len as u64;
        }
    }

    /// Counts a sync, and returns whether it must fail.
    fn fails_sync(&mut self) -> bool {
        match self.faults.syncs_left {
            Some(0) => {
                self.faults.syncs_left = None;
                true
            }
            Some(count) => {
                self.faults.syncs_left = Some(count - 1);
                false
            }
            None => false,
        }
    }
}

impl MemFile {
    fn synced(bytes: Vec<u8>) -> Self {
        Self { synced: bytes.clone(), same_len: bytes.len(), bytes, is_dirty: false, doomed: None }
    }

    fn sync(&mut self) {
        self.is_dirty = false;
        self.synced.clone_from(&self.bytes);
        if let Some(doomed) = self.doomed.clone() {
            let end = doomed.end.min(self.synced.len());
            let start = doomed.start.min(end);
            zero(&mut self.synced, start..end);
            self.same_len = start;
        } else {
            self.same_len = self.synced.len();
        }
    }

    fn doom(&mut self) {
        let start = self.doomed.as_ref().map_or(self.same_len, |doomed| doomed.start.min(self.same_len));
        self.doomed = Some(start..self.bytes.len());
    }

    /// Makes the next sync write these bytes, which a previous sync failed to write.
    fn remember(&mut self, range: Range<usize>) {
        self.doomed = self.doomed.take().and_then(|doomed| {
            // Only handles ranges that reach the end, which is what the log rewrites. A range in the middle
            // stays lost.
            let end = if range.end >= doomed.end { doomed.end.min(range.start) } else { doomed.end };
            (doomed.start < end).then_some(doomed.start..end)
        });
    }

    fn after_crash(&self, name: &str, choose: &mut impl FnMut(Unsynced<'_>) -> Fate) -> Vec<u8> {
        let synced_len = self.same_len;
        let len = self.bytes.len();
        if len == synced_len && self.synced.len() == synced_len {
            return self.synced.clone();
        }

        match choose(Unsynced::Bytes { name, synced_len, len }) {
            Fate::Lost => self.synced.clone(),
            Fate::Kept => self.bytes.clone(),
            Fate::Torn { len, zeroed } => {
                let mut bytes = self.bytes.clone();
                bytes.truncate(synced_len.saturating_add(len));
                let first_sector = synced_len / SECTOR_LEN;
                for bit in (0..u64::BITS).filter(|bit| zeroed & (1 << bit) != 0) {
                    let start = (first_sector + bit as usize) * SECTOR_LEN;
                    let end = (start + SECTOR_LEN).min(bytes.len());
                    zero(&mut bytes, start.max(synced_len)..end);
                }
                bytes
            }
        }
    }
}

impl Change {
    fn name(&self) -> &str {
        match self {
            Self::Create(name, _) | Self::Remove(name) | Self::Rename(_, name) => name,
        }
    }

    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Self::Create(name, number) => {
                names.insert(name.clone(), *number);
            }
            Self::Remove(name) => {
                names.remove(name);
            }
            Self::Rename(from, to) => {
                if let Some(number) = names.remove(from) {
                    names.insert(to.clone(), number);
                }
            }
        }
    }
}

impl Disk for MemDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.shared.lock().names.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        Ok(self.shared.lock().file(name)?.bytes.clone())
    }

    fn create(&mut self, name: &str) -> io::Result<()> {
        let mut shared = self.begin()?;
        if shared.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if shared.faults.free_len == Some(0) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let number = shared.file_count;
        shared.file_count += 1;
        shared.files.insert(number, MemFile::default());
        shared.change(Change::Create(name.to_owned(), number));
        Ok(())
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut shared = self.begin()?;
        shared.file(name)?;
        let free_len =
            shared.faults.free_len.map_or(usize::MAX, |len| usize::try_from(len).unwrap_or(usize::MAX));
        let (fitting, rest) = bytes.split_at(bytes.len().min(free_len));
        if let Some(free_len) = &mut shared.faults.free_len {
            *free_len -= fitting.len() as u64;
        }
        let file = shared.file(name)?;
        file.bytes.extend_from_slice(fitting);
        file.is_dirty = true;
        if rest.is_empty() { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    fn rewrite(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut shared = self.begin()?;
        let file = shared.file(name)?;
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let range = start..start.saturating_add(bytes.len());
        if file.bytes.get(range.clone()) != Some(bytes) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the file contains other bytes"));
        }
        file.remember(range);
        file.is_dirty = true;
        Ok(())
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let mut shared = self.begin()?;
        let fails = shared.fails_sync();
        let file = shared.file(name)?;
        if fails {
            file.doom();
            return Err(io::Error::other("a simulated sync failed"));
        }
        file.sync();
        Ok(())
    }

    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()> {
        let mut shared = self.begin()?;
        let file = shared.file(name)?;
        let before_len = file.bytes.len();
        file.is_dirty = true;
        file.bytes.truncate(usize::try_from(len).unwrap_or(usize::MAX));
        let len = file.bytes.len();
        file.same_len = file.same_len.min(len);
        // Future writes to this range aren't affected by the failed sync.
        file.doomed = file
            .doomed
            .take()
            .map(|doomed| doomed.start..doomed.end.min(len))
            .filter(|left| !left.is_empty());
        let freed_len = before_len - len;
        shared.give_back(freed_len);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let mut shared = self.begin()?;
        let freed_len = shared.file(name)?.bytes.len();
        shared.give_back(freed_len);
        shared.change(Change::Remove(name.to_owned()));
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut shared = self.begin()?;
        shared.file(from)?;
        shared.change(Change::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        let mut shared = self.begin()?;
        if shared.fails_sync() {
            return Err(io::Error::other("a simulated sync of the directory failed"));
        }
        shared.synced_names = shared.names.clone();
        shared.changes.clear();
        let numbers = &shared.synced_names;
        let is_named = |number: &u64| numbers.values().any(|named| named == number);
        let unnamed: Vec<u64> = shared.files.keys().filter(|number| !is_named(number)).copied().collect();
        for number in unnamed {
            shared.files.remove(&number);
        }
        Ok(())
    }
}

fn zero(bytes: &mut [u8], range: Range<usize>) {
    if let Some(bytes) = bytes.get_mut(range) {
        bytes.fill(0);
    }
}

#[cfg(test)]
mod tests;
