//! Each user's latest recheck, in the order in which this node has learned of them. It reads no clock.
//!
//! This indexes the revocation log, which bounds it.

use std::collections::BTreeMap;

use super::Stamp;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Entry {
    stamp: Stamp,
    /// Its position in the order of arrival.
    number: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Rechecks {
    by_user: BTreeMap<Box<str>, Entry>,
    count: u64,
}

impl Rechecks {
    /// How many rechecks have arrived.
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    /// Returns 0 for a user without a recheck.
    pub(crate) fn latest(&self, user: &str) -> Stamp {
        self.latest_among(user, self.count)
    }

    /// Returns the user's latest recheck if it was among the first `count` to arrive, and otherwise 0.
    pub(in crate::session) fn latest_among(&self, user: &str, count: u64) -> Stamp {
        match self.by_user.get(user) {
            Some(entry) if entry.number <= count => entry.stamp,
            _ => 0,
        }
    }

    pub(crate) fn next_stamp(&self, now_ms: u64, user: &str) -> Stamp {
        now_ms.max(self.latest(user).saturating_add(1))
    }

    pub(crate) fn handle_recheck(&mut self, user: &str, stamp: Stamp) {
        if stamp > self.latest(user) {
            self.count += 1;
            self.by_user.insert(user.into(), Entry { stamp, number: self.count });
        }
    }

    /// Drops a recheck that has expired.
    pub(crate) fn forget(&mut self, user: &str) {
        self.by_user.remove(user);
    }
}
