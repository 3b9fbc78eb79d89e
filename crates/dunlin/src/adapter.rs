//! Protocol adapters serve other protocols on the client port. This module exists for
//! `dunlin-api` and isn't part of the stable API.
//!
//! A connection's agent drives a [`ProtocolAdapter`] (`edge/agent/adapter.rs`), so adapters share TLS,
//! proxies, limits and queues with all other clients. An adapter that starts a session acts as that session's
//! client: it calls routes, and translates their responses and pushes.

use std::any::{Any, TypeId};
use std::net::IpAddr;

use bytes::Bytes;
use dunlin_wire::Millis;
use dunlin_wire::ws::{OriginPolicy, RequestHead};
use hashbrown::HashMap;
use serde_json::Value;

use crate::error::Error;
use crate::session::{CloseReason, SessionId};

/// How many translations a shard caches. It matches the default send queue's packet limit.
const TRANSLATIONS_MAX: usize = 1_024;

/// A protocol adapter: a state machine for one HTTP request and whatever follows it, without IO or a clock.
pub trait ProtocolAdapter: Send {
    /// Returns the metric label under which the adapter's sessions are counted.
    fn protocol(&self) -> &'static str {
        "other"
    }

    /// Returns the setting to name in the log when a request's origin is rejected.
    fn origins_setting(&self) -> &'static str {
        "clients.origins"
    }

    /// Handles the request, which is always the first input. WebSocket upgrades have already been validated.
    fn handle_request(&mut self, request: &Request<'_>, effects: &mut Effects<'_>);

    /// Handles the result of [`Action::Admit`] or [`Action::Validate`].
    fn handle_admission(&mut self, _session: Result<SessionId, Error>, _effects: &mut Effects<'_>) {}

    /// Handles a complete WebSocket message, or the request body.
    fn handle_message(&mut self, _message: &[u8], _effects: &mut Effects<'_>) {}

    /// Handles the result of an [`Action::Call`]. Results and pushes arrive in order.
    fn handle_response(&mut self, id: u64, response: Result<&[u8], Error>, effects: &mut Effects<'_>);

    /// Handles a push to the session. Pushes and responses are buffered while the socket is full.
    fn handle_push(&mut self, _push: Push<'_>, _effects: &mut Effects<'_>) {}

    /// Called at the time requested with [`Effects::wake_by`], and possibly at other times. Each call must
    /// request the next tick again.
    fn handle_tick(&mut self, _effects: &mut Effects<'_>) {}

    /// Called when the node starts to shut down. If the adapter doesn't close its session, the session ends
    /// within the linger time. From now on, a WebSocket's calls wait while its socket is full.
    fn handle_stop(&mut self, effects: &mut Effects<'_>);

    /// Called when the connection is lost without a Close frame. Calls still run, but receive no response.
    fn handle_loss(&mut self, _effects: &mut Effects<'_>) {}

    /// Called last, unless the connection was lost. Returns the WebSocket close code, if the protocol defines
    /// its own. Further actions are ignored.
    fn handle_close(&mut self, reason: &CloseReason, effects: &mut Effects<'_>) -> Option<u16>;
}

/// An HTTP request for a protocol adapter.
#[derive(Debug)]
pub struct Request<'a> {
    /// The parsed head.
    pub head: &'a RequestHead<'a>,
    /// The raw head, for reading headers that `head` doesn't include.
    pub bytes: &'a [u8],
    /// The client's address, even behind a trusted proxy. It's `None` for requests with a body.
    pub address: Option<IpAddr>,
    /// The arrival time, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// Set if the gate rejects the request: 403 for its origin, or 429 for its address. The adapter must send
    /// this error in its protocol's format.
    pub rejection: Option<Error>,
}

/// Collects an adapter's output and actions while it handles an input.
#[derive(Debug)]
pub struct Effects<'a> {
    /// The time of the input.
    pub now: Millis,
    /// Bytes for the socket.
    pub out: &'a mut Vec<u8>,
    /// The actions that the agent executes next, in order.
    pub actions: &'a mut Vec<Action>,
    /// The time of the next tick, if the adapter has requested one.
    pub wake_at: &'a mut Option<Millis>,
}

impl Effects<'_> {
    /// Requests a tick at `at` or earlier.
    pub fn wake_by(&mut self, at: Millis) {
        *self.wake_at = Some(self.wake_at.map_or(at, |by| by.min(at)));
    }

    /// Adds an [`Action::Call`].
    pub fn call(&mut self, id: u64, route: impl Into<Bytes>, body: impl Into<Bytes>) {
        self.actions.push(Action::Call { id, route: route.into(), body: body.into() });
    }
}

/// An action that an adapter asks its agent to execute.
#[derive(Debug)]
pub enum Action {
    /// Switches to WebSocket messages. The adapter must have written the upgrade response.
    Upgrade,
    /// Reads a body of this length.
    ReadBody(usize),
    /// Starts a session without running the validators.
    Admit,
    /// Starts a session if the validators admit it.
    Validate {
        /// The value that validators receive as the handshake's `user`.
        user: Value,
        /// The raw request head. Validators receive the configured headers from it.
        head: Vec<u8>,
    },
    /// Calls a route, which may be internal. It runs as the session, or as the node if there is no session.
    Call {
        /// The ID that the response will carry.
        id: u64,
        /// The route's name, in UTF-8.
        route: Bytes,
        /// The call's payload.
        body: Bytes,
    },
    /// Drops the adapter after a complete response, and keeps the connection alive for the next request.
    NextRequest,
    /// Logs and counts a rejection that the adapter has written, and closes the connection.
    Reject(Error),
    /// Closes the connection.
    Close(CloseReason),
}

/// A push to an adapter's session.
#[derive(Debug)]
pub struct Push<'a> {
    /// The route's name.
    pub route: &'a str,
    /// The payload.
    pub body: &'a [u8],
    /// The encoded packet with the route and payload. All recipients of a broadcast share it.
    pub packet: &'a Bytes,
    /// The shard's translation cache.
    pub translations: &'a mut Translations,
}

impl<'a> Push<'a> {
    /// Translates the payload and caches the result, so that a shard translates each broadcast only once.
    #[must_use]
    pub fn translated<T: Any + Send>(self, translate: impl FnOnce(&[u8]) -> T) -> Option<&'a T> {
        let Translations(known) = self.translations;
        if known.len() > TRANSLATIONS_MAX {
            known.clear();
        }
        // The entry keeps its packet alive, so no other packet can reuse this address.
        let entry = known.entry((self.packet.as_ptr().addr(), TypeId::of::<T>()));
        entry.or_insert_with(|| (self.packet.clone(), Box::new(translate(self.body)))).1.downcast_ref()
    }
}

type Translation = (Bytes, Box<dyn Any + Send>);

/// A shard's cache of recent translations, keyed by packet address.
#[derive(Debug, Default)]
pub struct Translations(HashMap<(usize, TypeId), Translation, foldhash::fast::RandomState>);

impl Translations {
    pub(crate) fn clear(&mut self) {
        if !self.0.is_empty() {
            self.0.clear();
        }
    }
}

/// An adapter factory and the requests that it serves.
pub(crate) struct AdapterPath {
    /// An exact path, or a path prefix if it ends with a slash. `{id}` matches any one segment, and a
    /// leading `*` matches anything in front.
    pub(crate) path: String,
    /// Overrides the gate's origin policy.
    pub(crate) origin: Option<OriginPolicy>,
    pub(crate) open: Box<dyn Fn() -> Box<dyn ProtocolAdapter> + Send + Sync>,
}

impl AdapterPath {
    pub(crate) fn takes(&self, path: &str) -> bool {
        if let Some(own) = self.path.strip_prefix('*') {
            return if own.ends_with('/') { path.contains(own) } else { path.ends_with(own) };
        }
        if let Some((before, after)) = self.path.split_once("{id}") {
            let id = path.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
            return id.is_some_and(|id| !id.contains('/'));
        }

        path.strip_prefix(&self.path).is_some_and(|rest| rest.is_empty() || self.path.ends_with('/'))
    }
}
