//! Restores a group by writing the directory for a new group's first voter, from either a backup or a
//! surviving voter's directory.
//!
//! Invariants: files are staged in a separate folder, so a restore that hits a corrupt backup or a full disk
//! changes nothing else; the log is moved into place last; every entry in a voter's directory is restored,
//! even those not known to be committed, since they may have been acknowledged.

use std::fs::{self, File};
use std::io::{self, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin_rafthttp::raftpb::{ConfState, HardState, SnapshotMetadata};
use dunlin_rafthttp::{ClusterId, GroupId, MemberId};

use super::restart::{ReplayError, replay_into};
use super::snapshots::{Snapshots, WriteError};
use super::{StartError, log_dir, snapshot_dir, state_dir};
use crate::entry::ApplyError;
use crate::image::ImageError;
use crate::log::{Batch, DirectoryError, FsDisk, Identity, Log, LogConfig, LogError, create_dir_durably};
use crate::machine::Machine;
use crate::roster::{Member, Roster};

/// Staging folder for the voter's files.
const PREPARED: &str = "restoring";

/// Folder for the files replaced by an in-place restore.
const REPLACED: &str = "before-restore";

/// Folder that the root of a file system may contain.
const LOST_AND_FOUND: &str = "lost+found";

/// A restored group's numbers count the microseconds since this time, the start of 2025.
const ORIGIN: Duration = Duration::from_secs(1_735_689_600);

/// How far a restore advances a number if the clock is behind it: three years' worth at 10,000 writes per
/// second.
const JUMP: u64 = 1_000_000_000_000;

/// The largest number after a restore. JavaScript can represent it exactly, and as many again.
const NUMBER_MAX: u64 = 1 << 52;

/// A restored group's first term is its first index divided by this, so terms grow by one per second.
const INDEXES_PER_TERM: u64 = 1_000_000;

/// Whether a log with this last index may come from a restore of a group with the `older` one.
pub(crate) const fn is_restored_after(index: u64, older: u64) -> bool {
    index >= JUMP && index > older
}

/// The first voter of a new group. The others start with empty directories, and receive all data from it.
#[derive(Debug, Clone, Copy)]
pub struct Target<'a> {
    /// ID of the voter.
    pub id: MemberId,
    /// The voter's configured Raft cluster ID.
    pub cluster: ClusterId,
    /// The voter's directory, which must be empty or not exist.
    pub dir: &'a Path,
    /// All voters of the new group, with their URLs.
    pub members: &'a [Member],
}

/// What a restored machine begins with.
#[derive(Debug, Clone)]
pub struct NewGroup {
    /// The members, none of which has started, and the new identity.
    pub roster: Roster,
    /// The time of the restore.
    pub now: SystemTime,
}

impl NewGroup {
    /// Returns the new value of a counter that grows by at most one per entry, or `None` if it is exhausted.
    ///
    /// The old group may have issued any number of values since its backup, and so may groups that were
    /// restored from the same one. But none of them counts as fast as the clock's microseconds.
    #[must_use]
    pub fn advance(&self, counter: u64) -> Option<u64> {
        let elapsed = self.now.duration_since(UNIX_EPOCH + ORIGIN).unwrap_or_default();
        let clock = u64::try_from(elapsed.as_micros()).ok()?;
        let advanced = if clock > counter.max(JUMP) { clock } else { counter.checked_add(JUMP)? };
        (advanced <= NUMBER_MAX).then_some(advanced)
    }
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
    /// The data's indexes are close to overflowing.
    #[error("the data was restored too many times, or the clock is far ahead: its numbers are exhausted")]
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

impl Target<'_> {
    /// Restores a backup. `renew` gives the machine the new roster and [advances](NewGroup::advance) its
    /// index.
    ///
    /// # Errors
    ///
    /// [`RestoreError`]. The directory is unchanged.
    pub fn restore_backup<M: Machine>(
        &self,
        file: &Path,
        renew: impl FnOnce(M, NewGroup) -> Option<M>,
    ) -> Result<(), RestoreError> {
        self.check_empty()?;
        self.staged(|prepared| {
            let machine = read_backup(file, &state_dir(prepared));
            let machine = machine.map_err(|source| RestoreError::Backup { path: file.into(), source })?;
            self.prepare(machine, renew, prepared)?;
            self.put_in_place(prepared).map_err(|source| self.cannot_write(source))
        })
    }

    /// Like [`restore_backup`](Self::restore_backup), from a stopped voter's directory. That can be the
    /// target's own, and this then returns the subfolder that holds its previous files.
    ///
    /// # Errors
    ///
    /// [`RestoreError`]. The directories are unchanged.
    pub fn restore_voter<M: Machine>(
        &self,
        dir: &Path,
        renew: impl FnOnce(M, NewGroup) -> Option<M>,
    ) -> Result<Option<PathBuf>, RestoreError> {
        let is_in_place = is_same(dir, self.dir);
        if !is_in_place {
            self.check_empty()?;
        }

        self.staged(|prepared| {
            // The lock keeps the voter from being started until the restore is complete.
            let (machine, _held) = read_voter(dir, &state_dir(prepared))?;
            self.prepare(machine, renew, prepared)?;

            let replaced = is_in_place.then(|| self.put_away()).transpose();
            let replaced = replaced.map_err(|source| self.cannot_write(source))?;
            self.put_in_place(prepared).map_err(|source| self.cannot_write(source))?;
            Ok(replaced)
        })
    }

    /// Checks that the target directory is empty or missing.
    fn check_empty(&self) -> Result<(), RestoreError> {
        let is_new = |name: &str| name != LOST_AND_FOUND && name != PREPARED;
        match names(self.dir) {
            Ok(names) if names.iter().any(|name| is_new(name)) => {
                Err(RestoreError::NotEmpty { path: self.dir.to_owned() })
            }
            Err(source) if source.kind() != io::ErrorKind::NotFound => Err(self.cannot_write(source)),
            _ => Ok(()),
        }
    }

    /// Runs a restore with a staging folder, which is removed if it fails.
    fn staged<T>(&self, restore: impl FnOnce(&Path) -> Result<T, RestoreError>) -> Result<T, RestoreError> {
        if !self.members.iter().any(|member| member.id == self.id.0) {
            return Err(RestoreError::NotNamed { id: self.id.0 });
        }

        // Clean up after an interrupted restore.
        let prepared = self.dir.join(PREPARED);
        remove(&prepared).map_err(|source| self.cannot_write(source))?;
        restore(&prepared).inspect_err(|_| drop(remove(&prepared)))
    }

    /// Writes the new group's snapshot and log to the staging folder.
    fn prepare<M: Machine>(
        &self,
        machine: M,
        renew: impl FnOnce(M, NewGroup) -> Option<M>,
        prepared: &Path,
    ) -> Result<(), RestoreError> {
        let group = GroupId::new(fastrand::u64(1..)).expect("the identity isn't zero");
        let new_group =
            NewGroup { roster: Roster::of_new_group(group, self.members), now: SystemTime::now() };
        let mut machine = renew(machine, new_group).ok_or(RestoreError::Exhausted)?;
        let index = machine.applied();

        let disk = FsDisk::open(log_dir(prepared))?;
        let path = snapshot_dir(prepared);
        write_snapshot(&mut machine, &path).map_err(|source| RestoreError::Write { path, source })?;
        drop(machine);

        // The term exceeds all of the old group's, so a voter with an old directory can't win an election.
        let term = index / INDEXES_PER_TERM;
        let identity = Identity { cluster_id: self.cluster.0, member_id: self.id.0 };
        let (mut log, _) = Log::open(disk, identity, LogConfig::default())?;
        let voters = self.members.iter().map(|member| member.id).collect();
        let conf_state = ConfState { voters, ..ConfState::default() };
        log.append(Batch {
            snapshot: Some(&SnapshotMetadata { conf_state, index, term }),
            hard_state: Some(HardState { term, vote: 0, commit: index }),
            ..Batch::default()
        })?;
        give_to_owner_of(self.dir, prepared).map_err(|source| self.cannot_write(source))
    }

    /// Moves the existing files into a new folder in the directory.
    fn put_away(&self) -> io::Result<PathBuf> {
        let numbered = (2..).map(|n| format!("{REPLACED}-{n}"));
        let mut folders =
            std::iter::once(REPLACED.to_owned()).chain(numbered).map(|name| self.dir.join(name));
        let folder = folders.find(|folder| !folder.exists()).unwrap_or_else(|| self.dir.join(REPLACED));
        fs::create_dir(&folder)?;
        give_to_owner_of(self.dir, &folder)?;
        let stays = |name: &str| name == LOST_AND_FOUND || name == PREPARED || name.starts_with(REPLACED);
        for name in names(self.dir)?.into_iter().filter(|name| !stays(name)) {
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
        File::open(self.dir)?.sync_all()
    }

    fn cannot_write(&self, source: io::Error) -> RestoreError {
        RestoreError::Write { path: self.dir.to_owned(), source }
    }
}

fn write_snapshot(machine: &mut impl Machine, dir: &Path) -> io::Result<()> {
    let image = machine.image().ok_or_else(|| io::Error::other("the state machine is busy"))?;
    Snapshots::open(dir, 0)?.write(&image).map_err(|error| match error {
        WriteError::Write(error) => error,
        full @ WriteError::NoRoom { .. } => io::Error::new(io::ErrorKind::StorageFull, full),
        unreadable @ WriteError::Unreadable(_) => io::Error::other(unreadable),
    })
}

fn read_backup<M: Machine>(file: &Path, state_dir: &Path) -> Result<M, ImageError> {
    let mut file = BufReader::with_capacity(64 * 1024, File::open(file).map_err(ImageError::Read)?);
    let machine = M::open(state_dir, Some(&mut file))?;
    let rest = file.read(&mut [0]).map_err(ImageError::Read)?;
    if rest == 0 { Ok(machine) } else { Err(ImageError::Trailing) }
}

/// Replays a stopped voter's entire log, on a copy of its state if that is on disk. The returned log keeps
/// the directory locked.
fn read_voter<M: Machine>(dir: &Path, copy: &Path) -> Result<(M, Log<FsDisk>), RestoreError> {
    let original = state_dir(dir);
    let copy_state = || if original.exists() { copy_folder(&original, copy) } else { Ok(()) };

    let path = dir.to_owned();
    replay_into(dir, copy, copy_state).map_err(|error| match error {
        ReplayError::Empty => RestoreError::NoVoter { path },
        ReplayError::Directory(source) => RestoreError::Voter { path, source: Box::new(source) },
        ReplayError::Entry(source) => RestoreError::Entry { path, source },
    })
}

/// Copies a folder durably.
fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    create_dir_durably(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), &copy)?;
            File::open(&copy)?.sync_all()?;
        }
    }
    File::open(to)?.sync_all()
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
mod tests {
    use super::*;

    fn at(seconds: u64) -> NewGroup {
        NewGroup { roster: Roster::default(), now: UNIX_EPOCH + Duration::from_secs(seconds) }
    }

    #[test]
    fn a_second_restore_of_one_backup_starts_above_what_the_first_could_issue() {
        let first = at(1_800_000_000).advance(116).unwrap();
        assert!(first > 116 + JUMP);
        assert!(at(1_800_000_060).advance(116).unwrap() > first + 60 * 500_000);
        assert!(at(1_800_000_060).advance(first + 5).unwrap() > first + 60 * 500_000);
    }

    #[test]
    fn a_clock_that_is_behind_still_advances_far_and_an_exhausted_counter_fails() {
        assert_eq!(at(0).advance(116), Some(116 + JUMP));
        assert_eq!(at(1_800_000_000).advance(1 << 50), Some((1 << 50) + JUMP));
        assert_eq!(at(1_800_000_000).advance(u64::MAX - 5), None);
    }
}
