//! Webhooks that notify web applications about sessions, groups, channels and nodes.
//!
//! In this folder, an *application* is the web application that receives events, not dunlin's [`App`].
//!
//! - This file adds the hooks that emit events. `settings.rs` defines `[webhooks.NAME]`, which
//!   `config/http_services.rs` in `dunlin-node` passes to [`Webhooks::webhooks`].
//! - `events.rs` encodes events and dispatches them to subscribed applications.
//! - `watch.rs` observes groups and nodes, using the clock-free `occupancy.rs`, `backups.rs` and `nodes.rs`.
//!   `followers.rs` replicates to other nodes' backups.
//! - `delivery.rs` sends events to one application from a bounded `queue.rs`, and `retry.rs` is the retry
//!   policy. `http_services/endpoint.rs` signs and sends each request.
//! - `formatted.rs` reuses this for other protocols' webhooks. Those are only ordered per subject:
//!   `deferred.rs` retries a failing event while others proceed.
//!
//! Invariants: a node's events reach an application in order and, while the node runs, at least once, unless
//! `events.lost` reports them; no event blocks later ones permanently; clients never wait for an application.

mod backups;
mod deferred;
mod delivery;
mod events;
mod followers;
#[cfg(feature = "pusher")]
mod formatted;
mod nodes;
mod occupancy;
mod queue;
mod retry;
pub(crate) mod settings;
mod watch;

use std::sync::Arc;

use dunlin::internal::reach::Reach;
use dunlin::service::{FromApp as _, Mount, RouteOptions, Service, Stage};
use dunlin::{App, Cluster, Node, Raw};
use dunlin_channels::WithChannels as _;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::delivery::Undelivered;
use self::events::{Events, NodeData};
use self::followers::BACKUP_ROUTE;
#[cfg(feature = "pusher")]
pub(crate) use self::formatted::EventQueue;
use self::settings::Webhook;
use self::watch::{ADOPT_ROUTE, GROUP_ROUTE, OCCUPIED_ROUTE, Watch};
use crate::http_services::SetupError;
use crate::http_services::effects::OnLogout;

/// Event names accepted by [`Webhook::events`], in addition to [`CHANNEL_EVENTS`], [`SESSION_MOVED`] and
/// [`SESSION_LOGOUT`].
const WEBHOOK_EVENTS: [&str; 7] = [
    "session.opened",
    "session.login",
    "session.closed",
    "group.occupied",
    "group.empty",
    "node.started",
    "node.lost",
];

/// Names of the channel events, which are sent by the channel's host.
const CHANNEL_EVENTS: [&str; 4] = ["channel.occupied", "channel.empty", "presence.joined", "presence.left"];

/// The event that reports a session's new gate. An application that doesn't list it in [`Webhook::events`]
/// may still have the previous gate on record, so it receives `events.lost` when that gate leaves the
/// cluster.
const SESSION_MOVED: &str = "session.moved";

/// The event that reports a logout caused by a web application's reply. Sent by the node that runs the
/// service.
const SESSION_LOGOUT: &str = "session.logout";

/// Reports that events are missing. Every application receives it.
const EVENTS_LOST: &str = "events.lost";

/// The service registered by every node with webhooks.
const SERVICE: &str = "$webhooks";

/// The names of all events.
fn event_names() -> impl Iterator<Item = &'static str> {
    WEBHOOK_EVENTS
        .into_iter()
        .chain([SESSION_MOVED, SESSION_LOGOUT])
        .chain(CHANNEL_EVENTS)
        .chain([EVENTS_LOST])
}

impl Webhook {
    /// Reads the files and validates the URL and event names, just as startup does.
    ///
    /// # Errors
    ///
    /// Returns the [`SetupError`] that would prevent sending events.
    pub fn check(&self) -> Result<(), SetupError> {
        self.check_events()?;
        self.endpoint().check()
    }

    fn check_events(&self) -> Result<(), SetupError> {
        match self.events.iter().find(|name| event_names().all(|known| known != **name)) {
            Some(name) => Err(SetupError::Event { name: name.clone(), known: event_names().collect() }),
            None => Ok(()),
        }
    }
}

/// Adds webhooks to an application.
pub trait Webhooks: Sized {
    /// Sends session, group, channel and node events to web applications, each named for logs and metrics.
    /// `node` is this node's name when it runs standalone. All gates in a cluster, and all nodes with
    /// channels, need the same webhooks. Calling this twice doesn't replace them, but fails at startup.
    ///
    /// # Errors
    ///
    /// [`SetupError`] if a URL, secret, certificate or event name is unusable, or no tokio runtime is
    /// running.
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

        let opened = events.clone();
        let bound = events.clone();
        let logged_out = events.clone();
        let moved = events.clone();
        let closed = events.clone();
        let changed = watch.clone();
        let starting = watch.clone();
        let of_channels = events.clone();
        let node_name = node.to_owned();
        let running = Arc::downgrade(&tasks.0);
        let app = self
            .state(OnLogout(Box::new(move |session, uid| logged_out.session_logout(session, uid))))
            .on_started(move |node| {
                let Some(running) = running.upgrade() else { return };
                let mut running = running.lock();
                start(node, &node_name, &starting, &mut running);
            })
            .on_opened(move |session| opened.session("session.opened", session, None))
            .on_bound(move |session| {
                // A login during the handshake is reported as part of `session.opened`.
                if session.extract::<Reach>().is_ok_and(|reach| reach.is_open_here(session)) {
                    bound.session("session.login", session, None);
                }
            })
            .on_moved(move |session, from| moved.session_moved(session, from))
            .on_closed(move |session, reason| closed.session("session.closed", session, Some(reason)))
            .on_channel_event(move |channel, event| of_channels.channel(channel, event))
            .on_group_changed(move |group| changed.group_changed(group.name()));

        let app = with_route(app, GROUP_ROUTE, &watch, Watch::handle_group);
        let app = with_route(app, OCCUPIED_ROUTE, &watch, Watch::handle_occupied);
        let app = with_route(app, ADOPT_ROUTE, &watch, Watch::handle_adopted);
        let app = with_route(app, BACKUP_ROUTE, &watch, Watch::handle_backup);
        Ok(app.service(WebhookService { events, watch, _tasks: tasks }))
    }
}

/// Adds a route on which other nodes send text about groups.
fn with_route(app: App, route: &'static str, watch: &Arc<Watch>, handle: fn(&Watch, &str)) -> App {
    let watch = watch.clone();
    app.route_with(route, RouteOptions::default().internal(), move |Raw(text): Raw| {
        handle(&watch, &String::from_utf8_lossy(&text));
        async { Ok(()) }
    })
}

/// Starts sending events and observing groups and nodes.
fn start(node: &Node, name: &str, watch: &Arc<Watch>, running: &mut JoinSet<()>) {
    let Ok(reach) = node.extract::<Reach>() else { return };
    let name = node.record().map_or_else(|| name.to_owned(), |record| record.name.clone());
    watch.events.emit("node.started", &NodeData { node: reach.node_id().to_string(), name });
    for delivery in &watch.events.deliveries {
        running.spawn(delivery.clone().run());
    }
    running.spawn(watch.clone().run(reach, node.cluster()));
}

/// Tasks that end with the node.
#[derive(Debug, Default)]
struct Tasks(Arc<Mutex<JoinSet<()>>>);

/// The service `$webhooks`. It owns the tasks that [`start`] spawns. At shutdown, it hands off groups and
/// flushes the remaining events.
struct WebhookService {
    events: Arc<Events>,
    watch: Arc<Watch>,
    _tasks: Tasks,
}

impl WebhookService {
    async fn finish(&self, cluster: &Cluster, undelivered: &Undelivered) -> dunlin::Result<()> {
        self.watch.end(cluster);
        join_all(self.events.deliveries.iter().map(|delivery| delivery.finish(undelivered))).await;
        Ok(())
    }
}

impl Service for WebhookService {
    const NAME: &'static str = SERVICE;

    fn mount(self, mount: Mount<'_>) {
        let mut service = mount.shared(self);
        service.hook(
            Stage::BeforeShutdown,
            |_| {},
            |service, parts| {
                Box::pin(async move { service.watch.give_away(&Cluster::from_app(parts)?).await })
            },
        );

        service.hook(
            Stage::Shutdown,
            |_| {},
            |service, parts| {
                Box::pin(async move {
                    let cluster = Cluster::from_app(parts)?;
                    let undelivered = Undelivered::from_app(parts)?;
                    service.finish(&cluster, &undelivered).await
                })
            },
        );
        service.done();
    }
}
