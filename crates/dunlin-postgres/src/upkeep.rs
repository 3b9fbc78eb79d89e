//! What nodes do every few seconds while they store channels: expire items, and follow changes of live tables
//! that run no trigger. Read next: `cleanup.rs`, for the rarer sweeps.
//!
//! Invariant: each task has its own statement, so one that fails or hangs neither undoes nor stops another.

use std::sync::Arc;
use std::time::Duration;

use dunlin_files::chain;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::limits::{AGE_MIN, CALL_TIME, DELETE_COUNT_MAX, EXPIRE_TIME, UPKEEP_EVERY, UPKEEP_PATIENCE};
use crate::pool::{Parameters, Pool, bigint};

const EXPIRE: &str = "SELECT dunlin.expire($1, $2, $3)";
const FOLLOW_PARTITIONS: &str = "SELECT dunlin.follow_partitions()";
const FOLLOW_WATCHES: &str = "SELECT dunlin.follow_watches()";
const FORGET_RELAYS: &str = "SELECT dunlin.forget_relays($1)";

/// Shared by a store's clones.
pub(crate) struct Upkeep {
    pool: Arc<Pool>,
    /// When the tasks that belong to no namespace are next due.
    due: Mutex<Instant>,
}

impl Upkeep {
    pub(crate) fn new(pool: &Arc<Pool>) -> Self {
        Self { pool: pool.clone(), due: Mutex::new(Instant::now()) }
    }

    /// Expires a namespace's items and returns that result. It also runs the other tasks if they are due, and
    /// logs their failures.
    pub(crate) async fn run(&self, namespace: &str, age: Duration) -> Result<(), Failure> {
        let mut expired = Ok(());
        let mut tasks = vec![async { expired = self.expire(namespace, age).await }.boxed()];
        if self.take_round() {
            tasks.push(logged("follow partitions", self.follow_partitions()).boxed());
            tasks.push(logged("follow watched tables", self.follow_watches()).boxed());
            tasks.push(logged("delete unclaimed commands", self.forget_relays()).boxed());
        }

        run_staggered(tasks).await;
        expired
    }

    /// Returns whether a round is due, and if so, schedules the next one.
    fn take_round(&self) -> bool {
        let now = Instant::now();
        let mut due = self.due.lock();
        if now < *due {
            return false;
        }
        *due = now + UPKEEP_EVERY;
        true
    }

    async fn expire(&self, namespace: &str, age: Duration) -> Result<(), Failure> {
        let until = Instant::now() + EXPIRE_TIME;
        let age_us = bigint(age.max(AGE_MIN).as_micros());
        let parameters: &Parameters<'_> =
            &[(&namespace, Type::TEXT), (&age_us, Type::INT8), (&DELETE_COUNT_MAX, Type::INT8)];
        loop {
            let deleted: i64 = self.pool.query_one(CALL_TIME, EXPIRE, parameters).await?.try_get(0)?;
            if deleted < DELETE_COUNT_MAX || Instant::now() >= until {
                return Ok(());
            }
        }
    }

    async fn follow_partitions(&self) -> Result<(), Failure> {
        self.pool.query(CALL_TIME, FOLLOW_PARTITIONS, &[]).await.map(drop)
    }

    async fn follow_watches(&self) -> Result<(), Failure> {
        let row = self.pool.query_one(CALL_TIME, FOLLOW_WATCHES, &[]).await?;
        for table in row.try_get::<_, Vec<&str>>(0)? {
            tracing::warn!(
                table,
                "a watched table was replaced and lost its triggers, or they ignore logical replication, so all \
                 its pages reload, and late; repeat the call of dunlin.watch_table as the table's owner, or call \
                 dunlin.unwatch_table"
            );
        }
        Ok(())
    }

    async fn forget_relays(&self) -> Result<(), Failure> {
        self.pool.query(CALL_TIME, FORGET_RELAYS, &[(&DELETE_COUNT_MAX, Type::INT8)]).await.map(drop)
    }
}

/// Runs a periodic task, and logs its failure instead of returning it.
pub(crate) async fn logged(task: &str, run: impl Future<Output = Result<(), Failure>>) {
    if let Err(failure) = run.await {
        let hint = "it will be retried; if a grant is missing, rerun the grants";
        tracing::warn!(task, error = chain(&failure), hint, "a periodic database task failed");
    }
}

/// Starts each task when the previous one has ended or is overdue. So they usually share one connection.
async fn run_staggered(tasks: Vec<BoxFuture<'_, ()>>) {
    let mut running = FuturesUnordered::new();
    for task in tasks {
        running.push(task);
        timeout(UPKEEP_PATIENCE, running.next()).await.ok();
    }
    while running.next().await.is_some() {}
}
