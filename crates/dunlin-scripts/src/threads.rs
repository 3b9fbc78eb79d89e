//! Keeps a script from stalling other work. The engine checks its time only every 10,000 jumps and calls, so
//! a loop around a slow built-in can hold its thread for many seconds.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::{Handle, RuntimeFlavor};

/// The worker threads that are running a script. Nodes in one process share it, which only overestimates.
static BUSY_WORKERS: AtomicUsize = AtomicUsize::new(0);

struct BusyWorker;

impl Drop for BusyWorker {
    fn drop(&mut self) {
        BUSY_WORKERS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Runs `work` on this thread, and makes sure that one of the runtime's workers stays free of scripts. Only
/// the last free worker pays for handing its tasks to another thread, which the pool's spare thread makes
/// rare.
pub(crate) fn isolate<T>(work: impl FnOnce() -> T) -> T {
    let runtime = Handle::try_current().ok();
    let Some(runtime) = runtime.filter(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
    else {
        return work();
    };
    let (others, busy) = (BUSY_WORKERS.fetch_add(1, Ordering::Relaxed), BusyWorker);
    if others + 1 < runtime.metrics().num_workers() {
        return work();
    }
    drop(busy);
    tokio::task::block_in_place(work)
}

/// Applies [`isolate`] to each poll.
pub(crate) async fn isolated<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    poll_fn(|context| isolate(|| future.as_mut().poll(context))).await
}
