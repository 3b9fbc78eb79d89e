//! Watched tables that a migration replaces with a copy, which has no triggers.

use std::time::Duration;

use dunlin_channels::HistoryStore as _;

use super::live::DRAIN;
use super::server::Server;
use super::support::await_rows;
use super::triggers::run_script;

const TABLES: &str = "CREATE TABLE boards (id int PRIMARY KEY, org text);
    CREATE TABLE lists (id int PRIMARY KEY, board int REFERENCES boards);
    CREATE TABLE cards (id int PRIMARY KEY, list int REFERENCES lists ON DELETE CASCADE);
    INSERT INTO boards VALUES (1, 'a'); INSERT INTO lists VALUES (1, 1);";
const WATCH: &str = "SELECT dunlin.watch_table('cards', 'cards:{lists.boards.org}'), dunlin.watch_table('boards', 'boards:{org}');";
const FOREIGN_KEYS: &str = "ALTER TABLE lists ADD FOREIGN KEY (board) REFERENCES boards;
    ALTER TABLE cards ADD FOREIGN KEY (list) REFERENCES lists ON DELETE CASCADE;";
/// What a node does every few seconds. This prints the patterns of the channels that it reloads.
const FOLLOW: &str = "DELETE FROM dunlin.queue; SELECT FROM dunlin.follow_watches();
    SELECT DISTINCT event FROM dunlin.queue WHERE channel = '' ORDER BY 1";

/// The ways to replace the table `{table}` with `copy`.
const SWAPS: [&str; 3] = [
    "DROP TABLE {table} CASCADE; ALTER TABLE copy RENAME TO {table};",
    "ALTER TABLE {table} RENAME TO old; ALTER TABLE copy RENAME TO {table};",
    "DROP TABLE {table} CASCADE; SELECT dunlin.follow_watches(); ALTER TABLE copy RENAME TO {table};",
];

fn replace(server: &Server, table: &str, swap: &str) {
    let swap = swap.replace("{table}", table);
    server.sql(&format!(
        "CREATE TABLE copy (LIKE {table} INCLUDING ALL); INSERT INTO copy TABLE {table};
        SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname)
        FROM pg_constraint WHERE contype = 'f' AND connamespace = 'public'::regnamespace \\gexec
        {swap}{FOREIGN_KEYS}"
    ));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_pages_of_a_replaced_table_reload_after_its_writes_until_the_call_is_repeated() {
    let server = run_script(&format!("{TABLES}{WATCH}")).await;

    for (table, patterns) in [("cards", "cards:%"), ("lists", "cards:%"), ("boards", "boards:%\ncards:%")] {
        for swap in SWAPS {
            assert_eq!(server.sql(FOLLOW), "", "{table}: {swap}");
            replace(&server, table, swap);
            assert_eq!(server.sql(FOLLOW), patterns, "{table}: {swap}");
            await_rows(&server, FOLLOW, "").await;

            server.sql(&format!("INSERT INTO {table} VALUES (9); DELETE FROM {table} WHERE id = 9"));
            await_rows(&server, FOLLOW, patterns).await;

            server.sql(&format!(
                "{WATCH} DROP TABLE IF EXISTS old CASCADE; {DRAIN} INSERT INTO cards VALUES (1, 1)"
            ));
            let queued =
                "SELECT dunlin.expand_joins(10); SELECT channel FROM dunlin.queue; DELETE FROM cards";
            assert_eq!(server.sql(queued), "cards:a", "{table}: {swap}");
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_table_that_was_unwatched_or_dropped_is_forgotten() {
    let server = run_script(TABLES).await;
    let remembered = "SELECT count(*) FROM dunlin.watches";

    server
        .sql(&format!("{WATCH} SELECT dunlin.unwatch_table('cards'); DROP TRIGGER live ON boards; {FOLLOW}"));
    assert_eq!(server.sql(remembered), "0");

    server.sql(WATCH);
    replace(&server, "boards", SWAPS[0]);
    server.sql("SELECT dunlin.unwatch_table('cards'), dunlin.unwatch_table('boards')");
    assert_eq!((server.sql(FOLLOW), server.sql(remembered)), (String::new(), "0".to_owned()));

    server.sql(&format!("{WATCH} DROP TABLE cards, lists, boards; {FOLLOW}"));
    assert_eq!(server.sql(remembered), "4");
    server.sql(&format!("UPDATE dunlin.watches SET vacated = vacated - interval '25 hours'; {FOLLOW}"));
    assert_eq!(server.sql(remembered), "0");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_restored_dump_has_no_replaced_table() {
    let server = run_script(&format!("{TABLES}{WATCH}")).await;
    server.sql(&server.tool("pg_dump", &["--clean", "app"]));
    assert_eq!(server.sql(&format!("{FOLLOW}; SELECT count(*) FROM dunlin.watches")), "4");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_names_the_replaced_table_and_its_channel() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let lines = tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen().unwrap());
    // With a single subscriber, another test that reaches the log statement first would turn it off.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _guard = tracing::subscriber::set_default(lines.finish());

    let server = run_script(&format!("{TABLES}{WATCH}")).await;
    replace(&server, "lists", SWAPS[0]);
    server.store().await.expire("cards", Duration::from_secs(3_600)).await.unwrap();

    let logged = std::fs::read_to_string(log.path()).unwrap();
    assert!(logged.contains("public.lists, on the way from cards to cards:{lists.boards.org}"), "{logged}");
}
