//! Group commit for room saves: those that arrive while a transaction is committing share the next one. There
//! is no batch window.
//!
//! A batch skips locked rooms. A save that a batch has not settled in time, for whatever reason, is sent
//! alone and reports its own error. Sending it twice is harmless, because its ID is the same.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin::SaveId;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::limits::{
    CALL_TIME, LANE_LEN, SAVE_TIME, SHARED_SAVE_LEN_MAX, SHARED_SAVE_TIME, SHARED_SAVES_MAX,
    SMALL_SAVE_LEN_MAX, size_allowance,
};
use crate::pool::{Parameters, Pool, bigint};

const SAVE: &str = "CALL dunlin.save_rooms($1, $2, $3, $4, $5, $6, $7, NULL)";

#[derive(Clone)]
pub(crate) struct Saves {
    pool: Arc<Pool>,
    queue: mpsc::Sender<Queued>,
    /// Limits the connections that large saves occupy.
    large_permits: Arc<Semaphore>,
}

#[derive(Clone)]
pub(crate) struct Save {
    pub(crate) service: String,
    pub(crate) key: String,
    pub(crate) id: SaveId,
    /// `None`: the room was closed.
    pub(crate) value: Option<Bytes>,
    /// In Unix milliseconds.
    pub(crate) wake_ms: Option<i64>,
}

struct Queued {
    save: Save,
    /// Dropped if the save has to be sent alone.
    is_saved: oneshot::Sender<bool>,
}

/// What a statement does with a room that another transaction has locked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfLocked {
    Skip,
    Wait,
}

impl Saves {
    pub(crate) fn start(pool: &Arc<Pool>, connections_max: usize) -> Self {
        let (queue, receiver) = mpsc::channel(LANE_LEN);
        pool.runtime.spawn(keep_saving(pool.clone(), receiver));
        Self {
            pool: pool.clone(),
            queue,
            large_permits: Arc::new(Semaphore::new(connections_max.div_ceil(2))),
        }
    }

    /// Returns false if the save is superseded.
    pub(crate) async fn save(&self, save: Save) -> Result<bool, Failure> {
        let (is_saved, result) = oneshot::channel();
        let len = save.value.as_ref().map_or(0, Bytes::len);
        if len <= SHARED_SAVE_LEN_MAX
            && self.queue.try_send(Queued { save: save.clone(), is_saved }).is_ok()
            && let Ok(Ok(is_saved)) = timeout(SHARED_SAVE_TIME, result).await
        {
            return Ok(is_saved);
        }

        let time = SAVE_TIME + size_allowance(len);
        let _permit = if len > SMALL_SAVE_LEN_MAX {
            // The semaphore is never closed.
            let permit = timeout(time, self.large_permits.acquire()).await;
            permit.map_err(|_| self.pool.backlog_timeout(SAVE, time))?.ok()
        } else {
            None
        };
        let mut results = send(&self.pool, &[&save], IfLocked::Wait, time).await?;
        results.pop().flatten().ok_or(Failure::Invalid("save result"))
    }
}

async fn keep_saving(pool: Arc<Pool>, mut queue: mpsc::Receiver<Queued>) {
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, SHARED_SAVES_MAX).await > 0 {
        batch.retain(|queued| !queued.is_saved.is_closed());
        if batch.is_empty() {
            continue;
        }

        // All nodes insert new rows in the same order, so they cannot deadlock.
        batch.sort_by(|Queued { save: one, .. }, Queued { save: other, .. }| {
            (&one.service, &one.key).cmp(&(&other.service, &other.key))
        });
        let saves: Vec<&Save> = batch.iter().map(|queued| &queued.save).collect();
        let results = send(&pool, &saves, IfLocked::Skip, CALL_TIME).await.unwrap_or_default();

        for (queued, result) in batch.drain(..).zip(results) {
            if let Some(is_saved) = result {
                // The caller may have gone.
                queued.is_saved.send(is_saved).ok();
            }
        }
    }
}

/// Returns for each save whether it was stored, or `None` if it was skipped.
async fn send(
    pool: &Pool,
    saves: &[&Save],
    if_locked: IfLocked,
    time: Duration,
) -> Result<Vec<Option<bool>>, Failure> {
    let services: Vec<&str> = saves.iter().map(|save| save.service.as_str()).collect();
    let keys: Vec<&[u8]> = saves.iter().map(|save| save.key.as_bytes()).collect();
    let tokens: Vec<Vec<u8>> = saves.iter().map(|save| save.id.token.to_bytes().to_vec()).collect();
    let numbers: Vec<i64> = saves.iter().map(|save| bigint(save.id.number)).collect();
    let values: Vec<Option<&[u8]>> = saves.iter().map(|save| save.value.as_deref()).collect();
    let wake_times: Vec<Option<i64>> = saves.iter().map(|save| save.wake_ms).collect();
    let waits = if_locked == IfLocked::Wait;

    let parameters: &Parameters<'_> = &[
        (&services, Type::TEXT_ARRAY),
        (&keys, Type::BYTEA_ARRAY),
        (&tokens, Type::BYTEA_ARRAY),
        (&numbers, Type::INT8_ARRAY),
        (&values, Type::BYTEA_ARRAY),
        (&wake_times, Type::INT8_ARRAY),
        (&waits, Type::BOOL),
    ];
    Ok(pool.query_one(time, SAVE, parameters).await?.try_get(0)?)
}
