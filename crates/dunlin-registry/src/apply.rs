//! The store as a state machine of the Raft host: how it decodes and applies entries, and takes snapshots.

use std::io::{self, Read, Write};
use std::path::Path;

use bytes::Bytes;
use dunlin_rafthost::driver::AppliedChange;
use dunlin_rafthost::entry::{ApplyError, Effect, ReadEntry};
use dunlin_rafthost::machine::{self, Decoded, Machine};
use dunlin_rafthost::roster::Roster;
use dunlin_rafthttp::raftpb::{Entry, LogIndex};
use prost::Message as _;

use crate::node::StoreObserver;
use crate::store::{Command, Image, ImageError, Operation, Outcome, Put, Store, TxnStep};

/// The result of applying an entry.
#[derive(Debug)]
pub enum AppliedEntry {
    /// The no-op entry that a leader appends at the start of its term.
    Nothing,
    /// A command, and its outcome.
    Command(Command, Outcome),
    /// A membership change.
    Change(AppliedChange),
}

/// Applies an entry to a store that has applied all entries before it. A running member doesn't call this:
/// its Raft host uses the store's [`Machine`] implementation directly.
///
/// # Errors
///
/// [`ApplyError`] when the entry cannot be applied.
pub fn apply_entry(store: &mut Store, entry: &Entry) -> Result<AppliedEntry, ApplyError> {
    let read = ReadEntry::<Store>::read(entry)?;
    let command = read.command().cloned();
    Ok(match read.apply(store)? {
        Effect::Nothing => AppliedEntry::Nothing,
        Effect::Command(outcome) => AppliedEntry::Command(command.unwrap_or_default(), outcome),
        Effect::Change(change) => AppliedEntry::Change(change),
    })
}

impl Machine for Store {
    type Command = Command;
    type Outcome = Outcome;
    type Image = Image;
    type Observer = StoreObserver;

    const IS_TIMED: bool = false;

    fn open(_: &Path, image: Option<&mut impl Read>) -> Result<Self, ImageError> {
        image.map_or_else(|| Ok(Self::new()), Self::from_image)
    }

    fn decode(index: LogIndex, data: &Bytes) -> Result<Decoded<Command>, ApplyError> {
        let mut command =
            Command::decode(data.clone()).map_err(|source| ApplyError::Command { index, source })?;
        own_small_parts(&mut command, data.len());
        Ok(Decoded { request: command.request, is_empty: command.operation.is_none(), command })
    }

    fn apply(&mut self, index: LogIndex, command: Command) -> Outcome {
        Self::apply(self, index, &command)
    }

    fn skip(&mut self, index: LogIndex) {
        Self::skip(self, index);
    }

    fn applied(&self) -> LogIndex {
        Self::applied(self)
    }

    fn roster_mut(&mut self) -> &mut Roster {
        Self::roster_mut(self)
    }

    fn state_len(&self) -> u64 {
        self.len() as u64
    }

    /// A clone shares all unchanged data with the store.
    fn copy_for(&self, command: &Command) -> Option<Self> {
        if self.removes_many(command.operation.as_ref()?) { Some(self.clone()) } else { None }
    }

    fn image(&mut self) -> Option<Image> {
        Some(Self::image(self))
    }

    fn check_image(input: &mut impl Read) -> Result<LogIndex, ImageError> {
        Self::check_image(input)
    }
}

impl machine::Image for Image {
    fn applied(&self) -> LogIndex {
        Self::applied(self)
    }

    fn encoded_len(&self) -> io::Result<u64> {
        Ok(self.bytes_len())
    }

    fn write(&self, output: &mut impl Write) -> io::Result<()> {
        self.chunks().try_for_each(|chunk| output.write_all(&chunk))
    }
}

/// Copies keys and values out of a `len`-byte command, unless they make up most of it. Decoded fields share
/// the entry's buffer, so a short key retained by the store, the history or a lease would otherwise pin a
/// deleted value in memory.
fn own_small_parts(command: &mut Command, len: usize) {
    if len <= SHARED_COMMAND_LEN_MAX {
        return;
    }

    let own = |part: &mut Bytes| {
        if part.len() < len / 2 {
            *part = Bytes::copy_from_slice(part);
        }
    };
    let own_put = |put: &mut Put| {
        own(&mut put.key);
        own(&mut put.value);
    };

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

/// Commands up to this many bytes keep sharing their buffer, since a key costs about that much anyway.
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
