//! Session claims: when a client reconnects to another gate, that gate claims the session from its holder.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster::Peer;
use dunlin_cluster::frame::{Claim, ClaimStatus, Claimed};
use dunlin_handover::limits::{CLAIM_TIMEOUT, LINK_QUEUE_LEN_MAX};
use dunlin_handover::{ClaimDecision as Decision, Residence, Search};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeRole, NodeState};
use dunlin_wire::ClientAbilities;
use dunlin_wire::resume::{ResumeReason, ResumeRequest};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::time::timeout;

use super::super::ClusterHost;
use super::frames::{Arrival, Departure};
use super::{AgentPlace, Entry, Handovers, take_back};
use crate::cluster::calls::gate_link::GateLink;
use crate::context::ShardBlocked;
use crate::edge::{Ending, ResumeClaim, ShardHandle, ShardMessage, Token};
use crate::service::BoxFuture;
use crate::session::{RemoteGate as _, Session, SessionId};

/// Which gate has a session, as far as this one knows.
pub(crate) enum SessionGate {
    Own,
    Other(NodeId),
    /// The session is in the middle of leaving this gate.
    Changing,
}

/// The outcome of a claim that this gate sent.
pub(crate) enum ClaimOutcome {
    Granted(Box<Arrival>),
    /// The client gets a new session, and is given this reason.
    Refused(Ending),
    /// The client must retry.
    Busy,
}

/// This gate's decision on another gate's claim.
pub(crate) enum ClaimDecision {
    /// `may_start` means that the calls queued at a previous claim haven't started elsewhere.
    Granted {
        epoch: u64,
        may_start: bool,
    },
    Moved(NodeId),
    Busy,
}

/// A claim received from another gate.
pub(crate) struct GateClaim {
    pub(crate) token: Token,
    /// `None` if the client is offline and this gate offered the session.
    pub(crate) request: Option<ResumeRequest>,
    pub(crate) abilities: ClientAbilities,
    /// Whether route codes in packets mean the same at both gates.
    pub(crate) has_same_dictionary: bool,
    /// Whether the claiming gate preserves `Client::claims`, the claims of the session's login.
    pub(crate) takes_claims: bool,
    pub(crate) answer: ClaimAnswer,
}

/// Sends the response to a claim. If dropped without responding, it asks the client to retry.
pub(crate) struct ClaimAnswer {
    /// The claiming gate.
    gate: NodeId,
    /// Whether that gate takes over the session's groups. Older versions don't.
    pub(crate) takes_groups: bool,
    /// `None` once the response is sent. It's a closure to keep link types out of shard messages.
    send: Option<Box<dyn FnOnce(Claimed) + Send>>,
}

impl ClaimAnswer {
    fn send(&mut self, status: ClaimStatus, claimed: Claimed) {
        if let Some(send) = self.send.take() {
            send(Claimed { status: status.into(), ..claimed });
        }
    }

    pub(crate) fn refuse(mut self, ending: impl Into<Ending>) {
        let Ending { reason, text } = ending.into();
        self.send(
            ClaimStatus::Refused,
            Claimed { reason: reason.to_string(), kick: text.into(), ..Claimed::default() },
        );
    }

    pub(crate) fn refuse_for_now(self) {
        drop(self);
    }

    pub(crate) fn redirect(mut self, gate: NodeId) {
        self.send(ClaimStatus::Moved, Claimed { node: gate.0, ..Claimed::default() });
    }

    pub(crate) fn grant(mut self, departure: &Departure<'_>) {
        let state = Some(Box::new(departure.frame(Some(self.gate).filter(|_| self.takes_groups))));
        self.send(ClaimStatus::Ok, Claimed { state, ..Claimed::default() });
    }
}

impl Drop for ClaimAnswer {
    fn drop(&mut self) {
        self.send(ClaimStatus::Busy, Claimed::default());
    }
}

impl Handovers {
    /// Whether this gate might find the session for a token that another process issued.
    pub(crate) fn can_find(&self, host: &ClusterHost, token: &Token) -> bool {
        let issuer = host.nodes().get(token.process).map(|node| node.can(NodeRecord::MOVE));
        issuer.unwrap_or_else(|| !other_gates(host).is_empty())
            || self.sessions.lock().contains_key(&token.session)
    }

    /// Finds a session's gate. If it's this one, updates the token to the session's shard and slot here.
    pub(crate) fn find_session(&self, host: &ClusterHost, token: &mut Token) -> SessionGate {
        let issuer = NodeId(token.process);
        let is_own = issuer == host.id();
        match self.sessions.lock().get(&token.session) {
            None if is_own => SessionGate::Own,
            None => SessionGate::Other(issuer),
            Some(Entry { residence, agent, .. }) => match residence.moved_to() {
                None => {
                    agent.put_into(token);
                    SessionGate::Own
                }
                Some(_) if residence.is_departing() => SessionGate::Changing,
                Some(gate) if is_own => SessionGate::Other(gate),
                // The issuing gate has newer information than this one.
                Some(_) => SessionGate::Other(issuer),
            },
        }
    }

    /// Asks all remaining gates for a session whose gate is gone. That gate may have handed it over during
    /// shutdown, or the client may have missed its new token.
    async fn ask_all(
        &self,
        host: &ClusterHost,
        (id, asked): (SessionId, NodeId),
        claim: Claim,
        abilities: ClientAbilities,
    ) -> Option<ClaimOutcome> {
        let ask = |(gate, _)| {
            timeout(CLAIM_TIMEOUT, self.ask(host, gate, claim.clone())).map(move |answer| (gate, answer))
        };
        let mut answers: FuturesUnordered<_> =
            other_gates(host).into_iter().filter(|(gate, _)| *gate != asked).map(ask).collect();
        let (mut next, mut is_incomplete) = (None, false);
        while let Some((gate, answer)) = answers.next().await {
            is_incomplete |= answer.is_err() && may_answer(host, gate);
            let Ok(Some((from, Claimed { status, state, reason, kick, node, .. }))) = answer else {
                continue;
            };
            match (ClaimStatus::try_from(status), state) {
                (Ok(ClaimStatus::Ok), Some(state)) => {
                    let arrival = Arrival::read(*state, from, abilities, &claim.resume_token)?;
                    return Some(ClaimOutcome::Granted(Box::new(arrival)));
                }
                (Ok(ClaimStatus::Busy), _) => return Some(ClaimOutcome::Busy),
                (Ok(ClaimStatus::Moved), _) if node != host.id().0 && host.has_node(NodeId(node)) => {
                    next = Some(NodeId(node));
                }
                (Ok(ClaimStatus::Refused), _) => {
                    if let Some(reason) =
                        ResumeReason::parse(&reason).filter(|reason| *reason != ResumeReason::Unknown)
                    {
                        return Some(ClaimOutcome::Refused(Ending { reason, text: kick.into() }));
                    }
                }
                _ => {}
            }
        }
        match next {
            _ if is_incomplete => Some(ClaimOutcome::Busy),
            // That gate may have responded just before the session arrived there.
            Some(next) => Some(search(host, id, next, claim.clone(), abilities).await),
            None => None,
        }
    }

    /// Sends a claim to a gate and waits for the response. Returns `None` if the gate is unreachable.
    pub(super) async fn ask(
        &self,
        cluster: &ClusterHost,
        gate: NodeId,
        claim: Claim,
    ) -> Option<(Arc<Peer>, Claimed)> {
        let peer = cluster.links()?.connect(gate).await?;
        let (id, answer) = self.claims.begin();
        let request = OpenClaim { host: cluster, id };
        peer.send(Claim { id, ..claim }).ok()?;
        let answer = answer.await.ok();
        drop(request);
        answer
    }

    /// Passes another gate's claim to the session's shard.
    pub(super) fn handle_claim(&self, host: &ClusterHost, gate: &Arc<GateLink>, claim: &Claim) {
        let (link, id) = (gate.clone(), claim.id);
        // If the link is down, the other gate has given up.
        let send = move |claimed| {
            link.send(Claimed { id, ..claimed }).ok();
        };
        let answer =
            ClaimAnswer { gate: gate.node(), takes_groups: claim.takes_groups, send: Some(Box::new(send)) };
        let token = token_of(&claim.resume_token);
        let (Some(mut token), Some(app)) = (token, host.app.upgrade()) else {
            return answer.refuse(ResumeReason::Unknown);
        };
        if gate.queued_len() > LINK_QUEUE_LEN_MAX {
            return answer.refuse_for_now();
        }
        let mut may_be_here = token.process == host.id().0;
        if let Some(Entry { residence, agent, .. }) = self.sessions.lock().get(&token.session) {
            if let Some(to) = residence.moved_to() {
                return answer.redirect(to);
            }
            agent.put_into(&mut token);
            may_be_here = true;
        }
        match app.check_shard(&token) {
            Ok(()) => {}
            // When a gate is gone, claims go to all gates. A blocked shard here must not stall those clients.
            Err(_) if !may_be_here => return answer.refuse(ResumeReason::Unknown),
            Err(ShardBlocked::TryAgain) => return answer.refuse_for_now(),
            Err(ShardBlocked::Abandoned) => return answer.refuse(ResumeReason::GateLost),
        }
        let mut request = ResumeRequest::new(claim.client, claim.connection);
        request.received = claim.received;
        let claim = GateClaim {
            token,
            request: (!claim.is_offered).then_some(request),
            abilities: ClientAbilities::from_bits(u8::try_from(claim.abilities).unwrap_or_default()),
            takes_claims: claim.takes_claims,
            has_same_dictionary: claim.dictionary == app.dictionary_fingerprint(),
            answer,
        };
        match app.inboxes.get(usize::from(token.shard)) {
            Some(inbox) => inbox.send(ShardMessage::Claim(Box::new(claim))),
            None => claim.answer.refuse(ResumeReason::Unknown),
        }
    }

    /// Returns the session's gate, or `None` if it's this one. `is_valid` means the token is valid here.
    pub(crate) fn gate_for(&self, id: SessionId, is_valid: bool) -> Option<NodeId> {
        self.sessions.lock().get(&id)?.residence.gate_for(is_valid)
    }

    /// Decides on another gate's claim. The caller has checked that the client is entitled to the session.
    pub(crate) fn decide_claim(
        &self,
        host: &ClusterHost,
        claim: &GateClaim,
        session: &Session,
        shard: &Arc<ShardHandle>,
    ) -> ClaimDecision {
        let agent = AgentPlace::new(shard, claim.token.slot);
        let (may_start, decision) = {
            let mut sessions = self.sessions.lock();
            let entry = sessions.entry(session.id());
            let entry = entry.or_insert_with(|| Entry::new(session.clone(), Residence::default(), agent));
            let may_start = entry.residence.has_waiting_calls();
            let decision = entry.residence.handle_claim(self.now(), claim.answer.gate);
            if matches!(decision, Decision::Granted { .. }) {
                entry.granted = Some(session.description());
            }
            (may_start, decision)
        };
        match decision {
            Decision::Busy => ClaimDecision::Busy,
            Decision::Moved { to } => ClaimDecision::Moved(to),
            Decision::Granted { epoch, revoked } => {
                self.transits.set_leaving(session.id(), claim.answer.takes_groups);
                if let Some(revoked) = revoked {
                    take_back(host, session.id(), revoked, may_start);
                }
                ClaimDecision::Granted { epoch, may_start }
            }
        }
    }
}

/// Claims a session from `first`, following redirects to the gates that it has moved to.
async fn search(
    host: &ClusterHost,
    id: SessionId,
    first: NodeId,
    claim: Claim,
    abilities: ClientAbilities,
) -> ClaimOutcome {
    let mut search = Search::new(host.id(), first);
    loop {
        if host.handovers.session_if(id, Residence::is_departing).is_some() {
            return ClaimOutcome::Busy;
        }
        let answer = timeout(CLAIM_TIMEOUT, host.handovers.ask(host, search.gate(), claim.clone())).await;
        let (from, claimed) = match answer {
            Ok(Some(answer)) => answer,
            Err(_) if may_answer(host, search.gate()) => return ClaimOutcome::Busy,
            _ => return ClaimOutcome::Refused(ResumeReason::GateLost.into()),
        };
        let Claimed { status, reason, node, state, kick, .. } = claimed;
        let mut next = NodeId(node);
        if next == host.id() {
            // The client's previous attempt brought the session here, and a later one may have moved it on.
            next = host.handovers.gate_for(id, true).unwrap_or(next);
        }
        match (ClaimStatus::try_from(status), state) {
            (Ok(ClaimStatus::Ok), Some(state)) => {
                return match Arrival::read(*state, from, abilities, &claim.resume_token) {
                    Some(arrival) => ClaimOutcome::Granted(Box::new(arrival)),
                    None => ClaimOutcome::Refused(ResumeReason::Invalid.into()),
                };
            }
            (Ok(ClaimStatus::Moved), _) if search.handle_moved(next) => {}
            (Ok(ClaimStatus::Moved), _) if next == host.id() => {
                return ClaimOutcome::Refused(ResumeReason::Unknown.into());
            }
            (Ok(ClaimStatus::Moved | ClaimStatus::Busy), _) => return ClaimOutcome::Busy,
            _ => {
                let reason = ResumeReason::parse(&reason).unwrap_or(ResumeReason::Unknown);
                return ClaimOutcome::Refused(Ending { reason, text: kick.into() });
            }
        }
    }
}

/// Lists the other gates that support moves. A draining gate still has sessions, but accepts no more.
pub(super) fn other_gates(host: &ClusterHost) -> Vec<(NodeId, NodeState)> {
    let is_gate = |node: &&NodeRecord| {
        node.node_id() != host.id()
            && node.state() != NodeState::Joining
            && node.can(NodeRecord::MOVE)
            && node.roles().any(|role| role == NodeRole::Gate)
    };
    host.nodes().iter().filter(is_gate).map(|node| (node.node_id(), node.state())).collect()
}

/// Builds a claim, leaving out the fields that describe a reconnecting client.
pub(super) fn new_claim(host: &ClusterHost, resume_token: Bytes, abilities: ClientAbilities) -> Claim {
    Claim {
        resume_token,
        abilities: abilities.to_bits().into(),
        dictionary: host.app.upgrade().map_or(0, |app| app.dictionary_fingerprint()),
        takes_claims: true,
        takes_groups: true,
        ..Claim::default()
    }
}

/// Claims a reconnecting client's session, following it from gate to gate.
pub(crate) fn claim(
    cluster: &Arc<ClusterHost>,
    gate: NodeId,
    claim: &ResumeClaim,
) -> BoxFuture<'static, ClaimOutcome> {
    let ResumeRequest { client, connection, received, .. } = claim.request;
    let token = claim.request.token.clone().unwrap_or_default();
    let frame = Claim { client, connection, received, ..new_claim(cluster, token.into(), claim.abilities()) };
    let (host, abilities, id) = (cluster.clone(), claim.abilities(), claim.token.session);
    let is_here = |residence: &Residence| residence.moved_to().is_none();
    let was_here = cluster.handovers.session_if(id, is_here).is_some();
    Box::pin(async move {
        let mut outcome = search(&host, id, gate, frame.clone(), abilities).await;
        // A stopped gate may still be listed, or may be a later hop on the session's path.
        if let ClaimOutcome::Refused(Ending { reason, .. }) = &outcome
            && (!host.has_node(gate) || *reason == ResumeReason::GateLost)
        {
            outcome = host.handovers.ask_all(&host, (id, gate), frame, abilities).await.unwrap_or(outcome);
        }
        if let ClaimOutcome::Refused(ending) = &outcome
            && host.handovers.session_if(id, is_here).is_some()
        {
            outcome = match (ending.reason, was_here) {
                // Another browser page is using the session on this gate.
                (ResumeReason::Unknown, true) => ClaimOutcome::Refused(ResumeReason::Moved.into()),
                // This client's previous attempt has just brought the session here.
                (ResumeReason::Unknown | ResumeReason::GateLost, false) => ClaimOutcome::Busy,
                _ => outcome,
            };
        }
        count_claim(&host, gate, id, &outcome);
        outcome
    })
}

/// Whether a gate that timed out may just be busy: it is linked, or the first link is still connecting.
fn may_answer(host: &ClusterHost, gate: NodeId) -> bool {
    let peer = host.links().and_then(|links| links.peer(gate));
    let is_first =
        |peer: &Peer| peer.links() == 0 && peer.outage().is_some_and(|outage| outage.cause.is_empty());
    peer.is_some_and(|peer| peer.has_link() || is_first(&peer))
}

fn count_claim(host: &ClusterHost, gate: NodeId, id: SessionId, outcome: &ClaimOutcome) {
    let result = match outcome {
        ClaimOutcome::Granted(_) => "ok",
        ClaimOutcome::Busy => "busy",
        ClaimOutcome::Refused(ending) => ending.reason.as_str(),
    };
    metrics::counter!("dunlin_claims_total", "result" => result).increment(1);
    let (ClaimOutcome::Refused(_), Some(app)) = (outcome, host.app.upgrade()) else { return };
    let gate = host.nodes().get(gate).map(|node| node.name.clone());
    app.client_log.refused_claim(result, gate.as_deref(), id.get());
}

/// Whether a draining gate can hand the session over: another gate is up, every node with a copy can follow
/// the move, and none of the session's state is tied to this gate.
pub(crate) fn can_hand_over(host: &ClusterHost, session: &Session) -> bool {
    let has_taker = other_gates(host).iter().any(|(_, state)| *state == NodeState::Up);
    has_taker && session.can_move() && !session.must_stay(true)
}

/// Guard that removes a pending claim when dropped.
struct OpenClaim<'a> {
    host: &'a ClusterHost,
    id: u64,
}

impl Drop for OpenClaim<'_> {
    fn drop(&mut self) {
        self.host.handovers.claims.cancel(self.id);
    }
}

pub(super) fn token_of(bytes: &Bytes) -> Option<Token> {
    std::str::from_utf8(bytes).ok().and_then(Token::parse)
}
