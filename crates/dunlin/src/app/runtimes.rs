//! The lifetime of the runtimes that run application code: the shards and the room threads. Link threads run
//! handlers on the application's own runtime.
//!
//! A task, socket or timer dies with the runtime on which it was created, even if a handler has put it in a
//! pool that the whole program shares. So these runtimes live as long as the one that started the node,
//! unless the application asks to end them with the node.
//!
//! Invariant: in a graceful shutdown, no runtime ends before the last shutdown hook has.

use std::time::Duration;

use tokio::runtime::{Handle, Runtime};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::blocking_work::BlockingWork;

/// How long the application's runtime waits for these on exit. That lets a write in `spawn_blocking` finish,
/// but doesn't let a hung handler prevent the exit.
const END_TIME: Duration = Duration::from_secs(2);

/// Owns a node's runtimes.
pub(super) struct Runtimes {
    /// These live at least as long as the node.
    slots: Vec<oneshot::Receiver<OwnedRuntime>>,
    /// The runtime that takes over on drop, or `None` to shut down then.
    next_owner: Option<Handle>,
    /// One for each shard.
    blocking_work: Vec<BlockingWork>,
}

/// Passes a runtime to [`Runtimes`] once the node has no more work of its own on it.
pub(super) struct RuntimeSlot(oneshot::Sender<OwnedRuntime>);

/// A runtime that can be dropped inside a task, where a plain one would panic.
struct OwnedRuntime(Option<Runtime>);

/// The runtimes of a dropped node. They shut down with the task that owns them.
struct Inherited(Vec<oneshot::Receiver<OwnedRuntime>>);

impl Runtimes {
    pub(super) fn new(end_with_node: bool) -> Self {
        Self {
            slots: Vec::new(),
            next_owner: if end_with_node { None } else { Some(Handle::current()) },
            blocking_work: Vec::new(),
        }
    }

    pub(super) fn slot(&mut self) -> RuntimeSlot {
        let (sender, receiver) = oneshot::channel();
        self.slots.push(receiver);
        RuntimeSlot(sender)
    }

    pub(super) fn add_blocking_work(&mut self) -> BlockingWork {
        let work = BlockingWork::default();
        self.blocking_work.push(work.clone());
        work
    }

    /// Returns whether the blocking work of all shards finished before the deadline.
    pub(super) async fn await_blocking_work(&self, deadline: Instant) -> bool {
        for work in &self.blocking_work {
            if !work.wait(deadline).await {
                return false;
            }
        }
        true
    }
}

impl RuntimeSlot {
    /// Shuts the runtime down if its lifetime is already over.
    pub(super) fn fill(self, runtime: Runtime) {
        self.0.send(OwnedRuntime(Some(runtime))).ok();
    }
}

impl Drop for Runtimes {
    fn drop(&mut self) {
        if self.slots.is_empty() {
            return;
        }
        let Some(owner) = self.next_owner.as_ref() else { return };
        let inherited = Inherited(std::mem::take(&mut self.slots));
        owner.spawn(async move {
            let _inherited = inherited;
            std::future::pending::<()>().await;
        });
    }
}

impl Drop for Inherited {
    fn drop(&mut self) {
        // tokio doesn't let a runtime thread wait for another runtime, so helper threads do it.
        std::thread::scope(|scope| {
            for runtime in take_idle(&mut self.0) {
                std::thread::Builder::new().spawn_scoped(scope, move || runtime.end()).ok();
            }
        });
    }
}

impl OwnedRuntime {
    fn end(mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_timeout(END_TIME);
        }
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Closes the slots, and returns the runtimes in them. A runtime that is still busy ends after its work.
fn take_idle(slots: &mut Vec<oneshot::Receiver<OwnedRuntime>>) -> Vec<OwnedRuntime> {
    slots.drain(..).filter_map(|mut slot| slot.try_recv().ok()).collect()
}
