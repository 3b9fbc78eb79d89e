//! [`LiveQueue`]: keeps the calls of [`Synced::when_live`](super::Synced::when_live) in order.
//!
//! Invariant: a call waits only until the earlier ones are sent, never for their responses, and only
//! while their owners keep polling them.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::limits::{LIVE_RETRY_PAUSE, LIVE_SILENCE_MAX};

/// One handle's unsent calls.
#[derive(Default)]
pub(super) struct LiveQueue(Mutex<Unsent>);

#[derive(Default)]
struct Unsent {
    last_number: u64,
    /// By their numbers.
    calls: BTreeMap<u64, Call>,
}

struct Call {
    /// Ends its pause.
    wake: Arc<Notify>,
    paused_at: Instant,
}

impl LiveQueue {
    pub(super) fn begin(&self) -> Ticket<'_> {
        let mut unsent = self.0.lock();
        unsent.last_number += 1;
        let ticket = Ticket { queue: self, number: unsent.last_number, wake: Arc::default() };
        drop(unsent);

        ticket.join(Instant::now());
        ticket
    }
}

/// A call's position. Dropping it lets the next call go.
pub(super) struct Ticket<'a> {
    queue: &'a LiveQueue,
    number: u64,
    wake: Arc<Notify>,
}

impl Ticket<'_> {
    pub(super) fn is_first(&self) -> bool {
        self.queue.0.lock().calls.range(..self.number).next().is_none()
    }

    /// Runs the request. The next call follows after the first poll, in which the client queues this one.
    pub(super) async fn send<F: Future>(&self, request: F) -> F::Output {
        let mut request = pin!(request);
        poll_fn(|context| {
            let poll = request.as_mut().poll(context);
            self.leave();
            poll
        })
        .await
    }

    /// Waits until the next attempt is due, or the call before this one is gone. A call that was rejected or
    /// skipped gets its position back.
    pub(super) async fn pause(&self) {
        let paused_at = Instant::now();
        self.join(paused_at);
        timeout(LIVE_RETRY_PAUSE, self.wake.notified()).await.ok();

        // The owner of an earlier call may be waiting for this one instead of polling its own. Measuring up
        // to the pause's start keeps a stall of the whole program from counting.
        let calls = &mut self.queue.0.lock().calls;
        while let Some(first) = calls.first_entry()
            && first.get().paused_at + LIVE_SILENCE_MAX < paused_at
        {
            first.remove();
        }
    }

    fn join(&self, paused_at: Instant) {
        self.queue.0.lock().calls.insert(self.number, Call { wake: Arc::clone(&self.wake), paused_at });
    }

    fn leave(&self) {
        let calls = &mut self.queue.0.lock().calls;
        if calls.remove(&self.number).is_some()
            && let Some((number, next)) = calls.first_key_value()
            && *number > self.number
        {
            next.wake.notify_one();
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.leave();
    }
}
