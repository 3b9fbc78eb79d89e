//! The circuit breaker state machine. The caller supplies the time.

use std::time::Duration;

use dunlin_net::Backoff;

/// Consecutive failures that open the circuit.
const FAILURES_MAX: u32 = 10;
/// Minimum and maximum time that an open circuit rejects calls. It doubles after each failed trial.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// One circuit's state. Times are relative to an arbitrary fixed instant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Breaker {
    /// Calls are admitted.
    Closed {
        /// Failures since the last success.
        failures: u32,
    },
    /// Calls are rejected until the cooldown ends. One call is then admitted as a trial.
    Open {
        /// When the cooldown ends.
        until: Duration,
        backoff: Backoff,
    },
    /// Half-open: a trial is in flight, and other calls are rejected.
    Trial { backoff: Backoff },
}

/// An admitted call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pass {
    /// Whether its outcome determines the circuit's state.
    pub(crate) is_trial: bool,
}

impl Pass {
    /// A call that isn't a trial.
    pub(crate) const ORDINARY: Self = Self { is_trial: false };
}

/// How one circuit classifies a call's outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Observation {
    /// A success, as far as this circuit is concerned.
    Responded,
    /// A failure of the kind that this circuit counts.
    Failed,
    /// The call was canceled before it succeeded or failed.
    Dropped,
}

impl Default for Breaker {
    fn default() -> Self {
        Self::Closed { failures: 0 }
    }
}

impl Breaker {
    /// Admits a call, or returns `None` to reject it.
    pub(crate) fn admit(&mut self, now: Duration) -> Option<Pass> {
        match *self {
            Self::Closed { .. } => Some(Pass::ORDINARY),
            Self::Open { until, backoff } if now >= until => {
                *self = Self::Trial { backoff };
                Some(Pass { is_trial: true })
            }
            Self::Open { .. } | Self::Trial { .. } => None,
        }
    }

    /// Records an admitted call's outcome. For calls that started before the circuit opened, only failures in
    /// a closed circuit count.
    pub(crate) fn record(&mut self, now: Duration, pass: Pass, observation: Observation) {
        match (*self, observation) {
            (Self::Trial { .. }, Observation::Responded) if pass.is_trial => *self = Self::default(),
            (Self::Trial { backoff }, Observation::Failed) if pass.is_trial => {
                *self = Self::open(now, backoff);
            }
            // The next call is the trial.
            (Self::Trial { backoff }, Observation::Dropped) if pass.is_trial => {
                *self = Self::Open { until: now, backoff };
            }
            (Self::Closed { .. }, Observation::Responded) => *self = Self::default(),
            (Self::Closed { failures }, Observation::Failed) if failures + 1 >= FAILURES_MAX => {
                *self = Self::open(now, Backoff::new(PAUSE_MIN, PAUSE_MAX));
            }
            (Self::Closed { failures }, Observation::Failed) => {
                *self = Self::Closed { failures: failures + 1 };
            }
            _ => {}
        }
    }

    /// Opens the circuit for the next cooldown. No jitter is needed, since the trial is a single call.
    fn open(now: Duration, mut backoff: Backoff) -> Self {
        Self::Open { until: now + backoff.pause(0.0), backoff }
    }

    /// Whether calls are being rejected.
    pub(crate) const fn is_open(&self) -> bool {
        !matches!(self, Self::Closed { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDINARY: Pass = Pass::ORDINARY;
    const TRIAL: Pass = Pass { is_trial: true };

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// A circuit opened by ten failures at time 0.
    fn opened() -> Breaker {
        let mut breaker = Breaker::default();
        for _ in 0..10 {
            assert_eq!(breaker.admit(Duration::ZERO), Some(ORDINARY));
            breaker.record(Duration::ZERO, ORDINARY, Observation::Failed);
        }
        breaker
    }

    #[test]
    fn ten_failures_in_a_row_open_the_circuit_and_one_response_between_them_does_not() {
        let mut breaker = Breaker::default();
        for _ in 0..3 {
            (0..9).for_each(|_| breaker.record(Duration::ZERO, ORDINARY, Observation::Failed));
            breaker.record(Duration::ZERO, ORDINARY, Observation::Responded);
        }
        assert!(!breaker.is_open());
        assert_eq!(opened().admit(Duration::from_millis(999)), None);
    }

    #[test]
    fn one_trial_passes_after_the_pause_and_its_success_closes_the_circuit() {
        let mut breaker = opened();
        assert_eq!(breaker.admit(seconds(1)), Some(TRIAL));
        assert_eq!(breaker.admit(seconds(1)), None);
        // A call that began before the circuit opened.
        breaker.record(seconds(1), ORDINARY, Observation::Responded);
        assert_eq!(breaker.admit(seconds(1)), None);
        breaker.record(seconds(1), TRIAL, Observation::Responded);
        assert_eq!(breaker, Breaker::default());
    }

    #[test]
    fn pause_doubles_with_each_failed_trial_up_to_half_a_minute() {
        let mut breaker = opened();
        let mut now = Duration::ZERO;
        for pause in [1, 2, 4, 8, 16, 30, 30] {
            assert_eq!(breaker.admit(now + seconds(pause) - Duration::from_millis(1)), None, "{pause}");
            now += seconds(pause);
            assert_eq!(breaker.admit(now), Some(TRIAL), "{pause}");
            breaker.record(now, TRIAL, Observation::Failed);
        }
    }

    #[test]
    fn trial_that_was_dropped_is_followed_by_another_one_at_once() {
        let mut breaker = opened();
        breaker.admit(seconds(1));
        breaker.record(seconds(1), TRIAL, Observation::Dropped);
        assert_eq!(breaker.admit(seconds(1)), Some(TRIAL));
    }
}
