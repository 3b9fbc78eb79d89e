//! A single unpooled connection, like Go's `ClientConn`.

use std::sync::Arc;

use http::{Request, Response};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::body::{RequestBody, ResponseBody};
use crate::config::{Protocol, Settings};
use crate::conn::{Conn, ConnInfo, ConnOwner, Lease, Sender, open};
use crate::dial::{DialRequest, Dialer};
use crate::error::{Error, ErrorKind, LimitKind};
use crate::limits::HTTP2_STREAMS_BEFORE_SETTINGS;
use crate::pool::{ConnId, Reuse};
use crate::round_trip::RoundTripper;
use crate::stats::CloseCause;
use crate::transport::exchange::exchange;
use crate::transport::prepared::PreparedRequest;

/// A caller-owned connection with no pooling or retries, created by
/// [`Transport::client_conn`](crate::Transport::client_conn). It stays open until it is dropped or either
/// side closes it.
///
/// HTTP/1 carries one request at a time, and HTTP/2 as many as the server allows. Requests over that limit
/// fail immediately.
#[derive(Debug)]
pub struct ClientConn {
    owner: Arc<ClientConnInner>,
    settings: Arc<Settings>,
    dialer: Arc<Dialer>,
}

/// Owns the connection behind a [`ClientConn`].
#[derive(Debug)]
struct ClientConnInner {
    state: Mutex<State>,
    changed: watch::Sender<ConnState>,
}

#[derive(Debug)]
struct State {
    conn: Option<Arc<Conn>>,
    sender: Option<Sender>,
    in_flight: usize,
    streams_max: usize,
    is_used: bool,
}

/// State of a [`ClientConn`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnState {
    /// Number of requests in flight.
    pub in_flight: usize,
    /// Number of additional requests that the connection can accept right now.
    pub available: usize,
    /// Set when the connection is closed.
    pub closed: Option<CloseCause>,
}

impl ClientConn {
    pub(crate) async fn open(
        dial_request: DialRequest,
        settings: Arc<Settings>,
        dialer: Arc<Dialer>,
    ) -> Result<Self, Error> {
        let key = dial_request.key.clone();
        let made = dialer.establish(dial_request, &settings).await?;
        let connection = made.connection;
        let info = ConnInfo {
            id: 0,
            key: key.clone(),
            protocol: made.protocol,
            local_addr: connection.local_addr,
            remote_addr: connection.remote_addr,
            opened_at: Instant::now(),
        };

        let streams_max = if info.protocol == Protocol::Http1 { 1 } else { HTTP2_STREAMS_BEFORE_SETTINGS };
        let conn = Arc::new(Conn::new(ConnId::ALONE, info));
        let state = State { conn: None, sender: None, in_flight: 0, streams_max, is_used: false };
        let free = ConnState { in_flight: 0, available: streams_max, closed: None };
        let owner = Arc::new(ClientConnInner { state: Mutex::new(state), changed: watch::channel(free).0 });
        let weak: std::sync::Weak<dyn ConnOwner> = Arc::downgrade(&(owner.clone() as Arc<dyn ConnOwner>));

        let sender = open(connection.io, &conn, weak, &settings).await?;
        if conn.is_gone() {
            return Err(Error::new(ErrorKind::ClosedByPeer).with_target(&key));
        }

        owner.update(|state| {
            state.conn = Some(conn);
            state.sender = Some(sender);
        });
        Ok(Self { owner, settings, dialer })
    }

    /// Sends a request on this connection and returns the response as soon as its headers arrive. The URI's
    /// host doesn't have to match the connection's.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the request fails. Its kind is [`LimitKind::InFlight`] if the connection is at
    /// its concurrency limit.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the connection (HTTP/1) or resets the stream (HTTP/2).
    pub async fn round_trip(&self, request: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
        self.reserve()?.round_trip(request).await
    }

    /// Reserves capacity for one request.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] of kind [`LimitKind::InFlight`] if there is no capacity, or of kind
    /// [`ErrorKind::ClosedByPeer`] or [`ErrorKind::Cancelled`] if the connection is closed.
    pub fn reserve(&self) -> Result<Reserved<'_>, Error> {
        let lease = self.owner.reserve()?;
        Ok(Reserved { conn: self, lease })
    }

    /// Returns the current state.
    #[must_use]
    pub fn state(&self) -> ConnState {
        *self.owner.changed.borrow()
    }

    /// Subscribes to state changes. The final state says why the connection closed.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<ConnState> {
        self.owner.changed.subscribe()
    }

    /// Returns the connection's addresses, protocol and age, or `None` once it is closed.
    #[must_use]
    pub fn info(&self) -> Option<ConnInfo> {
        self.owner.state.lock().conn.as_ref().map(|conn| conn.info.clone())
    }

    /// Closes the connection, aborting any requests in flight.
    pub fn close(&self) {
        self.owner.close();
    }

    /// Waits until the connection is closed, and returns the reason.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect on the connection.
    pub async fn closed(&self) -> CloseCause {
        let mut states = self.watch();
        let closed = states.wait_for(|state| state.closed.is_some()).await;
        closed.ok().and_then(|state| state.closed).unwrap_or(CloseCause::Peer)
    }
}

impl Drop for ClientConn {
    /// A response in progress can still be read to completion.
    fn drop(&mut self) {
        let idle = self.owner.state.lock().sender.take();
        drop(idle);
    }
}

impl RoundTripper for ClientConn {
    async fn round_trip(&self, request: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
        Self::round_trip(self, request).await
    }
}

/// Reserved capacity for one request on a [`ClientConn`]. Dropping it frees the capacity.
#[derive(Debug)]
pub struct Reserved<'a> {
    conn: &'a ClientConn,
    lease: Lease,
}

impl Reserved<'_> {
    /// Sends the request, like [`ClientConn::round_trip`].
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Same as [`ClientConn::round_trip`].
    pub async fn round_trip(self, request: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
        let (mut head, body) = request.into_parts();
        let mut prepared = PreparedRequest::new(&mut head, body, &self.conn.settings, &self.conn.dialer)?;
        let response = exchange(&self.conn.settings, &mut prepared, self.lease).await;
        response.map_err(|failure| failure.error)
    }
}

impl ClientConnInner {
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let changed = change(&mut state);
        let is_free = state.sender.is_some();
        let available = if is_free { state.streams_max.saturating_sub(state.in_flight) } else { 0 };
        let in_flight = state.in_flight;
        drop(state);
        self.changed.send_modify(|now| {
            now.in_flight = in_flight;
            now.available = if now.closed.is_some() { 0 } else { available };
        });
        changed
    }

    fn reserve(self: &Arc<Self>) -> Result<Lease, Error> {
        let closed = self.changed.borrow().closed;
        if let Some(cause) = closed {
            return Err(Error::from_close(cause));
        }

        let owner: Arc<dyn ConnOwner> = self.clone();
        let found = self.update(|state| {
            if state.in_flight >= state.streams_max {
                return None;
            }
            let shared = state.sender.as_ref().and_then(Sender::share);
            let sender = shared.or_else(|| state.sender.take())?;
            state.in_flight += 1;
            let is_reused = std::mem::replace(&mut state.is_used, true);
            Some((state.conn.clone()?, sender, Reuse { is_reused, idle_since: None }))
        });

        let (conn, sender, reuse) = found.ok_or_else(|| Error::new(ErrorKind::Limit(LimitKind::InFlight)))?;
        Ok(Lease::new(owner, conn, sender, reuse))
    }

    fn close(&self) {
        let conn = self.state.lock().conn.clone();
        if let Some(conn) = conn {
            conn.close(CloseCause::Cancelled);
        }
    }
}

impl ConnOwner for ClientConnInner {
    fn release(
        &self,
        conn: &Arc<Conn>,
        sender: Sender,
        reuse: Result<(), CloseCause>,
    ) -> Result<(), CloseCause> {
        // A connection released as reusable was either ready or never used.
        let is_usable = reuse.is_ok() && !sender.is_closed();
        let unused = self.update(|state| {
            state.in_flight = state.in_flight.saturating_sub(1);
            if conn.is_http1() && is_usable { state.sender.replace(sender) } else { Some(sender) }
        });
        drop(unused);
        if let (true, Err(cause)) = (conn.is_http1(), reuse) {
            conn.close(cause);
        }
        reuse
    }

    fn closed(self: Arc<Self>, conn: &Arc<Conn>) {
        let cause = conn.cause_of_end();
        let gone = self.update(|state| (state.conn.take(), state.sender.take()));
        drop(gone);
        self.changed.send_modify(|now| {
            now.closed = Some(cause);
            now.available = 0;
        });
    }

    fn retired(self: Arc<Self>, _conn: &Arc<Conn>) {
        self.update(|state| state.streams_max = 0);
    }

    fn streams_changed(self: Arc<Self>, _conn: &Arc<Conn>, streams_max: usize) {
        self.update(|state| state.streams_max = streams_max);
    }
}
