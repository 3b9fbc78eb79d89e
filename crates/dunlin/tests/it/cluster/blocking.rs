//! Code that blocks its thread, on two equal nodes with real threads, sockets and Raft. The runtime of the
//! application has one thread.

use std::time::Duration;

use dunlin::{App, ClusterConfig, Msg, Node, Result, State, Timing, VoterConfig, service};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tempfile::TempDir;

use crate::blockade::{Gate, Opener, block, call, client};
use crate::logs::Lines;
use crate::support::{Wire, eventually, serve};

#[derive(Default, Serialize, Deserialize)]
struct Purse {
    coins: u32,
}

#[service(room)]
impl Purse {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn add(&mut self) -> Result<u32> {
        self.coins += 1;
        Ok(self.coins)
    }

    #[request]
    async fn block(&mut self, State(gate): State<Gate>) -> Result<()> {
        gate.block()
    }
}

/// Both nodes host rooms. The first is the voter, and the only one with the `Far` service.
async fn two_nodes(gate: &Gate) -> (TempDir, [Node; 2]) {
    let (dir, addr) = (tempfile::tempdir().unwrap(), dunlin_test_ports::reserve().unwrap().to_string());
    let url = format!("http://{addr}");
    let app = |name: &str, addr: &str| {
        let block = |State(gate): State<Gate>| async move { gate.block() };
        let app = App::for_tests().state(gate.clone()).rooms::<Purse>().route("Near.block", block);
        let app =
            app.configure(|gate| (gate.room_threads, gate.request_timeout) = (2, Duration::from_secs(60)));
        (app, ClusterConfig::new(name, addr).voters([(1, &*url)]))
    };
    let (one, config) = app("one", &addr);
    let one = one
        .route("Far.ping", || async { Ok(()) })
        .route("Far.block", |State(gate): State<Gate>| async move { gate.block() })
        .route("Far.blockLater", |State(gate): State<Gate>| async move {
            tokio::task::yield_now().await;
            gate.block()
        });
    let one = serve(one.cluster(config.voter(VoterConfig::new(1, dir.path())))).await.0;
    let (two, config) = app("two", "127.0.0.1:0");
    let two = serve(two.cluster(config)).await.0;
    eventually("a link to the second node", || one.links().iter().any(|link| link.is_up)).await;
    (dir, [one, two])
}

/// Clients of the second node, each in a room of its own with one coin. Both nodes have some of the rooms.
async fn members(nodes: &[Node; 2]) -> Vec<Wire> {
    let mut members = Vec::new();
    while nodes.iter().any(|node| node.open_rooms().len() < 2) {
        let mut member = client(&nodes[1]).await;
        call(&mut member, "Purse.join", json!(format!("purse-{}", members.len()))).await;
        assert_eq!(call(&mut member, "Purse.add", json!(null)).await, 1);
        members.push(member);
    }
    members
}

async fn assert_logged(lines: &Lines, route: &str) {
    let is_logged =
        || lines.with(&format!("route={route} ")).iter().any(|line| line.contains("a call is blocking"));
    eventually(route, is_logged).await;
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_forwarded_call_that_blocks_delays_only_its_session_and_the_log_names_its_route_meanwhile() {
    let (lines, gate) = (Lines::of_all_threads(), Gate::default());
    let opener = Opener(gate.clone());
    let (_dir, nodes) = two_nodes(&gate).await;
    let (mut members, mut blocker) = (members(&nodes).await, client(&nodes[1]).await);
    block(&mut blocker, "Far.block", &gate).await;
    blocker.send_message(b"\x00\x0a\x08Far.pingnull").await;
    for member in &mut members {
        assert_eq!(call(member, "Purse.add", json!(null)).await, 2);
        call(member, "Far.ping", json!(null)).await;
    }
    assert_logged(&lines, "Far.block").await;
    drop(opener);
    // In the order of the calls.
    assert_eq!((blocker.response(9).await.0, blocker.response(10).await.0), (0x04, 0x04));
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn code_that_blocks_on_every_kind_of_thread_for_longer_than_a_lease_costs_no_link_lease_or_room() {
    let (lines, gate) = (Lines::of_all_threads(), Gate::default());
    let opener = Opener(gate.clone());
    let (_dir, nodes) = two_nodes(&gate).await;
    let mut members = members(&nodes).await;
    let mut blockers = [client(&nodes[1]).await, client(&nodes[1]).await, client(&nodes[0]).await];
    call(&mut blockers[0], "Purse.join", json!(nodes[0].open_rooms()[0].key())).await;
    let routes = ["Purse.block", "Far.blockLater", "Near.block"];
    for (blocker, route) in blockers.iter_mut().zip(routes) {
        block(blocker, route, &gate).await;
    }
    // This blocks the runtime of the application, as a timer or a channel could.
    std::thread::sleep(Timing::default().lease_ttl + Duration::from_secs(3));
    for route in routes {
        assert_logged(&lines, route).await;
    }
    drop(opener);
    for blocker in &mut blockers {
        assert_eq!(blocker.response(9).await.0, 0x04);
    }
    for member in &mut members {
        assert_eq!(call(member, "Purse.add", json!(null)).await, 2);
    }
    for node in &nodes {
        assert_eq!(node.links().iter().map(|link| (link.is_up, link.links)).collect::<Vec<_>>(), [(true, 1)]);
        assert_eq!(node.with_links(|links| links.absent_at()), Some(None));
    }
}
