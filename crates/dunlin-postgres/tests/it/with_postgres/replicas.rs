//! Live tables in the database `app`, while it subscribes to the database `origin` of the same server.

use dunlin_postgres::migrations_sql;

use super::live::DRAIN;
use super::server::{Server, Way};
use super::support::{await_rows, eventually};
use super::triggers::migrations_before;

const TABLES: &str = "CREATE TABLE marks (id serial PRIMARY KEY);
    CREATE TABLE projects (id int PRIMARY KEY, org text, name text);
    CREATE TABLE issues (id int PRIMARY KEY, project int REFERENCES projects ON DELETE CASCADE);
    CREATE TABLE notes (id int PRIMARY KEY, text text);
    CREATE TABLE logs (id int PRIMARY KEY, org text) PARTITION BY RANGE (id);
    CREATE TABLE early PARTITION OF logs FOR VALUES FROM (0) TO (10);";
const WATCH: &str = "SELECT FROM dunlin.watch_table('issues', 'issues:{projects.org}');
    SELECT FROM dunlin.watch_table('logs', 'logs:{org}');
    SELECT FROM dunlin.watch_table('notes', 'notes:all', '*');";
const LATE_PARTITION: &str = "CREATE TABLE late PARTITION OF logs DEFAULT;";
const APP_TABLES: &str = "TABLE marks, projects, issues, notes, logs";

/// Empties the queue, and prints its channels or patterns with their keys or rows.
const TAKE_QUEUE: &str = "SELECT FROM dunlin.expand_joins(100);
    WITH taken AS (DELETE FROM dunlin.queue RETURNING *)
    SELECT DISTINCT concat_ws(' ', CASE channel WHEN '' THEN event ELSE channel END, b #>> '{keys,0,id}', b #>> '{row,text}')
    FROM taken, CAST(convert_from(body, 'UTF8') AS jsonb) b ORDER BY 1";

struct Pair(Server);

impl Pair {
    /// Both databases get this schema, the tables and their watches, and have an empty queue.
    fn new(schema: &str) -> Self {
        let mut server = Server::new(Way::Direct);
        server.start(&["wal_level=logical".to_owned(), "wal_retrieve_retry_interval=50ms".to_owned()]);
        server.sql(&format!("{schema}{TABLES}{WATCH}{LATE_PARTITION}{DRAIN}"));
        server.tool("createdb", &["--template=app", "origin"]);
        Self(server)
    }

    /// Subscribes, and waits for the initial copy.
    async fn subscribe(&self, published: &str) {
        // Within one server, CREATE SUBSCRIPTION would wait for itself to create the slot.
        self.on_origin(&format!(
            "CREATE PUBLICATION feed FOR {published};
            SELECT FROM pg_create_logical_replication_slot('feed', 'pgoutput')"
        ));
        let (socket, port) = (self.0.socket(), self.0.port());
        self.0.sql(&format!(
            "CREATE SUBSCRIPTION feed CONNECTION 'host={socket} port={port} user=postgres dbname=origin'
            PUBLICATION feed WITH (create_slot = false)"
        ));
        await_rows(
            &self.0,
            "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate NOT IN ('s', 'r')",
            "0",
        )
        .await;
    }

    fn on_origin(&self, statements: &str) -> String {
        self.0.sql(&format!("\\connect origin\n{statements}"))
    }

    /// Runs statements on the origin, and waits until the replica has applied them.
    async fn replicate(&self, statements: &str) {
        self.on_origin(statements);
        let mark = self.on_origin("INSERT INTO marks DEFAULT VALUES RETURNING id");
        await_rows(&self.0, "SELECT max(id) FROM marks", &mark).await;
    }

    async fn expect(&self, statements: &str, queued: &[&str]) {
        self.replicate(statements).await;
        assert_eq!(self.0.sql(TAKE_QUEUE), queued.join("\n"), "{statements}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_replica_publishes_the_initial_copy_and_each_kind_of_write() {
    for options in ["", "WITH (publish_via_partition_root)"] {
        let pair = Pair::new(&migrations_sql());
        pair.on_origin("INSERT INTO projects VALUES (1, 'a'); INSERT INTO logs VALUES (1, 'a')");
        pair.subscribe(&format!("{APP_TABLES} {options}")).await;
        pair.expect("", &["issues:a", "logs:a 1"]).await;

        pair.expect("INSERT INTO issues VALUES (1, 1)", &["issues:a"]).await;
        pair.expect("UPDATE projects SET name = 'new'", &["issues:a"]).await;
        pair.expect("UPDATE projects SET org = 'b'", &["issues:a", "issues:b"]).await;
        pair.expect("DELETE FROM projects", &["issues:b"]).await;
        pair.expect("TRUNCATE projects CASCADE", &["issues:%"]).await;

        pair.expect("INSERT INTO notes VALUES (1, 'old')", &["notes:all old"]).await;
        pair.expect("UPDATE notes SET text = 'new'", &["notes:all new"]).await;
        pair.expect("DELETE FROM notes", &["notes:all"]).await;

        pair.expect("UPDATE logs SET org = 'b'", &["logs:a 1", "logs:b 1"]).await;
        pair.expect("UPDATE logs SET id = 11", &["logs:b 1", "logs:b 11"]).await;
        pair.expect("DELETE FROM late", &["logs:b 11"]).await;
        pair.expect("TRUNCATE logs", &["logs:%"]).await;
        assert_eq!(pair.0.logged("WARNING:  dunlin"), 0);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_migration_and_the_nodes_cover_triggers_that_ignore_a_subscription() {
    const FOLLOW: &str = "SELECT dunlin.follow_watches()";
    let pair = Pair::new(&migrations_before(16));
    pair.subscribe(APP_TABLES).await;
    pair.expect("INSERT INTO projects VALUES (1, 'a')", &[]).await;

    pair.0.sql(&migrations_sql());
    pair.expect("", &["issues:%", "logs:%", "notes:all"]).await;
    pair.expect(
        "UPDATE projects SET name = 'new'; INSERT INTO logs VALUES (11, 'a')",
        &["issues:a", "logs:a 11"],
    )
    .await;
    assert_eq!(pair.0.sql(FOLLOW), "{}");

    // Resuming a paused trigger resets its mode.
    pair.0.sql("ALTER TABLE notes DISABLE TRIGGER live; ALTER TABLE notes ENABLE TRIGGER live");
    let report = r#"{"public.notes, on the way from notes to notes:all"}"#;
    assert_eq!(pair.0.sql(FOLLOW), report);
    pair.expect("", &["notes:all"]).await;

    // An idle subscription may report its statistics only with a later write.
    let mut id = 0;
    eventually(async || {
        id += 1;
        pair.replicate(&format!("INSERT INTO notes VALUES ({id})")).await;
        if pair.0.sql(FOLLOW) == report { Ok(()) } else { Err(id) }
    })
    .await;
    pair.expect("", &["notes:all"]).await;

    pair.0.sql(&format!("{WATCH}{DRAIN}"));
    pair.expect("INSERT INTO notes VALUES (0, 'new')", &["notes:all new"]).await;
    assert_eq!(pair.0.sql(FOLLOW), "{}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_replica_of_all_tables_has_only_the_origins_queue_and_migrates_in_either_order() {
    const ROWS: &str = "TABLE dunlin.queue ORDER BY number; TABLE dunlin.migrations ORDER BY number";
    for is_replica_first in [true, false] {
        let pair = Pair::new(&migrations_before(16));
        pair.0.sql(
            "SET session_replication_role = replica;
            TRUNCATE dunlin.migrations, dunlin.watches, dunlin.partitions, dunlin.channels, dunlin.items",
        );
        pair.subscribe("ALL TABLES").await;

        if is_replica_first {
            pair.0.sql(&migrations_sql());
        }
        pair.replicate(&migrations_sql()).await;
        pair.0.sql(&format!("{}{WATCH}", migrations_sql()));

        pair.replicate(&format!(
            "{WATCH} INSERT INTO projects VALUES (1, 'a'); INSERT INTO issues VALUES (1, 1);
            INSERT INTO notes VALUES (1); INSERT INTO logs VALUES (1, 'a'); TRUNCATE logs, issues;
            SELECT dunlin.unwatch_table('notes')"
        ))
        .await;
        assert_eq!(pair.0.sql(ROWS), pair.on_origin(ROWS));
        assert_eq!(pair.0.sql("SELECT DISTINCT tgenabled FROM pg_trigger WHERE tgname = 'live'"), "A");

        // The replica takes over.
        pair.replicate("DELETE FROM dunlin.queue").await;
        pair.0.sql("ALTER SUBSCRIPTION feed DISABLE; SELECT dunlin.reload_table('logs')");
        assert_eq!(pair.0.sql(TAKE_QUEUE), "logs:%");
    }
}
