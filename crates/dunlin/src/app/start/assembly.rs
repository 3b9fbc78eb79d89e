//! Turns the builder's parts into the state that the node and its shards share. Starts nothing.

use std::sync::{Arc, OnceLock};

use dunlin_wire::RouteDictionary;
use tokio::sync::watch;

use super::StartError;
use crate::app::parts::Parts;
use crate::context::{
    AppContext, CallLog, ClientLog, EdgeLimits, ShardStats, Stats, Tokens, in_order, unix_ms,
};
use crate::edge::{
    AdapterClients, ConnectionLimiter, DetachedBytes, DictionaryFields, EdgeContext, Inbox, PageLimiter,
    ShardHandle,
};
use crate::group::Groups;
use crate::login::LoginDirectory;
use crate::opaque_cell::OpaqueCell;
use crate::service::{Lifecycle, Router};
use crate::session::revocations::RevocationReplica;
use crate::session::{OpenSessions, SessionIds, Sessions};

/// An application whose services have not started yet.
pub(super) struct Assembled {
    pub(super) shared: Arc<AppContext>,
    pub(super) edge: Arc<EdgeContext>,
    pub(super) router: Router,
    pub(super) lifecycle: Lifecycle,
}

pub(super) fn assemble(
    mut parts: Parts,
    shard_count: usize,
    limiter: &Arc<ConnectionLimiter>,
) -> Result<Assembled, StartError> {
    let dictionary = parts.dictionary()?;
    let validator = in_order(parts.first_checks.into_iter().chain(parts.validators).collect());
    let groups = Groups::new();

    parts.services.call_timeout(parts.config.request_timeout);
    let logs = parts.services.revocation_log().into_iter().chain(parts.revocation_log).collect();
    let services = parts.services.build(groups.clone())?;

    let edge = Arc::new(EdgeContext {
        dictionary_fields: dictionary.as_ref().map(DictionaryFields::new),
        api_versions: parts.api_versions,
        adapter_clients: AdapterClients::default(),
        pages: parts.pages,
        page_limiter: PageLimiter::new(limiter.clone()),
        adapters: parts.adapters,
        web_app: parts.web_app,
    });

    let started_at_ms = unix_ms();
    let shared = Arc::new_cyclic(|weak| {
        groups.set_app(weak.clone());
        AppContext {
            gate: EdgeLimits::new(&parts.config, shard_count),
            tokens: Tokens::new(),
            serializer: services.serializer,
            errors: services.errors,
            push_filters: services.push_filters,
            pipeline: services.pipeline,
            dictionary_fingerprint: dictionary.as_ref().map_or(0, RouteDictionary::fingerprint),
            dictionary,
            validator,
            hooks: parts.hooks,
            logins: parts.logins.map(LoginDirectory::new),
            sessions: Arc::new(Sessions::default()),
            open_sessions: OpenSessions::default(),
            process_id: dunlin_ids::NodeId(fastrand::u64(1..)),
            rechecks: parking_lot::Mutex::default(),
            recheck_count: 0.into(),
            revocations: RevocationReplica::new(logs, parts.revocation_listener),
            groups,
            session_ids: SessionIds::new(parts.config.node, started_at_ms),
            own_routes: OpaqueCell::default(),
            is_clustered: false.into(),
            join: OnceLock::new(),
            cluster: OnceLock::new(),
            gate_cluster: OnceLock::new(),
            room_cluster: OnceLock::new(),
            is_stop_asked: watch::Sender::new(false),
            decided_stop_delay: OnceLock::new(),
            is_readiness_deferred: parts.defers_readiness.into(),
            rejects_clients: false.into(),
            stats: Stats::default(),
            call_log: CallLog::default(),
            client_log: ClientLog::default(),
            inboxes: (0..shard_count).map(|_| Arc::default()).collect(),
            shard_stats: (0..shard_count).map(|_| Arc::default()).collect(),
        }
    });

    Ok(Assembled { shared, edge, router: services.router, lifecycle: services.lifecycle })
}

pub(super) fn shard_handles(
    shared: &Arc<AppContext>,
    edge: &Arc<EdgeContext>,
    router: &Router,
) -> Vec<Arc<ShardHandle>> {
    let of_shard = |(index, (inbox, stats)): (usize, (&Arc<Inbox>, &Arc<ShardStats>))| {
        let router = router.for_shard();
        let routes_by_code =
            shared.dictionary.as_ref().map(|dictionary| router.resolve_dictionary(dictionary));
        let routes_by_code = routes_by_code.unwrap_or_default();

        let inbox = inbox.clone();
        let app = shared.clone();
        let stats = stats.clone();
        let detached_bytes = DetachedBytes::default();
        let has_sent_on = false.into();
        Arc::new(ShardHandle {
            index,
            inbox,
            app,
            edge: edge.clone(),
            router,
            routes_by_code,
            stats,
            detached_bytes,
            pacer: Arc::default(),
            has_sent_on,
            recall: Arc::default(),
        })
    };

    shared.inboxes.iter().zip(&shared.shard_stats).enumerate().map(of_shard).collect()
}

#[cfg(test)]
impl crate::app::App {
    /// Returns the only shard's handle without starting services, for tests that step the shard manually.
    pub(crate) fn into_shard(self) -> Arc<ShardHandle> {
        let parts = self.take_parts().expect("an application that was not started");
        let limiter = ConnectionLimiter::new(parts.config.accept_limits(None));
        let Assembled { shared, edge, router, .. } = assemble(parts, 1, &limiter).expect("valid routes");
        shard_handles(&shared, &edge, &router).pop().expect("one shard")
    }
}
