//! Closes a connection: sends the client its last packets and ends its session.

use dunlin_wire::ws::{self, CloseFrame};
use dunlin_wire::{KickReason, encode_kick_code};

use super::super::resume::Ending;
use super::drain::DrainPhase;
use super::{Agent, AgentContext, ConnState};
use crate::edge::page::AfterResponse;
use crate::session::{CloseReason, Session};

impl Agent {
    /// Ends the session, notifies the client and closes the connection. Pending output is still sent.
    #[cold]
    pub(crate) fn close(&mut self, reason: &CloseReason, ctx: &mut AgentContext<'_>) {
        let is_recheck = *reason == CloseReason::Shutdown && self.drains_for_recheck();
        let reason = if is_recheck { &CloseReason::Relogin } else { reason };

        let code = reason.websocket_code();
        self.close_with_code(reason, code, ctx);
    }

    #[cold]
    pub(super) fn close_with_code(&mut self, reason: &CloseReason, code: u16, ctx: &mut AgentContext<'_>) {
        if self.is_closing() {
            return;
        }
        if self.is_sending_response() {
            self.state = ConnState::Sending(AfterResponse::Close);
            return;
        }

        let was_websocket = self.state == ConnState::WebSocket;
        if self.is_detached() || self.detach(reason, ctx) {
            return self.close_detached(reason, was_websocket, ctx);
        }

        let own_code = self.run_adapter(ctx, |adapter, effects| adapter.handle_close(reason, effects));
        let mut packet = Vec::new();
        let encoded = match reason {
            _ if self.entered.is_some() => Ok(()),
            CloseReason::Kicked { reason } => dunlin_wire::encode_kick(reason, &mut packet),
            CloseReason::Replaced => encode_kick_code(KickReason::REPLACED, &reason.to_string(), &mut packet),
            CloseReason::Expired => encode_kick_code(KickReason::EXPIRED, &reason.to_string(), &mut packet),
            CloseReason::Relogin if self.protocol.abilities().takes_away() && self.protocol.is_working() => {
                dunlin_wire::encode_relogin(&mut packet)
            }
            CloseReason::Shutdown
                if self.protocol.abilities().takes_away() && !self.drain_phase.is_away_sent() =>
            {
                dunlin_wire::encode_away(
                    dunlin_wire::AwayKind::Stop,
                    ctx.app().gate.come_back_ms(),
                    &mut packet,
                )
            }
            _ => Ok(()),
        };
        // Skip a reason that doesn't fit in a packet.
        if encoded.is_ok() && !packet.is_empty() {
            self.write_packet(&packet, ctx);
        }

        if self.state == ConnState::WebSocket {
            ws::encode_close(
                &mut ctx.out.bytes,
                own_code.flatten().unwrap_or(code),
                &reason.to_string(),
                None,
            );
        }

        let next = match self.state {
            // A client that isn't reading wouldn't receive the remaining output either.
            _ if *reason == CloseReason::TooSlow => ConnState::Closed,
            // Browsers don't watch their idle connections, so lingering would only delay a shutdown.
            ConnState::HttpIdle => ConnState::Closed,
            ConnState::HttpBody | ConnState::Responding => ConnState::Sending(AfterResponse::Close),
            _ => ConnState::Closing,
        };
        self.end_session(reason, ctx);
        self.state = next;
        self.deadline = ctx.now.plus(ctx.app().gate.linger_ms);
    }

    /// Ends a session that was closed while its socket is blocked. A client that reads too slowly is
    /// disconnected at once. Any other client is given until the write timeout to receive its queued output.
    #[cold]
    pub(super) fn close_when_written(&mut self, ctx: &mut AgentContext<'_>) {
        let Some(reason) = self.session.as_ref().and_then(Session::close_reason) else { return };
        if reason == CloseReason::TooSlow || !self.is_opened {
            return self.close(&reason, ctx);
        }
        if !self.is_close_pending {
            self.is_close_pending = true;
            self.deadline = ctx.now.plus(ctx.app().gate.write_timeout_ms);
            ctx.wake_by(self.deadline);
        }
    }

    /// Handles a lost connection: detaches or ends the session without notifying the client.
    #[cold]
    pub(crate) fn abort(&mut self, reason: &CloseReason, ctx: &mut AgentContext<'_>) {
        if self.is_sending_response() {
            ctx.app().client_log.ended(reason, None, || ctx.peer());
        } else if !self.is_closing() {
            if *reason == CloseReason::ByClient {
                self.lose_adapter(ctx);
            }
            if self.detach(reason, ctx) || (*reason == CloseReason::ByClient && self.keep_for_calls(ctx)) {
                return;
            }
            self.end_session(&self.session_end_reason(reason), ctx);
        }
        self.state = ConnState::Closed;
    }

    /// Handles the client's WebSocket Close frame and echoes its code, as RFC 6455 requires. After an away
    /// packet, it sends the shutdown code instead.
    #[cold]
    pub(super) fn handle_close_frame(&mut self, frame: Option<&CloseFrame>, ctx: &mut AgentContext<'_>) {
        let reason = self.session_end_reason(&CloseReason::ByClient);
        self.run_adapter(ctx, |adapter, effects| adapter.handle_close(&CloseReason::ByClient, effects));

        // Only code 1000 means that the client is done. Browsers send other codes when a page closes or goes
        // offline. Clients of protocol adapters never resume their sessions.
        let is_final = frame.is_some_and(|frame| frame.code == 1000) || self.entered.is_some();
        if is_final {
            self.note_client_left();
        }

        let is_detached = !is_final && self.detach(&reason, ctx);
        if reason == CloseReason::Shutdown {
            ws::encode_close(&mut ctx.out.bytes, reason.websocket_code(), &reason.to_string(), None);
        } else {
            ws::encode_close(&mut ctx.out.bytes, frame.map_or(1000, |frame| frame.code), "", None);
        }

        if !is_detached && !self.keep_for_calls(ctx) {
            self.end_session(&reason, ctx);
            self.linger(ctx);
        }
    }

    /// Records that the client ended its session, or didn't reconnect in time.
    pub(super) fn note_client_left(&self) {
        if self.has_left() {
            return;
        }
        if let Some(session) = &self.session {
            session.set_client_left();
        }
    }

    /// Starts to linger: the connection is dropped when the client closes its side or the linger time ends.
    pub(super) fn linger(&mut self, ctx: &AgentContext<'_>) {
        self.state = ConnState::Closing;
        self.deadline = ctx.now.plus(ctx.app().gate.linger_ms);
    }

    pub(super) fn handle_handshake_timeout(&mut self, ctx: &mut AgentContext<'_>) {
        if self.is_output_paused() && self.drain_phase == DrainPhase::Inactive {
            return self.abort(&CloseReason::Silent, ctx);
        }
        if self.drain_phase != DrainPhase::Inactive {
            return self.close(&CloseReason::Shutdown, ctx);
        }
        if self.state == ConnState::HttpIdle {
            return self.linger(ctx);
        }
        ctx.app().stats.handshakes_timed_out.add(1);
        if self.state == ConnState::HttpHead {
            return self.reject_http(408, "the request took too long", ctx);
        }
        self.close(&CloseReason::HandshakeTimeout, ctx);
    }

    /// Counts and logs a client that is disconnected for reading too slowly, even if its session continues.
    pub(super) fn report_slow_client(&self, ctx: &AgentContext<'_>) {
        if self.is_opened {
            ctx.app().stats.slow_clients.add(1);
        }
        ctx.app().client_log.ended(&CloseReason::TooSlow, self.session.as_ref(), || ctx.peer());
    }

    pub(super) fn end_session(&mut self, reason: &CloseReason, ctx: &mut AgentContext<'_>) {
        ctx.edge().api_versions.remove_client(&mut self.api_label);
        if self.has_left() {
            // The session continues on another gate.
            self.session = None;
            return;
        }

        if *reason == CloseReason::Shutdown {
            self.count_if_stranded(ctx);
        }
        if self.resume_state.is_some() {
            // Record a kick even if the connection was lost before the kick was written.
            let requested = self.session.as_ref().and_then(Session::close_reason);
            let ending = requested.as_ref().and_then(Ending::of).or_else(|| Ending::of(reason));
            let tombstone =
                ending.zip(self.resumable()).map(|(ending, resumable)| resumable.tombstone(ending, false));
            self.leave_tombstone(tombstone, ctx);
        }

        if *reason == CloseReason::Shutdown {
            self.give_up_backlog(ctx);
            if let (ConnState::Detached, Some(session)) = (self.state, &self.session) {
                ctx.app().client_log.absent_client(session);
            }
        }

        self.backlog = None;
        self.protocol.reject();
        if matches!(reason, CloseReason::Protocol { .. }) {
            ctx.app().stats.protocol_faults.add(1);
        }
        if *reason != CloseReason::TooSlow {
            ctx.app().client_log.ended(reason, self.session.as_ref(), || ctx.peer());
        } else if self.state != ConnState::Detached {
            // A detached session's client was reported when it lost its connection.
            self.report_slow_client(ctx);
        }

        let Some(session) = self.session.take() else { return };
        session.finish(reason, || {
            if self.is_opened {
                ctx.app().hooks.closed(&session, reason, &ctx.app().stats);
            }
        });
    }
}
