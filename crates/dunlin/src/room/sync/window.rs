//! Flow control for one member: the pushes that it has not acknowledged. Times are milliseconds of the room's clock.
//!
//! Invariant: a full window gets no entry, so it has at most one for each round of [`ACK_WAIT_MS`].

use std::collections::VecDeque;

use crate::room::limits::{ACK_WAIT_MS, PROBE_WAIT_MS, RECENT_PUSH_MS, WINDOW_LEN};

/// The unacknowledged pushes of one member.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// Time and length of each unacknowledged push with parts, oldest first.
    pushes: VecDeque<(u64, usize)>,
    /// Sum of their lengths.
    len: usize,
    /// Time of the last push of any kind.
    last: u64,
    /// Time of the last push without parts.
    probed: u64,
}

impl Window {
    /// Time of the last push of any kind.
    pub(super) const fn last(&self) -> u64 {
        self.last
    }

    /// Whether the member has to acknowledge before it gets more parts.
    pub(super) fn is_full(&self, now: u64) -> bool {
        self.len > WINDOW_LEN || self.pushes.front().is_some_and(|(time, _)| time + ACK_WAIT_MS <= now)
    }

    /// Whether a push that is no longer recent lacks its acknowledgement.
    pub(super) fn may_have_lost(&self, now: u64) -> bool {
        self.pushes.front().is_some_and(|(time, _)| time + RECENT_PUSH_MS <= now)
    }

    /// When a push without parts is due; `None` if all is acknowledged.
    pub(super) fn probe_due(&self) -> Option<u64> {
        self.pushes.front().map(|(time, _)| self.probed.max(*time) + PROBE_WAIT_MS)
    }

    pub(super) fn handle_push(&mut self, time: u64, len: usize) {
        self.pushes.push_back((time, len));
        self.len += len;
        self.last = time;
    }

    /// Records a push without parts. Its acknowledgement covers the earlier pushes, so it needs no entry.
    pub(super) fn handle_probe(&mut self, time: u64) {
        (self.probed, self.last) = (time, time);
    }

    /// The client has applied all pushes up to this time. A time after the last push is that of another room, and is ignored.
    pub(super) fn handle_ack(&mut self, time: u64) {
        if time <= self.last {
            let count = self.pushes.partition_point(|(sent, _)| *sent <= time);
            self.len -= self.pushes.drain(..count).map(|(_, len)| len).sum::<usize>();
        }
    }

    /// Forgets all pushes, because the client cannot apply them and will never acknowledge them.
    pub(super) fn clear(&mut self) {
        self.handle_ack(self.last);
    }
}
