//! [`LogRegistry`]: turns application requests into commands and reads for the follower task.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use prost::Message as _;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::SharedLog;
use super::follower::{Follower, Proposal, Request, Status};
use super::replica::Replica;
use crate::error::RegistryError;
use crate::limits::{COMMAND_LEN_MAX, INBOX_MAX, REQUEST_TIMEOUT, TIMEOUT_MAX};
use crate::numbers::{Numbered, Numbers, begin_client};
use crate::registry::{Consistency, Registry};
use crate::store::{
    Answered, Command, Compacted, KeyRange, LeaseGrant, LeaseId, Operation, RangeAnswer, Revision, Store,
};
use crate::watch::{StoreSource, Watch, WatchedStore, Watchers};

/// A registry backed by a [`SharedLog`]. It keeps its entire contents in memory, up to
/// [`LOG_STORE_LEN_MAX`](crate::limits::LOG_STORE_LEN_MAX).
///
/// Clones share one task, which follows the log from the first request until the last clone is dropped.
///
/// ```
/// use dunlin_registry::shared_log::MemoryLog;
/// use dunlin_registry::{Consistency, LogRegistry, RegistryExt as _};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), dunlin_registry::RegistryError> {
/// let log = MemoryLog::default();
/// let (one, other) = (LogRegistry::new(log.clone()), LogRegistry::new(log));
/// one.put("name", "dunlin", 0).await?;
/// assert!(other.get("name", Consistency::Linearizable).await?.is_some());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct LogRegistry {
    requests: mpsc::Sender<Request>,
    status: Arc<Status>,
    numbers: Arc<Numbers>,
    timeout: Duration,
}

impl LogRegistry {
    /// Creates a registry on `log`, and spawns its task on the current runtime.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    #[must_use]
    pub fn new(log: impl SharedLog) -> Self {
        Self::start(Arc::new(log))
    }

    fn start(log: Arc<dyn SharedLog>) -> Self {
        let (requests, inbox) = mpsc::channel(INBOX_MAX);
        let status = Arc::<Status>::default();
        tokio::spawn(Follower::new(log, status.clone()).run(inbox));
        Self { requests, status, numbers: Arc::default(), timeout: REQUEST_TIMEOUT }
    }

    /// Sets the timeout of each request.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(TIMEOUT_MAX);
        self
    }

    /// Makes this registry and its clones leave lease expiry to others. Intended for tools, which must not
    /// remove nodes that can't reach the log.
    #[must_use]
    pub fn without_expiry(self) -> Self {
        self.status.is_observer.store(true, Ordering::Relaxed);
        self
    }

    /// Waits for a command's outcome or, if there is no command, for the store to catch up.
    async fn submit(&self, proposal: Option<Proposal>) -> Result<Answered, RegistryError> {
        let (responder, response) = oneshot::channel();
        self.requests.try_send(Request { proposal, responder }).map_err(|error| match error {
            TrySendError::Full(_) => RegistryError::Overloaded,
            TrySendError::Closed(_) => RegistryError::Stopped,
        })?;
        response.await.map_err(|_| RegistryError::Stopped)?
    }

    /// Returns the store once it can serve a read.
    async fn readable(&self, consistency: Consistency) -> Result<Arc<Replica>, RegistryError> {
        let mut replica = if consistency == Consistency::Stale { self.status.replica() } else { None };
        self.with_deadline(async {
            loop {
                if let Some(replica) = replica {
                    return Ok(replica);
                }
                self.submit(None).await?;
                replica = self.status.replica();
            }
        })
        .await
    }

    async fn with_deadline<T>(
        &self,
        work: impl Future<Output = Result<T, RegistryError>>,
    ) -> Result<T, RegistryError> {
        timeout(self.timeout, work).await.unwrap_or(Err(RegistryError::TimedOut))
    }
}

impl Registry for LogRegistry {
    fn execute(&self, mut operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        // The store would otherwise use the entry's number, which can be reused after a restore.
        if let Operation::LeaseGrant(LeaseGrant { lease: lease @ 0, .. }) = &mut operation {
            *lease = fastrand::u64(1..1 << 63);
        }
        Box::pin(self.with_deadline(self.numbers.execute(self, operation)))
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            let replica = self.readable(consistency).await?;
            let store = replica.store.lock();
            Ok((store.range(&range, limit), store.revision()))
        })
    }

    fn newest(
        &self,
        range: KeyRange,
        created_max: Revision,
        limit: u64,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            let replica = self.readable(Consistency::Linearizable).await?;
            let store = replica.store.lock();
            Ok((store.newest(&range, created_max, limit), store.revision()))
        })
    }

    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(async move {
            let watched =
                Watched { replica: self.readable(Consistency::Stale).await?, registry: self.clone() };
            Ok(StoreSource::watch(Arc::new(watched), range, from_revision))
        })
    }

    fn last_failure(&self) -> Option<String> {
        self.status.failure.borrow().clone()
    }

    fn last_renewal(&self, lease: LeaseId) -> Option<u64> {
        let status = self.status.replica()?.store.lock().lease(lease)?;
        Some(status.renewed_at)
    }

    fn halted(&self) -> BoxFuture<'_, String> {
        Box::pin(async {
            self.status.halted.cancelled().await;
            self.last_failure().unwrap_or_default()
        })
    }
}

impl Numbered for LogRegistry {
    type Command = Operation;
    type Output = Answered;
    type Error = RegistryError;

    async fn begin(&self) -> Result<u64, RegistryError> {
        loop {
            let client = fastrand::u64(1..);
            match self.send(client, 1, begin_client()).await {
                // The outcome is unknown, and this command is not sent twice.
                Err(RegistryError::TimedOut) => {}
                begun => return begun.map(|_| client),
            }
        }
    }

    async fn send(
        &self,
        client: u64,
        sequence: u64,
        operation: Operation,
    ) -> Result<Answered, RegistryError> {
        let command = Command { client, sequence, operation: Some(operation), request: fastrand::u64(1..) };
        let len = command.encoded_len();
        if len > COMMAND_LEN_MAX {
            return Err(RegistryError::TooLarge { len, len_max: COMMAND_LEN_MAX });
        }
        self.submit(Some(Proposal::new(&command))).await
    }
}

/// The store behind a watch. The watch ends when the node has to load a new store.
#[derive(Debug)]
struct Watched {
    registry: LogRegistry,
    replica: Arc<Replica>,
}

impl WatchedStore for Watched {
    fn with_store<R>(&self, look: impl FnOnce(&Store) -> R) -> R {
        look(&self.replica.store.lock())
    }

    fn watchers(&self) -> &Arc<Watchers> {
        &self.replica.watchers
    }

    async fn caught_up(&self) -> Result<(), RegistryError> {
        self.registry.readable(Consistency::Linearizable).await.map(drop)
    }

    async fn ended(&self) -> RegistryError {
        tokio::select! {
            biased;
            () = self.replica.outdated.cancelled() => Compacted { compacted: self.with_store(Store::revision) }.into(),
            () = self.registry.requests.closed() => RegistryError::Stopped,
        }
    }
}
