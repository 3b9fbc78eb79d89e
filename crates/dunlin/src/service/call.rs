//! One call on its way to its handler, and its answer.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::closure::RouteOptions;
use super::entry::{RouteEntry, RouteInfo};
use super::wait::Wait;
use crate::error::Error;
use crate::group::Groups;
use crate::serializer::SerializerKind;
use crate::session::Session;
use crate::timer::Timers;

/// Whether the client waits for an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
// As wide as the fields next to it: reading back one byte together with its padding would stall the
// processor.
#[repr(usize)]
pub enum CallKind {
    /// The client waits for exactly one answer.
    Request,
    /// The client expects no answer; what the handler returns is dropped.
    Notify,
}

/// The request that an answer belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplyTo {
    pub(crate) kind: CallKind,
    /// Id of the request; 0 for a notify.
    pub(crate) id: u64,
}

impl ReplyTo {
    /// `id` is `None` for a notify.
    #[inline]
    pub(crate) fn new(id: Option<u64>) -> Self {
        id.map_or(Self { kind: CallKind::Notify, id: 0 }, |id| Self { kind: CallKind::Request, id })
    }
}

/// One call of a client: its session, its route and its payload. Layers and extractors see it.
pub struct Call {
    session: Session,
    entry: Arc<RouteEntry>,
    kind: CallKind,
    body: Bytes,
    pub(crate) wait: Wait,
    /// Whether the client follows the state of the room that the call enters.
    pub(crate) is_followed: bool,
}

impl Call {
    pub(crate) fn new(session: Session, entry: Arc<RouteEntry>, kind: CallKind, body: Bytes) -> Self {
        Self { session, entry, kind, body, wait: Wait::UNLIMITED, is_followed: false }
    }

    /// The same call once more.
    pub(crate) fn again(&self) -> Self {
        Self {
            session: self.session.clone(),
            entry: self.entry.clone(),
            kind: self.kind,
            body: self.body.clone(),
            wait: self.wait,
            is_followed: self.is_followed,
        }
    }

    /// The session of the client.
    #[must_use]
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Name of the route.
    #[must_use]
    pub fn route(&self) -> &str {
        self.entry.name()
    }

    /// Description of the route.
    #[must_use]
    pub fn info(&self) -> &RouteInfo {
        self.entry.info()
    }

    /// Whether the client waits for an answer.
    #[must_use]
    pub fn kind(&self) -> CallKind {
        self.kind
    }

    /// The payload; empty once an extractor has taken it.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Takes the payload without copying it.
    #[must_use]
    pub fn take_body(&mut self) -> Bytes {
        std::mem::take(&mut self.body)
    }

    /// Replaces the payload.
    pub fn set_body(&mut self, body: Bytes) {
        self.body = body;
    }

    /// The serializer of the route.
    #[must_use]
    pub fn serializer(&self) -> &SerializerKind {
        self.entry.serializer()
    }

    /// The application's state of type `T`, if it has one.
    #[must_use]
    pub fn state<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.entry.parts().state()
    }

    /// The groups of the application.
    #[must_use]
    pub fn groups(&self) -> &Groups {
        self.entry.parts().groups()
    }

    /// The timers of the application.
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
            .field("session", &self.session.id())
            .field("route", &self.route())
            .field("kind", &self.kind)
            .field("body_len", &self.body.len())
            .finish()
    }
}

/// A serialised answer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Reply {
    body: Bytes,
    form: Form,
}

/// Format of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
// Wide for the same reason as `CallKind`.
#[repr(usize)]
enum Form {
    #[default]
    Raw,
    Text,
    /// The ID of the node that has the room of the call. Only between nodes.
    Address,
}

impl Reply {
    /// An answer of bytes, which the client receives unchanged.
    #[must_use]
    pub fn raw(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), form: Form::Raw }
    }

    /// An answer of JSON text. It is escaped for clients that cannot read all of UTF-8.
    #[must_use]
    pub fn text(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), form: Form::Text }
    }

    /// The empty reply, for notifies.
    #[must_use]
    pub const fn empty() -> Self {
        Self { body: Bytes::new(), form: Form::Raw }
    }

    /// No answer: the call did not run, because this node has the room of the call.
    pub(crate) fn address(host: NodeId) -> Self {
        Self { body: Bytes::copy_from_slice(&host.0.to_be_bytes()), form: Form::Address }
    }

    /// The node that has the room of the call, if the call did not run.
    #[cfg(feature = "cluster")]
    pub(crate) fn host(&self) -> Option<NodeId> {
        if self.form != Form::Address {
            return None;
        }
        self.body.as_ref().try_into().ok().map(u64::from_be_bytes).map(NodeId)
    }

    /// The payload.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Converts the reply to its payload.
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

/// The future of one call. Its output is the answer to the client.
pub type CallFuture = Pin<Box<dyn Future<Output = Result<Reply, Error>> + Send + 'static>>;

/// A handler for whole calls.
pub trait Handler: Send + Sync + 'static {
    /// Options of a route that the handler answers for a whole service, see [`App::catch_all`](crate::App::catch_all).
    fn options(&self, route: &str) -> RouteOptions {
        let _ = route;
        RouteOptions::default()
    }

    /// Starts to handle a call. This method must not block; the future does the work.
    fn call(&self, call: Call) -> CallFuture;
}

impl<F: Fn(Call) -> CallFuture + Send + Sync + 'static> Handler for F {
    fn call(&self, call: Call) -> CallFuture {
        self(call)
    }
}
