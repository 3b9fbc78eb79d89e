//! The sending half of a link: a bounded queue of frames, and the stream of batches that tonic reads from it.

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use futures_util::task::AtomicWaker;
use tokio_util::sync::CancellationToken;

use crate::core::{FrameQueue, QueueError};
use crate::error::SendError;
use crate::frame::{Batch, Frame};

/// Sends frames on one link.
#[derive(Debug, Default)]
pub struct FrameSender {
    queue: Mutex<FrameQueue>,
    waker: AtomicWaker,
    overflowed: CancellationToken,
    /// Round trip time of the last ping in microseconds; 0 before the first one.
    round_trip_us: AtomicU64,
}

impl FrameSender {
    fn queue(&self) -> MutexGuard<'_, FrameQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends a frame to the queue.
    ///
    /// # Errors
    ///
    /// [`SendError`]; [`SendError::Unreachable`] once the link has ended.
    pub fn send(&self, frame: Frame) -> Result<(), SendError> {
        let pushed = self.queue().push(frame);
        match pushed {
            Ok(is_first) => {
                if is_first {
                    self.waker.wake();
                }
                Ok(())
            }
            Err(QueueError::Full) => Err(SendError::Overloaded),
            Err(QueueError::Overflowed) => {
                self.overflow();
                Err(SendError::Unreachable)
            }
            Err(QueueError::Closed) => Err(SendError::Unreachable),
        }
    }

    /// Appends a frame to which the caller has applied a limit of its own. It is dropped if the link has ended.
    pub(super) fn append(&self, frame: Frame) {
        let appended = self.queue().append(frame);
        if appended == Ok(true) {
            self.waker.wake();
        }
    }

    /// Ends the link, because a frame that must arrive did not fit.
    pub(super) fn overflow(&self) {
        self.overflowed.cancel();
    }

    /// Approximate bytes of the queued frames.
    #[must_use]
    pub fn queued_len(&self) -> usize {
        self.queue().len()
    }

    /// Waits until a frame that must arrive did not fit into the queue. The link has to end then.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn overflowed(&self) {
        self.overflowed.cancelled().await;
    }

    pub(super) fn set_round_trip_us(&self, us: u64) {
        self.round_trip_us.store(us.max(1), Ordering::Relaxed);
    }

    /// Round trip time of the last ping.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        let us = self.round_trip_us.load(Ordering::Relaxed);
        (us > 0).then(|| Duration::from_micros(us))
    }

    /// Accepts no more frames. The stream ends after those that are queued.
    pub fn close(&self) {
        self.queue().close();
        self.waker.wake();
    }

    /// The queued frames, and those that follow. There may be one such stream; dropping it closes the queue.
    #[must_use]
    pub const fn batches(self: Arc<Self>) -> BatchStream {
        BatchStream(self)
    }
}

/// The frames of a [`FrameSender`], in batches.
#[derive(Debug)]
pub struct BatchStream(Arc<FrameSender>);

impl BatchStream {
    fn poll(&self, cx: &Context<'_>) -> Poll<Option<Batch>> {
        let take = || {
            let mut queue = self.0.queue();
            match queue.pop_batch() {
                Some(batch) => Poll::Ready(Some(batch)),
                None if queue.is_done() => Poll::Ready(None),
                None => Poll::Pending,
            }
        };
        let taken = take();
        if taken.is_ready() {
            return taken;
        }
        self.0.waker.register(cx.waker());
        // A frame may have been queued before the waker was registered.
        take()
    }
}

impl Stream for BatchStream {
    type Item = Batch;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Batch>> {
        self.poll(cx)
    }
}

impl Drop for BatchStream {
    fn drop(&mut self) {
        self.0.close();
    }
}
