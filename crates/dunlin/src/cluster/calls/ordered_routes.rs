//! Tells gates how a node's routes take part in a session's order, and builds their entries for those routes.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_links::Peer;
use dunlin_registry::nodes::features::{CONCURRENT_PREFIX, NO_ENTRY_PREFIX, POSTS_PREFIX};

use super::Calls;
use crate::cluster::mesh::dispatch::Dispatch;
use crate::cluster::mesh::forward::is_idempotent;
use crate::service::{Flow, RouteEntry, RouteInfo, Router, is_ack_route, service_name};

/// Returns a feature for each concurrent route of clients, and for each service whose rooms post calls.
pub(crate) fn ordered_features(router: &Router) -> BTreeSet<String> {
    let mut features = BTreeSet::new();
    for route in router.infos().iter().filter(|route| !route.is_internal) {
        if route.is_concurrent {
            features.insert([CONCURRENT_PREFIX, &route.name].concat());
        }
        if route.may_post {
            features.insert([POSTS_PREFIX, route.service()].concat());
        }
    }

    let of_catch_all = router.concurrent_catch_all_routes();
    features.extend(of_catch_all.iter().map(|route| [CONCURRENT_PREFIX, route].concat()));
    features
}

impl Calls {
    /// Creates the entry of a route that only `peers` serve. If they disagree, the stricter order applies.
    pub(in crate::cluster) fn forwarded_route(
        self: &Arc<Self>,
        name: &str,
        peers: &[Arc<Peer>],
    ) -> Arc<RouteEntry> {
        let router = &self.mesh.router;
        let service = service_name(name);
        let order = self.rooms.orders.get(&self.mesh, service);
        let count_with = |prefix: &str, subject: &str| {
            let feature = [prefix, subject].concat();
            peers.iter().filter(|peer| peer.record().can(&feature)).count()
        };

        let record = peers.first().map(|peer| peer.record());
        let Some(rooms) = record.as_ref().and_then(|record| record.room_service(service)) else {
            let is_concurrent = !peers.is_empty() && count_with(CONCURRENT_PREFIX, name) == peers.len();
            let is_bridged = peers.iter().any(|peer| peer.record().is_bridged());
            let flow = match self.mesh.dispatch.get(service) {
                _ if is_bridged => Flow::Bridged,
                Some(Dispatch::Key(_) | Dispatch::Choice(_)) => Flow::RouteStreamed,
                Some(Dispatch::Policy(_)) | None => Flow::Streamed,
            };
            let function = self.forwarder(name, !is_concurrent && !is_bridged);
            let info = RouteInfo { is_concurrent, ..RouteInfo::unknown(name) };
            return router.forwarded(info, function, flow, order);
        };

        // The name alone must not let a client bypass the layers.
        if is_ack_route(name) && peers.iter().any(|peer| is_idempotent(peer, name)) {
            return router.forwarded_ack(name, self.rooms.forward_fn(false));
        }

        let names_room = rooms.naming_routes.iter().any(|route| route == name);
        let flow = if names_room || rooms.may_move { Flow::Awaited } else { Flow::NotificationsStreamed };
        let info = RouteInfo {
            may_seat: names_room && count_with(NO_ENTRY_PREFIX, name) == 0,
            may_post: !names_room && count_with(POSTS_PREFIX, service) > 0,
            ..RouteInfo::unknown(name)
        };
        router.forwarded(info, self.rooms.forward_fn(names_room), flow, order)
    }
}
