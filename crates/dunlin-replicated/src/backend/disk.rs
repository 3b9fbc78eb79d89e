//! A state in a program's own [`Store`].
//!
//! The member's snapshots only say where the store is and how far it was synced. So the store is usually
//! ahead of them, and skips the commands that it already has when the log is replayed. An export adds the
//! records to a snapshot. They are imported into a new folder, a *generation*, while the previous one still
//! serves reads.
//!
//! Invariant: a generation's folder gets its name only once all of its records are durable.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dunlin_files::chain;
use dunlin_rafthost::image::ImageError;
use dunlin_rafthost::log::create_dir_durably;

use super::{Backend, Frozen, Location, Step, Stored, caught};
use crate::codec::{self, Digest, Format, RoundTrip};
use crate::store::{Store, StoreResult};

/// Maximum size of a record in bytes. It must fit in memory a few times.
const RECORD_LEN_MAX: usize = 64 * 1024 * 1024;

/// How many bytes of records are imported in one transaction.
const IMPORT_LEN: usize = 4 * 1024 * 1024;

/// An open [`Store`].
pub struct InStore<T> {
    /// `None` once it is closed.
    store: Option<T>,
    /// The folder of all generations.
    dir: PathBuf,
    location: Location,
    /// Ends the exports, whose views keep the store's files open.
    is_closed: Arc<AtomicBool>,
}

/// A view of a store.
pub struct FrozenStore<T: Store> {
    snapshot: T::Snapshot,
    applied: u64,
    is_closed: Arc<AtomicBool>,
}

/// Runs a method of the program's store.
fn call<R>(method: impl FnOnce() -> StoreResult<R>) -> Result<R, String> {
    caught(|| method().map_err(|error| chain(&*error)))
}

fn folder_of(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("{generation:016x}"))
}

impl<T: Store> Backend for InStore<T> {
    type State = T;
    type Command = T::Command;
    type Output = T::Output;
    type Frozen = FrozenStore<T>;

    const IS_ON_DISK: bool = true;

    fn open(dir: &Path, stored: Option<Stored<'_>>) -> Result<Self, ImageError> {
        let synced = match stored {
            None => Location::default(),
            Some(Stored { location: None, .. }) => {
                return Err(ImageError::State {
                    reason: "it belongs to a `StateMachine` in memory".to_owned(),
                });
            }
            Some(Stored { location: Some(location), contents: None, .. }) => location,
            Some(Stored { location: Some(location), contents: Some(records), index, .. }) => {
                import::<T>(&folder_of(dir, index), records, location.applied)?;
                Location { generation: index, ..location }
            }
        };

        let open = || {
            let folder = folder_of(dir, synced.generation);
            create_dir_durably(&folder)?;
            let store = T::open(&folder)?;
            File::open(folder)?.sync_all()?;
            Ok((store.applied()?, store))
        };
        let (applied, store) = call(open).map_err(|reason| ImageError::Store { reason })?;
        if applied < synced.applied {
            return Err(ImageError::StoreBehind { found: applied, synced: synced.applied });
        }

        let location = Location { applied, ..synced };
        Ok(Self { store: Some(store), dir: dir.to_owned(), location, is_closed: Arc::default() })
    }

    fn state(&self) -> Option<&T> {
        self.store.as_ref()
    }

    fn stored_index(&self) -> u64 {
        self.location.applied
    }

    fn apply(&mut self, batch: Vec<Step<T::Command>>) -> Result<Vec<T::Output>, String> {
        let Some(applied) = batch.last().map(|step| step.entry.index) else { return Ok(Vec::new()) };
        let count = batch.len();
        let batch = batch.into_iter().map(|step| (step.command, step.entry)).collect();

        let store = self.store.as_mut().ok_or(CLOSED)?;
        let outputs = store.apply(batch, applied).map_err(|error| chain(&*error))?;
        if outputs.len() != count {
            return Err(format!("`apply` has returned {} outputs for {count} commands", outputs.len()));
        }
        self.location.applied = applied;
        Ok(outputs)
    }

    fn freeze(&mut self) -> Option<Result<FrozenStore<T>, String>> {
        Some(self.export())
    }

    fn export(&self) -> Result<FrozenStore<T>, String> {
        let store = self.store.as_ref().ok_or(CLOSED)?;
        let snapshot = call(|| store.snapshot())?;
        Ok(FrozenStore { snapshot, applied: self.location.applied, is_closed: self.is_closed.clone() })
    }

    fn sync(&mut self) -> Result<Option<Location>, String> {
        let store = self.store.as_mut().ok_or(CLOSED)?;
        call(|| store.sync())?;
        check_applied(store, self.location.applied)?;
        Ok(Some(self.location))
    }

    fn remove_unused(&self) {
        let own = folder_of(&self.dir, self.location.generation);
        let remove = || {
            for entry in fs::read_dir(&self.dir)? {
                let path = entry?.path();
                if path != own && path.is_dir() {
                    fs::remove_dir_all(path)?;
                }
            }
            io::Result::Ok(())
        };
        if let Err(error) = remove() {
            tracing::warn!(%error, dir = %self.dir.display(), "cannot remove an unused store");
        }
    }

    fn close(&mut self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.store = None;
    }
}

const CLOSED: &str = "the member has stopped";

/// Finds a store that forgets its index, which would apply commands twice after a restart.
fn check_applied(store: &impl Store, expected: u64) -> Result<(), String> {
    let found = call(|| store.applied())?;
    if found == expected {
        return Ok(());
    }
    Err(format!("`Store::applied` returns {found}, but it was last given {expected}"))
}

/// Builds a generation from its records, unless that has been done before.
fn import<T: Store>(folder: &Path, records: &mut dyn Read, applied: u64) -> Result<(), ImageError> {
    let failed = |reason| ImageError::Store { reason };
    // A repeated transfer of a snapshot can have later records than the one that was imported.
    if folder.exists() && call(|| T::open(folder)?.applied()).map_err(failed)? >= applied {
        return Ok(());
    }

    let unfinished = folder.with_extension("new");
    let create = || {
        if unfinished.exists() {
            fs::remove_dir_all(&unfinished)?;
        }
        if folder.exists() {
            fs::rename(folder, &unfinished)?;
            fs::remove_dir_all(&unfinished)?;
        }
        create_dir_durably(&unfinished)?;
        T::open(&unfinished)
    };
    let mut store = call(create).map_err(failed)?;

    let mut records = BufReader::new(records);
    loop {
        let batch = read_batch::<T>(&mut records).map_err(|reason| ImageError::State { reason })?;
        call(|| store.import(batch, applied)).map_err(failed)?;
        if records.fill_buf().map_err(ImageError::Read)?.is_empty() {
            break;
        }
    }
    check_applied(&store, applied).map_err(failed)?;

    let finish = || {
        store.sync()?;
        drop(store);
        File::open(&unfinished)?.sync_all()?;
        fs::rename(&unfinished, folder)?;
        Ok(File::open(folder.parent().unwrap_or(folder))?.sync_all()?)
    };
    call(finish).map_err(failed)
}

/// Reads about [`IMPORT_LEN`] bytes of records.
fn read_batch<T: Store>(input: &mut BufReader<&mut dyn Read>) -> Result<Vec<T::Record>, String> {
    let mut batch = Vec::new();
    let mut batch_len = 0;
    while batch_len < IMPORT_LEN && !input.fill_buf().map_err(|error| error.to_string())?.is_empty() {
        let (header, encoded) = read_record(input).map_err(|error| error.to_string())?;
        let format = Format::of_number(Some(header.format))?;
        batch.push(caught(|| codec::decode_state(&encoded, format, Some(header.checksum)))?);
        batch_len += encoded.len() + size_of::<T::Record>();
    }
    Ok(batch)
}

/// Precedes each record, as three little-endian numbers.
struct RecordHeader {
    len: u32,
    format: u32,
    checksum: u64,
}

fn read_record(input: &mut impl Read) -> io::Result<(RecordHeader, Vec<u8>)> {
    fn number<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        input.read_exact(&mut bytes).map(|()| bytes)
    }
    let header = RecordHeader {
        len: u32::from_le_bytes(number(input)?),
        format: u32::from_le_bytes(number(input)?),
        checksum: u64::from_le_bytes(number(input)?),
    };

    let len = usize::try_from(header.len).ok().filter(|len| *len <= RECORD_LEN_MAX);
    let mut encoded = vec![0; len.ok_or_else(|| io::Error::other("a record is too long"))?];
    input.read_exact(&mut encoded)?;
    Ok((header, encoded))
}

impl<T: Store> FrozenStore<T> {
    fn for_each(&self, mut handle: impl FnMut(T::Record) -> StoreResult<()>) -> Result<(), String> {
        let write =
            |record| if self.is_closed.load(Ordering::Relaxed) { Err(CLOSED.into()) } else { handle(record) };
        call(|| T::export(&self.snapshot, write))
    }
}

impl<T: Store> Frozen for FrozenStore<T> {
    fn store_applied(&self) -> Option<u64> {
        Some(self.applied)
    }

    fn digest(&self) -> Result<Digest, String> {
        let mut digest = Digest::new();
        self.for_each(|record| Ok(digest.add(&record)?))?;
        Ok(digest)
    }

    fn reloaded_digest(&self) -> Result<Digest, String> {
        let mut digest = Digest::new();
        self.for_each(|record| Ok(digest.add(&codec::reload(&record)?)?))?;
        Ok(digest)
    }

    fn write(&self, wanted: Format, output: &mut dyn Write) -> Result<(), String> {
        self.for_each(|record| {
            let digest = Digest::of_state(&record)?;
            let encoded = codec::encode_exactly(&record, &digest, wanted, RECORD_LEN_MAX);
            let RoundTrip { bytes, format, .. } =
                encoded.map_err(|reason| format!("cannot store a record: {reason}"))?;

            output.write_all(&u32::try_from(bytes.len())?.to_le_bytes())?;
            output.write_all(&(format as u32).to_le_bytes())?;
            output.write_all(&digest.content().to_le_bytes())?;
            Ok(output.write_all(&bytes)?)
        })
    }
}

impl<T> fmt::Debug for InStore<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InStore").field("location", &self.location).finish_non_exhaustive()
    }
}

impl<T: Store> fmt::Debug for FrozenStore<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrozenStore").field("applied", &self.applied).finish_non_exhaustive()
    }
}
