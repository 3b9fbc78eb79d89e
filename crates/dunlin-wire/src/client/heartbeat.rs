//! Client heartbeats: scheduling, server liveness and round-trip time.

use crate::time::Millis;

/// Timestamps of the latest data and heartbeats.
#[derive(Debug)]
pub(super) struct Heartbeat {
    /// `None` if the server uses no heartbeats.
    interval_ms: Option<u64>,
    last_life: Millis,
    next_at: Millis,
    waiting_since: Option<Millis>,
    round_trip_ms: Option<u64>,
}

impl Heartbeat {
    pub(super) const fn new(now: Millis) -> Self {
        Self { interval_ms: None, last_life: now, next_at: now, waiting_since: None, round_trip_ms: None }
    }

    /// Sets the interval from the server's handshake.
    pub(super) fn start(&mut self, now: Millis, interval_s: Option<u32>) {
        self.interval_ms = interval_s.map(|seconds| u64::from(seconds) * 1000);
        self.next_at = now.plus(self.period_ms());
    }

    /// Three quarters of the interval, so that the client's heartbeat and its response precede the server's
    /// own heartbeat, and the client does not confuse the two.
    fn period_ms(&self) -> u64 {
        self.interval_ms.map_or(0, |interval_ms| interval_ms / 4 * 3)
    }

    /// When the next heartbeat is due, or the server counts as dead.
    pub(super) fn deadline(&self) -> Option<Millis> {
        let interval_ms = self.interval_ms?;
        let dead_at = self.last_life.plus(interval_ms.saturating_mul(2)).plus(1);
        Some(self.next_at.min(dead_at))
    }

    /// Time since the last data, if it exceeds two intervals.
    pub(super) fn silent_ms(&self, now: Millis) -> Option<u64> {
        let silent_ms = now.since(self.last_life);
        let is_dead = silent_ms > self.interval_ms?.saturating_mul(2);
        if is_dead { Some(silent_ms) } else { None }
    }

    /// Whether a heartbeat is due. If so, the caller has to send it.
    pub(super) fn take_due(&mut self, now: Millis) -> bool {
        if self.interval_ms.is_none() || now < self.next_at {
            return false;
        }
        self.handle_sent(now);
        true
    }

    /// Records that a heartbeat is sent now. The next one is due after a period.
    pub(super) fn handle_sent(&mut self, now: Millis) {
        self.next_at = now.plus(self.period_ms());
        self.waiting_since = Some(now);
    }

    /// Records a heartbeat from the server. If the client has one outstanding, this is its response.
    pub(super) fn handle_heartbeat(&mut self, now: Millis) {
        if let Some(sent_at) = self.waiting_since.take() {
            self.round_trip_ms = Some(now.since(sent_at));
        }
    }

    /// Records any packet from the server.
    pub(super) const fn handle_life(&mut self, now: Millis) {
        self.last_life = now;
    }

    pub(super) const fn is_awaited(&self) -> bool {
        self.waiting_since.is_some()
    }

    pub(super) const fn round_trip_ms(&self) -> Option<u64> {
        self.round_trip_ms
    }
}
