//! Tells a room's host whether its members can reach it, before it takes a turn or a seat from one of them.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame;
use dunlin_ids::{NodeId, SessionId};
use dunlin_registry::nodes::{NodeRecord, NodeState};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::cluster::mesh::own::{self, Sent};
use crate::cluster::mesh::{Mesh, is_gate};
use crate::context::ms;
use crate::error::Error;
use crate::service::Reply;
use crate::session::RemoteGate as _;

/// Route that a gate responds to immediately. The body can list sessions whose connections the gate probes.
pub(super) const PING: &str = "$room.ping";

/// Waits until a gate responds, or until its link must have reported that it is silent.
pub(super) async fn wait_for_gate(mesh: &Mesh, gate: NodeId) {
    let deadline = Instant::now() + mesh.waits.absence;
    let call = frame::Call { route: PING.to_owned(), ..frame::Call::default() };
    let sent = match timeout_at(deadline, mesh.links.connect(gate)).await {
        Ok(Some(peer)) => own::send(&peer, call, deadline).await,
        Ok(None) | Err(_) => Sent::Unreachable,
    };
    let has_responded = match sent {
        Sent::Responded(result) => result.err().is_none_or(|error| error.code() == Error::NOT_FOUND),
        Sent::Unreachable | Sent::Lost => false,
    };
    if !has_responded {
        sleep_until(deadline).await;
    }
}

/// Sends the request without waiting for its response. If it is lost, the room's next check repeats it.
pub(super) fn probe_connections(mesh: &Arc<Mesh>, gate: NodeId, sessions: &[SessionId]) {
    let body = sessions.iter().flat_map(|session| session.get().to_be_bytes()).collect();
    let deadline = Instant::now() + mesh.waits.progress;
    let own_mesh = mesh.clone();
    mesh.links.spawn(async move {
        if let Ok(Some(peer)) = timeout_at(deadline, own_mesh.links.connect(gate)).await {
            own::ask(&peer, PING, body, deadline).await;
        }
    });
}

pub(super) fn handle_ping(mesh: &Mesh, call: &frame::Call) -> Reply {
    let (ids, _) = call.body.as_chunks();
    for session in ids.iter().filter_map(|id| mesh.copied.get(SessionId::of(u64::from_be_bytes(*id)))) {
        session.probe_connection();
    }
    Reply::empty()
}

/// Whether this node is a gate, or is connected to one that first linked to it at least `time` ago.
pub(super) fn has_had_gate(mesh: &Mesh, time: Duration) -> bool {
    let takes_clients = |node: &NodeRecord| is_gate(node) && node.state() == NodeState::Up;
    // A gate can keep its link without a record.
    is_gate(&mesh.record)
        || mesh.all_gates().iter().any(|gate| {
            gate.is_connected()
                && gate.now().0 >= ms(time)
                && mesh.nodes().get(gate.node()).is_none_or(takes_clients)
        })
}
