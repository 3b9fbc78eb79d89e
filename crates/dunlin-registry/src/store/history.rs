//! Recent events, kept for lagging watches.

use std::collections::VecDeque;

use super::Revision;
use super::command::{KeyRange, KeyValue};
use crate::limits::{HISTORY_EVENTS_MAX, HISTORY_LEN_MAX};

/// A change to a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The kind of change.
    pub kind: EventKind,
    /// The entry after the change. For a deletion, only the key and `mod_revision` are set.
    pub entry: KeyValue,
}

/// The kind of change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// The key was put.
    Put,
    /// The key was deleted, by a command or with its lease.
    Delete,
}

impl Event {
    /// Revision of the change. Several events may share one.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.entry.mod_revision
    }
}

/// The requested events are no longer available. Reread the keys, then watch from the read's revision plus
/// one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the events up to revision {compacted} were compacted")]
pub struct Compacted {
    /// Last revision whose events may be missing.
    pub compacted: u64,
}

/// Limits of one batch of events.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchMax {
    /// Number of events.
    pub(crate) events: usize,
    /// Total size of their keys and values in bytes, including per-entry overhead.
    pub(crate) len: usize,
}

/// The latest events, in order.
#[derive(Debug, Clone)]
pub(super) struct History {
    events: VecDeque<Event>,
    len: usize,
    /// Last revision whose events may be missing.
    compacted: u64,
    events_max: usize,
}

impl History {
    /// An empty history after a revision.
    pub(super) const fn after(compacted: u64) -> Self {
        Self { events: VecDeque::new(), len: 0, compacted, events_max: HISTORY_EVENTS_MAX }
    }

    pub(super) fn push(&mut self, event: Event) {
        debug_assert!(
            self.events.back().is_none_or(|last| last.revision() <= event.revision()),
            "events are in order"
        );
        self.len += event.entry.len();
        self.events.push_back(event);
    }

    /// Drops the oldest events beyond the limits. Events of one revision are dropped together, and those of
    /// the last revision are kept.
    pub(super) fn trim(&mut self, revision: Revision) {
        while (self.events.len() > self.events_max || self.len > HISTORY_LEN_MAX)
            && self.events.front().is_some_and(|event| event.revision() < revision)
        {
            let Some(oldest) = self.events.pop_front() else { return };
            self.len -= oldest.entry.len();
            self.compacted = oldest.revision();
            while self.events.front().is_some_and(|event| event.revision() == self.compacted) {
                self.len -= self.events.pop_front().map_or(0, |event| event.entry.len());
            }
        }
    }

    /// Returns one batch of a range's events in order, starting at the given revision, along with the
    /// revision to resume from. Batches end on revision boundaries, and only a single-revision batch may
    /// exceed the limits.
    pub(super) fn since(
        &self,
        revision: Revision,
        range: &KeyRange,
        now: u64,
        batch: BatchMax,
    ) -> Result<(Vec<Event>, u64), Compacted> {
        if revision <= self.compacted {
            return Err(Compacted { compacted: self.compacted });
        }

        let begin = self.events.partition_point(|event| event.revision() < revision);
        let mut found: Vec<Event> = Vec::new();
        // Track the last revision, and where its events start in `found`.
        let mut last_begin = 0;
        let mut last = 0;
        let mut len = 0;
        for event in self.events.iter().skip(begin) {
            if event.revision() != last && found.len() >= batch.events {
                return Ok((found, event.revision()));
            }
            if !range.contains(&event.entry.key) {
                continue;
            }

            if event.revision() != last {
                last_begin = found.len();
                last = event.revision();
            }
            len += event.entry.len();
            if len > batch.len && last_begin > 0 {
                found.truncate(last_begin);
                return Ok((found, last));
            }
            found.push(event.clone());
        }

        // The watch may have received earlier revisions from a member that is ahead of this one.
        Ok((found, revision.max(now + 1)))
    }

    /// The last revision's events, newest first.
    pub(super) fn last(&self, revision: Revision) -> impl Iterator<Item = &Event> {
        self.events.iter().rev().take_while(move |event| event.revision() == revision)
    }

    #[cfg(test)]
    pub(super) const fn limited_to(mut self, events_max: usize) -> Self {
        self.events_max = events_max;
        self
    }
}
