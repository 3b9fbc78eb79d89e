//! The shard's side of session resumption: finds the session, attaches the new connection and closes the old.
//!
//! A session stays on its shard. If the client reconnects to another shard, that shard hands off the
//! connection and any input it has read, unless the session's shard is blocked.

use std::any::Any;

use dunlin_wire::Millis;
use dunlin_wire::resume::ResumeReason;

use super::super::SlotKey;
use super::super::agent::{Agent, ResumeClaim, ResumeGrant};
use super::super::inbox::ShardMessage;
use super::super::net::{Conn, Net};
use super::super::resume::{Denied, Ending, Token};
use super::super::socket::Permit;
use super::EventLoop;
use super::table::Slot;
use super::unsent::Unsent;
use crate::context::ShardBlocked;
use crate::session::CloseReason;
use crate::session::proof::Step;

/// Detached sessions evicted per turn when the shard is over its limits.
const DETACHED_ENDS_MAX: usize = 256;

/// A connection in transit to the shard that owns its session.
struct Handoff<C> {
    conn: C,
    permit: Option<Permit>,
    unsent: Option<Box<Unsent>>,
    agent: Agent,
    claim: ResumeClaim,
}

impl<N: Net> EventLoop<N> {
    /// Routes a resume claim to the shard that owns the session.
    #[cold]
    pub(super) fn route_claim(&mut self, key: SlotKey, now: Millis) {
        let Some(claim) = self.table.get_mut(key).and_then(|slot| slot.agent.take_claim()) else { return };
        let Some(claim) = self.find_gate(key, claim, now) else { return };

        if usize::from(claim.token.shard) == self.shard.index {
            self.resume_claim(key, claim, now);
        } else if let Err(blocked) = self.shard.app.check_shard(&claim.token) {
            self.run_agent(key, now, |agent, ctx| match blocked {
                ShardBlocked::TryAgain => agent.reject_for_now(ctx),
                ShardBlocked::Abandoned => agent.start_new_session(claim, ResumeReason::GateLost.into(), ctx),
            });
        } else if let Some(inbox) = self.shard.app.inboxes.get(usize::from(claim.token.shard)) {
            let inbox = inbox.clone();
            let Some(mut slot) = self.table.remove(key) else { return };
            let Some(mut conn) = slot.conn.take() else { return };
            self.net.deregister(&mut conn);

            let Slot { permit, unsent, agent, .. } = slot;
            let handoff = Box::new(Handoff { conn, permit, unsent, agent, claim });
            inbox.send(ShardMessage::Connection(handoff));
        } else {
            self.run_agent(key, now, |agent, ctx| {
                agent.start_new_session(claim, ResumeReason::Unknown.into(), ctx);
            });
        }
    }

    #[cold]
    pub(super) fn handle_message(&mut self, message: ShardMessage, now: Millis) {
        match message {
            ShardMessage::Connection(handoff) => self.accept_handoff(handoff, now),
            ShardMessage::LoanEnded(property) => self.end_loan(property, now),
            ShardMessage::Abandoned(token) => {
                self.run_agent(token.slot, now, |agent, ctx| agent.end_abandoned(&token.secret, ctx));
            }
            ShardMessage::Claim(claim) => self.respond_to_claim(*claim, now),
            ShardMessage::Arrival(arrival) => {
                self.receive_session(*arrival, now);
            }
            ShardMessage::Move(key, event) => {
                self.run_agent(key, now, |agent, ctx| agent.handle_move(event, ctx));
            }
            ShardMessage::Recheck(key) => self.run_agent(key, now, |agent, ctx| agent.enforce_recheck(ctx)),
            ShardMessage::Probe(key) => self.probe(key, now),
            ShardMessage::Shed(count, asked) => self.shed(count, asked, now),
            ShardMessage::Isolated => self.disconnect_all(now),
        }
    }

    /// Takes a connection that another shard has handed off.
    fn accept_handoff(&mut self, handoff: Box<dyn Any + Send>, now: Millis) {
        // The downcast can't fail, because all of an application's shards use the same network type.
        let Ok(handoff) = handoff.downcast::<Handoff<N::Conn>>() else { return };
        let Handoff { conn, permit, mut unsent, mut agent, claim } = *handoff;
        agent.change_clock(now, &self.shard.app);
        if let Some(unsent) = &mut unsent {
            unsent.progress_at = now;
        }

        let key = self.table.insert(Slot::new(conn, permit, agent));
        if self.register(key, unsent) {
            self.schedule_timer(key, now.0.saturating_add(self.shard.app.gate.handshake_timeout_ms));
            self.resume_claim(key, claim, now);
        }
    }

    /// Whether a resuming client is still connected and waiting for the result.
    pub(super) fn awaits_response(&mut self, key: SlotKey) -> bool {
        self.table.get_mut(key).is_some_and(|slot| !slot.agent.is_closing())
    }

    /// Resumes a session on this shard, or starts a new one. `key` is the new connection's slot.
    ///
    /// A claim that waits for a validator or another gate comes through here again, so every check is
    /// repeated.
    pub(super) fn resume_claim(&mut self, key: SlotKey, claim: ResumeClaim, now: Millis) {
        // Never attach a connection that is about to close, because the session would end with it.
        if self.drain.is_some() {
            return self.run_agent(key, now, |agent, ctx| agent.close(&CloseReason::Shutdown, ctx));
        }
        if !self.awaits_response(key) {
            return;
        }

        // Another gate may have claimed the session. Settle who owns it before anything changes it.
        let Some(claim) = self.take_back(key, claim, now) else { return };
        if self.is_back_by_own_url(&claim) {
            return self.run_agent(key, now, |agent, ctx| agent.reject_for_now(ctx));
        }

        let token = claim.token;
        let is_other_page = claim.is_other_page();
        // Check for a kick first, even a pending one, or the client could escape it with a new session.
        if let Some(ending) = self.ending_of(&token, is_other_page, now) {
            return self.run_agent(key, now, |agent, ctx| agent.start_new_session(claim, ending, ctx));
        }

        // Validate before `handle_reconnect`, so that a rejected client can't displace the connected one.
        if let Some(owner) = self.table.owner_of(&token)
            && let Some(session) = owner.agent.session_for_claim(&claim)
            && let Some(newcomer) = self.table.get_mut(key)
        {
            let step = newcomer.agent.check_identity(&session, &claim, &self.shard);
            if step != Step::Resume {
                return self
                    .run_agent(key, now, |agent, ctx| agent.prove_identity(step, session, claim, ctx));
            }
        }

        let owner = self.table.owner_of(&token);
        let (Some(owner), Some(secret)) = (owner, self.shard.app.tokens.secret()) else {
            let ending = ResumeReason::Unknown.into();
            return self.run_agent(key, now, |agent, ctx| agent.start_new_session(claim, ending, ctx));
        };
        let reason = match owner.agent.handle_reconnect(&claim, secret) {
            Ok(returned) => {
                return self.transfer_conn(key, &ResumeGrant { claim, secret, returned }, now);
            }
            Err(Denied::Moved) => ResumeReason::Moved,
            Err(Denied::Over(reason)) => {
                // The client will start a new session and never ask for this one again.
                self.run_agent(token.slot, now, |agent, ctx| agent.end_detached(reason, is_other_page, ctx));
                reason
            }
        };

        self.run_agent(key, now, |agent, ctx| agent.start_new_session(claim, reason.into(), ctx));
    }

    /// Returns why the token's session ended or is about to be kicked. Returns `None` if it's alive or
    /// unknown.
    pub(super) fn ending_of(&mut self, token: &Token, is_other_page: bool, now: Millis) -> Option<Ending> {
        match self.table.owner_of(token) {
            Some(owner) => owner.agent.pending_kick(&token.secret),
            None => Some(
                self.detached.tombstones.find(now, token.session, &token.secret)?.ending_for(is_other_page),
            ),
        }
    }

    /// Moves the connection in slot `newcomer` to the granted session. Its old connection's events become
    /// stale.
    fn transfer_conn(&mut self, newcomer: SlotKey, grant: &ResumeGrant, now: Millis) {
        let owner = grant.claim.token.slot;
        let Some(mut arrived) = self.table.remove(newcomer) else { return };
        let Some(mut conn) = arrived.conn.take() else { return };
        self.net.deregister(&mut conn);

        self.release_conn(owner, true, now);
        let Some(slot) = self.table.get_mut(owner) else { return };
        slot.conn = Some(conn);
        slot.permit = arrived.permit;
        slot.is_read_closed = arrived.is_read_closed;
        slot.has_unread_input = true;

        let is_registered = self.register(owner, arrived.unsent);
        self.run_agent(owner, now, |agent, ctx| {
            agent.adopt_connection(arrived.agent, grant, ctx);
            if !is_registered {
                agent.abort(&CloseReason::ByClient, ctx);
            }
        });

        // Bytes that arrived before the registration cause no event.
        if let Some(slot) = self.table.get_mut(owner) {
            slot.queue_read(owner, &mut self.read_queue);
        }
    }

    /// Removes and closes a session's connection, whose events become stale. If `is_final`, that connection's
    /// client learns that it has lost the session.
    pub(super) fn release_conn(&mut self, owner: SlotKey, is_final: bool, now: Millis) {
        let Some(slot) = self.table.next_conn(owner) else { return };
        let permit = slot.permit.take();
        let unsent = slot.unsent.take();
        let Some(mut conn) = slot.conn.take() else { return };
        let agent = slot.agent.for_replaced_conn(now, &self.shard.app);
        self.net.deregister(&mut conn);
        let key = self.table.insert(Slot::new(conn, permit, agent));
        if self.register(key, unsent) {
            self.run_agent(key, now, |agent, ctx| agent.close_replaced(is_final, ctx));
        }
    }

    /// Registers the socket of a connection that is new in its slot, and restores its unsent output. Returns
    /// `false` if registration fails, in which case a slot without a session is freed.
    pub(super) fn register(&mut self, key: SlotKey, unsent: Option<Box<Unsent>>) -> bool {
        let Some(slot) = self.table.get_mut(key) else { return false };
        let conn_key = slot.conn_key(key);
        let is_blocked = unsent.is_some();
        slot.unsent = unsent;
        let Some(conn) = slot.conn.as_mut() else { return false };
        let mut registered = self.net.register(conn, conn_key);
        if is_blocked && registered.is_ok() {
            registered = self.net.watch_writable(conn, conn_key, true);
        }
        if let Err(error) = registered {
            tracing::warn!(%error, "dropped a connection: its socket cannot be polled");
            if slot.agent.session().is_none() {
                self.drop_conn(key);
            }
            return false;
        }
        true
    }

    /// Closes a detached session's connection.
    #[cold]
    pub(super) fn detach_conn(&mut self, key: SlotKey) {
        let Some(slot) = self.table.get_mut(key) else { return };
        let is_stuck = slot.unsent.is_some();
        slot.unsent = None;
        slot.has_unread_input = false;
        slot.is_read_closed = false;
        // A session that only finishes its calls keeps its permit, because the detached limits skip it.
        if !slot.agent.is_leaving() {
            slot.permit = None;
        }

        if let Some(mut conn) = slot.conn.take() {
            conn.shutdown_write();
            self.close_conn(conn, is_stuck, self.shard.app.gate.write_timeout_ms);
        }

        if let Some(slot) = self.table.get_mut(key)
            && slot.agent.has_work(false, &self.shard.app)
        {
            slot.queue_read(key, &mut self.read_queue);
        }
    }

    /// Evicts the longest-detached sessions while there are too many, or they buffer too much output.
    pub(super) fn limit_detached(&mut self, now: Millis) {
        let Some(limits) = self.shard.app.gate.resume else { return };
        for _ in 0..DETACHED_ENDS_MAX {
            let is_over = self.detached.len() > limits.detached_max
                || self.shard.detached_bytes.get() > limits.detached_bytes_max;
            if !is_over {
                return;
            }
            let Some(key) = self.detached.oldest() else { return };
            self.run_agent(key, now, |agent, ctx| agent.end_detached(ResumeReason::Memory, false, ctx));
        }
    }
}
