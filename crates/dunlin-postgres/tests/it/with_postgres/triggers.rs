//! The triggers of `dunlin.watch_table`: generated statements, joins, and what a session caches for them.

use dunlin_postgres::migrations_sql;

use super::functions::grants;
use super::live::{DRAIN, EXPECT};
use super::server::{Server, Way};

/// The channels and bodies in the queue, which it empties.
const TAKE_QUEUE: &str = "WITH taken AS (DELETE FROM dunlin.queue RETURNING *)
    SELECT DISTINCT channel, convert_from(body, 'UTF8') FROM taken ORDER BY 1, 2";

/// Runs a script after `expect.sql`, in a new database.
async fn run_script(script: &str) -> Server {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(&format!("CREATE ROLE web; {}\n{EXPECT}{script}", grants("web")));
    server
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn generated_statements_notify_every_channel_whose_rows_differ() {
    for (seed, is_partitioned) in [(1, false), (2, true)] {
        let variables = format!("SELECT {seed} AS seed, 1200 AS count, '{is_partitioned}' AS is_partitioned");
        run_script(&format!("{variables} \\gset\n{}", include_str!("truth.sql"))).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_channel_follows_foreign_keys_and_no_schema_change_fails_a_write() {
    let server = run_script(include_str!("joins.sql")).await;
    assert_eq!(server.logged("a change of comments, so pages reload: column far.project does not exist"), 1);
    assert_eq!(server.logged("a change of comments: the role web cannot call dunlin.enqueue_as_text"), 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_single_row_has_its_exact_key_after_any_change_of_its_table() {
    run_script(include_str!("cached.sql")).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_join_reaches_a_channel_that_was_linked_during_its_transaction() {
    let server = run_script(
        "CREATE TABLE users (id int PRIMARY KEY, name text); INSERT INTO users VALUES (1);
        CREATE TABLE issues (org text, assignee int REFERENCES users);
        SELECT dunlin.watch_table('users', 'o:{issues.org}')",
    )
    .await;
    let writer = server.connect("postgres").await;

    for (before, after) in [
        ("BEGIN; UPDATE users SET name = 'a'", "COMMIT"),
        ("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1", "UPDATE users SET name = 'b'; COMMIT"),
    ] {
        server.sql(&format!("INSERT INTO issues VALUES ('earlier', 1); DELETE FROM issues; {DRAIN}"));
        writer.batch_execute(before).await.unwrap();
        server.sql(&format!("INSERT INTO issues VALUES ('new', 1); {DRAIN}"));
        writer.batch_execute(after).await.unwrap();

        let queued = server.sql(&format!("SELECT dunlin.expand_joins(10); {TAKE_QUEUE}"));
        assert_eq!(queued, r#"o:new|{"table":"users","keys":null}"#, "{before}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn watching_a_join_does_not_deadlock_with_a_writer_of_both_tables() {
    let server = run_script(
        "CREATE TABLE issues (id int PRIMARY KEY, org text);
        CREATE TABLE comments (issue int REFERENCES issues)",
    )
    .await;
    let migrator = server.connect("postgres").await;
    let writer = server.connect("postgres").await;
    writer.batch_execute("BEGIN; INSERT INTO issues VALUES (1, 'a')").await.unwrap();

    // The writer continues once the call waits for it, and leaves it to the call to detect a deadlock.
    let write = writer.batch_execute(
        "SET deadlock_timeout = '1min'; SET statement_timeout = '1min';
        DO $$ BEGIN
            WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) LOOP PERFORM pg_sleep(0.01); END LOOP;
        END $$;
        INSERT INTO comments VALUES (1); COMMIT",
    );
    let watch = migrator.batch_execute("SELECT dunlin.watch_table('comments', 'o:{issues.org}')");

    tokio::try_join!(write, watch).unwrap();
    assert_eq!(server.sql("SELECT dunlin.live_tables('o:a')"), "{comments}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_snapshot_from_before_a_column_was_dropped_publishes_no_other_column() {
    let server = run_script(&format!(
        "CREATE TABLE issues (first int, id int PRIMARY KEY, secret text DEFAULT 'hidden');
        SELECT dunlin.watch_table('issues', 'o:a'); {DRAIN}"
    ))
    .await;
    let writer = server.connect("postgres").await;
    writer.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    server.sql("ALTER TABLE issues DROP first");

    writer.batch_execute("INSERT INTO issues VALUES (1); COMMIT; DELETE FROM issues").await.unwrap();
    assert_eq!(server.sql(TAKE_QUEUE), r#"o:a|{"table":"issues","keys":[{"id": "1"}]}"#);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_triggers_of_schema_10_publish_during_and_after_the_migration() {
    let server = Server::new(Way::Direct);
    let all = migrations_sql();
    let (older, _) =
        all.split_once("IF NOT EXISTS (SELECT FROM dunlin.migrations WHERE number = 11)").unwrap();
    server.sql(&format!(
        "SET ROLE dunlin; {older} END $dunlin$; CREATE TABLE public.issues (id int PRIMARY KEY, org text);
        SELECT dunlin.watch_table('public.issues', 'o:{{org}}'); {DRAIN}"
    ));
    let writer = server.connect("postgres").await;
    writer.batch_execute("BEGIN; INSERT INTO issues VALUES (1, 'a')").await.unwrap();

    drop(server.store().await);
    writer.batch_execute("INSERT INTO issues VALUES (2, 'b'); COMMIT").await.unwrap();
    writer.batch_execute("INSERT INTO issues SELECT generate_series(3, 2000), 'c'").await.unwrap();
    assert_eq!(server.sql("SELECT channel FROM dunlin.queue ORDER BY number"), "o:a\no:b\no:c");
}
