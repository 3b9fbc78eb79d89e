//! Clusters whose hosts are killed, and whose database is restarted, paused, restored or out of connections.

use std::time::Duration;

use dunlin::{App, CallError, TestCluster};
use dunlin_channels::{Changes, HistoryStore as _};
use dunlin_postgres::Postgres;
use futures_util::future::join_all;
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use super::server::{Server, Way};
use super::support::{Reader, chat, eventually, line, publish, recovery, subscribe};

/// The promised 3 s, doubled for a busy machine.
const REJECTION_TIME: Duration = Duration::from_secs(6);

/// A gate and two hosts, and a reader whose channel is on `first`.
async fn cluster(server: &Server) -> (TestCluster, Reader) {
    let mut cluster = TestCluster::new();
    let [first, second] = [server.store().await, server.store().await].map(chat);
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("first", first).await.unwrap();
    let reader = Reader::new(cluster.connect("gate").await.unwrap()).await;
    cluster.start("second", second).await.unwrap();
    (cluster, reader)
}

async fn publish_all(cluster: &TestCluster, node: &str, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        eventually(async || publish(cluster.node(node), number).await).await;
    }
}

/// Publishes the number concurrently, more times than a node has connections.
async fn expect_503(cluster: &TestCluster, reader: &Reader, number: u64) {
    let began = Instant::now();
    let nodes = ["gate", "first", "second"].repeat(12);
    let publishes = join_all(nodes.iter().map(|node| publish(cluster.node(node), number)));
    let (publishes, opening) = tokio::join!(publishes, subscribe(&reader.client, "lake", None));
    assert!(began.elapsed() < REJECTION_TIME, "{:?}", began.elapsed());
    assert!(matches!(opening, Err(CallError::Server { code: 503, .. })), "{opening:?}");
    for error in publishes.into_iter().map(Result::unwrap_err) {
        assert_eq!((error.code(), error.details().unwrap()["reason"].as_str()), (503, Some("no_store")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_killed_host_loses_no_acknowledged_item_and_a_rolled_back_item_reaches_no_client() {
    let server = Server::new(Way::Direct);
    let (mut cluster, mut reader) = cluster(&server).await;
    publish_all(&cluster, "gate", 1..=5).await;
    server.sql("BEGIN; SELECT dunlin.publish('chat:pond', 'onLine', '99'); SELECT pg_sleep(0.3); ROLLBACK;");
    server.sql("SELECT dunlin.publish('chat:pond', 'onLine', '6')");
    reader.expect(1..=6).await;
    publish_all(&cluster, "first", 7..=30).await;
    cluster.kill("first");
    publish_all(&cluster, "second", 25..=40).await;
    reader.expect(7..=40).await;
}

async fn outages(way: Way) {
    let mut server = Server::new(way);
    let (cluster, mut reader) = cluster(&server).await;
    publish_all(&cluster, "second", 1..=20).await;
    server.crash();
    expect_503(&cluster, &reader, 21).await;
    server.start(&[]);
    publish_all(&cluster, "first", 21..=25).await;
    server.sql("SELECT dunlin.publish('chat:pond', 'onLine', '26')");
    reader.expect(1..=26).await;

    server.signal(Signal::STOP);
    // The first round loses the open connections, the second one waits for new ones.
    expect_503(&cluster, &reader, 27).await;
    expect_503(&cluster, &reader, 27).await;
    server.signal(Signal::CONT);
    publish_all(&cluster, "gate", 27..=30).await;
    server.sql("SELECT dunlin.publish('chat:pond', 'onLine', '31')");
    reader.expect(27..=31).await;
    eventually(async || subscribe(&reader.client, "lake", None).await).await;
    assert_eq!(server.sql("SELECT count(*) FROM dunlin.items"), "31");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn calls_get_503_while_the_database_is_down_or_paused_and_open_channels_catch_up() {
    outages(Way::Direct).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn outages_behind_pgbouncer_lose_nothing() {
    outages(Way::Pooled).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn after_a_restore_on_a_new_server_a_client_is_reset_although_the_numbers_have_passed_its_own() {
    let mut server = Server::new(Way::Pooled);
    let (cluster, mut reader) = cluster(&server).await;
    // The dump contains transaction IDs that the new server hasn't reached.
    server.sql(&"SELECT pg_current_xact_id();".repeat(500));
    publish_all(&cluster, "first", 1..=3).await;
    reader.expect(1..=3).await;
    let (dump, dumped) = (server.tool("pg_dump", &["app", "--schema=dunlin"]), reader.position);
    publish_all(&cluster, "second", 4..=6).await;
    reader.expect(4..=6).await;
    let lost = reader.position;

    server.install();
    server.sql(&format!("BEGIN;\n{dump}\nSELECT dunlin.publish('chat:pond', 'onLine', n::text) FROM generate_series(14, 18) n; COMMIT;"));
    reader.read_until(|reader| reader.resets == 1).await;
    assert_eq!((reader.position.number, &*reader.bodies), (8, &[][..]));
    let late = cluster.connect("gate").await.unwrap();
    assert_eq!(
        recovery(&eventually(async || subscribe(&late, "pond", Some(lost)).await).await),
        (false, vec![])
    );
    assert_eq!(
        recovery(&eventually(async || subscribe(&late, "pond", Some(dumped)).await).await),
        (true, (14..=18).collect())
    );
    server.sql("SELECT dunlin.publish('chat:pond', 'onLine', '19')");
    reader.resets = 0;
    reader.expect([19]).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_poll_notices_a_restore_or_restart_that_no_call_has_seen_and_too_many_changes() {
    let mut server = Server::new(Way::Direct);
    let store = server.store().await;
    let expect_unknown = async || {
        assert_eq!(store.poll().await.unwrap(), Changes::Unknown);
        assert_eq!(store.poll().await.unwrap(), Changes::Known(Vec::new()));
    };
    store.append("chat:pond", &line(1)).await.unwrap();
    expect_unknown().await;
    server.tool("pg_dump", &["app", "--schema=dunlin", "--format=custom", "--file=dump"]);
    server.tool("pg_restore", &["--dbname=app", "--clean", "--single-transaction", "dump"]);
    expect_unknown().await;
    server.start(&[]);
    eventually(async || store.prepare(false).await).await;
    expect_unknown().await;
    let changes = "SELECT mark FROM dunlin.changes(NULL, 2) \\gset\nSELECT FROM generate_series(1, 3) n, dunlin.publish('chat:' || n, 'e', '1');
        SELECT cardinality(names) FROM dunlin.changes(:'mark', 3); SELECT names IS NULL FROM dunlin.changes(:'mark', 2);";
    assert_eq!(server.sql(changes), "3\nt");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_server_that_is_out_of_connections_gives_503_and_one_free_connection_is_enough() {
    let mut server = Server::new(Way::Direct);
    drop(server.store().await);
    server.start(&["max_connections=4".to_owned(), "superuser_reserved_connections=0".to_owned()]);
    let mut others = Vec::new();
    for _ in 0..4 {
        others.push(server.connect("dunlin").await);
    }
    let store = Postgres::new(&server.url()).unwrap();
    store.prepare_or_retry(false).await.unwrap();
    let node = chat(store.clone()).local().await.unwrap();
    let began = Instant::now();
    assert_eq!(publish(&node, 1).await.unwrap_err().code(), 503);
    assert!(began.elapsed() < REJECTION_TIME);
    let error = store.prepare(false).await.unwrap_err();
    assert!(error.is_retryable() && dunlin_files::chain(&error).contains("too many clients"), "{error:?}");

    others.pop();
    eventually(async || publish(&node, 1).await).await;
    for round in 0..5 {
        let names: Vec<_> = (0..12).map(|n| format!("chat:{round}-{n}")).collect();
        let item = line(1);
        let (appends, reads) = (
            names.iter().map(|name| store.append(name, &item)),
            names.iter().map(|name| store.read_before(name, 9, 9)),
        );
        let (appends, reads) = tokio::join!(join_all(appends), join_all(reads));
        assert!(
            appends.iter().all(Result::is_ok) && reads.iter().all(Result::is_ok),
            "{appends:?} {reads:?}"
        );
        sleep(Duration::from_millis(100)).await;
    }
}
