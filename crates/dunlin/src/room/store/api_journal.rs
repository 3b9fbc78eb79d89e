//! Lets the server API keep its journal of recent commands in the room store: each segment is a room of
//! `$api`. `dunlin-api` defines the keys and the values.
//!
//! Invariant: a segment has one writer, so all saves have the same token, and their numbers order them.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster_proto::rooms::RoomToken;

use super::storage::{Storage, within};
use super::{RoomStoreError, SaveId};
use crate::context::{Cluster, runtime_unix_ms};
use crate::room::limits::{LOAD_TIME, SAVE_TIME};

/// The service whose rooms are the segments.
pub const SERVICE: &str = "$api";
const TOKEN: RoomToken = RoomToken::new(1, 0);
/// The greatest number that a store must accept, so that no late save undoes a removal.
const REMOVAL_NUMBER: u64 = i64::MAX.cast_unsigned();
/// Far more segments than a server reads the responses of.
const LISTED_MAX: usize = 100_000;

/// A node's store, for segments. Keep it only briefly, because it keeps the store open.
pub struct SegmentStore(Arc<Storage>);

#[expect(clippy::missing_errors_doc, reason = "all methods fail if the store fails or times out")]
impl SegmentStore {
    /// Returns `None` if the node isn't running, or has no store that accepts such records.
    #[must_use]
    pub fn of(cluster: &Cluster) -> Option<Self> {
        cluster.app().ok()?.own_routes().ok()?.parts().rooms.journal_storage.clone().map(Self)
    }

    /// Returns the Unix time in milliseconds, which follows a test's paused clock.
    #[must_use]
    pub fn now_ms() -> u64 {
        runtime_unix_ms()
    }

    /// Whether another server may write to the store.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.0.is_shared
    }

    /// Lists the segments of all writers.
    pub async fn keys(&self) -> Result<Vec<String>, RoomStoreError> {
        within(SAVE_TIME, self.0.store.room_keys(SERVICE)).await
    }

    /// Lists the segments whose keys are greater than `after`. A database then skips the removed older ones,
    /// whose rows it keeps for days.
    pub async fn keys_after(&self, after: &str) -> Result<Vec<String>, RoomStoreError> {
        within(SAVE_TIME, self.0.store.room_keys_after(SERVICE, after, LISTED_MAX)).await
    }

    /// Returns `None` if the segment has been removed.
    pub async fn load(&self, key: &str) -> Result<Option<Bytes>, RoomStoreError> {
        within(LOAD_TIME, self.0.store.load(SERVICE, key, TOKEN)).await
    }

    /// Replaces a segment. `number` must be greater than that of its previous save.
    pub async fn save(&self, key: &str, number: u64, value: Bytes) -> Result<(), RoomStoreError> {
        let id = SaveId { token: TOKEN, number };
        within(SAVE_TIME, self.0.store.save_in_order(SERVICE, key, id, Some(value))).await
    }

    /// Removes a segment for good.
    pub async fn remove(&self, key: &str) -> Result<(), RoomStoreError> {
        let id = SaveId { token: TOKEN, number: REMOVAL_NUMBER };
        within(SAVE_TIME, self.0.store.save_in_order(SERVICE, key, id, None)).await
    }
}

impl std::fmt::Debug for SegmentStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SegmentStore").finish_non_exhaustive()
    }
}
