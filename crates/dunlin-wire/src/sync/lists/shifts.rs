//! Looks for the shift that saves the most bytes at a changed child.

use super::children::{Children, Cursor};
use super::schedule::Reach;
use super::{Pair, SETBACKS_MAX};

/// The differing pairs on which shifts are compared with each other.
const HORIZON: usize = 24;

/// What any shift must save. Among small numbers, a few pairs match by chance.
const SAVING_MIN: usize = 6;

/// The least that a shift must save per child if a later one has to undo it: a removal and a small insertion.
const DETOUR_COST: usize = 4;

/// A list that is much shorter or longer has gaps. A shift of this many average ones is no surprise.
const GAPS_FREE: usize = 4;

/// No shift must save more than this and [`PROOF_COUNT`] unrelated pairs. Among dense edits, no line is long
/// enough to pay for a long shift. A shift that turns out to be wrong is undone.
const PROOF_COST: usize = 64;
const PROOF_COUNT: usize = 3;

/// After a longer shift, children that are no larger than a number must be equal.
const NEAR_LEN: usize = 5;
const NUMBER_COST_MAX: usize = 6;

/// A search beyond this leaves some of the allowance for near ones and for repairs.
const FAR_LEN: usize = 16;

/// A search from a pair that differs, or from the end of one list.
pub(super) struct Search<'a> {
    pub(super) children: &'a Children<'a>,
    /// The pairs before `at`.
    pub(super) pairs: &'a [Pair],
    pub(super) at: Cursor,
    /// That of the pair at `at`.
    pub(super) cost: usize,
    pub(super) reach: Reach,
}

/// What a shift is expected to save.
#[derive(Clone, Copy)]
struct Trial {
    target: Cursor,
    /// That of the pair at `target`.
    cost: usize,
    saving: usize,
    /// Whether all pairs that were tried are equal, so that a longer shift can't be better.
    is_exact: bool,
}

impl Trial {
    /// A far better first pair wins, because dense edits leave the right line too short to save much.
    const fn beats(self, other: Self) -> bool {
        if self.cost > 2 * other.cost + NUMBER_COST_MAX || other.cost > 2 * self.cost + NUMBER_COST_MAX {
            self.cost < other.cost
        } else {
            self.saving > other.saving
        }
    }
}

impl Search<'_> {
    /// Returns the pair to continue with. `departure` is where the last shift has started.
    pub(super) fn best_shift(&self, departure: Option<Cursor>) -> Option<Cursor> {
        let Self { children, at, .. } = *self;
        let end = children.end();
        if children.is_exhausted() {
            return None;
        }

        let mut best: Option<Trial> = None;
        let mut consider = |target| {
            if let Some(trial) = self.trial(target)
                && best.is_none_or(|best| trial.beats(best))
            {
                best = Some(trial);
            }
            best
        };

        let (Reach::Near(reach) | Reach::Far(reach)) = self.reach;
        for count in 1..=reach.min((end.old - at.old).max(end.new - at.new)) {
            consider(Cursor { old: at.old + count, ..at });
            let best = consider(Cursor { new: at.new + count, ..at });
            if children.is_exhausted()
                || best.is_some_and(|best| self.is_final(best, count))
                || (count > FAR_LEN && children.is_strained())
            {
                break;
            }
        }

        // Two lines are likely at any distance: that of the lists' ends, and the one before the last shift.
        for line in [Some(end), departure].into_iter().flatten().map(Cursor::line) {
            let old = at.new.checked_add_signed(line).map(|old| Cursor { old, ..at });
            let new = at.old.checked_add_signed(-line).map(|new| Cursor { new, ..at });
            for target in [old, new].into_iter().flatten().filter(|target| *target != at) {
                consider(target);
            }
        }
        best.map(|best| best.target)
    }

    /// Whether no shift beyond `count` is likely to be better. Only small children often match by chance.
    fn is_final(&self, best: Trial, count: usize) -> bool {
        let len = best.target.line().abs_diff(self.at.line());
        let may_settle = matches!(self.reach, Reach::Near(_)) && self.cost > 2 * NUMBER_COST_MAX;
        best.is_exact || may_settle && count >= NEAR_LEN + len + len / 2
    }

    /// Returns `None` unless it pays to continue at `target`. Most targets fail at their first pair.
    #[inline]
    fn trial(&self, target: Cursor) -> Option<Trial> {
        let Self { children, at, cost, .. } = *self;
        let limit = if children.has_pair(at) { cost } else { children.insertion_cost(target.new) };
        // Among unrelated children, some are a little closer by chance. The line of the ends needs no such
        // margin.
        let bound = match target.line().abs_diff(at.line()) {
            _ if target.line() == children.end().line() => limit,
            NEAR_LEN.. if children.insertion_cost(target.new) <= NUMBER_COST_MAX => 1,
            _ => limit - limit / 4,
        };
        let is_better =
            children.has_pair(target) && !children.is_exhausted() && children.cost(target, bound) < bound;
        if is_better { self.follow(target, self.loss(target, limit)) } else { None }
    }

    /// Compares the line of `target` with the current one, for as long as it keeps gaining.
    fn follow(&self, target: Cursor, loss: usize) -> Option<Trial> {
        let Self { children, at, .. } = *self;
        let price = (loss + self.price(target)).cast_signed();
        let first_cost = children.cost(target, usize::MAX);
        let (mut step, mut count, mut setbacks) = (0, 0, 0);
        let (mut saving, mut best_saving, mut is_exact) = (0, 0, true);
        while (count < HORIZON || best_saving <= 2 * price)
            && setbacks <= SETBACKS_MAX
            && !children.is_exhausted()
        {
            let (current, shifted) = (at.ahead(step), target.ahead(step));
            if !children.has_pair(shifted) {
                // An exact match up to a list's end needs no further proof, however short it is.
                let price = if is_exact { loss.cast_signed() } else { price };
                let saving = usize::try_from(best_saving - price).ok().filter(|saving| *saving > 0)?;
                return Some(Trial {
                    target,
                    cost: first_cost,
                    saving,
                    is_exact: is_exact && count >= HORIZON,
                });
            }

            let cost = children.cost(shifted, usize::MAX);
            let current_cost = if children.has_pair(current) {
                children.cost(current, usize::MAX)
            } else {
                children.insertion_cost(shifted.new)
            };
            if cost == 0 && current_cost == 0 {
                step += self.equal_count_on_both(current, shifted);
                continue;
            }

            (step, count, is_exact) = (step + 1, count + 1, is_exact && cost == 0);
            saving += current_cost.cast_signed() - cost.cast_signed();
            (best_saving, setbacks) =
                if saving > best_saving { (saving, 0) } else { (best_saving, setbacks + 1) };
        }

        // A long proof must not outweigh a nearer shift that needed none.
        let saving = usize::try_from(best_saving - price).ok().filter(|saving| *saving > 0)?;
        Some(Trial { target, cost: first_cost, saving: saving * HORIZON / count.max(HORIZON), is_exact })
    }

    /// The number of pairs that are equal on both lines, at least 1. Doubling keeps it from reading far on
    /// one line when the other differs soon.
    fn equal_count_on_both(&self, one: Cursor, other: Cursor) -> usize {
        let mut count = 1;
        loop {
            let count_max = HORIZON.max(count);
            let on_one = self.children.equal_count_up_to(one.ahead(count), count_max);
            let on_both = self.children.equal_count_up_to(other.ahead(count), on_one);
            count += on_both;
            if on_both < count_max {
                return count;
            }
        }
    }

    /// What a shift to `target` must save to be believed. One toward the line of the lists' ends only makes
    /// removals or insertions that are due anyway.
    fn price(&self, target: Cursor) -> usize {
        let (from, to, end) = (self.at.line(), target.line(), self.children.end().line());
        let len = from.abs_diff(to);
        let detour = (len + to.abs_diff(end) - from.abs_diff(end)) / 2;
        let detour_cost = DETOUR_COST.max(self.children.insertion_cost(target.new) / 4);

        let counts = self.children.end();
        let gap = from.abs_diff(end) / (counts.old - self.at.old).min(counts.new - self.at.new).max(1);
        SAVING_MIN
            + (len.saturating_sub(GAPS_FREE * gap) / 2 + detour_cost * detour)
                .min(PROOF_COST + PROOF_COUNT * self.cost)
    }

    /// What the pairs that a shift back to `target` drops have saved, if an unrelated pair has `usual_cost`.
    fn loss(&self, target: Cursor, usual_cost: usize) -> usize {
        let dropped = self.pairs.iter().rev().take_while(|pair| !pair.is_before(target));
        dropped
            .inspect(|_| self.children.spend(0))
            .map(|pair| usual_cost.saturating_sub(pair.cost as usize))
            .sum()
    }
}
