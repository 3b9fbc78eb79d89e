//! The connection pool as a state machine: events in, actions out. It uses no I/O, clocks, tasks or hyper
//! types.
//!
//! A waiter is a request that needs a connection. It sits in two queues, one for the next idle connection and
//! one for permission to dial, and whichever succeeds first removes it from both. A [`ConnId`] is a slot. It
//! is taken when a dial starts and freed exactly once, when the dial fails or the connection closes, not when
//! a request ends. `docs/behaviours.md` specifies the behavior.
//!
//! - `step.rs`: the effect of each event
//! - `idle.rs`: idle connections, with their limits and timeouts
//! - `table.rs`: tables of connections by ID
//! - `stats.rs`: statistics
//!
//! `tests/random.rs` checks these invariants: dialing, active, idle and closing connections together never
//! exceed the per-host limit; no request waits while a connection is idle or a slot is free; each slot is
//! freed once; each waiter gets one result.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::Hash;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use slab::Slab;

use crate::config::{Http2AtLimit, MaxIdlePerHost, OnCancelDial, ReuseOrder};
use crate::stats::{CloseCause, ConnStats};

mod idle;
mod stats;
mod step;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use self::table::{ById, ConnId};
use self::table::{Conns, IdleQueue};

/// Identifies a request that needs a connection. IDs increase, so they sort in queue order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct WaiterId(pub(crate) u64);

/// Pool settings.
#[derive(Debug, Clone)]
pub(crate) struct PoolConfig {
    pub(crate) keeps_alive: bool,
    pub(crate) max_conns_per_host: Option<NonZeroUsize>,
    pub(crate) max_idle: Option<usize>,
    /// Otherwise, the most connections that were in use at once are added to `max_idle`.
    pub(crate) is_max_idle_fixed: bool,
    pub(crate) max_idle_per_host: MaxIdlePerHost,
    pub(crate) idle_timeout: Option<Duration>,
    pub(crate) reuse_order: ReuseOrder,
    pub(crate) on_cancel_dial: OnCancelDial,
    pub(crate) abandoned_dials_max: Option<usize>,
    pub(crate) http2_at_limit: Http2AtLimit,
    pub(crate) waiting_max: usize,
}

impl PoolConfig {
    /// Whether connections can be reused.
    pub(crate) fn keeps_idle(&self) -> bool {
        self.keeps_alive && self.max_idle_per_host != MaxIdlePerHost::Never
    }
}

/// An event for the pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event<K> {
    /// A request needs a connection, and [`Pool::take`] returned none.
    Checkout { waiter: WaiterId, key: K },
    /// A waiting request was canceled.
    Cancelled { waiter: WaiterId },
    /// A dial succeeded.
    Dialed { conn: ConnId, opened: Opened },
    /// A dial failed or was aborted.
    DialFailed { conn: ConnId },
    /// An exchange is complete. `Err` means that the connection can't be reused.
    Released { conn: ConnId, reuse: Result<(), CloseCause> },
    /// A connection stopped accepting new requests. Those in flight continue.
    Retired { conn: ConnId, cause: CloseCause },
    /// The socket of a connection is closed.
    Closed { conn: ConnId, cause: CloseCause },
    /// An HTTP/2 server changed its limit of concurrent streams.
    StreamsMax { conn: ConnId, streams_max: usize },
    /// A request is retried.
    Retried { conn: ConnId },
    /// Close idle connections and abort dials that have no waiter. Until the next checkout, also close
    /// connections as they become idle.
    CloseIdle,
    /// Open connections until there are `count` idle ones.
    Warm { key: K, count: usize },
    /// [`Pool::next_deadline`] may have passed.
    Tick,
}

/// A new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Opened {
    /// Maximum number of concurrent exchanges. `None` for HTTP/1, which has one at a time.
    pub(crate) streams_max: Option<usize>,
    /// End of the connection's lifetime.
    pub(crate) retire_at: Option<Instant>,
}

/// An action for the pool's owner to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Give the connection to the waiter, which starts an exchange.
    Deliver { waiter: WaiterId, conn: ConnId, reuse: Reuse },
    /// Fail the waiter with the dial's error.
    Fail { waiter: WaiterId, conn: ConnId },
    /// Reject the waiter because the queue is full.
    Reject { waiter: WaiterId },
    /// Dial for a waiter, or else to warm the pool. The result is [`Event::Dialed`] or [`Event::DialFailed`].
    Dial { conn: ConnId, waiter: Option<WaiterId> },
    /// Abort the dial. The result is [`Event::DialFailed`], or [`Event::Dialed`] if the dial wins the race.
    AbortDial { conn: ConnId },
    /// Close the connection. The result is [`Event::Closed`].
    Close { conn: ConnId, cause: CloseCause },
}

/// Usually empty.
pub(crate) type Actions = Vec<Action>;

/// History of a delivered connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Reuse {
    /// Whether it has served a request or been idle, in which case the server may have closed it.
    pub(crate) is_reused: bool,
    /// When it became idle. `None` if it is new, or came directly from another request.
    pub(crate) idle_since: Option<Instant>,
}

/// The connection pool's state machine.
#[derive(Debug)]
pub(crate) struct Pool<K> {
    config: PoolConfig,
    hosts: Slab<Host<K>>,
    by_key: HashMap<K, usize, RandomState>,
    conns: Conns,
    waiters: HashMap<WaiterId, Waiter, RandomState>,
    idle: IdleQueue,
    /// The most connections that were dialing or in use at once.
    busy_peak: usize,
    /// Idle connections that have a maximum lifetime or a server-advertised idle timeout, ordered by
    /// whichever expires first. Omits those that will hit the pool's idle timeout before then.
    retire_at: BTreeSet<(Instant, ConnId)>,
    /// Hosts with no connections or waiters, least recently active first.
    quiet: VecDeque<usize>,
    totals: ConnStats,
    /// Set from [`Event::CloseIdle`] until the next request: connections close instead of becoming idle.
    is_closing_idle: bool,
}

/// State of one connection key.
#[derive(Debug)]
struct Host<K> {
    key: K,
    /// Number of slots taken.
    open: usize,
    /// Idle HTTP/1 connections, most recent last.
    idle: VecDeque<ConnId>,
    /// HTTP/2 connections that accept requests, oldest first.
    shared: VecDeque<ConnId>,
    idle_waiters: BTreeSet<WaiterId>,
    dial_waiters: BTreeSet<WaiterId>,
    /// Dials that continue although their waiter was canceled or received another connection.
    abandoned: BTreeSet<ConnId>,
    stats: ConnStats,
    is_quiet: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Dialing { waiter: Option<WaiterId>, is_aborted: bool },
    Open,
    Closing,
}

#[derive(Debug)]
struct Conn {
    host: usize,
    phase: Phase,
    exchanges: usize,
    /// `None` for HTTP/1.
    streams_max: Option<usize>,
    retire_at: Option<Instant>,
    /// When the server will close the connection if it stays idle, according to the last response.
    server_closes_at: Option<Instant>,
    idle_since: Option<Instant>,
    /// Whether it served a request, or was idle.
    is_used: bool,
    /// Set if it accepts no more requests.
    retired: Option<CloseCause>,
}

#[derive(Debug)]
struct Waiter {
    host: usize,
    /// The dial for this waiter, if it started.
    dial: Option<ConnId>,
}

impl Conn {
    /// Returns when the connection expires, even if it stays busy until then.
    fn ends_at(&self) -> Option<Instant> {
        match (self.retire_at, self.server_closes_at) {
            (Some(retire_at), Some(server_closes_at)) => Some(retire_at.min(server_closes_at)),
            (retire_at, server_closes_at) => retire_at.or(server_closes_at),
        }
    }

    /// Returns why the connection has expired, if it has.
    fn overdue(&self, now: Instant, idle_timeout: Option<Duration>) -> Option<CloseCause> {
        let is_over = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if is_over(self.retire_at) {
            return Some(CloseCause::MaxLifetime);
        }
        let idle_until = self.idle_since.and_then(|since| since.checked_add(idle_timeout?));
        if is_over(self.server_closes_at) || is_over(idle_until) {
            Some(CloseCause::IdleTimeout)
        } else {
            None
        }
    }
}

impl<K: Hash + Eq + Clone> Pool<K> {
    pub(crate) fn new(config: PoolConfig) -> Self {
        Self {
            config,
            hosts: Slab::new(),
            by_key: HashMap::default(),
            conns: Conns::default(),
            waiters: HashMap::default(),
            idle: IdleQueue::default(),
            retire_at: BTreeSet::new(),
            quiet: VecDeque::new(),
            totals: ConnStats::default(),
            busy_peak: 0,
            is_closing_idle: false,
        }
    }

    /// Takes a connection for a request and starts its exchange. Most requests take this fast path; if no
    /// connection is available, the caller falls back to [`Event::Checkout`]. The actions close expired
    /// connections. `is_preferred` selects the idle HTTP/1 connections that the request may use while a slot
    /// is free for a new one.
    pub(crate) fn take(
        &mut self,
        now: Instant,
        key: &K,
        is_preferred: impl Fn(ConnId) -> bool,
    ) -> (Option<(ConnId, Reuse)>, Actions) {
        let mut actions = Actions::new();
        let Some(host) = self.by_key.get(key).copied() else { return (None, actions) };
        self.is_closing_idle = false;
        let taken = self.take_idle(now, host, &is_preferred, &mut actions);
        if let Some((id, _)) = taken {
            self.count(id, |stats| stats.reused += 1);
        }
        (taken, actions)
    }

    /// Records when the server will close the connection if it stays idle. Call this before the exchange that
    /// advertised the timeout ends.
    pub(crate) fn set_server_closes_at(&mut self, id: ConnId, server_closes_at: Instant) {
        // An idle connection's entry in `retire_at` is keyed by the old time.
        if let Some(conn) = self.conns.get_mut(id)
            && conn.idle_since.is_none()
        {
            conn.server_closes_at = Some(server_closes_at);
        }
    }

    /// Processes an event. Returns the resulting actions in order.
    pub(crate) fn step(&mut self, now: Instant, event: Event<K>) -> Actions {
        let mut actions = Actions::new();
        match event {
            Event::Checkout { waiter, key } => self.checkout(waiter, key, &mut actions),
            Event::Cancelled { waiter } => self.cancelled(waiter, &mut actions),
            Event::Dialed { conn, opened } => self.dialed(now, conn, opened, &mut actions),
            Event::DialFailed { conn } => self.dial_failed(conn, &mut actions),
            Event::Released { conn, reuse } => self.released(now, conn, reuse, &mut actions),
            Event::Retired { conn, cause } => self.retire(conn, cause, &mut actions),
            Event::Closed { conn, cause } => self.closed(conn, cause, &mut actions),
            Event::StreamsMax { conn, streams_max } => self.streams_changed(conn, streams_max, &mut actions),
            Event::Retried { conn } => self.count(conn, |stats| stats.retries += 1),
            Event::CloseIdle => self.close_idle(&mut actions),
            Event::Warm { key, count } => self.warm(key, count, &mut actions),
            Event::Tick => self.tick(now, &mut actions),
        }
        actions
    }
}
