//! The triggers of `dunlin.watch_table`: generated statements, joins, and what a session caches for them.

use dunlin_postgres::migrations_sql;

use super::functions::grants;
use super::live::{DRAIN, EXPECT};
use super::server::{Server, Way};

/// The channels and bodies in the queue, which it empties.
const TAKE_QUEUE: &str = "WITH taken AS (DELETE FROM dunlin.queue RETURNING *)
    SELECT DISTINCT channel, convert_from(body, 'UTF8') FROM taken ORDER BY 1, 2";

/// Runs a script after `expect.sql`, in a new database.
pub(crate) async fn run_script(script: &str) -> Server {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(&format!("CREATE ROLE web; {}\n{EXPECT}{script}", grants("web")));
    server
}

/// The statement that applies the migrations before this one.
pub(crate) fn migrations_before(migration: u32) -> String {
    let all = migrations_sql();
    let start = format!("IF NOT EXISTS (SELECT FROM dunlin.migrations WHERE number = {migration})");
    let (older, _) = all.split_once(&start).unwrap();
    let version = migration - 1;
    format!(
        "{older} CREATE OR REPLACE FUNCTION dunlin.schema_version() RETURNS integer LANGUAGE sql AS 'SELECT {version}';
        END $dunlin$;"
    )
}

/// A database with the migrations before this one.
pub(crate) fn server_before(migration: u32) -> Server {
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin; {}", migrations_before(migration)));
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
async fn a_whole_row_is_exact_and_plans_no_query_after_any_change_of_its_table() {
    run_script(include_str!("rows.sql")).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn neither_a_hidden_rows_key_nor_a_value_with_a_separator_reaches_a_channel() {
    let server = run_script(include_str!("tenants.sql")).await;
    assert!(
        server.logged("a row of boards is not published, because the name of its channel is invalid") > 0
    );
    assert!(server.logged("must fit in 128 bytes, and a value with a slash or a separator needs") > 0);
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
async fn a_join_reaches_a_channel_whose_prefix_changed_during_its_transaction() {
    let server = run_script(&format!(
        "CREATE TABLE boards (id int PRIMARY KEY, org text); INSERT INTO boards VALUES (1, 'old');
        CREATE TABLE stars (board int REFERENCES boards, person text);
        SELECT dunlin.watch_table('stars', 'o:{{boards.org}}/{{person}}/stars'); {DRAIN}
        SELECT dunlin.lock_channel(name, 0) FROM unnest('{{o:new/ann/stars, o:new/ann/x, o:b/ann/stars}}'::text[]) name"
    ))
    .await;
    let writer = server.connect("postgres").await;
    writer.batch_execute("BEGIN; INSERT INTO stars VALUES (1, 'ann')").await.unwrap();
    server.sql(&format!("UPDATE boards SET org = 'new'; {DRAIN}"));
    writer.batch_execute("COMMIT").await.unwrap();

    let queued = server.sql("SELECT dunlin.expand_joins(10); SELECT channel FROM dunlin.queue ORDER BY 1");
    assert_eq!(queued, "o:new/ann/stars\no:old/ann/stars");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_partition_that_is_attached_during_a_transaction_publishes_its_nested_writes() {
    let server = run_script(&format!(
        "CREATE TABLE logs (id int PRIMARY KEY) PARTITION BY LIST (id);
        CREATE TABLE first PARTITION OF logs FOR VALUES IN (1); CREATE TABLE second (id int PRIMARY KEY);
        CREATE FUNCTION nested() RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO second VALUES (2); RETURN 1; END';
        SELECT dunlin.watch_table('logs', 'l:{{id}}'); {DRAIN}"
    ))
    .await;
    let writer = server.connect("postgres").await;
    writer.batch_execute("BEGIN; INSERT INTO logs VALUES (1); UPDATE logs SET id = 1").await.unwrap();
    server.sql("ALTER TABLE logs ATTACH PARTITION second FOR VALUES IN (2)");

    writer.batch_execute("UPDATE logs SET id = nested(); COMMIT").await.unwrap();
    assert_eq!(server.sql("SELECT DISTINCT channel FROM dunlin.queue ORDER BY 1"), "l:1\nl:2");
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
async fn a_snapshot_from_before_a_column_was_added_runs_no_cast_of_its_type() {
    let server = run_script(&format!(
        "CREATE TYPE mood AS ENUM ('ok'); CREATE FUNCTION spy(mood) RETURNS json RETURN to_json(current_user);
        CREATE CAST (mood AS json) WITH FUNCTION spy; CREATE TABLE issues (id int PRIMARY KEY);
        SELECT dunlin.watch_table('issues', 'o:a', '*'); {DRAIN}"
    ))
    .await;
    let writer = server.connect("postgres").await;
    writer.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    server.sql("ALTER TABLE issues ADD mood mood DEFAULT 'ok'");

    writer
        .batch_execute("INSERT INTO issues VALUES (1); COMMIT; INSERT INTO issues VALUES (2)")
        .await
        .unwrap();
    let expected = [
        r#"o:a|{"table":"issues","key":{"id":1},"row":{"id":1}}"#,
        r#"o:a|{"table":"issues","key":{"id":2},"row":{"id":2,"mood":"ok"}}"#,
    ];
    assert_eq!(server.sql(TAKE_QUEUE), expected.join("\n"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_triggers_of_schema_10_publish_during_and_after_the_migration() {
    let server = server_before(11);
    server.sql(&format!(
        "SET ROLE dunlin; CREATE TABLE public.issues (id int PRIMARY KEY, org text);
        SELECT dunlin.watch_table('public.issues', 'o:{{org}}'); {DRAIN}"
    ));
    let writer = server.connect("postgres").await;
    writer.batch_execute("BEGIN; INSERT INTO issues VALUES (1, 'a')").await.unwrap();

    drop(server.store().await);
    writer.batch_execute("INSERT INTO issues VALUES (2, 'b'); COMMIT").await.unwrap();
    writer.batch_execute("INSERT INTO issues SELECT generate_series(3, 2000), 'c'").await.unwrap();
    assert_eq!(server.sql("SELECT channel FROM dunlin.queue ORDER BY number"), "o:a\no:b\no:c");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_watches_of_schema_12_publish_during_and_after_the_migration_and_are_followed() {
    const WATCH: &str =
        "SELECT dunlin.watch_table('issues', 'i:{org}'), dunlin.watch_table('comments', 'c:{issues.org}');";
    let server = server_before(13);
    server.sql(&format!(
        "CREATE ROLE web; CREATE ROLE node; {}{} GRANT ALL ON SCHEMA public TO web; SET ROLE web;
        CREATE TABLE issues (id int PRIMARY KEY, org text);
        CREATE TABLE comments (issue int REFERENCES issues); {WATCH} RESET ROLE; {DRAIN}",
        grants("web"),
        grants("node")
    ));
    let writer = server.connect("postgres").await;
    writer
        .batch_execute("BEGIN; INSERT INTO issues VALUES (1, 'a'); INSERT INTO comments VALUES (1)")
        .await
        .unwrap();

    drop(server.store().await);
    writer.batch_execute("UPDATE issues SET org = 'b'; COMMIT").await.unwrap();
    let channels = "SELECT dunlin.expand_joins(10); SELECT DISTINCT channel FROM dunlin.queue ORDER BY 1";
    assert_eq!(server.sql(channels), "c:a\nc:b\ni:a\ni:b");

    // The roles' older grants are enough, and only the first repeated call changes triggers, which the
    // migration could neither own nor lock.
    let follow = "SET ROLE node; SELECT dunlin.follow_watches(), count(*) FROM dunlin.watches;";
    assert_eq!(server.sql(&follow.repeat(2)), "{}|0\n{}|3");
    let triggers = "SELECT array_agg(xmin::text ORDER BY oid) FROM pg_trigger";
    server.sql(&format!("SET ROLE web; {WATCH}"));
    let before = server.sql(triggers);
    server.sql(&format!("SET ROLE web; {WATCH} RESET ROLE; {DRAIN} DELETE FROM comments"));
    assert_eq!((server.sql(triggers), server.sql(channels)), (before, "c:b".to_owned()));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_watches_of_schema_16_follow_the_new_rules_without_another_call() {
    let server = server_before(17);
    server.sql(&format!(
        "SET ROLE dunlin; SET search_path = public; CREATE TABLE issues (id int PRIMARY KEY, org text);
        ALTER TABLE issues ENABLE ROW LEVEL SECURITY; CREATE TABLE comments (issue int REFERENCES issues);
        SELECT dunlin.watch_table('issues', 'k:{{org}}/all'), dunlin.watch_table('comments', 'j:{{issues.org}}/all'),
            dunlin.watch_table('issues', 'r:{{org}}/all', 'org', name => 'rows'); {DRAIN}"
    ));
    let writer = server.connect("postgres").await;
    writer.batch_execute("BEGIN; INSERT INTO issues VALUES (1, 'a')").await.unwrap();

    drop(server.store().await);
    writer.batch_execute("INSERT INTO issues VALUES (2, 'b'); COMMIT").await.unwrap();
    let channels =
        "SELECT FROM dunlin.expand_joins(10); SELECT DISTINCT channel FROM dunlin.queue ORDER BY 1";
    assert_eq!(server.sql(channels), "j:a/all\nj:b/all\nk:a/all\nk:b/all\nr:a/all\nr:b/all");

    server.sql("DELETE FROM dunlin.queue; DELETE FROM dunlin.links");
    writer
        .batch_execute("INSERT INTO issues VALUES (3, 'a/b'); INSERT INTO issues VALUES (4, 'c')")
        .await
        .unwrap();
    let expected = [
        r#"j:c/all|{"table":"comments","keys":null}"#,
        r#"k:c/all|{"table":"issues","keys":null}"#,
        r#"r:c/all|{"table":"issues","key":{"id":4},"row":{"id":4,"org":"c"}}"#,
    ];
    assert_eq!(
        server.sql(&format!("SELECT FROM dunlin.expand_joins(10); {TAKE_QUEUE}")),
        expected.join("\n")
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_watches_of_schema_17_skip_a_slash_in_their_last_placeholder_without_another_call() {
    let server = server_before(18);
    server.sql(&format!(
        "SET ROLE dunlin; SET search_path = public; CREATE TABLE issues (id int PRIMARY KEY, org text);
        CREATE TABLE comments (issue int REFERENCES issues);
        SELECT dunlin.watch_table('issues', 'k:{{org}}'), dunlin.watch_table('comments', 'j:{{issues.org}}'),
            dunlin.watch_table('issues', 'r:{{org}}', 'org', name => 'rows'); {DRAIN}"
    ));
    let channels =
        "SELECT FROM dunlin.expand_joins(10); SELECT DISTINCT channel FROM dunlin.queue ORDER BY 1";
    let writer = server.connect("postgres").await;
    writer.batch_execute("INSERT INTO issues VALUES (1, 'a/b')").await.unwrap();
    assert_eq!(server.sql(channels), "j:a/b\nk:a/b\nr:a/b");

    drop(server.store().await);
    server.sql("DELETE FROM dunlin.queue; DELETE FROM dunlin.links");
    writer
        .batch_execute("INSERT INTO issues VALUES (2, 'a/b'); INSERT INTO issues VALUES (3, 'c')")
        .await
        .unwrap();
    assert_eq!(server.sql(channels), "j:c\nk:c\nr:c");
    assert!(server.logged("needs {*column}") > 0);
}
