//! The group's voters and learners, and how they change: one member at a time, or through joint consensus.
//!
//! Independent of progress and roles. Invariants: the lists are sorted and free of duplicates, no learner is
//! a voter, and members that become learners when a joint configuration ends still vote in its outgoing set.

use dunlin_ids::MemberId;
use dunlin_raftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, UnknownValue,
};

#[cfg(test)]
mod tests;

/// Why a change can't be applied to the current configuration. The configuration is left unchanged on every
/// member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// Without voters nothing can be committed, not even the next change.
    #[error("the change removes all voters")]
    NoVoters,
    /// Majorities of the old and the new voters might not overlap.
    #[error("changing more than one voter requires a joint configuration")]
    SeveralVoters,
    /// A joint configuration must be left before the next change.
    #[error("the group is in a joint configuration")]
    Joint,
    /// There is no joint configuration to leave.
    #[error("the group is not in a joint configuration")]
    NotJoint,
    /// The change contains a type or transition that this version does not know.
    #[error("the change contains an unknown value")]
    Unknown {
        /// The unrecognized value.
        #[from]
        source: UnknownValue,
    },
    /// The configuration's member lists are inconsistent.
    #[error("inconsistent configuration: {reason}")]
    Inconsistent {
        /// A description of the inconsistency.
        reason: &'static str,
    },
}

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Configuration {
    state: ConfState,
}

/// The result of applying a change to a configuration.
#[derive(Debug)]
pub(crate) struct Changed {
    pub(crate) configuration: Configuration,
    /// Members that the change removed, including any that it then added back.
    pub(crate) removed: Vec<MemberId>,
}

impl Configuration {
    /// Validates a configuration read from disk or received from a leader. An empty one is valid, since that
    /// is what a member has while it waits for its first snapshot.
    pub(crate) fn new(mut state: ConfState) -> Result<Self, ChangeError> {
        let lists =
            [&mut state.voters, &mut state.learners, &mut state.voters_outgoing, &mut state.learners_next];
        for list in lists {
            list.sort_unstable();
            if list.first() == Some(&0) || list.windows(2).any(|pair| pair.first() == pair.last()) {
                return Err(ChangeError::Inconsistent { reason: "a member has no ID or is listed twice" });
            }
        }

        let ConfState { voters, learners, voters_outgoing, learners_next, auto_leave } = &state;
        let overlap = |left: &[u64], right: &[u64]| left.iter().any(|id| has(right, *id));
        let reason = if voters.is_empty() && !(learners.is_empty() && voters_outgoing.is_empty()) {
            "no voters"
        } else if voters_outgoing.is_empty() && (*auto_leave || !learners_next.is_empty()) {
            "parts of a joint configuration without outgoing voters"
        } else if overlap(learners, voters) || overlap(learners, voters_outgoing) {
            "a learner votes"
        } else if learners_next.iter().any(|id| has(voters, *id) || !has(voters_outgoing, *id)) {
            "a future learner is not an outgoing voter"
        } else {
            return Ok(Self { state });
        };
        Err(ChangeError::Inconsistent { reason })
    }

    pub(crate) const fn state(&self) -> &ConfState {
        &self.state
    }

    /// Returns the two voter sets that each need a majority. The second is empty unless the configuration is
    /// joint.
    pub(crate) fn voter_sets(&self) -> [&[u64]; 2] {
        [&self.state.voters, &self.state.voters_outgoing]
    }

    pub(crate) const fn is_joint(&self) -> bool {
        !self.state.voters_outgoing.is_empty()
    }

    /// Whether a single voter forms a quorum.
    pub(crate) const fn has_one_voter(&self) -> bool {
        self.state.voters.len() == 1 && !self.is_joint()
    }

    /// Iterates over all members. A member appears once for each list it is in.
    pub(crate) fn members(&self) -> impl Iterator<Item = MemberId> {
        // Future learners are among the outgoing voters.
        let lists = [&self.state.voters, &self.state.voters_outgoing, &self.state.learners];
        lists.into_iter().flatten().copied().map(MemberId)
    }

    pub(crate) fn contains(&self, id: MemberId) -> bool {
        self.is_voter(id) || self.is_learner(id)
    }

    pub(crate) fn is_voter(&self, id: MemberId) -> bool {
        self.voter_sets().iter().any(|voters| has(voters, id.0))
    }

    pub(crate) fn is_learner(&self, id: MemberId) -> bool {
        has(&self.state.learners, id.0)
    }

    /// Returns the configuration that results from `change`.
    pub(crate) fn after(&self, change: &ConfChangeV2) -> Result<Changed, ChangeError> {
        let mut next = Changed { configuration: self.clone(), removed: Vec::new() };
        let transition = change.transition()?;
        if transition == ConfChangeTransition::Auto && change.changes.is_empty() {
            next.leave_joint()?;
        } else if transition != ConfChangeTransition::Auto || change.changes.len() > 1 {
            next.enter_joint(&change.changes, transition != ConfChangeTransition::JointExplicit)?;
        } else {
            next.change_one(&change.changes)?;
        }
        debug_assert_eq!(
            Self::new(next.configuration.state.clone()).as_ref(),
            Ok(&next.configuration),
            "a valid configuration follows from a valid one"
        );
        Ok(next)
    }
}

impl Changed {
    fn enter_joint(&mut self, steps: &[ConfChangeSingle], leaves_itself: bool) -> Result<(), ChangeError> {
        if self.configuration.is_joint() {
            return Err(ChangeError::Joint);
        }
        if self.configuration.state.voters.is_empty() {
            return Err(ChangeError::NoVoters);
        }
        let state = &mut self.configuration.state;
        state.voters_outgoing.clone_from(&state.voters);
        state.auto_leave = leaves_itself;
        self.take_steps(steps)
    }

    fn leave_joint(&mut self) -> Result<(), ChangeError> {
        if !self.configuration.is_joint() {
            return Err(ChangeError::NotJoint);
        }
        let state = &mut self.configuration.state;
        for id in std::mem::take(&mut state.learners_next) {
            insert(&mut state.learners, id);
        }
        state.voters_outgoing.clear();
        state.auto_leave = false;
        Ok(())
    }

    fn change_one(&mut self, steps: &[ConfChangeSingle]) -> Result<(), ChangeError> {
        if self.configuration.is_joint() {
            return Err(ChangeError::Joint);
        }
        let before = self.configuration.state.voters.clone();
        self.take_steps(steps)?;
        let after = &self.configuration.state.voters;
        let lost = before.iter().filter(|id| !has(after, **id)).count();
        let added = after.iter().filter(|id| !has(&before, **id)).count();
        if lost + added > 1 { Err(ChangeError::SeveralVoters) } else { Ok(()) }
    }

    fn take_steps(&mut self, steps: &[ConfChangeSingle]) -> Result<(), ChangeError> {
        // A step for member 0 is a no-op: the application has rejected it.
        for step in steps.iter().filter(|step| step.node_id != 0) {
            let id = step.node_id;
            match step.change_type()? {
                ConfChangeType::AddNode => {
                    self.unlist(id);
                    insert(&mut self.configuration.state.voters, id);
                }
                ConfChangeType::AddLearnerNode => {
                    self.unlist(id);
                    let state = &mut self.configuration.state;
                    let still_votes = has(&state.voters_outgoing, id);
                    insert(if still_votes { &mut state.learners_next } else { &mut state.learners }, id);
                }
                ConfChangeType::RemoveNode => {
                    self.unlist(id);
                    if !has(&self.configuration.state.voters_outgoing, id) {
                        self.removed.push(MemberId(id));
                    }
                }
                ConfChangeType::UpdateNode => {}
            }
        }

        if self.configuration.state.voters.is_empty() { Err(ChangeError::NoVoters) } else { Ok(()) }
    }

    /// Removes a member from every list except the outgoing voters, whose quorum must not change.
    fn unlist(&mut self, id: u64) {
        let state = &mut self.configuration.state;
        for list in [&mut state.voters, &mut state.learners, &mut state.learners_next] {
            list.retain(|listed| *listed != id);
        }
    }
}

fn has(list: &[u64], id: u64) -> bool {
    list.binary_search(&id).is_ok()
}

fn insert(list: &mut Vec<u64>, id: u64) {
    if let Err(position) = list.binary_search(&id) {
        list.insert(position, id);
    }
}
