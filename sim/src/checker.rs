//! Invariants over all members, checked after each step.
//!
//! The checker sees all members at once: the leader of each term, committed entries, and the result of each applied command.

use std::collections::BTreeMap;

use bytes::Bytes;
use dunlin_raft::{GroupCheck, Raft, Role};
use dunlin_registry::store::{
    Answer, Answered, Command, Event, EventKind, KeyRange, LeaseGrant, LeaseRevoke, Operation, Outcome,
    Store, StoreError,
};
use prost::Message as _;

use crate::client::LOCK;
use crate::environment::Wrong;
use crate::machine::Machine;
use crate::plan::{Time, UNIT_MS};

/// Largest factor by which a member's clock is too fast.
const CLOCK_FACTOR_MAX: f64 = 1.25;

/// An entry as it was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Applied {
    revision: u64,
    outcome: u32,
}

/// The observed state of the whole group.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    /// Guarantees of Raft.
    group: GroupCheck,
    /// Machine of the leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// Term and checksum of each entry that a member considers committed.
    committed: BTreeMap<u64, (u64, u32)>,
    applied: BTreeMap<u64, Applied>,
    /// Last index that any member has applied.
    applied_max: u64,
    /// Checksums of stores by their applied index.
    stores: BTreeMap<u64, u32>,
    /// All events of keys by revision.
    events: BTreeMap<u64, Vec<Event>>,
    /// Entries of the lock by the revision of their creation, with the revision of their deletion.
    lock: BTreeMap<u64, (Bytes, u64)>,
    /// Time and TTL in milliseconds of the last grant or renewal of each lease.
    leases: BTreeMap<u64, (Time, u64)>,
    /// By client and number of a command: the time when a member applied it first, and how many commands were applied before in the same unit of time.
    done: BTreeMap<(u64, u64), (Time, u64)>,
    done_last: (Time, u64),
}

fn wrong(checker: &'static str, text: String) -> Result<(), Wrong> {
    Err(Wrong { checker, text })
}

impl Checker {
    /// Checks a member after one of its steps: the guarantees of Raft, and that no copy of a member leads beside it.
    pub(crate) fn see_member(&mut self, place: u64, raft: &Raft) -> Result<(), Wrong> {
        let status = raft.status();
        if status.role == Role::Leader {
            let leader = *self.leaders.entry(status.term).or_insert(place);
            if leader != place {
                let text = format!("members {leader} and {place} lead in term {}", status.term);
                return wrong("one leader a term", text);
            }
        }
        self.group.check(raft).or_else(|violation| wrong("guarantees of Raft", violation.to_string()))
    }

    /// Records that a member considers an entry committed.
    pub(crate) fn see_committed(&mut self, id: u64, index: u64, entry: (u64, u32)) -> Result<(), Wrong> {
        let known = *self.committed.entry(index).or_insert(entry);
        if known == entry {
            return Ok(());
        }
        wrong(
            "what is committed stays",
            format!("entry {index} is of term {} for member {id}, and was of term {}", entry.0, known.0),
        )
    }

    /// Records that a member has applied an entry, with or without a command.
    pub(crate) fn see_applied(
        &mut self,
        id: u64,
        now: Time,
        store: &Machine,
        command: Option<(&Command, &Outcome)>,
    ) -> Result<(), Wrong> {
        let index = store.applied();
        let revision = store.revision();
        let outcome = command.map_or(0, |(_, outcome)| outcome_checksum(outcome));
        let applied = Applied { revision, outcome };
        let known = *self.applied.entry(index).or_insert(applied);
        if known != applied {
            let text = format!("entry {index} gave member {id} {applied:?}, and gave another one {known:?}");
            return wrong("equal answers", text);
        }

        if index <= self.applied_max {
            return Ok(());
        }
        self.applied_max = index;
        if let Some(store) = store.registry() {
            self.see_events(store);
        }

        let Some((command, outcome)) = command else { return Ok(()) };
        if matches!(outcome, Err(StoreError::ClientForgotten { .. } | StoreError::SequenceGap { .. })) {
            // The command was not applied.
            return Ok(());
        }
        let number = (command.client, command.sequence);
        if self.done.contains_key(&number) {
            // A retry without an effect.
            return Ok(());
        }

        if command.client != 0 {
            let place = if self.done_last.0 == now { self.done_last.1 + 1 } else { 0 };
            self.done_last = (now, place);
            self.done.insert(number, self.done_last);
        }
        self.see_lease(now, command, outcome)
    }

    fn see_events(&mut self, store: &Store) {
        let next = self.events.last_key_value().map_or(0, |(revision, _)| *revision) + 1;
        if store.revision() < next {
            return;
        }
        let (events, _) = store.events_since(next, &KeyRange::all(), usize::MAX).unwrap_or_default();
        for event in events {
            if event.entry.key.starts_with(LOCK.as_bytes()) {
                self.see_lock(&event);
            }
            self.events.entry(event.revision()).or_default().push(event);
        }
    }

    fn see_lock(&mut self, event: &Event) {
        let key = &event.entry.key;
        let revision = event.revision();
        if event.kind == EventKind::Put {
            self.lock.entry(event.entry.create_revision).or_insert_with(|| (key.clone(), u64::MAX));
        } else if let Some((_, deleted)) =
            self.lock.values_mut().find(|(name, deleted)| name == key && *deleted == u64::MAX)
        {
            *deleted = revision;
        }
    }

    /// Checks a client that takes the lock after a read at this revision: its entry must be the oldest one then.
    pub(crate) fn see_lock_taken(&self, client: usize, token: u64, revision: u64) -> Result<(), Wrong> {
        let mut queue = self.lock.range(..=revision).filter(|(_, (_, deleted))| *deleted > revision);
        let oldest = queue.next().map(|(created, _)| *created);
        if oldest == Some(token) {
            return Ok(());
        }
        let text = format!(
            "client {client} takes it with token {token} at revision {revision}; it is that of {oldest:?}"
        );
        wrong("one holder of a lock", text)
    }

    fn see_lease(&mut self, now: Time, command: &Command, outcome: &Outcome) -> Result<(), Wrong> {
        let Ok(Answered { answer: Some(Answer::Lease(lease)), .. }) = outcome else { return Ok(()) };

        match &command.operation {
            Some(Operation::LeaseGrant(LeaseGrant { ttl_ms, .. })) => {
                self.leases.insert(*lease, (now, *ttl_ms));
            }
            Some(Operation::LeaseKeepAlive(_)) => {
                self.leases.entry(*lease).and_modify(|(renewed, _)| *renewed = now);
            }
            Some(Operation::LeaseRevoke(LeaseRevoke { .. })) if command.client == 0 => {
                let Some((renewed, ttl_ms)) = self.leases.remove(lease) else { return Ok(()) };
                let lived_ms = (now - renewed) * UNIT_MS;
                if (lived_ms as f64) * CLOCK_FACTOR_MAX < ttl_ms as f64 {
                    let text = format!(
                        "lease {lease} of {ttl_ms} ms is ended {lived_ms} ms after it was kept alive"
                    );
                    return wrong("leases live their time", text);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether the stores are compared at this index.
    pub(crate) fn is_compared(index: u64, every: u64) -> bool {
        index.is_multiple_of(every)
    }

    /// Compares the store of a member.
    pub(crate) fn see_store(&mut self, id: u64, store: &Machine) -> Result<(), Wrong> {
        let checksum = store.checksum();
        let known = *self.stores.entry(store.applied()).or_insert(checksum);
        if known == checksum {
            return Ok(());
        }
        wrong("equal stores", format!("the store of member {id} is another one at index {}", store.applied()))
    }

    /// The first event of these keys at or after a revision.
    pub(crate) fn event_from(&self, revision: u64, range: &KeyRange) -> Option<u64> {
        let events = self.events.range(revision..);
        let mut with =
            events.filter(|(_, events)| events.iter().any(|event| range.contains(&event.entry.key)));
        with.next().map(|(revision, _)| *revision)
    }

    /// The event of these keys at a revision.
    pub(crate) fn events_at(&self, revision: u64, range: &KeyRange) -> Vec<Event> {
        let events = self.events.get(&revision).into_iter().flatten();
        events.filter(|event| range.contains(&event.entry.key)).cloned().collect()
    }

    /// When a member applied a client's command first, and how many others before it in the same unit of time.
    pub(crate) fn done_at(&self, number: (u64, u64)) -> Option<(Time, u64)> {
        self.done.get(&number).copied()
    }

    pub(crate) fn committed_count(&self) -> usize {
        self.committed.len()
    }

    /// Number of terms that had a leader.
    pub(crate) fn election_count(&self) -> usize {
        self.leaders.len()
    }

    /// When a client's command was last applied for the first time.
    pub(crate) const fn last_done_at(&self) -> Time {
        self.done_last.0
    }
}

fn outcome_checksum(outcome: &Outcome) -> u32 {
    match outcome {
        Ok(executed) => crc32fast::hash(&executed.encode_to_vec()),
        Err(error) => crc32fast::hash(error.to_string().as_bytes()) | 1,
    }
}
