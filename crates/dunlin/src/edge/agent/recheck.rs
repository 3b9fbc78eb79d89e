//! Disconnects a client that must prove its login again.
//!
//! A detached session reads no calls and queues its pushes, and the client's next handshake carries its
//! current cookies. So a recheck needs no state of its own here, and works with clients that don't know it.

use super::drain::DrainPhase;
use super::{Agent, AgentContext, ConnState};
use crate::error::Error;
use crate::session::{CloseReason, Session};

/// How long a protocol adapter may take to record its client's positions, which needs one call per channel.
const ADAPTER_DRAIN_MS: u64 = 500;

impl Agent {
    /// Suspends the session if its client owes a proof. A new session is checked again when it opens.
    #[cold]
    pub(crate) fn enforce_recheck(&mut self, ctx: &mut AgentContext<'_>) {
        let Some(session) = self.session.clone() else { return };
        if !session.owes_proof() || !self.is_opened || self.has_left() || session.is_closed() {
            return;
        }

        // A Pusher client can't name its positions when it returns, so it needs a shutdown's bookmarks.
        if self.entered.is_some()
            && self.state == ConnState::WebSocket
            && self.drain_phase == DrainPhase::Inactive
        {
            return self.drain_adapter(ADAPTER_DRAIN_MS, ctx);
        }

        // No handshake can confirm a handler's login, so the client must repeat it in a new session.
        if session.is_bound_by_handler() || self.resumable().is_none() || !self.drain_phase.keeps_session() {
            session.end(CloseReason::Relogin).ok();
            // The client must not keep calling while it leaves its last output unread.
            if ctx.is_blocked && !self.is_detached() {
                self.close(&CloseReason::Relogin, ctx);
            }
            return;
        }
        if self.is_detached() {
            return;
        }

        let mut packet = Vec::new();
        let reads_kick = self.protocol.abilities().takes_away() && self.protocol.is_working();
        if reads_kick && dunlin_wire::encode_recheck(&mut packet).is_ok() {
            self.write_packet(&packet, ctx);
        }
        // With this reason, the session is detached rather than ended.
        self.close(&CloseReason::ByClient, ctx);
    }

    /// Whether an adapter's drain is for a recheck, rather than for a shutdown.
    pub(super) fn drains_for_recheck(&self) -> bool {
        self.entered.is_some() && self.session.as_ref().is_some_and(Session::owes_proof)
    }

    /// See [`Session::is_next_users_login`](crate::Session::is_next_users_login).
    /// `bind` itself can't end the session, because the handler may still call `unbind`.
    #[cold]
    pub(super) fn is_next_users_login(&self, error: &Error) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_next_users_login(error))
    }
}
