//! Statistics on this member's leader and on the appends it has sent and received.

use std::time::{Duration, Instant, SystemTime};

use serde::Serialize;

use super::rate::{Rates, RequestRates};
use super::text;
use crate::core::MemberId;

/// A member's role as inferred from its appends: the sender is the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
pub enum ServerRole {
    /// The last append was received, or there was none.
    #[serde(rename = "StateFollower")]
    Follower,
    /// The last append was sent.
    #[serde(rename = "StateLeader")]
    Leader,
}

/// Counters of this member.
#[derive(Debug, Clone)]
pub(crate) struct ServerStats {
    name: String,
    me: MemberId,
    role: ServerRole,
    started_at: Instant,
    start_clock: SystemTime,
    leader: Option<(MemberId, Instant)>,
    received: Direction,
    sent: Direction,
}

#[derive(Debug, Clone, Default)]
struct Direction {
    requests: u64,
    rates: RequestRates,
}

impl Direction {
    fn handle_request(&mut self, now: Instant, bytes: u64) {
        self.requests = self.requests.saturating_add(1);
        self.rates.handle_request(now, bytes);
    }
}

impl ServerStats {
    /// Creates statistics for a member that starts at `now`. `clock` is the wall-clock time.
    #[must_use]
    pub(crate) fn new(now: Instant, clock: SystemTime, name: impl Into<String>, me: MemberId) -> Self {
        Self {
            name: name.into(),
            me,
            role: ServerRole::Follower,
            started_at: now,
            start_clock: clock,
            leader: None,
            received: Direction::default(),
            sent: Direction::default(),
        }
    }

    /// Counts an append from a leader.
    pub(crate) fn handle_append_received(&mut self, now: Instant, leader: MemberId, bytes: u64) {
        self.role = ServerRole::Follower;
        self.follow(now, leader);
        self.received.handle_request(now, bytes);
    }

    /// Counts an append to a follower.
    pub(crate) fn handle_append_sent(&mut self, now: Instant, bytes: u64) {
        self.role = ServerRole::Leader;
        self.follow(now, self.me);
        self.sent.handle_request(now, bytes);
    }

    fn follow(&mut self, now: Instant, leader: MemberId) {
        if self.leader.is_none_or(|(known, _)| known != leader) {
            self.leader = Some((leader, now));
        }
    }

    /// Returns a snapshot of the statistics.
    #[must_use]
    pub(crate) fn report(&self, now: Instant) -> ServerStatsReport {
        let leader = match self.leader {
            Some((leader, since)) => LeaderReport {
                leader: leader.to_string(),
                uptime: text::duration(now.saturating_duration_since(since)),
                start_time: text::time(self.clock_at(since)),
            },
            None => LeaderReport {
                leader: String::new(),
                uptime: text::duration(Duration::ZERO),
                start_time: text::time(None),
            },
        };

        let received = self.received.rates.rates(now);
        let sent = self.sent.rates.rates(now);
        // etcd also omits a zero rate. Only the byte rate can be zero.
        let requests = |rates: Option<Rates>| rates.map(|rates| rates.requests);
        let bytes = |rates: Option<Rates>| match rates {
            Some(rates) if rates.bytes > 0.0 => Some(rates.bytes),
            _ => None,
        };

        ServerStatsReport {
            name: self.name.clone(),
            id: self.me.to_string(),
            state: self.role,
            start_time: text::time(Some(self.start_clock)),
            leader_info: leader,
            recv_append_requests: self.received.requests,
            recv_requests_per_second: requests(received),
            recv_bytes_per_second: bytes(received),
            send_append_requests: self.sent.requests,
            send_requests_per_second: requests(sent),
            send_bytes_per_second: bytes(sent),
        }
    }

    /// Converts an instant to wall-clock time relative to startup, so that clock adjustments have no effect.
    fn clock_at(&self, instant: Instant) -> Option<SystemTime> {
        self.start_clock.checked_add(instant.saturating_duration_since(self.started_at))
    }
}

/// A report that serializes to the same JSON as etcd's `ServerStats`.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ServerStatsReport {
    name: String,
    id: String,
    state: ServerRole,
    #[serde(rename = "startTime")]
    start_time: String,
    #[serde(rename = "leaderInfo")]
    leader_info: LeaderReport,
    #[serde(rename = "recvAppendRequestCnt")]
    recv_append_requests: u64,
    #[serde(rename = "recvPkgRate", skip_serializing_if = "Option::is_none")]
    recv_requests_per_second: Option<f64>,
    #[serde(rename = "recvBandwidthRate", skip_serializing_if = "Option::is_none")]
    recv_bytes_per_second: Option<f64>,
    #[serde(rename = "sendAppendRequestCnt")]
    send_append_requests: u64,
    #[serde(rename = "sendPkgRate", skip_serializing_if = "Option::is_none")]
    send_requests_per_second: Option<f64>,
    #[serde(rename = "sendBandwidthRate", skip_serializing_if = "Option::is_none")]
    send_bytes_per_second: Option<f64>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
struct LeaderReport {
    leader: String,
    uptime: String,
    #[serde(rename = "startTime")]
    start_time: String,
}
