//! The state machine, which applies the log's commands with identical results on every member.
//!
//! It has no clock or disk, and doesn't depend on Raft. Commands are applied immediately, in log order.
//! Anything time-dependent, such as lease expiry, arrives as a command. Each command that changes keys
//! creates one revision.
//!
//! - `store/command.rs`: commands and their results. `store/error.rs`: why a command is rejected.
//!   `store/rejection.rs`: error encoding.
//! - `store/check.rs`: command limits. `store/heavy.rs`: identifies slow commands.
//! - `store/keys.rs`: keys and values. `store/txn.rs`: transactions. `store/lease.rs`: leases with their
//!   keys.
//! - `store/client.rs`: each client's last command, for deduplicating retries.
//! - `store/history.rs`: the latest events, for watches.
//! - `store/roster.rs`: the members and identities of the Raft group.
//! - `store/image.rs`: serializes the whole store. `store/new_group.rs`: turns a store into a new group's
//!   initial state.
//!
//! Invariants: stores that apply the same commands reach the same state and return the same results; a
//! rejected command changes nothing but its client's record; revisions never decrease; every component is
//! bounded in size.

mod check;
mod client;
mod command;
mod error;
mod heavy;
mod history;
mod image;
mod keys;
mod lease;
mod new_group;
mod rejection;
mod roster;
#[cfg(test)]
mod tests;
mod txn;

use bytes::Bytes;
pub use dunlin_ids::LeaseId;
use dunlin_rafthost::roster::Roster;
pub use dunlin_rafthost::roster::{Claim, Directory, Member, MemberError};

use self::client::{Clients, Remembered};
pub use self::command::{
    Answer, Answered, Command, Compare, Compared, Get, KeyRange, KeyValue, LeaseGrant, LeaseRevoke,
    Operation, Outcome, Put, RangeAnswer, Relation, Revision, Txn, TxnAnswer, TxnOperation, TxnStep,
};
pub use self::error::StoreError;
pub(crate) use self::history::BatchMax;
use self::history::History;
pub use self::history::{Compacted, Event, EventKind};
pub use self::image::{Image, ImageCheck, ImageError, ImageSummary};
use self::keys::Keys;
pub use self::lease::LeaseStatus;
use self::lease::Leases;
pub use self::rejection::{Refusal, UnknownRejection};
use crate::limits::{NEWEST_ENTRIES_MAX, RANGE_ENTRIES_MAX, RANGE_LEN_MAX, STORE_LEN_MAX};

/// The state machine of the registry.
///
/// ```
/// use dunlin_registry::store::{Command, KeyRange, Operation, Put, Store};
///
/// let mut store = Store::new();
/// let put = Put { key: "name".into(), value: "dunlin".into(), lease: 0 };
/// let command = Command { client: 7, sequence: 1, operation: Some(Operation::Put(put)), ..Command::default() };
/// assert_eq!(store.apply(1, &command)?.revision, 1);
/// assert_eq!(store.apply(2, &command)?.revision, 1); // A retry changes nothing and gets the same result.
/// assert_eq!(store.range(&KeyRange::all(), 0).entries[0].value, "dunlin");
/// # Ok::<(), dunlin_registry::store::StoreError>(())
/// ```
#[derive(Debug, Clone)]
pub struct Store {
    /// Last applied index.
    applied: u64,
    revision: Revision,
    keys: Keys,
    leases: Leases,
    clients: Clients,
    roster: Roster,
    history: History,
    len_max: usize,
}

impl Default for Store {
    fn default() -> Self {
        Self::new()
    }
}

impl Store {
    /// Creates an empty store at revision 0.
    #[must_use]
    pub fn new() -> Self {
        Self {
            applied: 0,
            revision: 0,
            keys: Keys::default(),
            leases: Leases::default(),
            clients: Clients::default(),
            roster: Roster::default(),
            history: History::after(0),
            len_max: STORE_LEN_MAX,
        }
    }

    /// Applies the command at `index` in the log. Retrying a client's last command repeats its outcome.
    ///
    /// # Errors
    ///
    /// [`StoreError`], which is the same on every member. The entry still counts as applied.
    pub fn apply(&mut self, index: u64, command: &Command) -> Outcome {
        self.applied = index;
        if let Some(known) = client::outcome_of(&self.clients, command) {
            return known;
        }

        let before = self.revision;
        let outcome = match &command.operation {
            Some(operation) => self.operate(index, operation),
            None => Ok(None),
        };
        let revision = self.revision;
        debug_assert!(before <= revision, "revisions never decrease");
        debug_assert!(outcome.is_ok() || before == revision, "a rejected command changes nothing");
        debug_assert!(self.keys.len() <= self.len_max, "the store is limited");

        // Remember the outcome, so that a retry of this command returns it instead of running again.
        let outcome = outcome.map(|response| Answered { revision, answer: response });
        self.clients.remember((command.client, command.sequence), index, || Remembered::of(&outcome));
        self.history.trim(self.revision);
        outcome
    }

    /// Marks an entry without a command as applied.
    pub const fn skip(&mut self, index: u64) {
        self.applied = index;
    }

    pub(crate) const fn roster_mut(&mut self) -> &mut Roster {
        &mut self.roster
    }

    fn operate(&mut self, index: u64, operation: &Operation) -> Result<Option<Answer>, StoreError> {
        operation.check()?;

        let response = match operation {
            Operation::Put(put) => {
                self.check_put(put, 0)?;
                let revision = self.revision + 1;
                let was_there = self.put(revision, put);
                self.revision = revision;
                Answer::Put(was_there)
            }
            Operation::Delete(range) => {
                let deleted = self.delete(self.revision + 1, range);
                self.revision += u64::from(deleted > 0);
                Answer::Deleted(deleted)
            }
            Operation::Txn(txn) => Answer::Txn(self.transact(txn)?),
            Operation::LeaseGrant(grant) => Answer::Lease(self.leases.grant(index, *grant)?.0),
            Operation::LeaseRevoke(revoke) => {
                self.revoke(*revoke)?;
                Answer::Lease(revoke.lease)
            }
            Operation::LeaseKeepAlive(lease) => {
                self.leases.keep_alive(index, LeaseId(*lease))?;
                Answer::Lease(*lease)
            }
        };
        Ok(Some(response))
    }

    /// Checks a put's lease and that it fits, given that preceding puts in the transaction need `more` bytes.
    /// Returns the bytes that this put needs.
    fn check_put(&self, put: &Put, more: usize) -> Result<usize, StoreError> {
        let needed = Keys::needed(put);
        if put.lease != 0 && !self.leases.is_known(LeaseId(put.lease)) {
            return Err(StoreError::LeaseUnknown { lease: put.lease });
        }
        let len = self.keys.len() + more;
        let len_max = self.len_max;
        if len + needed > len_max {
            return Err(StoreError::Full { len, len_max });
        }
        Ok(needed)
    }

    /// Applies a validated put. Returns whether the key already existed.
    fn put(&mut self, revision: Revision, put: &Put) -> bool {
        let (entry, before) = self.keys.put(revision, put);
        if let Some(lease_before) = before {
            self.leases.detach(lease_before, &entry.key);
        }
        self.leases.attach(LeaseId(entry.lease), &entry.key);
        self.history.push(Event { kind: EventKind::Put, entry });
        before.is_some()
    }

    fn delete(&mut self, revision: Revision, range: &KeyRange) -> u64 {
        if range.end.is_none() {
            return u64::from(self.delete_key(revision, &range.start));
        }
        let removed = self.keys.remove_range(range);
        for (key, lease) in &removed {
            self.note_deleted(revision, key, *lease);
        }
        removed.len() as u64
    }

    fn delete_key(&mut self, revision: Revision, key: &Bytes) -> bool {
        let Some(lease) = self.keys.remove(key) else { return false };
        self.note_deleted(revision, key, lease);
        true
    }

    fn note_deleted(&mut self, revision: Revision, key: &Bytes, lease: LeaseId) {
        self.leases.detach(lease, key);
        let entry = KeyValue { key: key.clone(), mod_revision: revision, ..KeyValue::default() };
        self.history.push(Event { kind: EventKind::Delete, entry });
    }

    fn revoke(&mut self, revoke: LeaseRevoke) -> Result<(), StoreError> {
        let keys = self.leases.revoke(revoke)?;
        let revision = self.revision + 1;
        let deleted = keys.iter().filter(|key| self.delete_key(revision, key)).count();
        self.revision += u64::from(deleted > 0);
        Ok(())
    }

    /// Returns a range's current entries in key order, capped by `limit` (0 for no limit),
    /// [`RANGE_ENTRIES_MAX`], and [`RANGE_LEN_MAX`] bytes.
    #[must_use]
    pub fn range(&self, range: &KeyRange, limit: u64) -> RangeAnswer {
        self.range_within(range, limit, RANGE_LEN_MAX)
    }

    fn range_within(&self, range: &KeyRange, limit: u64, len_max: usize) -> RangeAnswer {
        let entries_max = match usize::try_from(limit) {
            Ok(limit @ 1..) => limit.min(RANGE_ENTRIES_MAX),
            _ => RANGE_ENTRIES_MAX,
        };
        self.keys.range(range, entries_max, len_max)
    }

    /// Returns the keys in a range that were created at or before revision `created_max`, newest first,
    /// capped by `limit` and [`NEWEST_ENTRIES_MAX`].
    #[must_use]
    pub fn newest(&self, range: &KeyRange, created_max: Revision, limit: u64) -> RangeAnswer {
        let limit = usize::try_from(limit).unwrap_or(NEWEST_ENTRIES_MAX).min(NEWEST_ENTRIES_MAX);
        self.keys.newest(range, created_max, limit)
    }

    /// Returns a range's events in order, starting at the given revision, along with the revision to resume
    /// from. `events_max` is approximate, because a revision's events are never split.
    ///
    /// # Errors
    ///
    /// [`Compacted`] when the history no longer contains that revision.
    pub fn events_since(
        &self,
        revision: Revision,
        range: &KeyRange,
        events_max: usize,
    ) -> Result<(Vec<Event>, u64), Compacted> {
        self.next_events(revision, range, BatchMax { events: events_max, len: usize::MAX })
    }

    /// Like [`events_since`](Self::events_since), but with a byte limit, which only a single-revision batch
    /// may exceed.
    pub(crate) fn next_events(
        &self,
        revision: Revision,
        range: &KeyRange,
        batch: BatchMax,
    ) -> Result<(Vec<Event>, u64), Compacted> {
        self.history.since(revision, range, self.revision, batch)
    }

    /// Events of the last revision.
    pub(crate) fn last_events(&self) -> impl Iterator<Item = &Event> {
        self.history.last(self.revision)
    }

    /// All leases, ordered by ID.
    pub fn leases(&self) -> impl Iterator<Item = LeaseStatus> + '_ {
        self.leases.iter()
    }

    /// State of a lease; `None` if it does not exist.
    #[must_use]
    pub fn lease(&self, lease: impl Into<LeaseId>) -> Option<LeaseStatus> {
        self.leases.status(lease.into())
    }

    /// The keys attached to a lease, in order.
    #[cfg(test)]
    pub(crate) fn lease_keys(&self, lease: impl Into<LeaseId>) -> impl Iterator<Item = &Bytes> {
        self.leases.keys(lease.into())
    }

    /// Revision of the last change.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Last applied index.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    /// Number of keys.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.keys.count()
    }

    /// Total size of the keys and values in bytes, including per-entry overhead.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there are no keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.len() == 0
    }

    /// Limits the number of remembered clients. All members of a group must use the same limit. For the
    /// simulation.
    #[doc(hidden)] // Hidden because only the simulation may bypass the driver and its limits.
    pub const fn limit_clients(&mut self, limit: usize) {
        self.clients.limit(limit);
    }

    /// Limits the total size of the keys and values. All stores that apply the same log must use the same
    /// limit.
    pub(crate) const fn limit_len(&mut self, len_max: usize) {
        self.len_max = len_max;
    }

    #[cfg(test)]
    pub(crate) fn limited_to(mut self, len_max: usize, events_max: usize) -> Self {
        self.len_max = len_max;
        self.history = self.history.limited_to(events_max);
        self
    }
}
