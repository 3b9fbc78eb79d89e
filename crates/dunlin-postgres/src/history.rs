//! [`HistoryStore`] by the functions of the schema, which `migrations/1.sql` explains. Read next: `batches.rs`.

use std::time::Duration;

use bytes::Bytes;
use dunlin_channels::{
    Appended, Body, Changes, HistoryStore, Item, PAGE_COUNT_MAX, PAGE_LEN_MAX, Position, Published,
    StoreFuture, StoredPage,
};
use tokio::time::{Instant, timeout};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::limits::{AGE_MIN, CALL_TIME, CHANGES_MAX, DELETE_COUNT_MAX, EXPIRE_TIME};
use crate::pool::{Parameters, bigint, lock, pause};
use crate::store::Postgres;

const READ_BEFORE: &str = "SELECT number, time_us, previous_us, is_json, event, body, uid, id FROM dunlin.read_before($1, $2, $3, $4)";
const READ_AFTER: &str = "SELECT number, time_us, previous_us, is_json, event, body, uid, id FROM dunlin.read_after($1, $2, $3, $4)";
const CREATE: &str = "SELECT dunlin.lock_channel($1, 0)";
const CHANGES: &str = "SELECT mark, names, numbers, times FROM dunlin.changes($1, $2)";
const POSITIONS: &str = "SELECT name, last, time_us FROM dunlin.channels WHERE name = ANY ($1)";
const EXPIRE: &str = "SELECT dunlin.expire($1, $2, $3)";

impl HistoryStore for Postgres {
    fn append<'a>(&'a self, channel: &'a str, item: &'a Item) -> StoreFuture<'a, Appended> {
        Box::pin(async move {
            let appended = timeout(CALL_TIME, self.batches.append(channel, item)).await;
            Ok(appended.map_err(|_| Failure::Locked)??)
        })
    }

    fn read_before<'a>(
        &'a self,
        channel: &'a str,
        number: u64,
        count_max: usize,
    ) -> StoreFuture<'a, StoredPage> {
        Box::pin(async move {
            let (until, mut retry) = (Instant::now() + CALL_TIME, 0);
            while Instant::now() < until {
                if let Some(page) = self.read(READ_BEFORE, channel, number, count_max).await? {
                    return Ok(page);
                }
                // If an open transaction has created the channel, the time of its item 0 is not known before that ends.
                if !self
                    .pool
                    .query_one(CALL_TIME, CREATE, &[(&channel, Type::TEXT)])
                    .await?
                    .try_get::<_, bool>(0)?
                {
                    pause(retry).await;
                    retry += 1;
                }
            }
            Err(Failure::Locked.into())
        })
    }

    fn read_after<'a>(
        &'a self,
        channel: &'a str,
        position: Position,
    ) -> StoreFuture<'a, Option<Vec<Published>>> {
        Box::pin(async move {
            let page = self.read(READ_AFTER, channel, position.number, PAGE_COUNT_MAX).await?;
            Ok(page.filter(|page| page.before == position).map(|page| page.items))
        })
    }

    fn poll(&self) -> StoreFuture<'_, Changes> {
        Box::pin(async move {
            // A call that fails or is dropped leaves no mark: a crash of the server can lose commits that were not durable yet.
            let previous = lock(&self.mark).take();
            let row = self
                .pool
                .query_one(CALL_TIME, CHANGES, &[(&previous, Type::TEXT), (&CHANGES_MAX, Type::INT8)])
                .await?;
            let names: Option<Vec<String>> = row.try_get(1)?;
            let (numbers, times): (Option<Vec<i64>>, Option<Vec<i64>>) = (row.try_get(2)?, row.try_get(3)?);
            *lock(&self.mark) = row.try_get(0)?;
            let positions = numbers.into_iter().flatten().zip(times.into_iter().flatten());
            let positions = positions.map(|(number, time_us)| position(number, time_us));
            Ok(names
                .map_or(Changes::Unknown, |names| Changes::Known(names.into_iter().zip(positions).collect())))
        })
    }

    fn positions<'a>(&'a self, channels: &'a [&'a str]) -> StoreFuture<'a, Vec<(String, Position)>> {
        Box::pin(async move {
            let rows = self.pool.query(CALL_TIME, POSITIONS, &[(&channels, Type::TEXT_ARRAY)]).await?;
            let read = |row: &Row| Ok((row.try_get(0)?, position(row.try_get(1)?, row.try_get(2)?)));
            rows.iter().map(read).collect()
        })
    }

    fn expire<'a>(&'a self, namespace: &'a str, age: Duration) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let (until, age_us) = (Instant::now() + EXPIRE_TIME, bigint(age.max(AGE_MIN).as_micros()));
            let parameters: &Parameters<'_> =
                &[(&namespace, Type::TEXT), (&age_us, Type::INT8), (&DELETE_COUNT_MAX, Type::INT8)];
            loop {
                let deleted: i64 = self.pool.query_one(CALL_TIME, EXPIRE, parameters).await?.try_get(0)?;
                if deleted < DELETE_COUNT_MAX || Instant::now() >= until {
                    return Ok(());
                }
            }
        })
    }
}

impl Postgres {
    /// Reads a page. `None`: the channel does not exist.
    async fn read(
        &self,
        statement: &str,
        channel: &str,
        number: u64,
        count_max: usize,
    ) -> Result<Option<StoredPage>, Failure> {
        let parameters: &Parameters<'_> = &[
            (&channel, Type::TEXT),
            (&bigint(number), Type::INT8),
            (&bigint(count_max.min(PAGE_COUNT_MAX)), Type::INT8),
            (&bigint(PAGE_LEN_MAX), Type::INT8),
        ];
        let rows = self.pool.query(CALL_TIME, statement, parameters).await?;
        let (Some(first), Some((_, items))) = (rows.first(), rows.split_last()) else { return Ok(None) };
        let before = position(first.try_get::<_, i64>(0)?.saturating_sub(1), first.try_get(2)?);
        Ok(Some(StoredPage { before, items: items.iter().map(published).collect::<Result<_, _>>()? }))
    }
}

pub(crate) const fn position(number: i64, time_us: i64) -> Position {
    Position { number: number.unsigned_abs(), time_us: time_us.unsigned_abs() }
}

fn published(row: &Row) -> Result<Published, Failure> {
    let bytes: &[u8] = row.try_get(5)?;
    // A row that was edited by hand must not stop its channel.
    let json = row.try_get::<_, bool>(3)?.then(|| serde_json::from_slice(bytes).ok()).flatten();
    let body = json.map_or_else(|| Body::Bytes(Bytes::copy_from_slice(bytes)), Body::Json);
    let mut item = Item::new(row.try_get::<_, &str>(4)?, body);
    item.from = row.try_get::<_, Option<&[u8]>>(6)?.map(|uid| String::from_utf8_lossy(uid).into_owned());
    item.id = row.try_get(7)?;
    Ok(Published { position: position(row.try_get(0)?, row.try_get(1)?), item })
}

/// Items as one array for each of their columns.
#[derive(Default)]
pub(crate) struct Columns<'a> {
    events: Vec<&'a str>,
    bodies: Vec<&'a [u8]>,
    are_json: Vec<bool>,
    uids: Vec<Option<&'a [u8]>>,
    ids: Vec<Option<&'a str>>,
}

impl<'a> Columns<'a> {
    pub(crate) fn of(items: impl Iterator<Item = &'a Item>) -> Self {
        let mut columns = Self::default();
        for item in items {
            columns.events.push(&item.event);
            columns.bodies.push(item.body.as_bytes());
            columns.are_json.push(matches!(item.body, Body::Json(_)));
            columns.uids.push(item.from.as_deref().map(str::as_bytes));
            columns.ids.push(item.id.as_deref());
        }
        columns
    }

    /// The columns as `$1` to `$5`, and then other parameters.
    pub(crate) fn and<'b>(&'b self, others: &Parameters<'b>) -> Box<Parameters<'b>> {
        let columns: &Parameters<'b> = &[
            (&self.events, Type::TEXT_ARRAY),
            (&self.bodies, Type::BYTEA_ARRAY),
            (&self.are_json, Type::BOOL_ARRAY),
            (&self.uids, Type::BYTEA_ARRAY),
            (&self.ids, Type::TEXT_ARRAY),
        ];
        [columns, others].concat().into()
    }
}
