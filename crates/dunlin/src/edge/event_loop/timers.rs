//! Connection deadlines. Each slot has at most one valid entry in the shard's timer wheel.

use dunlin_wire::Millis;

use super::super::SlotKey;
use super::super::net::Net;
use super::super::wheel::{TICK_MS, Tick, Wheel};
use super::{EventLoop, PACKET_BUDGET, Turn};
use crate::session::CloseReason;

/// Timers run per turn.
pub(super) const TIMERS_MAX: usize = 256;

impl<N: Net> EventLoop<N> {
    pub(super) fn run_timers(&mut self, now: Millis) -> Turn {
        self.budget = PACKET_BUDGET;
        let tick = Tick::try_from(now.0 / TICK_MS).unwrap_or(Tick::MAX);
        self.wheel.advance(tick, &mut self.due_timers);
        let count = self.due_timers.len().min(TIMERS_MAX);
        for _ in 0..count {
            let Some((index, at)) = self.due_timers.pop_front() else { break };
            self.run_timer(index, at, now);
        }
        if self.due_timers.is_empty() {
            self.due_timers.shrink_to(64);
        }
        if count > 0 { Turn::Done } else { Turn::Idle }
    }

    /// Runs the timer for slot `index`, unless the entry is stale because the timer was rescheduled.
    fn run_timer(&mut self, index: u32, at: Tick, now: Millis) {
        match self.table.timer_mut(index) {
            Some(timer) if *timer == at => *timer = 0,
            _ => return,
        }

        let write_timeout_ms = self.shard.app.gate.write_timeout_ms;
        let Some(key) = self.table.key_at(index) else { return };
        if self.is_overdue(key, now) && !self.catch_up(key, now) {
            return self.schedule_timer(key, now.0);
        }

        let Some(slot) = self.table.get_mut(key) else { return };
        let write_deadline = slot.write_deadline(write_timeout_ms);
        let mut next = write_deadline;
        let is_stalled = write_deadline.is_some_and(|deadline| now >= deadline);
        self.run_agent(key, now, |agent, ctx| {
            if is_stalled {
                agent.abort(&CloseReason::TooSlow, ctx);
            } else {
                let wanted = agent.handle_tick(ctx);
                next = Some(next.map_or(wanted, |deadline| deadline.min(wanted)));
            }
        });

        if let Some(next) = next {
            self.schedule_timer(key, next.0);
        }
    }

    pub(super) fn probe(&mut self, key: SlotKey, now: Millis) {
        let is_overdue = self.table.get_mut(key).is_some_and(|slot| slot.agent.has_missed_ping(now));
        if !is_overdue || self.catch_up(key, now) {
            self.run_agent(key, now, |agent, ctx| agent.probe(ctx));
        }
    }

    /// Whether the connection is about to hit its heartbeat timeout or its write timeout.
    fn is_overdue(&mut self, key: SlotKey, now: Millis) -> bool {
        let gate = &self.shard.app.gate;
        self.table.get_mut(key).is_some_and(|slot| {
            slot.write_deadline(gate.write_timeout_ms).is_some_and(|deadline| now >= deadline)
                || slot.agent.is_silent(now, gate.heartbeat_interval_ms)
        })
    }

    /// Writes and reads a connection once, because its socket may be ready while its event is still queued
    /// behind others. Returns `false` if there is more to read.
    fn catch_up(&mut self, key: SlotKey, now: Millis) -> bool {
        self.write_unsent(key, now);
        self.read([key], now);
        self.table.get_mut(key).is_none_or(|slot| !slot.is_read_queued)
    }

    /// Ensures that the connection's timer fires at `deadline_ms` or earlier.
    pub(super) fn schedule_timer(&mut self, key: SlotKey, deadline_ms: u64) {
        let tick = Wheel::tick_after(deadline_ms);
        if self.table.get_mut(key).is_none() {
            return;
        }
        if let Some(timer) = self.table.timer_mut(key.index)
            && (*timer == 0 || tick < *timer)
        {
            *timer = self.wheel.arm(key.index, tick);
        }
    }
}
