//! Session claims: when a client reconnects to another gate, that gate claims the session from its holder.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Claim, ClaimStatus, Claimed, SessionState};
use dunlin_cluster_proto::handover::limits::{CLAIM_TIMEOUT, LINK_QUEUE_LEN_MAX};
use dunlin_cluster_proto::handover::{Residence, Search};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use dunlin_wire::ClientAbilities;
use dunlin_wire::resume::{ResumeReason, ResumeRequest};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::time::timeout;

use super::frames::read_arrival;
use super::{Entry, Handovers};
use crate::cluster::mesh::gate_link::GateLink;
use crate::cluster::mesh::{Mesh, is_gate};
use crate::context::ShardBlocked;
use crate::edge::{ClaimOutcome, ClaimReply, ClaimResponse, Ending, GateClaim, ShardMessage, Token};
use crate::session::{RemoteGate as _, SessionId};

/// A gate's response to a claim, decoded from its frame.
enum Response {
    Granted(Box<SessionState>),
    Moved(NodeId),
    Busy,
    Rejected(Ending),
    /// The status is unknown, or a grant lacks the session's state.
    Unrecognized(Ending),
}

impl From<Claimed> for Response {
    fn from(Claimed { status, state, node, reason, kick, .. }: Claimed) -> Self {
        let ending = || Ending {
            reason: ResumeReason::parse(&reason).unwrap_or(ResumeReason::Unknown),
            text: kick.into(),
        };
        match (ClaimStatus::try_from(status), state) {
            (Ok(ClaimStatus::Ok), Some(state)) => Self::Granted(state),
            (Ok(ClaimStatus::Moved), _) => Self::Moved(NodeId(node)),
            (Ok(ClaimStatus::Busy), _) => Self::Busy,
            (Ok(ClaimStatus::Refused), _) => Self::Rejected(ending()),
            _ => Self::Unrecognized(ending()),
        }
    }
}

impl Handovers {
    /// Asks all remaining gates for a session whose gate is gone. That gate may have handed it over during
    /// shutdown, or the client may have missed its new token.
    pub(super) async fn ask_all(
        &self,
        id: SessionId,
        asked: NodeId,
        claim: Claim,
        abilities: ClientAbilities,
    ) -> Option<ClaimOutcome> {
        let gates = other_gates(&self.mesh, |gate| gate.node_id() != asked);
        let ask = |gate| {
            timeout(CLAIM_TIMEOUT, self.ask(gate, claim.clone())).map(move |response| (gate, response))
        };
        let mut responses: FuturesUnordered<_> = gates.into_iter().map(ask).collect();

        let mut next = None;
        let mut is_incomplete = false;
        while let Some((gate, response)) = responses.next().await {
            is_incomplete |= response.is_err() && may_respond(&self.mesh, gate);
            let Ok(Some((from, claimed))) = response else { continue };

            match Response::from(claimed) {
                Response::Granted(state) => {
                    let arrival = read_arrival(*state, from, abilities, &claim.resume_token)?;
                    return Some(ClaimOutcome::Granted(Box::new(arrival)));
                }
                Response::Busy => return Some(ClaimOutcome::Busy),
                Response::Moved(to) if to != self.mesh.id() && self.mesh.has_node(to) => next = Some(to),
                // Most gates have never had the session, and reject it as unknown.
                Response::Rejected(ending) if ending.reason != ResumeReason::Unknown => {
                    return Some(ClaimOutcome::Rejected(ending));
                }
                Response::Moved(_) | Response::Rejected(_) | Response::Unrecognized(_) => {}
            }
        }

        if is_incomplete {
            return Some(ClaimOutcome::Busy);
        }

        // That gate may have responded just before the session arrived there.
        Some(self.search(id, next?, claim.clone(), abilities).await)
    }

    /// Sends a claim to a gate and waits for the response. Returns `None` if the gate is unreachable.
    pub(super) async fn ask(&self, gate: NodeId, claim: Claim) -> Option<(Arc<Peer>, Claimed)> {
        let peer = self.mesh.links.connect(gate).await?;
        let mut request = self.claims.begin();
        peer.send(Claim { id: request.id, ..claim }).ok()?;
        (&mut request.response).await.ok()
    }

    fn responder(self: &Arc<Self>, link: Arc<GateLink>, claim: &Claim) -> ClaimReply {
        let handovers = self.clone();
        let gate = link.node();
        let id = claim.id;
        let send = move |response: ClaimResponse<'_>| {
            let empty = |status: ClaimStatus| Claimed { id, status: status.into(), ..Claimed::default() };
            let claimed = match response {
                ClaimResponse::Granted(departure) => {
                    let state = handovers.write_departure(departure, gate);
                    Claimed { state: Some(Box::new(state)), ..empty(ClaimStatus::Ok) }
                }
                ClaimResponse::Rejected(Ending { reason, text }) => {
                    Claimed { reason: reason.to_string(), kick: text.into(), ..empty(ClaimStatus::Refused) }
                }
                ClaimResponse::Moved(NodeId(node)) => Claimed { node, ..empty(ClaimStatus::Moved) },
                ClaimResponse::Busy => empty(ClaimStatus::Busy),
            };

            // If the link is down, the other gate has given up.
            link.send(claimed).ok();
        };
        ClaimReply { gate, send: Some(Box::new(send)) }
    }

    /// Passes another gate's claim to the session's shard.
    pub(super) fn handle_claim(self: &Arc<Self>, gate: &Arc<GateLink>, claim: &Claim) {
        let responder = self.responder(gate.clone(), claim);
        let token = token_of(&claim.resume_token);
        let (Some(mut token), Some(app)) = (token, self.mesh.app.upgrade()) else {
            return responder.reject(ResumeReason::Unknown);
        };

        if gate.queued_len() > LINK_QUEUE_LEN_MAX {
            return responder.send(ClaimResponse::Busy);
        }

        let mut may_be_here = token.process == self.mesh.id().0;
        if let Some(Entry { residence, agent, .. }) = self.sessions.lock().get(&token.session) {
            if let Some(to) = residence.moved_to() {
                return responder.send(ClaimResponse::Moved(to));
            }
            agent.put_into(&mut token);
            may_be_here = true;
        }

        match app.check_shard(&token) {
            Ok(()) => {}
            // When a gate is gone, claims go to all gates. A blocked shard here must not stall those clients.
            Err(_) if !may_be_here => return responder.reject(ResumeReason::Unknown),
            Err(ShardBlocked::TryAgain) => return responder.send(ClaimResponse::Busy),
            Err(ShardBlocked::Abandoned) => return responder.reject(ResumeReason::GateLost),
        }

        let mut request = ResumeRequest::new(claim.client, claim.connection);
        request.received = claim.received;
        let claim = GateClaim {
            token,
            request: if claim.is_offered { None } else { Some(request) },
            abilities: ClientAbilities::from_bits(u8::try_from(claim.abilities).unwrap_or_default()),
            has_same_dictionary: claim.dictionary == app.dictionary_fingerprint,
            responder,
        };

        match app.inboxes.get(usize::from(token.shard)) {
            Some(inbox) => inbox.send(ShardMessage::Claim(Box::new(claim))),
            None => claim.responder.reject(ResumeReason::Unknown),
        }
    }

    /// Claims a session from `first`, following redirects to the gates that it has moved to.
    pub(super) async fn search(
        &self,
        id: SessionId,
        first: NodeId,
        claim: Claim,
        abilities: ClientAbilities,
    ) -> ClaimOutcome {
        let own = self.mesh.id();
        let mut search = Search::new(own, first);
        loop {
            // A session can't return while its earlier calls and pushes still pass through this gate.
            if self.session_if(id, Residence::is_departing).is_some() {
                return ClaimOutcome::Busy;
            }

            let response = timeout(CLAIM_TIMEOUT, self.ask(search.gate(), claim.clone())).await;
            let (from, claimed) = match response {
                Ok(Some(response)) => response,
                Err(_) if may_respond(&self.mesh, search.gate()) => return ClaimOutcome::Busy,
                _ => return ClaimOutcome::Rejected(ResumeReason::GateLost.into()),
            };

            let next = match Response::from(claimed) {
                Response::Granted(state) => {
                    return match read_arrival(*state, from, abilities, &claim.resume_token) {
                        Some(arrival) => ClaimOutcome::Granted(Box::new(arrival)),
                        None => ClaimOutcome::Rejected(ResumeReason::Invalid.into()),
                    };
                }
                Response::Busy => return ClaimOutcome::Busy,
                Response::Rejected(ending) | Response::Unrecognized(ending) => {
                    return ClaimOutcome::Rejected(ending);
                }
                // The client's previous attempt brought the session here, and a later one may have moved it
                // on.
                Response::Moved(to) if to == own => self.moved_to(id).unwrap_or(own),
                Response::Moved(to) => to,
            };
            if next == own {
                return ClaimOutcome::Rejected(ResumeReason::Unknown.into());
            }

            let may_follow = search.handle_moved(next);
            if !may_follow {
                return ClaimOutcome::Busy;
            }
        }
    }
}

/// Lists the other gates. A draining gate still has sessions, but accepts no more.
pub(super) fn other_gates(mesh: &Mesh, is_wanted: impl Fn(&NodeRecord) -> bool) -> Vec<NodeId> {
    let can_claim = |node: &&NodeRecord| node.node_id() != mesh.id() && is_gate(node);
    let is_meant = |node: &&NodeRecord| node.state() != NodeState::Joining && is_wanted(node);
    mesh.nodes().iter().filter(can_claim).filter(is_meant).map(NodeRecord::node_id).collect()
}

/// Builds a claim, leaving out the fields that describe a reconnecting client.
pub(super) fn new_claim(mesh: &Mesh, resume_token: Bytes, abilities: ClientAbilities) -> Claim {
    Claim {
        resume_token,
        abilities: abilities.to_bits().into(),
        dictionary: mesh.app.upgrade().map_or(0, |app| app.dictionary_fingerprint),
        ..Claim::default()
    }
}

/// Whether a gate that timed out may just be busy: it is linked, or the first link is still connecting.
fn may_respond(mesh: &Mesh, gate: NodeId) -> bool {
    let peer = mesh.links.peer(gate);
    let is_first =
        |peer: &Peer| peer.links() == 0 && peer.outage().is_some_and(|outage| outage.cause.is_empty());
    peer.is_some_and(|peer| peer.has_link() || is_first(&peer))
}

pub(super) fn count_claim(mesh: &Mesh, gate: NodeId, id: SessionId, outcome: &ClaimOutcome) {
    let result = match outcome {
        ClaimOutcome::Granted(_) => "ok",
        ClaimOutcome::Busy => "busy",
        ClaimOutcome::Rejected(ending) => ending.reason.as_str(),
    };
    metrics::counter!("dunlin_claims_total", "result" => result).increment(1);
    let (ClaimOutcome::Rejected(_), Some(app)) = (outcome, mesh.app.upgrade()) else { return };
    let gate = mesh.nodes().get(gate).map(|node| node.name.clone());
    app.client_log.rejected_claim(result, gate.as_deref(), id.get());
}

pub(super) fn token_of(bytes: &Bytes) -> Option<Token> {
    std::str::from_utf8(bytes).ok().and_then(Token::parse)
}
