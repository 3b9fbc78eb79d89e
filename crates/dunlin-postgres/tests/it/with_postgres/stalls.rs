//! What a lock or an exhausted pool delays, and what errors and metrics say about it.

use std::time::UNIX_EPOCH;

use dunlin::RoomStore;
use dunlin_files::chain;
use dunlin_postgres::Postgres;
use futures_util::future::join_all;
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};

use super::server::{Server, Way};
use super::support::{Reader, await_rows, chat, eventually, publish};

const WAITERS: &str = "SELECT count(*) FROM pg_locks WHERE NOT granted";

/// Runs `check` while `dunlin.rooms` is locked, and 20 calls wait for it on that many `connections`.
async fn while_rooms_are_locked(server: &Server, store: &Postgres, connections: &str, check: impl Future) {
    let locker = server.connect("postgres").await;
    locker.batch_execute("BEGIN; LOCK dunlin.rooms").await.unwrap();

    // These calls can wait minutes for the lock.
    let calls = join_all((0..20).map(|_| RoomStore::expire(store, "Note", UNIX_EPOCH)));
    let (results, ()) = tokio::join!(calls, async {
        await_rows(server, WAITERS, connections).await;
        check.await;
        locker.batch_execute("COMMIT").await.unwrap();
    });
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

/// Waits until a call fails with all of these texts. On a busy machine, a probe can be too late for one call.
async fn await_error(store: &Postgres, texts: &[&str]) {
    eventually(async || {
        let error = chain(&store.contains("Note", "pond").await.unwrap_err());
        if texts.iter().all(|text| error.contains(text)) { Ok(()) } else { Err(error) }
    })
    .await;
}

fn gauges(snapshotter: &Snapshotter) -> Vec<String> {
    let mut gauges = Vec::new();
    for (key, _, _, value) in snapshotter.snapshot().into_vec() {
        if let DebugValue::Gauge(value) = value {
            gauges.push(format!("{} {value}", key.key().name()));
        }
    }
    gauges.sort();
    gauges
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn channels_work_while_rooms_wait_for_a_lock() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    let app = chat(store.clone());
    let node = app.local().await.unwrap();
    let mut reader = Reader::new(app.connect().await.unwrap()).await;

    while_rooms_are_locked(&server, &store, "6", async {
        for number in 0..10 {
            eventually(async || publish(&node, number).await).await;
        }
        reader.expect(0..10).await;
    })
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_timeout_behind_a_lock_names_its_holder_and_its_table() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    let texts = ["behind a lock", "of role postgres on dunlin.rooms"];

    // The call has no connection.
    while_rooms_are_locked(&server, &store, "6", await_error(&store, &texts)).await;

    // The call waits for the lock itself.
    let locker = server.connect("postgres").await;
    locker.batch_execute("BEGIN; LOCK dunlin.rooms").await.unwrap();
    await_error(&store, &texts).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn an_exhausted_pool_shows_in_the_error_and_the_metrics() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    let _recording = dunlin::metrics::set_default_local_recorder(&recorder);

    // Such a small pool has no connection to spare for finding the lock.
    let store = Postgres::new(&(server.url() + "?connection_limit=2")).unwrap();
    while_rooms_are_locked(&server, &store, "2", async {
        await_error(&store, &["waiting for a free connection"]).await;

        let gauges = gauges(&snapshotter);
        assert_eq!(
            gauges[..2],
            ["dunlin_database_connections_max 2", "dunlin_database_statements_running 2"]
        );
        // A probe may be waiting too.
        let waiting = gauges[2].strip_prefix("dunlin_database_statements_waiting ").unwrap();
        assert!(["18", "19"].contains(&waiting), "{gauges:?}");
    })
    .await;
}
