//! A [`Store`] in one file, which a test can rewind to its last sync. The crate's simulation uses it too.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::{Entry, Store, StoreResult};

/// Appends bytes to a key, so a command that is applied twice shows.
pub(crate) type Append = (u8, Vec<u8>);

pub(crate) type Rows = BTreeMap<u8, Vec<u8>>;

pub(crate) struct FileStore {
    dir: PathBuf,
    applied: u64,
    pub(crate) rows: Rows,
    /// How many commands it has applied since it was opened.
    pub(crate) count: usize,
}

/// Returns the key's new length, and emits it.
pub(crate) fn append(rows: &mut Rows, (key, bytes): Append, entry: Entry) -> usize {
    let row = rows.entry(key).or_default();
    row.extend(bytes);
    entry.emit(key.to_string(), row.len());
    row.len()
}

/// Undoes what the stores in a member's `state` folder haven't synced.
pub(crate) fn cut_power(state: &Path) {
    for folder in fs::read_dir(state).unwrap().map(|entry| entry.unwrap().path()) {
        fs::remove_file(folder.join("current")).ok();
        fs::copy(folder.join("synced"), folder.join("current")).ok();
    }
}

impl FileStore {
    fn save(&self, name: &str) -> StoreResult<()> {
        Ok(fs::write(self.dir.join(name), rmp_serde::to_vec(&(self.applied, &self.rows))?)?)
    }
}

impl Store for FileStore {
    type Command = Append;
    type Output = usize;
    type Record = (u8, Vec<u8>);
    type Snapshot = Rows;

    fn open(dir: &Path) -> StoreResult<Self> {
        let saved = fs::read(dir.join("current")).ok().map(|bytes| rmp_serde::from_slice(&bytes));
        let (applied, rows) = saved.transpose()?.unwrap_or_default();
        Ok(Self { dir: dir.to_owned(), applied, rows, count: 0 })
    }

    fn applied(&self) -> StoreResult<u64> {
        Ok(self.applied)
    }

    fn apply(&mut self, batch: Vec<(Append, Entry)>, applied: u64) -> StoreResult<Vec<usize>> {
        if batch.iter().any(|((_, bytes), _)| bytes == b"fail") {
            return Err("disk on fire".into());
        }
        assert!(batch[0].1.index > self.applied, "no command is applied twice");

        self.count += batch.len();
        self.applied = applied;
        let outputs =
            batch.into_iter().map(|(command, entry)| append(&mut self.rows, command, entry)).collect();
        self.save("current")?;
        Ok(outputs)
    }

    fn sync(&mut self) -> StoreResult<()> {
        self.save("synced")
    }

    fn snapshot(&self) -> StoreResult<Rows> {
        Ok(self.rows.clone())
    }

    fn export(rows: &Rows, write: impl FnMut(Self::Record) -> StoreResult<()>) -> StoreResult<()> {
        rows.clone().into_iter().try_for_each(write)
    }

    fn import(&mut self, records: Vec<Self::Record>, applied: u64) -> StoreResult<()> {
        self.rows.extend(records);
        self.applied = applied;
        self.save("current")
    }
}
