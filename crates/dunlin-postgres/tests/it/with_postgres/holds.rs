//! Two servers that share a store, and are not one cluster.

use dunlin::{
    App, CallError, LocalClient, Msg, Result, RoomHolder, RoomStore as _, RoomToken, TestCluster, service,
};
use dunlin_postgres::Postgres;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::server::{Server, Way};
use super::support::{HOUR, await_rows, eventually};

#[derive(Default, Serialize, Deserialize)]
struct Vault {
    coins: u32,
}

#[service(room, saved = "10m", idle = "100ms")]
impl Vault {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.coins)
    }

    #[request]
    async fn pay(&mut self) -> Result<u32> {
        self.coins += 1;
        Ok(self.coins)
    }
}

async fn vaults(server: &Server) -> App {
    App::for_tests().rooms::<Vault>().room_store(server.store().await)
}

async fn enter(client: &LocalClient, key: &str) -> Result<u32, CallError> {
    client.request("Vault.enter", key).await
}

async fn pay(client: &LocalClient) -> u32 {
    client.request("Vault.pay", ()).await.unwrap()
}

async fn assert_rejected(client: &LocalClient) {
    let rejection = enter(client, "pond").await;
    assert!(matches!(rejection, Err(CallError::Server { code: 503, .. })), "{rejection:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_server_that_starts_before_the_first_one_stops_loses_no_call_and_names_it() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let lines = tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen().unwrap());
    // With a single subscriber, another test that reaches the log statement first would turn it off.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _guard = tracing::subscriber::set_default(lines.finish());
    let server = Server::new(Way::Pooled);
    let (old, new) = (vaults(&server).await, vaults(&server).await);
    let (ann, bob) = (old.connect().await.unwrap(), new.connect().await.unwrap());
    assert_eq!((enter(&ann, "pond").await.unwrap(), pay(&ann).await), (0, 1));
    // The room was never saved, so only renewals keep it held.
    sleep(RoomHolder::TIME).await;
    assert_rejected(&bob).await;
    assert_eq!(enter(&bob, "lake").await.unwrap(), 0, "other rooms open");
    assert_eq!(pay(&ann).await, 2);

    let logged = std::fs::read_to_string(log.path()).unwrap();
    let first = format!("has it open: process {} on `", std::process::id());
    assert!(logged.contains(&first) && logged.contains("cluster.registry"), "{logged}");

    assert!(old.local().await.unwrap().stop().await.is_clean);
    assert_eq!(enter(&bob, "pond").await.unwrap(), 2);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_room_is_free_when_it_has_ended_and_calls_wait_for_that_of_a_crashed_server() {
    let server = Server::new(Way::Direct);
    let (first, second) = (vaults(&server).await, vaults(&server).await);
    let (ann, bob) = (first.connect().await.unwrap(), second.connect().await.unwrap());
    enter(&ann, "pond").await.unwrap();
    pay(&ann).await;
    // Her next room keeps the first server live.
    enter(&ann, "lake").await.unwrap();
    assert_eq!(eventually(async || enter(&bob, "pond").await).await, 1);

    first.local().await.unwrap().abort();
    drop((first, ann));
    // Longer than a renewal that is under way.
    sleep(RoomHolder::TIME / 2).await;
    assert_eq!(enter(&bob, "lake").await.unwrap(), 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_cluster_keeps_its_rooms_from_another_one_while_they_move_and_reopen() {
    let server = Server::new(Way::Direct);
    let (mut cluster, mut other) = (TestCluster::new(), TestCluster::new());
    other.start("other", vaults(&server).await).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("first", vaults(&server).await).await.unwrap();
    let (ann, bob) = (cluster.connect("gate").await.unwrap(), other.connect("other").await.unwrap());
    enter(&ann, "pond").await.unwrap();
    cluster.start("second", vaults(&server).await).await.unwrap();
    cluster.stop("first").await;
    sleep(RoomHolder::TIME).await;
    assert_rejected(&bob).await;
    assert_eq!(pay(&ann).await, 1);

    cluster.start("third", vaults(&server).await).await.unwrap();
    // The hold does not end with the node.
    server.sql("UPDATE dunlin.holders SET until = now() + interval '1 hour'");
    cluster.kill("second");
    eventually(async || enter(&ann, "pond").await).await;
    assert_rejected(&bob).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_role_that_could_save_rooms_can_hold_them_after_the_migration() {
    let server = Server::new(Way::Direct);
    server.sql(&format!(
        "CREATE ROLE node LOGIN PASSWORD 'hunter2'; SET ROLE dunlin;\n{}",
        include_str!("schema-1.sql")
    ));
    server.sql(&super::functions::grants("node"));
    server.store().await;
    let store = Postgres::new(&server.url().replace("dunlin:", "node:")).unwrap();
    let holder = RoomHolder::new(1, "one");
    store.hold_room("Vault", "pond", RoomToken::new(1, 1), &holder).await.unwrap();
    store.renew_holder(&holder, HOUR).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_server_warns_of_a_running_one_outside_of_its_cluster() {
    let server = Server::new(Way::Pooled);
    let log = tempfile::NamedTempFile::new().unwrap();
    // The store logs on a thread of its own.
    tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen().unwrap()).init();
    let stores = [server.store().await, server.store().await, server.store().await];
    server.sql("INSERT INTO dunlin.holders VALUES (-1, 'stopped', now())");
    for (store, cluster) in stores.iter().zip([Some("shop"), Some("shop"), None]) {
        store.warn_of_other_servers("lone", cluster);
    }
    // The servers refresh their rows at the same moments, 5 s apart. One may read just before another's first
    // write, after its second, and before its third, so it sees a change only in its fourth round.
    sleep(std::time::Duration::from_secs(18)).await;
    let logged = std::fs::read_to_string(log.path()).unwrap();
    let count = |other| {
        logged.lines().filter(|line| line.contains("another server uses") && line.contains(other)).count()
    };
    assert_eq!(
        ["the single server `lone`", "the cluster `shop`", "stopped"].map(count),
        [2, 1, 0],
        "{logged}"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn an_idle_server_without_neighbors_closes_all_its_connections() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    store.warn_of_other_servers("idle", None);
    let app = App::for_tests().rooms::<Vault>().room_store(store);
    let ann = app.connect().await.unwrap();
    // The server polls for a minute, and a connection closes after 10 s without a statement.
    sleep(std::time::Duration::from_secs(70)).await;
    await_rows(&server, "SELECT count(*) FROM pg_stat_activity WHERE usename = 'dunlin'", "0").await;
    assert_eq!(eventually(async || enter(&ann, "pond").await).await, 0);
}
