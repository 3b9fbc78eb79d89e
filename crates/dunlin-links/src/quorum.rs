//! Keeps a stopping voter running while other stopping nodes need it for a quorum: they renew their strict
//! rooms' leases until the rooms are saved, and then remove their records.

use std::sync::Arc;

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeRole, NodeState, NodeTable};
use dunlin_registry::{Health, Node as Voter};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::limits::LAST_RESPONSE_TIME;

/// Waits until no stopping node needs this voter, whose node has removed its record.
pub(crate) async fn stay(voter: &Voter, own: NodeId, mut nodes: watch::Receiver<Arc<NodeTable>>) {
    let voters = voter.registry().members().iter().filter(|member| !member.is_learner).count();
    let is_running = !matches!(voter.registry().state().health, Health::Stopped(_));
    if !is_running || !is_needed(&nodes.borrow_and_update(), own, voters) {
        return;
    }
    tracing::info!("keeping this voter running until the other stopping nodes have left");
    nodes.wait_for(|nodes| !is_needed(nodes, own, voters)).await.ok();
    sleep(LAST_RESPONSE_TIME).await;
}

/// Whether another node is stopping and the remaining voters don't form a quorum.
fn is_needed(nodes: &NodeTable, own: NodeId, voters: usize) -> bool {
    let others = || nodes.iter().filter(|node| node.node_id() != own);
    let is_stopping = |node: &NodeRecord| node.state() == NodeState::Draining;
    let staying =
        others().filter(|node| !is_stopping(node) && node.roles().any(|role| role == NodeRole::Voter));
    others().any(is_stopping) && staying.count() <= voters / 2
}
