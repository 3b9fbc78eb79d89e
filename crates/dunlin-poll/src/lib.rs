//! A `mio::Poll` that a tokio runtime can await: one registration in the runtime serves thousands of sockets.
//!
//! A tokio task per socket costs about a kilobyte, while a socket in a custom table costs a few dozen bytes.
//! [`AwaitablePoll`] makes such a table work inside a tokio runtime. The sockets are registered with a
//! separate poll instance, and the runtime watches that instance's descriptor, which becomes readable when
//! any socket is ready. Timers, channels and tasks on the same thread still use plain tokio.
//!
//! This crate exists to hold the product's only `unsafe` line, in `register.rs`, together with its proof.
//! All other published crates forbid unsafe code.

mod register;

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use mio::{Events, Registry};
use tokio::io::unix::AsyncFd;

/// The poll instance whose descriptor the runtime watches. It is never closed or replaced while registered.
#[derive(Debug)]
struct OwnedPoll(mio::Poll);

impl AsRawFd for OwnedPoll {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

/// A set of sockets that a single tokio task can wait on.
///
/// Sockets are registered through [`AwaitablePoll::registry`]. As always with mio, readiness is
/// edge-triggered: after an event, read until a short read or `WouldBlock`, or remember that there may be
/// more.
#[derive(Debug)]
pub struct AwaitablePoll {
    inner: AsyncFd<OwnedPoll>,
}

impl AwaitablePoll {
    /// Creates an empty set and registers it with the current tokio runtime, whose I/O driver must be
    /// enabled.
    ///
    /// # Errors
    ///
    /// Fails if the operating system can't allocate a descriptor for the set, or the runtime rejects it.
    pub fn new() -> io::Result<Self> {
        let poll = OwnedPoll(mio::Poll::new()?);
        Ok(Self { inner: register::register(poll)? })
    }

    /// Returns the registry for registering, reregistering and deregistering sockets.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        self.inner.get_ref().0.registry()
    }

    /// Fills `events` with ready events, up to its capacity, without blocking.
    ///
    /// Returns `Ready(Ok(true))` if `events` is full. There may be more, so call this again after yielding to
    /// other tasks. Returns `Pending` if nothing is ready, and wakes the task when that changes.
    ///
    /// # Errors
    ///
    /// Fails if the poll system call does. The set is unusable after that.
    pub fn poll_events(&mut self, cx: &mut Context<'_>, events: &mut Events) -> Poll<io::Result<bool>> {
        loop {
            let mut guard = ready!(self.inner.poll_read_ready_mut(cx))?;
            match guard.get_inner_mut().0.poll(events, Some(Duration::ZERO)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Poll::Ready(Err(error)),
            }

            let count = events.iter().count();
            if count >= events.capacity() {
                guard.retain_ready();
                return Poll::Ready(Ok(true));
            }

            // The buffer isn't full, so all events have been drained, and the next edge will set readiness
            // again. Clear readiness before handling the events, or a wakeup could be lost.
            guard.clear_ready();
            if count > 0 {
                return Poll::Ready(Ok(false));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mio::net::{TcpListener, TcpStream};
    use mio::{Interest, Token};
    use std::io::Write;

    async fn next(poll: &mut AwaitablePoll, events: &mut Events) -> bool {
        std::future::poll_fn(|cx| poll.poll_events(cx, events)).await.unwrap()
    }

    #[tokio::test]
    async fn a_socket_in_the_set_wakes_the_task_that_awaits_the_set() {
        let mut poll = AwaitablePoll::new().unwrap();
        let mut events = Events::with_capacity(8);
        let mut listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        poll.registry().register(&mut listener, Token(7), Interest::READABLE).unwrap();
        let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert!(!next(&mut poll, &mut events).await);
        assert_eq!(events.iter().map(|event| event.token()).collect::<Vec<_>>(), [Token(7)]);
    }

    #[tokio::test]
    async fn more_ready_sockets_than_room_are_delivered_over_several_turns() {
        let mut poll = AwaitablePoll::new().unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut keep = Vec::new();
        for token in 0..5 {
            let mut near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (mut far, _) = listener.accept().unwrap();
            poll.registry().register(&mut near, Token(token), Interest::READABLE).unwrap();
            far.write_all(b"x").unwrap();
            keep.push((near, far));
        }
        let mut events = Events::with_capacity(2);
        let mut seen = std::collections::BTreeSet::new();
        while seen.len() < 5 {
            next(&mut poll, &mut events).await;
            seen.extend(events.iter().map(|event| event.token().0));
        }
    }
}
