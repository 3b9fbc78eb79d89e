//! Health probes, which measure a peer's reachability, round-trip time and clock skew. There is one prober
//! per peer and channel.
//!
//! The prober decides when to send a probe, handles the result, and periodically returns an observation for
//! logs and metrics. It has no URLs and no connections: the caller picks the next URL after a failure. Probes
//! do not affect the status of a peer. See section "Probing" of `crates/dunlin-rafthttp/docs/protocol.md` in
//! the repository.
//!
//! - `probe/response.rs`: [`ProbeResponse`], the peer's response.
//!
//! Invariants: the interval between probes is shorter than the lifetime of an idle connection; an observation
//! is returned once per interval.

mod response;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant, SystemTime};

pub use self::response::{ProbeResponse, ProbeResponseError};
use crate::limits::{
    CLOCK_DRIFT_MAX, PROBE_INTERVAL, PROBE_LOOK_INTERVAL_HEALTHY, PROBE_LOOK_INTERVAL_UNHEALTHY,
};

/// Result of a successful probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Probed {
    /// Time between request and response.
    pub(crate) round_trip: Duration,
    /// The local time when the response arrived.
    pub(crate) local_clock: SystemTime,
    /// The peer's time, from the response.
    pub(crate) remote_clock: SystemTime,
}

impl Probed {
    /// Returns the absolute clock skew, assuming that the peer read its clock half a round trip before the
    /// response arrived.
    fn drift(&self) -> Duration {
        let on_the_way = self.round_trip / 2;
        match self.local_clock.duration_since(self.remote_clock) {
            Ok(behind) => behind.abs_diff(on_the_way),
            Err(ahead) => ahead.duration().saturating_add(on_the_way),
        }
    }
}

/// Whether a peer responds to probes on a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeHealth {
    /// No probe has completed yet.
    Unknown,
    /// The last probe succeeded.
    Healthy,
    /// The last probe failed.
    Unhealthy {
        /// Time of the first failure since the last success.
        since: Instant,
        /// Cause of the last failure.
        reason: String,
    },
}

/// What probing has observed about a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeStatus {
    /// Smoothed round-trip time; `None` before the first response.
    pub round_trip: Option<Duration>,
    /// Whether the peer responds.
    pub health: ProbeHealth,
    /// The absolute clock skew. Periodic observations only include it if it warrants a warning.
    pub drift: Option<Duration>,
}

/// State of the probes on one channel.
#[derive(Debug, Clone)]
pub(crate) struct Prober {
    round_trip: Option<Duration>,
    drift: Option<Duration>,
    /// The error bound on `drift`, since the peer may have read its clock at any point in the round trip.
    drift_error: Duration,
    health: ProbeHealth,
    next_probe_at: Instant,
    next_report_at: Instant,
}

impl Prober {
    /// Creates a prober whose first probe is due immediately.
    #[must_use]
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            round_trip: None,
            drift: None,
            drift_error: Duration::ZERO,
            health: ProbeHealth::Unknown,
            next_probe_at: now,
            next_report_at: now + PROBE_LOOK_INTERVAL_UNHEALTHY,
        }
    }

    /// Handles the result of a probe, or the cause of its failure.
    pub(crate) fn handle_result(&mut self, now: Instant, result: Result<Probed, &str>) {
        self.next_probe_at = now + PROBE_INTERVAL;

        match result {
            Ok(probed) => {
                // Use the first sample as is. Smoothing from zero would initially underestimate the round
                // trip by a factor of eight.
                self.round_trip = Some(self.round_trip.map_or(probed.round_trip, |smoothed| {
                    (smoothed - smoothed / 8).saturating_add(probed.round_trip / 8)
                }));
                self.drift = Some(probed.drift());
                self.drift_error = probed.round_trip / 2;
                self.health = ProbeHealth::Healthy;
            }
            Err(reason) => {
                let since = match self.health {
                    ProbeHealth::Unhealthy { since, .. } => since,
                    ProbeHealth::Unknown | ProbeHealth::Healthy => now,
                };
                self.health = ProbeHealth::Unhealthy { since, reason: reason.to_owned() };
            }
        }
    }

    /// Time of the next probe, provided that none is in progress.
    #[must_use]
    pub(crate) const fn next_probe_at(&self) -> Instant {
        self.next_probe_at
    }

    /// Time of the next periodic observation.
    #[must_use]
    pub(crate) const fn next_report_at(&self) -> Instant {
        self.next_report_at
    }

    /// Returns the periodic observation if it is due. The interval is short for an unhealthy peer, and long
    /// for a healthy one.
    pub(crate) fn poll_report(&mut self, now: Instant) -> Option<ProbeStatus> {
        if now < self.next_report_at {
            return None;
        }
        let is_healthy = self.health == ProbeHealth::Healthy;
        self.next_report_at =
            now + if is_healthy { PROBE_LOOK_INTERVAL_HEALTHY } else { PROBE_LOOK_INTERVAL_UNHEALTHY };
        // The skew is stale once the peer stops responding.
        let drift = match self.drift {
            Some(drift) if is_healthy && drift.saturating_sub(self.drift_error) > CLOCK_DRIFT_MAX => {
                Some(drift)
            }
            _ => None,
        };
        Some(ProbeStatus { round_trip: self.round_trip, health: self.health.clone(), drift })
    }

    /// Current observation. The last round trip contributes one eighth to the smoothed value.
    #[must_use]
    pub(crate) fn status(&self) -> ProbeStatus {
        ProbeStatus { round_trip: self.round_trip, health: self.health.clone(), drift: self.drift }
    }
}
