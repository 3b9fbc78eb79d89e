//! Observes the cluster's groups and nodes.
//!
//! Each group has one owner, selected by the group's name from the nodes with webhooks. Other nodes report to
//! it on [`GROUP_ROUTE`]. A stopping node sends its groups to the others, which report them to the next
//! owners, so members that move cause no events. A node's occupied groups are replicated to all others before
//! applications learn of them, and are reported the same way if the node dies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin::internal::reach::{GroupCounts, RESPONSE_TIMEOUT, Reach};
use dunlin::{CallOptions, Cluster, Result};
use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::iter;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::backups::{Backups, Update};
use super::events::{Events, GroupData, NodeData};
use super::followers::{Followers, others};
use super::nodes::KnownNodes;
use super::occupancy::{Decision, Occupancy};

/// The internal route on which nodes report groups that became occupied or empty.
pub(super) const GROUP_ROUTE: &str = "$webhooks.group";
/// The same, for a group that applications already know to be occupied.
pub(super) const OCCUPIED_ROUTE: &str = "$webhooks.occupied";
/// The internal route on which a stopping node sends the groups it owned, as a JSON array.
pub(super) const ADOPT_ROUTE: &str = "$webhooks.adopt";

/// How often to poll for node changes and due counts.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum groups counted per request.
const COUNTS_MAX: usize = 1_000;
/// Maximum concurrent reports to other nodes.
const REPORTS_MAX: usize = 64;
/// Maximum groups waiting to be reported. Beyond this, `events.lost` signals that some are missing.
const CHANGED_MAX: usize = 100_000;

/// A node's report about a group. If two are pending, the later variant wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Report {
    /// The group gained its first local member or lost its last.
    Changed,
    /// A stopping or lost node has reported the group to applications as occupied.
    Occupied,
}

impl Report {
    const fn route(self) -> &'static str {
        match self {
            Self::Changed => GROUP_ROUTE,
            Self::Occupied => OCCUPIED_ROUTE,
        }
    }
}

/// Groups and nodes as this node observes them.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) events: Arc<Events>,
    occupancy: Mutex<Occupancy>,
    backups: Mutex<Backups>,
    /// Groups that haven't been reported yet.
    changed: Mutex<BTreeMap<String, Report>>,
    has_changed: Notify,
}

impl Watch {
    pub(super) fn new(events: Arc<Events>) -> Self {
        Self {
            events,
            occupancy: Mutex::default(),
            backups: Mutex::default(),
            changed: Mutex::default(),
            has_changed: Notify::new(),
        }
    }

    /// Notes that a group gained its first local member or lost its last.
    pub(super) fn group_changed(&self, name: &str) {
        self.report_later(name, Report::Changed);
    }

    fn report_later(&self, name: &str, report: Report) {
        let mut changed = self.changed.lock();
        if changed.len() < CHANGED_MAX {
            let waiting = changed.entry(name.to_owned()).or_insert(report);
            *waiting = report.max(*waiting);
            self.has_changed.notify_one();
        } else if !changed.contains_key(name) {
            self.events.report_lost(1);
        }
    }

    /// Hands this node's groups to the others at shutdown.
    pub(super) async fn give_away(&self, cluster: &Cluster) -> Result<()> {
        let groups = self.occupancy.lock().groups();
        let options = CallOptions::default().timeout(RESPONSE_TIMEOUT);
        let lists =
            groups.chunks(COUNTS_MAX).map(|groups| groups.iter().map(|group| &**group).collect::<Vec<_>>());
        let lists: Vec<_> = lists.map(|names| serde_json::to_vec(&names).unwrap_or_default()).collect();
        // It's enough for one node to receive a list.
        try_join_all(lists.into_iter().map(|list| cluster.call_others_raw(ADOPT_ROUTE, list, &options)))
            .await
            .map(drop)
    }

    /// Handles a stopping node's groups.
    pub(super) fn handle_adopted(&self, list: &str) {
        let names: Vec<String> = serde_json::from_str(list).unwrap_or_default();
        for name in names.iter() {
            self.report_later(name, Report::Occupied);
        }
    }

    /// Handles an update to another node's groups.
    pub(super) fn handle_backup(&self, update: &str) {
        self.backups.lock().handle(serde_json::from_str(update).unwrap_or_default());
    }

    /// Takes ownership of a group that applications already know to be occupied.
    pub(super) fn handle_occupied(&self, name: &str) {
        self.decide(name, Decision::Adopted);
    }

    /// Handles a report about a group that this node owns.
    pub(super) fn handle_group(&self, name: &str) {
        self.decide(name, Decision::Occupied);
    }

    fn decide(&self, name: &str, decision: Decision) {
        self.backups.lock().remove(name);
        self.occupancy.lock().handle_report(Instant::now(), name, decision);
        self.has_changed.notify_one();
    }

    pub(super) async fn run(self: Arc<Self>, reach: Reach, cluster: Cluster) {
        let mut ticks = interval(LOOK_INTERVAL);
        let mut nodes = KnownNodes::default();
        let mut followers = Followers::default();
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                () = self.has_changed.notified() => {}
            }
            self.look_at_nodes(&mut nodes, &cluster);
            self.report_groups(&cluster).await;
            self.count_groups(&reach).await;
            self.publish(&mut followers, &cluster).await;
            self.events.measure();
        }
    }

    fn look_at_nodes(&self, known: &mut KnownNodes, cluster: &Cluster) {
        let changes = known.handle(&cluster.nodes());
        for (id, name) in &changes.lost {
            // All nodes report it with the same id.
            let data = NodeData { node: id.to_string(), name: name.clone() };
            self.events.emit_as(&format!("node_lost_{id}"), "node.lost", &data);
            self.events.handle_node_lost(*id);

            let orphans = self.backups.lock().take(*id);
            for group in orphans.iter() {
                self.report_later(group, Report::Occupied);
            }
        }

        if !changes.lost.is_empty() {
            self.occupancy.lock().handle_node_lost(Instant::now());
        }
        if changes.has_returned {
            // The application has removed that node's sessions, but they are still alive.
            self.events.report_lost(0);
        }
    }

    /// Reports local groups to their owners.
    async fn report_groups(&self, cluster: &Cluster) {
        let changed = std::mem::take(&mut *self.changed.lock());
        let report = |(name, kind): (String, Report)| async move {
            let options = CallOptions::default().key(name.clone()).timeout(RESPONSE_TIMEOUT);
            cluster
                .call_raw(kind.route(), name.clone(), &options)
                .await
                .err()
                .map(|error| (name, kind, error))
        };
        let mut failed = iter(changed.into_iter().map(report)).buffer_unordered(REPORTS_MAX);
        while let Some(failure) = failed.next().await {
            if let Some((name, kind, error)) = failure {
                tracing::debug!(name, %error, "cannot report a group; trying again");
                self.changed.lock().insert(name, kind);
            }
        }
    }

    async fn count_groups(&self, reach: &Reach) {
        loop {
            let checks = self.occupancy.lock().poll_checks(Instant::now(), COUNTS_MAX);
            if checks.is_empty() {
                return;
            }

            let names = checks.iter().map(|check| check.group.to_string()).collect();
            let counts = match reach.group_counts(&GroupCounts(names)).await {
                Ok(counted) if counted.missing.is_empty() => Some(counted.response),
                _ => None,
            };

            for (index, check) in checks.iter().enumerate() {
                let Some(count) = counts.as_ref().and_then(|counts| counts.get(index)) else {
                    // A node didn't respond, or is about to be removed from the cluster.
                    self.occupancy.lock().check_later(Instant::now(), check.group.clone());
                    continue;
                };
                self.occupancy.lock().handle_count(check, *count);
            }
        }
    }

    /// Sends this node's decisions to the other nodes, then to applications.
    async fn publish(&self, followers: &mut Followers, cluster: &Cluster) {
        let decisions = self.occupancy.lock().poll_decisions();
        if let Some(node) = cluster.node_id() {
            let is_reset = followers.begin_copy(cluster);
            let changes: Vec<_> = if is_reset {
                self.occupancy.lock().groups().into_iter().map(|group| (group, true)).collect()
            } else {
                decisions.iter().map(|(group, made)| (group.clone(), *made != Decision::Empty)).collect()
            };
            for update in Update::of(node, is_reset, &changes) {
                followers.send(&update, cluster).await;
            }
        }
        self.emit(decisions);
    }

    /// Reports all groups as empty if this node is stopping and no other can take them over.
    pub(super) fn end(&self, cluster: &Cluster) {
        if others(cluster).is_empty() {
            let mut occupancy = self.occupancy.lock();
            occupancy.handle_end();
            self.emit(occupancy.poll_decisions());
        }
    }

    fn emit(&self, decisions: Vec<(Arc<str>, Decision)>) {
        for (group, decision) in decisions {
            match decision {
                Decision::Occupied => self.events.emit("group.occupied", &GroupData { group: &group }),
                Decision::Empty => self.events.emit("group.empty", &GroupData { group: &group }),
                Decision::Adopted => {}
            }
        }
    }
}
