//! Tables with the trigger `dunlin.publish_row`, and the queue's fairness. The tests drain the queue
//! themselves, so they count rounds instead of time.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::ClientConfig;
use dunlin_channels::HistoryStore as _;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::functions::grants;
use super::server::{Server, Way};
use super::support::{Reader, chat};

/// Its time budget is long enough for a busy machine.
const ROUND: &str = "DO 'BEGIN PERFORM dunlin.drain(1000, 600000); END';";
pub(crate) const DRAIN: &str = "DO 'BEGIN WHILE EXISTS (SELECT FROM dunlin.queue) LOOP
    PERFORM dunlin.drain(1000, 600000); COMMIT; END LOOP; END';";
pub(crate) const EXPECT: &str = include_str!("expect.sql");
const BOARD: &str = "org:a/board/1";

/// A database with whole-row triggers on `issues`, which the role `writer` changes without any other grant.
async fn board() -> Server {
    let triggers = "CREATE TRIGGER live AFTER INSERT OR UPDATE OR DELETE ON issues FOR EACH ROW
        EXECUTE FUNCTION dunlin.publish_row('org:{org_id}/board/{board_id}', 'id, title, status', 'author_id');
        CREATE TRIGGER live_truncate AFTER TRUNCATE ON issues
        EXECUTE FUNCTION dunlin.publish_row('org:{org_id}/board/{board_id}');";
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(&format!(
        "CREATE TYPE status AS ENUM ('open');
        CREATE TABLE issues (id int PRIMARY KEY, org_id text DEFAULT 'a', board_id int DEFAULT 1, title text,
            status status DEFAULT 'open', author_id text DEFAULT '', secret text DEFAULT 'hidden');
        {triggers} CREATE ROLE writer LOGIN; GRANT ALL ON issues TO writer;"
    ));
    server
}

/// The events and bodies of a channel after a number, without erased items and their notices.
fn items(server: &Server, channel: &str, after: u64) -> Vec<Value> {
    let rows = server.sql(&format!(
        "SELECT json_build_array(event, convert_from(body, 'UTF8')::json) FROM dunlin.items
        WHERE channel = '{channel}' AND number > {after} AND event <> '$erased' ORDER BY number"
    ));
    rows.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Runs statements as `writer`, drains the queue, and returns the new items of [`BOARD`].
fn change(server: &Server, statements: &str) -> Vec<Value> {
    let last = server.sql(&format!(
        "SELECT split_part(dunlin.position('{BOARD}'), '-', 1);
        SET ROLE writer; {statements}; RESET ROLE; {DRAIN}"
    ));
    items(server, BOARD, last.parse().unwrap())
}

fn row(id: u64, title: &str) -> Value {
    json!(["row", {"table": "issues", "key": {"id": id}, "row": {"id": id, "title": title, "status": "open"}}])
}

fn gone(id: u64) -> Value {
    json!(["row", {"table": "issues", "key": {"id": id}, "row": null}])
}

fn reload() -> Value {
    json!(["reload", {"table": "issues"}])
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_watched_table_publishes_keys_and_no_schema_change_fails_its_writes() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(&format!("CREATE ROLE web; {}\n{EXPECT}{}", grants("web"), include_str!("watch.sql")));
    assert_eq!(server.logged("WARNING:  public.issues now publishes to org:{team} instead of org:{org}"), 1);
    assert_eq!(server.logged("WARNING:  public.logs now publishes"), 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn bulk_writes_arrays_partitions_and_child_tables_reach_their_channels() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    server.sql(&format!("CREATE ROLE web; {}\n{EXPECT}{}", grants("web"), include_str!("statements.sql")));
    assert_eq!(server.logged("WARNING:  the channel in:{watchers} contains the whole array"), 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_reloads_a_table_whose_partition_was_dropped() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    server.sql(&format!(
        "CREATE TABLE logs (id int PRIMARY KEY) PARTITION BY LIST (id);
        CREATE TABLE rest PARTITION OF logs DEFAULT;
        SELECT dunlin.watch_table('logs', 'l:a'), dunlin.follow_partitions(); {DRAIN}
        INSERT INTO logs VALUES (1); {DRAIN} DROP TABLE rest"
    ));

    store.expire("l", Duration::from_secs(3_600)).await.unwrap();
    server.sql(DRAIN);
    assert_eq!(items(&server, "l:a", 1), [json!(["reload", {"table": "logs", "keys": null}])]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn only_a_subscriber_learns_which_tables_feed_its_channel() {
    let server = board().await;
    server.sql("SELECT dunlin.watch_table('issues', 'chat:{org_id}')");
    let node = chat(server.store().await).local().await.unwrap();
    let reader = Reader::new(node.connect_with(ClientConfig::default()).await.unwrap()).await;
    let feed: Value = reader.client.request("$channel:chat.tables", json!({"key": "pond"})).await.unwrap();
    assert_eq!(feed, json!({"stored": true, "tables": ["issues"]}));
    let outsider = node.connect_with(ClientConfig::default()).await.unwrap();
    let denied: Result<Value, _> = outsider.request("$channel:chat.tables", json!({"key": "pond"})).await;
    assert!(denied.is_err());
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn each_change_of_a_live_table_is_announced_and_leaves_no_old_text() {
    let server = board().await;
    let texts = "SELECT count(*) FROM dunlin.items WHERE convert_from(body, 'UTF8') LIKE '%old%'";
    for (statements, expected) in [
        ("INSERT INTO issues (id, title) VALUES (1, 'old'), (2, 'old')", vec![row(1, "old"), row(2, "old")]),
        ("UPDATE issues SET title = 'new', author_id = 'ann' WHERE id = 1", vec![row(1, "new")]),
        ("UPDATE issues SET id = 3 WHERE id = 1", vec![gone(1), row(3, "new")]),
        ("UPDATE issues SET board_id = 2 WHERE id = 2", vec![gone(2)]),
        ("UPDATE issues SET board_id = NULL WHERE id = 2", vec![]),
        ("UPDATE issues SET board_id = 1, org_id = repeat('x', 200) WHERE id = 2", vec![]),
        ("UPDATE issues SET org_id = 'a', title = 'back' WHERE id = 2", vec![row(2, "back")]),
        ("BEGIN; DELETE FROM issues; ROLLBACK", vec![]),
    ] {
        assert_eq!(change(&server, statements), expected, "{statements}");
    }
    assert_eq!((items(&server, "org:a/board/2", 0), server.sql(texts)), (vec![gone(2)], "0".into()));
    assert_eq!(server.sql("SELECT count(*) FROM dunlin.items WHERE author = 'ann'"), "1");

    // A second table with the same keys, whose rows are in partitions.
    server.sql(&format!(
        "CREATE SCHEMA app; CREATE TABLE app.notes (id int PRIMARY KEY) PARTITION BY RANGE (id);
        CREATE TABLE app.rest PARTITION OF app.notes DEFAULT;
        CREATE TRIGGER live AFTER INSERT OR UPDATE OR DELETE ON app.notes
        FOR EACH ROW EXECUTE FUNCTION dunlin.publish_row('{BOARD}');
        INSERT INTO app.notes VALUES (3); {DRAIN}"
    ));
    let note = json!(["row", {"table": "app.notes", "key": {"id": 3}, "row": {"id": 3}}]);
    assert_eq!(items(&server, BOARD, 0), [gone(1), row(3, "new"), row(2, "back"), note.clone()]);

    for (statements, expected) in [
        ("INSERT INTO issues (id, title) VALUES (4, 'old')", row(4, "old")),
        ("UPDATE issues SET title = repeat('x', 70000) WHERE id = 4", reload()),
        ("INSERT INTO issues (id, title) VALUES (5, 'old')", row(5, "old")),
        ("INSERT INTO issues (id, title) SELECT n, 'old' FROM generate_series(10, 210) n", reload()),
        ("DELETE FROM issues WHERE id = 10", gone(10)),
        ("TRUNCATE issues", reload()),
    ] {
        assert_eq!(change(&server, statements), [expected], "{statements}");
    }
    assert_eq!(items(&server, BOARD, 0), [note, reload(), reload(), reload()]);
    assert_eq!(server.sql(&format!("{texts}; SELECT count(*) FROM dunlin.orders")), "0\n0");
    let writer = server.connect("writer").await;
    assert!(writer.batch_execute("SELECT dunlin.enqueue('chat:a', 'e', '1')").await.is_err());
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn changes_whose_order_would_mislead_a_page_cause_a_reload() {
    let server = board().await;
    server.sql(
        "CREATE FUNCTION rename() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN UPDATE issues SET title = 'renamed' WHERE id = NEW.id; RETURN NULL; END $$;
        CREATE TRIGGER before_live AFTER INSERT ON issues FOR EACH ROW EXECUTE FUNCTION rename()",
    );
    assert_eq!(change(&server, "INSERT INTO issues (id, title) VALUES (1, 'a'), (2, 'b')"), [reload()]);
    server.sql("ALTER TABLE issues DROP CONSTRAINT issues_pkey, ADD PRIMARY KEY (id) DEFERRABLE");
    assert_eq!(change(&server, "UPDATE issues SET id = 3 - id"), [reload()]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_function_that_changes_its_callers_row_again_causes_a_reload() {
    let server = board().await;
    server.sql(
        "CREATE FUNCTION run(statement text) RETURNS void LANGUAGE plpgsql AS 'BEGIN EXECUTE statement; END'",
    );
    for (outer, inner) in [
        ("INSERT INTO issues (id) VALUES (1)", "UPDATE issues SET title = 'a'"),
        ("UPDATE issues SET title = 'b'", "UPDATE issues SET title = 'c'"),
        ("DELETE FROM issues", "INSERT INTO issues (id) VALUES (1)"),
        ("INSERT INTO issues (id) VALUES (2)", "DELETE FROM issues WHERE id = 2"),
    ] {
        let statement =
            format!("WITH changed AS ({outer} RETURNING id) SELECT run($${inner}$$) FROM changed");
        assert_eq!(change(&server, &statement), [reload()], "{statement}");
    }
    let in_order =
        "BEGIN; DELETE FROM issues; INSERT INTO issues (id) VALUES (1); UPDATE issues SET board_id = 2;
        UPDATE issues SET board_id = 1; UPDATE issues SET title = 'd'; COMMIT";
    assert_eq!(change(&server, in_order), [row(1, "d")]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_reload_follows_each_erasure_of_a_live_tables_item() {
    let server = board().await;
    let now = |kind, target| {
        format!("CALL dunlin.run_erasure('{BOARD}', '{kind}', '{target}', 100, NULL, NULL, NULL, NULL);")
    };
    let history = format!("SELECT dunlin.erase_history('{BOARD}');");
    let erasures = [
        now("user", "ann"),
        now("all", ""),
        history.clone(),
        format!("{DRAIN} {}", now("user", "ann")),
        format!("{DRAIN} SELECT dunlin.erase_at('{BOARD}', dunlin.position('{BOARD}'));"),
        // The second one erases the first one's reload.
        format!("{history} {DRAIN} {history}"),
    ];
    for (id, erasure) in erasures.iter().enumerate() {
        let last = server.sql(&format!("SELECT split_part(dunlin.position('{BOARD}'), '-', 1)"));
        server.sql(&format!("INSERT INTO issues (id, author_id) VALUES ({id}, 'ann'); {erasure} {DRAIN}"));
        assert_eq!(items(&server, BOARD, last.parse().unwrap()), [reload()], "{erasure}");
    }
    assert_eq!(server.sql("SELECT count(*) FROM dunlin.items WHERE row_key IS NOT NULL"), "0");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn concurrent_writers_of_the_same_rows_leave_a_page_equal_to_the_table() {
    let server = board().await;
    let writers = join_all((0..4).map(|_| server.connect("writer"))).await;
    let mut page = BTreeMap::new();
    for round in 0..5_u64 {
        let writing = writers.iter().zip(round * 4..).map(|(writer, seed)| async move {
            let mut random = fastrand::Rng::with_seed(seed);
            for _ in 0..20 {
                let (id, board, title) = (random.u8(..3), random.u8(1..3), random.u32(..));
                let statement = if random.u8(..4) == 0 {
                    format!("DELETE FROM issues WHERE id = {id}")
                } else {
                    format!(
                        "INSERT INTO issues (id, board_id, title) VALUES ({id}, {board}, '{title}')
                        ON CONFLICT (id) DO UPDATE SET board_id = {board}, title = '{title}'"
                    )
                };
                writer.batch_execute(&statement).await.unwrap();
            }
        });
        join_all(writing).await;
        for item in change(&server, "") {
            page.insert(item[1]["key"]["id"].as_u64().unwrap(), item[1]["row"]["title"].clone());
        }
        let shown: Vec<_> =
            page.iter().filter_map(|(id, title)| Some(format!("{id}|{}", title.as_str()?))).collect();
        assert_eq!(
            shown.join("\n"),
            server.sql("SELECT id, title FROM issues WHERE board_id = 1 ORDER BY id")
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_first_round_after_any_bulk_delivers_another_tenants_item() {
    let server = board().await;
    let bulks = [
        "PERFORM dunlin.enqueue('bulk:a', 'e', '1') FROM generate_series(1, 3000);",
        "PERFORM dunlin.erase('bulk:a', n) FROM generate_series(1, 3000) n;",
        "PERFORM dunlin.enqueue('bulk:' || n, 'e', '1') FROM generate_series(1, 3000) n;",
        "FOR n IN 1..3000 LOOP PERFORM dunlin.enqueue('bulk:a', 'e', '1'); COMMIT; END LOOP;",
        "PERFORM dunlin.queue_join('$joined', ARRAY['bulk:' || n], 'bulk:{a.b}', 'a') FROM generate_series(1, 3000) n;",
        "INSERT INTO issues (id) SELECT generate_series(1, 5200);",
    ];
    for (number, bulk) in (1..).zip(bulks) {
        let state = server.sql(&format!(
            "TRUNCATE dunlin.queue; DO $$ BEGIN {bulk} END $$;
            DO $$ BEGIN PERFORM dunlin.enqueue('other:a', 'e', '1'); END $$; {ROUND}
            SELECT last, EXISTS (SELECT FROM dunlin.queue) FROM dunlin.channels WHERE name = 'other:a'"
        ));
        assert_eq!(state, format!("{number}|t"), "{bulk}");
    }
    assert_eq!(change(&server, ""), [reload()]);
}
