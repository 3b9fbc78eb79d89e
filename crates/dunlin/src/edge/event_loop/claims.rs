//! The shard's side of a session handover: claims the session of a client that arrives from another gate, and
//! responds to other gates' claims.

use std::task::{Context, Poll};

use dunlin_ids::NodeId;
use dunlin_wire::Millis;
use dunlin_wire::resume::ResumeReason;

use super::super::SlotKey;
use super::super::agent::{Agent, ResumeClaim};
use super::super::net::Net;
use super::super::pending::{Completed, RunResult};
use super::super::resume::Denied;
use super::EventLoop;
use super::table::Slot;
use crate::edge::{Arrival, ClaimDecision, ClaimOutcome, ClaimResponse, GateClaim, SessionGate};
use crate::service::Started;

impl<N: Net> EventLoop<N> {
    /// Finds the gate that owns a reconnecting client's session. Returns the claim if it's this gate.
    pub(super) fn find_gate(
        &mut self,
        key: SlotKey,
        mut claim: ResumeClaim,
        now: Millis,
    ) -> Option<ResumeClaim> {
        let Some(cluster) = self.shard.app.gate_cluster.get() else { return Some(claim) };
        match cluster.find_session(&mut claim.token) {
            SessionGate::Own => return Some(claim),
            SessionGate::Other(gate) => self.claim_from(gate, key, claim, now),
            SessionGate::Changing => self.run_agent(key, now, |agent, ctx| agent.reject_for_now(ctx)),
        }
        None
    }

    /// Takes back a session that another gate claimed, if the client reconnected here instead. Returns the
    /// claim if the session is here.
    pub(super) fn take_back(&mut self, key: SlotKey, claim: ResumeClaim, now: Millis) -> Option<ResumeClaim> {
        if self.shard.app.gate_cluster.get().is_none() {
            return Some(claim);
        }

        let token = claim.token;
        let Some(owner) = self.table.owner_of(&token) else {
            return Some(claim);
        };
        let is_valid = owner.agent.opens_with(&token.secret);
        let is_frozen = owner.agent.is_frozen();

        if is_valid {
            return if is_frozen { self.reclaim(key, claim, now) } else { Some(claim) };
        }

        // The token may be from the gate that the session is moving to.
        if is_frozen || owner.agent.has_left() {
            self.run_agent(key, now, |agent, ctx| agent.reject_for_now(ctx));
            return None;
        }

        // The caller rejects an invalid token of this gate.
        if token.process == self.shard.app.process_id() {
            return Some(claim);
        }

        // The gate that issued the token has taken over the session in the meantime.
        self.claim_from(NodeId(token.process), key, claim, now);
        None
    }

    /// Thaws a frozen session and returns the claim, or asks the client to retry if it's too early or late.
    fn reclaim(&mut self, key: SlotKey, claim: ResumeClaim, now: Millis) -> Option<ResumeClaim> {
        let Some(cluster) = self.shard.app.gate_cluster.get() else { return Some(claim) };
        let Some(waiting) = cluster.reclaim(claim.token.session, &claim.request) else {
            self.run_agent(key, now, |agent, ctx| agent.reject_for_now(ctx));
            return None;
        };

        self.run_agent(claim.token.slot, now, |agent, ctx| agent.thaw(waiting, ctx));
        Some(claim)
    }

    fn claim_from(&mut self, gate: NodeId, key: SlotKey, claim: ResumeClaim, now: Millis) {
        let Some(cluster) = self.shard.app.gate_cluster.get() else { return };
        let started = Started::polled(cluster.clone().claim(gate, &claim));

        // `submit` takes the claim only if it has to wait. `take_claimed` then continues with it.
        let mut claim = Some(claim);
        if let Poll::Ready(outcome) = self.user.claims.submit(key, || claim.take(), started) {
            self.handle_claimed(Completed { key, label: claim, outcome }, now);
        }
    }

    /// Handles the next completed claim. Returns whether there was one.
    pub(super) fn take_claimed(&mut self, cx: &mut Context<'_>, now: Millis) -> bool {
        let Some(done) = self.user.claims.poll_completed(cx) else { return false };
        self.handle_claimed(done, now);
        true
    }

    fn handle_claimed(&mut self, done: Completed<ClaimOutcome, Option<ResumeClaim>>, now: Millis) {
        let Completed { key, label, outcome } = done;
        let Some(mut claim) = label else { return };

        let ending = match outcome {
            RunResult::Returned(ClaimOutcome::Granted(arrival)) => {
                // Install the session even if the client has gone, because the other gate has given it up.
                claim.token.slot = self.receive_session(*arrival, now);
                return self.resume_claim(key, claim, now);
            }
            _ if !self.awaits_response(key) => return,
            RunResult::Returned(ClaimOutcome::Busy) => {
                return self.run_agent(key, now, |agent, ctx| agent.reject_for_now(ctx));
            }
            RunResult::Returned(ClaimOutcome::Rejected(ending)) => ending,
            RunResult::Panicked | RunResult::TimedOut | RunResult::Overloaded => {
                ResumeReason::GateLost.into()
            }
        };

        self.run_agent(key, now, |agent, ctx| agent.start_new_session(claim, ending, ctx));
    }

    /// Creates an agent for a session from another gate. It waits for the client to connect.
    pub(super) fn receive_session(&mut self, arrival: Arrival, now: Millis) -> SlotKey {
        let owner = self.table.insert(Slot::without_conn(Agent::new(now, &self.shard.app)));
        self.run_agent(owner, now, |agent, ctx| agent.arrive(arrival, ctx));
        // If a shutdown began during the claim, the session has to move on again.
        self.drain_connection(owner, now);
        owner
    }

    /// Grants, redirects or rejects another gate's claim.
    pub(super) fn respond_to_claim(&mut self, claim: GateClaim, now: Millis) {
        let token = claim.token;
        let is_stopping = self.drain.is_some();
        let Some(cluster) = self.shard.app.gate_cluster.get().cloned() else { return };
        let is_other_page = claim.is_other_page();

        if let Some(ending) = self.ending_of(&token, is_other_page, now) {
            return claim.responder.reject(ending);
        }
        let Some(owner) = self.table.owner_of(&token) else {
            return claim.responder.reject(ResumeReason::Unknown);
        };
        if let Some(gate) = cluster.gate_for(token.session, owner.agent.opens_with(&token.secret)) {
            return claim.responder.send(ClaimResponse::Moved(gate));
        }

        match owner.agent.check_claim(&claim, is_stopping) {
            Ok(()) => {}
            Err(Denied::Moved) => return claim.responder.reject(ResumeReason::Moved),
            Err(Denied::Over(reason)) => {
                // The client will start a new session and never ask for this one again.
                self.run_agent(token.slot, now, |agent, ctx| agent.end_detached(reason, is_other_page, ctx));
                return claim.responder.reject(reason);
            }
        }

        let Some(session) = owner.agent.session().cloned() else { return };
        match cluster.decide_claim(&claim, &session, &self.shard) {
            ClaimDecision::Busy => claim.responder.send(ClaimResponse::Busy),
            ClaimDecision::Moved(gate) => claim.responder.send(ClaimResponse::Moved(gate)),
            ClaimDecision::Granted { epoch, waiting } => {
                // The other gate may still reject a new page. The client connected here can then resume.
                let is_final = !is_other_page || self.shard.app.validator.is_none();
                self.release_conn(token.slot, is_final, now);
                self.run_agent(token.slot, now, |agent, ctx| {
                    // The session may still be frozen for a previous claim, which this one has revoked.
                    agent.thaw(waiting, ctx);
                    agent.hand_over(claim, epoch, ctx);
                });
            }
        }
    }
}
