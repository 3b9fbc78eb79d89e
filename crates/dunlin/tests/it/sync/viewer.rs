//! A state sync client that records its pushes, and drops messages on a test's request.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use dunlin::Node;
use dunlin_client::{Client, Push, Pushes, Reconnect};
use dunlin_wire::Millis;
use dunlin_wire::sync::{Call, Head, PATCH_ROUTE, PushKind, Replica};
use serde::Serialize;
use serde_json::Value;
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

pub(super) async fn pause(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

/// A client that synchronizes with rooms, and records its pushes.
pub(super) struct Viewer {
    pub(super) client: Client,
    service: &'static str,
    seen: Arc<Mutex<Seen>>,
    task: AbortHandle,
}

#[derive(Default)]
pub(super) struct Seen {
    /// One for each room.
    replicas: Vec<Replica>,
    pushes: Vec<Push>,
    /// Whether the client has stopped consuming pushes. It stops reading once 64 are queued.
    pub(super) is_stalled: bool,
    /// Number of the patches and snapshots that arrive before one is lost.
    pub(super) lost_push: Option<usize>,
    /// The same for acknowledgements.
    pub(super) lost_ack: Option<usize>,
    /// The gate of the next connection; `None` while the network is down.
    gate: Option<Arc<Node>>,
    connection: Option<AbortHandle>,
}

impl Viewer {
    pub(super) async fn connect(gate: &Arc<Node>, service: &'static str) -> Self {
        let seen = Arc::new(Mutex::new(Seen { gate: Some(gate.clone()), ..Seen::default() }));
        let dialed = seen.clone();
        let mut builder = Client::builder("tcp://localhost:1")
            .dial_with(move || std::future::ready(dialed.lock().unwrap().dial()))
            .reconnect(Reconnect::full_jitter(Duration::from_millis(50), Duration::from_millis(100)))
            .push_queue(64)
            .push_backpressure();
        let pushes = builder.subscribe_all();
        let client = builder.connect().await.unwrap();
        let task = tokio::spawn(run(client.clone(), pushes, seen.clone())).abort_handle();
        Self { client, service, seen, task }
    }

    /// A member of a room, which has acknowledged its snapshot and forgotten its pushes.
    pub(super) async fn enter(gate: &Arc<Node>, service: &'static str, key: &str) -> Self {
        let viewer = Self::connect(gate, service).await;
        viewer.call("join", key).await;
        viewer.sync(None);
        pause(1_200).await;
        assert_eq!(viewer.take_kinds().first().map(String::as_str), Some("snapshot"));
        viewer
    }

    /// Asks for the state of a room.
    pub(super) fn sync(&self, key: Option<&str>) {
        let mut replica = Replica::new(self.service, key);
        replica.start();
        self.seen().replicas.push(replica);
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap()
    }

    pub(super) async fn call(&self, method: &str, body: impl Serialize) -> Value {
        self.client.request(&format!("{}.{method}", self.service), &body).await.unwrap()
    }

    /// Makes a call, and waits for its round.
    pub(super) async fn act(&self, method: &str, body: impl Serialize) {
        self.call(method, body).await;
        pause(100).await;
    }

    /// Breaks the connection. The next one goes to this gate.
    pub(super) fn redial(&self, gate: Option<&Arc<Node>>) {
        let mut seen = self.seen();
        seen.gate = gate.cloned();
        seen.connection.take().inspect(AbortHandle::abort);
    }

    /// The values of all rooms; `null` for one without a snapshot.
    pub(super) fn values(&self) -> Vec<Value> {
        let value = |replica: &Replica| replica.state().map_or(Value::Null, |state| state.read().unwrap());
        self.seen().replicas.iter().map(value).collect()
    }

    pub(super) fn value(&self) -> Value {
        self.values().remove(0)
    }

    pub(super) fn is_live(&self) -> bool {
        self.seen().replicas.iter().all(Replica::is_live)
    }

    pub(super) fn round(&self) -> u64 {
        self.value()["board"]["round"].as_u64().unwrap()
    }

    pub(super) fn take_pushes(&self) -> Vec<Push> {
        std::mem::take(&mut self.seen().pushes)
    }

    /// Takes the pushes: each is a `snapshot`, a `patch`, a `probe` without parts, or the route of an event.
    pub(super) fn take_kinds(&self) -> Vec<String> {
        let kind = |push: &Push| match Head::decode(&push.payload) {
            _ if *push.route != *PATCH_ROUTE => push.route.to_string(),
            Ok((Head { kind: PushKind::Snapshot { .. }, .. }, _)) => "snapshot".to_owned(),
            Ok((_, parts)) => if parts.is_empty() { "probe" } else { "patch" }.to_owned(),
            Err(error) => panic!("{error}"),
        };
        self.take_pushes().iter().map(kind).collect()
    }

    /// Takes the pushes, and returns the room's clock in each.
    pub(super) fn take_times(&self) -> Vec<u64> {
        self.take_pushes().iter().map(|push| Head::decode(&push.payload).unwrap().0.time).collect()
    }
}

impl Drop for Viewer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Seen {
    fn dial(&mut self) -> io::Result<DuplexStream> {
        let gate = self.gate.as_ref().and_then(|gate| gate.connect_stream().ok());
        let mut gate = gate.ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, mut far) = duplex(4_096);
        let copying = async move { copy_bidirectional(&mut far, &mut gate).await };
        self.connection = Some(tokio::spawn(copying).abort_handle());
        Ok(near)
    }

    /// Handles the pushes that have arrived, and returns the calls that are due.
    fn turn(&mut self, now: Millis, pushes: &mut Pushes) -> Vec<Call> {
        while let Some(push) = (!self.is_stalled).then(|| pushes.try_recv()).flatten() {
            if *push.route == *PATCH_ROUTE {
                if is_lost(&mut self.lost_push) {
                    continue;
                }
                for replica in &mut self.replicas {
                    replica.handle_push(now, &push.payload).unwrap();
                }
            }
            self.pushes.push(push);
        }
        let due = |replica: &mut Replica| std::iter::from_fn(|| replica.poll_call(now)).collect::<Vec<_>>();
        let mut calls: Vec<_> = self.replicas.iter_mut().flat_map(due).collect();
        calls.retain(|call| !matches!(call, Call::Ack { .. }) || !is_lost(&mut self.lost_ack));
        calls
    }
}

/// Counts down to the one message that is lost.
fn is_lost(before: &mut Option<usize>) -> bool {
    let is_lost = *before == Some(0);
    *before = before.and_then(|count| count.checked_sub(1));
    is_lost
}

async fn run(client: Client, mut pushes: Pushes, seen: Arc<Mutex<Seen>>) {
    let began = Instant::now();
    loop {
        let now = Millis(began.elapsed().as_millis().try_into().unwrap());
        let calls = seen.lock().unwrap().turn(now, &mut pushes);
        for call in calls {
            let client = client.clone();
            // The replica retries failed calls.
            tokio::spawn(async move {
                match call {
                    Call::Sync { route, body } => drop(client.request::<_, Value>(&route, &body).await),
                    Call::Ack { route, body } => drop(client.notify(&route, &body).await),
                }
            });
        }
        pause(20).await;
    }
}
