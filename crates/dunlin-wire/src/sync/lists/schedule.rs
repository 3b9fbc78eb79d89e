//! Decides at which changed children to look for a shift, and how far.
//!
//! A near search follows each shift and each unusually large change, and is otherwise rare. A far search has
//! to be paid for: its reach grows with what the changes so far would cost as insertions. So children that
//! move in place cause few searches, and a run of any length is found after a fraction of that length.

use super::children::Cursor;

/// The reach of a near search, if both lists are about as long.
const NEAR_REACH: usize = 4;

/// The near searches that can follow each other without a result.
const BURST: usize = 6;

/// The changed children that earn one near search.
const NEAR_INTERVAL: usize = 32;

/// The reach that a child earns if it has changed entirely.
const REACH_PER_CHILD: usize = 12;

/// Fractions count in these units.
const ONE: usize = 256;

/// The longest run of removals or insertions that a search tries.
#[derive(Debug, Clone, Copy)]
pub(super) enum Reach {
    /// The search may settle for the first good shift.
    Near(usize),
    /// The next such search is far off, so a match by chance must not end this one.
    Far(usize),
}

/// The state of one list's searches.
pub(super) struct Schedule {
    near_reach: usize,
    /// A near search takes [`NEAR_INTERVAL`] of it.
    credit: usize,
    /// The moving average of the changes' cost, in units of [`ONE`].
    usual_cost: usize,
    /// Since the start of the list. It finds what the other one misses by starting over.
    overall: Growth,
    /// Since the last shift or jump in cost.
    recent: Growth,
}

impl Schedule {
    pub(super) fn new(counts: Cursor) -> Self {
        // A list that has kept every tenth child has gaps of about ten.
        let gap = counts.line().unsigned_abs() / counts.old.min(counts.new).max(1);
        Self {
            near_reach: NEAR_REACH * (1 + 2 * gap),
            credit: BURST * NEAR_INTERVAL,
            usual_cost: 0,
            overall: Growth::default(),
            recent: Growth::default(),
        }
    }

    /// Counts a changed child. Returns the reach of the search that is due at it, if any.
    #[inline]
    pub(super) fn reach(&mut self, cost: usize, insertion_cost: usize) -> Option<Reach> {
        let is_unusual = cost * ONE > self.usual_cost + self.usual_cost / 8;
        // A far search waits for a child that a shift could improve by much.
        let is_telling = cost * ONE >= self.usual_cost - self.usual_cost / 8;
        let is_near_due = self.credit >= if is_unusual { NEAR_INTERVAL } else { (BURST - 2) * NEAR_INTERVAL };
        if is_near_due && cost * ONE > 2 * self.usual_cost {
            self.recent = Growth::default();
        }
        self.usual_cost =
            if self.usual_cost == 0 { cost * ONE } else { (7 * self.usual_cost + cost * ONE) / 8 };
        self.credit = if is_near_due { self.credit - NEAR_INTERVAL } else { self.credit + 1 };

        let earned = REACH_PER_CHILD * ONE.min(ONE * cost / insertion_cost.max(1));
        let far_reach = self.overall.add(earned, is_telling).max(self.recent.add(earned, is_telling));
        match far_reach {
            Some(len) if len > self.near_reach => Some(Reach::Far(len)),
            _ if is_near_due => Some(Reach::Near(self.near_reach)),
            _ => far_reach.map(Reach::Near),
        }
    }

    /// Notes a shift. More are likely to follow.
    pub(super) fn restart(&mut self) {
        self.credit = BURST * NEAR_INTERVAL;
        self.usual_cost = 0;
        self.recent = Growth::default();
    }
}

/// A reach that is used each time that it has tripled, so all its searches cost little more than the last.
#[derive(Default)]
struct Growth {
    earned: usize,
    used: usize,
}

impl Growth {
    #[inline]
    const fn add(&mut self, earned: usize, may_search: bool) -> Option<usize> {
        self.earned += earned;
        if !may_search || self.earned < 3 * self.used + NEAR_REACH * ONE {
            return None;
        }
        self.used = self.earned;
        Some(self.earned / ONE)
    }
}
