//! The game's queries, on a pool that opens connections when they're needed.

use deadpool_postgres::{Manager, Pool};
use dunlin::{Result, ResultExt as _};
use tokio_postgres::NoTls;

pub(crate) struct Database(Pool);

impl Database {
    pub(crate) fn new(url: &str) -> anyhow::Result<Self> {
        Ok(Self(Pool::builder(Manager::new(url.parse()?, NoTls)).build()?))
    }

    pub(crate) async fn wins(&self, name: &str) -> Result<i64> {
        let client = self.0.get().await.or_internal()?;
        let sql = "SELECT count(*) FROM results WHERE winner = $1";
        Ok(client.query_one(sql, &[&name]).await.or_internal()?.get(0))
    }

    /// Idempotent, because a query that timed out is retried, although it may have run.
    pub(crate) async fn record_result(&self, game: &str, winner: &str) -> Result<()> {
        let client = self.0.get().await.or_internal()?;
        let sql = "INSERT INTO results VALUES ($1, $2) ON CONFLICT DO NOTHING";
        client.execute(sql, &[&game, &winner]).await.or_internal()?;
        Ok(())
    }

    pub(crate) async fn record_logins(&self, count: i64) -> Result<()> {
        let client = self.0.get().await.or_internal()?;
        client.execute("INSERT INTO logins (count) VALUES ($1)", &[&count]).await.or_internal()?;
        Ok(())
    }
}
