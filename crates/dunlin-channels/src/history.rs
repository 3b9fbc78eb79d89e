//! The newest items of one channel, and the position before them. It knows no clock: times are arguments.
//!
//! Invariants: numbers follow each other without holes, and times grow; items leave only at the old end. The serialized form is in the files of
//! stored channels, so it stays readable.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::item::Published;
use crate::limits::PAGE_LEN_MAX;
use crate::position::Position;

/// Memory of an entry beside its texts.
const ENTRY_OVERHEAD: usize = size_of::<Entry>() + 32;

/// An item as a channel keeps it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) position: Position,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<Box<str>>,
    /// The JSON object that clients get.
    pub(crate) json: Box<str>,
}

impl Entry {
    pub(crate) fn new(published: &Published) -> Self {
        // With the names of the fields, the position, and a usual event.
        let mut json = Vec::with_capacity(published.item.body.as_bytes().len() + 80);
        serde_json::to_writer(&mut json, published).expect("an item has only texts and valid JSON");
        let json = String::from_utf8(json).expect("JSON is UTF-8").into();
        Self { position: published.position, id: published.item.id.as_deref().map(Box::from), json }
    }

    fn memory(&self) -> usize {
        ENTRY_OVERHEAD + self.json.len() + self.id.as_deref().map_or(0, str::len)
    }
}

/// The default is the history of a channel that has not read its store yet.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    before: Position,
    #[serde(rename = "items")]
    entries: VecDeque<Entry>,
    /// Sum of the lengths of the entries as JSON, and of their memory. [`recount`](Self::recount) restores them.
    #[serde(skip)]
    len: usize,
    #[serde(skip)]
    memory: usize,
}

impl History {
    /// An empty history whose first item follows this position.
    pub(crate) fn after(before: Position) -> Self {
        Self { before, ..Self::default() }
    }

    /// To be called after deserializing.
    pub(crate) fn recount(&mut self) {
        self.len = self.entries.iter().map(|entry| entry.json.len()).sum();
        self.memory = self.entries.iter().map(Entry::memory).sum();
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

    pub(crate) fn last(&self) -> Position {
        self.entries.back().map_or(self.before, |entry| entry.position)
    }

    /// Adds the next item, and drops the oldest ones beyond the limits.
    pub(crate) fn push(&mut self, entry: Entry, count_max: usize) {
        assert_eq!(entry.position.number, self.last().number + 1, "a history has no holes");
        if count_max == 0 && self.entries.is_empty() {
            self.before = entry.position;
            return;
        }
        (self.len, self.memory) = (self.len + entry.json.len(), self.memory + entry.memory());
        self.entries.push_back(entry);
        self.drop_while(|history, _| history.entries.len() > count_max || history.len > PAGE_LEN_MAX);
    }

    /// Drops the items from before this time.
    pub(crate) fn expire(&mut self, time_us: u64) {
        self.drop_while(|_, oldest| oldest.time_us < time_us);
    }

    /// Drops the oldest items until the others take no more than this memory.
    pub(crate) fn shorten(&mut self, memory_max: usize) {
        self.drop_while(|history, _| history.memory > memory_max);
    }

    fn drop_while(&mut self, is_dropped: impl Fn(&Self, Position) -> bool) {
        while self.entries.front().is_some_and(|oldest| is_dropped(self, oldest.position))
            && let Some(oldest) = self.entries.pop_front()
        {
            (self.len, self.memory) = (self.len - oldest.json.len(), self.memory - oldest.memory());
            self.before = oldest.position;
        }
        if self.entries.len() <= self.entries.capacity() / 4 {
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    /// Number of items after exactly this position; `None` if it is not known.
    pub(crate) fn count_after(&self, position: Position) -> Option<usize> {
        let passed = usize::try_from(position.number.checked_sub(self.before.number)?).ok()?;
        let known = passed
            .checked_sub(1)
            .map_or(Some(self.before), |index| Some(self.entries.get(index)?.position))?;
        (known == position).then(|| self.entries.len() - passed)
    }

    /// Whether a position is known, or older than all that are. Any other one means that a store has items which this history lacks.
    pub(crate) fn has_passed(&self, position: Position) -> bool {
        let is_older = position.number < self.before.number && position.time_us < self.before.time_us;
        is_older || (self.has_begun() && self.count_after(position).is_some())
    }

    pub(crate) fn position_of(&self, id: &str) -> Option<Position> {
        self.entries.iter().rfind(|entry| entry.id.as_deref() == Some(id)).map(|entry| entry.position)
    }

    /// The newest items with numbers below `number`, oldest first; and whether there are older ones.
    pub(crate) fn newest_below(
        &self,
        number: u64,
        count_max: usize,
    ) -> (impl Iterator<Item = &Entry> + Clone, bool) {
        let end = self.entries.partition_point(|entry| entry.position.number < number);
        let start = end.saturating_sub(count_max);
        (self.entries.range(start..end), start > 0)
    }
}

/// The greatest memory for each history at which all together take at most `total_max`. So the longest ones are shortened first.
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
