//! Probes a connection with WebSocket pings, for a room that can't wait for the heartbeat timeout.
//!
//! The room repeats its request every second, so a probe needs no timer of its own.
//!
//! Invariant: a failed probe only detaches a session, which its client can then resume.

use std::num::NonZeroU32;

use dunlin_wire::Millis;
use dunlin_wire::ws::{self, Control};

use super::resume::ResumeState;
use super::{Agent, AgentContext, ConnState};
use crate::session::CloseReason;

/// How long a client has to respond: as long as dunlin's clients wait for a gate.
const PING_TIMEOUT_MS: u64 = 5_000;
/// The pause after the client has responded to a ping.
const PING_INTERVAL_MS: u64 = 2_000;

impl Agent {
    /// Sends a ping if one is due, or drops the connection if the last one has timed out.
    pub(crate) fn probe(&mut self, ctx: &mut AgentContext<'_>) {
        // TCP has no ping, and an operator who has turned heartbeats off wants no timeouts.
        let has_pings = self.state == ConnState::WebSocket && ctx.app().gate.heartbeat_interval_ms > 0;
        if !has_pings || !self.protocol.is_working() {
            return;
        }

        // The ping couldn't be sent now, or its response couldn't be read.
        if ctx.is_blocked || !self.accepts_input(ctx.app()) {
            return self.protocol.handle_life(ctx.now);
        }
        if self.has_missed_ping(ctx.now) {
            return self.close(&CloseReason::Silent, ctx);
        }

        let is_due = |age_ms| age_ms >= PING_INTERVAL_MS && age_ms >= self.silence_ms(ctx.now);
        if self.ping_age_ms(ctx.now).is_none_or(is_due)
            && let Some(ResumeState::Active(resumable)) = self.resume_state.as_deref_mut()
        {
            resumable.pinged_at = NonZeroU32::new(ctx.now.0 as u32);
            ws::encode_ping(&mut ctx.out.bytes, &Control::default(), None);
        }
    }

    /// Whether the client has sent nothing since a ping that has timed out.
    pub(crate) fn has_missed_ping(&self, now: Millis) -> bool {
        self.ping_age_ms(now).is_some_and(|age_ms| age_ms >= PING_TIMEOUT_MS && age_ms < self.silence_ms(now))
    }

    fn ping_age_ms(&self, now: Millis) -> Option<u64> {
        let ResumeState::Active(resumable) = self.resume_state.as_deref()? else { return None };
        Some((now.0 as u32).wrapping_sub(resumable.pinged_at?.get()).into())
    }

    fn silence_ms(&self, now: Millis) -> u64 {
        // Without an interval, the timeout falls on the client's last sign of life.
        now.since(self.protocol.dead_after(0))
    }
}
