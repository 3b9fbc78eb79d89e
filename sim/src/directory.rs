//! Directory of a voter: its log, its snapshots, and the file with the identity of the voter.

use dunlin_rafthost::consensus::change_of;
use dunlin_rafthost::log::{Fate, Log, LogConfig, MemDisk};
use dunlin_registry::store::Claim;
use dunlin_registry::{DirectoryIdentity, FoundVoter};

use crate::disk::Room;
use crate::machine::Subject;
use crate::snapshots::Snapshots;

/// The files of a voter.
#[derive(Debug, Clone, Default)]
pub(crate) struct Directory {
    pub(crate) disk: MemDisk,
    pub(crate) room: Room,
    pub(crate) snapshots: Snapshots,
    pub(crate) identity: Option<DirectoryIdentity>,
}

impl Directory {
    /// Copies all files in their current state.
    pub(crate) fn copy(&self) -> Self {
        // A clone would share the disk.
        Self { disk: self.disk.crash(|_| Fate::Kept), ..self.clone() }
    }

    /// Id of the voter in the log.
    pub(crate) fn found(&self, subject: Subject) -> Option<FoundVoter> {
        let identity = Log::identity(&self.disk).ok()??;
        // Opening a log may truncate its end.
        let (_, recovered) = Log::open(self.copy().disk, identity, LogConfig::default()).ok()?;
        let mut roster = self.snapshots.load(subject, recovered.snapshot.index).ok()?.roster().clone();
        let commit = recovered.hard_state.commit;
        for entry in recovered.entries.iter().take_while(|entry| entry.index <= commit) {
            if let Some(change) = change_of(entry) {
                roster.apply_change(&change).ok()?;
            } else if let Some(claim) = Claim::from_entry(&entry.data) {
                roster.claim(&claim);
            }
        }
        Some(FoundVoter::of(identity, &roster))
    }

    /// Whether the log contains anything.
    pub(crate) fn has_log(&self) -> bool {
        !matches!(Log::identity(&self.disk), Ok(None))
    }
}
