//! Defines [`Mesh`]: this node's links in both directions, and the sessions that it shares over them. All
//! features build on it, and it knows none of them.
//!
//! - On the client's gate, `forward.rs` sends calls to the node that `dispatch.rs` and `target.rs` pick.
//!   `copied_sessions.rs` tracks the copies, and `delivery.rs` pushes notices to clients.
//! - On the receiving node, `gate_link.rs` represents the gate, and `remote_session.rs` one of its sessions.
//!   `binds.rs` logs those in.
//! - `own.rs` sends the node's own calls, `requests.rs` tracks pending requests, and `convert.rs` maps
//!   responses, pushes and close reasons to frames. `serializers.rs` tells callers how to encode payloads.

pub(super) mod binds;
pub(super) mod convert;
pub(super) mod copied_sessions;
pub(super) mod delivery;
pub(super) mod dispatch;
pub(super) mod forward;
pub(super) mod gate_link;
pub(super) mod own;
pub(super) mod remote_session;
pub(super) mod requests;
pub(super) mod serializers;
pub(super) mod target;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use dunlin_cluster_proto::frame::Frame;
use dunlin_ids::NodeId;
use dunlin_links::{Cluster as Links, Waits};
use dunlin_registry::nodes::{NodeRecord, NodeRole, NodeState, NodeTable, features};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;

use self::copied_sessions::CopiedSessions;
use self::dispatch::Dispatch;
use self::gate_link::GateLink;
use crate::context::AppContext;
use crate::error::Error;
use crate::service::Router;
use crate::session::{Session, SessionId};

pub(super) struct Mesh {
    pub(super) app: Weak<AppContext>,
    /// The application's local routes.
    pub(super) router: Router,
    pub(super) dispatch: HashMap<String, Dispatch>,
    pub(super) links: Arc<Links>,
    /// This node's registry record at startup.
    pub(super) record: Arc<NodeRecord>,
    pub(super) waits: Waits,
    /// The runtime that renews the lease. `None` for an in-process node.
    pub(super) vital_runtime: Option<Handle>,
    /// Gates that have a link to this node, or had one a moment ago.
    pub(super) gates: Mutex<HashMap<NodeId, Arc<GateLink>>>,
    pub(super) copied: CopiedSessions,
    pub(super) is_parting: AtomicBool,
}

impl Mesh {
    /// Runs a task on the runtime that renews the lease, where no blocked handler can delay it. The task ends
    /// with the node, and must not run application code.
    pub(super) fn spawn_vital(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _runtime = self.vital_runtime.as_ref().map(Handle::enter);
        self.links.spawn(task);
    }

    pub(super) fn id(&self) -> NodeId {
        self.links.node_id()
    }

    pub(super) fn nodes(&self) -> Arc<NodeTable> {
        self.links.nodes()
    }

    pub(super) fn has_node(&self, id: NodeId) -> bool {
        self.nodes().get(id).is_some()
    }

    /// See [`Cluster::may_have_been_absent`](crate::Cluster::may_have_been_absent).
    pub(super) fn may_have_been_absent(&self, since: Instant) -> bool {
        !self.links.lease().borrow().covers(since.into_std(), Instant::now().into_std())
    }

    /// The error for a service that no node currently runs.
    pub(super) fn missing_service(&self, service: &str) -> Error {
        if self.links.is_restarting(service) {
            return Error::unavailable("the node that serves this route is restarting").undelivered();
        }
        Error::unknown_service(service)
    }

    pub(super) fn gate(&self, node: NodeId) -> Option<Arc<GateLink>> {
        self.gates.lock().get(&node).cloned()
    }

    pub(super) fn all_gates(&self) -> Vec<Arc<GateLink>> {
        self.gates.lock().values().cloned().collect()
    }

    /// Sends a directory frame on the link that this node opened (`is_opener`), or on the other node's link.
    /// If the link is closed, the frame is lost, and the directory resends its content on the next link.
    pub(super) fn send_directory(&self, to: NodeId, is_opener: bool, frame: Frame) {
        if is_opener {
            if let Some(peer) = self.links.peer_or_expired(to) {
                peer.send(frame).ok();
            }
        } else if let Some(gate) = self.gate(to) {
            gate.send(frame).ok();
        }
    }

    pub(super) fn remote_copy(&self, id: SessionId) -> Option<Session> {
        self.gates.lock().values().find_map(|gate| gate.known_session(id)).filter(|known| !known.is_closed())
    }

    /// Counts the running and queued calls from other gates.
    pub(super) fn running(&self) -> usize {
        self.gates.lock().values().map(|gate| gate.running()).sum()
    }

    /// Whether this node has announced its shutdown to the gates, after which links reject frames for
    /// clients.
    pub(super) fn is_parting(&self) -> bool {
        self.is_parting.load(Ordering::Acquire)
    }
}

pub(super) fn is_gate(node: &NodeRecord) -> bool {
    node.roles().any(|role| role == NodeRole::Gate)
}

/// Whether a node is a running gate whose clients can resume their sessions.
pub(super) fn takes_sessions(node: &NodeRecord) -> bool {
    node.state() == NodeState::Up && is_gate(node) && node.can(features::OFFERS)
}
