//! Session offers: a draining gate asks another gate to claim an offline client's session.
//!
//! The move itself is a normal handover. The client keeps its old token, and the gate that it reconnects to
//! finds the session by asking all other gates.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{Claim, ClaimStatus, SessionOffer};
use dunlin_cluster_proto::handover::Residence;
use dunlin_cluster_proto::handover::limits::CLAIM_TIMEOUT;
use dunlin_ids::NodeId;
use dunlin_wire::ClientAbilities;
use tokio::time::timeout;

use super::Handovers;
use super::claims::{new_claim, other_gates, token_of};
use super::frames::read_arrival;
use crate::cluster::mesh::{Mesh, takes_sessions};
use crate::context::AppContext;
use crate::edge::GateCluster as _;
use crate::edge::ShardMessage;

pub(super) fn takers(mesh: &Mesh) -> Vec<NodeId> {
    let nodes = mesh.nodes();
    other_gates(mesh, |gate| takes_sessions(gate) && nodes.is_fit_for_clients(gate.node_id()))
}

impl Handovers {
    /// Claims an offered session, unless this gate cannot keep it.
    pub(super) fn handle_offer(self: &Arc<Self>, from: NodeId, offer: SessionOffer) {
        let Some(app) = self.mesh.app.upgrade() else { return };
        let Some(id) = token_of(&offer.resume_token).map(|token| token.session) else { return };

        // As in `search`, a session can't return while its earlier calls and pushes still pass through this
        // gate.
        let is_here = |residence: &Residence| residence.is_departing() || residence.moved_to().is_none();

        // The values and timers in this node's copy would tie the session to this gate, but the client may
        // reconnect to any gate. So leave the session to another gate if there is one.
        let would_stay = self.mesh.remote_copy(id).is_some_and(|copy| copy.staying_part().is_some());
        let can_keep = app.check_running().is_ok()
            && self.session_if(id, is_here).is_none()
            && !(would_stay && self.has_taker());
        if !can_keep {
            return;
        }

        let handovers = self.clone();
        self.mesh.links.spawn(async move {
            handovers.take_offered(&app, from, offer).await;
        });
    }

    async fn take_offered(&self, app: &AppContext, from: NodeId, offer: SessionOffer) -> Option<()> {
        let SessionOffer { resume_token, abilities } = offer;
        let abilities = ClientAbilities::from_bits(u8::try_from(abilities).ok()?);
        let claim = Claim { is_offered: true, ..new_claim(&self.mesh, resume_token.clone(), abilities) };

        // Don't follow a redirect. It means that the client has already reconnected to another gate.
        let (peer, claimed) = timeout(CLAIM_TIMEOUT, self.ask(from, claim)).await.ok()??;
        if claimed.status != i32::from(ClaimStatus::Ok) {
            return None;
        }
        let state = claimed.state?;
        let arrival = read_arrival(*state, peer, abilities, &resume_token)?;

        let free: Vec<_> = app.inboxes.iter().filter(|inbox| !inbox.pulse.is_blocked()).collect();
        fastrand::choice(free)?.send(ShardMessage::Arrival(Box::new(arrival)));
        metrics::counter!("dunlin_claims_total", "result" => "offered").increment(1);
        Some(())
    }
}
