//! A client that leaves before its messages were handled. The connection closes as usual, and the session ends after the last call.
//!
//! Invariants: the calls run in their order, and their answers and all pushes are dropped; none starts later than `request_timeout` after the client has
//! left; the session counts against the limits on connections until it ends; a kick ends it at once.

use dunlin_wire::Millis;

use super::{Agent, AgentContext, ConnState};
use crate::room::with_session_rooms;
use crate::session::CloseReason;

/// How long calls still start when the user has logged in again, as after a reload of the page: half of the time for which that login waits.
const REPLACED_MS: u64 = 1_000;

impl Agent {
    /// Whether the client has left, and the session stays for its last calls.
    pub(crate) fn is_leaving(&self) -> bool {
        self.state == ConnState::Leaving
    }

    /// Keeps the session of a client that has left until its calls have ended. `false`: the session can end now.
    pub(super) fn keep_for_calls(&mut self, ctx: &mut AgentContext<'_>) -> bool {
        if self.is_leaving() {
            return true;
        }
        #[cfg(feature = "cluster")]
        if self.has_left() {
            return false;
        }
        if self.is_detached() || !self.is_opened || !self.has_unhandled_calls() {
            return false;
        }
        self.leave_tombstone(None, ctx);
        self.protocol.refuse();
        self.drop_input();
        self.discard_queued_answers();
        self.state = ConnState::Leaving;
        ctx.app().api_versions.remove_client(&mut self.api_label);
        let time_ms = u64::try_from(ctx.app().gate.request_timeout.as_millis()).unwrap_or(u64::MAX);
        self.deadline = ctx.now.plus(time_ms);
        ctx.wake_by(self.deadline);
        true
    }

    /// Whether the end of the session could drop a call. A single request has started, and its handler may wait for this very end, unless it is still in
    /// the mailbox of a room.
    fn has_unhandled_calls(&self) -> bool {
        let Some(session) = self.session.as_ref().filter(|session| !session.is_closed()) else {
            return false;
        };
        let is_member = || with_session_rooms(session, |rooms| !rooms.is_empty()) == Some(true);
        match self.unanswered {
            0 => false,
            1 => self.running_notifies > 0 || self.load().waiting() > 0 || is_member(),
            _ => true,
        }
    }

    /// Shortens the time in which waiting calls still start.
    pub(super) fn start_calls_within(&mut self, time_ms: u64, ctx: &mut AgentContext<'_>) {
        self.deadline = self.deadline.min(ctx.now.plus(time_ms));
        ctx.wake_by(self.deadline);
    }

    /// Drops the output of the session, and ends it if nothing is left to wait for.
    pub(super) fn continue_leaving(&mut self, ctx: &mut AgentContext<'_>) {
        let Some(session) = self.session.clone() else { return };
        session.clear_dirty();
        session.take_output(|_| true);
        let closing = session.close_reason();
        if closing == Some(CloseReason::Replaced) && !std::mem::replace(&mut self.is_replaced, true) {
            self.start_calls_within(REPLACED_MS, ctx);
        }
        if ctx.now >= self.deadline {
            self.give_up_backlog(ctx);
            self.deadline = Millis::MAX;
        }
        if self.unanswered > 0 && (closing.is_none() || self.is_replaced) {
            return;
        }
        let reason = closing.unwrap_or_else(|| self.session_end_reason(&CloseReason::ByClient));
        self.end_session(&reason, ctx);
        self.state = ConnState::Closed;
    }
}
