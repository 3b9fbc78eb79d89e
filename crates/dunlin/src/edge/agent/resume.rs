//! The agent's side of session resumption: detaches the session when the connection is lost, and reattaches
//! it to the client's next connection.
//!
//! The state machine is in `edge/resume/`. A reconnecting client starts with its own agent, which reads the
//! handshake (`returning.rs`). The shard then finds the session, and the session's agent adopts the
//! connection (`edge/event_loop/resume.rs`).
//!
//! Invariants: while the session is detached, nothing is written and its calls keep running; queued output is
//! sent only after the client has acknowledged the handshake.

use std::time::Duration;

use dunlin_wire::login::is_manual;
use dunlin_wire::resume::{ResumeReason, ResumeRequest, ResumeResponse, Returned, client_of};
use dunlin_wire::{ClientSys, KickReason, Millis, Packet, PacketDecoder, PacketKind};

use super::super::resume::{Denied, Ending, Loss, Resumable, Secret, TAKEN_OVER, Token, Tombstone};
use super::output::write_framed;
use super::{Agent, AgentContext, ConnState, ResumeClaim};
use crate::context::{Admitted, AppContext, ResumeLimits, Resumed};
use crate::session::{ClientId, CloseReason, Session, SessionChange};

/// How soon a client must acknowledge packets. The gate buffers them for this long, which is about 40 packets
/// for an active player. A shorter interval would cost more reads.
const ACK_MS: u64 = 2_000;

/// A resumable client's state. Claims are boxed because they are large and much rarer than sessions.
#[derive(Debug)]
pub(super) enum ResumeState {
    /// The client wants to resume a session, which the shard has to find.
    Requested(Box<ResumeClaim>),
    /// The application's validator decides whether the client may resume the session.
    Validating(Box<ResumeClaim>),
    /// The client starts a new session if it's admitted. `returned` says why it can't resume its previous
    /// one.
    NewSession { request: ResumeRequest, returned: Option<Returned> },
    /// The client has a session that it can resume.
    Active(Resumable),
    /// Another gate has claimed the session but not yet confirmed the handover.
    Frozen(Box<super::handover::Frozen>),
    /// The session has moved to another gate.
    Left(super::handover::Left),
}

/// A granted claim, which lets the client resume its session.
pub(crate) struct ResumeGrant {
    pub(crate) claim: ResumeClaim,
    /// The secret for the client's next token.
    pub(crate) secret: Secret,
    /// The resume result to send to the client.
    pub(crate) returned: Returned,
}

impl Agent {
    pub(super) fn resumable(&mut self) -> Option<&mut Resumable> {
        match self.resume_state.as_deref_mut() {
            Some(ResumeState::Active(resumable)) => Some(resumable),
            Some(ResumeState::Frozen(frozen)) => Some(&mut frozen.resumable),
            _ => None,
        }
    }

    /// Whether output must wait, because the client is disconnected or hasn't acknowledged its new handshake.
    pub(crate) fn is_output_paused(&self) -> bool {
        self.resume_state.is_some() && self.is_opened && !self.protocol.is_working() && !self.is_closing()
    }

    /// Whether the session is waiting for its client or its last calls, so the connection can be dropped.
    pub(crate) fn is_detached(&self) -> bool {
        matches!(self.state, ConnState::Detached | ConnState::Leaving)
    }

    /// Records which client object opened the connection and how many it has opened, so that an automatic
    /// reconnect can't take back a login.
    pub(super) fn note_client(&self, session: &Session, sys: &ClientSys) {
        let client = match self.resume_state.as_deref() {
            Some(ResumeState::NewSession { request, .. }) => Some((request.client, request.connection)),
            _ => client_of(sys),
        };
        if let Some((client, connection)) = client {
            let connection = u32::try_from(connection).unwrap_or(u32::MAX);
            session.set_client_id(ClientId { client, connection });
            session.set_manual(is_manual(sys).unwrap_or(connection <= 1));
        }
    }

    /// Makes the new session resumable, if the client supports it. Returns the handshake's resume section.
    pub(super) fn grant_resume(&mut self, ctx: &AgentContext<'_>) -> Option<ResumeResponse> {
        let ResumeState::NewSession { request, returned } = *self.resume_state.take()? else { return None };
        let secret = ctx.app().tokens.secret()?;
        self.resume_state = Some(Box::new(ResumeState::Active(Resumable::new(&request, secret))));
        self.session.as_ref()?.make_resumable();
        if returned.is_some() {
            ctx.app().stats.sessions_not_resumed.add(1);
        }
        self.resume_response(secret, returned, ctx)
    }

    fn resume_response(
        &self,
        secret: Secret,
        returned: Option<Returned>,
        ctx: &AgentContext<'_>,
    ) -> Option<ResumeResponse> {
        let mut response = ResumeResponse::default();
        response.token = self.token(secret, ctx)?.encode();
        response.grace_ms = ctx.app().gate.resume.as_ref()?.grace_ms;
        response.ack_ms = ACK_MS;
        response.returned = returned;
        response.url.clone_from(&ctx.app().gate.resume_url);
        response.gate = ctx.app().room_cluster.get().map(|cluster| cluster.node().to_string());
        Some(response)
    }

    /// Builds the token that locates this agent.
    pub(super) fn token(&self, secret: Secret, ctx: &AgentContext<'_>) -> Option<Token> {
        let session = self.session.as_ref()?.id();
        let shard = u16::try_from(ctx.shard.index).ok()?;
        Some(Token { process: ctx.app().process_id(), session, shard, slot: ctx.key, secret })
    }

    /// Returns this agent's session, if the claim's token is valid for it.
    pub(crate) fn session_for_claim(&mut self, claim: &ResumeClaim) -> Option<Session> {
        if !self.resumable()?.opens_with(&claim.token.secret) {
            return None;
        }
        self.session.clone()
    }

    /// Returns the kick that is about to end the session, if the secret is valid.
    pub(crate) fn pending_kick(&mut self, secret: &Secret) -> Option<Ending> {
        if !self.resumable()?.opens_with(secret) {
            return None;
        }
        let ending = Ending::of(&self.session.as_ref()?.close_reason()?)?;
        if matches!(ending.reason, ResumeReason::Kicked | ResumeReason::Replaced) {
            Some(ending)
        } else {
            None
        }
    }

    /// Grants or denies a claim to this agent's session.
    pub(crate) fn handle_reconnect(
        &mut self,
        claim: &ResumeClaim,
        secret: Secret,
    ) -> Result<Returned, Denied> {
        let abilities = claim.abilities();
        let Some(session) = self.session.clone() else { return Err(Denied::Over(ResumeReason::Unknown)) };
        let has_changed = abilities != session.abilities();
        if session.is_closed() {
            return Err(Denied::Over(ResumeReason::Unknown));
        }
        let Some(resumable) = self.resumable() else { return Err(Denied::Over(ResumeReason::Unknown)) };
        if !resumable.opens_with(&claim.token.secret) {
            return Err(Denied::Moved);
        }
        if has_changed {
            return Err(Denied::Over(ResumeReason::Changed));
        }

        let dropped = session.dropped_while_away();
        resumable.handle_reconnect(&claim.request, &claim.token.secret, secret, dropped)
    }

    /// Attaches the session to `newcomer`'s connection, and responds to the client's handshake.
    pub(crate) fn adopt_connection(
        &mut self,
        mut newcomer: Self,
        grant: &ResumeGrant,
        ctx: &mut AgentContext<'_>,
    ) {
        let ResumeGrant { claim, secret, returned } = grant;
        if let Some(number) = self.resumable().and_then(|resumable| resumable.detached_as.take()) {
            ctx.detached.remove(number);
        }

        self.drop_input();
        let headers = newcomer.take_upgrade_headers();
        self.adopt_input(newcomer.backlog);

        self.protocol = newcomer.protocol;
        self.packets = newcomer.packets;
        self.frames = newcomer.frames;
        self.state = newcomer.state;
        self.flood = newcomer.flood;
        self.is_throttled = newcomer.is_throttled;
        self.heartbeat_replies = 0;
        self.is_close_pending = false;
        self.drain_phase = newcomer.drain_phase;
        self.deadline = ctx.now.plus(ctx.app().gate.handshake_timeout_ms);
        ctx.wake_by(self.deadline);

        let Some(session) = self.session.clone() else { return };
        session.move_to(self.endpoint(ctx));
        session.keep_upgrade_headers(headers);
        if ctx.app().logins.is_some() && is_manual(&claim.handshake.sys) == Some(true) {
            session.set_manual(true);
        }

        let response = self.resume_response(*secret, Some(*returned), ctx);
        let wanted = ctx.edge().wanted_by(&claim.handshake.sys);
        session.set_login_notices(&wanted);
        let user = claim.admitted.clone().and_then(Admitted::into_user);
        ctx.edge().api_versions.add_client(&mut self.api_label, wanted.api_version());
        let body = ctx.shard.welcome(&session, wanted, user, response);
        self.protocol.accept(ctx.now);
        self.write_handshake(body, ctx);
    }

    /// Completes a resume once the client acknowledges the handshake: replays missed packets before any
    /// queued output.
    pub(super) fn handle_resumed(&mut self, ctx: &mut AgentContext<'_>) {
        self.stop_counting_absence(ctx);
        let now = ctx.now;
        let Some(back) = self.resumable().and_then(|resumable| resumable.handle_established(now)) else {
            return;
        };

        let state = self.state;
        if let Some(resumable) = self.resumable() {
            for packet in resumable.replay() {
                write_framed(state, packet, ctx.out);
            }
            if resumable.take_reload() {
                self.forget_page();
            }
        }

        ctx.is_blocked = false;
        let Some(session) = &self.session else { return };
        session.raise_dirty();
        session.repeat_expiry();
        // Rooms must resend their time even if this gate never noticed the disconnect.
        session.announce(SessionChange::Detached(false));
        session.report_resume();

        let Returned { lost, replayed, reason, .. } = back.returned;
        ctx.app().stats.sessions_resumed.add(1);
        ctx.app().stats.pushes_lost.add(lost);
        let is_reloaded = reason == Some(ResumeReason::Reloaded);
        let away = back.away_ms.map(Duration::from_millis);
        ctx.app().hooks.resumed(session, &Resumed { lost, replayed, is_reloaded, away });
    }

    /// Drops the responses for a page that was reloaded, because the new page reuses its request IDs.
    fn forget_page(&mut self) {
        if let Some(session) = &self.session {
            session.drop_responses();
            session.leave_built_in_rooms();
        }
        if let Some(running) = self.running_calls() {
            running.discard_responses();
        }
        self.discard_queued_responses();
    }

    /// Returns the client's page number, which distinguishes requests before and after a reload.
    pub(super) fn page(&self) -> u16 {
        match self.resume_state.as_deref() {
            Some(ResumeState::Active(resumable)) => resumable.page(),
            Some(ResumeState::Frozen(frozen)) => frozen.resumable.page(),
            Some(ResumeState::Left(left)) => left.page,
            _ => 0,
        }
    }

    /// Detaches the session from a connection that was lost for `reason`. Returns `false` if the session must
    /// end with its connection.
    pub(super) fn detach(&mut self, reason: &CloseReason, ctx: &mut AgentContext<'_>) -> bool {
        let can_detach = self.is_opened && self.drain_phase.keeps_session();
        let Some(session) = self.session.clone() else { return false };
        if session.is_closed() {
            return false;
        }
        let Some(ResumeLimits { grace_ms, .. }) = ctx.shard.app.gate.resume else { return false };
        let Some(loss) = Loss::of(reason) else { return false };
        if !can_detach || self.resumable().is_none() {
            return false;
        }
        if self.state == ConnState::Detached {
            return true;
        }
        if *reason == CloseReason::TooSlow {
            self.report_slow_client(ctx);
        }

        self.state = ConnState::Detached;
        ctx.edge().api_versions.remove_client(&mut self.api_label);
        self.protocol.reject();
        self.packets = PacketDecoder::new();
        self.frames = dunlin_wire::ws::WsDecoder::new();
        self.is_throttled = false;
        self.is_close_pending = false;
        // The client resends whatever we haven't decoded.
        self.drop_input();

        let Some(resumable) = self.resumable() else { return false };
        resumable.detached_as = Some(ctx.detached.insert(ctx.key));
        let is_new = resumable.handle_loss(ctx.now, grace_ms, loss);
        ctx.wake_by(resumable.grace_ends_at());
        if is_new {
            let len = session.begin_absence() + resumable.absent_len();
            ctx.shard.detached_bytes.change(0, len);
            ctx.app().stats.absences_begun.add(1);
            session.announce(SessionChange::Detached(true));
            ctx.app().hooks.detached(&session);
        }
        true
    }

    /// Closes a detached session's connection, and ends the session too if `reason` requires it.
    pub(super) fn close_detached(
        &mut self,
        reason: &CloseReason,
        was_websocket: bool,
        ctx: &mut AgentContext<'_>,
    ) {
        if was_websocket {
            return dunlin_wire::ws::encode_close(&mut ctx.out.bytes, 1001, &reason.to_string(), None);
        }
        if Loss::of(reason).is_none() || self.session.as_ref().is_some_and(Session::is_closed) {
            self.end_session(reason, ctx);
            self.state = ConnState::Closed;
        }
    }

    /// Ends a detached session after its grace period. Returns the time of the next tick.
    pub(super) fn check_grace_period(&mut self, ctx: &mut AgentContext<'_>) -> Millis {
        let Some(until) = self.resumable().map(|resumable| resumable.grace_ends_at()) else {
            return Millis::MAX;
        };
        if ctx.now >= until {
            self.note_client_left();
            self.end_detached(ResumeReason::Expired, false, ctx);
        }
        until
    }

    /// Ends a session whose client didn't reconnect, or isn't allowed to. `is_taken_over` means that another
    /// page tried to resume it and failed.
    pub(crate) fn end_detached(
        &mut self,
        reason: ResumeReason,
        is_taken_over: bool,
        ctx: &mut AgentContext<'_>,
    ) {
        let loss = self.resumable().and_then(|resumable| resumable.absence()).unwrap_or(Loss::Closed);
        let tombstone = self.resumable().map(|resumable| resumable.tombstone(reason.into(), is_taken_over));
        self.leave_tombstone(tombstone, ctx);
        self.end_session(&loss.into(), ctx);
        self.state = ConnState::Closed;
    }

    /// Ends a session whose client has already started a new one, if `secret` is valid. Otherwise, calls that
    /// are queued or still in the socket would run after the new session's calls.
    pub(crate) fn end_abandoned(&mut self, secret: &Secret, ctx: &mut AgentContext<'_>) {
        // A session that another gate has claimed may be in use there.
        if let Some(ResumeState::Active(resumable)) = self.resume_state.as_deref()
            && resumable.opens_with(secret)
        {
            self.end_detached(ResumeReason::GateLost, false, ctx);
        }
    }

    /// Records why the session ends, for a client that tries to resume it later.
    pub(super) fn leave_tombstone(&mut self, tombstone: Option<Tombstone>, ctx: &mut AgentContext<'_>) {
        self.stop_counting_absence(ctx);
        let Some(resume_state) = self.resume_state.take() else { return };
        let resumable = match *resume_state {
            ResumeState::Active(resumable) => resumable,
            ResumeState::Frozen(frozen) => frozen.resumable,
            _ => return,
        };
        let Some(session) = &self.session else { return };
        if let Some(number) = resumable.detached_as {
            ctx.detached.remove(number);
        }
        if let Some(tombstone) = tombstone {
            ctx.detached.tombstones.insert(ctx.now, session.id(), tombstone);
        }
    }

    /// Stops counting the session's output against the limits for detached sessions.
    pub(super) fn stop_counting_absence(&mut self, ctx: &AgentContext<'_>) {
        let Some(resumable) = self.resumable() else { return };
        if resumable.absence().is_none() {
            return;
        }

        let kept_len = resumable.absent_len();
        if let Some(session) = &self.session {
            ctx.shard.detached_bytes.change(session.end_absence() + kept_len, 0);
            ctx.app().stats.absences_ended.add(1);
        }
    }

    /// Returns `true` if a resumable session's output must wait. Detaches the session if its queue
    /// overflowed.
    pub(super) fn pause_output(&mut self, ctx: &mut AgentContext<'_>) -> bool {
        let Some(session) = &self.session else { return false };
        if self.is_output_paused() {
            if let Some(reason) = session.close_reason() {
                self.close(&reason, ctx);
            }
            return true;
        }
        session.has_output() && session.is_over_full() && self.detach(&CloseReason::TooSlow, ctx)
    }

    /// Whether the packet ends a session that the client could otherwise resume.
    pub(super) fn is_end_packet(&self, packet: &Packet<'_>) -> bool {
        packet.kind == PacketKind::Kick
            && packet.body.is_empty()
            && matches!(self.resume_state.as_deref(), Some(ResumeState::Active(_)))
    }

    /// Handles the packet with which a client ends its session, the equivalent of WebSocket close code 1000.
    #[cold]
    pub(super) fn handle_end_packet(&mut self, ctx: &mut AgentContext<'_>) {
        self.note_client_left();
        if !self.keep_for_calls(ctx) {
            self.end_session(&self.session_end_reason(&CloseReason::ByClient), ctx);
            self.linger(ctx);
        }
    }

    /// Creates an agent whose only job is to close a reconnected client's previous connection.
    pub(crate) fn for_replaced_conn(&self, now: Millis, app: &AppContext) -> Self {
        Self { state: self.state, protocol: self.protocol.clone(), ..Self::new(now, app) }
    }

    /// Closes a session's previous connection. If `is_final`, a kick tells that client that the session was
    /// taken over. Otherwise, the client will reconnect.
    pub(crate) fn close_replaced(&mut self, is_final: bool, ctx: &mut AgentContext<'_>) {
        let mut packet = Vec::new();
        // Encoding can't fail: a few bytes always fit in a packet.
        if is_final && dunlin_wire::encode_kick_code(KickReason::MOVED, TAKEN_OVER, &mut packet).is_ok() {
            self.write_packet(&packet, ctx);
        }
        if self.state == ConnState::WebSocket {
            let code = if is_final { 1008 } else { 1001 };
            dunlin_wire::ws::encode_close(&mut ctx.out.bytes, code, TAKEN_OVER, None);
        }
        self.protocol.reject();
        self.linger(ctx);
    }
}
