//! A busy connection's backlog: unprocessed input and queued calls. Idle connections don't allocate one.

use std::sync::Arc;

use dunlin_wire::Millis;

use super::capacity::Unread;
use super::http::PageState;
use super::{Agent, AgentContext};
use crate::context::{AppContext, UpgradeHeaders};
use crate::service::{CallQueue, Load, Patience, QueuedCall, RouteEntry, Strand};

/// A client call and its arrival time.
pub(super) type ClientCall = QueuedCall<Millis>;

/// Returns the time at which a queued call expires. Notifications never do.
fn expiry(call: &ClientCall) -> Option<Millis> {
    Some(call.context.plus(call.wait.left_ms()? + 1))
}

/// The length of the unprocessed tail of some input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Remainder {
    /// Packet bytes already extracted from a WebSocket frame. They precede the raw bytes.
    pub(super) unframed: usize,
    /// Bytes that are still as they came from the socket.
    pub(super) raw: usize,
}

impl Remainder {
    pub(super) const NOTHING: Self = Self { unframed: 0, raw: 0 };

    fn len(self) -> usize {
        self.unframed + self.raw
    }
}

#[derive(Default)]
pub(super) struct Backlog {
    /// An incomplete HTTP request.
    pub(super) head: Vec<u8>,
    /// The upgrade request's headers, stored for the validator until the client is admitted.
    pub(super) upgrade_headers: Option<UpgradeHeaders>,
    pub(super) page: Option<Box<PageState>>,
    /// Buffered input. Only the last `remainder` bytes are unprocessed.
    input: Vec<u8>,
    remainder: Option<Remainder>,
    pub(super) unread: Option<Unread>,
    calls: CallQueue<Millis>,
}

impl Backlog {
    fn is_empty(&self) -> bool {
        self.head.is_empty()
            && self.upgrade_headers.is_none()
            && self.page.is_none()
            && self.remainder.is_none()
            && self.unread.is_none()
            && self.calls.is_idle()
    }
}

impl Agent {
    pub(super) fn has_unprocessed_input(&self) -> bool {
        self.backlog.as_ref().is_some_and(|backlog| backlog.remainder.is_some())
    }

    pub(super) fn upgrade_headers(&self) -> Option<UpgradeHeaders> {
        self.backlog.as_ref()?.upgrade_headers.clone()
    }

    /// Takes the upgrade headers so that an admitted client's session can store them.
    pub(super) fn take_upgrade_headers(&mut self) -> Option<UpgradeHeaders> {
        let headers = self.backlog.as_mut()?.upgrade_headers.take();
        self.free_empty_backlog();
        headers
    }

    /// Whether an ordered call to `entry` that arrives now has to wait.
    #[inline]
    pub(super) fn must_wait(&self, entry: &Arc<RouteEntry>) -> bool {
        self.order.must_wait(self.backlog.as_ref().map(|backlog| &backlog.calls))
            || self.is_behind_stream(entry)
    }

    pub(super) fn next_route(&self) -> Option<&Arc<RouteEntry>> {
        self.backlog.as_ref()?.calls.next_route()
    }

    pub(super) fn load(&self) -> Load {
        self.backlog.as_ref().map(|backlog| backlog.calls.load()).unwrap_or_default()
    }

    /// Whether a queued call is ready to start.
    pub(super) fn has_ready_call(&self, app: &AppContext) -> bool {
        let Some(backlog) = &self.backlog else { return false };
        self.order_of_next_call().has_next(&backlog.calls, self.may_run_more(app)) || self.must_await_posted()
    }

    #[inline(never)]
    pub(super) fn enqueue(&mut self, call: ClientCall, ctx: &mut AgentContext<'_>) {
        self.outstanding = self.outstanding.saturating_add(1);
        if let Some(expiry) = expiry(&call) {
            ctx.wake_by(expiry);
        }

        self.backlog.get_or_insert_default().calls.push(call);
        self.hurry_notifies();
    }

    /// Flushes notifications that a link is batching, because a queued call may be waiting for them.
    pub(super) fn hurry_notifies(&self) {
        if self.running_notifies > 0
            && self.load().waiting() > 0
            && let Some(session) = &self.session
        {
            session.hurry_calls();
        }
    }

    pub(super) fn take_calls(&mut self, predicate: impl Fn(&ClientCall) -> bool) -> Vec<ClientCall> {
        let Some(backlog) = self.backlog.as_mut() else { return Vec::new() };
        let calls = backlog.calls.take_where(predicate);

        self.outstanding = self.outstanding.saturating_sub(u16::try_from(calls.len()).unwrap_or(u16::MAX));
        self.free_empty_backlog();
        calls
    }

    /// Dequeues the next call that may start now.
    pub(super) fn next_call(&mut self, ctx: &AgentContext<'_>) -> Option<ClientCall> {
        let may_start = self.may_run_more(ctx.app());
        let patience = Patience::new(ctx.now, ctx.app().gate.strict_call_order);
        let session = self.session.as_ref();
        let take_announcement = |entry: &RouteEntry| session?.take_announcement(entry);

        let call = self.order_of_next_call().next_call(
            &mut self.backlog.as_mut()?.calls,
            may_start,
            patience,
            take_announcement,
        )?;
        self.outstanding = self.outstanding.saturating_sub(1);
        Some(call)
    }

    /// Returns the time at which calls stop waiting for a previous write to a room.
    pub(super) fn barrier_deadline(&self) -> Option<Millis> {
        self.backlog.as_ref()?.calls.deadline()
    }

    /// Lets calls overtake an overdue write to a room.
    pub(super) fn lift_overdue_barriers(&mut self, now: Millis) {
        if let Some(backlog) = self.backlog.as_mut() {
            backlog.calls.handle_time(now);
        }
    }

    /// Unblocks the next call to the same room.
    pub(super) fn finish_strand(&mut self, strand: Strand) {
        if let Some(backlog) = self.backlog.as_mut() {
            backlog.calls.finish(strand);
        }
    }

    /// Fails queued requests that have timed out, even if the calls ahead of them are still running. Returns
    /// the next time at which a call stops waiting.
    pub(super) fn expire_calls(&mut self, ctx: &mut AgentContext<'_>) -> Millis {
        let now = ctx.now;
        for call in self.take_calls(|call| expiry(call).is_some_and(|expiry| expiry <= now)) {
            self.reject_expired(call, ctx);
        }
        self.start_queued(ctx);

        let calls = self.backlog.iter().flat_map(|backlog| backlog.calls.iter());
        calls.filter_map(expiry).chain(self.barrier_deadline()).min().unwrap_or(Millis::MAX)
    }

    /// Starts queued calls, then processes buffered input, as far as limits and budgets allow.
    pub(crate) fn process_backlog(&mut self, ctx: &mut AgentContext<'_>) {
        self.start_queued(ctx);
        if self.has_unprocessed_input() && !self.is_input_blocked(ctx) {
            self.process_kept_input(ctx);
        }
    }

    fn process_kept_input(&mut self, ctx: &mut AgentContext<'_>) {
        let Some(backlog) = self.backlog.as_mut() else { return };
        let Some(before) = backlog.remainder.take() else { return };

        // Move the buffer out and back in instead of copying its tail, so that processing it in small pieces
        // costs no more than processing it at once.
        let mut input = std::mem::take(&mut backlog.input);
        let start = input.len().saturating_sub(before.len());

        let mut remainder = before;
        if let Some(unframed) = input.get(start..start + before.unframed) {
            remainder.unframed = self.process_packets(unframed, ctx).len();
        }
        if remainder.unframed == 0 && before.raw > 0 {
            let raw_start = input.len() - before.raw;
            remainder = match input.get_mut(raw_start..) {
                Some(raw) => self.process_input(raw, ctx),
                None => Remainder::NOTHING,
            };
        }

        if remainder.len() > 0 && !self.is_closing() && !self.is_detached() {
            let backlog = self.backlog.get_or_insert_default();
            backlog.input = input;
            backlog.remainder = Some(remainder);
        }
        self.free_empty_backlog();
    }

    /// Copies the unprocessed tail of `input` into the backlog.
    pub(super) fn keep_input(&mut self, input: &[u8], remainder: Remainder) {
        if remainder.len() == 0 || self.is_closing() || self.is_detached() {
            return;
        }
        let start = input.len().saturating_sub(remainder.len());
        let backlog = self.backlog.get_or_insert_default();
        backlog.input = input.get(start..).unwrap_or_default().to_vec();
        backlog.remainder = Some(remainder);
    }

    /// Takes over another agent's unprocessed input.
    pub(super) fn adopt_input(&mut self, other: Option<Box<Backlog>>) {
        if let Some(other) = other
            && other.remainder.is_some()
        {
            let backlog = self.backlog.get_or_insert_default();
            backlog.input = other.input;
            backlog.remainder = other.remainder;
        }
    }

    pub(super) fn drop_input(&mut self) {
        if let Some(backlog) = self.backlog.as_mut() {
            backlog.head = Vec::new();
            backlog.input = Vec::new();
            backlog.remainder = None;
        }
        self.free_empty_backlog();
    }

    /// Drops queued calls and unprocessed input.
    pub(super) fn drop_backlog(&mut self) {
        let waiting = self.backlog.take().map_or(0, |backlog| backlog.calls.load().waiting());
        self.outstanding = self.outstanding.saturating_sub(u16::try_from(waiting).unwrap_or(u16::MAX));
    }

    /// Drops and logs the queued calls of a closing session. During a shutdown, dropped notifications count
    /// as losses, because only a request's sender notices a missing result.
    pub(super) fn give_up_backlog(&mut self, ctx: &AgentContext<'_>) {
        let outstanding = self.outstanding;
        let losses = &ctx.shard.router.parts().losses;
        if let Some(backlog) = &self.backlog
            && losses.is_stopping()
        {
            losses.count(|losses| losses.calls += backlog.calls.load().notifications);
        }

        self.drop_backlog();
        if let Some(session) = &self.session
            && self.outstanding < outstanding
        {
            ctx.app().client_log.unhandled_calls(outstanding - self.outstanding, session);
        }
    }

    /// Lets queued requests run, but discards their responses.
    pub(super) fn discard_queued_responses(&mut self) {
        if let Some(backlog) = self.backlog.as_mut() {
            backlog.calls.discard_responses();
        }
    }

    pub(super) fn free_empty_backlog(&mut self) {
        if self.backlog.as_ref().is_some_and(|backlog| backlog.is_empty()) {
            self.backlog = None;
        }
    }
}
