//! Detects that a member no longer keeps up with its group, and decides when such a leader hands over.
//!
//! Heartbeats don't wait for the disk, so followers never replace a leader whose disk hangs. Vote requests do
//! wait for it, so that member can't be elected again until it can write.
//!
//! Time is counted in ticks, so a paused process doesn't blame its disk.
//!
//! Invariant: a leader hands over only if the other voters can elect a successor without it. Otherwise it
//! stays, because reads need a leader.

use dunlin_rafthttp::raftpb::{LogIndex, Term};

use crate::consensus::{CoreStatus, Progress};
use crate::limits::{DISK_STALL_TICKS, LEADER_SILENCE_TICKS};

/// Why a member may be missing the group's changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stall {
    /// A write is hanging, and only durable entries can be applied.
    Disk,
    /// No leader has sent a message for longer than an election takes.
    NoLeader,
}

#[derive(Debug, Default)]
pub(super) struct Stalls {
    write_ticks: u32,
    silent_ticks: u32,
    lag: Option<Lag>,
}

/// An entry that a quorum has written and the leader hasn't.
#[derive(Debug)]
struct Lag {
    term: Term,
    index: LogIndex,
    ticks: u32,
    /// What a voter must have written to show that its own disk still works.
    required: LogIndex,
}

impl Stalls {
    pub(super) const fn handle_tick(&mut self, is_writing: bool) {
        self.write_ticks = if is_writing { self.write_ticks.saturating_add(1) } else { 0 };
        self.silent_ticks = self.silent_ticks.saturating_add(1);
    }

    pub(super) const fn handle_persisted(&mut self) {
        self.write_ticks = 0;
    }

    /// Records that this member is the leader or has received a message from it.
    pub(super) const fn handle_leader(&mut self) {
        self.silent_ticks = 0;
    }

    /// Whole ticks that the write in progress has taken. It began at some point before the first one.
    pub(super) const fn write_ticks(&self) -> u32 {
        self.write_ticks.saturating_sub(1)
    }

    pub(super) const fn stall(&self) -> Option<Stall> {
        if self.write_ticks >= DISK_STALL_TICKS {
            Some(Stall::Disk)
        } else if self.silent_ticks >= LEADER_SILENCE_TICKS {
            Some(Stall::NoLeader)
        } else {
            None
        }
    }

    /// Counts a leader tick, and returns the voter to hand over to now, if any.
    pub(super) fn poll_successor(
        &mut self,
        status: &CoreStatus,
        mut voters: Vec<Progress>,
        is_full: bool,
    ) -> Option<u64> {
        let previous = self.lag.take();
        let written = voters.iter().find(|member| member.id == status.leader)?.matched;
        voters.retain(|member| !member.is_learner);
        let quorum = voters.len() / 2 + 1;

        voters.retain(|voter| voter.matched > written);
        voters.sort_by_key(|voter| voter.matched);
        let index = voters.iter().nth_back(quorum - 1)?.matched;

        let previous = previous.filter(|lag| lag.term == status.term && lag.index > written);
        let mut lag = previous.unwrap_or(Lag { term: status.term, index, ticks: 0, required: index });
        lag.ticks += 1;
        if lag.ticks == DISK_STALL_TICKS / 2 {
            // The other disks may have stopped a moment after this one, or be just as slow.
            lag.required = status.last_index;
        }

        voters.retain(|voter| voter.is_active && voter.matched >= lag.required);
        if (is_full || lag.ticks >= DISK_STALL_TICKS) && voters.len() >= quorum {
            // A transfer blocks proposals, so the wait starts over in case it fails.
            return voters.last().map(|voter| voter.id);
        }

        // Allow one more tick: no voter counts as active right after the leader has checked its quorum.
        self.lag = (lag.ticks <= DISK_STALL_TICKS).then_some(lag);
        None
    }
}
