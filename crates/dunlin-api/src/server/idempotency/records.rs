//! What one node knows of recent commands with an ID. No I/O, and it reads no clock.
//!
//! Invariant: `expiries` has one element for each of `by_id`.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::server::run::CommandResponse;

/// How long a record is cached.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(5 * 60);
/// Maximum number of records. The oldest are evicted first.
const RECORDS_MAX: usize = 100_000;
/// Maximum total size of the cached responses.
const BYTES_MAX: usize = 64 << 20;
/// The size at which a handover starts another message.
const BATCH_LEN_MAX: usize = 512 << 10;
/// An estimate of a serialized record's size without its ID and response.
const RECORD_OVERHEAD_LEN: usize = 256;

/// A key name and a command ID.
pub(crate) type Id = (String, String);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Outcome {
    /// This node was about to run the command.
    Claimed { node: u64 },
    /// `digest` identifies the command.
    Done { digest: Box<[u8]>, response: CommandResponse },
}

/// A cache entry, as nodes exchange it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) id: Id,
    pub(super) outcome: Outcome,
    /// The time until it expires.
    pub(super) ttl: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Records {
    by_id: HashMap<Id, (Instant, Outcome)>,
    expiries: BTreeSet<(Instant, Id)>,
    bytes: usize,
}

impl Outcome {
    fn response_len(&self) -> usize {
        match self {
            Self::Claimed { .. } => 0,
            Self::Done { response, .. } => response.body.get().len(),
        }
    }
}

impl Record {
    pub(super) const fn new(id: Id, outcome: Outcome) -> Self {
        Self { id, outcome, ttl: KEPT_FOR }
    }
}

impl Records {
    pub(super) fn get(&self, now: Instant, id: &Id) -> Option<Record> {
        let (expires_at, outcome) = self.by_id.get(id).filter(|(expires_at, _)| *expires_at > now)?;
        Some(Record { id: id.clone(), outcome: outcome.clone(), ttl: *expires_at - now })
    }

    /// Adds a record for a new ID, or replaces a claim with a response. Returns how many records that evicts
    /// before their expiry.
    pub(super) fn store(&mut self, now: Instant, Record { id, outcome, ttl }: Record) -> usize {
        while self.expiries.first().is_some_and(|(expires_at, _)| *expires_at <= now) {
            self.remove_oldest();
        }

        match (self.by_id.get(&id), &outcome) {
            (None, _) => {}
            (Some((_, Outcome::Claimed { .. })), Outcome::Done { .. }) => self.remove(&id),
            (Some(_), _) => return 0,
        }

        // Make room first, so that the newest response is cached whatever its size.
        let mut evicted_count = 0;
        while self.by_id.len() >= RECORDS_MAX || self.bytes > BYTES_MAX {
            self.remove_oldest();
            evicted_count += 1;
        }

        let expires_at = now + ttl.min(KEPT_FOR);
        self.bytes += outcome.response_len();
        self.expiries.insert((expires_at, id.clone()));
        self.by_id.insert(id, (expires_at, outcome));
        evicted_count
    }

    /// Removes this node's claim, if that is the ID's record.
    pub(super) fn release(&mut self, id: &Id, node: u64) {
        if matches!(self.by_id.get(id), Some((_, Outcome::Claimed { node: claimant })) if *claimant == node) {
            self.remove(id);
        }
    }

    /// Splits the records into lists that each fit in a message, newest first.
    pub(super) fn batches(&self, now: Instant) -> Vec<Vec<Record>> {
        let mut batches = Vec::new();
        let mut batch = Vec::new();
        let mut len = 0;
        for record in self.expiries.iter().rev().filter_map(|(_, id)| self.get(now, id)) {
            let record_len = RECORD_OVERHEAD_LEN + record.id.1.len() + record.outcome.response_len();
            if len + record_len > BATCH_LEN_MAX && !batch.is_empty() {
                batches.push(std::mem::take(&mut batch));
                len = 0;
            }
            len += record_len;
            batch.push(record);
        }

        if !batch.is_empty() {
            batches.push(batch);
        }
        batches
    }

    fn remove_oldest(&mut self) {
        if let Some((_, id)) = self.expiries.pop_first() {
            self.remove(&id);
        }
    }

    fn remove(&mut self, id: &Id) {
        if let Some((id, (expires_at, outcome))) = self.by_id.remove_entry(id) {
            self.expiries.remove(&(expires_at, id));
            self.bytes -= outcome.response_len();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::*;

    fn id(id: &str) -> Id {
        ("shop".to_owned(), id.to_owned())
    }

    fn claim(name: &str, node: u64) -> Record {
        Record::new(id(name), Outcome::Claimed { node })
    }

    fn done(name: &str) -> Record {
        let body = RawValue::from_string("\"hello\"".to_owned()).unwrap();
        let response = CommandResponse { status: 200, body };
        Record::new(id(name), Outcome::Done { digest: Box::default(), response })
    }

    #[test]
    fn response_is_kept_for_five_minutes_even_after_a_handover() {
        let start = Instant::now();
        let mut first = Records::default();
        first.store(start, done("1"));

        let halfway = start + KEPT_FOR / 2;
        let json = serde_json::to_vec(&first.batches(halfway).concat()).unwrap();
        let mut second = Records::default();
        for record in serde_json::from_slice::<Vec<Record>>(&json).unwrap() {
            second.store(halfway, record);
        }
        assert!(second.get(halfway, &id("1")).is_some());
        assert!(second.get(start + KEPT_FOR, &id("1")).is_none());

        assert_eq!(second.store(start + KEPT_FOR, claim("2", 1)), 0);
        assert_eq!((second.bytes, second.by_id.len(), second.expiries.len()), (0, 1, 1));
    }

    #[test]
    fn only_a_response_or_its_own_nodes_release_ends_a_claim() {
        let now = Instant::now();
        let mut records = Records::default();
        let outcome = |records: &Records| records.get(now, &id("1")).map(|record| record.outcome);

        records.store(now, claim("1", 1));
        records.store(now, claim("1", 2));
        records.release(&id("1"), 2);
        assert!(matches!(outcome(&records), Some(Outcome::Claimed { node: 1 })));
        records.release(&id("1"), 1);
        assert!(outcome(&records).is_none());

        records.store(now, claim("1", 1));
        records.store(now, done("1"));
        records.store(now, claim("1", 2));
        records.release(&id("1"), 1);
        assert!(matches!(outcome(&records), Some(Outcome::Done { .. })));
    }

    #[test]
    fn oldest_responses_go_first_when_there_are_too_many() {
        let start = Instant::now();
        let mut records = Records::default();
        records.store(start, done("oldest"));

        let now = start + Duration::from_secs(1);
        let mut evicted_count = 0;
        for number in 0..RECORDS_MAX {
            evicted_count += records.store(now, done(&number.to_string()));
        }
        assert_eq!((evicted_count, records.by_id.len()), (1, RECORDS_MAX));
        assert!(records.get(now, &id("oldest")).is_none());

        let batches = records.batches(now);
        assert_eq!(batches.iter().map(Vec::len).sum::<usize>(), RECORDS_MAX);
        assert!(serde_json::to_vec(&batches[0]).unwrap().len() <= BATCH_LEN_MAX);
    }
}
