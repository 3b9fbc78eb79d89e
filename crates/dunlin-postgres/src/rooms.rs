//! [`RoomStore`] on the tables `rooms`, `holds` and `holders`. Each statement checks the ID of a save and makes its change in one step.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dunlin::{Hold, RoomHolder, RoomStore, RoomStoreError, RoomToken, SaveId};
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};

use crate::error::Failure;
use crate::limits::{CALL_TIME, DELETE_COUNT_MAX, SAVE_TIME, SCAN_TIME};
use crate::pool::{Parameters, bigint};
use crate::store::Postgres;

const LOAD: &str = "CALL dunlin.load_room($1, $2, $3, NULL, NULL)";

const SAVE: &str =
    "INSERT INTO dunlin.rooms AS r (service, key, token, number, value) VALUES ($1, $2, $3, $4, $5)
    ON CONFLICT (service, key) DO UPDATE SET token = $3, number = $4, value = $5, changed = now()
    WHERE (r.token, r.number) <= ($3, $4) RETURNING true";

const STATE: &str = "SELECT value IS NOT NULL, token FROM dunlin.rooms WHERE service = $1 AND key = $2";

/// An expired room is closed, so its ID still refuses late saves.
const EXPIRE: &str = "WITH expired AS (
    UPDATE dunlin.rooms SET value = NULL, changed = now() WHERE service = $1 AND key = ANY (ARRAY(
        SELECT key FROM dunlin.rooms WHERE service = $1 AND changed < $2 AND value IS NOT NULL
        LIMIT $3 FOR UPDATE SKIP LOCKED
    )) RETURNING true
) SELECT count(*) FROM expired";

/// Returns whether the caller has the room, and otherwise the name and the seconds of its holder.
///
/// The holder of a conflicting row is replaced only if this statement has seen that very row, and its holder
/// dead: a row that is newer than the snapshot may have a holder that is newer, too. A holder that could not
/// renew because the database was down gets its whole time after the start. The caller is renewed only when
/// that is due, so that rooms which open together do not wait for the lock of its row.
const HOLD: &str = "WITH seen AS (
    SELECT h.holder, h.token, s.name, CASE WHEN isfinite(s.until) THEN extract(epoch FROM
        greatest(s.until, pg_postmaster_start_time() + make_interval(secs => $6)) - clock_timestamp()
    )::float8 ELSE 0 END AS seconds
    FROM dunlin.holds h LEFT JOIN dunlin.holders s ON s.id = h.holder WHERE h.service = $1 AND h.key = $2
), held AS (
    INSERT INTO dunlin.holds AS h (service, key, token, holder) VALUES ($1, $2, $3, $4)
    ON CONFLICT (service, key) DO UPDATE
    SET holder = $4, token = CASE WHEN h.holder = $4 THEN greatest(h.token, $3) ELSE $3 END
    WHERE h.holder = $4 OR (h.holder, h.token) IN (SELECT holder, token FROM seen WHERE seconds <= 0)
    RETURNING true
), renewed AS (
    INSERT INTO dunlin.holders (id, name, until) SELECT $4, $5, clock_timestamp() + make_interval(secs => $6)
    FROM held WHERE NOT EXISTS (
        SELECT FROM dunlin.holders WHERE id = $4 AND until > clock_timestamp() + make_interval(secs => $6 * 0.7)
    )
    ON CONFLICT (id) DO UPDATE SET name = excluded.name, until = excluded.until
)
SELECT EXISTS (SELECT FROM held), (SELECT name FROM seen), (SELECT seconds FROM seen WHERE seconds > 0)";

const RELEASE: &str =
    "DELETE FROM dunlin.holds WHERE service = $1 AND key = $2 AND token <= $3 AND holder = $4";

const RENEW: &str = "INSERT INTO dunlin.holders (id, name, until)
    VALUES ($1, $2, CASE WHEN $3 > 0 THEN clock_timestamp() + make_interval(secs => $3) ELSE '-infinity' END)
    ON CONFLICT (id) DO UPDATE SET name = excluded.name, until = excluded.until";

/// Deletes holders that have stopped, or have not been live for a day.
pub(crate) const FORGET_HOLDERS: &str = "WITH gone AS (
    DELETE FROM dunlin.holders WHERE until < now() - interval '1 day' RETURNING id
) DELETE FROM dunlin.holds WHERE holder IN (SELECT id FROM gone)";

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
        let parameters: &Parameters<'_> =
            &[(&service, Type::TEXT), (&key, Type::BYTEA), (&token.as_slice(), Type::BYTEA)];
        let row = self.pool.query_one(CALL_TIME, LOAD, parameters).await?;
        if column::<Option<bool>>(&row, 1)? == Some(false) {
            return Err(RoomStoreError::Superseded);
        }
        Ok(column::<Option<&[u8]>>(&row, 0)?.map(Bytes::copy_from_slice))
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

    async fn check_health(&self, service: &str, _key: Option<&str>) -> Result<(), RoomStoreError> {
        self.contains(service, "$check").await.map(drop)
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
        loop {
            let row = self.pool.query_one(SCAN_TIME, EXPIRE, parameters).await?;
            if column::<i64>(&row, 0)? < DELETE_COUNT_MAX {
                return Ok(());
            }
        }
    }

    async fn hold_room(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        holder: &RoomHolder,
    ) -> Result<Hold, RoomStoreError> {
        let (key, token) = (key.as_bytes(), token.to_bytes());
        let parameters: &Parameters<'_> = &[
            (&service, Type::TEXT),
            (&key, Type::BYTEA),
            (&token.as_slice(), Type::BYTEA),
            (&bigint(holder.id), Type::INT8),
            (&holder.name, Type::TEXT),
            (&RoomHolder::TIME.as_secs_f64(), Type::FLOAT8),
        ];
        // Each repetition follows a statement of another server that has ended during this one.
        loop {
            let row = self.pool.query_one(CALL_TIME, HOLD, parameters).await?;
            if column(&row, 0)? {
                return Ok(Hold::Granted);
            }
            if let Some(seconds) = column(&row, 2)? {
                let time_left = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
                return Ok(Hold::Refused { name: column(&row, 1)?, time_left });
            }
        }
    }

    async fn release_room(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        holder: &RoomHolder,
    ) -> Result<(), RoomStoreError> {
        let (key, token) = (key.as_bytes(), token.to_bytes());
        let parameters: &Parameters<'_> = &[
            (&service, Type::TEXT),
            (&key, Type::BYTEA),
            (&token.as_slice(), Type::BYTEA),
            (&bigint(holder.id), Type::INT8),
        ];
        Ok(self.pool.query(CALL_TIME, RELEASE, parameters).await.map(drop)?)
    }

    async fn renew_holder(&self, holder: &RoomHolder, time: Duration) -> Result<(), RoomStoreError> {
        let parameters: &Parameters<'_> = &[
            (&bigint(holder.id), Type::INT8),
            (&holder.name, Type::TEXT),
            (&time.as_secs_f64(), Type::FLOAT8),
        ];
        Ok(self.pool.query(CALL_TIME, RENEW, parameters).await.map(drop)?)
    }
}

fn column<'a, T: FromSql<'a>>(row: &'a Row, index: usize) -> Result<T, Failure> {
    Ok(row.try_get(index)?)
}
