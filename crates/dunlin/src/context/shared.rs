//! [`AppContext`]: the settings and tables that a running application's parts share. Built once, at startup.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_wire::ws::{OriginPolicy, RequestHead};
use dunlin_wire::{ClientAbilities, EncodeError, MessageHead, RouteDictionary};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{SetOnce, watch};

use super::{
    CallLog, ClientLog, EdgeLimits, GateStats, Hooks, NodeCluster, ShardStats, Stats, Tokens, Validate,
};
use crate::edge::{GateCluster, Inbox};
use crate::error::{ClientForm, Error, ErrorEncoder};
use crate::group::Groups;
use crate::login::LoginDirectory;
use crate::opaque_cell::OpaqueCell;
use crate::room::RoomCluster;
use crate::serializer::SerializerKind;
use crate::service::{Pipeline, PushFilters, Router};
use crate::session::proof::Rechecks;
use crate::session::revocations::RevocationReplica;
use crate::session::{OpenSessions, Session, SessionIds, Sessions};

pub(crate) struct AppContext {
    pub(crate) gate: EdgeLimits,
    pub(crate) tokens: Tokens,
    pub(crate) serializer: SerializerKind,
    pub(crate) errors: ErrorEncoder,
    pub(crate) push_filters: PushFilters,
    pub(crate) pipeline: Pipeline,
    pub(crate) dictionary: Option<RouteDictionary>,
    /// The hash that nodes use to compare their dictionaries, or 0 without a dictionary.
    pub(crate) dictionary_fingerprint: u64,
    pub(crate) validator: Option<Arc<dyn Validate>>,
    pub(crate) hooks: Hooks,
    /// `None` without [`App::logins`](crate::App::logins).
    pub(crate) logins: Option<Arc<LoginDirectory>>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) open_sessions: OpenSessions,
    /// Stands in for the node's ID outside a cluster.
    pub(crate) process_id: NodeId,
    pub(crate) rechecks: Mutex<Rechecks>,
    /// [`Rechecks::count`], for every call to read without the lock.
    pub(crate) recheck_count: AtomicU64,
    pub(crate) revocations: RevocationReplica,
    pub(crate) groups: Groups,
    pub(crate) session_ids: SessionIds,
    /// Routes for server-side calls. Set once the services have started.
    pub(crate) own_routes: OpaqueCell<Router>,
    /// Set before the services start, if the node is going to join a cluster.
    pub(crate) is_clustered: AtomicBool,
    /// Exists once the node begins to join a cluster, and is set once it has joined.
    pub(crate) join: OnceLock<SetOnce<()>>,
    /// The cluster's three interfaces. They are set before any link opens, and stay unset outside a cluster.
    pub(crate) cluster: OnceLock<Arc<dyn NodeCluster>>,
    pub(crate) gate_cluster: OnceLock<Arc<dyn GateCluster>>,
    pub(crate) room_cluster: OnceLock<Arc<dyn RoomCluster>>,
    /// Whether the node is shutting down, or this process has asked it to.
    pub(crate) is_stop_asked: watch::Sender<bool>,
    /// The delay that applies to the running shutdown. The first call of `Node::stop` decides it.
    pub(crate) decided_stop_delay: OnceLock<Option<Duration>>,
    /// Set by [`App::defer_readiness`](crate::App::defer_readiness).
    pub(crate) is_readiness_deferred: AtomicBool,
    /// Set while a gate that is cut off from its cluster sends its clients elsewhere.
    pub(crate) rejects_clients: AtomicBool,
    pub(crate) stats: Stats,
    pub(crate) call_log: CallLog,
    pub(crate) client_log: ClientLog,
    pub(crate) inboxes: Vec<Arc<Inbox>>,
    pub(crate) shard_stats: Vec<Arc<ShardStats>>,
}

/// A payload encoded for one client.
pub(crate) struct Body<'a> {
    pub(crate) bytes: Cow<'a, [u8]>,
    pub(crate) is_compressed: bool,
}

impl AppContext {
    pub(crate) fn node_id(&self) -> NodeId {
        self.cluster.get().map_or(self.process_id, |cluster| cluster.id())
    }

    /// Returns the runtime for the application's background work, once its services have started.
    pub(crate) fn runtime(&self) -> Option<&Handle> {
        self.own_routes.get()?.parts().tasks.runtime()
    }

    /// Returns how long the node keeps serving new clients in its shutdown.
    pub(crate) fn stop_delay(&self) -> Option<Duration> {
        self.decided_stop_delay.get().copied().unwrap_or(self.gate.stop_delay)
    }

    /// Checks a request's origin against `policy`, or else the gate's policy. Counts and logs a rejection.
    pub(crate) fn allows_origin(
        &self,
        policy: Option<&OriginPolicy>,
        request: &RequestHead<'_>,
        setting: &str,
    ) -> bool {
        let is_allowed = policy.unwrap_or(&self.gate.origin).allows(request.origin, request.host);
        if !is_allowed {
            self.stats.origins_refused.add(1);
            self.client_log.rejected_origin(request.origin, request.host, setting);
        }
        is_allowed
    }

    pub(crate) fn code_of(&self, route: &str) -> Option<u16> {
        self.dictionary.as_ref().and_then(|dictionary| dictionary.code(route))
    }

    /// Encodes a payload so that the client can read it, and compresses it if that saves space.
    #[inline]
    pub(crate) fn body_for<'a>(&self, abilities: ClientAbilities, body: &'a [u8], is_text: bool) -> Body<'a> {
        if is_text || self.gate.compress_from.is_some() {
            return self.changed_body_for(abilities, body, is_text);
        }
        Body { bytes: Cow::Borrowed(body), is_compressed: false }
    }

    fn changed_body_for<'a>(&self, abilities: ClientAbilities, body: &'a [u8], is_text: bool) -> Body<'a> {
        let bytes = readable(abilities, body, is_text);
        let is_worth_it = self.gate.compress_from.is_some_and(|from| bytes.len() >= from);
        if is_worth_it
            && abilities.takes_compressed_body()
            && let Some(deflated) = dunlin_wire::deflate_if_smaller(&bytes)
        {
            return Body { bytes: Cow::Owned(deflated), is_compressed: true };
        }
        Body { bytes, is_compressed: false }
    }

    /// Encodes a complete data packet, for send queues and replay buffers.
    pub(crate) fn data_packet(
        &self,
        head: &MessageHead<'_>,
        is_compressed: bool,
        body: &[u8],
    ) -> Result<Bytes, EncodeError> {
        let mut packet = Vec::with_capacity(dunlin_wire::data_packet_len(head, body.len()));
        dunlin_wire::encode_data_packet(
            head,
            is_compressed,
            body,
            self.gate.packet_body_out_max,
            &mut packet,
        )?;
        Ok(Bytes::from(packet))
    }

    /// Encodes an error in the format that the session's client expects. Returns `None` if the client could
    /// take it for a success. The request then gets no response, as from nano.
    pub(crate) fn error_body(&self, route: &str, error: &Error, session: &Session) -> Option<Vec<u8>> {
        if !session.abilities().takes_error_flag() {
            if let Some(body) = self.errors.custom_bytes(error) {
                return Some(body);
            }
            if self.errors.is_ambiguous(&self.serializer) {
                self.client_log.withheld_error(route, error.code(), session);
                return None;
            }
        }

        let form = if session.is_pitaya() { ClientForm::Pitaya } else { ClientForm::Standard };
        let mut body = Vec::new();
        let is_text = self.errors.encode(error, form, &self.serializer, &mut body);
        match readable(session.abilities(), &body, is_text) {
            Cow::Owned(escaped) => Some(escaped),
            Cow::Borrowed(_) => Some(body),
        }
    }

    /// `shed` is the number of connections that the connection limiter has rejected.
    pub(crate) fn snapshot(&self, shed: u64) -> GateStats {
        let mut snapshot = GateStats::of(&self.stats, self.shard_stats.iter().map(|stats| &**stats));
        snapshot.connections_shed = shed;
        if let Some(cluster) = self.cluster.get() {
            cluster.count_copies(&mut snapshot);
        }
        snapshot
    }
}

/// Escapes the characters that the client can't decode. Binary bodies are left unchanged.
pub(crate) fn readable(abilities: ClientAbilities, body: &[u8], is_text: bool) -> Cow<'_, [u8]> {
    if is_text && abilities.needs_ascii_text() {
        dunlin_wire::escape_non_bmp(body)
    } else {
        Cow::Borrowed(body)
    }
}

impl std::fmt::Debug for AppContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AppContext")
            .field("gate", &self.gate)
            .field("stats", &self.stats)
            .finish_non_exhaustive()
    }
}
