//! From messages to calls, and from the outcomes of calls to answers.

use std::borrow::Cow;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use dunlin_wire::{EncodeError, Incoming, MessageError, MessageHead, Route, RouteBytes};

use super::super::ShardHandle;
use super::super::pending::{Completed, RunResult};
use super::{Agent, AgentContext, CallLabel, ConnState, UserCode};
use crate::context::{AppContext, who};
use crate::error::Error;
use crate::service::{Call, CallKind, CallOrder, QueuedCall, Reply, ReplyTo, RouteEntry, Started};
use crate::session::CloseReason;

impl Agent {
    pub(super) fn handle_message(&mut self, body: &[u8], ctx: &mut AgentContext<'_>) {
        let message = match dunlin_wire::decode_incoming(body) {
            Ok(message) => message,
            Err(error) => return self.close(&CloseReason::Protocol { fault: error.to_string() }, ctx),
        };
        ctx.shard.stats.messages_in.add(1);
        let Incoming { id, route, is_compressed, payload } = message;
        let reply_to = ReplyTo::new(id);
        let shard = ctx.shard;
        let other;
        let entry = if let Some(entry) = resolve(route, shard) {
            entry
        } else {
            other = match resolve_slowly(route, shard) {
                Ok(entry) => entry,
                Err(error) => return self.close(&CloseReason::Protocol { fault: error.to_string() }, ctx),
            };
            let Some(entry) = &other else { return self.answer_unknown_route(route, reply_to, ctx) };
            entry
        };
        if entry.is_internal() {
            return self.answer_unknown_route(route, reply_to, ctx);
        }
        let payload = if is_compressed {
            match dunlin_wire::inflate(payload, ctx.app().gate.inflated_len_max) {
                Ok(inflated) => Bytes::from(inflated),
                Err(error) => {
                    let error = Err(Error::bad_request(error.to_string()));
                    return self.answer_outcome(entry, reply_to, RunResult::Returned(error), ctx);
                }
            }
        } else {
            Bytes::copy_from_slice(payload)
        };
        if !self.may_start(entry) {
            self.enqueue(QueuedCall { entry: entry.clone(), reply_to, body: payload, context: () });
        } else {
            self.start(entry, reply_to, payload, ctx);
        }
    }

    /// Whether a call that arrives now starts at once.
    fn may_start(&mut self, entry: &RouteEntry) -> bool {
        // An acknowledgement goes to a room, and the previous gate still has the addresses of those.
        #[cfg(feature = "cluster")]
        if entry.is_ack() && self.awaits_previous_gate() {
            return false;
        }
        entry.is_concurrent() || !self.must_wait()
    }

    fn answer_unknown_route(&mut self, route: RouteBytes<'_>, reply_to: ReplyTo, ctx: &mut AgentContext<'_>) {
        // Not counted by name: clients can invent any number of routes.
        ctx.app().stats.unknown_routes.add(1);
        if let Some(session) = &self.session {
            ctx.app().call_log.unknown_route(route, || who(session));
        }
        self.answer_error(reply_to, &Error::unknown_route(), ctx);
    }

    /// Starts a call. If its handler is ready at once, the call is answered before this returns.
    fn start(&mut self, entry: &Arc<RouteEntry>, reply_to: ReplyTo, body: Bytes, ctx: &mut AgentContext<'_>) {
        let Some(session) = self.session.clone() else { return };
        let is_ordered = entry.blocks_next_call();
        let call = Call::new(session, entry.clone(), reply_to.kind, body);
        let UserCode { calls, starters, .. } = &mut *ctx.user;
        let started = match ctx.shard.router.start(call, starters) {
            // The usual case, without the detour over `RunResult`.
            Started::Done(Ok(reply)) => {
                self.answer(reply_to, &reply, ctx);
                return self.end_call(is_ordered);
            }
            started => started,
        };
        let page = self.page();
        let label = || CallLabel { entry: entry.clone(), reply_to, is_ordered, page };
        match calls.submit(ctx.key, label, started) {
            Poll::Ready(outcome) => {
                self.answer_outcome(entry, reply_to, outcome, ctx);
                self.end_call(is_ordered);
            }
            Poll::Pending => {
                self.unanswered += 1;
                self.running_notifies += u16::from(reply_to.kind == CallKind::Notify);
                #[cfg(feature = "cluster")]
                if let Some(running) = self.running_calls() {
                    running.begin(reply_to, entry.is_concurrent());
                }
                if is_ordered {
                    debug_assert_eq!(self.order, CallOrder::Idle, "two ordered calls run at a time");
                    self.order.begin();
                }
            }
        }
    }

    /// Handles the outcome of a call that was pending.
    pub(crate) fn handle_completed(
        &mut self,
        done: Completed<Result<Reply, Error>, CallLabel>,
        ctx: &mut AgentContext<'_>,
    ) {
        if self.is_closing() {
            return;
        }
        let Completed { label: CallLabel { entry, mut reply_to, is_ordered, page }, outcome, .. } = done;
        self.running_notifies =
            self.running_notifies.saturating_sub((reply_to.kind == CallKind::Notify).into());
        if page != self.page() {
            // The page was loaded again, and the new one may have used the same id for another request.
            reply_to.kind = CallKind::Notify;
        }
        self.unanswered = self.unanswered.saturating_sub(1);
        #[cfg(feature = "cluster")]
        if let Some(running) = self.running_calls() {
            running.end(reply_to, entry.is_concurrent());
        }
        if is_ordered {
            self.order.finish();
        }
        self.answer_outcome(&entry, reply_to, outcome, ctx);
        self.end_call(is_ordered);
        // Unprocessed input waits for its own part of the turn, so that it does not delay other connections.
        self.start_queued(ctx);
    }

    /// Releases pushes that were held back until the answer of the call was written.
    #[inline]
    fn end_call(&self, is_ordered: bool) {
        if is_ordered && let Some(session) = &self.session {
            session.release_pushes();
        }
    }

    /// Queues a call that the client has sent to another gate.
    #[cfg(feature = "cluster")]
    pub(super) fn enqueue_moved(&mut self, call: dunlin_cluster::frame::Call, ctx: &mut AgentContext<'_>) {
        let dunlin_cluster::frame::Call { id, route, body, is_notify, .. } = call;
        let reply_to = ReplyTo::new(Some(id).filter(|_| !is_notify));
        let name = RouteBytes::Name(route.as_bytes());
        let entry = resolve(name, ctx.shard).cloned();
        let entry = entry.or_else(|| resolve_slowly(name, ctx.shard).ok().flatten());
        match entry.filter(|entry| !entry.is_internal()) {
            Some(entry) => self.enqueue(QueuedCall { entry, reply_to, body, context: () }),
            None => self.answer_unknown_route(name, reply_to, ctx),
        }
    }

    /// Starts waiting calls, until one of them is pending, the socket accepts no output, or a budget is used up.
    pub(super) fn start_queued(&mut self, ctx: &mut AgentContext<'_>) {
        while !self.is_closing() && !self.is_start_blocked(ctx) {
            let Some(QueuedCall { entry, reply_to, body, .. }) = self.next_call() else { break };
            *ctx.budget = ctx.budget.saturating_sub(1);
            self.start(&entry, reply_to, body, ctx);
        }
        self.free_empty_backlog();
    }

    fn answer_outcome(
        &mut self,
        entry: &Arc<RouteEntry>,
        reply_to: ReplyTo,
        outcome: RunResult<Result<Reply, Error>>,
        ctx: &mut AgentContext<'_>,
    ) {
        let who = || self.session.as_ref().map_or((0, None), who);
        match outcome.into_result(entry.name(), reply_to.kind, ctx.app(), who) {
            Ok(reply) => self.answer(reply_to, &reply, ctx),
            Err(error) => self.answer_error(reply_to, &error, ctx),
        }
    }

    /// Writes the answer of a request. What a notify returns is dropped.
    fn answer(&mut self, ReplyTo { kind, id }: ReplyTo, reply: &Reply, ctx: &mut AgentContext<'_>) {
        if kind == CallKind::Notify || self.is_closing() {
            return;
        }
        let app = &ctx.shard.app;
        let body = app.body_for(self.protocol.abilities(), reply.body(), reply.is_text());
        let head = MessageHead::Response { id, is_error: false };
        if self.write_answer(&head, body.is_compressed, &body.bytes, ctx).is_err() {
            tracing::error!(
                id,
                bytes = body.bytes.len(),
                "replaced an answer with an error: it exceeds the limit of packets"
            );
            self.write_error(id, &Error::internal("internal error"), ctx);
        }
    }

    #[cold]
    pub(super) fn answer_error(
        &mut self,
        ReplyTo { kind, id }: ReplyTo,
        error: &Error,
        ctx: &mut AgentContext<'_>,
    ) {
        ctx.app().stats.errors.add(1);
        tracing::debug!(id, code = error.code(), message = error.message(), "a call failed");
        if kind == CallKind::Request && !self.is_closing() {
            self.write_error(id, error, ctx);
        }
    }

    fn write_error(&mut self, id: u64, error: &Error, ctx: &mut AgentContext<'_>) {
        let Some(session) = &self.session else { return };
        let body = ctx.app().error_body(error, session);
        let head = MessageHead::Response { id, is_error: self.protocol.abilities().takes_error_flag() };
        if self.write_answer(&head, false, &body, ctx).is_err() {
            tracing::error!(
                id,
                bytes = body.len(),
                "closed a connection: the details of an error exceed the limit of packets"
            );
            self.close(&CloseReason::ByServer, ctx);
        }
    }

    #[inline]
    fn write_answer(
        &mut self,
        head: &MessageHead<'_>,
        is_compressed: bool,
        body: &[u8],
        ctx: &mut AgentContext<'_>,
    ) -> Result<(), EncodeError> {
        ctx.shard.stats.answers_out.add(1);
        if ctx.is_blocked {
            return self.queue_answer(head, is_compressed, body, ctx.app());
        }
        // All pushes of the handler come before its answer; the queue that they are in is bounded. If the handler has
        // also ended the session, that takes effect after the answer.
        if let (Some(_), Some(session)) = (self.take_output(usize::MAX, ctx), &self.session) {
            session.raise_dirty();
        }
        if self.resume_state.is_some() {
            return self.write_kept_answer(head, is_compressed, body, ctx);
        }
        let body_len_max = ctx.app().gate.packet_body_out_max;
        let out = &mut ctx.out.bytes;
        if self.state == ConnState::WebSocket {
            dunlin_wire::encode_data_frame(head, is_compressed, body, body_len_max, out)
        } else {
            dunlin_wire::encode_data_packet(head, is_compressed, body, body_len_max, out)
        }
    }

    /// Queues an answer behind other output that waits for the socket.
    #[cold]
    fn queue_answer(
        &self,
        head: &MessageHead<'_>,
        is_compressed: bool,
        body: &[u8],
        app: &AppContext,
    ) -> Result<(), EncodeError> {
        let packet = app.data_packet(head, is_compressed, body)?;
        if let Some(session) = &self.session {
            #[cfg(feature = "cluster")]
            if self.has_left() {
                // The session may be back at this gate, with another agent.
                session.take_late(packet);
                return Ok(());
            }
            // If the queue is full, the session is marked to end as too slow, which the next flush does.
            session.queue_answer(packet);
        }
        Ok(())
    }
}

/// Finds the entry of a route by its dictionary code, or by its name as received.
fn resolve<'a>(route: RouteBytes<'_>, shard: &'a ShardHandle) -> Option<&'a Arc<RouteEntry>> {
    match route {
        RouteBytes::Name(name) => shard.router.lookup(name),
        RouteBytes::Code(code) => shard.routes_by_code.get(code),
    }
}

/// Finds the entry of a route that [`resolve`] does not find: the name has to be converted from CESU-8 or taken from
/// the dictionary, another node has the route, or the fallback handles it.
#[cold]
fn resolve_slowly(
    route: RouteBytes<'_>,
    shard: &ShardHandle,
) -> Result<Option<Arc<RouteEntry>>, MessageError> {
    let name = match route.read()? {
        Route::Name(name) => name,
        Route::Code(code) => {
            let name = shard.app.dictionary.as_ref().and_then(|dictionary| dictionary.route(code));
            let Some(name) = name else { return Ok(None) };
            Cow::Borrowed(name)
        }
    };
    let entry = shard.router.lookup(name.as_bytes()).cloned();
    let entry = entry.or_else(|| crate::login::built_in_route(&shard.app, &shard.router, &name));
    let entry = entry.or_else(|| shard.router.catch_all(&name));
    #[cfg(feature = "cluster")]
    let entry = entry.or_else(|| shard.app.cluster.get()?.route(&name));
    Ok(entry.or_else(|| shard.router.fallback(&name)))
}
