//! Determines which member a directory belongs to, so the member can be restarted without its configuration.
//! Also reads the whole state in a directory, for a group that has lost its quorum.
//!
//! The IDs are stored at the start of the log. Membership comes from the log's base snapshot plus the
//! committed changes after it. The commit of each such change is synced, so the result includes every change
//! the member had applied.

use std::io;
use std::path::{Path, PathBuf};

use dunlin_rafthttp::{ClusterId, MemberId};

use super::snapshots::Snapshots;
use super::{NodeConfig, StartError, log_dir, snapshot_dir, state_dir};
use crate::consensus::change_of;
use crate::entry::{ApplyError, ReadEntry};
use crate::log::{FsDisk, Identity, Log, LogConfig};
use crate::machine::Machine;
use crate::roster::{Claim, Member, Roster};

impl NodeConfig {
    /// Recovers a member's configuration from its directory, for use with
    /// [`Begin::Restart`](super::Begin::Restart). Reads the IDs and URLs, and uses defaults for the rest. If
    /// the directory has no log, returns `None` without creating anything.
    ///
    /// The URLs are empty if the member was stopped before it had received the entry that adds it to its
    /// group.
    ///
    /// # Errors
    ///
    /// [`StartError`] when the directory is in use or corrupt.
    pub fn recover(dir: impl Into<PathBuf>) -> Result<Option<Self>, StartError> {
        let dir = dir.into();
        let Some(found) = FoundVoter::read(&dir)? else { return Ok(None) };
        let me = found.members.into_iter().find(|member| member.id == found.id.0);
        let urls = me.map_or_else(Vec::new, |me| me.urls);
        Ok(Some(Self { urls, ..Self::new(found.id, found.cluster, dir) }))
    }
}

/// The voter to which a directory belongs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundVoter {
    /// ID of the voter.
    pub id: MemberId,
    /// ID of the cluster in its log.
    pub cluster: ClusterId,
    /// The group members known to the voter.
    pub members: Vec<Member>,
    /// IDs of removed members.
    pub removed: Vec<u64>,
    /// The group and directory identities known to the voter.
    pub identities: Claim,
}

impl FoundVoter {
    /// Returns the IDs in a directory's log, or `None` if there is no log. Only reads the start of the log.
    ///
    /// # Errors
    ///
    /// [`StartError`] when the directory is in use or corrupt.
    pub fn ids(dir: &Path) -> Result<Option<(MemberId, ClusterId)>, StartError> {
        let Some(disk) = open_disk(dir)? else { return Ok(None) };
        let identity = Log::identity(&disk)?;
        Ok(identity.map(|Identity { member_id, cluster_id }| (MemberId(member_id), ClusterId(cluster_id))))
    }

    /// Reads the whole log of a directory; `None` if there is none.
    ///
    /// # Errors
    ///
    /// [`StartError`] when the directory is in use or corrupt.
    pub fn read(dir: &Path) -> Result<Option<Self>, StartError> {
        let Some(disk) = open_disk(dir)? else { return Ok(None) };
        let Some(identity) = Log::identity(&disk)? else { return Ok(None) };
        Ok(Some(Self::of(identity, &roster_of(dir, disk, identity)?)))
    }

    /// Builds the voter from its log identity and a roster that has applied all entries known to be
    /// committed. Used by the simulation.
    #[doc(hidden)] // Hidden because only the simulation may bypass the driver and its limits.
    #[must_use]
    pub fn of(identity: Identity, roster: &impl AsRef<Roster>) -> Self {
        let roster = roster.as_ref();
        Self {
            id: MemberId(identity.member_id),
            cluster: ClusterId(identity.cluster_id),
            members: roster.members().cloned().collect(),
            removed: roster.removed_members().collect(),
            identities: roster.known_identities(),
        }
    }
}

/// Opens the log directory, if it exists.
pub(super) fn open_disk(dir: &Path) -> Result<Option<FsDisk>, StartError> {
    let path = log_dir(dir);
    let is_there =
        path.try_exists().map_err(|source| StartError::Directory { path: path.clone(), source })?;
    Ok(if is_there { Some(FsDisk::open(path)?) } else { None })
}

/// The members and identities that the voter knew.
fn roster_of(dir: &Path, disk: FsDisk, identity: Identity) -> Result<Roster, StartError> {
    let (_, recovered) = Log::open(disk, identity, LogConfig::default())?;
    let index = recovered.snapshot.index;
    let mut roster =
        if index == 0 { Roster::default() } else { Snapshots::roster(&snapshot_dir(dir), index)? };
    let commit = recovered.hard_state.commit;
    for entry in recovered.entries.iter().take_while(|entry| entry.index <= commit) {
        if let Some(change) = change_of(entry) {
            // An invalid change will stop the member with an error when it applies the entry.
            roster.apply_change(&change).ok();
        } else if let Some(claim) = Claim::from_entry(&entry.data) {
            roster.claim(&claim);
        }
    }
    Ok(roster)
}

/// Why a directory's state could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The directory contains no log.
    #[error("the directory contains no member's data")]
    Empty,
    /// The directory is in use or corrupt.
    #[error(transparent)]
    Directory(#[from] StartError),
    /// An entry can't be applied.
    #[error(transparent)]
    Entry(#[from] ApplyError),
}

/// Applies a stopped member's entire log, even entries that aren't known to be committed, since they may have
/// been acknowledged. The returned log keeps the directory locked.
///
/// # Errors
///
/// [`ReplayError`].
///
/// # Panics
///
/// If the machine is [on disk](Machine::IS_ON_DISK).
pub fn replay<M: Machine>(dir: &Path) -> Result<(M, Log<FsDisk>), ReplayError> {
    assert!(!M::IS_ON_DISK, "a replay must not change the directory");
    replay_into(dir, &state_dir(dir), || Ok(()))
}

/// Like [`replay`], with this folder for the machine. `prepare` runs once the directory is locked.
pub(super) fn replay_into<M: Machine>(
    dir: &Path,
    state_dir: &Path,
    prepare: impl FnOnce() -> io::Result<()>,
) -> Result<(M, Log<FsDisk>), ReplayError> {
    let disk = open_disk(dir)?.ok_or(ReplayError::Empty)?;
    let identity = Log::identity(&disk).map_err(StartError::from)?.ok_or(ReplayError::Empty)?;
    let (log, recovered) = Log::open(disk, identity, LogConfig::default()).map_err(StartError::from)?;
    prepare().map_err(|source| StartError::Directory { path: state_dir.to_owned(), source })?;

    let mut machine = Snapshots::existing(&snapshot_dir(dir)).load(recovered.snapshot.index, state_dir)?;
    for entry in &recovered.entries {
        ReadEntry::read(entry)?.apply(&mut machine)?;
    }
    Ok((machine, log))
}
