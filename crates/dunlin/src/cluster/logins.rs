//! Cluster-wide logins: one login per user across all gates.
//!
//! This file connects the login directory to the cluster. `logins/users.rs` reaches users on any gate, and
//! `logins/pushes.rs` delivers their pushes.

mod pushes;
mod users;

use std::collections::{BTreeSet, HashSet};
use std::sync::{Arc, Weak};

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, Raise, View};
use dunlin_cluster_proto::frame::FrameMessage;
use dunlin_cluster_proto::logins::{Located, Message};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable, features};
use tokio::time::Instant;

use self::pushes::UserPushes;
use self::users::REACH_USER;
use super::gaps::Gaps;
use super::handover::Handovers;
use super::kicks::Kicks;
use super::lease::{self, Leased};
use super::mesh::Mesh;
use super::mesh::binds::handle_bind;
use super::owners::{self, HasOwners};
use super::subsystem::{Link, Sender, Subsystem};
use crate::context::Directory as _;
use crate::error::Result;
use crate::login::{LoginCluster, LoginDirectory};
use crate::service::codegen::route_fn;
use crate::service::{BoxFuture, RouteEntry, Router};
use crate::session::{ReachedUser, Session, SessionId, UserAction};

pub(super) struct UserLogins {
    mesh: Arc<Mesh>,
    handovers: Arc<Handovers>,
    gaps: Arc<Gaps>,
    kicks: Arc<Kicks>,
    /// For retries.
    weak: Weak<Self>,
    /// `None` if the application doesn't use logins.
    directory: Option<Arc<LoginDirectory>>,
    pushes: UserPushes,
}

impl UserLogins {
    pub(super) fn new(
        mesh: Arc<Mesh>,
        handovers: Arc<Handovers>,
        gaps: Arc<Gaps>,
        kicks: Arc<Kicks>,
    ) -> Arc<Self> {
        let directory = mesh.app.upgrade().and_then(|app| app.logins.clone());
        let pushes = UserPushes::default();
        Arc::new_cyclic(|weak| Self { mesh, handovers, gaps, kicks, weak: weak.clone(), directory, pushes })
    }

    /// Looks up a session of this gate that has copies, is logged in, or has just moved away. The user's
    /// owner may not know about such a move yet.
    pub(super) fn session(&self, id: SessionId) -> Option<Session> {
        self.mesh
            .copied
            .get(id)
            .or_else(|| self.directory.as_ref()?.session(id))
            .or_else(|| self.handovers.departed_session(id))
    }

    /// Notifies sessions, except `notified`, whose user pushes may be lost with `owner`. Returns the count.
    pub(super) fn report_to_users(&self, owner: &NodeRecord, notified: &[Session]) -> usize {
        let (Some(app), Some(logins)) = (self.mesh.app.upgrade(), &self.directory) else { return 0 };
        if !owner.can(features::OWNER) {
            return 0;
        }

        // A gate without services owns logins only while no node with services can.
        let nodes = self.mesh.nodes();
        let has_services = |node: &NodeId| nodes.get(*node).is_some_and(|node| !node.services.is_empty());
        if owner.services.is_empty() && nodes.owners().iter().any(has_services) {
            return 0;
        }

        // Other nodes have taken over its users, and the directory no longer shows which users those were.
        let is_replaced = owner.state() == NodeState::Up && !self.mesh.has_node(owner.node_id());

        // If this gate was cut off, the node may have taken over the users that this one owns.
        let has_other_owner =
            |uid: Arc<str>| matches!(logins.locate(&uid), Located::At(other) if other != owner.node_id());
        let notified: HashSet<SessionId> = notified.iter().map(Session::id).collect();
        let mut sessions = app.sessions.find("", None, usize::MAX);
        sessions.retain(|session| {
            !notified.contains(&session.id()) && (is_replaced || !session.uid().is_some_and(has_other_owner))
        });

        for session in &sessions {
            self.gaps.report_missed(session, Some(owner.node_id()));
        }
        sessions.len()
    }

    /// Returns the frame if it isn't for the login directory.
    fn pass_to_directory(&self, sender: Sender<'_>, frame: FrameMessage) -> Option<FrameMessage> {
        let Some(logins) = &self.directory else { return Some(frame) };
        match Message::from_frame(frame) {
            Ok(message) => {
                logins.with(|state, now| state.directory.handle_message(now, sender.node(), message));
                None
            }
            Err(frame) => Some(frame),
        }
    }
}

impl Subsystem for Arc<UserLogins> {
    fn begin(&self) {
        let Some(logins) = self.directory.clone() else { return };
        logins.join(self.mesh.id(), self.weak.clone());
        owners::report_links(&self.mesh, &*logins);
        owners::begin_directory(&self.mesh, &logins);
        self.mesh.spawn_vital(lease::keep(logins, &self.mesh.links));
    }

    fn handle_link(&self, link: Link, is_up: bool) {
        if let Link::From(gate) = link
            && !is_up
        {
            if let Some(gate) = self.mesh.gate(gate) {
                gate.binds.clear();
            }
            self.handle_unlinked(gate);
        }

        if let Some(logins) = &self.directory {
            logins.with(|state, now| LoginDirectory::handle_link(state, now, link, is_up));
        }
    }

    fn handle_gate_lost(&self, gate: NodeId) {
        if let Some(logins) = &self.directory {
            logins.with(|state, now| state.directory.handle_gate_lost(now, gate));
        }
    }

    fn handle_frame(&self, sender: Sender<'_>, frame: FrameMessage) -> Option<FrameMessage> {
        match (sender, frame) {
            (Sender::Peer(peer), FrameMessage::Bind(bind)) => {
                handle_bind(self.session(SessionId::of(bind.session)), peer, bind);
            }
            (Sender::Gate(gate), FrameMessage::BindResult(result)) => gate.binds.finish(result.id, result),
            (Sender::Peer(owner), FrameMessage::UserPush(batch)) => self.handle_batch(owner, batch),
            (Sender::Gate(_), FrameMessage::UserPushed(response)) => self.handle_response(response),
            (_, frame) => return self.pass_to_directory(sender, frame),
        }
        None
    }

    fn built_in_route(&self, router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
        if route != REACH_USER {
            return None;
        }
        let logins = self.clone();
        Some(router.built_in_without_layers(REACH_USER, route_fn(move |call| logins.clone().serve(call))))
    }
}

impl LoginCluster for UserLogins {
    fn send_login(&self, to: NodeId, message: Message) {
        self.mesh.send_directory(to, message.is_for_owner(), message.into());
    }

    fn reach_user<'a>(&'a self, uid: &'a str, action: UserAction<'a>) -> BoxFuture<'a, Result<ReachedUser>> {
        Box::pin(self.reach_sessions(uid, action))
    }

    fn raise_tokens(&self, raise: Raise) -> BoxFuture<'_, Result<()>> {
        Box::pin(owners::raise_view(&self.mesh, self.directory.as_deref(), raise))
    }
}

impl HasOwners for LoginDirectory {
    const KEY: &'static str = "directory/owners";

    fn candidates(nodes: &NodeTable) -> Vec<NodeId> {
        nodes.owners()
    }

    fn handle_nodes(&self, nodes: &NodeTable) {
        let gates: BTreeSet<_> =
            nodes.iter().filter(|node| node.can(features::DIRECTORY)).map(NodeRecord::node_id).collect();
        let view_of = |gate: &NodeId| Some((*gate, nodes.report(*gate)?.login_view));
        let views = gates.iter().filter_map(view_of).collect();
        self.with(|state, now| {
            state.directory.handle_gates(now, &gates);
            state.directory.handle_published_views(now, views);
        });
    }

    fn handle_link(state: &mut Self::State, now: Time, link: Link, is_up: bool) {
        match link {
            Link::To(peer) => state.directory.handle_link(now, peer, is_up),
            Link::From(gate) => state.directory.handle_gate_link(now, gate, is_up),
        }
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
