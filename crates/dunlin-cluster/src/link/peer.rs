//! Another node, for the node that dials it: frames for it, and calls that wait for its answers.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};

use super::sender::FrameSender;
use crate::core::Candidate;
use crate::error::SendError;
use crate::frame::{Answer, Call, Frame, Hurry, Outcome};
use crate::limits::WAITING_CALLS_MAX;

/// The link ended before the answer to a call arrived. It is unknown whether the call was handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the connection to the node was lost before it answered")]
pub struct Lost;

/// Cause and duration of a missing link.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outage {
    /// End of the last link, or the time at which the node became known.
    pub since: Instant,
    /// Error of the last attempt to connect; empty before the first one, and for nodes of other protocols.
    pub cause: String,
}

impl Outage {
    fn begin() -> Self {
        Self { since: Instant::now(), cause: String::new() }
    }
}

/// Another node that this one dials.
#[derive(Debug)]
pub struct Peer {
    id: NodeId,
    record: Mutex<Arc<NodeRecord>>,
    /// Send queue of the current link; `None` while disconnected.
    sender: Mutex<Option<Arc<FrameSender>>>,
    is_up: watch::Sender<bool>,
    /// `None` while connected.
    outage: Mutex<Option<Outage>>,
    /// The node has left the registry: it gets nothing new.
    is_gone: AtomicBool,
    is_lost: AtomicBool,
    /// The node is connected, in the registry, and not draining. Read for each call.
    takes_new: AtomicBool,
    pending: Mutex<PendingCalls>,
    in_flight: AtomicUsize,
    links: AtomicU64,
}

/// Calls that wait for an answer.
#[derive(Debug, Default)]
struct PendingCalls {
    last_id: u64,
    /// Session of the last call.
    last_session: u64,
    /// The last patient call, unless a [`Hurry`] has followed it.
    last_patient: Option<u64>,
    by_id: HashMap<u64, oneshot::Sender<Result<Outcome, Lost>>>,
}

impl Peer {
    pub(crate) fn new(record: NodeRecord) -> Self {
        Self::with_calls_after(record, 0)
    }

    /// A peer whose calls have IDs greater than `last_id`.
    pub(crate) fn with_calls_after(record: NodeRecord, last_id: u64) -> Self {
        Self {
            id: record.node_id(),
            record: Mutex::new(Arc::new(record)),
            sender: Mutex::new(None),
            is_up: watch::Sender::new(false),
            outage: Mutex::new(Some(Outage::begin())),
            is_gone: AtomicBool::new(false),
            is_lost: AtomicBool::new(true),
            takes_new: AtomicBool::new(false),
            pending: Mutex::new(PendingCalls { last_id, ..PendingCalls::default() }),
            in_flight: AtomicUsize::new(0),
            links: AtomicU64::new(0),
        }
    }

    /// ID of the node's process.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        self.id
    }

    /// ID of the node's process as a number.
    #[deprecated(note = "use `node_id`")]
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id.0
    }

    /// The node's current record.
    #[must_use]
    pub fn record(&self) -> Arc<NodeRecord> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_record(&self, record: &NodeRecord) {
        let mut current = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        if **current != *record {
            *current = Arc::new(record.clone());
        }
        drop(current);
        self.update_takes_new();
    }

    /// Computes `takes_new` after a change of the fields that it depends on.
    fn update_takes_new(&self) {
        // Under this lock, so that the last of several concurrent updates sees all changes.
        let record = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        let takes_new = self.is_up() && !self.is_gone() && record.state() == NodeState::Up;
        self.takes_new.store(takes_new, Ordering::Release);
    }

    pub(crate) fn set_gone(&self, is_gone: bool) {
        self.is_gone.store(is_gone, Ordering::Release);
        self.update_takes_new();
        // Wakes callers of `gone_for`.
        self.is_up.send_modify(|_| {});
    }

    /// Waits until the node has been missing from the registry for `time` without a break.
    pub(crate) async fn gone_for(&self, time: Duration) {
        let mut changes = self.is_up.subscribe();
        loop {
            // The channel stays open: its sender is in `self`.
            changes.wait_for(|_| self.is_gone()).await.ok();
            if timeout(time, changes.wait_for(|_| !self.is_gone())).await.is_err() {
                return;
            }
        }
    }

    /// Whether there is no link, and the next one will not continue an earlier one: before the first link, and after [`Host::lost`](crate::Host::lost).
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::SeqCst)
    }

    pub(crate) fn set_lost(&self) {
        self.is_lost.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Acquire)
    }

    /// Whether there is a link to the node.
    #[must_use]
    pub fn is_up(&self) -> bool {
        *self.is_up.borrow()
    }

    /// Like [`is_up`](Self::is_up), but already `true` during [`Host::linked`](crate::Host::linked). A part of
    /// the host that begins to follow links reads this, or it could miss a link that is just beginning.
    #[must_use]
    pub fn has_link(&self) -> bool {
        self.sender().is_some()
    }

    /// Cause and duration of a missing link; `None` while connected.
    #[must_use]
    pub fn outage(&self) -> Option<Outage> {
        self.lock_outage().clone()
    }

    fn lock_outage(&self) -> MutexGuard<'_, Option<Outage>> {
        self.outage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes why an attempt to connect has failed. Returns whether the cause differs from that of the attempt before.
    pub(crate) fn set_cause(&self, cause: &str) -> bool {
        let mut outage = self.lock_outage();
        let outage = outage.get_or_insert_with(Outage::begin);
        let is_new = outage.cause != cause;
        cause.clone_into(&mut outage.cause);
        // Wakes callers of `linked`.
        self.is_up.send_modify(|_| {});
        is_new
    }

    /// Round trip time of the last ping; `None` while disconnected and before the first ping.
    #[must_use]
    pub fn round_trip(&self) -> Option<Duration> {
        self.sender().as_ref()?.round_trip()
    }

    /// Number of calls that wait for an answer.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Number of links to the node so far. Frames that this node has sent on a link that has ended may not have arrived.
    #[must_use]
    pub fn links(&self) -> u64 {
        self.links.load(Ordering::Acquire)
    }

    /// Whether the node accepts calls of sessions that it does not know yet.
    #[must_use]
    pub fn takes_new(&self) -> bool {
        self.takes_new.load(Ordering::Acquire)
    }

    /// Waits until there is a link to the node.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn wait_up(&self) {
        // The channel stays open: its sender is in `self`.
        self.is_up.subscribe().wait_for(|is_up| *is_up).await.ok();
    }

    /// Waits for a link to the node. Returns `false` when an attempt to connect has failed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn linked(&self) -> bool {
        let mut is_up = self.is_up.subscribe();
        loop {
            if *is_up.borrow_and_update() {
                return true;
            }
            let has_failed = self.outage().is_some_and(|outage| !outage.cause.is_empty());
            if has_failed || is_up.changed().await.is_err() {
                return false;
            }
        }
    }

    /// The node as a candidate for [`choose`](crate::core::choose).
    #[must_use]
    pub fn candidate(&self) -> Candidate {
        Candidate { node: self.id.0, in_flight: self.in_flight() }
    }

    /// Sends a frame after all earlier ones.
    ///
    /// # Errors
    ///
    /// [`SendError`].
    pub fn send(&self, frame: impl Into<Frame>) -> Result<(), SendError> {
        let sender = self.sender().clone();
        sender.ok_or(SendError::Unreachable)?.send(frame.into())
    }

    /// Sends a call, and sets its ID. The frame is queued when this returns.
    ///
    /// # Errors
    ///
    /// [`SendError`].
    pub fn call(self: &Arc<Self>, mut call: Call) -> Result<PendingAnswer, SendError> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut pending = self.pending();
            if pending.by_id.len() >= WAITING_CALLS_MAX {
                return Err(SendError::Overloaded);
            }
            pending.last_id += 1;
            call.id = pending.last_id;
            pending.by_id.insert(call.id, sender);
            // A link that only one session uses is never busy: that session would wait for itself.
            call.is_patient &= std::mem::replace(&mut pending.last_session, call.session) != call.session;
            if call.is_patient {
                pending.last_patient = Some(call.id);
            }
        }
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        // If sending fails, this is dropped and removes the call.
        let answer = PendingAnswer { peer: self.clone(), id: call.id, receiver };
        let (sender, is_patient) = (self.sender().clone(), call.is_patient);
        sender.ok_or(SendError::Unreachable)?.send_as(call.into(), || is_patient)?;
        Ok(answer)
    }

    /// Ends the wait of all [patient](Call::is_patient) calls so far, and of their answers.
    pub fn hurry(&self) {
        let call = self.pending().last_patient.take();
        // Without a link the calls have failed, and a full queue is due anyway.
        call.and_then(|call| self.send(Hurry { call }).ok());
    }

    /// Whether a call waits for its answer.
    #[must_use]
    pub fn awaits(&self, call: u64) -> bool {
        self.pending().by_id.contains_key(&call)
    }

    fn sender(&self) -> MutexGuard<'_, Option<Arc<FrameSender>>> {
        self.sender.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pending(&self) -> MutexGuard<'_, PendingCalls> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A link has begun: frames go to its queue from now on.
    pub(crate) fn begin(&self, sender: Arc<FrameSender>) {
        self.links.fetch_add(1, Ordering::AcqRel);
        *self.sender() = Some(sender);
        self.is_lost.store(false, Ordering::SeqCst);
    }

    /// The link works in both directions.
    pub(crate) fn set_up(&self) {
        *self.lock_outage() = None;
        self.is_up.send_replace(true);
        self.update_takes_new();
    }

    /// The link has ended: all pending calls fail.
    pub(crate) fn end(&self) {
        self.lock_outage().get_or_insert_with(Outage::begin);
        self.is_up.send_replace(false);
        self.update_takes_new();
        if let Some(sender) = self.sender().take() {
            sender.close();
        }
        // A call is added to `pending` before it is sent, and can no longer be sent now. So no call is missed here.
        let lost = std::mem::take(&mut self.pending().by_id);
        for sender in lost.into_values() {
            // The caller may have stopped waiting.
            sender.send(Err(Lost)).ok();
        }
    }

    pub(crate) fn handle_answer(&self, answer: Answer) {
        let sender = self.pending().by_id.remove(&answer.id);
        // A late answer has no caller any more.
        if let (Some(sender), Some(outcome)) = (sender, answer.outcome) {
            sender.send(Ok(outcome)).ok();
        }
    }
}

/// The answer to a call, as a future. Dropping it ignores the answer.
#[derive(Debug)]
pub struct PendingAnswer {
    peer: Arc<Peer>,
    id: u64,
    receiver: oneshot::Receiver<Result<Outcome, Lost>>,
}

impl Future for PendingAnswer {
    type Output = Result<Outcome, Lost>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let received = ready!(Pin::new(&mut self.receiver).poll(cx));
        Poll::Ready(received.unwrap_or(Err(Lost)))
    }
}

impl Drop for PendingAnswer {
    fn drop(&mut self) {
        self.peer.pending().by_id.remove(&self.id);
        self.peer.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
