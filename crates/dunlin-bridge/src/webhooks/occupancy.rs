//! Which groups have members on any node. It reads no clock, and counts no members itself.
//!
//! A node reports each group that gets its first member there, or loses its last one. The group is occupied from then on, until a count finds no
//! member [`EMPTY_AFTER`] after the last report.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// How long a group has no members before it counts as empty.
const EMPTY_AFTER: Duration = Duration::from_secs(5);

/// A group whose members are to be counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Check {
    at: Instant,
    pub(super) group: Arc<str>,
}

/// The occupied groups.
#[derive(Debug, Default)]
pub(super) struct Occupancy {
    /// Groups with the time of their last check to come or past.
    groups: HashMap<Arc<str>, Instant>,
    /// In the order of their times.
    checks: VecDeque<Check>,
}

impl Occupancy {
    /// Handles a report about a group. Returns whether the group was empty.
    pub(super) fn handle_change(&mut self, now: Instant, group: &str) -> bool {
        let (at, group) = (now + EMPTY_AFTER, Arc::<str>::from(group));
        self.checks.push_back(Check { at, group: group.clone() });
        self.groups.insert(group, at).is_none()
    }

    /// The occupied groups.
    pub(super) fn groups(&self) -> Vec<Arc<str>> {
        self.groups.keys().cloned().collect()
    }

    /// Handles the loss of a node, which reports its groups no more.
    pub(super) fn handle_node_lost(&mut self, now: Instant) {
        for group in self.groups() {
            self.handle_change(now, &group);
        }
    }

    /// The groups whose members are to be counted now, at most `limit`.
    pub(super) fn poll_checks(&mut self, now: Instant, limit: usize) -> Vec<Check> {
        let mut due = Vec::new();
        while due.len() < limit
            && self.checks.front().is_some_and(|check| check.at <= now)
            && let Some(check) = self.checks.pop_front()
        {
            // A later report has its own check.
            if self.groups.get(&check.group) == Some(&check.at) {
                due.push(check);
            }
        }
        due
    }

    /// Handles the number of members on all nodes. Returns whether the group is empty now.
    pub(super) fn handle_count(&mut self, check: &Check, members: usize) -> bool {
        let is_empty = members == 0 && self.groups.get(&check.group) == Some(&check.at);
        if is_empty {
            self.groups.remove(&check.group);
        }
        is_empty
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups to count after this time.
    fn due(occupancy: &mut Occupancy, at: Instant) -> Vec<Check> {
        occupancy.poll_checks(at, 10)
    }

    #[test]
    fn group_is_empty_five_seconds_after_its_last_member_and_reported_once() {
        let (mut occupancy, begin) = (Occupancy::default(), Instant::now());
        let after = |seconds| begin + Duration::from_secs(seconds);
        assert!(occupancy.handle_change(begin, "pond"));
        assert!(!occupancy.handle_change(after(3), "pond"), "another gate has members");
        assert_eq!(due(&mut occupancy, after(7)), []);
        let checks = due(&mut occupancy, after(8));
        assert_eq!(checks.len(), 1);
        assert!(!occupancy.handle_count(&checks[0], 1));
        assert!(!occupancy.handle_change(after(9), "pond"));
        let checks = due(&mut occupancy, after(14));
        assert!(occupancy.handle_count(&checks[0], 0) && !occupancy.handle_count(&checks[0], 0));
        assert!(occupancy.handle_change(after(15), "pond"), "it is occupied again");
    }

    #[test]
    fn member_that_returns_during_the_count_keeps_the_group_occupied() {
        let (mut occupancy, begin) = (Occupancy::default(), Instant::now());
        occupancy.handle_change(begin, "pond");
        let checks = due(&mut occupancy, begin + EMPTY_AFTER);
        occupancy.handle_change(begin + EMPTY_AFTER, "pond");
        assert!(!occupancy.handle_count(&checks[0], 0));
    }

    #[test]
    fn all_groups_are_counted_again_after_the_loss_of_a_node() {
        let (mut occupancy, begin) = (Occupancy::default(), Instant::now());
        occupancy.handle_change(begin, "pond");
        let checks = due(&mut occupancy, begin + EMPTY_AFTER);
        assert!(!occupancy.handle_count(&checks[0], 2));
        occupancy.handle_node_lost(begin + 2 * EMPTY_AFTER);
        assert_eq!(due(&mut occupancy, begin + 3 * EMPTY_AFTER).len(), 1);
    }
}
