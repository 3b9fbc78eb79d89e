//! Collects reports from all processes in the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dunlin::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

use crate::PortState;
use crate::origin::name_nodes;
use crate::others::{NodeResponse, is_unreached};
use crate::polls::{Miss, is_linked};
use crate::state::{elsewhere, local_report};

/// A process's report on its nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ProcessReport {
    /// Each node's self-reported status.
    pub(crate) nodes: Vec<Value>,
    pub(crate) metrics: Vec<Value>,
}

/// The reports of all processes, and the nodes that have missed this poll.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// Each node's self-reported status, keyed by ID, or by name if it has no ID.
    pub(crate) statuses: BTreeMap<String, Value>,
    pub(crate) metrics: Vec<Value>,
    /// The reason for each missed poll.
    pub(crate) silent: BTreeMap<NodeId, &'static str>,
    /// The silent nodes that are probably dead.
    pub(crate) dead: BTreeSet<NodeId>,
    /// The age of each cached report that stands in for a silent node.
    pub(crate) ages: BTreeMap<NodeId, Duration>,
}

impl Reports {
    /// Polls all nodes.
    pub(crate) async fn collect(shared: &PortState) -> Self {
        let mut reports = Self::default();
        reports.add(local_report(shared));
        let responses =
            shared.others.request::<ProcessReport>(elsewhere(&shared.here()), "/admin/api/here").await;

        let now = Instant::now();
        let mut polls = shared.polls.lock();
        polls.retain(|node| responses.iter().any(|(asked, _)| *asked == node));
        for (node, response) in responses {
            match response {
                NodeResponse::Received(report) => {
                    polls.handle_report(now, node, report.clone());
                    reports.add(report);
                }
                NodeResponse::Failed(why) => drop(reports.silent.insert(node, why)),
            }
        }

        // Do this before adding cached reports, whose links may have closed since.
        let missed = reports.silent.iter().filter(|(_, why)| is_unreached(why));
        let missed: Vec<_> =
            missed.map(|(node, _)| (*node, is_linked(reports.statuses.values(), *node))).collect();
        for (node, is_linked) in missed {
            match polls.handle_miss(now, node, is_linked) {
                Miss::Slow(Some((age, report))) => {
                    reports.ages.insert(node, age);
                    reports.add(report);
                }
                Miss::Slow(None) => {}
                Miss::Dead => drop(reports.dead.insert(node)),
            }
        }
        reports
    }

    fn add(&mut self, mut report: ProcessReport) {
        name_nodes(&mut report.metrics, &report.nodes);
        self.metrics.extend(report.metrics);
        self.statuses.extend(report.nodes.into_iter().map(|status| (key_of(&status), status)));
    }
}

/// Returns a report's key. Prefers the ID to the name, since several nodes may share a name.
fn key_of(status: &Value) -> String {
    let text = |field: &str| status[field].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    text("id").or_else(|| text("name")).unwrap_or_default()
}
