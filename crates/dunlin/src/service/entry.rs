//! A routing table entry: the route's metadata and the function that handles its calls.

use std::any::Any;
use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, OnceLock};

use dunlin_wire::sync::ACK_METHOD;
use serde::Serialize;

use super::call::{Call, CallFuture};
use super::call_order::stream::Flow;
use super::meter::{MeterCell, RouteMeter, label};
use super::pace::Pace;
use super::parts::AppParts;
use super::payload::PayloadCheck;
use super::room_order::RoomOrder;
use super::start::RouteFn;
use crate::serializer::SerializerKind;

/// The kind of call that a route is meant for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum RouteKind {
    /// The handler returns a response. If it is called as a notification, it runs and the response is
    /// dropped.
    Request,
    /// The handler returns no response. If it is called as a request, the client receives an empty value when
    /// it finishes.
    Notify,
}

/// A route's metadata, for tools.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct RouteInfo {
    /// The route's name, as clients send it.
    #[serde(serialize_with = "as_str")]
    pub name: Arc<str>,
    /// The kind of call that the route is meant for.
    pub kind: RouteKind,
    /// Whether a session's calls can run concurrently.
    pub is_concurrent: bool,
    /// Whether calls run one at a time across all sessions.
    pub is_serial: bool,
    /// Whether the route belongs to a room service.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_room: bool,
    /// Whether a call can be retried if the node that received it is lost.
    pub is_idempotent: bool,
    /// Whether only cluster nodes can call the route. To clients, it doesn't exist.
    pub is_internal: bool,
    /// Whether a call names or opens its room. A room service's other routes use the session's current room.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub names_room: bool,
    /// Whether a call can make its session enter a room.
    #[serde(skip)]
    pub(crate) may_seat: bool,
    /// Whether a notification goes to the session's room, which may post it to another process.
    #[serde(skip)]
    pub(crate) may_post: bool,
    /// Whether the service's rooms can move to other nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_move: bool,
    /// The payload's Rust type, if the handler takes one.
    pub payload_type: Option<&'static str>,
    /// The response's Rust type, if there is one.
    pub reply_type: Option<&'static str>,
    /// The handler's doc comment.
    pub docs: &'static str,
}

impl RouteInfo {
    /// Default metadata for a route that is known only by name.
    pub(crate) fn unknown(name: &str) -> Self {
        Self {
            name: name.into(),
            kind: RouteKind::Request,
            is_concurrent: false,
            is_serial: false,
            is_room: false,
            is_idempotent: false,
            is_internal: false,
            names_room: false,
            may_seat: false,
            may_post: false,
            may_move: false,
            payload_type: None,
            reply_type: None,
            docs: "",
        }
    }

    /// Metadata for a catch-all handler.
    pub(super) fn of_service(service: &str) -> Self {
        Self::unknown(&format!("{service}.*"))
    }

    /// Whether the framework added this route to the service for its own use. Tools hide such routes.
    pub(super) fn is_built_in(&self) -> bool {
        self.name.contains(".$")
    }

    /// Returns the service's name.
    #[must_use]
    pub fn service(&self) -> &str {
        service_name(&self.name)
    }
}

/// Returns the part of a route before the last dot.
pub(crate) fn service_name(route: &str) -> &str {
    route.rsplit_once('.').map_or(route, |(service, _)| service)
}

/// Whether this is the name of a route that acknowledges synchronized state.
pub(crate) fn is_ack_route(route: &str) -> bool {
    route.rsplit_once('.').is_some_and(|(_, method)| method == ACK_METHOD)
}

fn as_str<S: serde::Serializer>(name: &Arc<str>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(name)
}

/// A route and its function. Each shard owns a copy, to avoid contention on the reference count.
pub(crate) struct RouteEntry {
    pub(super) info: Arc<RouteInfo>,
    pub(super) function: Arc<dyn RouteFn>,
    /// Index into the node's routes. `None` for forwarded, catch-all, fallback and framework routes.
    pub(super) index: Option<usize>,
    /// The service instance, or `()` for a closure, which lives in `function`.
    pub(super) service: Arc<dyn Any + Send + Sync>,
    pub(super) serializer: SerializerKind,
    /// Set if the handler takes a [`Msg`](super::Msg).
    pub(super) payload_check: Option<PayloadCheck>,
    pub(super) parts: Arc<AppParts>,
    /// Whether another node handles the call.
    pub(super) is_forwarded: bool,
    pub(crate) flow: Flow,
    pub(super) is_catch_all: bool,
    /// Whether the route acknowledges synchronized state. Such calls bypass layers, which could delay, count
    /// or reject them.
    pub(super) is_ack: bool,
    /// Whether this is another client protocol route that bypasses layers.
    pub(super) is_protocol: bool,
    /// Set if the service's calls are ordered per room.
    pub(crate) room_order: Option<Arc<RoomOrder>>,
    /// Used only if the application has a [`MeterLayer`](super::MeterLayer).
    pub(super) meter: MeterCell,
    /// Created the first time a call has to wait.
    pub(super) wait_seconds: OnceLock<metrics::Histogram>,
    /// Tracks how long the route's calls occupy their rooms.
    pub(crate) pace: Pace,
}

impl RouteEntry {
    pub(super) fn for_shard(&self) -> Self {
        Self {
            info: self.info.clone(),
            function: self.function.for_shard(),
            index: self.index,
            service: self.service.clone(),
            serializer: self.serializer.clone(),
            payload_check: self.payload_check,
            parts: self.parts.clone(),
            is_forwarded: self.is_forwarded,
            flow: self.flow,
            is_catch_all: self.is_catch_all,
            is_ack: self.is_ack,
            is_protocol: self.is_protocol,
            room_order: self.room_order.clone(),
            meter: MeterCell::default(),
            wait_seconds: OnceLock::new(),
            pace: Pace::new(),
        }
    }

    pub(crate) fn name(&self) -> &Arc<str> {
        &self.info.name
    }

    pub(crate) fn info(&self) -> &Arc<RouteInfo> {
        &self.info
    }

    /// Checks that the handler can decode a scheduled call's payload.
    pub(crate) fn check_payload(&self, body: &[u8]) -> crate::error::Result<()> {
        self.payload_check.map_or(Ok(()), |check| check(&self.serializer, body))
    }

    pub(super) fn meter(&self, node: &str) -> &Arc<RouteMeter> {
        self.meter.get(node, || self.label().into_owned())
    }

    /// Returns the route's name for metrics and traces.
    pub(super) fn label(&self) -> Cow<'_, str> {
        label(self.name(), self.index.is_some(), self.is_forwarded || self.is_catch_all)
    }

    pub(crate) fn is_concurrent(&self) -> bool {
        self.info.is_concurrent
    }

    pub(crate) fn is_ack(&self) -> bool {
        self.is_ack
    }

    /// Whether calls bypass all layers, whatever their origin. Don't extend this for the
    /// server's calls: `layer.rs` exempts those by origin.
    pub(crate) fn skips_layers(&self) -> bool {
        self.is_ack
            || self.is_protocol
            || (self.info.is_internal && self.info.is_room && is_framework_call(&self.info.name))
    }

    pub(crate) fn is_internal(&self) -> bool {
        self.info.is_internal
    }

    /// Whether a call may overlap with its session's move to another gate. A node that runs a forwarded call
    /// has to follow that move, so only an acknowledgment may.
    pub(crate) fn may_overlap_move(&self) -> bool {
        self.info.is_concurrent && (!self.is_forwarded || self.is_ack)
    }

    pub(crate) fn serializer(&self) -> &SerializerKind {
        if self.info.is_internal { self.serializer.for_internal_routes() } else { &self.serializer }
    }

    /// Returns the service's own serializer, which stored timers rely on.
    pub(crate) fn timer_serializer(&self) -> &SerializerKind {
        &self.serializer
    }

    pub(crate) fn parts(&self) -> &Arc<AppParts> {
        &self.parts
    }

    /// Returns the service instance, or `None` if the route was built for another service type.
    pub(crate) fn service<S: Any>(&self) -> Option<&S> {
        self.service.downcast_ref()
    }

    /// Calls the handler without any layers.
    pub(crate) fn handle(call: Call) -> CallFuture {
        let function = call.entry().function.clone();
        function.call(call)
    }
}

/// Whether an internal room route runs no application handler.
fn is_framework_call(route: &str) -> bool {
    route.starts_with('$') || route.ends_with(".$wake") || route.ends_with(".$give_up_seats")
}

impl fmt::Debug for RouteEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.info, f)
    }
}
