//! Decodes socket bytes into WebSocket frames, packets and finally protocol events.

use dunlin_wire::ws::{Control, Role, WsEvent};
use dunlin_wire::{Packet, ServerEvent};

use super::backlog::Remainder;
use super::drain::DrainPhase;
use super::flood::FloodVerdict;
use super::{Agent, AgentContext, ConnState};
use crate::session::CloseReason;

impl Agent {
    /// Handles bytes from the socket. `input` is unmasked in place.
    pub(crate) fn handle_bytes(&mut self, input: &mut [u8], ctx: &mut AgentContext<'_>) {
        match self.state {
            ConnState::Sniffing => self.sniff(input, ctx),
            ConnState::HttpHead => self.handle_head(input, ctx),
            ConnState::Tcp
            | ConnState::WebSocket
            | ConnState::HttpBody
            | ConnState::Responding
            | ConnState::Sending(_)
            | ConnState::HttpIdle
            | ConnState::Streaming => {
                let remainder = self.process_input(input, ctx);
                self.keep_input(input, remainder);
            }
            ConnState::Closing
            | ConnState::Closed
            | ConnState::Detached
            | ConnState::Leaving
            | ConnState::Lending => {}
        }
    }

    /// Processes `input` until it's consumed or the agent is blocked. Returns the unprocessed tail's length.
    pub(super) fn process_input(&mut self, input: &mut [u8], ctx: &mut AgentContext<'_>) -> Remainder {
        match self.state {
            ConnState::WebSocket => self.process_frames(input, ctx),
            ConnState::HttpBody
            | ConnState::Responding
            | ConnState::Sending(_)
            | ConnState::HttpIdle
            | ConnState::Streaming => self.process_http(input, ctx),
            _ => Remainder { unframed: self.process_packets(input, ctx).len(), raw: 0 },
        }
    }

    fn process_frames(&mut self, mut input: &mut [u8], ctx: &mut AgentContext<'_>) -> Remainder {
        let limits = self.ws_limits(ctx.app());
        while !input.is_empty() && !self.is_closing() {
            if self.is_input_blocked(ctx) {
                return Remainder { unframed: 0, raw: input.len() };
            }

            match self.frames.decode_bytes(&mut input, Role::Server, &limits) {
                Ok(Some(WsEvent::Data { bytes, is_end, .. })) if self.entered.is_some() => {
                    self.handle_piece(bytes, is_end, ctx);
                }
                Ok(Some(WsEvent::Data { bytes, .. })) => {
                    let unframed = self.process_packets(bytes, ctx).len();
                    if unframed > 0 {
                        return Remainder { unframed, raw: input.len() };
                    }
                }
                Ok(Some(WsEvent::Ping(payload))) => self.handle_ping(&payload, ctx),
                Ok(Some(WsEvent::Pong(_))) => self.handle_pong(ctx),
                Ok(Some(WsEvent::Close(frame))) => self.handle_close_frame(frame.as_ref(), ctx),
                Ok(None) => break,
                Err(error) => self.close_with_code(
                    &CloseReason::Protocol { fault: error.to_string() },
                    error.close_code(),
                    ctx,
                ),
            }
        }
        Remainder::NOTHING
    }

    fn handle_ping(&mut self, payload: &Control, ctx: &mut AgentContext<'_>) {
        if self.count_packet(ctx) {
            self.protocol.handle_life(ctx.now);
            dunlin_wire::ws::encode_pong(&mut ctx.out.bytes, payload, None);
        }
    }

    fn handle_pong(&mut self, ctx: &mut AgentContext<'_>) {
        if self.count_packet(ctx) {
            self.protocol.handle_life(ctx.now);
        }
    }

    /// Processes packets until `bytes` is consumed or the agent is blocked. Returns the rest.
    pub(super) fn process_packets<'a>(
        &mut self,
        mut bytes: &'a [u8],
        ctx: &mut AgentContext<'_>,
    ) -> &'a [u8] {
        let body_len_max = ctx.app().gate.packet_body_in_max;
        while !self.is_closing() && !self.is_input_blocked(ctx) {
            *ctx.budget = ctx.budget.saturating_sub(1);
            if self.resume_state.is_some() && self.take_ack(&mut bytes, ctx) {
                continue;
            }

            match self.packets.decode(&mut bytes, body_len_max) {
                Ok(Some(packet)) => self.handle_packet(packet, ctx),
                Ok(None) => return &[],
                Err(error) => self.close(&CloseReason::Protocol { fault: error.to_string() }, ctx),
            }

            // This isn't the loop's condition, because an empty frame must count against the budget too.
            if bytes.is_empty() {
                break;
            }
        }
        bytes
    }

    #[inline(always)]
    fn handle_packet(&mut self, packet: Packet<'_>, ctx: &mut AgentContext<'_>) {
        if !self.count_packet(ctx) {
            return;
        }
        if self.is_end_packet(&packet) {
            return self.handle_end_packet(ctx);
        }

        match self.protocol.handle_packet(ctx.now, packet) {
            Ok(Some(event)) => self.handle_event(event, ctx),
            Ok(None) => {}
            Err(error) => self.close(&CloseReason::Protocol { fault: error.to_string() }, ctx),
        }
    }

    fn handle_event(&mut self, event: ServerEvent<'_>, ctx: &mut AgentContext<'_>) {
        match event {
            ServerEvent::Message(body) => {
                self.is_active = true;
                self.handle_message(&body, ctx);
                if self.resume_state.is_some() {
                    self.count_received(body.len(), ctx);
                }
                if self.drain_phase != DrainPhase::Inactive {
                    self.handle_message_while_draining(ctx);
                }
            }
            ServerEvent::Heartbeat => self.reply_to_heartbeat(ctx),
            ServerEvent::HandshakeRequested(body) => self.handle_handshake(&body, ctx),
            ServerEvent::Established => self.handle_established(ctx),
        }
    }

    /// Handles the client's acknowledgment of its handshake.
    #[cold]
    fn handle_established(&mut self, ctx: &mut AgentContext<'_>) {
        self.is_active = true;
        // Send it now, because some clients start their heartbeats only after the server's first one.
        self.write_packet(&dunlin_wire::HEARTBEAT_PACKET, ctx);
        ctx.wake_by(self.protocol.next_tick(ctx.app().gate.heartbeat_interval_ms));

        if std::mem::replace(&mut self.is_opened, true) {
            return self.handle_resumed(ctx);
        }
        if let Some(session) = &self.session {
            ctx.app().hooks.opened(session, &ctx.app().stats);
        }
        self.enforce_recheck(ctx);
    }

    /// Counts a packet or WebSocket control frame against the rate limit. Reads pause briefly for a client
    /// that exceeds it, which looks like a slow network. Returns `false` if the client was disconnected for
    /// flooding.
    #[inline]
    pub(super) fn count_packet(&mut self, ctx: &mut AgentContext<'_>) -> bool {
        match self.flood.count(ctx.now, &ctx.app().gate.flood) {
            FloodVerdict::Allowed => true,
            FloodVerdict::PauseUntil(until) => {
                self.is_throttled = true;
                ctx.wake_by(until);
                true
            }
            FloodVerdict::Flooding => {
                ctx.app().stats.floods.add(1);
                self.close(&CloseReason::Flooding, ctx);
                false
            }
        }
    }
}
