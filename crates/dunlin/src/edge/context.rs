//! [`EdgeContext`]: the tables that all shards share, and that nothing below the edge needs. Built once, at
//! startup.

use dunlin_wire::ws::RequestHead;

use super::{AdapterClients, ApiVersions, Borrower, DictionaryFields, PageLimiter, Pages};
use crate::adapter::AdapterPath;

pub(crate) struct EdgeContext {
    pub(crate) dictionary_fields: Option<DictionaryFields>,
    pub(crate) api_versions: ApiVersions,
    pub(crate) adapter_clients: AdapterClients,
    pub(crate) pages: Pages,
    pub(crate) page_limiter: PageLimiter,
    pub(crate) adapters: Vec<AdapterPath>,
    pub(crate) web_app: Option<Borrower>,
}

impl EdgeContext {
    /// Whether requests can have effects, so that a proxy can't retry one that a shutdown has dropped.
    pub(super) fn takes_posts(&self) -> bool {
        !self.adapters.is_empty() || self.web_app.is_some()
    }

    /// Whether a mounted web app serves a request. It gets all that the gate has no response of its own for.
    pub(super) fn is_for_web_app(&self, request: &RequestHead<'_>) -> bool {
        if self.web_app.is_none() || request.is_upgrade || self.adapter_for(request).is_some() {
            return false;
        }
        !(matches!(request.method, "GET" | "HEAD") && self.pages.owns(request.path_only()))
    }

    /// Finds the protocol adapter for a request. Pages take precedence, except for WebSocket upgrades.
    pub(super) fn adapter_for(&self, request: &RequestHead<'_>) -> Option<&AdapterPath> {
        let adapter = self.adapters.iter().find(|adapter| adapter.takes(request.path_only()))?;
        if request.is_upgrade || !self.pages.contains(request.path_only()) { Some(adapter) } else { None }
    }
}
