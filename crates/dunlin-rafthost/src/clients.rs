//! Tracks each client's last command, so that a state machine applies a retried one only once.
//!
//! [`numbers`](crate::numbers) is the other half: it gives each command its client and sequence number.

use std::collections::BTreeMap;

use crate::limits::CLIENTS_MAX;

/// Records of the known clients, each with an outcome of type `O`.
#[derive(Debug, Clone)]
pub struct Clients<O> {
    known: BTreeMap<u64, Last<O>>,
    /// Client IDs keyed by their last command's index, so the least recently active client comes first.
    by_index: BTreeMap<u64, u64>,
    count_max: usize,
}

/// The last command of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Last<O> {
    /// Its sequence number.
    pub sequence: u64,
    /// Index of its entry.
    pub index: u64,
    /// What a retry receives.
    pub outcome: O,
}

/// How a command relates to its client's record. Only a new one may be applied.
#[derive(Debug, PartialEq, Eq)]
pub enum Seen<'a, O> {
    /// It is the client's next command, or has no client.
    New,
    /// It was applied before, with this outcome.
    Before(&'a O),
    /// The client was evicted.
    Forgotten,
    /// It is neither the client's last command nor the next.
    Gap {
        /// The client's last sequence number.
        last: u64,
    },
}

impl<O> Default for Clients<O> {
    fn default() -> Self {
        Self { known: BTreeMap::new(), by_index: BTreeMap::new(), count_max: CLIENTS_MAX }
    }
}

impl<O> Clients<O> {
    /// Looks up a command by its client and sequence number.
    #[must_use]
    pub fn find(&self, (client, sequence): (u64, u64)) -> Seen<'_, O> {
        if client == 0 {
            return Seen::New;
        }
        match self.known.get(&client) {
            None if sequence == 1 => Seen::New,
            None => Seen::Forgotten,
            Some(last) if sequence == last.sequence => Seen::Before(&last.outcome),
            Some(last) if last.sequence.checked_add(1) == Some(sequence) => Seen::New,
            Some(last) => Seen::Gap { last: last.sequence },
        }
    }

    /// Records the outcome of a new command that was applied at this index.
    pub fn remember(&mut self, (client, sequence): (u64, u64), index: u64, outcome: impl FnOnce() -> O) {
        if client != 0 {
            self.insert(client, Last { sequence, index, outcome: outcome() });
        }
    }

    /// Replaces the outcome of a client's command at this index, if that is still its last one.
    pub fn set_outcome(&mut self, client: u64, index: u64, outcome: impl FnOnce() -> O) {
        if let Some(last) = self.known.get_mut(&client).filter(|last| last.index == index) {
            last.outcome = outcome();
        }
    }

    /// Stores a record. Past the limit, it evicts the least recently active client.
    pub fn insert(&mut self, client: u64, last: Last<O>) {
        let index = last.index;
        if let Some(before) = self.known.insert(client, last) {
            self.by_index.remove(&before.index);
        }
        self.by_index.insert(index, client);
        if self.known.len() > self.count_max
            && let Some((_, silent)) = self.by_index.pop_first()
        {
            self.known.remove(&silent);
        }
    }

    /// All records, ordered by client ID.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &Last<O>)> {
        self.known.iter().map(|(client, last)| (*client, last))
    }

    /// Replaces [`CLIENTS_MAX`], for the simulation. All members of a group must use the same limit.
    pub const fn limit(&mut self, count_max: usize) {
        self.count_max = count_max;
    }
}
