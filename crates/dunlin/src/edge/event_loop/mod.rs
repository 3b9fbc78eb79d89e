//! A shard's event loop: owns a table of connections and serves them one bounded *turn* (iteration) at a
//! time.
//!
//! A turn runs these phases in order: messages from other threads ([`Inbox`](super::Inbox)), finished
//! handlers, connections with leftover input, socket events, unsent output, new connections, connections that
//! are opening or closing (`churn.rs`), queued session output, and timers. Each phase has a budget. When one
//! runs out, `shard.rs` yields to the runtime's other tasks before the next turn.
//!
//! Everything that happens to a connection goes through [`EventLoop::run_agent`], which runs the agent,
//! writes its output and applies its new state. `batch.rs` does the same for several connections at a time.
//!
//! `table.rs` stores connections, `events.rs` polls them, `read.rs` and `write.rs` do their IO, `close.rs`
//! closes them, and `timers.rs` enforces their deadlines. `resume.rs` reattaches sessions, `claims.rs` moves
//! them between gates, `loans.rs` lends connections to a web app, `shed.rs` sheds load, and `shutdown.rs`
//! drains the shard. The network is a type parameter, so the tests run all of this without sockets.
//!
//! Invariants: the output of one agent run is sent in one write, unless it's long; unsent output stays in the
//! slot and counts against the session's send queue; a connection with unsent output isn't read; a panic
//! while serving a connection closes only that connection.

mod batch;
mod churn;
mod claims;
mod close;
mod events;
mod loans;
mod read;
mod resume;
mod shed;
mod shutdown;
mod table;
#[cfg(test)]
mod tests;
mod timers;
mod unsent;
mod write;

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Context;

use dunlin_wire::Millis;

use self::batch::{BATCH_LEN, BatchedOutput, Segment};
use self::shutdown::Drain;
use self::table::{Slot, Table};
use super::agent::{Agent, AgentContext, UserCode};
use super::clock::ShardClock;
use super::net::{Accepted, Conn, Event, Net};
use super::output::Output;
use super::pending::PendingSet;
use super::resume::DetachedSessions;
use super::wheel::{Tick, Wheel};
use super::{ShardHandle, SlotKey};
use crate::adapter::Translations;
use crate::context::ms;
use crate::session::revocations::CATCH_UP_TIME;
use crate::session::{CloseReason, Session};

/// Socket events handled per turn. At about 4 us each, they take about half a millisecond.
pub(crate) const EVENTS_MAX: usize = 128;
/// Connections accepted per turn.
const ACCEPTS_MAX: usize = 64;
/// Sessions flushed per turn. At about 10 us each, they take under a millisecond.
const FLUSHES_MAX: usize = 64;
/// Finished handlers processed per turn.
const COMPLETED_MAX: usize = 256;
/// Packets handled per phase of a turn, which takes about half a millisecond with trivial handlers. Bytes
/// read and written count as packets too; see [`BYTES_PER_PACKET`].
const PACKET_BUDGET: u32 = 1024;
/// Transferring this many bytes costs as much as handling one packet.
const BYTES_PER_PACKET: usize = 512;
/// How many ended sessions all shards together record for clients that still try to resume them.
const TOMBSTONES_MAX: usize = 65_536;
/// The size of one read, and the initial capacity of the shard's write buffer.
const BUFFER_LEN: usize = 64 * 1024;

/// The result of a turn or of one phase. A turn's result is the maximum over its phases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Turn {
    /// There was no work. The task is woken when there is some.
    Idle,
    /// All known work was done.
    Done,
    /// A budget ran out. Yield to the runtime, then take another turn.
    More,
    /// The shard has finished shutting down.
    Stopped,
}

/// One shard's connections and their pending work.
pub(crate) struct EventLoop<N: Net> {
    net: N,
    table: Table<N::Conn>,
    shard: Arc<ShardHandle>,
    user: UserCode,
    detached: DetachedSessions,
    clock: ShardClock,
    wheel: Wheel,
    /// Shared by all connections, so that an idle one needs no buffer.
    read_buffer: Box<[u8]>,
    /// The contents of the read buffer, in order.
    inputs: Vec<Segment>,
    /// The running agent's output.
    write_buffer: Output,
    batched: BatchedOutput,
    events: Vec<Event>,
    /// Expired timers, as the slot index and the tick they were set for.
    due_timers: VecDeque<(u32, Tick)>,
    /// How many more packets may be handled in this phase of the turn.
    budget: u32,
    /// Swapped with the inbox's list, so that neither is reallocated.
    woken_slots: Vec<SlotKey>,
    /// Sessions with queued output.
    flush_queue: VecDeque<SlotKey>,
    /// Connections that may have more input although no event will announce it.
    read_queue: VecDeque<SlotKey>,
    /// Connections with unsent output whose sockets may have room.
    write_queue: VecDeque<SlotKey>,
    /// Opening or closing connections that have input; see `churn.rs`.
    churn_queue: VecDeque<SlotKey>,
    /// How many connections a mounted web app has borrowed.
    loans: usize,
    /// Set while the shard is shutting down.
    drain: Option<Box<Drain>>,
    /// Set after a pause, while the node may still catch up on revocations.
    held_until: Option<Millis>,
}

impl<N: Net> EventLoop<N> {
    pub(crate) fn new(net: N, shard: Arc<ShardHandle>) -> Self {
        let timeout = shard.app.gate.request_timeout;
        let grace_ms = shard.app.gate.resume.map_or(0, |limits| limits.grace_ms);
        let tombstones_max = TOMBSTONES_MAX / shard.app.inboxes.len().max(1);

        Self {
            net,
            table: Table::new(),
            user: UserCode {
                calls: PendingSet::new(timeout),
                starters: shard.router.starters(),
                validators: PendingSet::new(timeout),
                claims: PendingSet::new(timeout),
                translations: Translations::default(),
            },
            shard,
            detached: DetachedSessions::new(tombstones_max, grace_ms),
            clock: ShardClock::new(),
            wheel: Wheel::new(),
            read_buffer: vec![0; BATCH_LEN + BUFFER_LEN].into_boxed_slice(),
            inputs: Vec::new(),
            write_buffer: Vec::with_capacity(BUFFER_LEN).into(),
            batched: BatchedOutput::default(),
            events: Vec::with_capacity(EVENTS_MAX),
            due_timers: VecDeque::new(),
            budget: PACKET_BUDGET,
            woken_slots: Vec::new(),
            flush_queue: VecDeque::new(),
            read_queue: VecDeque::new(),
            write_queue: VecDeque::new(),
            churn_queue: VecDeque::new(),
            loans: 0,
            drain: None,
            held_until: None,
        }
    }

    /// Takes one turn. Each phase registers the task's waker before it looks for work, so no wakeup is lost.
    ///
    /// # Errors
    ///
    /// Fails if the operating system can't poll the sockets.
    pub(crate) fn turn(&mut self, cx: &mut Context<'_>) -> io::Result<Turn> {
        let now = self.clock.turn();
        if (self.clock.has_slept() || self.held_until.is_some()) && self.is_held(now) {
            return Ok(self.take_inbox(cx, now));
        }

        let phases = [
            self.take_inbox(cx, now),
            self.take_completed(cx, now),
            self.read_queued(now),
            self.recover(cx, now),
            self.handle_events(cx, now)?,
            self.write_queued(now),
            self.accept(now),
            self.read_churn(now),
            self.flush_sessions(now),
            self.run_timers(now),
        ];

        self.limit_detached(now);
        self.continue_stop(now);

        if self.is_stopped(now) {
            return Ok(Turn::Stopped);
        }
        if self.has_queued_work() {
            return Ok(Turn::More);
        }
        Ok(phases.into_iter().fold(Turn::Idle, Ord::max))
    }

    /// Whether the connections must wait, because their users may have been rechecked during a pause. A shard
    /// that has kept running never waits, so matches continue while the registry is down.
    ///
    /// The shard's tick asks again. The rechecks are then in the inbox, which a turn reads first.
    #[cold]
    fn is_held(&mut self, now: Millis) -> bool {
        let until = self.held_until.unwrap_or_else(|| now.plus(ms(CATCH_UP_TIME)));
        let is_held = now < until && !self.table.is_empty() && self.shard.app.is_behind_on_revocations();
        self.held_until = if is_held { Some(until) } else { None };
        is_held
    }

    /// Accepts connections on behalf of shards that have missed a beat, because the kernel keeps assigning
    /// connections to their listeners.
    pub(crate) fn cover_late_shards(&mut self) {
        let inboxes = &self.shard.app.inboxes;
        self.net.cover_shards(&|shard| inboxes.get(shard).is_some_and(|inbox| inbox.pulse.is_late()));
    }

    /// Whether the shard has connections or detached sessions, or is shutting down.
    pub(crate) fn has_deadlines(&self) -> bool {
        !self.table.is_empty() || self.drain.is_some()
    }

    fn has_queued_work(&self) -> bool {
        !(self.read_queue.is_empty()
            && self.write_queue.is_empty()
            && self.churn_queue.is_empty()
            && self.flush_queue.is_empty()
            && self.due_timers.is_empty())
    }

    /// Handles what other threads have sent to this shard.
    fn take_inbox(&mut self, cx: &Context<'_>, now: Millis) -> Turn {
        if !self.shard.inbox.poll_ready(cx.waker()) {
            return Turn::Idle;
        }

        let (shutdown, messages) = self.shard.inbox.take(&mut self.woken_slots);
        self.flush_queue.extend(self.woken_slots.drain(..));
        if self.woken_slots.capacity() > 16 * FLUSHES_MAX {
            self.woken_slots = Vec::new();
        }

        for message in messages {
            self.handle_message(message, now);
        }

        if shutdown.is_accept_stopped {
            self.close_listeners(now);
        }
        if let Some(deadline) = shutdown.stop_by {
            self.begin_stop(deadline, now);
        }
        Turn::Done
    }

    /// Catches up after a handler has blocked the shard. The inbox comes first, because it lists the sessions
    /// that clients abandoned in the meantime, and their sockets must not be read.
    fn recover(&mut self, cx: &Context<'_>, now: Millis) -> Turn {
        if !self.shard.inbox.pulse.is_blocked() {
            return Turn::Idle;
        }
        self.shard.inbox.pulse.beat();
        self.take_inbox(cx, now)
    }

    /// Handles the outcomes of finished handlers and validators.
    fn take_completed(&mut self, cx: &mut Context<'_>, now: Millis) -> Turn {
        self.budget = PACKET_BUDGET;
        for count in 0..COMPLETED_MAX {
            if self.take_claimed(cx, now) {
                continue;
            }

            // Validators go first: there are few of them, while a steady stream of calls could starve them.
            if let Some(done) = self.user.validators.poll_completed(cx) {
                self.run_agent(done.key, now, |agent, ctx| {
                    agent.handle_validated(done.outcome, done.label, ctx);
                });
            } else if let Some(done) = self.user.calls.poll_completed(cx) {
                self.run_agent(done.key, now, |agent, ctx| agent.handle_completed(done, ctx));
            } else {
                return if count > 0 { Turn::Done } else { Turn::Idle };
            }
        }
        Turn::More
    }

    fn accept(&mut self, now: Millis) -> Turn {
        for count in 0..ACCEPTS_MAX {
            let Some(Accepted { conn, permit }) = self.net.accept(self.clock.elapsed().0) else {
                return if count > 0 { Turn::Done } else { Turn::Idle };
            };

            let agent = Agent::new(now, &self.shard.app);
            let key = self.table.insert(Slot::new(conn, permit, agent));
            let Some(slot) = self.table.get_mut(key) else { continue };
            let conn_key = slot.conn_key(key);
            let Some(conn) = slot.conn.as_mut() else { continue };

            if let Err(error) = self.net.register(conn, conn_key) {
                tracing::warn!(%error, "dropped a new connection: its socket cannot be polled");
                self.table.remove(key);
                continue;
            }

            // Bytes that arrived before the registration cause no event.
            slot.queue_read(key, &mut self.churn_queue);
            self.shard.stats.connections.add(1);
            let deadline_ms = now.0.saturating_add(self.shard.app.gate.handshake_timeout_ms);
            self.schedule_timer(key, deadline_ms);
            self.drain_connection(key, now);
        }
        Turn::More
    }

    /// Writes the output that sessions have queued since their agents last ran.
    fn flush_sessions(&mut self, now: Millis) -> Turn {
        self.budget = PACKET_BUDGET;
        let count = self.flush_queue.len().min(FLUSHES_MAX);
        for _ in 0..count {
            if self.budget == 0 {
                break;
            }
            let Some(key) = self.flush_queue.pop_front() else { break };
            let Some(slot) = self.table.get_mut(key) else { continue };
            // The output may already have been written along with a response.
            if slot.agent.session().is_some_and(Session::has_output) {
                // Every run ends by flushing the session, so there is no other work.
                self.run_in_batch(key, now, |_, _| {});
            }
        }
        self.write_batched(now);

        if self.flush_queue.is_empty() {
            self.user.translations.clear();
            if self.flush_queue.capacity() > 16 * FLUSHES_MAX {
                self.flush_queue = VecDeque::new();
            }
        }
        if count > 0 { Turn::Done } else { Turn::Idle }
    }

    /// Runs `work` on an agent, writes the agent's and the session's output, and applies the new state.
    #[inline(never)]
    fn run_agent(&mut self, key: SlotKey, now: Millis, work: impl FnOnce(&mut Agent, &mut AgentContext<'_>)) {
        debug_assert!(self.batched.is_empty(), "a batch has not ended");
        self.step_agent(key, now, work);
        self.finish_unbatched(key, now);
    }

    /// Runs `work` on an agent, and collects the agent's and the session's output in the write buffer.
    #[inline]
    fn step_agent(
        &mut self,
        key: SlotKey,
        now: Millis,
        work: impl FnOnce(&mut Agent, &mut AgentContext<'_>),
    ) {
        debug_assert!(self.write_buffer.is_empty(), "the output of an earlier step was not written");
        let Some(slot) = self.table.get_mut(key) else { return };

        let wake_at = {
            let Slot { conn, agent, unsent, has_unread_input, .. } = slot;
            let mut ctx = AgentContext {
                now,
                key,
                shard: &self.shard,
                user: &mut self.user,
                detached: &mut self.detached,
                out: &mut self.write_buffer,
                is_blocked: unsent.is_some() || agent.is_output_paused(),
                budget: &mut self.budget,
                wake_at: None,
                conn: conn.as_mut().map(|conn| -> &mut dyn Conn { conn }),
            };

            let outcome = catch_unwind(AssertUnwindSafe(|| {
                work(agent, &mut ctx);
                agent.flush_session(&mut ctx);
                agent.track_input(*has_unread_input, &mut ctx);
            }));
            if outcome.is_err() {
                abort_after_panic(agent, &mut ctx);
            }
            ctx.wake_at
        };

        if let Some(wake_at) = wake_at {
            self.schedule_timer(key, wake_at.0);
        }
    }

    /// Ends the current batch, if there is one. Then writes an agent's output, and applies its new state.
    #[inline(never)]
    fn finish_unbatched(&mut self, key: SlotKey, now: Millis) {
        // Each of these steps may run another agent, which needs an empty buffer.
        let mut out = std::mem::take(&mut self.write_buffer);
        self.write_batched(now);
        if !out.is_empty() {
            self.write(key, now, &out);
            out.clear();
        }
        self.apply_state(key, now);

        let has_grown = out.bytes.capacity() > 4 * BUFFER_LEN;
        self.write_buffer = if has_grown { Vec::with_capacity(BUFFER_LEN).into() } else { out };
    }

    /// Applies an agent's state after a run: closes its connection, or queues it for more work.
    fn apply_state(&mut self, key: SlotKey, now: Millis) {
        let Some(slot) = self.table.get_mut(key) else { return };
        if slot.agent.is_closed() {
            return self.drop_conn(key);
        }
        if slot.agent.is_lending() {
            return self.lend(key);
        }
        if slot.agent.has_claim() {
            return self.route_claim(key, now);
        }
        if slot.agent.is_detached() {
            return self.detach_conn(key);
        }
        if slot.agent.is_sending_response() && slot.unsent.is_none() {
            return self.run_agent(key, now, Agent::handle_response_written);
        }
        if slot.agent.is_closing() {
            return self.shut_down(key, now);
        }
        if slot.unsent.is_some() {
            return;
        }

        let can_flush = slot.agent.is_opened() && !slot.agent.is_output_paused();
        if can_flush && slot.agent.session().is_some_and(Session::has_output) {
            // The session has more output than one run of its agent writes.
            self.flush_queue.push_back(key);
        }
        if slot.agent.has_work(slot.has_unread_input, &self.shard.app) {
            slot.queue_read(key, &mut self.read_queue);
        }
    }
}

#[cold]
fn abort_after_panic(agent: &mut Agent, ctx: &mut AgentContext<'_>) {
    tracing::error!("closed a connection: serving it panicked");
    ctx.shard.app.stats.panics.add(1);
    ctx.out.clear();
    agent.abort(&CloseReason::ByServer, ctx);
}

/// Returns the cost of reading or writing `len` bytes, in packets.
fn transfer_cost(len: usize) -> u32 {
    u32::try_from(len / BYTES_PER_PACKET).unwrap_or(u32::MAX)
}
