//! Safety checks that run before a membership change is proposed. The leader checks against every member's
//! progress. Other members only know the configuration, and use it to reject changes that the leader would
//! reject.

use bytes::{Bytes, BytesMut};
use dunlin_rafthttp::raftpb::{
    self, ConfChange, ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType, LogIndex,
};

use super::{Proposal, RequestId};
use crate::consensus::{CoreStatus, Progress, Role, change_of};
use crate::limits::PROMOTE_LAG_MAX;

/// Why a membership change was not proposed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// A previous change hasn't been applied yet.
    #[error("another membership change is in progress")]
    OneAtATime,
    /// Too few of the remaining voters are active to form a quorum.
    #[error("only {active} of {voters} remaining voters are active, but a quorum needs {quorum}")]
    Quorum {
        /// Number of voters after the change.
        voters: usize,
        /// How many of those voters have recently contacted the leader.
        active: usize,
        /// Quorum size after the change.
        quorum: usize,
    },
    /// A learner must be nearly caught up before it can become a voter.
    #[error(
        "member {id:x} has replicated the log up to index {matched} of {last_index}; it must catch up \
         before it becomes a voter"
    )]
    Behind {
        /// ID of the learner.
        id: u64,
        /// Last index that it has acknowledged.
        matched: u64,
        /// Last index of the leader's log.
        last_index: LogIndex,
    },
    /// A member must be a learner before it becomes a voter.
    #[error("member {id:x} is not a learner; only a learner can be promoted to voter")]
    NotLearner {
        /// ID of the member.
        id: u64,
    },
    /// The last voter cannot be removed.
    #[error("cannot remove the last voter, member {id:x}")]
    LastVoter {
        /// ID of the voter.
        id: u64,
    },
    /// The leader cannot leave a two-member group. The other member might never learn that it is the only
    /// voter, and would keep waiting for the removed member's vote.
    #[error("member {id:x} leads a group of two and cannot leave it; transfer leadership first")]
    LeavesOne {
        /// ID of the leader.
        id: u64,
    },
    /// Too many proposals are pending on this member.
    #[error("member overloaded: too many pending requests")]
    Overloaded,
}

/// Builds a single-member change and its proposal. The entry carries `number`, which matches the applied
/// change to its request.
#[must_use]
pub fn member_change(
    number: RequestId,
    change_type: ConfChangeType,
    id: u64,
    context: Bytes,
) -> (ConfChangeV2, Proposal) {
    let change_type = change_type.into();
    let step = ConfChangeSingle { change_type, node_id: id };
    let change = ConfChangeV2 { changes: vec![step], context: context.clone(), ..ConfChangeV2::default() };
    let mut data = BytesMut::new();
    raftpb::encode(&ConfChange { id: number, change_type, node_id: id, context }, &mut data);
    let data = data.freeze();
    (change, Proposal { entry_type: EntryType::ConfChange, data, is_repeatable: false })
}

/// The membership change in a proposal, if it contains one.
pub(super) fn change_in(proposal: &Proposal) -> Option<ConfChangeV2> {
    let Proposal { entry_type, data, .. } = proposal;
    change_of(&Entry { entry_type: (*entry_type).into(), data: data.clone(), ..Entry::default() })
}

/// Checks whether a change is safe.
pub(super) fn check(
    status: &CoreStatus,
    progress: &[Progress],
    conf_state: &ConfState,
    change: &ConfChangeV2,
) -> Result<(), ChangeError> {
    // A joint configuration must be left before the next change.
    if !conf_state.voters_outgoing.is_empty() && !change.changes.is_empty() {
        return Err(ChangeError::OneAtATime);
    }

    let voters = voters_after(status, progress, conf_state, change)?;
    if voters == conf_state.voters || status.role != Role::Leader {
        return Ok(());
    }

    let is_active = |id: &&u64| progress.iter().any(|progress| progress.id == **id && progress.is_active);
    let active = voters.iter().filter(is_active).count();
    let quorum = voters.len() / 2 + 1;
    if active < quorum {
        return Err(ChangeError::Quorum { voters: voters.len(), active, quorum });
    }
    Ok(())
}

/// Returns the voters that a change leaves, and checks each of its steps.
fn voters_after(
    status: &CoreStatus,
    progress: &[Progress],
    conf_state: &ConfState,
    change: &ConfChangeV2,
) -> Result<Vec<u64>, ChangeError> {
    let leads = status.role == Role::Leader;
    let mut voters = conf_state.voters.clone();

    for step in &change.changes {
        let id = step.node_id;
        match step.change_type() {
            Ok(ConfChangeType::AddNode) if !voters.contains(&id) => {
                if !conf_state.learners.contains(&id) {
                    return Err(ChangeError::NotLearner { id });
                }
                if leads {
                    check_caught_up(status, progress, id)?;
                }
                voters.push(id);
            }
            Ok(ConfChangeType::RemoveNode | ConfChangeType::AddLearnerNode) if voters.contains(&id) => {
                voters.retain(|voter| *voter != id);
                if voters.is_empty() {
                    return Err(ChangeError::LastVoter { id });
                }
                if voters.len() == 1 && id == status.leader {
                    return Err(ChangeError::LeavesOne { id });
                }
            }
            // Updates do not affect quorums. The state machine rejects unknown types.
            Ok(_) | Err(_) => {}
        }
    }
    Ok(voters)
}

fn check_caught_up(status: &CoreStatus, progress: &[Progress], id: u64) -> Result<(), ChangeError> {
    let known = progress.iter().find(|progress| progress.id == id);
    let matched = known.map_or(0, |known| known.matched);
    let last_index = status.last_index;
    // A learner that has never acknowledged anything has an empty log, so reject it even if the leader's log
    // is short.
    if matched == 0 || last_index.saturating_sub(matched) > PROMOTE_LAG_MAX {
        return Err(ChangeError::Behind { id, matched, last_index });
    }
    Ok(())
}
