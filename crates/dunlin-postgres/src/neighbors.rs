//! Detects servers that share a database without being one cluster. Their clients would miss each other's
//! pushes, and their rooms would block each other.
//!
//! Each server refreshes a row of `holders` with a negative ID, which no hold refers to. The nodes of a
//! cluster share one row.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use dunlin_files::chain;
use ring::digest::{SHA256, digest};
use tokio::time::sleep;
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::limits::{CALL_TIME, NEIGHBORS_EVERY, NEIGHBORS_FIRST_ROUNDS};
use crate::pool::Pool;
use crate::store::Postgres;

const REFRESH: &str = "WITH own AS (
    INSERT INTO dunlin.holders (id, name, until) VALUES ($1, $2, clock_timestamp())
    ON CONFLICT (id) DO UPDATE SET until = excluded.until
)
SELECT id, name, until FROM dunlin.holders
WHERE id < 0 AND id <> $1 AND until > clock_timestamp() - interval '1 minute'";

/// The row of another server.
struct Neighbor {
    first_seen: SystemTime,
    is_logged: bool,
}

impl Postgres {
    /// Logs a warning for each other server that uses this database and has called this too, unless both
    /// are in the cluster `cluster`. It writes a row every 5 s: outside of a cluster only in the first
    /// minute, and while the store is in use. `name` is this server's name in the others' logs.
    ///
    /// Such servers also each run the commands that SQL has queued, such as `dunlin.remove`.
    pub fn warn_of_other_servers(&self, name: &str, cluster: Option<&str>) {
        let (id, name) = match cluster {
            Some(cluster) => {
                let hash = digest(&SHA256, cluster.as_bytes());
                let id = hash.as_ref().iter().fold(0, |id, byte| id << 8 | i64::from(*byte));
                (id | i64::MIN, format!("the cluster `{cluster}`"))
            }
            None => (self.neighbor_id, format!("the single server `{name}`")),
        };
        self.announced_id.get_or_init(|| id);
        self.pool.runtime.spawn(keep_looking(self.pool.clone(), id, name, cluster.is_some()));
    }
}

async fn keep_looking(pool: Arc<Pool>, id: i64, name: String, is_in_cluster: bool) {
    let mut neighbors = BTreeMap::new();
    let mut statements = 0;
    for round in 0..=u64::MAX {
        // A hosted database may sleep when it is idle, and an idle single server must let it.
        if round >= NEIGHBORS_FIRST_ROUNDS && !is_in_cluster && pool.statements() == statements {
            sleep(NEIGHBORS_EVERY).await;
            continue;
        }
        statements = pool.statements() + 1;
        match look(&pool, id, &name, &mut neighbors).await {
            Ok(found) => neighbors = found,
            Err(failure) => tracing::debug!(error = chain(&failure), "cannot look for other servers"),
        }
        sleep(NEIGHBORS_EVERY).await;
    }
}

async fn look(
    pool: &Pool,
    id: i64,
    name: &str,
    known: &mut BTreeMap<i64, Neighbor>,
) -> Result<BTreeMap<i64, Neighbor>, Failure> {
    let mut found = BTreeMap::new();
    for row in pool.query(CALL_TIME, REFRESH, &[(&id, Type::INT8), (&name, Type::TEXT)]).await? {
        let id: i64 = row.try_get(0)?;
        let other: String = row.try_get(1)?;
        let seen: SystemTime = row.try_get(2)?;

        let mut neighbor = known.remove(&id).unwrap_or(Neighbor { first_seen: seen, is_logged: false });
        // The row of a stopped server remains for a while, but only a running one changes it.
        if seen != neighbor.first_seen && !neighbor.is_logged {
            neighbor.is_logged = true;
            tracing::warn!(
                other,
                "another server uses this database and is not in a cluster with this one, so their clients \
                 miss each other's messages; set the same cluster.name and cluster.registry on all servers, \
                 or give each its own database"
            );
        }
        found.insert(id, neighbor);
    }
    Ok(found)
}
