//! The public [`Postgres`] handle, its background thread and its startup.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use dunlin_files::chain;
use dunlin_net::LogLimit;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::activity::{Activity, Cursor};
use crate::batches::Batches;
use crate::cleanup::Cleanup;
use crate::config::PostgresConfig;
use crate::dialer::Dialer;
use crate::error::{PostgresError, UrlError};
use crate::limits::{CONNECT_TIME, CONNECTIONS_MAX, PREPARE_PAUSE, START_TIME};
use crate::pool::Pool;
use crate::saves::Saves;
use crate::schema;
use crate::upkeep::Upkeep;

/// A PostgreSQL-backed [`RoomStore`](dunlin::RoomStore) and [`HistoryStore`](dunlin_channels::HistoryStore).
///
/// Clones share a connection pool, which runs on a dedicated thread. Displays as `host:port/database`,
/// showing the host currently in use.
///
/// After a minute without statements, [`RoomStore::expire`](dunlin::RoomStore::expire) leaves its work to a
/// cleanup that runs every 30 minutes, so that a hosted database can stay suspended. That work is lost if the
/// program exits first, so call [`expire_now`](Self::expire_now) in a job of your own.
pub struct Postgres {
    pub(crate) pool: Arc<Pool>,
    /// Its shares for the tables of rooms, and for those of channels.
    pub(crate) room_pool: Arc<Pool>,
    pub(crate) channel_pool: Arc<Pool>,
    pub(crate) batches: Batches,
    pub(crate) saves: Saves,
    pub(crate) cleanup: Arc<Cleanup>,
    pub(crate) upkeep: Arc<Upkeep>,
    /// The poll cursor. Each clone has its own, so every node in a process sees all changes.
    pub(crate) cursor: Mutex<Cursor>,
    pub(crate) activity: Arc<Activity>,
    /// The ID of the row in `holders` by which other servers detect this one, unless it is in a cluster.
    pub(crate) neighbor_id: i64,
    /// That ID or the cluster's, once other servers can detect this one and pass their orders on to it.
    pub(crate) announced_id: Arc<OnceLock<i64>>,
    /// Cleanups run every [`FORGET_EVERY`](crate::limits::FORGET_EVERY) from this time.
    pub(crate) created_at: Instant,
    /// Opens registry connections.
    #[cfg(feature = "registry")]
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) thread: Arc<Thread>,
}

/// Shuts down all tasks and connections when the last clone is dropped.
pub(crate) struct Thread(Option<Runtime>);

impl Postgres {
    /// Creates a store from a URL such as
    /// `postgres://dunlin:PASSWORD@db.example.com/app?sslmode=verify-full`. Reads any files that the URL
    /// references, but doesn't connect yet or require a runtime.
    ///
    /// # Errors
    ///
    /// [`UrlError`].
    pub fn new(url: &str) -> Result<Self, UrlError> {
        Self::with_config(PostgresConfig::url(url))
    }

    /// Like [`new`](Self::new), but lets you read the URL from a file or set the pool size.
    ///
    /// # Errors
    ///
    /// [`UrlError`].
    pub fn with_config(config: PostgresConfig) -> Result<Self, UrlError> {
        let dialer = Dialer::new(config.url)?;
        let by_url = dialer.settings().connections_max.unwrap_or(usize::MAX).min(CONNECTIONS_MAX);
        let connections_max =
            config.connections_max.map_or(by_url, |max| max.get().min(Semaphore::MAX_PERMITS));

        let runtime =
            Builder::new_multi_thread().worker_threads(1).thread_name("dunlin-postgres").enable_all().build();
        let runtime = runtime.map_err(UrlError::Thread)?;
        let pool = Pool::start(dialer.copy(CONNECT_TIME), connections_max, runtime.handle().clone());
        let room_pool = pool.share();
        let channel_pool = pool.share();

        Ok(Self {
            batches: Batches::start(&channel_pool),
            saves: Saves::start(&room_pool, connections_max),
            cleanup: Cleanup::start(&room_pool),
            upkeep: Arc::new(Upkeep::new(&channel_pool)),
            pool,
            room_pool,
            channel_pool,
            cursor: Mutex::default(),
            activity: Arc::default(),
            neighbor_id: fastrand::i64(..0),
            announced_id: Arc::default(),
            created_at: Instant::now(),
            #[cfg(feature = "registry")]
            dialer: Arc::new(dialer),
            thread: Arc::new(Thread(Some(runtime))),
        })
    }

    /// Applies pending migrations, once for all nodes. If `migrate` is false, only checks that none are
    /// pending.
    ///
    /// # Errors
    ///
    /// Returns a [`PostgresError`] on failure, including when the database is unreachable, and when it would
    /// have to migrate the registry of a running cluster that has another protocol.
    ///
    /// # Cancel safety
    ///
    /// All migrations are applied, or none.
    pub async fn prepare(&self, migrate: bool) -> Result<(), PostgresError> {
        schema::prepare(&self.pool, migrate).await.map_err(PostgresError)
    }

    /// Like [`prepare`](Self::prepare), but for node startup, since a node can do other work without its
    /// store. If the database isn't available within 3 s, this logs a warning, returns, and keeps retrying in
    /// the background.
    ///
    /// # Errors
    ///
    /// Returns the first attempt's [`PostgresError`] if it is not [retryable](PostgresError::is_retryable).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't stop the retries.
    pub async fn prepare_or_retry(&self, migrate: bool) -> Result<(), PostgresError> {
        let pool = self.pool.clone();
        let (sender, first) = oneshot::channel();
        self.pool.runtime.spawn(async move {
            let result = schema::prepare(&pool, migrate).await.map_err(PostgresError);
            let is_settled = !result.as_ref().is_err_and(PostgresError::is_retryable);
            if sender.send(result).is_err() || !is_settled {
                keep_preparing(&pool, migrate).await;
            }
        });

        let result = timeout(START_TIME, first).await.ok().and_then(Result::ok);
        match result.unwrap_or_else(|| Err(PostgresError(self.pool.timeout(START_TIME)))) {
            Err(error) if error.is_retryable() => {
                tracing::warn!(
                    error = chain(&error),
                    "starting without the database; calls that need it fail with 503"
                );
                Ok(())
            }
            result => result,
        }
    }

    /// Deletes the same rooms as [`RoomStore::expire`](dunlin::RoomStore::expire), but always before it
    /// returns, even if that resumes a suspended database.
    ///
    /// # Errors
    ///
    /// Returns a [`PostgresError`] on failure, including when the database is unreachable.
    ///
    /// # Cancel safety
    ///
    /// Rooms are deleted in batches, so some of them may be left.
    pub async fn expire_now(&self, service: &str, before: SystemTime) -> Result<(), PostgresError> {
        self.cleanup.expire(service, before).await.map_err(PostgresError)
    }
}

async fn keep_preparing(pool: &Arc<Pool>, migrate: bool) {
    let failures = LogLimit::<60>::default();
    loop {
        sleep(PREPARE_PAUSE).await;
        match schema::prepare(pool, migrate).await {
            Ok(()) => return tracing::info!(database = &*pool.server(), "the database is ready"),
            Err(failure) if failures.admit().is_some() => {
                tracing::error!(error = chain(&failure), "the database is not ready; retrying");
            }
            Err(_) => {}
        }
    }
}

impl Clone for Postgres {
    fn clone(&self) -> Self {
        Self {
            pool: self.pool.clone(),
            room_pool: self.room_pool.clone(),
            channel_pool: self.channel_pool.clone(),
            batches: self.batches.clone(),
            saves: self.saves.clone(),
            cleanup: self.cleanup.clone(),
            upkeep: self.upkeep.clone(),
            cursor: Mutex::default(),
            activity: self.activity.clone(),
            neighbor_id: self.neighbor_id,
            announced_id: self.announced_id.clone(),
            created_at: self.created_at,
            #[cfg(feature = "registry")]
            dialer: self.dialer.clone(),
            thread: self.thread.clone(),
        }
    }
}

impl fmt::Display for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.pool.server())
    }
}

impl fmt::Debug for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Postgres").field(&self.pool.server()).finish()
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which isn't allowed inside another runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
