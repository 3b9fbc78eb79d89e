//! A Go gate's client is one member of a named group, although each node has its own session for it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dunlin::internal::reach::{Push, Reach, Recipients};
use dunlin::{App, Event, Group, Groups, Msg, Node, Result, Session, service};
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{GoGate, config};
use crate::cluster::bare_gate::call;
use crate::logs::Lines;

const MOMENT: Duration = Duration::from_millis(100);
/// Longer than an arbitration, or than a dead gate's sessions last.
const SETTLE_TIME: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize, Event)]
#[event("onLine")]
struct Line(String);

#[derive(Default)]
struct Boat;

#[service(room, ephemeral)]
impl Boat {
    #[request(enter)]
    async fn board(&mut self, session: Session, groups: Groups, Msg(_key): Msg<String>) -> Result<()> {
        Ok(groups.group("pond").add(&session)?)
    }
}

fn backend() -> App {
    App::for_tests()
        .rooms::<Boat>()
        .route("Pond.login", |session: Session| async move { Ok(session.bind("ann").await?) })
        .route("Pond.join", |session: Session, groups: Groups| async move {
            Ok(groups.group("pond").add(&session)?)
        })
        .route("Pond.leave", |session: Session, groups: Groups| async move {
            Ok(groups.group("pond").remove(&session)?)
        })
        .route("Pond.is_member", |session: Session, groups: Groups| async move {
            groups.group("pond").contains(&session).await
        })
        .route("Pond.say", |session: Session, groups: Groups| async move {
            Ok(groups.group("pond").broadcast_except(&Line("said".to_owned()), &session)?)
        })
        .route("Pond.tell_others", |caller: Session, reach: Reach| async move {
            let except = BTreeSet::from([caller.id().get(), caller.shared_id().get()]);
            let to = Recipients::Group("pond".to_owned());
            reach.push_without_waiting(Push::raw("onLine".to_owned(), r#""hi""#.into(), to, except));
            Ok(())
        })
}

struct Backends {
    network: MemoryNetwork,
    one: Arc<Node>,
    two: Arc<Node>,
}

impl Backends {
    async fn start() -> Self {
        let network = MemoryNetwork::new();
        let registry = MemoryRegistry::new();
        let one = backend().cluster(config(&network, &registry, "one")).local().await.unwrap();
        let two = backend().cluster(config(&network, &registry, "two")).local().await.unwrap();
        sleep(MOMENT).await;
        Self { network, one, two }
    }

    async fn gate(&self) -> GoGate {
        self.gate_at(&self.network.addr_of("gate")).await
    }

    async fn gate_at(&self, addr: &str) -> GoGate {
        GoGate::start_at(&self.network, addr, &[(&self.one, "One"), (&self.two, "Two")]).await
    }

    /// Asserts that a broadcast from either node reaches exactly these sessions of the gate, once.
    async fn assert_members(&self, gate: &GoGate, sessions: &[u64]) {
        for node in [&self.one, &self.two] {
            pond(node).broadcast(&Line("hello".to_owned())).unwrap();
            assert_eq!(gate.recipients().await, sessions);
        }
    }
}

impl GoGate {
    async fn request(&self, node: &str, session: u64, route: &str) -> String {
        let peer = self.links.peers_with(node)[0].clone();
        call(&peer, session, route, "null").await
    }

    /// Returns the session of each push that has arrived, sorted.
    async fn recipients(&self) -> Vec<u64> {
        sleep(MOMENT).await;
        let mut sessions: Vec<u64> =
            self.host.take_pushes().into_iter().flat_map(|push| push.sessions).collect();
        sessions.sort_unstable();
        sessions
    }
}

fn pond(node: &Node) -> Group {
    node.groups().group("pond")
}

#[tokio::test(start_paused = true)]
async fn a_client_that_two_nodes_add_receives_each_broadcast_once() {
    let backends = Backends::start().await;
    let gate = backends.gate().await;
    gate.request("One", 1, "Pond.join").await;
    gate.request("Two", 1, "Pond.join").await;

    assert_eq!(pond(&backends.one).count().await.unwrap(), 1);
    backends.assert_members(&gate, &[1]).await;
}

#[tokio::test(start_paused = true)]
async fn simultaneous_joins_leave_one_membership() {
    let backends = Backends::start().await;
    let gate = backends.gate().await;
    for session in 1..=3 {
        tokio::join!(gate.request("One", session, "Pond.join"), gate.request("Two", session, "Pond.join"));
    }

    sleep(SETTLE_TIME).await;
    backends.assert_members(&gate, &[1, 2, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn another_node_finds_skips_and_removes_the_member() {
    let backends = Backends::start().await;
    let gate = backends.gate().await;
    gate.request("One", 1, "Pond.join").await;
    gate.request("One", 2, "Pond.join").await;
    assert_eq!(gate.request("Two", 1, "Pond.is_member").await, "true");

    gate.request("Two", 1, "Pond.say").await;
    assert_eq!(gate.recipients().await, [2]);

    gate.request("Two", 1, "Pond.leave").await;
    backends.assert_members(&gate, &[2]).await;
}

/// An HTTP service's `except_caller` builds this push.
#[tokio::test(start_paused = true)]
async fn a_push_skips_the_caller_whose_membership_another_node_holds() {
    let backends = Backends::start().await;
    let gate = backends.gate().await;
    gate.request("One", 1, "Pond.join").await;
    gate.request("One", 2, "Pond.join").await;

    gate.request("Two", 1, "Pond.tell_others").await;
    assert_eq!(gate.recipients().await, [2]);
}

#[tokio::test(start_paused = true)]
async fn the_node_that_knows_the_user_keeps_the_membership() {
    for order in [["One", "Two"], ["Two", "One"]] {
        let backends = Backends::start().await;
        let gate = backends.gate().await;
        gate.request("One", 1, "Pond.login").await;
        for node in order {
            gate.request(node, 1, "Pond.join").await;
        }

        sleep(MOMENT).await;
        assert_eq!(pond(&backends.two).local().count(), 0);
        assert_eq!(pond(&backends.two).uids().await.unwrap(), ["ann"]);
        backends.assert_members(&gate, &[1]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_on_any_node_adds_no_second_membership() {
    let backends = Backends::start().await;
    let gate = backends.gate().await;
    let sessions: Vec<u64> = (1..=12).collect();
    for &session in &sessions {
        gate.request("Two", session, "Pond.join").await;
        call(&gate.peer, session, "Boat.board", &format!("\"boat-{session}\"")).await;
    }

    sleep(SETTLE_TIME).await;
    backends.assert_members(&gate, &sessions).await;
}

#[tokio::test(start_paused = true)]
async fn equal_ids_on_two_gates_are_two_members() {
    let backends = Backends::start().await;
    let gates = [backends.gate().await, backends.gate().await];
    gates[0].request("One", 1, "Pond.join").await;
    gates[1].request("Two", 1, "Pond.join").await;

    assert_eq!(pond(&backends.one).count().await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_ended_session_does_not_remove_the_client_to_which_a_restarted_gate_gives_its_id() {
    let backends = Backends::start().await;
    let addr = backends.network.addr_of("gate");
    let gate = backends.gate_at(&addr).await;
    gate.request("One", 1, "Pond.join").await;
    let ended = pond(&backends.one).local().members().pop().unwrap();
    gate.links.abort();
    sleep(SETTLE_TIME).await;
    assert!(ended.is_closed());

    let restarted = backends.gate_at(&addr).await;
    restarted.request("Two", 1, "Pond.join").await;
    pond(&backends.one).remove(&ended).unwrap();
    sleep(MOMENT).await;
    backends.assert_members(&restarted, &[1]).await;
}

#[tokio::test(start_paused = true)]
async fn a_push_to_several_groups_warns_of_duplicates_once() {
    let (lines, _guard) = Lines::caught();
    let backends = Backends::start().await;
    let gate = backends.gate().await;
    gate.request("One", 1, "Pond.join").await;
    backends.assert_members(&gate, &[1]).await;
    assert_eq!(lines.with("may arrive twice").len(), 0);

    let to = Recipients::Groups(vec!["pond".to_owned(), "lake".to_owned()]);
    let push = Push::raw("onLine".to_owned(), r#""hi""#.into(), to, BTreeSet::new());
    let reach = backends.one.extract::<Reach>().unwrap();
    for _ in 0..2 {
        reach.push(&push).await.unwrap();
    }
    assert_eq!(gate.recipients().await, [1, 1]);
    assert_eq!(lines.with("may arrive twice").len(), 1);
}
