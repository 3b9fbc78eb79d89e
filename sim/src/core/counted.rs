//! The commit index of a leader with a bug.
//!
//! Its followers learn it from messages. The leader itself uses the correct index of the core.

use dunlin_rafthost::consensus::{Progress, RaftCore as _};

use super::SimCore;
use crate::bug::Bug;

impl SimCore {
    /// Commit index according to the wrong rule; 0 without such a bug.
    pub(super) fn miscounted(&self) -> u64 {
        let Some(bug @ (Bug::OldEntriesCounted | Bug::LearnersCounted | Bug::HalfIsQuorum)) = self.bug else {
            return 0;
        };
        let state = self.core.conf_state();
        if !state.voters_outgoing.is_empty() {
            return 0;
        }

        let counts = |member: &&Progress| bug == Bug::LearnersCounted || state.voters.contains(&member.id);
        let mut matched: Vec<u64> =
            self.core.progress().iter().filter(counts).map(|member| member.matched).collect();
        matched.sort_unstable();

        let half = matched.len() / 2;
        let majority = matched.len().saturating_sub(1) / 2;
        // All members at this position and before have the entry.
        let position = if bug == Bug::HalfIsQuorum { half } else { majority };
        let index = matched.get(position).copied().unwrap_or(0);
        let is_of_term = self.core.term_of(index) == Some(self.core.look().term);
        if is_of_term || bug == Bug::OldEntriesCounted { index } else { 0 }
    }
}
