//! Keeps a single server's revocation log in its room store: each bucket is a room of `$revocations`.
//!
//! Two servers share the store while a deployment replaces one with the other. So a write first loads its
//! bucket with a new token, which makes the store reject any save that is based on an older value.

use dunlin_cluster_proto::rooms::RoomToken;
use futures_util::future::try_join_all;

use super::storage::Storage;
use super::{RoomStore, RoomStoreError, SaveId};
use crate::service::BoxFuture;
use crate::session::revocations::{Bucket, LogError, Revocation, RevocationLog, now_us};

/// The service whose rooms are the buckets.
pub const SERVICE: &str = "$revocations";
const FIRST_TOKEN: RoomToken = RoomToken::new(1, 0);
/// Attempts while another server keeps replacing the same bucket.
const ATTEMPTS_MAX: usize = 8;
/// Buckets that are read concurrently, so that a distant database doesn't delay the start.
const READS_MAX: usize = 8;

/// Merges another store's bucket, which is the `value` of the room `key`, into the log in `store`.
///
/// # Errors
///
/// If either bucket is damaged, the merged one is too large, or the store fails.
///
/// # Cancel safety
///
/// If canceled, call it again.
pub async fn merge_bucket(store: impl RoomStore, key: &str, value: &[u8]) -> Result<(), LogError> {
    let records: Vec<_> = decode(key, Some(value))?.into_records().collect();
    Storage::new(store).write(&records).await
}

impl RevocationLog for Storage {
    fn read(&self) -> BoxFuture<'_, Result<Vec<Revocation>, LogError>> {
        Box::pin(async move {
            let mut records = Vec::new();
            let keys = self.store.room_keys(SERVICE).await.map_err(LogError::failed)?;
            for keys in keys.chunks(READS_MAX) {
                let reads: Vec<_> = keys.iter().map(|key| self.read_bucket(key)).collect();
                records.extend(try_join_all(reads).await?.into_iter().flat_map(Bucket::into_records));
            }
            Ok(records)
        })
    }

    fn write<'a>(&'a self, records: &'a [Revocation]) -> BoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let Some(key) = records.first().map(|record| record.bucket().to_string()) else { return Ok(()) };
            for _ in 0..ATTEMPTS_MAX {
                if self.try_merge(&key, records).await? {
                    return Ok(());
                }
            }
            Err(LogError::failed("another server keeps writing to it"))
        })
    }

    fn is_shared(&self) -> bool {
        self.is_shared
    }
}

impl Storage {
    async fn read_bucket(&self, key: &str) -> Result<Bucket, LogError> {
        // Loading with the stored token changes nothing.
        let token = self.store.stored_token(SERVICE, key).await.map_err(LogError::failed)?;
        let value = self.store.load(SERVICE, key, token.unwrap_or(FIRST_TOKEN)).await;
        decode(key, value.map_err(LogError::failed)?.as_deref())
    }

    /// Returns a token for the next write to a bucket.
    async fn next_token(&self, key: &str) -> Result<RoomToken, RoomStoreError> {
        let stored = self.store.stored_token(SERVICE, key).await?;
        let token = stored.unwrap_or(FIRST_TOKEN);
        if !self.is_shared {
            return Ok(token);
        }

        // A load can't raise the token of a room that the store doesn't know.
        if stored.is_none() {
            self.store.save_in_order(SERVICE, key, SaveId { token, number: 0 }, None).await?;
        }
        // The step is random, so that two servers don't choose the same token.
        let number = u128::from_be_bytes(token.to_bytes()).saturating_add(fastrand::u128(1..1 << 40));
        Ok(RoomToken::from_bytes(number.to_be_bytes()))
    }

    /// Returns `false` if another server has interfered.
    async fn try_merge(&self, key: &str, records: &[Revocation]) -> Result<bool, LogError> {
        let token = match self.next_token(key).await {
            Err(RoomStoreError::Superseded) => return Ok(false),
            token => token.map_err(LogError::failed)?,
        };
        let value = match self.store.load(SERVICE, key, token).await {
            Err(RoomStoreError::Superseded) => return Ok(false),
            loaded => loaded.map_err(LogError::failed)?,
        };
        let Some(bucket) = decode(key, value.as_deref())?.merged(records, now_us())? else { return Ok(true) };

        let id = SaveId { token, number: 1 };
        match self.store.save_in_order(SERVICE, key, id, bucket.encode().map(Into::into)).await {
            Err(RoomStoreError::Superseded) => Ok(false),
            saved => saved.map(|()| true).map_err(LogError::failed),
        }
    }
}

fn decode(key: &str, value: Option<&[u8]>) -> Result<Bucket, LogError> {
    value.map_or_else(|| Ok(Bucket::default()), |value| Bucket::decode(&format!("{SERVICE} {key}"), value))
}
