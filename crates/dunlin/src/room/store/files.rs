//! [`FileStore`], a room store that keeps one file per room.
//!
//! A file's first line is a JSON [`Header`], and the rest is the room's value. Writes are atomic: the file is
//! written under a temporary name, synced, and then renamed.
//!
//! Invariant: calls for one room take effect in the order they were made, even if their callers cancel.

mod batches;
mod keys;
mod threads;
mod wake_times;

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use dunlin_cluster_proto::rooms::RoomToken;
use dunlin_files::chain;
use serde::{Deserialize, Serialize};
use sha1_smol::Sha1;
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use self::batches::{Batches, Save};
use self::keys::KeyIndex;
use self::threads::FileThreads;
use self::wake_times::WakeTimes;
use super::holds::{ADVICE, RoomHolder};
use super::{RoomStore, RoomStoreError, TimedSave};
use crate::context::ms;

/// The file format version. Newer releases read all older formats.
const FORMAT: u32 = 1;
/// The extension of a temporary file.
const NEW: &str = "new";
/// The directory's extended attribute that names the process using it.
const HOLDER: &str = "user.dunlin.holder";
/// How many characters of the service and of the key go into a file name.
const NAME_LEN: usize = 40;
/// The number of lock stripes, which also limits how many rooms are read or written concurrently.
const FILE_LOCKS: usize = 64;

/// Stores rooms as files in a directory, for single-node applications. Pass it to
/// [`App::room_store`](crate::App::room_store).
///
/// A file's first line names the service and the key, and the rest is the room's value as JSON. You can
/// delete files while the application isn't running.
#[derive(Debug)]
pub struct FileStore {
    dir: Arc<Dir>,
    file_locks: [Arc<Mutex<()>>; FILE_LOCKS],
    batches: Batches,
    threads: FileThreads,
}

/// An error from a [`FileStore`]'s file or directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileStoreError {
    /// A file system operation failed.
    #[error("cannot {action} `{}`", path.display())]
    Io {
        /// The operation, as a verb.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Another store, in this process or another one, has locked the directory.
    #[error("the directory `{}` is used by another store", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// A file's first line is corrupt.
    #[error("the first line of `{}` is invalid", path.display())]
    Header {
        /// The file.
        path: PathBuf,
        /// Why it is invalid.
        source: serde_json::Error,
    },
    /// The file was written by a newer release, in a format that this one can't read.
    #[error("`{}` has format {format}, and this version reads formats up to {FORMAT}", path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// Its format.
        format: u32,
    },
    /// A file is named after one room but contains another.
    #[error("`{}` belongs to another room: `{key}` of `{service}`", path.display())]
    OtherRoom {
        /// The file.
        path: PathBuf,
        /// The service of the room in the file.
        service: String,
        /// The key of the room in the file.
        key: String,
    },
}

impl From<FileStoreError> for RoomStoreError {
    fn from(error: FileStoreError) -> Self {
        Self::failed(error)
    }
}

#[derive(Debug)]
struct Dir {
    path: PathBuf,
    /// Locked for the store's lifetime, and synced after each rename or removal.
    handle: File,
    wake_times: Arc<WakeTimes>,
    keys: KeyIndex,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    format: u32,
    service: String,
    key: String,
    /// The [`RoomToken`] in hexadecimal.
    token: String,
    /// The wake time in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    wake_at_ms: Option<u64>,
}

impl Header {
    fn wake_at(&self) -> Option<SystemTime> {
        UNIX_EPOCH.checked_add(Duration::from_millis(self.wake_at_ms?))
    }
}

/// A room's open file, with the reader positioned at the value.
struct Opened {
    token: RoomToken,
    wake_at: Option<SystemTime>,
    reader: BufReader<File>,
}

/// The part of [`Header`] that is common to all formats.
#[derive(Deserialize)]
struct AnyHeader {
    format: u32,
}

fn cannot<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> FileStoreError + 'a {
    move |source| FileStoreError::Io { action, path: path.to_owned(), source }
}

impl FileStore {
    /// Opens a directory, creating it if necessary. Only one store at a time can use a directory.
    ///
    /// # Errors
    ///
    /// [`FileStoreError`] if the directory can't be created, opened or locked, or if it is already in use.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, FileStoreError> {
        let path = dir.into();
        DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(cannot("create", &path))?;
        let handle = File::open(&path).map_err(cannot("open", &path))?;
        match handle.try_lock() {
            Ok(()) => note_holder(&handle),
            Err(TryLockError::WouldBlock) => {
                let holder = read_holder(&handle);
                tracing::error!(holder, advice = ADVICE, "another server has locked the room directory");
                return Err(FileStoreError::InUse { path });
            }
            Err(TryLockError::Error(source)) => return Err(cannot("lock", &path)(source)),
        }
        let threads = FileThreads::new().map_err(cannot("start threads for", &path))?;
        let dir = Arc::new(Dir { path, handle, wake_times: Arc::default(), keys: KeyIndex::default() });
        let file_locks = [(); FILE_LOCKS].map(|()| Arc::default());
        Ok(Self { dir, file_locks, batches: Batches::default(), threads })
    }

    /// Returns the [wake time](RoomStore::save_with_wake_time) of the room's last save, if it set one.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the room's file can't be read.
    pub async fn wake_time(&self, service: &str, key: &str) -> Result<Option<SystemTime>, RoomStoreError> {
        self.run(service, key, |file| Ok(open_file(&file.path)?.and_then(|(header, _)| header.wake_at())))
            .await
    }

    /// Returns the service and key of every stored room, in no particular order.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if a file can't be read. The error names the file.
    ///
    /// # Cancel safety
    ///
    /// This method only reads, so it is safe to cancel.
    pub async fn rooms(&self) -> Result<Vec<(String, String)>, RoomStoreError> {
        self.list(None, None).await
    }

    /// Lists rooms, optionally only those of `service` and those last saved before `before`.
    async fn list(
        &self,
        service: Option<&str>,
        before: Option<SystemTime>,
    ) -> Result<Vec<(String, String)>, RoomStoreError> {
        let dir = self.dir.clone();
        let service = service.map(str::to_owned);

        let listing = self.threads.spawn(move || {
            let prefix = service.as_deref().map(readable).unwrap_or_default();
            let mut rooms = Vec::new();
            for entry in fs::read_dir(&dir.path).map_err(cannot("list", &dir.path))? {
                let entry = entry.map_err(cannot("list", &dir.path))?;
                let is_meant = entry
                    .file_name()
                    .to_str()
                    .is_some_and(|name| name.starts_with(&prefix) && name.ends_with(".room"));
                if is_meant
                    && before.is_none_or(|before| is_older(&entry.path(), before))
                    && let Some((header, _)) = open_file(&entry.path())?
                    && service.as_ref().is_none_or(|service| *service == header.service)
                {
                    rooms.push((header.service, header.key));
                }
            }
            Ok(rooms)
        });

        listing.await.unwrap_or_else(|error| Err(RoomStoreError::failed(error)))
    }

    /// Runs `work` on a room's file once all previous calls for that room have finished.
    async fn run<T: Send + 'static>(
        &self,
        service: &str,
        key: &str,
        work: impl FnOnce(&RoomFile) -> Result<T, RoomStoreError> + Send + 'static,
    ) -> Result<T, RoomStoreError> {
        let file = RoomFile::new(&self.dir, service, key);
        let file_lock = self.lock(&file).await;
        let working = self.threads.spawn(move || {
            let result = work(&file);
            // The blocking task owns the lock, so the order holds even if the caller cancels.
            drop(file_lock);
            result
        });
        working.await.unwrap_or_else(|error| Err(RoomStoreError::failed(error)))
    }

    /// Replaces a room's value and wake time, unless its file has a greater token.
    async fn replace(
        &self,
        file: RoomFile,
        token: RoomToken,
        value: Bytes,
        wake_at: Option<SystemTime>,
    ) -> Result<(), RoomStoreError> {
        let file_lock = self.lock(&file).await;
        let (result, saving) = oneshot::channel();
        self.batches.add(Save { file, token, value, wake_at, file_lock, result }, &self.threads);
        saving.await.unwrap_or_else(|error| Err(RoomStoreError::failed(error)))
    }

    async fn lock(&self, file: &RoomFile) -> OwnedMutexGuard<()> {
        let file_lock = self.file_locks.get(usize::from(file.hash) % FILE_LOCKS).cloned().unwrap_or_default();
        file_lock.lock_owned().await
    }
}

impl RoomStore for FileStore {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.run(service, key, move |file| {
            let Some(Opened { token: stored, wake_at, mut reader }) = file.open(token)? else {
                return Ok(None);
            };

            // The directory scan can miss a file that is replaced while it runs.
            file.dir.wake_times.discover(file.name(), wake_at);

            let mut value = Vec::new();
            reader.read_to_end(&mut value).map_err(cannot("read", &file.path))?;

            // Ignore a failure, so that rooms still open on a full disk. That is safe because only this
            // process uses the directory, and its previous room with this key has ended.
            if stored < token
                && let Err(error) = file.write(token, &value, wake_at)
            {
                tracing::debug!(error = chain(&error), "could not store the token of a loaded room");
            }
            Ok(Some(value.into()))
        })
        .await
    }

    async fn save(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        value: Bytes,
    ) -> Result<(), RoomStoreError> {
        self.replace(RoomFile::new(&self.dir, service, key), token, value, None).await
    }

    fn can_wake(&self) -> bool {
        true
    }

    async fn save_with_wake_time(
        &self,
        service: &str,
        key: &str,
        save: TimedSave,
    ) -> Result<(), RoomStoreError> {
        let file = RoomFile::new(&self.dir, service, key);
        self.replace(file, save.id.token, save.value, Some(save.wake_at)).await
    }

    async fn claim_due_rooms(
        &self,
        services: &[&str],
        due: SystemTime,
        retry_at: SystemTime,
        count_max: usize,
    ) -> Result<Vec<(String, String)>, RoomStoreError> {
        self.dir.wake_times.scan_once(&self.dir.path).await?;
        Ok(self.dir.wake_times.claim(services, due, retry_at, count_max))
    }

    async fn remove(&self, service: &str, key: &str, token: RoomToken) -> Result<(), RoomStoreError> {
        self.run(service, key, move |file| {
            if file.open(token)?.is_some() {
                file.remove()?;
                file.dir.wake_times.set(file.name(), None);
                file.dir.sync()?;
            }
            Ok(())
        })
        .await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        let exists = |file: &RoomFile| Ok(file.path.try_exists().map_err(cannot("find", &file.path))?);
        self.run(service, key, exists).await
    }

    async fn stored_token(&self, service: &str, key: &str) -> Result<Option<RoomToken>, RoomStoreError> {
        let greatest = RoomToken::from_bytes([u8::MAX; 16]);
        self.run(service, key, move |file| Ok(file.open(greatest)?.map(|opened| opened.token))).await
    }

    async fn stored_len(&self, service: &str, key: &str) -> Result<Option<usize>, RoomStoreError> {
        // This bypasses the file's lock, which a running load holds.
        let path = RoomFile::new(&self.dir, service, key).path;
        let measuring = self.threads.spawn(move || -> Result<_, RoomStoreError> {
            let Some((_, mut reader)) = open_file(&path)? else { return Ok(None) };
            let start = reader.stream_position().map_err(cannot("read", &path))?;
            let end = reader.seek(SeekFrom::End(0)).map_err(cannot("read", &path))?;
            Ok(usize::try_from(end.saturating_sub(start)).ok())
        });
        measuring.await.unwrap_or_else(|error| Err(RoomStoreError::failed(error)))
    }

    async fn expire(&self, service: &str, before: SystemTime) -> Result<(), RoomStoreError> {
        for (_, key) in self.list(Some(service), Some(before)).await? {
            self.run(service, &key, move |file| {
                // It may have been saved since it was listed.
                if is_older(&file.path, before)
                    && open_file(&file.path)?.is_some_and(|(header, _)| header.wake_at_ms.is_none())
                {
                    file.remove()?;
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    async fn room_keys(&self, service: &str) -> Result<Vec<String>, RoomStoreError> {
        Ok(self.list(Some(service), None).await?.into_iter().map(|(_, key)| key).collect())
    }

    async fn room_keys_after(
        &self,
        service: &str,
        after: &str,
        count_max: usize,
    ) -> Result<Vec<String>, RoomStoreError> {
        if self.dir.keys.begin_scan(service) {
            let keys = self.room_keys(service).await?;
            self.dir.keys.handle_scanned(service, keys);
        }
        Ok(self.dir.keys.page(service, after, count_max))
    }

    fn keeps_revocations(&self) -> bool {
        true
    }

    fn keeps_strikes(&self) -> bool {
        true
    }

    fn is_shared(&self) -> bool {
        false
    }
}

impl Dir {
    /// Makes renames and removals durable.
    fn sync(&self) -> Result<(), FileStoreError> {
        self.handle.sync_all().map_err(cannot("sync", &self.path))
    }
}

/// Records this process's name in an extended attribute, if the file system supports them.
fn note_holder(dir: &File) {
    let name = RoomHolder::of_process().name;
    rustix::fs::fsetxattr(dir, HOLDER, name.as_bytes(), rustix::fs::XattrFlags::empty()).ok();
}

/// Returns the name of the process that last opened the directory.
fn read_holder(dir: &File) -> Option<String> {
    let mut name = [0; 256];
    let len = rustix::fs::fgetxattr(dir, HOLDER, &mut name).ok()?;
    Some(String::from_utf8_lossy(name.get(..len)?).into_owned())
}

/// Sanitizes a service or key for use in a file name.
fn readable(name: &str) -> String {
    name.chars()
        .take(NAME_LEN)
        .map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' })
        .collect()
}

fn is_older(path: &Path, time: SystemTime) -> bool {
    fs::metadata(path).and_then(|file| file.modified()).is_ok_and(|saved| saved < time)
}

/// Returns a file's header and a reader positioned at its value, or `None` if the file doesn't exist.
fn open_file(path: &Path) -> Result<Option<(Header, BufReader<File>)>, FileStoreError> {
    let mut reader = match File::open(path) {
        Ok(file) => BufReader::new(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(cannot("open", path)(error)),
    };
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line).map_err(cannot("read", path))?;
    let invalid = |source| FileStoreError::Header { path: path.to_owned(), source };
    let AnyHeader { format } = serde_json::from_slice(&line).map_err(invalid)?;
    if format > FORMAT {
        return Err(FileStoreError::Format { path: path.to_owned(), format });
    }
    Ok(Some((serde_json::from_slice(&line).map_err(invalid)?, reader)))
}

/// One room's file, which may not exist.
struct RoomFile {
    dir: Arc<Dir>,
    service: String,
    key: String,
    path: PathBuf,
    /// The first byte of the hash in the file name. It selects the lock stripe.
    hash: u8,
}

impl RoomFile {
    fn new(dir: &Arc<Dir>, service: &str, key: &str) -> Self {
        let mut hash = Sha1::new();
        for part in [service, "\0", key] {
            hash.update(part.as_bytes());
        }
        let [first, ..] = hash.digest().bytes();
        // Keys can contain any character. The prefix is for people, and the hash makes the name unique.
        let name = format!("{}-{}-{}.room", readable(service), readable(key), hash.digest());
        let service = service.to_owned();
        let key = key.to_owned();
        let path = dir.path.join(name);
        Self { dir: dir.clone(), service, key, path, hash: first }
    }

    fn name(&self) -> (String, String) {
        (self.service.clone(), self.key.clone())
    }

    /// Opens the file, if it exists. Fails with `Superseded` if its token is greater than `token`.
    fn open(&self, token: RoomToken) -> Result<Option<Opened>, RoomStoreError> {
        let Some((header, reader)) = open_file(&self.path)? else { return Ok(None) };
        let opened = Opened { wake_at: header.wake_at(), token: self.token(header)?, reader };
        if opened.token > token { Err(RoomStoreError::Superseded) } else { Ok(Some(opened)) }
    }

    /// Parses the header's token, after checking that the header belongs to this room.
    fn token(&self, Header { service, key, token, .. }: Header) -> Result<RoomToken, FileStoreError> {
        let path = self.path.clone();
        if (&service, &key) != (&self.service, &self.key) {
            return Err(FileStoreError::OtherRoom { path, service, key });
        }
        let number = u128::from_str_radix(&token, 16);
        let number = number
            .map_err(|error| FileStoreError::Header { path, source: serde::de::Error::custom(error) })?;
        Ok(RoomToken::from_bytes(number.to_be_bytes()))
    }

    fn write(&self, token: RoomToken, value: &[u8], wake: Option<SystemTime>) -> Result<(), FileStoreError> {
        self.replace_with(&self.write_temporary(token, value, wake)?)?;
        self.dir.sync()
    }

    fn write_temporary(
        &self,
        token: RoomToken,
        value: &[u8],
        wake: Option<SystemTime>,
    ) -> Result<File, FileStoreError> {
        // Unlike `dunlin_files::replace_secret`, the store has a single writer. The temporary name can
        // therefore be fixed, and crashes leave at most one such file per room.
        let new = self.path.with_extension(NEW);
        let (service, key) = self.name();
        let since_epoch = wake.map(|time| time.duration_since(UNIX_EPOCH).unwrap_or_default());
        let wake_at_ms = since_epoch.map(ms);
        let header = Header { format: FORMAT, service, key, token: token.to_string(), wake_at_ms };

        let write = || {
            let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            let mut line = serde_json::to_vec(&header)?;
            line.push(b'\n');
            file.write_all(&line)?;
            file.write_all(value)?;
            Ok(file)
        };
        write().map_err(discard(&new))
    }

    /// Syncs the temporary file, and renames it. That is durable once the directory is synced too.
    fn replace_with(&self, temporary: &File) -> Result<(), FileStoreError> {
        let new = self.path.with_extension(NEW);
        temporary.sync_all().map_err(discard(&new))?;
        fs::rename(&new, &self.path).map_err(cannot("replace", &self.path))?;
        self.dir.keys.handle_saved(&self.service, &self.key);
        Ok(())
    }

    fn remove(&self) -> Result<(), FileStoreError> {
        fs::remove_file(&self.path).map_err(cannot("remove", &self.path))?;
        self.dir.keys.handle_removed(&self.service, &self.key);
        Ok(())
    }
}

/// Removes a temporary file after a failed write. On a full disk, it would use up space that other rooms need.
fn discard(path: &Path) -> impl FnOnce(io::Error) -> FileStoreError {
    move |error| {
        fs::remove_file(path).ok();
        cannot("write", path)(error)
    }
}

#[cfg(test)]
mod tests;
