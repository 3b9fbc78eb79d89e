//! Classifies a node that missed a poll as slow or dead, and caches each node's last report in case it is
//! slow. Pure.
//!
//! The verdict comes from other nodes' links, which have their own heartbeats and close as soon as a process
//! exits. A node without links is considered dead after several missed polls.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::NodeId;
use serde_json::Value;
use tokio::time::Instant;

use crate::limits::{MISSING_TIME_MIN, REPORT_AGE_MAX};

/// The poll history of other nodes. `R` is the report type.
#[derive(Debug)]
pub(crate) struct Polls<R>(BTreeMap<NodeId, History<R>>);

#[derive(Debug)]
struct History<R> {
    report: Option<(Instant, R)>,
    /// Time of the first miss since that report.
    missed_since: Option<Instant>,
}

/// The meaning of a missed poll.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Miss<R> {
    /// The node is running. Holds its last report and that report's age, if it is recent.
    Slow(Option<(Duration, R)>),
    Dead,
}

impl<R: Clone> Polls<R> {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Forgets the nodes that have left.
    pub(crate) fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.0.retain(|node, _| is_member(*node));
    }

    pub(crate) fn handle_report(&mut self, now: Instant, node: NodeId, report: R) {
        self.0.insert(node, History { report: Some((now, report)), missed_since: None });
    }

    /// `is_linked` is the result of [`is_linked`].
    pub(crate) fn handle_miss(&mut self, now: Instant, node: NodeId, is_linked: Option<bool>) -> Miss<R> {
        let history = self.0.entry(node).or_insert(History { report: None, missed_since: None });
        let missed_for = now.saturating_duration_since(*history.missed_since.get_or_insert(now));
        if !is_linked.unwrap_or(missed_for < MISSING_TIME_MIN) {
            return Miss::Dead;
        }

        let Some((at, report)) = &history.report else { return Miss::Slow(None) };
        let age = now.saturating_duration_since(*at);
        Miss::Slow(if age <= REPORT_AGE_MAX { Some((age, report.clone())) } else { None })
    }
}

/// Whether any of these current reports shows a link to the node. `None` if none of the reporting nodes dials
/// it.
pub(crate) fn is_linked<'a>(statuses: impl Iterator<Item = &'a Value>, node: NodeId) -> Option<bool> {
    let links = statuses.filter_map(|status| status["links"].as_array()).flatten();
    links.filter(|link| link["node"] == node.0).map(|link| link["is_up"] == true).max()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NODE: NodeId = NodeId(u64::MAX);

    #[test]
    fn linked_node_is_slow_and_its_last_report_counts_for_some_time() {
        let (mut polls, now) = (Polls::new(), Instant::now());
        polls.handle_report(now, NODE, "report");
        let slow = Miss::Slow(Some((REPORT_AGE_MAX, "report")));
        assert_eq!(polls.handle_miss(now + REPORT_AGE_MAX, NODE, Some(true)), slow);
        assert_eq!(polls.handle_miss(now + 2 * REPORT_AGE_MAX, NODE, Some(true)), Miss::Slow(None));
    }

    #[test]
    fn node_is_dead_at_once_when_its_links_are_down_and_after_several_misses_if_it_has_none() {
        let (mut polls, now) = (Polls::new(), Instant::now());
        assert_eq!(polls.handle_miss(now, NODE, Some(false)), Miss::Dead);
        polls.handle_report(now, NODE, ());
        let later = now + 2 * REPORT_AGE_MAX;
        assert_eq!(polls.handle_miss(later, NODE, None), Miss::Slow(None));
        assert_eq!(polls.handle_miss(later + MISSING_TIME_MIN, NODE, None), Miss::Dead);
    }

    #[test]
    fn one_link_shows_that_a_node_is_running() {
        let status = |is_up: bool| json!({ "links": [{ "node": NODE.0, "is_up": is_up }, { "node": 2, "is_up": false }] });
        let statuses = [status(false), status(true)];
        let linked = [NODE, NodeId(2), NodeId(3)].map(|node| is_linked(statuses.iter(), node));
        assert_eq!(linked, [Some(true), Some(false), None]);
    }
}
