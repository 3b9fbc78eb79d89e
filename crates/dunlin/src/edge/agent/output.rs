//! Writes the agent's and the session's output in the client's framing, TCP or WebSocket.

use bytes::Bytes;
use dunlin_wire::ws::{self, Opcode};

use super::super::output::Output;
use super::drain::DrainPhase;
use super::resume::ResumeState;
use super::{Agent, AgentContext, ConnState, OUT_LEN_SOFT_MAX};
use crate::session::outbox::QueuedKind;
use crate::session::{CloseReason, Session};

impl Agent {
    /// Writes the session's queued output, then closes the connection if the session has been closed.
    pub(crate) fn flush_session(&mut self, ctx: &mut AgentContext<'_>) {
        // The session has moved to another gate.
        if self.has_left() {
            return self.finish_leaving(ctx);
        }
        // The client is gone, but its last calls still run.
        if self.is_leaving() {
            return self.continue_leaving(ctx);
        }
        if self.entered.is_some() {
            return self.flush_adapter(ctx);
        }
        if self.session.as_ref().is_some_and(Session::is_closed) && self.yield_to_new_login(ctx) {
            return;
        }
        if self.resume_state.is_some() && self.pause_output(ctx) {
            return;
        }

        let Some(session) = &self.session else { return };
        if ctx.is_blocked || !self.is_opened {
            if session.is_closed() {
                self.close_when_written(ctx);
            }
            return;
        }

        if let Some(reason) = self.take_output(OUT_LEN_SOFT_MAX, ctx) {
            self.close(&reason, ctx);
        } else if self.drain_phase != DrainPhase::Inactive {
            self.continue_drain(ctx);
        }
    }

    /// Moves the session's queued packets to the output until it reaches `out_len_max` bytes. Once the queue
    /// is empty, returns the session's close reason, if any.
    #[inline]
    pub(super) fn take_output(
        &mut self,
        out_len_max: usize,
        ctx: &mut AgentContext<'_>,
    ) -> Option<CloseReason> {
        let may_write = self.session.as_ref()?.has_output() && !ctx.is_blocked && !self.is_closing();
        if may_write { self.write_queued(out_len_max, ctx) } else { None }
    }

    #[inline(never)]
    fn write_queued(&mut self, out_len_max: usize, ctx: &mut AgentContext<'_>) -> Option<CloseReason> {
        let session = self.session.as_ref()?;
        session.clear_dirty();

        let state = self.state;
        let replay_bytes_max = ctx.shard.app.gate.replay_bytes_max();
        let mut resume_state = self.resume_state.as_deref_mut();
        let reason = session.take_output(|queued| {
            match &mut self.entered {
                None => write_framed(state, &queued.packet, ctx.out),
                Some(entered) => entered.handle_packet(&queued.packet, ctx),
            }
            if let Some(ResumeState::Active(resumable)) = &mut resume_state {
                resumable.record(queued.packet, queued.kind != QueuedKind::Response, replay_bytes_max);
            }
            ctx.out.len() < out_len_max
        });

        if reason.is_none() && ctx.out.len() >= out_len_max {
            // There may be more. The dirty flag makes the next turn continue.
            session.raise_dirty();
        }
        reason
    }

    /// Appends one whole packet in the client's framing.
    pub(super) fn write_packet(&self, packet: &[u8], ctx: &mut AgentContext<'_>) {
        begin_frame(self.state, packet.len(), ctx.out);
        ctx.out.bytes.extend_from_slice(packet);
    }
}

/// Appends a queued packet in the client's framing.
pub(super) fn write_framed(state: ConnState, packet: &Bytes, out: &mut Output) {
    begin_frame(state, packet.len(), out);
    out.put(packet);
}

/// Appends the framing for a packet of `len` bytes: a binary frame header on WebSocket, nothing on TCP.
pub(super) fn begin_frame(state: ConnState, len: usize, out: &mut Output) {
    if state == ConnState::WebSocket {
        out.bytes.extend_from_slice(ws::frame_header(Opcode::Binary, true, len, None).as_slice());
    }
}
