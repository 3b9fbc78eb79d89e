//! The real network: polls a shard's listeners and connections with its own mio poll. While another shard is
//! blocked, this poll covers that shard's listeners too.

mod address;
mod conn;
pub(crate) mod descriptors;
mod limiter;
mod listen;
mod page_limiter;
mod proxied;
mod stream;
mod tls;

use std::io;
use std::os::fd::AsRawFd as _;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use dunlin_poll::AwaitablePoll;
use mio::Interest;
use mio::unix::SourceFd;

pub(crate) use self::address::Proxies;
use self::address::canonical;
use self::conn::SocketConn;
pub(crate) use self::limiter::{AcceptLimits, ConnectionLimiter, Permit};
pub use self::listen::Listen;
pub(crate) use self::listen::{BoundListener, ShardListeners, bind_shards};
pub(crate) use self::page_limiter::PageLimiter;
use self::proxied::Proxied;
pub use self::tls::{ServerTls, TlsError, TlsFiles};
use super::SlotKey;
use super::net::{Accepted, Event, Net};

/// How long to pause accepting after running out of descriptors. An edge-triggered listener fires no second
/// event, so the shard simply retries.
const PAUSE_MS: u64 = 100;
/// The key generation reserved for listeners. Connections never use it.
const LISTENER_GENERATION: u32 = u32::MAX;
/// Connections rejected in a row before the shard continues with other work.
const SHED_MAX: usize = 64;

struct Listener {
    bound: Arc<BoundListener>,
    may_accept: bool,
}

pub(crate) struct SocketNet {
    poll: AwaitablePoll,
    mio_events: mio::Events,
    /// This shard's listeners, followed by those that it covers.
    listeners: Vec<Listener>,
    own_count: usize,
    /// The other shards' listeners, each with its shard's index.
    others: Vec<(usize, Weak<BoundListener>)>,
    /// The shard of each covered listener.
    covered: Vec<usize>,
    /// The listener to try first. It rotates, so that a busy address doesn't starve the others.
    first: usize,
    limiter: Arc<ConnectionLimiter>,
    paused_until_ms: u64,
}

impl SocketNet {
    /// Registers the listeners. Must be called within the runtime of the shard's thread.
    pub(crate) fn new(
        ShardListeners { own, others }: ShardListeners,
        limiter: Arc<ConnectionLimiter>,
        events_max: usize,
    ) -> io::Result<Self> {
        let mut net = Self {
            poll: AwaitablePoll::new()?,
            mio_events: mio::Events::with_capacity(events_max),
            listeners: Vec::new(),
            own_count: own.len(),
            others,
            covered: Vec::new(),
            first: 0,
            limiter,
            paused_until_ms: 0,
        };
        own.into_iter().try_for_each(|bound| net.add_listener(bound))?;
        Ok(net)
    }

    fn add_listener(&mut self, bound: Arc<BoundListener>) -> io::Result<()> {
        let index = u32::try_from(self.listeners.len()).map_err(io::Error::other)?;
        let token = SlotKey { index, generation: LISTENER_GENERATION }.token();
        // Register the raw descriptor, because mio lets a socket belong to only one poll.
        self.poll.registry().register(&mut SourceFd(&bound.socket.as_raw_fd()), token, Interest::READABLE)?;
        self.listeners.push(Listener { bound, may_accept: true });
        Ok(())
    }

    /// Drops all listeners but the first `count`.
    fn keep_listeners(&mut self, count: usize) {
        for Listener { bound, .. } in self.listeners.drain(count.min(self.listeners.len())..) {
            // Another shard may keep the socket open. If this fails, its events only cause a wasted `accept`.
            self.poll.registry().deregister(&mut SourceFd(&bound.socket.as_raw_fd())).ok();
        }
    }

    /// Accepts from one listener. Returns `None` if it has no acceptable connection right now.
    fn accept_from(
        listener: &mut Listener,
        limiter: &Arc<ConnectionLimiter>,
        now_ms: u64,
    ) -> Result<Option<Accepted<SocketConn>>, io::Error> {
        for _ in 0..SHED_MAX {
            match listener.bound.socket.accept() {
                Ok((stream, peer)) => {
                    let proxies = listener.bound.proxies.as_ref();
                    let trusted = proxies.filter(|proxies| proxies.contains(peer.ip()));
                    let from = canonical(peer).ip();
                    if trusted.is_none() && proxies.is_some_and(|proxies| proxies.use_proxy_protocol()) {
                        limiter.reject_unlisted_proxy(from);
                        continue;
                    }

                    let from = if trusted.is_none() { Some(from) } else { None };
                    let Some(permit) = limiter.admit(from, now_ms) else { continue };
                    // Packets are written whole, so Nagle's algorithm would only delay them.
                    if let Err(error) = stream.set_nodelay(true) {
                        tracing::debug!(%error, "dropped a new connection: it was lost before it was accepted");
                        continue;
                    }

                    let tls = listener.bound.tls.as_ref();
                    let conn = match trusted {
                        None => SocketConn::new(stream, tls),
                        Some(proxies) => Proxied::new(stream, tls, proxies.clone(), limiter.clone())
                            .map(|proxied| SocketConn::Proxied(Box::new(proxied))),
                    };
                    match conn {
                        Ok(conn) => return Ok(Some(Accepted { conn, permit: Some(permit) })),
                        Err(error) => tracing::warn!(%error, "dropped a new connection: cannot start TLS"),
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    listener.may_accept = false;
                    return Ok(None);
                }
                Err(error) if is_exhausted(&error) => return Err(error),
                // The client has disconnected before it was accepted.
                Err(_) => {}
            }
        }
        Ok(None)
    }
}

/// Whether the error means that the system has no descriptor or memory for another socket.
fn is_exhausted(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let known = [Errno::MFILE, Errno::NFILE, Errno::NOBUFS, Errno::NOMEM];
    error.raw_os_error().is_some_and(|code| known.iter().any(|errno| errno.raw_os_error() == code))
}

impl Net for SocketNet {
    type Conn = SocketConn;

    fn poll_events(
        &mut self,
        cx: &mut Context<'_>,
        events: &mut Vec<Event>,
        _max: usize,
    ) -> Poll<io::Result<bool>> {
        let polled = self.poll.poll_events(cx, &mut self.mio_events);
        if let Poll::Ready(Ok(_)) = &polled {
            for event in &self.mio_events {
                let key = SlotKey::from_token(event.token());
                if key.generation == LISTENER_GENERATION {
                    if let Some(listener) = self.listeners.get_mut(key.index as usize) {
                        listener.may_accept = true;
                    }
                    continue;
                }

                events.push(Event {
                    key,
                    is_readable: event.is_readable(),
                    is_writable: event.is_writable(),
                    is_closed: event.is_read_closed() || event.is_error(),
                    is_lost: event.is_error() || event.is_write_closed(),
                });
            }
        }
        polled
    }

    fn accept(&mut self, now_ms: u64) -> Option<Accepted<SocketConn>> {
        if now_ms < self.paused_until_ms {
            return None;
        }

        let count = self.listeners.len();
        for offset in 0..count {
            let at = (self.first + offset) % count;
            let Some(listener) = self.listeners.get_mut(at) else { continue };
            if !listener.may_accept {
                continue;
            }
            match Self::accept_from(listener, &self.limiter, now_ms) {
                Ok(Some(accepted)) => {
                    // Start with the next listener next time, so that a busy one can't starve the others.
                    self.first = at + 1;
                    return Some(accepted);
                }
                Ok(None) => {}
                Err(error) => {
                    self.paused_until_ms = now_ms + PAUSE_MS;
                    self.limiter.report_exhausted(&error);
                    return None;
                }
            }
        }
        None
    }

    fn check_listeners(&mut self) {
        for listener in &mut self.listeners {
            listener.may_accept = true;
        }
    }

    fn cover_shards(&mut self, is_selected: &dyn Fn(usize) -> bool) {
        let selected: Vec<_> = self.others.iter().filter(|(shard, _)| is_selected(*shard)).cloned().collect();
        if selected.iter().map(|(shard, _)| shard).eq(&self.covered) {
            return;
        }
        self.keep_listeners(self.own_count);
        self.covered.clear();
        for (shard, listener) in selected {
            self.covered.push(shard);
            if let Some(Err(error)) = listener.upgrade().map(|bound| self.add_listener(bound)) {
                tracing::warn!(shard, %error, "cannot accept connections on behalf of a blocked shard");
            }
        }
    }

    fn stop_accepting(&mut self) {
        self.others.clear();
        self.keep_listeners(0);
    }

    fn register(&mut self, conn: &mut SocketConn, key: SlotKey) -> io::Result<()> {
        let stream = conn.stream_mut().ok_or(io::ErrorKind::NotConnected)?;
        self.poll.registry().register(stream, key.token(), Interest::READABLE)
    }

    fn watch_writable(&mut self, conn: &mut SocketConn, key: SlotKey, is_wanted: bool) -> io::Result<()> {
        let interest = if is_wanted { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        let stream = conn.stream_mut().ok_or(io::ErrorKind::NotConnected)?;
        self.poll.registry().reregister(stream, key.token(), interest)
    }

    fn deregister(&mut self, conn: &mut SocketConn) {
        // Closing the socket has the same effect, so an error changes nothing.
        if let Some(stream) = conn.stream_mut() {
            self.poll.registry().deregister(stream).ok();
        }
    }
}
