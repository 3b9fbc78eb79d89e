//! Tells gates which routes a node runs in order. Waiting for a concurrent call could stall its session.

use std::collections::BTreeMap;

use dunlin_registry::nodes::NodeRecord;
use dunlin_registry::nodes::features::ORDERED_PREFIX;

use crate::service::{Router, is_application_name, service_name};

/// Returns a feature for each of the application's services without rooms, with its concurrent routes.
pub(crate) fn ordered_features(router: &Router) -> Vec<String> {
    let routes = router.infos();
    let mut services = BTreeMap::<_, Vec<_>>::new();
    for route in routes.iter().filter(|route| !route.is_room && is_application_name(&route.name)) {
        let concurrent = services.entry(service_name(&route.name)).or_default();
        concurrent.extend(route.is_concurrent.then(|| route.name.to_string()));
    }

    let feature_of = |(service, concurrent): (&str, Vec<String>)| {
        let words =
            [vec![service.to_owned()], concurrent, router.concurrent_catch_all_routes(service)?].concat();
        // Gates can't split such a list, so they don't rely on the service's order.
        let has_space = words.iter().any(|word| word.contains(' '));
        (!has_space).then(|| format!("{ORDERED_PREFIX}{}", words.join(" ")))
    };
    services.into_iter().filter_map(feature_of).collect()
}

/// Whether a node is known to run this route in order.
pub(in crate::cluster) fn is_ordered_on(record: &NodeRecord, route: &str) -> bool {
    let mut lists = record.features.iter().filter_map(|feature| feature.strip_prefix(ORDERED_PREFIX));
    lists.any(|list| {
        let mut words = list.split(' ');
        words.next() == Some(service_name(route)) && words.all(|concurrent| concurrent != route)
    })
}
