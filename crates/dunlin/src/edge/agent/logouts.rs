//! Rejects the calls that a client sent before it learned of an imposed logout (`session/handle/imposed.rs`).
//!
//! The confirmation is an ordinary notification, so it keeps its place among the calls, even across a resume.
//! A client without `user/3` sends none, and its next call counts as one.

use dunlin_wire::RouteBytes;
use dunlin_wire::login::{CONFIRM_ROUTE, parse_confirmation};

use super::backlog::ClientCall;
use super::{Agent, AgentContext};
use crate::service::{CallRole, is_application_name};
use crate::session::{Session, sent_before_logout};

/// Whether this is the confirmation's route, which has no entry.
#[inline]
pub(super) fn is_confirm_route(route: RouteBytes<'_>) -> bool {
    matches!(route, RouteBytes::Name(name) if name == CONFIRM_ROUTE.as_bytes())
}

/// Whether a call acts for its user. Client libraries make the others on their own, for the current user.
pub(super) fn acts_for_user(call: &ClientCall) -> bool {
    let is_write = call.per_room.is_some_and(|per_room| per_room.role == CallRole::Write);
    is_write || (is_application_name(call.entry.name()) && !call.entry.skips_layers())
}

impl Agent {
    #[inline]
    pub(super) fn awaits_confirmation(&self) -> bool {
        self.session.as_ref().is_some_and(Session::awaits_confirmation)
    }

    /// Handles a confirmation. One that is repeated, or that another logout has overtaken, has no effect.
    #[cold]
    pub(super) fn handle_confirmation(&mut self, payload: &[u8], ctx: &mut AgentContext<'_>) {
        let Some(session) = self.session.clone() else { return };
        if let Some(count) = session.unconfirmed_logout()
            && parse_confirmation(payload) == Some(count)
        {
            self.confirm_logouts(&session, count, ctx);
        }
    }

    /// Handles the arrival of a call while a logout is unconfirmed.
    #[cold]
    pub(super) fn handle_unconfirmed_call(&mut self, ctx: &mut AgentContext<'_>) {
        let Some(session) = self.session.clone() else { return };
        if session.confirms_logouts() {
            return session.repeat_confirmation_request();
        }
        let Some(count) = session.unconfirmed_logout() else { return };

        if session.uid().is_some() {
            ctx.app().client_log.unconfirmed_logout(&session);
        }
        self.confirm_logouts(&session, count, ctx);
    }

    /// Fails the queued calls, which all precede the confirmation, and admits the next ones.
    fn confirm_logouts(&mut self, session: &Session, count: u32, ctx: &mut AgentContext<'_>) {
        for call in self.take_calls(acts_for_user) {
            self.reject_before_logout(&call, ctx);
        }
        session.confirm_logouts(count);
        self.start_queued(ctx);
    }

    #[cold]
    pub(super) fn reject_before_logout(&mut self, call: &ClientCall, ctx: &mut AgentContext<'_>) {
        self.respond_with_error(call.entry.name(), call.reply_to, &sent_before_logout(), ctx);
    }
}
