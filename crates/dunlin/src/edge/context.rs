//! [`EdgeContext`]: the tables that all shards share, and that nothing below the edge needs. Built once, at
//! startup.

use dunlin_wire::ws::RequestHead;

use super::{AdapterClients, ApiVersions, DictionaryFields, PageLimiter, Pages};
use crate::adapter::AdapterPath;

pub(crate) struct EdgeContext {
    pub(crate) dictionary_fields: Option<DictionaryFields>,
    pub(crate) api_versions: ApiVersions,
    pub(crate) adapter_clients: AdapterClients,
    pub(crate) pages: Pages,
    pub(crate) page_limiter: PageLimiter,
    pub(crate) adapters: Vec<AdapterPath>,
}

impl EdgeContext {
    /// Finds the protocol adapter for a request. Pages take precedence, except for WebSocket upgrades.
    pub(super) fn adapter_for(&self, request: &RequestHead<'_>) -> Option<&AdapterPath> {
        let adapter = self.adapters.iter().find(|adapter| adapter.takes(request.path_only()))?;
        if request.is_upgrade || !self.pages.contains(request.path_only()) { Some(adapter) } else { None }
    }
}
