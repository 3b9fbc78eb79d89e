//! The log's in-memory state, used to validate batches before writing them.
//!
//! Entry terms are run-length encoded. There is at most one run per term, so the state stays small no matter
//! how long the log grows.

use dunlin_rafthttp::raftpb::{Entry, HardState, LogIndex, SnapshotMetadata, Term};

use super::error::BatchError;
use super::types::{Batch, Recovered};

/// Current state of a log.
#[derive(Debug, Default)]
pub(super) struct LogState {
    pub(super) hard_state: HardState,
    pub(super) mark: SnapshotMetadata,
    /// Index of the last entry, or of the mark if no entry follows it.
    pub(super) last_index: LogIndex,
    /// Terms of the entries after the mark, in order. The first run may begin before the mark.
    runs: Vec<Run>,
}

/// Consecutive entries with the same term.
#[derive(Debug, Clone, Copy)]
struct Run {
    first_index: LogIndex,
    term: Term,
}

/// Effect of a valid batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Effect {
    /// Whether its snapshot mark drops all entries rather than just those up to its index.
    pub(super) drops_all: bool,
    /// Index of its first entry, or of the next entry if it contains none.
    pub(super) first_index: LogIndex,
}

impl LogState {
    pub(super) fn from_recovered(recovered: &Recovered) -> Self {
        let mark = recovered.snapshot.clone();
        let mut state =
            Self { hard_state: recovered.hard_state, last_index: mark.index, mark, runs: Vec::new() };
        state.push(&recovered.entries);
        state
    }

    /// Validates a batch and returns its effect.
    pub(super) fn check(&self, batch: &Batch<'_>) -> Result<Effect, BatchError> {
        let mut mark = self.mark.index;
        let mut last_index = self.last_index;
        let mut drops_all = false;

        if let Some(snapshot) = batch.snapshot {
            let index = snapshot.index;
            if index < mark {
                return Err(BatchError::MarkBehind { index, mark });
            }
            mark = index;
            drops_all = self.term(index) != Some(snapshot.term);
            if drops_all {
                last_index = mark;
            }
        }

        check_entries(batch.entries, mark, last_index)?;
        let next_index = last_index.saturating_add(1);
        let first_index = batch.entries.first().map_or(next_index, |entry| entry.index);
        Ok(Effect { drops_all, first_index })
    }

    /// Applies a validated batch.
    pub(super) fn apply(&mut self, batch: &Batch<'_>, effect: Effect) {
        if let Some(hard_state) = batch.hard_state {
            self.hard_state = hard_state;
        }
        if let Some(snapshot) = batch.snapshot {
            if effect.drops_all {
                self.runs.clear();
                self.last_index = snapshot.index;
            } else {
                self.drop_through(snapshot.index);
            }
            self.mark = snapshot.clone();
        }
        self.push(batch.entries);
    }

    pub(super) fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.mark.index {
            return Some(self.mark.term);
        }
        if index < self.mark.index || index > self.last_index {
            return None;
        }
        self.runs.iter().rev().find(|run| run.first_index <= index).map(|run| run.term)
    }

    fn drop_through(&mut self, index: LogIndex) {
        if index >= self.last_index {
            self.runs.clear();
            return;
        }
        let ended = self.runs.iter().skip(1).take_while(|run| run.first_index <= index + 1).count();
        self.runs.drain(..ended);
    }

    fn push(&mut self, entries: &[Entry]) {
        if let Some(first) = entries.first() {
            self.runs.retain(|run| run.first_index < first.index);
        }
        for entry in entries {
            if self.runs.last().is_none_or(|run| run.term != entry.term) {
                self.runs.push(Run { first_index: entry.index, term: entry.term });
            }
            self.last_index = entry.index;
        }
    }
}

/// Checks that entries begin after the mark, leave no gap after the last entry, and have consecutive indexes.
pub(super) fn check_entries(entries: &[Entry], mark: u64, last_index: LogIndex) -> Result<(), BatchError> {
    let Some(first) = entries.first() else { return Ok(()) };
    let index = first.index;
    if index <= mark {
        return Err(BatchError::Covered { index, mark });
    }
    if index - 1 > last_index {
        return Err(BatchError::Gap { index, last_index });
    }
    for (entry, next) in entries.iter().zip(entries.iter().skip(1)) {
        if entry.index.checked_add(1) != Some(next.index) {
            return Err(BatchError::NotContiguous { index: entry.index });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(indexes: std::ops::Range<u64>, term: u64) -> Vec<Entry> {
        indexes.map(|index| Entry { index, term, ..Entry::default() }).collect()
    }

    fn write(state: &mut LogState, batch: &Batch<'_>) {
        let effect = state.check(batch).unwrap();
        state.apply(batch, effect);
    }

    #[test]
    fn the_state_has_the_terms_of_existing_entries_only() {
        let mut state = LogState::default();
        for term in 1..6 {
            write(
                &mut state,
                &Batch { entries: &entries(term * 10 - 9..term * 10 + 1, term), ..Batch::default() },
            );
        }
        assert_eq!(
            (state.term(10), state.term(11), state.term(50), state.term(51)),
            (Some(1), Some(2), Some(5), None)
        );
        write(&mut state, &Batch { entries: &entries(45..46, 9), ..Batch::default() });
        assert_eq!((state.term(44), state.term(45), state.term(46)), (Some(5), Some(9), None));
        let snapshot = SnapshotMetadata { index: 40, term: 4, ..SnapshotMetadata::default() };
        write(&mut state, &Batch { snapshot: Some(&snapshot), ..Batch::default() });
        assert_eq!((state.term(39), state.term(40), state.term(41)), (None, Some(4), Some(5)));
        assert_eq!(state.runs.len(), 2, "{:?}", state.runs);
    }
}
