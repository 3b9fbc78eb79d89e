//! The cluster's side of [`NodeCluster`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dunlin_cluster_proto::frame::Altered;
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_links::core::sort_for_key;
use dunlin_wire::gather::Invitation;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::ClusterHub;
use crate::cluster::health::unreached_services;
use crate::cluster::mesh::convert::{ended, ended_by_logout};
use crate::cluster::mesh::forward;
use crate::cluster::mesh::own::call_peer;
use crate::context::{AppContext, GateStats, NodeAnswer, NodeCluster, NotReady, OwnCall, SeatAnnouncement};
use crate::error::Result;
use crate::group::{BroadcastError, Delivery, LocalGroup};
use crate::reach::{Kick, Push, Reached, Scope};
use crate::service::{BoxFuture, Reply, RouteEntry, service_name};
use crate::session::revocations::Revocation;
use crate::session::{Caller, CloseReason, Rechecked, Session, SessionId};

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

        let route = self.calls.forwarded_route(name, &peers);
        // Without a peer, it's unknown whether the service has rooms, so don't cache the route.
        if !peers.is_empty() {
            let mut routes = self.routes.write();
            if routes.len() >= ROUTES_MAX {
                routes.clear();
            }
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

    fn others_for_key(&self, service: &str, key: &[u8]) -> Vec<u64> {
        let peers = self.mesh.links.peers_with(service);
        let mut nodes: Vec<u64> =
            peers.iter().filter(|peer| peer.takes_calls()).map(|peer| peer.node_id().0).collect();
        sort_for_key(&mut nodes, key);
        nodes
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

    fn handle_absent_member(&self, session: &Session, group: &str) {
        self.reach.note_left(session.id(), group);
    }

    fn announce_seat(&self, service: &str, uid: &str) -> SeatAnnouncement {
        self.reach.announce_seat(service, uid)
    }

    fn hosts_of_seats(&self, service: &str, uid: &str) -> Vec<NodeId> {
        self.reach.hosts_of_seats(service, uid)
    }

    fn unannounced_hosts(&self, services: &[&str]) -> Vec<NodeId> {
        self.reach.unannounced_hosts(services)
    }

    fn handle_group_changed(&self, group: &str) {
        self.reach.handle_group_changed(group);
    }

    fn begin_takeover(&self, group: &LocalGroup, session: &Session) -> Option<BoxFuture<'static, ()>> {
        self.reach.begin_takeover(group, session)
    }

    fn handle_join(&self, group: &LocalGroup) -> Option<BoxFuture<'static, ()>> {
        self.reach.handle_join(group)
    }

    fn broadcast(&self, push: &Push, author: Option<SessionId>) -> Result<(), BroadcastError> {
        self.reach.broadcast(push, author)
    }

    fn push(&self, push: &Push) -> BoxFuture<'static, Reached<Delivery>> {
        self.reach.push(push)
    }

    fn flush_broadcasts(&self) -> Option<BoxFuture<'static, ()>> {
        self.reach.flush_broadcasts()
    }

    fn ask(&self, scope: Scope<'_>, kind: &str, body: Bytes) -> BoxFuture<'static, Reached<Vec<Bytes>>> {
        self.reach.ask(scope, kind, body)
    }

    fn complete_kick<'a>(&'a self, kick: &'a Kick) -> BoxFuture<'a, Vec<String>> {
        Box::pin(self.kicks.complete_kick(&kick.client, &kick.reason))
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
        if is_fit { Ok(()) } else { Err(NotReady::Unfit) }
    }

    fn voter_failure(&self) -> Option<String> {
        self.mesh.voter_failure()
    }
}
