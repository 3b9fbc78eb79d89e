//! [`RoomStore`] on the table `dunlin.rooms`. Each statement checks the ID of a save and makes its change in one step.

use std::time::SystemTime;

use bytes::Bytes;
use dunlin::{RoomStore, RoomStoreError, RoomToken, SaveId};
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};

use crate::error::Failure;
use crate::limits::{CALL_TIME, DELETE_COUNT_MAX, SAVE_TIME, SCAN_TIME};
use crate::pool::{Parameters, bigint};
use crate::store::Postgres;

const LOAD: &str = "UPDATE dunlin.rooms SET token = greatest(token, $3), number = CASE WHEN token < $3 THEN 0 ELSE number END
    WHERE service = $1 AND key = $2 RETURNING value, token = $3";

const SAVE: &str =
    "INSERT INTO dunlin.rooms AS r (service, key, token, number, value) VALUES ($1, $2, $3, $4, $5)
    ON CONFLICT (service, key) DO UPDATE SET token = $3, number = $4, value = $5, changed = now()
    WHERE (r.token, r.number) <= ($3, $4) RETURNING true";

const STATE: &str = "SELECT value IS NOT NULL, token FROM dunlin.rooms WHERE service = $1 AND key = $2";

/// An expired room is closed, so its ID still refuses late saves.
const EXPIRE: &str = "UPDATE dunlin.rooms SET value = NULL, changed = now() WHERE service = $1 AND key = ANY (ARRAY(
    SELECT key FROM dunlin.rooms WHERE service = $1 AND changed < $2 AND value IS NOT NULL LIMIT $3 FOR UPDATE SKIP LOCKED
)) RETURNING true";

/// Changes with a restart, a failover and a restore, also behind a pooler.
const ORIGIN: &str = "SELECT concat_ws('/', extract(epoch FROM pg_postmaster_start_time()),
    (SELECT oid FROM pg_database WHERE datname = current_database()), pg_relation_filenode('dunlin.rooms'))";

impl Postgres {
    async fn room_state(&self, service: &str, key: &str) -> Result<Option<Row>, Failure> {
        Ok(self
            .pool
            .query(CALL_TIME, STATE, &[(&service, Type::TEXT), (&key.as_bytes(), Type::BYTEA)])
            .await?
            .pop())
    }
}

impl RoomStore for Postgres {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        let (key, token) = (key.as_bytes(), token.to_bytes());
        let rows = self
            .pool
            .query(
                CALL_TIME,
                LOAD,
                &[(&service, Type::TEXT), (&key, Type::BYTEA), (&token.as_slice(), Type::BYTEA)],
            )
            .await?;
        match rows.first() {
            None => Ok(None),
            Some(row) if column(row, 1)? => Ok(column::<Option<&[u8]>>(row, 0)?.map(Bytes::copy_from_slice)),
            Some(_) => Err(RoomStoreError::Superseded),
        }
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        let (key, token, value) = (key.as_bytes(), id.token.to_bytes(), value.as_deref());
        let parameters: &Parameters<'_> = &[
            (&service, Type::TEXT),
            (&key, Type::BYTEA),
            (&token.as_slice(), Type::BYTEA),
            (&bigint(id.number), Type::INT8),
            (&value, Type::BYTEA),
        ];
        let rows = self.pool.query(SAVE_TIME, SAVE, parameters).await?;
        if rows.is_empty() { Err(RoomStoreError::Superseded) } else { Ok(()) }
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        Ok(self.room_state(service, key).await?.map_or(Ok(false), |row| column(&row, 0))?)
    }

    async fn stored_token(&self, service: &str, key: &str) -> Result<Option<RoomToken>, RoomStoreError> {
        let Some(row) = self.room_state(service, key).await? else { return Ok(None) };
        let bytes = column::<&[u8]>(&row, 1)?.try_into().map_err(|_| Failure::Invalid("token"))?;
        Ok(Some(RoomToken::from_bytes(bytes)))
    }

    async fn origin(&self) -> Result<Option<String>, RoomStoreError> {
        Ok(column(&self.pool.query_one(CALL_TIME, ORIGIN, &[]).await?, 0)?)
    }

    async fn expire(&self, service: &str, before: SystemTime) -> Result<(), RoomStoreError> {
        let parameters: &Parameters<'_> =
            &[(&service, Type::TEXT), (&before, Type::TIMESTAMPTZ), (&DELETE_COUNT_MAX, Type::INT8)];
        while bigint(self.pool.query(SCAN_TIME, EXPIRE, parameters).await?.len()) == DELETE_COUNT_MAX {}
        Ok(())
    }
}

fn column<'a, T: FromSql<'a>>(row: &'a Row, index: usize) -> Result<T, Failure> {
    Ok(row.try_get(index)?)
}
