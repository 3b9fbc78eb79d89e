//! The thread that writes the log: it combines all queued writes into one batch, and reports when the batch
//! is durable.
//!
//! After a snapshot, it removes one old segment between two batches, so that no write waits for all of them.
//!
//! On a full disk, it retries the same batch until space is available. If a snapshot is taken in the
//! meantime, its mark is written first, since that lets the log free space.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::thread;
use std::time::{Duration, Instant};

use dunlin_rafthttp::raftpb::{LogIndex, SnapshotMetadata};
use tokio::sync::mpsc;

use crate::driver::{WriteBatch, WriteJob};
use crate::limits::DISK_FULL_PAUSE;
use crate::log::{Batch, Disk, Log, LogError};

/// A result from the writer thread.
#[derive(Debug)]
pub(super) enum Written {
    /// The writes up to this step are durable.
    Persisted {
        /// Number of the step.
        number: u64,
        /// Duration of the write, if data had to be written.
        took: Option<Duration>,
        /// Size of the log on disk, in bytes.
        log_len: u64,
    },
    /// This snapshot's mark is durable.
    Marked(SnapshotMetadata),
    /// The disk is full, and the write will be retried. Contains the cause.
    Full(String),
    /// The disk has free space again.
    Fits,
    /// The log can no longer be written. No more results follow.
    Failed(LogError),
}

/// State of the thread.
pub(super) struct Writer<D> {
    log: Log<D>,
    jobs: mpsc::Receiver<WriteJob>,
    written: mpsc::Sender<Written>,
    /// Dequeued jobs to run next.
    next: VecDeque<WriteJob>,
    /// Index of the last mark, while the log may still have segments that it covers.
    covered: Option<LogIndex>,
}

impl<D: Disk> Writer<D> {
    pub(super) const fn new(
        log: Log<D>,
        jobs: mpsc::Receiver<WriteJob>,
        written: mpsc::Sender<Written>,
    ) -> Self {
        Self { log, jobs, written, next: VecDeque::new(), covered: None }
    }

    /// Runs until the queue is closed or the disk fails.
    pub(super) fn run(mut self) {
        let mut left_over = None;
        while let Some(first) = self.next_job() {
            let mut batch = WriteBatch::after(left_over.take());
            let mut next = Some(first);
            while let Some(job) = next.take() {
                match batch.take(job) {
                    Ok(()) => next = self.next.pop_front().or_else(|| self.jobs.try_recv().ok()),
                    // This job starts the next batch.
                    Err(job) => self.next.push_front(job),
                }
            }

            left_over = batch.left_over();
            if self.write(batch).is_break() {
                return;
            }
        }
    }

    /// Waits for a job, and compacts the log meanwhile. Returns `None` if the writer must end.
    fn next_job(&mut self) -> Option<WriteJob> {
        while self.covered.is_some() {
            self.remove_segment().continue_value()?;
            if !self.next.is_empty() || !self.jobs.is_empty() {
                break;
            }
        }
        self.next.pop_front().or_else(|| self.jobs.blocking_recv())
    }

    fn write(&mut self, batch: WriteBatch) -> ControlFlow<()> {
        let WriteBatch { entries, hard_state, snapshot, number, must_sync, is_mark, .. } = batch;
        let mut took = None;
        if must_sync {
            let batch = Batch { entries: &entries, hard_state, snapshot: snapshot.as_ref() };
            let begin = Instant::now();
            self.append(batch)?;
            took = Some(begin.elapsed());
        }

        match snapshot.filter(|_| is_mark) {
            None => self.send(Written::Persisted { number, took, log_len: self.log.len_bytes() }),
            Some(snapshot) => self.finish_mark(snapshot),
        }
    }

    fn finish_mark(&mut self, snapshot: SnapshotMetadata) -> ControlFlow<()> {
        self.covered = Some(snapshot.index);
        self.send(Written::Marked(snapshot))
    }

    /// Removes the oldest segment if a mark covers it.
    fn remove_segment(&mut self) -> ControlFlow<()> {
        let Some(index) = self.covered else { return ControlFlow::Continue(()) };
        match self.log.remove_oldest(index) {
            Ok(true) => {}
            Ok(false) => self.covered = None,
            Err(error) => return self.fail(error),
        }
        ControlFlow::Continue(())
    }

    /// Appends a batch, and retries while the disk is full.
    fn append(&mut self, batch: Batch<'_>) -> ControlFlow<()> {
        let mut was_full = false;
        loop {
            match self.log.append(batch) {
                Ok(()) if was_full => return self.send(Written::Fits),
                Ok(()) => return ControlFlow::Continue(()),
                Err(error) if error.is_retryable() => {
                    if !was_full {
                        self.send(Written::Full(error.to_string()))?;
                    }
                    was_full = true;

                    if self.written.is_closed() {
                        return ControlFlow::Break(());
                    }
                    if self.covered.is_some() {
                        self.remove_segment()?;
                    } else if !self.mark_ahead()? {
                        thread::sleep(DISK_FULL_PAUSE);
                    }
                }
                Err(error) => return self.fail(error),
            }
        }
    }

    /// Writes a queued snapshot mark ahead of the batch that hit the full disk, since the mark is small and
    /// frees space. Returns whether there was one.
    fn mark_ahead(&mut self) -> ControlFlow<(), bool> {
        while let Ok(job) = self.jobs.try_recv() {
            self.next.push_back(job);
        }
        let Some(place) = self.next.iter().position(|job| matches!(job, WriteJob::Mark(_))) else {
            return ControlFlow::Continue(false);
        };

        // The mark may overtake only entries that follow its snapshot in the same log.
        let restores =
            |job: &WriteJob| matches!(job, WriteJob::Step { persist, .. } if persist.snapshot.is_some());
        let is_ahead = !self.next.iter().take(place).any(restores);
        let Some(WriteJob::Mark(snapshot)) = self.next.get(place).cloned() else {
            return ControlFlow::Continue(false);
        };
        if !is_ahead || !self.log.has_entry(snapshot.index, snapshot.term) {
            return ControlFlow::Continue(false);
        }

        match self.log.append(Batch { snapshot: Some(&snapshot), ..Batch::default() }) {
            Ok(()) => {
                self.next.remove(place);
                self.finish_mark(snapshot)?;
                ControlFlow::Continue(true)
            }
            Err(error) if error.is_retryable() => ControlFlow::Continue(false),
            Err(error) => {
                self.fail(error)?;
                ControlFlow::Break(())
            }
        }
    }

    fn send(&self, what: Written) -> ControlFlow<()> {
        // The receiver is dropped when the member stops.
        if self.written.blocking_send(what).is_ok() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }

    fn fail(&self, error: LogError) -> ControlFlow<()> {
        self.send(Written::Failed(error))?;
        ControlFlow::Break(())
    }
}

#[cfg(test)]
mod tests;
