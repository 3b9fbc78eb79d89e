//! Migrations, and data from older versions.

use dunlin::{RoomStore as _, RoomToken};
use dunlin_channels::{Erase, HistoryStore as _, Position};
use dunlin_files::chain;
use dunlin_postgres::{Postgres, migrations_sql};
use dunlin_registry::RegistryExt as _;
use dunlin_store_suite::{check_histories, check_late_saves};
use futures_util::future::join_all;

use super::functions::grants;
use super::server::{Server, Way};
use super::support::{PATIENCE, eventually, line};

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn schema_sql_shows_the_result_of_all_migrations() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    let current = server.sql(include_str!("describe.sql")) + "\n";

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/schema.sql");
    if std::env::var_os("UPDATE_SCHEMA").is_some() {
        std::fs::write(path, &current).unwrap();
    }
    let committed = std::fs::read_to_string(path).unwrap();
    let same_count = committed.lines().zip(current.lines()).take_while(|(old, new)| old == new).count();
    assert!(
        committed == current,
        "{path} differs from the migrations' result at line {}; run this test with UPDATE_SCHEMA=1",
        same_count + 1
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn three_nodes_that_start_at_once_migrate_once() {
    let server = Server::new(Way::Pooled);
    for isolation in ["read committed", "serializable"] {
        server.sql(&format!(
            "DROP SCHEMA IF EXISTS dunlin CASCADE; ALTER ROLE dunlin SET default_transaction_isolation = '{isolation}';
             SELECT pg_terminate_backend(pid, 9000) FROM pg_stat_activity WHERE usename = 'dunlin'"
        ));
        let stores = [(); 3].map(|()| Postgres::new(&server.url()).unwrap());
        // All three are known to migrate once they wait for this lock.
        let gate = server.connect("postgres").await;
        gate.batch_execute("SELECT pg_advisory_lock(hashtext('dunlin.migrations'), 0)").await.unwrap();
        let release = async {
            let waiting =
                "SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted HAVING count(*) = 3";
            eventually(async || gate.query_one(waiting, &[]).await).await;
            gate.batch_execute("SELECT pg_advisory_unlock_all()").await.unwrap();
        };
        let (results, ()) = tokio::join!(join_all(stores.iter().map(|store| store.prepare(true))), release);
        assert!(results.iter().all(Result::is_ok), "{isolation}: {results:?}");
        assert_eq!(server.sql("SELECT count(*) = max(number) FROM dunlin.migrations"), "t");
        let item = line(1).id("once");
        let appended = join_all(stores.iter().map(|store| store.append("chat:pond", &item))).await;
        assert!(appended.into_iter().all(|appended| appended.unwrap().position.number == 1));
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_that_may_not_migrate_runs_on_the_printed_schema_and_on_a_later_one() {
    let server = Server::new(Way::Direct);
    server.sql("CREATE ROLE node LOGIN PASSWORD 'hunter2'");
    let store = Postgres::new(&server.url().replace("dunlin:", "node:")).unwrap();
    let error = store.prepare(false).await.unwrap_err();
    assert!(!error.is_retryable() && error.to_string().contains("`dunlin store sql`"), "{error}");
    let error = store.prepare(true).await.unwrap_err();
    assert!(!error.is_retryable() && chain(&error).contains("permission denied"), "{error:?}");
    server.sql(&(migrations_sql().repeat(2) + &grants("node")));
    store.prepare(false).await.unwrap();
    store.append("chat:pond", &line(1)).await.unwrap();

    server.sql(
        "INSERT INTO dunlin.migrations VALUES (1000); CREATE TABLE dunlin.later (); ALTER TABLE dunlin.items ADD tag text;
         ALTER TABLE dunlin.channels ADD size int NOT NULL DEFAULT 0; ALTER TABLE dunlin.rooms ADD tag text;
         ALTER TABLE dunlin.migrations ADD note text",
    );
    store.prepare(true).await.unwrap();
    check_late_saves(&store).await;
    check_histories(&store, &store.clone()).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_that_has_started_without_its_database_migrates_later() {
    let mut server = Server::new(Way::Direct);
    server.crash();
    let store = Postgres::new(&server.url()).unwrap();
    store.prepare_or_retry(true).await.unwrap();
    server.start(&[]);
    eventually(async || store.contains("Table", "pond").await).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_database_of_schema_1_can_be_opened_and_written() {
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-1.sql")));
    let store = server.store().await;
    assert_eq!(store.registry("dunlin").with_timeout(PATIENCE).put("key", "", 0).await, Ok(1));
    assert_eq!(store.load("Table", "pond", RoomToken::new(2, 1)).await.unwrap().unwrap(), r#"{"coins":7}"#);
    assert_eq!(store.stored_token("Table", "closed").await.unwrap(), Some(RoomToken::new(1, 2)));
    let zero = store.read_before("chat:pond", 1, 0).await.unwrap().before;
    let items = store.read_after("chat:pond", zero).await.unwrap().unwrap();
    let contents: Vec<_> =
        items.iter().map(|published| serde_json::to_string(&published.item).unwrap()).collect();
    let expected = [
        r#"{"event":"onLine","body":{"text":"hi"},"id":"first"}"#,
        r#"{"event":"onBytes","body_base64":"AP8=","from":"ann"}"#,
    ];
    assert_eq!(contents, expected);
    assert_eq!(store.append("chat:pond", &line(1).id("first")).await.unwrap().position, items[0].position);
    let Position { number, .. } = store.append("chat:pond", &line(3)).await.unwrap().position;
    assert_eq!(number, 3);
    assert_eq!(store.channels_of("ann").await.unwrap(), ["chat:pond"]);
    assert_eq!(store.erase("chat:pond", &Erase::User("ann".into())).await.unwrap().count, 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn roles_with_the_grants_of_schema_1_work_on_and_a_publisher_cannot_erase() {
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-1.sql")));
    server.sql(&format!(
        "CREATE ROLE node LOGIN PASSWORD 'hunter2'; CREATE ROLE web LOGIN; {}{}",
        grants("node"),
        grants("web")
    ));
    drop(server.store().await);
    let (store, web) =
        (Postgres::new(&server.url().replace("dunlin:", "node:")).unwrap(), server.connect("web").await);
    web.batch_execute(
        "SELECT dunlin.enqueue('chat:new', 'e', to_jsonb(1), 7), dunlin.publish('chat:b', 'e', '1', 7)",
    )
    .await
    .unwrap();
    assert!(web.batch_execute("SELECT dunlin.erase_history('chat:pond')").await.is_err());
    store.poll().await.unwrap();
    assert_eq!(store.append("chat:new", &line(2)).await.unwrap().position.number, 2);
    assert_eq!(store.erase("chat:new", &Erase::All).await.unwrap().count, 2);
    assert_eq!(store.take_orders().await.unwrap(), []);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn migrations_keep_the_columns_and_functions_that_nodes_of_schema_1_use() {
    const OBJECTS: &str = "SELECT concat_ws(' ', table_name, column_name, data_type, is_nullable, column_default)
        FROM information_schema.columns WHERE table_schema = 'dunlin'
        UNION SELECT concat_ws(' ', proname, pg_get_function_arguments(oid), pg_get_function_result(oid), proacl)
        FROM pg_proc WHERE pronamespace = 'dunlin'::regnamespace";
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-1.sql")));
    let before = server.sql(OBJECTS);
    drop(server.store().await);
    let after = server.sql(OBJECTS);
    let lost: Vec<_> = before.lines().filter(|line| !after.lines().any(|kept| kept == *line)).collect();
    assert!(lost.is_empty() && before.lines().count() > 30, "{lost:#?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_does_not_start_until_a_revocation_is_complete_and_names_the_statements() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    let advice = async || {
        let error = store.prepare(false).await.unwrap_err().to_string();
        error.split_once("; run: ").unwrap().1.to_owned()
    };
    server.sql(&format!("CREATE ROLE web; {}", grants("web")));
    store.prepare(false).await.unwrap();

    server.sql("REVOKE EXECUTE ON FUNCTION dunlin.erase, dunlin.erase_user, dunlin.remove FROM web");
    let expected = ["erase", "erase_user", "remove"]
        .map(|name| format!("REVOKE EXECUTE ON FUNCTION dunlin.{name}_as_text FROM web;"))
        .join(" ");
    assert_eq!(advice().await, expected);
    server.sql(&expected);
    store.prepare(false).await.unwrap();

    reload_dump(&server, "--no-privileges");
    let revoke = "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA dunlin FROM PUBLIC;";
    assert_eq!(advice().await, revoke);
    server.sql(revoke);
    store.prepare(false).await.unwrap();
}

/// Replaces the schema with what `pg_dump` keeps of it with this option.
fn reload_dump(server: &Server, option: &str) {
    let dump = server.tool("pg_dump", &[option, "app"]);
    server.sql(&format!("DROP SCHEMA dunlin CASCADE;\n{dump}"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_starts_on_a_copy_of_any_schema_without_its_rows() {
    let (server, all) = (Server::new(Way::Direct), migrations_sql());
    // Each prefix of the statement creates an older schema. Those up to 6 had their version only in rows.
    let starts = all.match_indices("\nIF NOT EXISTS (SELECT FROM dunlin.migrations").skip(1).take(6);
    let older: Vec<_> = starts.map(|(end, _)| format!("{} END $dunlin$;", &all[..end])).collect();
    assert_eq!(older.len(), 6);
    for schema in older.iter().chain([&all]) {
        server.sql(&format!("DROP SCHEMA IF EXISTS dunlin CASCADE; SET ROLE dunlin;\n{schema}"));
        reload_dump(&server, "--schema-only");
        let store = Postgres::new(&server.url()).unwrap();
        assert_eq!(store.prepare(false).await.is_ok(), *schema == all);
        store.prepare(true).await.unwrap();
        assert_eq!(store.append("chat:pond", &line(1)).await.unwrap().position.number, 1);
        assert_eq!(store.registry("dunlin").with_timeout(PATIENCE).put("key", "", 0).await, Ok(1));
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_printed_schema_works_as_an_applications_first_migration() {
    let (server, first) = (Server::new(Way::Direct), migrations_sql());
    let board = include_str!("../../../../dunlin-cli/templates/board/schema.sql");
    let output = server.sql(&format!(
        "SET ROLE dunlin; SET lock_timeout = '7s'; BEGIN;\n{first}{board}\nSHOW lock_timeout; COMMIT"
    ));
    assert_eq!(output.lines().last(), Some("7s"));
    // In production, the nodes may have created the schema under another role.
    server.sql(&format!("CREATE ROLE web; SET ROLE web;\n{first}"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_blocked_migration_names_the_transaction_that_it_waits_for() {
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-4.sql")));
    let (store, web) = (Postgres::new(&server.url()).unwrap(), server.connect("postgres").await);
    web.batch_execute("BEGIN; SELECT dunlin.enqueue('chat:pond', 'onLine', '1')").await.unwrap();
    let pid: i32 = web.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    let error = store.prepare(true).await.unwrap_err();
    let holder = format!("process {pid} of role postgres on queue");
    assert!(error.is_retryable() && chain(&error).contains(&holder), "{error:?}");
    web.batch_execute("COMMIT").await.unwrap();
    store.prepare(true).await.unwrap();
}
