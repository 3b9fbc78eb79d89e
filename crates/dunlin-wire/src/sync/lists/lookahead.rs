//! Decides what to do at each child that differs, from the children that follow it.
//!
//! Looking ahead costs more than a small op, so a decision for a change in place also covers some of the next
//! children. That *trust* grows with the changes so far. A shift that it hides therefore wastes only a share
//! of the patch, and among entities an unusually long op reveals it at once.

use super::cost;
use super::shifts::{self, Found, Line, Scope};
use crate::sync::layout::{self, F64_LEN, after, first, is_container, value_len};

/// The length of a list that is little more than a vector.
const SHORT_LEN_MAX: usize = 64;

/// The bounds for the children that one decision covers. Between them, it's a quarter of the changes so far.
const TRUSTED_COUNT_MIN: usize = 32;
const TRUSTED_COUNT_MAX: usize = 1024;

/// A longer child is checked before its op is written, so that discarded ops never cost much.
const TRUSTED_LEN_MAX: usize = 1024;

/// Where most children are equal, a shift looks like scattered changes. The first search for such a shift
/// follows this many changes, and each later one twice as many.
const SCATTERED_COUNT: usize = 8;

/// The children that such a search skips for each change, so that the ops before the find cost about as much
/// as the shift. After the first changes, each adds only one, which keeps a busy grid fast.
const REACH_PER_CHANGE: usize = 4;
const FIRST_CHANGE_COUNT: usize = 128;

/// A shift must explain this many scattered changes to get a trial.
const EXPLAINED_COUNT: usize = 3;

/// The pairs of entities that show whether a line is right. Fewer are enough if they have this many bytes.
const SAMPLE_COUNT: usize = 4;
const SAMPLE_LEN: usize = 256;

/// A pair that costs more, besides its floats, is worth the time of an alignment.
const CHEAP_COST_MAX: usize = 5;

/// The searches' budget for a list is this, and about one pass over it.
const BUDGET_MIN: usize = 512;

/// What to do at a pair of children that differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::sync) enum Verdict {
    Change,
    /// Remove the old children in this many bytes.
    Remove(usize),
    /// Insert the new children in this many bytes.
    Insert(usize),
    /// Align all remaining children.
    Align,
}

/// What one list's changes have shown so far.
pub(in crate::sync) struct Lookahead {
    has_shifted: bool,
    /// The changes in place since the last shift.
    change_count: usize,
    /// The `change_count` at which the next search among scattered changes is due.
    search_at: usize,
    /// The trust ends where the new list has this many bytes left.
    untrusted_len: usize,
    /// A longer op ends the trust.
    op_len_max: usize,
    /// The long ops that were changes in place after all.
    false_alarms: usize,
    /// The steps that searches may still take. Without any, they stay near.
    budget: usize,
}

impl Lookahead {
    #[inline]
    pub(in crate::sync) const fn new(line: Line<'_>) -> Self {
        Self {
            has_shifted: false,
            change_count: 0,
            search_at: SCATTERED_COUNT,
            untrusted_len: usize::MAX,
            op_len_max: usize::MAX,
            false_alarms: 0,
            budget: BUDGET_MIN + (line.old.len() + line.new.len()) / shifts::BYTES_PER_STEP,
        }
    }

    /// The bytes of new children that may be diffed in place before asking.
    #[inline(always)]
    pub(in crate::sync) fn trusted_len(&self, line: Line<'_>) -> usize {
        let len = line.new.len().saturating_sub(self.untrusted_len);
        if len > 0 && !line.old.is_empty() && value_len(line.new) <= TRUSTED_LEN_MAX { len } else { 0 }
    }

    /// Counts changes in place.
    #[inline(always)]
    pub(in crate::sync) const fn count(&mut self, change_count: usize) {
        self.change_count += change_count;
        self.budget += change_count;
    }

    /// Judges the op that has been written for a trusted child. It stays only if the result is `Change`.
    #[inline(always)]
    pub(in crate::sync) fn review(&mut self, line: Line<'_>, op_len: usize) -> Verdict {
        if op_len <= self.op_len_max {
            self.count(1);
            return Verdict::Change;
        }

        let verdict = self.decide(line);
        self.false_alarms += usize::from(verdict == Verdict::Change);
        // The ops of some lists simply vary that much.
        if self.false_alarms > 2 + self.change_count / TRUSTED_COUNT_MIN {
            self.op_len_max = self.op_len_max.max(op_len);
        }
        verdict
    }

    /// The first children of `line` must differ, or one list must have ended.
    #[inline(never)]
    pub(in crate::sync) fn decide(&mut self, line: Line<'_>) -> Verdict {
        let is_first = self.change_count == 0 && !self.has_shifted;
        let verdict = match line {
            Line { old: [], new } => Verdict::Insert(new.len()),
            Line { old, new: [] } => Verdict::Remove(old.len()),
            _ if is_first && let Some(shift) = shifts::to_the_end(line) => shift,
            _ if line.next().is_in_step() => self.among_scattered_changes(line),
            _ if is_vector(line) => self.trust(line, line.new.len(), usize::MAX),
            _ => self.among_adjacent_changes(line),
        };

        match verdict {
            Verdict::Change => self.count(1),
            Verdict::Remove(len) | Verdict::Insert(len) => {
                self.has_shifted = true;
                self.change_count = 0;
                self.search_at = SCATTERED_COUNT;
                self.untrusted_len = usize::MAX;
                // The next search may cost as much as this one.
                self.budget = (self.budget + len).max(BUDGET_MIN);
            }
            Verdict::Align => {}
        }
        verdict
    }

    #[inline]
    fn among_scattered_changes(&mut self, line: Line<'_>) -> Verdict {
        if self.change_count < self.search_at {
            return Verdict::Change;
        }
        self.search_at = 2 * self.change_count;

        // Large children that differ from each other aren't in step by chance.
        let next = line.next().new;
        let child = first(next);
        if child.len() >= shifts::RUN_LEN && !after(next, child.len()).starts_with(child) {
            return Verdict::Change;
        }

        let Some(run_len) = len_of_changes(line, EXPLAINED_COUNT) else { return Verdict::Change };
        // A shift shows changes in both lists, while drawing on a blank grid or erasing from it doesn't.
        if is_uniform(line.old, run_len) || is_uniform(line.new, run_len) {
            self.search_at = self.change_count + self.change_count / 4;
            return Verdict::Change;
        }

        let reach = self.change_count + (REACH_PER_CHANGE - 1) * self.change_count.min(FIRST_CHANGE_COUNT);
        match shifts::search(line, Scope::Scattered { run_len, reach }, &mut self.budget) {
            Found::Shift(verdict) => verdict,
            Found::Replacement(_) | Found::Nothing => Verdict::Change,
        }
    }

    fn among_adjacent_changes(&mut self, line: Line<'_>) -> Verdict {
        if let Some(shift) = shifts::by_one(line) {
            return shift;
        }

        let child = first(line.new);
        let trusted_len = child.len() * (self.change_count / 4).clamp(TRUSTED_COUNT_MIN, TRUSTED_COUNT_MAX);
        if is_container(child)
            && let Some(op_len_max) = op_len_of_movers(line)
        {
            return self.trust(line, trusted_len, op_len_max);
        }

        match shifts::search(line, Scope::Adjacent, &mut self.budget) {
            Found::Shift(verdict) => verdict,
            Found::Replacement(len) => {
                let grid_len = if child.len() <= F64_LEN { child.len() * (self.change_count / 4) } else { 0 };
                self.trust(line, len.max(grid_len), usize::MAX);
                self.among_scattered_changes(line)
            }
            Found::Nothing => self.among_unrelated(line, trusted_len),
        }
    }

    fn among_unrelated(&mut self, line: Line<'_>, trusted_len: usize) -> Verdict {
        let child = first(line.new);
        let cost = line.cost(usize::MAX);
        let is_cheap = cost <= CHEAP_COST_MAX + cost::of_floats(child);
        // Dense edits, as from a filter, leave no long runs. Among numbers, only the lengths or an earlier
        // shift reveal them.
        let is_uneven = line.old.len().abs_diff(line.new.len()) > SHORT_LEN_MAX + line.new.len() / 16;
        if !is_cheap || is_uneven || self.has_shifted && !is_container(child) {
            return Verdict::Align;
        }
        self.trust(line, trusted_len, if is_container(child) { 2 * cost } else { usize::MAX })
    }

    const fn trust(&mut self, line: Line<'_>, len: usize, op_len_max: usize) -> Verdict {
        self.untrusted_len = line.new.len().saturating_sub(len);
        self.op_len_max = op_len_max;
        Verdict::Change
    }
}

/// Whether the lists are short and equally long, and neither's first child occurs later in the other.
fn is_vector(Line { old, new }: Line<'_>) -> bool {
    let recurs = |child, list| layout::values(list).skip(1).any(|other| other == child);
    old.len() == new.len()
        && new.len() <= SHORT_LEN_MAX
        && !recurs(first(old), new)
        && !recurs(first(new), old)
}

/// Whether the children in the first `len` bytes are all equal.
fn is_uniform(list: &[u8], len: usize) -> bool {
    let list = list.get(..len).unwrap_or(list);
    list.starts_with(after(list, value_len(list)))
}

/// The bytes of new children up to the end of this many changes, if there are as many.
fn len_of_changes(start: Line<'_>, count: usize) -> Option<usize> {
    let mut line = start.next();
    for _ in 1..count {
        let (_, len) = layout::values_within(line.new, 0, line.equal_len());
        line = Line { old: after(line.old, len), new: after(line.new, len) };
        if !line.has_pair() {
            return None;
        }
        line = line.next();
    }
    Some(start.new.len() - line.new.len())
}

/// Whether the next pairs are the same entities: each has at most moved a little, and is clearly closer than
/// its neighbors. If so, returns the length that separates their ops from those of unrelated children.
fn op_len_of_movers(start: Line<'_>) -> Option<usize> {
    let (mut own_cost, mut removal_cost, mut insertion_cost) = (0, 0, 0);
    let (mut count, mut changed_count, mut limit) = (0, 0, 0);
    let mut line = start;
    while line.has_pair() && count < SAMPLE_COUNT && start.new.len() - line.new.len() < SAMPLE_LEN {
        let next = line.next();
        let cost = line.cost(usize::MAX);
        // Beyond this, it doesn't matter how unrelated a neighbor is.
        limit = limit.max(2 * (cost + CHEAP_COST_MAX));

        own_cost += cost;
        removal_cost += Line { old: next.old, ..line }.cost(limit).min(limit);
        insertion_cost += Line { new: next.new, ..line }.cost(limit).min(limit);
        count += 1;
        changed_count += usize::from(cost > 0);
        line = next;
    }

    // A float that has changed costs the same on any line.
    let child = first(start.new);
    let float_cost = own_cost.min(changed_count * cost::of_floats(child));
    let neighbor_cost = removal_cost.min(insertion_cost);
    let is_closer =
        own_cost < neighbor_cost && 4 * (own_cost - float_cost) <= 3 * (neighbor_cost - float_cost);
    // That alone proves little, because a field that repeats in a cycle makes some wrong lines closer too.
    let is_motion = own_cost <= count * cost::of_motion(child);

    let usual_len = own_cost.div_ceil(changed_count.max(1));
    (is_closer && is_motion).then(|| usual_len.max(usual_len.midpoint(neighbor_cost / count)))
}
