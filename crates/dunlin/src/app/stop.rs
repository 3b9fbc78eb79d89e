//! Graceful shutdown: its steps, and how they divide `stop_timeout`.
//!
//! | step | share of the remaining time |
//! |---|---|
//! | notify other nodes, move rooms, finish forwarded calls | see `cluster/stop.rs` |
//! | move late rooms, such as channels | the same; after a quarter, this overlaps the next three steps |
//! | keep serving new clients for the rest of `stop_delay` | at most the first half of `stop_timeout` |
//! | run `before_shutdown` hooks; end and save remaining rooms | half; slow work overlaps the next step |
//! | disconnect clients, move their sessions, finish running calls | all |
//! | run [`Node::before_leaving`](super::Node::before_leaving) work | all, and at least a second |
//! | wait for handlers' `spawn_blocking` work | half; slow work overlaps the next steps |
//! | wait for members to follow moved rooms; leave the cluster | all, with separate timeouts |
//! | run `shutdown` hooks | all, and at least a fifth of `stop_timeout` |
//! | finish the `spawn_blocking` work | all, and at least a second |
//!
//! Invariants: no step starves a later one; the node leaves the cluster after its rooms end, or at the
//! deadline.

use std::fmt;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{join_all, maybe_done};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::runtimes::Runtimes;
use crate::context::{AppContext, deadline_in};
use crate::service::{AppParts, BoxFuture, Lifecycle, Losses};

/// The extra time that shards get past the deadline, and the minimum time for the steps after them.
const GRACE_TIME: Duration = Duration::from_secs(1);

/// The outcome of a graceful shutdown. `Display` lists what was lost, and the log has the details.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stopped {
    /// Whether nothing was lost: running calls finished, rooms moved or were saved as configured, their
    /// members followed them, every movable session moved, and all hooks succeeded.
    pub is_clean: bool,
    losses: Losses,
}

impl fmt::Display for Stopped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.losses, f)
    }
}

/// Work that runs just before the node leaves its cluster.
pub(super) type LastWork = Mutex<Vec<BoxFuture<'static, ()>>>;

/// Shutdown progress. It stays locked while it runs, so a second shutdown waits, or resumes a dropped one.
pub(super) struct Ending {
    lifecycle: Lifecycle,
    shards: Vec<oneshot::Receiver<()>>,
    are_hooks_run: bool,
    stopped: Option<Stopped>,
}

impl Ending {
    pub(super) const fn new(lifecycle: Lifecycle, shards: Vec<oneshot::Receiver<()>>) -> Self {
        Self { lifecycle, shards, are_hooks_run: false, stopped: None }
    }

    /// Runs the remaining steps.
    pub(super) async fn run(
        &mut self,
        app: &AppContext,
        last_work: &LastWork,
        runtimes: &Runtimes,
        stop_timeout: Duration,
    ) -> Stopped {
        if let Some(stopped) = self.stopped {
            return stopped;
        }
        let deadline = deadline_in(stop_timeout);
        let parts = self.lifecycle.parts().clone();
        let serves_until = app.stop_delay().map(|delay| deadline_in(delay.min(stop_timeout / 2)));
        parts.losses.begin_stop();
        let end_rooms_and_clients = async {
            if let Some(serves_until) = serves_until {
                sleep_until(serves_until).await;
            }
            self.end_rooms_and_clients(app, &parts, deadline).await;
        };
        drain(app, deadline, Box::pin(end_rooms_and_clients)).await;

        // This closes the ports whose requests would keep starting blocking work.
        let work = join_all(std::mem::take(&mut *last_work.lock()));
        timeout_at(deadline.max(deadline_in(GRACE_TIME)), work).await.ok();

        // A hook may close the file that such work writes. But the work may also run until a hook stops it.
        runtimes.await_blocking_work(halfway_to(deadline)).await;

        #[cfg(feature = "cluster")]
        if let Some(cluster) = crate::cluster::ClusterHub::of(app) {
            cluster.leave(deadline).await;
        }
        let hooks_deadline = deadline.max(deadline_in(GRACE_TIME.max(stop_timeout / 5)));
        self.run_shutdown_hooks(hooks_deadline).await;
        self.lifecycle.shutdown(hooks_deadline).await;
        finish_blocking_work(runtimes, &parts, deadline).await;

        let losses = parts.losses.get();
        *self.stopped.insert(Stopped { is_clean: losses == Losses::default(), losses })
    }

    async fn end_rooms_and_clients(&mut self, app: &AppContext, parts: &AppParts, deadline: Instant) {
        let Self { lifecycle, shards, are_hooks_run, .. } = self;
        let mut hooks = pin!(maybe_done(async {
            if !std::mem::replace(are_hooks_run, true) {
                lifecycle.before_shutdown(deadline).await;
                parts.report_open_rooms();
                // In a cluster, the other nodes share these leases, so only a standalone node releases them.
                if let Some(storage) = parts.rooms.storage.as_ref()
                    && app.room_cluster.get().is_none()
                {
                    storage.release_all().await;
                }
            }
        }));

        // Clients are still connected, so they receive what hooks and rooms push.
        timeout_at(halfway_to(deadline), &mut hooks).await.ok();
        for inbox in &app.inboxes {
            inbox.stop(deadline);
        }
        tokio::join!(hooks, await_shards(shards, parts, deadline));
    }

    /// Warns early enough that a supervisor hasn't killed the process yet.
    async fn run_shutdown_hooks(&mut self, deadline: Instant) {
        let mut hooks = pin!(self.lifecycle.run_shutdown_hooks(deadline));
        let patience = deadline.saturating_duration_since(Instant::now()) / 4 * 3;
        if timeout(patience, &mut hooks).await.is_ok() {
            return;
        }

        tracing::warn!(
            "shutdown hooks have used most of their time; the tasks that handlers have spawned keep running, \
             so a hook must not wait for them to be canceled"
        );
        hooks.await;
    }
}

async fn finish_blocking_work(runtimes: &Runtimes, parts: &AppParts, deadline: Instant) {
    if !runtimes.await_blocking_work(deadline.max(deadline_in(GRACE_TIME))).await {
        tracing::error!("a handler's `spawn_blocking` work did not finish within `stop_timeout`");
        parts.losses.count(|losses| losses.tasks += 1);
    }
}

/// Moves this node's work to other nodes, if it has any, and runs `next_steps`.
#[cfg_attr(not(feature = "cluster"), expect(unused_variables, reason = "there are no other nodes"))]
async fn drain(app: &AppContext, deadline: Instant, next_steps: BoxFuture<'_, ()>) {
    #[cfg(feature = "cluster")]
    if let Some(cluster) = crate::cluster::ClusterHub::of(app) {
        return cluster.drain(deadline, next_steps).await;
    }
    next_steps.await;
}

fn halfway_to(deadline: Instant) -> Instant {
    deadline_in(deadline.saturating_duration_since(Instant::now()) / 2)
}

/// Waits for the shards to exit, for at most [`GRACE_TIME`] past their deadline.
async fn await_shards(shards: &mut Vec<oneshot::Receiver<()>>, parts: &AppParts, deadline: Instant) {
    let patience = deadline_in(deadline.saturating_duration_since(Instant::now()) + GRACE_TIME);
    while let Some(shard) = shards.last_mut() {
        let ended = timeout_at(patience, shard).await;
        if ended.is_err() {
            tracing::error!("a shard did not shut down: a handler is blocking its thread");
        }
        // If the shard panicked, the panic hook has already logged it.
        if !matches!(ended, Ok(Ok(()))) {
            parts.losses.count(|losses| losses.tasks += 1);
        }
        shards.pop();
    }
}
