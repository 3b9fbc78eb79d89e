//! Restores the registry from a backup or a surviving voter's directory. The Raft host writes the files.

use std::path::{Path, PathBuf};

pub use dunlin_rafthost::node::RestoreError;
use dunlin_rafthost::node::{NewGroup, Target};
use dunlin_rafthttp::{ClusterId, GroupId, MemberId};

use crate::nodes::is_of_process;
use crate::store::{Member, Revision, Store};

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
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
        let mut restored = Restored::default();
        self.target().restore_backup(file, |store, group| restored.renew(store, group))?;
        Ok(restored)
    }

    /// Restores from a stopped voter's data after the group has lost quorum. The target can be the voter's
    /// own directory, in which case the previous files are kept in a subfolder.
    ///
    /// # Errors
    ///
    /// [`RestoreError`]. The directories are unchanged.
    pub fn from_voter(&self, dir: &Path) -> Result<Restored, RestoreError> {
        let mut restored = Restored::default();
        let replaced = self.target().restore_voter(dir, |store, group| restored.renew(store, group))?;
        Ok(Restored { replaced, ..restored })
    }

    fn target(&self) -> Target<'_> {
        Target { id: self.id, cluster: self.cluster, dir: &self.dir, members: &self.members }
    }
}

impl Restored {
    /// Turns a store into the new group's, and describes the result.
    fn renew(&mut self, store: Store, group: NewGroup) -> Option<Store> {
        let keys_before = store.count();
        let store = store.into_new_group(group, is_of_process)?;

        self.group = store.group();
        self.revision = store.revision();
        self.keys = store.count();
        self.keys_skipped = keys_before - self.keys;
        Some(store)
    }
}

#[cfg(test)]
mod tests;
