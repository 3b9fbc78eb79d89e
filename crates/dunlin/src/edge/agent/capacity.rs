//! Backpressure: how much input an agent accepts, and how long that input has waited in the socket.
//!
//! An agent is *full* at `unanswered_max` application calls, and stops reading. Requests in the socket carry
//! no arrival time, so they would run long after their deadlines. An agent that stays full therefore reads
//! ahead until the socket is empty, and dates those requests from the moment it stopped reading.
//!
//! Calls that are ordered per room don't make an agent full, because they must not delay other calls.
//!
//! Invariants: at most `unanswered_max` application calls run, and at most that many notifications are
//! outstanding; [`READ_AHEAD_FACTOR`] and [`QUEUED_BYTES_MAX`] bound all calls together.

use dunlin_wire::Millis;

use super::{Agent, AgentContext};
use crate::context::AppContext;
use crate::service::millis;

/// An agent is also full once its queued application calls reach this many payload bytes.
pub(super) const QUEUED_BYTES_SOFT_MAX: usize = 256 * 1024;
/// Hard limit on the payload bytes of all queued calls. It matches the default send queue size.
const QUEUED_BYTES_MAX: usize = 1024 * 1024;
/// Hard limit on the number of outstanding calls, as a multiple of `unanswered_max`.
const READ_AHEAD_FACTOR: u16 = 32;
/// An agent reads ahead after it has been full for `request_timeout` divided by this.
const READ_AHEAD_DIVISOR: u32 = 10;

/// Marks that input may be waiting in the socket because the agent is or was full.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unread {
    /// When the socket was last known to be empty.
    since: Millis,
    is_read_ahead: bool,
}

impl Agent {
    /// Whether the limits on outstanding messages allow another one.
    #[inline]
    pub(super) fn is_within_limits(&self, app: &AppContext) -> bool {
        if self.backlog.is_none() {
            return self.outstanding < app.gate.unanswered_max;
        }
        self.is_backlog_within_limits(app)
    }

    #[inline(never)]
    fn is_backlog_within_limits(&self, app: &AppContext) -> bool {
        let is_read_ahead = self.unread().is_some_and(|unread| unread.is_read_ahead);
        !self.is_at_hard_limit(app)
            && !self.has_too_many_notifies(app)
            && (is_read_ahead || !self.is_full(app))
    }

    /// Whether another application call may run.
    #[inline]
    pub(super) fn may_run_more(&self, app: &AppContext) -> bool {
        let max = app.gate.unanswered_max;
        self.outstanding < max || self.running_in_application() < max.into()
    }

    fn running_in_application(&self) -> usize {
        let load = self.load();
        usize::from(self.outstanding).saturating_sub(load.waiting() + load.running_per_room)
    }

    fn is_full(&self, app: &AppContext) -> bool {
        let waiting = self.load().application;
        self.running_in_application() + waiting.count >= app.gate.unanswered_max.into()
            || waiting.len >= QUEUED_BYTES_SOFT_MAX
    }

    fn is_at_hard_limit(&self, app: &AppContext) -> bool {
        let load = self.load();
        self.outstanding >= app.gate.unanswered_max.saturating_mul(READ_AHEAD_FACTOR)
            || load.application.len + load.per_room.len >= QUEUED_BYTES_MAX
    }

    /// Notifications don't expire, so only socket backpressure can slow their sender down.
    fn has_too_many_notifies(&self, app: &AppContext) -> bool {
        self.load().notifications + usize::from(self.running_notifies) >= app.gate.unanswered_max.into()
    }

    fn unread(&self) -> Option<Unread> {
        self.backlog.as_ref()?.unread
    }

    /// Returns the earliest time at which the current message may have arrived.
    #[inline]
    pub(super) fn arrival(&self, now: Millis) -> Millis {
        self.unread().map_or(now, |unread| unread.since)
    }

    /// Records whether input is waiting. Called after each step; `has_unread_input` refers to the socket.
    #[inline]
    pub(crate) fn track_input(&mut self, has_unread_input: bool, ctx: &mut AgentContext<'_>) {
        if self.backlog.is_some() || self.outstanding >= ctx.app().gate.unanswered_max {
            self.track_unread(has_unread_input || self.has_unprocessed_input(), ctx);
        }
    }

    #[inline(never)]
    fn track_unread(&mut self, has_input: bool, ctx: &mut AgentContext<'_>) {
        let pause_ms = u64::from(millis(ctx.app().gate.request_timeout) / READ_AHEAD_DIVISOR);
        let since = self.unread_since(has_input, ctx);
        let unread = since.map(|since| Unread { since, is_read_ahead: ctx.now.since(since) > pause_ms });

        if let Some(Unread { since, is_read_ahead: false }) = unread {
            ctx.wake_by(since.plus(pause_ms + 1));
        }
        if unread.is_some() || self.backlog.is_some() {
            self.backlog.get_or_insert_default().unread = unread;
            self.free_empty_backlog();
        }
    }

    /// Returns since when input may have waited in the socket, if that wait counts against its deadline.
    fn unread_since(&self, has_input: bool, ctx: &AgentContext<'_>) -> Option<Millis> {
        let app = ctx.app();
        // These pauses allow no read-ahead, so the input's age is unknown and the wait doesn't count.
        let is_slowed = self.is_throttled || ctx.is_blocked || self.has_too_many_notifies(app);
        if is_slowed || self.is_detached() || self.is_closing() {
            return None;
        }

        if has_input && let Some(unread) = self.unread() {
            return Some(unread.since);
        }
        if self.is_full(app) || self.is_at_hard_limit(app) { Some(ctx.now) } else { None }
    }
}
