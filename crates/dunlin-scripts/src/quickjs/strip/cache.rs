//! [`Cache`]: tsc's results on disk, in files that are named by a hash of the compiler and its input.
//!
//! An entry is the hexadecimal SHA-256 hash of the result, followed by the result. Another compiler uses
//! other names, so no release has to read it. Invariant: a missing, damaged or unusable entry only costs
//! time.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use ring::digest::{Context, SHA256};
use rustix::process::geteuid;

use super::tsc::MODULES;

/// The least recently used entries beyond this are deleted. `scripts.public` has at most as many files.
const ENTRIES_MAX: usize = 10_000;
/// How long to wait for another process that is compiling the same file. That is enough for 100,000 lines.
const LOCK_TIME: Duration = Duration::from_secs(60);
const LOCK_POLL_PERIOD: Duration = Duration::from_millis(10);
const HASH_LEN: usize = 64;

pub(super) struct Cache {
    directory: PathBuf,
    /// Set at the first use. It has hashed the compiler, or is `None` if the directory is unusable.
    compiler_hash: Option<Option<Context>>,
}

/// An entry, which may be empty. Other processes wait until it is dropped.
pub(super) struct Entry(File);

impl Cache {
    pub(super) const fn new(directory: PathBuf) -> Self {
        Self { directory, compiler_hash: None }
    }

    pub(super) fn lock(&mut self, key: &[&str]) -> Option<Entry> {
        let open = || prepare(&self.directory).ok().map(|()| hash_compiler());
        let mut hash = self.compiler_hash.get_or_insert_with(open).clone()?;
        for part in key {
            hash.update(&part.len().to_le_bytes());
            hash.update(part.as_bytes());
        }

        let path = self.directory.join(hex(hash));
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path).ok()?;
        let deadline = Instant::now() + LOCK_TIME;
        loop {
            match file.try_lock() {
                Ok(()) => return Some(Entry(file)),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => sleep(LOCK_POLL_PERIOD),
                Err(_) => return None,
            }
        }
    }
}

impl Entry {
    pub(super) fn read(&mut self) -> Option<String> {
        let mut text = String::new();
        self.0.read_to_string(&mut text).ok()?;
        let (checksum, code) = text.split_at_checked(HASH_LEN)?;
        if checksum != checksum_of(code) {
            return None;
        }

        // If this fails, the entry is only deleted sooner.
        self.0.set_modified(SystemTime::now()).ok();
        Some(code.to_owned())
    }

    /// If this fails, the next start compiles the file again.
    pub(super) fn write(self, code: &str) {
        let text = checksum_of(code) + code;
        self.0.set_len(0).and_then(|()| self.0.write_all_at(text.as_bytes(), 0)).ok();
    }
}

/// Creates the directory, and deletes the entries that are too many.
fn prepare(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // A user who can write an entry can run code in the rooms.
    let metadata = directory.metadata()?;
    if metadata.uid() != geteuid().as_raw() || metadata.mode() & 0o022 != 0 {
        return Err(io::ErrorKind::PermissionDenied.into());
    }

    let mut entries: Vec<_> = fs::read_dir(directory)?.flatten().collect();
    entries.retain(|entry| entry.file_name().len() == HASH_LEN);
    let Some(excess) = entries.len().checked_sub(ENTRIES_MAX) else { return Ok(()) };

    entries.sort_by_cached_key(|entry| entry.metadata().and_then(|metadata| metadata.modified()).ok());
    for entry in &entries[..excess] {
        // Another process may have been faster.
        fs::remove_file(entry.path()).ok();
    }
    Ok(())
}

fn hash_compiler() -> Context {
    let mut hash = Context::new(&SHA256);
    for (_, code) in MODULES {
        hash.update(code.as_bytes());
    }
    hash
}

fn checksum_of(code: &str) -> String {
    let mut hash = Context::new(&SHA256);
    hash.update(code.as_bytes());
    hex(hash)
}

fn hex(hash: Context) -> String {
    hash.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
