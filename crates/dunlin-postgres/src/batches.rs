//! Group commit for appends: those that arrive while a transaction is committing share the next one.
//!
//! A channel belongs to one lane, which sends one batch at a time. A batch skips the channels that other
//! transactions have locked, so it causes no deadlock and does not wait for an application. Their items wait
//! for the lock on one of a few connections, or return to the lane after a pause.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use dunlin_channels::{Appended, ChannelLocked, Item, StoreError};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::history::Columns;
use crate::limits::{
    BATCH_COUNT_MAX, BATCH_LEN_MAX, CALL_TIME, LANE_LEN, LANES, LOCK_WAIT_MS, LOCK_WAITS_MAX,
};
use crate::pool::{Pool, pause};
use crate::rows::position;

const APPEND: &str = "SELECT number, time_us, previous_us FROM dunlin.append($7, $1, $2, $3, $4, $5, $8, $6)";

#[derive(Clone)]
pub(crate) struct Batches([mpsc::Sender<Append>; LANES]);

struct Append {
    channel: String,
    item: Item,
    /// How many times its channel was found locked.
    retries: Arc<AtomicU32>,
    responder: oneshot::Sender<Result<Appended, Failure>>,
}

#[derive(Clone)]
struct Lane {
    pool: Arc<Pool>,
    queue: mpsc::Sender<Append>,
    /// Shared by all lanes.
    lock_waits: Arc<Semaphore>,
}

impl Batches {
    pub(crate) fn start(pool: &Arc<Pool>) -> Self {
        let lock_waits = Arc::new(Semaphore::new(LOCK_WAITS_MAX));
        Self([(); LANES].map(|()| {
            let (queue, receiver) = mpsc::channel(LANE_LEN);
            pool.runtime.spawn(
                Lane { pool: pool.clone(), queue: queue.clone(), lock_waits: lock_waits.clone() }
                    .run(receiver),
            );
            queue
        }))
    }

    /// Appends an item, subject to the call timeout. Once the future is dropped, the item is no longer sent.
    pub(crate) async fn append(&self, channel: &str, item: &Item) -> Result<Appended, StoreError> {
        let [.., hash] = BuildHasherDefault::<DefaultHasher>::default().hash_one(channel).to_be_bytes();
        let (responder, result) = oneshot::channel();
        let retries = Arc::<AtomicU32>::default();
        let append =
            Append { channel: channel.to_owned(), item: item.clone(), retries: retries.clone(), responder };
        let appending = async {
            self.0[usize::from(hash) % LANES].send(append).await.map_err(|_| Failure::Ended)?;
            result.await.map_err(|_| Failure::Ended)?
        };
        match timeout(CALL_TIME, appending).await {
            Ok(result) => Ok(result?),
            Err(_) if retries.load(Ordering::Relaxed) > 0 => Err(ChannelLocked::default().into()),
            Err(_) => Err(Failure::Late.into()),
        }
    }
}

impl Lane {
    async fn run(self, mut queue: mpsc::Receiver<Append>) {
        while let Some(first) = queue.recv().await {
            let mut len = first.item.body.as_bytes().len();
            let mut batch = vec![first];
            while batch.len() < BATCH_COUNT_MAX
                && len < BATCH_LEN_MAX
                && let Ok(next) = queue.try_recv()
            {
                len += next.item.body.as_bytes().len();
                batch.push(next);
            }

            batch.sort_by(|one, other| one.channel.cmp(&other.channel));
            let mut locked = self.send(batch, 0).await;

            while let Some(last) = locked.last() {
                let of_channel =
                    locked.split_off(locked.partition_point(|append| append.channel < last.channel));
                self.pool.runtime.spawn(self.clone().retry(of_channel));
            }
        }
    }

    /// Retries one locked channel's items. Unless they queue for the lock, they could starve behind many
    /// short transactions.
    async fn retry(self, mut appends: Vec<Append>) {
        if let Ok(_permit) = self.lock_waits.try_acquire() {
            appends = self.send(appends, LOCK_WAIT_MS).await;
        }
        let Some(retries) = appends.iter().map(|append| append.retries.fetch_add(1, Ordering::Relaxed)).min()
        else {
            return;
        };
        pause(retries).await;
        for append in appends {
            // The lane runs as long as this task.
            self.queue.send(append).await.ok();
        }
    }

    /// Sends items, sorted by channel, and replies to their callers. Returns the items whose channels are
    /// locked, in order.
    async fn send(&self, batch: Vec<Append>, wait_ms: i32) -> Vec<Append> {
        let mut parts = vec![batch];
        let mut locked = Vec::new();
        while let Some(mut part) = parts.pop() {
            part.retain(|append| !append.responder.is_closed());
            if part.is_empty() {
                continue;
            }

            let results = match self.query(&part, wait_ms).await {
                Ok(rows) => rows.iter().map(appended).collect(),
                // Bisect to find the item that the database rejects.
                Err(failure) if failure.is_about_values() && part.len() > 1 => {
                    parts.extend([part.split_off(part.len() / 2), part]);
                    continue;
                }
                Err(failure) => vec![Err(failure); part.len()],
            };

            for (append, result) in part.into_iter().zip(results) {
                match result.transpose() {
                    // The caller may have gone.
                    Some(result) => drop(append.responder.send(result)),
                    None => locked.push(append),
                }
            }
        }
        locked
    }

    async fn query(&self, batch: &[Append], wait_ms: i32) -> Result<Vec<Row>, Failure> {
        let channels: Vec<&str> = batch.iter().map(|append| &*append.channel).collect();
        let columns = Columns::of(batch.iter().map(|append| &append.item));
        let parameters = columns.and(&[(&channels, Type::TEXT_ARRAY), (&wait_ms, Type::INT4)]);
        self.pool.query(CALL_TIME, APPEND, &parameters).await
    }
}

/// `None`: the channel is locked.
fn appended(row: &Row) -> Result<Option<Appended>, Failure> {
    let Some(number) = row.try_get::<_, Option<i64>>(0)? else { return Ok(None) };
    let previous = row.try_get::<_, Option<i64>>(2)?.map(|time_us| position(number - 1, time_us));
    Ok(Some(Appended::new(position(number, row.try_get(1)?), previous)))
}
