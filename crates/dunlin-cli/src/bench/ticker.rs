//! Drives a schedule: a thread wakes each client when its next request is due.
//!
//! This is a thread rather than a task because the runtime's timers round up to the next millisecond, which
//! is longer than many responses take. The thread's own delay is included in the measured latencies.

use std::sync::Weak;
use std::thread::{Builder, JoinHandle, sleep};
use std::time::Duration;

use anyhow::{Context, Result};

use super::load::Load;

/// Maximum sleep duration, so that the thread promptly notices the end of the run.
const NAP_MAX: Duration = Duration::from_millis(100);

/// Starts the thread. It notifies clients when their requests are due, and all clients at the end of the run.
/// It ends early if the load is dropped.
pub(super) fn start(load: Weak<Load>) -> Result<JoinHandle<()>> {
    Builder::new().name("ticker".to_owned()).spawn(move || tick(&load)).context("cannot start a thread")
}

/// Wakes each client when its call is due, and all of them at the end of the run.
fn tick(load: &Weak<Load>) {
    let mut n = 0;
    while let Some(load) = load.upgrade() {
        let end = load.end();
        let next = match load.plan.schedule {
            Some(schedule) => schedule.at(n).min(end),
            None => end,
        };

        let left = next.saturating_sub(load.begin.elapsed());
        if !left.is_zero() {
            drop(load);
            sleep(left.min(NAP_MAX));
            continue;
        }

        if next == end {
            for call in &load.calls {
                call.notify_one();
            }
            return;
        }
        if let Some(schedule) = load.plan.schedule
            && let Some(call) = load.calls.get(schedule.client(n))
        {
            call.notify_one();
        }
        n += 1;
    }
}
