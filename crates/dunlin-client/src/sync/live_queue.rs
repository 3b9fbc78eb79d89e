//! [`LiveQueue`]: keeps the calls of [`Synced::when_live`](super::Synced::when_live) in order.
//!
//! Invariant: a call waits only until the earlier ones are sent, never for their responses.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use dunlin_lock::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::limits::LIVE_RETRY_PAUSE;

/// One handle's unsent calls.
#[derive(Default)]
pub(super) struct LiveQueue(Mutex<Unsent>);

#[derive(Default)]
struct Unsent {
    last_number: u64,
    /// What ends each call's pause, by its number.
    calls: BTreeMap<u64, Arc<Notify>>,
}

impl LiveQueue {
    pub(super) fn begin(&self) -> Ticket<'_> {
        let wake = Arc::new(Notify::new());
        let mut unsent = self.0.lock();
        unsent.last_number += 1;
        let number = unsent.last_number;
        unsent.calls.insert(number, Arc::clone(&wake));
        Ticket { queue: self, number, wake }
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
        self.queue.0.lock().calls.keys().next() == Some(&self.number)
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

    /// Gives a rejected call its position back.
    pub(super) fn rejoin(&self) {
        self.queue.0.lock().calls.insert(self.number, Arc::clone(&self.wake));
    }

    /// Waits until the next attempt is due, or the call before this one is gone.
    pub(super) async fn pause(&self) {
        timeout(LIVE_RETRY_PAUSE, self.wake.notified()).await.ok();
    }

    fn leave(&self) {
        let calls = &mut self.queue.0.lock().calls;
        if calls.remove(&self.number).is_some()
            && let Some((next, wake)) = calls.first_key_value()
            && *next > self.number
        {
            wake.notify_one();
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.leave();
    }
}
