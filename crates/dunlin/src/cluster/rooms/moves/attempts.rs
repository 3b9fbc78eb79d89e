//! [`Attempts`]: decides whether a room's move is tried again. It reads no clock.
//!
//! An attempt fails quickly if the owner list changes, or if the next host is stopping or rejects the room.
//! It times out if the next host is busy, as while another room blocks its process. That host's late response
//! then fails a further attempt, because it doesn't name the one that it belongs to.

use std::time::Duration;

use dunlin_cluster_proto::rooms::limits::CARRY_TIMEOUT;

/// The limit for timeouts, and for quick failures in a row.
const FAILURES_MAX: u32 = 5;

/// The failed attempts of one room.
pub(super) struct Attempts {
    /// The link timing's factor for counts and timeouts.
    slowness: u32,
    timeouts: u32,
    quick_failures: u32,
}

impl Attempts {
    pub(super) const fn new(slowness: u32) -> Self {
        Self { slowness, timeouts: 0, quick_failures: 0 }
    }

    pub(super) const fn are_left(&self) -> bool {
        let failures_max = FAILURES_MAX * self.slowness;
        self.timeouts < failures_max && self.quick_failures < failures_max
    }

    pub(super) fn handle_failure(&mut self, took: Duration) {
        if took >= CARRY_TIMEOUT * self.slowness {
            self.timeouts += 1;
            self.quick_failures = 0;
        } else {
            self.quick_failures += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUICK: Duration = Duration::from_millis(500);

    /// Returns how many attempts are made, if they fail after these times in a cycle.
    fn count(times: &[Duration]) -> usize {
        let mut attempts = Attempts::new(1);
        let made = times.iter().cycle().take_while(|took| {
            let is_made = attempts.are_left();
            attempts.handle_failure(**took);
            is_made
        });
        made.count()
    }

    #[test]
    fn a_room_that_always_fails_in_one_way_has_five_attempts() {
        assert_eq!(count(&[QUICK]), 5);
        assert_eq!(count(&[CARRY_TIMEOUT]), 5);
    }

    #[test]
    fn late_responses_of_a_busy_host_use_up_no_attempts() {
        assert_eq!(count(&[CARRY_TIMEOUT, QUICK]), 9);
        assert_eq!(count(&[CARRY_TIMEOUT, QUICK, QUICK]), 13);
    }
}
