//! The agent's timers: heartbeats and each phase's deadline.

use dunlin_wire::{Liveness, Millis};

use super::{Agent, AgentContext, ConnState};
use crate::session::{CloseReason, Session};

/// How many heartbeats per interval we respond to if they closely follow our own. A client that sends more is
/// responding to our responses, and the exchange would never stop.
pub(super) const HEARTBEAT_REPLIES_MAX: u8 = 4;
/// We always respond to a heartbeat that arrives this long after our last one, so that the client can measure
/// its round trip.
const HEARTBEAT_REPLY_PAUSE_MS: u64 = 1_000;
/// The heartbeat interval while reads are paused. It's well below the 5 s for which a client probes a gate.
const UNREAD_HEARTBEAT_MS: u64 = 2_000;

impl Agent {
    /// Checks deadlines and sends heartbeats. Returns the time of the next tick.
    pub(crate) fn handle_tick(&mut self, ctx: &mut AgentContext<'_>) -> Millis {
        self.is_active = false;
        let resume_at = self.flood.resume_at(&ctx.app().gate.flood);
        self.is_throttled &= ctx.now < resume_at;
        let next_expiry = self.expire_calls(ctx);
        let next_tick = self.check_deadlines(ctx).min(next_expiry);
        if self.is_throttled { next_tick.min(resume_at) } else { next_tick }
    }

    fn check_deadlines(&mut self, ctx: &mut AgentContext<'_>) -> Millis {
        let interval_ms = ctx.app().gate.heartbeat_interval_ms;
        if self.state == ConnState::Detached {
            return self.check_grace_period(ctx);
        }
        if self.is_leaving() {
            // `continue_leaving` checks the deadline after each input.
            return self.deadline;
        }
        if self.is_sending_response() {
            // The event loop's write timeout ends a response that stalls.
            return self.check_download(ctx);
        }

        if self.state == ConnState::Closing {
            if ctx.now >= self.deadline {
                self.state = ConnState::Closed;
            }
            return self.deadline;
        }
        if !self.protocol.is_working() {
            if ctx.now >= self.deadline {
                self.handle_handshake_timeout(ctx);
            }
            return self.deadline;
        }

        if self.is_close_pending && ctx.now >= self.deadline {
            let reason =
                self.session.as_ref().and_then(Session::close_reason).unwrap_or(CloseReason::TooSlow);
            self.abort(&reason, ctx);
            return self.deadline;
        }
        if ctx.now >= self.deadline && self.drain_phase.has_deadline() {
            self.handle_drain_deadline();
        }

        let has_heartbeats = self.entered.is_none() || self.tick_adapter(ctx);
        let next_tick = if has_heartbeats { self.keep_alive(interval_ms, ctx) } else { Millis::MAX };
        let has_deadline = self.is_close_pending || self.drain_phase.has_deadline();
        if has_deadline { next_tick.min(self.deadline) } else { next_tick }
    }

    /// Sends a heartbeat if one is due, and disconnects a silent client. Returns the time of the next tick.
    fn keep_alive(&mut self, interval_ms: u64, ctx: &mut AgentContext<'_>) -> Millis {
        self.heartbeat_replies = 0;
        if interval_ms == 0 {
            return Millis::MAX;
        }
        if ctx.is_blocked {
            // A heartbeat would only queue behind other output. The write timeout covers this client.
            return ctx.now.plus((interval_ms / 4).max(1));
        }

        let mut next_sign = Millis::MAX;
        if !self.accepts_input(ctx.app()) {
            // We aren't reading the socket, so the client's heartbeats may be waiting in it.
            self.protocol.handle_life(ctx.now);
            // dunlin's clients abandon a gate that responds to none of their heartbeats.
            if self.protocol.abilities().takes_away() && self.drain_phase.allows_reads() {
                if ctx.now.since(self.protocol.last_heartbeat()) >= UNREAD_HEARTBEAT_MS {
                    self.write_heartbeat(ctx);
                    self.protocol.handle_heartbeat_sent(ctx.now);
                }
                next_sign = ctx.now.plus(UNREAD_HEARTBEAT_MS);
            }
        }

        match self.protocol.handle_tick(ctx.now, interval_ms) {
            Some(Liveness::Dead) => {
                self.close(&CloseReason::Silent, ctx);
                return self.deadline;
            }
            Some(Liveness::SendHeartbeat) => {
                self.write_heartbeat(ctx);
                self.acknowledge(ctx);
            }
            None => {}
        }
        self.protocol.next_tick(interval_ms).min(next_sign)
    }

    /// Responds to a heartbeat, unless it looks like one of too many echoes of our own.
    ///
    /// dunlin's own clients, which announce `away/1`, never echo heartbeats, so they may measure at any rate.
    #[cold]
    pub(super) fn reply_to_heartbeat(&mut self, ctx: &mut AgentContext<'_>) {
        let is_soon = ctx.now.since(self.protocol.last_heartbeat()) < HEARTBEAT_REPLY_PAUSE_MS;
        if is_soon && !self.protocol.abilities().takes_away() {
            if self.heartbeat_replies >= HEARTBEAT_REPLIES_MAX {
                return;
            }
            self.heartbeat_replies += 1;
        }
        self.write_packet(&dunlin_wire::HEARTBEAT_PACKET, ctx);
        self.protocol.handle_heartbeat_sent(ctx.now);
        self.acknowledge(ctx);
    }

    /// Whether the client has been silent long enough for the next tick to disconnect it.
    pub(crate) fn is_silent(&self, now: Millis, interval_ms: u64) -> bool {
        interval_ms > 0 && self.protocol.is_working() && now > self.protocol.dead_after(interval_ms)
    }

    /// Counts write progress as a sign of life, because a client isn't read while its socket is full.
    pub(crate) fn handle_write_progress(&mut self, now: Millis) {
        self.protocol.handle_life(now);
    }
}
