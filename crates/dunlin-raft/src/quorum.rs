//! Quorum calculations for the commit index and for elections. A joint configuration needs a majority in both
//! of its voter sets.

use dunlin_ids::MemberId;
use dunlin_raftpb::LogIndex;
use smallvec::SmallVec;

#[cfg(test)]
mod tests;

/// State of an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VoteResult {
    /// Neither side has a majority yet.
    Pending,
    Won,
    /// No outstanding vote can change it.
    Lost,
}

/// Returns the highest index replicated to a majority of both sets. An empty set imposes no limit, so the
/// result is `u64::MAX` if both are empty.
pub(crate) fn committed(sets: [&[u64]; 2], matched: impl Fn(MemberId) -> LogIndex) -> LogIndex {
    let of_set = |voters: &[u64]| {
        let mut indexes: SmallVec<LogIndex, 8> = voters.iter().map(|id| matched(MemberId(*id))).collect();
        indexes.sort_unstable();
        // The indexes at or after this position form a majority.
        indexes.get(voters.len().saturating_sub(1) / 2).copied().unwrap_or(u64::MAX)
    };
    of_set(sets[0]).min(of_set(sets[1]))
}

/// Tallies the votes so far. `vote` returns `None` for a member that hasn't responded. An election with no
/// voters is won.
pub(crate) fn vote_result(sets: [&[u64]; 2], vote: impl Fn(MemberId) -> Option<bool>) -> VoteResult {
    let of_set = |voters: &[u64]| {
        let count = |wanted| voters.iter().filter(|id| vote(MemberId(**id)) == wanted).count();
        let majority = voters.len() / 2 + 1;
        if voters.is_empty() || count(Some(true)) >= majority {
            VoteResult::Won
        } else if count(Some(true)) + count(None) >= majority {
            VoteResult::Pending
        } else {
            VoteResult::Lost
        }
    };
    match (of_set(sets[0]), of_set(sets[1])) {
        (VoteResult::Lost, _) | (_, VoteResult::Lost) => VoteResult::Lost,
        (VoteResult::Won, VoteResult::Won) => VoteResult::Won,
        _ => VoteResult::Pending,
    }
}
