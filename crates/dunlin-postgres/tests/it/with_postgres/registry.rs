//! The registry without nodes: conformance, dropped connections, images, busy stores and privileges.

use std::sync::Arc;
use std::time::Duration;

use dunlin::RoomStore;
use dunlin_postgres::Postgres;
use dunlin_registry::nodes::{Announced, NodeRecord};
use dunlin_registry::store::KeyRange;
use dunlin_registry::{
    Consistency, LogRegistry, Registry as _, RegistryError, RegistryExt as _, conformance,
};
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::functions::grants;
use super::server::{Server, Way};
use super::support::{HOUR, PATIENCE, await_rows};

async fn registry(server: &Server) -> LogRegistry {
    server.store().await.registry("dunlin").with_timeout(PATIENCE)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Traffic {
    Passes,
    /// Every seventh exchange drops the connection, alternating between before and after the commit.
    IsCut,
    Waits,
}

/// A registry behind a proxy, whose traffic the sender controls.
async fn behind_proxy(server: &Server, traffic: &watch::Sender<Traffic>) -> LogRegistry {
    let (listener, host) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), server.host());
    let url = server.url().replace(&host, &listener.local_addr().unwrap().to_string());
    let traffic = traffic.subscribe();
    tokio::spawn(async move {
        for cuts_response in [false, true].into_iter().cycle() {
            let (node, database) =
                (listener.accept().await.unwrap().0, TcpStream::connect(&host).await.unwrap());
            tokio::spawn(forward([node, database], traffic.clone(), cuts_response));
        }
    });
    Postgres::new(&url).unwrap().registry("dunlin").with_timeout(PATIENCE)
}

async fn forward(
    [mut node, mut database]: [TcpStream; 2],
    mut traffic: watch::Receiver<Traffic>,
    cuts_response: bool,
) -> Option<()> {
    let (mut request, mut response, mut exchanges) = (vec![0; 1 << 16], vec![0; 1 << 16], 0);
    loop {
        let (is_response, bytes) = tokio::select! {
            len = node.read(&mut request) => (false, &request[..len.ok().filter(|len| *len > 0)?]),
            len = database.read(&mut response) => (true, &response[..len.ok().filter(|len| *len > 0)?]),
        };
        let now = *traffic.wait_for(|traffic| *traffic != Traffic::Waits).await.ok()?;
        exchanges += usize::from(String::from_utf8_lossy(bytes).contains("registry_exchange"));
        if now == Traffic::IsCut && exchanges >= 7 && is_response == cuts_response {
            return None;
        }
        if is_response { &mut node } else { &mut database }.write_all(bytes).await.ok()?;
    }
}

async fn conforms(way: Way) {
    let server = Server::new(way);
    let findings =
        conformance::run(Arc::new(registry(&server).await), Arc::new(registry(&server).await)).await;
    let wrong: Vec<_> = findings.iter().filter(|finding| finding.violation.is_some()).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_registry_conforms() {
    conforms(Way::Direct).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_registry_conforms_behind_pgbouncer() {
    conforms(Way::Pooled).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_cut_connections_each_command_is_applied_once_and_reads_are_linearizable() {
    let server = Server::new(Way::Direct);
    let (direct, traffic) = (registry(&server).await, watch::Sender::new(Traffic::IsCut));
    // One node gets conflicts instead of waiting for the lock.
    let strict = server.url() + "?options=-c%20default_transaction_isolation%3Dserializable";
    let strict = Postgres::new(&strict).unwrap().registry("dunlin").with_timeout(PATIENCE);
    let registries = [behind_proxy(&server, &traffic).await, behind_proxy(&server, &traffic).await, strict];
    // The highest revision that any client has seen.
    let known = watch::Sender::new(0);
    let client = async |n: usize| {
        let mut revisions = Vec::new();
        for _ in 0..25 {
            let before = *known.borrow();
            let put = registries[n % 3].put("key", "", 0).await.unwrap();
            assert!(put > before, "{put} is ordered before {before}");
            known.send_modify(|known| *known = put.max(*known));
            let before = *known.borrow();
            let read = registries[(n + 1) % 3].get("key", Consistency::Linearizable).await.unwrap().unwrap();
            assert!(read.mod_revision >= before, "{read:?} is older than {before}");
            known.send_modify(|known| *known = read.mod_revision.max(*known));
            revisions.push(put);
        }
        revisions
    };
    let mut revisions = join_all((0..12).map(client)).await.concat();
    revisions.sort_unstable();
    assert_eq!(revisions, (1..=300).collect::<Vec<_>>());
    assert_eq!(direct.get("key", Consistency::Linearizable).await.unwrap().unwrap().version, 300);
    assert_eq!(server.sql("SELECT count(*) > count(DISTINCT command) FROM dunlin.registry_log"), "t");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_that_was_frozen_across_two_images_returns_and_other_clusters_keep_their_entries() {
    let server = Server::new(Way::Direct);
    let (busy, traffic) = (registry(&server).await, watch::Sender::new(Traffic::Passes));
    let other = server.store().await.registry("other").with_timeout(PATIENCE);
    other.put("of other", "", 0).await.unwrap();
    let frozen = behind_proxy(&server, &traffic).await;
    frozen.put("before", "", 0).await.unwrap();
    let mut watch = frozen.watch(KeyRange::all(), 0).await.unwrap();
    traffic.send_replace(Traffic::Waits);
    let lease = busy.grant_lease(HOUR).await.unwrap();
    for image in ["10000", "20000"] {
        for _ in 0..40 {
            join_all((0..250).map(|_| busy.keep_alive(lease))).await.into_iter().for_each(Result::unwrap);
        }
        await_rows(&server, "SELECT number FROM dunlin.registry_image", image).await;
    }
    let oldest = "SELECT min(number) FROM dunlin.registry_log GROUP BY cluster ORDER BY cluster";
    assert_eq!(server.sql(oldest), "10000\n1");
    busy.put("after", "", lease).await.unwrap();
    traffic.send_replace(Traffic::Passes);
    assert!(matches!(timeout(PATIENCE, watch.next()).await.unwrap(), Err(RegistryError::Compacted(_))));
    let (all, _) = frozen.range(KeyRange::all(), 0, Consistency::Stale).await.unwrap();
    assert_eq!(all.entries.iter().map(|entry| &entry.key).collect::<Vec<_>>(), ["after", "before"]);

    // An image without its entries does not count.
    server.sql("TRUNCATE dunlin.registry_log");
    assert_eq!(frozen.get("before", Consistency::Linearizable).await, Ok(None));
    assert_eq!(frozen.put("again", "", 0).await, Ok(1));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_caller_that_holds_the_lock_gets_no_more_than_a_socket_can_buffer() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    let pages = "SELECT last, cardinality(page_tags) FROM dunlin.registry_exchange('a', 0, 0,
            array_fill(7, '{12}'), array_fill(repeat('x', 1 << 20)::bytea, '{12}'));
        SELECT last, cardinality(page_tags) FROM dunlin.registry_exchange('a', 0, 0, '{}', '{}');
        SELECT last IS NULL FROM dunlin.registry_exchange('a', 12, 8, '{9}', '{x}');
        SELECT last, page_tags FROM dunlin.registry_exchange('a', 12, 7, '{9}', '{x}');";
    assert_eq!(server.sql(pages), "12|0\n12|8\nt\n13|{9}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_store_whose_connections_are_all_busy_costs_no_lease() {
    const TTL: Duration = Duration::from_secs(5);
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    // Rooms may use all connections of such a small pool.
    let store = Postgres::new(&(server.url() + "?connection_limit=3")).unwrap();
    let locker = server.connect("postgres").await;
    let node = Announced::announce(store.registry("dunlin"), NodeRecord::default(), TTL).await.unwrap();
    locker.batch_execute("BEGIN; LOCK dunlin.rooms").await.unwrap();
    // These calls can wait minutes for the lock.
    let calls = join_all((0..20).map(|_| RoomStore::expire(&store, "Note", std::time::UNIX_EPOCH)));
    let (results, ()) = tokio::join!(calls, async {
        await_rows(&server, "SELECT count(*) FROM pg_locks WHERE NOT granted", "3").await;
        let (mut renewals, until) = (node.renewals(), Instant::now() + TTL);
        timeout(PATIENCE, renewals.wait_for(|sent| *sent > until)).await.unwrap().unwrap();
        locker.batch_execute("COMMIT").await.unwrap();
    });
    assert!(results.iter().all(Result::is_ok) && node.absences().borrow().is_none(), "{results:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_role_of_nodes_can_use_the_registry_and_that_of_an_application_cannot() {
    let server = Server::new(Way::Direct);
    registry(&server).await.put("secret", "", 0).await.unwrap();
    server.sql("CREATE ROLE web LOGIN PASSWORD 'hunter2'; CREATE ROLE node LOGIN PASSWORD 'hunter2'");
    server.sql(&(grants("web") + &grants("node")));
    let of = |login: &str| {
        let postgres = Postgres::new(&server.url().replace("dunlin:hunter2", login)).unwrap();
        postgres.registry("dunlin").with_timeout(PATIENCE)
    };
    assert_eq!(of("node:hunter2").put("key", "", 0).await, Ok(2));
    for (login, cause) in
        [("web:hunter2", "permission denied"), ("node:wrong", "password authentication failed")]
    {
        let rejected = of(login).put("key", "", 0).await;
        assert!(
            matches!(&rejected, Err(RegistryError::Refused { reason }) if reason.contains(cause)),
            "{rejected:?}"
        );
    }
    let web = server.connect("web").await;
    for statement in [
        "SELECT dunlin.registry_exchange('dunlin', 0, 0, '{}', '{}')",
        "SELECT dunlin.registry_exchange('dunlin', 0, 0, '{1}', '{x}')",
        "SELECT dunlin.registry_page('dunlin', 0, 0, 999, true)",
        "SELECT dunlin.registry_save_image('dunlin', 0, 0, 'x')",
        "SELECT FROM dunlin.registry_log",
        "SELECT FROM dunlin.registry_image",
    ] {
        let error = web.batch_execute(statement).await.unwrap_err();
        assert_eq!(error.code().unwrap().code(), "42501", "{statement}");
    }
}
