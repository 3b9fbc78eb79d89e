//! Per-peer counters for [`Transport::traffic`](crate::Transport::traffic) and for the `metrics` recorder, if
//! the application has installed one. They use etcd's names with the prefix `dunlin_`. The labels are the IDs
//! of added peers, so the cluster size bounds their cardinality.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};

use crate::core::MemberId;

/// The counters of one peer since it was added.
pub(crate) struct Traffic {
    sent_bytes: Total,
    received_bytes: Total,
    sent_failures: Total,
    received_failures: Total,
    active: Gauge,
    disconnected: Counter,
    round_trip: Histogram,
    pub(crate) snapshots_sent: Snapshots,
    pub(crate) snapshots_received: Snapshots,
}

/// A counter that is also exported to the recorder.
struct Total {
    count: AtomicU64,
    exported: Counter,
}

impl Total {
    const fn new(exported: Counter) -> Self {
        Self { count: AtomicU64::new(0), exported }
    }

    fn add(&self, count: u64) {
        self.count.fetch_add(count, Ordering::Relaxed);
        self.exported.increment(count);
    }

    fn get(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}

impl Traffic {
    /// `ends` are the IDs of this node and of the peer. A remote has none and is counted without labels.
    pub(crate) fn new(ends: Option<(MemberId, MemberId)>) -> Self {
        let Some((local, remote)) = ends else { return Self::unlabelled() };
        let local = local.to_string();
        let remote = remote.to_string();

        Self {
            sent_bytes: Total::new(counter!("dunlin_network_peer_sent_bytes_total", "to" => remote.clone())),
            received_bytes: Total::new(
                counter!("dunlin_network_peer_received_bytes_total", "from" => remote.clone()),
            ),
            sent_failures: Total::new(
                counter!("dunlin_network_peer_sent_failures_total", "to" => remote.clone()),
            ),
            received_failures: Total::new(
                counter!("dunlin_network_peer_received_failures_total", "from" => remote.clone()),
            ),
            active: gauge!("dunlin_network_active_peers", "local" => local.clone(), "remote" => remote.clone()),
            disconnected: counter!(
                "dunlin_network_disconnected_peers_total", "local" => local, "remote" => remote.clone()
            ),
            round_trip: histogram!("dunlin_network_peer_round_trip_time_seconds", "to" => remote.clone()),
            snapshots_sent: Snapshots::sent_to(&remote),
            snapshots_received: Snapshots::received_from(&remote),
        }
    }

    fn unlabelled() -> Self {
        let total = || Total::new(Counter::noop());
        Self {
            sent_bytes: total(),
            received_bytes: total(),
            sent_failures: total(),
            received_failures: total(),
            active: Gauge::noop(),
            disconnected: Counter::noop(),
            round_trip: Histogram::noop(),
            snapshots_sent: Snapshots::unlabelled(),
            snapshots_received: Snapshots::unlabelled(),
        }
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.sent_bytes.add(bytes as u64);
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received_bytes.add(bytes as u64);
    }

    pub(crate) fn not_sent(&self) {
        self.sent_failures.add(1);
    }

    pub(crate) fn not_received(&self) {
        self.received_failures.add(1);
    }

    /// Records that the peer became active or inactive.
    pub(crate) fn active(&self, is_active: bool) {
        self.active.set(if is_active { 1.0 } else { 0.0 });
        if !is_active {
            self.disconnected.increment(1);
        }
    }

    pub(crate) fn round_trip(&self, round_trip: Duration) {
        self.round_trip.record(round_trip);
    }

    pub(crate) fn totals(&self) -> PeerTraffic {
        PeerTraffic {
            sent_bytes: self.sent_bytes.get(),
            received_bytes: self.received_bytes.get(),
            sent_failures: self.sent_failures.get(),
            received_failures: self.received_failures.get(),
        }
    }
}

impl std::fmt::Debug for Traffic {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Traffic").field("totals", &self.totals()).finish_non_exhaustive()
    }
}

/// Metrics for snapshots with a database, in one direction.
pub(crate) struct Snapshots {
    success: Counter,
    failures: Counter,
    in_flight: Gauge,
    duration: Histogram,
}

impl Snapshots {
    fn sent_to(remote: &str) -> Self {
        Self {
            success: counter!("dunlin_network_snapshot_send_success_total", "to" => remote.to_owned()),
            failures: counter!("dunlin_network_snapshot_send_failures_total", "to" => remote.to_owned()),
            in_flight: gauge!("dunlin_network_snapshot_send_inflights", "to" => remote.to_owned()),
            duration: histogram!(
                "dunlin_network_snapshot_send_total_duration_seconds", "to" => remote.to_owned()
            ),
        }
    }

    fn received_from(remote: &str) -> Self {
        Self {
            success: counter!("dunlin_network_snapshot_receive_success_total", "from" => remote.to_owned()),
            failures: counter!("dunlin_network_snapshot_receive_failures_total", "from" => remote.to_owned()),
            in_flight: gauge!("dunlin_network_snapshot_receive_inflights", "from" => remote.to_owned()),
            duration: histogram!(
                "dunlin_network_snapshot_receive_total_duration_seconds", "from" => remote.to_owned()
            ),
        }
    }

    fn unlabelled() -> Self {
        Self {
            success: Counter::noop(),
            failures: Counter::noop(),
            in_flight: Gauge::noop(),
            duration: Histogram::noop(),
        }
    }

    /// Records the start of a transfer.
    pub(crate) fn begin(&self) {
        self.in_flight.increment(1.0);
    }

    /// Records the end of a transfer and its duration.
    pub(crate) fn end(&self, took: Duration, has_arrived: bool) {
        self.in_flight.decrement(1.0);
        if has_arrived {
            self.duration.record(took);
        }
        let ended = if has_arrived { &self.success } else { &self.failures };
        ended.increment(1);
    }
}

/// The traffic with one peer since it was added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct PeerTraffic {
    /// Message bytes written to the peer's connections, including link heartbeats.
    pub sent_bytes: u64,
    /// Message bytes received from the peer.
    pub received_bytes: u64,
    /// Messages to the peer that were dropped or rejected.
    pub sent_failures: u64,
    /// Messages from the peer that were not passed to Raft.
    pub received_failures: u64,
}
