//! Defines [`ClusterHub`], which builds the features and passes events to them. No feature knows it.
//!
//! - `hub/links.rs` receives the links' events, and builds the hub before the first one.
//! - `hub/incoming.rs` handles the links that other nodes open, and `hub/outgoing.rs` this node's own.
//! - `hub/api.rs` serves the lower layers and the application.

mod api;
mod incoming;
mod links;
mod outgoing;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use dunlin_cluster_proto::frame::FrameMessage;
use dunlin_links::Cluster as Links;
use parking_lot::RwLock;

pub(crate) use self::links::{HubSettings, LinkEvents};
use super::balance::Balance;
use super::calls::Calls;
use super::calls::session_calls::SessionCalls;
use super::endings::Endings;
use super::gaps::Gaps;
use super::gather::Gathering;
use super::handover::Handovers;
use super::keys::Keys;
use super::kicks::Kicks;
use super::logins::UserLogins;
use super::mesh::Mesh;
use super::reach::ClusterReach;
use super::revocations::SharedRevocations;
use super::rooms::DistributedRooms;
use super::subsystem::{Sender, Subsystem};
use crate::context::AppContext;
use crate::service::{RouteEntry, Router};

pub(crate) struct ClusterHub {
    pub(super) mesh: Arc<Mesh>,
    keys: Arc<Keys>,
    kicks: Arc<Kicks>,
    revocations: Arc<SharedRevocations>,
    pub(super) reach: Arc<ClusterReach>,
    gathering: Arc<Gathering>,
    endings: Arc<Endings>,
    pub(super) rooms: Arc<DistributedRooms>,
    gaps: Arc<Gaps>,
    pub(super) handovers: Arc<Handovers>,
    logins: Arc<UserLogins>,
    balance: Arc<Balance>,
    calls: Arc<Calls>,
    session_calls: Arc<SessionCalls>,
    /// Cache of other nodes' routes, by name.
    routes: RwLock<HashMap<Arc<str>, Arc<RouteEntry>>>,
    /// Whether every other node's services have been reached since startup. Once `true`, it stays `true`.
    has_reached_all: AtomicBool,
}

impl ClusterHub {
    /// Builds the features, from the lowest layer up.
    fn new(mesh: Arc<Mesh>, is_balanced: bool) -> Self {
        let keys = Arc::new(Keys::new(mesh.clone()));
        let kicks = Arc::new(Kicks::new(mesh.clone()));
        let gathering = Arc::new(Gathering::new(mesh.clone()));
        let endings = Arc::new(Endings {
            mesh: mesh.clone(),
            keys: keys.clone(),
            kicks: kicks.clone(),
            overdue_gaps: parking_lot::Mutex::default(),
        });

        let reach = ClusterReach::new(mesh.clone());
        // Rooms and handovers need each other, so the rooms get a weak reference.
        let handovers = Arc::new_cyclic(|handovers: &Weak<Handovers>| {
            let rooms = DistributedRooms::new(mesh.clone(), gathering.clone(), handovers.clone());
            Handovers::new(mesh.clone(), Arc::new(rooms), reach.clone())
        });
        let rooms = handovers.rooms.clone();
        let gaps = handovers.gaps.clone();
        let calls = Arc::new(Calls { mesh: mesh.clone(), keys: keys.clone(), rooms: rooms.clone() });

        Self {
            session_calls: Arc::new(SessionCalls::new(&calls, handovers.clone())),
            revocations: Arc::new(SharedRevocations { mesh: mesh.clone() }),
            logins: UserLogins::new(mesh.clone(), handovers.clone(), gaps.clone(), kicks.clone()),
            balance: Arc::new(Balance::new(mesh.clone(), rooms.clone(), gathering.clone(), is_balanced)),
            calls,
            mesh,
            keys,
            kicks,
            reach,
            gathering,
            endings,
            rooms,
            gaps,
            handovers,
            routes: RwLock::default(),
            has_reached_all: AtomicBool::new(false),
        }
    }

    /// Returns an application's hub, from the moment that links can open.
    pub(crate) fn of(app: &AppContext) -> Option<&Self> {
        <dyn Any>::downcast_ref(&**app.cluster.get()?)
    }

    /// Same as [`of`](Self::of), but only once the node has joined.
    pub(crate) fn joined(app: &AppContext) -> Option<&Self> {
        <dyn Any>::downcast_ref(app.joined_cluster()?)
    }

    pub(crate) fn links(&self) -> &Links {
        &self.mesh.links
    }

    /// All subsystems. Handovers come first, because a new link must announce moves before any other frame.
    fn subsystems(&self) -> impl Iterator<Item = &dyn Subsystem> {
        let Self { handovers, reach, gathering, rooms, keys, logins, kicks, balance, session_calls, .. } =
            self;
        let all: [&dyn Subsystem; 10] = [
            handovers,
            reach,
            gathering,
            rooms,
            keys,
            logins,
            kicks,
            &self.revocations,
            balance,
            session_calls,
        ];
        all.into_iter()
    }

    /// Starts the features' tasks. Returns the router for this gate's clients.
    pub(crate) fn begin(&self, router: Router) -> Router {
        for subsystem in self.subsystems() {
            subsystem.begin();
        }
        self.calls.distribute(router)
    }

    pub(crate) async fn voter_failed(&self) -> String {
        self.mesh.voter_failed().await
    }

    fn handle_feature_frame(&self, sender: Sender<'_>, message: FrameMessage) {
        if self
            .subsystems()
            .try_fold(message, |message, subsystem| subsystem.handle_frame(sender, message))
            .is_some()
        {
            tracing::debug!(node = sender.node().0, "ignored an unexpected frame");
        }
    }
}
