//! The thread pool for rooms and serial services, so that they can't stall shards, links or health checks.
//! `runtimes.rs` decides how long it lives.

use std::io;

use dunlin_net::LogLimit;
use metrics::{Counter, counter};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use crate::edge::Pulse;
use crate::service::Tasks;

#[derive(Clone, Copy)]
pub(super) struct PoolSize {
    pub(super) threads: usize,
    /// Each thread's stack in bytes, if it isn't the default.
    pub(super) stack: Option<usize>,
}

/// Starts the pool and makes `tasks` run rooms and serial services on it.
pub(super) fn start_room_threads(size: PoolSize, tasks: &Tasks) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(size.threads).thread_name("dunlin-room").enable_all();
    if let Some(stack) = size.stack {
        builder.thread_stack_size(stack);
    }

    let runtime = builder.build()?;
    tasks.set_room_runtime(runtime.handle().clone());
    Ok(runtime)
}

/// Reports periods without a free thread. A tick or call reports its own duration only after it finishes.
pub(super) struct PoolWatch {
    /// An empty task, and the number of checks at which it was still waiting.
    probe: Option<(JoinHandle<()>, u32)>,
    blocked_seconds: Counter,
    lines: LogLimit<10>,
    runtime: Handle,
}

impl PoolWatch {
    pub(super) fn new(runtime: Handle) -> Self {
        let blocked_seconds = counter!("dunlin_room_threads_blocked_seconds_total");
        Self { probe: None, blocked_seconds, lines: LogLimit::default(), runtime }
    }

    /// Returns whether the pool has had no free thread for at least a second.
    pub(super) fn check(&mut self) -> bool {
        let checks = match &mut self.probe {
            Some((task, checks)) if !task.is_finished() => checks,
            _ => {
                self.probe =
                    if is_parked(&self.runtime) { None } else { Some((self.runtime.spawn(async {}), 0)) };
                return false;
            }
        };

        *checks += 1;
        let seconds = *checks / Pulse::CHECKS_PER_SECOND;
        if checks.is_multiple_of(Pulse::CHECKS_PER_SECOND) {
            self.blocked_seconds.increment(1);
            if self.lines.admit().is_some() {
                tracing::warn!(
                    threads = self.runtime.metrics().num_workers(),
                    seconds,
                    "ticks or handlers are blocking all room threads, so other rooms cannot run, open or \
                     move"
                );
            }
        }
        seconds > 0
    }
}

/// Whether all workers are waiting for work, so that a probe would wake one for nothing.
fn is_parked(runtime: &Handle) -> bool {
    let metrics = runtime.metrics();
    (0..metrics.num_workers()).all(|worker| metrics.worker_park_unpark_count(worker) % 2 == 1)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_pool_is_blocked_after_a_second_of_checks_and_an_idle_one_is_not_woken() {
        let pool = Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let (mut watch, barrier) = (PoolWatch::new(pool.handle().clone()), Arc::new(Barrier::new(2)));
        let shared = barrier.clone();
        pool.spawn(async move { [shared.wait(), shared.wait()] });
        barrier.wait();
        let checks = [(); 6].map(|()| watch.check());
        barrier.wait();
        assert_eq!(checks, [false, false, false, false, true, true]);

        while watch.check() || watch.probe.is_some() {
            std::thread::sleep(Duration::from_millis(1));
        }
        assert_eq!(pool.metrics().num_alive_tasks(), 0);
    }
}
