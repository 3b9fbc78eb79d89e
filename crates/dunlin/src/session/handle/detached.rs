//! Resumable sessions. While its client is disconnected, a session is *detached*: it queues pushes, and
//! counts those that it has to drop.

use std::net::SocketAddr;

use bytes::Bytes;

use super::{Home, Session, Transport};
use crate::edge::ShardMessage;
use crate::session::outbox::{Outbox, Rejected};
use crate::session::{Pushed, SendQueue, WhenFull};

/// The resumption state that shares a lock with the send queue.
#[derive(Debug, Default)]
pub(super) struct Resumable {
    is_detached: bool,
    /// Same as `is_detached`, but it stays set while the session ends, or leaves for another gate.
    is_away: bool,
    /// The queue overflowed, so pushes are only counted until the client resumes.
    has_overflowed: bool,
    /// Total pushes dropped while detached, over the session's lifetime.
    pub(super) dropped: u32,
    /// Boxed, because most sessions are never resumed.
    pub(super) returned: Option<Box<ReturnedSession>>,
}

#[derive(Debug, Default)]
pub(super) struct ReturnedSession {
    /// Requests that are still running on the session's previous gates.
    pub(super) running_elsewhere: Vec<u64>,
    /// The client's address and transport since it resumed.
    endpoint: Option<Endpoint>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Endpoint {
    pub(crate) remote_addr: Option<SocketAddr>,
    pub(crate) transport: Transport,
}

impl Resumable {
    pub(super) fn is_detached(&self) -> bool {
        self.is_detached
    }

    /// Queues a push. `Err(Rejected::Disconnect)` means that the connection must close, not the session.
    pub(super) fn push(
        &mut self,
        outbox: &mut Outbox,
        packet: Bytes,
        key: Option<u64>,
        limits: &SendQueue,
    ) -> Result<Pushed, Rejected> {
        if self.has_overflowed {
            self.count_dropped(1);
            return Err(Rejected::Full);
        }

        let result = if self.is_detached && limits.when_full == WhenFull::Coalesce {
            outbox.push_newest(packet, key, limits)
        } else {
            outbox.push(packet, key, limits)
        };

        let dropped = match result {
            Ok(Pushed::Displaced { dropped }) => dropped,
            Err(Rejected::FullAfterDrops { dropped }) => dropped + 1,
            Err(Rejected::Full) => 1,
            Err(Rejected::Disconnect) => {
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
    /// Whether the client is disconnected but may still resume. Pushes are queued for it in the meantime.
    ///
    /// Other nodes learn of a change shortly after the client's gate does. Always `false` without
    /// [`GateConfig::resume`](crate::GateConfig::resume).
    #[doc(alias = "is_offline")]
    #[must_use]
    pub fn is_detached(&self) -> bool {
        self.out().resumable.as_ref().is_some_and(|resumable| resumable.is_detached)
    }

    /// Whether the client has a connection, so the session is neither closed nor
    /// [detached](Self::is_detached). It is `false` for a room's [expected](crate::Room::expected) members.
    ///
    /// A change starts a round of synchronized state in the session's rooms, so their parts can show it.
    #[doc(alias = "is_online")]
    #[must_use]
    pub fn is_connected(&self) -> bool {
        let is_away = self.out().resumable.as_ref().is_some_and(|resumable| resumable.is_away);
        !is_away && !self.is_closed()
    }

    /// Asks this gate to detach the session within seconds if its connection is dead. Call it every second.
    pub(crate) fn probe_connection(&self) {
        if let Home::Shard { shard, slot } = &*self.home() {
            shard.inbox.send(ShardMessage::Probe(*slot));
        }
    }

    /// Updates a copy with the state that the client's gate reported.
    pub(crate) fn set_detached(&self, is_detached: bool) {
        let mut out = self.out();
        let resumable = out.resumable.get_or_insert_default();
        resumable.is_detached = is_detached;
        resumable.is_away = is_detached;
    }

    /// Records that the client has resumed the session on this gate.
    pub(super) fn note_resumed(&self) {
        if let Some(resumable) = self.out().resumable.as_mut() {
            resumable.is_away = false;
        }
    }

    pub(crate) fn make_resumable(&self) {
        let mut out = self.out();
        let is_away = out.resumable.as_ref().is_some_and(|resumable| resumable.is_away);
        out.resumable = Some(Resumable { is_away, ..Resumable::default() });
    }

    /// Whether the send queue overflowed while the client was connected, which means that it reads too
    /// slowly.
    pub(crate) fn is_over_full(&self) -> bool {
        let out = self.out();
        out.resumable.as_ref().is_some_and(|resumable| resumable.has_overflowed && !resumable.is_detached)
    }

    /// Marks the session as detached. Returns the number of queued bytes.
    pub(crate) fn begin_absence(&self) -> u64 {
        let mut out = self.out();
        out.outbox.set_unsent(0, &self.app().gate.send_queue);
        if let Some(resumable) = out.resumable.as_mut() {
            resumable.is_detached = true;
            resumable.is_away = true;
        }
        out.outbox.total_bytes()
    }

    /// Clears the detached state when the client resumes or the session ends. Returns the number of queued
    /// bytes.
    pub(crate) fn end_absence(&self) -> u64 {
        let mut out = self.out();
        if let Some(resumable) = out.resumable.as_mut() {
            resumable.is_detached = false;
            resumable.has_overflowed = false;
        }
        out.outbox.total_bytes()
    }

    pub(crate) fn dropped_while_away(&self) -> u64 {
        self.out().resumable.as_ref().map_or(0, |resumable| resumable.dropped.into())
    }

    /// Drops queued responses after a reload, because the page that sent the requests is gone.
    pub(crate) fn drop_responses(&self) {
        let mut out = self.out();
        out.outbox.drop_responses();
        if let Some(returned) = out.resumable.as_mut().and_then(|resumable| resumable.returned.as_mut()) {
            returned.running_elsewhere = Vec::new();
        }
    }

    pub(crate) fn move_to(&self, endpoint: Endpoint) {
        if let Some(resumable) = self.out().resumable.as_mut() {
            resumable.returned.get_or_insert_default().endpoint = Some(endpoint);
        }
    }

    /// Returns the client's address and transport since it resumed, or `None` if it never has.
    pub(super) fn later_endpoint(&self) -> Option<Endpoint> {
        let returning = self.trial().and_then(|trial| trial.endpoint());
        returning.or_else(|| self.out().resumable.as_ref()?.returned.as_ref()?.endpoint)
    }
}
