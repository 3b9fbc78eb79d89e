//! The queries that axum's and dunlin's handlers share, on one pool.

use anyhow::Result;
use deadpool_postgres::{Manager, Pool};
use tokio_postgres::NoTls;

#[derive(Clone)]
pub(crate) struct Database(Pool);

impl Database {
    pub(crate) fn new(url: &str) -> Result<Self> {
        Ok(Self(Pool::builder(Manager::new(url.parse()?, NoTls)).build()?))
    }

    /// Returns the token for the user's cookie.
    pub(crate) async fn log_in(&self, name: &str) -> Result<String> {
        let sql = "INSERT INTO logins (name) VALUES ($1) RETURNING token";
        Ok(self.0.get().await?.query_one(sql, &[&name]).await?.get(0))
    }

    pub(crate) async fn log_out(&self, name: &str) -> Result<()> {
        self.0.get().await?.execute("DELETE FROM logins WHERE name = $1", &[&name]).await?;
        Ok(())
    }

    /// Returns the user whom a `Cookie` header identifies.
    pub(crate) async fn user_of(&self, cookies: &str) -> Result<Option<String>> {
        let Some(token) = cookies.split(';').find_map(|cookie| cookie.trim().strip_prefix("login=")) else {
            return Ok(None);
        };
        let row =
            self.0.get().await?.query_opt("SELECT name FROM logins WHERE token = $1", &[&token]).await?;
        Ok(row.map(|row| row.get(0)))
    }

    pub(crate) async fn add_note(&self, sender: &str, recipient: &str, text: &str) -> Result<()> {
        let sql = "INSERT INTO notes VALUES ($1, $2, $3)";
        self.0.get().await?.execute(sql, &[&sender, &recipient, &text]).await?;
        Ok(())
    }

    pub(crate) async fn count_notes(&self, recipient: &str) -> Result<i64> {
        let sql = "SELECT count(*) FROM notes WHERE recipient = $1";
        Ok(self.0.get().await?.query_one(sql, &[&recipient]).await?.get(0))
    }
}
