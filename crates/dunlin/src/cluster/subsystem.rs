//! What all cluster features can handle: link events, a feature's frames, and built-in routes.
//!
//! Ordinary calls, responses and pushes don't pass through here. `calls/` handles them directly.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{self, FrameMessage};
use dunlin_ids::NodeId;
use dunlin_links::Peer;

use super::mesh::gate_link::GateLink;
use crate::error::Result;
use crate::service::{Reply, RouteEntry, Router};

/// A frame's sender, identified by the link that the frame arrived on.
#[derive(Clone, Copy)]
pub(super) enum Sender<'a> {
    /// The link that this node has opened.
    Peer(&'a Arc<Peer>),
    /// The link that the other node has opened.
    Gate(&'a Arc<GateLink>),
}

impl Sender<'_> {
    pub(super) fn node(self) -> NodeId {
        match self {
            Self::Peer(peer) => peer.node_id(),
            Self::Gate(gate) => crate::session::RemoteGate::node(&**gate),
        }
    }
}

/// A link that this node has opened to a peer, or that a gate has opened to this node.
#[derive(Clone, Copy)]
pub(super) enum Link {
    To(NodeId),
    From(NodeId),
}

/// The events that several features need. A feature implements this for its `Arc`, which its tasks clone.
pub(super) trait Subsystem: Sync {
    /// Called once, when this node has joined. Link events and frames can arrive earlier.
    fn begin(&self);

    /// Called when a link opens or closes. The link loses no frames in between.
    fn handle_link(&self, _link: Link, _is_up: bool) {}

    /// Called when an incoming link is lost and can't be resumed.
    fn handle_gate_lost(&self, _gate: NodeId) {}

    /// Handles a frame that belongs to this feature. Returns any other frame.
    fn handle_frame(&self, _sender: Sender<'_>, message: FrameMessage) -> Option<FrameMessage> {
        Some(message)
    }

    /// Returns a built-in route whose calls are ordered with the session's other calls.
    fn built_in_route(&self, _router: &Router, _route: &str) -> Option<Arc<RouteEntry>> {
        None
    }

    /// Handles a built-in route immediately, in order with the link's frames instead of the session's calls.
    fn respond_at_once(&self, _gate: &Arc<GateLink>, _call: &frame::Call) -> Option<Result<Reply>> {
        None
    }
}
