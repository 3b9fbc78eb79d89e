//! Delivers pushes from a user's owner to the gate that holds each of the user's sessions.
//!
//! The owner has no copy of a session, so it takes no part in its moves. Instead, only the holder accepts a
//! push, and says so. A frozen or previous gate rejects it, and the owner retries.
//!
//! Invariant: at most one batch per session is in flight, so a retry can't be overtaken.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::{Push, UserPush, UserPushStatus, UserPushed};
use dunlin_cluster_proto::logins::{Located, Place};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

use super::UserLogins;
use crate::cluster::mesh::convert;
use crate::cluster::mesh::gate_link::GateLink;
use crate::edge::SessionGate;
use crate::error::{Error, Result};
use crate::group::deliver;
use crate::session::{Outgoing, SessionId};

/// How long a push waits for its holder: longer than a move can freeze a session, and less than its sender
/// waits.
const PUSH_TIMEOUT: Duration = Duration::from_millis(2_500);
/// A session is normally frozen for one round trip.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// Bytes that may wait for all sessions together: as much as two links buffer.
const WAITING_LEN_MAX: usize = 32 << 20;
/// Bytes after which a batch takes no further push.
const BATCH_LEN: usize = 256 * 1024;

/// What became of a push to one session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Queued,
    /// The gate rejected it, or the session has ended.
    Rejected,
    /// The gate can't be reached, or didn't confirm it in time.
    Unconfirmed,
    /// It wasn't delivered, and the user's next owner must try.
    NotOwner,
}

/// A session, and the user as whom it receives the pushes.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    session: SessionId,
    uid: Arc<str>,
}

/// On the owner: the pushes that no gate has accepted yet. A session has an entry only while there are some.
pub(super) struct UserPushes {
    queues: Mutex<HashMap<Key, Queue>>,
    /// One permit per byte that may still wait.
    budget: Arc<Semaphore>,
}

impl Default for UserPushes {
    fn default() -> Self {
        Self { queues: Mutex::default(), budget: Arc::new(Semaphore::new(WAITING_LEN_MAX)) }
    }
}

struct Queue {
    /// The presumed holder.
    gate: NodeId,
    pushes: VecDeque<Pending>,
    sent: Option<SentBatch>,
    /// Whether a push didn't fit. Later ones are rejected too, until a gap notice has followed the queue.
    has_overflowed: bool,
}

/// The batch in flight, which consists of the first `len` pushes in its queue.
#[derive(Clone, Copy)]
struct SentBatch {
    id: u64,
    len: usize,
}

/// What a queue does after a response.
#[derive(PartialEq, Eq)]
enum Next {
    SendBatch,
    /// A retry is scheduled, or the response was stale.
    Wait,
}

struct Pending {
    push: Push,
    deadline: Instant,
    outcome: oneshot::Sender<Result<Outcome>>,
    /// A session's first push needs none, so that a stalled gate can't fail pushes to the others.
    _bytes: Option<OwnedSemaphorePermit>,
}

/// What the owner learns about a batch.
enum Response {
    /// One result per push.
    Accepted(Vec<Result<Outcome>>),
    Frozen,
    Moved(NodeId),
    /// The gate has no such session.
    Absent,
    /// The gate has no link, so the batch wasn't sent.
    Unlinked,
    /// The batch may have been delivered, so it can't be retried.
    Lost,
}

impl UserLogins {
    /// Queues a push, and sends it before returning if no earlier one is waiting.
    pub(super) fn push(
        &self,
        uid: &Arc<str>,
        place: Place,
        push: Push,
    ) -> impl Future<Output = Result<Outcome>> + use<> {
        let key = Key { session: place.session, uid: uid.clone() };
        let deadline = Instant::now() + PUSH_TIMEOUT;
        let (outcome, decided) = oneshot::channel();
        let mut queues = self.pushes.queues.lock();
        let is_idle = !queues.contains_key(&key);
        let queue = queues.entry(key.clone()).or_insert_with(|| Queue {
            gate: place.gate,
            pushes: VecDeque::new(),
            sent: None,
            has_overflowed: false,
        });

        let len =
            u32::try_from(push.route.len() + push.body.len() + size_of::<Pending>()).unwrap_or(u32::MAX);
        let bytes = self.pushes.budget.clone().try_acquire_many_owned(len).ok();
        queue.has_overflowed |= bytes.is_none() && !is_idle;
        if !queue.has_overflowed {
            queue.pushes.push_back(Pending { push, deadline, outcome, _bytes: bytes });
        }
        drop(queues);

        if is_idle {
            self.advance(&key);
        }

        async move {
            match timeout_at(deadline, decided).await {
                Ok(Ok(outcome)) => outcome,
                // The push was dropped, or has timed out.
                Ok(Err(_)) | Err(_) => Ok(Outcome::Unconfirmed),
            }
        }
    }

    /// Sends the waiting pushes without asking for a confirmation, so that a kick doesn't overtake them.
    pub(super) fn flush(&self, uid: &Arc<str>, place: Place) {
        let mut queues = self.pushes.queues.lock();
        let Some(queue) = queues.get_mut(&Key { session: place.session, uid: uid.clone() }) else { return };
        let Some(gate) = self.mesh.gate(place.gate) else { return };

        let in_flight = queue.sent.map_or(0, |sent| sent.len);
        for Pending { push, outcome, .. } in queue.pushes.drain(in_flight..) {
            if push_unconfirmed(&gate, place.session, push) {
                outcome.send(Ok(Outcome::Queued)).ok();
            }
        }
    }

    /// Sends batches until one has to wait for a response or a retry.
    fn advance(&self, key: &Key) {
        while let Some((gate, batch)) = self.next_batch(key) {
            let id = batch.id;
            let Some(response) = self.send(gate, batch) else { return };
            if self.finish_batch(key, id, response) == Next::Wait {
                return;
            }
        }
    }

    fn next_batch(&self, key: &Key) -> Option<(NodeId, UserPush)> {
        let mut queues = self.pushes.queues.lock();
        let Entry::Occupied(mut entry) = queues.entry(key.clone()) else { return None };
        let queue = entry.get_mut();
        debug_assert!(queue.sent.is_none(), "two batches are in flight");
        if queue.pushes.is_empty() {
            let Queue { gate, has_overflowed, .. } = entry.remove();
            drop(queues);
            if has_overflowed {
                self.report_gap(gate, key.session);
            }
            return None;
        }

        let mut pushes = Vec::new();
        let mut len = 0;
        for Pending { push, .. } in &queue.pushes {
            len += push.route.len() + push.body.len();
            pushes.push(push.clone());
            if len >= BATCH_LEN {
                break;
            }
        }

        let id = fastrand::u64(..);
        queue.sent = Some(SentBatch { id, len: pushes.len() });
        Some((queue.gate, UserPush { id, session: key.session.get(), uid: key.uid.to_string(), pushes }))
    }

    /// Completes, abandons or retries the pushes in flight.
    fn finish_batch(&self, key: &Key, id: u64, response: Response) -> Next {
        // Read the directory before locking the queues. An accepted batch has found its gate without it.
        let listed = match response {
            Response::Accepted(_) => Err(Outcome::Rejected),
            _ => self.listed_gate(key),
        };

        let mut queues = self.pushes.queues.lock();
        let Some(queue) = queues.get_mut(key) else { return Next::Wait };
        let Some(sent) = queue.sent.take_if(|sent| sent.id == id) else { return Next::Wait };

        let has_moved = listed.is_ok_and(|gate| gate != queue.gate);
        let gate = if let Response::Moved(next) = response { next } else { listed.unwrap_or(queue.gate) };
        queue.gate = gate;

        match response {
            Response::Accepted(results) => {
                for (push, result) in queue.pushes.drain(..sent.len).zip(results) {
                    push.outcome.send(result).ok();
                }
                Next::SendBatch
            }
            Response::Absent | Response::Unlinked if !has_moved => {
                let is_absent = matches!(response, Response::Absent);
                let outcome =
                    listed.err().unwrap_or(if is_absent { Outcome::Rejected } else { Outcome::Unconfirmed });
                for push in queue.pushes.drain(..) {
                    push.outcome.send(Ok(outcome)).ok();
                }
                Next::SendBatch
            }
            Response::Lost => {
                queue.pushes.drain(..sent.len);
                drop(queues);
                self.report_gap(gate, key.session);
                Next::SendBatch
            }
            Response::Frozen | Response::Moved(_) | Response::Absent | Response::Unlinked => {
                let expired = queue.pushes.partition_point(|push| push.deadline <= Instant::now());
                queue.pushes.drain(..expired);
                drop(queues);
                if expired > 0 {
                    self.report_gap(gate, key.session);
                }
                self.schedule_retry(key.clone());
                Next::Wait
            }
        }
    }

    fn schedule_retry(&self, key: Key) {
        let logins = self.weak.clone();
        tokio::spawn(async move {
            sleep(RETRY_DELAY).await;
            if let Some(logins) = logins.upgrade() {
                logins.advance(&key);
            }
        });
    }

    pub(super) fn handle_response(&self, frame: UserPushed) {
        let outcome = |is_queued: &bool| Ok(if *is_queued { Outcome::Queued } else { Outcome::Rejected });
        let response = match UserPushStatus::try_from(frame.status) {
            Ok(UserPushStatus::Accepted) => Response::Accepted(frame.queued.iter().map(outcome).collect()),
            Ok(UserPushStatus::Frozen) => Response::Frozen,
            Ok(UserPushStatus::Moved) => Response::Moved(NodeId(frame.gate)),
            Ok(UserPushStatus::Absent) => Response::Absent,
            Err(_) => Response::Lost,
        };

        let key = Key { session: SessionId::of(frame.session), uid: frame.uid.into() };
        if self.finish_batch(&key, frame.id, response) == Next::SendBatch {
            self.advance(&key);
        }
    }

    /// Gives up the batches on a link that has ended.
    pub(super) fn handle_unlinked(&self, gate: NodeId) {
        let in_flight = |(key, queue): (&Key, &Queue)| {
            let sent = queue.sent?;
            if queue.gate == gate { Some((key.clone(), sent.id)) } else { None }
        };

        let batches: Vec<_> = self.pushes.queues.lock().iter().filter_map(in_flight).collect();
        for (key, id) in batches {
            if self.finish_batch(&key, id, Response::Lost) == Next::SendBatch {
                self.advance(&key);
            }
        }
    }

    /// Returns the session's gate according to the directory, or else what becomes of pushes that find no
    /// holder.
    fn listed_gate(&self, Key { session, uid }: &Key) -> Result<NodeId, Outcome> {
        match self.directory.as_ref().map(|logins| logins.locate(uid)) {
            Some(Located::Here(places)) if !self.mesh.is_parting() => places
                .iter()
                .find(|place| place.session == *session)
                .map(|place| place.gate)
                .ok_or(Outcome::Rejected),
            _ => Err(Outcome::NotOwner),
        }
    }

    /// Returns `None` if the gate will respond.
    fn send(&self, gate: NodeId, batch: UserPush) -> Option<Response> {
        if gate == self.mesh.id() {
            return Some(self.accept(&batch));
        }

        // A parting node closes its links without waiting for a response.
        let gate = match self.mesh.gate(gate) {
            Some(gate) if gate.is_linked() && !self.mesh.is_parting() => gate,
            _ => return Some(Response::Unlinked),
        };

        gate.send(batch).err().map(|_| Response::Lost)
    }

    /// Tells the client about abandoned pushes. A gate that has lost its link to the owner does that itself.
    fn report_gap(&self, gate: NodeId, id: SessionId) {
        if let Some(gate) = self.mesh.gate(gate) {
            gate.send_gap([id], false);
        } else if let Some(session) = self.session(id)
            && gate == self.mesh.id()
        {
            self.gaps.report_missed(&session, Some(gate));
        }
    }

    /// On the gate: queues a batch if the session is here and still has that user.
    fn accept(&self, batch: &UserPush) -> Response {
        let id = SessionId::of(batch.session);
        // Look the login up first. In the other order, a session that leaves in between would seem to have
        // ended.
        let session = self.directory.as_ref().and_then(|logins| logins.session_of_user(id, &batch.uid));
        let session = match (self.handovers.holder(id), session) {
            (SessionGate::Other(gate), _) => return Response::Moved(gate),
            (SessionGate::Changing, _) => return Response::Frozen,
            (SessionGate::Own, None) => return Response::Absent,
            (SessionGate::Own, Some(session)) => [session],
        };

        let app = session[0].app();
        let mut results = Vec::with_capacity(batch.pushes.len());
        for push in &batch.pushes {
            let delivery =
                deliver(app, &session, &mut Outgoing::relayed(app, convert::content(push)), |_| true);
            results.push(match delivery {
                Ok(delivery) if delivery.queued > 0 => Ok(Outcome::Queued),
                Ok(_) => Ok(Outcome::Rejected),
                Err(error) => Err(Error::from(error)),
            });
        }
        Response::Accepted(results)
    }

    /// On the gate: responds to another owner's batch.
    pub(super) fn handle_batch(&self, owner: &Peer, batch: UserPush) {
        let (status, gate, results) = match self.accept(&batch) {
            Response::Accepted(results) => (UserPushStatus::Accepted, 0, results),
            Response::Frozen => (UserPushStatus::Frozen, 0, Vec::new()),
            Response::Moved(next) => (UserPushStatus::Moved, next.0, Vec::new()),
            Response::Absent | Response::Unlinked | Response::Lost => (UserPushStatus::Absent, 0, Vec::new()),
        };

        if let Some(Err(error)) = results.iter().find(|result| result.is_err()) {
            tracing::warn!(%error, "dropped a push from another node");
        }

        let queued = results.iter().map(|result| matches!(result, Ok(Outcome::Queued))).collect();
        let UserPush { id, session, uid, .. } = batch;

        // If the link has closed, the owner has given the batch up.
        owner.send(UserPushed { id, session, uid, status: status.into(), gate, queued }).ok();
    }
}

/// Sends a user's push as a plain one, which a previous gate relays. Returns whether the link took it.
fn push_unconfirmed(gate: &GateLink, session: SessionId, push: Push) -> bool {
    gate.send(Push { sessions: vec![session.get()], ..push }).is_ok()
}
