//! The interface from shards to the other gates, implemented in `cluster/handover/shards.rs`.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_wire::resume::ResumeRequest;
use dunlin_wire::{ClientAbilities, Millis};

use super::{Ending, MovedSession, ResumeClaim, ShardHandle, SlotKey, Token};
use crate::service::{BoxFuture, QueuedCall, ReplyTo};
use crate::session::{Outbox, Session, SessionId};

/// Moves sessions between this gate and others.
pub(crate) trait GateCluster: Send + Sync {
    /// Whether this gate might find the session for a token that another process issued.
    fn can_find(&self, token: &Token) -> bool;

    /// Finds a session's gate. If it's this one, updates the token to the session's shard and slot here.
    fn find_session(&self, token: &mut Token) -> SessionGate;

    /// Returns the session's gate, or `None` if it's this one. `is_valid` means the token is valid here.
    fn gate_for(&self, id: SessionId, is_valid: bool) -> Option<NodeId>;

    /// Resolves another gate's claim. The caller has checked that the client is entitled to the session.
    fn decide_claim(&self, claim: &GateClaim, session: &Session, shard: &Arc<ShardHandle>) -> ClaimDecision;

    /// Claims a reconnecting client's session, following it from gate to gate.
    fn claim(self: Arc<Self>, gate: NodeId, claim: &ResumeClaim) -> BoxFuture<'static, ClaimOutcome>;

    /// Whether a draining gate can hand the session over: another gate is up, every node with a copy can
    /// follow the move, and none of the session's state is tied to this gate.
    fn can_hand_over(&self, session: &Session) -> bool;

    fn has_taker(&self) -> bool;

    /// Offers a session to a random gate. The caller retries until the session has left.
    fn offer(&self, token: &Token, abilities: ClientAbilities);

    /// Takes a session back from the gate that claimed it, because its client has reconnected here.
    /// Returns `None` if that gate has the session, or is about to confirm that it does.
    fn reclaim(&self, id: SessionId, request: &ResumeRequest) -> Option<WaitingCalls>;

    /// Reports that the agent in this slot has finished the ordered calls of a departed session.
    fn handle_idle(&self, id: SessionId, shard: &ShardHandle, slot: SlotKey);

    /// Installs a claimed session. The move is announced once the previous gate's calls have finished.
    fn install(&self, origin: &ArrivalOrigin, shard: &Arc<ShardHandle>, slot: SlotKey) -> Session;

    /// Runs the application's move hooks, and confirms the arrival to the previous gate.
    fn confirm(&self, session: &Session, origin: &ArrivalOrigin);
}

/// Which gate has a session, as far as this one knows.
pub(crate) enum SessionGate {
    Own,
    Other(NodeId),
    /// The session is in the middle of leaving this gate.
    Changing,
}

/// The outcome of a claim that this gate sent.
pub(crate) enum ClaimOutcome {
    Granted(Box<Arrival>),
    /// The client gets a new session, and is given this reason.
    Rejected(Ending),
    /// The client must retry.
    Busy,
}

/// This gate's decision on another gate's claim.
pub(crate) enum ClaimDecision {
    Granted {
        epoch: u64,
        /// Only matters if the session is still frozen for a previous claim.
        waiting: WaitingCalls,
    },
    Moved(NodeId),
    Busy,
}

/// What became of the calls that were queued when a gate claimed the session, if that claim is revoked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitingCalls {
    /// The claimer's link stayed up, so it was still waiting for this gate.
    NotStarted,
    /// The claimer's link went down, so it may have continued without this gate.
    MayHaveStarted,
}

/// A claim received from another gate.
pub(crate) struct GateClaim {
    pub(crate) token: Token,
    /// `None` if the client is offline and this gate offered the session.
    pub(crate) request: Option<ResumeRequest>,
    pub(crate) abilities: ClientAbilities,
    /// Whether route codes in packets mean the same at both gates.
    pub(crate) has_same_dictionary: bool,
    pub(crate) responder: ClaimReply,
}

impl GateClaim {
    /// Same as [`ResumeClaim::is_other_page`].
    pub(crate) fn is_other_page(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.received.is_none())
    }
}

/// A session that another gate is claiming.
pub(crate) struct Departure<'a> {
    pub(crate) session: &'a Session,
    pub(crate) epoch: u64,
    pub(crate) moved: &'a MovedSession,
    /// Packets that were not sent yet.
    pub(crate) queue: &'a Outbox,
    /// Calls that have not started.
    pub(crate) waiting: &'a [QueuedCall<Millis>],
    /// The current time on the clock of these calls.
    pub(crate) now: Millis,
    /// Requests still running on this gate or on previous ones.
    pub(crate) running: Vec<u64>,
    /// Number of dropped pushes that haven't been reported to the client.
    pub(crate) dropped: u64,
}

/// A session that this gate has claimed.
pub(crate) struct Arrival {
    pub(crate) moved: MovedSession,
    pub(crate) queue: Outbox,
    pub(crate) waiting: Vec<MovedCall>,
    pub(crate) origin: ArrivalOrigin,
}

/// The part of an [`Arrival`] that only the cluster reads.
pub(crate) struct ArrivalOrigin(pub(crate) Box<dyn Any + Send + Sync>);

/// A call that the client sent to its previous gate, and that hasn't started there.
pub(crate) struct MovedCall {
    pub(crate) reply_to: ReplyTo,
    pub(crate) route: String,
    pub(crate) body: Bytes,
    pub(crate) waited_ms: u32,
}

pub(crate) enum ClaimResponse<'a> {
    Granted(&'a Departure<'a>),
    Rejected(Ending),
    Moved(NodeId),
    Busy,
}

/// Sends the response to a claim. If dropped without responding, it asks the client to retry.
pub(crate) struct ClaimReply {
    /// The claiming gate.
    pub(crate) gate: NodeId,
    /// `None` once the response is sent.
    pub(crate) send: Option<SendResponse>,
}

type SendResponse = Box<dyn FnOnce(ClaimResponse<'_>) + Send>;

impl ClaimReply {
    pub(crate) fn send(mut self, response: ClaimResponse<'_>) {
        if let Some(send) = self.send.take() {
            send(response);
        }
    }

    pub(crate) fn reject(self, ending: impl Into<Ending>) {
        self.send(ClaimResponse::Rejected(ending.into()));
    }
}

impl Drop for ClaimReply {
    fn drop(&mut self) {
        if let Some(send) = self.send.take() {
            send(ClaimResponse::Busy);
        }
    }
}
