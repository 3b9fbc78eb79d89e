//! The mailbox: a bounded queue of calls waiting for a serial service or a room.
//!
//! It isn't a tokio channel, because an empty one uses a kilobyte, a quarter of an idle room's memory.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};

use parking_lot::{Mutex, MutexGuard};
use tokio::task::coop::poll_proceed;

use super::Job;
use crate::error::{Error, Result};

/// The capacity that an idle queue shrinks to.
const IDLE_CAPACITY: usize = 16;

/// The sending end. Dropping it closes the queue.
pub(crate) struct Mailbox<S>(Arc<Mutex<Queue<S>>>);

/// The receiving end. Dropping it closes the queue, and drops the jobs in it.
pub(crate) struct Jobs<S>(Arc<Mutex<Queue<S>>>);

struct Queue<S> {
    jobs: VecDeque<Box<dyn Job<S>>>,
    len_max: usize,
    is_closed: bool,
    /// What jobs fail with after [`Jobs::reject_all`].
    error: Option<Error>,
    /// Set while the receiver waits.
    waker: Option<Waker>,
}

impl<S> Queue<S> {
    /// Registers the receiver's waker after it has found the queue empty.
    fn wait(&mut self, receiver: &Waker) {
        self.jobs.shrink_to(IDLE_CAPACITY);
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(receiver)) {
            self.waker = Some(receiver.clone());
        }
    }
}

/// Unlocks before waking, because the receiver may immediately run on another thread.
fn unlock_and_wake<S>(mut queue: MutexGuard<'_, Queue<S>>) {
    let waker = queue.waker.take();
    drop(queue);
    if let Some(waker) = waker {
        waker.wake();
    }
}

impl<S> Mailbox<S> {
    pub(crate) fn new(len: usize) -> (Self, Jobs<S>) {
        let queue =
            Queue { jobs: VecDeque::new(), len_max: len.max(1), is_closed: false, error: None, waker: None };
        let queue = Arc::new(Mutex::new(queue));
        (Self(queue.clone()), Jobs(queue))
    }

    /// Queues a job, or fails if the mailbox is full. Once it is closed, the job is rejected like those that
    /// were waiting at the time.
    pub(crate) fn send(&self, job: Box<dyn Job<S>>) -> Result<()> {
        let mut queue = self.0.lock();
        if queue.is_closed {
            let error = queue.error.as_ref().map(Error::copied);
            drop(queue);
            job.reject(error.as_ref());
        } else if queue.jobs.len() < queue.len_max {
            if queue.jobs.capacity() == 0 {
                queue.jobs.reserve_exact(1);
            }
            queue.jobs.push_back(job);
            unlock_and_wake(queue);
        } else {
            return Err(Error::overloaded("the service's mailbox is full"));
        }
        Ok(())
    }

    /// Like [`Jobs::recv`], but leaves the job for [`Jobs::take`]. Never resolves for a closed, empty queue.
    pub(crate) fn filled(&self) -> impl Future<Output = ()> {
        poll_fn(|context| {
            let budget = ready!(poll_proceed(context));
            let mut queue = self.0.lock();
            if queue.jobs.is_empty() {
                queue.wait(context.waker());
                return Poll::Pending;
            }
            budget.made_progress();
            Poll::Ready(())
        })
    }
}

impl<S> Jobs<S> {
    /// Waits for the next job, or returns `None` once the queue is closed and empty. It uses tokio's coop
    /// budget, so a busy task still yields. Cancel safe: no job is lost.
    pub(crate) fn recv(&mut self) -> impl Future<Output = Option<Box<dyn Job<S>>>> {
        poll_fn(|context| {
            let budget = ready!(poll_proceed(context));
            let mut queue = self.0.lock();
            let job = queue.jobs.pop_front();
            if job.is_some() || queue.is_closed {
                budget.made_progress();
                return Poll::Ready(job);
            }
            queue.wait(context.waker());
            Poll::Pending
        })
    }

    pub(crate) fn take(&mut self) -> Option<Box<dyn Job<S>>> {
        self.0.lock().jobs.pop_front()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().jobs.is_empty()
    }

    /// Closes the queue and returns the waiting jobs.
    pub(crate) fn close(&mut self) -> VecDeque<Box<dyn Job<S>>> {
        let mut queue = self.0.lock();
        queue.is_closed = true;
        queue.waker = None;
        std::mem::take(&mut queue.jobs)
    }

    /// Closes the queue, and fails both the waiting jobs and later ones. A room can fail to open before its
    /// first call is queued, and that call must not open it again.
    pub(crate) fn reject_all(&mut self, error: &Error) {
        self.0.lock().error = Some(error.copied());
        for job in self.close() {
            job.reject(Some(error));
        }
    }
}

impl<S> Drop for Mailbox<S> {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        queue.is_closed = true;
        unlock_and_wake(queue);
    }
}

impl<S> Drop for Jobs<S> {
    fn drop(&mut self) {
        self.close();
    }
}

impl<S> fmt::Debug for Mailbox<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_job_that_arrives_after_a_rejection_gets_the_same_error() {
        let (mailbox, mut jobs) = Mailbox::<()>::new(1);
        let early = mailbox.ask(None, |_| Box::pin(std::future::ready(1_u8))).unwrap();
        jobs.reject_all(&Error::overloaded("the server is full"));
        drop(jobs);
        let late = mailbox.ask(None, |_| Box::pin(std::future::ready(2_u8))).unwrap();

        assert_eq!(early.await.unwrap_err().code(), Error::OVERLOADED);
        assert_eq!(late.await.unwrap_err().code(), Error::OVERLOADED);
    }
}
