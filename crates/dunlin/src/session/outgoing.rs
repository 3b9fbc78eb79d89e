//! Encodes a push for one or many clients, and caches each encoding.
//!
//! Packets differ between clients in three ways: whether the route is a dictionary code, whether characters
//! outside the basic multilingual plane are escaped (for clients that decode one UTF-16 unit at a time), and
//! whether the body may be compressed. Each of the eight variants is encoded on first use and then shared.

use std::borrow::Cow;

use bytes::Bytes;
use dunlin_wire::sync::PATCH_ROUTE;
use dunlin_wire::{ClientAbilities, MessageHead, ROUTE_LEN_MAX, Route};

use super::home::Addressee;
use super::{Pushed, RemoteGate, Session};
use crate::context::AppContext;
use crate::event::Event;
use crate::serializer::{BODY_CAPACITY, SerializeError};

/// Why a push was not queued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PushError {
    /// The session has ended.
    #[error("the session is closed")]
    Closed,
    /// The client's send queue is full.
    #[error("the client's send queue is full")]
    QueueFull {
        /// Whether the client is being disconnected as a result.
        disconnecting: bool,
    },
    /// This node currently has no link to the client's gate.
    #[error("the client's gate cannot be reached")]
    Unreachable,
    /// The route or body is too long for a packet.
    #[error("the push on route `{route}` is too long for a packet")]
    TooLong {
        /// The push's route.
        route: String,
    },
    /// The event could not be serialized.
    #[error("the event for route `{route}` could not be serialized")]
    Serialize {
        /// The push's route.
        route: String,
        /// The serializer's error.
        #[source]
        source: SerializeError,
    },
}

/// A push before it is encoded for its clients.
#[derive(Debug, Clone)]
pub(crate) struct PushContent<'a> {
    pub(crate) route: Cow<'a, str>,
    pub(crate) body: Bytes,
    /// Whether the body is JSON text, which some clients need escaped.
    pub(crate) is_text: bool,
    /// This push may replace a queued one with the same key.
    pub(crate) coalesce_key: Option<u64>,
    /// Identifies a push that several nodes may send to one session, whose gate keeps only the first.
    pub(crate) dedup_id: Option<u64>,
    /// The digest of the room that sends the push (`handle/past_rooms.rs`).
    pub(crate) room: Option<u64>,
}

impl PushContent<'_> {
    /// The length of the route and the body.
    pub(crate) fn size(&self) -> usize {
        self.route.len() + self.body.len()
    }

    pub(crate) fn to_owned(&self) -> PushContent<'static> {
        let Self { route, body, is_text, coalesce_key, dedup_id, room } = self;
        PushContent {
            route: Cow::Owned(route.clone().into_owned()),
            body: body.clone(),
            is_text: *is_text,
            coalesce_key: *coalesce_key,
            dedup_id: *dedup_id,
            room: *room,
        }
    }
}

/// A push that is being sent, with the packets encoded for it so far.
pub(crate) struct Outgoing<'a> {
    app: &'a AppContext,
    content: PushContent<'a>,
    forms: [Option<Bytes>; 8],
    /// Whether another node sent it.
    is_relayed: bool,
}

impl<'a> Outgoing<'a> {
    pub(crate) fn new(app: &'a AppContext, content: PushContent<'a>) -> Self {
        Self { app, content, forms: Default::default(), is_relayed: false }
    }

    pub(crate) fn relayed(app: &'a AppContext, content: PushContent<'a>) -> Self {
        Self { is_relayed: true, ..Self::new(app, content) }
    }

    /// Recreates a push that was buffered.
    pub(super) fn again(app: &'a AppContext, content: PushContent<'a>, is_relayed: bool) -> Self {
        Self { is_relayed, ..Self::new(app, content) }
    }

    pub(super) const fn is_relayed(&self) -> bool {
        self.is_relayed
    }

    pub(crate) fn event<E: Event>(app: &'a AppContext, event: &E) -> Result<Self, PushError> {
        let mut body = Vec::with_capacity(BODY_CAPACITY);
        event
            .encode(&app.serializer, &mut body)
            .map_err(|source| PushError::Serialize { route: event.push_route().into(), source })?;
        let content = PushContent {
            route: event.push_route(),
            body: Bytes::from(body),
            is_text: app.serializer.is_text() && !E::IS_BINARY,
            coalesce_key: event.coalesce_key(),
            dedup_id: None,
            room: None,
        };
        Ok(Self::new(app, content))
    }

    pub(crate) fn raw(app: &'a AppContext, route: &'a str, body: Bytes) -> Self {
        let route = Cow::Borrowed(route);
        let content =
            PushContent { route, body, is_text: false, coalesce_key: None, dedup_id: None, room: None };
        Self::new(app, content)
    }

    /// Names the room that sends the push, by its digest.
    pub(crate) const fn set_room(&mut self, room: Option<u64>) {
        self.content.room = room;
    }

    pub(crate) fn content(&self) -> &PushContent<'a> {
        &self.content
    }

    /// Fails if the push can't fit a packet. A gate on another node would notice that too late for the sender.
    pub(crate) fn check_len(&self) -> Result<(), PushError> {
        let PushContent { route, body, .. } = &self.content;
        let gate = &self.app.gate;
        // A push begins with a flag, and then has its route's code, or the route's length and name.
        let named_len = 2 + route.len() + body.len();
        let coded_len = 3 + body.len();
        let has_long_body = named_len > gate.packet_body_out_max
            && (coded_len > gate.packet_body_out_max || self.app.code_of(route).is_none());
        let may_shrink = gate.compress_from.is_some() || !self.is_same_for_all();

        if (has_long_body && !may_shrink) || route.len() > ROUTE_LEN_MAX {
            self.app.log_if_oversized(route, self.content.size());
            return Err(PushError::TooLong { route: route.to_string() });
        }
        Ok(())
    }

    #[inline(never)]
    pub(super) fn send_to_gate(
        &self,
        gate: &dyn RemoteGate,
        session: &Session,
        generation: u32,
    ) -> Result<Pushed, PushError> {
        self.check_len()?;
        let sessions = &[Addressee { id: session.id(), generation }];
        if self.is_same_for_all() {
            return gate.push(&self.content, sessions).map(|()| Pushed::Queued);
        }
        let mut content = self.content.clone();
        if self.app.push_filters.pass(session, &self.content.route, &mut content.body) {
            gate.push(&content, sessions)?;
        }
        Ok(Pushed::Queued)
    }

    /// Whether no push filter can change this push. Patches bypass filters, because each builds on the
    /// previous one.
    pub(crate) fn is_same_for_all(&self) -> bool {
        self.app.push_filters.is_empty() || self.content.route == PATCH_ROUTE
    }

    pub(crate) fn key(&self) -> Option<u64> {
        self.content.coalesce_key
    }

    /// Returns the packet for this client, or `None` if it can't read the push or a filter drops it.
    pub(crate) fn packet_for(&mut self, session: &Session) -> Result<Option<Bytes>, PushError> {
        if session.has_plain_client() && session.intercept_notice(&self.content) {
            return Ok(None);
        }

        let abilities = session.abilities();
        let mut filtered = None;
        if !self.is_same_for_all() {
            let mut body = self.content.body.clone();
            if !self.app.push_filters.pass(session, &self.content.route, &mut body) {
                return Ok(None);
            }
            filtered = if body == self.content.body { None } else { Some(body) };
        }

        let is_text = self.content.is_text;
        let body = filtered.as_ref().unwrap_or(&self.content.body);
        let transformed = self.app.pipeline.send(session, &self.content.route, body, is_text);
        if let Some(body) = transformed.map_err(|_| PushError::Closed)? {
            return self.encode(abilities, &body, false).map(Some);
        }
        if let Some(body) = filtered {
            return self.encode(abilities, &body, is_text).map(Some);
        }

        let form = form_of(abilities);
        if let Some(Some(packet)) = self.forms.get(form) {
            return Ok(Some(packet.clone()));
        }
        let packet = self.encode(abilities, &self.content.body, is_text)?;
        if let Some(slot) = self.forms.get_mut(form) {
            *slot = Some(packet.clone());
        }
        Ok(Some(packet))
    }

    #[inline(never)]
    fn encode(&self, abilities: ClientAbilities, body: &[u8], is_text: bool) -> Result<Bytes, PushError> {
        let name = &*self.content.route;
        let code = if abilities.takes_dictionary() { self.app.code_of(name) } else { None };
        let route = code.map_or_else(|| Route::Name(Cow::Borrowed(name)), Route::Code);
        let body = self.app.body_for(abilities, body, is_text);
        let head = MessageHead::Push { route };
        let packet = self.app.data_packet(&head, body.is_compressed, &body.bytes);
        packet.map_err(|_| PushError::TooLong { route: name.to_owned() })
    }
}

/// Returns the index into `forms` for a client.
fn form_of(abilities: ClientAbilities) -> usize {
    usize::from(abilities.takes_dictionary())
        | usize::from(abilities.needs_ascii_text()) << 1
        | usize::from(abilities.takes_compressed_body()) << 2
}
