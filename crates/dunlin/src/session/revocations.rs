//! The revocation log: rechecks, channel removals and erasures that must outlive a node.
//!
//! A cluster keeps the log in its registry (`cluster/revocations.rs`), and a single server in its store
//! (`room/store/revocations.rs`). Every node has a copy in memory. `docs/design/007-taking-access-away.md`
//! explains the rules.
//!
//! - `record.rs` defines the records and their stored format, and `table.rs` a node's copy. Both do no I/O.
//! - `replica.rs` decides whether that copy is current, and `upkeep.rs` loads and saves it.
//!
//! Invariants: a revocation is in the log before it is reported as durable; only its expiry removes a record.

mod limits;
mod record;
mod replica;
mod table;
mod upkeep;

use std::error::Error as StdError;
use std::sync::{Arc, Weak};
use std::time::Duration;

pub(crate) use self::limits::CATCH_UP_TIME;
pub use self::limits::{KEEP_TIME, TOKEN_LIFETIME_MAX};
pub(crate) use self::record::{Bucket, RECHECK};
pub use self::record::{Revocation, Span};
pub(crate) use self::replica::{Listener, RevocationReplica, now_us};
use crate::context::{AppContext, Cluster};
use crate::error::{Error, Result};
use crate::service::BoxFuture;

/// Durable storage for revocations.
pub trait RevocationLog: Send + Sync {
    /// Reads all records, in any order.
    fn read(&self) -> BoxFuture<'_, Result<Vec<Revocation>, LogError>>;

    /// Merges records of one bucket into the log, durably. Expired records may be deleted instead.
    fn write<'a>(&'a self, records: &'a [Revocation]) -> BoxFuture<'a, Result<(), LogError>>;

    /// Whether another server may write to the log.
    fn is_shared(&self) -> bool {
        true
    }
}

/// An error from a [`RevocationLog`].
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The store can't keep revocations.
    #[error("the store does not keep revocations")]
    Unsupported,
    /// The log has no space until older records expire.
    #[error("the revocation log is full")]
    Full,
    /// The store or the registry has failed.
    #[error("the revocation log is unavailable")]
    Failed(#[source] Box<dyn StdError + Send + Sync>),
}

impl LogError {
    /// Wraps a cause in [`Failed`](Self::Failed).
    pub fn failed(cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::Failed(cause.into())
    }
}

/// A node's view of the revocation log.
#[derive(Debug, Clone)]
pub struct Revocations(Weak<AppContext>);

impl Revocations {
    /// Returns the view of the node that `cluster` belongs to.
    #[must_use]
    pub fn of(cluster: &Cluster) -> Self {
        Self(cluster.app().map(|app| Arc::downgrade(&app)).unwrap_or_default())
    }

    fn app(&self) -> Result<Arc<AppContext>> {
        self.0.upgrade().ok_or_else(|| Error::unavailable("the node has stopped"))
    }

    /// Applies a revocation on this node, without writing it to the log.
    ///
    /// # Errors
    ///
    /// Code 503 if this node's copy is full, or the node has stopped.
    pub fn apply(&self, record: &Revocation) -> Result<()> {
        self.app()?.apply_revocation(record).map(drop)
    }

    /// Applies a revocation on this node, and writes it to the log. Returns `false` if there is no log.
    ///
    /// # Errors
    ///
    /// Code 503 if the log is full or unavailable. The node keeps trying to write the record.
    ///
    /// # Cancel safety
    ///
    /// After the first poll, the record is written even if the future is dropped.
    pub async fn write(&self, record: &Revocation) -> Result<bool> {
        let app = self.app()?;
        app.apply_revocation(record)?;
        app.write_revocation(record).await
    }

    /// Returns the span of a record, which may have expired.
    #[must_use]
    pub fn find(&self, subject: &str, uid: &str) -> Option<Span> {
        self.0.upgrade()?.revocations.table.lock().find(subject, uid)
    }

    /// Returns all records with this subject.
    #[must_use]
    pub fn list(&self, subject: &str) -> Vec<Revocation> {
        self.0.upgrade().map(|app| app.revocations.table.lock().list(subject)).unwrap_or_default()
    }

    /// Returns the Unix time by which the tokens that were issued until `now_us` have expired.
    #[must_use]
    pub fn tokens_expire_us(&self, now_us: u64) -> u64 {
        self.0.upgrade().map_or(now_us, |app| app.revocations.table.lock().tokens_expire_us(now_us))
    }

    /// Whether the node is in a cluster, so that other nodes can miss what it does.
    #[must_use]
    pub fn is_in_cluster(&self) -> bool {
        self.0.upgrade().is_some_and(|app| app.cluster.get().is_some())
    }

    /// Whether the node has read its log since it started.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.0.upgrade().is_some_and(|app| app.revocations.is_loaded())
    }

    /// Whether it has also read the stores that it no longer writes to.
    #[must_use]
    pub fn has_loaded_all(&self) -> bool {
        self.0.upgrade().is_some_and(|app| app.revocations.has_loaded_all())
    }

    /// Whether [`catch_up`](Self::catch_up) would wait.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.0.upgrade().is_some_and(|app| app.is_behind_on_revocations())
    }

    /// For how long other nodes may have continued without this one, if it has lost the registry and at least
    /// half of them. It keeps serving in an even split, but can't learn what the other half revokes.
    #[must_use]
    pub fn split_time(&self) -> Option<Duration> {
        self.0.upgrade()?.cluster.get()?.split_time()
    }

    /// Waits until a node that was absent from its cluster has applied what it has missed.
    ///
    /// # Errors
    ///
    /// Code 503 if that takes too long.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn catch_up(&self) -> Result<()> {
        self.app()?.catch_up_on_revocations().await
    }
}
