//! Filters for pushes to clients.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::session::Session;

/// Inspects each push before it is queued for a client, except for patches of synchronized state. Closures
/// with the signature of [`filter`](Self::filter) implement this trait.
///
/// A filter runs on the pushing thread, once per recipient of a broadcast, so it must be fast and must not
/// block. A push from another node passes that node's filters and then the gate's, so use
/// [`App::outbound`](crate::App::outbound) for a change that must happen once.
pub trait PushFilter: Send + Sync + 'static {
    /// Returns whether to send the push to `session`. It can also replace `body`.
    fn filter(&self, session: &Session, route: &str, body: &mut Bytes) -> bool;
}

impl<F: Fn(&Session, &str, &mut Bytes) -> bool + Send + Sync + 'static> PushFilter for F {
    fn filter(&self, session: &Session, route: &str, body: &mut Bytes) -> bool {
        self(session, route, body)
    }
}

/// Creates a push filter from a closure, whose arguments then need no type annotations.
///
/// ```
/// use dunlin::{App, service::filter_fn};
///
/// let filter = filter_fn(|session, route, _| route != "onSecret" || session.uid().is_some());
/// let app = App::new().push_filter(filter);
/// ```
pub fn filter_fn(
    filter: impl Fn(&Session, &str, &mut Bytes) -> bool + Send + Sync + 'static,
) -> impl PushFilter {
    filter
}

#[derive(Clone, Default)]
pub(crate) struct PushFilters(Vec<Arc<dyn PushFilter>>);

impl PushFilters {
    pub(super) fn add(&mut self, filter: impl PushFilter) {
        self.0.push(Arc::new(filter));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether all filters accept the push. Stops at the first one that rejects it.
    pub(crate) fn pass(&self, session: &Session, route: &str, body: &mut Bytes) -> bool {
        self.0.iter().all(|filter| filter.filter(session, route, body))
    }
}

impl fmt::Debug for PushFilters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PushFilters({})", self.0.len())
    }
}
