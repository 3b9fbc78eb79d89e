//! [`Status`]: what a member knows about itself and its group, for operators.

use std::collections::BTreeMap;

use dunlin_rafthost::node::{self, State};
use dunlin_rafthost::roster::{self, Roster};
use serde::Serialize;

use crate::versions::Versions;

/// One member's view. It needs no quorum, and can therefore be stale.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// ID of this member. It differs from the configured one after a
    /// [replacement](crate::Group::replace_member).
    pub id: u64,
    /// Whether this member works.
    pub health: Health,
    /// ID of the leader, if one is known.
    pub leader: Option<u64>,
    /// Raft's term, which grows with each election.
    pub term: u64,
    /// Last index that is known to be committed.
    pub committed: u64,
    /// Last index that this member has applied. It includes every command that has completed on this member.
    pub applied: u64,
    /// The members by ID, including this one.
    pub members: BTreeMap<u64, Member>,
    /// Whether it has a leader, but lacks entries that reads need.
    #[serde(skip)]
    pub(crate) is_behind: bool,
}

/// Whether a member works. Each variant but the first contains the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Health {
    /// It has a leader and a working disk.
    Healthy,
    /// Its directory is empty, and it waits for other members.
    Waiting(String),
    /// It runs, but has no leader, is too far behind to serve reads, can't write its log or a snapshot, or
    /// has another state than other members while no majority agrees.
    Degraded(String),
    /// It has stopped.
    Stopped(String),
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Member {
    /// The URL at which the others reach it.
    pub url: String,
    /// Whether it votes.
    pub role: Role,
    /// Whether this member is connected to it.
    pub is_connected: bool,
    /// Last index that it has acknowledged. Only the leader knows this.
    pub replicated: Option<u64>,
    /// A hash of the executable that it last started with. All are equal once a rollout is complete.
    pub build: Option<String>,
}

/// Whether a member counts toward the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Role {
    /// It does.
    Voter,
    /// It will once it has caught up.
    Joining,
    /// It never will, but it receives all commands and serves all requests.
    Learner,
}

impl Role {
    pub(crate) const fn of(member: &roster::Member) -> Self {
        match (member.is_learner, member.wants_vote) {
            (false, _) => Self::Voter,
            (true, true) => Self::Joining,
            (true, false) => Self::Learner,
        }
    }
}

impl Status {
    /// The status of a member whose Raft hasn't started.
    pub(crate) const fn waiting(id: u64, reason: String) -> Self {
        let health = Health::Waiting(reason);
        Self {
            id,
            health,
            leader: None,
            term: 0,
            committed: 0,
            applied: 0,
            members: BTreeMap::new(),
            is_behind: false,
        }
    }

    /// The status of a running member. `concern` is a problem that its state doesn't show.
    pub(crate) fn running(
        id: u64,
        state: &State,
        concern: Option<String>,
        (roster, versions): (&Roster, &Versions),
        is_connected: impl Fn(u64) -> bool,
    ) -> Self {
        let leader = Some(state.leader).filter(|leader| *leader != 0);
        let disk_full = match &state.health {
            node::Health::DiskFull(reason) => Some(reason.clone()),
            _ => None,
        };
        let no_leader = leader.is_none().then(|| "it knows no leader".to_owned());
        let behind =
            state.overdue_index.map(|index| format!("it is behind, and hasn't applied entry {index} yet"));
        let is_new =
            roster.member(id).is_none().then(|| "it is still receiving its group's state".to_owned());
        let trouble = disk_full
            .or(no_leader)
            .or(is_new)
            .or(concern)
            .or(behind)
            .or_else(|| state.snapshot_failure.clone());

        let describe = |member: &roster::Member| Member {
            url: member.urls.first().cloned().unwrap_or_default(),
            role: Role::of(member),
            is_connected: member.id == id || is_connected(member.id),
            replicated: state.progress.iter().find(|known| known.id == member.id).map(|known| known.matched),
            build: versions.builds.get(&member.id).map(|build| format!("{build:016x}")),
        };
        Self {
            id,
            health: trouble.map_or(Health::Healthy, Health::Degraded),
            leader,
            term: state.term,
            committed: state.committed,
            applied: state.applied,
            members: roster.members().map(|member| (member.id, describe(member))).collect(),
            is_behind: leader.is_some() && state.overdue_index.is_some(),
        }
    }
}
