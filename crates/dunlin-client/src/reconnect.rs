//! Reconnect backoff. Uses full jitter so that a restarted server's clients don't all reconnect at the same
//! time.

use std::time::Duration;

use dunlin_net::retry_pause;

use crate::limits::TIMEOUT_MAX;

/// Upper bound for the delay that a server may ask for when it sends a client away.
const AWAY_MAX: Duration = Duration::from_secs(60);

/// When and how often a client tries to reconnect.
///
/// The delay before attempt *n* (zero-based) is random between zero and `base` × 2ⁿ, capped at `max`. The
/// count resets once a connection has lasted for `max`.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use dunlin_client::{Client, Reconnect};
///
/// let backoff = Reconnect::full_jitter(Duration::from_secs(1), Duration::from_secs(60)).attempts_max(20);
/// let builder = Client::builder("ws://127.0.0.1:3250/").reconnect(backoff);
/// ```
#[doc(alias = "Backoff", alias = "RetryPolicy")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reconnect {
    base: Duration,
    max: Duration,
    attempts_max: Option<u32>,
}

impl Reconnect {
    /// Retries until an attempt succeeds, the server rejects the client permanently, or the client is closed.
    #[must_use]
    pub const fn full_jitter(base: Duration, max: Duration) -> Self {
        Self { base, max, attempts_max: None }
    }

    /// Gives up after this many failed attempts in a row.
    #[must_use]
    pub const fn attempts_max(mut self, attempts_max: u32) -> Self {
        self.attempts_max = Some(attempts_max);
        self
    }

    /// Limits the delays to a room's pace.
    pub(crate) fn paced(self, pace: Option<Duration>) -> Self {
        let limit = pace.unwrap_or(Duration::MAX);
        Self { base: self.base.min(limit), max: self.max.min(limit), ..self }
    }

    /// The delay before attempt number `attempt`, from 0. `random` is uniform between 0 and 1. `None` if the
    /// client gives up.
    pub(crate) fn delay(&self, attempt: u32, random: f64) -> Option<Duration> {
        if self.attempts_max.is_some_and(|attempts_max| attempt >= attempts_max) {
            return None;
        }
        let longest = retry_pause(self.base, self.max.min(TIMEOUT_MAX), attempt);
        Some(longest.mul_f64(random.clamp(0.0, 1.0)))
    }

    /// Whether a connection of this duration resets the count of attempts.
    pub(crate) fn is_success(&self, lasted: Duration) -> bool {
        lasted >= self.max
    }
}

/// The delay of a client that was sent away. `random` is uniform between 0 and 1, and `within` comes from the
/// server.
pub(crate) fn away_delay(within: Duration, random: f64) -> Duration {
    within.min(AWAY_MAX).mul_f64(random.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: Reconnect = Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(5));

    #[test]
    fn longest_wait_doubles_up_to_the_maximum() {
        let longest = |attempt| POLICY.delay(attempt, 1.0).unwrap().as_millis();
        assert_eq!(
            [0, 1, 2, 5, 6, 31, 32, u32::MAX].map(longest),
            [100, 200, 400, 3200, 5000, 5000, 5000, 5000]
        );
    }

    #[test]
    fn waits_without_a_maximum_stay_within_what_the_clock_can_count() {
        let policy = Reconnect::full_jitter(Duration::MAX, Duration::MAX);
        assert_eq!(policy.delay(3, 1.0), Some(TIMEOUT_MAX));
    }

    #[test]
    fn wait_is_spread_over_the_whole_range() {
        assert_eq!(POLICY.delay(3, 0.0), Some(Duration::ZERO));
        assert_eq!(POLICY.delay(3, 0.5), Some(Duration::from_millis(400)));
    }

    #[test]
    fn delay_set_by_the_server_is_bounded() {
        assert_eq!(away_delay(Duration::from_secs(30), 0.5), Duration::from_secs(15));
        assert_eq!(away_delay(Duration::MAX, 0.5), AWAY_MAX / 2);
    }

    #[test]
    fn tries_end_at_their_maximum() {
        let policy = POLICY.attempts_max(2);
        assert!(policy.delay(1, 0.5).is_some());
        assert_eq!(policy.delay(2, 0.5), None);
    }

    #[test]
    fn connection_shorter_than_the_longest_wait_is_no_success() {
        assert!(!POLICY.is_success(Duration::from_secs(4)));
        assert!(POLICY.is_success(Duration::from_secs(5)));
    }
}
