//! Strict rooms, which run only while their node's lease is valid, so that a key never has two running rooms.

use std::sync::Arc;

use super::Room;
use super::node::cluster::RoomCluster;
use crate::error::Result;
use crate::room::state::rejection;

impl Room {
    /// Returns whether another node may be running a newer room with this key. That is the case if this room
    /// was superseded, or if its node was paused, is unfit for lack of links, or lacks the registry, as all
    /// nodes are without a quorum. A room that isn't `strict` keeps running, so use this to postpone external
    /// side effects.
    ///
    /// After a freeze, a room starts no handler, tick or timer until its node knows whether it was replaced,
    /// or for 6 s if the registry is unreachable. A replaced room then ends even if its successor has ended
    /// too, because each node tracks recently ended rooms. If such a node has left the cluster in the
    /// meantime, only a store can tell which rooms were replaced, so all of the paused node's unsaved rooms
    /// end.
    #[must_use]
    pub fn may_be_superseded(&self) -> bool {
        self.is_superseded() || self.cluster().is_some_and(|cluster| cluster.is_in_doubt())
    }

    pub(in crate::room) fn is_superseded(&self) -> bool {
        self.lock().life.is_superseded()
    }

    /// The cluster, if the room is strict.
    fn strict_cluster(&self) -> Option<Arc<dyn RoomCluster>> {
        if self.0.table.options.is_strict { self.cluster() } else { None }
    }

    /// Whether the room lacks a lease, and so must not start a handler or tick.
    pub(in crate::room) fn is_cut_off(&self) -> bool {
        self.strict_cluster().is_some_and(|cluster| cluster.leased_until(&self.id()).is_none())
    }

    /// Whether the room is strict and another room with its key may be running.
    pub(in crate::room) fn may_be_replaced(&self) -> bool {
        let is_cut_off = self.is_cut_off();
        self.0.table.options.is_strict && self.lock().life.may_be_replaced(is_cut_off)
    }

    /// Runs a handler, tick or opening hook, and cancels it if the node loses its lease.
    pub(in crate::room) async fn within_lease<T>(
        &self,
        work: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        let Some(cluster) = self.strict_cluster() else { return work.await };

        // Boxed to keep the future small for the rooms that aren't strict.
        let limited = Box::pin(async move {
            tokio::select! {
                biased;
                result = work => result,
                () = cluster.lease_lost(self.id()) => Err(rejection::cut_off()),
            }
        });
        limited.await
    }
}
