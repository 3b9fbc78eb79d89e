//! Deletes what has expired, without keeping an idle database from suspending.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::limits::{DELETE_COUNT_MAX, FORGET_EVERY, SCAN_TIME};
use crate::pool::{Parameters, Pool};
use crate::removals::FORGET_REMOVALS;
use crate::rooms::{EXPIRE_ROOMS, FORGET_HOLDERS};
use crate::upkeep::logged;

const FORGET_CHANNELS: &str = "SELECT dunlin.forget_channels($1)";
const FORGET_ROOMS: &str = "SELECT dunlin.forget_rooms($1)";

/// Shared by a store's clones.
pub(crate) struct Cleanup {
    pool: Arc<Pool>,
    /// For each service, the time before which the next cleanup expires its rooms.
    deferred: Mutex<BTreeMap<String, SystemTime>>,
}

impl Cleanup {
    pub(crate) fn start(pool: &Arc<Pool>) -> Arc<Self> {
        let cleanup = Arc::new(Self { pool: pool.clone(), deferred: Mutex::default() });
        pool.runtime.spawn(cleanup.clone().keep_running());
        cleanup
    }

    /// Expires a service's rooms now if the database is in use, and otherwise with the next cleanup.
    pub(crate) async fn expire_or_defer(&self, service: &str, before: SystemTime) -> Result<(), Failure> {
        if self.pool.is_idle() {
            self.deferred.lock().insert(service.to_owned(), before);
            return Ok(());
        }
        self.expire(service, before).await
    }

    async fn keep_running(self: Arc<Self>) {
        loop {
            sleep(FORGET_EVERY).await;
            self.run().await;
        }
    }

    /// Deletes dead holders, expired removals, unused channels, and closed and expired rooms. A task that
    /// fails doesn't stop the later ones.
    async fn run(&self) {
        let limit: &Parameters<'_> = &[(&DELETE_COUNT_MAX, Type::INT8)];
        logged("delete stopped servers", self.delete(FORGET_HOLDERS)).await;
        logged("delete expired removals", self.delete(FORGET_REMOVALS)).await;
        logged("delete unused channels", self.delete_in_batches(FORGET_CHANNELS, limit)).await;
        logged("delete closed rooms", self.delete_in_batches(FORGET_ROOMS, limit)).await;

        // After a failure, each service's timer asks again.
        let deferred = std::mem::take(&mut *self.deferred.lock());
        for (service, before) in deferred {
            logged("expire rooms", self.expire(&service, before)).await;
        }
    }

    pub(crate) async fn expire(&self, service: &str, before: SystemTime) -> Result<(), Failure> {
        let parameters: &Parameters<'_> =
            &[(&service, Type::TEXT), (&before, Type::TIMESTAMPTZ), (&DELETE_COUNT_MAX, Type::INT8)];
        self.delete_in_batches(EXPIRE_ROOMS, parameters).await
    }

    async fn delete(&self, statement: &str) -> Result<(), Failure> {
        self.pool.query(SCAN_TIME, statement, &[]).await.map(drop)
    }

    async fn delete_in_batches(&self, statement: &str, parameters: &Parameters<'_>) -> Result<(), Failure> {
        loop {
            let row = self.pool.query_one(SCAN_TIME, statement, parameters).await?;
            if row.try_get::<_, i64>(0)? < DELETE_COUNT_MAX {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dunlin::{RoomStore as _, RoomToken};
    use dunlin_test_postgres::Instance;

    use super::*;
    use crate::store::Postgres;

    /// Returns a store that has been idle since it saved the room `pond`.
    async fn idle_store() -> (Instance, Postgres) {
        let mut server = Instance::new().unwrap();
        server.initialize("trust").unwrap();
        server.start(&["fsync=off".to_owned()]).unwrap();
        let url = format!("postgres://postgres@127.0.0.1:{}/postgres", server.port());
        let store = Postgres::new(&url).unwrap();
        store.prepare(true).await.unwrap();
        store.save("Table", "pond", RoomToken::new(1, 1), "1".into()).await.unwrap();

        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(4 * 60)).await;
        tokio::time::resume();
        (server, store)
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL: runs alone"]
    async fn with_postgres_expire_now_does_not_wait_for_a_cleanup() {
        let (_server, store) = idle_store().await;
        store.expire_now("Table", SystemTime::now()).await.unwrap();
        assert!(!store.contains("Table", "pond").await.unwrap());
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL: runs alone"]
    async fn with_postgres_an_idle_store_expires_rooms_with_its_next_cleanup() {
        let (_server, store) = idle_store().await;
        let statements = store.pool.statements();
        store.expire("Table", SystemTime::now()).await.unwrap();
        assert_eq!(store.pool.statements(), statements);

        store.cleanup.run().await;
        assert!(!store.contains("Table", "pond").await.unwrap());
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL: runs alone"]
    async fn with_postgres_a_failing_sweep_stops_no_other() {
        const TABLES: [&str; 4] = ["holders", "removals", "channels", "rooms"];
        const FILL: &str = "DO $$ BEGIN
            TRUNCATE dunlin.holders, dunlin.removals, dunlin.channels, dunlin.rooms;
            INSERT INTO dunlin.holders VALUES (1, 'stopped', '-infinity');
            INSERT INTO dunlin.removals VALUES ('chat:a', '', '', 0, 0);
            INSERT INTO dunlin.channels VALUES ('chat:a', 0, 0);
            INSERT INTO dunlin.rooms VALUES ('Table', 'closed', '', 0, NULL, '-infinity');
        END $$";
        let (_server, store) = idle_store().await;
        let run = async |statement: &str| store.pool.query(SCAN_TIME, statement, &[]).await.unwrap();
        run("CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''broken''; END'").await;

        for broken in TABLES {
            run(FILL).await;
            run(&format!("CREATE TRIGGER fail BEFORE DELETE ON dunlin.{broken} EXECUTE FUNCTION fail()"))
                .await;
            store.cleanup.run().await;

            for table in TABLES {
                let rows = run(&format!("SELECT FROM dunlin.{table}")).await;
                assert_eq!(rows.len(), usize::from(table == broken), "{table}, while {broken} fails");
            }
            run(&format!("DROP TRIGGER fail ON dunlin.{broken}")).await;
        }
    }
}
