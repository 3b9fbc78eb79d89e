//! What a channel remembers of subscriptions that ended against their clients' will and have no bookmark. It
//! knows neither sessions nor clocks: times are Unix seconds, so they stay valid on another node.
//!
//! Each such subscription leaves one *trace* under its mark, and each new subscription takes one. So a page
//! that reloads after a reset is not reset again.
//!
//! Invariant: at most `TRACED_MARKS_MAX` marks have their own entry; further ones share `SHARED_TRACES`
//! entries.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::{PACKED_TRACE_LEN, SHARED_TRACES, TRACE_TIME, TRACED_MARKS_MAX};

/// The traces of one mark.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Entry {
    count: u32,
    /// Number of the oldest item that one of their clients may have missed.
    next: u64,
    /// When the latest one was added.
    at_s: u32,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Traces {
    by_mark: BTreeMap<u64, Entry>,
    #[serde(skip)]
    pruned_at_s: u32,
}

impl Traces {
    /// Drops the expired traces. It scans them at most once a second.
    pub(crate) fn handle_time(&mut self, now_s: u32) {
        if std::mem::replace(&mut self.pruned_at_s, now_s) != now_s {
            self.by_mark
                .retain(|_, entry| u64::from(now_s.saturating_sub(entry.at_s)) < TRACE_TIME.as_secs());
        }
    }

    /// Records that a client with this mark may miss the items from the number `next` on.
    pub(crate) fn add(&mut self, mark: u64, next: u64, now_s: u32) {
        self.handle_time(now_s);
        let key = if self.by_mark.len() < TRACED_MARKS_MAX { mark } else { self.key_of(mark) };
        let entry = self.by_mark.entry(key).or_insert(Entry { count: 0, next, at_s: now_s });
        *entry = Entry { count: entry.count.saturating_add(1), next: entry.next.min(next), at_s: now_s };
    }

    /// Whether a client with this mark may have missed an item up to the number `last`.
    pub(crate) fn suspect(&self, mark: u64, last: u64) -> bool {
        self.by_mark.get(&self.key_of(mark)).is_some_and(|entry| entry.next <= last)
    }

    /// Removes one trace of the mark, if it has any.
    pub(crate) fn take(&mut self, mark: u64) {
        let key = self.key_of(mark);
        match self.by_mark.get_mut(&key) {
            Some(entry) if entry.count > 1 => entry.count -= 1,
            Some(_) | None => drop(self.by_mark.remove(&key)),
        }
    }

    /// The mark's own entry if it has one, or else the one that it shares.
    fn key_of(&self, mark: u64) -> u64 {
        if self.by_mark.contains_key(&mark) { mark } else { mark % SHARED_TRACES }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_mark.is_empty()
    }

    /// An upper bound on the length of the serialized form.
    pub(crate) fn packed_len(&self) -> usize {
        self.by_mark.len() * PACKED_TRACE_LEN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_marks_than_the_limit_take_bounded_space_and_each_is_still_suspected() {
        let (mut traces, mut random) = (Traces::default(), fastrand::Rng::with_seed(1));
        let marks: Vec<_> = (0..5 * TRACED_MARKS_MAX).map(|_| random.u64(..)).collect();
        marks.iter().for_each(|mark| traces.add(*mark, 7, 1_800_000_000));
        assert!(traces.by_mark.len() <= TRACED_MARKS_MAX + usize::try_from(SHARED_TRACES).unwrap());
        assert!(serde_json::to_vec(&traces).unwrap().len() <= traces.packed_len());
        for mark in marks {
            assert!(traces.suspect(mark, 7) && !traces.suspect(mark, 6));
            traces.take(mark);
        }
        assert!(traces.is_empty());
    }
}
