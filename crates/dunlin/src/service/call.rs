//! A call on its way to its handler, and the reply to it.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::announcement::Announcement;
use super::clearance::Clearance;
use super::closure::RouteOptions;
use super::entry::{RouteEntry, RouteInfo};
use super::origin::{CallOrigin, CallingRoom};
use super::wait::Wait;
use crate::error::Error;
use crate::group::Groups;
use crate::serializer::SerializerKind;
use crate::session::Session;
use crate::timer::Timers;

/// Whether a call is a request or a notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
// Word-sized like its neighbors, because reading back one byte along with its padding stalls the CPU.
#[repr(usize)]
pub enum CallKind {
    /// The client waits for exactly one response.
    Request,
    /// The client expects no response, so the handler's return value is dropped.
    Notify,
}

/// Identifies the request that a response belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplyTo {
    pub(crate) kind: CallKind,
    /// The request ID, or 0 for a notification.
    pub(crate) id: u64,
}

impl ReplyTo {
    /// `id` is `None` for a notification.
    #[inline]
    pub(crate) fn new(id: Option<u64>) -> Self {
        id.map_or(Self { kind: CallKind::Notify, id: 0 }, |id| Self { kind: CallKind::Request, id })
    }
}

/// A call as layers and extractors see it: its origin, session, route and payload.
pub struct Call {
    origin: CallOrigin,
    session: Session,
    entry: Arc<RouteEntry>,
    kind: CallKind,
    body: Bytes,
    pub(crate) wait: Wait,
    /// Set if the client has announced this call to a room.
    pub(crate) announcement: Option<Box<Announcement>>,
    /// Whether the call only repeats its route's `admit` function, for a session that already has its seat.
    pub(crate) is_review: bool,
    /// Whether the gate that forwarded the call knew of no room that the session has to leave for it.
    pub(crate) is_unseated: bool,
    /// Set if the call enters a room, and its route has an `admit` function.
    pub(crate) clearance: Option<Box<Clearance>>,
    /// Set if a room makes this call as the session.
    pub(crate) calling_room: Option<Arc<CallingRoom>>,
}

impl Call {
    pub(crate) fn new(
        origin: CallOrigin,
        session: Session,
        entry: Arc<RouteEntry>,
        kind: CallKind,
        body: Bytes,
    ) -> Self {
        let session = session.for_new_call(origin, entry.is_concurrent());
        Self {
            origin,
            session,
            entry,
            kind,
            body,
            wait: Wait::UNLIMITED,
            announcement: None,
            is_review: false,
            is_unseated: false,
            clearance: None,
            calling_room: None,
        }
    }

    /// Copies the call for another attempt.
    pub(crate) fn again(&self) -> Self {
        Self {
            origin: self.origin,
            session: self.session.clone(),
            entry: self.entry.clone(),
            kind: self.kind,
            body: self.body.clone(),
            wait: self.wait,
            announcement: self.announcement.clone(),
            is_review: self.is_review,
            is_unseated: self.is_unseated,
            clearance: self.clearance.clone(),
            calling_room: self.calling_room.clone(),
        }
    }

    /// Returns where the call comes from.
    #[must_use]
    pub fn origin(&self) -> CallOrigin {
        self.origin
    }

    /// Returns the caller's session.
    #[must_use]
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Returns the route's name.
    #[must_use]
    pub fn route(&self) -> &str {
        self.entry.name()
    }

    /// Returns the route's metadata.
    #[must_use]
    pub fn info(&self) -> &RouteInfo {
        self.entry.info()
    }

    /// Returns whether this is a request or a notification.
    #[must_use]
    pub fn kind(&self) -> CallKind {
        self.kind
    }

    /// Whether the handler of an [external room](crate::service::ExternalRooms) may post its work, so that
    /// the session's next call to that room can follow at once. That holds for a member's notifications. The
    /// session's other calls wait until the room has [drained](crate::service::Drain::Posted) the work.
    #[must_use]
    pub fn may_be_posted(&self) -> bool {
        self.kind() != CallKind::Request && self.info().may_post
    }

    /// Returns the payload, which is empty once an extractor has taken it.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Takes the payload without copying it.
    #[must_use]
    pub fn take_body(&mut self) -> Bytes {
        // A room recognizes its creator's call by its payload.
        if self.entry.info().names_room { self.body.clone() } else { std::mem::take(&mut self.body) }
    }

    /// Replaces the payload.
    pub fn set_body(&mut self, body: Bytes) {
        self.body = body;
    }

    /// Returns the route's serializer.
    #[must_use]
    pub fn serializer(&self) -> &SerializerKind {
        self.entry.serializer()
    }

    /// Returns the shared state of type `T`, if the application has registered one.
    #[must_use]
    pub fn state<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.entry.parts().state()
    }

    /// Returns the application's groups.
    #[must_use]
    pub fn groups(&self) -> &Groups {
        self.entry.parts().groups()
    }

    /// Returns the application's timers.
    #[must_use]
    pub fn timers(&self) -> &Timers {
        self.entry.parts().timers()
    }

    pub(crate) fn entry(&self) -> &Arc<RouteEntry> {
        &self.entry
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call")
            .field("origin", &self.origin)
            .field("session", &self.session.id())
            .field("route", &self.route())
            .field("kind", &self.kind)
            .field("body_len", &self.body.len())
            .finish()
    }
}

/// A serialized response.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Reply {
    body: Bytes,
    form: Form,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
// Word-sized for the same reason as `CallKind`.
#[repr(usize)]
enum Form {
    #[default]
    Raw,
    Text,
    /// A redirect with the node ID of the room's host. Only sent between nodes.
    Address,
}

impl Reply {
    /// Creates a reply that the client receives byte for byte.
    #[must_use]
    pub fn raw(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), form: Form::Raw }
    }

    /// Creates a reply from JSON text. It is escaped for clients that can't decode all of UTF-8.
    #[must_use]
    pub fn text(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), form: Form::Text }
    }

    /// Creates an empty reply, as used for notifications.
    #[must_use]
    pub const fn empty() -> Self {
        Self { body: Bytes::new(), form: Form::Raw }
    }

    /// Creates a redirect: the call didn't run, because its room is on `host`.
    pub(crate) fn address(host: NodeId) -> Self {
        Self { body: Bytes::copy_from_slice(&host.0.to_be_bytes()), form: Form::Address }
    }

    /// Returns the room's host if this reply is a redirect.
    pub(crate) fn host(&self) -> Option<NodeId> {
        if self.form != Form::Address {
            return None;
        }
        self.body.as_ref().try_into().ok().map(u64::from_be_bytes).map(NodeId)
    }

    /// Returns the payload.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Consumes the reply and returns its payload.
    #[must_use]
    pub fn into_body(self) -> Bytes {
        self.body
    }

    /// Whether the payload is JSON text.
    #[must_use]
    pub fn is_text(&self) -> bool {
        self.form == Form::Text
    }
}

/// A call's future, which resolves to the client's response.
pub type CallFuture = Pin<Box<dyn Future<Output = Result<Reply, Error>> + Send + 'static>>;

/// An untyped handler that receives the whole [`Call`].
pub trait Handler: Send + Sync + 'static {
    /// Returns the options for `route` when this handler serves it as a [catch-all](crate::App::catch_all).
    fn options(&self, route: &str) -> RouteOptions {
        let _ = route;
        RouteOptions::default()
    }

    /// Lists all methods whose [`options`](Self::options) are concurrent. A gate on another node
    /// treats all others as ordered, so a session's calls to other services wait for them.
    fn concurrent_methods(&self) -> Option<Vec<String>> {
        None
    }

    /// Starts handling a call. This method must not block, so do the work in the returned future.
    fn call(&self, call: Call) -> CallFuture;
}

impl<F: Fn(Call) -> CallFuture + Send + Sync + 'static> Handler for F {
    fn concurrent_methods(&self) -> Option<Vec<String>> {
        Some(Vec::new())
    }

    fn call(&self, call: Call) -> CallFuture {
        self(call)
    }
}
