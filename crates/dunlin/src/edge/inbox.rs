//! A shard's inbox for other threads: sessions with queued output, connection handoffs and shutdown requests.
//!
//! The session list needs no limit. A session's dirty flag keeps it from being added again until the shard
//! has handled it, so there is at most one entry per connection.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::agent::MoveEvent;
use super::loan::Property;
use super::{Pulse, SlotKey, Token};
use crate::edge::{Arrival, GateClaim};

/// Beyond this many queued messages, a shard isn't notified of abandoned sessions. A shard may be blocked
/// forever, and any client can make up a token.
const ABANDONED_MAX: usize = 65_536;

/// How far a shard has been asked to shut down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ShutdownRequest {
    /// Accept no more connections.
    pub(crate) is_accept_stopped: bool,
    /// Finish running requests until this time, then close all connections and stop.
    pub(crate) stop_by: Option<Instant>,
}

pub(crate) enum ShardMessage {
    /// A connection that another shard hands off, because this shard owns the client's session.
    Connection(Box<dyn Any + Send>),
    /// A mounted web app returns a connection, or has aborted it.
    LoanEnded(Option<Box<Property>>),
    /// A client started a new session instead of this one, because the shard was blocked for too long.
    Abandoned(Token),
    /// Another gate claims a session.
    Claim(Box<GateClaim>),
    /// A gate that is shutting down has handed over a disconnected client's session.
    Arrival(Box<Arrival>),
    /// Another gate reports progress on a session's move.
    Move(SlotKey, MoveEvent),
    /// A session's client must prove its login again.
    Recheck(SlotKey),
    /// A room needs to know soon if a session's connection is dead.
    Probe(SlotKey),
    /// Asks up to this many clients to leave an overloaded gate, and reports how many were asked.
    Shed(usize, tokio::sync::oneshot::Sender<usize>),
    /// The gate is cut off from its cluster, so all clients must leave.
    Isolated,
}

#[derive(Default)]
pub(crate) struct Inbox {
    /// Shows whether the shard is still running its loop.
    pub(crate) pulse: Arc<Pulse>,
    waker: AtomicWaker,
    is_ready: AtomicBool,
    contents: Mutex<Contents>,
    /// The number of the last echo request that the shard responded to.
    echoed: watch::Sender<u64>,
}

#[derive(Default)]
struct Contents {
    slots: Vec<SlotKey>,
    /// Bounded indirectly: handoffs count against the connection limits, and each session causes only a few
    /// other messages.
    messages: Vec<ShardMessage>,
    shutdown: ShutdownRequest,
    echoes_asked: u64,
    echoes_returned: u64,
}

/// A pending echo request, which checks that the shard is responsive.
#[derive(Debug)]
pub(crate) struct Echo {
    number: u64,
    echoed: watch::Receiver<u64>,
}

impl Echo {
    /// Waits until the shard has taken a turn after the request. Returns `false` if the inbox was dropped.
    pub(crate) async fn wait(mut self) -> bool {
        self.echoed.wait_for(|responded| *responded >= self.number).await.is_ok()
    }
}

impl Inbox {
    /// Notifies the shard that a session has queued output.
    pub(crate) fn wake_slot(&self, slot: SlotKey) {
        self.contents.lock().slots.push(slot);
        self.notify();
    }

    /// Notifies the shard that many sessions have queued output.
    pub(crate) fn wake_slots(&self, mut slots: Vec<SlotKey>) {
        {
            let mut contents = self.contents.lock();
            if contents.slots.is_empty() {
                contents.slots = slots;
            } else {
                contents.slots.append(&mut slots);
            }
        }
        self.notify();
    }

    pub(crate) fn send(&self, message: ShardMessage) {
        self.contents.lock().messages.push(message);
        self.notify();
    }

    /// Tells the shard that the client with this token will not return. If too many messages are queued, the
    /// session ends after its grace period instead.
    pub(crate) fn abandon(&self, token: Token) {
        if self.contents.lock().messages.len() < ABANDONED_MAX {
            self.send(ShardMessage::Abandoned(token));
        }
    }

    /// Asks the shard to accept no more connections.
    pub(crate) fn stop_accepting(&self) {
        self.contents.lock().shutdown.is_accept_stopped = true;
        self.notify();
    }

    /// Asks the shard to shut down by `deadline`. If it's asked twice, the earlier deadline wins.
    pub(crate) fn stop(&self, deadline: Instant) {
        {
            let stop_by = &mut self.contents.lock().shutdown.stop_by;
            *stop_by = Some(stop_by.map_or(deadline, |earlier| earlier.min(deadline)));
        }
        self.notify();
    }

    /// Asks the shard to respond in its next turn. Requests are counted rather than stored, so any number of
    /// callers may ask at the same time.
    pub(crate) fn ask(&self) -> Echo {
        let number = {
            let mut contents = self.contents.lock();
            contents.echoes_asked += 1;
            contents.echoes_asked
        };
        self.notify();
        Echo { number, echoed: self.echoed.subscribe() }
    }

    /// Registers the shard's waker, then returns whether there is anything to take.
    pub(crate) fn poll_ready(&self, waker: &std::task::Waker) -> bool {
        self.waker.register(waker);
        self.is_ready.load(Ordering::Acquire)
    }

    /// Takes the messages, and swaps the woken sessions into `slots`, which must be empty; the inbox reuses
    /// its buffer. The shutdown request is only copied, because it stays in effect until the shard stops.
    pub(crate) fn take(&self, slots: &mut Vec<SlotKey>) -> (ShutdownRequest, Vec<ShardMessage>) {
        debug_assert!(slots.is_empty(), "the sessions of the last call were not handled");
        self.is_ready.store(false, Ordering::Release);
        let mut contents = self.contents.lock();
        std::mem::swap(&mut contents.slots, slots);
        let asked = contents.echoes_asked;
        if asked != contents.echoes_returned {
            contents.echoes_returned = asked;
            self.echoed.send_replace(asked);
        }
        (contents.shutdown, std::mem::take(&mut contents.messages))
    }

    fn notify(&self) {
        if !self.is_ready.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn every_echo_request_before_a_turn_gets_its_response_in_it_and_later_ones_do_not() {
        let inbox = Inbox::default();
        let before: Vec<Echo> = (0..2_000).map(|_| inbox.ask()).collect();
        inbox.take(&mut Vec::new());
        let after = inbox.ask();
        for echo in before {
            assert!(echo.wait().await);
        }
        let waiting = tokio::time::timeout(std::time::Duration::from_secs(60), after.wait());
        assert!(waiting.await.is_err(), "the shard took no turn since");
    }
}
