//! A node's counters, and the [`GateStats`] snapshot that reads them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A counter that several threads increment.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A counter with a single writer thread, which avoids an atomic read-modify-write.
#[derive(Debug, Default)]
pub(crate) struct OwnCounter(AtomicU64);

impl OwnCounter {
    pub(crate) fn add(&self, count: u64) {
        self.0.store(self.0.load(Ordering::Relaxed).wrapping_add(count), Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Frequent events. Each shard counts its own, on cache lines that no other shard writes.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct ShardStats {
    pub(crate) connections: OwnCounter,
    pub(crate) connections_closed: OwnCounter,
    pub(crate) messages_in: OwnCounter,
    pub(crate) answers_out: OwnCounter,
}

/// Rare events, counted by all shards together.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(crate) sessions_opened: Counter,
    pub(crate) sessions_closed: Counter,
    pub(crate) handshakes_refused: Counter,
    pub(crate) handshakes_timed_out: Counter,
    pub(crate) origins_refused: Counter,
    pub(crate) protocol_faults: Counter,
    pub(crate) floods: Counter,
    pub(crate) unknown_routes: Counter,
    pub(crate) errors: Counter,
    pub(crate) panics: Counter,
    pub(crate) timeouts: Counter,
    pub(crate) overloads: Counter,
    pub(crate) calls_expired: Counter,
    pub(crate) waits: Counter,
    pub(crate) wait_ms: Counter,
    pub(crate) pushes_refused: Counter,
    pub(crate) pushes_dropped: Counter,
    pub(crate) slow_clients: Counter,
    pub(crate) absences_begun: Counter,
    pub(crate) absences_ended: Counter,
    pub(crate) sessions_resumed: Counter,
    pub(crate) sessions_not_resumed: Counter,
    pub(crate) resumes_refused: Counter,
    pub(crate) pushes_lost: Counter,
    pub(crate) forwarded_out: Counter,
    pub(crate) forwarded_in: Counter,
    /// The subset of `forwarded_in` that came from clients.
    pub(crate) forwarded_in_of_clients: Counter,
}

/// A node's statistics since startup. `sessions_detached`, `travellers` and `visitors` are gauges, and all
/// other fields are counters. Methods such as [`GateStats::sessions`] derive more gauges from the counters.
#[doc(alias = "GatewayStats")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize)]
#[non_exhaustive]
pub struct GateStats {
    /// Connections accepted.
    pub connections_opened: u64,
    /// Connections closed.
    pub connections_closed: u64,
    /// Connections rejected by a connection limit.
    pub connections_shed: u64,
    /// Sessions that have completed their handshake.
    pub sessions_opened: u64,
    /// Opened sessions that have ended.
    pub sessions_closed: u64,
    /// Requests and notifications received from clients.
    pub messages_in: u64,
    /// Responses written or queued.
    pub answers_out: u64,
    /// Handshakes that were malformed or that the application rejected.
    pub handshakes_refused: u64,
    /// Connections that did not complete their handshake in time.
    pub handshakes_timed_out: u64,
    /// WebSocket upgrades rejected because of their origin.
    pub origins_refused: u64,
    /// Connections closed because the client violated the protocol.
    pub protocol_faults: u64,
    /// Connections closed because the client exceeded its message rate for too long.
    pub floods: u64,
    /// Messages for routes that no node serves.
    pub unknown_routes: u64,
    /// Calls that ended in any error.
    pub errors: u64,
    /// Handlers that panicked.
    pub panics: u64,
    /// Handlers that timed out.
    pub timeouts: u64,
    /// Calls rejected because too many were already queued.
    pub overloads: u64,
    /// Calls that didn't run because they were queued for too long.
    pub calls_expired: u64,
    /// Waits of a millisecond or more in the queue of a session, a room or a serial service.
    pub waits: u64,
    /// The total duration of those waits.
    #[serde(skip)]
    pub wait_time: Duration,
    /// Pushes rejected because a send queue was full.
    pub pushes_refused: u64,
    /// Queued pushes dropped in favor of newer ones.
    pub pushes_dropped: u64,
    /// Clients disconnected because they read too slowly.
    pub slow_clients: u64,
    /// Sessions that clients have resumed.
    pub sessions_resumed: u64,
    /// Attempts to resume a session that had already ended. The client received a new session.
    pub sessions_not_resumed: u64,
    /// Resume attempts rejected because the session was closed deliberately or has moved to another
    /// connection.
    pub resumes_refused: u64,
    /// Pushes that clients missed even though they resumed their sessions.
    pub pushes_lost: u64,
    /// Sessions that are currently detached: their clients are disconnected but may resume.
    pub sessions_detached: u64,
    /// Calls forwarded to other nodes.
    pub forwarded_out: u64,
    /// Calls received from other nodes.
    pub forwarded_in: u64,
    /// This gate's sessions that currently have copies on other nodes.
    pub travellers: u64,
    /// Other gates' sessions that currently have a copy on this node.
    pub visitors: u64,
}

impl GateStats {
    /// Returns the number of open connections.
    #[must_use]
    pub const fn connections(&self) -> u64 {
        self.connections_opened.saturating_sub(self.connections_closed)
    }

    /// Returns the number of open sessions.
    #[must_use]
    pub const fn sessions(&self) -> u64 {
        self.sessions_opened.saturating_sub(self.sessions_closed)
    }

    pub(crate) fn of<'a>(stats: &Stats, shards: impl Iterator<Item = &'a ShardStats>) -> Self {
        let mut snapshot = Self {
            sessions_opened: stats.sessions_opened.get(),
            sessions_closed: stats.sessions_closed.get(),
            handshakes_refused: stats.handshakes_refused.get(),
            handshakes_timed_out: stats.handshakes_timed_out.get(),
            origins_refused: stats.origins_refused.get(),
            protocol_faults: stats.protocol_faults.get(),
            floods: stats.floods.get(),
            unknown_routes: stats.unknown_routes.get(),
            errors: stats.errors.get(),
            panics: stats.panics.get(),
            timeouts: stats.timeouts.get(),
            overloads: stats.overloads.get(),
            calls_expired: stats.calls_expired.get(),
            waits: stats.waits.get(),
            wait_time: Duration::from_millis(stats.wait_ms.get()),
            pushes_refused: stats.pushes_refused.get(),
            pushes_dropped: stats.pushes_dropped.get(),
            slow_clients: stats.slow_clients.get(),
            sessions_resumed: stats.sessions_resumed.get(),
            sessions_not_resumed: stats.sessions_not_resumed.get(),
            resumes_refused: stats.resumes_refused.get(),
            pushes_lost: stats.pushes_lost.get(),
            sessions_detached: stats.absences_begun.get().saturating_sub(stats.absences_ended.get()),
            forwarded_out: stats.forwarded_out.get(),
            forwarded_in: stats.forwarded_in.get(),
            ..Self::default()
        };

        for shard in shards {
            snapshot.connections_opened += shard.connections.get();
            snapshot.connections_closed += shard.connections_closed.get();
            snapshot.messages_in += shard.messages_in.get();
            snapshot.answers_out += shard.answers_out.get();
        }
        snapshot
    }
}
