//! Per-member flow control: a window of unacknowledged pushes.
//! Invariant: nothing is added to a full window, so [`WINDOW_LEN`] bounds its entries.

use std::collections::VecDeque;

use crate::room::limits::{ACK_WAIT_MS, PROBE_WAIT_MS, WINDOW_LEN};

#[derive(Debug, Default)]
pub(super) struct Window {
    /// The time and length of each unacknowledged push with parts, oldest first.
    pushes: VecDeque<(u64, usize)>,
    /// The time of the first one. Every round reads it, which would be a cache miss in `pushes`.
    oldest: Option<u64>,
    /// Sum of their lengths.
    len: usize,
    /// Time of the last push of any kind.
    last: u64,
    /// The time of the last probe, a push without parts.
    probed: u64,
    /// When the member last returned. It couldn't acknowledge while it was away, so the wait restarts there.
    returned: u64,
}

impl Window {
    pub(super) const fn last(&self) -> u64 {
        self.last
    }

    /// Whether the member must acknowledge before it receives more parts.
    pub(super) fn is_full(&self, now: u64) -> bool {
        self.len > WINDOW_LEN || self.oldest.is_some_and(|time| time.max(self.returned) + ACK_WAIT_MS <= now)
    }

    /// Whether any push with parts is unacknowledged.
    pub(super) fn may_have_lost(&self) -> bool {
        !self.pushes.is_empty()
    }

    /// Returns when a probe is due, or `None` if everything is acknowledged.
    pub(super) fn probe_due(&self) -> Option<u64> {
        self.oldest.map(|time| self.probed.max(time) + PROBE_WAIT_MS)
    }

    pub(super) fn handle_push(&mut self, time: u64, len: usize) {
        self.pushes.push_back((time, len));
        self.oldest.get_or_insert(time);
        self.len += len;
        self.last = time;
    }

    /// Records a probe. Acknowledging it covers the previous pushes, so it needs no entry of its own.
    pub(super) fn handle_probe(&mut self, time: u64) {
        self.probed = time;
        self.last = time;
    }

    pub(super) const fn handle_return(&mut self, time: u64) {
        self.returned = time;
    }

    /// Acknowledges all pushes up to `time`. Ignores a time after the last push: it is another room's.
    pub(super) fn handle_ack(&mut self, time: u64) {
        if time <= self.last {
            let count = self.pushes.partition_point(|(sent, _)| *sent <= time);
            self.len -= self.pushes.drain(..count).map(|(_, len)| len).sum::<usize>();
            self.oldest = self.pushes.front().map(|(time, _)| *time);
        }
    }

    /// Forgets all pushes, because the client cannot apply them and will never acknowledge them.
    pub(super) fn clear(&mut self) {
        self.handle_ack(self.last);
    }
}
