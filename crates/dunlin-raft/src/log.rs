//! A member's in-memory log: the entries since the last compaction, and how much of it is committed and
//! durable.
//!
//! Independent of the current term, members and messages. Invariants:
//! `before <= written <= handed_out <= last`, `committed <= last`, indexes are contiguous, and terms never
//! decrease.

use std::collections::VecDeque;

use dunlin_raftpb::{Entry, EntryType, LogIndex, Term, encoded_len};

#[cfg(test)]
mod tests;

/// Term of the entries that add the founding members. A group's first leader has a higher term.
pub(crate) const FOUNDING_TERM: u64 = 1;

/// Whether an entry at the start of a log adds a founding member.
pub(crate) const fn is_founder(entry: &Entry) -> bool {
    entry.term == FOUNDING_TERM && entry.entry_type == EntryType::ConfChange as i32
}

/// An entry's position. A log is more up to date than another if its last entry compares greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct EntryId {
    /// Term of the leader that appended the entry.
    pub term: Term,
    /// Index in the log, starting at 1.
    pub index: LogIndex,
}

impl EntryId {
    pub(crate) const fn of(entry: &Entry) -> Self {
        Self { term: entry.term, index: entry.index }
    }

    /// Returns the position of the last of `entries`, which must extend a log that ends here with contiguous
    /// indexes and nondecreasing terms.
    ///
    /// Fails with the index of the first offending entry.
    pub(crate) fn followed_by(self, entries: &[Entry]) -> Result<Self, u64> {
        entries.iter().map(Self::of).try_fold(self, |previous, id| {
            let fits = id.index == previous.index + 1 && id.term >= previous.term;
            if fits { Ok(id) } else { Err(id.index) }
        })
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Log {
    /// Position before the first entry: where the log was compacted or a snapshot was restored.
    before: EntryId,
    entries: VecDeque<Entry>,
    committed: u64,
    /// The last index that was handed out to be written.
    handed_out: u64,
    /// The last index that is durable.
    written: u64,
    /// The last index that a member with an empty disk recreates at startup.
    bootstrapped: u64,
}

impl Log {
    /// Creates a log from entries read from disk, which must directly follow `before`.
    pub(crate) fn new(before: EntryId, entries: Vec<Entry>, committed: u64) -> Self {
        let last = before.index + entries.len() as u64;
        Self { before, entries: entries.into(), committed, handed_out: last, written: last, bootstrapped: 0 }
    }

    /// Treats all entries as founding ones that aren't stored yet, so that they are handed out to be written.
    pub(crate) const fn mark_unwritten(&mut self) {
        self.bootstrapped = self.written;
        self.handed_out = self.before.index;
        self.written = self.before.index;
    }

    pub(crate) const fn committed(&self) -> u64 {
        self.committed
    }

    /// The last index that survives a restart.
    pub(crate) fn recoverable(&self) -> u64 {
        self.written.max(self.bootstrapped)
    }

    pub(crate) const fn written(&self) -> u64 {
        self.written
    }

    pub(crate) const fn first_index(&self) -> u64 {
        self.before.index + 1
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.before.index + self.entries.len() as u64
    }

    pub(crate) fn last_id(&self) -> EntryId {
        self.entries.back().map_or(self.before, EntryId::of)
    }

    /// All entries since the last compaction.
    pub(crate) fn iter(&self) -> std::collections::vec_deque::Iter<'_, Entry> {
        self.entries.iter()
    }

    /// Converts an index to an offset into `entries`, which may be past the end.
    fn offset(&self, index: LogIndex) -> usize {
        usize::try_from(index.saturating_sub(self.first_index())).unwrap_or(usize::MAX)
    }

    /// Term of the entry at an index; `None` if it was compacted or does not exist yet.
    pub(crate) fn term(&self, index: LogIndex) -> Option<Term> {
        if index <= self.before.index {
            return if index == self.before.index { Some(self.before.term) } else { None };
        }
        self.entries.get(self.offset(index)).map(|entry| entry.term)
    }

    pub(crate) fn contains(&self, id: EntryId) -> bool {
        self.term(id.index) == Some(id.term)
    }

    /// Returns the index of the last entry that adds a founding member, if the log still starts with those
    /// entries.
    pub(crate) fn last_founder(&self) -> Option<u64> {
        if self.before.index != 0 {
            return None;
        }
        let founders = self.entries.iter().take_while(|entry| is_founder(entry));
        founders.last().map(|entry| entry.index)
    }

    /// Returns the entries from `first` to `last`, up to `len_max` encoded bytes but always at least one
    /// entry.
    pub(crate) fn read(&self, first: u64, last: u64, len_max: u64) -> Vec<Entry> {
        let start = self.offset(first).min(self.entries.len());
        let end = self.offset(last.saturating_add(1)).min(self.entries.len()).max(start);
        let mut len = 0_u64;
        let fitting = self.entries.range(start..end).enumerate().take_while(|(position, entry)| {
            len = len.saturating_add(encoded_len(*entry) as u64);
            len <= len_max || *position == 0
        });
        let count = fitting.count();
        self.entries.range(start..start + count).cloned().collect()
    }

    /// Appends entries to the end of the log.
    pub(crate) fn append(&mut self, entries: impl IntoIterator<Item = Entry>) {
        let last = self.entries.len().saturating_sub(1);
        self.entries.extend(entries);
        let continues = |(one, next): (&Entry, &Entry)| next.index == one.index + 1 && next.term >= one.term;
        debug_assert!(
            self.entries.range(last..).zip(self.entries.range(last..).skip(1)).all(continues),
            "indexes have no gap, and terms never decrease"
        );
    }

    /// Merges in a leader's entries, which must follow an entry of this log. Matching entries are kept, and
    /// the log is truncated at the first conflict.
    ///
    /// If a committed entry conflicts, fails with its index and leaves the log unchanged.
    pub(crate) fn merge(&mut self, entries: Vec<Entry>) -> Result<(), u64> {
        let known = entries.iter().take_while(|entry| self.contains(EntryId::of(entry))).count();
        let Some(index) = entries.get(known).map(|entry| entry.index) else { return Ok(()) };
        if index <= self.committed {
            return Err(index);
        }
        self.entries.truncate(self.offset(index));
        self.handed_out = self.handed_out.min(index - 1);
        self.written = self.written.min(index - 1);
        self.append(entries.into_iter().skip(known));
        Ok(())
    }

    /// Commits up to `index`, clamped to the end of the log.
    pub(crate) fn commit_to(&mut self, index: LogIndex) {
        self.committed = self.committed.max(index.min(self.last_index()));
    }

    /// Returns the last position up to `index` whose term is at most `term`. This is the latest point at
    /// which this log can match one that has `term` at `index`. The returned term is 0 if the entry was
    /// compacted or doesn't exist.
    pub(crate) fn last_match(&self, index: LogIndex, term: Term) -> EntryId {
        if index > self.last_index() || index < self.before.index {
            return EntryId { index, term: 0 };
        }
        // Terms never decrease.
        let older = self.entries.partition_point(|entry| entry.term <= term) as u64;
        let index = index.min(self.before.index + older);
        match self.term(index) {
            Some(found) if found <= term => EntryId { index, term: found },
            _ => EntryId { index: index.saturating_sub(1), term: 0 },
        }
    }

    /// Whether the compacted, durable and handed-out watermarks are correctly ordered.
    pub(crate) fn is_in_order(&self) -> bool {
        [self.before.index, self.written, self.handed_out, self.last_index()].is_sorted()
    }

    /// Takes the entries that haven't been handed out for writing yet.
    pub(crate) fn take_unwritten(&mut self) -> Vec<Entry> {
        let last_index = self.last_index();
        let first = std::mem::replace(&mut self.handed_out, last_index) + 1;
        self.read(first, last_index, u64::MAX)
    }

    pub(crate) fn has_entries_to_hand_out(&self) -> bool {
        self.handed_out < self.last_index()
    }

    pub(crate) fn has_unwritten(&self) -> bool {
        self.written < self.last_index()
    }

    /// Marks everything up to `id` as durable, unless that entry has been replaced since it was handed out.
    pub(crate) fn handle_written(&mut self, id: EntryId) {
        if id.index > self.written && self.contains(id) {
            self.written = id.index;
            self.handed_out = self.handed_out.max(id.index);
        }
    }

    /// Replaces the log with a snapshot.
    pub(crate) fn restore(&mut self, snapshot: EntryId) {
        let EntryId { index, .. } = snapshot;
        *self =
            Self { before: snapshot, committed: index, handed_out: index, written: index, ..Self::default() };
    }

    /// Removes the entries before `first_index`, which may be at most one past the last durable entry.
    pub(crate) fn compact(&mut self, first_index: LogIndex) {
        while self.entries.front().is_some_and(|entry| entry.index < first_index) {
            if let Some(entry) = self.entries.pop_front() {
                self.before = EntryId::of(&entry);
            }
        }
    }
}
