//! Lets a shutdown wait for handlers' `spawn_blocking` work without ending the shards' runtimes.
//!
//! tokio has no stable count of that work, so this counts the threads that run it.

use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long an idle blocking thread stays. It counts as busy until then, so tokio's 10 s would delay a
/// shutdown.
const KEEP_ALIVE: Duration = Duration::from_millis(250);

/// The blocking work on one shard's runtime, which has a single worker thread.
#[derive(Clone, Default)]
pub(super) struct BlockingWork {
    thread_count: watch::Sender<usize>,
}

impl BlockingWork {
    pub(super) fn track(&self, builder: &mut Builder) {
        let started = self.thread_count.clone();
        let stopped = self.thread_count.clone();
        builder
            .thread_keep_alive(KEEP_ALIVE)
            .on_thread_start(move || started.send_modify(|count| *count += 1))
            .on_thread_stop(move || stopped.send_modify(|count| *count -= 1));
    }

    /// Returns whether the work finished before the deadline.
    pub(super) async fn wait(&self, deadline: Instant) -> bool {
        let mut thread_count = self.thread_count.subscribe();
        timeout_at(deadline, thread_count.wait_for(|count| *count <= 1)).await.is_ok()
    }
}
