//! Tells gates which routes a node runs in order. Waiting for a concurrent call could stall its session.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_registry::nodes::NodeRecord;
use dunlin_registry::nodes::features::ORDERED_PREFIX;

use crate::service::{RouteInfo, is_application_name, service_name};

/// Returns a feature for each of the application's services without rooms, with its concurrent routes.
pub(crate) fn ordered_features(routes: &[Arc<RouteInfo>]) -> Vec<String> {
    let mut services = BTreeMap::<_, Vec<_>>::new();
    for route in routes.iter().filter(|route| !route.is_room && is_application_name(&route.name)) {
        services.entry(service_name(&route.name)).or_default().push(route);
    }
    // A catch-all handler's routes can't be listed.
    services.retain(|_, routes| routes.iter().all(|route| !route.name.ends_with(".*")));

    let mut features = Vec::new();
    for (service, routes) in services {
        let mut words = vec![service];
        words.extend(routes.iter().filter(|route| route.is_concurrent).map(|route| &*route.name));
        features.push(format!("{ORDERED_PREFIX}{}", words.join(" ")));
    }
    features
}

/// Whether a node is known to run this route in order.
pub(in crate::cluster) fn is_ordered_on(record: &NodeRecord, route: &str) -> bool {
    let mut lists = record.features.iter().filter_map(|feature| feature.strip_prefix(ORDERED_PREFIX));
    lists.any(|list| {
        let mut words = list.split(' ');
        words.next() == Some(service_name(route)) && words.all(|concurrent| concurrent != route)
    })
}
