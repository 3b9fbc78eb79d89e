//! Implements [`HistoryStore`] using the schema's functions, which are documented in `migrations/`. Read
//! next: `rows.rs`, `batches.rs` and `activity.rs`.

use std::time::Duration;

use dunlin::service::BoxFuture;
use dunlin_channels::{
    Appended, Backlog, Body, Changes, ChannelLocked, Erase, Erased, HistoryStore, Item, Order,
    PAGE_COUNT_MAX, PAGE_LEN_MAX, Position, Published, StoreFuture, StoredPage, StoredRemoval,
};
use dunlin_files::chain;
use tokio::time::Instant;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::activity::{Check, Cursor};
use crate::error::Failure;
use crate::limits::{BACKLOG_COUNT_MAX, CALL_TIME, CHANGES_MAX, ERASE_WAIT_MS, ORDERS_MAX};
use crate::pool::{Parameters, bigint, pause};
use crate::removals;
use crate::rows::{Rows, position};
use crate::store::Postgres;

const READ_BEFORE: &str = "SELECT number, time_us, previous_us, is_json, event, body, uid, id FROM dunlin.read_before($1, $2, $3, $4)";
const READ_AFTER: &str = "SELECT number, time_us, previous_us, is_json, event, body, uid, id FROM dunlin.read_after($1, $2, $3, $4)";
const CREATE: &str = "SELECT dunlin.lock_channel($1, 0)";
const POLL: &str = "CALL dunlin.poll($1, $2, $3, $4, $5, NULL, NULL, NULL, NULL)";
const POLL_SEPARATELY: &str = "CALL dunlin.poll_separately($1, $2, $3, $4, $5, NULL, NULL, NULL, NULL, NULL)";
const LIVE_NAMESPACES: &str =
    "SELECT ARRAY(SELECT DISTINCT split_part(arguments[1], ':', 1) FROM dunlin.live_triggers())";
const POSITIONS: &str = "SELECT name, last, time_us FROM dunlin.channels WHERE name = ANY ($1)";
const LIVE_TABLES: &str = "SELECT dunlin.live_tables($1)";
const KEEP: &str = "UPDATE dunlin.channels SET kept_us = dunlin.microseconds(now()) WHERE name = ANY (ARRAY(
    SELECT name FROM dunlin.channels WHERE name = ANY ($1) AND kept_us < dunlin.microseconds(now() - interval '1 day')
    FOR NO KEY UPDATE SKIP LOCKED))";
const ERASE: &str = "CALL dunlin.run_erasure($1, $2, $3, $4, NULL, NULL, NULL, NULL)";
const CHANNELS_OF: &str = "CALL dunlin.channels_of($1, $2, NULL)";
const TAKE_ORDERS: &str = "CALL dunlin.take_orders($1, $2, NULL, NULL, NULL, NULL)";
/// Queued commands from a newer version are left for that version's nodes.
const ORDER_KINDS: [&str; 8] = ["remove", "erase_user", "reload", "all", "id", "at", "recheck", "conflict"];
const END_ORDER: &str = "CALL dunlin.relay_order($1, $2)";
const BACKLOG: &str = "CALL dunlin.backlog($1, NULL, NULL)";

impl HistoryStore for Postgres {
    fn append<'a>(&'a self, channel: &'a str, item: &'a Item) -> StoreFuture<'a, Appended> {
        Box::pin(self.batches.append(channel, item))
    }

    fn read_before<'a>(
        &'a self,
        channel: &'a str,
        number: u64,
        count_max: usize,
    ) -> StoreFuture<'a, StoredPage> {
        Box::pin(async move {
            let until = Instant::now() + CALL_TIME;
            let mut retry = 0;
            while Instant::now() < until {
                if let Some(rows) = self.read(READ_BEFORE, channel, number, count_max).await? {
                    return Ok(rows.last_page(number, count_max.min(PAGE_COUNT_MAX)));
                }

                // If an uncommitted transaction created the channel, item 0's timestamp is unknown until it
                // ends.
                let created =
                    self.channel_pool.query_one(CALL_TIME, CREATE, &[(&channel, Type::TEXT)]).await?;
                if !created.try_get::<_, bool>(0)? {
                    pause(retry).await;
                    retry += 1;
                }
            }
            Err(ChannelLocked::default().into())
        })
    }

    fn read_after<'a>(
        &'a self,
        channel: &'a str,
        position: Position,
    ) -> StoreFuture<'a, Option<Vec<Published>>> {
        Box::pin(async move {
            let Some(rows) = self.read(READ_AFTER, channel, position.number, PAGE_COUNT_MAX).await? else {
                return Ok(None);
            };
            let mut page = rows.first_page();
            if let Ok(missing @ 1..) = usize::try_from(page.before.number.saturating_sub(position.number)) {
                // They have expired, unless an older row shows that they were deleted manually.
                let count = missing.min(PAGE_COUNT_MAX);
                page = self.read_before(channel, position.number + count as u64 + 1, count).await?;
            }
            Ok(if page.before == position { Some(page.items) } else { None })
        })
    }

    fn poll(&self) -> StoreFuture<'_, Changes> {
        Box::pin(async move {
            let began = Instant::now();
            let previous = std::mem::take(&mut *self.cursor.lock());
            let size = previous.next_size;
            // Set in advance, because the caller's own timeout drops this future.
            self.cursor.lock().next_size = size.after_timeout();

            let parameters: &Parameters<'_> = &[
                (&CHANGES_MAX, Type::INT8),
                (&size.count_max(), Type::INT8),
                (&size.time_ms(), Type::INT4),
                (&previous.mark, Type::TEXT),
                (&previous.empty_mark, Type::TEXT),
            ];
            let result = self.send_poll(parameters).await;
            if result.as_ref().is_err_and(|failure| !failure.is_timeout()) {
                self.cursor.lock().next_size = size;
            }

            let (row, blocked) = result?;
            let names: Option<Vec<String>> = row.try_get(3)?;
            let numbers: Option<Vec<i64>> = row.try_get(4)?;
            let times: Option<Vec<i64>> = row.try_get(5)?;
            self.activity.record(Check::Poll, row.try_get(2)?);
            *self.cursor.lock() = Cursor {
                mark: row.try_get(0)?,
                empty_mark: row.try_get(1)?,
                began: Some(began),
                next_size: size.after_success(began.elapsed()),
                blocked,
            };

            let positions = numbers.into_iter().flatten().zip(times.into_iter().flatten());
            let positions = positions.map(|(number, time_us)| position(number, time_us));
            Ok(names
                .map_or(Changes::Unknown, |names| Changes::Known(names.into_iter().zip(positions).collect())))
        })
    }

    fn blocked(&self) -> Vec<String> {
        self.cursor.lock().blocked.clone()
    }

    fn wait_for_poll(&self) -> BoxFuture<'_, bool> {
        let polled_at = self.cursor.lock().began;
        Box::pin(self.activity.wait_for_poll(polled_at))
    }

    fn is_idle(&self) -> bool {
        self.activity.is_idle()
    }

    fn backlog(&self) -> StoreFuture<'_, Backlog> {
        Box::pin(async move {
            let row =
                self.channel_pool.query_one(CALL_TIME, BACKLOG, &[(&BACKLOG_COUNT_MAX, Type::INT8)]).await?;
            let oldest = Duration::try_from_secs_f64(row.try_get(1)?).unwrap_or_default();
            Ok(Backlog::new(row.try_get::<_, i64>(0)?.try_into()?, oldest))
        })
    }

    fn positions<'a>(&'a self, channels: &'a [&'a str]) -> StoreFuture<'a, Vec<(String, Position)>> {
        Box::pin(async move {
            let rows =
                self.channel_pool.query(CALL_TIME, POSITIONS, &[(&channels, Type::TEXT_ARRAY)]).await?;
            let read = |row: &Row| Ok((row.try_get(0)?, position(row.try_get(1)?, row.try_get(2)?)));
            rows.iter().map(read).collect()
        })
    }

    fn live_tables<'a>(&'a self, channel: &'a str) -> StoreFuture<'a, Option<Vec<String>>> {
        Box::pin(async move {
            let row = self.channel_pool.query_one(CALL_TIME, LIVE_TABLES, &[(&channel, Type::TEXT)]).await?;
            Ok(row.try_get(0)?)
        })
    }

    fn expire<'a>(&'a self, namespace: &'a str, age: Duration) -> StoreFuture<'a, ()> {
        Box::pin(async move { Ok(self.upkeep.run(namespace, age).await?) })
    }

    fn keep<'a>(&'a self, channels: &'a [&'a str]) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            Ok(self.channel_pool.query(CALL_TIME, KEEP, &[(&channels, Type::TEXT_ARRAY)]).await.map(drop)?)
        })
    }

    fn erase<'a>(&'a self, channel: &'a str, what: &'a Erase) -> StoreFuture<'a, Erased> {
        Box::pin(async move {
            let (kind, target) = match what {
                Erase::All => ("all", String::new()),
                Erase::At(position) => ("at", position.to_string()),
                // No item can have such an ID, and the database couldn't parse it.
                Erase::Id(id) if id.contains('\0') => return Ok(Erased::default()),
                Erase::Id(id) => ("id", id.clone()),
                Erase::User(uid) => ("user", uid.clone()),
                other => return Err(format!("this version of the store cannot erase {other:?}").into()),
            };

            let target = target.as_bytes();
            let parameters: &Parameters<'_> = &[
                (&channel, Type::TEXT),
                (&kind, Type::TEXT),
                (&target, Type::BYTEA),
                (&ERASE_WAIT_MS, Type::INT4),
            ];
            let row = match self.channel_pool.query_one(CALL_TIME, ERASE, parameters).await {
                Err(failure) if failure.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => {
                    return Err(ChannelLocked::default().into());
                }
                row => row?,
            };

            let mut erased = Erased::default();
            erased.count = row.try_get::<_, i64>(0)?.try_into()?;
            erased.has_more = row.try_get(1)?;
            erased.newest = Some(position(row.try_get(2)?, row.try_get(3)?));
            Ok(erased)
        })
    }

    fn channels_of<'a>(&'a self, uid: &'a str) -> StoreFuture<'a, Vec<String>> {
        Box::pin(async move {
            let uid = uid.as_bytes();
            let count_max = bigint(PAGE_COUNT_MAX);
            let parameters: &Parameters<'_> = &[(&uid, Type::BYTEA), (&count_max, Type::INT8)];
            Ok(self
                .channel_pool
                .query_one(CALL_TIME, CHANNELS_OF, parameters)
                .await?
                .try_get::<_, Vec<String>>(0)?)
        })
    }

    fn take_orders(&self) -> StoreFuture<'_, Vec<(u64, Order)>> {
        Box::pin(async move {
            let known = self.known_kinds();
            let parameters: &Parameters<'_> = &[(&known, Type::TEXT_ARRAY), (&ORDERS_MAX, Type::INT8)];
            let row = self.channel_pool.query_one(CALL_TIME, TAKE_ORDERS, parameters).await?;
            let Some(numbers) = row.try_get::<_, Option<Vec<i64>>>(0)? else { return Ok(Vec::new()) };
            let kinds: Vec<String> = row.try_get(1)?;
            let channels: Vec<String> = row.try_get(2)?;
            let targets: Vec<String> = row.try_get(3)?;
            let orders = kinds.iter().zip(channels).zip(targets);
            let orders = orders.map(|((kind, channel), target)| order(kind, channel, target));
            Ok(numbers.into_iter().map(i64::unsigned_abs).zip(orders).collect())
        })
    }

    fn end_order(&self, number: u64) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let server = self.announced_id.get();
            let parameters: &Parameters<'_> = &[(&bigint(number), Type::INT8), (&server, Type::INT8)];
            Ok(self.channel_pool.query(CALL_TIME, END_ORDER, parameters).await.map(drop)?)
        })
    }

    fn save_removals<'a>(&'a self, removals: &'a [StoredRemoval]) -> StoreFuture<'a, ()> {
        Box::pin(async move { Ok(removals::save(&self.pool, removals).await?) })
    }

    fn read_removals<'a>(&'a self, after: Option<&'a StoredRemoval>) -> StoreFuture<'a, Vec<StoredRemoval>> {
        Box::pin(async move { Ok(removals::read(&self.pool, after).await?) })
    }
}

impl Postgres {
    /// Returns the poll's row, and what is [blocked](HistoryStore::blocked). If the database rejects a queued
    /// row, this polls again and skips that row's channel. Any other error fails the poll.
    async fn send_poll(&self, parameters: &Parameters<'_>) -> Result<(Row, Vec<String>), Failure> {
        let failure = match self.channel_pool.query_one(CALL_TIME, POLL, parameters).await {
            Err(failure) if failure.is_about_values() => failure,
            result => return Ok((result?, Vec::new())),
        };

        let row = self.channel_pool.query_one(CALL_TIME, POLL_SEPARATELY, parameters).await?;
        let skipped: Vec<String> = row.try_get(6)?;
        if let Some(channel) = skipped.first()
            && self.activity.rejections.admit().is_some()
        {
            tracing::error!(
                channel,
                count = skipped.len(),
                error = chain(&failure),
                hint = "later rows wait too; `>` stands for joins and an empty name for reloads of whole \
                        tables, and both affect every namespace with live tables",
                "cannot publish a channel's rows in dunlin.queue; they wait until you fix or delete them"
            );
        }

        // The entries of joins and of whole tables name no channel, so they may concern any live table's.
        let (mut blocked, unnamed): (Vec<_>, Vec<_>) =
            skipped.into_iter().partition(|name| name.contains(':'));
        if !unnamed.is_empty() {
            let namespaces = self.channel_pool.query_one(CALL_TIME, LIVE_NAMESPACES, &[]).await?;
            blocked.extend(namespaces.try_get::<_, Vec<String>>(0)?);
        }
        Ok((row, blocked))
    }

    /// The kinds of orders to take, including the copies that other servers have addressed to this one.
    fn known_kinds(&self) -> Vec<String> {
        let mut kinds = Vec::from(ORDER_KINDS.map(str::to_owned));
        if let Some(id) = self.announced_id.get() {
            kinds.extend(ORDER_KINDS.map(|kind| format!("{kind} {id}")));
        }
        kinds
    }

    /// `None`: the channel does not exist.
    async fn read(
        &self,
        statement: &str,
        channel: &str,
        number: u64,
        count_max: usize,
    ) -> Result<Option<Rows>, Failure> {
        let parameters: &Parameters<'_> = &[
            (&channel, Type::TEXT),
            (&bigint(number), Type::INT8),
            (&bigint(count_max.min(PAGE_COUNT_MAX)), Type::INT8),
            (&bigint(PAGE_LEN_MAX), Type::INT8),
        ];
        Rows::read(&self.channel_pool.query(CALL_TIME, statement, parameters).await?)
    }
}

fn order(kind: &str, channel: String, target: String) -> Order {
    let kind = kind.split_once(' ').map_or(kind, |(kind, _addressee)| kind);
    match kind {
        "remove" => Order::Remove(channel, target),
        "erase_user" => Order::EraseUser(target),
        "recheck" => Order::Recheck(target),
        "conflict" => Order::ReportConflict(channel, target),
        "all" => Order::Erase(channel, Erase::All),
        "id" => Order::Erase(channel, Erase::Id(target)),
        // `erase_at` has checked the position.
        "at" => Order::Erase(channel, Erase::At(target.parse().unwrap_or_default())),
        _ => Order::Reload(channel),
    }
}

/// Items in columnar form, one array per column.
#[derive(Default)]
pub(crate) struct Columns<'a> {
    events: Vec<&'a str>,
    bodies: Vec<&'a [u8]>,
    are_json: Vec<bool>,
    uids: Vec<Option<&'a [u8]>>,
    ids: Vec<Option<&'a str>>,
    authors: Vec<Option<&'a [u8]>>,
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
            columns.authors.push(item.author.as_deref().map(str::as_bytes));
        }
        columns
    }

    /// The columns as `$1` to `$6`, and then other parameters.
    pub(crate) fn and<'b>(&'b self, others: &Parameters<'b>) -> Box<Parameters<'b>> {
        let columns: &Parameters<'b> = &[
            (&self.events, Type::TEXT_ARRAY),
            (&self.bodies, Type::BYTEA_ARRAY),
            (&self.are_json, Type::BOOL_ARRAY),
            (&self.uids, Type::BYTEA_ARRAY),
            (&self.ids, Type::TEXT_ARRAY),
            (&self.authors, Type::BYTEA_ARRAY),
        ];
        [columns, others].concat().into()
    }
}
