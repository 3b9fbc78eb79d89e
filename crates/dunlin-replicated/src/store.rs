//! [`Store`]: the trait that a program implements for a state on disk.

use std::marker::PhantomData;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::state_machine::Entry;

/// The result of a [`Store`]'s methods.
pub type StoreResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// State that every member keeps in a database of its own, such as SQLite or an embedded key-value store. Run
/// it as a `Group<OnDisk<YourStore>>`.
///
/// The library never holds the whole state in memory. It moves and compares it as a stream of
/// [records](Self::Record).
pub trait Store: Sized + Send + Sync + 'static {
    /// A change to the state, usually an enum. It is rejected unless it decodes as an equal value.
    type Command: PartialEq + Serialize + DeserializeOwned + Send;

    /// What [`Group::propose`](crate::Group::propose) returns. Use a `Result` for commands that can be
    /// rejected.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// A piece of the state of up to 64 MiB, such as a key with its value, or a row.
    ///
    /// Members with the same state must export the same records, in any order. So export your data, and not
    /// the database's files.
    type Record: Serialize + DeserializeOwned;

    /// A view of the store at one moment, such as a read transaction.
    type Snapshot: Send + 'static;

    /// Opens the store in a folder of the member's directory, or creates an empty one there. Keep all of its
    /// files in that folder. Dropping the store must close them.
    ///
    /// # Errors
    ///
    /// Any error keeps the member from starting.
    fn open(dir: &Path) -> StoreResult<Self>;

    /// Returns the `applied` index that was stored last, or 0.
    ///
    /// # Errors
    ///
    /// Any error keeps the member from starting.
    fn applied(&self) -> StoreResult<u64>;

    /// Applies commands in order, and returns one output for each. **Store `applied` in the same
    /// transaction**, so that a restart continues after it. The transaction needn't be synced.
    ///
    /// **It must be deterministic**, like [`StateMachine::apply`](crate::StateMachine::apply), however the
    /// commands are divided into batches.
    ///
    /// # Errors
    ///
    /// Any error stops this member, so return one only if the store fails. Reject a command with its output.
    fn apply(&mut self, batch: Vec<(Self::Command, Entry)>, applied: u64) -> StoreResult<Vec<Self::Output>>;

    /// Makes all transactions so far survive a power cut. The member then discards its log up to here.
    ///
    /// # Errors
    ///
    /// After an error, the member keeps its log, and is [degraded](crate::Health::Degraded).
    fn sync(&mut self) -> StoreResult<()>;

    /// Returns a view that later commands don't change. They wait for this call, so it must be quick.
    ///
    /// # Errors
    ///
    /// Any error fails the backup, transfer or checksum.
    fn snapshot(&self) -> StoreResult<Self::Snapshot>;

    /// Passes each record of a view to `write`. This runs on another thread, while commands are applied.
    ///
    /// # Errors
    ///
    /// Return those of `write`. Any error fails the backup, transfer or checksum.
    fn export(
        snapshot: &Self::Snapshot,
        write: impl FnMut(Self::Record) -> StoreResult<()>,
    ) -> StoreResult<()>;

    /// Adds the next records of an export to a new store, and stores `applied`. It is called at least once.
    /// The store is used only once all records are there.
    ///
    /// # Errors
    ///
    /// Any error stops this member, or fails the restore.
    fn import(&mut self, records: Vec<Self::Record>, applied: u64) -> StoreResult<()>;
}

/// Selects a [`Store`] as the state of a [`Group`](crate::Group).
#[derive(Debug)]
pub struct OnDisk<T>(PhantomData<fn() -> T>);
