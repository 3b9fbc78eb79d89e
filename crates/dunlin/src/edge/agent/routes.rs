//! Finds the routing table entry for a message's route.

use std::borrow::Cow;
use std::sync::Arc;

use dunlin_wire::gather::MAY_MOVE_ROUTE;
use dunlin_wire::{MessageError, Route, RouteBytes};

use super::super::ShardHandle;
use crate::service::RouteEntry;

/// Looks up a route by its dictionary code, or by the raw bytes of its name.
pub(super) fn resolve<'a>(route: RouteBytes<'_>, shard: &'a ShardHandle) -> Option<&'a Arc<RouteEntry>> {
    match route {
        RouteBytes::Name(name) => shard.router.lookup(name),
        RouteBytes::Code(code) => shard.routes_by_code.get(code),
    }
}

/// Whether this is the one route without an entry, which the agent serves itself (`redirect.rs`).
#[inline]
pub(super) fn is_may_move_route(route: RouteBytes<'_>) -> bool {
    cfg!(feature = "cluster") && matches!(route, RouteBytes::Name(name) if name == MAY_MOVE_ROUTE.as_bytes())
}

/// Looks up a route that a node, rather than a client, has named.
pub(super) fn resolve_name(route: RouteBytes<'_>, shard: &ShardHandle) -> Option<Arc<RouteEntry>> {
    resolve(route, shard).cloned().or_else(|| resolve_slowly(route, shard).ok().flatten())
}

/// Slow path for routes that [`resolve`] misses: the name needs CESU-8 decoding or a dictionary lookup,
/// another node serves the route, or the fallback handles it.
#[cold]
pub(super) fn resolve_slowly(
    route: RouteBytes<'_>,
    shard: &ShardHandle,
) -> Result<Option<Arc<RouteEntry>>, MessageError> {
    let name = match route.read()? {
        Route::Name(name) => name,
        Route::Code(code) => {
            let name = shard.app.dictionary.as_ref().and_then(|dictionary| dictionary.route(code));
            let Some(name) = name else { return Ok(None) };
            Cow::Borrowed(name)
        }
    };

    let entry = shard.router.lookup(name.as_bytes()).cloned();
    let entry = entry.or_else(|| crate::login::built_in_route(&shard.app, &shard.router, &name));
    let entry = entry.or_else(|| crate::room::built_in_route(&shard.router, &name));
    let entry = entry.or_else(|| shard.router.catch_all(&name));
    let entry = entry.or_else(|| shard.app.cluster.get()?.route(&name));
    Ok(entry.or_else(|| shard.router.fallback(&name)))
}
