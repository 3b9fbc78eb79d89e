//! Tracks how long a call has been queued, and whether it may still start.
//!
//! A call can pass through several queues: its session's on the gate, that of the session's copy on another
//! node, and a mailbox. Each queue measures its own share, and the call carries the total. Nodes therefore
//! need no common clock, and a call that doesn't wait never reads one.
//!
//! Invariant: a request that has waited past its limit never starts, and is counted and logged.

use std::sync::Arc;
use std::time::Duration;

use metrics::histogram;
use serde_json::json;
use tokio::time::Instant;

use super::call::{Call, CallKind};
use super::entry::RouteEntry;
use crate::context::{Waited, who};
use crate::error::{Error, Result};
use crate::session::Session;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) ms: u32,
    max_ms: u32,
}

impl Wait {
    pub(crate) const UNLIMITED: Self = Self { ms: 0, max_ms: u32::MAX };

    /// The limit for a caller that waits for `timeout`: a request must start within 90% of it. Otherwise
    /// every call in a long queue would start just before its caller gives up, and none would succeed.
    pub(crate) fn within(timeout: Duration) -> Self {
        let timeout_ms = millis(timeout);
        Self { ms: 0, max_ms: timeout_ms - timeout_ms / 10 }
    }

    /// Removes the limit for a notification, because its sender wouldn't notice if it were dropped.
    #[inline]
    pub(crate) fn of_kind(self, kind: CallKind) -> Self {
        if kind == CallKind::Request { self } else { Self::UNLIMITED }
    }

    /// Adds time that was spent in another queue, possibly on another node.
    #[must_use]
    pub(crate) const fn plus(self, ms: u32) -> Self {
        Self { ms: self.ms.saturating_add(ms), ..self }
    }

    /// Returns how much longer the call can wait and still start, or `None` without a limit.
    pub(crate) fn left_ms(self) -> Option<u64> {
        if self.max_ms < u32::MAX { Some(self.max_ms.saturating_sub(self.ms).into()) } else { None }
    }
}

/// Converts to whole milliseconds, saturating at 49 days.
pub(crate) fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

pub(crate) fn expired() -> Error {
    Error::timeout("the request waited too long and did not run").with_details(json!({ "reason": "expired" }))
}

impl Call {
    /// Records that the call spent `time` in a queue of your [`Handler`](super::Handler) or layer. The node
    /// counts and logs it like a wait in its own queues.
    ///
    /// # Errors
    ///
    /// Returns code 504 if this is a request whose total wait now exceeds its limit. You must not run it
    /// then.
    #[cold]
    pub fn record_wait(&self, time: Duration) -> Result<()> {
        let entry = self.entry();
        let session = self.session();
        let named = || entry.room_order.as_ref()?.read_call(entry.name(), self.body()).1;
        let room = || named().or_else(|| session.room_for(entry.info()));
        record(entry, session, self.wait, time, &room)
    }

    /// Records the wait in the session's queue, and adds it to the total for the queues that follow.
    pub(crate) fn end_wait(&mut self, time: Duration) -> Result<()> {
        self.record_wait(time)?;
        self.wait = self.wait.plus(millis(time));
        Ok(())
    }
}

/// Measures a call's time in a mailbox.
pub(crate) struct MailboxWait {
    entry: Arc<RouteEntry>,
    session: Session,
    wait: Wait,
    since: Instant,
}

impl MailboxWait {
    pub(crate) fn begin(call: &Call) -> Self {
        let entry = call.entry().clone();
        let session = call.session().clone();
        Self { entry, session, wait: call.wait, since: Instant::now() }
    }

    /// Records the wait, and fails with [`expired`] if the call must no longer start. If the caller has given
    /// up (`is_abandoned`), even a notification can expire.
    pub(crate) fn end(self, room: Option<&str>, is_abandoned: bool) -> Result<()> {
        let Self { entry, session, mut wait, since } = self;
        if is_abandoned && wait.left_ms().is_none() {
            wait.max_ms = session.app().gate.wait.max_ms;
        }
        record(&entry, &session, wait, since.elapsed(), &|| room.map(str::to_owned))
    }
}

/// Adds one queue's `time` to the metrics, and logs a long wait. `wait` covers the previous queues.
fn record(
    entry: &RouteEntry,
    session: &Session,
    wait: Wait,
    time: Duration,
    room: &dyn Fn() -> Option<String>,
) -> Result<()> {
    let ms = millis(time);
    if ms == 0 {
        return Ok(());
    }

    let app = session.app();
    let wait = wait.plus(ms);
    let register = || histogram!("dunlin_call_wait_seconds", "route" => entry.label().into_owned());
    entry.wait_seconds.get_or_init(register).record(time);
    app.stats.waits.add(1);
    app.stats.wait_ms.add(ms.into());

    // The framework's own calls have separate limits, and aren't application work.
    if entry.skips_layers() {
        return Ok(());
    }

    let waited = || Waited { route: entry.name(), room: room(), ms: wait.ms, who: who(session) };
    if wait.ms > wait.max_ms {
        app.stats.calls_expired.add(1);
        app.call_log.expired(waited);
        return Err(expired());
    }
    if wait.ms > app.gate.wait.max_ms / 2 {
        app.call_log.late(waited);
    }
    Ok(())
}
