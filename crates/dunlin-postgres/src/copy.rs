//! Copies the rooms of a directory into the database. Files of stored channels become histories with the same
//! positions.
//!
//! Invariants: the directory is only read; a room or channel is copied in one statement, and never replaces
//! or deletes what the database has; revocations are merged with the database's.

mod saved;
mod statement;

use std::collections::BTreeSet;

use dunlin::internal::api_journal;
use dunlin::internal::revocations;
use dunlin::internal::seats::SEATS_PREFIX;
use dunlin::{FileStore, RoomStoreError};
use dunlin_channels::SERVICE_PREFIX;
use futures_util::future::try_join_all;
use tokio_postgres::types::Type;

use self::saved::{Content, Saved, read_file};
use self::statement::Outcome;
use crate::error::Failure;
use crate::limits::{BATCH_COUNT_MAX, BATCH_LEN_MAX, COPY_READS_MAX, SCAN_TIME};
use crate::store::Postgres;

/// Lists the rooms and the channels that have content, by their service and key in a directory. `$1` is the
/// prefix of the channels' services.
const CONTENTS: &str = "SELECT service, key FROM dunlin.rooms WHERE value IS NOT NULL
UNION ALL SELECT $1 || split_part(name, ':', 1), convert_to(substr(name, strpos(name, ':') + 1), 'UTF8')
FROM dunlin.channels c WHERE EXISTS (SELECT FROM dunlin.items i WHERE i.channel = c.name)
ORDER BY 1, 2";

/// A room's service and key.
type Name = (String, String);

/// What a copy has done so far.
#[derive(Default)]
struct Progress {
    copied: Copied,
    different: Vec<Name>,
}

/// The result of [`Postgres::copy_from`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// Number of rooms copied, excluding channels.
    pub rooms: usize,
    /// Number of copied channels.
    pub channels: usize,
    /// Number of rooms and channels that were already in the database, with the same content.
    pub skipped: usize,
}

/// An error from [`Postgres::copy_from`]. Anything already copied stays in the database.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// The directory cannot be read.
    #[error("cannot list the rooms in the store directory")]
    List(#[source] RoomStoreError),
    /// The database's rooms and channels cannot be listed.
    #[error("cannot list the rooms and channels in the database")]
    ListDatabase(#[source] RoomStoreError),
    /// The database has rooms or channels that the directory doesn't. Nothing was copied.
    #[error(
        "the directory lacks {count} of the database's rooms and channels, such as {key:?} of `{service}`; if a \
         rehearsal left them, run `DROP SCHEMA dunlin CASCADE` and copy again; to keep them, pass --merge"
    )]
    Extra {
        /// How many of them there are.
        count: usize,
        /// The service of the first one.
        service: String,
        /// Its key.
        key: String,
    },
    /// A room cannot be read or written.
    #[error("cannot copy the room {key:?} of `{service}`")]
    Room {
        /// The room's service.
        service: String,
        /// The room's key.
        key: String,
        /// The error of either store.
        source: RoomStoreError,
    },
    /// Some rooms or channels are in the database with other content. All others were copied.
    #[error(
        "the database has other content for {count} of the rooms and channels, such as {key:?} of `{service}`; \
         if that is from a rehearsal, run `DROP SCHEMA dunlin CASCADE` and copy again"
    )]
    Different {
        /// How many of them there are.
        count: usize,
        /// The service of the first one.
        service: String,
        /// Its key.
        key: String,
    },
}

impl Postgres {
    /// Copies a directory's rooms and stored channels, skipping those that the database already has with the
    /// same content. Channel clients recover as they would after a restart. Revocations are added to those in
    /// the database.
    ///
    /// The database must have no other rooms or channels. They could be an older copy's, which have ended
    /// since and would come back to life. If they are its own, call [`merge_from`](Self::merge_from).
    ///
    /// # Errors
    ///
    /// [`CopyError`].
    ///
    /// # Cancel safety
    ///
    /// If canceled, call it again to copy the rest.
    pub async fn copy_from(&self, files: &FileStore) -> Result<Copied, CopyError> {
        let in_directory = list_directory(files).await?;
        let mut extra =
            self.list_contents().await.map_err(|failure| CopyError::ListDatabase(failure.into()))?;
        let is_own_record = |service: &str| service == revocations::SERVICE || is_bookkeeping(service);
        extra.retain(|room| !is_own_record(&room.0) && !in_directory.contains(room));

        let count = extra.len();
        match extra.into_iter().next() {
            Some((service, key)) => Err(CopyError::Extra { count, service, key }),
            None => self.copy_all(files, in_directory).await,
        }
    }

    /// Same as [`copy_from`](Self::copy_from), but accepts and keeps the database's other rooms and channels.
    ///
    /// # Errors
    ///
    /// [`CopyError`].
    ///
    /// # Cancel safety
    ///
    /// If canceled, call it again to copy the rest.
    pub async fn merge_from(&self, files: &FileStore) -> Result<Copied, CopyError> {
        self.copy_all(files, list_directory(files).await?).await
    }

    async fn copy_all(&self, files: &FileStore, names: BTreeSet<Name>) -> Result<Copied, CopyError> {
        let (buckets, names): (Vec<_>, Vec<_>) =
            names.into_iter().partition(|(service, _)| service == revocations::SERVICE);
        for name in buckets {
            let merged = self.merge_revocations(files, &name.1).await;
            merged.map_err(|source| room_error(&name, source))?;
        }

        let mut progress = Progress::default();
        self.copy_in_batches(files, &names, &mut progress).await?;

        let count = progress.different.len();
        match progress.different.into_iter().next() {
            Some((service, key)) => Err(CopyError::Different { count, service, key }),
            None => Ok(progress.copied),
        }
    }

    async fn copy_in_batches(
        &self,
        files: &FileStore,
        names: &[Name],
        progress: &mut Progress,
    ) -> Result<(), CopyError> {
        let mut batch = Vec::new();
        let mut len = 0;
        for group in names.chunks(COPY_READS_MAX) {
            let mut reads = Vec::new();
            for name in group {
                reads.push(read(files, name));
            }

            for saved in try_join_all(reads).await? {
                let is_full = batch.len() == BATCH_COUNT_MAX || len + saved.len > BATCH_LEN_MAX;
                if is_full {
                    self.copy_batch(&batch, progress).await?;
                    batch.clear();
                    len = 0;
                }
                len += saved.len;
                batch.push(saved);
            }
        }
        self.copy_batch(&batch, progress).await
    }

    async fn copy_batch(&self, batch: &[Saved], progress: &mut Progress) -> Result<(), CopyError> {
        let mut parts = vec![batch];
        while let Some(part) = parts.pop() {
            let Some(first) = part.first() else { continue };

            match statement::add(&self.pool, part).await {
                Ok(outcomes) => {
                    for (saved, outcome) in part.iter().zip(outcomes) {
                        progress.record(saved, outcome);
                    }
                }
                // Bisect to find the one that the database rejects.
                Err(failure) if failure.is_about_values() && part.len() > 1 => {
                    let (earlier, later) = part.split_at(part.len() / 2);
                    parts.extend([later, earlier]);
                }
                Err(failure) => return Err(room_error(&first.name, failure.into())),
            }
        }
        Ok(())
    }

    async fn list_contents(&self) -> Result<Vec<Name>, Failure> {
        let mut contents = Vec::new();
        for row in self.pool.query(SCAN_TIME, CONTENTS, &[(&SERVICE_PREFIX, Type::TEXT)]).await? {
            let service: String = row.try_get(0)?;
            let key: &[u8] = row.try_get(1)?;
            contents.push((service, String::from_utf8_lossy(key).into_owned()));
        }
        Ok(contents)
    }

    async fn merge_revocations(&self, files: &FileStore, key: &str) -> Result<(), RoomStoreError> {
        let (_, value) = read_file(files, revocations::SERVICE, key).await?;
        revocations::merge_bucket(self.clone(), key, &value).await.map_err(RoomStoreError::failed)
    }
}

impl Progress {
    fn record(&mut self, saved: &Saved, outcome: Outcome) {
        // It isn't a room, and the database keeps its own if it has one.
        if is_bookkeeping(&saved.name.0) {
            return;
        }

        match (outcome, &saved.content) {
            (Outcome::Added, Content::Room(_)) => self.copied.rooms += 1,
            (Outcome::Added, Content::Channel(_)) => self.copied.channels += 1,
            (Outcome::Same, _) => self.copied.skipped += 1,
            (Outcome::Different, _) => self.different.push(saved.name.clone()),
        }
    }
}

/// Whether a service's rooms are users' lists of seats, or the server API's recent commands.
fn is_bookkeeping(service: &str) -> bool {
    service.starts_with(SEATS_PREFIX) || service == api_journal::SERVICE
}

async fn list_directory(files: &FileStore) -> Result<BTreeSet<Name>, CopyError> {
    Ok(files.rooms().await.map_err(CopyError::List)?.into_iter().collect())
}

async fn read(files: &FileStore, name: &Name) -> Result<Saved, CopyError> {
    Saved::read(files, name).await.map_err(|source| room_error(name, source))
}

fn room_error((service, key): &Name, source: RoomStoreError) -> CopyError {
    CopyError::Room { service: service.clone(), key: key.clone(), source }
}
