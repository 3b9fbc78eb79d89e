//! Keeps a single server's revocation log in its room store: each bucket is a room of `$revocations`.
//!
//! Two servers share the store while a deployment replaces one with the other. So a write first loads its
//! bucket with a new token, which makes the store reject any save that is based on an older value.

use dunlin_directory::RoomToken;

use super::storage::Storage;
use super::{RoomStoreError, SaveId};
use crate::service::BoxFuture;
use crate::session::revocations::{Bucket, LogError, Revocation, RevocationLog, now_us};

const SERVICE: &str = "$revocations";
const FIRST_TOKEN: RoomToken = RoomToken::new(1, 0);
/// Attempts while another server keeps replacing the same bucket.
const ATTEMPTS_MAX: usize = 8;

impl RevocationLog for Storage {
    fn read(&self) -> BoxFuture<'_, Result<Vec<Revocation>, LogError>> {
        Box::pin(async move {
            let mut records = Vec::new();
            for key in self.store.room_keys(SERVICE).await.map_err(LogError::failed)? {
                // Loading with the stored token changes nothing.
                let token = self.bucket_token(&key).await?;
                let value = self.store.load(SERVICE, &key, token).await.map_err(LogError::failed)?;
                records.extend(decode(&key, value.as_deref())?.into_records());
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
    async fn bucket_token(&self, key: &str) -> Result<RoomToken, LogError> {
        Ok(self.store.stored_token(SERVICE, key).await.map_err(LogError::failed)?.unwrap_or(FIRST_TOKEN))
    }

    /// Returns `false` if another server has interfered.
    async fn try_merge(&self, key: &str, records: &[Revocation]) -> Result<bool, LogError> {
        let mut token = self.bucket_token(key).await?;
        if self.is_shared {
            // The step is random, so that two servers don't choose the same token.
            let number = u128::from_be_bytes(token.to_bytes()).saturating_add(fastrand::u128(1..1 << 40));
            token = RoomToken::from_bytes(number.to_be_bytes());
        }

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
