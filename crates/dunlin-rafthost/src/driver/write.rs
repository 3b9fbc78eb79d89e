//! Batches the writes of consecutive steps so that they share one sync.

use dunlin_rafthttp::raftpb::{Entry, HardState, SnapshotMetadata};

use crate::consensus::Persist;
use crate::limits::GATHERED_LEN_MAX;

/// A write to the log.
#[derive(Debug, Clone)]
pub enum WriteJob {
    /// Data of the [`Step`](super::Step) with this number.
    Step {
        /// Number of the step.
        number: u64,
        /// Data to write.
        persist: Persist,
    },
    /// Marks a local snapshot as durable, so the log can discard the entries it covers.
    Mark(SnapshotMetadata),
}

/// Data written with a single sync.
#[derive(Debug, Default)]
pub struct WriteBatch {
    /// Contiguous entries to append.
    pub entries: Vec<Entry>,
    /// The latest term, vote and commit index, unless they are already on disk.
    pub hard_state: Option<HardState>,
    /// A leader's snapshot, or the snapshot being marked.
    pub snapshot: Option<SnapshotMetadata>,
    /// Number of the last step in the batch.
    pub number: u64,
    /// Whether the data must survive a crash. If not, nothing is written.
    pub must_sync: bool,
    /// Whether the batch is a snapshot mark.
    pub is_mark: bool,
    has_step: bool,
    len: usize,
}

impl WriteBatch {
    /// Creates an empty batch, carrying over any hard state that the previous batch didn't write.
    #[must_use]
    pub fn after(left_over: Option<HardState>) -> Self {
        Self { hard_state: left_over, ..Self::default() }
    }

    /// Adds a job to the batch.
    ///
    /// # Errors
    ///
    /// Returns the job if it can't join this batch. It must then start the next batch.
    #[expect(clippy::result_large_err, reason = "the caller gets back a job that does not fit")]
    pub fn take(&mut self, job: WriteJob) -> Result<(), WriteJob> {
        let is_first = !self.has_step && !self.is_mark;
        match job {
            WriteJob::Mark(snapshot) if is_first => {
                self.snapshot = Some(snapshot);
                self.must_sync = true;
                self.is_mark = true;
                Ok(())
            }
            WriteJob::Step { number, persist } if is_first || (!self.is_mark && self.fits(&persist)) => {
                self.len += persist.entries.iter().map(|entry| entry.data.len()).sum::<usize>();
                self.entries.extend(persist.entries);
                self.hard_state = persist.hard_state.or(self.hard_state);
                self.snapshot = persist.snapshot;
                self.must_sync |= persist.must_sync;

                self.number = number;
                self.has_step = true;
                Ok(())
            }
            job => Err(job),
        }
    }

    /// Hard state to carry over to the next batch, since a new commit index alone isn't worth a write.
    #[must_use]
    pub fn left_over(&self) -> Option<HardState> {
        self.hard_state.filter(|_| !self.must_sync)
    }

    /// Whether the entries directly follow the batch's. Overwrites and snapshots start a new batch.
    fn fits(&self, persist: &Persist) -> bool {
        let follows = match (self.entries.last(), persist.entries.first()) {
            (Some(last), Some(first)) => last.index + 1 == first.index,
            _ => true,
        };
        follows && self.snapshot.is_none() && persist.snapshot.is_none() && self.len < GATHERED_LEN_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(number: u64, indexes: std::ops::RangeInclusive<u64>) -> WriteJob {
        let entries = indexes.map(|index| Entry { index, ..Entry::default() }).collect();
        WriteJob::Step { number, persist: Persist { entries, must_sync: true, ..Persist::default() } }
    }

    #[test]
    fn consecutive_steps_are_one_batch_and_replacing_entries_begins_the_next() {
        let mut batch = WriteBatch::default();
        batch.take(step(1, 1..=2)).unwrap();
        batch.take(step(2, 3..=3)).unwrap();
        let replaces = batch.take(step(3, 3..=4)).unwrap_err();
        assert_eq!((batch.number, batch.entries.len()), (2, 3));
        let mut next = WriteBatch::after(batch.left_over());
        next.take(replaces).unwrap();
        assert_eq!((next.number, next.entries.len()), (3, 2));
    }

    #[test]
    fn marks_and_snapshots_are_separate_batches() {
        let mut batch = WriteBatch::default();
        batch.take(step(1, 1..=1)).unwrap();
        batch.take(WriteJob::Mark(SnapshotMetadata::default())).unwrap_err();
        let snapshot = Some(SnapshotMetadata { index: 9, ..SnapshotMetadata::default() });
        let persist = Persist { snapshot, must_sync: true, ..Persist::default() };
        let restores = batch.take(WriteJob::Step { number: 2, persist }).unwrap_err();
        let mut next = WriteBatch::default();
        next.take(restores).unwrap();
        next.take(step(3, 10..=10)).unwrap_err();
        let mut mark = WriteBatch::default();
        mark.take(WriteJob::Mark(SnapshotMetadata::default())).unwrap();
        mark.take(step(3, 10..=10)).unwrap_err();
        assert!(mark.is_mark && mark.must_sync);
    }

    #[test]
    fn a_commit_alone_is_written_with_the_next_batch() {
        let hard_state = Some(HardState { term: 1, vote: 1, commit: 7 });
        let mut batch = WriteBatch::default();
        batch
            .take(WriteJob::Step { number: 1, persist: Persist { hard_state, ..Persist::default() } })
            .unwrap();
        assert_eq!((batch.must_sync, batch.left_over()), (false, hard_state));
        let mut next = WriteBatch::after(batch.left_over());
        next.take(step(2, 8..=8)).unwrap();
        assert_eq!((next.hard_state, next.left_over()), (hard_state, None));
    }
}
