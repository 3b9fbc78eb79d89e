//! The shared ID under which a cluster's nodes claim stored rooms. The first node writes it to the registry.

use std::sync::Arc;
use std::time::Duration;

use dunlin_files::chain;
use dunlin_registry::{Consistency, Registry, RegistryError, RegistryExt as _};
use tokio::time::{sleep, timeout};

use crate::cluster::owners::put_if_unchanged;
use crate::room::Storage;

const KEY: &str = "directory/holder";
/// Time between reads, and the timeout for each. The key changes only if the registry loses it.
const INTERVAL: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

/// Keeps this node's holder ID in sync with the registry until the node stops.
pub(super) async fn share_holder(registry: Arc<dyn Registry>, storage: Arc<Storage>) {
    loop {
        match timeout(INTERVAL, agree(&registry, storage.holder().id)).await {
            Ok(Ok(id)) => {
                storage.holder.lock().id = id;
                sleep(INTERVAL).await;
            }
            Ok(Err(error)) => {
                tracing::debug!(error = chain(&error), "cannot read the ID of the holder of stored rooms");
                sleep(PAUSE).await;
            }
            Err(_) => {}
        }
    }
}

/// Reads the ID from the registry, first writing `own` if it is missing or malformed.
async fn agree(registry: &Arc<dyn Registry>, own: u64) -> Result<u64, RegistryError> {
    loop {
        let entry = registry.get(KEY, Consistency::Linearizable).await?;
        let id = entry.as_ref().and_then(|entry| str::from_utf8(&entry.value).ok()?.parse::<i64>().ok());
        if let Some(id) = id {
            return Ok(id.unsigned_abs());
        }
        let revision = entry.map_or(0, |entry| entry.mod_revision);
        put_if_unchanged(registry, KEY, own.to_string().into_bytes(), revision).await?;
    }
}
