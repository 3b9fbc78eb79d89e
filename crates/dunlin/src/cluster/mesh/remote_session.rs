//! This node's copy of another gate's session, with its queued calls. `calls/remote_calls.rs` runs them.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::handover::KnownGate;
use dunlin_wire::Millis;
use tokio::time::Instant;

use crate::service::{CallOrder, CallOrigin, CallQueue, CallingRoom, QueuedCall};
use crate::session::Session;

pub(in crate::cluster) struct RemoteSession {
    pub(in crate::cluster) session: Session,
    /// The gate, and the session's last move.
    pub(in crate::cluster) known: KnownGate,
    /// Distinguishes this call queue from the session's previous ones on the same link.
    pub(in crate::cluster) queue_id: u64,
    pub(in crate::cluster) order: CallOrder,
    pub(in crate::cluster) waiting: CallQueue<JobContext>,
    /// The last deadline of `waiting` for which a timer was started.
    pub(in crate::cluster) timer_at: Millis,
    /// Calls that arrive before this time follow another user's login, for which the gate ends the session.
    pub(in crate::cluster) displaced_until: Option<Instant>,
}

/// A running or queued call. The ID in `reply_to` is its number on the link, or 0 if it needs no response.
pub(in crate::cluster) type Job = QueuedCall<JobContext>;

pub(in crate::cluster) struct JobContext {
    pub(in crate::cluster) origin: CallOrigin,
    pub(in crate::cluster) arrival: Instant,
    /// How long the caller waits, counted from `arrival`.
    pub(in crate::cluster) timeout: Duration,
    /// The OpenTelemetry context of the call; empty without one.
    pub(in crate::cluster) trace: String,
    /// Whether the response may be delayed and batched with other frames.
    pub(in crate::cluster) is_patient: bool,
    /// The session's number of logouts when the gate sent the call.
    pub(in crate::cluster) logouts: u32,
    /// Set if the gate routes the call again after a change of user: whether it has routed it for a guest.
    pub(in crate::cluster) is_for_guest: Option<bool>,
    /// Whether the gate knew of no room that the session has to leave for this call.
    pub(in crate::cluster) is_unseated: bool,
    /// Whether the gate ends the session if this call fails because it logs another user in.
    pub(in crate::cluster) yields_to_next_user: bool,
    /// Whether the call follows such a login.
    pub(in crate::cluster) is_displaced: bool,
    pub(in crate::cluster) calling_room: Option<Arc<CallingRoom>>,
    /// The queue that orders the call, if any.
    pub(in crate::cluster) queue_id: Option<u64>,
}

impl RemoteSession {
    pub(in crate::cluster) fn new(session: Session, known: KnownGate, queue_id: u64) -> Self {
        Self {
            session,
            known,
            queue_id,
            order: CallOrder::default(),
            waiting: CallQueue::default(),
            timer_at: Millis::ZERO,
            displaced_until: None,
        }
    }
}
