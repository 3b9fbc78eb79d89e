//! The gate's part in gathering a room's members: it sends its ID to probes, and can veto a switch to another
//! gate. `cluster/handover/gather.rs` has the invitations.
//!
//! Invariant: a probe leaves no state in the agent, so a handshake on its socket is an ordinary one.

use dunlin_ids::NodeId;
#[cfg(feature = "cluster")]
use dunlin_wire::gather::{Invitation, MayMove};
use dunlin_wire::gather::{encode_gate, gate_of_hint};

use super::{Agent, AgentContext};
#[cfg(feature = "cluster")]
use crate::error::Error;
#[cfg(feature = "cluster")]
use crate::service::{Reply, ReplyTo};

impl Agent {
    /// Sends this gate's ID to a client whose upgrade has a hint, valid or not. Browsers delay all later
    /// connections after a rejected upgrade, so a miss is accepted too.
    pub(super) fn respond_to_probe(&self, hint: &str, ctx: &mut AgentContext<'_>) {
        let gate = NodeId(ctx.app().process_id()).to_string();
        let is_hit = gate_of_hint(hint) == Some(gate.as_str());
        let result = if is_hit { "hit" } else { "miss" };
        metrics::counter!("dunlin_probes_total", "result" => result).increment(1);
        #[cfg(feature = "cluster")]
        if is_hit && let Some(cluster) = ctx.app().cluster.get() {
            cluster.learn_hint(hint);
        }
        let mut packet = Vec::new();
        encode_gate(&gate, &mut packet);
        self.write_packet(&packet, ctx);
    }

    /// Handles `$session.may_move`. It has no route, because only the agent knows whether its session can
    /// move. So it also passes no layers and waits for no other call.
    #[cfg(feature = "cluster")]
    pub(super) fn handle_may_move(&mut self, reply_to: ReplyTo, payload: &[u8], ctx: &mut AgentContext<'_>) {
        let invitation = match serde_json::from_slice::<Invitation>(payload) {
            Ok(invitation) => invitation,
            Err(error) => {
                let error = Error::bad_request(format!("invalid payload: {error}"));
                return self.answer_error(reply_to, &error, ctx);
            }
        };
        let may_move = self.can_move_unnoticed()
            && ctx.app().cluster.get().is_some_and(|cluster| {
                self.session().is_some_and(|session| cluster.may_move_to(session, &invitation))
            });
        let body = serde_json::to_vec(&MayMove::new(may_move)).expect("a flag can be serialized");
        self.answer(reply_to, &Reply::text(body), ctx);
    }
}
