//! The thread that writes the log of a member, like `node/writer.rs` of the registry: one batch at a time.

use std::collections::VecDeque;

use dunlin_rafthost::driver::{WriteBatch, WriteJob};
use dunlin_rafthost::log::{Batch, Log, LogError};
use dunlin_rafthttp::raftpb::{HardState, SnapshotMetadata};

use crate::bug::Bug;
use crate::disk::SimDisk;

/// Result of a write.
#[derive(Debug)]
pub(crate) enum Written {
    /// Everything up to the step with this number is durable.
    Persisted(u64),
    /// The record of a snapshot is durable.
    Marked(SnapshotMetadata),
    /// The disk is full. The same batch is written again later.
    Full,
}

/// State of the thread.
#[derive(Debug)]
pub(crate) struct Writer {
    log: Log<SimDisk>,
    jobs: VecDeque<WriteJob>,
    writing: Option<WriteBatch>,
    /// Whether the current batch has failed on a full disk.
    is_full: bool,
    /// Work that waits for the next write.
    left_over: Option<HardState>,
    bug: Option<Bug>,
}

impl Writer {
    pub(crate) const fn new(log: Log<SimDisk>, bug: Option<Bug>) -> Self {
        Self { log, jobs: VecDeque::new(), writing: None, is_full: false, left_over: None, bug }
    }

    pub(crate) fn push(&mut self, job: WriteJob) {
        self.jobs.push_back(job);
    }

    pub(crate) fn jobs_len(&self) -> usize {
        self.jobs.len()
    }

    /// Whether a write is in progress.
    pub(crate) const fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Begins a write, unless one is in progress or there is nothing to write. Returns whether the disk must sync it.
    pub(crate) fn begin(&mut self) -> Option<bool> {
        if self.writing.is_some() || self.jobs.is_empty() {
            return None;
        }
        let mut batch = WriteBatch::after(self.left_over.take());
        while let Some(job) = self.jobs.pop_front() {
            if let Err(job) = batch.take(job) {
                self.jobs.push_front(job);
                break;
            }
        }
        let must_sync = batch.must_sync;
        self.writing = Some(batch);
        Some(must_sync)
    }

    /// Result of the current write, if it succeeds.
    pub(crate) fn promise(&self) -> Option<Written> {
        let batch = self.writing.as_ref()?;
        match &batch.snapshot {
            Some(snapshot) if batch.is_mark => Some(Written::Marked(snapshot.clone())),
            _ => Some(Written::Persisted(batch.number)),
        }
    }

    /// Whether the current write waits for free space.
    pub(crate) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// Ends the current write. On a full disk it stays in progress, and [`Written::Full`] is returned the first time.
    pub(crate) fn end(&mut self) -> Result<Option<Written>, LogError> {
        let promise = self.promise();
        let Some(mut batch) = self.writing.take() else { return Ok(None) };
        if batch.must_sync {
            match self.append(&mut batch) {
                Err(error) if error.is_retryable() => {
                    self.writing = Some(batch);
                    let was_full = std::mem::replace(&mut self.is_full, true);
                    if let Some(marked) = self.mark_ahead()? {
                        return Ok(Some(marked));
                    }
                    return Ok(if was_full { None } else { Some(Written::Full) });
                }
                done => done?,
            }
        }

        self.is_full = false;
        self.left_over = batch.left_over();
        if let Some(Written::Marked(snapshot)) = &promise {
            self.log.compact(snapshot.index)?;
        }
        Ok(promise)
    }

    /// Writes the record of a snapshot that waits behind a batch without room, since it allows the log to be truncated.
    fn mark_ahead(&mut self) -> Result<Option<Written>, LogError> {
        let Some(place) = self.jobs.iter().position(|job| matches!(job, WriteJob::Mark(_))) else {
            return Ok(None);
        };
        let restores =
            |job: &WriteJob| matches!(job, WriteJob::Step { persist, .. } if persist.snapshot.is_some());
        if self.jobs.iter().take(place).any(restores) {
            return Ok(None);
        }

        let Some(WriteJob::Mark(snapshot)) = self.jobs.get(place) else { return Ok(None) };
        let snapshot = snapshot.clone();
        if !self.log.has_entry(snapshot.index, snapshot.term) {
            return Ok(None);
        }

        match self.log.append(Batch { snapshot: Some(&snapshot), ..Batch::default() }) {
            Err(error) if error.is_retryable() => return Ok(None),
            done => done?,
        }
        self.jobs.remove(place);
        self.log.compact(snapshot.index)?;
        Ok(Some(Written::Marked(snapshot)))
    }

    fn append(&mut self, batch: &mut WriteBatch) -> Result<(), LogError> {
        match self.bug {
            Some(Bug::VoteNotWritten) => {
                batch.hard_state = batch.hard_state.map(|hard_state| HardState { vote: 0, ..hard_state });
            }
            Some(Bug::TermNotWritten) if batch.entries.is_empty() && batch.snapshot.is_none() => {
                batch.hard_state = None;
            }
            Some(Bug::ConflictKept) => {
                let last_index = self.log.last_index();
                batch.entries.retain(|entry| entry.index > last_index);
            }
            Some(Bug::SnapshotWithoutCut) if !batch.is_mark => batch.snapshot = None,
            _ => {}
        }
        let WriteBatch { entries, hard_state, snapshot, .. } = batch;
        self.log.append(Batch { entries, hard_state: *hard_state, snapshot: snapshot.as_ref() })
    }
}
