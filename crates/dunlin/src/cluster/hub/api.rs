//! The cluster's side of [`NodeCluster`], and the methods of [`Cluster`] that exist only with a cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dunlin_cluster::Peer;
use dunlin_cluster::frame::Altered;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::features;
use dunlin_wire::gather::Invitation;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::ClusterHub;
use crate::cluster::calls::ordered_routes::is_ordered_on;
use crate::cluster::handover::{Audience, ClusterPush};
use crate::cluster::health::unreached_services;
use crate::cluster::mesh::convert::{ended, ended_by_logout};
use crate::cluster::mesh::forward;
use crate::cluster::mesh::own::call_peer;
use crate::context::{
    AppContext, CallOptions, Cluster, GateStats, NodeAnswer, NodeCluster, NotReady, OwnCall,
};
use crate::error::Result;
use crate::event::Event;
use crate::group::{Delivery, Group};
use crate::service::{BoxFuture, Reply, RouteEntry, is_ack_route, service_name};
use crate::session::revocations::Revocation;
use crate::session::{Caller, CloseReason, Outgoing, PushContent, Rechecked, Session, SessionId};

/// Capacity of the forwarded route cache. Clients can invent route names, so a full cache is cleared.
const ROUTES_MAX: usize = 4_096;

impl NodeCluster for ClusterHub {
    fn id(&self) -> NodeId {
        self.mesh.id()
    }

    fn has_node(&self, id: NodeId) -> bool {
        self.mesh.has_node(id)
    }

    fn may_have_been_absent(&self, since: Instant) -> bool {
        self.mesh.may_have_been_absent(since)
    }

    fn split_time(&self) -> Option<std::time::Duration> {
        self.mesh.links.split_time()
    }

    fn spread_recheck<'a>(&'a self, record: &'a Revocation) -> BoxFuture<'a, Rechecked> {
        Box::pin(self.revocations.spread(record))
    }

    fn route(&self, name: &str) -> Option<Arc<RouteEntry>> {
        let links = &self.mesh.links;
        let service = service_name(name);
        let peers = links.peers_with(service);
        if peers.is_empty() && !links.is_restarting(service) {
            return None;
        }

        // All shards read this table for each forwarded call.
        if let Some(route) = self.routes.read().get(name) {
            return Some(route.clone());
        }

        let order = self.rooms.orders.get(&self.mesh, service);
        let mut routes = self.routes.write();
        if routes.len() >= ROUTES_MAX {
            routes.clear();
        }

        let record = peers.first().map(|peer| peer.record());
        // The name alone must not let a client bypass the layers.
        let is_ack = is_ack_route(name) && peers.iter().any(|peer| forward::is_idempotent(peer, name));
        let route = match record.as_ref().and_then(|record| record.room_service(service)) {
            Some(_) if is_ack => self.mesh.router.forwarded_ack(name, self.rooms.forward_fn(false)),
            Some(service) => {
                let names_room = service.naming_routes.iter().any(|route| route == name);
                let function = self.rooms.forward_fn(names_room);
                let no_entry = [features::NO_ENTRY_PREFIX, name].concat();
                if names_room && !peers.iter().any(|peer| peer.record().can(&no_entry)) {
                    self.mesh.router.forwarded_entering(name, function, order)
                } else {
                    self.mesh.router.forwarded(name, function, names_room || service.may_move, order)
                }
            }
            None => {
                let is_ordered = peers.iter().all(|peer| is_ordered_on(&peer.record(), name));
                self.mesh.router.forwarded(name, self.calls.forwarder(name, is_ordered), false, order)
            }
        };

        // Without a record, it's unknown whether the service has rooms, so don't cache the route.
        if record.is_some() {
            routes.insert(route.name().clone(), route.clone());
        }
        Some(route)
    }

    fn serializer_name(&self, route: &str) -> Option<String> {
        self.mesh.serializer_name(route)
    }

    fn services_tagging_bytes(&self) -> BTreeSet<String> {
        self.mesh.services_tagging_bytes()
    }

    fn call<'a>(&'a self, app: &'a Arc<AppContext>, call: &'a OwnCall<'_>) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(self.calls.call(app, call))
    }

    fn call_as<'a>(
        &'a self,
        session: &'a Session,
        caller: Caller,
        route: &str,
        body: Bytes,
    ) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(self.session_calls.call(session, caller, route.to_owned(), body))
    }

    fn call_others<'a>(&'a self, call: &'a OwnCall<'_>) -> BoxFuture<'a, Vec<NodeAnswer<Reply>>> {
        Box::pin(async move {
            let peers = self.mesh.links.peers_with(service_name(call.route));
            join_all(peers.iter().map(|peer| call_peer(peer, call))).await
        })
    }

    fn call_node<'a>(&'a self, node: NodeId, call: &'a OwnCall<'_>) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(async move {
            call_peer(&self.mesh.links.peer(node).ok_or_else(forward::unreached)?, call).await.answer
        })
    }

    fn others_with(&self, service: &str) -> Vec<u64> {
        self.mesh.links.peers_with(service).iter().map(|peer| peer.node_id().0).collect()
    }

    fn update_copy(&self, peer: &Peer, update: Altered) {
        // An unreachable node receives the full state with the session's next call.
        peer.send(update).ok();
    }

    fn handle_end(&self, session: &Session, reason: &CloseReason) {
        self.handovers.end_handover(session, reason);
        self.keys.end_session(session.id());
        let Some(copies) = session.take_copies() else { return };

        let frame = if session.is_ended_by_logout() {
            ended_by_logout(session.id())
        } else {
            ended(session.id(), reason, session.has_client_left())
        };
        for peer in copies.peers() {
            self.mesh.copied.remove(session.id(), peer.node_id());
            // A node that loses its link closes all copies anyway.
            peer.send(frame.clone()).ok();
        }
        self.mesh.copied.end(session.id());
    }

    fn is_in_keyed_call(&self, session: &Session) -> bool {
        self.mesh.is_in_keyed_call(session)
    }

    fn handle_absent_member(&self, session: &Session, group: &Group) {
        self.handovers.transits.note_left(session.id(), group.name());
    }

    fn handle_broadcast(&self, group: &Group) {
        self.handovers.handle_broadcast(group);
    }

    fn learn_hint(&self, hint: &str) {
        self.gathering.learn_hint(hint);
    }

    fn may_move_to(&self, session: &Session, invitation: &Invitation) -> bool {
        self.gathering.may_move_to(session, invitation)
    }

    fn gathered(&self) -> Box<dyn Fn(&Session) -> bool> {
        Box::new(self.gathering.gathered())
    }

    fn count_copies(&self, stats: &mut GateStats) {
        stats.travellers = self.mesh.copied.count() as u64;
        stats.visitors = self.mesh.gates.lock().values().map(|gate| gate.sessions.lock().len() as u64).sum();
    }

    fn check_ready(&self) -> Result<(), NotReady> {
        if !self.has_reached_all.load(Ordering::Relaxed) && !unreached_services(&self.mesh.links).is_empty() {
            return Err(NotReady::Unreached);
        }
        self.has_reached_all.store(true, Ordering::Relaxed);
        let is_fit =
            !*self.mesh.links.isolation().borrow() && self.mesh.nodes().is_fit_for_clients(self.mesh.id());
        is_fit.then_some(()).ok_or(NotReady::Unfit)
    }

    fn voter_failure(&self) -> Option<String> {
        self.mesh.voter_failure()
    }
}

impl Cluster {
    /// Closes any of a user's sessions that a kick on all gates missed. Returns the names of the gates that
    /// haven't confirmed the kick. For use by `dunlin-reach` only.
    ///
    /// # Cancel safety
    ///
    /// After the first poll, the kick is retried even if the future is dropped.
    #[doc(hidden)] // Hidden because it is one step of a kick that `dunlin-reach` coordinates.
    pub async fn complete_kick(&self, uid: &str, reason: &str) -> Vec<String> {
        let Ok(app) = self.app() else { return Vec::new() };
        app.wait_until_joined().await;
        let Some(hub) = ClusterHub::of(&app) else { return Vec::new() };
        hub.kicks.complete_kick(uid, reason).await
    }

    /// Same as [`call_others_raw`](Self::call_others_raw), for a route that pushes to clients. If the call to
    /// a node fails, the route is called with the payload from `notice` as soon as that node is reachable,
    /// and before any later push. Identical notices are sent once. Most applications use `Clients` from
    /// `dunlin-reach`, which does this for you. Requires the `cluster` feature.
    ///
    /// # Errors
    ///
    /// Code 503 if the node has stopped.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future early, a node that misses the call receives no notice.
    pub async fn push_others(
        &self,
        route: &str,
        body: Bytes,
        options: &CallOptions,
        notice: impl Fn() -> Option<Bytes> + Send + Sync,
    ) -> Result<Vec<NodeAnswer<Bytes>>> {
        let app = self.app()?;
        let Some(hub) = ClusterHub::joined(&app) else { return Ok(Vec::new()) };
        Ok(hub.notices.push_others(&app.own_call(route, body, options), &notice).await)
    }

    /// Encodes an event as a cluster-wide push, using the application's serializer. Requires the `cluster`
    /// feature.
    ///
    /// # Errors
    ///
    /// Code 500 if the event can't be encoded, and 503 if the node has stopped.
    pub fn encode_push<E: Event>(&self, event: &E, to: Audience) -> Result<ClusterPush> {
        let app = self.app()?;
        let PushContent { body, is_text, coalesce_key, .. } = Outgoing::event(&app, event)?.content().clone();
        Ok(ClusterPush { is_text, coalesce_key, ..ClusterPush::raw(&*event.push_route(), body, to) })
    }

    /// Delivers a cluster-wide push to its recipients on this node: the local members of its group, or the
    /// addressed sessions that this gate serves. A session that is moving between gates receives the push
    /// once. `find` looks up a local session by ID. Requires the `cluster` feature.
    #[must_use]
    pub fn push_here(&self, push: ClusterPush, find: impl FnOnce(SessionId) -> Option<Session>) -> Delivery {
        let named = if let Audience::Session(id) = push.to { find(id) } else { None };
        self.push_among(push, named.as_slice())
    }

    /// Same as [`push_here`](Self::push_here), but `known` lists the candidates for [`Audience::Session`] and
    /// [`Audience::All`]. Include sessions that have just left this gate. Requires the `cluster` feature.
    #[must_use]
    pub fn push_among(&self, push: ClusterPush, known: &[Session]) -> Delivery {
        let Ok(app) = self.app() else { return Delivery::default() };
        let hub = ClusterHub::of(&app).filter(|_| app.gate.resume.is_some());
        push.deliver(&app, hub.map(|hub| &hub.handovers.transits), known)
    }
}
