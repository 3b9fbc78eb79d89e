//! A PostgreSQL server into which a release's dump is restored.

use std::sync::Arc;

use dunlin::{App, Node};
use dunlin_channels::WithChannels as _;
use dunlin_postgres::Postgres;
use dunlin_test_postgres::Instance;

use super::fixtures::Fixture;

/// Ends the holds of the killed writer, in case this machine's clock is behind the writer's.
const END_HOLDS: &str = "DO $$ BEGIN IF to_regclass('dunlin.holders') IS NOT NULL THEN
    UPDATE dunlin.holders SET until = least(until, now()); END IF; END $$";

pub(super) struct Server(Instance);

impl Server {
    pub(super) fn start() -> Self {
        let mut instance = Instance::new().unwrap();
        instance.initialize("trust").unwrap();
        instance.start(&["fsync=off".to_owned()]).unwrap();
        Self(instance)
    }

    /// Creates an empty database.
    pub(super) fn create(&self, fixture: &Fixture) -> Database<'_> {
        let name = format!("release_{}", fixture.release);
        Database { server: self, name: "postgres".to_owned() }.sql(&format!("CREATE DATABASE {name}"));
        Database { server: self, name }
    }

    /// Creates a database from a dump, with the schema of its release.
    pub(super) fn restore(&self, fixture: &Fixture, dump: &str) -> Database<'_> {
        let database = self.create(fixture);
        database.sql(&fixture.text(dump));
        database.sql(END_HOLDS);
        database
    }
}

pub(super) struct Database<'a> {
    server: &'a Server,
    name: String,
}

impl Database<'_> {
    /// Runs statements with `psql`, and returns the rows of their results.
    pub(super) fn sql(&self, statements: &str) -> Vec<String> {
        let instance = &self.server.0;
        let file = instance.write("statements.sql", statements).unwrap();
        let mut psql = instance.command("psql");
        psql.args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", &self.name, "-f"]).arg(file);

        let output = psql.env("PGCLIENTENCODING", "UTF8").output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
    }

    /// Connects, and migrates the schema.
    pub(super) async fn store(&self) -> Postgres {
        let port = self.server.0.port();
        let url = format!("postgres://postgres@127.0.0.1:{port}/{}?sslmode=disable", self.name);
        let store = Postgres::new(&url).unwrap();
        store.prepare(true).await.unwrap();
        store
    }

    /// Starts a node that keeps its rooms and channels in this database.
    pub(super) async fn serve(&self, app: App) -> Arc<Node> {
        let store = self.store().await;
        app.room_store(store.clone()).history_store(store).local().await.unwrap()
    }
}
