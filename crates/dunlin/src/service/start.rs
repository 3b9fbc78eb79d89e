//! The allocation-free fast path for starting a call.
//!
//! Most handlers finish in their first poll, so each shard keeps one reusable box per route and polls the
//! call's future there once. If the future is still pending, the caller takes it along with the box.
//!
//! Invariants: a panic is caught and fails only its own call; a box is empty between calls; a box is never
//! reused after a panic.

use std::fmt;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use super::call::{Call, CallFuture, Reply};
use crate::error::Result;

/// The state of user code after its first poll.
pub enum Started<T> {
    /// It finished.
    Done(T),
    /// It panicked. The process's panic hook has already reported that.
    Panicked,
    /// It is pending. The first poll used a no-op waker, so the owner must poll the future again before
    /// waiting for a wakeup.
    Pending(Pin<Box<dyn Future<Output = T> + Send>>),
}

impl<T> Started<T> {
    pub(crate) fn polled(mut future: Pin<Box<dyn Future<Output = T> + Send>>) -> Self {
        match catch_panic(|| future.as_mut().poll(&mut Context::from_waker(Waker::noop()))) {
            Some(Poll::Ready(output)) => Self::Done(output),
            Some(Poll::Pending) => Self::Pending(future),
            None => Self::Panicked,
        }
    }
}

#[inline]
fn catch_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(work)).ok()
}

impl<T> fmt::Debug for Started<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Done(_) => "Done",
            Self::Panicked => "Panicked",
            Self::Pending(_) => "Pending",
        })
    }
}

/// A route's function, which turns a call into its response.
pub trait RouteFn: Send + Sync {
    /// Returns the call's future, which does nothing until polled.
    fn call(self: Arc<Self>, call: Call) -> CallFuture;

    /// Returns a copy with a separate reference count.
    fn for_shard(&self) -> Arc<dyn RouteFn>;

    /// Creates the starter for one shard.
    fn starter(self: Arc<Self>) -> Box<dyn Start>;
}

/// Starts one route's calls on one shard.
pub trait Start: Send {
    /// Creates the call's future and polls it once.
    fn start(&mut self, call: Call) -> Started<Result<Reply>>;
}

/// Creates a route's function from an async function that takes the whole call.
pub fn route_fn<M, F>(function: M) -> Arc<dyn RouteFn>
where
    M: Fn(Call) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Result<Reply>> + Send + 'static,
{
    Arc::new(CallFn(function))
}

#[derive(Clone)]
struct CallFn<M>(M);

impl<M, F> RouteFn for CallFn<M>
where
    M: Fn(Call) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Result<Reply>> + Send + 'static,
{
    fn call(self: Arc<Self>, call: Call) -> CallFuture {
        Box::pin(async move { (self.0)(call).await })
    }

    fn for_shard(&self) -> Arc<dyn RouteFn> {
        Arc::new(self.clone())
    }

    fn starter(self: Arc<Self>) -> Box<dyn Start> {
        Box::new(Starter { function: self, slot: FutureSlot(None) })
    }
}

impl<M, F> Start for Starter<CallFn<M>, F>
where
    M: Fn(Call) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Result<Reply>> + Send + 'static,
{
    fn start(&mut self, call: Call) -> Started<Result<Reply>> {
        let function = &self.function.0;
        match self.slot.poll(&mut (), |()| Ok(function(call)), |outcome, ()| outcome) {
            Polled::Done(outcome) => Started::Done(outcome),
            Polled::Panicked => Started::Panicked,
            Polled::Pending(future) => Started::Pending(Box::pin(future)),
        }
    }
}

/// Creates a route's function from two halves, so that the future needn't own the call. `begin` creates the
/// future, and `end` converts its output into the response.
pub(super) fn split_route_fn<B, F, E>(begin: B, end: E) -> Arc<dyn RouteFn>
where
    B: Fn(&mut Call) -> Result<F> + Clone + Send + Sync + 'static,
    F: Future + Send + 'static,
    E: Fn(F::Output, &Call) -> Result<Reply> + Clone + Send + Sync + 'static,
{
    Arc::new(SplitFn { begin, end })
}

#[derive(Clone)]
struct SplitFn<B, E> {
    begin: B,
    end: E,
}

impl<B, F, E> RouteFn for SplitFn<B, E>
where
    B: Fn(&mut Call) -> Result<F> + Clone + Send + Sync + 'static,
    F: Future + Send + 'static,
    E: Fn(F::Output, &Call) -> Result<Reply> + Clone + Send + Sync + 'static,
{
    fn call(self: Arc<Self>, mut call: Call) -> CallFuture {
        Box::pin(async move {
            let future = (self.begin)(&mut call)?;
            let output = future.await;
            (self.end)(output, &call)
        })
    }

    fn for_shard(&self) -> Arc<dyn RouteFn> {
        Arc::new(self.clone())
    }

    fn starter(self: Arc<Self>) -> Box<dyn Start> {
        Box::new(Starter { function: self, slot: FutureSlot(None) })
    }
}

impl<B, F, E> Start for Starter<SplitFn<B, E>, F>
where
    B: Fn(&mut Call) -> Result<F> + Clone + Send + Sync + 'static,
    F: Future + Send + 'static,
    E: Fn(F::Output, &Call) -> Result<Reply> + Clone + Send + Sync + 'static,
{
    fn start(&mut self, mut call: Call) -> Started<Result<Reply>> {
        let SplitFn { begin, end } = &*self.function;
        match self.slot.poll(&mut call, begin, end) {
            Polled::Done(outcome) => Started::Done(outcome),
            Polled::Panicked => Started::Panicked,
            Polled::Pending(future) => {
                let function = self.function.clone();
                Started::Pending(Box::pin(async move {
                    let output = future.await;
                    (function.end)(output, &call)
                }))
            }
        }
    }
}

struct Starter<T, F> {
    function: Arc<T>,
    slot: FutureSlot<F>,
}

/// A route's reusable box, empty between calls. `None` if a pending call took it, or before the first call.
struct FutureSlot<F>(Option<Pin<Box<Option<F>>>>);

enum Polled<F> {
    Done(Result<Reply>),
    Panicked,
    Pending(PendingFuture<F>),
}

impl<F: Future> FutureSlot<F> {
    /// Puts the future from `begin` in the box and polls it once. `end` converts its output to the response.
    #[inline]
    fn poll<C>(
        &mut self,
        call: &mut C,
        begin: impl FnOnce(&mut C) -> Result<F>,
        end: impl FnOnce(F::Output, &C) -> Result<Reply>,
    ) -> Polled<F> {
        let mut boxed = self.0.take().unwrap_or_else(|| Box::pin(None));
        let polled = catch_panic(|| {
            match begin(call) {
                Ok(future) => boxed.set(Some(future)),
                Err(error) => return Poll::Ready(Err(error)),
            }

            let Some(future) = boxed.as_mut().as_pin_mut() else { return Poll::Pending };
            let output = ready!(future.poll(&mut Context::from_waker(Waker::noop())));
            boxed.set(None);
            Poll::Ready(end(output, call))
        });

        match polled {
            Some(Poll::Ready(outcome)) => {
                self.0 = Some(boxed);
                Polled::Done(outcome)
            }
            Some(Poll::Pending) => Polled::Pending(PendingFuture(boxed)),
            None => {
                // The box may still contain the future, and dropping that runs user code that could panic
                // again.
                catch_panic(|| drop(boxed));
                Polled::Panicked
            }
        }
    }
}

/// A pending future that has taken its route's box.
struct PendingFuture<F>(Pin<Box<Option<F>>>);

impl<F: Future> Future for PendingFuture<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        // The future stays in the box until this value is dropped.
        self.0.as_mut().as_pin_mut().map_or(Poll::Pending, |future| future.poll(cx))
    }
}

/// One shard's starters, by route index.
pub(crate) struct Starters(Box<[Box<dyn Start>]>);

impl Starters {
    pub(super) fn new(functions: impl Iterator<Item = Arc<dyn RouteFn>>) -> Self {
        Self(functions.map(RouteFn::starter).collect())
    }

    pub(super) fn get_mut(&mut self, index: usize) -> Option<&mut dyn Start> {
        match self.0.get_mut(index) {
            Some(starter) => Some(&mut **starter),
            None => None,
        }
    }
}
