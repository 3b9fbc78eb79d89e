//! Looks for a removal or an insertion at a child that differs, from the shortest to the longest.
//!
//! A *line* pairs the children of both lists in order, and a *shift* continues on another line. A shift is
//! accepted only if its line saves about as much as the skipped children are worth, so a moved child or a
//! match by chance never costs the rest of the list.

use super::cost;
use super::lookahead::Verdict;
use crate::sync::layout::{after, common_len, first, is_container, value_len, values_within};

/// The equal bytes that suggest a line. Shorter runs often match by chance in a grid of small numbers.
pub(super) const RUN_LEN: usize = 32;

/// Passing a child takes one step, and another for this many bytes.
pub(super) const BYTES_PER_STEP: usize = 8;

/// The children that a search skips, and the pairs that a trial compares, even without a budget.
const FREE_COUNT: usize = 32;

/// A trial of equal pairs goes further, because among bits each saves only a byte.
const FREE_EQUAL_COUNT: usize = 8 * FREE_COUNT;

/// The longest shift that is found among entities that have all changed, with and without a budget. Each try
/// estimates an op.
const SIMILAR_REACH: usize = 64;
const FREE_SIMILAR_REACH: usize = 4;

/// A shift by one child needs no trial if its run has this many bytes, and this many such children.
const SURE_LEN: usize = 2 * RUN_LEN;
const SURE_COUNT: usize = 2;

/// The most children that count as replaced in place. A longer stretch may hide shifts that cancel out.
const REPLACED_MAX: usize = 32;

/// What a shift must save besides its price, unless its run reaches the end of a list.
const SAVING_MIN: isize = 20;

/// A line that saves this much is no coincidence, even if it doesn't pay for its shift.
const SAVING_SIGNIFICANT: isize = 64;

/// A trial ends after this many pairs in a row that haven't increased its saving.
const SETBACKS_MAX: usize = 3;

/// The remaining children of both lists.
#[derive(Debug, Clone, Copy)]
pub(in crate::sync) struct Line<'a> {
    pub(in crate::sync) old: &'a [u8],
    pub(in crate::sync) new: &'a [u8],
}

impl Line<'_> {
    #[inline(always)]
    pub(super) const fn has_pair(self) -> bool {
        !self.old.is_empty() && !self.new.is_empty()
    }

    #[inline(always)]
    pub(super) fn next(self) -> Self {
        Self { old: after(self.old, value_len(self.old)), new: after(self.new, value_len(self.new)) }
    }

    #[inline(always)]
    pub(super) fn equal_len(self) -> usize {
        common_len(self.old, self.new)
    }

    /// Whether a run of equal children starts here, or nothing differs any more.
    #[inline(always)]
    pub(super) fn is_in_step(self) -> bool {
        let len = self.equal_len_up_to(RUN_LEN);
        len == self.old.len().max(self.new.len()) || len >= RUN_LEN && len >= value_len(self.new)
    }

    /// Compares `len` bytes, or the first child if that is longer.
    #[inline(always)]
    fn equal_len_up_to(self, len: usize) -> usize {
        common_len(self.old, self.new.get(..len.max(value_len(self.new))).unwrap_or(self.new))
    }

    /// That of the first pair. A child without a partner counts as inserted.
    #[inline]
    pub(super) fn cost(self, limit: usize) -> usize {
        match self {
            Self { old: [], new: rest } | Self { old: rest, new: [] } => cost::of_value(first(rest)),
            _ => cost::of_change(first(self.old), first(self.new), limit),
        }
    }
}

pub(super) enum Found {
    /// A shift, or `Align` if a better line is too short to pay for one.
    Shift(Verdict),
    /// The line is in step again after this many bytes of new children.
    Replacement(usize),
    Nothing,
}

/// What a search looks for.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// The line is soon in step again. Only a run of `run_len` equal bytes within `reach` children is better.
    Scattered { run_len: usize, reach: usize },
    /// The next children differ too. A better line may have changes as well.
    Adjacent,
}

/// Recognizes a removal or an insertion of any length that is the only change.
#[inline]
pub(super) fn to_the_end(Line { old, new }: Line<'_>) -> Option<Verdict> {
    let skipped_len = |longer: &[u8], shorter: &[u8]| {
        let len = longer.len().checked_sub(shorter.len()).filter(|len| *len > 0)?;
        (common_len(after(longer, len), shorter) == shorter.len() && values_within(longer, 0, len).1 == len)
            .then_some(len)
    };
    skipped_len(old, new).map(Verdict::Remove).or_else(|| skipped_len(new, old).map(Verdict::Insert))
}

/// Recognizes the most common shift, as in a capped log or a snake.
#[inline]
pub(super) fn by_one(line: Line<'_>) -> Option<Verdict> {
    let is_sure = |shifted: Line<'_>, skipped_len: usize| {
        let run_len = SURE_LEN.max(SURE_COUNT * skipped_len);
        shifted.equal_len_up_to(run_len) >= run_len.max(value_len(shifted.new))
    };

    let (old_len, new_len) = (value_len(line.old), value_len(line.new));
    if is_sure(Line { old: after(line.old, old_len), ..line }, old_len) {
        Some(Verdict::Remove(old_len))
    } else if is_sure(Line { new: after(line.new, new_len), ..line }, new_len) {
        Some(Verdict::Insert(new_len))
    } else {
        None
    }
}

/// The first children of `line` must differ. The search takes its steps from `budget`.
pub(super) fn search(line: Line<'_>, scope: Scope, budget: &mut usize) -> Found {
    let mut search = match scope {
        Scope::Scattered { run_len, reach } => Search {
            run_len: run_len.max(RUN_LEN),
            reach,
            similar_reach: 0,
            replaced_max: 0,
            budget: *budget,
        },
        Scope::Adjacent => Search {
            run_len: RUN_LEN,
            reach: usize::MAX,
            similar_reach: (*budget / value_len(line.new)).clamp(FREE_SIMILAR_REACH, SIMILAR_REACH),
            replaced_max: REPLACED_MAX,
            budget: *budget,
        },
    };

    let found = search.run(line);
    *budget = search.budget;
    found
}

struct Search {
    /// The equal bytes with which a line must start to get a trial.
    run_len: usize,
    reach: usize,
    similar_reach: usize,
    replaced_max: usize,
    budget: usize,
}

impl Search {
    fn run(&mut self, line: Line<'_>) -> Found {
        let cost_limit = if self.similar_reach > 0 { similar_cost_limit(line) } else { 0 };

        let mut ahead = line;
        for count in 1..self.reach.saturating_add(1) {
            let next = ahead.next();
            self.spend((ahead.old.len() - next.old.len()).max(ahead.new.len() - next.new.len()));
            ahead = next;
            if ahead.old.is_empty() && ahead.new.is_empty() || self.budget == 0 && count > FREE_COUNT {
                break;
            }

            let (removed_len, inserted_len) =
                (line.old.len() - ahead.old.len(), line.new.len() - ahead.new.len());
            if count <= self.replaced_max && ahead.is_in_step() {
                return Found::Replacement(inserted_len);
            }

            let cost_limit = if count <= self.similar_reach { cost_limit } else { 0 };
            let removal = Line { old: ahead.old, ..line };
            if self.is_candidate(removal, cost_limit)
                && let Some(verdict) = self.trial(removal, ahead, Verdict::Remove(removed_len))
            {
                return Found::Shift(verdict);
            }
            let insertion = Line { new: ahead.new, ..line };
            if self.is_candidate(insertion, cost_limit)
                && let Some(verdict) = self.trial(insertion, ahead, Verdict::Insert(inserted_len))
            {
                return Found::Shift(verdict);
            }
        }
        Found::Nothing
    }

    /// Whether a line starts with a run of equal children, or with a pair that costs less than the limit.
    #[inline(always)]
    fn is_candidate(&mut self, line: Line<'_>, cost_limit: usize) -> bool {
        match (line.old.first_chunk::<8>(), line.new.first_chunk()) {
            (Some(old), Some(new)) if old != new && cost_limit == 0 => false,
            _ => line.has_pair() && self.compare(line, cost_limit),
        }
    }

    #[inline(never)]
    fn compare(&mut self, line: Line<'_>, cost_limit: usize) -> bool {
        let len = line.equal_len_up_to(self.run_len);
        self.spend(if cost_limit > 0 { value_len(line.new) } else { len / BYTES_PER_STEP });

        let is_run =
            len >= self.run_len.min(line.old.len()).min(line.new.len()) && len >= value_len(line.new);
        is_run || cost_limit > 0 && line.cost(cost_limit) < cost_limit
    }

    /// Compares the line after a shift with the `current` one, from beyond the skipped children. Returns
    /// `None` if it is no better.
    #[inline(never)]
    fn trial(&mut self, mut shifted: Line<'_>, mut current: Line<'_>, shift: Verdict) -> Option<Verdict> {
        let (Verdict::Remove(skipped_len) | Verdict::Insert(skipped_len)) = shift else { return None };
        // On the wire, a child takes about half as much as in memory.
        let price = skipped_len.cast_signed() / 2;

        let (mut saving, mut best_saving, mut is_exact) = (0, 0, true);
        let (mut count, mut setbacks) = (0, 0);
        while shifted.has_pair() && setbacks <= SETBACKS_MAX {
            if self.budget == 0 && count >= if is_exact { FREE_EQUAL_COUNT } else { FREE_COUNT } {
                break;
            }
            let child = first(shifted.new);
            let cost = shifted.cost(usize::MAX);
            let current_cost =
                if current.has_pair() { current.cost(usize::MAX) } else { cost::of_value(child) };
            self.spend(child.len().max(value_len(current.new)));

            saving += saving_of(child, cost, current_cost);
            if saving >= price + SAVING_MIN {
                return Some(shift);
            }

            setbacks = if saving > best_saving { 0 } else { setbacks + usize::from(cost > 0) };
            best_saving = best_saving.max(saving);
            is_exact &= cost == 0;
            count += 1;
            (shifted, current) = (shifted.next(), current.next());
        }

        let is_complete = shifted.old.is_empty() && shifted.new.is_empty();
        if is_exact && (is_complete || !shifted.has_pair() && saving > price) {
            return Some(shift);
        }
        (best_saving >= SAVING_SIGNIFICANT).then_some(Verdict::Align)
    }

    #[inline(always)]
    const fn spend(&mut self, len: usize) {
        self.budget = self.budget.saturating_sub(1 + len / BYTES_PER_STEP);
    }
}

/// What a trial counts for a new child that costs `cost` instead of `current_cost`.
fn saving_of(child: &[u8], cost: usize, current_cost: usize) -> isize {
    let saving = current_cost.cast_signed() - cost.cast_signed();
    if cost == 0 {
        saving
    } else if cost <= cost::of_motion(child) {
        // Among unrelated children, some are a little closer by chance.
        saving - cost.saturating_sub(cost::of_floats(child)).cast_signed() / 2
    } else {
        // They may only share a field that repeats in a cycle.
        saving.min(0)
    }
}

/// What the first pair of another line must cost less than, or 0 if only equal children can be related.
fn similar_cost_limit(line: Line<'_>) -> usize {
    let child = first(line.new);
    if !is_container(child) {
        return 0;
    }
    let cost = line.cost(usize::MAX);
    cost - cost.saturating_sub(cost::of_floats(child)) / 4
}
