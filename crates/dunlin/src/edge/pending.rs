//! User code that is pending: handlers and validators. Code that is ready at its first poll
//! (`service/start.rs`) never comes here: it costs no task, timer or wake-up.
//!
//! A shard polls its pending futures in one set. Each has a deadline, the request timeout. A panic ends the
//! call, never the shard.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use super::SlotKey;
use super::clock::STEP_MAX;
use crate::context::{AppContext, Who};
use crate::error::{Error, Result};
use crate::service::{CallKind, Reply, Started};

/// How user code ended.
#[derive(Debug)]
pub(crate) enum RunResult<T> {
    /// It returned.
    Returned(T),
    /// It panicked. The panic hook of the process has reported it.
    Panicked,
    /// It did not return in time, and was dropped.
    TimedOut,
    /// It was pending while too many others were, and was dropped.
    Overloaded,
}

impl RunResult<Result<Reply>> {
    /// Converts the outcome to the answer of the call. Failures are counted and logged.
    pub(crate) fn into_result(
        self,
        route: &str,
        kind: CallKind,
        app: &AppContext,
        who: impl Fn() -> Who,
    ) -> Result<Reply> {
        match self {
            Self::Returned(Ok(reply)) => Ok(reply),
            Self::Returned(Err(error)) => {
                app.call_log.failed(route, kind, &error, who);
                Err(error)
            }
            Self::Panicked => {
                app.stats.panics.add(1);
                app.call_log.panicked(route, who);
                Err(Error::internal("internal error"))
            }
            // Built-in services limit the time of their calls to each other, and report what that loses.
            Self::TimedOut if route.starts_with('$') && who().0 == 0 => {
                tracing::debug!(route, "a call of a built-in service took too long and was dropped");
                Err(Error::timeout("the handler did not finish in time"))
            }
            Self::TimedOut => {
                app.stats.timeouts.add(1);
                app.call_log.timed_out(route, who);
                Err(Error::timeout("the handler did not finish in time"))
            }
            Self::Overloaded => {
                app.stats.overloads.add(1);
                let error = Error::overloaded("too many pending calls");
                app.call_log.failed(route, kind, &error, who);
                Err(error)
            }
        }
    }
}

/// Runs user code to its end or until `deadline`, for callers outside of a shard.
pub(crate) async fn run_until<T>(
    mut future: Pin<Box<dyn Future<Output = T> + Send>>,
    deadline: Instant,
) -> RunResult<T> {
    let mut deadline = Deadline::new(sleep_until(deadline));
    let outcome = poll_fn(|cx| match poll_contained(&mut future, cx) {
        Poll::Pending if deadline.has_passed(cx) => Poll::Ready(RunResult::TimedOut),
        polled => polled,
    });
    let outcome = outcome.await;
    // Dropping it runs user code, which may panic.
    catch_unwind(AssertUnwindSafe(|| drop(future))).ok();
    outcome
}

/// Polls a future once, containing its panic.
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

/// Extension of a deadline that passed while the shard was paused: what the code waits for may have arrived
/// meanwhile.
const EXTENSION: Duration = Duration::from_secs(1);

/// The deadline of user code.
struct Deadline {
    sleep: Pin<Box<Sleep>>,
    was_extended: bool,
}

impl Deadline {
    fn new(sleep: Sleep) -> Self {
        Self { sleep: Box::pin(sleep), was_extended: false }
    }

    /// Whether the deadline has passed. If not, the task is woken when it does.
    fn has_passed(&mut self, cx: &mut Context<'_>) -> bool {
        if self.sleep.as_mut().poll(cx).is_pending() {
            return false;
        }
        let is_late = self.sleep.deadline().elapsed() > STEP_MAX;
        if !is_late || std::mem::replace(&mut self.was_extended, true) {
            return true;
        }
        self.sleep.as_mut().reset(Instant::now() + EXTENSION);
        self.sleep.as_mut().poll(cx).is_ready()
    }
}

/// A pending future, with the slot and the label that its outcome belongs to.
struct PendingFuture<T, L> {
    key: SlotKey,
    label: Option<L>,
    /// `None` once it is done: the future may own much, so it is dropped at once.
    future: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
    deadline: Deadline,
}

/// Outcome of a future that was pending.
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
        let outcome = match poll_contained(future, cx) {
            Poll::Ready(outcome) => outcome,
            Poll::Pending if this.deadline.has_passed(cx) => RunResult::TimedOut,
            Poll::Pending => return Poll::Pending,
        };
        let finished = this.future.take();
        // Dropping it runs user code, which may panic.
        catch_unwind(AssertUnwindSafe(|| drop(finished))).ok();
        Poll::Ready(this.label.take().map(|label| Completed { key: this.key, label, outcome }))
    }
}

/// The pending futures of one shard. The label `L` is returned with the outcome.
pub(crate) struct PendingSet<T, L> {
    futures: FuturesUnordered<PendingFuture<T, L>>,
    timeout: Duration,
}

/// Pending calls of one shard. Each session has a limit on its unanswered messages; this limit is for clients
/// that start calls and disconnect, over and over. Calls that are ready at once are never refused.
pub(crate) const PENDING_MAX: usize = 65_536;

impl<T: Send + 'static, L: Unpin> PendingSet<T, L> {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { futures: FuturesUnordered::new(), timeout }
    }

    /// Number of futures that have not finished.
    pub(crate) fn count(&self) -> usize {
        self.futures.len()
    }

    /// The next outcome. `None`: no future has finished; the task is woken when one does.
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

    /// Returns the outcome of started code if it is ready. Otherwise keeps its future, and
    /// [`PendingSet::poll_completed`] returns the outcome with `key` and the label.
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
            // Dropping the future runs user code, which may panic.
            catch_unwind(AssertUnwindSafe(|| drop(future))).ok();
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
        let (answer, answered) = tokio::sync::oneshot::channel();
        let served = async { answered.await.unwrap() };
        assert!(pending.submit(key, || 1, Started::polled(Box::pin(served))).is_pending());
        assert!(pending.submit(key, || 2, Started::polled(Box::pin(std::future::pending()))).is_pending());
        let mut cx = Context::from_waker(std::task::Waker::noop());
        assert!(pending.poll_completed(&mut cx).is_none());
        tokio::time::advance(Duration::from_secs(60)).await;
        // The shard takes its next turn before the task that sends the answer.
        assert!(pending.poll_completed(&mut cx).is_none());
        answer.send(7).unwrap();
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
    async fn over_the_limit_a_pending_call_is_refused_and_one_that_is_ready_is_answered() {
        let key = SlotKey { index: 0, generation: 0 };
        let mut pending = PendingSet::<u32, u32>::new(Duration::from_secs(10));
        for label in 0..u32::try_from(PENDING_MAX).unwrap() {
            assert!(
                pending.submit(key, || label, Started::polled(Box::pin(std::future::pending()))).is_pending()
            );
        }
        let refused = pending.submit(key, || 0, Started::polled(Box::pin(std::future::pending())));
        assert!(matches!(refused, Poll::Ready(RunResult::Overloaded)), "{refused:?}");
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
