//! The state of a member, for operators and metrics.

use std::time::{Duration, Instant};

use crate::consensus::{Progress, Role};
use dunlin_rafthttp::raftpb::Term;

/// Health of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// The member is running normally.
    Running,
    /// The disk is full, so writes are paused until space is available. The member still serves stale reads,
    /// and transfers leadership if another voter can write. Contains the cause.
    DiskFull(String),
    /// The member has stopped. Contains the cause, unless the application stopped it.
    Stopped(Option<String>),
}

/// State of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct State {
    /// Health of the member.
    pub health: Health,
    /// Role in its group.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// ID of the leader; 0 while none is known.
    pub leader: u64,
    /// Whether the member is a voter.
    pub is_voter: bool,
    /// Last index that is known to be committed.
    pub committed: u64,
    /// Last applied index. It includes every command whose outcome this member has returned.
    pub applied: u64,
    /// A committed index that a read has needed for 20 ticks, and that is still not applied.
    pub overdue_index: Option<u64>,
    /// Duration of the last log write including its sync, or of the write in progress if that is longer.
    pub sync_took: Duration,
    /// Size of the log on disk, in bytes.
    pub log_len: u64,
    /// Progress of all members. Empty unless this member is the leader.
    pub progress: Vec<Progress>,
    /// When each peer last contacted this member, by ID. Accurate to a few seconds.
    pub last_contacts: Vec<(u64, Instant)>,
    /// IDs of the peers that have sent this member Raft messages since it started. A voter waiting with an
    /// empty directory sends none.
    pub received_from: Vec<u64>,
    /// Why the last snapshot failed, or `None` if it succeeded. The log can't be compacted until one
    /// succeeds.
    pub snapshot_failure: Option<String>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            health: Health::Running,
            role: Role::Follower,
            term: 0,
            leader: 0,
            is_voter: false,
            committed: 0,
            applied: 0,
            overdue_index: None,
            sync_took: Duration::ZERO,
            log_len: 0,
            progress: Vec::new(),
            last_contacts: Vec::new(),
            received_from: Vec::new(),
            snapshot_failure: None,
        }
    }
}

impl State {
    /// On a leader whose other voters have a quorum without it: the one with the longest log.
    pub(crate) fn successor(&self) -> Option<u64> {
        let others = self.progress.iter().filter(|other| other.id != self.leader && !other.is_learner);
        let active = others.clone().filter(|other| other.is_active);
        if active.clone().count() <= others.count() / 2 {
            return None;
        }

        active.max_by_key(|other| other.matched).map(|other| other.id)
    }

    /// Marks the member as stopped, without a role or a known leader.
    pub(super) fn stop(&mut self, why: Option<String>) {
        self.health = Health::Stopped(why);
        self.role = Role::Follower;
        self.leader = 0;
        self.progress.clear();
    }
}
