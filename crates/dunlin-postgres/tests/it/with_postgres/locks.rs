//! The locks of `dunlin.watch_table`, beside an application that keeps writing.

use std::time::Duration;

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::server::{Server, Way};
use super::support::eventually;
use super::triggers::run_script;

const TABLES: &str = "SET ROLE web; CREATE TABLE lists (id int PRIMARY KEY, org text);
    CREATE TABLE cards (id int PRIMARY KEY, list int REFERENCES lists) PARTITION BY LIST (id);
    CREATE TABLE all_cards PARTITION OF cards DEFAULT;";
const WATCH_LISTS: &str = "SELECT dunlin.watch_table('lists', 'o:{org}');";
const WATCH_CARDS: &str = "SELECT dunlin.watch_table('cards', 'o:{lists.org}');";
const WRITE_LISTS: &str = "DELETE FROM lists;";
const WRITE_CARDS: &str = "DELETE FROM cards;";
/// This session's locks that would block a reader, a writer or another call.
const BLOCKING_LOCKS: &str = "SELECT string_agg(concat(relation::regclass, ' ', mode), ', ') FROM pg_locks
    WHERE pid = pg_backend_pid() AND locktype = ANY ($1) AND mode NOT IN ('AccessShareLock', 'RowExclusiveLock')";

/// The timeout is long, so that a late timer on a busy machine isn't taken for a fault.
async fn connect(server: &Server, statements: &str) -> Client {
    let client = server.connect("postgres").await;
    client
        .batch_execute("SET deadlock_timeout = '4s'; SET statement_timeout = '1min'; SET ROLE web")
        .await
        .unwrap();
    client.batch_execute(statements).await.unwrap();
    client
}

async fn await_waiter(observer: &Client) {
    eventually(async || observer.query_one("SELECT FROM pg_locks WHERE NOT granted LIMIT 1", &[]).await)
        .await;
}

async fn blocking_locks(client: &Client, kinds: &[&str]) -> Option<String> {
    client.query_one(BLOCKING_LOCKS, &[&kinds]).await.unwrap().get(0)
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn an_unchanged_call_takes_no_blocking_lock_and_changes_no_catalog() {
    let calls =
        format!("{WATCH_LISTS}{WATCH_CARDS} SELECT dunlin.watch_table('lists', 'r:a', '*', name => 'rows');");
    let server = run_script(&format!("{TABLES}{calls} ALTER TABLE lists ENABLE ALWAYS TRIGGER live")).await;

    // The second client would wait for any row that the first one had changed.
    let first = connect(&server, &format!("BEGIN; {calls}")).await;
    let second = connect(&server, &format!("BEGIN; {calls}")).await;
    for client in [first, second] {
        assert_eq!(blocking_locks(&client, &["relation", "advisory"]).await, None);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_later_start_of_the_board_template_locks_no_table() {
    let schema = include_str!("../../../../dunlin-cli/templates/board/schema.sql");
    let server = run_script("").await;
    tokio::join!(connect(&server, schema), connect(&server, schema));

    let client = connect(&server, &format!("BEGIN; {schema}")).await;
    assert_eq!(blocking_locks(&client, &["relation"]).await, None);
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
async fn a_call_fails_instead_of_a_writer_that_waits_for_an_earlier_call() {
    let server = run_script(&format!("{TABLES}{WATCH_CARDS}")).await;
    let observer = server.connect("postgres").await;

    // The writer began to wait first, so PostgreSQL would abort it.
    for call in ["SELECT dunlin.watch_table('cards', 'o:{id}')", "SELECT dunlin.unwatch_table('cards')"] {
        let writer = connect(&server, &format!("BEGIN; {WRITE_CARDS}")).await;
        let migrator = connect(&server, &format!("BEGIN; {WATCH_LISTS}")).await;
        let migrate = async {
            await_waiter(&observer).await;
            migrator.batch_execute(call).await.unwrap_err()
        };
        let (written, error) = tokio::join!(writer.batch_execute("DELETE FROM lists; COMMIT"), migrate);

        written.unwrap();
        let error = error.as_db_error().unwrap();
        assert_eq!(*error.code(), SqlState::T_R_DEADLOCK_DETECTED);
        assert!(error.hint().unwrap().contains("dunlin.lock_tables"), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_allowed_wait_ends_before_a_blocked_writer_looks_for_a_deadlock() {
    let server = run_script(TABLES).await;
    let observer = server.connect("postgres").await;
    let migrator = connect(&server, &format!("BEGIN; {WATCH_LISTS}")).await;
    let writer = connect(&server, "BEGIN").await;
    let harmless = "SELECT extract(epoch FROM dunlin.harmless_wait())::float8";
    assert_eq!(observer.query_one(harmless, &[]).await.unwrap().get::<_, Option<f64>>(0), None);
    assert_eq!(migrator.query_one(harmless, &[]).await.unwrap().get::<_, Option<f64>>(0), Some(2.0));

    let migrate = async {
        await_waiter(&observer).await;
        let allows_none = format!("{harmless} WHERE dunlin.harmless_wait() <= '0'");
        eventually(async || migrator.query_one(&allows_none, &[]).await).await;
        migrator.batch_execute("COMMIT").await
    };
    tokio::try_join!(writer.batch_execute(WRITE_LISTS), migrate).unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn after_lock_tables_all_calls_of_a_transaction_succeed_beside_writers_in_both_orders() {
    let server = run_script(TABLES).await;
    let migrator = connect(&server, "").await;
    let write = async |first: &str, second: &str| {
        let writer = connect(&server, "").await;
        for _ in 0..60 {
            writer.batch_execute(&format!("{first} SELECT pg_sleep(0.01); {second}")).await.unwrap();
        }
    };
    let migrate = async {
        let lock = "SELECT dunlin.lock_tables('lists', 'cards');";
        let unwatch = "SELECT dunlin.unwatch_table('cards'); COMMIT; SELECT dunlin.unwatch_table('lists')";
        for _ in 0..3 {
            migrator.batch_execute(&format!("{lock}{WATCH_LISTS}{WATCH_CARDS}")).await.unwrap();
            migrator.batch_execute(unwatch).await.unwrap();
        }
    };
    tokio::join!(write(WRITE_LISTS, WRITE_CARDS), write(WRITE_CARDS, WRITE_LISTS), migrate);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_call_outwaits_a_long_transaction_unless_the_caller_has_a_timeout() {
    let server = run_script(TABLES).await;
    let observer = server.connect("postgres").await;
    let writer = connect(&server, &format!("BEGIN; {WRITE_CARDS}")).await;

    for earlier in ["", WATCH_LISTS] {
        let migrator = connect(&server, "SET lock_timeout = '300ms'").await;
        let error = migrator.batch_execute(&format!("{earlier}{WATCH_CARDS}")).await.unwrap_err();
        assert_eq!(error.code(), Some(&SqlState::LOCK_NOT_AVAILABLE));
    }

    let migrator = connect(&server, &format!("BEGIN; {WATCH_LISTS}")).await;
    let commit = async {
        await_waiter(&observer).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        writer.batch_execute("COMMIT").await
    };
    tokio::try_join!(migrator.batch_execute(WATCH_CARDS), commit).unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_later_call_makes_autovacuum_yield() {
    let server = run_script(&format!(
        "ALTER SYSTEM SET autovacuum_naptime = 1; SELECT pg_reload_conf(); {TABLES}
        ALTER TABLE all_cards SET (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1);
        INSERT INTO cards SELECT generate_series(1, 200000)"
    ))
    .await;
    let migrator = connect(&server, "").await;
    let vacuum =
        "SELECT FROM pg_locks WHERE relation = 'all_cards'::regclass AND mode = 'ShareUpdateExclusiveLock'";
    eventually(async || migrator.query_one(vacuum, &[]).await).await;

    migrator.batch_execute(&format!("{WATCH_LISTS}{WATCH_CARDS}")).await.unwrap();
    assert!(server.logged("canceling autovacuum task") > 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_role_that_may_create_triggers_but_not_lock_can_watch() {
    let server = run_script(
        "CREATE TABLE lists (id int PRIMARY KEY, org text); GRANT TRIGGER ON lists TO web;
        SET ROLE web; SELECT dunlin.watch_table('lists', 'o:{org}')",
    )
    .await;
    assert_eq!(server.sql("SELECT dunlin.live_tables('o:a')"), "{lists}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_batch_for_many_channels_skips_the_locked_ones_and_finds_a_used_id() {
    const APPEND: &str = "SELECT string_agg(concat(number, CASE WHEN previous_us < time_us THEN '+' END), ',')
        FROM dunlin.append(
            ARRAY(SELECT 'c:' || generate_series(1, 8)), array_fill('e'::text, '{8}'), array_fill('1'::bytea, '{8}'),
            array_fill(true, '{8}'), '{}', '{x,x,x,x,x,x,x,NULL}', 0, '{ann}'
        )";
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(
        "SELECT dunlin.publish('c:1', 'e', '1'), dunlin.publish('c:2', 'e', '1', 'x'), dunlin.publish('c:2', 'e', '2'),
            dunlin.publish('c:3', 'e', '1')",
    );
    let writer = server.connect("postgres").await;
    let lock = "BEGIN; SELECT dunlin.publish('c:3', 'e', '2'), dunlin.publish('c:4', 'e', '1')";
    writer.batch_execute(lock).await.unwrap();
    assert_eq!(server.sql(APPEND), "2+,1,,,1+,1+,1+,1+");

    writer.batch_execute("COMMIT").await.unwrap();
    assert_eq!(server.sql(APPEND), "2,1,3+,2+,1,1,1,2+");
    let chains = "SELECT count(*) FILTER (WHERE (i.number, i.time_us) = (c.last, c.time_us)), count(i.author),
            count(*) FILTER (WHERE i.number > 1 AND p.number IS NULL)
        FROM dunlin.channels c JOIN dunlin.items i ON i.channel = c.name
        LEFT JOIN dunlin.items p ON (p.channel, p.number + 1, p.time_us) = (i.channel, i.number, i.previous_us)";
    assert_eq!(server.sql(chains), "8|1|0");
}
