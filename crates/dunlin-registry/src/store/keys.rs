//! An ordered map of keys and values. Clones are copy-on-write, so snapshots are cheap.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use rpds::RedBlackTreeMapSync;

use super::command::{KeyRange, KeyValue, Put, RangeAnswer};
use super::{LeaseId, Revision};
use crate::limits::ENTRY_OVERHEAD;

/// All keys.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    entries: RedBlackTreeMapSync<Bytes, Entry>,
    len: usize,
}

/// Value and properties of a key.
#[derive(Debug, Clone)]
struct Entry {
    value: Bytes,
    create_revision: Revision,
    mod_revision: Revision,
    version: u64,
    lease: LeaseId,
}

impl Default for Keys {
    fn default() -> Self {
        Self { entries: RedBlackTreeMapSync::new_sync(), len: 0 }
    }
}

impl Keys {
    /// Upper bound on the bytes that a put adds.
    pub(super) const fn needed(put: &Put) -> usize {
        entry_len(&put.key, &put.value)
    }

    /// Puts a key. Returns the new entry, and the lease of the previous one if there was one.
    pub(super) fn put(&mut self, revision: Revision, put: &Put) -> (KeyValue, Option<LeaseId>) {
        let before = self.entries.get(&put.key);
        let lease_before = before.map(|before| before.lease);
        let entry = Entry {
            value: put.value.clone(),
            create_revision: before.map_or(revision, |before| before.create_revision),
            mod_revision: revision,
            version: before.map_or(1, |before| before.version + 1),
            lease: LeaseId(put.lease),
        };
        if let Some(before) = before {
            self.len -= entry_len(&put.key, &before.value);
        }
        let now = look(&put.key, &entry);
        self.insert(put.key.clone(), entry);
        (now, lease_before)
    }

    fn insert(&mut self, key: Bytes, entry: Entry) {
        self.len += entry_len(&key, &entry.value);
        self.entries.insert_mut(key, entry);
    }

    /// Adds an entry from an image.
    pub(super) fn restore(&mut self, entry: KeyValue) {
        let KeyValue { key, value, create_revision, mod_revision, version, lease } = entry;
        self.insert(key, Entry { value, create_revision, mod_revision, version, lease: LeaseId(lease) });
    }

    /// Deletes a key and returns its lease.
    pub(super) fn remove(&mut self, key: &Bytes) -> Option<LeaseId> {
        let entry = self.entries.get(key)?;
        let len = entry_len(key, &entry.value);
        let lease = entry.lease;
        self.len -= len;
        self.entries.remove_mut(key);
        Some(lease)
    }

    /// Deletes the keys in a range and returns them in order, each with its lease.
    pub(super) fn remove_range(&mut self, range: &KeyRange) -> Vec<(Bytes, LeaseId)> {
        let mut len = 0;
        let note = |(key, entry): (&Bytes, &Entry)| {
            len += entry_len(key, &entry.value);
            (key.clone(), entry.lease)
        };
        let removed: Vec<(Bytes, LeaseId)> = self.walk(range).map(note).collect();
        self.len -= len;

        if removed.len() > self.entries.size() / 2 {
            // Rebuilding the map from the few remaining keys is faster.
            let stays = |(key, _): &(&Bytes, &Entry)| !range.contains(key);
            let stay = self.entries.iter().filter(stays).map(|(key, entry)| (key.clone(), entry.clone()));
            self.entries = stay.collect();
        } else {
            for (key, _) in &removed {
                self.entries.remove_mut(key);
            }
        }
        removed
    }

    pub(super) fn get(&self, key: &Bytes) -> Option<KeyValue> {
        self.entries.get(key).map(|entry| look(key, entry))
    }

    /// Keys of a range, in order.
    pub(super) fn names(&self, range: &KeyRange) -> impl Iterator<Item = Bytes> {
        self.walk(range).map(|(key, _)| key.clone())
    }

    pub(super) fn range(&self, range: &KeyRange, entries_max: usize, len_max: usize) -> RangeAnswer {
        let mut response = RangeAnswer::default();
        let mut len = 0;
        for (key, entry) in self.walk(range) {
            len += entry_len(key, &entry.value);
            let is_first = response.entries.is_empty();
            if response.entries.len() >= entries_max || (len > len_max && !is_first) {
                response.has_more = true;
                break;
            }
            response.entries.push(look(key, entry));
        }
        response
    }

    /// Returns up to `entries_max` of the newest keys in a range that were created at or before
    /// `created_max`, newest first.
    pub(super) fn newest(&self, range: &KeyRange, created_max: Revision, entries_max: usize) -> RangeAnswer {
        let mut newest: BTreeMap<(u64, &Bytes), &Entry> = BTreeMap::new();
        let mut has_more = false;
        for (key, entry) in self.walk(range).filter(|(_, entry)| entry.create_revision <= created_max) {
            let is_full = newest.len() >= entries_max;
            has_more |= is_full;
            if is_full
                && newest.first_key_value().is_none_or(|(oldest, _)| *oldest > (entry.create_revision, key))
            {
                continue;
            }
            newest.insert((entry.create_revision, key), entry);
            if is_full {
                newest.pop_first();
            }
        }
        let entries = newest.into_iter().rev().map(|((_, key), entry)| look(key, entry)).collect();
        RangeAnswer { entries, has_more }
    }

    fn walk(&self, range: &KeyRange) -> impl Iterator<Item = (&Bytes, &Entry)> {
        let upper = match &range.end {
            None => Bound::Included(range.start.clone()),
            Some(end) if end.is_empty() => Bound::Unbounded,
            Some(end) if *end < range.start => Bound::Excluded(range.start.clone()),
            Some(end) => Bound::Excluded(end.clone()),
        };
        self.entries.range((Bound::Included(range.start.clone()), upper))
    }

    /// All entries, in key order.
    pub(super) fn iter(&self) -> impl Iterator<Item = KeyValue> + '_ {
        self.entries.iter().map(|(key, entry)| look(key, entry))
    }

    /// Number of keys.
    pub(super) fn count(&self) -> u64 {
        self.entries.size() as u64
    }

    /// Total size of the keys and values in bytes, including per-entry overhead.
    pub(super) const fn len(&self) -> usize {
        self.len
    }
}

const fn entry_len(key: &Bytes, value: &Bytes) -> usize {
    key.len() + value.len() + ENTRY_OVERHEAD
}

fn look(key: &Bytes, entry: &Entry) -> KeyValue {
    let Entry { value, create_revision, mod_revision, version, lease } = entry.clone();
    KeyValue { key: key.clone(), value, create_revision, mod_revision, version, lease: lease.0 }
}
