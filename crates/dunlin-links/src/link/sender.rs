//! The sending half of a connection: a bounded queue of frames, and the stream of batches that tonic reads
//! from it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use dunlin_cluster_proto::frame::{Batch, Frame};
use futures_util::Stream;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::core::{Batching, FrameQueue, QueueError};
use crate::error::SendError;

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
    /// Appends a frame to the queue.
    ///
    /// # Errors
    ///
    /// [`SendError`]; [`SendError::Unreachable`] once the link has ended.
    pub fn send(&self, frame: Frame) -> Result<(), SendError> {
        self.send_as(frame, || false)
    }

    /// Sends a frame that may be delayed for batching. `is_patient` runs under the queue's lock, so no
    /// [`hurry`](Self::hurry) can run between that check and queuing the frame.
    pub(super) fn send_as(&self, frame: Frame, is_patient: impl FnOnce() -> bool) -> Result<(), SendError> {
        let pushed = self.queue.lock().push(frame, is_patient());
        match pushed {
            Ok(has_become_due) => {
                if has_become_due {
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

    /// Appends a frame for a caller that enforces its own limit. The frame is dropped if the link has ended.
    pub(super) fn append(&self, frame: Frame) {
        self.append_as(frame, || false);
    }

    /// Appends a frame that may be delayed for batching, as in [`send_as`](Self::send_as).
    pub(super) fn append_as(&self, frame: Frame, is_patient: impl FnOnce() -> bool) {
        let appended = self.queue.lock().append(frame, is_patient());
        if appended == Ok(true) {
            self.waker.wake();
        }
    }

    /// Flushes the delayed patient frames.
    pub(super) fn hurry(&self) {
        let has_become_due = self.queue.lock().make_due();
        if has_become_due {
            self.waker.wake();
        }
    }

    /// Ends the link, because a frame that must arrive did not fit.
    pub(super) fn overflow(&self) {
        self.overflowed.cancel();
    }

    /// The approximate size of the queued frames in bytes.
    #[must_use]
    pub fn queued_len(&self) -> usize {
        self.queue.lock().len()
    }

    /// Waits until a frame that must arrive overflows the queue. The link must then end.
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
        if us > 0 { Some(Duration::from_micros(us)) } else { None }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.queue.lock().is_closed()
    }

    /// Closes the queue to new frames. The stream ends once it has drained.
    pub fn close(&self) {
        self.queue.lock().close();
        self.waker.wake();
    }

    /// Returns a stream of the queued and future frames. Only one such stream may exist; dropping it closes
    /// the queue.
    #[must_use]
    pub const fn batches(self: Arc<Self>) -> BatchStream {
        BatchStream { sender: self, timer: None }
    }

    /// Returns a stream that holds patient frames for up to `delay` while the link is busy. All of a node's
    /// links share the same `origin`.
    pub(super) fn timed_batches(self: Arc<Self>, origin: Instant, delay: Duration) -> BatchStream {
        let batching = Batching::new(origin.into_std(), delay);
        let timer = Timer { batching, sleep: Box::pin(sleep_until(origin)) };
        BatchStream { sender: self, timer: Some(timer) }
    }
}

/// The frames of a [`FrameSender`], in batches.
#[derive(Debug)]
pub struct BatchStream {
    sender: Arc<FrameSender>,
    timer: Option<Timer>,
}

/// Flushes patient frames when their delay expires.
#[derive(Debug)]
struct Timer {
    batching: Batching,
    sleep: Pin<Box<Sleep>>,
}

impl Timer {
    /// Takes the next batch, and decides how long the frames after it wait.
    fn pop_batch(&mut self, queue: &mut FrameQueue, cx: &mut Context<'_>) -> Option<Batch> {
        loop {
            let has_fired = queue.has_timer && self.sleep.as_mut().poll(cx).is_ready();
            if has_fired {
                queue.make_due();
            }

            let batch = queue.pop_batch();
            if batch.is_none() && !has_fired {
                return None;
            }

            let due = self.batching.handle_batch(Instant::now().into_std(), queue.take_patient_count());
            queue.has_timer = due.is_some();
            if let Some(due) = due {
                self.sleep.as_mut().reset(due.into());
            }

            // Without a batch, the next iteration registers the waker with the timer.
            if batch.is_some() {
                return batch;
            }
        }
    }
}

impl Stream for BatchStream {
    type Item = Batch;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Batch>> {
        let Self { sender, timer } = &mut *self;
        sender.waker.register(cx.waker());
        let mut queue = sender.queue.lock();
        let batch = match timer {
            Some(timer) => timer.pop_batch(&mut queue, cx),
            None => queue.pop_batch(),
        };
        if batch.is_some() || queue.is_done() { Poll::Ready(batch) } else { Poll::Pending }
    }
}

impl Drop for BatchStream {
    fn drop(&mut self) {
        self.sender.close();
    }
}
