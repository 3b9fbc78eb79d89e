//! The table of channel removals, which keeps old tokens out after a restart of all nodes.

use dunlin_channels::{PAGE_COUNT_MAX, StoredRemoval};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::limits::CALL_TIME;
use crate::pool::{Parameters, Pool, bigint};

/// All nodes save the same removals at once, so the rows are sorted to rule out deadlocks.
const SAVE: &str = "INSERT INTO dunlin.removals AS r (channel, uid_hash, uid, from_us, until_us)
    SELECT channel, sha256(uid), uid, from_us, until_us FROM unnest($1, $2, $3, $4) n (channel, uid, from_us, until_us)
    ORDER BY 1, 2 ON CONFLICT (channel, uid_hash) DO UPDATE SET from_us = excluded.from_us, until_us = excluded.until_us
    WHERE (r.from_us, r.until_us) < (excluded.from_us, excluded.until_us)";
const READ: &str = "SELECT channel, uid, from_us, until_us FROM dunlin.read_removals($1, $2, $3)";
pub(crate) const FORGET_REMOVALS: &str = "DELETE FROM dunlin.removals WHERE (channel, uid_hash) IN (
    SELECT channel, uid_hash FROM dunlin.removals WHERE until_us < dunlin.microseconds(now()) FOR UPDATE SKIP LOCKED)";

pub(crate) async fn save(pool: &Pool, removals: &[StoredRemoval]) -> Result<(), Failure> {
    let channels: Vec<&str> = removals.iter().map(|removal| &*removal.channel).collect();
    let uids: Vec<&[u8]> = removals.iter().map(|removal| removal.uid.as_bytes()).collect();
    let (starts, ends): (Vec<i64>, Vec<i64>) =
        removals.iter().map(|removal| (bigint(removal.from_us), bigint(removal.until_us))).unzip();
    let parameters: &Parameters<'_> = &[
        (&channels, Type::TEXT_ARRAY),
        (&uids, Type::BYTEA_ARRAY),
        (&starts, Type::INT8_ARRAY),
        (&ends, Type::INT8_ARRAY),
    ];
    pool.query(CALL_TIME, SAVE, parameters).await.map(drop)
}

pub(crate) async fn read(pool: &Pool, after: Option<&StoredRemoval>) -> Result<Vec<StoredRemoval>, Failure> {
    let (channel, uid) = after.map(|last| (&*last.channel, last.uid.as_bytes())).unwrap_or_default();
    let parameters: &Parameters<'_> =
        &[(&channel, Type::TEXT), (&uid, Type::BYTEA), (&bigint(PAGE_COUNT_MAX), Type::INT8)];
    pool.query(CALL_TIME, READ, parameters).await?.iter().map(decode).collect()
}

fn decode(row: &Row) -> Result<StoredRemoval, Failure> {
    Ok(StoredRemoval {
        channel: row.try_get(0)?,
        uid: String::from_utf8(row.try_get(1)?).map_err(|_| Failure::Invalid("user ID"))?,
        from_us: row.try_get::<_, i64>(2)?.unsigned_abs(),
        until_us: row.try_get::<_, i64>(3)?.unsigned_abs(),
    })
}
