//! Dispatches client messages as calls, and tracks each call until it has a result.
//!
//! `handle_message` decodes a call, and `submit` starts it, or queues it for `start_queued`. If the handler
//! succeeds at once, `start` usually responds itself. Other started calls pass `track_call` and reach
//! `end_call`, directly or, if they are pending, through `handle_completed`.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::{Incoming, RouteBytes};

use super::super::MovedCall;
use super::super::pending::{Completed, RunResult};
use super::backlog::ClientCall;
use super::logouts::{acts_for_user, is_confirm_route};
use super::routes::{is_may_move_route, resolve, resolve_name, resolve_slowly};
use super::{Agent, AgentContext, CallLabel, Sequence};
use crate::context::{AppContext, who};
use crate::error::{Error, Result};
use crate::service::{
    Call, CallKind, CallOrder, CallOrigin, Flow, PerRoomCall, QueuedCall, Reply, ReplyTo, RouteEntry,
    Started, expired,
};
use crate::session::{CloseReason, PendingSeat, Session, SessionClosed};

/// Per-room responses of at least this length may be rejected, because a client can request them again.
const LARGE_RESPONSE_LEN_MIN: usize = 1024;

impl Agent {
    pub(super) fn handle_message(&mut self, body: &[u8], ctx: &mut AgentContext<'_>) {
        let message = match dunlin_wire::decode_incoming(body) {
            Ok(message) => message,
            Err(error) => return self.close(&CloseReason::Protocol { fault: error.to_string() }, ctx),
        };
        ctx.shard.stats.messages_in.add(1);
        let Incoming { id, route, is_compressed, payload } = message;
        let reply_to = ReplyTo::new(id);
        ctx.shard.pacer.count(ctx.key, reply_to.kind);

        // The shard's own routes are borrowed, which saves a reference count.
        let shard = ctx.shard;
        let owned_entry;
        let entry = match resolve(route, shard) {
            Some(entry) => entry,
            None if is_may_move_route(route) => return self.handle_may_move(reply_to, payload, ctx),
            None if id.is_none() && is_confirm_route(route) => return self.handle_confirmation(payload, ctx),
            None => match resolve_slowly(route, shard) {
                Ok(Some(entry)) => {
                    owned_entry = entry;
                    &owned_entry
                }
                Ok(None) => return self.reject_unknown_route(route, reply_to, ctx),
                Err(error) => return self.close(&CloseReason::Protocol { fault: error.to_string() }, ctx),
            },
        };
        if entry.is_internal() {
            return self.reject_unknown_route(route, reply_to, ctx);
        }

        match self.read_payload(entry.name(), payload, is_compressed, ctx.app()) {
            Ok(payload) => self.submit(entry, reply_to, payload, ctx),
            Err(error) => {
                let result = self.record_outcome(entry, reply_to, RunResult::Returned(Err(error)), ctx);
                self.respond_with_result(entry.name(), reply_to, result, ctx);
            }
        }
    }

    /// Decompresses a message's payload, and passes it through the pipeline.
    #[inline]
    fn read_payload(
        &self,
        route: &str,
        payload: &[u8],
        is_compressed: bool,
        app: &AppContext,
    ) -> Result<Bytes> {
        let payload = if is_compressed {
            let inflated = dunlin_wire::inflate(payload, app.gate.inflated_len_max);
            inflated.map_err(|error| Error::bad_request(error.to_string()))?.into()
        } else {
            Bytes::copy_from_slice(payload)
        };

        let session = self.session.as_ref().ok_or(SessionClosed)?;
        app.pipeline.receive(session, route, payload)
    }

    /// Submits a protocol adapter's call. Unlike a client, an adapter may call internal routes.
    pub(super) fn call_for_adapter(
        &mut self,
        route: RouteBytes<'_>,
        reply_to: ReplyTo,
        payload: Bytes,
        ctx: &mut AgentContext<'_>,
    ) {
        ctx.shard.pacer.count(ctx.key, reply_to.kind);
        match resolve_name(route, ctx.shard) {
            Some(entry) => self.submit(&entry, reply_to, payload, ctx),
            None => self.reject_unknown_route(route, reply_to, ctx),
        }
    }

    /// Starts a call, or queues it.
    #[inline(always)]
    fn submit(
        &mut self,
        entry: &Arc<RouteEntry>,
        reply_to: ReplyTo,
        payload: Bytes,
        ctx: &mut AgentContext<'_>,
    ) {
        if self.awaits_confirmation() {
            self.handle_unconfirmed_call(ctx);
        }

        let per_room = PerRoomCall::of(entry, &payload);
        let arrival = self.arrival(ctx.now);
        let wait = ctx.app().gate.wait.of_kind(reply_to.kind);
        let call = QueuedCall {
            entry: entry.clone(),
            reply_to,
            body: payload,
            per_room,
            wait,
            announcement: None,
            context: arrival,
        };

        if per_room.is_none() && self.may_start(entry, ctx.app()) {
            return self.start(entry, call, ctx);
        }

        self.enqueue(call, ctx);
        // Only the queue knows whether a room is free. A barrier may be overdue, or need a timer.
        if per_room.is_some() || self.barrier_deadline().is_some() || self.must_await_posted() {
            self.start_queued(ctx);
        }
    }

    /// Whether an application call that arrives now can skip the queue.
    fn may_start(&mut self, entry: &Arc<RouteEntry>, app: &AppContext) -> bool {
        let must_wait = if entry.is_concurrent() {
            // Acknowledgements go to rooms, and the rooms' addresses are still on the previous gate.
            (entry.is_ack() || !entry.may_overlap_move()) && self.awaits_previous_gate()
        } else {
            self.must_wait(entry)
        };
        !must_wait && self.may_run_more(app)
    }

    #[cold]
    fn reject_unknown_route(&mut self, route: RouteBytes<'_>, reply_to: ReplyTo, ctx: &mut AgentContext<'_>) {
        // Not counted by name: clients can invent any number of routes.
        ctx.app().stats.unknown_routes.add(1);
        if let Some(session) = &self.session {
            ctx.app().call_log.unknown_route(route, || who(session));
        }

        let name = if let RouteBytes::Name(name) = route { name } else { &[] };
        self.respond_with_error(
            &String::from_utf8_lossy(name),
            reply_to,
            &Error::unknown_client_route(name),
            ctx,
        );
    }

    /// Starts a call to `entry`. If the handler is ready at once, this also writes the response.
    #[inline(always)]
    fn start(&mut self, entry: &Arc<RouteEntry>, call: ClientCall, ctx: &mut AgentContext<'_>) {
        let QueuedCall { reply_to, per_room, .. } = call;
        let Some(call) = self.end_wait(call, ctx) else {
            if let Some(per_room) = per_room {
                self.finish_strand(per_room.strand);
            }
            return;
        };

        if entry.info().may_post && reply_to.kind == CallKind::Notify && per_room.is_none() {
            self.stream.get_or_insert_default().post(entry);
        }

        // A per-room call names its room, so it doesn't depend on the seat.
        if call.session().is_being_seated()
            && per_room.is_none()
            && !entry.is_concurrent()
            && let Some(seat) = call.session().pending_seat(entry)
        {
            return self.start_when_seated(seat, call, reply_to, ctx);
        }

        let sequence = match per_room {
            Some(per_room) => {
                call.session().begin_room_call(per_room, entry);
                Sequence::Room(per_room)
            }
            None if entry.is_concurrent() => Sequence::Unordered,
            None if entry.flow == Flow::Awaited => Sequence::Application,
            None => return self.start_streamed(entry, call, reply_to, ctx),
        };

        match ctx.shard.router.start(entry, call, &mut ctx.user.starters) {
            // Fast path for the common case, which avoids `RunResult`.
            Started::Done(Ok(reply)) if per_room.is_none() => {
                if reply_to.kind == CallKind::Request {
                    self.respond(entry.name(), reply_to, &reply, ctx);
                }
                self.finish_sequence(sequence);
            }
            started => {
                let label = CallLabel { entry: entry.clone(), reply_to, sequence, page: self.page() };
                self.track_call(&label, started, ctx);
            }
        }
    }

    /// Runs a call once a handler has seated the session. It blocks the next calls even if it is forwarded,
    /// because they must not overtake it.
    #[cold]
    fn start_when_seated(
        &mut self,
        seat: PendingSeat,
        call: Call,
        reply_to: ReplyTo,
        ctx: &mut AgentContext<'_>,
    ) {
        let label = CallLabel {
            entry: call.entry().clone(),
            reply_to,
            sequence: Sequence::Application,
            page: self.page(),
        };

        let shard = ctx.shard.clone();
        let delayed = async move {
            seat.wait().await;
            call.session().uid_of_call()?;
            shard.router.run(call).await
        };

        self.track_call(&label, Started::polled(Box::pin(delayed)), ctx);
    }

    /// Ends a started call if it has an outcome, and otherwise counts it as running.
    #[inline(never)]
    pub(super) fn track_call(
        &mut self,
        label: &CallLabel,
        started: Started<Result<Reply>>,
        ctx: &mut AgentContext<'_>,
    ) {
        if let Poll::Ready(outcome) = ctx.user.calls.submit(ctx.key, || label.clone(), started) {
            return self.end_call(label, outcome, ctx);
        }

        // `handle_completed` undoes each of these counts.
        self.outstanding += 1;
        self.running_notifies += u16::from(label.reply_to.kind == CallKind::Notify);
        self.hurry_notifies();
        if let Some(running) = self.running_calls() {
            running.begin(label.reply_to, label.entry.may_overlap_move());
        }
        match label.sequence {
            Sequence::Application => {
                debug_assert_eq!(self.order, CallOrder::Idle, "two ordered calls run at a time");
                self.order.begin();
            }
            Sequence::Stream => self.extend_stream(label, ctx),
            Sequence::Unordered | Sequence::Room(_) => {}
        }
    }

    /// Handles the outcome of a pending call.
    pub(crate) fn handle_completed(
        &mut self,
        done: Completed<Result<Reply, Error>, CallLabel>,
        ctx: &mut AgentContext<'_>,
    ) {
        if self.is_closing() {
            return;
        }

        let Completed { mut label, outcome, .. } = done;
        self.running_notifies =
            self.running_notifies.saturating_sub((label.reply_to.kind == CallKind::Notify).into());
        if label.page != self.page() {
            // The page was reloaded, and the new page may have reused this ID for another request.
            label.reply_to.kind = CallKind::Notify;
        }

        self.outstanding = self.outstanding.saturating_sub(1);
        if let Some(running) = self.running_calls() {
            running.end(label.reply_to, label.entry.may_overlap_move());
        }
        match (label.sequence, &mut self.stream) {
            (Sequence::Application, _) => self.order.finish(),
            (Sequence::Stream, Some(stream)) => stream.finish(),
            _ => {}
        }

        self.end_call(&label, outcome, ctx);
        // Leave unprocessed input to its own phase of the turn, so that it doesn't delay other connections.
        self.start_queued(ctx);
    }

    /// Turns a queued call into the handler's `Call`. If it must no longer run, fails it and returns `None`.
    #[inline(always)]
    fn end_wait(&mut self, queued: ClientCall, ctx: &mut AgentContext<'_>) -> Option<Call> {
        if self.awaits_confirmation() && acts_for_user(&queued) {
            self.reject_before_logout(&queued, ctx);
            return None;
        }

        let QueuedCall { entry, reply_to, body, wait, announcement, context: arrival, .. } = queued;
        let (origin, session) = match &self.session {
            Some(session) => (CallOrigin::Client, session.clone()),
            // An adapter that has admitted no client serves a server API, and has authenticated the request.
            None if self.entered.is_some() && !self.is_opened => {
                (CallOrigin::Server, Session::placeholder(ctx.shard.app.clone()))
            }
            None => return None,
        };

        let mut call = Call::new(origin, session, entry, reply_to.kind, body);
        call.wait = wait;
        call.announcement = announcement;
        if ctx.now > arrival
            && let Err(error) = call.end_wait(Duration::from_millis(ctx.now.since(arrival)))
        {
            self.respond_with_error(call.route(), reply_to, &error, ctx);
            return None;
        }
        Some(call)
    }

    /// Fails a request that timed out in the queue.
    pub(super) fn reject_expired(&mut self, call: ClientCall, ctx: &mut AgentContext<'_>) {
        let reply_to = call.reply_to;
        // `end_wait` lets the framework's own calls through, so fail those here.
        if let Some(call) = self.end_wait(call, ctx) {
            self.respond_with_error(call.route(), reply_to, &expired(), ctx);
        }
    }

    /// Responds to a call, then releases the pushes and calls that were waiting for it.
    fn end_call(&mut self, label: &CallLabel, outcome: RunResult<Result<Reply>>, ctx: &mut AgentContext<'_>) {
        let result = self.record_outcome(&label.entry, label.reply_to, outcome, ctx);
        if let Sequence::Room(per_room) = label.sequence {
            return self.end_room_call(label, per_room, result, ctx);
        }

        let is_next_user = result.as_ref().is_err_and(|error| self.is_next_users_login(error));
        self.respond_with_result(label.entry.name(), label.reply_to, result, ctx);
        self.finish_sequence(label.sequence);
        if is_next_user {
            // The calls behind this login must not run as the previous user.
            if let Some(session) = &self.session {
                session.set_ended_by_logout();
            }
            self.close(&CloseReason::Relogin, ctx);
        }
    }

    /// Responds to a per-room call, then releases that room's pushes and its next call.
    fn end_room_call(
        &mut self,
        label: &CallLabel,
        per_room: PerRoomCall,
        result: Result<Reply>,
        ctx: &mut AgentContext<'_>,
    ) {
        let Some(session) = self.session.clone() else {
            return self.respond_with_result(label.entry.name(), label.reply_to, result, ctx);
        };

        let result = match session.confirm_subscription(per_room, result) {
            Ok(reply) if ctx.is_blocked => check_queue_space(&session, reply),
            result => result,
        };
        self.respond_with_result(label.entry.name(), label.reply_to, result, ctx);

        session.end_room_call(per_room);
        self.finish_strand(per_room.strand);
    }

    /// Records the end of a call, and releases the pushes that were buffered until its response.
    #[inline]
    fn finish_sequence(&self, sequence: Sequence) {
        let Some(session) = &self.session else { return };
        if matches!(sequence, Sequence::Application) {
            session.end_calls();
            session.release_pushes();
        } else if self.outstanding == 0 {
            session.end_calls();
        }
    }

    /// Queues a call that the client sent to its previous gate.
    pub(super) fn enqueue_moved(&mut self, call: MovedCall, ctx: &mut AgentContext<'_>) {
        let MovedCall { reply_to, route, body, waited_ms } = call;
        let name = RouteBytes::Name(route.as_bytes());
        let entry = match resolve_name(name, ctx.shard) {
            Some(entry) if !entry.is_internal() => entry,
            _ => return self.reject_unknown_route(name, reply_to, ctx),
        };

        let per_room = PerRoomCall::of(&entry, &body);
        let wait = ctx.app().gate.wait.of_kind(reply_to.kind).plus(waited_ms);
        let call = QueuedCall { entry, reply_to, body, per_room, wait, announcement: None, context: ctx.now };
        self.enqueue(call, ctx);
    }

    /// Starts queued calls until none is ready, the socket is blocked or a budget is exhausted.
    pub(super) fn start_queued(&mut self, ctx: &mut AgentContext<'_>) {
        self.lift_overdue_barriers(ctx.now);

        while !self.is_closing() && !self.is_start_blocked(ctx) {
            if self.must_await_posted() {
                self.begin_awaiting_posted(ctx);
            }

            let Some(call) = self.next_call(ctx) else { break };
            *ctx.budget = ctx.budget.saturating_sub(1);
            self.start(&call.entry.clone(), call, ctx);
        }

        if let Some(deadline) = self.barrier_deadline() {
            ctx.wake_by(deadline);
        }
        self.free_empty_backlog();
    }

    /// Counts and logs a failure, and converts it to an error.
    fn record_outcome(
        &self,
        entry: &RouteEntry,
        reply_to: ReplyTo,
        outcome: RunResult<Result<Reply>>,
        ctx: &AgentContext<'_>,
    ) -> Result<Reply> {
        let who = || self.session.as_ref().map_or((0, None), who);
        outcome.into_result(entry.name(), reply_to.kind, ctx.app(), who)
    }
}

/// Rejects a per-room response that would fill more than half of the send queue. Calls to many rooms tend to
/// finish together, and their responses must not disconnect a client on a slow network.
fn check_queue_space(session: &Session, reply: Reply) -> Result<Reply> {
    let queued = session.queued_len();
    let len = reply.body().len();
    let free = u64::from(session.app().gate.send_queue.bytes_max / 2).saturating_sub(queued);
    if queued == 0 || len < LARGE_RESPONSE_LEN_MIN || usize::try_from(free).is_ok_and(|free| len <= free) {
        return Ok(reply);
    }
    Err(Error::overloaded("previous responses are still queued for the client"))
}
