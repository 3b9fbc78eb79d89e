//! The global metrics recorder, and node metrics.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use dunlin::{FaultKind, LocalGroup, Node, SessionGap};
use dunlin_registry::Health;
use metrics::{counter, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::Instant;

use crate::changes::RESTARTS;
use crate::descriptions::describe_all;
use crate::error::AdminError;
use crate::limits::{GROUPS_MAX, SECONDS};
use crate::links::{LinkSample, Links};
use crate::samples::{Sample, samples};
use crate::striped::{Striped, StripedRecorder};

/// Buckets for the time until a session is resumed. Sessions wait for a minute by default.
const RESUME_SECONDS: [f64; 10] = [0.1, 0.5, 1.0, 2.5, 5.0, 10.0, 20.0, 30.0, 60.0, 120.0];

/// Node statistics that can decrease.
const GAUGES: [&str; 3] = ["sessions_detached", "travellers", "visitors"];

/// The process-wide recorder, which can be installed only once.
static RECORDER: OnceLock<Option<(PrometheusHandle, Striped)>> = OnceLock::new();

/// The metrics of this process.
pub(crate) struct Meters {
    recorder: PrometheusHandle,
    striped: Striped,
    links: Mutex<Links>,
    /// High-water mark of measured groups per node. Ranks that are no longer used are set to 0.
    groups: Mutex<BTreeMap<String, usize>>,
}

impl Meters {
    /// Installs the recorder, or reuses the installed one.
    pub(crate) fn install() -> Result<Self, AdminError> {
        let (recorder, striped) = RECORDER.get_or_init(install).clone().ok_or(AdminError::Recorder)?;
        Ok(Self { recorder, striped, links: Mutex::default(), groups: Mutex::default() })
    }

    /// Updates the metrics of a node.
    pub(crate) fn measure(&self, name: &str, node: &Node) {
        measure_counts(name, node);
        measure_faults(name, node);
        measure_logins(name, node);
        measure_utilization(name, node);
        measure_voter(name, node);
        self.links.lock().measure(name, node.links().into_iter().map(LinkSample::from));
        self.measure_groups(name, node);
    }

    /// Removes the links of nodes that are no longer in this process.
    pub(crate) fn retain(&self, is_here: impl Fn(&str) -> bool) {
        self.links.lock().retain(is_here);
    }

    /// Lets the recorder aggregate its samples, which it otherwise keeps individually.
    pub(crate) fn sum_up(&self) {
        self.recorder.run_upkeep();
    }

    /// Renders all of the process's metrics in the Prometheus text format.
    pub(crate) fn text(&self) -> String {
        let mut text = self.recorder.render();
        self.striped.write(&mut text);
        self.links.lock().write(&mut text);
        text
    }

    /// The samples of dunlin's own metrics.
    pub(crate) fn samples(&self) -> Vec<Sample> {
        let mut samples = samples(&self.text());
        samples.retain(|sample| sample.name.starts_with("dunlin_") && sample.value.is_finite());
        samples
    }

    /// How often the rooms' Node process was replaced, by reason.
    pub(crate) fn restarts(&self) -> BTreeMap<String, u64> {
        RESTARTS.into_iter().flat_map(|name| self.striped.totals(name, "reason")).collect()
    }

    /// Updates the sizes of the largest groups, labeled by rank. Labeling by name would add a series for
    /// every group.
    fn measure_groups(&self, name: &str, node: &Node) {
        let largest = node.groups().largest(GROUPS_MAX);
        let mut measured = self.groups.lock();
        let places = measured.entry(name.to_owned()).or_default();
        *places = largest.len().max(*places);
        for place in 0..*places {
            let members = largest.get(place).map_or(0, LocalGroup::count);
            let labels = [("node", name.to_owned()), ("place", (place + 1).to_string())];
            gauge!("dunlin_group_members", &labels).set(members as f64);
        }
    }
}

fn install() -> Option<(PrometheusHandle, Striped)> {
    let builder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)
        .and_then(|builder| {
            builder.set_buckets_for_metric(Matcher::Full("dunlin_resume_seconds".to_owned()), &RESUME_SECONDS)
        });
    let recorder = StripedRecorder { striped: Striped::default(), others: builder.ok()?.build_recorder() };
    let handles = (recorder.others.handle(), recorder.striped.clone());
    metrics::set_global_recorder(recorder).ok()?;
    describe_all();
    register_losses();
    gauge!("dunlin_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    Some(handles)
}

/// Initializes the counters for rare losses to 0, because Prometheus doesn't count a series' first sample as
/// an increase.
fn register_losses() {
    for name in ["dunlin_node_crashes_total", "dunlin_nodes_removed_total", "dunlin_notifications_lost_total"]
    {
        counter!(name).increment(0);
    }
    for source in ["host", "member", "stop"] {
        counter!("dunlin_room_losses_total", "source" => source).increment(0);
    }
    counter!("dunlin_sessions_not_moved_total").increment(0);
    counter!("dunlin_clients_stranded_total").increment(0);
    for reason in [SessionGap::LINK, SessionGap::STATE, SessionGap::NOTIFICATION] {
        counter!("dunlin_session_gaps_total", "reason" => reason).increment(0);
    }
}

fn measure_counts(name: &str, node: &Node) {
    let stats = node.stats();
    let of = |metric: String| (metric, [("node", name.to_owned())]);
    // Every field of the statistics becomes a metric.
    if let Ok(Value::Object(counts)) = serde_json::to_value(stats) {
        for (what, count) in counts {
            let count = count.as_u64().unwrap_or_default();
            if GAUGES.contains(&&*what) {
                let (metric, labels) = of(format!("dunlin_{what}"));
                gauge!(metric, &labels).set(count as f64);
            } else {
                let (metric, labels) = of(format!("dunlin_{what}_total"));
                counter!(metric, &labels).absolute(count);
            }
        }
    }

    let now = [
        ("dunlin_connections", stats.connections() as f64),
        ("dunlin_sessions", stats.sessions() as f64),
        ("dunlin_uids", node.sessions().uid_count() as f64),
        ("dunlin_groups", node.groups().local_count() as f64),
        ("dunlin_ready", f64::from(u8::from(node.check_state().is_ok()))),
    ];
    for (metric, value) in now {
        gauge!(metric, "node" => name.to_owned()).set(value);
    }

    for (api, count) in node.clients_by_api() {
        gauge!("dunlin_clients", "node" => name.to_owned(), "api" => api).set(count as f64);
    }
    for (protocol, count) in node.clients_by_protocol() {
        let labels = [("node", name.to_owned()), ("protocol", protocol.to_owned())];
        gauge!("dunlin_protocol_clients", &labels).set(count as f64);
    }
}

fn measure_utilization(name: &str, node: &Node) {
    let utilization = node.utilization();
    gauge!("dunlin_node_utilization", "node" => name.to_owned()).set(utilization.total);
    gauge!("dunlin_node_full", "node" => name.to_owned()).set(u8::from(utilization.is_full));
    for (resource, share) in [("cpu", utilization.cpu), ("memory", utilization.memory)] {
        let labels = [("node", name.to_owned()), ("resource", resource.to_owned())];
        gauge!("dunlin_node_resource_utilization", &labels).set(share);
    }
}

fn measure_faults(name: &str, node: &Node) {
    if let Some(until) = node.with_links(|links| links.lease().borrow().until()) {
        let is_renewed = Instant::now().into_std() < until;
        gauge!("dunlin_registry_up", "node" => name.to_owned()).set(u8::from(is_renewed));
    }

    if node.record().is_none() {
        return;
    }
    let faults = node.faults();
    for kind in FaultKind::ALL {
        let fault = faults.iter().find(|fault| fault.kind() == *kind);
        let labels = [("node", name.to_owned()), ("kind", kind.name().to_owned())];
        gauge!("dunlin_fault", &labels).set(u8::from(fault.is_some()));
        gauge!("dunlin_unfit", &labels).set(u8::from(fault.is_some_and(|fault| fault.is_own)));
    }
}

fn measure_logins(name: &str, node: &Node) {
    let Some(stats) = node.logins() else { return };
    let results = [
        ("ok", stats.ok),
        ("replaced", stats.replaced),
        ("unavailable", stats.unavailable),
        ("without_token", stats.without_token),
    ];
    for (result, count) in results {
        counter!("dunlin_logins_total", "node" => name.to_owned(), "result" => result).absolute(count);
    }
    let labels = [("node", name.to_owned())];
    counter!("dunlin_displaced_total", &labels).absolute(stats.displaced);
    counter!("dunlin_directory_repairs_total", &labels).absolute(stats.repairs);
    gauge!("dunlin_directory_entries", &labels).set(stats.entries as f64);
    gauge!("dunlin_directory_view", &labels).set(stats.view as f64);
}

fn measure_voter(name: &str, node: &Node) {
    let Some(voter) = node.voter() else { return };
    let state = voter.state();
    let yes = |is_so: bool| f64::from(u8::from(is_so));
    let now = [
        ("dunlin_raft_term", state.term as f64),
        ("dunlin_raft_voters", voter.members().iter().filter(|member| !member.is_learner).count() as f64),
        ("dunlin_raft_is_leader", yes(state.leader == voter.member_id())),
        ("dunlin_raft_has_leader", yes(state.leader != 0)),
        ("dunlin_raft_running", yes(!matches!(state.health, Health::Stopped(_)))),
        ("dunlin_raft_disk_full", yes(matches!(state.health, Health::DiskFull(_)))),
        ("dunlin_raft_snapshot_failed", yes(state.snapshot_failure.is_some())),
        ("dunlin_raft_committed_index", state.committed as f64),
        ("dunlin_raft_applied_index", state.applied as f64),
        ("dunlin_raft_lag", state.committed.saturating_sub(state.applied) as f64),
        ("dunlin_raft_sync_seconds", state.sync_took.as_secs_f64()),
    ];

    for (metric, value) in now {
        gauge!(metric, "node" => name.to_owned()).set(value);
    }
}
