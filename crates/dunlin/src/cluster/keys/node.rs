//! Runs the key directory on a node with services.

use std::collections::HashMap;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::keys::{CallKey, KeyDirectory, KeyOutput};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable};
use tokio::sync::oneshot;

use crate::cluster::mesh::Mesh;
use crate::cluster::owners::HasOwners;
use crate::cluster::subsystem::Link;
use crate::context::{Directory, DirectoryShell};
use crate::session::SessionId;

/// The keys that this node keeps, and those that it owns.
pub(super) struct KeyNode {
    mesh: Arc<Mesh>,
    shell: DirectoryShell<State>,
}

/// A caller waiting for a key lookup.
type Search = oneshot::Sender<Option<NodeId>>;

pub(super) struct State {
    pub(super) directory: KeyDirectory,
    searches: HashMap<u64, Search>,
}

impl KeyNode {
    pub(super) fn new(mesh: Arc<Mesh>) -> Arc<Self> {
        let state = State { directory: KeyDirectory::new(mesh.id()), searches: HashMap::new() };
        Arc::new(Self { mesh, shell: DirectoryShell::new(state) })
    }

    /// Finds a key's keeper. If there is none, this node keeps it. `None` means the hash decides for now.
    ///
    /// # Cancel safety
    ///
    /// This node may keep the key even if the future is dropped early.
    pub(super) async fn find(&self, key: CallKey) -> Option<NodeId> {
        let (sender, found) = oneshot::channel();
        self.with(|state, now| {
            let search = state.directory.find(now, key);
            state.searches.insert(search, sender);
        });
        self.shell.result_of(found).await.flatten()
    }

    /// Pins a key for a session's call, or renews it if there's no session. `false` if it isn't kept here.
    pub(super) fn pin(&self, key: CallKey, session: SessionId) -> bool {
        self.with(|State { directory, .. }, now| {
            if session == SessionId::NONE {
                directory.renew(now, key)
            } else {
                directory.hold(now, key, session)
            }
        })
    }
}

impl Directory for KeyNode {
    type State = State;
    type Effect = (Search, Option<NodeId>);

    fn shell(&self) -> &DirectoryShell<State> {
        &self.shell
    }

    fn next_timeout(state: &State) -> Option<Time> {
        state.directory.next_timeout()
    }

    fn handle_timeout(state: &mut State, now: Time) {
        state.directory.handle_timeout(now);
    }

    fn take_effects(&self, state: &mut State, _now: Time) -> Vec<Self::Effect> {
        let mut effects = Vec::new();
        while let Some(output) = state.directory.poll_output() {
            match output {
                KeyOutput::Send { to, message } => {
                    self.mesh.send_directory(to, message.is_from_opener(), message.into());
                }
                KeyOutput::Found { search, node } => {
                    effects.extend(state.searches.remove(&search).map(|waiting| (waiting, node)));
                }
            }
        }
        effects
    }

    fn apply(&self, (search, node): Self::Effect) {
        // The caller may have stopped waiting.
        search.send(node).ok();
    }
}

impl HasOwners for KeyNode {
    const KEY: &'static str = "directory/keys";

    fn candidates(nodes: &NodeTable) -> Vec<NodeId> {
        nodes.fit_owners(can_keep)
    }

    fn handle_nodes(&self, nodes: &NodeTable) {
        // A joining node keeps no keys yet.
        let keepers = nodes.iter().filter(|node| can_keep(node) && node.state() != NodeState::Joining);
        let keepers = keepers.map(|node| (node.node_id(), node.state() == NodeState::Up)).collect();
        self.with(|state, now| state.directory.handle_nodes(now, keepers));
    }

    fn handle_link(state: &mut State, now: Time, link: Link, is_up: bool) {
        match link {
            Link::To(peer) => state.directory.handle_link(now, peer, is_up),
            Link::From(gate) => state.directory.handle_keeper_link(now, gate, is_up),
        }
    }

    fn handle_view(&self, view: View) {
        let placement = Arc::new(Placement::new(view));
        self.with(|state, now| state.directory.handle_view(now, &placement));
    }
}

fn can_keep(node: &NodeRecord) -> bool {
    !node.is_bridged() && !node.services.is_empty()
}
