//! Two-way acknowledgements for resumable sessions. Each side buffers what it sent until the other side
//! acknowledges it.

use dunlin_wire::resume::encode_ack;
use dunlin_wire::{EncodeError, MessageHead};

use super::output::write_framed;
use super::resume::ResumeState;
use super::{Agent, AgentContext};
use crate::session::CloseReason;

impl Agent {
    /// Consumes an acknowledgement at the start of `bytes`. Returns `false` if there is none.
    pub(super) fn take_ack(&mut self, bytes: &mut &[u8], ctx: &mut AgentContext<'_>) -> bool {
        if !self.protocol.is_working() {
            return false;
        }
        let Some(ResumeState::Active(resumable)) = self.resume_state.as_deref_mut() else { return false };
        if !resumable.acks.is_next(&self.packets, bytes) {
            return false;
        }

        let taken = match resumable.acks.decode(bytes) {
            Ok(Some(count)) => resumable.handle_ack(count),
            Ok(None) => return true,
            Err(error) => Err(error),
        };

        self.protocol.handle_life(ctx.now);
        match taken {
            Ok(()) => drop(self.count_packet(ctx)),
            Err(error) => self.close(&CloseReason::Protocol { fault: error.to_string() }, ctx),
        }
        true
    }

    /// Counts a handled message, and sends an acknowledgement once enough have accumulated.
    pub(super) fn count_received(&mut self, body_len: usize, ctx: &mut AgentContext<'_>) {
        if self.resumable().is_some_and(|resumable| resumable.received.receive(body_len)) {
            self.acknowledge(ctx);
        }
    }

    /// Acknowledges everything received since the last acknowledgement.
    pub(super) fn acknowledge(&mut self, ctx: &mut AgentContext<'_>) {
        if let Some(count) = self.resumable().and_then(|resumable| resumable.received.take_ack()) {
            let mut packet = Vec::with_capacity(16);
            encode_ack(count, &mut packet);
            self.write_packet(&packet, ctx);
        }
    }

    /// Writes a response and stores it in the replay buffer until the client acknowledges it.
    pub(super) fn write_replayable_response(
        &mut self,
        head: &MessageHead<'_>,
        is_compressed: bool,
        body: &[u8],
        ctx: &mut AgentContext<'_>,
    ) -> Result<(), EncodeError> {
        let app = &ctx.shard.app;
        let packet = app.data_packet(head, is_compressed, body)?;
        write_framed(self.state, &packet, ctx.out);
        if let Some(resumable) = self.resumable() {
            resumable.record(packet, false, app.gate.replay_bytes_max());
        }
        Ok(())
    }
}
