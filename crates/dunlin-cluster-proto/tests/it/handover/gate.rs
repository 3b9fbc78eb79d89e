//! One simulated gate's sessions. A session retains every packet for its client, so a returning client can
//! catch up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use dunlin_cluster_proto::handover::Residence;
use dunlin_ids::NodeId;

use super::network::Packet;

/// The gate that has issued a token, and its number.
pub(crate) type Token = (NodeId, u64);

/// The state that a gate sends when another claims the session.
#[derive(Debug, Clone, Default)]
pub(crate) struct State {
    pub(crate) packets: Vec<Packet>,
    /// Number of the client's newest connection.
    pub(crate) connection: u32,
    /// The valid tokens: the newest that the client has used, and the one after it.
    pub(crate) tokens: [Token; 2],
    /// Messages queued behind the running one.
    pub(crate) waiting: VecDeque<u32>,
    /// Messages running at previous gates that have no response yet.
    pub(crate) elsewhere: BTreeSet<u32>,
    /// The nodes with copies.
    pub(crate) known_to: Vec<NodeId>,
}

/// A session at one gate.
#[derive(Debug)]
pub(crate) struct Copy {
    pub(crate) residence: Residence,
    pub(crate) state: State,
    /// Number of packets in the state when the session was claimed last.
    pub(crate) exported: usize,
    /// The running message and when it finishes.
    pub(crate) running: Option<(u32, u64)>,
    /// Calls are held until the arrival completes.
    pub(crate) is_held: bool,
    /// The copy was stale. A client with one of its tokens gets another session.
    pub(crate) is_discarded: bool,
    /// The nodes that have their copies from this gate.
    pub(crate) nodes: BTreeSet<NodeId>,
}

impl Copy {
    pub(crate) fn new(residence: Residence, state: State, nodes: BTreeSet<NodeId>) -> Self {
        let is_held = !residence.is_settled();
        Self { residence, state, exported: 0, running: None, is_held, is_discarded: false, nodes }
    }

    pub(crate) fn is_here(&self) -> bool {
        self.residence.moved_to().is_none()
    }

    /// The state for a gate that claims the session.
    pub(crate) fn export(&mut self) -> State {
        self.exported = self.state.packets.len();
        let mut state = self.state.clone();
        state.elsewhere.extend(self.running.map(|(message, _)| message));
        state.known_to = self.nodes.iter().chain(self.residence.uninformed_nodes()).copied().collect();
        state
    }
}

pub(crate) type Copies = BTreeMap<(NodeId, usize), Copy>;
