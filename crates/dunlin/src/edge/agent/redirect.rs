//! Decides whether a client can continue its session on another gate, and asks it to reconnect there.
//!
//! `handover.rs` moves the session once the other gate claims it.

use dunlin_wire::gather::{Invitation, MAY_MOVE_ROUTE, MayMove};

use super::drain::DrainPhase;
use super::{Agent, AgentContext};
use crate::error::Error;
use crate::service::{Reply, ReplyTo};
use crate::session::{CloseReason, Session};

/// How soon a client must leave an overloaded gate. It is short, because the session is lost if a handler
/// meanwhile gives it something that cannot move.
const MOVE_WITHIN_MS: u64 = 250;

impl Agent {
    /// Whether the client can continue its session on another gate.
    pub(super) fn can_move(&mut self, ctx: &AgentContext<'_>) -> bool {
        let Some(session) = self.session.clone() else { return false };
        if !self.is_opened || session.is_closed() || self.resumable().is_none() {
            return false;
        }
        ctx.app().gate_cluster.get().is_some_and(|cluster| cluster.can_hand_over(&session))
    }

    /// Asks the client to resume its session on another gate. A detached session just waits to be claimed.
    pub(super) fn send_to_other_gate(&mut self, away_ms: u64, ctx: &mut AgentContext<'_>) {
        if self.drain_phase != DrainPhase::Inactive {
            return;
        }
        self.drain_phase = DrainPhase::SessionKept;
        if self.is_detached() {
            return;
        }
        // A client that is still reconnecting doesn't read packets yet.
        if !self.protocol.abilities().takes_away() || !self.protocol.is_working() {
            return self.close(&CloseReason::ByClient, ctx);
        }
        let mut packet = Vec::new();
        // Encoding can't fail: a few bytes always fit in a packet.
        if dunlin_wire::encode_away(dunlin_wire::AwayKind::StopAndResume, away_ms, &mut packet).is_ok() {
            self.write_packet(&packet, ctx);
        }
    }

    /// Whether the session is due to move to another gate, but is still here.
    pub(crate) fn awaits_next_gate(&self) -> bool {
        self.drain_phase == DrainPhase::SessionKept
            && self.session.is_some()
            && !(self.has_left() || self.is_leaving())
    }

    /// Counts a session as lost if the shutdown ends it even though another gate could have taken it.
    pub(super) fn count_if_stranded(&mut self, ctx: &AgentContext<'_>) {
        let has_taker = || ctx.app().gate_cluster.get().is_some_and(|cluster| cluster.has_taker());
        if self.awaits_next_gate() && self.can_move(ctx) && has_taker() {
            ctx.shard.router.parts().losses.count(|losses| losses.sessions += 1);
        }
    }

    /// Whether the client is connected, was not asked to leave yet, and would lose nothing by moving.
    pub(crate) fn can_move_unnoticed(&mut self) -> bool {
        let can_move = |session: &Session| {
            !session.is_closed() && session.can_move() && session.staying_part().is_none()
        };
        self.resumable().is_some()
            && self.drain_phase == DrainPhase::Inactive
            && self.protocol.is_working()
            && self.protocol.abilities().takes_away()
            && !(self.is_closing() || self.is_close_pending || self.awaits_previous_gate())
            && self.session.as_ref().is_some_and(can_move)
    }

    /// Asks the client to move to another gate in order to balance the load.
    pub(crate) fn ask_to_move(&mut self, ctx: &mut AgentContext<'_>) {
        self.drain_phase = DrainPhase::SessionKept;
        let mut packet = Vec::new();
        // Encoding can't fail: a few bytes always fit in a packet.
        if dunlin_wire::encode_away(dunlin_wire::AwayKind::Balance, MOVE_WITHIN_MS, &mut packet).is_ok() {
            self.write_packet(&packet, ctx);
        }
    }

    /// Returns whether the client was asked to move, and clears that request.
    pub(crate) fn take_move_request(&mut self) -> bool {
        let was_asked = self.drain_phase == DrainPhase::SessionKept;
        if was_asked {
            self.drain_phase = DrainPhase::Inactive;
        }
        was_asked
    }

    /// Handles `$session.may_move`. Only the agent knows whether its session can move, so this isn't a
    /// regular route: it bypasses the layers and doesn't wait for other calls.
    #[cold]
    pub(super) fn handle_may_move(&mut self, reply_to: ReplyTo, payload: &[u8], ctx: &mut AgentContext<'_>) {
        let invitation = match serde_json::from_slice::<Invitation>(payload) {
            Ok(invitation) => invitation,
            Err(error) => {
                let error = Error::bad_request(format!("invalid payload: {error}"));
                return self.respond_with_error(MAY_MOVE_ROUTE, reply_to, &error, ctx);
            }
        };
        let may_move = self.can_move_unnoticed()
            && ctx.app().cluster.get().is_some_and(|cluster| {
                self.session().is_some_and(|session| cluster.may_move_to(session, &invitation))
            });
        let body = serde_json::to_vec(&MayMove::new(may_move)).expect("a flag can be serialized");
        self.respond(MAY_MOVE_ROUTE, reply_to, &Reply::text(body), ctx);
    }
}
