//! Pusher webhooks. A channel's host sends them through an [`EventQueue`].
//!
//! Invariant: a delayed event waits only while its channel is on this node. Otherwise it could follow the
//! event with which the next node reports the client's return.
//!
//! After a dropped connection, the delay for `member_removed` starts when the user leaves presence. A route
//! that fails on every event loses at most one every 5 minutes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::{App, Cluster, NodeId, NodeState, service};
use dunlin_channels::{ChannelEvent, ChannelRules, WithChannels as _};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;

use super::absences::{Absences, Subject};
use super::{Account, Pusher};
use crate::Webhook;
use crate::http_services::request::EventFormat;
use crate::http_services::{HttpService, SetupError};
use crate::webhooks::EventQueue;

const OCCUPIED: &str = "channel_occupied";
const VACATED: &str = "channel_vacated";
const ADDED: &str = "member_added";
const REMOVED: &str = "member_removed";
const NODE_STARTED: &str = "dunlin:node_started";
const NODE_LOST: &str = "dunlin:node_lost";
const TYPES: &[&str] = &[OCCUPIED, VACATED, ADDED, REMOVED, NODE_STARTED, NODE_LOST];

/// Which events are sent, and when.
#[derive(Debug, Clone)]
pub(super) struct Options {
    /// Pusher's own types if empty.
    types: Vec<String>,
    delay: Duration,
}

impl Options {
    pub(super) fn of(settings: &Pusher) -> Result<Self, SetupError> {
        let types = settings.webhook_events.clone();
        if let Some(name) = types.iter().find(|name| !TYPES.contains(&name.as_str())) {
            return Err(SetupError::Event { name: name.clone(), known: TYPES.to_vec() });
        }
        Ok(Self { types, delay: settings.webhook_delay.0.min(Pusher::WEBHOOK_DELAY_MAX) })
    }

    fn wants(&self, name: &str) -> bool {
        let is_default = self.types.is_empty() && !name.starts_with("dunlin:");
        is_default || self.types.iter().any(|wanted| wanted == name)
    }
}

/// The settings of the requests, which have the same defaults as other webhooks.
pub(super) fn endpoint(settings: &Pusher) -> Option<HttpService> {
    Some(Webhook::new(settings.webhook_url.as_ref()?).endpoint())
}

/// Also returns the rules that the application's channels need.
pub(super) fn add_to(
    app: App,
    endpoint: &HttpService,
    options: &Options,
    account: Arc<Account>,
    rules: [ChannelRules; 2],
) -> Result<(App, [ChannelRules; 2]), SetupError> {
    let [name, _] = account.namespaces();
    let (mut app, queue) = EventQueue::add_to(app, &name, endpoint, account.clone())?;
    let events = Arc::new(Events { account, options: options.clone(), queue, absences: Mutex::default() });
    let starting = events.clone();
    let closing = events.clone();

    if !options.delay.is_zero() || options.wants(NODE_LOST) {
        // Added after the queue's service, so that it stops first.
        let watch = Watch { events: events.clone(), nodes: Mutex::default() };
        app = app.service_as(&format!("${name}_watch"), watch);
    }

    let app = app.on_started(move |_| starting.send(NODE_STARTED, "", None));
    let app = app.on_channel_event(move |channel, event| events.handle(channel, event));
    let report_close = |rules: ChannelRules| {
        let events = closing.clone();
        rules.on_close(move |channel| events.handle_close(channel))
    };
    Ok((app, rules.map(report_close)))
}

/// The events of one application on this node.
struct Events {
    account: Arc<Account>,
    options: Options,
    queue: EventQueue,
    /// Locked until an event is in the queue, so that a return never overtakes its absence.
    absences: Mutex<Absences>,
}

impl Events {
    fn handle(&self, channel: &str, event: ChannelEvent<'_>) {
        let Some(channel) = self.account.name_of(channel) else { return };
        let (name, user) = match event {
            ChannelEvent::Occupied => (OCCUPIED, None),
            ChannelEvent::Empty => (VACATED, None),
            ChannelEvent::Joined { uid, .. } => (ADDED, Some(uid)),
            ChannelEvent::Left { uid } => (REMOVED, Some(uid)),
            _ => return,
        };

        if self.options.delay.is_zero() {
            return self.send(name, channel, user);
        }

        let subject = Arc::new((channel.to_owned(), user.map(str::to_owned)));
        let now = Instant::now();
        let mut absences = self.absences.lock();
        if matches!(name, VACATED | REMOVED) {
            absences.add(now + self.options.delay, subject);
            self.send_due(&mut absences, Some(now));
        } else if !absences.cancel(&subject) {
            self.send(name, channel, user);
        }
    }

    fn handle_close(&self, channel: &str) {
        let Some(channel) = self.account.name_of(channel) else { return };
        let mut absences = self.absences.lock();
        for subject in &absences.take(channel) {
            self.send_absence(subject);
        }
    }

    fn send_due(&self, absences: &mut Absences, now: Option<Instant>) {
        while let Some(subject) = absences.poll(now) {
            self.send_absence(&subject);
        }
    }

    fn send_absence(&self, subject: &Subject) {
        let (channel, user) = &**subject;
        self.send(if user.is_some() { REMOVED } else { VACATED }, channel, user.as_deref());
    }

    /// The name comes first, because the rest is the event's subject.
    fn send(&self, name: &str, channel: &str, user: Option<&str>) {
        if self.options.wants(name) {
            let user = user.map(|user| format!(r#","user_id":{}"#, json!(user))).unwrap_or_default();
            self.queue.push(&format!(r#"{{"name":"{name}","channel":{}{user}}}"#, json!(channel)));
        }
    }
}

/// Sends events triggered by timers and by other nodes.
struct Watch {
    events: Arc<Events>,
    /// The nodes that had the application at the last tick.
    nodes: Mutex<BTreeSet<NodeId>>,
}

#[service]
impl Watch {
    #[every("250ms")]
    async fn tick(&self, cluster: Cluster) {
        self.events.send_due(&mut self.events.absences.lock(), Some(Instant::now()));
        self.report_lost_nodes(&cluster);
    }

    #[shutdown]
    async fn finish(&self) -> dunlin::Result<()> {
        self.events.send_due(&mut self.events.absences.lock(), None);
        Ok(())
    }
}

impl Watch {
    /// The serving node with the lowest ID reports. If that one has crashed too, the report of its own loss
    /// covers both.
    fn report_lost_nodes(&self, cluster: &Cluster) {
        let table = cluster.nodes();
        let application = self.events.account.service();
        let current = table.iter().filter(|node| node.has(&application)).map(|node| node.node_id()).collect();
        let mut known = self.nodes.lock();
        let previous = std::mem::replace(&mut *known, current);
        let serving = table.iter().filter(|node| node.has(&application) && node.state() == NodeState::Up);
        let reporter = serving.map(|node| node.node_id()).min();
        if !previous.is_subset(&known) && reporter.is_none_or(|id| Some(id) == cluster.node_id()) {
            self.events.send(NODE_LOST, "", None);
        }
    }
}

impl EventFormat for Account {
    fn body(&self, events: &[Option<&str>]) -> String {
        // Include a channel, because receivers read that field on every event.
        let lost = r#"{"name":"dunlin:events_lost","channel":""}"#;
        let events: Vec<_> = events.iter().map(|event| event.unwrap_or(lost)).collect();
        let time_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        format!(r#"{{"time_ms":{time_ms},"events":[{}]}}"#, events.join(","))
    }

    fn subject<'a>(&self, event: &'a str) -> &'a str {
        event.split_once(',').map_or(event, |(_name, rest)| rest)
    }

    fn signature(&self, body: &[u8]) -> Vec<(&'static str, String)> {
        vec![("x-pusher-key", self.key.clone()), ("x-pusher-signature", self.secrets.sign(body))]
    }
}
