//! Decodes committed entries and applies them to a state machine.
//!
//! A command is a protobuf message. These fields mean the same to every state machine, which must accept an
//! entry that has nothing else:
//!
//! | field | content |
//! |---|---|
//! | 1, 2 | the client and its sequence number |
//! | 9 | the request, by which the proposing member recognizes the command |
//! | 14 | the leader's time in microseconds since 1970, if the machine [is timed](Machine::IS_TIMED) |
//! | 15 | a [`Claim`] |
//! | 16 | a record of what the members have acknowledged |

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use dunlin_rafthttp::RaftLimits;
use dunlin_rafthttp::raftpb::{self, ConfChange, ConfChangeV2, Entry, EntryType, LogIndex};

use crate::consensus::change_of;
use crate::driver::{AppliedChange, RequestId};
use crate::machine::{Decoded, Machine};
use crate::roster::{Claim, MemberError};

/// The result of applying an entry.
#[derive(Debug)]
pub enum Effect<O> {
    /// The no-op entry that a leader appends at the start of its term.
    Nothing,
    /// The outcome of a command.
    Command(O),
    /// A membership change.
    Change(AppliedChange),
}

/// Why an entry could not be applied. The state machine cannot continue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The entry's data is not a valid command.
    #[error("malformed command in entry {index}")]
    Command {
        /// Index of the entry.
        index: LogIndex,
        /// The underlying error.
        source: prost::DecodeError,
    },
    /// The roster rejected a membership change.
    #[error("cannot apply the membership change in entry {index}")]
    Change {
        /// Index of the entry.
        index: LogIndex,
        /// The underlying error.
        source: MemberError,
    },
    /// A configuration change could not be decoded.
    #[error("malformed membership change in entry {index}")]
    NoChange {
        /// Index of the entry.
        index: LogIndex,
    },
    /// The command is intact, but the state machine can't represent it.
    #[error("this program can't read the command in entry {index}: {reason}")]
    Unreadable {
        /// Index of the entry.
        index: LogIndex,
        /// What it can't read.
        reason: String,
    },
    /// The state machine's storage failed.
    #[error("cannot apply entry {index} to the store: {reason}")]
    Store {
        /// Index of the entry.
        index: LogIndex,
        /// The store's own error.
        reason: String,
    },
    /// The state machine panicked.
    #[error("the state machine panicked in entry {index}: {message}")]
    Panic {
        /// Index of the entry.
        index: LogIndex,
        /// The panic's message.
        message: String,
    },
}

/// A decoded entry that hasn't been applied yet.
#[derive(Debug)]
pub struct ReadEntry<M: Machine> {
    index: LogIndex,
    request: RequestId,
    content: Content<M::Command>,
}

#[derive(Debug)]
enum Content<C> {
    Nothing,
    /// A command, and the group identity claim it carries. Versions that predate claims see a command with no
    /// operation.
    Command(C, Option<Claim>),
    Change(ConfChangeV2),
}

impl<M: Machine> ReadEntry<M> {
    /// Decodes a committed entry, without access to the machine.
    ///
    /// # Errors
    ///
    /// [`ApplyError`] if the entry is malformed, or this program can't read it.
    pub fn read(entry: &Entry) -> Result<Self, ApplyError> {
        let index = entry.index;
        if entry.entry_type() != Ok(EntryType::Normal) {
            let content = Content::Change(change_of(entry).ok_or(ApplyError::NoChange { index })?);
            return Ok(Self { index, request: request_of(entry).unwrap_or(0), content });
        }
        if entry.data.is_empty() {
            return Ok(Self { index, request: 0, content: Content::Nothing });
        }
        let Decoded { command, request, is_empty } = catch_panic(index, || M::decode(index, &entry.data))??;
        let claim = if is_empty { Claim::from_entry(&entry.data) } else { None };
        Ok(Self { index, request, content: Content::Command(command, claim) })
    }

    /// The request that waits for this entry on the proposing member, or 0.
    #[must_use]
    pub const fn request(&self) -> RequestId {
        self.request
    }

    /// The entry's command, if it has one.
    #[must_use]
    pub const fn command(&self) -> Option<&M::Command> {
        match &self.content {
            Content::Command(command, _) => Some(command),
            Content::Nothing | Content::Change(_) => None,
        }
    }

    /// The entry's index and command, if it has one, for [`Machine::prepare`].
    pub const fn command_mut(&mut self) -> Option<(LogIndex, &mut M::Command)> {
        match &mut self.content {
            Content::Command(command, _) => Some((self.index, command)),
            Content::Nothing | Content::Change(_) => None,
        }
    }

    /// Lets the machine prepare the next entries together.
    pub(crate) fn prepare(upcoming: &mut [Self], machine: &mut M) -> Result<(), ApplyError> {
        let Some(index) = upcoming.first().map(|entry| entry.index) else { return Ok(()) };
        catch_panic(index, || machine.prepare(upcoming))?
    }

    /// Whether the entry can change the machine's roster.
    pub(crate) const fn affects_roster(&self) -> bool {
        matches!(self.content, Content::Change(_) | Content::Command(_, Some(_)))
    }

    /// Applies the entry to a machine that has applied all entries before it.
    ///
    /// # Errors
    ///
    /// [`ApplyError`], after which the machine must not be used.
    pub fn apply(mut self, machine: &mut M) -> Result<Effect<M::Outcome>, ApplyError> {
        Self::prepare(std::slice::from_mut(&mut self), machine)?;

        let index = self.index;
        match self.content {
            Content::Nothing => {
                machine.skip(index);
                Ok(Effect::Nothing)
            }
            Content::Command(command, claim) => {
                if let Some(claim) = &claim {
                    machine.roster_mut().claim(claim);
                }
                catch_panic(index, || machine.apply(index, command)).map(Effect::Command)
            }
            Content::Change(change) => {
                machine.skip(index);
                let applied = machine.roster_mut().apply_change(&change);
                let is_rafts = applied.map_err(|source| ApplyError::Change { index, source })?;
                Ok(Effect::Change(AppliedChange { index, change, is_rafts }))
            }
        }
    }
}

/// Extracts the request ID that a membership change carries as its own ID.
fn request_of(entry: &Entry) -> Option<u64> {
    if entry.entry_type() != Ok(EntryType::ConfChange) {
        return None;
    }
    raftpb::decode::<ConfChange>(&entry.data, &RaftLimits::DEFAULT).ok().map(|change| change.id)
}

fn catch_panic<T>(index: LogIndex, work: impl FnOnce() -> T) -> Result<T, ApplyError> {
    let failed =
        |panic: Box<dyn Any + Send>| ApplyError::Panic { index, message: text_of(&*panic).to_owned() };
    catch_unwind(AssertUnwindSafe(work)).map_err(failed)
}

/// Extracts a panic's message.
pub(crate) fn text_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
