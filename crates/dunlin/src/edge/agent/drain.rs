//! Drains a connection during a graceful shutdown: asks the client to reconnect, and still responds to the
//! requests it has sent.
//!
//! dunlin's clients receive an *away* packet, which asks them to reconnect to another node, like GOAWAY in
//! HTTP/2. Their requests may already be in flight, so the gate keeps reading and responding until the client
//! closes the connection or the linger time ends:
//!
//! ```text
//! AwaitingResponses ─ no pending calls left ─▶ AwaySent ─ linger time is over ─▶ AwaySentReadsStopped ─ last reply ──▶ closed
//!          └─ busy for too long ─▶ AwayAtNextMessage ─▲
//! ```
//!
//! A client that can resume on another gate keeps its session, and uses the connection until it leaves
//! (`SessionKept`). The session then waits here until the other gate claims it. A disconnected client's
//! session is offered to another gate.
//!
//! Other clients are simply disconnected. That happens right after a response, when the client is least
//! likely to have a new request in flight:
//!
//! ```text
//! AwaitingMessage ─ a message ─▶ AwaitingResponses ─ no pending calls left ─▶ closed
//!                                      └─ busy for too long ─▶ ReadsStopped ─ last reply ──▶ closed
//! ```

use dunlin_wire::ServerState;

use super::{Agent, AgentContext};
use crate::session::{CloseReason, Session};

/// How long the gate waits for a client's next message, so that it can close right after responding.
pub(super) const NEXT_MESSAGE_WAIT_MS: u64 = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DrainPhase {
    /// The connection is not being drained.
    Inactive,
    /// The client doesn't support away packets and has no outstanding request, but was recently active. The
    /// gate waits for its next message until the deadline.
    AwaitingMessage,
    /// The drain continues once no call is outstanding. The gate keeps reading until the deadline.
    AwaitingResponses,
    /// The away packet goes out once no call is outstanding, or on the client's next message. This drains a
    /// client that is always busy, while one that only waits for a slow response receives it first.
    AwayAtNextMessage,
    /// The client doesn't support away packets. Reads have stopped; the last response closes the connection.
    ReadsStopped,
    /// The away packet was sent. Requests already in flight are handled until the deadline.
    AwaySent,
    /// The away packet was sent and reads have stopped. The last response closes the connection.
    AwaySentReadsStopped,
    /// The client was asked to resume its session on another gate, and is served until it does.
    SessionKept,
}

impl DrainPhase {
    /// Whether the session outlives the connection, if its client can resume it.
    pub(super) const fn keeps_session(self) -> bool {
        matches!(self, Self::Inactive | Self::SessionKept)
    }

    pub(super) const fn allows_reads(self) -> bool {
        !matches!(self, Self::ReadsStopped | Self::AwaySentReadsStopped)
    }

    pub(super) const fn is_away_sent(self) -> bool {
        matches!(self, Self::AwaySent | Self::AwaySentReadsStopped)
    }

    /// Whether the phase ends at the agent's deadline.
    pub(super) const fn has_deadline(self) -> bool {
        matches!(self, Self::AwaitingMessage | Self::AwaitingResponses | Self::AwaySent)
    }
}

/// How long clients may stay on a gate that is shutting down.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DrainLimits {
    /// The approximate limit for a client that always has a request outstanding.
    pub(crate) patience_ms: u64,
    /// The limit for a client that resumes its session on another gate.
    pub(crate) away_ms: u64,
}

impl Agent {
    pub(crate) fn begin_drain(&mut self, limits: DrainLimits, ctx: &mut AgentContext<'_>) {
        let patience_ms = limits.patience_ms;
        if self.is_leaving() {
            // A call that starts late in the shutdown would be cut off halfway.
            return self.start_calls_within(patience_ms / 2, ctx);
        }

        let serves_requests = ctx.edge().takes_posts() || ctx.app().stop_delay().is_some();
        if self.entered.is_some() || (self.awaits_request() && serves_requests) {
            return self.drain_adapter(patience_ms, ctx);
        }

        // The agent closes after the last call that started here. The new gate waits for those responses.
        if self.has_left() {
            return;
        }
        if self.can_move(ctx) {
            return self.send_to_other_gate(limits.away_ms, ctx);
        }
        if self.is_detached() {
            return self.abort(&CloseReason::Shutdown, ctx);
        }

        if self.is_closing() || self.is_close_pending || self.drain_phase != DrainPhase::Inactive {
            return;
        }
        let Some(session) = &self.session else { return self.close(&CloseReason::Shutdown, ctx) };
        if matches!(self.protocol.state(), ServerState::Start | ServerState::Handshaking) {
            // An error means that the session is already closing for another reason.
            session.end(CloseReason::Shutdown).ok();
            return;
        }

        let is_silent = self.is_opened && !self.is_active;
        if self.outstanding > 0 || is_silent || self.protocol.abilities().takes_away() {
            self.enter_drain_phase(DrainPhase::AwaitingResponses, patience_ms, ctx);
        } else {
            self.enter_drain_phase(DrainPhase::AwaitingMessage, patience_ms.min(NEXT_MESSAGE_WAIT_MS), ctx);
        }
    }

    /// Ends a detached session during a shutdown, unless it has outstanding calls.
    pub(crate) fn end_waiting(&mut self, ctx: &mut AgentContext<'_>) {
        if self.is_detached() && self.outstanding == 0 {
            self.abort(&CloseReason::Shutdown, ctx);
        }
    }

    /// Sends the away packet or closes the connection, once no call is outstanding and all output is written.
    #[cold]
    pub(super) fn continue_drain(&mut self, ctx: &mut AgentContext<'_>) {
        let has_output = self.session.as_ref().is_some_and(Session::has_output);
        if self.outstanding > 0 || self.has_unprocessed_input() || has_output || self.is_closing() {
            return;
        }
        match self.drain_phase {
            DrainPhase::AwaitingResponses if self.protocol.abilities().takes_away() => self.send_away(ctx),
            DrainPhase::AwayAtNextMessage => self.send_away(ctx),
            DrainPhase::AwaitingResponses | DrainPhase::ReadsStopped | DrainPhase::AwaySentReadsStopped => {
                self.close(&CloseReason::Shutdown, ctx);
            }
            DrainPhase::Inactive
            | DrainPhase::AwaitingMessage
            | DrainPhase::AwaySent
            | DrainPhase::SessionKept => {}
        }
    }

    fn send_away(&mut self, ctx: &mut AgentContext<'_>) {
        let mut packet = Vec::new();
        // Encoding can't fail: a few bytes always fit in a packet.
        if dunlin_wire::encode_away(dunlin_wire::AwayKind::Stop, ctx.app().gate.come_back_ms(), &mut packet)
            .is_ok()
        {
            self.write_packet(&packet, ctx);
        }
        self.enter_drain_phase(DrainPhase::AwaySent, ctx.app().gate.linger_ms, ctx);
    }

    #[cold]
    pub(super) fn handle_message_while_draining(&mut self, ctx: &mut AgentContext<'_>) {
        match self.drain_phase {
            DrainPhase::AwaitingMessage => self.drain_phase = DrainPhase::AwaitingResponses,
            DrainPhase::AwayAtNextMessage if !self.is_closing() => self.send_away(ctx),
            _ => {}
        }
    }

    pub(super) fn handle_drain_deadline(&mut self) {
        self.drain_phase = match self.drain_phase {
            DrainPhase::AwaitingResponses if self.protocol.abilities().takes_away() => {
                DrainPhase::AwayAtNextMessage
            }
            DrainPhase::AwaitingMessage | DrainPhase::AwaitingResponses => DrainPhase::ReadsStopped,
            DrainPhase::AwaySent => DrainPhase::AwaySentReadsStopped,
            other => other,
        };
    }

    /// Maps a connection's close reason to the session's. A client that disconnects after an away packet does
    /// so because of the shutdown.
    pub(super) fn session_end_reason(&self, reason: &CloseReason) -> CloseReason {
        let is_drained = self.drain_phase.is_away_sent() && *reason == CloseReason::ByClient;
        if is_drained { CloseReason::Shutdown } else { reason.clone() }
    }

    pub(super) fn enter_drain_phase(&mut self, phase: DrainPhase, time_ms: u64, ctx: &mut AgentContext<'_>) {
        self.drain_phase = phase;
        self.deadline = ctx.now.plus(time_ms);
        ctx.wake_by(self.deadline);
    }
}
