//! A leader's per-follower append counts and latencies.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use crate::core::MemberId;

/// A leader's per-follower statistics. Only explicitly added followers are tracked, so the caller bounds
/// their number.
#[derive(Debug, Clone)]
pub struct LeaderStats {
    me: MemberId,
    followers: BTreeMap<MemberId, FollowerStats>,
}

/// Statistics of one follower.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct FollowerStats {
    latency: LatencyStats,
    successes: u64,
    failures: u64,
}

/// Latency of successful appends in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct LatencyStats {
    current: f64,
    average: f64,
    #[serde(rename = "standardDeviation")]
    standard_deviation: f64,
    minimum: f64,
    maximum: f64,
    /// Sum of squared deviations from the mean. Unlike a difference of two means, rounding can't make it
    /// negative.
    #[serde(skip)]
    squares: f64,
}

impl LeaderStats {
    /// Creates statistics with no followers.
    #[must_use]
    pub const fn new(me: MemberId) -> Self {
        Self { me, followers: BTreeMap::new() }
    }

    /// Adds a follower. An existing one keeps its statistics.
    pub fn add_follower(&mut self, follower: MemberId) {
        self.followers.entry(follower).or_default();
    }

    /// Removes a follower and its statistics.
    pub fn remove_follower(&mut self, follower: MemberId) {
        self.followers.remove(&follower);
    }

    /// Counts successful appends with the same latency. Ignored for a follower that was not added.
    pub fn handle_successes(&mut self, follower: MemberId, count: u32, latency: Duration) {
        if let Some(follower) = self.followers.get_mut(&follower) {
            follower.latency.handle(latency, follower.successes, count);
            follower.successes = follower.successes.saturating_add(count.into());
        }
    }

    /// Counts a failed append. Ignored for a follower that was not added.
    pub fn handle_failure(&mut self, follower: MemberId) {
        if let Some(follower) = self.followers.get_mut(&follower) {
            follower.failures = follower.failures.saturating_add(1);
        }
    }

    /// Returns a follower's statistics, or `None` if it was not added.
    #[must_use]
    pub fn follower(&self, follower: MemberId) -> Option<&FollowerStats> {
        self.followers.get(&follower)
    }

    /// Number of followers.
    #[must_use]
    pub fn followers_len(&self) -> usize {
        self.followers.len()
    }
}

impl FollowerStats {
    /// Number of successful appends.
    #[must_use]
    pub const fn successes(&self) -> u64 {
        self.successes
    }

    /// Number of failed appends.
    #[must_use]
    pub const fn failures(&self) -> u64 {
        self.failures
    }

    /// Latency of successful appends.
    #[must_use]
    pub const fn latency(&self) -> &LatencyStats {
        &self.latency
    }
}

impl LatencyStats {
    /// Latency of the last append.
    #[must_use]
    pub const fn current_ms(&self) -> f64 {
        self.current
    }

    /// Average latency.
    #[must_use]
    pub const fn average_ms(&self) -> f64 {
        self.average
    }

    /// Standard deviation of the latency.
    #[must_use]
    pub const fn standard_deviation_ms(&self) -> f64 {
        self.standard_deviation
    }

    /// Minimum latency; 0 before the first append.
    #[must_use]
    pub const fn minimum_ms(&self) -> f64 {
        self.minimum
    }

    /// Maximum latency.
    #[must_use]
    pub const fn maximum_ms(&self) -> f64 {
        self.maximum
    }

    /// Records `count` appends with the same latency. `before` is the number already recorded.
    fn handle(&mut self, latency: Duration, before: u64, count: u32) {
        if count == 0 {
            return;
        }
        let current = latency.as_secs_f64() * 1e3;
        let old = before as f64;
        let new = f64::from(count);
        let all = old + new;
        let distance = current - self.average;
        self.current = current;
        self.average += distance * new / all;
        self.squares += distance * distance * old * new / all;
        self.standard_deviation = (self.squares / all).sqrt();
        self.minimum = if before == 0 { current } else { self.minimum.min(current) };
        self.maximum = self.maximum.max(current);
    }
}

/// Serializes to the same JSON as etcd's `LeaderStats`.
impl Serialize for LeaderStats {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("LeaderStats", 2)?;
        fields.serialize_field("leader", &self.me.to_string())?;
        fields.serialize_field("followers", &Followers(&self.followers))?;
        fields.end()
    }
}

struct Followers<'a>(&'a BTreeMap<MemberId, FollowerStats>);

impl Serialize for Followers<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(id, follower)| (id.to_string(), follower)))
    }
}

impl Serialize for FollowerStats {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("FollowerStats", 2)?;
        fields.serialize_field("latency", &self.latency)?;
        fields.serialize_field("counts", &Counts { fail: self.failures, success: self.successes })?;
        fields.end()
    }
}

#[derive(Serialize)]
struct Counts {
    fail: u64,
    success: u64,
}
