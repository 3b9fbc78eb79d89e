//! The lease under which a host runs strict rooms.
//!
//! A room is reopened once its host's record leaves the registry. A host that fails to renew its record in
//! time therefore pauses its strict rooms, and resumes each one when the key's owner confirms it.
//!
//! Invariant: a room runs only in the period in which it was opened or confirmed.

use crate::Time;

/// The state of a host's lease, on which its strict rooms depend.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Lease {
    /// How many times the lease has started, initially 0.
    period: Period,
    /// When the lease expires unless renewed.
    until: Time,
}

/// Identifies a period in which the lease was held continuously.
pub(super) type Period = u64;

impl Lease {
    /// The current period, or `None` if the lease has lapsed.
    pub(super) fn period(&self, now: Time) -> Option<Period> {
        if now < self.until { Some(self.period) } else { None }
    }

    /// The deadline for a room confirmed in the given period, or `None` if it may not run.
    pub(super) fn covers(&self, now: Time, confirmed: Option<Period>) -> Option<Time> {
        if confirmed.is_some() && self.period(now) == confirmed { Some(self.until) } else { None }
    }

    /// Extends the lease after a record renewal. Returns whether a new period started.
    pub(super) fn renew(&mut self, now: Time, until: Time) -> bool {
        let is_new = now >= self.until && now < until;
        self.until = self.until.max(until);
        self.period += u64::from(is_new);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_room_runs_until_the_lease_is_interrupted_and_then_needs_a_new_confirmation() {
        let (mut lease, at) = (Lease::default(), Time::from_secs);
        assert_eq!((lease.period(at(1)), lease.renew(at(1), at(5))), (None, true));
        assert!(!lease.renew(at(3), at(7)));
        assert_eq!((lease.covers(at(6), Some(1)), lease.covers(at(6), None)), (Some(at(7)), None));
        assert_eq!(lease.covers(at(7), Some(1)), None);
        assert!(!lease.renew(at(8), at(8)), "the renewal arrives too late");
        assert!(lease.renew(at(8), at(12)));
        assert_eq!((lease.covers(at(9), Some(1)), lease.covers(at(9), Some(2))), (None, Some(at(12))));
    }
}
