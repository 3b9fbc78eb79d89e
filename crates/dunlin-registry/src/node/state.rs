//! The state of a member, for operators and metrics.

use std::time::{Duration, Instant};

use crate::consensus::{Progress, Role};
use dunlin_rafthttp::raftpb::Term;

/// Health of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// The member works normally.
    Running,
    /// The disk is full. The member writes nothing until there is free space. It still answers reads, and transfers leadership if another
    /// voter can write. The text names the cause.
    DiskFull(String),
    /// The member has stopped. The text names the cause, unless the program stopped it.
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
    /// Last applied index.
    pub applied: u64,
    /// Duration of the last write to the log, with its sync, or of the write in progress if that is longer.
    pub sync_took: Duration,
    /// Progress of all members; empty unless this member leads.
    pub progress: Vec<Progress>,
    /// Time at which this member last received something from each other one, by ID, accurate to a few seconds.
    pub heard: Vec<(u64, Instant)>,
    /// IDs of the members that have sent Raft messages to this one since it started. A voter that waits with an empty directory sends none.
    pub received_from: Vec<u64>,
    /// Why the last snapshot could not be written; `None` after a success. Until one succeeds, the log cannot be shortened.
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
            sync_took: Duration::ZERO,
            progress: Vec::new(),
            heard: Vec::new(),
            received_from: Vec::new(),
            snapshot_failure: None,
        }
    }
}

impl State {
    /// Marks the member as stopped, without a role or a known leader.
    pub(super) fn stop(&mut self, why: Option<String>) {
        self.health = Health::Stopped(why);
        (self.role, self.leader) = (Role::Follower, 0);
        self.progress.clear();
        self.measure();
    }

    /// Updates the metrics.
    pub(super) fn measure(&self) {
        metrics::gauge!("dunlin_registry_is_leader").set(f64::from(u8::from(self.role == Role::Leader)));
        metrics::gauge!("dunlin_registry_has_leader").set(f64::from(u8::from(self.leader != 0)));
        metrics::gauge!("dunlin_registry_committed_index").set(self.committed as f64);
        metrics::gauge!("dunlin_registry_applied_index").set(self.applied as f64);
    }
}
