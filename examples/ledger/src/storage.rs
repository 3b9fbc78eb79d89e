//! A member's directory: the log in `log/`, and the latest snapshot in `INDEX.snapshot`.
//!
//! A snapshot counts only once the log has its mark, which is written after the file is durable. So a crash
//! at any point leaves either the old snapshot or the new one, each with the entries that follow it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use dunlin_raft::{Recovered, Write};
use dunlin_rafthost::log::{Batch, FsDisk, Identity, Log, LogConfig};
use dunlin_rafthttp::raftpb::{Snapshot, SnapshotMetadata};

pub(super) struct Storage {
    dir: PathBuf,
    log: Log<FsDisk>,
}

impl Storage {
    /// Opens or creates the directory. Fails if it is in use, or belongs to another member.
    pub(super) fn open(dir: &Path, identity: Identity) -> Result<(Self, Recovered)> {
        let (log, found) = Log::open(FsDisk::open(dir.join("log"))?, identity, LogConfig::default())?;
        let storage = Self { dir: dir.to_owned(), log };

        let mut snapshot = Snapshot { metadata: found.snapshot, ..Snapshot::default() };
        if snapshot.metadata.index > 0 {
            let path = storage.path_of(&snapshot.metadata);
            snapshot.data =
                fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?.into();
        }
        Ok((storage, Recovered { hard_state: found.hard_state, snapshot, entries: found.entries }))
    }

    pub(super) fn write(&mut self, write: &Write) -> Result<()> {
        let batch = Batch { entries: &write.entries, hard_state: write.hard_state, snapshot: None };
        match &write.snapshot {
            Some(snapshot) => self.write_snapshot(&snapshot.metadata, &snapshot.data, batch),
            None => Ok(self.log.append(batch)?),
        }
    }

    /// Stores a snapshot atomically with `batch`, and deletes what the snapshot replaces.
    pub(super) fn write_snapshot(
        &mut self,
        metadata: &SnapshotMetadata,
        data: &[u8],
        batch: Batch<'_>,
    ) -> Result<()> {
        let path = self.path_of(metadata);
        self.write_file(&path, data).with_context(|| format!("cannot write {}", path.display()))?;
        self.log.append(Batch { snapshot: Some(metadata), ..batch })?;

        self.log.compact(metadata.index)?;
        self.delete_snapshots_except(&path).context("cannot delete old snapshots")
    }

    fn path_of(&self, metadata: &SnapshotMetadata) -> PathBuf {
        self.dir.join(format!("{}.snapshot", metadata.index))
    }

    fn write_file(&self, path: &Path, data: &[u8]) -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(data)?;
        file.sync_all()?;
        File::open(&self.dir)?.sync_all()
    }

    fn delete_snapshots_except(&self, kept: &Path) -> io::Result<()> {
        for file in fs::read_dir(&self.dir)? {
            let path = file?.path();
            if path != kept && path.extension().is_some_and(|extension| extension == "snapshot") {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}
