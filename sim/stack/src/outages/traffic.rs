//! The application of an outage cell, and its clients. A room's key is its service and a number: `Saved-2`.

use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Msg, Result, Room, State, service};
use dunlin_client::{Client, ClientBuilder, Reconnect};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::cells::NODES;
use super::history::{Call, Caller, History, Run};
use crate::balancer::Balancer;
use crate::grid::{Event, Sabotage, read_pushes};
use crate::trace;

pub(super) const MEMORY: &str = "Memory";
pub(super) const SAVED: &str = "Saved";

pub(super) const CALL_INTERVAL: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// A member retries quickly at first, so that it enters as soon as a room can be replaced.
const RETRY_DELAY: Duration = Duration::from_millis(100);
const QUICK_RETRIES: u32 = 12;

#[derive(Clone)]
struct Host {
    node: usize,
    history: Arc<Mutex<History>>,
}

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    count: u64,
    last: Option<usize>,
}

impl Tally {
    fn add(&mut self, room: &Room, Host { node, history }: Host) -> usize {
        let number = history.lock().runs.len();
        let run = Run {
            at: trace::now(),
            room: room.key().to_owned(),
            host: node,
            token: room.token(),
            previous: self.last.replace(number),
            may_be_superseded: room.may_be_superseded(),
        };
        trace::note(format!("run {number}: {run:?}"));
        history.lock().runs.push(run);

        // Most calls stay unsaved, so that a room has something to lose.
        if room.is_saved() && self.count.is_multiple_of(3) {
            let saving = room.save();
            tokio::spawn(async move {
                if saving.await {
                    trace::note(format!("run {number} is saved"));
                    history.lock().saves.push(number);
                }
            });
        }
        self.count += 1;
        number
    }
}

macro_rules! tally {
    ($name:ident, $($options:tt)*) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name(Tally);

        #[service(room, idle = "600s", $($options)*)]
        impl $name {
            #[request(enter)]
            async fn join(&mut self, room: Room, State(host): State<Host>, Msg(_key): Msg<String>) -> Result<usize> {
                Ok(self.0.add(&room, Host::clone(&host)))
            }

            #[request]
            async fn add(&mut self, room: Room, State(host): State<Host>, Msg(_key): Msg<String>) -> Result<usize> {
                Ok(self.0.add(&room, Host::clone(&host)))
            }
        }
    };
}

tally!(Memory, in_memory);
tally!(Saved, saved = "10s");

#[derive(Clone)]
pub(super) struct Traffic {
    pub(super) balancer: Balancer,
    pub(super) history: Arc<Mutex<History>>,
    pub(super) sabotage: Option<Sabotage>,
}

impl Traffic {
    pub(super) fn app(&self, node: usize) -> App {
        App::new()
            .configure(|gate| gate.rooms_per_minute_max = usize::MAX)
            .state(Host { node, history: self.history.clone() })
            .rooms::<Memory>()
            .rooms::<Saved>()
    }

    /// Connects a newcomer, which enters these rooms in turn.
    pub(super) async fn visit(self, gate: usize, rooms: Vec<String>) {
        let caller = Caller::Newcomer { gate };
        let began = trace::now();
        let client = match self.client(gate).without_reconnect().connect().await {
            Ok(client) => client,
            Err(error) => return self.record(caller, began, Err(format!("{error:?}"))),
        };

        for room in rooms {
            self.call(&client, caller, &room, "join").await;
        }
        client.close().await;
    }

    /// Keeps calling a room. The member rejoins only after a notice, so it's stuck if it misses one.
    pub(super) async fn stay(self, member: usize, gate: usize, room: String) {
        let mut builder = self.client(gate).reconnect(Reconnect::full_jitter(RETRY_DELAY, CALL_INTERVAL));
        let pushes = builder.subscribe_all();
        let noticed = Notify::new();
        let client = builder.connect().await.expect("the gate serves before the fault");

        let notice = |event: Event| {
            trace::note(format!("Member({member}): {event:?}"));
            if self.sabotage != Some(Sabotage::NoticeHidden) {
                self.history.lock().notices.push((trace::now(), member));
            }
            noticed.notify_one();
        };

        let calls = async {
            let mut method = "join";
            let mut failures = 0;
            loop {
                let is_ok = self.call(&client, Caller::Member(member), &room, method).await;
                if is_ok {
                    method = "add";
                    failures = 0;
                } else {
                    failures += 1;
                }
                let pause = if (1..=QUICK_RETRIES).contains(&failures) { RETRY_DELAY } else { CALL_INTERVAL };
                if timeout(pause, noticed.notified()).await.is_ok() {
                    method = "join";
                    failures = 0;
                }
            }
        };

        tokio::select! {
            biased;
            () = read_pushes(&client, pushes, notice) => {}
            () = calls => {}
        }
    }

    fn client(&self, gate: usize) -> ClientBuilder {
        self.dialer(gate).connect_timeout(CALL_TIMEOUT).request_timeout(CALL_TIMEOUT)
    }

    /// Returns a client that connects to `gate` if that is ready, and otherwise to the next ready node.
    pub(super) fn dialer(&self, gate: usize) -> ClientBuilder {
        let Self { balancer, history, .. } = self.clone();
        let dial = move || {
            let is_ready = history.lock().ready();
            let node = (gate..gate + NODES.len()).map(|node| node % NODES.len()).find(|node| is_ready[*node]);
            let stream = node.and_then(|node| balancer.gate(NODES[node])?.connect_stream().ok());
            ready(stream.ok_or_else(|| io::Error::from(io::ErrorKind::ConnectionRefused)))
        };
        Client::builder("tcp://gate:1").dial_with(dial)
    }

    /// Returns whether the call succeeded.
    async fn call(&self, client: &Client, caller: Caller, room: &str, method: &str) -> bool {
        let service = if room.starts_with(SAVED) { SAVED } else { MEMORY };
        let began = trace::now();
        let result = client.request::<_, usize>(&format!("{service}.{method}"), room).await;
        let is_ok = result.is_ok();
        self.record(caller, began, result.map_err(|error| format!("{method} {room}: {error:?}")));
        is_ok
    }

    fn record(&self, caller: Caller, began: Duration, result: std::result::Result<usize, String>) {
        trace::note(format!("{caller:?}, called at {began:?}: {result:?}"));
        self.history.lock().calls.push(Call { caller, began, ended: trace::now(), result });
    }
}
