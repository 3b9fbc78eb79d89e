//! Carries a service's [`RoomOrder`] to the gates that don't host it, as a feature in the host's node record.

use std::collections::HashMap;
use std::sync::Arc;

use dunlin_registry::nodes::{NodeRecord, features};
use parking_lot::RwLock;

use crate::cluster::mesh::Mesh;
use crate::service::{RoomOrder, implied_order};

/// Cache of other nodes' declarations, by service.
#[derive(Default)]
pub(in crate::cluster) struct Orders(RwLock<HashMap<String, Arc<RoomOrder>>>);

/// Returns the feature with which a node announces an order, or `None` if gates assume it anyway.
pub(crate) fn order_feature(order: &RoomOrder) -> Option<String> {
    // A record's size is limited, so a node with hundreds of services must not outgrow it in an upgrade.
    if implied_order(&order.service).is_some_and(|implied| *implied.for_service(&order.service) == *order) {
        return None;
    }
    Some(format!("{}{} {}", features::ORDER_PREFIX, order.service, serde_json::to_string(order).ok()?))
}

impl Orders {
    /// Returns the order that a service declares, on whichever node it runs.
    pub(in crate::cluster) fn get(&self, mesh: &Mesh, service: &str) -> Option<Arc<RoomOrder>> {
        let own = mesh.router.parts().rooms.orders.get(service).cloned();
        let cached = || self.0.read().get(service).cloned();
        own.or_else(cached).or_else(|| {
            let record = mesh.links.peers_with(service).first().map(|peer| peer.record());
            let listed = record.and_then(|record| announced(&record).find(|order| order.service == service));
            let order = listed.or_else(|| Some(implied_order(service)?.for_service(service)))?;
            self.0.write().insert(service.to_owned(), order.clone());
            Some(order)
        })
    }

    /// Caches the declarations of a newly linked node. Those of other services stay.
    pub(in crate::cluster) fn learn(&self, record: &NodeRecord) {
        let declared: Vec<_> = announced(record).map(|order| (order.service.clone(), order)).collect();
        let mut orders = self.0.write();
        for service in &record.services {
            orders.remove(service);
        }
        orders.extend(declared);
    }
}

fn announced(record: &NodeRecord) -> impl Iterator<Item = Arc<RoomOrder>> {
    record.features.iter().filter_map(|feature| {
        let declaration = feature.strip_prefix(features::ORDER_PREFIX)?;
        let (service, order) = declaration.split_at(declaration.find(" {")?);
        Some(serde_json::from_str::<RoomOrder>(order).ok()?.for_service(service))
    })
}
