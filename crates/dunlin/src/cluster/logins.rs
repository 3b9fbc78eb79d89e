//! Cluster-wide logins: one login per user across all gates.
//!
//! This file connects the login directory to the cluster. `logins/frames.rs` encodes its messages,
//! `logins/users.rs` reaches users on any gate, `logins/pushes.rs` delivers their pushes, and
//! `logins/binds.rs` logs in remote sessions.

mod binds;
mod frames;
mod pushes;
mod users;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use dunlin_cluster::Peer;
use dunlin_cluster::frame::Said;
use dunlin_directory::{Message, Placement, Raise, Time, View};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeTable};
use tokio::time::Instant;

use self::binds::handle_bind;
use self::frames::{frame_of, message_of};
use self::pushes::{UserPushes, handle_batch};
use super::ClusterHost;
use super::lease::{self, Leased};
use super::owners::HasOwners;
use super::subsystem::{Sender, Subsystem};
use crate::cluster::owners;
use crate::context::{AppContext, Directory as _};
use crate::error::Result;
use crate::login::{LoginCluster, LoginDirectory};
use crate::service::{BoxFuture, RouteEntry, Router};
use crate::session::{ReachedUser, UserAction};

pub(super) struct UserLogins {
    directory: Option<Arc<LoginDirectory>>,
    pushes: UserPushes,
}

impl UserLogins {
    pub(super) fn new(app: &AppContext) -> Self {
        Self { directory: app.logins.clone(), pushes: UserPushes::default() }
    }

    /// Returns the login directory, or `None` if the application doesn't use one.
    pub(super) fn directory(&self) -> Option<Arc<LoginDirectory>> {
        self.directory.clone()
    }
}

impl Subsystem for UserLogins {
    fn begin(&self, host: &Arc<ClusterHost>) {
        let (Some(logins), Some(links)) = (self.directory(), host.links()) else { return };
        let cluster: Weak<ClusterHost> = Arc::downgrade(host);
        logins.join(host.id(), cluster);
        owners::begin_directory(host, &logins);
        host.spawn_vital(lease::keep(logins, links));
    }

    fn handle_link(&self, _: &ClusterHost, peer: &Peer, is_up: bool) {
        if let Some(logins) = self.directory() {
            logins.with(|state, now| LoginDirectory::handle_link(state, now, peer.node_id(), is_up));
        }
    }

    fn handle_gate_link(&self, host: &ClusterHost, gate: NodeId, is_up: bool) {
        if !is_up {
            host.gate(gate).iter().for_each(|gate| gate.binds().clear());
            self.pushes.handle_unlinked(host, gate);
        }
        if let Some(logins) = self.directory() {
            logins.with(|state, now| LoginDirectory::handle_gate_link(state, now, gate, is_up));
        }
    }

    fn handle_gate_lost(&self, _: &ClusterHost, gate: NodeId) {
        if let Some(logins) = self.directory() {
            logins.with(|state, now| state.directory.handle_gate_lost(now, gate));
        }
    }

    fn handle_frame(&self, host: &ClusterHost, sender: Sender<'_>, said: Said) -> Option<Said> {
        match (sender, said, self.directory()) {
            (Sender::Peer(peer), Said::Bind(bind), _) => handle_bind(host, peer, bind),
            (Sender::Gate(gate), Said::BindResult(result), _) => gate.binds().finish(result.id, result),
            (Sender::Peer(owner), Said::UserPush(batch), _) => handle_batch(host, owner, batch),
            (Sender::Gate(_), Said::UserPushed(response), _) => self.pushes.handle_response(host, response),
            (_, said, Some(logins)) => match message_of(said) {
                Ok(message) => {
                    logins.with(|state, now| state.directory.handle_message(now, sender.node(), message));
                }
                Err(said) => return Some(said),
            },
            (_, said, None) => return Some(said),
        }
        None
    }

    fn built_in_route(&self, router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
        users::built_in_route(router, route)
    }
}

impl LoginCluster for ClusterHost {
    fn send_login(&self, to: NodeId, message: Message) {
        self.send_directory(to, message.is_for_owner(), frame_of(message));
    }

    fn reach_user<'a>(&'a self, uid: &'a str, action: UserAction<'a>) -> BoxFuture<'a, Result<ReachedUser>> {
        Box::pin(self.logins.reach_sessions(self, uid, action))
    }

    fn raise_tokens(&self, raise: Raise) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { owners::raise_view(self, self.logins.directory().as_deref(), raise).await })
    }
}

impl HasOwners for LoginDirectory {
    const KEY: &'static str = "directory/owners";

    fn candidates(nodes: &NodeTable) -> Vec<NodeId> {
        nodes.owners()
    }

    fn handle_nodes(&self, nodes: &NodeTable) {
        let gates: BTreeSet<_> =
            nodes.iter().filter(|node| node.can(NodeRecord::DIRECTORY)).map(NodeRecord::node_id).collect();
        let view_of = |gate: &NodeId| Some((*gate, nodes.report(*gate)?.login_view));
        let views = gates.iter().filter_map(view_of).collect();
        self.with(|state, now| {
            state.directory.handle_gates(now, &gates);
            state.directory.handle_published_views(now, views);
        });
    }

    fn handle_link(state: &mut Self::State, now: Time, peer: NodeId, is_up: bool) {
        state.directory.handle_link(now, peer, is_up);
    }

    fn handle_gate_link(state: &mut Self::State, now: Time, gate: NodeId, is_up: bool) {
        state.directory.handle_gate_link(now, gate, is_up);
    }

    fn handle_view(&self, view: View) {
        self.with(|state, now| {
            if view.number > state.directory.view() {
                state.directory.handle_view(now, &Arc::new(Placement::new(view)));
            }
        });
    }
}

impl Leased for LoginDirectory {
    fn is_cut_off(&self) -> bool {
        self.shell().read(|state, now| state.directory.is_cut_off(now))
    }

    fn handle_renewed(&self, until: Instant, view: u64) {
        self.with(|state, now| state.directory.handle_renewed(now, self.shell().time_of(until), view));
    }
}
