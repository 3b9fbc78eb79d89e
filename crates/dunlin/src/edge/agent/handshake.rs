//! The handshake: the client sends its version and capabilities, the application's validator may reject it,
//! and the server responds with its settings.

use std::sync::Arc;
use std::task::Poll;

use dunlin_wire::{ClientAbilities, ClientKind, HandshakeRequest, HandshakeResponse, PacketKind};

use super::super::pending::RunResult;
use super::output::begin_frame;
use super::{Agent, AgentContext, ConnState, Output};
use crate::context::{Admitted, Refusal, UpgradeHeaders, Validate, Verdict};
use crate::edge::Wanted;
use crate::error::Error;
use crate::service::{BoxFuture, Started};
use crate::session::proof::Fingerprint;
use crate::session::{CloseReason, Endpoint, Home, Session, SessionSeed, Transport};

impl Agent {
    #[cold]
    pub(super) fn handle_handshake(&mut self, body: &[u8], ctx: &mut AgentContext<'_>) {
        let request = match HandshakeRequest::parse(body) {
            Ok(request) => request,
            Err(error) => {
                let reason = CloseReason::Protocol { fault: error.to_string() };
                return self.reject(&Refusal::new(500, "the handshake is not JSON"), &reason, ctx);
            }
        };
        if let Some(request) = self.take_resume_request(request, ctx) {
            self.begin_session(request, ctx);
        }
    }

    /// Starts a new session, if the application's validator accepts the client.
    pub(super) fn begin_session(&mut self, request: HandshakeRequest, ctx: &mut AgentContext<'_>) {
        ctx.edge().api_versions.count_handshake(&request.sys);
        let session =
            self.new_session(ClientAbilities::from(&request.sys), ClientKind::of(&request.sys), ctx);
        if ctx.app().logins.is_some() {
            self.note_client(&session, &request.sys);
        }
        match ctx.app().validator.clone() {
            None => {
                let wanted = ctx.edge().wanted_by(&request.sys);
                self.admit(Admitted::default(), wanted, ctx);
            }
            Some(validator) => self.validate(validator, session, request, ctx),
        }
    }

    pub(super) fn new_session(
        &mut self,
        abilities: ClientAbilities,
        kind: ClientKind,
        ctx: &AgentContext<'_>,
    ) -> Session {
        self.protocol.set_abilities(abilities);
        let Endpoint { remote_addr, transport } = self.endpoint(ctx);
        let id = ctx.app().session_ids.next();
        let home = Home::Shard { shard: ctx.shard.clone(), slot: ctx.key };
        let seed = SessionSeed { id, home, remote_addr, alias: None, transport, abilities, kind };
        self.session.insert(Session::new(seed)).clone()
    }

    /// Returns the client's address and transport.
    pub(super) fn endpoint(&self, ctx: &AgentContext<'_>) -> Endpoint {
        let transport =
            if self.state == ConnState::WebSocket { Transport::WebSocket } else { Transport::Tcp };
        Endpoint { remote_addr: ctx.peer(), transport }
    }

    /// Starts the application's validator for a new session.
    pub(super) fn validate(
        &mut self,
        validator: Arc<dyn Validate>,
        session: Session,
        request: HandshakeRequest,
        ctx: &mut AgentContext<'_>,
    ) {
        let wanted = ctx.edge().wanted_by(&request.sys);
        let headers = self.upgrade_headers();
        let attempt = ctx.app().begin_attempt(Fingerprint::of(session.id(), &request, headers.as_ref()));

        // Call the validator inside the future, so that a panic is caught where the future is polled.
        let validation = async move {
            // After a timeout, only tokens are rejected. The validators decide on other credentials.
            session.app().catch_up_on_revocations().await.ok();
            if let Some(headers) = headers {
                session.set(headers);
            }
            let admission =
                session.record_grants(async { validator.validate(session.clone(), request).await }).await;
            session.take::<UpgradeHeaders>();
            match admission {
                Ok(admitted) => session.accept_first_proof(attempt).map(|()| admitted).into(),
                Err(rejection) => Verdict::Rejected(rejection),
            }
        };
        self.start_validation(Box::pin(validation), wanted, ctx);
    }

    pub(super) fn start_validation(
        &mut self,
        validation: BoxFuture<'static, Verdict>,
        wanted: Wanted,
        ctx: &mut AgentContext<'_>,
    ) {
        let started = Started::polled(validation);
        if let Poll::Ready(outcome) = ctx.user.validators.submit(ctx.key, || wanted.clone(), started) {
            self.handle_validated(outcome, wanted, ctx);
        }
    }

    /// Handles the validator's decision. `wanted` is what the client's handshake asked for.
    pub(crate) fn handle_validated(
        &mut self,
        outcome: RunResult<Verdict>,
        wanted: Wanted,
        ctx: &mut AgentContext<'_>,
    ) {
        if self.is_closing() {
            return;
        }

        let stats = &ctx.app().stats;
        let rejection = match outcome {
            RunResult::Returned(Verdict::Admitted(admitted)) => {
                return match self.take_validated_claim() {
                    Some(claim) => self.restore_claim(claim, admitted),
                    None => self.admit(admitted, wanted, ctx),
                };
            }
            RunResult::Returned(Verdict::OtherUser) => {
                let Some(claim) = self.take_validated_claim() else { return };
                return self.start_for_other_user(*claim, ctx);
            }
            RunResult::Returned(Verdict::Rejected(rejection)) => rejection,
            RunResult::Panicked => {
                stats.panics.add(1);
                Refusal::new(500, "internal error")
            }
            RunResult::TimedOut => {
                stats.timeouts.add(1);
                Refusal::new(504, "timed out")
            }
            RunResult::Overloaded => {
                stats.overloads.add(1);
                Refusal::new(503, "the node is overloaded; try again later")
            }
        };

        self.reject(&rejection, &CloseReason::Refused { code: rejection.code() }, ctx);
    }

    fn admit(&mut self, admitted: Admitted, wanted: Wanted, ctx: &mut AgentContext<'_>) {
        if self.entered.is_some() {
            return self.admit_adapter(ctx);
        }
        let Some(session) = self.session.clone() else { return };
        let resume = self.grant_resume(ctx);
        session.note_admitted_user();
        session.keep_upgrade_headers(self.take_upgrade_headers());
        // The client can't have sent a call before a validator's logout.
        if let Some(count) = session.unconfirmed_logout() {
            session.confirm_logouts(count);
        }
        session.set_login_notices(&wanted);
        session.repeat_expiry();
        ctx.edge().api_versions.add_client(&mut self.api_label, wanted.api_version());
        let body = ctx.shard.welcome(&session, wanted, admitted.into_user(), resume);
        self.protocol.accept(ctx.now);
        self.write_handshake(body, ctx);
    }

    /// Sends the rejection and closes the connection.
    pub(super) fn reject(&mut self, rejection: &Refusal, reason: &CloseReason, ctx: &mut AgentContext<'_>) {
        if self.entered.is_some() {
            let mut error = Error::new(rejection.code().into(), rejection.message().to_owned());
            if let Some(details) = rejection.user() {
                error = error.with_details(details);
            }
            return self.reject_adapter(error, ctx);
        }

        ctx.app().stats.handshakes_refused.add(1);
        ctx.app().client_log.rejected_login(rejection, ctx.peer());

        let is_pitaya = self.session.as_ref().is_some_and(Session::is_pitaya);
        // pitaya uses 400 where pomelo uses 500.
        let code = if is_pitaya && rejection.code() == 500 { 400 } else { rejection.code() };
        let response = HandshakeResponse {
            code,
            message: Some(rejection.message().to_owned()),
            user: rejection.user().cloned(),
            sys: if is_pitaya { Some(Default::default()) } else { None },
        };

        let mut body = Vec::with_capacity(64);
        response.encode(&mut body);
        self.write_handshake(body.into(), ctx);
        self.close(reason, ctx);
    }

    pub(super) fn write_handshake(&self, body: Output, ctx: &mut AgentContext<'_>) {
        if let Ok(header) = dunlin_wire::packet_header(PacketKind::Handshake, body.len()) {
            begin_frame(self.state, header.len() + body.len(), ctx.out);
            ctx.out.bytes.extend_from_slice(&header);
            ctx.out.append(body);
        } else {
            tracing::error!(
                bytes = body.len(),
                "cannot complete a handshake: the response exceeds the packet size limit"
            );
        }
    }
}
