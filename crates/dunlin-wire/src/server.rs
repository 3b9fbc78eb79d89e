//! The server's end of a connection as a state machine: which packets are allowed in which phase, and whether
//! the client is alive.
//!
//! Independent of sockets, clocks and handlers. The caller passes in packets and the current time, and
//! handles the returned events.
//!
//! ```text
//! Start ─ handshake ─▶ Handshaking ─ accept ─▶ Handshaken ─ ack ─▶ Working
//!   └────────────────── rejection, error, timeout ─────────────────────┴──▶ Closed
//! ```
//!
//! Invariants: messages are only returned in the `Working` state; the handshake is returned once; nothing is
//! returned after `Closed`. The caller enforces a timeout for reaching `Working`.

use std::borrow::Cow;

use crate::handshake::ClientAbilities;
use crate::packet::{Packet, PacketKind};
use crate::time::Millis;

#[cfg(test)]
mod tests;

/// Phase of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ServerState {
    /// Nothing has arrived, except perhaps heartbeats.
    Start,
    /// The client's handshake was returned. The caller must call `accept` or `reject`.
    Handshaking,
    /// The client was accepted and has to send its acknowledgment.
    Handshaken,
    /// Both sides can send messages.
    Working,
    /// The connection has ended. Further packets are ignored.
    Closed,
}

/// An event for the owner of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerEvent<'a> {
    /// The body of the client's handshake. The caller responds to it and calls `accept` or `reject`.
    HandshakeRequested(Cow<'a, [u8]>),
    /// The client has acknowledged the handshake. Both sides can send messages.
    Established,
    /// The client sent a heartbeat. The caller may respond immediately, so that the client can measure the
    /// round-trip time, and then calls [`ServerProtocol::handle_heartbeat_sent`].
    Heartbeat,
    /// The body of a data packet, for [`crate::decode_message`].
    Message(Cow<'a, [u8]>),
}

/// A timer-driven action that the caller must take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Liveness {
    /// Send a heartbeat.
    SendHeartbeat,
    /// Close the connection: the client was silent for more than two and a half intervals.
    Dead,
}

/// A packet that is not allowed in this phase. The connection must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// A second handshake.
    #[error("repeated handshake")]
    RepeatedHandshake,
    /// An acknowledgment before the server's handshake.
    #[error("handshake acknowledgement before the server's handshake, in state {state:?}")]
    AckBeforeHandshake {
        /// State of the connection.
        state: ServerState,
    },
    /// A second acknowledgment.
    #[error("repeated handshake acknowledgement")]
    RepeatedAck,
    /// A message before the acknowledgment.
    #[error("data packet before the handshake acknowledgement, in state {state:?}")]
    DataBeforeAck {
        /// State of the connection.
        state: ServerState,
    },
    /// A kick, which only servers send.
    #[error("kick from a client")]
    KickFromClient,
}

/// The server's end of a connection.
#[derive(Debug, Clone)]
pub struct ServerProtocol {
    last_life: Millis,
    last_heartbeat: Millis,
    state: ServerState,
    abilities: ClientAbilities,
}

const _: () = assert!(size_of::<ServerProtocol>() <= 24);

impl ServerProtocol {
    /// A connection that was just accepted.
    #[must_use]
    pub const fn new(now: Millis) -> Self {
        Self {
            last_life: now,
            last_heartbeat: now,
            state: ServerState::Start,
            abilities: ClientAbilities::PLAIN,
        }
    }

    /// Creates the state for a connection that has already completed another protocol's handshake.
    #[doc(hidden)] // Hidden because only the gate's protocol adapters skip the handshake.
    #[must_use]
    pub const fn working(now: Millis) -> Self {
        Self { state: ServerState::Working, ..Self::new(now) }
    }

    /// Processes a packet from the client. Any packet shows that the client is alive. Returns `None` if the
    /// caller has nothing to do.
    ///
    /// Heartbeats are allowed at any time. Once the connection has ended, all packets are ignored.
    ///
    /// # Errors
    ///
    /// [`ProtocolError`] if the packet is not allowed in this phase. The connection is then closed.
    #[inline]
    pub fn handle_packet<'a>(
        &mut self,
        now: Millis,
        packet: Packet<'a>,
    ) -> Result<Option<ServerEvent<'a>>, ProtocolError> {
        self.last_life = now;
        match (packet.kind, self.state) {
            (PacketKind::Data, ServerState::Working) => Ok(Some(ServerEvent::Message(packet.body))),
            (PacketKind::Heartbeat, ServerState::Working) => Ok(Some(ServerEvent::Heartbeat)),
            _ => self.handle_rare_packet(now, packet),
        }
    }

    fn handle_rare_packet<'a>(
        &mut self,
        now: Millis,
        packet: Packet<'a>,
    ) -> Result<Option<ServerEvent<'a>>, ProtocolError> {
        let state = self.state;
        let error = match (packet.kind, state) {
            (_, ServerState::Closed) | (PacketKind::Heartbeat, _) => return Ok(None),
            (PacketKind::Handshake, ServerState::Start) => {
                self.state = ServerState::Handshaking;
                return Ok(Some(ServerEvent::HandshakeRequested(packet.body)));
            }
            (PacketKind::HandshakeAck, ServerState::Handshaken) => {
                self.state = ServerState::Working;
                self.last_heartbeat = now;
                return Ok(Some(ServerEvent::Established));
            }
            (PacketKind::Handshake, _) => ProtocolError::RepeatedHandshake,
            (PacketKind::HandshakeAck, ServerState::Working) => ProtocolError::RepeatedAck,
            (PacketKind::HandshakeAck, _) => ProtocolError::AckBeforeHandshake { state },
            (PacketKind::Data, _) => ProtocolError::DataBeforeAck { state },
            (PacketKind::Kick, _) => ProtocolError::KickFromClient,
        };

        self.state = ServerState::Closed;
        Err(error)
    }

    /// Accepts the client. The caller sends the handshake response. Has no effect without a pending
    /// handshake.
    pub fn accept(&mut self, now: Millis) {
        if self.state == ServerState::Handshaking {
            self.state = ServerState::Handshaken;
            // The client was waiting for the server, so its silence does not count.
            self.last_life = now;
        }
    }

    /// Rejects the client, or closes the connection for another reason.
    pub fn reject(&mut self) {
        self.state = ServerState::Closed;
    }

    /// Records another sign that the client is alive, such as progress in writing while reading is paused.
    #[inline]
    pub fn handle_life(&mut self, now: Millis) {
        self.last_life = now;
    }

    /// Records that the caller responded with a heartbeat. The next one is due an interval later.
    pub fn handle_heartbeat_sent(&mut self, now: Millis) {
        self.last_heartbeat = now;
    }

    /// Time of the last heartbeat, or of the client's acknowledgment if there was none.
    #[must_use]
    pub const fn last_heartbeat(&self) -> Millis {
        self.last_heartbeat
    }

    /// Advances the timers. Call it at least once per interval. An interval of 0 disables heartbeats and the
    /// timeout.
    ///
    /// In the `Working` state it requests one heartbeat per interval, starting an interval after the
    /// acknowledgment. A client that is silent for more than two and a half intervals is considered dead and
    /// its connection is closed, unless it is waiting for the server's handshake.
    pub fn handle_tick(&mut self, now: Millis, interval_ms: u64) -> Option<Liveness> {
        let is_checked = match self.state {
            ServerState::Closed | ServerState::Handshaking => false,
            ServerState::Start | ServerState::Handshaken | ServerState::Working => interval_ms > 0,
        };
        if !is_checked {
            return None;
        }
        if now > self.dead_after(interval_ms) {
            self.state = ServerState::Closed;
            return Some(Liveness::Dead);
        }
        let is_due = now.since(self.last_heartbeat) >= interval_ms;
        if is_due && self.is_working() {
            self.last_heartbeat = now;
            return Some(Liveness::SendHeartbeat);
        }
        None
    }

    /// The client's liveness deadline: two and a half intervals after its last packet. A client may wait a
    /// whole interval after the server's heartbeat before sending its own, which puts its heartbeats two
    /// intervals apart. The extra half interval allows for network latency.
    #[must_use]
    pub const fn dead_after(&self, interval_ms: u64) -> Millis {
        self.last_life.plus(interval_ms.saturating_mul(2).saturating_add(interval_ms / 2))
    }

    /// When [`handle_tick`](Self::handle_tick) next returns an action, unless a packet arrives first. Use it
    /// to set a timer.
    #[must_use]
    pub fn next_tick(&self, interval_ms: u64) -> Millis {
        if interval_ms == 0 || matches!(self.state, ServerState::Closed | ServerState::Handshaking) {
            return Millis::MAX;
        }
        let death = self.dead_after(interval_ms).plus(1);
        if self.is_working() { death.min(self.last_heartbeat.plus(interval_ms)) } else { death }
    }

    /// The current phase.
    #[must_use]
    pub const fn state(&self) -> ServerState {
        self.state
    }

    /// Whether both sides can send messages.
    #[must_use]
    pub const fn is_working(&self) -> bool {
        matches!(self.state, ServerState::Working)
    }

    /// The client's capabilities. Until `set_abilities` is called, they match a client that declares none.
    #[must_use]
    pub const fn abilities(&self) -> ClientAbilities {
        self.abilities
    }

    /// Sets the capabilities from the client's handshake.
    pub const fn set_abilities(&mut self, abilities: ClientAbilities) {
        self.abilities = abilities;
    }
}
