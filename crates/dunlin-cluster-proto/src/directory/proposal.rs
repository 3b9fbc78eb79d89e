//! Decides when a node proposes a new view.
//!
//! Any node may propose one. Each proposal names the revision of the view it replaces, so the registry
//! accepts only the first.
//!
//! The view number forms the upper half of each token, so it must increase even if the registry is restored
//! from a backup. A node that has seen the view change proposes the next number. Any other node may have read
//! a restored view, so it uses its own start time.
//!
//! After a registry rollback, the next number may already belong to a view that only some nodes saw. A node
//! that detects this leaves a gap, which makes all nodes report everything again.

use std::time::Duration;

use dunlin_ids::NodeId;

use super::limits::VIEW_PAUSE;
use super::placement::View;
use crate::Time;

/// Compares the view in the registry with the nodes that could be owners.
#[derive(Debug, Default)]
pub struct Proposer {
    /// The nodes that could be owners, sorted.
    candidates: Vec<NodeId>,
    registered: View,
    /// The highest view number seen so far. The registry's is lower after a restore from backup.
    seen: u64,
    /// Whether the registry was read.
    has_read: bool,
    /// Whether a view was written after that.
    has_seen_change: bool,
    /// Whether the registry rolled back and no view has left a gap since.
    needs_gap: bool,
    due: Option<Time>,
}

impl Proposer {
    /// Sets the candidate owners. `jitter` is a random delay of up to 200 ms, so that one node proposes
    /// first.
    pub fn handle_candidates(&mut self, now: Time, candidates: &[NodeId], jitter: Duration) {
        if self.candidates != candidates {
            self.candidates = candidates.to_vec();
            self.due = None;
        }
        self.plan(now, jitter);
    }

    /// Records the registry's view. Pass the default if there is none.
    pub fn handle_registered(&mut self, now: Time, view: &View, jitter: Duration) {
        self.has_seen_change |= self.has_read && view.number > self.seen;
        let has_gone_back = view.number <= self.seen && self.registered != *view;
        self.needs_gap = (self.needs_gap || has_gone_back) && view.number <= self.seen.saturating_add(1);
        self.has_read = true;
        self.seen = self.seen.max(view.number);
        if self.registered != *view {
            self.registered = view.clone();
            self.due = None;
        }
        self.plan(now, jitter);
    }

    /// When [`Self::poll`] will return the next proposal.
    #[must_use]
    pub const fn next_timeout(&self) -> Option<Time> {
        self.due
    }

    /// Returns the view to propose now. If the registry rejects it, it is proposed again later. `first` is
    /// this node's start time in Unix milliseconds.
    pub fn poll(&mut self, now: Time, first: u64) -> Option<View> {
        if self.due? > now {
            return None;
        }

        self.due = Some(now + VIEW_PAUSE * 5);
        let number = if self.needs_gap {
            // Other nodes may have seen newer views, but none from the future.
            let elapsed_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
            self.seen.saturating_add(2).max(first.saturating_add(elapsed_ms))
        } else {
            self.seen.saturating_add(1).max(if self.has_seen_change { 0 } else { first })
        };
        Some(View { number, nodes: self.candidates.clone() })
    }

    fn plan(&mut self, now: Time, jitter: Duration) {
        let is_current = self.registered.nodes == self.candidates && !self.needs_gap;
        if is_current || self.candidates.is_empty() {
            self.due = None;
        } else if self.due.is_none() {
            self.due = Some(now + self.pause() + jitter);
        }
    }

    /// A joining node lets the current owners propose first, because a gap in view numbers forces all nodes
    /// to report everything again.
    fn pause(&self) -> Duration {
        let owners = self.candidates.iter().filter(|node| self.registered.nodes.contains(node)).count();
        let joins = !self.has_seen_change && (1..self.candidates.len()).contains(&owners);
        if joins { VIEW_PAUSE * 3 } else { VIEW_PAUSE }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JITTER: Duration = Duration::from_millis(50);
    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);

    #[test]
    fn a_lasting_change_is_proposed_unless_another_node_was_faster() {
        let mut proposer = Proposer::default();
        let at = Time::from_millis;
        proposer.handle_candidates(at(0), &[ONE], JITTER);
        proposer.handle_candidates(at(200), &[ONE, TWO], JITTER);
        assert_eq!(proposer.poll(at(449), 70), None);
        let first = View { number: 70, nodes: vec![ONE, TWO] };
        assert_eq!(proposer.poll(at(450), 70), Some(first.clone()));
        proposer.handle_registered(at(460), &first, JITTER);
        assert_eq!(proposer.next_timeout(), None);
        proposer.handle_candidates(at(500), &[TWO], JITTER);
        proposer.handle_registered(at(600), &View { number: 71, nodes: vec![TWO] }, JITTER);
        assert_eq!(proposer.poll(at(9_000), 70), None);
    }

    #[test]
    fn the_view_of_a_restored_registry_is_replaced_by_one_with_a_greater_number() {
        let mut proposer = Proposer::default();
        proposer.handle_candidates(Time::ZERO, &[ONE], JITTER);
        proposer.handle_registered(Time::ZERO, &View::default(), JITTER);
        proposer.handle_registered(Time::ZERO, &View { number: 9, nodes: vec![ONE] }, JITTER);
        assert_eq!(proposer.next_timeout(), None);
        proposer.handle_registered(Time::ZERO, &View { number: 4, nodes: vec![ONE] }, JITTER);
        assert_eq!(proposer.poll(Time::from_secs(1), 70), Some(View { number: 1_070, nodes: vec![ONE] }));
    }

    #[test]
    fn a_number_that_was_used_twice_is_followed_by_a_gap() {
        let mut proposer = Proposer::default();
        let view = |number, nodes: &[NodeId]| View { number, nodes: nodes.to_vec() };
        proposer.handle_candidates(Time::ZERO, &[ONE, TWO], JITTER);
        for registered in [view(9_000, &[ONE, TWO]), view(9_000, &[TWO]), view(9_001, &[ONE, TWO])] {
            proposer.handle_registered(Time::ZERO, &registered, JITTER);
        }
        assert_eq!(proposer.poll(Time::from_secs(1), 70), Some(view(9_003, &[ONE, TWO])));
        proposer.handle_registered(Time::from_secs(1), &view(9_003, &[ONE, TWO]), JITTER);
        assert_eq!(proposer.next_timeout(), None);
    }

    #[test]
    fn a_node_that_has_started_after_a_restore_continues_with_its_clock() {
        for (clock, number) in [(70, 70), (3, 5)] {
            let mut proposer = Proposer::default();
            proposer.handle_candidates(Time::ZERO, &[TWO], JITTER);
            proposer.handle_registered(Time::ZERO, &View { number: 4, nodes: vec![ONE] }, JITTER);
            assert_eq!(proposer.poll(Time::from_millis(250), clock), Some(View { number, nodes: vec![TWO] }));
        }
    }

    #[test]
    fn a_node_that_joins_proposes_after_the_present_owners() {
        let mut proposer = Proposer::default();
        proposer.handle_candidates(Time::ZERO, &[ONE, TWO], JITTER);
        proposer.handle_registered(Time::ZERO, &View { number: 4, nodes: vec![ONE] }, JITTER);
        assert!(proposer.next_timeout() > Some(VIEW_PAUSE + Duration::from_millis(200)));
    }
}
