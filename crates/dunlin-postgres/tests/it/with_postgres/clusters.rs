//! Nodes that use the database as their registry while it is down, hung or rolled back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, ClusterConfig, LocalClient, Msg, Node, Result, Room, RoomToken, Timing, service};
use dunlin_postgres::Postgres;
use dunlin_registry::nodes::NodeState;
use futures_util::future::join_all;
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::server::{Server, Way};
use super::support::{await_rows, eventually};

const TTL: Duration = Duration::from_secs(5);
const DISCONNECT: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'dunlin'";

#[derive(Default)]
struct Counter(u64);

#[derive(Deserialize)]
struct Add {
    room: String,
}

#[service(room, ephemeral)]
impl Counter {
    #[request(enter = room)]
    async fn add(&mut self, room: Room, Msg(_add): Msg<Add>) -> Result<(u64, [u8; 16])> {
        self.0 += 1;
        Ok((self.0, room.token().to_bytes()))
    }
}

/// A node with the same settings as all others, and its one client.
struct Member {
    node: Arc<Node>,
    client: LocalClient,
}

impl Member {
    async fn start(url: &str) -> Self {
        let postgres = Postgres::new(url).unwrap();
        postgres.prepare_or_retry(true).await.unwrap();
        let config = ClusterConfig::new("node", "127.0.0.1:0").registry(postgres.registry("dunlin"));
        let app = App::for_tests()
            .rooms::<Counter>()
            .cluster(config.timing(Timing { lease_ttl: TTL, ..Timing::default() }));
        Self { node: app.local().await.unwrap(), client: app.connect().await.unwrap() }
    }

    async fn add(&self, room: &str) -> (u64, RoomToken) {
        let payload = json!({"room": room});
        let (count, token) = eventually(async || self.client.request("Counter.add", &payload).await).await;
        (count, RoomToken::from_bytes(token))
    }
}

/// Waits until each node sees exactly these nodes, as up and with different numbers.
async fn agree(members: &[Member]) {
    let ids: BTreeSet<_> = members.iter().map(|member| member.node.record().unwrap().node_id()).collect();
    for member in members {
        eventually(async || {
            let table = member.node.with_links(|links| links.nodes()).unwrap();
            let up = || table.iter().filter(|node| node.state() == NodeState::Up);
            let numbers: BTreeSet<_> = up().map(|node| node.number).collect();
            let is_right = table.iter().map(|node| node.node_id()).collect::<BTreeSet<_>>() == ids;
            if is_right && numbers.len() == ids.len() { Ok(()) } else { Err(table.clone()) }
        })
        .await;
    }
}

/// Waits until every node has renewed its record, and has therefore noticed previous changes to the log.
async fn renewed(members: &[Member]) {
    let now = Instant::now();
    for member in members {
        let renewals = member.node.with_links(|links| links.renewals()).unwrap();
        eventually(async || if *renewals.borrow() > now { Ok(()) } else { Err("no renewal") }).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn ten_nodes_that_start_together_on_an_empty_database_form_one_cluster() {
    let server = Server::new(Way::Pooled);
    let url = server.url();
    let members = join_all((0..10).map(|_| Member::start(&url))).await;
    agree(&members).await;
    for (member, count) in members.iter().zip(1..) {
        assert_eq!(member.add("pond").await.0, count);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_database_that_is_stopped_frozen_read_only_or_out_of_connections_costs_no_lease_and_no_room() {
    type Step = fn(&mut Server);
    fn set_read_only(server: &Server, is_on: bool) {
        server.sql(&format!(
            "ALTER SYSTEM SET default_transaction_read_only = {is_on}; SELECT pg_reload_conf()"
        ));
    }
    let outages: [(Step, Step); 4] = [
        (Server::crash, |server| server.start(&[])),
        (|server| server.signal(Signal::STOP), |server| server.signal(Signal::CONT)),
        (|server| set_read_only(server, true), |server| set_read_only(server, false)),
        (
            |server| drop(server.sql(&format!("ALTER ROLE dunlin CONNECTION LIMIT 0; {DISCONNECT}"))),
            |server| drop(server.sql("ALTER ROLE dunlin CONNECTION LIMIT -1")),
        ),
    ];
    let mut server = Server::new(Way::Direct);
    let url = server.url();
    let members = join_all((0..3).map(|_| Member::start(&url))).await;
    agree(&members).await;
    let mut counts = 1..;
    let mut count_on_all = async || {
        for member in &members {
            assert_eq!(Some(member.add("pond").await.0), counts.next());
        }
    };
    count_on_all().await;
    for (index, (begin, end)) in outages.into_iter().enumerate() {
        begin(&mut server);
        sleep(TTL + Duration::from_secs(1)).await;
        count_on_all().await;
        assert_eq!(members[0].add(&format!("new-{index}")).await.0, 1);
        assert!(members.iter().all(|member| member.node.registry().unwrap().last_failure().is_some()));
        end(&mut server);
        renewed(&members).await;
        let absent = members.iter().filter_map(|member| member.node.with_links(|links| links.absent_at())?);
        assert_eq!(absent.count(), 0, "outage {index}");
    }
    count_on_all().await;
}

/// Rolls the database back to a two-node state. Since then, one of them has left and a third has joined.
async fn goes_back(url: &str, remember: impl AsyncFnOnce(), go_back: impl FnOnce()) {
    let mut members = join_all((0..2).map(|_| Member::start(url))).await;
    agree(&members).await;
    remember().await;
    members.pop().unwrap().node.stop().await;
    members.push(Member::start(url).await);
    agree(&members).await;
    let before = join_all((0..8).map(async |n| members[1].add(&format!("old-{n}")).await.1)).await;

    go_back();
    members.push(Member::start(url).await);
    renewed(&members).await;
    agree(&members).await;
    for member in &members {
        let (count, token) = member.add(&format!("new-{}", member.node.record().unwrap().id)).await;
        assert!(count == 1 && before.iter().all(|old| *old < token), "{token:?} after {before:?}");
    }
    for n in 0..8 {
        assert_eq!(members[2].add(&format!("old-{n}")).await.0, 2, "room {n} was lost");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn after_a_restored_dump_nodes_agree_tokens_grow_and_rooms_stay() {
    let server = Server::new(Way::Direct);
    let dump =
        async || drop(server.tool("pg_dump", &["app", "--schema=dunlin", "--format=custom", "--file=dump"]));
    let restore =
        || drop(server.tool("pg_restore", &["--dbname=app", "--clean", "--single-transaction", "dump"]));
    goes_back(&server.url(), dump, restore).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: runs alone"]
async fn after_a_failover_to_a_late_standby_nodes_agree_tokens_grow_and_rooms_stay() {
    let primary = Server::new(Way::Direct);
    let standby = primary.standby();
    let url = format!("postgres://dunlin:hunter2@{},{}/app", primary.host(), standby.host());
    let fall_behind = async || {
        standby.sql("ALTER SYSTEM SET primary_conninfo = ''; SELECT pg_reload_conf();");
        await_rows(&primary, "SELECT count(*) FROM pg_stat_replication", "0").await;
    };
    let fail_over = || {
        primary.signal(Signal::STOP);
        standby.sql("SELECT pg_promote()");
    };
    goes_back(&url, fall_behind, fail_over).await;
}
