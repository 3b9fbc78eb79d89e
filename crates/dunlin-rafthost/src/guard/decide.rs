//! Decides how a voter with an empty directory starts, based on the other voters' responses.
//!
//! An empty directory is either new or lost. A voter that lost its directory must not vote again under its
//! old ID: entries that it acknowledged could be missing on every quorum. It therefore first queries the
//! other voters, which know every member that was ever started.
//!
//! Invariants: a voter never starts under a previously used ID; a new group is bootstrapped only if all
//! founders have responded and none has a group. A quorum isn't enough: it may be the founders that lost
//! their data.

use std::collections::BTreeMap;

use crate::report::Report;
use crate::roster::{Directory, Member};
use dunlin_rafthttp::GroupId;

use super::Rejection;

#[cfg(test)]
mod tests;

/// A voter with an empty directory.
#[derive(Debug, Clone, Copy)]
pub struct Newcomer<'a> {
    /// Its configured ID.
    pub id: u64,
    /// The configured voters.
    pub voters: &'a [Member],
    /// Whether the configuration tells it to join a running group.
    pub is_joining: bool,
    /// Whether the founders must agree on each other's URLs, and not only on their IDs.
    pub compares_urls: bool,
}

/// What a voter with an empty directory does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Wait for more responses.
    Wait,
    /// Start as an initial member of a new group.
    Bootstrap,
    /// Start for the first time as an existing member of a running group.
    Join(Joined),
    /// Ask the running group to add it.
    AskToJoin,
    /// Do not start.
    Reject(Rejection),
}

/// The membership of a voter in a running group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joined {
    /// ID of the member. It differs from the configured ID if the member replaces a lost voter.
    pub id: u64,
    /// Configured ID of the group.
    pub cluster: u64,
    /// Identity of the group, if it has one.
    pub group: Option<GroupId>,
    /// Current members of the group.
    pub members: Vec<Member>,
}

/// A voter's state, derived from its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VoterState {
    /// It has not read its log yet.
    Unknown,
    /// It only knows its group's initial members, and has not acknowledged anything else.
    New,
    /// It is a member of a group that has a history.
    InGroup,
}

fn state(status: &Report) -> VoterState {
    let first = status.members.len() as u64;
    // A log begins with an entry for each member, and a new leader adds another entry immediately.
    let is_new = |last_index: u64| status.leader == 0 && status.applied.max(last_index) <= first;
    match status.found {
        _ if status.is_waiting => VoterState::New,
        Some(found) if status.applied < found.committed => VoterState::Unknown,
        Some(found) if is_new(found.last_index) => VoterState::New,
        // Versions without identities do not report what they found.
        None if status.committed < first.max(1) => VoterState::Unknown,
        None if is_new(status.committed) => VoterState::New,
        Some(_) | None => VoterState::InGroup,
    }
}

/// Whether a voter is still reading its log, so that its response says too little.
pub(super) fn is_reading(report: &Report) -> bool {
    state(report) == VoterState::Unknown
}

/// Whether a response proves that this member has run before: the group has recorded its directory, or the
/// responding voter has received Raft messages from it. A member sends such messages before its directory is
/// recorded, and may have voted and acknowledged entries by then.
fn was_started(id: u64, responses: &BTreeMap<u64, Report>) -> bool {
    let is_recorded = |directory: &Directory| directory.member == id && directory.token != 0;
    responses
        .values()
        .any(|status| status.received_from.contains(&id) || status.directories.iter().any(is_recorded))
}

/// Decides from the responses so far, keyed by voter ID. `has_waited` means that every reachable voter has
/// had enough time to respond.
#[must_use]
pub fn decide(me: Newcomer<'_>, responses: &BTreeMap<u64, Report>, has_waited: bool) -> Decision {
    let by = |wanted| responses.values().filter(move |status| state(status) == wanted);
    let new = by(VoterState::New).count();
    let in_group = by(VoterState::InGroup).count();
    if by(VoterState::Unknown).next().is_some() {
        return Decision::Wait;
    }

    // Other voters may be behind, and not know the newest members.
    let Some(latest) = by(VoterState::InGroup).max_by_key(|status| status.applied) else {
        return match was_started(me.id, responses) {
            true => Decision::Reject(Rejection::InUse { id: me.id }),
            false => begin(me, responses),
        };
    };

    // A replacement takes a lost member's place under a new ID.
    let in_place = latest.directories.iter().filter(|directory| directory.place == me.id);
    let id = in_place.map(|directory| directory.member).max().unwrap_or(me.id);
    if was_started(id, responses) {
        return Decision::Reject(Rejection::InUse { id });
    }

    let voters = latest.members.iter().filter(|member| !member.is_learner).count();
    let Some(member) = latest.members.iter().find(|member| member.id == id) else {
        return match me.is_joining {
            true => Decision::AskToJoin,
            // A voter without a leader may be behind.
            false if latest.leader != 0 || has_waited => Decision::Reject(Rejection::NotMember { id }),
            false => Decision::Wait,
        };
    };

    // A quorum of the other members would know if this one had run. If too few respond for that, this one may
    // complete a quorum.
    let responded = new + in_group;
    let quorum = voters / 2 + 1;
    let is_known = responded >= quorum || (has_waited && responded + 1 >= quorum);
    if !is_known && !me.is_joining && !member.is_learner {
        return Decision::Wait;
    }

    Decision::Join(Joined {
        id,
        cluster: latest.cluster,
        group: GroupId::new(latest.group),
        members: latest.members.clone(),
    })
}

/// Whether a voter has the same voter list. A new group's log starts with this list, so it must be identical
/// everywhere.
fn has_table(status: &Report, me: Newcomer<'_>) -> bool {
    let has = |voter: &Member| {
        status
            .members
            .iter()
            .any(|member| member.id == voter.id && (member.urls == voter.urls || !me.compares_urls))
    };
    status.members.len() == me.voters.len() && me.voters.iter().all(has)
}

/// Handles the case in which no responding voter has a group.
fn begin(me: Newcomer<'_>, responses: &BTreeMap<u64, Report>) -> Decision {
    // A voter that has just joined knows no members yet. Its group has not responded so far.
    if responses.values().any(|status| !status.is_waiting && status.members.is_empty()) {
        return Decision::Wait;
    }

    let other = responses.iter().find(|(_, status)| !has_table(status, me));
    if let (Some((other, _)), false) = (other, me.is_joining) {
        return Decision::Reject(Rejection::OtherTable { other: *other });
    }

    let has_responded = |voter: &Member| voter.id == me.id || responses.contains_key(&voter.id);
    if !me.is_joining && me.voters.iter().all(has_responded) { Decision::Bootstrap } else { Decision::Wait }
}
