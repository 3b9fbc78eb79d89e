//! Tracks committed entries that were handed to the state machine, and limits how many bytes are outstanding.

use std::collections::VecDeque;

use dunlin_raftpb::{Entry, LogIndex, encoded_len};

use crate::log::Log;

#[derive(Debug, Clone)]
pub(crate) struct Applying {
    applied: u64,
    handed_out: u64,
    /// Batches handed out but not yet applied.
    batches: VecDeque<Batch>,
    /// Their total encoded size in bytes.
    len: u64,
    len_max: u64,
    /// Whether the next batch waits until a previous one is applied.
    is_paused: bool,
}

#[derive(Debug, Clone, Copy)]
struct Batch {
    last_index: LogIndex,
    len: u64,
    payload_len: u64,
}

impl Applying {
    pub(crate) const fn new(applied: u64, len_max: u64) -> Self {
        Self { applied, handed_out: applied, batches: VecDeque::new(), len: 0, len_max, is_paused: false }
    }

    pub(crate) const fn applied(&self) -> u64 {
        self.applied
    }

    pub(crate) const fn handed_out(&self) -> u64 {
        self.handed_out
    }

    /// Only durable entries are applied. Otherwise a crash could lose entries that the state machine has
    /// already seen.
    fn last_index(log: &Log) -> u64 {
        log.committed().min(log.recoverable())
    }

    pub(crate) fn has_next(&self, log: &Log) -> bool {
        !self.is_paused && self.handed_out < Self::last_index(log)
    }

    /// Hands out the next committed entries.
    pub(crate) fn take_next(&mut self, log: &Log) -> Vec<Entry> {
        if !self.has_next(log) {
            return Vec::new();
        }
        let last_index = Self::last_index(log);
        let entries = log.read(self.handed_out + 1, last_index, self.len_max - self.len);
        let len = entries.iter().map(|entry| encoded_len(entry) as u64).sum();
        let payload_len = payload_len(&entries);
        self.handed_out += entries.len() as u64;
        self.batches.push_back(Batch { last_index: self.handed_out, len, payload_len });
        self.len += len;
        self.is_paused = self.len >= self.len_max || self.handed_out < last_index;
        entries
    }

    /// Records that everything up to `index` is applied. Returns the payload size of the batches that this
    /// completes.
    pub(crate) fn handle_applied(&mut self, index: LogIndex) -> u64 {
        self.applied = self.applied.max(index);
        self.handed_out = self.handed_out.max(self.applied);
        let mut payload_len = 0;
        while let Some(batch) = self.batches.front()
            && batch.last_index <= index
        {
            self.len -= batch.len;
            payload_len += batch.payload_len;
            self.batches.pop_front();
        }
        self.is_paused = self.len >= self.len_max;
        payload_len
    }

    /// Records that the state machine was restored from a snapshot. Batches handed out before that are still
    /// reported individually.
    pub(crate) fn handle_restored(&mut self, index: LogIndex) {
        self.applied = self.applied.max(index);
        self.handed_out = self.handed_out.max(self.applied);
        self.is_paused = self.len >= self.len_max;
    }
}

/// Returns the entries' payload size, excluding terms and indexes. The limit on uncommitted bytes uses this
/// measure.
pub(crate) fn payload_len(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.data.len() as u64).sum()
}
