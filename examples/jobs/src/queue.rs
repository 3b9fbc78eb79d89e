//! The queue's commands, and how it is kept in redb.

use std::path::Path;

use dunlin_replicated::{Entry, Store, StoreResult};
use redb::{
    Database, Durability, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction,
};
use serde::{Deserialize, Serialize};

/// The bodies of the jobs that no worker has, by ID.
const READY: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("ready");
/// The workers that wait for a job.
const IDLE: TableDefinition<'_, &str, ()> = TableDefinition::new("idle");
/// Each busy worker's job.
const TAKEN: TableDefinition<'_, &str, (u64, &[u8])> = TableDefinition::new("taken");
const APPLIED: TableDefinition<'_, (), u64> = TableDefinition::new("applied");

const CACHE_LEN: usize = 16 << 20;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) id: u64,
    pub(crate) body: Vec<u8>,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) enum Command {
    Put {
        body: Vec<u8>,
    },
    /// Returns the worker's job. If there is none, it gets the next one as an event.
    Reserve {
        worker: String,
    },
    Finish {
        worker: String,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Row {
    Ready(Job),
    Idle(String),
    Taken(String, Job),
}

pub(crate) struct Queue(Database);

impl Queue {
    /// Runs a transaction that also stores the index, and isn't synced.
    fn write<T>(
        &self,
        applied: u64,
        work: impl FnOnce(&WriteTransaction) -> StoreResult<T>,
    ) -> StoreResult<T> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_durability(Durability::None)?;
        let result = work(&transaction)?;
        transaction.open_table(APPLIED)?.insert((), applied)?;
        transaction.commit()?;
        Ok(result)
    }
}

impl Store for Queue {
    type Command = Command;
    /// The job that was put, reserved or finished.
    type Output = Option<Job>;
    type Record = Row;
    type Snapshot = ReadTransaction;

    fn open(dir: &Path) -> StoreResult<Self> {
        let database = Database::builder().set_cache_size(CACHE_LEN).create(dir.join("queue.redb"))?;
        let transaction = database.begin_write()?;
        transaction.open_table(READY)?;
        transaction.open_table(IDLE)?;
        transaction.open_table(TAKEN)?;
        transaction.open_table(APPLIED)?;
        transaction.commit()?;
        Ok(Self(database))
    }

    fn applied(&self) -> StoreResult<u64> {
        Ok(self.0.begin_read()?.open_table(APPLIED)?.get(())?.map_or(0, |index| index.value()))
    }

    fn apply(&mut self, batch: Vec<(Command, Entry)>, applied: u64) -> StoreResult<Vec<Option<Job>>> {
        self.write(applied, |transaction| {
            batch.into_iter().map(|(command, entry)| run(transaction, command, entry)).collect()
        })
    }

    fn sync(&mut self) -> StoreResult<()> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_quick_repair(true);
        Ok(transaction.commit()?)
    }

    fn snapshot(&self) -> StoreResult<ReadTransaction> {
        Ok(self.0.begin_read()?)
    }

    fn export(snapshot: &ReadTransaction, mut write: impl FnMut(Row) -> StoreResult<()>) -> StoreResult<()> {
        for row in snapshot.open_table(READY)?.iter()? {
            let (id, body) = row?;
            write(Row::Ready(job((id.value(), body.value()))))?;
        }
        for row in snapshot.open_table(IDLE)?.iter()? {
            write(Row::Idle(row?.0.value().to_owned()))?;
        }
        for row in snapshot.open_table(TAKEN)?.iter()? {
            let (worker, taken) = row?;
            write(Row::Taken(worker.value().to_owned(), job(taken.value())))?;
        }
        Ok(())
    }

    fn import(&mut self, rows: Vec<Row>, applied: u64) -> StoreResult<()> {
        self.write(applied, |transaction| rows.iter().try_for_each(|row| insert(transaction, row)))
    }
}

fn job((id, body): (u64, &[u8])) -> Job {
    Job { id, body: body.to_vec() }
}

fn insert(transaction: &WriteTransaction, row: &Row) -> StoreResult<()> {
    match row {
        Row::Ready(job) => drop(transaction.open_table(READY)?.insert(job.id, &*job.body)?),
        Row::Idle(worker) => drop(transaction.open_table(IDLE)?.insert(&**worker, ())?),
        Row::Taken(worker, job) => {
            drop(transaction.open_table(TAKEN)?.insert(&**worker, (job.id, &*job.body))?);
        }
    }
    Ok(())
}

fn run(transaction: &WriteTransaction, command: Command, entry: Entry) -> StoreResult<Option<Job>> {
    match command {
        Command::Put { body } => {
            let job = Job { id: entry.index, body };
            let idle =
                transaction.open_table(IDLE)?.pop_first()?.map(|(worker, _)| worker.value().to_owned());
            let row = match idle {
                Some(worker) => {
                    entry.emit(&worker, job.clone());
                    Row::Taken(worker, job)
                }
                None => Row::Ready(job),
            };
            insert(transaction, &row)?;
            Ok(Some(Job { id: entry.index, body: Vec::new() }))
        }
        Command::Reserve { worker } => {
            if let Some(taken) = transaction.open_table(TAKEN)?.get(&*worker)? {
                return Ok(Some(job(taken.value())));
            }

            let next =
                transaction.open_table(READY)?.pop_first()?.map(|(id, body)| job((id.value(), body.value())));
            let row = match next.clone() {
                Some(job) => Row::Taken(worker, job),
                None => Row::Idle(worker),
            };
            insert(transaction, &row)?;
            Ok(next)
        }
        Command::Finish { worker } => {
            Ok(transaction.open_table(TAKEN)?.remove(&*worker)?.map(|taken| job(taken.value())))
        }
    }
}
