//! The schema in databases as they are: with a publication, and after tools that change line ends or strip
//! comments. `replicas.rs` covers subscriptions.

use dunlin_postgres::{Postgres, migrations_sql};
use dunlin_store_suite::{check_histories, check_late_saves};

use super::functions::grants;
use super::live::{DRAIN, EXPECT};
use super::server::{Server, Way};
use super::triggers::{migrations_before, server_before};

const DESCRIBE: &str = include_str!("describe.sql");

/// Some scripts have tables without a key, so this publishes only the schema's own.
const PUBLISH: &str = "SELECT 'CREATE PUBLICATION feed FOR TABLE ' || string_agg(oid::regclass::text, ', ')
    FROM pg_class WHERE relnamespace = 'dunlin'::regnamespace AND relkind = 'r' \\gexec\n";

const TABLES: &str = "CREATE TABLE projects (id int PRIMARY KEY, org text, name text);
    CREATE TABLE issues (id int PRIMARY KEY, project int REFERENCES projects);
    INSERT INTO projects VALUES (1, 'a'), (2, 'b');";
const WATCH: &str = "SELECT FROM dunlin.watch_table('issues', 'o:{projects.org}');";
const QUEUED: &str = "SELECT FROM dunlin.expand_joins(10); SELECT DISTINCT channel FROM dunlin.queue";

/// Removes comment lines and blank lines, and ends the others with CRLF.
fn mangle(sql: &str) -> String {
    let is_code = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with("--");
    sql.lines().filter(is_code).flat_map(|line| [line, "\r\n"]).collect()
}

/// Unlike `str::lines`, this keeps carriage returns.
fn filled_lines(sql: &str) -> impl Iterator<Item = &str> {
    sql.split('\n').filter(|line| !line.is_empty())
}

/// Replaces the database's objects with those of a mangled dump.
fn restore_mangled(server: &Server) {
    server.sql(&mangle(&server.tool("pg_dump", &["--clean", "--schema=dunlin", "app"])));
}

/// A database that publishes the schema's tables, and whose functions have CRLF line ends and no comments.
async fn mangled_server() -> (Server, Postgres) {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    restore_mangled(&server);
    server.sql(&format!("{PUBLISH} CREATE ROLE web; {}", grants("web")));
    (server, store)
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_scripts_of_live_tables_pass_with_a_publication_and_a_mangled_schema() {
    for script in [
        include_str!("watch.sql"),
        include_str!("statements.sql"),
        include_str!("cached.sql"),
        include_str!("joins.sql"),
        include_str!("tenants.sql"),
    ] {
        let (server, _store) = mangled_server().await;
        server.sql(&format!("{EXPECT}{script}"));
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_store_and_replicated_statements_work_with_a_publication_and_a_mangled_schema() {
    let (server, store) = mangled_server().await;
    check_late_saves(&store).await;
    check_histories(&store, &store.clone()).await;

    // Even without a matching row, this fails for a table that has no replica identity.
    server.sql(
        "SELECT format('DELETE FROM %s WHERE false', oid::regclass) FROM pg_class
        WHERE relnamespace = 'dunlin'::regnamespace AND relkind = 'r' \\gexec",
    );

    server.sql(&format!(
        "{EXPECT} SELECT 3 AS seed, 400 AS count, 'true' AS is_partitioned \\gset
        SET test.is_subscription = on; SET session_replication_role = replica;\n{}",
        include_str!("truth.sql")
    ));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn statements_in_the_replica_role_publish_each_change() {
    let (server, _store) = mangled_server().await;
    server.sql(&format!(
        "{EXPECT} SELECT 4 AS seed, 200 AS count, 'true' AS is_partitioned \\gset
        SET session_replication_role = replica;\n{}",
        include_str!("truth.sql")
    ));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_printed_sql_gives_the_same_schema_after_it_was_mangled() {
    let (server, printed) = (Server::new(Way::Direct), migrations_sql());
    let without_trailing_comments: Vec<_> =
        printed.lines().map(|line| line.split_once("--").map_or(line, |(code, _)| code)).collect();

    for sql in [mangle(&printed), without_trailing_comments.join("\n")] {
        server.sql(&format!("DROP SCHEMA IF EXISTS dunlin CASCADE; SET ROLE dunlin;\n{sql}"));
        let found = server.sql(DESCRIBE);
        assert!(filled_lines(&found).eq(filled_lines(include_str!("../../../schema.sql"))));
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_mangled_dump_of_each_schema_migrates_to_the_same_code() {
    let server = Server::new(Way::Direct);
    let expected = mangle(include_str!("../../../schema.sql"));

    // Each migration meets only mangled functions. Those before 8 have no comments to search for.
    server.sql(&format!("CREATE PUBLICATION feed FOR ALL TABLES; SET ROLE dunlin; {}", migrations_before(8)));
    let all = migrations_sql();
    let last = all.matches("INSERT INTO dunlin.migrations (number) SELECT").count() - 1;
    for next in 9..=u32::try_from(last).unwrap() {
        restore_mangled(&server);
        server.sql(&format!("SET ROLE dunlin; {}", migrations_before(next)));
    }
    restore_mangled(&server);
    drop(server.store().await);

    let found = mangle(&server.sql(DESCRIBE));
    let difference =
        found.split_whitespace().zip(expected.split_whitespace()).find(|(one, other)| one != other);
    assert_eq!(difference, None);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_migration_repairs_the_joins_of_a_damaged_database() {
    let server = server_before(16);
    restore_mangled(&server);
    server.sql(&format!(
        "SET ROLE dunlin; SET search_path = public; {TABLES}{WATCH} RESET ROLE; {DRAIN}
        CREATE PUBLICATION feed FOR ALL TABLES"
    ));
    assert_eq!(server.sql("SELECT dunlin.live_tables('o:a')"), "{}");

    drop(server.store().await);
    assert_eq!(server.sql("SELECT dunlin.live_tables('o:a'), dunlin.follow_watches()"), "{issues}|{}");
    let rename = "SET session_replication_role = replica; UPDATE projects SET name = 'new' WHERE id = 2";
    assert_eq!(server.sql(&format!("{rename}; {QUEUED}")), "o:b");

    // The migration has left nothing for the call to do.
    let versions = "SELECT xmin FROM pg_trigger UNION ALL SELECT xmin FROM pg_proc WHERE proname ~ '^dunlin'";
    let before = server.sql(versions);
    server.sql(&format!("SET ROLE dunlin; {WATCH}"));
    assert_eq!(server.sql(versions), before);

    server.sql("SELECT dunlin.unwatch_table('issues')");
    assert_eq!(server.sql("SELECT count(*) FROM pg_trigger WHERE tgname ~ 'live'"), "0");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_damaged_join_of_another_role_keeps_publishing_and_its_owner_can_repeat_the_call() {
    let server = server_before(16);
    restore_mangled(&server);
    server.sql(&format!(
        "CREATE ROLE web; {} GRANT ALL ON SCHEMA public TO web; SET ROLE web; {TABLES}{WATCH} RESET ROLE; {DRAIN}",
        grants("web")
    ));

    drop(server.store().await);
    // Migrations 16 to 18 each try to update the join.
    assert_eq!(server.logged("WARNING:  cannot update the join from public.issues to o:{projects.org}"), 3);
    assert_eq!(server.sql(&format!("INSERT INTO issues VALUES (1, 1); {QUEUED}")), "o:a");

    server.sql(&format!("SET ROLE web; {WATCH} RESET ROLE; {DRAIN}"));
    assert_eq!(server.sql(&format!("UPDATE projects SET name = 'new' WHERE id = 2; {QUEUED}")), "o:b");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_migration_does_not_let_another_trigger_redefine_a_joins_function() {
    let server = server_before(16);
    server.sql(&format!(
        "{TABLES}{WATCH} CREATE TABLE teams (id int PRIMARY KEY); CREATE TABLE other (team int REFERENCES teams);
        CREATE TRIGGER other AFTER INSERT OR UPDATE OR DELETE ON other FOR EACH ROW
        EXECUTE FUNCTION dunlin_issues_live('x:{{teams.id}}', '', '', 'other', '1', '')"
    ));

    server.sql(&format!("{} {DRAIN}", migrations_sql()));
    assert_eq!(server.sql(&format!("UPDATE projects SET name = 'new' WHERE id = 2; {QUEUED}")), "o:b");
}
