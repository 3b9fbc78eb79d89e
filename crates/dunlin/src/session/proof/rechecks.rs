//! Each user's latest recheck, as far as this node knows. It reads no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::Stamp;
use crate::context::ms;

/// How long a recheck keeps rejecting older tokens. Hosted providers' access tokens last a day or less.
pub(crate) const RECHECK_KEEP_TIME: Duration = Duration::from_secs(24 * 60 * 60);
/// Approximate memory limit, enough for about 100,000 users. Beyond it, the oldest rechecks are dropped.
const LEN_MAX: usize = 16 << 20;
/// Approximate bytes per user, without the ID.
const ENTRY_LEN: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Entry {
    stamp: Stamp,
    /// Its position in the order of arrival.
    number: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Rechecks {
    by_user: BTreeMap<Arc<str>, Entry>,
    by_age: BTreeSet<(Stamp, Arc<str>)>,
    len: usize,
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
        self.by_user.get(user).filter(|entry| entry.number <= count).map_or(0, |entry| entry.stamp)
    }

    pub(crate) fn next_stamp(&self, now_ms: u64, user: &str) -> Stamp {
        now_ms.max(self.latest(user).saturating_add(1))
    }

    /// Returns whether the recheck is new and was kept, so that other nodes should learn of it.
    pub(crate) fn handle_recheck(&mut self, now_ms: u64, user: &str, stamp: Stamp) -> bool {
        if stamp <= self.latest(user) {
            return false;
        }

        let user: Arc<str> = user.into();
        self.remove(&user);
        self.count += 1;
        self.len += ENTRY_LEN + user.len();
        self.by_user.insert(user.clone(), Entry { stamp, number: self.count });
        self.by_age.insert((stamp, user.clone()));

        while let Some((stamp, oldest)) = self.by_age.first().cloned()
            && (self.len > LEN_MAX || now_ms.saturating_sub(stamp) > ms(RECHECK_KEEP_TIME))
        {
            self.remove(&oldest);
        }
        self.by_user.contains_key(&user)
    }

    fn remove(&mut self, user: &str) {
        if let Some((user, entry)) = self.by_user.remove_entry(user) {
            self.len -= ENTRY_LEN + user.len();
            self.by_age.remove(&(entry.stamp, user));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_cannot_displace_the_others_and_the_table_is_bounded() {
        let mut rechecks = Rechecks::default();
        let long = "x".repeat(LEN_MAX / 4);
        rechecks.handle_recheck(1, "ann", 1);
        for stamp in 2..10 {
            assert!(rechecks.handle_recheck(stamp, &long, stamp));
        }
        assert_eq!(rechecks.latest("ann"), 1);

        for stamp in 10..14 {
            rechecks.handle_recheck(stamp, &format!("{stamp}{long}"), stamp);
        }
        assert_eq!(rechecks.latest("ann"), 0);
        assert!(rechecks.len <= LEN_MAX);
    }

    #[test]
    fn repeated_and_expired_rechecks_are_not_passed_on() {
        let mut rechecks = Rechecks::default();
        assert!(rechecks.handle_recheck(5, "ann", 5));
        assert!(!rechecks.handle_recheck(5, "ann", 5));
        assert!(!rechecks.handle_recheck(2 * ms(RECHECK_KEEP_TIME), "bob", 5));
        assert_eq!(rechecks.len, 0);
    }
}
