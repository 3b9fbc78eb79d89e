//! Selects the named groups that move with a session, and warns if a group is accidentally split over nodes.
//!
//! A membership lives on the node that handles the calls that use the group. That is normally the session's
//! gate, so the membership moves. It stays if those calls still go to the previous gate, because a key or a
//! callback picks their node, or because the next gate lacks one of the services.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_net::LogLimit;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::Handovers;
use crate::cluster::mesh::Mesh;
use crate::cluster::mesh::own;
use crate::context::printable;
use crate::error::{Error, Result};
use crate::group::Group;
use crate::service::codegen::route_fn;
use crate::service::{Call, CallOrigin, Reply, RouteEntry, Router};
use crate::session::Session;

/// Route that asks whether a node has members in the group named by the body. An empty response means no.
const HAS_MEMBERS: &str = "$groups.has_members";
/// Timeout for that call. A later sample asks again.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// State of the detector for accidentally split groups.
#[derive(Default)]
pub(super) struct Splits {
    /// Limits the checks to one group per second.
    samples: LogLimit<1>,
    is_logged: AtomicBool,
}

impl Handovers {
    /// Called when a client's handler broadcasts to a group. For a sample of these broadcasts, asks other
    /// nodes whether they have members that miss it.
    pub(crate) fn handle_broadcast(self: &Arc<Self>, group: &Group) {
        let splits = &self.splits;
        if !splits.is_logged.load(Ordering::Relaxed)
            && splits.samples.admit().is_some()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(self.clone().look_for_split(group.name().to_owned()));
        }
    }

    async fn look_for_split(self: Arc<Self>, name: String) {
        // During a shutdown, keys leave a node before their members do.
        let is_up =
            |node: NodeId| self.mesh.nodes().get(node).is_some_and(|node| node.state() == NodeState::Up);
        let peers = self.mesh.links.peers();
        for peer in peers.iter().filter(|peer| !peer.record().is_bridged()) {
            let reply = own::ask(peer, HAS_MEMBERS, name.clone().into(), Instant::now() + ANSWER_TIME).await;
            if reply.is_some_and(|reply| !reply.body().is_empty())
                && is_up(self.mesh.id())
                && is_up(peer.node_id())
                && !self.splits.is_logged.swap(true, Ordering::Relaxed)
            {
                tracing::warn!(
                    group = %printable(name.as_bytes()),
                    other_node = peer.record().name,
                    "group members on other nodes miss this node's broadcasts, because each node has its own \
                     group of that name; use a room, `App::dispatch_by`, or `Clients::broadcast` from \
                     dunlin-reach"
                );
            }
        }
    }
}

pub(super) fn moving_groups(mesh: &Mesh, session: &Session, next: NodeId) -> Vec<Group> {
    let lacks_service = |next: &NodeRecord| mesh.record.services.iter().any(|service| !next.has(service));
    if mesh.nodes().get(next).is_some_and(lacks_service) {
        return Vec::new();
    }
    let mut groups = session.named_groups();
    groups.retain(|group| !group.is_keyed());
    groups
}

pub(super) fn built_in_route(router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
    (route == HAS_MEMBERS).then(|| router.built_in(HAS_MEMBERS, route_fn(has_members)))
}

async fn has_members(call: Call) -> Result<Reply> {
    // Only nodes may call this route.
    if call.origin() != CallOrigin::Server {
        return Err(Error::unknown_route());
    }
    let group = call.groups().get(&String::from_utf8_lossy(call.body()));
    let has_members = group.is_some_and(|group| group.count() > 0 && !group.is_keyed());
    Ok(if has_members { Reply::raw(Bytes::from_static(&[1])) } else { Reply::empty() })
}
