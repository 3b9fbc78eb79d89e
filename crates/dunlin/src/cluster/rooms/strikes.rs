//! Shares the rooms' strikes through the registry, so that a room is parked on all nodes.
//!
//! Each record has its own key: the prefix, then the service and the room's key as a JSON list.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::rooms::RoomKey;
use dunlin_files::chain;
use dunlin_registry::store::{EventKind, KeyRange, KeyValue};
use dunlin_registry::{Consistency, Registry, RegistryError, RegistryExt as _};
use serde_json::json;
use tokio::time::sleep;

use crate::cluster::mesh::Mesh;
use crate::error::{Error, Result};
use crate::room::{LocalServices, SharedStrikes, StrikeRecord};
use crate::service::BoxFuture;

const PREFIX: &str = "directory/strikes/";
/// Delay before retrying a failed watch.
const PAUSE: Duration = Duration::from_millis(500);
/// How often a node retries the strikes that it has failed to write.
const RETRY_PERIOD: Duration = Duration::from_secs(10);

struct InRegistry(Arc<dyn Registry>);

impl SharedStrikes for InRegistry {
    fn read(&self, key: RoomKey) -> BoxFuture<'_, Result<Option<StrikeRecord>>> {
        Box::pin(async move {
            let entry = self.0.get(key_of(&key), Consistency::Linearizable).await.map_err(unavailable)?;
            Ok(entry.as_ref().and_then(record_in))
        })
    }

    fn write(&self, key: RoomKey, record: Option<StrikeRecord>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let written = match record {
                Some(record) => self.0.put(key_of(&key), json!(record).to_string(), 0).await,
                None => self.0.delete(KeyRange::key(key_of(&key))).await,
            };
            written.map(drop).map_err(unavailable)
        })
    }
}

/// Connects this node's rooms to the shared strikes, if they can be parked.
pub(super) fn share_strikes(mesh: &Mesh) {
    let parts = mesh.router.parts().clone();
    if !parts.rooms.parks_rooms() {
        return;
    }

    let registry = mesh.links.relayed_registry();
    parts.rooms.board.registry.get_or_init(|| Box::new(InRegistry(registry.clone())));
    mesh.spawn_vital(async move {
        tokio::join!(keep_following(&registry, &parts.rooms), retry_writes(&parts.rooms));
    });
}

async fn keep_following(registry: &Arc<dyn Registry>, rooms: &LocalServices) {
    loop {
        let Err(error) = follow(registry, rooms).await;
        tracing::debug!(error = chain(&error), "lost the watch on the rooms' strikes");
        sleep(PAUSE).await;
    }
}

/// A write can fail while the watch survives. With nothing to write, this doesn't use the registry.
async fn retry_writes(rooms: &LocalServices) {
    loop {
        sleep(RETRY_PERIOD).await;
        // A failure is logged.
        rooms.share_strikes().await.ok();
    }
}

async fn follow(
    registry: &Arc<dyn Registry>,
    rooms: &LocalServices,
) -> Result<std::convert::Infallible, RegistryError> {
    let (entries, revision) = registry.read_all(KeyRange::prefix(PREFIX)).await?;
    let records = entries.iter().filter_map(|entry| room_in(entry).zip(record_in(entry)));
    rooms.handle_all_shared_strikes(records.collect());

    let mut watch = registry.watch(KeyRange::prefix(PREFIX), revision + 1).await?;
    // These are the strikes from an outage of the registry. A failure is logged.
    rooms.share_strikes().await.ok();
    loop {
        let event = watch.next().await?;
        if let Some(room) = room_in(&event.entry) {
            let record = if event.kind == EventKind::Put { record_in(&event.entry) } else { None };
            rooms.handle_shared_strikes(room, record);
        }
    }
}

fn key_of(room: &RoomKey) -> String {
    format!("{PREFIX}{}", json!([&*room.service, &*room.key]))
}

fn room_in(entry: &KeyValue) -> Option<RoomKey> {
    let name = entry.key.strip_prefix(PREFIX.as_bytes())?;
    let (service, key): (String, String) = serde_json::from_slice(name).ok()?;
    Some(RoomKey::new(service, key))
}

/// A malformed value counts as no record.
fn record_in(entry: &KeyValue) -> Option<StrikeRecord> {
    serde_json::from_slice(&entry.value).ok()
}

fn unavailable(error: RegistryError) -> Error {
    Error::unavailable("cannot reach the registry").with_cause(error)
}
