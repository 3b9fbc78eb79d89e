//! Hosted database conditions: a standby, password rotation, few connections, and a neighbor that locks
//! tables.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::num::NonZeroUsize;

use dunlin::{App, Msg, Result, RoomStore as _, service};
use dunlin_channels::HistoryStore as _;
use dunlin_files::chain;
use dunlin_postgres::{Postgres, PostgresConfig};
use futures_util::future::join_all;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::server::{Server, Way};
use super::support::{Reader, await_rows, chat, eventually, line, subscribe};

const END_CONNECTIONS: &str =
    "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = 'dunlin'";
const COUNT_CONNECTIONS: &str = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'dunlin'";

fn url_of_both(first: &Server, second: &Server) -> String {
    format!("postgres://dunlin:hunter2@{},{}/app?connect_timeout=2", first.host(), second.host())
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn new_connections_use_the_current_file_or_else_its_last_content() {
    let server = Server::new(Way::Direct);
    let store = Postgres::with_config(PostgresConfig::url_file(server.write("url", &server.url()))).unwrap();
    store.prepare(true).await.unwrap();
    server.sql(&format!("ALTER ROLE dunlin PASSWORD 'hunter3'; {END_CONNECTIONS}"));
    assert!(store.append("chat:pond", &line(1)).await.is_err());
    for content in [format!("\"{}\"\r\n", server.url().replace("hunter2", "hunter3")), String::new()] {
        server.write("url", &content);
        server.sql(END_CONNECTIONS);
        eventually(async || store.append("chat:pond", &line(2)).await).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_standby_is_skipped_and_alone_it_is_no_store() {
    let primary = Server::new(Way::Direct);
    drop(primary.store().await);
    let standby = primary.standby();
    let store = Postgres::new(&url_of_both(&standby, &primary)).unwrap();
    eventually(async || store.append("chat:pond", &line(1)).await).await;
    assert_eq!(store.to_string(), format!("{}/app", primary.host()));

    let store = Postgres::new(&standby.url()).unwrap();
    let error = store.prepare(true).await.unwrap_err();
    assert!(error.is_retryable() && chain(&error).contains("does not allow writes"), "{error:?}");
    assert!(store.poll().await.is_err());
}

#[derive(Default, Serialize, Deserialize)]
struct Note {
    text: String,
}

#[derive(Deserialize)]
struct Write {
    room: String,
    text: String,
}

#[service(room, saved = "100ms")]
impl Note {
    #[request(enter = room)]
    async fn write(&mut self, Msg(write): Msg<Write>) -> Result<()> {
        self.text = write.text;
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn after_a_failover_from_a_frozen_host_an_open_room_saves_what_the_standby_lacks() {
    const HAS: &str = "SELECT substring(encode(value, 'escape') FROM 'first|second') FROM dunlin.rooms";
    let primary = Server::new(Way::Direct);
    drop(primary.store().await);
    let standby = primary.standby();
    let store = Postgres::new(&url_of_both(&primary, &standby)).unwrap();
    let node = App::for_tests().rooms::<Note>().room_store(store.clone());
    let client = node.connect().await.unwrap();
    let write = async |text: &str| {
        let payload = json!({"room": "pond", "text": text});
        eventually(async || client.request::<serde_json::Value>("Note.write", &payload).await).await;
    };
    write("first").await;
    await_rows(&standby, HAS, "first").await;
    standby.sql("ALTER SYSTEM SET primary_conninfo = ''; SELECT pg_reload_conf();");
    await_rows(&primary, "SELECT count(*) FROM pg_stat_replication", "0").await;
    write("second").await;
    await_rows(&primary, HAS, "second").await;
    // Let the node see the first server, or the save would just be the one that follows its first store
    // check.
    let looks = || primary.logged("pg_postmaster_start_time");
    primary.sql("ALTER SYSTEM SET log_statement = 'all'; SELECT pg_reload_conf();");
    eventually(async || if looks() > 1 { Ok(()) } else { Err("no look at the origin") }).await;

    primary.signal(Signal::STOP);
    assert_eq!(standby.sql(&format!("{HAS}; SELECT pg_promote()")), "first\nt");
    await_rows(&standby, HAS, "second").await;
    assert_eq!(store.to_string(), format!("{}/app", standby.host()));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_number_of_connections_is_a_setting_and_idle_ones_close() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    let by_url = PostgresConfig::url(server.url() + "?connection_limit=2");
    let by_setting = by_url.clone().connections_max(NonZeroUsize::new(3).unwrap());
    for (config, count) in [(by_url, "2"), (by_setting, "3")] {
        await_rows(&server, COUNT_CONNECTIONS, "0").await;
        let (store, locker) = (Postgres::with_config(config).unwrap(), server.connect("postgres").await);
        locker.batch_execute("BEGIN; LOCK dunlin.rooms").await.unwrap();
        // These calls can wait minutes for the lock.
        let calls =
            join_all((0..20).map(|_| dunlin::RoomStore::expire(&store, "Note", std::time::UNIX_EPOCH)));
        let (results, ()) = tokio::join!(calls, async {
            await_rows(&server, COUNT_CONNECTIONS, count).await;
            locker.batch_execute("COMMIT").await.unwrap();
        });
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(server.sql(COUNT_CONNECTIONS), count);
        await_rows(&server, COUNT_CONNECTIONS, "0").await;
        assert!(!store.contains("Note", "pond").await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn after_a_failed_poll_only_the_channels_with_new_items_are_read() {
    let server = Server::new(Way::Direct);
    let node = chat(server.store().await);
    let mut reader = Reader::new(node.connect().await.unwrap()).await;
    let mut others = Vec::new();
    for key in 0..40 {
        let client = node.connect().await.unwrap();
        eventually(async || subscribe(&client, &key.to_string(), None).await).await;
        others.push(client);
    }
    server.sql("SELECT dunlin.publish('chat:pond', 'onLine', '1')");
    reader.expect([1]).await;
    server.sql("ALTER SYSTEM SET log_statement = 'all'; SELECT pg_reload_conf();");
    let locker = server.connect("postgres").await;
    locker
        .batch_execute("BEGIN; LOCK dunlin.items; SELECT dunlin.publish('chat:pond', 'onLine', '2')")
        .await
        .unwrap();
    eventually(async || if server.logged("canceling statement") > 0 { Ok(()) } else { Err("no poll fails") })
        .await;
    locker.batch_execute("COMMIT").await.unwrap();
    reader.expect([2]).await;
    server.sql("SELECT dunlin.publish('chat:pond', 'onLine', '3')");
    reader.expect([3]).await;
    let reads = server.logged("FROM dunlin.read_");
    assert!((2..10).contains(&reads), "{reads} reads for two items of one channel");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_documented_rotation_of_roles_survives_a_migration_and_dropping_the_role() {
    let manual = include_str!("../../../../../docs/operating/postgres.md");
    let steps =
        manual.split("```").filter_map(|block| block.strip_prefix("sql")).find(|sql| sql.contains("IN ROLE"));
    let (server, steps) = (Server::new(Way::Direct), steps.unwrap().replace("NEW_PASSWORD", "hunter2"));
    server.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-1.sql")));
    for role in ["dunlin_2", "dunlin_3"] {
        server.sql(&steps.replace("dunlin_2", role));
        let store = Postgres::new(&server.url().replace("dunlin:", &format!("{role}:"))).unwrap();
        store.prepare(true).await.unwrap();
        store.append("chat:pond", &line(1)).await.unwrap();
    }
    server.sql("DROP ROLE dunlin_2");
    assert!(!server.accepts_psql(&server.url()));
}

/// Starts a proxy that rejects one login with this SQLSTATE, and returns its URL.
fn rejecting_proxy(code: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("postgres://dunlin:hunter2@{}/app?sslmode=disable", listener.local_addr().unwrap());
    let fields = format!("SFATAL\0C{code}\0Mrejected by the proxy\0\0");
    let mut response = vec![b'E', 0, 0, 0, u8::try_from(fields.len() + 4).unwrap()];
    response.extend(fields.bytes());
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.write_all(&response).unwrap();
        stream.read_to_end(&mut Vec::new()).ok();
    });
    url
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn only_errors_that_are_known_to_be_final_stop_a_start() {
    for (codes, is_retryable) in [(["XX000", "58030", "53300"], true), (["28P01", "3D000", "42501"], false)] {
        for code in codes {
            let error = Postgres::new(&rejecting_proxy(code)).unwrap().prepare(true).await.unwrap_err();
            assert!(chain(&error).contains("rejected by the proxy"), "{error:?}");
            assert_eq!(error.is_retryable(), is_retryable, "{code}");
        }
    }
}
