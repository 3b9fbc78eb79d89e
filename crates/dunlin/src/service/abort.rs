//! Turns a timeout or a panic into an error that the application's layers receive, so that their code after
//! the call still runs.
//!
//! Each such layer wraps an [`AbortBoundary`]. The call's runner (`edge/pending.rs`) owns the deadline, and
//! announces its [`Expiry`] during one poll. The innermost pending boundary then drops what it wraps.
//!
//! Invariant: each abort is counted and logged once, whatever the layers make of its error.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

use super::call::{Call, CallFuture, Reply};
use super::layer::{CallService, Layered};
use super::start::{Start, Started};
use crate::context::{AppContext, Who, who};
use crate::error::{Error, Result};

tokio::task_local! {
    /// Whether the call that is being polled has timed out, and no boundary has handled that yet.
    static IS_EXPIRED: Cell<bool>;
    /// Whether a layer has received its result during the current poll.
    static HAS_RETURNED: Cell<bool>;
}

/// Why a handler never returned. As an error's cause, it marks one that is already counted and logged.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum Abort {
    #[error("the handler panicked")]
    Panicked,
    #[error("the handler timed out")]
    TimedOut,
}

impl Abort {
    pub(crate) fn of(error: &Error) -> Option<Self> {
        error.cause()?.downcast_ref().copied()
    }

    /// Counts and logs the abort, and returns the caller's error.
    pub(crate) fn report(self, route: &str, app: &AppContext, who: impl FnOnce() -> Who) -> Error {
        match self {
            Self::Panicked => {
                app.stats.panics.add(1);
                app.call_log.panicked(route, who);
                Error::internal("internal error")
            }
            Self::TimedOut => {
                app.stats.timeouts.add(1);
                app.call_log.timed_out(route, who);
                Error::timeout("the handler did not finish in time")
            }
        }
    }
}

/// The outcome of polling a call that has timed out.
pub(crate) enum Expiry<T> {
    Finished(T),
    /// A layer has received the timeout, and is waiting for something else now.
    Handling,
    /// No layer is left to receive it.
    Unhandled,
}

impl Expiry<()> {
    /// Whether the caller is being polled as a part of a call that has timed out.
    pub(crate) fn is_announced() -> bool {
        IS_EXPIRED.try_with(Cell::get).unwrap_or(false)
    }

    /// Runs `poll` with the timeout announced.
    pub(crate) fn announce<T>(poll: impl FnOnce() -> Poll<T>) -> Expiry<T> {
        IS_EXPIRED.sync_scope(Cell::new(true), || match poll() {
            Poll::Ready(outcome) => Expiry::Finished(outcome),
            Poll::Pending if Self::is_announced() => Expiry::Unhandled,
            Poll::Pending => Expiry::Handling,
        })
    }
}

/// Runs `poll`, and also returns whether a layer has begun its code after the call.
pub(crate) fn watch_layers<T>(poll: impl FnOnce() -> T) -> (T, bool) {
    HAS_RETURNED.sync_scope(Cell::new(false), || (poll(), HAS_RETURNED.with(Cell::get)))
}

/// Everything inside one of the application's layers.
pub(super) struct AbortBoundary(pub(super) CallService);

impl Layered for AbortBoundary {
    fn call(&self, call: Call) -> CallFuture {
        let session = call.session().clone();
        let entry = call.entry().clone();
        let inner = self.0.dispatch(call);
        Box::pin(async move {
            catch_abort(inner).await.unwrap_or_else(|abort| {
                Err(abort.report(entry.name(), session.app(), || who(&session)).with_cause(abort))
            })
        })
    }

    fn start(&self, call: Call, _: &mut dyn Start) -> Started<Result<Reply>> {
        Started::polled(self.call(call))
    }
}

async fn catch_abort(mut inner: CallFuture) -> Result<Result<Reply>, Abort> {
    let outcome = poll_fn(|context| {
        let polled = catch_unwind(AssertUnwindSafe(|| inner.as_mut().poll(context)));
        // Clearing the flag lets the outer layers wait for this one.
        let is_expired = IS_EXPIRED.try_with(Cell::take).unwrap_or(false);

        if let Poll::Ready(result) = polled.map_err(|_| Abort::Panicked)? {
            return Poll::Ready(Ok(result));
        }
        if is_expired { Poll::Ready(Err(Abort::TimedOut)) } else { Poll::Pending }
    });
    let outcome = outcome.await;
    // No one watches a call's first poll, which is far from its deadline.
    HAS_RETURNED.try_with(|has_returned| has_returned.set(true)).ok();

    // The handler releases what it holds before the layer continues. Its destructors can panic too.
    catch_unwind(AssertUnwindSafe(|| drop(inner))).ok();
    outcome
}
