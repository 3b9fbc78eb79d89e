//! The client side of a connection, as a state machine: bytes, calls and timestamps in, events and packets
//! out.
//!
//! The caller feeds received bytes to [`ClientProtocol::handle_bytes`]. It then drains events with
//! `poll_event` and outgoing packets with `poll_transmit`, and calls `handle_timeout` at the time that
//! `poll_deadline` returns.
//!
//! ```text
//! Handshaking ─ response 200 ─▶ Working ─ kick, timeout, error ─▶ Closed ◀─ rejection, timeout ─ Handshaking
//! ```
//!
//! A server that is shutting down *sends its clients away* (asks them to reconnect), but keeps responding to
//! requests until the client closes the connection. To receive those responses, call
//! [`ClientProtocol::keep_when_sent_away`].
//!
//! An instance created by [`ClientProtocol::resumable`] spans several connections: when one is lost,
//! [`ClientProtocol::reconnect`] starts the next, and the session resumes if the server still has it.
//!
//! Invariants: a request yields at most one response or timeout, and its ID is not reused until then; after
//! `Closed` nothing is received or sent until a reconnect. [`ClientProtocol::close`] returns the requests
//! that are still in flight.
//!
//! Files: `client/config.rs` (settings), `client/event.rs` (events and errors), `client/heartbeat.rs`,
//! `client/in_flight.rs` (request IDs and deadlines), `client/received.rs` (received packets),
//! `client/unsent.rs` (send queue), `client/resumption.rs` (session state between connections).

mod config;
mod event;
mod heartbeat;
mod in_flight;
mod received;
mod resumption;
#[cfg(test)]
mod tests;
mod unsent;

use std::borrow::Cow;
use std::collections::VecDeque;

pub use config::ClientConfig;
pub use event::{ClientError, ClientEvent, ErrorBody, SendError};

use crate::dictionary::RouteDictionary;
use crate::handshake::HandshakeRequest;
use crate::limits::{PACKET_BODY_LEN_MAX, PACKET_HEADER_LEN};
use crate::login::put_manual;
use crate::message::{MessageHead, Route, data_packet_len, encode_data_packet};
use crate::packet::{HEARTBEAT_PACKET, PacketDecoder, PacketError, PacketKind, encode_packet};
use crate::resume::put_client;
use crate::time::Millis;
use heartbeat::Heartbeat;
use in_flight::InFlight;
use resumption::Resumption;
use unsent::UnsentPackets;

/// Ends a session that the server would otherwise keep for the client.
const GOODBYE_PACKET: [u8; PACKET_HEADER_LEN] = [PacketKind::Kick as u8, 0, 0, 0];

/// Phase of a client connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ClientState {
    /// The handshake has been sent, and the server has not responded yet.
    Handshaking,
    /// The server has accepted the client.
    Working,
    /// The connection has ended.
    Closed,
}

/// The client's end of a connection.
#[derive(Debug)]
pub struct ClientProtocol {
    config: ClientConfig,
    state: ClientState,
    decoder: PacketDecoder,
    dictionary: RouteDictionary,
    /// The limit for outgoing packet bodies in the server's latest handshake.
    send_limit: Option<usize>,
    events: VecDeque<ClientEvent>,
    unsent: UnsentPackets,
    in_flight: InFlight,
    handshake_deadline: Millis,
    heartbeat: Heartbeat,
    is_kept_when_sent_away: bool,
    is_sent_away: bool,
    is_rechecked: bool,
    resumption: Option<Box<Resumption>>,
}

impl ClientProtocol {
    /// Creates the state machine for a newly opened connection, and queues its handshake.
    ///
    /// # Errors
    ///
    /// [`SendError::Handshake`] if the handshake is too long for a packet.
    pub fn new(config: ClientConfig, now: Millis) -> Result<Self, SendError> {
        Self::with_resumption(config, None, now)
    }

    /// Like [`Self::new`], for a client that resumes its session after losing a connection. `client` is a
    /// random ID for this object.
    ///
    /// # Errors
    ///
    /// [`SendError::Handshake`] if the handshake is too long for a packet.
    pub fn resumable(config: ClientConfig, client: u64, now: Millis) -> Result<Self, SendError> {
        Self::with_resumption(config, Some(Box::new(Resumption::new(client))), now)
    }

    fn with_resumption(
        config: ClientConfig,
        resumption: Option<Box<Resumption>>,
        now: Millis,
    ) -> Result<Self, SendError> {
        let mut protocol = Self {
            state: ClientState::Closed,
            decoder: PacketDecoder::new(),
            dictionary: RouteDictionary::default(),
            send_limit: None,
            events: VecDeque::new(),
            unsent: UnsentPackets::default(),
            in_flight: InFlight::default(),
            handshake_deadline: now,
            heartbeat: Heartbeat::new(now),
            is_kept_when_sent_away: false,
            is_sent_away: false,
            is_rechecked: false,
            resumption,
            config,
        };

        protocol.reconnect(now)?;
        Ok(protocol)
    }

    /// Switches to a newly opened connection, and queues its handshake. If there is a session
    /// ([`Self::has_session`]), the handshake asks to resume it. The result is [`ClientEvent::Resumed`], or
    /// [`ClientEvent::SessionLost`] followed by [`ClientEvent::Connected`].
    ///
    /// # Errors
    ///
    /// [`SendError::Handshake`] if the handshake is too long for a packet.
    pub fn reconnect(&mut self, now: Millis) -> Result<(), SendError> {
        self.enter_closed();
        let mut request = HandshakeRequest { sys: self.config.sys.clone(), user: self.config.user.clone() };
        if let Some(resumption) = &mut self.resumption {
            resumption.begin(&mut request.sys);
        }
        let mut body = Vec::new();
        request.encode(&mut body);
        encode_handshake(&body, self.config.body_len_out_max, self.unsent.tail())
            .map_err(|source| SendError::Handshake { source })?;
        self.state = ClientState::Handshaking;
        self.decoder = PacketDecoder::new();
        self.handshake_deadline = now.plus(self.config.handshake_timeout_ms);
        self.heartbeat = Heartbeat::new(now);
        self.is_sent_away = false;
        self.is_rechecked = false;
        Ok(())
    }

    /// Sets the application data of the next handshake.
    pub fn set_user(&mut self, user: serde_json::Value) {
        self.config.user = user;
    }

    /// Sets the client ID and connection number of the next handshake. Without this, a resumable protocol
    /// counts the connections itself.
    pub fn set_client(&mut self, client: u64, connection: u64) {
        put_client(&mut self.config.sys, client, connection);
    }

    /// Sets whether the next handshakes are manual logins or automatic reconnects, see
    /// [`crate::login::is_manual`].
    pub fn set_manual(&mut self, is_manual: bool) {
        put_manual(&mut self.config.sys, is_manual);
    }

    /// Whether the server may still hold the session after the connection ends. If so, in-flight requests
    /// wait for the next connection.
    #[must_use]
    pub fn has_session(&self) -> bool {
        self.resumption.as_ref().is_some_and(|resumption| resumption.has_session())
    }

    /// The address of the session's gate, which should be tried first. `None` if that gate has no direct
    /// address.
    #[must_use]
    pub fn session_url(&self) -> Option<&str> {
        self.resumption.as_ref().and_then(|resumption| resumption.url())
    }

    /// The ID of the session's gate, to compare with an [`Invitation`](crate::gather::Invitation). `None`
    /// outside a cluster.
    #[must_use]
    pub fn session_gate(&self) -> Option<&str> {
        self.resumption.as_ref().and_then(|resumption| resumption.gate())
    }

    /// Handles the loss of the connection. A resumable session waits for [`Self::reconnect`]; otherwise this
    /// behaves like [`Self::close`].
    pub fn disconnect(&mut self) {
        self.enter_closed();
    }

    /// Keeps the connection open when the server sends the client away: [`ClientEvent::SentAway`] is reported
    /// immediately and new requests and notifications fail, but responses are still received. The caller
    /// closes the connection when [`Self::in_flight`] reaches 0.
    ///
    /// If the session can resume on another server ([`Self::has_session`] is still `true`), the connection
    /// keeps working until the caller drops it and calls [`Self::reconnect`].
    ///
    /// By default, the event ends the connection, and pending requests receive no response.
    pub const fn keep_when_sent_away(&mut self) {
        self.is_kept_when_sent_away = true;
    }

    /// Whether the server has sent the client away only to check its login when the session resumes.
    #[must_use]
    pub const fn is_rechecked(&self) -> bool {
        self.is_rechecked
    }

    /// Processes a chunk of bytes from the server, split at any point. The caller must then drain all events,
    /// so that they don't accumulate.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the server violated the protocol. The connection is then closed; earlier events
    /// remain available.
    pub fn handle_bytes(&mut self, now: Millis, bytes: &[u8]) -> Result<(), ClientError> {
        let mut input = bytes;
        let body_len_max = self.config.body_len_max;
        while self.state != ClientState::Closed {
            if let Some(resumption) = &mut self.resumption {
                let taken = if self.state == ClientState::Handshaking && self.decoder.is_idle() {
                    resumption.skip_gate(&mut input).map_err(|source| ClientError::Gate { source })
                } else {
                    let taken = resumption.handle_ack(&self.decoder, &mut input);
                    taken.map_err(|source| ClientError::Ack { source })
                };
                match taken {
                    Ok(false) => {}
                    Ok(true) => continue,
                    Err(error) => {
                        self.end_session();
                        return Err(error);
                    }
                }
            }

            let decoded = self.decoder.decode(&mut input, body_len_max);
            let handled = match decoded {
                Ok(None) => break,
                Ok(Some(packet)) => self.handle_packet(now, packet),
                Err(source) => Err(ClientError::Packet { source }),
            };
            if let Err(error) = handled {
                self.end_session();
                return Err(error);
            }
        }
        Ok(())
    }

    /// Processes timeouts. Call it at [`Self::poll_deadline`]; calling it at any other time is harmless.
    pub fn handle_timeout(&mut self, now: Millis) {
        if self.state == ClientState::Closed && !self.has_session() {
            return;
        }

        // A request's timeout keeps running while it waits for the next connection.
        while let Some(id) = self.in_flight.pop_due(now) {
            self.events.push_back(ClientEvent::TimedOut { id });
        }

        match self.state {
            ClientState::Closed => {}
            ClientState::Handshaking => {
                if now >= self.handshake_deadline {
                    self.events.push_back(ClientEvent::HandshakeTimedOut);
                    self.enter_closed();
                }
            }
            ClientState::Working => {
                self.handle_heartbeat_timeout(now);
                self.handle_ack_timeout(now);
            }
        }
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<ClientEvent> {
        self.events.pop_front()
    }

    /// The event that [`Self::poll_event`] returns next.
    #[must_use]
    pub fn peek_event(&self) -> Option<&ClientEvent> {
        self.events.front()
    }

    /// Appends the next packet to `out`. Each call yields one whole packet, so the caller can send each as a
    /// separate WebSocket message. Returns `false` if there is none.
    pub fn poll_transmit(&mut self, out: &mut Vec<u8>) -> bool {
        let start = out.len();
        let is_any = self.unsent.pop(out);
        if let (Some(resumption), Some(packet)) = (&mut self.resumption, out.get(start..)) {
            resumption.handle_transmit(packet);
        }
        is_any
    }

    /// When to call [`Self::handle_timeout`] next; `None` if no timeout is pending.
    #[must_use]
    pub fn poll_deadline(&self) -> Option<Millis> {
        if self.state == ClientState::Closed && !self.has_session() {
            return None;
        }
        let first_request = self.in_flight.first_deadline();
        let of_connection = match self.state {
            ClientState::Closed => [None, None],
            ClientState::Handshaking => [Some(self.handshake_deadline), None],
            ClientState::Working => {
                let ack_at = self.resumption.as_ref().and_then(|resumption| resumption.ack_at());
                [self.heartbeat.deadline(), ack_at]
            }
        };
        of_connection.into_iter().flatten().chain(first_request).min()
    }

    /// Queues a request and returns its ID, which the response echoes. The route is sent as a code if the
    /// server's dictionary has one.
    ///
    /// # Errors
    ///
    /// [`SendError`] if the request cannot be sent.
    pub fn request(
        &mut self,
        now: Millis,
        route: &str,
        payload: &[u8],
        timeout_ms: u64,
    ) -> Result<u64, SendError> {
        let in_flight_max = self.config.in_flight_max;
        if self.in_flight.len() >= in_flight_max {
            return Err(SendError::TooManyInFlight { in_flight_max });
        }
        let id = self.in_flight.next_id();
        let route = self.encoded_route(route);
        self.enqueue(&MessageHead::Request { id, route }, payload)?;
        self.in_flight.insert(id, now.plus(timeout_ms));
        Ok(id)
    }

    /// Queues a notification.
    ///
    /// # Errors
    ///
    /// [`SendError`] if the notification cannot be sent.
    pub fn notify(&mut self, route: &str, payload: &[u8]) -> Result<(), SendError> {
        let route = self.encoded_route(route);
        self.enqueue(&MessageHead::Notify { route }, payload)
    }

    /// Cancels a request, so that its response is ignored. Returns `false` if it has already completed.
    pub fn cancel(&mut self, id: u64) -> bool {
        self.in_flight.remove(id)
    }

    /// Closes the connection, and returns the IDs of the requests that will never receive a response. It can
    /// be called even after the connection has ended. If the server would keep the session, a final packet is
    /// queued to end it.
    pub fn close(&mut self) -> Vec<u64> {
        let is_awaited = self.state == ClientState::Working && self.has_session();
        self.end_session();
        if is_awaited {
            self.unsent.tail().extend_from_slice(&GOODBYE_PACKET);
        }
        self.in_flight.drain()
    }

    /// The number of in-flight requests.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Bytes queued for `poll_transmit`.
    #[must_use]
    pub fn unsent_len(&self) -> usize {
        self.unsent.len()
    }

    /// The round-trip time of the client's last heartbeat in milliseconds. Only meaningful with servers that
    /// respond to heartbeats immediately, as dunlin and pomelo do.
    #[must_use]
    pub const fn round_trip_ms(&self) -> Option<u64> {
        self.heartbeat.round_trip_ms()
    }

    /// Whether a heartbeat is awaiting its response. For sub-millisecond precision, the caller can measure
    /// how long this stays `true`.
    #[must_use]
    pub const fn awaits_heartbeat(&self) -> bool {
        self.heartbeat.is_awaited()
    }

    /// The current phase.
    #[must_use]
    pub const fn state(&self) -> ClientState {
        self.state
    }

    /// Queues a heartbeat. [`Self::awaits_heartbeat`] is `true` until the server responds. A dunlin gate
    /// might not respond to a heartbeat that arrives within a second after its own.
    pub fn ping(&mut self, now: Millis) {
        if self.state == ClientState::Working {
            self.heartbeat.handle_sent(now);
            self.unsent.tail().extend_from_slice(&HEARTBEAT_PACKET);
        }
    }

    /// The server's route dictionary.
    #[must_use]
    pub const fn dictionary(&self) -> &RouteDictionary {
        &self.dictionary
    }

    /// The client's settings.
    #[must_use]
    pub const fn config(&self) -> &ClientConfig {
        &self.config
    }

    fn encoded_route<'a>(&self, route: &'a str) -> Route<'a> {
        match self.dictionary.code(route) {
            Some(code) => Route::Code(code),
            None => Route::Name(Cow::Borrowed(route)),
        }
    }

    fn enqueue(&mut self, head: &MessageHead<'_>, payload: &[u8]) -> Result<(), SendError> {
        if self.state != ClientState::Working || self.is_sent_away {
            return Err(SendError::NotConnected);
        }
        let kept_len = self.resumption.as_ref().map_or(0, |resumption| resumption.kept_len());
        let unsent_len = self.unsent.len() + kept_len;
        let packet_len = data_packet_len(head, payload.len());
        // An empty queue accepts a message of any length, because it could never be sent otherwise.
        if unsent_len > 0 && unsent_len.saturating_add(packet_len) > self.config.unsent_len_max {
            return Err(SendError::QueueFull { unsent_len });
        }
        let body_len_max = self.config.body_len_out_max.min(self.send_limit.unwrap_or(usize::MAX));
        encode_data_packet(head, false, payload, body_len_max, self.unsent.tail())
            .map_err(|source| SendError::Encode { source })
    }

    fn handle_heartbeat_timeout(&mut self, now: Millis) {
        if let Some(silent_ms) = self.heartbeat.silent_ms(now) {
            self.events.push_back(ClientEvent::Dead { silent_ms });
            self.enter_closed();
        } else if self.heartbeat.take_due(now) {
            if let Some(resumption) = &mut self.resumption {
                resumption.acknowledge(&mut self.unsent);
            }
            self.unsent.tail().extend_from_slice(&HEARTBEAT_PACKET);
        }
    }

    fn handle_ack_timeout(&mut self, now: Millis) {
        if let Some(resumption) = &mut self.resumption
            && resumption.ack_at().is_some_and(|at| now >= at)
        {
            resumption.acknowledge(&mut self.unsent);
        }
    }

    /// Ends the connection. A resumable session is kept, along with the packets that the server may not have
    /// received.
    fn enter_closed(&mut self) {
        self.state = ClientState::Closed;
        if let Some(resumption) = &mut self.resumption
            && resumption.has_session()
        {
            resumption.end(&mut self.unsent);
        }
        self.unsent.clear();
    }

    /// Ends the connection and the session.
    fn end_session(&mut self) {
        if let Some(resumption) = &mut self.resumption {
            resumption.forget();
        }
        self.enter_closed();
    }
}

fn encode_handshake(body: &[u8], body_len_max: usize, out: &mut Vec<u8>) -> Result<(), PacketError> {
    let body_len = body.len();
    if body_len > body_len_max.min(PACKET_BODY_LEN_MAX) {
        return Err(PacketError::BodyTooLong { body_len, body_len_max });
    }
    out.reserve_exact(PACKET_HEADER_LEN + body_len);
    encode_packet(PacketKind::Handshake, body, out)
}
