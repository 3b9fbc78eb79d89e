//! Picks the node that a call is sent to.

use std::sync::Arc;

use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_links::core::{Candidate, Policy, choose};

use super::Mesh;

pub(in crate::cluster) enum Target {
    Here,
    Peer(Arc<Peer>),
}

impl Target {
    pub(super) fn choose(
        mesh: &Mesh,
        mut usable: Vec<Self>,
        policy: Policy,
        preferred: Option<NodeId>,
        key: Option<&[u8]>,
    ) -> Option<Self> {
        // A key stays on its node through a short interruption. Other calls needn't wait for the link.
        if policy != Policy::Hash && usable.iter().any(Self::is_connected) {
            usable.retain(Self::is_connected);
        }

        // A peer that is cut off from other nodes can't reach their rooms, users or services.
        if policy != Policy::Hash && usable.len() > 1 {
            let nodes = mesh.nodes();
            let is_healthy =
                |target: &Self| matches!(target, Self::Here) || !nodes.is_cut_off(target.node(mesh));
            if usable.iter().any(is_healthy) {
                usable.retain(is_healthy);
            }
        }

        let candidate = |target: &Self| match target {
            Self::Here => Candidate { node: mesh.id().0, in_flight: 0 },
            Self::Peer(peer) => peer.candidate(),
        };
        let candidates: Vec<Candidate> = usable.iter().map(candidate).collect();
        let node = choose(policy, &candidates, preferred.map(u64::from), key, fastrand::u64(..))?;
        usable.into_iter().find(|target| target.node(mesh).0 == node)
    }

    pub(in crate::cluster) fn node(&self, mesh: &Mesh) -> NodeId {
        match self {
            Self::Here => mesh.id(),
            Self::Peer(peer) => peer.node_id(),
        }
    }

    pub(in crate::cluster) fn takes_calls(&self, avoided: &[NodeId]) -> bool {
        match self {
            Self::Here => true,
            Self::Peer(peer) => takes_calls(peer, avoided),
        }
    }

    fn is_connected(&self) -> bool {
        match self {
            Self::Here => true,
            Self::Peer(peer) => peer.is_up(),
        }
    }
}

/// Whether a node is linked and accepts new calls. `avoided` lists the nodes that already failed this call.
pub(in crate::cluster) fn takes_calls(peer: &Peer, avoided: &[NodeId]) -> bool {
    peer.takes_calls() && !avoided.contains(&peer.node_id())
}
