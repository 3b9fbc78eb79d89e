//! The cluster state shown on the page: the state of this process's nodes, merged with other nodes' reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dunlin::internal::LinkState;
use dunlin::{FailingRoom, Node, NodeFault, NodeId, NodeRecord, NodeRole, NodeTable, NotReady, Utilization};
use dunlin_registry::store::KeyRange;
use dunlin_registry::{Consistency, Health, Registry};
use serde::Serialize;
use serde_json::Value;

use crate::certificates::{Certificate, certificates};
use crate::channels::{FailureLine, failures};
use crate::events::NumberedEvent;
use crate::limits::{FAILING_ROOMS_MAX, GROUPS_MAX, LEASED_KEYS_MAX, OTHER_TIMEOUT};
use crate::reports::{ProcessReport, Reports};
use crate::unreached::{NotReachedBy, unreached};
use crate::voters::{Known, VoterLine, to_spare, voters};
use crate::watcher::{leader_name, measure};
use crate::{LABEL, PortState};

/// This process's view of the cluster.
#[derive(Debug, Serialize)]
pub(crate) struct ClusterState {
    /// Name of the leader's node, if it is known.
    leader: Option<String>,
    term: u64,
    /// `ok`, `none` (no leader), or `unknown` (no voter has responded).
    quorum: &'static str,
    voters: Vec<VoterLine>,
    /// How many more voters can fail without losing quorum; `None` unless all voters are known.
    voters_to_spare: Option<usize>,
    nodes: Vec<NodeLine>,
    metrics: Vec<Value>,
    leases: Vec<Lease>,
    events: Vec<NumberedEvent>,
    /// Log filter of this process; `None` if it cannot be read.
    log_level: Option<String>,
}

/// A node of the cluster.
#[derive(Debug, Serialize)]
struct NodeLine {
    #[serde(flatten)]
    record: Record,
    is_leader: bool,
    /// Whether the node is a login owner, if the application uses logins.
    decides_logins: bool,
    /// The node's own report; `None` if it was not polled or has not responded recently.
    status: Option<Value>,
    /// Age of that report; 0 unless the node has missed the latest polls.
    report_age_ms: u128,
    /// The reason the report is missing or stale.
    silence: Option<&'static str>,
    /// Whether it is probably dead: it misses polls, and no node has a link to it.
    is_unreached: bool,
    /// Nodes that have no link to it.
    not_reached_by: Vec<NotReachedBy>,
    /// The faults that the node reports.
    faults: Vec<FaultLine>,
}

/// A fault that a node reports.
#[derive(Debug, Serialize)]
struct FaultLine {
    kind: &'static str,
    reason: String,
    /// Services whose rooms need the failing store.
    services: Vec<String>,
    /// Whether it makes the node unfit.
    is_own: bool,
}

/// A node's registry record.
#[derive(Debug, Default, Serialize)]
struct Record {
    id: String,
    name: String,
    number: u32,
    state: &'static str,
    roles: Vec<&'static str>,
    urls: Vec<String>,
    services: Vec<String>,
    labels: BTreeMap<String, String>,
}

/// A node's self-reported status.
#[derive(Debug, Serialize)]
pub(crate) struct NodeStatus {
    /// The node's record ID; empty outside a cluster.
    id: String,
    name: String,
    version: &'static str,
    /// The dunlin commit, if the build recorded it.
    commit: Option<&'static str>,
    addrs: Vec<String>,
    is_stopping: bool,
    /// The reason the node is not ready for clients, if any.
    not_ready: Option<String>,
    leader: Option<String>,
    voter: Option<VoterStatus>,
    links: Vec<LinkState>,
    routes: Vec<Value>,
    groups: Vec<GroupStatus>,
    certificates: Vec<Certificate>,
    channel_failures: Vec<FailureLine>,
    utilization: Utilization,
    failing_rooms: Vec<FailingRoom>,
}

#[derive(Debug, Serialize)]
struct VoterStatus {
    member: u64,
    term: u64,
    is_leader: bool,
    /// `running`, `disk full` or `stopped`.
    condition: &'static str,
    /// The condition, including its cause.
    health: String,
    /// The error if the last snapshot could not be written. The log then grows until one succeeds.
    snapshot_failure: Option<String>,
    members: Vec<MemberStatus>,
}

#[derive(Debug, Serialize)]
struct MemberStatus {
    id: u64,
    url: String,
    is_learner: bool,
    /// Replication lag in log entries. Known only to the leader.
    behind: Option<u64>,
    /// Whether the voter is responding. Known only to the leader.
    is_active: Option<bool>,
}

#[derive(Debug, Serialize)]
struct GroupStatus {
    name: String,
    members: usize,
}

/// The keys attached to a lease.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Lease {
    lease: String,
    keys: Vec<String>,
    /// Name of the lock that it holds, if any.
    holds: Option<String>,
}

/// Builds this process's report.
pub(crate) fn local_report(shared: &PortState) -> ProcessReport {
    measure(shared);
    let nodes = shared.here();
    let nodes = nodes.iter().map(|(name, node)| json(&node_status(shared, name, node)));
    ProcessReport { nodes: nodes.collect(), metrics: shared.meters.samples().iter().map(json).collect() }
}

fn json(value: &impl Serialize) -> Value {
    serde_json::to_value(value).unwrap_or_default()
}

/// Merges the report of this process with those of all other nodes.
pub(crate) async fn cluster(shared: &PortState) -> ClusterState {
    let Reports { mut statuses, metrics, silent, dead, ages } = Reports::collect(shared).await;
    let nodes = shared.here();
    let table = nodes.first().map(|(_, node)| node.cluster().nodes()).unwrap_or_default();
    let (leader, term, quorum) = lead(&statuses);
    let voters = voter_lines(shared, &statuses, &table, &dead);

    let mut unreached = unreached(statuses.values());
    let owners = table.owners();
    let mut lines: Vec<NodeLine> = table
        .iter()
        .map(|record| {
            let status = statuses.remove(&record.node_id().to_string());
            let silence = match silent.get(&record.node_id()) {
                Some(why) => Some(*why),
                None if status.is_none() => Some("the node has no admin port"),
                None => None,
            };
            NodeLine {
                is_leader: leader.as_deref() == Some(&*record.name),
                decides_logins: owners.contains(&record.node_id()),
                record: record_line(record),
                status,
                report_age_ms: ages.get(&record.node_id()).map_or(0, Duration::as_millis),
                silence,
                is_unreached: dead.contains(&record.node_id()),
                not_reached_by: unreached.remove(&record.node_id()).unwrap_or_default(),
                faults: table.faults(record.node_id()).iter().map(fault_line).collect(),
            }
        })
        .collect();
    lines.extend(statuses.into_values().map(alone));
    lines.sort_by(|a, b| a.record.name.cmp(&b.record.name).then_with(|| a.record.id.cmp(&b.record.id)));

    let leases = leases(&nodes).await;
    let events = shared.events.all();
    let log_level = shared.get_log_level.as_ref().map(|get| get());
    let voters_to_spare = to_spare(&voters);
    ClusterState {
        leader,
        term,
        quorum,
        voters,
        voters_to_spare,
        nodes: lines,
        metrics,
        leases,
        events,
        log_level,
    }
}

/// Describes a standalone node, which has no record.
fn alone(status: Value) -> NodeLine {
    let name = status["name"].as_str().unwrap_or_default().to_owned();
    NodeLine {
        record: Record { name, state: "up", roles: vec!["gate"], ..Record::default() },
        is_leader: false,
        decides_logins: true,
        status: Some(status),
        report_age_ms: 0,
        silence: None,
        is_unreached: false,
        not_reached_by: Vec::new(),
        faults: Vec::new(),
    }
}

/// The voters of the cluster, including those whose node has no record.
pub(crate) fn voter_lines(
    shared: &PortState,
    statuses: &BTreeMap<String, Value>,
    table: &NodeTable,
    dead: &BTreeSet<NodeId>,
) -> Vec<VoterLine> {
    let nodes: Vec<Known<'_>> = table
        .iter()
        .map(|record| Known {
            urls: &record.urls,
            name: &record.name,
            is_unreached: dead.contains(&record.node_id()),
        })
        .collect();
    let names = shared.voter_names.lock();
    voters(statuses.values(), &nodes, &names)
}

/// The nodes of other processes, with the URLs of their admin ports.
pub(crate) fn elsewhere(here: &[(Arc<str>, Arc<Node>)]) -> Vec<(NodeId, String)> {
    let table = here.first().map(|(_, node)| node.cluster().nodes()).unwrap_or_default();
    let ids: Vec<NodeId> = here.iter().filter_map(|(_, node)| Some(node.record()?.node_id())).collect();
    let is_here = |record: &NodeRecord| ids.contains(&record.node_id());
    let others = table.iter().filter(|record| !is_here(record));
    others.filter_map(|record| Some((record.node_id(), record.labels.get(LABEL)?.clone()))).collect()
}

/// The leader, according to the voter with the highest term.
fn lead(statuses: &BTreeMap<String, Value>) -> (Option<String>, u64, &'static str) {
    let voters = statuses.values().filter(|status| !status["voter"].is_null());
    let newest = voters.max_by_key(|status| (status["voter"]["term"].as_u64(), status["leader"].is_string()));
    let Some(newest) = newest else { return (None, 0, "unknown") };
    let leader = newest["leader"].as_str().map(str::to_owned);
    let quorum = if leader.is_some() { "ok" } else { "none" };
    (leader, newest["voter"]["term"].as_u64().unwrap_or_default(), quorum)
}

fn fault_line(fault: &NodeFault) -> FaultLine {
    let reason = fault.reason.clone();
    let services = fault.services.clone();
    FaultLine { kind: fault.kind().name(), reason, services, is_own: fault.is_own }
}

fn record_line(record: &NodeRecord) -> Record {
    Record {
        id: record.node_id().to_string(),
        name: record.name.clone(),
        number: record.number,
        state: record.state().name(),
        roles: record.roles().map(NodeRole::name).collect(),
        urls: record.urls.clone(),
        services: record.services.clone(),
        labels: record.labels.clone(),
    }
}

fn node_status(shared: &PortState, name: &str, node: &Node) -> NodeStatus {
    let groups = node.groups().largest(GROUPS_MAX);
    let voter = node.voter();

    NodeStatus {
        id: node.record().map(|record| record.node_id().to_string()).unwrap_or_default(),
        name: name.to_owned(),
        version: env!("CARGO_PKG_VERSION"),
        commit: crate::commit(),
        addrs: node.addrs().iter().map(ToString::to_string).collect(),
        is_stopping: node.is_stopping(),
        not_ready: node.check_state().err().map(|reason| not_ready(node, reason)),
        leader: voter.as_ref().and_then(|voter| leader_name(voter, &node.cluster().nodes())),
        voter: voter.map(|voter| voter_status(&voter)),
        links: node.links(),
        routes: node.routes().iter().filter_map(|route| serde_json::to_value(&**route).ok()).collect(),
        groups: groups
            .iter()
            .map(|group| GroupStatus { name: group.name().to_owned(), members: group.count() })
            .collect(),
        certificates: certificates(shared, node),
        channel_failures: failures(node),
        utilization: node.utilization(),
        failing_rooms: failing_rooms(node),
    }
}

/// The node's own open rooms come first, because no other node reports them.
fn failing_rooms(node: &Node) -> Vec<FailingRoom> {
    let mut rooms = node.failing_rooms();
    rooms.sort_by_key(|room| !room.condition.is_local());
    rooms.truncate(FAILING_ROOMS_MAX);
    rooms
}

/// The reason why a node is not ready, with details for the operator.
pub(crate) fn not_ready(node: &Node, reason: NotReady) -> String {
    match reason {
        NotReady::Unreached => {
            format!("{reason}: {}{}", node.unreached_services().join(", "), link_failures(node))
        }
        NotReady::VoterStopped => format!("{reason}: {}", node.voter_failure().unwrap_or_default()),
        NotReady::Unfit => {
            format!("{reason}: {}{}", node.unfit_reason().unwrap_or_default(), link_failures(node))
        }
        _ => reason.to_string(),
    }
}

/// Lists why links are down. Without the cause, a node that its peers reject looks like a network problem.
fn link_failures(node: &Node) -> String {
    // A node may have hundreds of links, which usually fail for the same reason.
    const LINKS_MAX: usize = 3;
    let describe = |link: LinkState| link.cause.map(|cause| format!("; link to {}: {cause}", link.name));
    node.links().into_iter().filter_map(describe).take(LINKS_MAX).collect()
}

fn voter_status(voter: &dunlin_registry::LocalRegistry) -> VoterStatus {
    let state = voter.state();
    let progress = |id| state.progress.iter().find(|progress| progress.id == id);
    let members = voter.members().into_iter().map(|member| MemberStatus {
        id: member.id,
        is_learner: member.is_learner,
        behind: progress(member.id).map(|progress| state.committed.saturating_sub(progress.matched)),
        is_active: progress(member.id).map(|progress| progress.is_active),
        url: member.urls.into_iter().next().unwrap_or_default(),
    });

    let (condition, health) = match &state.health {
        Health::DiskFull(why) => ("disk full", format!("the disk is full: {why}")),
        Health::Stopped(Some(why)) => ("stopped", format!("stopped: {why}")),
        Health::Stopped(None) => ("stopped", "stopped".to_owned()),
        _ => ("running", "running".to_owned()),
    };
    VoterStatus {
        member: voter.member_id(),
        term: state.term,
        is_leader: state.leader == voter.member_id(),
        condition,
        health,
        snapshot_failure: state.snapshot_failure.clone(),
        members: members.collect(),
    }
}

/// Returns the leases attached to registry keys. The read may be stale.
async fn leases(nodes: &[(Arc<str>, Arc<Node>)]) -> Vec<Lease> {
    let Some(registry) = nodes.iter().find_map(|(_, node)| node.registry()) else { return Vec::new() };
    let reading = registry.range(KeyRange::prefix(""), LEASED_KEYS_MAX, Consistency::Stale);
    match tokio::time::timeout(OTHER_TIMEOUT, reading).await {
        Ok(Ok((response, _))) => {
            let keys = response.entries.into_iter();
            held(keys.map(|entry| {
                (entry.lease, entry.create_revision, String::from_utf8_lossy(&entry.key).into())
            }))
        }
        _ => Vec::new(),
    }
}

/// Groups keys by lease. A key that ends with its lease ID is queued for a lock, and the oldest key with the
/// same prefix holds that lock.
fn held(keys: impl Iterator<Item = (u64, u64, String)>) -> Vec<Lease> {
    let keys: Vec<(u64, u64, String)> = keys.filter(|(lease, ..)| *lease != 0).collect();
    let lock_of =
        |(lease, _, key): &(u64, u64, String)| key.strip_suffix(&format!("/{lease:016x}")).map(str::to_owned);

    let mut holders: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    for key @ (lease, revision, _) in &keys {
        let Some(lock) = lock_of(key) else { continue };
        let holder = holders.entry(lock).or_insert((*revision, *lease));
        *holder = (*holder).min((*revision, *lease));
    }

    let mut leases: BTreeMap<u64, Lease> = BTreeMap::new();
    for (id, _, key) in keys {
        let lease = format!("{id:016x}");
        leases.entry(id).or_insert(Lease { lease, keys: Vec::new(), holds: None }).keys.push(key);
    }

    for (lock, (_, id)) in holders {
        if let Some(lease) = leases.get_mut(&id) {
            lease.holds = Some(lock);
        }
    }
    leases.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_key_of_a_lock_holds_it() {
        let key = |lease: u64, revision, name: &str| (lease, revision, format!("{name}/{lease:016x}"));
        let keys = [
            key(7, 20, "jobs"),
            key(9, 10, "jobs"),
            (9, 11, "nodes/1".to_owned()),
            (0, 1, "motd".to_owned()),
        ];
        let leases = held(keys.into_iter());
        assert_eq!(leases.len(), 2);
        assert_eq!(leases[0].holds, None);
        assert_eq!((leases[1].holds.as_deref(), leases[1].keys.len()), (Some("jobs"), 2));
    }

    #[test]
    fn the_voter_with_the_highest_term_determines_the_leader() {
        let status = |name: &str, term: u64, leader: Option<&str>| {
            let value = serde_json::json!({ "voter": { "term": term }, "leader": leader });
            (name.to_owned(), value)
        };
        let statuses =
            BTreeMap::from([status("n1", 3, Some("n1")), status("n2", 4, None), status("n3", 4, Some("n2"))]);
        assert_eq!(lead(&statuses), (Some("n2".to_owned()), 4, "ok"));
        assert_eq!(lead(&BTreeMap::from([status("n1", 4, None)])), (None, 4, "none"));
        assert_eq!(lead(&BTreeMap::new()).2, "unknown");
    }
}
