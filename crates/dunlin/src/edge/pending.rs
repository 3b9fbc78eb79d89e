//! Polls pending handlers and validators. Code that is ready on its first poll (`service/start.rs`) never
//! reaches this module, so it costs no task, timer or wakeup.
//!
//! A shard polls its pending futures in one set, each with the request timeout as its deadline. A panic fails
//! the call, never the shard.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use super::SlotKey;
use super::clock::STEP_MAX;
use crate::context::{AppContext, Who};
use crate::error::{Error, Result};
use crate::service::{Abort, CallKind, Expiry, Reply, Started, watch_layers};

/// The outcome of running application code.
#[derive(Debug)]
pub(crate) enum RunResult<T> {
    Returned(T),
    /// It panicked. The process's panic hook has already reported that.
    Panicked,
    /// It timed out and was dropped.
    TimedOut,
    /// It was dropped because too many other futures were pending.
    Overloaded,
}

impl RunResult<Result<Reply>> {
    /// Converts the outcome to the call's response. Counts and logs failures.
    pub(crate) fn into_result(
        self,
        route: &str,
        kind: CallKind,
        app: &AppContext,
        who: impl Fn() -> Who,
    ) -> Result<Reply> {
        match self {
            Self::Returned(Ok(reply)) => Ok(reply),
            // The copy lacks the mark, so a calling handler that passes it on fails like any other.
            Self::Returned(Err(error)) if Abort::of(&error).is_some() => Err(error.copied()),
            Self::Returned(Err(error)) => {
                app.call_log.failed(route, kind, &error, who);
                Err(error)
            }
            Self::Panicked => Err(Abort::Panicked.report(route, app, who)),
            // Built-in services set timeouts on their calls to each other, and report any losses themselves.
            // Such calls have no client, so their session ID is 0.
            Self::TimedOut if route.starts_with('$') && who().0 == 0 => {
                tracing::debug!(route, "a call of a built-in service took too long and was dropped");
                Err(Error::timeout("the handler did not finish in time"))
            }
            Self::TimedOut => Err(Abort::TimedOut.report(route, app, who)),
            Self::Overloaded => {
                app.stats.overloads.add(1);
                let error = Error::overloaded("too many pending calls");
                app.call_log.failed(route, kind, &error, who);
                Err(error)
            }
        }
    }
}

/// Runs application code to completion or until `deadline`, for callers outside a shard.
pub(crate) async fn run_until<T>(
    mut future: Pin<Box<dyn Future<Output = T> + Send>>,
    deadline: Instant,
) -> RunResult<T> {
    let mut deadline = Deadline::new(sleep_until(deadline));
    let outcome = poll_fn(|cx| deadline.poll(&mut future, cx)).await;
    drop_contained(future);

    // The handler that made this call has timed out itself. It is about to be dropped, and must not continue.
    if Expiry::is_announced() {
        tokio::task::yield_now().await;
    }
    outcome
}

/// Polls a future once and catches any panic.
fn poll_contained<T>(
    future: &mut Pin<Box<dyn Future<Output = T> + Send>>,
    cx: &mut Context<'_>,
) -> Poll<RunResult<T>> {
    match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(cx))) {
        Ok(Poll::Ready(value)) => Poll::Ready(RunResult::Returned(value)),
        Ok(Poll::Pending) => Poll::Pending,
        Err(_) => Poll::Ready(RunResult::Panicked),
    }
}

/// Drops a future and catches any panic, because its destructors are application code too.
fn drop_contained<F>(future: F) {
    catch_unwind(AssertUnwindSafe(|| drop(future))).ok();
}

/// Extra time for a deadline that expired while the shard was paused, because whatever the code is waiting
/// for may have arrived in the meantime.
const EXTENSION: Duration = Duration::from_secs(1);

/// How long layers may keep running after their call has timed out: enough to release a lock in a database.
const LAYER_GRACE: Duration = Duration::from_secs(1);

struct Deadline {
    sleep: Pin<Box<Sleep>>,
    was_extended: bool,
    /// Whether `sleep` now measures [`LAYER_GRACE`].
    is_in_grace: bool,
}

impl Deadline {
    fn new(sleep: Sleep) -> Self {
        Self { sleep: Box::pin(sleep), was_extended: false, is_in_grace: false }
    }

    /// Polls a future until it finishes or times out. A handler's own call times out with that handler.
    fn poll<T>(
        &mut self,
        future: &mut Pin<Box<dyn Future<Output = T> + Send>>,
        cx: &mut Context<'_>,
    ) -> Poll<RunResult<T>> {
        let has_caller_expired = Expiry::is_announced();
        if !has_caller_expired {
            let (polled, has_returned) = watch_layers(|| poll_contained(future, cx));
            if polled.is_ready() {
                return polled;
            }
            // A result can arrive just before the deadline, as a room's or another node's own timeout does.
            if has_returned && self.sleep.deadline() < Instant::now() + LAYER_GRACE {
                self.begin_grace();
            }
        }

        // Each pass drops the handler or one more layer.
        while has_caller_expired || self.has_passed(cx) {
            match Expiry::announce(|| poll_contained(future, cx)) {
                Expiry::Finished(outcome) => return Poll::Ready(outcome),
                Expiry::Unhandled => return Poll::Ready(RunResult::TimedOut),
                Expiry::Handling => self.begin_grace(),
            }
        }
        Poll::Pending
    }

    /// Gives the layers their extra time, unless they already have it.
    fn begin_grace(&mut self) {
        if !self.is_in_grace {
            self.is_in_grace = true;
            self.sleep.as_mut().reset(Instant::now() + LAYER_GRACE);
        }
    }

    /// Whether the deadline has passed. If not, the task is woken when it does.
    fn has_passed(&mut self, cx: &mut Context<'_>) -> bool {
        if self.sleep.as_mut().poll(cx).is_pending() {
            return false;
        }

        let is_late = self.sleep.deadline().elapsed() > STEP_MAX;
        if !is_late || self.was_extended {
            return true;
        }

        self.was_extended = true;
        self.sleep.as_mut().reset(Instant::now() + EXTENSION);
        self.sleep.as_mut().poll(cx).is_ready()
    }
}

/// A pending future, with the slot and the label that its outcome belongs to.
struct PendingFuture<T, L> {
    key: SlotKey,
    label: Option<L>,
    /// `None` once it completes. The future may own a lot, so it's dropped immediately.
    future: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
    deadline: Deadline,
}

pub(crate) struct Completed<T, L> {
    pub(crate) key: SlotKey,
    pub(crate) label: L,
    pub(crate) outcome: RunResult<T>,
}

impl<T, L: Unpin> Future for PendingFuture<T, L> {
    type Output = Option<Completed<T, L>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let Some(future) = this.future.as_mut() else { return Poll::Ready(None) };
        let outcome = ready!(this.deadline.poll(future, cx));

        let finished = this.future.take();
        drop_contained(finished);
        Poll::Ready(this.label.take().map(|label| Completed { key: this.key, label, outcome }))
    }
}

/// One shard's pending futures. Each outcome is returned with its label `L`.
pub(crate) struct PendingSet<T, L> {
    futures: FuturesUnordered<PendingFuture<T, L>>,
    timeout: Duration,
}

/// The limit on a shard's pending calls. Sessions have their own limit, so this one guards against clients
/// that repeatedly start calls and disconnect. Calls that are ready at once are never rejected.
pub(crate) const PENDING_MAX: usize = 65_536;

impl<T: Send + 'static, L: Unpin> PendingSet<T, L> {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { futures: FuturesUnordered::new(), timeout }
    }

    pub(crate) fn count(&self) -> usize {
        self.futures.len()
    }

    /// Returns the next outcome. If there is none, the task is woken when a future finishes.
    pub(crate) fn poll_completed(&mut self, cx: &mut Context<'_>) -> Option<Completed<T, L>> {
        if self.futures.is_empty() {
            return None;
        }
        while let Poll::Ready(Some(done)) = self.futures.poll_next_unpin(cx) {
            if done.is_some() {
                return done;
            }
        }
        None
    }

    /// Drops all futures, and returns their slots and labels.
    pub(crate) fn cancel_all(&mut self) -> Vec<(SlotKey, L)> {
        let mut canceled = Vec::new();
        for PendingFuture { key, label, future, .. } in std::mem::take(&mut self.futures) {
            drop_contained(future);
            canceled.extend(label.map(|label| (key, label)));
        }
        canceled
    }

    /// Returns the started code's outcome if it's ready. Otherwise, stores the future, and
    /// [`PendingSet::poll_completed`] later returns the outcome with `key` and the label.
    pub(crate) fn submit(
        &mut self,
        key: SlotKey,
        label: impl FnOnce() -> L,
        started: Started<T>,
    ) -> Poll<RunResult<T>> {
        let future = match started {
            Started::Done(value) => return Poll::Ready(RunResult::Returned(value)),
            Started::Panicked => return Poll::Ready(RunResult::Panicked),
            Started::Pending(future) => future,
        };

        if self.futures.len() >= PENDING_MAX {
            drop_contained(future);
            return Poll::Ready(RunResult::Overloaded);
        }

        let deadline = Deadline::new(sleep(self.timeout));
        self.futures.push(PendingFuture { key, label: Some(label()), future: Some(future), deadline });
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn panics_and_timeouts_of_user_code_are_contained_and_so_is_a_panic_in_its_drop() {
        struct Bomb;
        impl Drop for Bomb {
            fn drop(&mut self) {
                panic!("dropped");
            }
        }
        let soon = Instant::now() + Duration::from_secs(1);
        assert!(matches!(run_until(Box::pin(async { 7 }), soon).await, RunResult::Returned(7)));
        let panics = async {
            panic!("asked to");
        };
        assert!(matches!(run_until::<()>(Box::pin(panics), soon).await, RunResult::Panicked));
        let late = async {
            let _bomb = Bomb;
            std::future::pending::<()>().await;
        };
        assert!(matches!(run_until(Box::pin(late), soon).await, RunResult::TimedOut));
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_whose_deadline_passed_during_a_pause_can_still_finish() {
        let key = SlotKey { index: 0, generation: 0 };
        let mut pending = PendingSet::<u32, u32>::new(Duration::from_secs(10));
        let (responder, response) = tokio::sync::oneshot::channel();
        let served = async { response.await.unwrap() };
        assert!(pending.submit(key, || 1, Started::polled(Box::pin(served))).is_pending());
        assert!(pending.submit(key, || 2, Started::polled(Box::pin(std::future::pending()))).is_pending());
        let mut cx = Context::from_waker(std::task::Waker::noop());
        assert!(pending.poll_completed(&mut cx).is_none());
        tokio::time::advance(Duration::from_secs(60)).await;
        // The shard takes its next turn before the task that sends the response.
        assert!(pending.poll_completed(&mut cx).is_none());
        responder.send(7).unwrap();
        let done = pending.poll_completed(&mut cx).unwrap();
        assert!(matches!((done.label, done.outcome), (1, RunResult::Returned(7))));
        tokio::time::advance(Duration::from_millis(1_100)).await;
        let done = pending.poll_completed(&mut cx).unwrap();
        assert!(
            matches!((done.label, done.outcome), (2, RunResult::TimedOut)),
            "the other call times out after its extension"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn over_the_limit_a_pending_call_is_rejected_and_one_that_is_ready_gets_a_response() {
        let key = SlotKey { index: 0, generation: 0 };
        let mut pending = PendingSet::<u32, u32>::new(Duration::from_secs(10));
        for label in 0..u32::try_from(PENDING_MAX).unwrap() {
            assert!(
                pending.submit(key, || label, Started::polled(Box::pin(std::future::pending()))).is_pending()
            );
        }
        let rejected = pending.submit(key, || 0, Started::polled(Box::pin(std::future::pending())));
        assert!(matches!(rejected, Poll::Ready(RunResult::Overloaded)), "{rejected:?}");
        let served = pending.submit(key, || 0, Started::polled(Box::pin(async { 7 })));
        assert!(matches!(served, Poll::Ready(RunResult::Returned(7))), "{served:?}");
        tokio::time::advance(Duration::from_millis(10_100)).await;
        let count = poll_fn(|cx| {
            let mut count = 0;
            while pending.poll_completed(cx).is_some() {
                count += 1;
            }
            Poll::Ready(count)
        });
        // As in a shard, which has budgets of its own.
        let timed_out = tokio::task::coop::unconstrained(count).await;
        assert_eq!(timed_out, PENDING_MAX, "each call ends by its deadline");
    }
}
