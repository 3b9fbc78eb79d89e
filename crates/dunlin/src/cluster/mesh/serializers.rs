//! Tells other nodes which routes don't use the application's serializer, so that they can encode their calls
//! to them, and which services take bytes only within JSON, so that their clients can. Each exception is a
//! feature in the node's record.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_registry::nodes::features;

use super::Mesh;
use crate::serializer::SerializerKind;
use crate::service::{Router, implied_order, service_name};

/// Returns the features for the routes whose serializer isn't `default`, and for the services that tag bytes.
pub(crate) fn serializer_features(router: &Router, default: &SerializerKind) -> Vec<String> {
    let mut services = BTreeMap::<_, Vec<_>>::new();
    for (route, serializer) in router.serializers() {
        services.entry(service_name(route)).or_default().push((route, serializer.name()));
    }
    // A record's size is limited. A node may have hundreds of channel services, whose callers send JSON.
    services.retain(|service, _| implied_order(service).is_none());

    let mut features = Vec::new();
    for (service, mut routes) in services {
        let wildcard = format!("{service}.*");
        if let Some(&(_, first)) = routes.first()
            && routes.iter().all(|(_, name)| *name == first)
        {
            routes = vec![(&wildcard, first)];
        }
        let exceptions = routes.into_iter().filter(|(_, name)| *name != default.name());
        features
            .extend(exceptions.map(|(route, name)| format!("{}{route} {name}", features::SERIALIZER_PREFIX)));
    }

    let tagging = &router.parts().rooms.tagging_bytes;
    features.extend(tagging.iter().map(|service| format!("{}{service}", features::BYTES_PREFIX)));
    features
}

impl Mesh {
    /// Returns the serializer that another node has announced for a route.
    pub(in crate::cluster) fn serializer_name(&self, route: &str) -> Option<String> {
        let peers = self.links.peers_with(service_name(route));
        // Go nano nodes announce nothing, so any one record isn't enough.
        peers.iter().find_map(|peer| {
            let record = peer.record();
            record.features.iter().find_map(|feature| announced(feature, route)).map(str::to_owned)
        })
    }

    /// Returns the other nodes' services that take bytes only within JSON.
    pub(in crate::cluster) fn services_tagging_bytes(&self) -> BTreeSet<String> {
        let mut services = BTreeSet::new();
        for peer in self.links.peers() {
            let record = peer.record();
            let announced =
                record.features.iter().filter_map(|name| name.strip_prefix(features::BYTES_PREFIX));
            services.extend(announced.map(str::to_owned));
        }
        services
    }
}

fn announced<'a>(feature: &'a str, route: &str) -> Option<&'a str> {
    let entry = feature.strip_prefix(features::SERIALIZER_PREFIX)?;
    let for_service = entry.strip_prefix(service_name(route))?.strip_prefix(".* ");
    for_service.or_else(|| entry.strip_prefix(route)?.strip_prefix(' '))
}
