//! What a member needs of a program's state, wherever that lives.
//!
//! - `backend/memory.rs`: a [`StateMachine`]. `backend/disk.rs`: a [`Store`].
//!
//! A snapshot of a state in memory is serialized from a clone, and read back, on another thread. If cloning
//! takes over 2 ms, the member keeps the clone and applies each command to both copies, so that commands
//! needn't wait for a clone. From 8 MiB on, some members wait up to a quarter longer for a snapshot, so that
//! they take turns.

mod disk;
mod memory;

use std::io::{Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use dunlin_rafthost::image::ImageError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::disk::InStore;
pub(crate) use self::memory::InMemory;
use crate::codec::{Digest, Format};
use crate::replicated::Encoded;
use crate::state_machine::{Entry, StateMachine};
use crate::store::{OnDisk, Store};

/// What a [`Group`](crate::Group) can replicate: any [`StateMachine`], or [`OnDisk`] of any [`Store`]. Don't
/// implement it yourself.
pub trait Replicable: 'static {
    /// The argument of a read's closure.
    type State;
    /// The argument of [`Group::propose`](crate::Group::propose).
    type Command: PartialEq + Serialize + DeserializeOwned + Send;
    /// The result of a command.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// How a member keeps the state.
    #[doc(hidden)] // Hidden because its trait is private.
    type Backend: Backend<State = Self::State, Command = Self::Command, Output = Self::Output>;
}

impl<S: StateMachine> Replicable for S {
    type State = S;
    type Command = S::Command;
    type Output = S::Output;
    type Backend = InMemory<S>;
}

impl<T: Store> Replicable for OnDisk<T> {
    type State = T;
    type Command = T::Command;
    type Output = T::Output;
    type Backend = InStore<T>;
}

/// A program's state on one member. Errors are texts for operators.
pub trait Backend: Sized + Send + Sync + 'static {
    type State;
    type Command;
    type Output;
    type Frozen: Frozen;

    /// Whether the state survives a restart by itself, and takes commands in batches.
    const IS_ON_DISK: bool;

    /// Opens the state that a snapshot describes, or else the initial one.
    fn open(dir: &Path, stored: Option<Stored<'_>>) -> Result<Self, ImageError>;

    /// Returns `None` once it is closed.
    fn state(&self) -> Option<&Self::State>;

    /// Index of the last command that a store on disk has, which can be ahead of the log's replay.
    fn stored_index(&self) -> u64 {
        0
    }

    fn apply(&mut self, batch: Vec<Step<Self::Command>>) -> Result<Vec<Self::Output>, String>;

    /// Captures the state for another thread. Returns `None` while an earlier capture prevents that.
    fn freeze(&mut self) -> Option<Result<Self::Frozen, String>>;

    /// Like [`freeze`](Self::freeze), for a state on disk.
    fn export(&self) -> Result<Self::Frozen, String> {
        Err("the state is not on disk".to_owned())
    }

    /// Makes a state on disk durable, and says where it is.
    fn sync(&mut self) -> Result<Option<Location>, String> {
        Ok(None)
    }

    fn remove_unused(&self) {}

    fn close(&mut self) {}
}

/// A state at one index.
pub trait Frozen: Send + 'static {
    /// How many commands it includes, if it is on disk.
    fn store_applied(&self) -> Option<u64> {
        None
    }

    fn digest(&self) -> Result<Digest, String>;

    /// The digest that it would have after a save and a load.
    fn reloaded_digest(&self) -> Result<Digest, String>;

    fn write(&self, format: Format, output: &mut dyn Write) -> Result<(), String>;

    /// Checks that what [`write`](Self::write) has written loads as a state with this digest.
    fn verify(_digest: &Digest, _format: Format, _written: &mut dyn Read) -> Result<(), String> {
        Ok(())
    }
}

/// A new command.
#[derive(Debug)]
pub struct Step<C> {
    pub(crate) command: C,
    pub(crate) encoded: Encoded,
    pub(crate) entry: Entry,
}

/// Where a state on disk is, and how far it is durable.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Location {
    /// Names its folder: the index of the snapshot that it was imported from, or 0.
    #[prost(uint64, tag = "1")]
    pub(crate) generation: u64,
    /// Index of its last command.
    #[prost(uint64, tag = "2")]
    pub(crate) applied: u64,
}

/// What a snapshot has of the state.
pub struct Stored<'a> {
    /// The snapshot's index.
    pub(crate) index: u64,
    pub(crate) format: Format,
    /// The [content](Digest::content) of a state in memory.
    pub(crate) checksum: Option<u64>,
    pub(crate) location: Option<Location>,
    /// What [`Frozen::write`] has written, if anything. It ends only once the whole snapshot is verified.
    pub(crate) contents: Option<&'a mut dyn Read>,
}

impl std::fmt::Debug for Stored<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stored").field("index", &self.index).finish_non_exhaustive()
    }
}

/// Runs the program's code, whose panic must not go unreported with a background thread.
fn caught<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err("the program's code panicked".to_owned()))
}
