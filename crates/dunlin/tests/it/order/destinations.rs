//! A session's calls keep their order wherever they run. No client here waits between two calls.

use std::time::Duration;

use dunlin::service::{Call, CallOrigin, Next, from_fn};
use dunlin::{
    App, CallError, Error, LocalClient, Msg, Policy, Result, Room, RouteOptions, Session, State, TestCluster,
    service,
};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::support::Journal;

const WORK_TIME: Duration = Duration::from_millis(20);
const SLOW_TIME: Duration = Duration::from_secs(5);

/// The name of the node that runs a call.
struct NodeName(&'static str);

#[derive(Default, Serialize, Deserialize)]
struct Table {}

#[service(room)]
impl Table {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(to)]
    async fn user(&mut self, session: Session, Msg(_key): Msg<String>) -> Result<String> {
        Ok(user_of(&session))
    }

    #[request]
    async fn key(&mut self, room: Room) -> Result<String> {
        Ok(room.key().to_owned())
    }
}

struct Lobby;

#[service]
impl Lobby {
    #[request]
    async fn log_in(&self, session: Session, Msg(name): Msg<String>) -> Result<()> {
        sleep(WORK_TIME).await;
        session.unbind();
        Ok(session.bind(name).await?)
    }

    #[request]
    async fn seat(&self, session: Session, Msg(key): Msg<String>) -> Result<()> {
        sleep(WORK_TIME).await;
        session.call("Table.join", &key).await
    }

    #[request]
    async fn pick(&self, session: Session, Msg(node): Msg<String>) -> Result<()> {
        sleep(WORK_TIME).await;
        session.share("node", &node).unwrap();
        Ok(())
    }

    /// Returns the user and the node.
    #[request]
    async fn whoami(&self, session: Session, State(node): State<NodeName>) -> Result<(String, String)> {
        Ok((user_of(&session), node.0.to_owned()))
    }

    #[request]
    async fn note(&self, State(journal): State<Journal>, Msg((entry, ms)): Msg<(String, u64)>) -> Result<()> {
        sleep(Duration::from_millis(ms)).await;
        journal.note(entry);
        Ok(())
    }

    #[request(concurrent)]
    async fn search(&self) -> Result<()> {
        sleep(SLOW_TIME).await;
        Ok(())
    }
}

fn user_of(session: &Session) -> String {
    session.uid().as_deref().unwrap_or("guest").to_owned()
}

/// Starts two lobbies, a host of tables, and a gate that `configure` changes.
async fn start(configure: impl FnOnce(App) -> App) -> (TestCluster, LocalClient) {
    let journal = Journal::default();
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        let lobby = App::for_tests().state(NodeName(name)).state(journal.clone()).service(Lobby);
        cluster.start(name, lobby).await.unwrap();
    }
    cluster.start("host", App::for_tests().rooms::<Table>()).await.unwrap();

    let gate = App::for_tests()
        .configure(|gate| gate.rooms_per_minute_max = usize::MAX)
        .state(journal)
        .route("Gate.read", async |State(journal): State<Journal>| Ok(journal.entries()))
        .route_with("Gate.ping", RouteOptions::default().concurrent(), async || Ok(()));
    cluster.start("gate", configure(gate)).await.unwrap();
    cluster.settle().await;

    let client = cluster.connect("gate").await.unwrap();
    (cluster, client)
}

async fn read(client: &LocalClient) -> Vec<String> {
    client.request("Gate.read", ()).await.unwrap()
}

async fn whoami(client: &LocalClient) -> (String, String) {
    client.request("Lobby.whoami", ()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_call_to_a_room_runs_as_the_user_who_has_just_logged_in_on_another_node() {
    let (cluster, client) = start(|gate| gate).await;
    let bob = cluster.connect("gate").await.unwrap();
    bob.request::<()>("Table.join", "a").await.unwrap();

    for name in ["ann", "cid", "dan"] {
        client.notify("Lobby.log_in", name).await.unwrap();
        assert_eq!(client.request::<String>("Table.user", "a").await.unwrap(), name);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_goes_to_the_room_in_which_a_lobby_is_seating_its_session() {
    let (_cluster, client) = start(|gate| gate).await;
    for key in ["a", "b", "c"] {
        client.notify("Lobby.seat", key).await.unwrap();
        assert_eq!(client.request::<String>("Table.key", ()).await.unwrap(), key);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_to_one_service_leave_the_gate_at_once_and_the_next_service_waits_for_all() {
    let (cluster, client) = start(|gate| gate).await;
    for (entry, ms) in [("a", 300), ("b", 200), ("c", 100)] {
        client.notify("Lobby.note", (entry, ms)).await.unwrap();
    }
    sleep(WORK_TIME).await;

    assert_eq!(cluster.node("gate").stats().forwarded_out, 3);
    assert_eq!(read(&client).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn calls_to_one_service_keep_their_order_across_its_nodes() {
    let by_entry = |call: &Call| call.body().to_vec();
    let (_cluster, client) = start(|gate| gate.dispatch_by("Lobby", by_entry)).await;
    let entries: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    for (entry, ms) in entries.iter().zip((0..20).rev()) {
        client.notify("Lobby.note", (entry, ms)).await.unwrap();
    }

    assert_eq!(read(&client).await, entries);
}

#[tokio::test(start_paused = true)]
async fn calls_behind_a_login_go_to_the_next_users_node_in_order() {
    let (_cluster, client) = start(|gate| gate.dispatch("Lobby", Policy::Hash)).await;
    let mut entries = Vec::new();
    for number in 0..12 {
        let name = format!("user {number}");
        client.notify("Lobby.log_in", &name).await.unwrap();
        for ms in [9, 5, 1] {
            entries.push(format!("{name}: {ms}"));
            client.notify("Lobby.note", (entries.last(), ms)).await.unwrap();
        }

        let at_once = whoami(&client).await;
        assert_eq!((&at_once.0, &at_once), (&name, &whoami(&client).await));
    }

    assert_eq!(read(&client).await, entries);
}

#[tokio::test(start_paused = true)]
async fn a_dispatch_function_sees_the_value_that_the_previous_call_shares() {
    let (_cluster, client) = start(|gate| {
        gate.dispatch_with("Lobby", |call, nodes| {
            let name = call.session().shared::<String>("node").unwrap_or_else(|| "one".to_owned());
            nodes.iter().find(|node| node.name == name).map(|node| node.id)
        })
    })
    .await;

    for node in ["two", "one", "two"] {
        client.notify("Lobby.pick", node).await.unwrap();
        assert_eq!(whoami(&client).await.1, node);
    }
}

#[tokio::test(start_paused = true)]
async fn a_gates_layer_sees_the_login_ahead_of_a_call_and_cannot_reorder_calls() {
    let guard = from_fn(async |call: Call, next: Next| {
        if call.origin() == CallOrigin::Client && call.route() != "Lobby.log_in" {
            call.session().uid().ok_or_else(|| Error::unauthenticated("log in first"))?;
        }
        if call.body().starts_with(br#"["delayed""#) {
            sleep(WORK_TIME).await;
        }
        next.run(call).await
    });
    let (_cluster, client) = start(|gate| gate.layer(guard)).await;

    client.notify("Lobby.log_in", "ann").await.unwrap();
    for entry in ["first", "delayed", "last"] {
        client.notify("Lobby.note", (entry, 0)).await.unwrap();
    }
    assert_eq!(read(&client).await, ["first", "delayed", "last"]);
}

#[tokio::test(start_paused = true)]
async fn a_backends_layer_cannot_reorder_calls() {
    let delay = from_fn(async |call: Call, next: Next| {
        if call.body().starts_with(br#"["delayed""#) {
            sleep(WORK_TIME).await;
        }
        next.run(call).await
    });
    let journal = Journal::default();
    let lobby = App::for_tests().state(NodeName("one")).state(journal.clone()).service(Lobby).layer(delay);
    let mut cluster = TestCluster::new();
    cluster.start("one", lobby).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();

    let client = cluster.connect("gate").await.unwrap();
    for entry in ["first", "delayed", "last"] {
        client.notify("Lobby.note", (entry, 0)).await.unwrap();
    }
    whoami(&client).await;
    assert_eq!(journal.entries(), ["first", "delayed", "last"]);
}

#[tokio::test(start_paused = true)]
async fn a_concurrent_route_neither_waits_nor_delays_on_any_node() {
    let (_cluster, client) = start(|gate| gate).await;
    let began = Instant::now();

    client.notify("Lobby.search", ()).await.unwrap();
    read(&client).await;
    client.notify("Lobby.note", ("slow", 5_000)).await.unwrap();
    client.request::<()>("Gate.ping", ()).await.unwrap();
    assert!(began.elapsed() < WORK_TIME, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_hangs_delays_other_calls_only_until_its_timeout() {
    let (_cluster, client) = start(|gate| gate).await;
    client.notify("Lobby.note", ("never", 3_600_000)).await.unwrap();

    let expired = client.request::<Vec<String>>("Gate.read", ()).await.unwrap_err();
    assert!(matches!(expired, CallError::Server { code: Error::TIMEOUT, .. }), "{expired:?}");
    assert!(read(&client).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_dies_delays_other_calls_only_until_it_is_missed() {
    let (mut cluster, client) = start(|gate| gate).await;
    let lobby = whoami(&client).await.1;
    client.notify("Lobby.note", ("never", 3_600_000)).await.unwrap();
    sleep(WORK_TIME).await;

    cluster.kill(&lobby);
    let began = Instant::now();
    assert!(read(&client).await.is_empty());
    assert!(began.elapsed() < SLOW_TIME, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_link_that_resets_keeps_the_order() {
    let (cluster, client) = start(|gate| gate).await;
    let lobby = whoami(&client).await.1;
    let notes = ["a", "b", "c"].map(|entry| client.request::<()>("Lobby.note", (entry, 30)));
    let reset = async {
        sleep(WORK_TIME).await;
        cluster.reset("gate", &lobby);
    };

    let (_, entries, ()) = tokio::join!(biased; join_all(notes), read(&client), reset);
    assert_eq!(entries, ["a", "b", "c"]);
}
