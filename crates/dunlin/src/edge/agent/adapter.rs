//! Drives a protocol adapter: passes the connection's input to a [`ProtocolAdapter`] and executes its
//! actions.
//!
//! ```text
//! HttpHead ─▶ (HttpBody) ─▶ Responding ─▶ Sending ─▶ HttpIdle ─▶ HttpHead
//!    ├─ a session ─▶ Streaming
//!    └─ an upgrade ─▶ WebSocket
//! ```
//!
//! Invariants: actions are deferred until the input that caused them is handled, so an adapter is never
//! called reentrantly; an adapter's session can't be resumed or moved, and occupies no login slot.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dunlin_wire::ws::{self, Control, RequestHead, WsLimits};
use dunlin_wire::{
    ClientAbilities, ClientKind, HandshakeRequest, Message, MessageHead, Millis, PACKET_HEADER_LEN, Route,
    RouteBytes, ServerProtocol,
};
use serde_json::Value;

use super::backlog::Remainder;
use super::drain::{DrainPhase, NEXT_MESSAGE_WAIT_MS};
use super::{Agent, AgentContext, ConnState, OUT_LEN_SOFT_MAX};
use crate::adapter::{Action, AdapterPath, Effects, ProtocolAdapter, Push, Request};
use crate::context::{AppContext, UpgradeHeaders, unix_ms};
use crate::edge::page::AfterResponse;
use crate::error::Error;
use crate::service::ReplyTo;
use crate::session::{CloseReason, Session};

/// A protocol adapter and the agent's state for it.
pub(super) struct Entered {
    adapter: Box<dyn ProtocolAdapter>,
    actions: Vec<Action>,
    /// The start of a message or body that arrives in pieces.
    message: Vec<u8>,
    /// The number of body bytes still to come.
    missing: usize,
    /// Keeps an admitted client in its protocol's count.
    counted: Option<Arc<()>>,
}

impl Entered {
    fn run<T>(
        &mut self,
        ctx: &mut AgentContext<'_>,
        input: impl FnOnce(&mut dyn ProtocolAdapter, &mut Effects<'_>) -> T,
    ) -> T {
        let AgentContext { now, out, wake_at, .. } = ctx;
        let mut effects = Effects { now: *now, out: &mut out.bytes, actions: &mut self.actions, wake_at };
        input(&mut *self.adapter, &mut effects)
    }

    /// Passes a push or response from the session's queue to the adapter.
    pub(super) fn handle_packet(&mut self, packet: &Bytes, ctx: &mut AgentContext<'_>) {
        let message = dunlin_wire::decode_message(packet.get(PACKET_HEADER_LEN..).unwrap_or_default());
        let Ok(Message { head, payload, .. }) = message else { return };
        let MessageHead::Push { route: Route::Name(route) } = &head else {
            return self.handle_response(&head, payload, ctx);
        };
        let AgentContext { now, out, wake_at, user, .. } = ctx;
        let mut effects = Effects { now: *now, out: &mut out.bytes, actions: &mut self.actions, wake_at };
        let push = Push { route, body: payload, packet, translations: &mut user.translations };
        self.adapter.handle_push(push, &mut effects);
    }

    pub(super) fn handle_response(
        &mut self,
        head: &MessageHead<'_>,
        body: &[u8],
        ctx: &mut AgentContext<'_>,
    ) {
        let MessageHead::Response { id, is_error } = *head else { return };
        let response = if is_error { Err(decode_error(body)) } else { Ok(body) };
        self.run(ctx, |adapter, effects| adapter.handle_response(id, response, effects));
    }
}

/// Encodes an error for the session's queue. The application's own error format may omit the code.
pub(super) fn encode_error(error: &Error) -> Vec<u8> {
    serde_json::to_vec(&(error.code(), error.message(), error.details())).unwrap_or_default()
}

fn decode_error(body: &[u8]) -> Error {
    match serde_json::from_slice::<(u32, String, Option<Value>)>(body) {
        Ok((code, message, Some(details))) => Error::new(code, message).with_details(details),
        Ok((code, message, None)) => Error::new(code, message),
        Err(cause) => Error::internal("internal error").with_cause(cause),
    }
}

impl Agent {
    /// Passes an input to the adapter, if there is one and the client is still connected.
    pub(super) fn run_adapter<T>(
        &mut self,
        ctx: &mut AgentContext<'_>,
        input: impl FnOnce(&mut dyn ProtocolAdapter, &mut Effects<'_>) -> T,
    ) -> Option<T> {
        if self.is_closing() || self.is_leaving() {
            return None;
        }
        Some(self.entered.as_mut()?.run(ctx, input))
    }

    pub(super) fn enter(
        &mut self,
        path: &AdapterPath,
        head: &RequestHead<'_>,
        bytes: &[u8],
        ctx: &mut AgentContext<'_>,
    ) {
        let adapter = (path.open)();
        let rejection = if ctx.conn.as_mut().is_some_and(|conn| !conn.admit_upgrade(bytes)) {
            Some(Error::rate_limited("too many connections from this address"))
        } else if !ctx.app().allows_origin(path.origin.as_ref(), head, adapter.origins_setting()) {
            Some(Error::forbidden("origin not allowed"))
        } else {
            None
        };

        // The lookup costs a system call, so skip it for requests with a body.
        let address = if head.has_body { None } else { ctx.peer().map(|peer| peer.ip()) };
        let request = Request { head, bytes, address, unix_ms: unix_ms(), rejection };

        let actions = Vec::new();
        let message = Vec::new();
        self.entered = Some(Box::new(Entered { adapter, actions, message, missing: 0, counted: None }));
        self.state = ConnState::Responding;
        self.deadline = Millis::MAX;

        self.run_adapter(ctx, |adapter, effects| adapter.handle_request(&request, effects));
        if self.drain_phase != DrainPhase::Inactive {
            self.run_adapter(ctx, |adapter, effects| adapter.handle_stop(effects));
            // A request with a body is served to completion, so its sender won't reconnect.
            ctx.shard.has_sent_on.fetch_or(!head.has_body, Ordering::Relaxed);
        }
        self.act(ctx);
    }

    /// Executes the pending actions, but not the ones they cause. Returns whether there were any.
    fn act(&mut self, ctx: &mut AgentContext<'_>) -> bool {
        let Some(entered) = self.entered.as_mut() else { return false };
        if entered.actions.is_empty() {
            return false;
        }

        // During a shutdown, a call may record that the client received everything, so wait for the socket.
        if ctx.is_blocked
            && self.state == ConnState::WebSocket
            && self.drain_phase != DrainPhase::Inactive
            && entered.actions.iter().all(|action| matches!(action, Action::Call { .. }))
        {
            return false;
        }

        for action in std::mem::take(&mut entered.actions) {
            match action {
                _ if self.is_closing() || self.is_leaving() => break,
                Action::Upgrade => self.state = ConnState::WebSocket,
                Action::ReadBody(len) => {
                    if let Some(entered) = &mut self.entered {
                        entered.missing = len;
                    }
                    self.wait_in(ConnState::HttpBody, ctx.app().gate.handshake_timeout_ms, ctx);
                }
                Action::Admit | Action::Validate { .. } if ctx.app().rejects_clients() => {
                    self.close(&CloseReason::GateLost, ctx);
                }
                // An isolated node must not accept an event for a channel that the others have replaced.
                Action::Call { .. } if self.session.is_none() && ctx.app().rejects_clients() => {
                    self.close(&CloseReason::GateLost, ctx);
                }
                Action::Admit => self.begin_adapter_session(None, ctx),
                Action::Validate { user, head } => self.begin_adapter_session(Some((user, &head)), ctx),
                Action::Call { id, route, body } => {
                    self.call_for_adapter(RouteBytes::Name(&route), ReplyTo::new(Some(id)), body, ctx);
                }
                Action::NextRequest => {
                    self.entered = None;
                    self.state = ConnState::Sending(AfterResponse::KeepAlive);
                }
                Action::Reject(error) => {
                    let code = u16::try_from(error.code()).unwrap_or(500);
                    ctx.app().stats.handshakes_refused.add(1);
                    ctx.app().client_log.rejected_request(code, error.message(), None, ctx.peer());
                    self.close(&CloseReason::Refused { code }, ctx);
                }
                Action::Close(reason) => self.close(&reason, ctx),
            }
        }
        true
    }

    /// Lets the adapter make its final calls after the connection is lost.
    pub(super) fn lose_adapter(&mut self, ctx: &mut AgentContext<'_>) {
        if self.run_adapter(ctx, |adapter, effects| adapter.handle_loss(effects)).is_some() {
            // Only calls still have an effect.
            if let Some(entered) = &mut self.entered {
                entered.actions.retain(|action| matches!(action, Action::Call { .. }));
            }
            self.act(ctx);
        }
    }

    pub(super) fn wait_in(&mut self, state: ConnState, time_ms: u64, ctx: &mut AgentContext<'_>) {
        self.state = state;
        self.deadline = ctx.now.plus(time_ms);
        ctx.wake_by(self.deadline);
    }

    fn begin_adapter_session(&mut self, login: Option<(Value, &[u8])>, ctx: &mut AgentContext<'_>) {
        if self.state == ConnState::Responding {
            self.state = ConnState::Streaming;
        }
        self.protocol = ServerProtocol::working(ctx.now);
        let session = self.new_session(ClientAbilities::ADAPTER, ClientKind::Dunlin, ctx);
        let (Some(validator), Some((user, head))) = (ctx.app().validator.clone(), login) else {
            return self.admit_adapter(ctx);
        };
        let gate = &ctx.app().gate;
        let Some(headers) = UpgradeHeaders::of(head, &gate.upgrade_headers, gate.upgrade_headers_len_max)
        else {
            let error = Error::new(431, "the login headers exceed upgrade_headers_len_max");
            return self.reject_adapter(error, ctx);
        };
        self.backlog.get_or_insert_default().upgrade_headers = Some(headers);
        self.validate(validator, session, HandshakeRequest { user, ..HandshakeRequest::default() }, ctx);
    }

    pub(super) fn admit_adapter(&mut self, ctx: &mut AgentContext<'_>) {
        let Some(session) = self.session.clone() else { return };
        self.take_upgrade_headers();
        self.is_opened = true;
        if let Some(entered) = self.entered.as_mut()
            && entered.counted.is_none()
        {
            entered.counted = Some(ctx.edge().adapter_clients.add(entered.adapter.protocol()));
        }

        ctx.app().hooks.opened(&session, &ctx.app().stats);
        if self.state == ConnState::WebSocket {
            ctx.wake_by(self.protocol.next_tick(ctx.app().gate.heartbeat_interval_ms));
        }
        self.run_adapter(ctx, |adapter, effects| adapter.handle_admission(Ok(session.id()), effects));
        self.enforce_recheck(ctx);
    }

    pub(super) fn reject_adapter(&mut self, error: Error, ctx: &mut AgentContext<'_>) {
        self.run_adapter(ctx, |adapter, effects| adapter.handle_admission(Err(error), effects));
    }

    /// Processes input in the HTTP states that follow the first request head.
    #[inline(never)]
    pub(super) fn process_http(&mut self, input: &mut [u8], ctx: &mut AgentContext<'_>) -> Remainder {
        let mut taken = input.len();
        match (self.state, self.entered.as_mut()) {
            (ConnState::HttpIdle, _) => {
                self.state = ConnState::HttpHead;
                if self.drain_phase == DrainPhase::Inactive {
                    self.wait_in(ConnState::HttpHead, ctx.app().gate.handshake_timeout_ms, ctx);
                }
                self.handle_head(input, ctx);
            }
            (ConnState::HttpBody, Some(entered)) => {
                taken = taken.min(entered.missing);
                entered.missing -= taken;
                let is_end = entered.missing == 0;
                if is_end {
                    self.state = ConnState::Responding;
                    self.deadline = Millis::MAX;
                }
                self.handle_piece(input.get(..taken).unwrap_or_default(), is_end, ctx);
            }
            // A stream is read only to detect when it closes.
            (ConnState::Streaming, _) => {
                self.count_packet(ctx);
            }
            // The next request waits for this response.
            _ => taken = 0,
        }

        Remainder { unframed: 0, raw: input.len() - taken }
    }

    /// Handles a piece of a message or body. The total length was checked before the first piece.
    #[inline(never)]
    pub(super) fn handle_piece(&mut self, piece: &[u8], is_end: bool, ctx: &mut AgentContext<'_>) {
        self.protocol.handle_life(ctx.now);
        let Some(entered) = self.entered.as_mut() else { return };
        if !is_end || !entered.message.is_empty() {
            entered.message.extend_from_slice(piece);
        }
        if !is_end {
            return;
        }
        let collected = std::mem::take(&mut entered.message);
        let message = if collected.is_empty() { piece } else { &collected };
        *ctx.budget = ctx.budget.saturating_sub(1);
        // Bodies aren't rate-limited: they are signed, and their sender waits for each response.
        if self.state != ConnState::WebSocket || self.count_packet(ctx) {
            ctx.shard.stats.messages_in.add(1);
            self.run_adapter(ctx, |adapter, effects| adapter.handle_message(message, effects));
            self.act(ctx);
        }
    }

    /// Returns this connection's frame limits. An adapter receives whole messages, and its clients may send
    /// only pongs for any length of time.
    #[inline]
    pub(super) fn ws_limits(&self, app: &AppContext) -> WsLimits {
        if self.entered.is_none() {
            return app.gate.ws_limits;
        }
        let message_len_max = u64::try_from(app.gate.packet_body_in_max).unwrap_or(u64::MAX);
        WsLimits { message_len_max, control_frames_max: u32::MAX, ..app.gate.ws_limits }
    }

    /// Alternates between passing the session's output to the adapter and executing its actions, until done.
    #[inline(never)]
    pub(super) fn flush_adapter(&mut self, ctx: &mut AgentContext<'_>) {
        loop {
            let ending = if self.is_opened { self.take_output(OUT_LEN_SOFT_MAX, ctx) } else { None };
            if let Some(reason) = ending {
                return self.close(&reason, ctx);
            }
            // The call budgets guarantee that this loop terminates.
            if !self.act(ctx) {
                break;
            }
        }
        if (ctx.is_blocked || !self.is_opened) && self.session.as_ref().is_some_and(Session::is_closed) {
            self.close_when_written(ctx);
        }
    }

    /// Runs the timers of an adapter that has a session. Returns whether the connection needs heartbeats.
    pub(super) fn tick_adapter(&mut self, ctx: &mut AgentContext<'_>) -> bool {
        if self.drain_phase == DrainPhase::ReadsStopped {
            self.close(&CloseReason::Shutdown, ctx);
        }
        self.run_adapter(ctx, |adapter, effects| adapter.handle_tick(effects));
        if self.state == ConnState::Streaming {
            // A stream's client never sends anything, so only a failed write shows that it's gone.
            self.protocol.handle_life(ctx.now);
        }
        self.state == ConnState::WebSocket
    }

    /// Appends a heartbeat. Adapters use a ping, which every WebSocket library responds to.
    pub(super) fn write_heartbeat(&self, ctx: &mut AgentContext<'_>) {
        match self.entered {
            Some(_) => ws::encode_ping(&mut ctx.out.bytes, &Control::default(), None),
            None => self.write_packet(&dunlin_wire::HEARTBEAT_PACKET, ctx),
        }
    }

    /// Whether the connection is waiting for its first or next request.
    pub(crate) const fn awaits_request(&self) -> bool {
        matches!(self.state, ConnState::Sniffing | ConnState::HttpHead | ConnState::HttpIdle)
    }

    /// Starts to drain an adapter's connection, or one whose next request may be for an adapter.
    pub(super) fn drain_adapter(&mut self, patience_ms: u64, ctx: &mut AgentContext<'_>) {
        if self.is_closing() || self.is_close_pending || self.drain_phase != DrainPhase::Inactive {
            return;
        }
        if self.awaits_request() {
            // A request may be in flight. If we closed now, its sender wouldn't know whether it took effect.
            self.enter_drain_phase(DrainPhase::AwaitingMessage, patience_ms.min(NEXT_MESSAGE_WAIT_MS), ctx);
        } else if self.session.is_some() {
            self.enter_drain_phase(DrainPhase::AwaitingResponses, patience_ms, ctx);
        } else {
            // The request's call has its own deadline.
            self.drain_phase = DrainPhase::AwaitingResponses;
        }
        self.run_adapter(ctx, |adapter, effects| adapter.handle_stop(effects));
    }
}
