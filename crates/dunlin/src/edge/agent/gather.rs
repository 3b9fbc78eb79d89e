//! The gate's part in gathering a room's members: it sends its ID to probes. `redirect.rs` can veto a switch
//! to another gate, and `cluster/gather.rs` sends the invitations.
//!
//! Invariant: a probe leaves no state in the agent, so a handshake on its socket is an ordinary one.

use dunlin_ids::NodeId;
use dunlin_wire::gather::{encode_gate, gate_of_hint};

use super::{Agent, AgentContext};

impl Agent {
    /// Sends this gate's ID to a client whose upgrade request carries a hint, valid or not. A miss is
    /// accepted too, because browsers delay all later connections after a rejected upgrade.
    pub(super) fn respond_to_probe(&self, hint: &str, ctx: &mut AgentContext<'_>) {
        let gate = NodeId(ctx.app().process_id()).to_string();
        let is_hit = gate_of_hint(hint) == Some(gate.as_str());
        let result = if is_hit { "hit" } else { "miss" };
        metrics::counter!("dunlin_probes_total", "result" => result).increment(1);
        if is_hit && let Some(cluster) = ctx.app().cluster.get() {
            cluster.learn_hint(hint);
        }
        let mut packet = Vec::new();
        encode_gate(&gate, &mut packet);
        self.write_packet(&packet, ctx);
    }
}
