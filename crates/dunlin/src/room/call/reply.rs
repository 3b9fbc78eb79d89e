//! [`RoomReply`]: the future of a call to a room. It allocates only if the call has to wait.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::task::coop::poll_proceed;

use crate::error::Result;
use crate::service::{CallFuture, Reply};

/// Resolves to the result of a call that was sent to its room.
#[must_use = "dropping it cancels a call that hasn't started"]
pub struct RoomReply(Progress);

enum Progress {
    /// `None` once the result has been returned.
    Done(Option<Result<Reply>>),
    Waits(CallFuture),
}

impl RoomReply {
    pub(super) const fn done(result: Result<Reply>) -> Self {
        Self(Progress::Done(Some(result)))
    }

    pub(super) fn waits(future: impl Future<Output = Result<Reply>> + Send + 'static) -> Self {
        Self(Progress::Waits(Box::pin(future)))
    }
}

impl Future for RoomReply {
    type Output = Result<Reply>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<Reply>> {
        match &mut self.0 {
            Progress::Done(result) => {
                // Otherwise a task that calls in a loop would never yield.
                ready!(poll_proceed(context)).made_progress();
                Poll::Ready(result.take().expect("a finished future is not polled again"))
            }
            Progress::Waits(future) => future.as_mut().poll(context),
        }
    }
}

impl fmt::Debug for RoomReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RoomReply").finish_non_exhaustive()
    }
}
