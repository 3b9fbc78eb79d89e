//! Restores a group by writing the directory for a new group's first voter, from either a backup or a
//! surviving voter's directory.
//!
//! Invariants: files are staged in a separate folder, so a restore that hits a corrupt backup or a full disk
//! changes nothing else; the log is moved into place last; every entry in a voter's directory is restored,
//! even those not known to be committed, since they may have been acknowledged.

use std::fs::{self, File};
use std::io::{self, BufReader, Read as _};
use std::path::{Path, PathBuf};

use dunlin_rafthost::node::{ReplayError, Snapshots, StartError, WriteError, log_dir, replay, snapshot_dir};
use dunlin_rafthttp::raftpb::{ConfState, HardState, SnapshotMetadata};
use dunlin_rafthttp::{ClusterId, GroupId, MemberId};

use crate::nodes::is_of_process;
use crate::store::{ImageError, Member, Revision, Store};
use dunlin_rafthost::entry::ApplyError;
use dunlin_rafthost::log::{Batch, DirectoryError, FsDisk, Identity, Log, LogConfig, LogError};

/// Staging folder for the voter's files.
const PREPARED: &str = "restoring";

/// Folder for the files replaced by an in-place restore.
const REPLACED: &str = "before-restore";

/// Folder that the root of a file system may contain.
const LOST_AND_FOUND: &str = "lost+found";

/// Writes the directory for a new group's first voter.
///
/// The other voters start with empty directories and receive all data from this one. Keys keep their
/// revisions, and the next revision is greater than any the old group could have assigned. Node records are
/// omitted, since running nodes announce themselves again.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Restore {
    /// ID of the voter.
    pub id: MemberId,
    /// The voter's configured Raft cluster ID.
    pub cluster: ClusterId,
    /// The voter's directory, which must be empty or not exist.
    pub dir: PathBuf,
    /// All voters of the new group, with their URLs.
    pub members: Vec<Member>,
}

/// Result of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// Identity of the new group.
    pub group: Option<GroupId>,
    /// First revision of the new group.
    pub revision: Revision,
    /// Number of keys.
    pub keys: u64,
    /// Number of keys that were not restored because they belonged to the old cluster's running nodes.
    pub keys_skipped: u64,
    /// The folder holding the directory's previous files after an in-place restore.
    pub replaced: Option<PathBuf>,
}

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The members do not include the voter.
    #[error("voter {id} is not among the voters of the new group")]
    NotNamed {
        /// The voter.
        id: u64,
    },
    /// The target directory is not empty.
    #[error("{path} is not empty; a restore needs an empty directory", path = .path.display())]
    NotEmpty {
        /// The directory.
        path: PathBuf,
    },
    /// The file cannot be read, or is not a valid backup.
    #[error("cannot read {path} as a backup", path = .path.display())]
    Backup {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: ImageError,
    },
    /// The directory doesn't contain a voter's log.
    #[error("{path} contains no voter data", path = .path.display())]
    NoVoter {
        /// The directory.
        path: PathBuf,
    },
    /// The voter's directory is in use or corrupt.
    #[error("cannot read the voter's data in {path}", path = .path.display())]
    Voter {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: Box<StartError>,
    },
    /// An entry of a voter's log cannot be applied.
    #[error("cannot apply the log in {path}", path = .path.display())]
    Entry {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: ApplyError,
    },
    /// The data's revisions are close to overflowing.
    #[error("the data was restored too many times: its revision numbers are exhausted")]
    Exhausted,
    /// One of the new voter's files cannot be written.
    #[error("cannot write {path}", path = .path.display())]
    Write {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The directory of the new log cannot be used.
    #[error("cannot use the new log directory")]
    LogDirectory(#[from] DirectoryError),
    /// The new log cannot be written.
    #[error("cannot write the new log")]
    Log(#[from] LogError),
}

impl Restore {
    /// Prepares to restore the first voter of a new group with the given members.
    #[must_use]
    pub fn new(id: MemberId, cluster: ClusterId, dir: impl Into<PathBuf>, members: Vec<Member>) -> Self {
        Self { id, cluster, dir: dir.into(), members }
    }

    /// Restores a backup.
    ///
    /// # Errors
    ///
    /// [`RestoreError`]. The directory is unchanged.
    pub fn from_backup(&self, file: &Path) -> Result<Restored, RestoreError> {
        self.check_target()?;
        let store = read_backup(file).map_err(|source| RestoreError::Backup { path: file.into(), source })?;
        self.write(store, false)
    }

    /// Restores from a stopped voter's data after the group has lost quorum. The target can be the voter's
    /// own directory, in which case the previous files are kept in a subfolder.
    ///
    /// # Errors
    ///
    /// [`RestoreError`]. The directories are unchanged.
    pub fn from_voter(&self, dir: &Path) -> Result<Restored, RestoreError> {
        let is_in_place = is_same(dir, &self.dir);
        if !is_in_place {
            self.check_target()?;
        }
        // The lock keeps the voter from being started until the restore is complete.
        let (store, _held) = read_voter(dir)?;
        self.write(store, is_in_place)
    }

    /// Checks that the target directory is empty or missing.
    fn check_target(&self) -> Result<(), RestoreError> {
        let is_new = |name: &str| name != LOST_AND_FOUND && name != PREPARED;
        match names(&self.dir) {
            Ok(names) if names.iter().any(|name| is_new(name)) => {
                Err(RestoreError::NotEmpty { path: self.dir.clone() })
            }
            Err(source) if source.kind() != io::ErrorKind::NotFound => Err(self.cannot_write(source)),
            _ => Ok(()),
        }
    }

    fn write(&self, store: Store, is_in_place: bool) -> Result<Restored, RestoreError> {
        if !self.members.iter().any(|member| member.id == self.id.0) {
            return Err(RestoreError::NotNamed { id: self.id.0 });
        }
        let keys_before = store.count();
        let group = GroupId::new(fastrand::u64(1..));
        let store = group.and_then(|group| store.into_new_group(group, &self.members, is_of_process));
        let store = store.ok_or(RestoreError::Exhausted)?;
        let prepared = self.dir.join(PREPARED);
        // Clean up after an interrupted restore.
        remove(&prepared).map_err(|source| self.cannot_write(source))?;
        let written = self.prepare(&store, &prepared).and_then(|()| {
            let replaced = is_in_place.then(|| self.put_away()).transpose();
            let replaced = replaced.and_then(|replaced| self.put_in_place(&prepared).map(|()| replaced));
            replaced.map_err(|source| self.cannot_write(source))
        });
        if written.is_err() {
            remove(&prepared).ok();
        }
        let keys = store.count();
        let keys_skipped = keys_before - keys;
        Ok(Restored { group, revision: store.revision(), keys, keys_skipped, replaced: written? })
    }

    /// Writes the snapshot and log to the staging folder.
    fn prepare(&self, store: &Store, prepared: &Path) -> Result<(), RestoreError> {
        // Do this first, because it restricts the directories to their owner.
        let disk = FsDisk::open(log_dir(prepared))?;
        let snapshots = snapshot_dir(prepared);
        let written = Snapshots::open(&snapshots, 0).map_err(WriteError::from);
        let written = written.and_then(|snapshots| snapshots.write(&store.image()));
        written.map_err(|error| RestoreError::Write { path: snapshots, source: io_error(error) })?;
        let identity = Identity { cluster_id: self.cluster.0, member_id: self.id.0 };
        let (mut log, _) = Log::open(disk, identity, LogConfig::default())?;
        let term = store.first_term();
        let index = store.applied();
        let voters = store.members().map(|member| member.id).collect();
        let conf_state = ConfState { voters, ..ConfState::default() };
        log.append(Batch {
            snapshot: Some(&SnapshotMetadata { conf_state, index, term }),
            hard_state: Some(HardState { term, vote: 0, commit: index }),
            ..Batch::default()
        })?;
        give_to_owner_of(&self.dir, prepared).map_err(|source| self.cannot_write(source))
    }

    /// Moves the existing files into a new folder in the directory.
    fn put_away(&self) -> io::Result<PathBuf> {
        let numbered = (2..).map(|n| format!("{REPLACED}-{n}"));
        let mut folders =
            std::iter::once(REPLACED.to_owned()).chain(numbered).map(|name| self.dir.join(name));
        let folder = folders.find(|folder| !folder.exists()).unwrap_or_else(|| self.dir.join(REPLACED));
        fs::create_dir(&folder)?;
        give_to_owner_of(&self.dir, &folder)?;
        let stays = |name: &str| name == LOST_AND_FOUND || name == PREPARED || name.starts_with(REPLACED);
        for name in names(&self.dir)?.into_iter().filter(|name| !stays(name)) {
            fs::rename(self.dir.join(&name), folder.join(&name))?;
        }
        Ok(folder)
    }

    /// Moves the prepared files into place, the log last: a voter treats a directory without a log as empty.
    fn put_in_place(&self, prepared: &Path) -> io::Result<()> {
        let mut names = names(prepared)?;
        names.sort_by_key(|name| log_dir(prepared) == prepared.join(name));
        for name in names {
            fs::rename(prepared.join(&name), self.dir.join(&name))?;
        }
        fs::remove_dir(prepared)?;
        File::open(&self.dir)?.sync_all()
    }

    fn cannot_write(&self, source: io::Error) -> RestoreError {
        RestoreError::Write { path: self.dir.clone(), source }
    }
}

fn io_error(error: WriteError) -> io::Error {
    match error {
        WriteError::Write(error) => error,
        full @ WriteError::NoRoom { .. } => io::Error::new(io::ErrorKind::StorageFull, full),
        unreadable @ WriteError::Unreadable(_) => io::Error::other(unreadable),
    }
}

fn read_backup(file: &Path) -> Result<Store, ImageError> {
    let mut file = BufReader::with_capacity(64 * 1024, File::open(file).map_err(ImageError::Read)?);
    let store = Store::from_image(&mut file)?;
    let rest = file.read(&mut [0]).map_err(ImageError::Read)?;
    if rest == 0 { Ok(store) } else { Err(ImageError::Trailing) }
}

/// Replays a stopped voter's entire log and returns the resulting state. The returned log keeps the directory
/// locked.
fn read_voter(dir: &Path) -> Result<(Store, Log<FsDisk>), RestoreError> {
    let path = dir.to_owned();
    replay(dir).map_err(|error| match error {
        ReplayError::Empty => RestoreError::NoVoter { path },
        ReplayError::Directory(source) => RestoreError::Voter { path, source: Box::new(source) },
        ReplayError::Entry(source) => RestoreError::Entry { path, source },
    })
}

/// Whether two paths are the same directory.
fn is_same(one: &Path, other: &Path) -> bool {
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    fs::read_dir(dir)?.map(name).collect()
}

/// Removes a folder if it exists.
fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Changes the files' owner to match the directory's. An administrator may run the restore, but the service
/// must be able to read the result.
#[cfg(unix)]
fn give_to_owner_of(dir: &Path, path: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt as _, chown};
    let owner = fs::metadata(dir)?;
    let found = fs::metadata(path)?;
    if (owner.uid(), owner.gid()) != (found.uid(), found.gid()) {
        chown(path, Some(owner.uid()), Some(owner.gid()))?;
    }
    if found.is_dir() {
        names(path)?.iter().try_for_each(|name| give_to_owner_of(dir, &path.join(name)))?;
    }
    Ok(())
}

#[cfg(not(unix))]
fn give_to_owner_of(_: &Path, _: &Path) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests;
