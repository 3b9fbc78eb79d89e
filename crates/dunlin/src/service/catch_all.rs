//! Catch-all handlers, which serve every method of a service, for example by forwarding calls over HTTP.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::call::Handler;
use super::entry::{RouteEntry, service_name};

/// The route cache is cleared at this size, because clients can invent any number of names.
const ROUTES_MAX: usize = 1_024;

/// A node's catch-all handlers by service name. Each shard owns a copy.
#[derive(Default)]
pub(super) struct CatchAll {
    handlers: Arc<HashMap<Box<str>, Arc<dyn Handler>>>,
    /// Cache of the routes that were created on demand.
    routes: Mutex<HashMap<Arc<str>, Arc<RouteEntry>>>,
}

impl CatchAll {
    pub(super) fn new(handlers: HashMap<Box<str>, Arc<dyn Handler>>) -> Self {
        Self { handlers: Arc::new(handlers), routes: Mutex::default() }
    }

    pub(super) fn for_shard(&self) -> Self {
        Self { handlers: self.handlers.clone(), routes: Mutex::default() }
    }

    pub(super) fn services(&self) -> impl Iterator<Item = &str> {
        self.handlers.keys().map(|service| &**service)
    }

    pub(super) fn handler(&self, service: &str) -> Option<&Arc<dyn Handler>> {
        self.handlers.get(service)
    }

    /// Returns the route if its service has a catch-all handler. Calls `make` on a cache miss.
    pub(super) fn route(
        &self,
        name: &str,
        make: impl FnOnce(&Arc<dyn Handler>) -> Arc<RouteEntry>,
    ) -> Option<Arc<RouteEntry>> {
        let handler = self.handler(service_name(name))?;
        let mut routes = self.routes.lock();
        if let Some(route) = routes.get(name) {
            return Some(route.clone());
        }
        if routes.len() >= ROUTES_MAX {
            routes.clear();
        }
        let route = make(handler);
        routes.insert(route.name().clone(), route.clone());
        Some(route)
    }
}

impl fmt::Debug for CatchAll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.services()).finish()
    }
}
