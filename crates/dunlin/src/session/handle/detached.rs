//! Sessions that clients can resume. While its client has no connection a session is *detached*: pushes wait, and those that are dropped are counted.

use std::net::SocketAddr;

use bytes::Bytes;

use super::{Session, Transport};
use crate::session::outbox::{Outbox, Refused};
use crate::session::{Pushed, SendQueue, WhenFull};

/// The part of a resumable session that shares a lock with its send queue.
#[derive(Debug, Default)]
pub(super) struct Resumable {
    is_detached: bool,
    /// The queue was full: pushes are only counted until the client is back.
    has_overflowed: bool,
    /// Pushes dropped while the session was detached, since it began.
    pub(super) dropped: u32,
    /// Boxed, because most sessions are never resumed.
    pub(super) returned: Option<Box<ReturnedSession>>,
}

/// What only a session has whose client has returned.
#[derive(Debug, Default)]
pub(super) struct ReturnedSession {
    /// Requests that run at gates that had the session before.
    #[cfg(feature = "cluster")]
    pub(super) running_elsewhere: Vec<u64>,
    /// The client's address and transport since then.
    endpoint: Option<Endpoint>,
}

/// Where a client connects from, and how.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Endpoint {
    pub(crate) remote_addr: Option<SocketAddr>,
    pub(crate) transport: Transport,
}

impl Resumable {
    pub(super) fn is_detached(&self) -> bool {
        self.is_detached
    }

    /// Queues a push. `Err(Refused::Disconnect)` requests the end of the connection, not of the session.
    pub(super) fn push(
        &mut self,
        outbox: &mut Outbox,
        packet: Bytes,
        key: Option<u64>,
        limits: &SendQueue,
    ) -> Result<Pushed, Refused> {
        if self.has_overflowed {
            self.count_dropped(1);
            return Err(Refused::Full);
        }
        let result = if self.is_detached && limits.when_full == WhenFull::Coalesce {
            outbox.push_newest(packet, key, limits)
        } else {
            outbox.push(packet, key, limits)
        };
        let dropped = match result {
            Ok(Pushed::Displaced { dropped }) => dropped,
            Err(Refused::FullAfterDrops { dropped }) => dropped + 1,
            Err(Refused::Full) => 1,
            Err(Refused::Disconnect) => {
                self.has_overflowed = true;
                self.count_dropped(outbox.drop_pushes());
                self.count_dropped(1);
                return result;
            }
            Ok(_) => 0,
        };
        if self.is_detached {
            self.count_dropped(dropped);
        }
        result
    }

    fn count_dropped(&mut self, dropped: u32) {
        self.dropped = self.dropped.saturating_add(dropped);
    }
}

impl Session {
    /// Whether the client has lost its connection and may still return. Pushes wait for it.
    ///
    /// Other nodes than the client's gate learn of it a moment later. Always `false` without [`GateConfig::resume`](crate::GateConfig::resume).
    #[must_use]
    pub fn is_detached(&self) -> bool {
        self.out().resumable.as_ref().is_some_and(|resumable| resumable.is_detached)
    }

    /// Notes on another node what the client's gate reports.
    #[cfg(feature = "cluster")]
    pub(crate) fn set_detached(&self, is_detached: bool) {
        self.out().resumable.get_or_insert_default().is_detached = is_detached;
    }

    /// Whether the client has returned to this session at any time.
    #[cfg(feature = "cluster")]
    pub(crate) fn has_returned(&self) -> bool {
        self.out().resumable.as_ref().is_some_and(|resumable| resumable.returned.is_some())
    }

    /// Lets the session outlive its connections.
    pub(crate) fn make_resumable(&self) {
        self.out().resumable = Some(Resumable::default());
    }

    /// Whether the send queue has overflowed, so that the client is too slow for this connection.
    pub(crate) fn is_over_full(&self) -> bool {
        let out = self.out();
        out.resumable.as_ref().is_some_and(|resumable| resumable.has_overflowed && !resumable.is_detached)
    }

    /// Notes that the connection is lost. Returns the bytes in the queue.
    pub(crate) fn begin_absence(&self) -> u64 {
        let mut out = self.out();
        out.outbox.set_unsent(0);
        if let Some(resumable) = out.resumable.as_mut() {
            resumable.is_detached = true;
        }
        out.outbox.total_bytes()
    }

    /// Notes that the client is back, or that the session ends. Returns the bytes in the queue.
    pub(crate) fn end_absence(&self) -> u64 {
        let mut out = self.out();
        if let Some(resumable) = out.resumable.as_mut() {
            (resumable.is_detached, resumable.has_overflowed) = (false, false);
        }
        out.outbox.total_bytes()
    }

    /// Pushes dropped while the session was detached, since it began.
    pub(crate) fn dropped_while_away(&self) -> u64 {
        self.out().resumable.as_ref().map_or(0, |resumable| resumable.dropped.into())
    }

    /// Drops queued answers: the page that made the requests was loaded again.
    pub(crate) fn drop_answers(&self) {
        let mut out = self.out();
        out.outbox.drop_answers();
        #[cfg(feature = "cluster")]
        if let Some(returned) = out.resumable.as_mut().and_then(|resumable| resumable.returned.as_mut()) {
            returned.running_elsewhere = Vec::new();
        }
    }

    /// Notes the client's address and transport after its return.
    pub(crate) fn move_to(&self, endpoint: Endpoint) {
        if let Some(resumable) = self.out().resumable.as_mut() {
            resumable.returned.get_or_insert_default().endpoint = Some(endpoint);
        }
    }

    /// The client's address and transport since its return; `None` if it has not returned yet.
    pub(super) fn later_endpoint(&self) -> Option<Endpoint> {
        let returning = self.trial().and_then(|trial| trial.endpoint());
        returning.or_else(|| self.out().resumable.as_ref()?.returned.as_ref()?.endpoint)
    }
}
