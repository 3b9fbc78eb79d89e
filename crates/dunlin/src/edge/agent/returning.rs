//! The agent of a client that returns with the token of a session: it has the client validated, and starts a new session if the client cannot have the
//! one that it asks for. The agent of that session continues in `resume.rs`.
//!
//! Invariant: a page that was loaded again gets a session only if the validators admit the user of that session; otherwise it learns nothing of it.
//! `Resume::trust_reloads` turns that off.

use std::sync::Arc;

use dunlin_wire::login::{is_manual, put_manual};
use dunlin_wire::resume::{ResumeAnswer, ResumeOutcome, ResumeReason, ResumeRequest};
use dunlin_wire::{ClientAbilities, HandshakeRequest, HandshakeResponse, Millis, ServerSys};

use super::super::resume::{Ending, Token, session_ended};
use super::flood::FloodMeter;
use super::resume::ResumeState;
use super::{Agent, AgentContext};
use crate::context::{Admitted, AppContext, Refusal, Validate};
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
    /// Capabilities of the client.
    pub(crate) fn abilities(&self) -> ClientAbilities {
        ClientAbilities::from(&self.handshake.sys)
    }

    /// The validator that has to accept the client first; `None` if the token is enough, or the validator has
    /// accepted it already.
    pub(crate) fn validator(&self, app: &AppContext) -> Option<Arc<dyn Validate>> {
        let is_wanted = app.gate.resume.is_some_and(|limits| limits.validates(self.is_other_page()));
        app.validator.clone().filter(|_| is_wanted && self.admitted.is_none())
    }

    /// Whether the client has found the token in a store, perhaps left there by another user.
    pub(crate) const fn is_other_page(&self) -> bool {
        self.request.received.is_none()
    }

    /// Whether the client logs in anew although the session was ended on purpose: its user has asked for that, and may be another one.
    fn starts_over(&self, reason: ResumeReason) -> bool {
        // Without the field `manual`, an outdated claim of a page may be an attempt that the page has given up.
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

    /// Restarts the agent's times on the clock of the shard that has taken its connection.
    ///
    /// A shard's clock stands still while it is blocked, so the clocks of two shards can be far apart. With the
    /// other shard's times, the rate limit would pause the client until this clock has caught up.
    pub(crate) fn change_clock(&mut self, now: Millis, app: &AppContext) {
        (self.flood, self.is_paused) = (FloodMeter::default(), false);
        self.deadline = now.plus(app.gate.handshake_timeout_ms);
        self.protocol.handle_life(now);
        self.protocol.handle_heartbeat_sent(now);
    }

    /// Reads from the handshake whether the client can resume sessions. Returns the handshake of a client
    /// that gets a new session. One that wants to resume a session waits for the shard.
    pub(super) fn take_resume_request(
        &mut self,
        mut handshake: HandshakeRequest,
        ctx: &AgentContext<'_>,
    ) -> Option<HandshakeRequest> {
        if ctx.app().gate.resume.is_none() {
            return Some(handshake);
        }
        let Some(request) = ResumeRequest::take_from(&mut handshake.sys) else { return Some(handshake) };
        let returned = match request.token.as_deref().map(Token::parse) {
            None => None,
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

    /// Asks the application's validator whether the client may resume the session.
    pub(crate) fn validate_resume(
        &mut self,
        validator: Arc<dyn Validate>,
        session: Session,
        claim: ResumeClaim,
        ctx: &mut AgentContext<'_>,
    ) {
        let (request, headers, endpoint) =
            (claim.handshake.clone(), self.upgrade_headers(), self.endpoint(ctx));
        let occasion =
            if claim.is_other_page() { Occasion::OtherPage(endpoint) } else { Occasion::Reconnect(endpoint) };
        let wanted = ctx.app().wanted_by(&request.sys);
        self.resume_state = Some(Box::new(ResumeState::Validating(Box::new(claim))));
        let validation = async move { session.validate_again(&*validator, request, headers, occasion).await };
        self.start_validation(Box::pin(validation), wanted, ctx);
    }

    /// The claim on which the validator has decided; `None` if the client has asked for no session.
    pub(super) fn take_validated_claim(&mut self) -> Option<Box<ResumeClaim>> {
        match *self.resume_state.take_if(|state| matches!(**state, ResumeState::Validating(_)))? {
            ResumeState::Validating(claim) => Some(claim),
            _ => None,
        }
    }

    /// The validator has accepted the client, so the shard has to find its session again.
    pub(super) fn restore_claim(&mut self, mut claim: Box<ResumeClaim>, admitted: Admitted) {
        claim.admitted = Some(admitted);
        self.resume_state = Some(Box::new(ResumeState::Requested(claim)));
    }

    /// The client is not the user of the session that it has asked for. That session stays as it is.
    pub(super) fn start_for_other_user(&mut self, ctx: &mut AgentContext<'_>) {
        let Some(mut claim) = self.take_validated_claim() else { return };
        // The connections that the client has counted were those of the previous user.
        put_manual(&mut claim.handshake.sys, true);
        self.start_new_session(*claim, ResumeReason::OtherUser.into(), ctx);
    }

    /// The session is moving or its shard is blocked, so the client has to try again.
    pub(crate) fn refuse_for_now(&mut self, ctx: &mut AgentContext<'_>) {
        self.refuse(&Refusal::new(503, "try again later"), &CloseReason::Refused { code: 503 }, ctx);
    }

    /// The client cannot resume the session it asked for. It gets a new one, or is refused if the session has
    /// ended for good.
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
        let mut answer = ResumeAnswer::default();
        (answer.returned, answer.kick) = (Some(returned), ending.into_kick());
        let mut sys = ServerSys::default();
        answer.put_into(&mut sys);
        let message = Some("the session was ended".to_owned());
        let response =
            HandshakeResponse { code: HandshakeResponse::CODE_GONE, message, sys: Some(sys), user: None };
        let mut body = Vec::new();
        response.encode(&mut body);
        self.write_handshake(body.into(), ctx);
        self.close(&CloseReason::ByServer, ctx);
    }
}
