//! What the member's task does on each tick: it advances the driver, and starts its periodic work.

use std::sync::atomic::Ordering;

use tokio::time::Instant;

use super::Runner;
use crate::driver::{Stall, leads};
use crate::machine::{Machine, Observer as _};
use crate::node::state::Health;

impl<M: Machine> Runner<M> {
    pub(super) fn run_due_ticks(&mut self) {
        for _ in 0..self.ticks.poll_due(Instant::now()) {
            self.handle_tick();
        }
    }

    fn handle_tick(&mut self) {
        if let Some((changes, until)) = self.early_change.take() {
            self.pass_to_driver(changes, Some(until));
        }
        self.driver.handle_tick();
        self.publish_stall();

        let is_wanted =
            self.driver.take_snapshot_wanted() || (self.is_disk_full() && self.schedule.makes_room());
        self.snapshot_if_due(is_wanted);

        let applied = self.driver.applied();
        let stands_still = self.unapplied_len > 0 && applied == self.applied_at_tick;
        self.applied_at_tick = applied;
        if leads(&self.driver.status()) {
            self.lead(stands_still);
        }

        self.publish_state();
    }

    /// Runs the leader's duties. The applier `stands_still` if it has made no progress since the last tick.
    fn lead(&mut self, stands_still: bool) {
        let is_full = self.is_disk_full();
        self.driver.hand_over_if_stalled(is_full);

        // The observer decides by the machine's state, so it waits while entries can't be written or applied.
        let can_write = !is_full && self.stall != Some(Stall::Disk);
        if can_write && !stands_still {
            for command in self.shared.observer.poll_commands() {
                self.driver.handle_unattended(command);
            }
        }

        // A group without an identity may include other implementations, which only understand their own
        // entries.
        if can_write && self.shared.group.load(Ordering::Relaxed) != 0 {
            self.driver.record_acknowledged();
        }

        self.promote();
    }

    const fn is_disk_full(&self) -> bool {
        matches!(self.health, Health::DiskFull(_))
    }
}
