//! What a node costs the database while nothing happens.

use std::time::Duration;

use dunlin::ClientConfig;
use dunlin_channels::{Backlog, HistoryStore as _};
use dunlin_registry::RegistryExt as _;
use tokio::time::{Instant, sleep};

use super::server::{Server, Way};
use super::support::{PATIENCE, Reader, await_rows, chat, eventually};

/// Prints whether the two functions of an idle poll find work, and how many blocks they read.
const POLL_BLOCKS: &str = r#"
    CALL dunlin.poll(9, 9, 9, NULL, NULL, NULL, NULL, NULL, NULL) \gset
    CALL dunlin.poll(9, 9, 9, :'mark', :'empty_mark', NULL, NULL, NULL, NULL) \gset
    SELECT $$SELECT sum(pg_stat_get_xact_blocks_fetched(oid)) FROM pg_class
        WHERE relnamespace = 'dunlin'::regnamespace$$ AS count \gset
    BEGIN;
    SELECT (:count) AS before \gset
    SELECT p.is_busy FROM dunlin.pending(:'empty_mark') p, dunlin.changes(:'mark', 9) c WHERE c.mark <> '';
    SELECT (:count) - :before;
    COMMIT;"#;

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn an_idle_poll_reads_as_many_blocks_after_40_000_items_under_an_old_snapshot_as_after_4_000() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    let backup = server.connect("postgres").await;
    backup.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    let [few, many] = [4_000, 36_000].map(|count| {
        let output = server.sql(&format!(
            "DO $$ BEGIN
                PERFORM dunlin.enqueue('chat:a', 'e', to_jsonb(repeat('x', 200))) FROM generate_series(1, {count});
                PERFORM dunlin.remove('chat:a', n) FROM generate_series(1, {count} / 10) n;
                DELETE FROM dunlin.orders;
                PERFORM dunlin.drain({count}, 600000);
            END $$; {POLL_BLOCKS}"
        ));
        output.strip_prefix("f\n").unwrap().parse::<u64>().unwrap()
    });
    // An index may gain a level.
    assert!(few > 0 && many <= few + 4, "{few} blocks, and then {many}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn an_idle_node_with_its_registry_sends_at_most_ten_statements_a_second_and_notices_work() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    let registry = store.registry("dunlin").with_timeout(PATIENCE);
    registry.put("key", "", 0).await.unwrap();
    let node = chat(store.clone()).local().await.unwrap();
    let mut reader = Reader::new(node.connect_with(ClientConfig::default()).await.unwrap()).await;
    server.sql(
        "ALTER ROLE dunlin SET log_statement = 'all';
        SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'dunlin'",
    );
    eventually(async || {
        let (began, before) = (Instant::now(), server.logged("LOG:  "));
        let probes = server.logged("CALL dunlin.registry_poll");
        sleep(Duration::from_secs(3)).await;
        let count = server.logged("LOG:  ") - before;
        let is_quiet = count as f64 <= 10.0 * began.elapsed().as_secs_f64();
        if is_quiet && server.logged("CALL dunlin.registry_poll") > probes { Ok(()) } else { Err(count) }
    })
    .await;
    server.sql("SELECT dunlin.enqueue('chat:pond', 'onLine', '1'), dunlin.remove('chat:lake', 'ann')");
    reader.expect([1]).await;
    await_rows(&server, "SELECT count(*) FROM dunlin.orders", "0").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_backlog_has_the_capped_length_and_the_age_of_the_queue_and_the_orders() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    assert_eq!(store.backlog().await.unwrap(), Backlog::default());
    server.sql(
        "SELECT dunlin.enqueue('chat:a', 'e', '1'), dunlin.remove('chat:a', 7);
        UPDATE dunlin.orders SET added = now() - interval '1 hour'",
    );
    let Backlog { length, oldest, .. } = store.backlog().await.unwrap();
    assert!(length == 2 && oldest.as_secs() >= 3_600, "{length} {oldest:?}");
    server.sql("INSERT INTO dunlin.queue (channel) SELECT 'chat:a' FROM generate_series(1, 10000)");
    assert_eq!(store.backlog().await.unwrap().length, 10_000);
}
