//! The agent's side of a session handover: freezes a session that another gate claims, and installs one that
//! this gate has claimed.
//!
//! `dunlin-cluster-proto` makes the decisions, and `cluster/handover.rs` drives it for the whole node. Calls
//! that are running when the session leaves finish here, and their responses are forwarded.

use std::fmt;

use dunlin_wire::resume::ResumeReason;

use super::backlog::ClientCall;
use super::resume::ResumeState;
use super::{Agent, AgentContext, ConnState};
use crate::edge::resume::{Denied, Resumable, RunningCalls, Secret};
use crate::edge::{Arrival, ClaimResponse, Departure, GateClaim, WaitingCalls};
use crate::error::Error;
use crate::service::CallOrder;
use crate::session::{CloseReason, Outbox};

/// A session that another gate has claimed. It's preserved in case that gate doesn't take it after all.
pub(super) struct Frozen {
    pub(super) resumable: Resumable,
    queue: Outbox,
    waiting: Vec<ClientCall>,
    /// Whether a reconnecting client triggered the claim, rather than this gate's offer.
    has_client: bool,
}

/// What remains of a session that has moved to another gate.
#[derive(Debug)]
pub(super) struct Left {
    /// The calls that are still running here.
    running: RunningCalls,
    /// The client's page number when the session left.
    pub(super) page: u16,
}

/// What another gate did with a session, or reported about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MoveEvent {
    /// Another gate has taken over the session.
    Left,
    /// The previous gate's ordered calls have finished, and no node's confirmation of the move is awaited.
    Settled,
    /// This gate's copy is stale.
    Revoked,
}

impl Agent {
    /// Whether the session has moved to another gate.
    pub(crate) fn has_left(&self) -> bool {
        matches!(self.resume_state.as_deref(), Some(ResumeState::Left(_)))
    }

    /// Whether another gate has claimed the session but not yet confirmed the handover.
    pub(crate) fn is_frozen(&self) -> bool {
        matches!(self.resume_state.as_deref(), Some(ResumeState::Frozen(_)))
    }

    /// Whether this secret is valid for the session.
    pub(crate) fn opens_with(&mut self, secret: &Secret) -> bool {
        self.resumable().is_some_and(|resumable| resumable.opens_with(secret))
    }

    pub(super) fn running_calls(&mut self) -> Option<&mut RunningCalls> {
        match self.resume_state.as_deref_mut()? {
            ResumeState::Active(resumable) => Some(&mut resumable.running),
            ResumeState::Frozen(frozen) => Some(&mut frozen.resumable.running),
            ResumeState::Left(left) => Some(&mut left.running),
            _ => None,
        }
    }

    /// Whether the session came from another gate, and calls are still running there.
    pub(super) fn awaits_previous_gate(&mut self) -> bool {
        self.order == CallOrder::Running && self.running_calls().is_some_and(|calls| !calls.has_ordered())
    }

    /// Returns the secret for offering a disconnected client's session. Returns `None` while the client is
    /// connected or reconnecting, here or on another gate.
    fn absent_secret(&self) -> Option<Secret> {
        if self.state != ConnState::Detached {
            return None;
        }
        match self.resume_state.as_deref()? {
            ResumeState::Active(resumable) => Some(resumable.secret()),
            ResumeState::Frozen(frozen) if !frozen.has_client => Some(frozen.resumable.secret()),
            _ => None,
        }
    }

    /// Asks another gate to take the session, because this gate is shutting down and the client hasn't moved.
    pub(crate) fn offer_session(&mut self, ctx: &mut AgentContext<'_>) {
        if !self.can_move(ctx) {
            // The other gates are shutting down too, or the session now has state that can't move. Close it
            // as if that had been true when the drain began.
            if self.outstanding == 0 && !self.is_frozen() {
                self.close(&CloseReason::Shutdown, ctx);
            }
            return;
        }

        if !self.is_detached() {
            // With this reason, the session is detached rather than ended, as if the client had disconnected.
            self.close(&CloseReason::ByClient, ctx);
        }
        let (Some(secret), Some(session)) = (self.absent_secret(), &self.session) else { return };
        if let Some((token, cluster)) = self.token(secret, ctx).zip(ctx.app().gate_cluster.get()) {
            cluster.offer(&token, session.abilities());
        }
    }

    /// Checks whether another gate may take over the session.
    pub(crate) fn check_claim(&mut self, claim: &GateClaim, is_stopping: bool) -> Result<(), Denied> {
        let session = self.session.clone().filter(|session| !session.is_closed());
        let (Some(session), Some(resumable)) = (session, self.resumable()) else {
            return Err(Denied::Over(ResumeReason::Unknown));
        };

        match &claim.request {
            Some(request) => resumable.check_reconnect(request, &claim.token.secret)?,
            None if self.absent_secret() == Some(claim.token.secret) => {}
            // The client has reconnected since the offer.
            None => return Err(Denied::Moved),
        }
        if claim.abilities != session.abilities() || !claim.has_same_dictionary {
            return Err(Denied::Over(ResumeReason::Changed));
        }

        // Go nano nodes can't follow a move.
        if !session.can_move() {
            return Err(Denied::Over(ResumeReason::OldNodes));
        }

        // Handlers on the other gate would be missing session values.
        if session.must_stay() {
            return Err(Denied::Over(ResumeReason::StateLost));
        }

        // The shutdown has already decided to end this session.
        if is_stopping && !self.drain_phase.keeps_session() {
            return Err(Denied::Over(ResumeReason::StateLost));
        }
        if self.is_opened { Ok(()) } else { Err(Denied::Over(ResumeReason::Unknown)) }
    }

    /// Freezes the session and sends its state to the claiming gate. `thaw` undoes the freeze.
    pub(crate) fn hand_over(&mut self, claim: GateClaim, epoch: u64, ctx: &mut AgentContext<'_>) {
        // Detach first, so that no more packets are read or written and the counters we send are final.
        if !self.detach(&CloseReason::ByClient, ctx) {
            return claim.responder.send(ClaimResponse::Busy);
        }
        let Some(session) = self.session.clone() else { return };

        // Queued calls move with the session. Left in the backlog, they would run on both gates.
        let waiting = self.take_calls(|_| true);
        let Some(ResumeState::Active(mut resumable)) = self.resume_state.take().map(|state| *state) else {
            return;
        };
        let moved = resumable.hand_over(ctx.now, claim.request.as_ref(), claim.token.secret);
        let has_client = claim.request.is_some();
        let queue = session.take_queue();

        // Running requests can't move. List them all, even those still running on a previous gate, so that the
        // new gate knows which responses to expect.
        let mut running = session.running_elsewhere();
        running.extend(resumable.running.requests());
        let dropped = resumable.unreported(session.dropped_while_away());

        // The grant only borrows the state. It may never arrive, so `Frozen` retains everything for `thaw`.
        claim.responder.send(ClaimResponse::Granted(&Departure {
            session: &session,
            epoch,
            moved: &moved,
            queue: &queue,
            waiting: &waiting,
            now: ctx.now,
            running,
            dropped,
        }));
        self.resume_state =
            Some(Box::new(ResumeState::Frozen(Box::new(Frozen { resumable, queue, waiting, has_client }))));
    }

    /// Unfreezes a session so that it continues here. Does nothing if it isn't frozen. Queued calls that the
    /// other gate may have started fail instead of running twice.
    pub(crate) fn thaw(&mut self, calls: WaitingCalls, ctx: &mut AgentContext<'_>) {
        let frozen = self.resume_state.take_if(|state| matches!(**state, ResumeState::Frozen(_)));
        let Some(ResumeState::Frozen(frozen)) = frozen.map(|state| *state) else { return };
        let Frozen { resumable, queue, waiting, .. } = *frozen;

        ctx.wake_by(resumable.grace_ends_at());
        self.resume_state = Some(Box::new(ResumeState::Active(resumable)));
        if let Some(session) = &self.session {
            session.put_back(queue);
        }

        // The session has no connection, so its responses must wait in its queue.
        ctx.is_blocked = true;
        for call in waiting {
            if calls == WaitingCalls::NotStarted {
                self.enqueue(call, ctx);
            } else {
                let error = Error::unavailable("the client's gate was lost before the call started");
                self.respond_with_error(call.entry.name(), call.reply_to, &error, ctx);
            }
        }
        self.start_queued(ctx);
    }

    /// Installs a session from another gate. It starts detached, because its client isn't connected yet.
    pub(crate) fn arrive(&mut self, arrival: Arrival, ctx: &mut AgentContext<'_>) {
        // This agent has no connection. It starts out closed, so that an early return frees its slot.
        ctx.is_blocked = true;
        self.protocol.reject();
        self.state = ConnState::Closed;

        let Some(limits) = ctx.shard.app.gate.resume else { return };
        let Some(cluster) = ctx.shard.app.gate_cluster.get().cloned() else { return };
        let Arrival { moved, queue, waiting, origin } = arrival;
        let session = cluster.install(&origin, ctx.shard, ctx.key);
        let Some(resumable) = Resumable::arrived(ctx.now, limits.grace_ms, moved) else {
            tracing::warn!("closed a session that arrived from another gate: its state is inconsistent");
            return session.finish(&CloseReason::GateLost, || {});
        };

        // Responses to the calls that have moved are encoded before the client's next handshake.
        self.protocol.set_abilities(session.abilities());
        session.put_back(queue);
        self.session = Some(session.clone());
        self.state = ConnState::Detached;
        self.is_opened = true;
        // Block ordered calls until the calls on the previous gate have finished.
        self.order.begin();
        self.stream.get_or_insert_default().handle_arrival();

        let len = session.begin_absence() + resumable.absent_len();
        ctx.shard.detached_bytes.change(0, len);
        ctx.app().stats.absences_begun.add(1);
        ctx.app().stats.sessions_opened.add(1);
        ctx.wake_by(resumable.grace_ends_at());
        self.resume_state = Some(Box::new(ResumeState::Active(resumable)));
        if let Some(resumable) = self.resumable() {
            resumable.detached_as = Some(ctx.detached.insert(ctx.key));
        }

        for call in waiting {
            self.enqueue_moved(call, ctx);
        }
        cluster.confirm(&session, &origin);
        self.enforce_recheck(ctx);
    }

    pub(crate) fn handle_move(&mut self, event: MoveEvent, ctx: &mut AgentContext<'_>) {
        match event {
            MoveEvent::Left => self.leave(ctx),
            MoveEvent::Settled if self.has_left() => {}
            MoveEvent::Settled => {
                self.order.finish();
                self.start_queued(ctx);
            }
            MoveEvent::Revoked => self.discard(ctx),
        }
    }

    /// Releases a session that another gate has taken over. The agent stays until its running calls finish.
    fn leave(&mut self, ctx: &mut AgentContext<'_>) {
        self.stop_counting_absence(ctx);
        let Some(frozen) = self.resume_state.take() else { return };
        let ResumeState::Frozen(frozen) = *frozen else { return };
        let Frozen { resumable, .. } = *frozen;

        if let Some(number) = resumable.detached_as {
            ctx.detached.remove(number);
        }
        ctx.app().stats.sessions_closed.add(1);
        let page = resumable.page();
        self.resume_state = Some(Box::new(ResumeState::Left(Left { running: resumable.running, page })));
    }

    /// Closes the agent of a moved session once its last call has finished.
    #[cold]
    pub(super) fn finish_leaving(&mut self, ctx: &AgentContext<'_>) {
        let Some(ResumeState::Left(Left { running, .. })) = self.resume_state.as_deref() else { return };
        let (Some(session), Some(cluster)) = (&self.session, ctx.app().gate_cluster.get()) else { return };
        if !running.has_ordered() {
            cluster.handle_idle(session.id(), ctx.shard, ctx.key);
        }
        if running.is_empty() {
            self.session = None;
            self.state = ConnState::Closed;
        }
    }

    /// Drops a stale copy of a session. Its client has to reconnect.
    fn discard(&mut self, ctx: &mut AgentContext<'_>) {
        ctx.edge().api_versions.remove_client(&mut self.api_label);
        self.leave_tombstone(None, ctx);
        let Some(session) = self.session.take() else { return };
        ctx.app().stats.sessions_closed.add(1);
        session.finish(&CloseReason::GateLost, || {});

        if self.state == ConnState::WebSocket {
            dunlin_wire::ws::encode_close(
                &mut ctx.out.bytes,
                1001,
                "the session continues on another gate",
                None,
            );
        }

        self.backlog = None;
        self.protocol.reject();
        self.state = if self.is_detached() { ConnState::Closed } else { ConnState::Closing };
        self.deadline = ctx.now.plus(ctx.app().gate.linger_ms);
    }
}

impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frozen").field("resumable", &self.resumable).finish_non_exhaustive()
    }
}
