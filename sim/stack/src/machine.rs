//! A tokio runtime with a paused clock that runs only when the simulation steps it.

use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{Instant, advance, sleep_until};

use crate::trace;

/// Resolution of tokio's timers, and the shortest step of the simulation.
pub(crate) const STEP: Duration = Duration::from_millis(1);

/// The longest time between two steps of a machine. Its timers are late by that much at most.
pub(crate) const LAG_MAX: Duration = Duration::from_millis(25);

/// A process. Dropping it ends its tasks, as a crash does.
pub(crate) struct Machine {
    runtime: Runtime,
    /// Reading of its own clock at `stepped_at`.
    clock: Instant,
    /// Simulated time of the last step.
    stepped_at: Duration,
}

impl Machine {
    pub(crate) fn new(now: Duration) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without IO needs no resources of the system");
        let clock = runtime.block_on(async { Instant::now() });
        Self { runtime, clock, stepped_at: now }
    }

    pub(crate) fn handle(&self) -> &Handle {
        self.runtime.handle()
    }

    /// Whether another machine has woken one of its tasks.
    pub(crate) fn is_woken(&self) -> bool {
        self.runtime.metrics().global_queue_depth() > 0
    }

    /// Time since its last step.
    pub(crate) fn lag(&self, now: Duration) -> Duration {
        now - self.stepped_at
    }

    /// Steps the machine if it has input or its timers are late. The trace records that under `name`.
    pub(crate) fn step_if_due(&mut self, now: Duration, name: &'static str) {
        if self.lag(now) >= LAG_MAX || self.is_woken() {
            trace::enter(now, name);
            self.step(now);
        }
    }

    /// Sets the clock to `now` in one jump, and runs all tasks until they wait.
    pub(crate) fn step(&mut self, now: Duration) {
        let lag = self.lag(now);
        self.clock += lag;
        self.stepped_at = now;
        self.runtime.block_on(async {
            advance(lag.saturating_sub(STEP)).await;
            // A paused clock advances by itself only when no task can run.
            sleep_until(self.clock).await;
        });
    }
}
