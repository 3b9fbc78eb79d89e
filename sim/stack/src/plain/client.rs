//! A client as nano games have it. It decrypts and decodes every push, and replies to its room's at once.
//!
//! It retries a login or a trip that fails. After that, only a closed connection makes it repeat them.

use std::time::Duration;

use dunlin::{ClientConfig, ClientSys, Event as _};
use dunlin_client::{Client, Pushes};
use fastrand::Rng;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::Gate;
use super::dialect::{Dialect, Note, Topic};
use super::invariants::Event;
use crate::bug::Bug;
use crate::trace;

const RETRY_DELAY: Duration = Duration::from_millis(700);

/// How long the client waits for a handshake, or for a trip's pushes. A link survives no longer stall.
const PATIENCE: Duration = Duration::from_secs(4);

/// Longer than the server's, so that the client abandons no call that is still running.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of rooms that a traveler visits.
const ROOM_COUNT: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Changes rooms, which also repairs a lost seat. The others never do.
    Traveler,
    /// Stays in a room that moves.
    Resident,
    /// Same as `Resident`, and is in a group on its master's node.
    GroupMember,
    /// Stays in a room that ends with its host.
    Camper,
}

impl Role {
    pub(super) const ALL: [Self; 4] = [Self::Traveler, Self::Resident, Self::GroupMember, Self::Camper];
}

pub(super) struct PlainClient {
    pub(super) index: usize,
    pub(super) uid: String,
    pub(super) role: Role,
    dialect: Dialect,
    rng: Mutex<Rng>,
    departure: Notify,
    events: Mutex<Vec<Event>>,
}

impl PlainClient {
    pub(super) fn new(index: usize, role: Role, dialect: Dialect, rng: Rng) -> Self {
        let uid = format!("plain{index}");
        Self {
            index,
            uid,
            role,
            dialect,
            rng: Mutex::new(rng),
            departure: Notify::new(),
            events: Mutex::default(),
        }
    }

    /// Returns a route of its room service.
    pub(super) fn route(&self, method: &str) -> String {
        let is_camping = self.role == Role::Camper || Bug::SceneNotMoved.is_planted();
        format!("{}.{method}", if is_camping { "Camp" } else { "Scene" })
    }

    /// Returns the keys of its rooms. A traveler also visits those of the next clients.
    pub(super) fn rooms(&self) -> Vec<String> {
        let count = if self.role == Role::Traveler { ROOM_COUNT } else { 1 };
        (self.index..self.index + count).map(|number| format!("room{number}")).collect()
    }

    pub(super) fn travel(&self) {
        if self.role == Role::Traveler {
            self.departure.notify_one();
        }
    }

    pub(super) fn record(&self, event: Event) {
        trace::note(format!("{}: {event:?}", self.uid));
        self.events.lock().push(event);
    }

    pub(super) fn events(&self) -> Vec<Event> {
        self.events.lock().clone()
    }

    pub(super) async fn run(&self, gates: &impl Fn() -> Vec<Gate>) {
        loop {
            let gate = self.rng.lock().choice(gates());
            if let Some(gate) = gate
                && let Some((socket, pushes)) = connect(&gate).await
            {
                Connection { client: self, gate, socket, progress: watch::Sender::default() }
                    .run(pushes)
                    .await;
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

async fn connect(gate: &Gate) -> Option<(Client, Pushes)> {
    let stream = gate.node.upgrade()?.connect_stream().ok()?;

    let kind = if Bug::NoticesSent.is_planted() { "dunlin" } else { "js-websocket" };
    let sys = ClientSys { kind: Some(kind.to_owned()), ..ClientSys::default() };
    let user = serde_json::json!({ "is_guest": true });
    let mut builder = Client::builder("ws://gate/")
        .protocol(ClientConfig { sys, user, ..ClientConfig::default() })
        .without_reconnect()
        .connect_timeout(PATIENCE)
        .request_timeout(REQUEST_TIMEOUT);

    let pushes = builder.subscribe_all();
    Some((builder.connect_over(stream).await.ok()?, pushes))
}

/// The latest trips that have reached each stage.
#[derive(Default)]
struct Progress {
    responses: u64,
    confirmed: u64,
}

struct Connection<'a> {
    client: &'a PlainClient,
    gate: Gate,
    socket: Client,
    progress: watch::Sender<Progress>,
}

impl Connection<'_> {
    async fn run(&self, pushes: Pushes) {
        self.client.record(Event::Connected);
        tokio::select! {
            biased;
            () = self.read(pushes) => {}
            () = self.play() => {}
        }

        let reason = self.socket.closed().await.to_string();
        self.client.record(if self.gate.is_stopping() {
            Event::GateEnded
        } else {
            Event::Disconnected(reason)
        });
    }

    async fn play(&self) {
        let client = self.client;
        while self.request("Master.log_in", &Note::new(client.index, 0, "")).await.is_err() {
            sleep(RETRY_DELAY).await;
        }

        let rooms = client.rooms();
        let mut position = 0;
        for trip in 1..=u64::MAX {
            let room = &rooms[position % rooms.len()];
            client.record(Event::Departed { trip, room: room.clone() });
            if let Err(error) = self.make_trip(&Note::new(client.index, trip, room)).await {
                client.record(Event::TripFailed { room: room.clone(), error });
                sleep(RETRY_DELAY).await;
                continue;
            }

            client.record(Event::Arrived { trip, room: room.clone() });
            client.departure.notified().await;
            position += client.rng.lock().usize(1..ROOM_COUNT);
        }
    }

    /// Succeeds once the entering call has succeeded, and the reply to its welcome has a response.
    async fn make_trip(&self, note: &Note) -> Result<(), String> {
        let way = self.client.rng.lock().u8(..4);
        let (route, is_awaited) = match way {
            0 => (self.client.route("enter"), true),
            1 => ("Master.seat".to_owned(), true),
            2 => ("Master.seat_by_task".to_owned(), false),
            _ => ("Master.seat_by_timer".to_owned(), false),
        };
        self.request(&route, note).await?;

        let is_over = |progress: &Progress| {
            progress.responses == note.number && (is_awaited || progress.confirmed == note.number)
        };
        let mut progress = self.progress.subscribe();
        timeout(PATIENCE, progress.wait_for(is_over)).await.map(drop).map_err(|_| format!("{route}: no push"))
    }

    /// Returns when the connection has closed.
    async fn read(&self, mut pushes: Pushes) {
        let dialect = self.client.dialect;
        while let Some(push) = pushes.recv().await {
            match dialect.decode(&dialect.decrypt(&push.payload)) {
                Ok(note) if &*push.route == Note::ROUTE => self.handle(&note).await,
                _ => self.client.record(Event::Unreadable(format!("{} {:?}", push.route, push.payload))),
            }
        }
    }

    async fn handle(&self, note: &Note) {
        let number = note.number;
        match note.topic() {
            Topic::Gossip => {}
            Topic::Welcome => {
                let ran_in = self.respond(note).await;
                // A gate that shuts down rejects calls, and then closes the connection.
                if ran_in.is_ok() || !self.gate.is_stopping() {
                    self.client.record(Event::Responded { trip: number, ran_in });
                }
                self.progress.send_modify(|progress| progress.responses = progress.responses.max(number));
            }
            Topic::Seated => {
                self.progress.send_modify(|progress| progress.confirmed = progress.confirmed.max(number));
            }
            Topic::RoomRollCall => {
                let ran_in = self.respond(note).await;
                self.client.record(Event::ReceivedInRoom {
                    roll_call: number,
                    room: note.room.clone(),
                    ran_in,
                });
            }
            Topic::GroupRollCall => self.client.record(Event::ReceivedInGroup { roll_call: number }),
        }
    }

    /// Returns the room in which the reply ran.
    async fn respond(&self, note: &Note) -> Result<String, String> {
        Ok(self.request(&self.client.route("answer"), note).await?.room)
    }

    async fn request(&self, route: &str, note: &Note) -> Result<Note, String> {
        let dialect = self.client.dialect;
        let response = self.socket.request_raw(route, dialect.encrypt(&dialect.encode(note))).await;
        let body = response.map_err(|error| format!("{route}: {error:?}"))?;
        dialect.decode(&dialect.decrypt(&body)).map_err(|body| format!("{route}: {body}"))
    }
}
