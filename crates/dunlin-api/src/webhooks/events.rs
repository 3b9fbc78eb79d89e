//! Encodes webhook events and dispatches them to subscribed applications.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use dunlin::internal::reach::Reach;
use dunlin::{CloseReason, NodeId, Session};
use dunlin_channels::ChannelEvent;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::value::RawValue;

use super::delivery::Delivery;
use super::{EVENTS_LOST, SESSION_LOGOUT, SESSION_MOVED, Webhook};
use crate::http_services::SetupError;

/// Dispatches events to subscribed applications.
#[derive(Debug)]
pub(super) struct Events {
    pub(super) deliveries: Vec<Arc<Delivery>>,
    /// Applications that subscribe to sessions and nodes but don't list [`SESSION_MOVED`].
    without_moves: Vec<Arc<Delivery>>,
    /// Nodes from which sessions have moved to this one.
    previous_gates: Mutex<BTreeSet<NodeId>>,
    /// Random, to keep event IDs unique across restarts.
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

/// Payload of session events.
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

/// Payload of node events.
#[derive(Serialize)]
pub(super) struct NodeData {
    pub(super) node: String,
    pub(super) name: String,
}

/// Payload of group events.
#[derive(Serialize)]
pub(super) struct GroupData<'a> {
    pub(super) group: &'a str,
}

/// Payload of channel and presence events.
#[derive(Serialize)]
struct ChannelData<'a> {
    channel: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    uid: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    info: Option<&'a RawValue>,
}

/// Payload of [`EVENTS_LOST`].
#[derive(Serialize)]
struct LostData {
    count: u64,
}

impl Events {
    pub(super) fn new(webhooks: impl IntoIterator<Item = (String, Webhook)>) -> Result<Self, SetupError> {
        let mut deliveries = Vec::new();
        let mut without_moves = Vec::new();
        for (name, webhook) in webhooks {
            webhook.check_events()?;
            let names_moves = webhook.events.iter().any(|event| event == SESSION_MOVED);
            let delivery = Arc::new(Delivery::new(&name, &webhook.endpoint(), webhook.events, None)?);
            let follows_nodes = delivery.wants("node.lost") || delivery.wants("node.started");
            if !names_moves && follows_nodes && delivery.wants("session.opened") {
                without_moves.push(delivery.clone());
            }
            deliveries.push(delivery);
        }
        let previous_gates = Mutex::default();
        let process = fastrand::u64(..);
        let count = AtomicU64::new(0);
        Ok(Self { deliveries, without_moves, previous_gates, process, count })
    }

    /// Sends an event to all subscribed applications.
    pub(super) fn emit(&self, kind: &str, data: &impl Serialize) {
        if self.deliveries.iter().any(|delivery| delivery.wants(kind)) {
            let count = self.count.fetch_add(1, Ordering::Relaxed);
            self.emit_as(&format!("event_{:016x}_{count:x}", self.process), kind, data);
        }
    }

    /// Like [`emit`](Self::emit), but with an ID that several nodes use for the same event.
    pub(super) fn emit_as(&self, id: &str, kind: &str, data: &impl Serialize) {
        let event = encode(id, kind, data);
        for delivery in self.deliveries.iter().filter(|delivery| delivery.wants(kind)) {
            delivery.push(event.clone());
        }
    }

    /// Reports missing events that have no known IDs.
    pub(super) fn report_lost(&self, count: u64) {
        for delivery in &self.deliveries {
            delivery.push(lost(count));
        }
    }

    /// Updates the metrics of all applications.
    pub(super) fn measure(&self) {
        for delivery in &self.deliveries {
            delivery.measure();
        }
    }

    pub(super) fn session(&self, kind: &str, session: &Session, closed: Option<&CloseReason>) {
        // Other nodes hold copies of sessions, and see their logins too.
        if !session.is_remote() {
            let reason = closed.map(word);
            let seconds = closed.map(|_| session.age().as_secs());
            self.emit(kind, &SessionData { reason, seconds, ..SessionData::of(session) });
        }
    }

    pub(super) fn session_logout(&self, session: &Session, uid: &str) {
        self.emit(SESSION_LOGOUT, &SessionData { uid: Some(uid.to_owned()), ..SessionData::of(session) });
    }

    pub(super) fn session_moved(&self, session: &Session, from: NodeId) {
        self.previous_gates.lock().insert(from);
        self.emit(SESSION_MOVED, &SessionData { from: Some(from.to_string()), ..SessionData::of(session) });
    }

    pub(super) fn channel(&self, channel: &str, event: ChannelEvent<'_>) {
        let (kind, uid, info) = match event {
            ChannelEvent::Occupied => ("channel.occupied", None, None),
            ChannelEvent::Empty => ("channel.empty", None, None),
            ChannelEvent::Joined { uid, info } => ("presence.joined", Some(uid), Some(info)),
            ChannelEvent::Left { uid } => ("presence.left", Some(uid), None),
            _ => return,
        };
        self.emit(kind, &ChannelData { channel, uid, info });
    }

    /// Handles a node leaving the cluster. Applications that don't track moves will assume that sessions from
    /// that node have ended, so they need to resync.
    pub(super) fn handle_node_lost(&self, node: NodeId) {
        if self.previous_gates.lock().remove(&node) {
            for delivery in &self.without_moves {
                delivery.push(lost(0));
            }
        }
    }
}

impl SessionData {
    fn of(session: &Session) -> Self {
        let this_node = || session.extract::<Reach>().map_or(NodeId::default(), |reach| reach.node_id());
        let node = session.gate().unwrap_or_else(this_node);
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

/// Encodes the report of `count` lost events.
pub(super) fn lost(count: u64) -> Arc<str> {
    encode(&format!("lost_{:016x}", fastrand::u64(..)), EVENTS_LOST, &LostData { count })
}

/// Whether an encoded event was created by [`lost`].
pub(super) fn is_report_of_loss(event: &str) -> bool {
    event.starts_with(r#"{"id":"lost_"#)
}

fn encode(id: &str, kind: &str, data: &impl Serialize) -> Arc<str> {
    let time = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    serde_json::to_string(&Event { id, kind, time, data }).unwrap_or_default().into()
}

/// A machine-readable close reason.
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
        CloseReason::Relogin => "relogin",
        _ => "other",
    }
}
