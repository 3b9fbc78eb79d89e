//! Tracks which groups have members on any node. The caller supplies the time and the member counts.
//!
//! A node reports each group that gains its first local member or loses its last. The group then counts as
//! occupied until a count taken [`EMPTY_AFTER`] after the last report finds no members.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// How long a group must have no members to count as empty.
const EMPTY_AFTER: Duration = Duration::from_secs(5);

/// A scheduled count of a group's members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Check {
    at: Instant,
    pub(super) group: Arc<str>,
}

/// A change in a group's occupancy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Occupied,
    /// It is occupied, and another node has reported that to applications.
    Adopted,
    Empty,
}

/// The occupied groups.
#[derive(Debug, Default)]
pub(super) struct Occupancy {
    /// Each group's latest check time, which may be in the future.
    groups: HashMap<Arc<str>, Instant>,
    /// Ordered by time.
    checks: VecDeque<Check>,
    decisions: Vec<(Arc<str>, Decision)>,
    is_ended: bool,
}

impl Occupancy {
    /// Handles a report about a group, emitting `decision` if the group was empty.
    pub(super) fn handle_report(&mut self, now: Instant, group: &str, decision: Decision) {
        if self.is_ended {
            return;
        }
        let group = Arc::<str>::from(group);
        if !self.groups.contains_key(&group) {
            self.decisions.push((group.clone(), decision));
        }
        self.check_later(now, group);
    }

    /// Schedules an occupied group's next count.
    pub(super) fn check_later(&mut self, now: Instant, group: Arc<str>) {
        let at = now + EMPTY_AFTER;
        self.checks.push_back(Check { at, group: group.clone() });
        self.groups.insert(group, at);
    }

    /// The decisions since the last call, in order.
    pub(super) fn poll_decisions(&mut self) -> Vec<(Arc<str>, Decision)> {
        std::mem::take(&mut self.decisions)
    }

    /// The occupied groups.
    pub(super) fn groups(&self) -> Vec<Arc<str>> {
        self.groups.keys().cloned().collect()
    }

    /// Handles the loss of a node, which will no longer report its groups.
    pub(super) fn handle_node_lost(&mut self, now: Instant) {
        for group in self.groups() {
            self.check_later(now, group);
        }
    }

    /// Handles the last node stopping, which empties all groups permanently.
    pub(super) fn handle_end(&mut self) {
        self.is_ended = true;
        self.decisions.extend(self.groups.drain().map(|(group, _)| (group, Decision::Empty)));
    }

    /// Returns up to `limit` groups that are due for a count.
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

    /// Handles a cluster-wide member count.
    pub(super) fn handle_count(&mut self, check: &Check, members: usize) {
        if members == 0 && self.groups.get(&check.group) == Some(&check.at) {
            self.groups.remove(&check.group);
            self.decisions.push((check.group.clone(), Decision::Empty));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Empty, Occupied};
    use super::*;

    /// The groups to count after this time.
    fn due(occupancy: &mut Occupancy, at: Instant) -> Vec<Check> {
        occupancy.poll_checks(at, 10)
    }

    fn decisions(occupancy: &mut Occupancy) -> Vec<Decision> {
        occupancy.poll_decisions().into_iter().map(|(_, decision)| decision).collect()
    }

    #[test]
    fn group_is_empty_five_seconds_after_its_last_member_and_reported_once() {
        let (mut occupancy, begin) = (Occupancy::default(), Instant::now());
        let after = |seconds| begin + Duration::from_secs(seconds);
        occupancy.handle_report(begin, "pond", Occupied);
        occupancy.handle_report(after(3), "pond", Occupied);
        assert_eq!(due(&mut occupancy, after(7)), []);
        let checks = due(&mut occupancy, after(8));
        assert_eq!(checks.len(), 1);
        occupancy.handle_count(&checks[0], 1);
        occupancy.handle_report(after(9), "pond", Occupied);
        assert_eq!(decisions(&mut occupancy), [Occupied]);
        let checks = due(&mut occupancy, after(14));
        occupancy.handle_count(&checks[0], 0);
        occupancy.handle_count(&checks[0], 0);
        occupancy.handle_report(after(15), "pond", Occupied);
        assert_eq!(decisions(&mut occupancy), [Empty, Occupied]);
    }

    #[test]
    fn member_that_returns_during_the_count_keeps_the_group_occupied() {
        let (mut occupancy, begin) = (Occupancy::default(), Instant::now());
        occupancy.handle_report(begin, "pond", Occupied);
        let checks = due(&mut occupancy, begin + EMPTY_AFTER);
        occupancy.handle_report(begin + EMPTY_AFTER, "pond", Occupied);
        occupancy.handle_count(&checks[0], 0);
        assert_eq!(decisions(&mut occupancy), [Occupied]);
    }

    #[test]
    fn all_groups_are_counted_again_after_the_loss_of_a_node() {
        let (mut occupancy, begin) = (Occupancy::default(), Instant::now());
        occupancy.handle_report(begin, "pond", Occupied);
        let checks = due(&mut occupancy, begin + EMPTY_AFTER);
        occupancy.handle_count(&checks[0], 2);
        occupancy.handle_node_lost(begin + 2 * EMPTY_AFTER);
        assert_eq!(due(&mut occupancy, begin + 3 * EMPTY_AFTER).len(), 1);
    }
}
