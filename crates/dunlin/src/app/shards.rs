//! [`Shards`]: tasks on the threads that serve the clients of a node.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::edge::Pulse;

/// Runs tasks on the threads that serve clients, in turn. A push of such a task often needs no other thread, and all cores share the tasks. Like a
/// handler, a task must not block. A blocked thread is skipped while another one is free.
#[derive(Debug, Clone, Default)]
pub struct Shards {
    runtimes: Arc<[ShardRuntime]>,
    spawned: Arc<AtomicUsize>,
}

/// The runtime of a shard's thread.
#[derive(Debug)]
pub(super) struct ShardRuntime {
    handle: Handle,
    pulse: Arc<Pulse>,
    /// Each task holds a sender. Nothing is sent.
    guests: mpsc::WeakSender<()>,
}

/// Keeps the runtime of a shard for the tasks of [`Shards`].
pub(super) struct Guests(mpsc::Sender<()>, mpsc::Receiver<()>);

impl Shards {
    pub(super) fn new(runtimes: Vec<ShardRuntime>) -> Self {
        Self { runtimes: runtimes.into(), spawned: Arc::default() }
    }

    /// Runs a task to its end, also if the node stops before. Without threads for clients, as in tests and after a stop, it runs on the current
    /// runtime.
    ///
    /// # Cancel safety
    ///
    /// The task continues if the future is dropped.
    pub async fn run(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let running = match self.next().and_then(|shard| Some((shard, shard.guests.upgrade()?))) {
            Some((shard, guest)) => shard.handle.spawn(async move {
                task.await;
                drop(guest);
            }),
            None => tokio::spawn(task),
        };
        // The hook has reported a panic.
        running.await.ok();
    }

    /// The next shard in turn that is not late, or any shard if all are.
    fn next(&self) -> Option<&ShardRuntime> {
        let first = self.spawned.fetch_add(1, Ordering::Relaxed).checked_rem(self.runtimes.len())?;
        let mut in_turn = self.runtimes.iter().cycle().skip(first).take(self.runtimes.len());
        in_turn.find(|shard| !shard.pulse.is_late()).or_else(|| self.runtimes.get(first))
    }
}

impl Guests {
    /// For the current runtime.
    pub(super) fn new(pulse: Arc<Pulse>) -> (Self, ShardRuntime) {
        let (sender, receiver) = mpsc::channel(1);
        let runtime = ShardRuntime { handle: Handle::current(), pulse, guests: sender.downgrade() };
        (Self(sender, receiver), runtime)
    }

    /// The end of the last task; `None` if none is left. No task is added after it.
    pub(super) fn close(self) -> Option<impl Future<Output = ()>> {
        let Self(sender, mut receiver) = self;
        drop(sender);
        (!receiver.is_closed()).then_some(async move { receiver.recv().await.unwrap_or_default() })
    }
}
