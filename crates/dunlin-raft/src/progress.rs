//! A leader's replication progress and flow control for one member.
//!
//! Independent of messages and of the log itself. Invariant: `matched < next`.

use dunlin_raftpb::LogIndex;
use std::collections::VecDeque;

#[cfg(test)]
mod tests;

/// How a leader sends entries to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProgressState {
    /// The leader does not know where the logs match, and sends one append at a time to find out.
    Probe,
    /// The logs match, and the leader pipelines appends without waiting for acknowledgments.
    Replicate,
    /// The member needs entries that the leader has compacted. The leader has sent a snapshot, and sends no
    /// entries until the member acknowledges it or the application reports the outcome.
    Snapshot {
        /// Index of the snapshot.
        index: LogIndex,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Progress {
    pub(crate) matched: u64,
    pub(crate) next: u64,
    /// The most recently sent commit index.
    commit_sent: u64,
    pub(crate) state: ProgressState,
    /// Whether anything was received from the member since the last quorum check.
    pub(crate) is_active: bool,
    /// Whether appends are paused until an acknowledgment or a heartbeat response arrives.
    is_waiting: bool,
    pub(crate) in_flight: InFlight,
}

impl Progress {
    pub(crate) const fn new(matched: u64, next: u64, limits: InFlightLimits) -> Self {
        Self {
            matched,
            next,
            commit_sent: 0,
            state: ProgressState::Probe,
            is_active: false,
            is_waiting: false,
            in_flight: InFlight::new(limits),
        }
    }

    fn enter(&mut self, state: ProgressState, next: u64) {
        self.state = state;
        self.next = next;
        self.is_waiting = false;
        self.in_flight.clear();
    }

    /// Starts probing for the point where the logs match. If a snapshot was in flight, probing starts after
    /// it.
    pub(crate) fn probe(&mut self) {
        let next = match self.state {
            ProgressState::Snapshot { index } => index.max(self.matched) + 1,
            ProgressState::Probe | ProgressState::Replicate => self.matched + 1,
        };
        self.enter(ProgressState::Probe, next);
        self.limit_commit_sent();
    }

    pub(crate) fn replicate(&mut self) {
        self.enter(ProgressState::Replicate, self.matched + 1);
    }

    pub(crate) fn await_snapshot(&mut self, index: LogIndex) {
        self.enter(ProgressState::Snapshot { index }, index + 1);
        self.commit_sent = index;
    }

    /// Records the snapshot outcome that the application reported. The next append waits until the member
    /// responds, since it may still be restoring the snapshot.
    pub(crate) fn handle_snapshot_sent(&mut self, has_arrived: bool) {
        if !has_arrived {
            self.state = ProgressState::Probe;
        }
        self.probe();
        self.is_waiting = true;
    }

    /// Records a sent append's entry count, size and commit index.
    pub(crate) fn handle_sent(&mut self, entry_count: u64, len: u64, commit: u64) {
        match self.state {
            ProgressState::Replicate => {
                if entry_count > 0 {
                    self.next += entry_count;
                    self.in_flight.add(self.next - 1, len);
                }
                self.is_waiting = self.in_flight.is_full();
            }
            ProgressState::Probe => self.is_waiting |= entry_count > 0,
            ProgressState::Snapshot { .. } => debug_assert!(false, "no appends while a snapshot is sent"),
        }
        self.commit_sent = commit;
    }

    pub(crate) const fn handle_commit_sent(&mut self, commit: u64) {
        self.commit_sent = commit;
    }

    /// Whether an append would carry a higher commit index than the last one did.
    pub(crate) const fn lacks_commit(&self, committed: u64) -> bool {
        committed > self.commit_sent && self.commit_sent + 1 < self.next
    }

    fn limit_commit_sent(&mut self) {
        self.commit_sent = self.commit_sent.min(self.next - 1);
    }

    /// Records that the member has all entries up to `index`. Returns whether its progress advanced.
    pub(crate) fn acknowledge(&mut self, index: LogIndex) -> bool {
        if index <= self.matched {
            return false;
        }
        self.matched = index;
        self.next = self.next.max(index + 1);
        self.is_waiting = false;
        true
    }

    /// Records that the member has no matching entry at `rejected`, and that the logs match no later than
    /// `hint`. Returns `false` if this is a stale response to an older append.
    pub(crate) fn reject(&mut self, rejected: u64, hint: u64) -> bool {
        if self.state == ProgressState::Replicate {
            if rejected <= self.matched {
                return false;
            }
            self.next = self.matched + 1;
        } else {
            if self.next - 1 != rejected {
                return false;
            }
            self.next = rejected.min(hint + 1).max(self.matched + 1);
            self.is_waiting = false;
        }
        self.limit_commit_sent();
        true
    }

    /// Handles a heartbeat response. The member is reachable, so a lost append can be resent.
    pub(crate) const fn handle_heartbeat(&mut self) {
        self.is_active = true;
        self.is_waiting = false;
    }

    pub(crate) const fn is_paused(&self) -> bool {
        self.is_waiting || matches!(self.state, ProgressState::Snapshot { .. })
    }

    /// Whether an append may carry entries. An empty one still carries the commit index.
    pub(crate) fn has_room(&self) -> bool {
        self.state != ProgressState::Replicate || !self.in_flight.is_full()
    }
}

/// Limits on unacknowledged appends to one member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InFlightLimits {
    pub(crate) count: usize,
    pub(crate) len: u64,
}

/// Unacknowledged appends to one member, in order.
#[derive(Debug, Clone)]
pub(crate) struct InFlight {
    limits: InFlightLimits,
    /// Each append's last index and payload size.
    appends: VecDeque<(u64, u64)>,
    len: u64,
}

impl InFlight {
    pub(crate) const fn new(limits: InFlightLimits) -> Self {
        Self { limits, appends: VecDeque::new(), len: 0 }
    }

    /// Adds an append. It may exceed the byte limit, so that entries of any size get through.
    pub(crate) fn add(&mut self, last_index: LogIndex, len: u64) {
        debug_assert!(!self.is_full(), "appends are sent only while there is room");
        self.appends.push_back((last_index, len));
        self.len += len;
    }

    /// Removes the appends that are fully acknowledged.
    pub(crate) fn acknowledge(&mut self, index: LogIndex) {
        while let Some(&(last_index, len)) = self.appends.front()
            && last_index <= index
        {
            self.len -= len;
            self.appends.pop_front();
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.appends.len() >= self.limits.count || self.len >= self.limits.len
    }

    pub(crate) fn count(&self) -> usize {
        self.appends.len()
    }

    fn clear(&mut self) {
        self.appends.clear();
        self.len = 0;
    }
}
