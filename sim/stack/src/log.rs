//! The registry as a log in a database, and the way of each node to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_registry::shared_log::{Entry, MemoryLog, Page, Position, SharedLog, SharedLogError};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// Duration of the way to the database, and of the way back.
const LATENCY: Duration = Duration::from_millis(2);
/// Time after which a node gives up a statement.
const PATIENCE: Duration = Duration::from_secs(2);

/// What happens to a node's statements.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Barrier {
    /// They time out, even if the barrier ends meanwhile.
    Lost,
    /// They fail immediately.
    Rejected,
    /// They wait until the barrier ends or they time out.
    Stalled,
    /// Same as `Stalled`, but reads succeed.
    WritesStalled,
}

/// A handle of the log.
#[derive(Debug, Clone, Default)]
pub(crate) struct Log {
    node: usize,
    entries: MemoryLog,
    /// The nodes that cannot reach it.
    barriers: Arc<Mutex<BTreeMap<usize, Barrier>>>,
}

impl Log {
    /// The handle of a node.
    pub(crate) fn of(&self, node: usize) -> Self {
        Self { node, ..self.clone() }
    }

    pub(crate) fn set_barriers(&self, nodes: BTreeMap<usize, Barrier>) {
        *self.barriers.lock() = nodes;
    }

    /// Runs a statement. If the node is cut off meanwhile, the statement takes effect but the response is
    /// lost.
    async fn execute<'a, T>(
        &self,
        is_write: bool,
        statement: impl FnOnce() -> BoxFuture<'a, Result<T, SharedLogError>>,
    ) -> Result<T, SharedLogError> {
        self.travel(is_write).await?;
        let result = statement().await;
        self.travel(is_write).await?;
        result
    }

    async fn travel(&self, is_write: bool) -> Result<(), SharedLogError> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            sleep(LATENCY).await;
            let barrier = self.barriers.lock().get(&self.node).copied();
            match barrier {
                None => return Ok(()),
                Some(Barrier::WritesStalled) if !is_write => return Ok(()),
                Some(Barrier::Stalled | Barrier::WritesStalled) => {}
                Some(Barrier::Lost) => sleep(PATIENCE).await,
                Some(Barrier::Rejected) => break,
            }
        }
        Err(SharedLogError::Unavailable("the database does not answer".into()))
    }
}

impl SharedLog for Log {
    fn exchange(
        &self,
        after: Position,
        entries: Vec<Entry>,
    ) -> BoxFuture<'_, Result<Option<Page>, SharedLogError>> {
        Box::pin(self.execute(!entries.is_empty(), move || self.entries.exchange(after, entries)))
    }

    fn load_image(&self) -> BoxFuture<'_, Result<Option<(Position, Bytes)>, SharedLogError>> {
        Box::pin(self.execute(false, || self.entries.load_image()))
    }

    fn save_image(&self, at: Position, image: Bytes) -> BoxFuture<'_, Result<(), SharedLogError>> {
        Box::pin(self.execute(true, move || self.entries.save_image(at, image)))
    }
}
