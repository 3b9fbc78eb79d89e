//! The threads on which rooms and serial services run. However long they compute, shards, links between nodes and health checks have their own.
//!
//! Tasks, sockets and timers that a room creates belong to the runtime of these threads. A program may use
//! them after its node has gone, so that runtime lives as long as the application's.

use std::io;
use std::time::Duration;

use dunlin_net::LogLimit;
use metrics::counter;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::service::Tasks;

/// Time between two checks whether a thread is free.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The threads are blocked when an empty task has waited for them this long. It is the unit of their metric.
const BLOCKED_TIME: Duration = Duration::from_secs(1);
/// Time for which the end of the application's runtime waits for these threads: enough for a write in
/// `spawn_blocking`, while a handler that hangs does not prevent the exit.
const END_TIME: Duration = Duration::from_secs(2);

/// The threads of a node.
pub(super) struct RoomThreads {
    runtime: Option<Runtime>,
    /// The runtime that keeps the threads when this is dropped; `None` if they end then.
    next_owner: Option<Handle>,
    watch: JoinHandle<()>,
}

/// The threads of a node that was dropped. They end with the task that owns this.
struct KeptThreads(Option<Runtime>);

impl RoomThreads {
    /// Starts the threads for the rooms and serial services among these tasks. The current runtime watches them.
    pub(super) fn start(count: usize, end_with_node: bool, tasks: &Tasks) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(count)
            .thread_name("dunlin-room")
            .enable_all()
            .build()?;
        tasks.set_room_runtime(runtime.handle().clone());
        let watch = tokio::spawn(watch(runtime.handle().clone(), count, tasks.clone()));
        Ok(Self { runtime: Some(runtime), next_owner: (!end_with_node).then(Handle::current), watch })
    }
}

impl Drop for RoomThreads {
    fn drop(&mut self) {
        self.watch.abort();
        let Some(owner) = &self.next_owner else {
            // Dropping the runtime would block, which panics inside a task.
            return self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
        };
        let kept = KeptThreads(self.runtime.take());
        owner.spawn(async move {
            let _kept = kept;
            std::future::pending::<()>().await;
        });
    }
}

impl Drop for KeptThreads {
    fn drop(&mut self) {
        // tokio lets no thread of a runtime wait for another runtime.
        std::thread::scope(|scope| {
            let end = || self.0.take().into_iter().for_each(|runtime| runtime.shutdown_timeout(END_TIME));
            std::thread::Builder::new().spawn_scoped(scope, end).ok();
        });
        // It is still here if no thread could be started.
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Reports the times in which no thread is free. A tick or a call reports its own time only when it has ended.
async fn watch(runtime: Handle, threads: usize, tasks: Tasks) {
    let (blocked_seconds, lines) =
        (counter!("dunlin_room_threads_blocked_seconds_total"), LogLimit::<10>::default());
    loop {
        sleep(CHECK_INTERVAL).await;
        let (mut check, mut seconds) = (runtime.spawn(async {}), 0_u64);
        while timeout(BLOCKED_TIME, &mut check).await.is_err() {
            seconds += 1;
            blocked_seconds.increment(1);
            tasks.set_room_threads_blocked(true);
            if lines.admit().is_some() {
                tracing::warn!(
                    threads,
                    seconds,
                    "ticks or handlers block all threads of rooms, so other rooms cannot run, open or move"
                );
            }
        }
        tasks.set_room_threads_blocked(false);
    }
}
