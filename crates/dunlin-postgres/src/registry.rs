//! Stores a cluster's registry log in the database. Requires the `registry` feature.
//!
//! Invariant: the log has connections of its own, so that rooms and channels cannot delay a renewal.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use dunlin_registry::nodes::find_mismatch;
use dunlin_registry::shared_log::{Entry, Page, Position, SharedLog, SharedLogError};
use dunlin_registry::{LogRegistry, RegistryError};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use parking_lot::Mutex;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::activity::{Activity, Check};
use crate::error::Failure;
use crate::limits::{ADDRESS_TIME, CALL_TIME, SAVE_TIME};
use crate::pool::{Parameters, Pool, bigint};
use crate::store::{Postgres, Thread};

/// One for exchanges, and one while an image is saved.
const CONNECTIONS_MAX: usize = 2;

/// The longest wait for a stopped node's record to expire. A running node is found at its next renewal.
const RECORD_TIME: Duration = Duration::from_secs(120);

const EXCHANGE: &str = "SELECT * FROM dunlin.registry_exchange($1, $2, $3, $4, $5)";
const EXCHANGE_AND_PROBE: &str = "CALL dunlin.registry_poll($1, $2, $3, $4, $5, NULL, NULL, NULL, $6, NULL)";

impl Postgres {
    /// Returns the named cluster's registry, for `ClusterConfig::registry`. It connects on first use and
    /// needs the schema that [`prepare`](Self::prepare) creates. Requires the `registry` feature.
    ///
    /// ```no_run
    /// # fn cluster(postgres: &dunlin_postgres::Postgres) -> dunlin::ClusterConfig {
    /// dunlin::ClusterConfig::new("node-1", "10.0.0.1:7001").registry(postgres.registry("dunlin"))
    /// # }
    /// ```
    #[must_use]
    pub fn registry(&self, cluster: &str) -> LogRegistry {
        let _runtime = self.pool.runtime.enter();
        // After a failover, every node must be back within the lease TTL, even one that was in the middle of
        // dialing.
        let dialer = self.dialer.copy(self.dialer.settings().address_time.unwrap_or(ADDRESS_TIME));
        let pool = self.pool.start_for_registry(dialer, CONNECTIONS_MAX);
        LogRegistry::new(Log {
            pool,
            cluster: cluster.to_owned(),
            activity: self.activity.clone(),
            empty_mark: Mutex::default(),
            _thread: Some(self.thread.clone()),
        })
    }

    /// The addresses of the database's hosts, from which a node can derive its own. Unix sockets and names
    /// that cannot be resolved are left out. Requires the `registry` feature.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe.
    pub async fn addresses(&self) -> Vec<SocketAddr> {
        self.dialer.addresses().await
    }
}

/// Fails if a cluster with its registry in this database is running another protocol. Its nodes must not
/// have their schema migrated by one that can't join them.
pub(crate) async fn check_protocols(pool: &Arc<Pool>) -> Result<(), Failure> {
    for row in pool.query(CALL_TIME, "SELECT cluster FROM dunlin.registry_head", &[]).await? {
        let cluster: String = row.try_get(0)?;
        let registry = LogRegistry::new(Log {
            pool: pool.clone(),
            cluster: cluster.clone(),
            activity: Arc::default(),
            empty_mark: Mutex::default(),
            _thread: None,
        });
        match find_mismatch(&registry, RECORD_TIME).await {
            Ok(Some(mismatch)) => return Err(Failure::Protocol(mismatch)),
            // A corrupt log has no running nodes. Its cluster has continued under another name.
            Ok(None) | Err(RegistryError::Refused { .. }) => {}
            Err(source) => return Err(Failure::Nodes { cluster, source }),
        }
    }
    Ok(())
}

struct Log {
    pool: Arc<Pool>,
    cluster: String,
    activity: Arc<Activity>,
    /// What the last probe for channel work has returned, unless it has failed.
    empty_mark: Mutex<Option<String>>,
    _thread: Option<Arc<Thread>>,
}

impl Log {
    async fn exchange(&self, after: Position, entries: Vec<Entry>) -> Result<Option<Page>, Failure> {
        let (tags, commands): (Vec<i64>, Vec<&[u8]>) =
            entries.iter().map(|entry| (entry.tag.cast_signed(), &*entry.command)).unzip();
        let empty_mark = self.empty_mark.lock().take();
        let parameters: &Parameters<'_> = &[
            (&self.cluster, Type::TEXT),
            (&bigint(after.number), Type::INT8),
            (&after.tag.cast_signed(), Type::INT8),
            (&tags, Type::INT8_ARRAY),
            (&commands, Type::BYTEA_ARRAY),
            (&empty_mark, Type::TEXT),
        ];

        let row = if self.activity.has_channels.load(Ordering::Relaxed) {
            let row = self.pool.query_one(CALL_TIME, EXCHANGE_AND_PROBE, parameters).await?;
            *self.empty_mark.lock() = row.try_get(3)?;
            self.activity.record(Check::Probe, row.try_get(4)?);
            row
        } else {
            self.pool.query_one(CALL_TIME, EXCHANGE, &parameters[..5]).await?
        };

        let Some(last) = row.try_get::<_, Option<i64>>(0)? else { return Ok(None) };
        let tags: Vec<i64> = row.try_get(1)?;
        let commands: Vec<Vec<u8>> = row.try_get(2)?;
        let entry = |(tag, command): (i64, Vec<u8>)| Entry::new(tag.cast_unsigned(), command.into());
        Ok(Some(Page::new(tags.into_iter().zip(commands).map(entry).collect(), last.cast_unsigned())))
    }

    async fn load_image(&self) -> Result<Option<(Position, Bytes)>, Failure> {
        let statement = "SELECT number, tag, image FROM dunlin.registry_log
            JOIN dunlin.registry_image USING (cluster, number, tag) WHERE cluster = $1";
        let rows = self.pool.query(SAVE_TIME, statement, &[(&self.cluster, Type::TEXT)]).await?;
        let Some(row) = rows.first() else { return Ok(None) };

        let number: i64 = row.try_get(0)?;
        let tag: i64 = row.try_get(1)?;
        let image: Vec<u8> = row.try_get(2)?;
        Ok(Some((Position::new(number.cast_unsigned(), tag.cast_unsigned()), image.into())))
    }

    async fn save_image(&self, at: Position, image: Bytes) -> Result<(), Failure> {
        let parameters: &Parameters<'_> = &[
            (&self.cluster, Type::TEXT),
            (&bigint(at.number), Type::INT8),
            (&at.tag.cast_signed(), Type::INT8),
            (&&*image, Type::BYTEA),
        ];
        self.pool.query(SAVE_TIME, "SELECT dunlin.registry_save_image($1, $2, $3, $4)", parameters).await?;
        Ok(())
    }
}

impl SharedLog for Log {
    fn exchange(
        &self,
        after: Position,
        entries: Vec<Entry>,
    ) -> BoxFuture<'_, Result<Option<Page>, SharedLogError>> {
        self.exchange(after, entries).map_err(log_error).boxed()
    }

    fn load_image(&self) -> BoxFuture<'_, Result<Option<(Position, Bytes)>, SharedLogError>> {
        self.load_image().map_err(log_error).boxed()
    }

    fn save_image(&self, at: Position, image: Bytes) -> BoxFuture<'_, Result<(), SharedLogError>> {
        self.save_image(at, image).map_err(log_error).boxed()
    }
}

fn log_error(failure: Failure) -> SharedLogError {
    // A node that has started without its database migrates in the background.
    let unmigrated = [SqlState::INVALID_SCHEMA_NAME, SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_FUNCTION];
    if failure.is_retryable() || failure.code().is_some_and(|code| unmigrated.contains(code)) {
        SharedLogError::Unavailable(failure.into())
    } else {
        SharedLogError::Rejected(failure.into())
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Log").field(&self.pool.server()).field(&self.cluster).finish()
    }
}
