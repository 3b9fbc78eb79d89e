//! The tasks that nodes repeat every few seconds don't depend on each other.

use dunlin::ClientConfig;
use dunlin_channels::{Changes, HistoryStore as _};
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

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_rejected_row_of_the_queue_stops_only_its_own_channel() {
    const QUEUED: &str = "SELECT channel FROM dunlin.queue ORDER BY 1";
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    server.sql("CREATE TABLE logs (id int PRIMARY KEY); SELECT dunlin.watch_table('logs', 'lists:{id}')");
    store.poll().await.unwrap();
    assert_eq!(store.blocked(), [""; 0]);

    // The body of the join's entry isn't UTF-8.
    server.sql(
        "ALTER TABLE dunlin.items ADD CONSTRAINT broken CHECK (channel <> 'chat:bad');
        INSERT INTO dunlin.queue (channel, body) VALUES ('>', decode('ff', 'hex'));
        SELECT dunlin.enqueue('chat:bad', 'e', '1'), dunlin.enqueue('chat:queued', 'e', '1');
        SELECT dunlin.publish('chat:direct', 'e', '1')",
    );
    let Changes::Known(changes) = store.poll().await.unwrap() else { panic!("unknown changes") };
    let mut names: Vec<_> = changes.into_iter().map(|(name, _)| name).collect();
    names.sort();
    assert_eq!(names, ["chat:direct", "chat:queued"]);
    assert_eq!(server.sql(QUEUED), ">\nchat:bad");
    assert_eq!(store.blocked(), ["chat:bad", "lists"]);

    server.sql("ALTER TABLE dunlin.items DROP CONSTRAINT broken");
    store.poll().await.unwrap();
    assert_eq!(server.sql(QUEUED), ">");
    assert_eq!(server.sql("SELECT count(*) FROM dunlin.items WHERE channel = 'chat:bad'"), "1");
    assert_eq!(store.blocked(), ["lists"]);

    server.sql("DELETE FROM dunlin.queue");
    store.poll().await.unwrap();
    assert_eq!(store.blocked(), [""; 0]);
}
