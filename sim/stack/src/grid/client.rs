//! A client of the grid. It records what it receives, and rejoins after each notice, as the guides recommend.

use std::cell::Cell;
use std::future::ready;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{Event as _, Node, Session, SessionId};
use dunlin_client::{Client, Pushes, Reconnect, RequestError, State, SubscribeOptions, SubscriptionEvent};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{DuplexStream, copy, copy_bidirectional, duplex};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::sleep;

use super::history::{Event, History};
use super::operations::{Joins, Operation, Work};
use super::sabotage::Sabotage;
use super::secrets::{Farewell, Secret};
use super::services::{Action, Number, Request, groups_of};

const RETRY_DELAY: Duration = Duration::from_millis(300);

/// The network between all clients and the gates.
pub(super) struct Uplink {
    /// Receives new connections.
    pub(super) gate: Arc<Node>,
    /// Whether new connections deliver nothing to their clients.
    pub(super) is_deaf: bool,
    pub(super) connections: JoinSet<io::Result<()>>,
}

impl Uplink {
    fn dial(&mut self) -> io::Result<DuplexStream> {
        let mut gate = self.gate.connect_stream().map_err(io::Error::other)?;
        let (near, mut far) = duplex(64 * 1024);
        let is_deaf = self.is_deaf;
        self.connections.spawn(async move {
            if is_deaf {
                copy(&mut far, &mut gate).await.map(drop)
            } else {
                copy_bidirectional(&mut far, &mut gate).await.map(drop)
            }
        });
        Ok(near)
    }

    /// Connects the client with this index.
    pub(super) async fn connect(uplink: Arc<Mutex<Self>>, url: &str, index: usize) -> (Client, Pushes) {
        let mut builder = Client::builder(url)
            .dial_with(move || ready(uplink.lock().dial()))
            .user(json!({ "client": index }))
            .request_timeout(Duration::from_secs(30))
            .reconnect(Reconnect::full_jitter(Duration::from_millis(4), 2 * RETRY_DELAY));
        let pushes = builder.subscribe_all();
        (builder.connect().await.expect("the gate accepts clients"), pushes)
    }
}

pub(super) struct GridClient {
    pub(super) index: usize,
    pub(super) operation: &'static Operation,
    /// The node that runs its calls and sends its pushes, and the one that takes over if that shuts down.
    pub(super) servers: [(&'static str, Arc<Node>); 2],
    /// The key of its room, which starts on its server.
    pub(super) room: String,
    pub(super) connection: Client,
    pub(super) history: Arc<History>,
    /// Held while a push is being sent, or during a trip.
    pub(super) sending: tokio::sync::Mutex<()>,
    pub(super) last_call: Cell<u64>,
    /// The session of the last response.
    pub(super) session: Cell<SessionId>,
    /// The number of notices so far.
    pub(super) notices: watch::Sender<usize>,
    pub(super) sabotage: Option<Sabotage>,
}

impl GridClient {
    pub(super) fn server(&self) -> (&'static str, Arc<Node>) {
        self.servers[usize::from(self.servers[0].1.is_stopping())].clone()
    }

    pub(super) fn groups(&self) -> [String; 2] {
        groups_of(self.index, self.server().0)
    }

    pub(super) fn channel(&self) -> String {
        format!("feed:{}", self.index)
    }

    pub(super) fn copies(&self) -> Vec<(&'static str, Session)> {
        self.history.copies(self.session.get())
    }

    pub(super) fn on_gate(&self) -> Option<Session> {
        self.copies().into_iter().map(|(_, copy)| copy).rfind(|copy| !copy.is_remote())
    }

    pub(super) fn on_server(&self) -> Option<Session> {
        self.copies().into_iter().find(|(node, _)| *node == self.server().0).map(|(_, copy)| copy)
    }

    /// Returns whether the call succeeded.
    pub(super) async fn call(&self, service: &str, action: Action) -> bool {
        let call = self.last_call.get() + 1;
        self.last_call.set(call);
        let follows_switch = self.history.events().iter().any(|event| matches!(event, Event::Switching(_)));
        let is_switch = matches!(action, Action::LogIn | Action::LogOut);
        self.history.record(if is_switch { Event::Switching(call) } else { Event::Called(call) });

        let request = Request { server: self.server().0.to_owned(), room: self.room.clone(), call, action };
        let response = self.connection.request(&format!("{service}.run"), &request).await.map(SessionId::of);
        match response {
            Ok(session) => {
                self.session.set(session);
                if is_switch {
                    self.history.record(Event::Switched { session, call, has_user: action == Action::LogIn });
                }
            }
            // That is the right response to a call whose user has changed while it waited.
            Err(RequestError::Server(ref error))
                if error.code == 409
                    && matches!(
                        action,
                        Action::Identify
                            | Action::IdentifyOnGate
                            | Action::IdentifyOnServer
                            | Action::Doze
                            | Action::Grant
                            | Action::Reveal
                    ) => {}
            // The client discards its unsent calls once it learns that an earlier one changed the user.
            Err(RequestError::UserChanged) if follows_switch => {}
            Err(ref error) => self.history.record(Event::CallFailed(call, format!("{error:?}"))),
        }
        response.is_ok()
    }

    /// Records a possible loss, and makes the client rejoin.
    pub(super) fn notice(&self, reason: impl Into<String>) {
        self.history.record(Event::Notice(reason.into()));
        self.notices.send_modify(|count| *count += 1);
    }

    pub(super) fn start(self: &Rc<Self>, pushes: Pushes) {
        spawn_local(self.clone().stay());
        match self.operation.joins {
            Joins::Part => spawn_local(self.clone().read_part()),
            Joins::Channel => spawn_local(self.clone().read_channel()),
            Joins::Nothing | Joins::Groups(_) | Joins::Room | Joins::Seat => {
                spawn_local(self.clone().read_pushes(pushes))
            }
        };
    }

    async fn stay(self: Rc<Self>) {
        let mut notices = self.notices.subscribe();
        loop {
            let handled = *notices.borrow_and_update();
            if self.join().await {
                self.history.record(Event::Rejoined(handled));
                notices.changed().await.ok();
            } else {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn join(&self) -> bool {
        self.call("Here", Action::Touch).await
            && self.call("There", Action::Touch).await
            && match self.operation.joins {
                Joins::Groups(service) => self.call(service, Action::Join).await,
                Joins::Room => self.connection.request::<_, Value>("Pond.join", &self.room).await.is_ok(),
                Joins::Seat => self.call("There", Action::Seat).await,
                Joins::Nothing | Joins::Part | Joins::Channel => true,
            }
            && self.greet().await
    }

    /// Pushes once from a server that acts outside of calls, and holds no group or seat for the session. Only
    /// from then on must the gate report that server's loss.
    async fn greet(&self) -> bool {
        let is_needed = matches!(self.operation.work, Work::Push(_) | Work::Change(_))
            && matches!(self.operation.joins, Joins::Nothing | Joins::Groups("Here"));
        if !is_needed {
            return true;
        }

        let is_sent = self.on_server().is_some_and(|session| session.push_raw("onGreeting", "null").is_ok());
        // The response follows the push.
        is_sent && self.call("There", Action::Touch).await
    }

    async fn read_pushes(self: Rc<Self>, pushes: Pushes) {
        let record = |event| match event {
            Event::Notice(reason) => self.notice(reason),
            event => self.history.record(event),
        };
        read_pushes(&self.connection, pushes, record).await;
    }

    /// A part has only its latest value, which stands for all previous ones.
    async fn read_part(self: Rc<Self>) {
        let mut part = self.connection.sync::<Value>("Pond.join", &self.room).starts_over();
        let mut next = 1;
        while let Ok(value) = part.changed().await {
            while Some(next) <= value["last"].as_u64() {
                self.history.record(Event::Received(next));
                next += 1;
            }
        }
    }

    /// A subscription recovers from gaps, so only a reset counts as a notice.
    async fn read_channel(self: Rc<Self>) {
        let mut channel = self.connection.channel(&self.channel(), SubscribeOptions::new());
        while let Ok(event) = channel.next_event().await {
            match event {
                SubscriptionEvent::Item(item) => {
                    self.history
                        .record(Event::Received(serde_json::from_slice(&item.body).expect("a number")));
                }
                _ => self.notice("reset"),
            }
        }
    }
}

/// Reports a client's numbered pushes and its notices of a possible loss, until it closes.
pub(crate) async fn read_pushes(client: &Client, mut pushes: Pushes, record: impl Fn(Event)) {
    let mut states = client.watch_state();
    let mut session = 1;

    loop {
        tokio::select! {
            biased;
            Some(state) = states.changed() => {
                let State::Connected { connection } = state else { continue };
                if std::mem::replace(&mut session, connection) != connection {
                    record(Event::Notice("new session".to_owned()));
                } else if client.resumed().is_some_and(|resumed| resumed.lost > 0) {
                    record(Event::Notice("resumed with a loss".to_owned()));
                }
            }
            Some(push) = pushes.recv() => match push.json() {
                Ok(Number(number)) => record(Event::Received(number)),
                _ if *push.route == *Secret::ROUTE => record(Event::Secret(push.json().expect("a login"))),
                _ if *push.route == *Farewell::ROUTE => {
                    record(Event::Farewell(push.json().expect("a login")));
                }
                _ if ["$session.gap", "$room.lost", "$room.ended"].contains(&&*push.route) => {
                    record(Event::Notice(format!("{} {}", push.route, push.json::<Value>().unwrap_or_default())));
                }
                _ => {}
            },
            else => return,
        }
    }
}
