//! A state machine as a user of `dunlin-replicated` writes it, and the translation from and to the registry's
//! commands.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use dunlin_rafthost::entry::ApplyError;
use dunlin_rafthost::entry::{Effect, ReadEntry};
use dunlin_rafthttp::raftpb;
use dunlin_registry::AppliedEntry;
use dunlin_registry::store::{
    Answer, Answered, Command, Compared, KeyValue, Operation, StoreError, Txn, TxnAnswer, TxnStep,
};
use dunlin_replicated::internals::{Envelope, Outcome, Proposed, Replicated};
use dunlin_replicated::{Entry, StateMachine};
use prost::Message as _;
use serde::{Deserialize, Serialize};

/// Named values, each with the number of its writes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Cells {
    cells: BTreeMap<Vec<u8>, (Vec<u8>, u64)>,
    pub(super) revision: u64,
    /// Index and time of the last command. They are part of the state, so members that disagree on them
    /// differ.
    last: Option<(u64, SystemTime)>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Write {
    Put { key: Vec<u8>, value: Vec<u8> },
    Delete { key: Vec<u8> },
    Swap { key: Vec<u8>, from: Option<Vec<u8>>, to: Vec<u8> },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Written {
    Put { was_there: bool },
    Deleted { was_there: bool },
    Swapped { has_held: bool },
}

impl StateMachine for Cells {
    type Command = Write;
    /// The result, and the revision after it.
    type Output = (Written, u64);

    fn apply(&mut self, write: Write, entry: Entry) -> Self::Output {
        assert!(entry.time > UNIX_EPOCH, "every command has a leader's time");
        if let Some((index, time)) = self.last.replace((entry.index, entry.time)) {
            assert!(
                index < entry.index && time <= entry.time,
                "the index grows, and the time never goes back"
            );
        }

        let written = match write {
            Write::Put { key, value } => Written::Put { was_there: self.put(key, value) },
            Write::Delete { key } => {
                let was_there = self.cells.remove(&key).is_some();
                self.revision += u64::from(was_there);
                Written::Deleted { was_there }
            }
            Write::Swap { key, from, to } => {
                let has_held = self.cells.get(&key).map(|(value, _)| value) == from.as_ref();
                if has_held {
                    self.put(key, to);
                }
                Written::Swapped { has_held }
            }
        };
        (written, self.revision)
    }
}

impl Cells {
    /// Returns whether the cell existed.
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> bool {
        self.revision += 1;
        let version = self.cells.get(&key).map_or(1, |(_, version)| version + 1);
        self.cells.insert(key, (value, version)).is_some()
    }

    pub(super) fn get(&self, key: &Bytes) -> Option<KeyValue> {
        let (value, version) = self.cells.get(&key[..])?.clone();
        Some(KeyValue { key: key.clone(), value: value.into(), version, ..KeyValue::default() })
    }
}

/// Translates one of the operations that clients perform on keys. A client's first command has no
/// counterpart.
fn write_of(operation: &Operation) -> Option<Write> {
    match operation {
        Operation::Put(put) => Some(Write::Put { key: put.key.to_vec(), value: put.value.to_vec() }),
        Operation::Delete(range) => Some(Write::Delete { key: range.start.to_vec() }),
        Operation::Txn(Txn { compares, then, .. }) => {
            let Some(TxnStep::Put(put)) = &then.first()?.step else { return None };
            let from = match &compares.first()?.compared {
                Some(Compared::Value(from)) => Some(from.to_vec()),
                _ => None,
            };
            Some(Write::Swap { key: put.key.to_vec(), from, to: put.value.to_vec() })
        }
        Operation::LeaseGrant(_) | Operation::LeaseRevoke(_) | Operation::LeaseKeepAlive(_) => None,
    }
}

pub(super) fn encode(command: &Command) -> Bytes {
    let write = command.operation.as_ref().and_then(write_of);
    // The seeds mix both formats of bytes.
    let propose =
        |write| Proposed::new(&write, || command.sequence.is_multiple_of(2)).expect("a write survives serde");
    let envelope = write.map_or_else(Envelope::default, |write| propose(write).envelope());
    envelope.seal((command.client, command.sequence), command.request)
}

pub(super) fn apply(
    replicated: &mut Replicated<Cells>,
    entry: &raftpb::Entry,
) -> Result<AppliedEntry, ApplyError> {
    let outcome = match ReadEntry::read(entry)?.apply(replicated)? {
        Effect::Nothing => return Ok(AppliedEntry::Nothing),
        Effect::Change(change) => return Ok(AppliedEntry::Change(change)),
        Effect::Command(outcome) => outcome,
    };

    let envelope = Envelope::decode(entry.data.clone()).expect("it was decoded a moment ago");
    let Envelope { client, sequence, request, .. } = envelope;
    // The member only asks whether a client sent the command, or the group did.
    let has_operation = client != 0 || envelope.command.is_some();
    let operation = if has_operation { Some(Operation::Txn(Txn::default())) } else { None };
    let outcome = match outcome {
        Outcome::Output((written, revision)) => {
            Ok(Answered { revision, answer: Some(response_of(&written)) })
        }
        Outcome::NoOutput => Ok(Answered::default()),
        Outcome::Forgotten => Err(StoreError::ClientForgotten { client }),
        Outcome::Gap(last) => Err(StoreError::SequenceGap { client, sequence, last }),
    };
    Ok(AppliedEntry::Command(Command { client, sequence, operation, request }, outcome))
}

fn response_of(written: &Written) -> Answer {
    match *written {
        Written::Put { was_there } => Answer::Put(was_there),
        Written::Deleted { was_there } => Answer::Deleted(was_there.into()),
        Written::Swapped { has_held } => Answer::Txn(TxnAnswer { has_held, steps: Vec::new() }),
    }
}
