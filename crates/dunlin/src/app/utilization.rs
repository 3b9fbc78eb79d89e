//! Samples the node's utilization on the watchdog's thread, and exposes it. Read next: `room/utilization`.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use super::{Node, Shards};
use crate::context::AppContext;
use crate::room::{DeclaredLimits, Interval, Utilization};
use crate::service::AppParts;

impl Node {
    /// Returns how much of its CPU and memory the node uses, and whether it is full. An in-process node
    /// measures nothing, and reports 0.
    #[must_use]
    pub fn utilization(&self) -> Utilization {
        self.services.rooms.monitor.utilization()
    }

    /// Replaces the node's measurements from now on, so that you can test how your game handles a full node.
    /// At 0.8 of either share, the node is full. At 0.9 of its memory, saved rooms wait in their store.
    pub fn simulate_utilization(&self, cpu: f64, memory: f64) {
        self.services.rooms.monitor.simulate(cpu, memory);
    }

    /// Gives an in-process node one sample, as if it had one core and its ticks needed the share `needed` of
    /// that core. Call it four times a second.
    #[doc(hidden)] // Hidden because only dunlin's own simulation and tests use it.
    pub fn simulate_ticks(&self, elapsed: Duration, needed: f64) {
        self.services.rooms.monitor.simulate_ticks(elapsed, needed);
    }
}

pub(super) struct Sampler {
    /// They start after the watchdog.
    shards: Arc<OnceLock<Shards>>,
    sampled_at: Instant,
    shards_busy: Duration,
}

impl Sampler {
    pub(super) fn start(app: &AppContext, parts: &AppParts, shards: Arc<OnceLock<Shards>>) -> Self {
        parts
            .rooms
            .monitor
            .start_measuring(DeclaredLimits { cores: app.gate.cores, memory: app.gate.memory });
        Self { shards, sampled_at: Instant::now(), shards_busy: Duration::ZERO }
    }

    pub(super) fn sample(&mut self, parts: &AppParts, blocked_threads: usize) {
        let Some(app) = parts.groups().app().upgrade() else { return };
        let now = Instant::now();
        let shards_busy = self.shards.get().map_or(Duration::ZERO, Shards::busy_time);
        let sessions = app.stats.sessions_opened.get().saturating_sub(app.stats.sessions_closed.get());

        parts.rooms.monitor.sample(&Interval {
            elapsed: now - self.sampled_at,
            room_threads: parts.tasks.room_runtime().map_or(0, |runtime| runtime.metrics().num_workers()),
            shards: app.inboxes.len(),
            shards_busy: shards_busy.saturating_sub(self.shards_busy),
            blocked_threads,
            sessions: sessions.try_into().unwrap_or_default(),
            children: parts.rooms.external_usage(),
        });
        self.sampled_at = now;
        self.shards_busy = shards_busy;
    }
}
