//! Drives the session's stream (`service/call_order/stream.rs`): starts forwarded calls without waiting for
//! each other, and holds back a call to another destination until they have finished.

use std::sync::Arc;

use super::{Agent, AgentContext, CallLabel, Sequence};
use crate::room::{SETTLE_ROUTE, await_posted};
use crate::service::{
    Call, CallKind, CallOrder, Flow, Reply, ReplyTo, RouteEntry, Started, route_fn, watch_forwarding,
};

impl Agent {
    /// Starts an ordered call that another node keeps in order.
    #[inline(never)]
    pub(super) fn start_streamed(
        &mut self,
        entry: &Arc<RouteEntry>,
        call: Call,
        reply_to: ReplyTo,
        ctx: &mut AgentContext<'_>,
    ) {
        let is_request = reply_to.kind == CallKind::Request;
        // The calls behind the next user's login must pass this gate's layers as that user.
        let is_login = is_request && call.session().is_login_route(call.route());
        let (started, was_forwarded) =
            watch_forwarding(|| ctx.shard.router.start(entry, call, &mut ctx.user.starters));

        let sequence = match entry.flow {
            Flow::Bridged if is_request => Sequence::Unordered,
            _ if is_login || !was_forwarded => Sequence::Application,
            _ => Sequence::Stream,
        };
        let label = CallLabel { entry: entry.clone(), reply_to, sequence, page: self.page() };
        self.track_call(&label, started, ctx);
    }

    /// Adds a pending call to the stream.
    pub(super) fn extend_stream(&mut self, label: &CallLabel, ctx: &AgentContext<'_>) {
        let may_redirect = match label.entry.flow {
            Flow::RouteStreamed => true,
            Flow::NotificationsStreamed => label.reply_to.kind == CallKind::Request,
            Flow::Awaited | Flow::Streamed | Flow::Bridged => false,
        };
        // The call may log in or out, which the layers of the next route must see.
        let is_single_route = may_redirect || ctx.shard.router.has_application_layer();
        self.stream.get_or_insert_default().begin(&label.entry, is_single_route);
    }

    #[inline]
    pub(super) fn is_behind_stream(&self, entry: &Arc<RouteEntry>) -> bool {
        self.stream.as_ref().is_some_and(|stream| !stream.admits(entry))
    }

    /// Returns whether a running call blocks the queue's next one, be it an awaited call or the stream.
    pub(super) fn order_of_next_call(&self) -> CallOrder {
        if self.is_next_call_behind_stream() { CallOrder::Running } else { self.order }
    }

    /// Whether the queue's next call waits only for posted notifications.
    #[inline]
    pub(super) fn must_await_posted(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.has_only_posted())
            && self.order == CallOrder::Idle
            && self.is_next_call_behind_stream()
    }

    /// Ends the stream with a call of the gate's own, which finishes once the posted notifications have run.
    #[cold]
    pub(super) fn begin_awaiting_posted(&mut self, ctx: &mut AgentContext<'_>) {
        let route = self.stream.as_mut().and_then(|stream| stream.take_posted());
        let service = route.as_ref().map(|route| route.info().service());
        let Some(posted) = self.session.as_ref().and_then(|session| await_posted(session, service)) else {
            return;
        };

        // The entry only supplies a name. Its handler never runs.
        let entry = ctx.shard.router.built_in(SETTLE_ROUTE, route_fn(|_| async { Ok(Reply::empty()) }));
        let reply_to = ReplyTo::new(None);
        let label = CallLabel { entry, reply_to, sequence: Sequence::Application, page: self.page() };
        let waiting = async move {
            posted.await;
            Ok(Reply::empty())
        };
        self.track_call(&label, Started::polled(Box::pin(waiting)), ctx);
    }

    #[inline]
    fn is_next_call_behind_stream(&self) -> bool {
        self.stream.is_some() && self.next_route().is_some_and(|entry| self.is_behind_stream(entry))
    }
}
