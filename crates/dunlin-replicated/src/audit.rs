//! Decides whether this member's state agrees with its group's. Pure.
//!
//! After commands, the leader puts a *check* into the log. Each member computes a checksum of its state at
//! that entry, and proposes it as its *vote*. So every member sees every vote, and judges only itself.
//!
//! A type may store a `HashMap` as a list, whose order means nothing. So a member whose state differs only in
//! that way first tests, at the next check, whether the order even survives a save and a load.
//!
//! Invariant: a member is found odd only if most voters agree with each other, so stopping it costs no
//! quorum.
//!
//! Checks are at least 10 ticks apart. If the order doesn't survive, the members ignore the order of all
//! lists in the state. After a rollout has changed the state's fields, only members with the same fields are
//! compared.

use std::collections::BTreeMap;

use crate::codec::Digest;

/// Number of checks whose votes are kept. A member with a slow disk votes late.
const CHECKS_KEPT: usize = 16;

/// A member's checksum at a check.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Vote {
    /// Index of the check.
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) member: u64,
    #[prost(fixed64, tag = "3")]
    build: u64,
    #[prost(fixed64, tag = "4")]
    shape: u64,
    #[prost(fixed64, tag = "5")]
    content: u64,
    #[prost(fixed64, tag = "6")]
    order: u64,
}

impl Vote {
    pub(crate) fn new(index: u64, member: u64, build: u64, digest: &Digest) -> Self {
        let shape = Digest::key_of(digest.shape());
        Self { index, member, build, shape, content: digest.content(), order: digest.order() }
    }

    /// Another build may store the same state with other types.
    const fn is_comparable(&self, other: &Self) -> bool {
        self.build == other.build || self.shape == other.shape
    }
}

/// What the votes of a check say about this member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Finding {
    /// Most voters have its state.
    Agreed,
    /// Members differ, and it can't be shown that this one is wrong. Contains the reason.
    Disputed(String),
    /// Most voters have another state. Contains the reason.
    Odd(String),
}

/// What the order of the lists in this member's stored state means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Untested,
    /// It survives a save and a load, so `apply` can depend on it.
    Stable,
    /// It doesn't, so it isn't compared.
    Arbitrary,
}

/// The votes of the latest checks.
#[derive(Debug)]
pub(crate) struct Audit {
    id: u64,
    checks: BTreeMap<u64, BTreeMap<u64, Vote>>,
    /// Index of the latest check with a finding.
    judged: u64,
    order: Order,
    /// Whether a state has differed only in its order since that was last tested.
    is_reordered: bool,
}

impl Audit {
    pub(crate) const fn new(id: u64) -> Self {
        Self { id, checks: BTreeMap::new(), judged: 0, order: Order::Untested, is_reordered: false }
    }

    /// Whether the next check should test the order. A short list can pass by chance, so the test is repeated
    /// for as long as the members differ.
    pub(crate) fn doubts_order(&self) -> bool {
        self.is_reordered && self.order != Order::Arbitrary
    }

    /// Whether a finding waits for that test.
    pub(crate) fn needs_check(&self) -> bool {
        self.is_reordered && self.order == Order::Untested
    }

    pub(crate) const fn handle_order(&mut self, order: Order) {
        self.order = order;
        self.is_reordered = false;
    }

    /// Handles a vote in the log. This member's own may be from an earlier process with another state.
    pub(crate) fn handle_logged(&mut self, vote: Vote, voters: &[u64]) -> Option<Finding> {
        if vote.member == self.id { None } else { self.handle_vote(vote, voters) }
    }

    /// Handles any vote, and returns what is now known, unless a later check has a finding.
    pub(crate) fn handle_vote(&mut self, vote: Vote, voters: &[u64]) -> Option<Finding> {
        self.checks.entry(vote.index).or_default().insert(vote.member, vote);
        let finding = self.judge(vote.index, voters);
        if self.checks.len() > CHECKS_KEPT {
            self.checks.pop_first();
        }

        let finding = finding?;
        let is_news = vote.index >= self.judged || matches!(finding, Finding::Odd(_));
        self.judged = self.judged.max(vote.index);
        is_news.then_some(finding)
    }

    fn judge(&mut self, index: u64, voters: &[u64]) -> Option<Finding> {
        let votes = self.checks.get(&index)?;
        let own = votes.get(&self.id)?;
        let counted =
            || votes.values().filter(|vote| voters.contains(&vote.member) && vote.is_comparable(own));
        let members = |holds: &dyn Fn(&Vote) -> bool| -> Vec<u64> {
            counted().filter(|vote| holds(vote)).map(|vote| vote.member).collect()
        };
        let is_majority = |members: &[u64]| members.len() > voters.len() / 2;
        let has_own_order = |vote: &Vote| vote.order == own.order || self.order == Order::Arbitrary;

        if is_majority(&members(&|vote| vote.content == own.content && has_own_order(vote))) {
            return Some(Finding::Agreed);
        }

        for other in counted().filter(|vote| vote.content != own.content) {
            let agreeing = members(&|vote| vote.content == other.content);
            if is_majority(&agreeing) {
                return Some(Finding::Odd(format!(
                    "its state at entry {index} differs from that of the members {agreeing:?}, which are a majority"
                )));
            }
        }

        let differing = members(&|vote| vote.content != own.content);
        if !differing.is_empty() && !is_majority(&members(&|vote| vote.content == own.content)) {
            return Some(Finding::Disputed(format!(
                "its state at entry {index} differs from that of the members {differing:?}, and no majority agrees"
            )));
        }

        // The test of the order can be wrong, so another order alone stops no member.
        let reordered = members(&|vote| vote.content == own.content && !has_own_order(vote));
        self.is_reordered |= !reordered.is_empty();
        (!reordered.is_empty() && self.order == Order::Stable).then(|| {
        Finding::Disputed(format!(
            "a list in its state at entry {index} has another order than on the members {reordered:?} (sort any \
             list that is made from a `HashMap` or a `HashSet`)"
        ))
    })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: &[u64] = &[1, 2, 3];

    fn vote(member: u64, content: u64) -> Vote {
        Vote { index: 9, member, build: 1, shape: 1, content, order: content }
    }

    /// The last finding of a member after these votes.
    fn finding(id: u64, votes: &[Vote]) -> Option<Finding> {
        let mut audit = Audit::new(id);
        votes.iter().filter_map(|vote| audit.handle_vote(*vote, VOTERS)).last()
    }

    #[test]
    fn only_a_member_against_a_majority_is_odd_in_any_order_of_the_votes() {
        let mut votes = [vote(1, 7), vote(2, 7), vote(3, 8), vote(4, 8)];
        for seed in 0..50 {
            fastrand::Rng::with_seed(seed).shuffle(&mut votes);
            assert_eq!([1, 2].map(|id| finding(id, &votes)), [Some(Finding::Agreed), Some(Finding::Agreed)]);
            assert!([3, 4].iter().all(|id| matches!(finding(*id, &votes), Some(Finding::Odd(_)))));
        }
    }

    #[test]
    fn without_a_majority_all_are_disputed() {
        for votes in [&[vote(1, 7), vote(2, 8), vote(3, 9)][..], &[vote(1, 7), vote(2, 8)]] {
            assert!(votes.iter().all(|own| matches!(finding(own.member, votes), Some(Finding::Disputed(_)))));
        }
        assert_eq!(finding(1, &[vote(1, 7), vote(4, 8), vote(5, 8)]), None, "learners don't count");
    }

    #[test]
    fn another_build_is_compared_only_if_its_state_has_the_same_shape() {
        let with = |shape| [vote(1, 7), vote(2, 7), Vote { build: 2, shape, ..vote(3, 8) }];
        assert!(matches!(finding(3, &with(1)), Some(Finding::Odd(_))));
        assert_eq!(finding(3, &with(2)), None);
    }

    #[test]
    fn another_order_alone_stops_no_member() {
        let votes = [vote(1, 7), vote(2, 7), Vote { order: 8, ..vote(3, 7) }];
        let finding = |order| {
            let mut audit = Audit::new(3);
            audit.handle_order(order);
            (votes.iter().filter_map(|vote| audit.handle_vote(*vote, VOTERS)).last(), audit.needs_check())
        };

        assert_eq!(finding(Order::Untested), (None, true));
        assert_eq!(finding(Order::Arbitrary), (Some(Finding::Agreed), false));
        let (Some(Finding::Disputed(reason)), false) = finding(Order::Stable) else { panic!() };
        assert!(reason.contains("another order"), "{reason}");
    }

    #[test]
    fn the_logged_vote_of_an_earlier_process_is_ignored() {
        let mut audit = Audit::new(3);
        for logged in [vote(1, 7), vote(2, 7), vote(3, 8)] {
            assert_eq!(audit.handle_logged(logged, VOTERS), None);
        }
        assert_eq!(audit.handle_vote(vote(3, 7), VOTERS), Some(Finding::Agreed));
    }
}
