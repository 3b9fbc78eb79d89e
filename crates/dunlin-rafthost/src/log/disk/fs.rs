//! [`FsDisk`]: a file system directory, locked by one process at a time.
//!
//! The most recently appended file stays open and is preallocated with zeros, which later appends overwrite.
//! That way a sync only writes data. If the file grew on every append, each sync would also write the new
//! length and take 50% longer. File modes are only set on Unix.
//!
//! Invariant: after a crash, only the most recently appended file can end in preallocated zeros.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Seek as _, SeekFrom, Write as _};
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

use super::{Disk, is_full};

/// The lock file that marks the directory as in use. It is never removed, since a lock on an unlinked file
/// wouldn't exclude other processes.
const LOCK_NAME: &str = "lock";

/// Bytes to preallocate at a time. More would delay the append that triggers it.
const AHEAD_LEN: usize = 256 * 1024;

/// Why a directory cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// Another process is using the directory.
    #[error("the directory {} is in use by another process", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The directory cannot be created.
    #[error("cannot create the directory {}", path.display())]
    Create {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The directory or its lock file cannot be opened.
    #[error("cannot open {}", path.display())]
    Open {
        /// Path of the directory or the file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The lock cannot be checked.
    #[error("cannot lock {}", path.display())]
    Lock {
        /// Path of the lock file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// A file system directory. No other process can open it until this is dropped.
#[derive(Debug)]
pub struct FsDisk {
    path: PathBuf,
    /// Directory handle, used for syncs.
    directory: File,
    tail: Option<Tail>,
    /// The thread that frees the space of the last removed file.
    freeing: Option<JoinHandle<()>>,
    /// Holds the directory lock.
    _lock: File,
}

/// The most recently appended file.
#[derive(Debug)]
struct Tail {
    name: String,
    /// File handle, positioned at the end of the contents.
    file: File,
    /// Length of the content in bytes.
    len: u64,
    /// Length including the preallocated zeros.
    file_len: u64,
    /// Whether anything but its end has changed since the last sync, or may have changed before it was
    /// opened.
    is_changed: bool,
}

impl Tail {
    fn new(name: &str, file: File, len: u64) -> Self {
        Self { name: name.to_owned(), file, len, file_len: len, is_changed: true }
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Err(error) = self.file.write_all(bytes) {
            // Some of the bytes may have been written.
            self.len = self.file.stream_position()?;
            return Err(error);
        }

        self.len += bytes.len() as u64;
        if self.len > self.file_len { self.write_ahead() } else { Ok(()) }
    }

    fn write_ahead(&mut self) -> io::Result<()> {
        match self.file.write_all(&vec![0; AHEAD_LEN]) {
            Ok(()) => self.file_len = self.file.stream_position()?,
            // Preallocation is only an optimization.
            Err(error) if is_full(&error) => return self.truncate(self.len),
            Err(error) => return Err(error),
        }
        self.file.seek(SeekFrom::Start(self.len))?;
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.is_changed {
            self.file.sync_all()?;
            self.is_changed = false;
            return Ok(());
        }
        // Writes the appended data, and the length if it has changed, but not the timestamps, which would
        // cost a second write.
        self.file.sync_data()
    }

    fn truncate(&mut self, len: u64) -> io::Result<()> {
        self.is_changed = true;
        self.file.set_len(len)?;
        self.len = len;
        self.file_len = len;
        self.file.seek(SeekFrom::Start(len))?;
        Ok(())
    }

    /// Durably trims the preallocated zeros.
    fn complete(&mut self) -> io::Result<()> {
        if self.file_len > self.len {
            self.file.set_len(self.len)?;
            self.file.sync_all()?;
            self.file_len = self.len;
        }
        Ok(())
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        if self.file_len > self.len {
            // No sync is needed, since leftover zeros are harmless.
            self.file.set_len(self.len).ok();
        }
    }
}

impl FsDisk {
    /// Opens a directory, creating it with owner-only access if it doesn't exist.
    ///
    /// # Errors
    ///
    /// [`DirectoryError`] if another process is using the directory or an I/O error occurs.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, DirectoryError> {
        let path = path.into();
        create_dir_durably(&path).map_err(|source| DirectoryError::Create { path: path.clone(), source })?;
        let lock_path = path.join(LOCK_NAME);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false);
        owner_only(&mut options);
        let lock = options
            .open(&lock_path)
            .map_err(|source| DirectoryError::Open { path: lock_path.clone(), source })?;
        take(&lock, &path, lock_path)?;
        let directory =
            File::open(&path).map_err(|source| DirectoryError::Open { path: path.clone(), source })?;
        Ok(Self { path, directory, tail: None, freeing: None, _lock: lock })
    }

    /// Resolves a file's path. A name that escapes the directory is a bug in this crate.
    fn place(&self, name: &str) -> io::Result<PathBuf> {
        if Path::new(name).file_name() == Some(name.as_ref()) {
            Ok(self.path.join(name))
        } else {
            Err(io::Error::new(io::ErrorKind::InvalidInput, "invalid file name"))
        }
    }

    fn tail(&mut self, name: &str) -> io::Result<&mut Tail> {
        match self.tail.take() {
            Some(tail) if tail.name == name => Ok(self.tail.insert(tail)),
            previous => {
                self.tail = previous;
                self.complete_tail()?;
                let mut file = OpenOptions::new().write(true).open(self.place(name)?)?;
                let len = file.seek(SeekFrom::End(0))?;
                Ok(self.tail.insert(Tail::new(name, file, len)))
            }
        }
    }

    /// Must be called before creating or appending to another file. Otherwise a crash could leave two files
    /// ending in zeros.
    fn complete_tail(&mut self) -> io::Result<()> {
        self.tail.as_mut().map_or(Ok(()), Tail::complete)
    }

    fn forget(&mut self, name: &str) {
        self.tail.take_if(|tail| tail.name == name);
    }

    /// Frees a removed file on another thread. The file system does that when the last handle is closed, and
    /// takes about 20 ms for a segment.
    fn free_later(&mut self, file: File) {
        let previous = self.freeing.take();
        let free = move || {
            if let Some(previous) = previous {
                previous.join().ok();
            }
            drop(file);
        };

        // Without a thread, the file is closed here.
        self.freeing = thread::Builder::new().name("raft-log-free".to_owned()).spawn(free).ok();
    }
}

impl Disk for FsDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            // The log never creates non-UTF-8 names.
            if let Ok(name) = entry.file_name().into_string()
                && name != LOCK_NAME
                && entry.file_type()?.is_file()
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut content = fs::read(self.place(name)?)?;
        if let Some(tail) = self.tail.as_ref().filter(|tail| tail.name == name) {
            content.truncate(usize::try_from(tail.len).unwrap_or(usize::MAX));
        }
        Ok(content)
    }

    fn create(&mut self, name: &str) -> io::Result<()> {
        self.complete_tail()?;
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        owner_only(&mut options);
        let file = options.open(self.place(name)?)?;
        self.tail = Some(Tail::new(name, file, 0));
        Ok(())
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.tail(name)?.append(bytes)
    }

    fn rewrite(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // Use a new handle, because the existing one is positioned at the end of the contents.
        self.forget(name);
        let mut file = OpenOptions::new().write(true).open(self.place(name)?)?;
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(bytes)
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        self.tail(name)?.sync()
    }

    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.tail(name)?.truncate(len)
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.forget(name);
        let path = self.place(name)?;
        let file = File::open(&path)?;
        fs::remove_file(path)?;
        self.free_later(file);
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.forget(from);
        self.forget(to);
        fs::rename(self.place(from)?, self.place(to)?)
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        self.directory.sync_all()
    }
}

/// Creates a directory and its missing parents for their owner alone, and makes each new name durable.
///
/// # Errors
///
/// If a directory can't be created or synced.
pub fn create_dir_durably(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    create_dir_durably(parent)?;

    let mut builder = DirBuilder::new();
    // Another process may be creating the same parent.
    builder.recursive(true);
    #[cfg(unix)]
    builder.mode(0o700);
    builder.create(path)?;
    File::open(parent)?.sync_all()
}

fn owner_only(options: &mut OpenOptions) {
    #[cfg(unix)]
    options.mode(0o600);
}

fn take(lock: &File, path: &Path, lock_path: PathBuf) -> Result<(), DirectoryError> {
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => DirectoryError::InUse { path: path.to_owned() },
        TryLockError::Error(source) => DirectoryError::Lock { path: lock_path, source },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_can_be_written_truncated_renamed_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        let mut disk = FsDisk::open(directory.path().join("deep/log")).unwrap();
        disk.create("a").unwrap();
        disk.create("b").unwrap();
        disk.append("a", b"hello").unwrap();
        disk.append("b", b"there").unwrap();
        disk.append("a", b" you").unwrap();
        disk.sync("a").unwrap();

        disk.truncate("a", 5).unwrap();
        disk.append("a", b"!").unwrap();
        disk.sync("a").unwrap();
        disk.rewrite("a", 1, b"ello").unwrap();
        disk.sync("a").unwrap();

        disk.rename("a", "c").unwrap();
        disk.append("c", b"!").unwrap();
        disk.remove("b").unwrap();
        disk.sync_directory().unwrap();

        assert_eq!(disk.list().unwrap(), ["c"]);
        assert_eq!(disk.read("c").unwrap(), b"hello!!");
        assert_eq!(disk.create("c").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(disk.append("b", b"x").unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn only_the_last_file_has_zeros_after_its_content() {
        let directory = tempfile::tempdir().unwrap();
        let mut disk = FsDisk::open(directory.path()).unwrap();
        let len = |name| fs::metadata(directory.path().join(name)).unwrap().len();
        let ahead_len = AHEAD_LEN as u64;
        disk.create("a").unwrap();
        disk.append("a", b"hello").unwrap();
        disk.append("a", b" you").unwrap();
        assert_eq!((disk.read("a").unwrap().as_slice(), len("a")), (&b"hello you"[..], 5 + ahead_len));
        disk.append("a", &vec![b'!'; AHEAD_LEN]).unwrap();
        assert_eq!(len("a"), 9 + 2 * ahead_len);
        disk.create("b").unwrap();
        disk.append("b", b"there").unwrap();
        assert_eq!((len("a"), len("b")), (9 + ahead_len, 5 + ahead_len));
        drop(disk);
        assert_eq!(len("b"), 5);
    }

    #[test]
    fn a_directory_can_be_opened_only_once() {
        let directory = tempfile::tempdir().unwrap();
        let held = FsDisk::open(directory.path()).unwrap();
        assert!(matches!(FsDisk::open(directory.path()), Err(DirectoryError::InUse { .. })));
        drop(held);
        FsDisk::open(directory.path()).unwrap();
    }

    #[cfg(unix)]
    #[test]
    fn files_and_directories_are_accessible_to_their_owner_only() {
        use std::os::unix::fs::PermissionsExt as _;

        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let mut disk = FsDisk::open(&path).unwrap();
        disk.create("a").unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(&path.join("a")), mode(&path.join("lock"))), (0o700, 0o600, 0o600));
    }

    #[test]
    fn a_name_outside_the_directory_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let mut disk = FsDisk::open(directory.path()).unwrap();
        for name in ["../a", "a/b", "", "..", "/a"] {
            assert_eq!(disk.create(name).unwrap_err().kind(), io::ErrorKind::InvalidInput, "{name:?}");
        }
    }
}
