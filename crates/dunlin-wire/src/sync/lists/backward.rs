//! Repairs the pairs before a shift that was found late.

use super::children::{Children, Cursor};
use super::{Pair, SETBACKS_MAX};

/// The longest earlier shift that a repair follows.
const REACH: usize = 16;

/// A repair follows no shift to replace an op that is this short, because small values match by chance.
const COST_MIN: usize = 8;

/// Makes room for a pair at `target`. Extends its line backward, even across short shifts, as far as that
/// shortens the patch.
pub(super) fn lead_to(children: &Children<'_>, pairs: &mut Vec<Pair>, mut target: Cursor) {
    let mut reversed = Vec::new();
    loop {
        pairs.truncate(pairs.partition_point(|pair| pair.is_before(target)));
        let (len, kept_count) = best_extension(children, pairs, target);
        pairs.truncate(kept_count);
        reversed.extend((1..=len).map(|len| target.back(len)));

        let Some(earlier) = earlier_line(children, pairs, target.back(len)) else { break };
        reversed.push(earlier);
        target = earlier;
    }
    pairs.extend(reversed.into_iter().rev().map(|at| Pair::new(at, children.cost(at, usize::MAX))));
}

/// Returns how many pairs to add before `target` on its line, and how many of `pairs` then remain.
fn best_extension(children: &Children<'_>, pairs: &[Pair], target: Cursor) -> (usize, usize) {
    let (mut kept, mut saving, mut setbacks) = (pairs, 0, 0);
    let (mut best, mut best_saving) = ((0, kept.len()), 0);
    let cost_max = COST_MIN + children.cost(target, usize::MAX) * 5 / 4;
    for len in 1..=target.old.min(target.new) {
        let at = target.back(len);
        let cost = children.cost(at, usize::MAX);
        let old_cost = match kept {
            [rest @ .., last] if !last.is_before(at) => {
                kept = rest;
                last.cost as usize
            }
            // Even an unrelated pair beats an insertion, but it would hide the right one from `earlier_line`.
            _ => 2 + children.insertion_cost(at.new) / 3,
        };

        saving += old_cost.cast_signed() - cost.cast_signed();
        // Past an earlier shift, the line may still be a little better than the old one, but another is
        // right.
        let is_unrelated = cost > cost_max && cost > old_cost - old_cost / 4;
        setbacks += usize::from(cost > old_cost || is_unrelated);
        if saving > best_saving && !is_unrelated {
            (best, best_saving, setbacks) = ((len, kept.len()), saving, 0);
        }
        if setbacks > SETBACKS_MAX || children.is_exhausted() {
            break;
        }
    }
    best
}

/// Finds a pair shortly before `start` that is far better than those that it would replace.
fn earlier_line(children: &Children<'_>, pairs: &[Pair], start: Cursor) -> Option<Cursor> {
    let before = Cursor { old: start.old.checked_sub(1)?, new: start.new.checked_sub(1)? };
    let current_cost = match pairs.last() {
        Some(last) if last.at().new == before.new => last.cost as usize,
        _ => children.insertion_cost(before.new) / 2,
    };
    if current_cost <= COST_MIN || children.is_exhausted() {
        return None;
    }

    let bound = current_cost / 2;
    let targets = (1..=REACH).flat_map(|count| {
        let removal = before.old.checked_sub(count).map(|old| Cursor { old, ..before });
        let insertion = before.new.checked_sub(count).map(|new| Cursor { new, ..before });
        removal.into_iter().chain(insertion)
    });
    targets.filter(|target| children.cost(*target, bound) < bound).find(|target| {
        let replaced = pairs.iter().rev().take_while(|pair| !pair.is_before(*target));
        replaced.inspect(|_| children.spend(0)).all(|pair| pair.cost as usize > bound / 2)
    })
}
