//! Polls keep up whatever the planner's statistics say, and when the database is slow.

use std::collections::BTreeMap;

use dunlin_channels::HistoryStore as _;

use super::server::{Server, Way};
use super::support::eventually;

/// The files with the statements that nodes repeat. Of two constants with one name, the later one counts.
const SOURCES: [&str; 8] = [
    include_str!("../../../src/batches.rs"),
    include_str!("../../../src/history.rs"),
    include_str!("../../../src/neighbors.rs"),
    include_str!("../../../src/registry.rs"),
    include_str!("../../../src/removals.rs"),
    include_str!("../../../src/rooms.rs"),
    include_str!("../../../src/saves.rs"),
    include_str!("../../../src/upkeep.rs"),
];

/// Parses `NAME: &str = "text"`.
fn name_and_text(constant: &str) -> Option<(&str, &str)> {
    let (name, rest) = constant.split_once(": &str =")?;
    Some((name, rest.split('"').nth(1)?))
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn no_polled_statement_scans_a_table_whatever_the_statistics_say() {
    let constants = SOURCES.iter().flat_map(|source| source.split("const "));
    let statements: BTreeMap<_, _> = constants.filter_map(name_and_text).collect();
    let rows: Vec<_> = statements.iter().map(|(name, text)| format!("('{name}', $${text}$$)")).collect();

    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(&format!("CREATE TABLE statements (name, text) AS VALUES {}", rows.join(",")));
    assert_eq!(server.sql(include_str!("plans.sql")), "");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn publishing_and_reloading_read_neither_earlier_versions_nor_other_channels() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(include_str!("growth.sql"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_round_that_timed_out_is_retried_smaller() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    // Deleting more than 1,000 rows at once outlasts the timeout.
    server.sql(
        "CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN PERFORM pg_sleep(600) FROM deleted HAVING count(*) > 1000; RETURN NULL; END';
        CREATE TRIGGER stall AFTER DELETE ON dunlin.queue REFERENCING OLD TABLE deleted EXECUTE FUNCTION stall();
        SELECT dunlin.queue_reloads('bulk:a', '{issues}') FROM generate_series(1, 1500)",
    );
    assert!(store.poll().await.is_err());

    eventually(async || {
        let polled = store.poll().await;
        let queued = server.sql("SELECT count(*) FROM dunlin.queue");
        if queued == "0" { Ok(()) } else { Err((queued, polled.err())) }
    })
    .await;
    assert_eq!(server.sql("SELECT channel, event FROM dunlin.items"), "bulk:a|reload");
}
