//! The grid's application. `Here` runs on the client's gate, and `There` on the node that a call names.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use dunlin::service::{Call, CallFuture, CallService, Reply};
use dunlin::{
    Admission, Admitted, App, CallOptions, Claims, Cluster, Event, Groups, HandshakeRequest, Logins, Msg,
    Result, Resume, Room, Session, State, service,
};
use dunlin_channels::{ChannelRules, WithChannels as _};
use serde::{Deserialize, Serialize};

use super::cells::BACKEND;
use super::history::{self, History};
use super::secrets::{self, Login, Secret, VALIDATED};
use super::zones;

/// A numbered push.
#[derive(Serialize, Deserialize, Event)]
#[event("onNumber")]
pub(crate) struct Number(pub(crate) u64);

/// The payload of `run`.
#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) server: String,
    pub(super) room: String,
    pub(super) call: u64,
    pub(super) action: Action,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Action {
    /// Does nothing, but gives the node a copy of the session.
    Touch,
    /// Joins the client's two groups on this node.
    Join,
    /// Records the user as whom it runs.
    Identify,
    /// Calls `Here` as the session, to identify it.
    IdentifyOnGate,
    /// Calls `There` as the session, to identify it.
    IdentifyOnServer,
    /// Enters the client's room as the session.
    Seat,
    /// Gives the user a value, a group on this node, and a seat in the client's room.
    Grant,
    /// Sends secrets to that group and that room.
    Reveal,
    /// Keeps later calls to this node waiting for a moment.
    Doze,
    LogOut,
    /// Logs out, and logs in as a user who is named after this call.
    LogIn,
}

/// A node's name, and the histories of all clients.
#[derive(Clone)]
pub(super) struct Observer {
    pub(super) node: &'static str,
    pub(super) histories: Arc<[Arc<History>]>,
}

impl Observer {
    fn client_of(&self, session: &Session) -> Option<usize> {
        self.histories.iter().position(|history| history.has_session(session.id()))
    }

    /// Records this node's copy, and returns the index of its client.
    fn observe(&self, session: &Session) -> usize {
        let client = self.client_of(session).expect("the validator has seen the session");
        self.histories[client].add_copy(self.node, session);
        client
    }
}

/// A layer that records the calls that a gate forwards for a guest.
#[derive(Clone)]
struct GuestCalls {
    inner: CallService,
    observer: Observer,
}

impl GuestCalls {
    fn record(&self, call: &Call) -> Option<()> {
        let observer = &self.observer;
        let session = call.session();
        let request: Request = serde_json::from_slice(call.body()).ok()?;
        let is_forwarded = match call.route() {
            "There.run" => request.server != observer.node,
            // Among equal nodes, the key may select the gate itself.
            "Keyed.run" => request.server == BACKEND,
            _ => false,
        };
        if is_forwarded && !session.is_remote() && session.uid().is_none() {
            let client = observer.client_of(session)?;
            observer.histories[client].record(history::Event::ForwardedAsGuest(request.call));
        }
        Some(())
    }
}

impl tower_service::Service<Call> for GuestCalls {
    type Response = Reply;
    type Error = dunlin::Error;
    type Future = CallFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, call: Call) -> CallFuture {
        self.record(&call);
        self.inner.call(call)
    }
}

pub(super) fn uid(client: usize, call: u64) -> String {
    format!("{client}-{call}")
}

pub(super) fn groups_of(client: usize, server: &str) -> [String; 2] {
    ["first", "second"].map(|name| format!("{name}-{client}-{server}"))
}

/// Returns the session's ID.
async fn run(
    session: Session,
    groups: Groups,
    State(observer): State<Observer>,
    Msg(request): Msg<Request>,
) -> Result<u64> {
    let client = observer.observe(&session);
    let Request { server, room, call, action } = request;
    if let Some(event) = secrets::inheritance(&session) {
        observer.histories[client].record(event);
    }

    match action {
        Action::Grant => {
            secrets::grant_value(&session)?;
            secrets::grant_group(&session);
            // After a fault, the next login may overtake this call.
            session.call::<String>("Pond.join", &room).await.ok();
        }
        Action::Reveal => {
            secrets::reveal(&session)?;
            let cluster: Cluster = session.extract()?;
            let options = CallOptions::default().key(room.as_str());
            // This call crosses the next logout, and may find no room.
            tokio::spawn(async move { cluster.call_with::<()>("Pond.reveal", &(), &options).await });
        }
        Action::Touch => {}
        // After a gap, the session may still be a member.
        Action::Join => {
            groups_of(client, &server).iter().for_each(|name| groups.group(name).add(&session).unwrap_or(()));
        }
        Action::Identify => {
            let user = session.uid().and_then(|uid| uid.split_once('-')?.1.parse().ok());
            observer.histories[client].record(history::Event::Ran { session: session.id(), call, user });
        }
        Action::IdentifyOnGate | Action::IdentifyOnServer => {
            let route = if action == Action::IdentifyOnGate { "Here.run" } else { "There.run" };
            session.call::<u64>(route, &Request { server, room, call, action: Action::Identify }).await?;
        }
        Action::Seat => drop(session.call::<String>("Pond.join", &room).await?),
        Action::Doze => tokio::time::sleep(Duration::from_millis(5)).await,
        Action::LogOut => secrets::log_out(&session),
        Action::LogIn => {
            secrets::log_out(&session);
            session.bind(uid(client, call)).await?;
        }
    }
    Ok(session.id().get())
}

#[derive(Default, Serialize, Deserialize)]
struct Pond {
    last: u64,
    /// The login with which each session has last entered, by session ID.
    logins: BTreeMap<String, Login>,
}

#[service(room)]
impl Pond {
    /// Returns the room's host.
    #[request(enter)]
    async fn join(
        &mut self,
        session: Session,
        State(observer): State<Observer>,
        Msg(_key): Msg<String>,
    ) -> Result<String> {
        match Login::of(&session) {
            Some(login) => self.logins.insert(session.id().to_string(), login),
            None => self.logins.remove(&session.id().to_string()),
        };
        Ok(observer.node.to_owned())
    }

    #[request(internal)]
    async fn reveal(&mut self, room: Room) -> Result<()> {
        for member in room.members() {
            if let Some(login) = self.logins.get(&member.id().to_string()) {
                // The member's gate may be unreachable.
                member.push(&Secret(*login)).ok();
            }
        }
        Ok(())
    }

    #[request(internal)]
    async fn say(&mut self, room: Room, Msg(number): Msg<u64>) -> Result<()> {
        self.last = number;
        room.broadcast(&Number(number))?;
        Ok(())
    }

    #[synced]
    fn last(&self) -> u64 {
        self.last
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Magnet {}

#[service(room, gathers)]
impl Magnet {
    /// Returns the room's host.
    #[request(enter)]
    async fn join(&mut self, State(observer): State<Observer>, Msg(_key): Msg<String>) -> Result<String> {
        Ok(observer.node.to_owned())
    }
}

async fn validate(
    session: Session,
    handshake: HandshakeRequest,
    histories: Arc<[Arc<History>]>,
) -> Admission {
    if let Ok(client) = usize::deserialize(&handshake.user["client"]) {
        histories[client].record(history::Event::Validating);
        histories[client].add_session(session.id());
        if let Some(round) = handshake.user["round"].as_u64() {
            let name = format!("{VALIDATED}{client}-{round}");
            session.share(&name, &true).ok();
            session.extract::<Groups>().map(|groups| groups.group(&name).add(&session)).ok();
        }
        session.bind(uid(client, 0)).await?;
    }
    session.set(Claims::from(handshake.user.as_object().cloned().unwrap_or_default()));
    Ok(Admitted::new())
}

pub(super) fn app(observer: Observer, is_backend: bool) -> App {
    let histories = observer.histories.clone();
    let validate = move |session, handshake| validate(session, handshake, histories.clone());
    let moved = observer.clone();
    let is_gate = observer.node != BACKEND;

    let app = App::new()
        .configure(|gate| {
            // The clients must leave a stopping gate while even the shortest stall lasts.
            gate.stop_delay = Some(Duration::from_millis(5));
            gate.resume = if is_gate { Some(Resume::default()) } else { None };
            gate.drain_window = Duration::ZERO;
            gate.rooms_per_minute_max = usize::MAX;
        })
        .state(observer.clone())
        .layer(tower_layer::layer_fn(move |inner: CallService| GuestCalls {
            inner,
            observer: observer.clone(),
        }))
        .validate(validate)
        .logins(Logins::newest_wins())
        .on_moved(move |session, _| _ = moved.observe(session))
        .route("Here.run", run)
        .dispatch_with("There", |call, nodes| {
            let Request { server, .. } = serde_json::from_slice(call.body()).ok()?;
            nodes.iter().find(|node| node.name == server).map(|node| node.id)
        });
    if !is_backend {
        return app;
    }

    let rules = ChannelRules::anyone().history(100, Duration::from_secs(600));
    zones::add_to(app)
        .route("There.run", run)
        .route("Keyed.run", run)
        .dispatch_by("Keyed", |call| call.session().id().get().to_be_bytes().into())
        .rooms::<Pond>()
        .rooms::<Magnet>()
        .channels("feed", rules)
}
