//! The lock around the pool, and the connections, requests and dials that its IDs refer to.
//!
//! `effects.rs` executes the pool's actions, mostly after the lock is released.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use foldhash::fast::RandomState;
use futures_util::future::AbortHandle;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::effects::EventContext;
use crate::config::Settings;
use crate::conn::{Conn, ConnOwner, Lease, Sender};
use crate::dial::{DialRequest, Dialer};
use crate::error::{Error, ErrorKind, LimitKind};
use crate::key::ConnKey;
use crate::limits::HTTP2_STREAMS_BEFORE_SETTINGS;
use crate::pool::{Action, Actions, ById, ConnId, Event, Opened, Pool, WaiterId};
use crate::stats::{CloseCause, PoolStats};

pub(super) type Delivery = Result<Lease, Error>;
pub(super) type Warmed = oneshot::Sender<Result<(), Error>>;

/// State shared by all of a transport's handles.
pub(crate) struct TransportInner {
    pub(crate) settings: Arc<Settings>,
    pub(crate) dialer: Arc<Dialer>,
    pub(super) sweep: Arc<Notify>,
    pub(super) me: Weak<Self>,
    runtime: Option<Handle>,
    pub(super) state: Mutex<State>,
}

pub(super) struct State {
    pub(super) pool: Pool<ConnKey>,
    pub(super) conns: ById<Entry>,
    pub(super) waiters: HashMap<WaiterId, WantConn, RandomState>,
    pub(super) dials: HashMap<ConnId, DialTask, RandomState>,
    /// When the idle sweep task next runs, or `None` if there is no such task.
    pub(super) sweeps_at: Option<Instant>,
    last_waiter: u64,
    last_runtime: Option<Handle>,
}

impl State {
    /// Stores the caller's runtime, for work that later starts outside of any.
    fn remember_runtime(&mut self) {
        if let Ok(runtime) = Handle::try_current() {
            self.last_runtime = Some(runtime);
        }
    }
}

pub(super) struct Entry {
    pub(super) conn: Arc<Conn>,
    /// `None` during an HTTP/1 exchange.
    pub(super) sender: Option<Sender>,
}

pub(super) struct WantConn {
    pub(super) delivery: oneshot::Sender<Delivery>,
    /// The runtime for this request's dial.
    pub(super) runtime: Option<Handle>,
    /// Moved into the dial for this request.
    pub(super) dial_request: Option<DialRequest>,
}

pub(super) struct DialTask {
    pub(super) abort: AbortHandle,
    pub(super) warmed: Option<Warmed>,
}

/// Result of a checkout.
pub(super) enum CheckoutResult {
    Ready(Delivery),
    Queued(WaiterId, oneshot::Receiver<Delivery>),
}

impl TransportInner {
    pub(crate) fn new(settings: Settings, dialer: Dialer, runtime: Option<Handle>) -> Arc<Self> {
        Arc::new_cyclic(|me| Self {
            state: Mutex::new(State {
                pool: Pool::new(settings.pool.clone()),
                conns: ById::default(),
                waiters: HashMap::default(),
                dials: HashMap::default(),
                sweeps_at: None,
                last_waiter: 0,
                last_runtime: None,
            }),
            settings: Arc::new(settings),
            dialer: Arc::new(dialer),
            sweep: Arc::new(Notify::new()),
            me: me.clone(),
            runtime,
        })
    }

    /// Returns the configured runtime, falling back to the current one and then to the last request's.
    pub(super) fn runtime(&self, state: &State) -> Option<Handle> {
        self.runtime.clone().or_else(|| Handle::try_current().ok()).or_else(|| state.last_runtime.clone())
    }

    /// Gets a connection. `dial_request` is called only if there is no idle one.
    pub(super) fn checkout(
        &self,
        key: &ConnKey,
        dial_request: impl FnOnce() -> DialRequest,
    ) -> CheckoutResult {
        let now = Instant::now().into_std();
        let runtime = if self.settings.has_conns_per_runtime { Handle::try_current().ok() } else { None };
        let runtime_id = runtime.as_ref().map(Handle::id);

        let mut state = self.state.lock();
        let State { pool, conns, .. } = &mut *state;
        // If connections are kept per runtime, prefer those that the caller's runtime drives.
        let is_preferred = |id| {
            runtime_id.is_none()
                || conns.get(id).is_some_and(|entry: &Entry| entry.conn.runtime == runtime_id)
        };
        let (taken, overdue) = pool.take(now, key, is_preferred);

        // The search may have found expired connections, which `overdue` closes.
        if let Some((conn, reuse)) = taken {
            let delivery = self.lease(&mut state, conn, reuse);
            if !overdue.is_empty() {
                self.unlock_and_run(state, overdue, &mut EventContext::default());
            }
            return CheckoutResult::Ready(delivery);
        }

        state.last_waiter += 1;
        let waiter = WaiterId(state.last_waiter);
        let mut actions = overdue;
        actions.extend(state.pool.step(now, Event::Checkout { waiter, key: key.clone() }));
        if actions.contains(&Action::Reject { waiter }) {
            self.unlock_and_run(state, actions, &mut EventContext::default());
            return CheckoutResult::Ready(Err(
                Error::new(ErrorKind::Limit(LimitKind::Waiting)).with_target(key)
            ));
        }

        let (sender, receiver) = oneshot::channel();
        // The dial may start when another runtime frees a slot, which it also does by shutting down.
        let runtime = runtime.or_else(|| self.runtime(&state));
        let waiting = WantConn { delivery: sender, runtime, dial_request: Some(dial_request()) };
        state.waiters.insert(waiter, waiting);
        state.remember_runtime();

        self.unlock_and_run(state, actions, &mut EventContext::default());
        CheckoutResult::Queued(waiter, receiver)
    }

    /// Removes a canceled request from the queue.
    pub(super) fn cancelled(&self, waiter: WaiterId) {
        let mut state = self.state.lock();
        let gone = state.waiters.remove(&waiter);
        self.drive(state, Event::Cancelled { waiter }, EventContext::default());
        drop(gone);
    }

    /// Adds a new connection to the pool.
    pub(super) fn dialed(&self, conn: Arc<Conn>, sender: Sender, retire_at: Option<Instant>) {
        let id = conn.id;
        let mut state = self.state.lock();
        if conn.is_gone() {
            drop(state);
            return self.dial_failed(id, Error::new(ErrorKind::ClosedByPeer).with_target(&conn.info.key));
        }

        tracing::debug!(target: "dunlin_http::pool", conn = id.number(), key = %conn.info.key, "opened");
        let warmed = state.dials.remove(&id).and_then(|dial| dial.warmed);
        let streams_max = if conn.is_http1() { None } else { Some(HTTP2_STREAMS_BEFORE_SETTINGS) };
        state.conns.insert(id, Entry { conn, sender: Some(sender) });

        let opened = Opened { streams_max, retire_at: retire_at.map(Instant::into_std) };
        self.drive(state, Event::Dialed { conn: id, opened }, EventContext::default());
        if let Some(warmed) = warmed {
            // The receiver may have been dropped.
            warmed.send(Ok(())).ok();
        }
    }

    /// Handles a failed or aborted dial.
    pub(super) fn dial_failed(&self, id: ConnId, error: Error) {
        tracing::debug!(target: "dunlin_http::pool", conn = id.number(), error = %error, "dial failed");
        let mut state = self.state.lock();
        let warmed = state.dials.remove(&id).and_then(|dial| dial.warmed);

        // The error goes to the caller that was warming the pool, or else to the request that waits for this
        // dial.
        let event = Event::DialFailed { conn: id };
        if let Some(warmed) = warmed {
            self.drive(state, event, EventContext::default());
            warmed.send(Err(error)).ok();
        } else {
            self.drive(state, event, EventContext { dial_error: Some(error), ..EventContext::default() });
        }
    }

    /// Closes connections with an expired idle timeout. Returns the next deadline.
    pub(super) fn tick(&self) -> Option<Instant> {
        self.drive(self.state.lock(), Event::Tick, EventContext::default());
        let mut state = self.state.lock();
        state.sweeps_at = state.pool.next_deadline().map(Instant::from_std);
        state.sweeps_at
    }

    pub(crate) fn retried(&self, conn: ConnId) {
        self.drive(self.state.lock(), Event::Retried { conn }, EventContext::default());
    }

    pub(crate) fn close_idle(&self) {
        self.drive(self.state.lock(), Event::CloseIdle, EventContext::default());
    }

    pub(crate) fn evict(&self, conn: ConnId) {
        let cause = CloseCause::Evicted;
        self.drive(self.state.lock(), Event::Retired { conn, cause }, EventContext::default());
    }

    pub(crate) fn conns(&self) -> Vec<Arc<Conn>> {
        self.state.lock().conns.values().map(|entry| entry.conn.clone()).collect()
    }

    pub(crate) fn stats(&self) -> PoolStats {
        let (total, hosts) = self.state.lock().pool.stats();
        PoolStats { total, hosts }
    }

    /// Dials until there are `count` idle connections. Returns receivers for the dial results.
    pub(crate) fn warm(
        &self,
        dial_request: DialRequest,
        count: usize,
    ) -> Vec<oneshot::Receiver<Result<(), Error>>> {
        let mut state = self.state.lock();
        state.remember_runtime();

        let event = Event::Warm { key: dial_request.key.clone(), count };
        let actions = state.pool.step(Instant::now().into_std(), event);
        let mut context = EventContext { warm: Some(dial_request), ..EventContext::default() };
        self.unlock_and_run(state, actions, &mut context);
        context.warming
    }

    /// Reports an event to the pool, and executes the resulting actions.
    fn drive(&self, mut state: MutexGuard<'_, State>, event: Event<ConnKey>, mut context: EventContext) {
        let actions = state.pool.step(Instant::now().into_std(), event);
        self.unlock_and_run(state, actions, &mut context);
    }

    fn unlock_and_run(&self, mut state: MutexGuard<'_, State>, actions: Actions, context: &mut EventContext) {
        let effects = self.prepare_effects(&mut state, actions, context);
        drop(state);
        self.run(effects);
    }
}

impl ConnOwner for TransportInner {
    fn release(
        &self,
        conn: &Arc<Conn>,
        sender: Sender,
        reuse: Result<(), CloseCause>,
    ) -> Result<(), CloseCause> {
        let id = conn.id;
        let now = Instant::now().into_std();
        let mut state = self.state.lock();
        let Some(entry) = state.conns.get_mut(id) else {
            // The connection was closed during the exchange, and the pool already knows.
            drop(state);
            return reuse.and(Err(conn.cause_of_end()));
        };

        // An HTTP/2 connection keeps its own sender, so the exchange's is dropped after the lock is released.
        let unused = if conn.is_http1() { entry.sender.replace(sender) } else { Some(sender) };
        if let Some(server_closes_at) = conn.idle_max().and_then(|idle_max| now.checked_add(idle_max)) {
            state.pool.set_server_closes_at(id, server_closes_at);
        }

        let actions = state.pool.step(now, Event::Released { conn: id, reuse });
        let effects = self.prepare_effects(&mut state, actions, &mut EventContext::default());
        let retired = state.pool.retired(id);
        drop(state);
        self.run(effects);
        drop(unused);
        retired.map_or(reuse, Err)
    }

    fn closed(self: Arc<Self>, conn: &Arc<Conn>) {
        let cause = conn.cause_of_end();
        let mut state = self.state.lock();
        // A connection that closes before it joins the pool counts as a failed dial.
        let Some(entry) = state.conns.remove(conn.id) else { return };
        self.drive(state, Event::Closed { conn: conn.id, cause }, EventContext::default());
        drop(entry);
        tracing::debug!(target: "dunlin_http::pool", conn = conn.info.id, key = %conn.info.key, %cause, "closed");
    }

    fn retired(self: Arc<Self>, conn: &Arc<Conn>) {
        let cause = conn.cause().unwrap_or(CloseCause::Peer);
        self.drive(self.state.lock(), Event::Retired { conn: conn.id, cause }, EventContext::default());
    }

    fn streams_changed(self: Arc<Self>, conn: &Arc<Conn>, streams_max: usize) {
        self.drive(
            self.state.lock(),
            Event::StreamsMax { conn: conn.id, streams_max },
            EventContext::default(),
        );
    }
}

impl std::fmt::Debug for TransportInner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TransportInner").field("settings", &self.settings).finish_non_exhaustive()
    }
}
