//! Keeps a join, a leave or a kick from overtaking a broadcast that is still on its way to another node.
//!
//! A broadcast's *author* is the session whose call sends it. Its next call may change its membership on any
//! node. If this node holds that membership, the others skip the author, and nothing waits. Otherwise the
//! call waits for the nodes on which the next one could overtake the broadcast.
//!
//! Invariant: a flush never fails. After its timeout, only the order is lost.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::keys::{CLIENTS, Key};
use super::receiving::respond;
use super::{ClusterReach, JOIN_TIMEOUT};
use crate::context::AppContext;
use crate::group::{Parties, PendingChanges};
use crate::service::BoxFuture;
use crate::session::{RemoteGate as _, SessionId};

/// A request that does nothing. Its response proves that all earlier frames have been handled.
pub(super) const FLUSH: &str = "flush";
/// Same as [`FLUSH`], but also covers the pushes that the receiver has passed on to its members' gates, and
/// those that its takeovers are holding back.
pub(super) const FLUSH_TO_GATES: &str = "flush_to_gates";

impl ClusterReach {
    /// Keeps the author's call from ending until its next one can't overtake a broadcast to these groups.
    pub(super) fn delay_author(&self, app: &AppContext, author: SessionId, keys: &[Key]) {
        let Some(gate) = self.find_gate(app, author) else { return };
        let nodes = self.mesh.nodes();
        // The author's gate receives the push before the response, and a node without services runs no call.
        let may_overtake = |node, wanted: &HashSet<Key>| {
            node != gate
                && keys.iter().any(|key| wanted.contains(key))
                && nodes.get(node).is_some_and(|record| !record.services.is_empty())
        };

        if let Some(flushing) = self.flush(FLUSH, may_overtake) {
            let parties = Parties { author, member: author, is_from_call: true };
            PendingChanges::track(app, parties, Box::pin(flushing.map(Ok)));
        }
    }

    /// Returns `None` if the session has ended.
    fn find_gate(&self, app: &AppContext, id: SessionId) -> Option<NodeId> {
        if let Some(session) = app.open_sessions.get(id) {
            return Some(session.gate().unwrap_or_else(|| self.mesh.id()));
        }

        let gates: Vec<_> = self.mesh.gates.lock().values().cloned().collect();
        gates.iter().find(|gate| gate.sessions.lock().contains_key(&id)).map(|gate| gate.node())
    }

    /// Returns a future that waits until this node's recent broadcasts have reached their members' gates.
    pub(in crate::cluster) fn flush_broadcasts(&self) -> Option<BoxFuture<'static, ()>> {
        let time = JOIN_TIMEOUT * self.mesh.waits.slowness;
        let is_recent = self.state.lock().subscribers.journal().has_broadcast_within(Instant::now(), time);
        if !is_recent {
            return None;
        }
        self.flush(FLUSH_TO_GATES, |_, _| true)
    }

    pub(super) fn handle_flush_to_gates(&self, app: &AppContext, peer: &Arc<Peer>, id: u64) {
        let backlogs = self.state.lock().takeovers.watch_backlogs();
        let Some(runtime) = app.runtime().filter(|_| !backlogs.is_empty()) else {
            return self.respond_after_gates(app, peer, id);
        };

        let reach = self.weak.clone();
        let peer = peer.clone();
        runtime.spawn(async move {
            // Each takeover has a deadline.
            for mut backlog in backlogs {
                backlog.changed().await.ok();
            }
            if let Some(reach) = reach.upgrade()
                && let Some(app) = reach.mesh.app.upgrade()
            {
                reach.respond_after_gates(&app, &peer, id);
            }
        });
    }

    fn respond_after_gates(&self, app: &AppContext, peer: &Arc<Peer>, id: u64) {
        // Only a node with copies of sessions holds members for other gates.
        let gates: Vec<_> = self.mesh.gates.lock().iter().map(|(node, gate)| (*node, gate.clone())).collect();
        let with_copies: HashSet<NodeId> = gates
            .into_iter()
            .filter(|(_, gate)| !gate.sessions.lock().is_empty())
            .map(|(node, _)| node)
            .collect();
        let flushing =
            self.flush(FLUSH, |node, wanted| with_copies.contains(&node) && wanted.contains(&CLIENTS));

        let (Some(flushing), Some(runtime)) = (flushing, app.runtime()) else {
            return respond(peer, id, Bytes::new());
        };
        let peer = peer.clone();
        runtime.spawn(async move {
            flushing.await;
            respond(&peer, id, Bytes::new());
        });
    }

    pub(super) fn flush(
        &self,
        kind: &str,
        is_asked: impl Fn(NodeId, &HashSet<Key>) -> bool,
    ) -> Option<BoxFuture<'static, ()>> {
        let responses = self.state.lock().subscribers.flush(kind, is_asked);
        if responses.is_empty() {
            return None;
        }

        let time = JOIN_TIMEOUT * self.mesh.waits.slowness;
        Some(Box::pin(async move { drop(timeout(time, join_all(responses)).await) }))
    }
}
