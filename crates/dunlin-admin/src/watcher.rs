//! Polls this process's nodes once a second to update their metrics and record events.

use std::sync::Arc;

use dunlin::{Node, NodeRole, NodeTable, RoomCondition};
use dunlin_registry::LocalRegistry;
use tokio::time::{MissedTickBehavior, interval};

use crate::PortState;
use crate::changes::{COUNTED, Observation, changes};
use crate::limits::{LOOK_INTERVAL, VOTER_NAMES_MAX};

/// Runs until the port stops.
pub(crate) async fn run(shared: Arc<PortState>) {
    let mut ticks = interval(LOOK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before = Observation::default();
    while shared.stop.run_until_cancelled(ticks.tick()).await.is_some() {
        measure(&shared);
        shared.meters.sum_up();
        let after = Observation { restarts: shared.meters.restarts(), ..observe(&shared.here()) };
        remember_voters(&shared);
        for event in changes(&before, &after) {
            shared.events.note(event);
        }
        before = after;
    }
}

/// Updates the metrics of all nodes of this process.
pub(crate) fn measure(shared: &PortState) {
    let here = shared.here();
    for (name, node) in &here {
        shared.meters.measure(name, node);
    }
    shared.meters.retain(|name| here.iter().any(|(known, _)| **known == *name));
}

/// Returns the name of the leader's node. A voter shares its node's URL.
pub(crate) fn leader_name(voter: &LocalRegistry, nodes: &NodeTable) -> Option<String> {
    let leader = voter.state().leader;
    let member = voter.members().into_iter().find(|member| member.id == leader)?;
    let url = member.urls.first()?;
    let node = nodes.iter().find(|node| node.urls.contains(url));
    Some(node.map_or_else(|| format!("voter {leader}"), |node| node.name.clone()))
}

/// Caches the names of the voters' nodes, since dead nodes have no record.
fn remember_voters(shared: &PortState) {
    let mut names = shared.voter_names.lock();
    for (_, node) in shared.here() {
        let table = node.cluster().nodes();
        for record in table.iter().filter(|record| record.roles().any(|role| role == NodeRole::Voter)) {
            if let Some(url) = record.urls.first()
                && names.len() < VOTER_NAMES_MAX
            {
                names.insert(url.clone(), record.name.clone());
            }
        }
    }
}

fn observe(here: &[(Arc<str>, Arc<Node>)]) -> Observation {
    let mut observation = Observation::default();
    for (name, node) in here {
        let table = node.cluster().nodes();
        for record in table.iter() {
            observation.nodes.insert(record.node_id(), (record.name.clone(), record.state().name()));
            let reason = table.unfit_reason(record.node_id());
            observation.unfit.extend(reason.map(|reason| (record.node_id(), reason)));
        }

        if let Some(voter) = node.voter() {
            let term = voter.state().term;
            // A lagging voter has a lower term.
            if observation
                .leader
                .as_ref()
                .is_none_or(|(leader, known)| (term, leader.is_none()) > (*known, false))
            {
                observation.leader = Some((leader_name(&voter, &table), term));
            }
        }

        for link in node.links() {
            // A restarted node briefly has two records.
            *observation.links.entry((name.to_string(), link.name)).or_default() |= link.is_up;
        }

        let parked = node.failing_rooms().into_iter().filter(|room| room.condition == RoomCondition::Parked);
        observation.parked.extend(parked.map(|room| (room.service, room.key)));
        if let Ok(counts) = serde_json::to_value(node.stats()) {
            for (what, ..) in COUNTED {
                let count = counts[what].as_u64().unwrap_or_default();
                observation.counts.insert((name.to_string(), what), count);
            }
        }
    }
    observation
}
