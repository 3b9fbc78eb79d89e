//! A room that broadcasts numbers, and a client that checks them while it changes its gate.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{
    App, Event, Logins, Msg, Node, Result, Resume, Room, Session, SessionGap, State, TestCluster, service,
};
use dunlin_client::{Client, Pushes, Reconnect};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{copy_bidirectional, duplex};
use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::support::Journal;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Clock {
    number: u64,
}

#[derive(Serialize, Deserialize, Event)]
#[event("onNumber")]
pub(super) struct Number {
    pub(super) number: u64,
}

struct NodeName(&'static str);

#[service(room)]
impl Clock {
    #[request(enter)]
    async fn join(&mut self, State(name): State<NodeName>, Msg(_room): Msg<String>) -> Result<String> {
        Ok(name.0.to_owned())
    }

    #[request]
    async fn count(&mut self, room: Room) -> Result<usize> {
        Ok(room.count())
    }

    /// Fills the links with pushes to members of a user.
    #[request]
    async fn flood(&mut self, room: Room) -> Result<()> {
        for member in room.members().iter().filter(|member| member.uid().is_some()) {
            while member.push_raw("onFlood", vec![0; 32 << 10]).is_ok() {}
        }
        Ok(())
    }

    #[every("100ms")]
    async fn tick(&mut self, room: Room) {
        self.number += 1;
        room.broadcast(&Number { number: self.number }).unwrap();
    }

    #[left]
    async fn gone(&mut self, _session: Session, State(journal): State<Journal>) {
        journal.note("left");
    }
}

/// A session may be in several of these rooms.
#[derive(Default, Serialize, Deserialize)]
struct Topic {}

#[service(room, many)]
impl Topic {
    #[request(enter)]
    async fn join(&mut self, Msg(_topic): Msg<String>) -> Result<bool> {
        Ok(true)
    }
}

pub(super) fn gate() -> App {
    App::for_tests().configure(|gate| {
        gate.resume = Some(Resume::default());
        gate.send_queue.packets_max = 10_000;
    })
}

pub(super) fn host(name: &'static str, journal: &Journal) -> App {
    gate().rooms::<Clock>().rooms::<Topic>().state(NodeName(name)).state(journal.clone())
}

/// An application whose clients log in with `Login.me`.
pub(super) fn with_logins(app: App) -> App {
    app.logins(Logins::newest_wins()).route(
        "Login.me",
        |session: Session, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            Ok(())
        },
    )
}

/// Three nodes, and the room `pond` on one of them.
pub(super) struct Pond {
    pub(super) cluster: TestCluster,
    pub(super) journal: Journal,
    pub(super) host: &'static str,
    pub(super) gates: [&'static str; 2],
}

impl Pond {
    /// Without `are_equal` only one node has rooms.
    pub(super) async fn start(are_equal: bool) -> Self {
        let (mut cluster, journal, mut names) = (TestCluster::new(), Journal::default(), ["a", "b", "c"]);
        for name in names {
            let app = if are_equal || name == "a" { host(name, &journal) } else { gate() };
            cluster.start(name, app).await.unwrap();
        }
        let scout = cluster.connect("a").await.unwrap();
        let found: String = scout.request("Clock.join", "pond").await.unwrap();
        scout.close().await;
        wait(100).await;
        names.sort_by_key(|name| **name != *found);
        let [host, one, two] = names;
        Self { cluster, journal, host, gates: [one, two] }
    }

    /// A member of the room on the first gate.
    pub(super) async fn member(&self) -> Listener {
        let listener = Listener::connect(self.cluster.node(self.gates[0])).await;
        listener.join("pond").await;
        wait(500).await;
        listener
    }

    /// Number of members that have left, excluding the one that opened the room.
    pub(super) fn left(&self) -> usize {
        self.journal.entries().len() - 1
    }
}

pub(super) async fn wait(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

/// A client's network path to its gate.
#[derive(Default)]
struct Route {
    gate: Option<Arc<Node>>,
    connection: Option<AbortHandle>,
}

/// A client that resumes its session.
pub(super) struct Listener {
    client: Client,
    pushes: Pushes,
    route: Arc<Mutex<Route>>,
    /// The last number, unless a notice has come since.
    last: Option<u64>,
}

impl Listener {
    pub(super) async fn connect(gate: &Arc<Node>) -> Self {
        let route = Arc::new(Mutex::new(Route { gate: Some(gate.clone()), connection: None }));
        let dialed = route.clone();
        let dial = move || {
            let mut route = dialed.lock().unwrap();
            let stream = route.gate.as_ref().and_then(|gate| gate.connect_stream().ok());
            let near = stream.map(|mut stream| {
                let (near, mut far) = duplex(1 << 16);
                let copying = tokio::spawn(async move { copy_bidirectional(&mut far, &mut stream).await });
                route.connection = Some(copying.abort_handle());
                near
            });
            std::future::ready(near.ok_or_else(|| io::Error::from(io::ErrorKind::ConnectionRefused)))
        };
        let pauses = Reconnect::full_jitter(Duration::from_millis(10), Duration::from_millis(100));
        let mut builder =
            Client::builder("tcp://localhost:1").reconnect(pauses).push_queue(10_000).dial_with(dial);
        let pushes = builder.subscribe_all();
        Self { client: builder.connect().await.unwrap(), pushes, route, last: None }
    }

    /// Selects the gate for new connections, which fail if it is `None`.
    pub(super) fn prefer(&self, gate: Option<&Arc<Node>>) {
        self.route.lock().unwrap().gate = gate.cloned();
    }

    /// Breaks the connection, and returns to a gate.
    pub(super) fn move_to(&self, gate: Option<&Arc<Node>>) {
        self.prefer(gate);
        self.route.lock().unwrap().connection.take().iter().for_each(AbortHandle::abort);
    }

    pub(super) async fn request<T: DeserializeOwned>(&self, route: &str, body: impl Serialize) -> Option<T> {
        let response = self.client.request_raw(route, serde_json::to_vec(&body).unwrap()).await.ok()?;
        Some(serde_json::from_slice(&response).unwrap())
    }

    /// Returns the node of the room.
    pub(super) async fn join(&self, room: &str) -> String {
        self.request("Clock.join", room).await.expect("the room admits the client")
    }

    /// What has arrived since the last call, with `numbers` for each run of numbers. Panics on an unreported
    /// gap.
    pub(super) fn seen(&mut self) -> Vec<String> {
        let mut seen: Vec<String> = Vec::new();
        while let Some(push) = self.pushes.try_recv() {
            let event = match push.route.as_ref() {
                "onFlood" => continue,
                Number::ROUTE => {
                    let Number { number } = serde_json::from_slice(&push.payload).unwrap();
                    let last = self.last.replace(number);
                    assert!(
                        last.is_none_or(|last| number == last + 1),
                        "{number} follows {last:?} in {seen:?}"
                    );
                    "numbers".to_owned()
                }
                SessionGap::ROUTE => serde_json::from_slice::<SessionGap>(&push.payload).unwrap().reason,
                route => route.to_owned(),
            };
            if event != "numbers" {
                self.last = None;
            }
            if seen.last() != Some(&event) {
                seen.push(event);
            }
        }
        seen
    }

    /// Asserts that nothing but numbers has arrived, and that they still arrive.
    pub(super) async fn has_missed_nothing(&mut self) {
        assert_eq!(self.seen(), ["numbers"]);
        wait(300).await;
        assert_eq!(self.seen(), ["numbers"]);
    }
}
