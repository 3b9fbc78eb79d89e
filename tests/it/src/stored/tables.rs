//! Live tables: each release's triggers, their published items, and changes that were still queued.

use dunlin::Node;
use serde_json::{Value, json};

use super::database::Server;
use super::fixtures::{ARENAS, BAGS, JOINS, SCRIPTED, TABLES, ZONES};
use super::support::{becomes, gate_with_log, items, texts};

/// Waits until a channel's items have these events, tables, keys and titles.
async fn has_rows(node: &Node, channel: &str, expected: Value) {
    let describe = |(event, body): &(String, Value)| {
        json!([event, body["table"], body["key"]["id"], body["row"]["title"]])
    };
    becomes(async || items(node, channel).await.iter().map(describe).collect(), expected).await;
}

/// Waits until a channel's newest item reloads a table. `ids` are the changed keys, or `null` for all rows.
async fn reloads(node: &Node, channel: &str, table: &str, ids: Value) {
    let newest = async || {
        let (event, body) = items(node, channel).await.pop()?;
        let mut ids: Option<Vec<_>> =
            body["keys"].as_array().map(|keys| keys.iter().map(|key| key["id"].clone()).collect());
        if let Some(ids) = &mut ids {
            ids.sort_by_key(Value::to_string);
        }
        Some(json!([channel, event, body["table"], ids]))
    };
    becomes(newest, Some(json!([channel, "reload", table, ids]))).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_row_triggers_of_each_release_keep_publishing() {
    let row = |id: u32, title: Option<&str>| json!(["row", "issues", id, title]);
    let reload = |table: &str| json!([["reload", table, null, null]]);
    let server = Server::start();
    for fixture in ARENAS.fixtures() {
        let database = server.restore(&fixture, "ranked.sql.gz");
        let node = database.serve(gate_with_log()).await;

        // The update of row 2, the deletion of row 3 and a truncation were queued.
        let (second, third, fourth) = (row(2, Some("queued")), row(3, None), row(4, Some("Grüße 👋")));
        has_rows(&node, "log:board", json!([row(1, Some("one")), fourth, second, third])).await;
        has_rows(&node, "log:drafts", reload("drafts")).await;

        // A change erases the row's stored version, and so does the erasure of its stored author.
        database.sql("UPDATE issues SET title = 'later' WHERE id = 1");
        has_rows(&node, "log:board", json!([fourth, second, third, row(1, Some("later"))])).await;
        database.sql("SELECT dunlin.erase_user(8)");
        has_rows(&node, "log:board", reload("issues")).await;
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_watched_tables_of_each_release_keep_publishing() {
    let server = Server::start();
    for fixture in SCRIPTED.fixtures() {
        let database = server.restore(&fixture, "scripted.sql.gz");
        let node = database.serve(gate_with_log()).await;
        reloads(&node, "log:issues/stored", "issues", json!(["9007199254740993"])).await;
        reloads(&node, "log:issues/queued", "issues", json!(["2"])).await;

        database.sql(
            "INSERT INTO issues VALUES (3, 'new', 'secret', 7); INSERT INTO drafts VALUES (4, 'new', 'public', 7)",
        );
        reloads(&node, "log:issues/new", "issues", json!(["3"])).await;
        assert!(!json!(items(&node, "log:issues/new").await).to_string().contains("secret"));
        let draft = async || items(&node, "log:drafts/new").await.pop().map(|(_, body)| body["row"].clone());
        becomes(draft, Some(json!({ "id": 4, "title": "public" }))).await;

        // A repeated call replaces the release's triggers.
        database.sql(
            "TRUNCATE issues; SELECT dunlin.watch_table('drafts', 'log:drafts/{board}', '', '', 'whole')",
        );
        reloads(&node, "log:issues/new", "issues", Value::Null).await;
        reloads(&node, "log:drafts/new", "drafts", Value::Null).await;
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_statement_triggers_of_each_release_cover_arrays_and_partitions() {
    let server = Server::start();
    for fixture in TABLES.fixtures() {
        let database = server.restore(&fixture, "tables.sql.gz");
        let node = database.serve(gate_with_log()).await;
        reloads(&node, "log:inbox/stored", "tasks", json!(["1"])).await;
        reloads(&node, "log:inbox/queued", "tasks", json!(["2", "3"])).await;

        database.sql(
            "INSERT INTO tasks VALUES (4, '{ann,bob}'); UPDATE tasks SET watchers = '{bob,eve}' WHERE id = 4",
        );
        for user in ["ann", "bob", "eve"] {
            reloads(&node, &format!("log:inbox/{user}"), "tasks", json!(["4"])).await;
        }

        // These write to a partition that is older than the watch, to a newer one, and in bulk.
        database.sql(
            "INSERT INTO early VALUES (1, 'early');
            CREATE TABLE late PARTITION OF events DEFAULT; INSERT INTO late VALUES (10000, 'late');
            INSERT INTO events SELECT n, 'bulk' FROM generate_series(2, 1500) n",
        );
        for board in ["early", "late", "bulk"] {
            let channel = format!("log:events/{board}");
            let newest = async || {
                items(&node, &channel).await.pop().map(|(event, body)| json!([event, body["table"]]))
            };
            becomes(newest, Some(json!(["reload", "events"]))).await;
        }
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_stored_joins_keep_publishing_and_a_queued_recheck_is_carried_out() {
    let server = Server::start();
    for fixture in JOINS.fixtures() {
        let database = server.restore(&fixture, "joins.sql.gz");
        assert_eq!(database.sql("SELECT count(*) FROM dunlin.orders"), ["1"]);
        let node = database.serve(gate_with_log()).await;
        reloads(&node, "log:stored/issues", "issues", Value::Null).await;
        reloads(&node, "log:queued/issues", "issues", Value::Null).await;

        database.sql("INSERT INTO issues VALUES (3, 3, 'three'); INSERT INTO notes VALUES (4)");
        reloads(&node, "log:new/issues", "issues", Value::Null).await;
        reloads(&node, "log:notes", "notes", json!(["4"])).await;
        becomes(async || database.sql("SELECT count(*) FROM dunlin.orders"), vec!["0".to_owned()]).await;
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_stored_whole_rows_and_hidden_keys_are_published_and_a_conflict_is_consumed() {
    let row = |id: u32, title: &str| json!(["row", "drafts", id, title]);
    let server = Server::start();
    for fixture in ZONES.fixtures() {
        let database = server.restore(&fixture, "zones.sql.gz");
        assert_eq!(database.sql("SELECT kind FROM dunlin.orders"), ["conflict"]);
        let node = database.serve(gate_with_log()).await;

        // The table has row-level security.
        reloads(&node, "log:salaries", "salaries", Value::Null).await;
        database.sql("INSERT INTO drafts VALUES (3, 'a', 'new', 'secret')");
        has_rows(&node, "log:drafts/a/rows", json!([row(1, "stored"), row(2, "queued"), row(3, "new")]))
            .await;

        becomes(async || database.sql("SELECT count(*) FROM dunlin.orders"), vec!["0".to_owned()]).await;
        assert_eq!(texts(&node, "log:orders").await, json!(["first"]));
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_a_stored_watch_with_a_star_keeps_publishing_paths() {
    let server = Server::start();
    for fixture in BAGS.fixtures() {
        let database = server.restore(&fixture, "bags.sql.gz");
        let node = database.serve(gate_with_log()).await;
        reloads(&node, "log:files/a/stored", "files", json!(["1"])).await;
        reloads(&node, "log:files/a/queued", "files", json!(["2"])).await;

        // The watch's channel is `log:files/{*path}`.
        database.sql("INSERT INTO files VALUES (3, 'a/b/new')");
        reloads(&node, "log:files/a/b/new", "files", json!(["3"])).await;
        node.stop().await;
    }
}
