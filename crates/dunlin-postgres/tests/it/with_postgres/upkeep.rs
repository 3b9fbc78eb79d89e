//! The tasks that nodes repeat every few seconds don't depend on each other.

use dunlin::ClientConfig;
use dunlin_channels::HistoryStore as _;
use dunlin_postgres::Postgres;

use super::server::{Server, Way};
use super::support::{HOUR, Reader, await_rows, chat, eventually};

/// Each task's table, and a query that is true once the task has done its work.
const TASKS: [(&str, &str); 4] = [
    ("items", "SELECT NOT EXISTS (SELECT FROM dunlin.items)"),
    ("partitions", "SELECT EXISTS (SELECT FROM dunlin.partitions)"),
    ("watches", "SELECT EXISTS (SELECT FROM dunlin.watches)"),
    ("orders", "SELECT NOT EXISTS (SELECT FROM dunlin.orders WHERE kind = 'remove -2')"),
];

const OLD_ITEM: &str = "SELECT dunlin.publish('chat:old', 'e', '1'); UPDATE dunlin.items SET time_us = 1;";
const OTHER_WORK: &str = "DELETE FROM dunlin.partitions; DELETE FROM dunlin.watches;
    INSERT INTO dunlin.orders (kind, due) VALUES ('remove -2', 'epoch');";

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_task_that_fails_or_hangs_stops_no_other() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(
        "CREATE TABLE logs (id int PRIMARY KEY) PARTITION BY LIST (id); SELECT dunlin.watch_table('logs', 'l:a');
        CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''broken''; END';
        CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); END'",
    );

    for (broken, _) in TASKS {
        for fault in ["fail", "hang"] {
            server.sql(&format!(
                "{OLD_ITEM}{OTHER_WORK}
                CREATE TRIGGER fault BEFORE INSERT OR DELETE ON dunlin.{broken} EXECUTE FUNCTION {fault}()"
            ));
            let store = Postgres::new(&server.url()).unwrap();
            let expired = store.expire("chat", HOUR).await;
            assert_eq!(expired.is_err(), broken == "items", "{broken} {fault}s: {expired:?}");

            for (table, is_done) in TASKS {
                assert_eq!(server.sql(is_done) == "t", table != broken, "{table}, while {broken} {fault}s");
            }
            server.sql(&format!("DROP TRIGGER fault ON dunlin.{broken}"));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn items_expire_while_each_poll_fails() {
    let server = Server::new(Way::Direct);
    let node = chat(server.store().await).local().await.unwrap();
    let _reader = Reader::new(node.connect_with(ClientConfig::default()).await.unwrap()).await;
    server.sql("DROP FUNCTION dunlin.changes");
    eventually(async || Some(server.logged("ERROR:")).filter(|count| *count > 1).ok_or("polls succeed"))
        .await;

    server.sql(OLD_ITEM);
    await_rows(&server, "SELECT count(*) FROM dunlin.items", "0").await;
}
