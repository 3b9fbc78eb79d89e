//! Journal of this node's recent pushes. It reads no clock and sends nothing.
//!
//! It serves a session that has changed gates, and a node whose first link has just begun. For older pushes,
//! it only remembers which keys they addressed, so that the right clients receive a gap notice.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use dunlin_cluster_proto::frame::Broadcast;
use prost::Message as _;
use tokio::time::Instant;

use super::keys::{Key, Keys};

/// How long pushes are kept, which is longer than a link survives a stall.
const AGE_MAX: Duration = Duration::from_secs(5);
/// The journal's capacity in bytes.
const LEN_MAX: usize = 8 << 20;
/// Bytes charged per push on top of its frame, which caps the journal at 16,384 pushes.
const OVERHEAD: usize = 512;
/// Maximum number of keys that are remembered, about 2 MiB. Beyond it, the older half is forgotten.
const KEYS_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct Journal {
    /// In the order of their numbers.
    entries: VecDeque<Entry>,
    len: usize,
    last_number: u64,
    /// The number of the latest push that addressed no group.
    direct_number: u64,
    /// The time of the latest push that addressed one.
    broadcast_at: Option<Instant>,
    by_key: HashMap<Key, KeyHistory>,
    /// The keys of the pushes up to this number may be forgotten.
    forgotten: u64,
}

pub(super) struct Entry {
    at: Instant,
    len: usize,
    pub(super) keys: Keys,
    pub(super) frame: Broadcast,
}

/// The numbers of a key's latest push, and of its latest one that has left the journal.
#[derive(Default)]
struct KeyHistory {
    last: u64,
    evicted: u64,
}

impl Journal {
    pub(super) const fn last_number(&self) -> u64 {
        self.last_number
    }

    pub(super) const fn direct_number(&self) -> u64 {
        self.direct_number
    }

    pub(super) const fn forgotten(&self) -> u64 {
        self.forgotten
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether this node has pushed to a group within the last `time`.
    pub(super) fn has_broadcast_within(&self, now: Instant, time: Duration) -> bool {
        self.broadcast_at.is_some_and(|at| now <= at + time)
    }

    /// Adds the push that has the next number.
    pub(super) fn add(&mut self, now: Instant, keys: Keys, frame: Broadcast) {
        debug_assert_eq!(frame.number, self.last_number + 1, "a number was skipped");
        self.last_number = frame.number;
        if frame.groups.is_empty() {
            self.direct_number = frame.number;
        } else {
            self.broadcast_at = Some(now);
        }

        for key in &keys {
            self.by_key.entry(*key).or_default().last = frame.number;
        }
        if self.by_key.len() > KEYS_MAX {
            self.forget_older_half();
        }

        let len = frame.encoded_len() + OVERHEAD;
        self.len += len;
        self.entries.push_back(Entry { at: now, len, keys, frame });
        self.handle_time(now);
    }

    fn forget_older_half(&mut self) {
        let mut numbers: Vec<u64> = self.by_key.values().map(|history| history.last).collect();
        let (_, median, _) = numbers.select_nth_unstable(KEYS_MAX / 2);
        let median = *median;

        self.forgotten = median;
        self.by_key.retain(|_, history| history.last > median);
    }

    /// Evicts the oldest pushes while they exceed the age limit or the memory limit.
    pub(super) fn handle_time(&mut self, now: Instant) {
        while let Some(oldest) = self.entries.front()
            && (self.len > LEN_MAX || now > oldest.at + AGE_MAX)
        {
            for key in &oldest.keys {
                if let Some(history) = self.by_key.get_mut(key) {
                    history.evicted = oldest.frame.number;
                }
            }
            self.len -= oldest.len;
            self.entries.pop_front();
        }
    }

    /// Returns the pushes after a number that the journal still has.
    pub(super) fn after(&self, number: u64) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.entries.partition_point(|entry| entry.frame.number <= number)..)
    }

    /// Whether a push after this number may have addressed the key.
    pub(super) fn has_sent(&self, key: Key, number: u64) -> bool {
        self.forgotten > number || self.by_key.get(&key).is_some_and(|history| history.last > number)
    }

    /// Whether such a push may have left the journal.
    pub(super) fn has_evicted(&self, key: Key, number: u64) -> bool {
        self.forgotten > number || self.by_key.get(&key).is_some_and(|history| history.evicted > number)
    }

    /// Returns the keys of the pushes after a number, or `None` if some are forgotten.
    pub(super) fn sent_keys(&self, number: u64) -> Option<Vec<Key>> {
        self.keys_if(number, |history| history.last > number)
    }

    /// Same as [`sent_keys`](Self::sent_keys), for only the pushes that have left the journal.
    pub(super) fn evicted_keys(&self, number: u64) -> Option<Vec<Key>> {
        self.keys_if(number, |history| history.evicted > number)
    }

    fn keys_if(&self, number: u64, is_wanted: impl Fn(&KeyHistory) -> bool) -> Option<Vec<Key>> {
        if self.forgotten > number {
            return None;
        }

        let wanted = self.by_key.iter().filter(|(_, history)| is_wanted(history));
        let mut keys: Vec<Key> = wanted.map(|(key, _)| *key).collect();
        keys.sort_unstable();
        Some(keys)
    }
}
