//! Implements [`RoomStore`] on the `rooms`, `wake_times`, `holds` and `holders` tables. Each statement
//! atomically checks the save ID and applies its change.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use dunlin::{Hold, RoomHolder, RoomStore, RoomStoreError, RoomToken, SaveId, TimedSave};
use tokio::time::{Instant, sleep_until};
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};

use crate::error::Failure;
use crate::limits::{CALL_TIME, FORGET_EVERY, LARGE_SAMPLE_TIME, LOAD_PATIENCE, size_allowance};
use crate::pool::{Parameters, bigint};
use crate::saves::Save;
use crate::store::Postgres;

const LOAD: &str = "CALL dunlin.load_room($1, $2, $3, NULL, NULL)";

const CLAIM: &str = "CALL dunlin.claim_due_rooms($1, $2, $3, $4, NULL, NULL)";

/// Returns whether another server may be running, and the earliest wake time. Both come from one snapshot, so
/// a server that saves a wake time and then stops shows up in at least one of them.
///
/// It also records the caller for other servers, without making its holds live. An idle server does that
/// once per pause, so it counts as running for `$5` seconds. The rows from `neighbors.rs` reveal idle
/// clusters.
const PAUSE: &str = "WITH own AS (
    INSERT INTO dunlin.holders AS h (id, name, until) VALUES ($2, $3, now())
    ON CONFLICT (id) DO UPDATE SET until = greatest(h.until, now()) WHERE isfinite(h.until)
)
SELECT EXISTS (
    SELECT FROM dunlin.holders WHERE id NOT IN ($2, $4)
    AND until > now() - CASE WHEN id < 0 THEN interval '1 minute' ELSE make_interval(secs => $5) END
), (
    SELECT min((SELECT min(due_ms) FROM dunlin.wake_times WHERE service = s.name)) FROM unnest($1) s (name)
)";

const STATE: &str = "SELECT value IS NOT NULL, token FROM dunlin.rooms WHERE service = $1 AND key = $2";

/// The size of a large value is stored in its row, so this doesn't read it.
const LEN: &str = "SELECT octet_length(value) FROM dunlin.rooms WHERE service = $1 AND key = $2";

const VALUE: &str = "SELECT value FROM dunlin.rooms WHERE service = $1 AND key = $2 AND value IS NOT NULL";

const KEYS: &str = "SELECT key FROM dunlin.rooms WHERE service = $1 AND value IS NOT NULL";

/// The primary key has this order.
const KEYS_AFTER: &str = "SELECT key FROM dunlin.rooms WHERE service = $1 AND key > $2 AND value IS NOT NULL ORDER BY key LIMIT $3";

/// Returns up to `$2` rooms, those with the earliest wake times first. It stops after 8 MiB, which arrive
/// well within the timeout. Of the rooms over 4 MiB, it returns only the smallest, and without its value.
const SAMPLE: &str = "WITH picked AS (
    SELECT key, min(due_ms) AS due_ms FROM (
        (SELECT key, due_ms FROM dunlin.wake_times WHERE service = $1 ORDER BY due_ms LIMIT $2)
        UNION ALL (SELECT key, NULL FROM dunlin.rooms WHERE service = $1 AND value IS NOT NULL LIMIT $2)
    ) candidates GROUP BY key
), sized AS (
    SELECT key, value, due_ms, octet_length(value) AS len
    FROM picked JOIN dunlin.rooms USING (key) WHERE service = $1 AND value IS NOT NULL
) SELECT key, value FROM (
    SELECT key, value, len, sum(len) OVER (ORDER BY due_ms, key) AS total FROM sized WHERE len <= 4 << 20
    UNION ALL (SELECT key, NULL, len, 0 FROM sized WHERE len > 4 << 20 ORDER BY len LIMIT 1)
) chosen WHERE total <= 8 << 20 ORDER BY total LIMIT $2";

/// An expired room is closed, so its ID still rejects late saves.
pub(crate) const EXPIRE_ROOMS: &str = "WITH expired AS (
    UPDATE dunlin.rooms SET value = NULL, changed = now() WHERE service = $1 AND key = ANY (ARRAY(
        SELECT key FROM dunlin.rooms r WHERE service = $1 AND changed < $2 AND value IS NOT NULL
        AND NOT EXISTS (SELECT FROM dunlin.wake_times w WHERE w.service = r.service AND w.key = r.key)
        LIMIT $3 FOR UPDATE SKIP LOCKED
    )) RETURNING true
) SELECT count(*) FROM expired";

/// Returns whether the caller holds the room, and otherwise the holder's name and remaining seconds.
///
/// A conflicting row's holder is only replaced if this statement saw that exact row with a dead holder, since
/// a row newer than the snapshot may also have a newer holder. A holder that couldn't renew while the
/// database was down gets its full time after the restart. The caller is only renewed when due, so rooms
/// opening concurrently don't contend for its row lock.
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

/// Changes after a restart, failover or restore, even behind a pooler.
const ORIGIN: &str = "SELECT concat_ws('/', extract(epoch FROM pg_postmaster_start_time()),
    (SELECT oid FROM pg_database WHERE datname = current_database()), pg_relation_filenode('dunlin.rooms'))";

impl Postgres {
    async fn save_room(&self, save: Save) -> Result<(), RoomStoreError> {
        if self.saves.save(save).await? { Ok(()) } else { Err(RoomStoreError::Superseded) }
    }

    async fn room_state(&self, service: &str, key: &str) -> Result<Option<Row>, Failure> {
        Ok(self
            .room_pool
            .query(CALL_TIME, STATE, &[(&service, Type::TEXT), (&key.as_bytes(), Type::BYTEA)])
            .await?
            .pop())
    }

    async fn room_len(&self, time: Duration, service: &str, key: &[u8]) -> Result<Option<usize>, Failure> {
        let row =
            self.room_pool.query(time, LEN, &[(&service, Type::TEXT), (&key, Type::BYTEA)]).await?.pop();
        let len: Option<i32> = row.map_or(Ok(None), |row| column(&row, 0))?;
        Ok(len.and_then(|len| len.try_into().ok()))
    }

    /// Waits as long as a room's load may take, and returns that time. Only a slow load costs a statement.
    async fn await_load_timeout(&self, service: &str, key: &[u8]) -> Duration {
        let began = Instant::now();
        sleep_until(began + LOAD_PATIENCE).await;

        let len = self.room_len(CALL_TIME - LOAD_PATIENCE, service, key).await.ok().flatten();
        let time = CALL_TIME + size_allowance(len.unwrap_or(0));
        sleep_until(began + time).await;
        time
    }

    /// Reads a large room, without changing its ID. A failure must not cost the other samples.
    async fn large_sample(&self, service: &str, key: &[u8]) -> Option<Bytes> {
        let rows = self
            .room_pool
            .query(LARGE_SAMPLE_TIME, VALUE, &[(&service, Type::TEXT), (&key, Type::BYTEA)])
            .await;
        let value = rows.and_then(|mut rows| rows.pop().map_or(Ok(None), value_of));
        value.unwrap_or_else(|error| {
            let error = dunlin_files::chain(&error);
            tracing::warn!(service, error, "cannot sample a large stored room");
            None
        })
    }
}

/// A row whose first column is a room's value.
struct ValueRow(Row);

impl AsRef<[u8]> for ValueRow {
    fn as_ref(&self) -> &[u8] {
        self.0.try_get(0).unwrap_or_default()
    }
}

/// Returns a row's first column without copying it.
fn value_of(row: Row) -> Result<Option<Bytes>, Failure> {
    let has_value = column::<Option<&[u8]>>(&row, 0)?.is_some();
    Ok(if has_value { Some(Bytes::from_owner(ValueRow(row))) } else { None })
}

impl RoomStore for Postgres {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        let key = key.as_bytes();
        let token = token.to_bytes();
        let parameters: &Parameters<'_> =
            &[(&service, Type::TEXT), (&key, Type::BYTEA), (&token.as_slice(), Type::BYTEA)];
        let mut rows =
            self.room_pool.query_until(self.await_load_timeout(service, key), LOAD, parameters).await?;
        let row = rows.pop().ok_or(Failure::Invalid("row count"))?;
        if column::<Option<bool>>(&row, 1)? == Some(false) {
            return Err(RoomStoreError::Superseded);
        }
        Ok(value_of(row)?)
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        self.save_room(Save { service: service.into(), key: key.into(), id, value, wake_ms: None }).await
    }

    fn keeps_revocations(&self) -> bool {
        true
    }

    fn keeps_strikes(&self) -> bool {
        true
    }

    fn can_wake(&self) -> bool {
        true
    }

    async fn save_with_wake_time(
        &self,
        service: &str,
        key: &str,
        save: TimedSave,
    ) -> Result<(), RoomStoreError> {
        let id = save.id;
        let value = Some(save.value);
        let wake_ms = Some(unix_ms(save.wake_at));
        self.save_room(Save { service: service.into(), key: key.into(), id, value, wake_ms }).await
    }

    async fn claim_due_rooms(
        &self,
        services: &[&str],
        due: SystemTime,
        retry_at: SystemTime,
        count_max: usize,
    ) -> Result<Vec<(String, String)>, RoomStoreError> {
        let parameters: &Parameters<'_> = &[
            (&services, Type::TEXT_ARRAY),
            (&unix_ms(due), Type::INT8),
            (&unix_ms(retry_at), Type::INT8),
            (&bigint(count_max), Type::INT8),
        ];
        let row = self.room_pool.query_one(CALL_TIME, CLAIM, parameters).await?;
        let services: Vec<String> = column(&row, 0)?;
        let keys: Vec<&[u8]> = column(&row, 1)?;
        let keys = keys.into_iter().map(|key| String::from_utf8_lossy(key).into_owned());
        Ok(services.into_iter().zip(keys).collect())
    }

    async fn claim_pause(
        &self,
        services: &[&str],
        due: SystemTime,
        holder: &RoomHolder,
    ) -> Result<Duration, RoomStoreError> {
        let parameters: &Parameters<'_> = &[
            (&services, Type::TEXT_ARRAY),
            (&bigint(holder.id), Type::INT8),
            (&holder.name, Type::TEXT),
            (&self.neighbor_id, Type::INT8),
            (&(FORGET_EVERY * 2).as_secs_f64(), Type::FLOAT8),
        ];
        let row = self.room_pool.query_one(CALL_TIME, PAUSE, parameters).await?;
        if column(&row, 0)? {
            return Ok(Duration::ZERO);
        }

        let wait_ms = column::<Option<i64>>(&row, 1)?.unwrap_or(i64::MAX).saturating_sub(unix_ms(due));
        // The next cleanup wakes the database anyway, so the pause ends with it.
        let since_cleanup = Duration::from_secs(self.created_at.elapsed().as_secs() % FORGET_EVERY.as_secs());
        Ok(Duration::from_millis(u64::try_from(wait_ms).unwrap_or(0)).min(FORGET_EVERY - since_cleanup))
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

    async fn stored_len(&self, service: &str, key: &str) -> Result<Option<usize>, RoomStoreError> {
        Ok(self.room_len(CALL_TIME, service, key.as_bytes()).await?)
    }

    async fn room_keys(&self, service: &str) -> Result<Vec<String>, RoomStoreError> {
        let mut keys = Vec::new();
        for row in self.room_pool.query(CALL_TIME, KEYS, &[(&service, Type::TEXT)]).await? {
            keys.push(String::from_utf8_lossy(column(&row, 0)?).into_owned());
        }
        Ok(keys)
    }

    async fn room_keys_after(
        &self,
        service: &str,
        after: &str,
        count_max: usize,
    ) -> Result<Vec<String>, RoomStoreError> {
        let parameters: &Parameters<'_> =
            &[(&service, Type::TEXT), (&after.as_bytes(), Type::BYTEA), (&bigint(count_max), Type::INT8)];
        let mut keys = Vec::new();
        for row in self.room_pool.query(CALL_TIME, KEYS_AFTER, parameters).await? {
            keys.push(String::from_utf8_lossy(column(&row, 0)?).into_owned());
        }
        Ok(keys)
    }

    async fn sample_rooms(
        &self,
        service: &str,
        count_max: usize,
    ) -> Result<Vec<(String, Bytes)>, RoomStoreError> {
        let parameters: &Parameters<'_> = &[(&service, Type::TEXT), (&bigint(count_max), Type::INT8)];
        let mut rooms = Vec::new();
        for row in self.room_pool.query(CALL_TIME, SAMPLE, parameters).await? {
            let key: &[u8] = column(&row, 0)?;
            let value = match column::<Option<&[u8]>>(&row, 1)? {
                Some(value) => Some(Bytes::copy_from_slice(value)),
                None => self.large_sample(service, key).await,
            };
            rooms.extend(value.map(|value| (String::from_utf8_lossy(key).into_owned(), value)));
        }
        Ok(rooms)
    }

    async fn origin(&self) -> Result<Option<String>, RoomStoreError> {
        Ok(column(&self.room_pool.query_one(CALL_TIME, ORIGIN, &[]).await?, 0)?)
    }

    async fn expire(&self, service: &str, before: SystemTime) -> Result<(), RoomStoreError> {
        Ok(self.cleanup.expire_or_defer(service, before).await?)
    }

    async fn hold_room(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        holder: &RoomHolder,
    ) -> Result<Hold, RoomStoreError> {
        let key = key.as_bytes();
        let token = token.to_bytes();
        let parameters: &Parameters<'_> = &[
            (&service, Type::TEXT),
            (&key, Type::BYTEA),
            (&token.as_slice(), Type::BYTEA),
            (&bigint(holder.id), Type::INT8),
            (&holder.name, Type::TEXT),
            (&RoomHolder::TIME.as_secs_f64(), Type::FLOAT8),
        ];

        // Each retry means that another server's statement finished during this one.
        loop {
            let row = self.room_pool.query_one(CALL_TIME, HOLD, parameters).await?;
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
        let key = key.as_bytes();
        let token = token.to_bytes();
        let parameters: &Parameters<'_> = &[
            (&service, Type::TEXT),
            (&key, Type::BYTEA),
            (&token.as_slice(), Type::BYTEA),
            (&bigint(holder.id), Type::INT8),
        ];
        Ok(self.room_pool.query(CALL_TIME, RELEASE, parameters).await.map(drop)?)
    }

    async fn renew_holder(&self, holder: &RoomHolder, time: Duration) -> Result<(), RoomStoreError> {
        let parameters: &Parameters<'_> = &[
            (&bigint(holder.id), Type::INT8),
            (&holder.name, Type::TEXT),
            (&time.as_secs_f64(), Type::FLOAT8),
        ];
        // Statements that wait for locked rooms must not cost this server its holds.
        Ok(self.pool.query(CALL_TIME, RENEW, parameters).await.map(drop)?)
    }
}

pub(crate) fn unix_ms(time: SystemTime) -> i64 {
    bigint(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis())
}

fn column<'a, T: FromSql<'a>>(row: &'a Row, index: usize) -> Result<T, Failure> {
    Ok(row.try_get(index)?)
}
