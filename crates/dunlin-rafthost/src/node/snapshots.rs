//! Snapshot files, one per index. A file only gets its final name once it is complete.
//!
//! Local snapshots and those received from a leader use the same naming and format, so either can be sent to
//! peers. Incomplete files have a different extension, and are removed when a write fails and at the next
//! startup.
//!
//! Invariant: writing a snapshot leaves free space on the disk for the log.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use dunlin_files::chain;
use dunlin_rafthttp::{free_space, snapshot_file_name};
use tokio_util::sync::CancellationToken;

use super::StartError;
use crate::image::{ImageError, read_roster};
use crate::limits::{SNAPSHOT_PIECE_LEN, SNAPSHOT_PIECE_PAUSE_MAX, SNAPSHOT_RESERVE_LEN, SNAPSHOTS_KEPT};
use crate::log::create_dir_durably;
use crate::machine::{Image, Machine};
use crate::roster::Roster;
use dunlin_rafthttp::raftpb::LogIndex;

/// Extensions for incomplete local and received snapshots, respectively.
const UNFINISHED: [&str; 2] = ["new", "tmp"];

/// The snapshot directory.
#[derive(Debug, Clone)]
pub(super) struct Snapshots {
    dir: Arc<Path>,
    /// Index of the snapshot that the log starts from.
    in_force: Arc<AtomicU64>,
    /// Returns the free space on the disk of a directory.
    room: fn(&Path) -> io::Result<u64>,
    /// Ends a read or a write, so that a stopped member leaves its directory alone.
    pub(super) stop: CancellationToken,
}

/// Why a snapshot was not written. No file is left behind.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// There isn't enough disk space for the snapshot plus concurrent log growth.
    #[error("no space for a snapshot of {needed} bytes: the disk has {free} bytes free")]
    NoRoom {
        /// Length of the snapshot in bytes.
        needed: u64,
        /// Free space in bytes.
        free: u64,
    },
    /// An I/O error.
    #[error("cannot write a snapshot")]
    Write(#[from] io::Error),
    /// The state machine can't read what it has written.
    #[error("the snapshot would not load")]
    Unreadable(#[source] ImageError),
}

impl Snapshots {
    /// Opens the directory, creating it if necessary. `in_force` is the index of the snapshot that the log
    /// starts from. Removes incomplete files and snapshots that were never marked in the log.
    pub(super) fn open(dir: &Path, in_force: u64) -> io::Result<Self> {
        create_dir_durably(dir)?;

        let newest = snapshot_file_name(in_force);
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            let is_unfinished =
                UNFINISHED.iter().any(|ending| path.extension().is_some_and(|it| it == *ending));
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            // File names have equal lengths and sort by index.
            if is_unfinished || (name.len() == newest.len() && *name > *newest) {
                fs::remove_file(path)?;
            }
        }

        Ok(Self {
            dir: dir.into(),
            in_force: Arc::new(AtomicU64::new(in_force)),
            room: free_space,
            stop: CancellationToken::new(),
        })
    }

    /// Uses an existing directory for reading only.
    pub(super) fn existing(dir: &Path) -> Self {
        Self { dir: dir.into(), in_force: Arc::default(), room: free_space, stop: CancellationToken::new() }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn path(&self, index: LogIndex) -> PathBuf {
        self.dir.join(snapshot_file_name(index))
    }

    /// Reads the state machine in a snapshot; index 0 is an empty one. `state_dir` is its own folder.
    pub(super) fn load<M: Machine>(&self, index: LogIndex, state_dir: &Path) -> Result<M, StartError> {
        let loaded =
            if index == 0 { M::open(state_dir, None::<&mut File>) } else { self.read(index, state_dir) };
        loaded.map_err(|source| match source {
            ImageError::Store { .. } | ImageError::StoreBehind { .. } => {
                StartError::State { path: state_dir.to_owned(), source }
            }
            source => StartError::Snapshot { path: self.path(index), source },
        })
    }

    pub(super) fn read<M: Machine>(&self, index: LogIndex, state_dir: &Path) -> Result<M, ImageError> {
        let machine = M::open(state_dir, Some(&mut self.reader(index)?))?;
        // Raft knows the snapshot by the index in its file name.
        if machine.applied() == index { Ok(machine) } else { Err(ImageError::Checksum) }
    }

    /// Replaces the snapshot that a machine on disk has just loaded by one that only refers to its state.
    pub(super) fn slim<M: Machine>(&self, machine: &mut M) {
        if M::IS_ON_DISK
            && machine.applied() > 0
            && let Some(Err(error)) = machine.image().map(|image| self.write(&image))
        {
            tracing::warn!(error = chain(&error), "cannot free the space of a snapshot that was loaded");
        }
    }

    /// Reads only a snapshot's members and identities. The rest of the file isn't verified until the member
    /// starts.
    pub(super) fn roster(dir: &Path, index: LogIndex) -> Result<Roster, StartError> {
        let path = dir.join(snapshot_file_name(index));
        let read = || {
            let file = File::open(&path).map_err(ImageError::Read)?;
            read_roster(&mut BufReader::new(file))
        };
        read().map_err(|source| StartError::Snapshot { path: path.clone(), source })
    }

    /// Checks that a snapshot is readable, and removes it if not.
    pub(super) fn check<M: Machine>(&self, index: LogIndex) -> Result<(), ImageError> {
        let checked = self.reader(index).and_then(|mut reader| M::check_image(&mut reader));
        let checked =
            checked.and_then(|found| if found == index { Ok(()) } else { Err(ImageError::Checksum) });
        if checked.is_err() {
            // An unreadable file only wastes space.
            fs::remove_file(self.path(index)).ok();
        }
        checked
    }

    pub(super) fn reader(&self, index: LogIndex) -> Result<impl Read + use<>, ImageError> {
        let file = File::open(self.path(index)).map_err(ImageError::Read)?;
        Ok(BufReader::with_capacity(64 * 1024, Input { file, snapshots: self.clone() }))
    }

    /// Writes a snapshot. When this returns, the file is durable under its final name, or removed.
    pub(super) fn write(&self, image: &impl Image) -> Result<(), WriteError> {
        let needed = image.encoded_len()?;
        if self.check_room(needed, needed).is_err() {
            // Free the previous snapshot. It is only kept in case a follower is receiving it, and that
            // follower can get a newer one.
            self.keep_newest(1)?;
            self.check_room(needed, needed)?;
        }

        let path = self.path(image.applied());
        self.write_through(image, needed, Unfinished(Some(path.with_extension("new"))), &path)
    }

    /// Writes and verifies an image of `needed` bytes, and then gives the file its final name.
    fn write_through(
        &self,
        image: &impl Image,
        needed: u64,
        mut unfinished: Unfinished,
        path: &Path,
    ) -> Result<(), WriteError> {
        let Some(unfinished_path) = &unfinished.0 else { return Ok(()) };
        loop {
            let mut options = File::options();
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            let file = options.write(true).create(true).truncate(true).open(unfinished_path)?;

            let mut output = Output { file, snapshots: self, needed, written: 0, piece: 0, failure: None };
            match (image.write(&mut output), output.failure.take()) {
                (_, Some(failure)) => return Err(failure),
                (Err(_), None) if image.simplify() => continue,
                (written, None) => written?,
            }
            output.file.sync_all()?;

            match image.verify(&mut BufReader::new(File::open(unfinished_path)?)) {
                Ok(()) => break,
                Err(_) if image.simplify() => {}
                Err(error) => return Err(WriteError::Unreadable(error)),
            }
        }
        self.check_running()?;

        fs::rename(unfinished_path, path)?;
        unfinished.0 = None;
        Ok(File::open(&self.dir)?.sync_all()?)
    }

    fn check_running(&self) -> io::Result<()> {
        if self.stop.is_cancelled() { Err(io::Error::other("the member has stopped")) } else { Ok(()) }
    }

    /// Checks that the disk has room for the `missing` bytes of a snapshot of `needed` bytes, and a reserve
    /// for the log.
    fn check_room(&self, needed: u64, missing: u64) -> Result<(), WriteError> {
        let free = (self.room)(&self.dir)?;
        let is_enough = free >= missing.saturating_add((needed / 4).min(SNAPSHOT_RESERVE_LEN));
        if is_enough { Ok(()) } else { Err(WriteError::NoRoom { needed, free }) }
    }

    /// Records that the log now starts from the snapshot at `index`, and prunes older ones down to the
    /// retention limit.
    pub(super) fn purge(&self, index: LogIndex) -> io::Result<()> {
        self.in_force.fetch_max(index, Ordering::Relaxed);
        self.keep_newest(SNAPSHOTS_KEPT)
    }

    /// Removes all but the `count` latest snapshots up to the current one.
    fn keep_newest(&self, count: usize) -> io::Result<()> {
        let in_force = snapshot_file_name(self.in_force.load(Ordering::Relaxed));
        let mut names: Vec<String> = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            names.extend(entry?.file_name().into_string());
        }
        // File names have equal lengths and sort by index.
        names.retain(|name| name.len() == in_force.len() && *name <= in_force);
        names.sort_unstable();
        let gone = names.len().saturating_sub(count);
        names.iter().take(gone).try_for_each(|name| fs::remove_file(self.dir.join(name)))
    }
}

/// Writes an image to a file anywhere, as carefully as a snapshot. An existing file is replaced only on
/// success.
///
/// # Errors
///
/// [`WriteError`].
pub fn write_backup(image: &impl Image, path: &Path) -> Result<(), WriteError> {
    let path = std::path::absolute(path)?;
    let folder = Snapshots::existing(path.parent().unwrap_or(&path));
    let needed = image.encoded_len()?;
    folder.check_room(needed, needed)?;

    let mut unfinished = path.clone().into_os_string();
    unfinished.push(format!(".{:08x}.new", fastrand::u32(..)));
    folder.write_through(image, needed, Unfinished(Some(unfinished.into())), &path)
}

/// A snapshot file whose reading ends when the member stops.
struct Input {
    file: File,
    snapshots: Snapshots,
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.snapshots.check_running()?;
        self.file.read(buffer)
    }
}

/// A snapshot file that is synced in pieces while it is written.
struct Output<'a> {
    file: File,
    snapshots: &'a Snapshots,
    /// Expected length of the file.
    needed: u64,
    /// Bytes that have been synced.
    written: u64,
    /// Bytes since then.
    piece: u64,
    /// Why a write has failed. That tells the file's errors from those of the image's encoding.
    failure: Option<WriteError>,
}

impl Output<'_> {
    fn append(&mut self, bytes: &[u8]) -> Result<(), WriteError> {
        self.snapshots.check_running()?;
        self.file.write_all(bytes)?;
        self.piece += bytes.len() as u64;
        if self.piece < SNAPSHOT_PIECE_LEN {
            return Ok(());
        }

        let begin = Instant::now();
        self.file.sync_data()?;
        // Leave the disk to the log for as long as this piece has occupied it.
        thread::sleep(begin.elapsed().min(SNAPSHOT_PIECE_PAUSE_MAX));

        self.written += std::mem::take(&mut self.piece);
        // The log or another program may have used the free space meanwhile.
        self.snapshots.check_room(self.needed, self.needed.saturating_sub(self.written))
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.failure.is_none() {
            self.failure = self.append(bytes).err();
        }
        if self.failure.is_some() { Err(io::ErrorKind::Other.into()) } else { Ok(bytes.len()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Removes an incomplete file when dropped, unless the file was renamed.
struct Unfinished(Option<PathBuf>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(path) = self.0.take() {
            // If this fails, the next startup recognizes the extension and removes the file.
            fs::remove_file(path).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An image that consists of this many mebibytes.
    struct Filler {
        index: u64,
        len: u64,
    }

    impl Image for Filler {
        fn applied(&self) -> LogIndex {
            self.index
        }

        fn encoded_len(&self) -> io::Result<u64> {
            Ok(self.len << 20)
        }

        fn write(&self, output: &mut impl Write) -> io::Result<()> {
            (0..self.len).try_for_each(|_| output.write_all(&vec![7; 1 << 20]))
        }
    }

    fn image(index: u64, len: u64) -> Filler {
        Filler { index, len }
    }

    fn names(snapshots: &Snapshots) -> Vec<String> {
        let entries = fs::read_dir(snapshots.dir()).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn opening_removes_unfinished_and_unknown_snapshots() {
        let dir = tempfile::tempdir().unwrap();
        let (old, in_force, unknown) = (snapshot_file_name(5), snapshot_file_name(9), snapshot_file_name(12));
        let received = format!("{unknown}.0123456789abcdef.tmp");
        for name in [&old, &in_force, &unknown, &received, &"0f.snap.new".to_owned()] {
            fs::write(dir.path().join(name), "x").unwrap();
        }
        let snapshots = Snapshots::open(dir.path(), 9).unwrap();
        assert_eq!(names(&snapshots), [old, in_force]);
    }

    #[test]
    fn a_snapshot_without_disk_space_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let mut snapshots = Snapshots::open(dir.path(), 0).unwrap();
        for index in [3, 5] {
            snapshots.write(&image(index, 1)).unwrap();
            snapshots.purge(index).unwrap();
        }
        snapshots.room = |_| Ok(3 << 20);
        let rejected = snapshots.write(&image(7, 3)).unwrap_err();
        assert!(matches!(rejected, WriteError::NoRoom { free: 0x0030_0000, .. }), "{rejected}");
        assert_eq!(names(&snapshots), [snapshot_file_name(5)], "the one in force stays");
        snapshots.write(&image(7, 1)).unwrap();
        assert_eq!(names(&snapshots).len(), 2);
    }

    #[test]
    fn a_snapshot_that_fails_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let mut snapshots = Snapshots::open(dir.path(), 0).unwrap();
        // The log uses up the free space while the snapshot is written.
        snapshots.room = |dir| Ok(if fs::read_dir(dir)?.count() == 0 { 1 << 40 } else { 0 });
        let failed = snapshots.write(&image(7, 17)).unwrap_err();
        assert!(matches!(failed, WriteError::NoRoom { free: 0, .. }), "{failed}");
        assert_eq!(names(&snapshots).len(), 0);
        // Put a directory where the file should go.
        fs::create_dir(snapshots.path(9)).unwrap();
        snapshots.room = |_| Ok(u64::MAX);
        assert!(matches!(snapshots.write(&image(9, 1)), Err(WriteError::Write(_))));
        assert_eq!(names(&snapshots), [snapshot_file_name(9)]);
    }
}
