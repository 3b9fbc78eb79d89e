//! Journal of recent kicks, and of which gates have confirmed them. It reads no clock.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use dunlin_ids::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::session::SessionId;

/// Timeout for one attempt to send kicks. The caller waits for the first attempt.
pub(super) const ATTEMPT_TIME: Duration = Duration::from_secs(1);
/// How long a kick is kept for a paused or partitioned gate.
const KEEP_TIME: Duration = Duration::from_secs(600);
/// Approximate memory limit, enough for about 100,000 kicks. Beyond it, the oldest are dropped.
const JOURNAL_LEN_MAX: usize = 16 << 20;
/// Approximate size limit for the kicks in one call.
const BATCH_LEN_MAX: usize = 256 << 10;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Kick {
    pub(super) uid: String,
    /// If set, only this session is closed: of that user, or of any if `uid` is empty.
    pub(super) session: Option<SessionId>,
    pub(super) reason: String,
    /// Time since the kick. Later logins are unaffected. Unlike a timestamp, an age needs no shared clock.
    pub(super) age: Duration,
    /// The sender and all receivers. If nonempty, each receiver must relay the kick to all other gates.
    pub(super) covered: Vec<u64>,
}

struct Entry {
    number: u64,
    kick: Kick,
    at: Instant,
    /// Gates that have confirmed the first attempt, or that its sender covers.
    confirmed: Vec<NodeId>,
}

impl Entry {
    fn len(&self) -> usize {
        size_of::<Self>() + self.kick.uid.len() + self.kick.reason.len()
    }
}

#[derive(Default)]
pub(super) struct Journal {
    entries: VecDeque<Entry>,
    len: usize,
    last_number: u64,
    /// For each gate, the number up to which it has all kicks.
    complete: HashMap<NodeId, u64>,
}

impl Journal {
    /// Adds a kick, and returns its number.
    pub(super) fn add(&mut self, now: Instant, mut kick: Kick) -> u64 {
        let confirmed = std::mem::take(&mut kick.covered).into_iter().map(NodeId).collect();
        self.last_number += 1;
        let entry = Entry { number: self.last_number, kick, at: now, confirmed };
        self.len += entry.len();
        self.entries.push_back(entry);
        self.handle_time(now);
        self.last_number
    }

    /// Drops the oldest kicks while they exceed the age limit or the memory limit.
    pub(super) fn handle_time(&mut self, now: Instant) {
        while let Some(oldest) = self.entries.front()
            && (now - oldest.at > KEEP_TIME || self.len > JOURNAL_LEN_MAX)
        {
            self.len -= oldest.len();
            self.complete.retain(|_, number| *number > oldest.number);
            self.entries.pop_front();
        }
    }

    pub(super) fn handle_confirmed(&mut self, gate: NodeId, number: u64) {
        if let Ok(index) = self.entries.binary_search_by_key(&number, |entry| entry.number) {
            self.entries[index].confirmed.push(gate);
        }
    }

    pub(super) fn handle_complete(&mut self, gate: NodeId, number: u64) {
        self.complete.insert(gate, number);
    }

    /// Returns a gate's next batch of missed kicks, and the last kick number that the batch covers.
    pub(super) fn missed(&self, now: Instant, gate: NodeId) -> Option<(Vec<Kick>, u64)> {
        let complete = self.complete.get(&gate).copied().unwrap_or(0);
        let later = self.entries.range(self.entries.partition_point(|entry| entry.number <= complete)..);
        let mut kicks = Vec::new();
        let mut len = 0;
        let mut last = None;
        for entry in later.take_while(|entry| now - entry.at > ATTEMPT_TIME) {
            last = Some(entry.number);
            if !entry.confirmed.contains(&gate) {
                kicks.push(Kick { age: entry.kick.age.saturating_add(now - entry.at), ..entry.kick.clone() });
                len += entry.len();
            }
            if len >= BATCH_LEN_MAX {
                break;
            }
        }
        Some((kicks, last?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GATE: NodeId = NodeId(1);

    fn kick(uid: &str, reason_len: usize) -> Kick {
        Kick { uid: uid.to_owned(), reason: "x".repeat(reason_len), ..Kick::default() }
    }

    #[test]
    fn a_gate_gets_the_kicks_that_it_has_not_confirmed_until_they_expire() {
        let (mut journal, start) = (Journal::default(), Instant::now());
        journal.add(start, kick("ann", 1));
        let second = journal.add(start, kick("bob", 1));
        journal.handle_confirmed(GATE, second);
        assert!(journal.missed(start + ATTEMPT_TIME, GATE).is_none(), "the first attempt still runs");
        let (kicks, last) = journal.missed(start + KEEP_TIME, GATE).unwrap();
        assert_eq!((kicks.len(), &*kicks[0].uid, kicks[0].age, last), (1, "ann", KEEP_TIME, second));
        journal.handle_complete(GATE, last);
        assert!(journal.missed(start + KEEP_TIME, GATE).is_none());
        assert_eq!(journal.missed(start + KEEP_TIME, NodeId(2)).unwrap().0.len(), 2);
        journal.handle_time(start + 2 * KEEP_TIME);
        assert_eq!((journal.entries.len(), journal.len, journal.complete.len()), (0, 0, 0));
    }

    #[test]
    fn the_journal_and_its_batches_are_bounded() {
        let (mut journal, start) = (Journal::default(), Instant::now());
        for _ in 0..200 {
            journal.add(start, kick("ann", BATCH_LEN_MAX / 2));
        }
        assert_eq!(journal.entries.len(), 127);
        let (kicks, last) = journal.missed(start + KEEP_TIME, GATE).unwrap();
        assert_eq!((kicks.len(), last), (2, 75));
    }
}
