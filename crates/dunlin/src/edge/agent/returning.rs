//! The agent for a client that reconnects with a session token. It validates the client, and starts a new
//! session if the old one can't be resumed. `resume.rs` covers the existing session's agent.
//!
//! Invariant: every resume, reload and move passes [`Agent::check_identity`]. A client that fails it learns
//! nothing about the session.

use std::sync::Arc;

use dunlin_wire::login::{is_manual, put_manual};
use dunlin_wire::resume::{ResumeOutcome, ResumeReason, ResumeRequest, ResumeResponse};
use dunlin_wire::{ClientAbilities, HandshakeRequest, HandshakeResponse, Millis, ServerSys};

use super::super::resume::{Ending, Token, session_ended};
use super::flood::FloodMeter;
use super::resume::ResumeState;
use super::{Agent, AgentContext};
use crate::context::{Admitted, AppContext, Refusal, Validate};
use crate::edge::ShardHandle;
use crate::session::proof::{Claimant, Fingerprint, Step};
use crate::session::{CloseReason, Occasion, Session};

/// The handshake of a client that wants to resume its session.
#[derive(Debug)]
pub(crate) struct ResumeClaim {
    pub(crate) token: Token,
    pub(crate) request: ResumeRequest,
    pub(super) handshake: HandshakeRequest,
    /// Set when the application's validator has accepted the client.
    pub(super) admitted: Option<Admitted>,
}

impl ResumeClaim {
    pub(crate) fn abilities(&self) -> ClientAbilities {
        ClientAbilities::from(&self.handshake.sys)
    }

    /// Whether the client loaded the token from storage, where another user may have left it.
    pub(crate) const fn is_other_page(&self) -> bool {
        self.request.received.is_none()
    }

    /// Whether the client logs in again even though its session was ended deliberately. That requires an
    /// explicit request from the user, who may be a different one.
    fn starts_over(&self, reason: ResumeReason) -> bool {
        // Without the `manual` field, a page's outdated claim may be an attempt that the page abandoned.
        is_manual(&self.handshake.sys) == Some(true)
            || (self.is_other_page() && reason != ResumeReason::Moved)
    }
}

impl Agent {
    /// Whether the shard has to find the session of this client.
    pub(crate) fn has_claim(&self) -> bool {
        matches!(self.resume_state.as_deref(), Some(ResumeState::Requested(_)))
    }

    pub(crate) fn take_claim(&mut self) -> Option<ResumeClaim> {
        match *self.resume_state.take_if(|state| matches!(**state, ResumeState::Requested(_)))? {
            ResumeState::Requested(claim) => Some(*claim),
            _ => None,
        }
    }

    /// Rebases the agent's timestamps on the clock of the shard that took over its connection.
    ///
    /// A shard's clock stops while the shard is blocked, so two clocks can be far apart. With the old
    /// timestamps, the rate limit would pause the client until this clock caught up.
    pub(crate) fn change_clock(&mut self, now: Millis, app: &AppContext) {
        self.flood = FloodMeter::default();
        self.is_throttled = false;
        self.deadline = now.plus(app.gate.handshake_timeout_ms);
        self.protocol.handle_life(now);
        self.protocol.handle_heartbeat_sent(now);
    }

    /// Extracts the resume request from the handshake. Returns the handshake if the client needs a new
    /// session, or `None` if the shard must first find the session that it wants to resume.
    pub(super) fn take_resume_request(
        &mut self,
        mut handshake: HandshakeRequest,
        ctx: &AgentContext<'_>,
    ) -> Option<HandshakeRequest> {
        if ctx.app().gate.resume.is_none() {
            return Some(handshake);
        }
        let Some(request) = ResumeRequest::take_from(&mut handshake.sys) else { return Some(handshake) };

        // Tells a client that presents a token why it gets a new session instead.
        let returned = match request.token.as_deref().map(Token::parse) {
            // The client has no session yet.
            None => None,
            // The token is malformed.
            Some(None) => Some(session_ended(ResumeReason::Unknown)),
            Some(Some(token)) if !ctx.app().can_find(&token) => {
                Some(session_ended(ctx.app().reason_of_other_process(token.process)))
            }
            Some(Some(token)) => {
                let claim = ResumeClaim { token, request, handshake, admitted: None };
                self.protocol.set_abilities(claim.abilities());
                self.resume_state = Some(Box::new(ResumeState::Requested(Box::new(claim))));
                return None;
            }
        };
        self.resume_state = Some(Box::new(ResumeState::NewSession { request, returned }));
        Some(handshake)
    }

    /// Returns what the client still has to do before it may resume the session.
    pub(crate) fn check_identity(&self, session: &Session, claim: &ResumeClaim, shard: &ShardHandle) -> Step {
        let app = &shard.app;
        let claimant = Claimant {
            fingerprint: Fingerprint::of(session.id(), &claim.handshake, self.upgrade_headers().as_ref()),
            is_other_page: claim.is_other_page(),
            takes_identity: shard.edge.wanted_by(&claim.handshake.sys).takes_identity(),
        };

        let has_passed = claim.admitted.is_some() || app.validator.is_none();
        match session.step_for(claimant, app.proof_policy()) {
            Step::Validate if has_passed && !session.owes_proof() => Step::Resume,
            step => step,
        }
    }

    /// Takes the step for a client that may not resume yet.
    pub(crate) fn prove_identity(
        &mut self,
        step: Step,
        session: Session,
        claim: ResumeClaim,
        ctx: &mut AgentContext<'_>,
    ) {
        let validator = if step == Step::Validate { ctx.app().validator.clone() } else { None };
        match validator {
            // A recheck has overtaken the validation, and needs newer credentials than this connection's.
            Some(_) if claim.admitted.is_some() => self.reject_for_now(ctx),
            Some(validator) => self.validate_resume(validator, session, claim, ctx),
            None => self.start_new_session(claim, ResumeReason::OtherUser.into(), ctx),
        }
    }

    /// Asks the application's validator whether the client may resume the session.
    fn validate_resume(
        &mut self,
        validator: Arc<dyn Validate>,
        session: Session,
        claim: ResumeClaim,
        ctx: &mut AgentContext<'_>,
    ) {
        let request = claim.handshake.clone();
        let headers = self.upgrade_headers();
        let endpoint = self.endpoint(ctx);
        let occasion =
            if claim.is_other_page() { Occasion::OtherPage(endpoint) } else { Occasion::Reconnect(endpoint) };
        let wanted = ctx.edge().wanted_by(&request.sys);

        self.resume_state = Some(Box::new(ResumeState::Validating(Box::new(claim))));
        let validation = async move { session.revalidate(&*validator, request, headers, occasion).await };
        self.start_validation(Box::pin(validation), wanted, ctx);
    }

    /// Takes the claim that the validator just decided on. Returns `None` if the client isn't resuming.
    pub(super) fn take_validated_claim(&mut self) -> Option<Box<ResumeClaim>> {
        match *self.resume_state.take_if(|state| matches!(**state, ResumeState::Validating(_)))? {
            ResumeState::Validating(claim) => Some(claim),
            _ => None,
        }
    }

    /// Resubmits a validated claim, so that the shard looks up the session again.
    pub(super) fn restore_claim(&mut self, mut claim: Box<ResumeClaim>, admitted: Admitted) {
        claim.admitted = Some(admitted);
        self.resume_state = Some(Box::new(ResumeState::Requested(claim)));
    }

    /// Starts a new session for a client that asked for another user's session.
    pub(super) fn start_for_other_user(&mut self, mut claim: ResumeClaim, ctx: &mut AgentContext<'_>) {
        // The client's connection count refers to the previous user.
        put_manual(&mut claim.handshake.sys, true);
        self.start_new_session(claim, ResumeReason::OtherUser.into(), ctx);
    }

    /// Tells the client to retry, because its session is moving or its shard is blocked.
    pub(crate) fn reject_for_now(&mut self, ctx: &mut AgentContext<'_>) {
        let rejection = Refusal::new(503, "the session is moving or its node is busy; try again later");
        self.reject(&rejection, &CloseReason::Refused { code: 503 }, ctx);
    }

    /// Starts a new session for a client that can't resume. Rejects it if its session ended permanently.
    pub(crate) fn start_new_session(
        &mut self,
        claim: ResumeClaim,
        ending: Ending,
        ctx: &mut AgentContext<'_>,
    ) {
        let mut returned = session_ended(ending.reason);
        if returned.outcome == ResumeOutcome::Ended && claim.starts_over(ending.reason) {
            returned = session_ended(ResumeReason::Unknown);
        }
        if returned.outcome != ResumeOutcome::Ended {
            let ResumeClaim { request, handshake, .. } = claim;
            self.resume_state = Some(Box::new(ResumeState::NewSession { request, returned: Some(returned) }));
            return self.begin_session(handshake, ctx);
        }

        ctx.app().stats.resumes_refused.add(1);
        let mut reply = ResumeResponse::default();
        reply.returned = Some(returned);
        reply.kick = ending.into_kick();
        let mut sys = ServerSys::default();
        reply.put_into(&mut sys);

        let message = Some("the session was ended".to_owned());
        let response =
            HandshakeResponse { code: HandshakeResponse::CODE_GONE, message, sys: Some(sys), user: None };
        let mut body = Vec::new();
        response.encode(&mut body);
        self.write_handshake(body.into(), ctx);
        self.close(&CloseReason::ByServer, ctx);
    }
}
