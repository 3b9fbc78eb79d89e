//! Finishes the calls of a client that left before they were handled. The connection closes as usual, and the
//! session ends after the last call.
//!
//! Invariants: the calls run in order, and their responses and all pushes are dropped; no call starts later
//! than `request_timeout` after the client left; the session counts against the connection limits until it
//! ends; a kick ends it at once.

use dunlin_wire::Millis;

use super::{Agent, AgentContext, ConnState};
use crate::context::ms;
use crate::room::with_session_rooms;
use crate::session::CloseReason;

/// How long calls may still start after the user logs in again, for example after a page reload. It's half
/// the time that the new login waits.
const REPLACED_MS: u64 = 1_000;

impl Agent {
    /// Whether the client has left, and the session remains only for its last calls.
    pub(crate) fn is_leaving(&self) -> bool {
        self.state == ConnState::Leaving
    }

    /// Keeps a departed client's session until its calls finish. Returns `false` if the session can end now.
    pub(super) fn keep_for_calls(&mut self, ctx: &mut AgentContext<'_>) -> bool {
        if self.is_leaving() {
            return true;
        }
        if self.has_left() {
            return false;
        }
        if self.is_detached() || !self.is_opened || !self.has_unhandled_calls() {
            return false;
        }

        self.leave_tombstone(None, ctx);
        self.protocol.reject();
        self.drop_input();
        self.discard_queued_responses();
        self.state = ConnState::Leaving;
        ctx.edge().api_versions.remove_client(&mut self.api_label);

        let time_ms = ms(ctx.app().gate.request_timeout);
        self.deadline = ctx.now.plus(time_ms);
        ctx.wake_by(self.deadline);
        true
    }

    /// Whether ending the session could drop a call. A lone request has already started, and its handler may
    /// be waiting for the session to end. It counts only if it could still be in a room's mailbox.
    fn has_unhandled_calls(&self) -> bool {
        let Some(session) = self.session.as_ref().filter(|session| !session.is_closed()) else {
            return false;
        };
        let is_member = || with_session_rooms(session, |rooms| !rooms.is_empty()) == Some(true);
        match self.outstanding {
            0 => false,
            1 => self.running_notifies > 0 || self.load().waiting() > 0 || is_member(),
            _ => true,
        }
    }

    /// Shortens the window in which queued calls may still start.
    pub(super) fn start_calls_within(&mut self, time_ms: u64, ctx: &mut AgentContext<'_>) {
        self.deadline = self.deadline.min(ctx.now.plus(time_ms));
        ctx.wake_by(self.deadline);
    }

    /// Discards the session's output, and ends the session if there's nothing left to wait for.
    #[cold]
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
        if self.outstanding > 0 && (closing.is_none() || self.is_replaced) {
            return;
        }
        let reason = closing.unwrap_or_else(|| self.session_end_reason(&CloseReason::ByClient));
        self.end_session(&reason, ctx);
        self.state = ConnState::Closed;
    }
}
