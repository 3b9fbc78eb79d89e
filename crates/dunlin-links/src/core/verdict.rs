//! Decides when a node marks a fault as its own, and when it clears the mark. The delays prevent flapping.

use std::time::Duration;

use crate::limits::{RECOVERY_TIME_MAX, RECOVERY_TIME_MIN, RELAPSE_TIME};

/// The mark for one kind of fault. Times are relative to an arbitrary fixed origin.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    is_own: bool,
    /// The rule's last result, with its timestamp.
    last: Option<(Duration, bool)>,
    /// The time that counts toward the next change of the mark.
    evidence: Duration,
    /// How long the rule must have cleared the node before the mark is removed.
    recovery_time: Duration,
    removed_at: Option<Duration>,
}

impl Verdict {
    /// Records the rule's result, and returns whether the fault is marked. A fault is marked once it has
    /// lasted for `patience`. A brief recovery subtracts only half its duration, so an intermittent fault
    /// that is usually present is still marked.
    pub(crate) fn handle_result(&mut self, now: Duration, is_at_fault: bool, patience: Duration) -> bool {
        let delay = if self.is_own { self.recovery_time } else { patience };
        let (then, was_at_fault) = self.last.replace((now, is_at_fault)).unwrap_or((now, is_at_fault));
        let time = now.saturating_sub(then);

        let differs = is_at_fault != self.is_own;
        self.evidence = if differs && was_at_fault == is_at_fault {
            self.evidence + time
        } else if self.is_own {
            Duration::ZERO
        } else {
            self.evidence.saturating_sub(time / 2)
        };

        if differs && self.evidence >= delay {
            self.is_own = is_at_fault;
            self.evidence = Duration::ZERO;
            if !is_at_fault {
                self.removed_at = Some(now);
            } else if self.removed_at.is_some_and(|at| now < at + RELAPSE_TIME) {
                self.recovery_time = (2 * self.recovery_time).min(RECOVERY_TIME_MAX);
            } else {
                self.recovery_time = RECOVERY_TIME_MIN;
            }
        }
        self.is_own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the mark changes.
    fn changes(seconds: u64, is_at_fault: impl Fn(u64) -> bool) -> Vec<u64> {
        let (mut verdict, mut was_own) = (Verdict::default(), false);
        let changes = |second: &u64| {
            let (now, patience) = (Duration::from_secs(*second), Duration::from_secs(5));
            let is_own = verdict.handle_result(now, is_at_fault(*second), patience);
            std::mem::replace(&mut was_own, is_own) != is_own
        };
        (0..seconds).filter(changes).collect()
    }

    #[test]
    fn short_faults_get_no_mark_and_short_recoveries_remove_none() {
        assert_eq!(changes(100, |second| second % 12 < 5), [0; 0]);
        assert_eq!(changes(100, |second| second % 2 == 0), [0; 0]);
        assert_eq!(changes(100, |second| second % 20 < 10), [5]);
    }

    #[test]
    fn a_fault_with_short_recoveries_gets_a_mark_that_stays() {
        assert_eq!(changes(100, |second| second % 7 < 5), [10]);
    }

    #[test]
    fn a_fault_that_returns_keeps_its_mark_longer_each_time() {
        assert_eq!(changes(600, |second| second % 40 < 10), [5, 20, 45, 70, 85]);
        assert_eq!(changes(2_000, |second| second % 1_000 < 10), [5, 20, 1_005, 1_020]);
    }
}
