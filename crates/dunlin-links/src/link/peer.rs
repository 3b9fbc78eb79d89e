//! The dialer's handle to another node: outgoing frames and in-flight calls.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use dunlin_cluster_proto::frame::{Answer, Call, Frame, Hurry, Outcome, Position};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};

use super::sender::FrameSender;
use super::sequence::Sequence;
use crate::core::{Candidate, LinkState, PeerState};
use crate::error::SendError;
use crate::limits::WAITING_CALLS_MAX;

/// The link ended before a call's response arrived. The call may or may not have been handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the connection to the node was lost before it responded")]
pub struct Lost;

/// The cause and duration of a link outage.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outage {
    /// When the last link ended, or when the node was discovered.
    pub since: Instant,
    /// The last connection attempt's error; empty before the first attempt, and for bridged nodes.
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
    state: watch::Sender<PeerState>,
    /// `None` while connected.
    outage: Mutex<Option<Outage>>,
    link: Mutex<Link>,
    in_flight: AtomicUsize,
}

/// The current link and its in-flight calls.
#[derive(Debug, Default)]
struct Link {
    /// `None` without a link.
    sequence: Option<Arc<Sequence>>,
    last_id: u64,
    /// While the link is interrupted: the last call that a connection may have carried.
    last_sent: Option<u64>,
    /// Session of the last call.
    last_session: u64,
    /// The last patient call, unless a [`Hurry`] has followed it.
    last_patient: Option<u64>,
    pending: HashMap<u64, oneshot::Sender<Result<Outcome, NoResponse>>>,
}

/// Why a call gets no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NoResponse {
    Lost,
    Unsent,
}

impl Peer {
    pub(crate) fn new(record: NodeRecord) -> Self {
        Self::with_calls_after(record, 0)
    }

    /// A peer whose calls have IDs greater than `last_id`.
    pub(crate) fn with_calls_after(record: NodeRecord, last_id: u64) -> Self {
        let state = PeerState { is_serving: record.state() == NodeState::Up, ..PeerState::default() };
        Self {
            id: record.node_id(),
            record: Mutex::new(Arc::new(record)),
            state: watch::Sender::new(state),
            outage: Mutex::new(Some(Outage::begin())),
            link: Mutex::new(Link { last_id, ..Link::default() }),
            in_flight: AtomicUsize::new(0),
        }
    }

    /// ID of the node's process.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        self.id
    }

    /// The node's current record.
    #[must_use]
    pub fn record(&self) -> Arc<NodeRecord> {
        self.record.lock().clone()
    }

    pub(crate) fn set_record(&self, record: &NodeRecord) {
        let mut current = self.record.lock();
        if **current != *record {
            *current = Arc::new(record.clone());
        }
        drop(current);
        self.state.send_modify(|state| state.is_serving = record.state() == NodeState::Up);
    }

    fn state(&self) -> PeerState {
        *self.state.borrow()
    }

    async fn wait_for(&self, is_awaited: impl Fn(&PeerState) -> bool) {
        // The channel stays open: its sender is in `self`.
        self.state.subscribe().wait_for(is_awaited).await.ok();
    }

    pub(crate) fn set_gone(&self, is_gone: bool) {
        self.state.send_modify(|state| state.is_gone = is_gone);
    }

    /// Waits until the node has been continuously missing from the registry for `time`.
    pub(crate) async fn gone_for(&self, time: Duration) {
        loop {
            self.wait_for(|state| state.is_gone).await;
            if timeout(time, self.wait_for(|state| !state.is_gone)).await.is_err() {
                return;
            }
        }
    }

    /// Whether there is no link and no loss left to report: before the first link, and after
    /// [`Host::lost`](crate::Host::lost).
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.state().link == LinkState::Lost
    }

    /// Like [`is_lost`](Self::is_lost), but `false` while the host could mistake a graceful shutdown for a
    /// loss.
    pub(crate) fn is_known_lost(&self) -> bool {
        let state = self.state();
        state.link == LinkState::Lost && !state.is_stop_unreported
    }

    pub(super) fn set_stop_unreported(&self, is_unreported: bool) {
        self.state.send_modify(|state| state.is_stop_unreported = is_unreported);
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.state().is_gone
    }

    /// Whether the link to the node is connected.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.state().link == LinkState::Up
    }

    /// Whether a link accepts frames: from [`Host::linked`](crate::Host::linked) until
    /// [`Host::unlinked`](crate::Host::unlinked), even while it waits for its next connection.
    #[must_use]
    pub fn has_link(&self) -> bool {
        self.state().has_link()
    }

    /// The current outage's cause and duration; `None` while connected.
    #[must_use]
    pub fn outage(&self) -> Option<Outage> {
        self.outage.lock().clone()
    }

    /// Records why a connection attempt failed. Returns whether the cause has changed since the previous
    /// attempt.
    pub(crate) fn set_cause(&self, cause: &str) -> bool {
        let mut guard = self.outage.lock();
        let outage = guard.get_or_insert_with(Outage::begin);
        let is_new = outage.cause != cause;
        cause.clone_into(&mut outage.cause);
        drop(guard);
        // Wakes callers of `linked`.
        self.state.send_modify(|_| {});
        is_new
    }

    /// Round trip time of the last ping; `None` while disconnected and before the first ping.
    #[must_use]
    pub fn round_trip(&self) -> Option<Duration> {
        let sequence = self.sequence()?;
        if self.is_up() { sequence.sender().round_trip() } else { None }
    }

    /// The number of in-flight calls.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Number of connections to the node so far.
    #[must_use]
    pub fn links(&self) -> u64 {
        self.state().connections
    }

    /// Number of the current or last link. Frames that were sent on an older one may not have arrived.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.state().generation
    }

    /// Whether the node is connected and accepts calls from new sessions.
    #[must_use]
    pub fn takes_new(&self) -> bool {
        self.takes_calls() && self.is_up()
    }

    /// Whether the node is in the registry, is not draining, and has a link, which may be interrupted.
    #[must_use]
    pub fn takes_calls(&self) -> bool {
        self.state().takes_calls()
    }

    /// Waits until the link to the node is connected.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn wait_up(&self) {
        self.wait_for(|state| state.link == LinkState::Up).await;
    }

    /// Waits until this [generation](Self::generation) of the link has ended.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn wait_for_end(&self, generation: u64) {
        self.wait_for(|state| !state.has_link() || state.generation != generation).await;
    }

    /// Waits for a connected link. Returns `false` once an interrupted link is lost, or an attempt to begin
    /// one has failed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn linked(&self) -> bool {
        let has_failed = || self.outage().is_some_and(|outage| !outage.cause.is_empty());
        let began = self.state();
        let is_decided = |state: &PeerState| {
            state.link == LinkState::Up || (!state.has_link() && (began.has_link() || has_failed()))
        };
        self.wait_for(is_decided).await;
        self.has_link()
    }

    /// The node as a candidate for [`choose`](crate::core::choose).
    #[must_use]
    pub fn candidate(&self) -> Candidate {
        Candidate { node: self.id.0, in_flight: self.in_flight() }
    }

    /// Sends a frame, in order.
    ///
    /// # Errors
    ///
    /// [`SendError`].
    pub fn send(&self, frame: impl Into<Frame>) -> Result<(), SendError> {
        self.sequence().ok_or(SendError::Unreachable)?.send(frame.into(), || false)
    }

    /// Sends a call, and sets its ID. The frame is queued when this returns.
    ///
    /// # Errors
    ///
    /// [`SendError`].
    pub fn call(self: &Arc<Self>, mut call: Call) -> Result<PendingResponse, SendError> {
        let (sender, receiver) = oneshot::channel();
        let mut link = self.link.lock();
        if link.pending.len() >= WAITING_CALLS_MAX {
            return Err(SendError::Overloaded);
        }

        let id = link.last_id + 1;
        // A link that only one session uses is never busy: that session would wait for itself.
        let is_patient =
            std::mem::replace(&mut link.last_session, call.session) != call.session && call.is_patient;
        call.id = id;
        call.is_patient = is_patient;

        // Under the lock, so that calls are queued in the order of their IDs.
        link.sequence.as_ref().ok_or(SendError::Unreachable)?.send(call.into(), || is_patient)?;
        link.last_id = id;
        if is_patient {
            link.last_patient = Some(id);
        }
        link.pending.insert(id, sender);
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        Ok(PendingResponse { peer: self.clone(), id, receiver, is_unsent: false })
    }

    /// Flushes all [patient](Call::is_patient) calls so far, and stops their responses from being delayed.
    pub fn hurry(&self) {
        let Some(call) = self.link.lock().last_patient.take() else { return };
        // Without a link the calls have failed, and a full queue is due anyway.
        self.send(Hurry { call }).ok();
    }

    /// Whether a call is still in flight.
    #[must_use]
    pub fn awaits(&self, call: u64) -> bool {
        self.link.lock().pending.contains_key(&call)
    }

    fn sequence(&self) -> Option<Arc<Sequence>> {
        self.link.lock().sequence.clone()
    }

    pub(crate) fn handle_response(&self, response: Answer) {
        let sender = self.link.lock().pending.remove(&response.id);
        // A late response no longer has a caller.
        if let (Some(sender), Some(outcome)) = (sender, response.outcome) {
            sender.send(Ok(outcome)).ok();
        }
    }
}

/// Link state transitions. See [`LinkState`].
impl Peer {
    fn set_link(&self, link: LinkState) {
        let mut outage = self.outage.lock();
        if link == LinkState::Up {
            *outage = None;
        } else {
            outage.get_or_insert_with(Outage::begin);
        }
        drop(outage);
        self.state.send_modify(|state| {
            state.generation += u64::from(link == LinkState::Beginning);
            state.connections += u64::from(link == LinkState::Up);
            state.link = link;
        });
    }

    pub(crate) fn begin(&self, sequence: Arc<Sequence>) {
        // Under the lock, so that a caller that sees the new generation sends on the new link.
        let mut link = self.link.lock();
        link.sequence = Some(sequence);
        link.last_sent = None;
        self.set_link(LinkState::Beginning);
    }

    pub(crate) fn set_up(&self) {
        self.set_link(LinkState::Up);
    }

    pub(super) fn interrupt(&self) {
        let mut link = self.link.lock();
        if let Some(sequence) = &link.sequence {
            sequence.sender().close();
        }
        link.last_sent = Some(link.last_id);
        self.set_link(LinkState::Interrupted);
    }

    /// Resumes the link on a new connection. Returns `false` if frames after `position` are missing.
    pub(super) fn resume(&self, position: Position, sender: &Arc<FrameSender>) -> bool {
        let mut link = self.link.lock();
        let has_resumed =
            link.sequence.as_ref().is_some_and(|sequence| sequence.resume(position, sender, None));
        if has_resumed {
            link.last_sent = None;
            self.set_up();
        }
        has_resumed
    }

    /// Ends the link, and fails all pending calls.
    pub(crate) fn end(&self) {
        self.set_link(LinkState::Ended);
        let mut link = self.link.lock();
        if let Some(sequence) = link.sequence.take() {
            sequence.end();
        }
        let last_sent = link.last_sent;
        let mut calls = Vec::from_iter(std::mem::take(&mut link.pending));
        drop(link);
        // Preserve the order, because unsent calls fail over to other nodes.
        calls.sort_unstable_by_key(|(id, _)| *id);
        for (id, caller) in calls {
            let is_unsent = last_sent.is_some_and(|last| id > last);
            // The caller may have stopped waiting.
            caller.send(Err(if is_unsent { NoResponse::Unsent } else { NoResponse::Lost })).ok();
        }
    }

    pub(super) fn set_lost(&self) {
        self.set_link(LinkState::Lost);
    }
}

/// A future that resolves to a call's response. Dropping it discards the response.
#[derive(Debug)]
pub struct PendingResponse {
    peer: Arc<Peer>,
    id: u64,
    receiver: oneshot::Receiver<Result<Outcome, NoResponse>>,
    is_unsent: bool,
}

impl PendingResponse {
    /// After [`Lost`]: whether the call never left this node, so that it can safely go to another one.
    #[must_use]
    pub const fn is_unsent(&self) -> bool {
        self.is_unsent
    }
}

impl Future for PendingResponse {
    type Output = Result<Outcome, Lost>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let received = ready!(Pin::new(&mut self.receiver).poll(cx)).unwrap_or(Err(NoResponse::Lost));
        self.is_unsent = matches!(received, Err(NoResponse::Unsent));
        Poll::Ready(received.map_err(|_| Lost))
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        self.peer.link.lock().pending.remove(&self.id);
        self.peer.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
