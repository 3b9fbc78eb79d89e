//! Webhooks: web applications receive what happens to sessions, groups and nodes.
//!
//! - This file has the settings, and the hooks of the application that cause events.
//! - `watch.rs` observes groups and nodes, with `occupancy.rs` and `nodes.rs`, which read no clock.
//! - `delivery.rs` sends events to one application, from a `queue.rs` with a limit.
//!
//! Invariants: events of a node reach an application in order, each at least once while the node runs; clients never wait for an application.

mod delivery;
mod nodes;
mod occupancy;
mod queue;
mod watch;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use dunlin::service::{FromApp as _, Mount, RouteOptions, Service, Stage};
use dunlin::{App, CloseReason, Cluster, Node, NodeId, Raw, Session};
use dunlin_reach::Clients;
use futures_util::future::join_all;
use serde::Serialize;
use tokio::task::JoinSet;

use self::delivery::Delivery;
use self::watch::{ADOPT_ROUTE, GROUP_ROUTE, OCCUPIED_ROUTE, Watch};
use crate::settings::{HttpService, SetupError};

/// Names of the events that [`Webhook::events`] selects from, beside [`SESSION_MOVED`].
pub const WEBHOOK_EVENTS: [&str; 7] = [
    "session.opened",
    "session.login",
    "session.closed",
    "group.occupied",
    "group.empty",
    "node.started",
    "node.lost",
];

/// Name of the event that reports the new gate of a session. An application that does not name it in [`Webhook::events`] may keep the previous gate, and so gets
/// `events.lost` when that one has left the cluster.
pub const SESSION_MOVED: &str = "session.moved";

/// Reports that events are missing. Every application receives it.
const EVENTS_LOST: &str = "events.lost";

/// A web application that receives events.
///
/// ```
/// use dunlin_bridge::{HttpService, Webhook};
///
/// let endpoint = HttpService::new("http://127.0.0.1:8000/events").secret_file("dunlin.secret");
/// let webhook = Webhook::new(endpoint).events(["session.opened", "session.closed"]);
/// # drop(webhook);
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct Webhook {
    endpoint: HttpService,
    events: Vec<String>,
}

impl Webhook {
    /// Sends events to the URL of `endpoint`, of which URL, secret, certificates and time limit are used.
    pub fn new(endpoint: HttpService) -> Self {
        Self { endpoint, events: Vec::new() }
    }

    /// Names of the events that are sent, from [`WEBHOOK_EVENTS`] and [`SESSION_MOVED`]. Default: all.
    pub fn events(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.events = names.into_iter().map(Into::into).collect();
        self
    }

    /// Reads the files and checks URL and names, as a start does.
    ///
    /// # Errors
    ///
    /// [`SetupError`] with which no events could be sent.
    pub fn check(&self) -> Result<(), SetupError> {
        self.check_events()?;
        self.endpoint.check()
    }

    fn check_events(&self) -> Result<(), SetupError> {
        match self.events.iter().find(|name| !WEBHOOK_EVENTS.contains(&&***name) && *name != SESSION_MOVED) {
            Some(name) => Err(SetupError::Event { name: name.clone() }),
            None => Ok(()),
        }
    }
}

/// Webhooks of an application.
pub trait Webhooks: Sized {
    /// Sends events about sessions, groups and nodes to web applications, each with a name for logs and metrics. `node` is the name of this node where it
    /// has no cluster. All gates of a cluster need the same webhooks. A second call replaces nothing: it fails when the application starts.
    ///
    /// # Errors
    ///
    /// [`SetupError`] when a URL, secret, certificate or name of an event cannot be used, or no tokio runtime is running.
    fn webhooks(
        self,
        node: &str,
        webhooks: impl IntoIterator<Item = (String, Webhook)>,
    ) -> Result<Self, SetupError>;
}

impl Webhooks for App {
    fn webhooks(
        self,
        node: &str,
        webhooks: impl IntoIterator<Item = (String, Webhook)>,
    ) -> Result<Self, SetupError> {
        let events = Arc::new(Events::new(webhooks)?);
        let watch = Arc::new(Watch::new(events.clone()));
        let tasks = Tasks::default();
        let (opened, bound, moved, closed) = (events.clone(), events.clone(), events.clone(), events.clone());
        let (changed, starting) = (watch.clone(), watch.clone());
        let (node_name, running) = (node.to_owned(), Arc::downgrade(&tasks.0));
        let app = dunlin_reach::reachable(self)
            .on_started(move |node| {
                let Some(running) = running.upgrade() else { return };
                let mut running = running.lock().unwrap_or_else(PoisonError::into_inner);
                start(node, &node_name, &starting, &mut running);
            })
            .on_opened(move |session| opened.session("session.opened", session, None))
            .on_bound(move |session| {
                // A login of the handshake is part of `session.opened`.
                if session.extract::<Clients>().is_ok_and(|clients| clients.is_open_here(session)) {
                    bound.session("session.login", session, None);
                }
            })
            .on_moved(move |session, from| moved.session_moved(session, from))
            .on_closed(move |session, reason| closed.session("session.closed", session, Some(reason)))
            .on_group_changed(move |group| changed.group_changed(group.name()));
        let app = answering(app, GROUP_ROUTE, &watch, Watch::handle_group);
        let app = answering(app, OCCUPIED_ROUTE, &watch, Watch::handle_occupied);
        let app = answering(app, ADOPT_ROUTE, &watch, Watch::handle_adopted);
        Ok(app.service(Sender { events, watch, _tasks: tasks }))
    }
}

/// Adds a route by which other nodes send a text about groups.
fn answering(app: App, route: &'static str, watch: &Arc<Watch>, handle: fn(&Watch, &str)) -> App {
    let watch = watch.clone();
    app.route_with(route, RouteOptions::default().internal(), move |Raw(text): Raw| {
        handle(&watch, &String::from_utf8_lossy(&text));
        async { Ok(()) }
    })
}

/// Starts to send events, and to observe groups and nodes.
fn start(node: &Node, name: &str, watch: &Arc<Watch>, running: &mut JoinSet<()>) {
    let Ok(clients) = node.extract::<Clients>() else { return };
    let name = node.record().map_or_else(|| name.to_owned(), |record| record.name.clone());
    watch.events.emit("node.started", &NodeData { node: clients.node_id().to_string(), name });
    for delivery in &watch.events.deliveries {
        running.spawn(delivery.clone().run());
    }
    running.spawn(watch.clone().run(clients, node.cluster()));
}

/// Tasks that end with the node.
#[derive(Debug, Default)]
struct Tasks(Arc<Mutex<JoinSet<()>>>);

/// The service that gives groups to other nodes and sends remaining events when the node stops.
struct Sender {
    events: Arc<Events>,
    watch: Arc<Watch>,
    _tasks: Tasks,
}

impl Sender {
    async fn finish(&self) -> dunlin::Result<()> {
        join_all(self.events.deliveries.iter().map(|delivery| delivery.finish())).await;
        Ok(())
    }
}

impl Service for Sender {
    const NAME: &'static str = "$webhooks";

    fn mount(self, mount: Mount<'_>) {
        let mut service = mount.shared(self);
        service.hook(
            Stage::BeforeShutdown,
            |_| {},
            |service, parts| {
                Box::pin(async move { service.watch.give_away(&Cluster::from_app(parts)?).await })
            },
        );
        service.hook(Stage::Shutdown, |_| {}, |service, _| Box::pin(service.finish()));
        service.done();
    }
}

/// Distributes events to the applications that want them.
#[derive(Debug)]
pub(crate) struct Events {
    deliveries: Vec<Arc<Delivery>>,
    /// Those that follow sessions and nodes, and do not name [`SESSION_MOVED`].
    without_moves: Vec<Arc<Delivery>>,
    /// Nodes from which sessions have moved to this one.
    previous_gates: Mutex<BTreeSet<NodeId>>,
    /// Random, so that ids of events do not repeat after a restart.
    process: u64,
    count: AtomicU64,
}

/// An event as applications receive it.
#[derive(Serialize)]
struct Event<'a, T> {
    id: &'a str,
    #[serde(rename = "type")]
    kind: &'a str,
    time: String,
    data: &'a T,
}

/// Data of events about sessions.
#[derive(Serialize)]
struct SessionData {
    session: String,
    uid: Option<String>,
    node: String,
    address: Option<IpAddr>,
    /// The previous gate of a session that has moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seconds: Option<u64>,
}

/// Data of events about nodes.
#[derive(Serialize)]
pub(crate) struct NodeData {
    pub(crate) node: String,
    pub(crate) name: String,
}

/// Data of events about groups.
#[derive(Serialize)]
pub(crate) struct GroupData<'a> {
    pub(crate) group: &'a str,
}

/// Data of [`EVENTS_LOST`].
#[derive(Serialize)]
struct LostData {
    count: u64,
}

impl Events {
    fn new(webhooks: impl IntoIterator<Item = (String, Webhook)>) -> Result<Self, SetupError> {
        let (mut deliveries, mut without_moves) = (Vec::new(), Vec::new());
        for (name, webhook) in webhooks {
            webhook.check_events()?;
            let names_moves = webhook.events.iter().any(|event| event == SESSION_MOVED);
            let delivery = Arc::new(Delivery::new(&name, &webhook.endpoint, webhook.events)?);
            let follows_nodes = delivery.wants("node.lost") || delivery.wants("node.started");
            if !names_moves && follows_nodes && delivery.wants("session.opened") {
                without_moves.push(delivery.clone());
            }
            deliveries.push(delivery);
        }
        let (previous_gates, process, count) = (Mutex::default(), fastrand::u64(..), AtomicU64::new(0));
        Ok(Self { deliveries, without_moves, previous_gates, process, count })
    }

    /// Sends an event to all applications that want it.
    pub(crate) fn emit(&self, kind: &str, data: &impl Serialize) {
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        self.emit_as(&format!("event_{:016x}_{count:x}", self.process), kind, data);
    }

    /// Like [`emit`](Self::emit), with an id that several nodes give the same event.
    pub(crate) fn emit_as(&self, id: &str, kind: &str, data: &impl Serialize) {
        let event = encode(id, kind, data);
        for delivery in self.deliveries.iter().filter(|delivery| delivery.wants(kind)) {
            delivery.push(event.clone());
        }
    }

    /// Reports that events are missing, which no id names.
    pub(crate) fn report_lost(&self, count: u64) {
        for delivery in &self.deliveries {
            delivery.push(lost(count));
        }
    }

    /// Updates the metrics of all applications.
    pub(crate) fn measure(&self) {
        self.deliveries.iter().for_each(|delivery| delivery.measure());
    }

    fn session(&self, kind: &str, session: &Session, closed: Option<&CloseReason>) {
        // Other nodes have copies of sessions, whose logins they see as well.
        if !session.is_remote() {
            let (reason, seconds) = (closed.map(word), closed.map(|_| session.age().as_secs()));
            self.emit(kind, &SessionData { reason, seconds, ..SessionData::of(session) });
        }
    }

    fn session_moved(&self, session: &Session, from: NodeId) {
        self.previous_gates.lock().unwrap_or_else(PoisonError::into_inner).insert(from);
        self.emit(SESSION_MOVED, &SessionData { from: Some(from.to_string()), ..SessionData::of(session) });
    }

    /// A node has left the cluster. Applications that do not follow moves take the sessions that came from there for ended, and have to read them again.
    pub(crate) fn handle_node_lost(&self, node: NodeId) {
        if self.previous_gates.lock().unwrap_or_else(PoisonError::into_inner).remove(&node) {
            self.without_moves.iter().for_each(|delivery| delivery.push(lost(0)));
        }
    }
}

impl SessionData {
    fn of(session: &Session) -> Self {
        let node = session.extract::<Clients>().map_or(NodeId::default(), |clients| clients.node_id());
        Self {
            session: session.id().to_string(),
            uid: session.uid().map(|uid| uid.to_string()),
            node: node.to_string(),
            address: session.remote_addr().map(|addr| addr.ip()),
            from: None,
            reason: None,
            seconds: None,
        }
    }
}

/// The event that reports `count` lost ones.
fn lost(count: u64) -> Arc<str> {
    encode(&format!("lost_{:016x}", fastrand::u64(..)), EVENTS_LOST, &LostData { count })
}

fn encode(id: &str, kind: &str, data: &impl Serialize) -> Arc<str> {
    let time = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    serde_json::to_string(&Event { id, kind, time, data }).unwrap_or_default().into()
}

/// The reason for the end of a session, for programs.
const fn word(reason: &CloseReason) -> &'static str {
    match reason {
        CloseReason::ByClient => "client",
        CloseReason::Kicked { .. } => "kicked",
        CloseReason::ByServer => "server",
        CloseReason::TooSlow => "too_slow",
        CloseReason::Silent => "silent",
        CloseReason::Flooding => "flooding",
        CloseReason::Protocol { .. } => "protocol",
        CloseReason::Shutdown => "shutdown",
        CloseReason::Replaced => "replaced",
        CloseReason::Expired => "expired",
        _ => "other",
    }
}
