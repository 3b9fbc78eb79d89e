//! Decides when each of a session's calls may start. A state machine without I/O, clocks or tasks.
//!
//! In this file, a *room* is one whose service is ordered per room (`room_order.rs`), and all other routes
//! are the *application*. A session's calls to one room form a *strand*.
//!
//! | a call | waits for |
//! |---|---|
//! | to the application | previous calls to the application |
//! | to a room | previous calls to that room, and to the application, because they may be logins |
//! | to a concurrent route | nothing |
//!
//! That holds on whichever node a call runs. A gate lets the receiver do the waiting while a session keeps
//! calling one service (`call_order/stream.rs`).
//!
//! A pending write to a room is also a **barrier** for later application calls, so that a logout can't
//! overtake a `send`. A gate can't tell a stalled store from a healthy one, so it lifts the barrier once the
//! room has made no progress for [`WRITE_PATIENCE_MS`]. Writes to other rooms also wait at barriers, but only
//! that long in total, or the delays of many rooms would add up. In strict mode, every room call is a barrier
//! for all later calls, with no timeout.
//!
//! It has two drivers: a client connection's agent (`edge/agent/`), and a node that runs calls forwarded by
//! gates (`cluster/calls/remote_calls.rs`). When too many calls are waiting, the agent stops reading from its
//! client. The node rejects the call instead, because its link also carries other sessions' calls.
//!
//! The state is split so that an idle session uses one byte: [`CallOrder`], plus a [`CallQueue`] that can be
//! dropped while idle.
//!
//! Invariants: at most one ordered call runs in the application, and one in each room; within each of these
//! sequences, calls start in arrival order.

pub(super) mod stream;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_wire::Millis;

use super::announcement::Announcement;
use super::call::{CallKind, ReplyTo};
use super::entry::RouteEntry;
use super::room_order::CallRole;
use super::strand::{PerRoomCall, Strand};
use super::wait::Wait;

/// Limits a session's concurrent calls that enter one service's rooms. This is half of a node's default limit
/// on concurrent requests to your backend.
const ENTERS_RUNNING_MAX: usize = 32;
/// Limits its other concurrent calls to one service: one for each room that a busy session is likely in.
const OTHERS_RUNNING_MAX: usize = 128;
/// How long later calls wait for a write to a room. Many times longer than a database commit.
const WRITE_PATIENCE_MS: u64 = 250;

/// Whether one of the session's ordered application calls is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum CallOrder {
    #[default]
    Idle,
    Running,
}

/// How long later calls wait for a room call that starts now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    /// They wait only for a write, and only until this time.
    Until(Millis),
    /// They wait until it finishes.
    Unlimited,
}

/// A waiting call. `C` is extra data for the driver.
pub(crate) struct QueuedCall<C> {
    pub(crate) entry: Arc<RouteEntry>,
    pub(crate) reply_to: ReplyTo,
    pub(crate) body: Bytes,
    pub(crate) per_room: Option<PerRoomCall>,
    /// How long it waited before this queue.
    pub(crate) wait: Wait,
    /// On a gate, only set for a room call that has joined its strand. Others take theirs when they run.
    pub(crate) announcement: Option<Box<Announcement>>,
    pub(crate) context: C,
}

/// A session's waiting calls, and its running room calls.
pub(crate) struct CallQueue<C> {
    /// The main queue: calls that wait for an application call or a barrier, in arrival order.
    calls: VecDeque<QueuedCall<C>>,
    /// Per-room queues of the calls that have left the main queue, oldest first.
    strands: Vec<StrandCalls<C>>,
    /// Index of the first strand whose next call may start.
    ready: Option<usize>,
    write_wait: WriteWait,
    load: Load,
}

/// How long writes in the main queue keep waiting at other rooms' barriers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteWait {
    NotBegun,
    Until(Millis),
    /// The wait has timed out, so writes skip barriers until the main queue is empty.
    Over,
}

struct StrandCalls<C> {
    strand: Strand,
    running: Option<PerRoomCall>,
    /// Set while later calls wait for one of these.
    barrier: Option<Patience>,
    /// Whether its barrier has timed out. It raises no new one until all its calls have finished.
    is_overdue: bool,
    calls: VecDeque<QueuedCall<C>>,
}

/// The room calls that share a concurrency limit: a service's entering calls, or its other calls.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Quota {
    service: u32,
    is_enter: bool,
}

/// Totals that the drivers use for backpressure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Load {
    /// Waiting calls to the application.
    pub(crate) application: Amount,
    /// Waiting calls to rooms.
    pub(crate) per_room: Amount,
    /// Waiting calls that were sent as notifications. A request keeps its ID if its response is discarded.
    pub(crate) notifications: usize,
    pub(crate) running_per_room: usize,
}

/// A number of calls and their total payload size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Amount {
    pub(crate) count: usize,
    pub(crate) len: usize,
}

impl Patience {
    pub(crate) const fn new(now: Millis, is_strict: bool) -> Self {
        if is_strict { Self::Unlimited } else { Self::Until(now.plus(WRITE_PATIENCE_MS)) }
    }

    const fn deadline(self) -> Option<Millis> {
        match self {
            Self::Until(deadline) => Some(deadline),
            Self::Unlimited => None,
        }
    }
}

impl<C> StrandCalls<C> {
    /// Returns the first waiting call, unless another one is still running.
    fn next_call(&self) -> Option<PerRoomCall> {
        if self.running.is_some() {
            return None;
        }
        self.calls.front()?.per_room
    }
}

impl Quota {
    fn of(call: PerRoomCall) -> Self {
        Self { service: call.strand.service, is_enter: call.role == CallRole::Enter }
    }

    const fn running_max(self) -> usize {
        if self.is_enter { ENTERS_RUNNING_MAX } else { OTHERS_RUNNING_MAX }
    }
}

impl Load {
    pub(crate) const fn waiting(&self) -> usize {
        self.application.count + self.per_room.count
    }

    /// Adds or subtracts a waiting call.
    fn change<C>(&mut self, call: &QueuedCall<C>, by: fn(usize, usize) -> usize) {
        let amount = if call.per_room.is_some() { &mut self.per_room } else { &mut self.application };
        *amount = Amount { count: by(amount.count, 1), len: by(amount.len, call.body.len()) };
        self.notifications = by(self.notifications, (call.reply_to.id == 0).into());
    }
}

impl CallOrder {
    /// Whether a new ordered application call must be queued. Room calls always go through the queue.
    pub(crate) fn must_wait<C>(self, queue: Option<&CallQueue<C>>) -> bool {
        self == Self::Running
            || queue.is_some_and(|queue| !queue.calls.is_empty() || queue.is_behind_barrier(None))
    }

    /// Whether [`next_call`](Self::next_call) can make progress.
    pub(crate) fn has_next<C>(self, queue: &CallQueue<C>, may_start: bool) -> bool {
        let is_next = |call: &QueuedCall<C>| {
            self == Self::Idle
                && (may_start || call.per_room.is_some())
                && !queue.is_behind_barrier(call.per_room)
        };
        queue.ready.is_some() || queue.calls.front().is_some_and(is_next)
    }

    /// Records that an ordered application call has started and is pending.
    #[inline]
    pub(crate) fn begin(&mut self) {
        *self = Self::Running;
    }

    #[inline]
    pub(crate) fn finish(&mut self) {
        *self = Self::Idle;
    }

    /// Dequeues a call that can start now. A room call counts as running until [`CallQueue::finish`].
    /// `may_start` says whether the driver has capacity for another application call. `take_announcement` runs
    /// once for each room call, in arrival order, after all previous application calls.
    pub(crate) fn next_call<C>(
        self,
        queue: &mut CallQueue<C>,
        may_start: bool,
        patience: Patience,
        take_announcement: impl Fn(&RouteEntry) -> Option<Box<Announcement>>,
    ) -> Option<QueuedCall<C>> {
        while self.has_next(queue, may_start) {
            // Ready strands go first: their calls arrived before everything in the main queue.
            if let Some(index) = queue.ready {
                let call = queue.begin(index, patience)?;
                queue.record_start(&call);
                return Some(call);
            }

            let mut call = queue.calls.pop_front()?;
            let Some(per_room) = call.per_room else {
                queue.record_start(&call);
                return Some(call);
            };

            // A room call must join its strand, behind previous calls to that room, before it can start.
            if let Some(announcement) = take_announcement(&call.entry) {
                call.announcement = Some(announcement);
            }
            queue.add_to_strand(per_room, call, patience);
        }

        queue.update_write_wait(patience);
        None
    }
}

impl<C> CallQueue<C> {
    pub(crate) const fn load(&self) -> Load {
        self.load
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.calls.is_empty() && self.strands.is_empty()
    }

    /// Returns the route of the main queue's first call.
    pub(crate) fn next_route(&self) -> Option<&Arc<RouteEntry>> {
        self.calls.front().map(|call| &call.entry)
    }

    pub(crate) fn push(&mut self, call: QueuedCall<C>) {
        self.load.change(&call, usize::saturating_add);
        self.calls.push_back(call);
    }

    /// Records that the strand's running call has finished.
    pub(crate) fn finish(&mut self, strand: Strand) {
        let Some(calls) = self.strands.iter_mut().find(|calls| calls.strand == strand) else { return };
        if calls.running.take().is_some() {
            self.load.running_per_room -= 1;
        }

        let is_write = |call: &QueuedCall<C>| call.per_room.is_some_and(|call| call.role == CallRole::Write);
        if calls.barrier.is_some() && !calls.calls.iter().any(is_write) {
            calls.barrier = None;
        }
        self.drop_idle_strands();
    }

    /// Returns when the next barrier times out. The driver must call [`handle_time`](Self::handle_time) then.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        if self.calls.is_empty() {
            return None;
        }

        let of_writes = if let WriteWait::Until(deadline) = self.write_wait { Some(deadline) } else { None };
        self.strands.iter().filter_map(|calls| calls.barrier?.deadline()).chain(of_writes).min()
    }

    /// Lifts the barriers that have timed out.
    pub(crate) fn handle_time(&mut self, now: Millis) {
        for calls in &mut self.strands {
            let deadline = calls.barrier.and_then(Patience::deadline);
            if deadline.is_some_and(|deadline| deadline <= now) {
                calls.barrier = None;
                calls.is_overdue = true;
            }
        }

        if matches!(self.write_wait, WriteWait::Until(deadline) if deadline <= now) {
            self.write_wait = WriteWait::Over;
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &QueuedCall<C>> {
        self.strands.iter().flat_map(|strand| &strand.calls).chain(&self.calls)
    }

    /// Removes the matching calls, in an order that is safe to push onto another queue.
    pub(crate) fn take_where(&mut self, predicate: impl Fn(&QueuedCall<C>) -> bool) -> Vec<QueuedCall<C>> {
        let mut taken = Vec::new();
        for calls in self.strands.iter_mut().map(|strand| &mut strand.calls).chain([&mut self.calls]) {
            let mut all = Vec::from(std::mem::take(calls));
            taken.extend(all.extract_if(.., |call| predicate(call)));
            *calls = all.into();
        }

        for call in &taken {
            self.load.change(call, usize::saturating_sub);
        }
        self.drop_idle_strands();
        taken
    }

    /// Turns the waiting calls into notifications: they still run, but their responses are dropped.
    pub(crate) fn discard_responses(&mut self) {
        for call in self.strands.iter_mut().flat_map(|strand| &mut strand.calls).chain(&mut self.calls) {
            call.reply_to.kind = CallKind::Notify;
        }
    }

    /// Whether a barrier blocks this room call, or an application call if `call` is `None`.
    fn is_behind_barrier(&self, call: Option<PerRoomCall>) -> bool {
        self.strands.iter().any(|calls| match (calls.barrier, call) {
            (None, _) => false,
            (Some(Patience::Unlimited), _) | (Some(_), None) => true,
            (Some(_), Some(PerRoomCall { strand, role })) => {
                role == CallRole::Write && strand != calls.strand && self.write_wait != WriteWait::Over
            }
        })
    }

    fn add_to_strand(
        &mut self,
        PerRoomCall { strand, role }: PerRoomCall,
        call: QueuedCall<C>,
        patience: Patience,
    ) {
        let is_barrier =
            patience == Patience::Unlimited || (role == CallRole::Write && !self.seems_stalled(strand));
        let barrier = if is_barrier { Some(patience) } else { None };

        match self.strands.iter_mut().find(|calls| calls.strand == strand) {
            Some(calls) => {
                // Queuing another write isn't progress, so it doesn't extend the barrier.
                calls.barrier = calls.barrier.or(barrier);
                calls.calls.push_back(call);
            }
            None => {
                let calls = [call].into();
                self.strands.push(StrandCalls { strand, running: None, barrier, is_overdue: false, calls });
            }
        }
        self.update_ready();
    }

    /// Whether a write to this room would probably time out too. A service's rooms share a store, so one
    /// overdue write implicates all of them. A slow permission check says nothing about other rooms.
    fn seems_stalled(&self, strand: Strand) -> bool {
        self.strands.iter().filter(|calls| calls.is_overdue).any(|calls| {
            let is_writing = calls.running.is_some_and(|call| call.role == CallRole::Write);
            calls.strand == strand || (is_writing && calls.strand.service == strand.service)
        })
    }

    fn begin(&mut self, index: usize, patience: Patience) -> Option<QueuedCall<C>> {
        let strand = self.strands.get_mut(index)?;
        let call = strand.calls.pop_front()?;
        strand.running = call.per_room;
        self.load.running_per_room += 1;

        // The room has made progress, so its barrier's timeout restarts.
        if strand.barrier.is_some() {
            strand.barrier = Some(patience);
        }
        Some(call)
    }

    /// Stops counting a dequeued call as waiting.
    #[inline]
    fn record_start(&mut self, call: &QueuedCall<C>) {
        self.load.change(call, usize::saturating_sub);
        self.update_ready();
    }

    /// The first blocked write starts one deadline for all of them, which is reset only when the main queue
    /// drains. With a deadline per write, the delays of several stalled rooms would add up.
    fn update_write_wait(&mut self, patience: Patience) {
        let Some(first) = self.calls.front() else {
            self.write_wait = WriteWait::NotBegun;
            return;
        };

        if self.write_wait == WriteWait::NotBegun
            && let Patience::Until(deadline) = patience
            && first.per_room.is_some()
            && self.is_behind_barrier(first.per_room)
        {
            self.write_wait = WriteWait::Until(deadline);
        }
    }

    fn drop_idle_strands(&mut self) {
        self.strands.retain(|strand| strand.running.is_some() || !strand.calls.is_empty());
        if self.strands.is_empty() {
            // Free the buffer, because a session's copy on another node keeps its queue while idle.
            self.strands = Vec::new();
        }
        self.update_ready();
    }

    fn update_ready(&mut self) {
        self.ready = None;

        // Cache the full quotas, so that each is counted once however many strands wait for it.
        let mut full = Vec::new();
        for (index, strand) in self.strands.iter().enumerate() {
            let Some(quota) = strand.next_call().map(Quota::of) else { continue };
            if full.contains(&quota) {
                continue;
            }

            if self.count_running(quota) < quota.running_max() {
                self.ready = Some(index);
                return;
            }
            full.push(quota);
        }
    }

    fn count_running(&self, quota: Quota) -> usize {
        self.strands.iter().filter(|strand| strand.running.map(Quota::of) == Some(quota)).count()
    }
}

impl<C> Default for CallQueue<C> {
    fn default() -> Self {
        Self {
            calls: VecDeque::new(),
            strands: Vec::new(),
            ready: None,
            write_wait: WriteWait::NotBegun,
            load: Load::default(),
        }
    }
}
