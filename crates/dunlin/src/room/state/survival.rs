//! [`Survival`]: how much a service's rooms survive, and the defaults that follow from that.

use std::time::Duration;

use crate::context::ms;
use crate::room::limits::{CLEANUP_STEP, IDLE_MAX, LINGERS_DEFAULT, REJOIN_DEFAULT, SAVE_EVERY_DEFAULT};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Survival {
    /// A room ends with its node.
    Ephemeral,
    /// A room moves, but is never saved.
    InMemory,
    /// A room also survives in the store, if there is one, until it ends.
    WhileRunning,
    /// A room outlives its last member in the store, and is saved at this interval.
    Stored(Duration),
}

impl Survival {
    pub(in crate::room) const fn moves(self) -> bool {
        !matches!(self, Self::Ephemeral)
    }

    pub(in crate::room) const fn outlives_members(self) -> bool {
        matches!(self, Self::Stored(_))
    }

    /// The save interval, or `None` if the rooms are never saved.
    pub(in crate::room) const fn save_interval(self) -> Option<Duration> {
        match self {
            Self::Ephemeral | Self::InMemory => None,
            Self::WhileRunning => Some(SAVE_EVERY_DEFAULT),
            Self::Stored(interval) => Some(interval),
        }
    }

    pub(in crate::room) fn default_rejoin(self) -> Option<Duration> {
        self.save_interval().map(|_| REJOIN_DEFAULT)
    }

    /// A room without synchronized state has no result to keep.
    pub(in crate::room) fn default_lingers(self, has_parts: bool) -> Option<Duration> {
        if has_parts && self.save_interval().is_some() { Some(LINGERS_DEFAULT) } else { None }
    }
}

/// When the store wakes a room that doesn't outlive its members, in Unix milliseconds. If no one has returned
/// to it after a crash or a shutdown, it then ends like any idle room, and deletes its record.
///
/// Waking counts as a call, so the time is later than the room's `idle` timeout. It advances in steps, so
/// that a database rarely has to update an index. The room's `identity` spreads these steps over time.
pub(in crate::room) fn cleanup_time(now_ms: u64, idle: Duration, identity: u64) -> u64 {
    let step_ms = ms(CLEANUP_STEP);
    let earliest_ms = now_ms.saturating_add(ms(idle.min(IDLE_MAX))).saturating_add(step_ms);
    let phase_ms = identity % step_ms;
    (earliest_ms - phase_ms).next_multiple_of(step_ms) + phase_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cleanup_is_one_to_two_steps_after_the_idle_timeout_and_changes_once_per_step() {
        let step_ms = ms(CLEANUP_STEP);
        for seed in 0..200 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let (now_ms, idle_ms, identity) = (rng.u64(..1 << 42), rng.u64(..1 << 30), rng.u64(..));
            let time = |now_ms| cleanup_time(now_ms, Duration::from_millis(idle_ms), identity);

            assert!((step_ms..2 * step_ms).contains(&(time(now_ms) - now_ms - idle_ms)), "seed {seed}");
            assert!(
                [0, step_ms].contains(&(time(now_ms + rng.u64(..step_ms)) - time(now_ms))),
                "seed {seed}"
            );
        }
    }
}
