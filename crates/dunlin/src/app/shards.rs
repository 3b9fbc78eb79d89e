//! [`Shards`]: runs tasks on the threads that serve a node's clients.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::edge::Pulse;

/// Runs tasks round-robin on the threads that serve clients. This spreads them over all cores, and their
/// pushes often stay on one thread. Like handlers, tasks must not block. Blocked threads are skipped while
/// any is free.
#[derive(Debug, Clone, Default)]
pub struct Shards {
    runtimes: Arc<[ShardRuntime]>,
    spawned: Arc<AtomicUsize>,
}

#[derive(Debug)]
pub(super) struct ShardRuntime {
    handle: Handle,
    pulse: Arc<Pulse>,
    /// Counts the running tasks: each owns a sender, and nothing is ever sent.
    guests: mpsc::WeakSender<()>,
}

/// Keeps a shard's runtime alive for the tasks that [`Shards`] spawned on it.
pub(super) struct Guests(mpsc::Sender<()>, mpsc::Receiver<()>);

impl Shards {
    pub(super) fn new(runtimes: Vec<ShardRuntime>) -> Self {
        Self { runtimes: runtimes.into(), spawned: Arc::default() }
    }

    /// Runs a task to completion, even if the node shuts down first. If there are no client threads, as in
    /// tests or after a shutdown, the task runs on the current runtime.
    ///
    /// # Cancel safety
    ///
    /// The task keeps running if you drop the future.
    pub async fn run(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let running = match self.next().and_then(|shard| Some((shard, shard.guests.upgrade()?))) {
            Some((shard, guest)) => shard.handle.spawn(async move {
                task.await;
                drop(guest);
            }),
            None => tokio::spawn(task),
        };
        // The panic hook has already reported any panic.
        running.await.ok();
    }

    /// The wall-clock time that all shards have spent working since they started.
    pub(super) fn busy_time(&self) -> Duration {
        self.runtimes.iter().map(|shard| shard.handle.metrics().worker_total_busy_duration(0)).sum()
    }

    /// Picks the next shard that hasn't missed a beat, or simply the next one if all have.
    fn next(&self) -> Option<&ShardRuntime> {
        let first = self.spawned.fetch_add(1, Ordering::Relaxed).checked_rem(self.runtimes.len())?;
        let mut in_turn = self.runtimes.iter().cycle().skip(first).take(self.runtimes.len());
        in_turn.find(|shard| !shard.pulse.is_late()).or_else(|| self.runtimes.get(first))
    }
}

impl Guests {
    /// Must be called on the shard's runtime.
    pub(super) fn new(pulse: Arc<Pulse>) -> (Self, ShardRuntime) {
        let (sender, receiver) = mpsc::channel(1);
        let runtime = ShardRuntime { handle: Handle::current(), pulse, guests: sender.downgrade() };
        (Self(sender, receiver), runtime)
    }

    /// Returns a future that waits for the last task, or `None` if none is left. No task can be added after
    /// that.
    pub(super) fn close(self) -> Option<impl Future<Output = ()>> {
        let Self(sender, mut receiver) = self;
        drop(sender);
        if receiver.is_closed() {
            return None;
        }
        Some(async move { receiver.recv().await.unwrap_or_default() })
    }
}
