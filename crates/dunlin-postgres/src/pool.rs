//! Runs statements on a node's connections, with timeouts and retries, and says why one has timed out.
//!
//! Rooms and channels each have a *share* of the pool, which is less than all of it. So statements that wait
//! for a lock on one's tables leave connections for the other, and for the search for that lock.
//!
//! Read next: `connections.rs`, `stalls.rs`.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use dunlin::metrics;
use dunlin_net::{LogLimit, retry_pause};
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::Row;

use crate::connections::Connections;
pub(crate) use crate::connections::Parameters;
use crate::dialer::Dialer;
use crate::error::Failure;
use crate::limits::{CONFLICT_RETRIES_MAX, PROBE_TIME, QUIET_TIME, RETRY_PAUSES, STALL_TIME, share_of};
use crate::stalls::{Cause, Finding, LOCK_WAITS, Stage, Stalls};
use crate::usage::Usage;

/// A whole pool, or a share of one.
pub(crate) struct Pool {
    pub(crate) runtime: Handle,
    shared: Arc<Shared>,
    /// How many connections these statements may use at once.
    connections_max: usize,
    /// Enforces that for a share.
    permits: Option<Arc<Semaphore>>,
}

/// What a pool and its shares have in common.
struct Shared {
    connections: Arc<Connections>,
    usage: Usage,
    stalls: Arc<Stalls>,
    exhaustions: LogLimit<10>,
    statements: AtomicU64,
    /// When the last statement began.
    used_at: Mutex<Instant>,
}

impl Pool {
    /// Starts a store's pool, which also finds out why statements stall.
    pub(crate) fn start(dialer: Dialer, connections_max: usize, runtime: Handle) -> Arc<Self> {
        let usage = Usage::new("store", connections_max);
        let pool = Self::new(dialer, usage, Arc::default(), runtime);
        pool.runtime.spawn(pool.clone().keep_probing());
        pool
    }

    /// Starts a pool with connections of its own. It leaves the probes to this one.
    #[cfg(feature = "registry")]
    pub(crate) fn start_for_registry(&self, dialer: Dialer, connections_max: usize) -> Arc<Self> {
        let usage = Usage::new("registry", connections_max);
        Self::new(dialer, usage, self.shared.stalls.clone(), self.runtime.clone())
    }

    fn new(dialer: Dialer, usage: Usage, stalls: Arc<Stalls>, runtime: Handle) -> Arc<Self> {
        let connections_max = usage.connections_max();
        let shared = Arc::new(Shared {
            connections: Connections::start(dialer, connections_max, runtime.clone()),
            usage,
            stalls,
            exhaustions: LogLimit::default(),
            statements: AtomicU64::new(0),
            used_at: Mutex::new(Instant::now()),
        });
        Arc::new(Self { runtime, shared, connections_max, permits: None })
    }

    /// Returns a new share of this pool.
    pub(crate) fn share(&self) -> Arc<Self> {
        let connections_max = share_of(self.connections_max);
        Arc::new(Self {
            runtime: self.runtime.clone(),
            shared: self.shared.clone(),
            connections_max,
            permits: Some(Arc::new(Semaphore::new(connections_max))),
        })
    }

    /// Host, port and database.
    pub(crate) fn server(&self) -> Arc<str> {
        self.shared.connections.server()
    }

    /// Number of statements so far, in the whole pool.
    pub(crate) fn statements(&self) -> u64 {
        self.shared.statements.load(Ordering::Relaxed)
    }

    /// Whether the database may be suspended, or about to be.
    pub(crate) fn is_idle(&self) -> bool {
        self.shared.used_at.lock().elapsed() >= QUIET_TIME
    }

    /// Runs a statement in its own transaction, with a timeout. Retries on conflicts, which stricter
    /// isolation levels can cause.
    pub(crate) async fn query(
        &self,
        time: Duration,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        self.query_until(sleep(time).map(|()| time), statement, parameters).await
    }

    /// Same as [`query`](Self::query), but times out when `expiry` returns the time that it has waited.
    pub(crate) async fn query_until(
        &self,
        expiry: impl Future<Output = Duration>,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        self.shared.statements.fetch_add(1, Ordering::Relaxed);
        *self.shared.used_at.lock() = Instant::now();

        let has_connection = AtomicBool::new(false);
        let mut attempts = pin!(self.run(statement, parameters, &has_connection));
        let mut expiry = pin!(expiry);
        // The stage at the timeout itself would mislead, because older statements have just freed their
        // connections by timing out.
        let mut stage = Stage::Running;
        loop {
            tokio::select! {
                biased;
                result = &mut attempts => return result,
                time = &mut expiry => return Err(self.handle_timeout(statement, stage, time)),
                () = sleep(STALL_TIME) => {
                    stage = self.stage(&has_connection);
                    self.handle_stall(statement, stage);
                }
            }
        }
    }

    /// [`query`](Self::query) for a statement that returns one row.
    pub(crate) async fn query_one(
        &self,
        time: Duration,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Row, Failure> {
        self.query(time, statement, parameters).await?.pop().ok_or(Failure::Invalid("row count"))
    }

    pub(crate) fn timeout(&self, time: Duration) -> Failure {
        Failure::Timeout { server: self.server(), time }
    }

    /// Counts and explains the timeout of a statement that has waited for its turn outside the pool.
    pub(crate) fn backlog_timeout(&self, statement: &str, time: Duration) -> Failure {
        self.report_timeout(self.shared.stalls.cause_of_backlog(statement), time)
    }

    async fn run(
        &self,
        statement: &str,
        parameters: &Parameters<'_>,
        has_connection: &AtomicBool,
    ) -> Result<Vec<Row>, Failure> {
        let mut retry = 0;
        loop {
            let result = self.attempt(statement, parameters, has_connection).await;
            if retry == CONFLICT_RETRIES_MAX || !result.as_ref().is_err_and(Failure::is_conflict) {
                return result;
            }
            pause(retry).await;
            retry += 1;
        }
    }

    async fn attempt(
        &self,
        statement: &str,
        parameters: &Parameters<'_>,
        has_connection: &AtomicBool,
    ) -> Result<Vec<Row>, Failure> {
        has_connection.store(false, Ordering::Relaxed);
        let mut ticket = self.shared.usage.enqueue();
        let permit = match &self.permits {
            // The semaphore is never closed.
            Some(permits) => permits.clone().acquire_owned().await.ok(),
            None => None,
        };
        let lease = self.shared.connections.lease(permit).await?;

        has_connection.store(true, Ordering::Relaxed);
        ticket.start();
        lease.query(statement, parameters).await
    }

    fn stage(&self, has_connection: &AtomicBool) -> Stage {
        if has_connection.load(Ordering::Relaxed) {
            Stage::Running
        } else if self.shared.usage.running() >= self.connections_max {
            Stage::Queued
        } else {
            Stage::Connecting
        }
    }

    /// Asks for a probe, and logs an exhausted pool once a probe has ruled out a lock and an outage.
    fn handle_stall(&self, statement: &str, stage: Stage) {
        self.shared.stalls.request_probe();

        if self.shared.stalls.cause(statement, stage) == Some(Cause::Exhausted)
            && let Some(left_out) = self.shared.exhaustions.admit()
        {
            tracing::warn!(
                database = &*self.server(),
                in_use = self.shared.usage.running(),
                left_out,
                "statements are waiting for a free database connection; look for slow statements, or raise \
                 `store.postgres_connections_max`"
            );
        }
    }

    fn handle_timeout(&self, statement: &str, stage: Stage, time: Duration) -> Failure {
        let cause = self.shared.stalls.cause(statement, stage).unwrap_or(Cause::Silent);
        if !matches!(cause, Cause::Locked(_)) {
            // After a failover the idle connections are dead too, and each would make a caller time out.
            self.shared.connections.close_idle();
        }
        self.report_timeout(cause, time)
    }

    fn report_timeout(&self, cause: Cause, time: Duration) -> Failure {
        metrics::counter!("dunlin_database_timeouts_total", "cause" => cause.label()).increment(1);

        let server = self.server();
        match cause {
            Cause::Locked(holder) => Failure::Locked { server, time, holder },
            Cause::Exhausted => Failure::Exhausted { server, time },
            Cause::Slow => Failure::Slow { server, time },
            Cause::Silent => Failure::Timeout { server, time },
        }
    }

    /// Asks the database what statements are waiting for, as long as some have stalled.
    async fn keep_probing(self: Arc<Self>) {
        loop {
            self.shared.stalls.probe_requested().await;
            let finding = self.probe().await;
            self.shared.stalls.record(&self.server(), finding);
            sleep(STALL_TIME).await;
        }
    }

    async fn probe(&self) -> Finding {
        let has_connection = AtomicBool::new(false);
        let was_full = self.stage(&has_connection) == Stage::Queued;
        let result = timeout(PROBE_TIME, self.attempt(LOCK_WAITS, &[], &has_connection)).await;

        match result {
            Ok(Ok(rows)) => Finding::of_rows(&rows),
            Ok(Err(failure)) if failure.code().is_some() => Finding::Unknown,
            Err(_) if was_full && !has_connection.load(Ordering::Relaxed) => Finding::Unknown,
            Ok(Err(_)) | Err(_) => Finding::Silent,
        }
    }
}

/// Waits before a retry after a conflict.
pub(crate) async fn pause(retry: u32) {
    sleep(retry_pause(RETRY_PAUSES.0, RETRY_PAUSES.1, retry)).await;
}

/// Converts a number to a `bigint`, saturating on overflow.
pub(crate) fn bigint(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
