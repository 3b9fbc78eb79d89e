//! Decodes committed entries and applies them to the store.

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{ConfChangeV2, Entry, EntryType, LogIndex};
use prost::Message as _;

use super::AppliedChange;
use crate::consensus::change_of;
use crate::store::{Claim, Command, MemberError, Operation, Outcome, Put, Store, TxnStep};

/// Result of an applied entry.
#[derive(Debug)]
pub enum AppliedEntry {
    /// Nothing: the empty entry with which a leader begins its term.
    Nothing,
    /// A command, and its outcome.
    Command(Command, Outcome),
    /// A change of members.
    Change(AppliedChange),
}

/// Why an entry cannot be applied. The same happens on every member, so the state machine cannot continue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The data of an entry is not a command.
    #[error("malformed command in entry {index}")]
    Command {
        /// Index of the entry.
        index: LogIndex,
        /// Cause.
        source: prost::DecodeError,
    },
    /// The store rejects a change of members.
    #[error("cannot apply the membership change in entry {index}")]
    Change {
        /// Index of the entry.
        index: LogIndex,
        /// Cause.
        source: MemberError,
    },
    /// The data of a configuration change cannot be decoded.
    #[error("malformed membership change in entry {index}")]
    NoChange {
        /// Index of the entry.
        index: LogIndex,
    },
}

/// A decoded entry that is not applied yet.
#[derive(Debug)]
pub(crate) struct ReadEntry {
    index: LogIndex,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Nothing,
    /// A command, and the claim of group identities in it. Versions without claims see a command without an operation.
    Command(Command, Option<Claim>),
    Change(ConfChangeV2),
}

impl ReadEntry {
    /// Decodes a committed entry, without access to the store.
    pub(crate) fn read(entry: &Entry) -> Result<Self, ApplyError> {
        let index = entry.index;
        let content = if entry.entry_type() != Ok(EntryType::Normal) {
            Content::Change(change_of(entry).ok_or(ApplyError::NoChange { index })?)
        } else if entry.data.is_empty() {
            Content::Nothing
        } else {
            let command = Command::decode(entry.data.clone());
            let mut command = command.map_err(|source| ApplyError::Command { index, source })?;
            own_small_parts(&mut command, entry.data.len());
            let claim = if command.operation.is_none() { Claim::from_entry(&entry.data) } else { None };
            Content::Command(command, claim)
        };
        Ok(Self { index, content })
    }

    /// Whether applying the entry blocks the store for long, since it removes many keys.
    pub(crate) fn is_long(&self, store: &Store) -> bool {
        match &self.content {
            Content::Command(Command { operation: Some(operation), .. }, _) => store.removes_many(operation),
            Content::Command(..) | Content::Nothing | Content::Change(_) => false,
        }
    }

    /// Applies the entry to a store that has applied all entries before it.
    pub(crate) fn apply(self, store: &mut Store) -> Result<AppliedEntry, ApplyError> {
        let index = self.index;
        match self.content {
            Content::Nothing => {
                store.skip(index);
                Ok(AppliedEntry::Nothing)
            }
            Content::Command(command, claim) => {
                if let Some(claim) = &claim {
                    store.claim(claim);
                }
                let outcome = store.apply(index, &command);
                Ok(AppliedEntry::Command(command, outcome))
            }
            Content::Change(change) => {
                let applied = store.apply_change(index, &change);
                let is_rafts = applied.map_err(|source| ApplyError::Change { index, source })?;
                Ok(AppliedEntry::Change(AppliedChange { index, change, is_rafts }))
            }
        }
    }
}

/// Applies an entry to a store that has applied all entries before it.
///
/// # Errors
///
/// [`ApplyError`] when the entry cannot be applied.
pub fn apply_entry(store: &mut Store, entry: &Entry) -> Result<AppliedEntry, ApplyError> {
    ReadEntry::read(entry)?.apply(store)
}

/// Copies keys and values out of a command of `len` bytes, except for parts that make up most of it. Decoded parts share the memory of the
/// whole entry, so a short key that stays in the store, the history or a lease would keep a deleted value in memory.
fn own_small_parts(command: &mut Command, len: usize) {
    if len <= SHARED_COMMAND_LEN_MAX {
        return;
    }
    let own = |part: &mut Bytes| {
        if part.len() < len / 2 {
            *part = Bytes::copy_from_slice(part);
        }
    };
    let own_put = |put: &mut Put| [&mut put.key, &mut put.value].into_iter().for_each(own);
    match &mut command.operation {
        Some(Operation::Put(put)) => own_put(put),
        Some(Operation::Txn(txn)) => {
            for operation in txn.then.iter_mut().chain(&mut txn.otherwise) {
                if let Some(TxnStep::Put(put)) = &mut operation.step {
                    own_put(put);
                }
            }
        }
        _ => {}
    }
}

/// Length in bytes up to which the parts of a command share its memory: about what a key takes anyway.
const SHARED_COMMAND_LEN_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::KeyRange;

    #[test]
    fn a_key_does_not_keep_the_value_of_its_put_in_memory() {
        let put = Put { key: "key".into(), value: vec![7; 100_000].into(), lease: 0 };
        let command = Command { operation: Some(Operation::Put(put)), ..Command::default() };
        let data = Bytes::from(command.encode_to_vec());
        let entry = Entry { index: 1, data: data.clone(), ..Entry::default() };
        let mut store = Store::new();
        apply_entry(&mut store, &entry).unwrap();
        let found = store.range(&KeyRange::all(), 0).entries.remove(0);
        let lies_in = |part: &Bytes| data.as_ptr_range().contains(&part.as_ptr());
        assert_eq!((lies_in(&found.key), lies_in(&found.value)), (false, true));
        assert_eq!((found.key.as_ref(), found.value.len()), (&b"key"[..], 100_000));
    }
}
