//! A channel's history: its newest items and the position before them. It reads no clock.
//!
//! Invariants: item numbers are consecutive and times increase; only the oldest items are dropped; the items
//! that a notice names are erased. Saved channels contain the serialized form, so keep it compatible.

use std::collections::{HashMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::entry::{Entry, Notice};
use crate::erasure::Erase;
use crate::item::Published;
use crate::limits::ERASED_COUNT_MAX;
use crate::position::Position;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    pub(crate) count: usize,
    /// The total size of the items as JSON.
    pub(crate) len: usize,
}

/// The default value represents a channel that hasn't read its store yet.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct History {
    before: Position,
    #[serde(rename = "items")]
    entries: VecDeque<Entry>,
    /// The entries' total JSON size and memory use. [`restore`](Self::restore) recomputes both.
    #[serde(skip)]
    len: usize,
    #[serde(skip)]
    memory: usize,
    #[serde(skip)]
    by_id: HashMap<Box<str>, Position>,
}

/// The newest part of a [`History`], in its serialized form.
#[derive(Serialize)]
pub(crate) struct Packed<'a> {
    before: Position,
    items: Vec<&'a Entry>,
}

impl History {
    pub(crate) fn after(before: Position) -> Self {
        Self { before, ..Self::default() }
    }

    /// Builds a history from items that follow `before` consecutively.
    pub(crate) fn of(before: Position, items: &[Published], capacity: Capacity) -> Self {
        let mut history = Self::after(before);
        items.iter().for_each(|item| history.push(Entry::new(item), capacity));
        history
    }

    /// Selects the newest entries whose serialized size fits in `len_max`.
    pub(crate) fn packed(&self, len_max: usize) -> Packed<'_> {
        // Most histories fit by far, so don't read their text to count its escapes.
        let fits = self.entries.iter().map(Entry::packed_len_max).sum::<usize>() <= len_max;
        let start = if fits { 0 } else { self.fitting_start(len_max) };
        Packed { before: self.position_before(start), items: self.entries.range(start..).collect() }
    }

    /// The index from which the entries' serialized size fits in `len_max`.
    fn fitting_start(&self, len_max: usize) -> usize {
        let mut len_left = len_max;
        for (index, entry) in self.entries.iter().enumerate().rev() {
            match len_left.checked_sub(entry.packed_len()) {
                Some(rest) => len_left = rest,
                None => return index + 1,
            }
        }
        0
    }

    /// Call this after deserializing. It also applies notices that an older version stored without applying.
    pub(crate) fn restore(&mut self) {
        let packed = std::mem::replace(self, Self::after(self.before));
        self.entries.reserve_exact(packed.entries.len());
        packed.entries.into_iter().for_each(|entry| self.add(entry));
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.before != Position::default()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) const fn memory(&self) -> usize {
        self.memory
    }

    /// Oldest first.
    pub(crate) const fn entries(&self) -> &VecDeque<Entry> {
        &self.entries
    }

    /// The position before the entry at `index`, which may be one past the end.
    pub(crate) fn position_before(&self, index: usize) -> Position {
        index.checked_sub(1).map_or(self.before, |index| self.entries[index].position)
    }

    pub(crate) fn last(&self) -> Position {
        self.position_before(self.entries.len())
    }

    pub(crate) fn push(&mut self, entry: Entry, capacity: Capacity) {
        assert_eq!(entry.position.number, self.last().number + 1, "a history has no holes");
        if capacity.count == 0 && self.entries.is_empty() {
            self.before = entry.position;
            return;
        }
        self.add(entry);
        self.drop_while(|history, _| history.entries.len() > capacity.count || history.len > capacity.len);
    }

    fn add(&mut self, entry: Entry) {
        if let Some(Notice { positions, all }) = entry.notice() {
            let start = if all { self.uncleared_start() } else { self.entries.len() };
            let named = positions.into_iter().filter_map(|position| self.index_of(position));
            for index in named.chain(start..self.entries.len()).collect::<Vec<_>>() {
                self.erase_entry(index);
            }
        }
        self.by_id.extend(entry.id.clone().map(|id| (id, entry.position)));
        self.len += entry.json.len();
        self.memory += entry.memory();
        self.entries.push_back(entry);
    }

    fn erase_entry(&mut self, index: usize) {
        let entry = &mut self.entries[index];
        if entry.has_content() {
            self.len -= entry.json.len();
            self.memory -= entry.memory();
            entry.erase();
            self.len += entry.json.len();
            self.memory += entry.memory();
        }
    }

    /// The index of the first entry after the last erasure of all items.
    fn uncleared_start(&self) -> usize {
        let cleared = self.entries.iter().rposition(Entry::clears);
        cleared.map_or(0, |index| index + 1)
    }

    /// Returns the index at which the last `count` items with content start, and how many of them would be
    /// older than this history.
    pub(crate) fn last_start(&self, mut count: usize) -> (usize, usize) {
        for (index, entry) in self.entries.iter().enumerate().rev() {
            if count == 0 || entry.clears() {
                return (index + 1, 0);
            }
            count -= usize::from(entry.has_content());
        }
        (0, if self.before.number == 0 { 0 } else { count })
    }

    /// Builds the notice that erases the first batch of these items, with their count. `None` if none remain.
    pub(crate) fn notice_for(&self, what: &Erase) -> Option<(Notice, usize)> {
        let with_content =
            |at: &Position| self.index_of(*at).is_some_and(|index| self.entries[index].has_content());

        let positions: Vec<_> = match what {
            Erase::All => {
                let uncleared = self.entries.range(self.uncleared_start()..);
                let is_done = self.last().number == 0 || (uncleared.len() == 0 && !self.is_empty());
                if is_done {
                    return None;
                }
                let count = uncleared.filter(|entry| entry.has_content()).count();
                return Some((Notice { all: true, ..Notice::default() }, count));
            }
            // Clients may still display an item that is no longer in the history.
            Erase::At(position) if (1..=self.before.number).contains(&position.number) => {
                return Some((Notice { positions: vec![*position], all: false }, 0));
            }
            Erase::At(position) => [*position].into_iter().filter(with_content).collect(),
            Erase::Id(id) => self.position_of(id).into_iter().filter(with_content).collect(),
            Erase::User(uid) => {
                let is_by = Entry::is_by(uid);
                let entries = self.entries.iter().filter(|entry| is_by(entry) && entry.has_content());
                entries.map(|entry| entry.position).take(ERASED_COUNT_MAX).collect()
            }
        };

        let count = positions.len();
        if count > 0 { Some((Notice { positions, all: false }, count)) } else { None }
    }

    pub(crate) fn expire(&mut self, time_us: u64) {
        self.drop_while(|_, oldest| oldest.time_us < time_us);
    }

    pub(crate) fn shorten(&mut self, memory_max: usize) {
        self.drop_while(|history, _| history.memory > memory_max);
    }

    fn drop_while(&mut self, is_dropped: impl Fn(&Self, Position) -> bool) {
        while self.entries.front().is_some_and(|oldest| is_dropped(self, oldest.position))
            && let Some(oldest) = self.entries.pop_front()
        {
            self.len -= oldest.json.len();
            self.memory -= oldest.memory();
            self.before = oldest.position;
            if let Some(id) = oldest.id {
                self.by_id.remove(&id);
            }
        }
        if self.entries.len() <= self.entries.capacity() / 4 {
            self.entries.shrink_to(2 * self.entries.len());
            self.by_id.shrink_to(2 * self.by_id.len());
        }
    }

    /// Counts the items after exactly this position. `None` if the position is unknown.
    pub(crate) fn count_after(&self, position: Position) -> Option<usize> {
        let passed = usize::try_from(position.number.checked_sub(self.before.number)?).ok()?;
        let later = self.entries.len().checked_sub(passed)?;
        if self.position_before(passed) == position { Some(later) } else { None }
    }

    fn index_of(&self, position: Position) -> Option<usize> {
        (self.entries.len() - self.count_after(position)?).checked_sub(1)
    }

    /// Whether a position is known or predates the history. If not, the history is behind its store.
    pub(crate) fn has_passed(&self, position: Position) -> bool {
        let is_older = position.number < self.before.number && position.time_us < self.before.time_us;
        is_older || (self.has_begun() && self.count_after(position).is_some())
    }

    pub(crate) fn position_of(&self, id: &str) -> Option<Position> {
        self.by_id.get(id).copied()
    }

    /// Returns the item with this ID, as clients receive it.
    pub(crate) fn item_with_id(&self, id: &str) -> Option<Published> {
        let index = self.index_of(self.position_of(id)?)?;
        Some(self.entries[index].to_published())
    }
}

/// The largest per-history memory cap that keeps the total within `total_max`. It trims the longest first.
pub(crate) fn fair_share(mut memories: Vec<usize>, total_max: usize) -> usize {
    memories.sort_unstable();
    let mut rest = total_max;
    for (index, memory) in memories.iter().enumerate() {
        let share = rest / (memories.len() - index);
        if *memory > share {
            return share;
        }
        rest -= memory;
    }
    usize::MAX
}

#[cfg(test)]
mod tests;
