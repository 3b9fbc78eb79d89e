//! Implements [`GateCluster`], through which the shards find, claim, grant and install sessions.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::{Claim, Client, Installed, SessionOffer, SessionState};
use dunlin_cluster_proto::handover::event::{Event, Origin};
use dunlin_cluster_proto::handover::limits::CLAIM_TIMEOUT;
use dunlin_cluster_proto::handover::{ClaimDecision as Decision, Reclaim, Residence};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_registry::nodes::NodeState;
use dunlin_wire::ClientAbilities;
use dunlin_wire::resume::{ResumeReason, ResumeRequest};
use tokio::time::{Instant, timeout};

use super::claims::{count_claim, new_claim, other_gates};
use super::frames::Grant;
use super::offers::takers;
use super::{AgentPlace, Entry, Granted, Handovers, OvertakenCalls};
use crate::cluster::mesh::Mesh;
use crate::cluster::mesh::gate_link::seed;
use crate::cluster::rooms;
use crate::edge::{
    ArrivalOrigin, ClaimDecision, ClaimOutcome, Ending, GateClaim, GateCluster, ResumeClaim, SessionGate,
    ShardHandle, SlotKey, Token, WaitingCalls,
};
use crate::room::with_session_rooms;
use crate::service::BoxFuture;
use crate::session::{ClientId, Copies, Home, Session, SessionId, SessionSeed, Source};

impl GateCluster for Handovers {
    fn can_find(&self, token: &Token) -> bool {
        self.mesh.nodes().get(token.process).is_some()
            || !other_gates(&self.mesh, |_| true).is_empty()
            || self.sessions.lock().contains_key(&token.session)
    }

    fn find_session(&self, token: &mut Token) -> SessionGate {
        let issuer = NodeId(token.process);
        let is_own = issuer == self.mesh.id();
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

    fn gate_for(&self, id: SessionId, is_valid: bool) -> Option<NodeId> {
        self.sessions.lock().get(&id)?.residence.gate_for(is_valid)
    }

    fn decide_claim(&self, claim: &GateClaim, session: &Session, shard: &Arc<ShardHandle>) -> ClaimDecision {
        let agent = AgentPlace::new(shard, claim.token.slot);
        let mut sessions = self.sessions.lock();
        let entry = sessions
            .entry(session.id())
            .or_insert_with(|| Entry::new(session.clone(), Residence::default(), agent));
        // Read this first, because the claim replaces the state that it depends on.
        let waiting = entry.waiting_calls();
        let decision = entry.residence.handle_claim(self.now(), claim.responder.gate);
        if matches!(decision, Decision::Granted { .. }) {
            entry.granted =
                Some(Granted { client: session.description(), dropped: session.dropped_while_away() });
        }
        drop(sessions);

        match decision {
            Decision::Busy => ClaimDecision::Busy,
            Decision::Moved { to } => ClaimDecision::Moved(to),
            Decision::Granted { epoch, revoked } => {
                self.reach.set_leaving(session.id(), true);
                if let Some(revoked) = revoked {
                    self.take_back(session.id(), revoked, waiting);
                }
                ClaimDecision::Granted { epoch, waiting }
            }
        }
    }

    fn claim(self: Arc<Self>, gate: NodeId, claim: &ResumeClaim) -> BoxFuture<'static, ClaimOutcome> {
        let ResumeRequest { client, connection, received, .. } = claim.request;
        let token = claim.request.token.clone().unwrap_or_default();
        let frame =
            Claim { client, connection, received, ..new_claim(&self.mesh, token.into(), claim.abilities()) };
        let abilities = claim.abilities();
        let id = claim.token.session;
        let is_here = |residence: &Residence| residence.moved_to().is_none();
        let was_here = self.session_if(id, is_here).is_some();

        Box::pin(async move {
            let mut outcome = self.search(id, gate, frame.clone(), abilities).await;
            // A stopped gate may still be listed, or may be a later hop on the session's path.
            if let ClaimOutcome::Rejected(Ending { reason, .. }) = &outcome
                && (!self.mesh.has_node(gate) || *reason == ResumeReason::GateLost)
            {
                outcome = self.ask_all(id, gate, frame, abilities).await.unwrap_or(outcome);
            }
            if let ClaimOutcome::Rejected(ending) = &outcome
                && self.session_if(id, is_here).is_some()
            {
                outcome = match (ending.reason, was_here) {
                    // Another browser page is using the session on this gate.
                    (ResumeReason::Unknown, true) => ClaimOutcome::Rejected(ResumeReason::Moved.into()),
                    // This client's previous attempt has just brought the session here.
                    (ResumeReason::Unknown | ResumeReason::GateLost, false) => ClaimOutcome::Busy,
                    _ => outcome,
                };
            }
            count_claim(&self.mesh, gate, id, &outcome);
            outcome
        })
    }

    fn can_hand_over(&self, session: &Session) -> bool {
        // Unlike an offer, a client's own move needs neither a healthy gate right now nor `offers/1`.
        let gates = other_gates(&self.mesh, |gate| gate.state() == NodeState::Up);
        !gates.is_empty() && session.can_move() && !session.must_stay()
    }

    fn has_taker(&self) -> bool {
        !takers(&self.mesh).is_empty()
    }

    fn offer(&self, token: &Token, abilities: ClientAbilities) {
        let Some(gate) = fastrand::choice(takers(&self.mesh)) else { return };
        let offer =
            SessionOffer { resume_token: token.encode().into(), abilities: abilities.to_bits().into() };
        let links = self.mesh.links.clone();
        self.mesh.links.spawn(async move {
            if let Ok(Some(peer)) = timeout(CLAIM_TIMEOUT, links.connect(gate)).await {
                peer.send(offer).ok();
            }
        });
    }

    fn reclaim(&self, id: SessionId, request: &ResumeRequest) -> Option<WaitingCalls> {
        let mut sessions = self.sessions.lock();
        let Some(entry) = sessions.get_mut(&id) else { return Some(WaitingCalls::NotStarted) };
        let session = entry.session.clone();
        let waiting = entry.waiting_calls();
        let reclaim = entry.residence.reclaim(self.now());
        drop(sessions);

        let Reclaim::Here { revoked } = reclaim else { return None };
        self.reach.set_leaving(id, false);
        if let Some(revoked) = revoked {
            session.begin_epoch(revoked.epoch);
            self.take_back(id, revoked, waiting);

            // That gate may have reported the session as its own, with an earlier connection.
            let connection = u32::try_from(request.connection).unwrap_or(u32::MAX);
            session.set_client_id(ClientId { client: request.client, connection });
            session.set_manual(session.is_manual() && session.uid().is_none());
            session.register_login();
            session.app().hooks.moved(&session, revoked.gate);
        }
        Some(waiting)
    }

    fn handle_idle(&self, id: SessionId, shard: &ShardHandle, slot: SlotKey) {
        // Ignore an agent from a previous visit to this gate, which lingers until its concurrent calls
        // finish.
        let current = self.sessions.lock().get(&id).map(|entry| (entry.agent.shard.into(), entry.agent.slot));
        if current == Some((shard.index, slot)) {
            self.handle(id, Event::Idle);
        }
    }

    fn install(&self, origin: &ArrivalOrigin, shard: &Arc<ShardHandle>, slot: SlotKey) -> Session {
        let grant @ Grant { state, from, abilities } = Grant::of(origin);
        let id = SessionId::of(state.session);

        // Do this first: the previous gate still delivers cluster-wide pushes, so this one must not yet.
        self.reach.expect(state, from.node_id());
        // This gate's own receipts among these are from an earlier visit, so they aren't duplicates.
        shard.app.groups.receipts().inherit(id, &state.receipts);

        let is_bound_here = state.bound.iter().any(|(_, node)| *node == self.mesh.id().0);
        let has_used_this_node =
            is_bound_here || state.rooms.iter().any(|room| room.from == self.mesh.id().0);
        let overtaken = rooms::awaiting_rooms(&self.mesh, &state.rooms).map(|rooms| OvertakenCalls {
            from: from.node_id(),
            rooms,
            awaits_first_call: is_bound_here,
        });

        // Held until the entry exists, or an incoming call could create a second copy of the session.
        let creating = self.creating.lock();
        // Check this before `take_copy`, which creates a fresh session if the copy is gone.
        let has_lost_copy = has_used_this_node && self.mesh.remote_copy(id).is_none();
        let session =
            take_copy(&self.mesh, id, Home::Shard { shard: shard.clone(), slot }, *abilities, state);
        session.make_resumable();
        session.expect_responses(state.running.clone(), state.dropped);
        let replaced = session.replace_copies(Copies::moved(state.bound.clone()));
        reset_copies(&self.mesh, &session, replaced.iter().flat_map(|copies| copies.peers()), from);

        let mut sessions = self.sessions.lock();
        let origin = Origin {
            copies: state.known_to.iter().copied().map(NodeId).collect(),
            detour: session.detour().map(|gate| gate.node()),
            has_lost_copy,
            last_stay: sessions.remove(&id).map(|entry| entry.residence),
        };

        let residence = Residence::arriving(state.epoch, from.node_id(), origin);
        let entry = Entry::new(session.clone(), residence, AgentPlace::new(shard, slot));
        sessions.insert(id, Entry { claimed_rooms: state.rooms.clone(), overtaken, ..entry });

        // The entry is complete. Restore the client's state outside these node-wide locks.
        drop(sessions);
        drop(creating);

        let connection = u32::try_from(state.connection).unwrap_or(u32::MAX);
        session.set_client_id(ClientId { client: state.client_object, connection });
        session.begin_epoch(state.epoch);
        if let Some(client) = &state.client {
            restore(&session, client, grant);
        }
        session
    }

    fn confirm(&self, session: &Session, origin: &ArrivalOrigin) {
        let id = session.id();
        let from = &Grant::of(origin).from;
        let epoch = self.sessions.lock().get(&id).map_or(0, |entry| entry.residence.installed_since());
        session.app().hooks.moved(session, from.node_id());

        // If this is lost, it is resent on the next link.
        from.send(Installed { session: id.get(), epoch }).ok();

        // Catch up on the events that arrived before the session had an entry.
        let ended = self.ended.lock().iter().find(|(other, _)| *other == id).cloned();
        if let Some((_, revoked)) = ended {
            self.handle(id, revoked);
        }

        if from.is_lost() {
            self.handle(id, Event::Lost(from.node_id()));
        }
    }
}

/// Forgets the copies from any previous visit to this gate, and records the one on the granting gate.
fn reset_copies<'a>(
    mesh: &Mesh,
    session: &Session,
    stale: impl Iterator<Item = &'a Arc<Peer>>,
    from: &Arc<Peer>,
) {
    for peer in stale {
        mesh.copied.remove(session.id(), peer.node_id());
    }

    // A previous visit may have left another `Session` under this ID, and `add` would keep it.
    mesh.copied.end(session.id());
    session.add_copy(from);
    mesh.copied.add(session, from.node_id());
}

/// Merges a claimed session's state, and registers its login here.
fn restore(session: &Session, client: &Client, Grant { state, from, .. }: &Grant) {
    // A moved session's login doesn't count as a new login.
    session.set_manual(client.is_manual && client.uid.is_none());
    let changes = session.merge(client, Source::Gate(from.node_id()));
    if !changes.login {
        session.register_login();
    }
    // These belong to the claimed login, which this copy may have ended.
    if session.uid().as_deref() == client.uid.as_deref() {
        session.set_expires_ms(state.expires_ms);
        if client.uid.is_some() && !client.is_bound_by_handler {
            session.note_admitted_user();
        }
    }
    session.restore_proof(state.proof.as_ref(), client.uid.as_deref());
    session.restore_past_rooms(&state.past_rooms);
}

/// Turns this node's copy of the session into the session itself, or creates one if there is no copy.
fn take_copy(
    mesh: &Mesh,
    id: SessionId,
    home: Home,
    abilities: ClientAbilities,
    state: &SessionState,
) -> Session {
    if let Some(known) = mesh.remote_copy(id) {
        if let Home::Gate(gate) = &*known.home() {
            known.set_detour(Some(gate.clone()));
        }
        // Drop the addresses of rooms that have left this node. The previous gate sends current ones.
        with_session_rooms(&known, |rooms| rooms.leave_where(|membership| membership.host().is_some()));
        known.move_home(home, abilities);
        return known;
    }

    let age = Duration::from_millis(state.age_ms);
    let began = Instant::now().checked_sub(age).unwrap_or_else(Instant::now);

    // The client's connection supplies the current address and transport later.
    Session::since(began, SessionSeed { abilities, ..seed(id, home, state.client.as_ref()) })
}
