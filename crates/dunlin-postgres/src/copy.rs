//! Copies the rooms of a directory into the database. Files of stored channels become histories with the same
//! positions.
//!
//! Invariants: the directory is only read; a room or channel is copied in one statement, and never replaces
//! or deletes what the database has; revocations are merged with the database's.

use std::collections::HashSet;

use std::time::Duration;

use bytes::Bytes;
use dunlin::internal::revocations;
use dunlin::{FileStore, RoomStore as _, RoomStoreError, RoomToken};
use dunlin_channels::{Position, Published, SERVICE_PREFIX};
use serde::Deserialize;
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::history::Columns;
use crate::limits::{SAVE_TIME, SCAN_TIME, size_allowance};
use crate::pool::{Parameters, bigint};
use crate::rooms::unix_ms;
use crate::store::Postgres;

const ADD_ROOM: &str = "WITH room AS (
    INSERT INTO dunlin.rooms (service, key, token, number, value) VALUES ($1, $2, $3, 0, $4)
    ON CONFLICT DO NOTHING RETURNING true
), wake_time AS (
    INSERT INTO dunlin.wake_times (service, key, due_ms) SELECT $1, $2, $5 FROM room WHERE $5 IS NOT NULL
    ON CONFLICT (service, key) DO UPDATE SET due_ms = excluded.due_ms
) SELECT true FROM room";

/// `$9` holds the timestamp of the position before the items, followed by the items' timestamps. A channel
/// that has never had an item is replaced.
const ADD_CHANNEL: &str = "WITH channel AS (
    INSERT INTO dunlin.channels AS c (name, last, time_us) VALUES ($7, $8 + cardinality($1), $9[cardinality($9)])
    ON CONFLICT (name) DO UPDATE SET last = excluded.last, time_us = excluded.time_us WHERE c.last = 0 AND excluded.last > 0
    RETURNING name
), items AS (
    INSERT INTO dunlin.items (channel, number, time_us, previous_us, event, body, is_json, uid, id, author)
    SELECT name, $8 + n, $9[n + 1], $9[n], event, body, is_json, uid, id, author
    FROM channel, unnest($1, $2, $3, $4, $5, $6) WITH ORDINALITY AS i (event, body, is_json, uid, id, author, n)
) SELECT true FROM channel";

const HAS_ROOM: &str = "SELECT true FROM dunlin.rooms WHERE service = $1 AND key = $2 AND value = $3";

/// Every change of a channel adds an item, so its last position identifies its content.
const HAS_CHANNEL: &str =
    "SELECT true FROM dunlin.channels WHERE name = $1 AND last = $2 AND (time_us = $3 OR last = 0)";

/// Lists the rooms and the channels that have content, by their service and key in a directory. `$1` is the
/// prefix of the channels' services.
const CONTENTS: &str = "SELECT service, key FROM dunlin.rooms WHERE value IS NOT NULL
UNION ALL SELECT $1 || split_part(name, ':', 1), convert_to(substr(name, strpos(name, ':') + 1), 'UTF8')
FROM dunlin.channels c WHERE EXISTS (SELECT FROM dunlin.items i WHERE i.channel = c.name)
ORDER BY 1, 2";

/// What became of one room or channel.
enum Outcome {
    Added,
    /// The database already has the same content.
    Same,
    Different,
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

/// A channel as saved in a room store. See `channel/packed.rs` in `dunlin-channels`.
#[derive(Deserialize)]
struct SavedRoom {
    value: SavedChannel,
}

#[derive(Deserialize)]
struct SavedChannel {
    history: SavedHistory,
}

#[derive(Deserialize)]
struct SavedHistory {
    before: Position,
    items: Vec<SavedItem>,
}

#[derive(Deserialize)]
struct SavedItem {
    id: Option<String>,
    author: Option<String>,
    json: String,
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
        let in_directory: HashSet<_> = files.rooms().await.map_err(CopyError::List)?.into_iter().collect();
        let mut extra =
            self.list_contents().await.map_err(|failure| CopyError::ListDatabase(failure.into()))?;
        extra.retain(|room| room.0 != revocations::SERVICE && !in_directory.contains(room));

        let count = extra.len();
        match extra.into_iter().next() {
            Some((service, key)) => Err(CopyError::Extra { count, service, key }),
            None => self.merge_from(files).await,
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
        let mut copied = Copied::default();
        let mut different = Vec::new();
        for (service, key) in files.rooms().await.map_err(CopyError::List)? {
            if service == revocations::SERVICE {
                let merged = self.merge_revocations(files, &key).await;
                merged.map_err(|source| CopyError::Room { service, key, source })?;
                continue;
            }

            match self.copy_room(files, &service, &key).await {
                Ok(Outcome::Added) if service.starts_with(SERVICE_PREFIX) => copied.channels += 1,
                Ok(Outcome::Added) => copied.rooms += 1,
                Ok(Outcome::Same) => copied.skipped += 1,
                Ok(Outcome::Different) => different.push((service, key)),
                Err(source) => return Err(CopyError::Room { service, key, source }),
            }
        }

        let count = different.len();
        match different.into_iter().next() {
            Some((service, key)) => Err(CopyError::Different { count, service, key }),
            None => Ok(copied),
        }
    }

    async fn list_contents(&self) -> Result<Vec<(String, String)>, Failure> {
        let mut contents = Vec::new();
        for row in self.pool.query(SCAN_TIME, CONTENTS, &[(&SERVICE_PREFIX, Type::TEXT)]).await? {
            let service: String = row.try_get(0)?;
            let key: &[u8] = row.try_get(1)?;
            contents.push((service, String::from_utf8_lossy(key).into_owned()));
        }
        Ok(contents)
    }

    async fn merge_revocations(&self, files: &FileStore, key: &str) -> Result<(), RoomStoreError> {
        let (_, value) = read_room(files, revocations::SERVICE, key).await?;
        revocations::merge_bucket(self.clone(), key, &value).await.map_err(RoomStoreError::failed)
    }

    async fn copy_room(
        &self,
        files: &FileStore,
        service: &str,
        key: &str,
    ) -> Result<Outcome, RoomStoreError> {
        let (token, value) = read_room(files, service, key).await?;
        if let Some(namespace) = service.strip_prefix(SERVICE_PREFIX) {
            return self.copy_channel(&format!("{namespace}:{key}"), &value).await;
        }

        let wake_ms = files.wake_time(service, key).await?.map(unix_ms);
        let key = key.as_bytes();
        let token = token.to_bytes();
        let value = &*value;
        let parameters: &Parameters<'_> = &[
            (&service, Type::TEXT),
            (&key, Type::BYTEA),
            (&token.as_slice(), Type::BYTEA),
            (&value, Type::BYTEA),
            (&wake_ms, Type::INT8),
        ];
        let time = SAVE_TIME + size_allowance(value.len());
        if !self.pool.query(time, ADD_ROOM, parameters).await?.is_empty() {
            return Ok(Outcome::Added);
        }

        let room: &Parameters<'_> = &[(&service, Type::TEXT), (&key, Type::BYTEA), (&value, Type::BYTEA)];
        self.compare(time, HAS_ROOM, room).await
    }

    async fn copy_channel(&self, name: &str, value: &[u8]) -> Result<Outcome, RoomStoreError> {
        let saved: SavedRoom = serde_json::from_slice(value).map_err(RoomStoreError::failed)?;
        let SavedHistory { before, items: saved } = saved.value.history;
        let mut items = Vec::new();
        let mut times = vec![bigint(before.time_us)];
        for SavedItem { id, author, json } in saved {
            let Published { position, mut item, .. } =
                serde_json::from_str(&json).map_err(RoomStoreError::failed)?;
            item.id = id;
            item.author = author;
            items.push(item);
            times.push(bigint(position.time_us));
        }

        let columns = Columns::of(items.iter());
        let number = bigint(before.number);
        let parameters =
            columns.and(&[(&name, Type::TEXT), (&number, Type::INT8), (&times, Type::INT8_ARRAY)]);
        if !self.pool.query(SAVE_TIME, ADD_CHANNEL, &parameters).await?.is_empty() {
            return Ok(Outcome::Added);
        }

        let last = bigint(before.number + items.len() as u64);
        let time_us = times.last().copied();
        let channel: &Parameters<'_> = &[(&name, Type::TEXT), (&last, Type::INT8), (&time_us, Type::INT8)];
        self.compare(SAVE_TIME, HAS_CHANNEL, channel).await
    }

    /// Runs a query that returns a row if the database has the same content.
    async fn compare(
        &self,
        time: Duration,
        query: &'static str,
        parameters: &Parameters<'_>,
    ) -> Result<Outcome, RoomStoreError> {
        let rows = self.pool.query(time, query, parameters).await?;
        Ok(if rows.is_empty() { Outcome::Different } else { Outcome::Same })
    }
}

async fn read_room(
    files: &FileStore,
    service: &str,
    key: &str,
) -> Result<(RoomToken, Bytes), RoomStoreError> {
    let missing = || RoomStoreError::failed("its file was removed or renamed");
    let token = files.stored_token(service, key).await?.ok_or_else(missing)?;
    // Loading with the file's own token leaves the file unchanged.
    let value = files.load(service, key, token).await?.ok_or_else(missing)?;
    Ok((token, value))
}
