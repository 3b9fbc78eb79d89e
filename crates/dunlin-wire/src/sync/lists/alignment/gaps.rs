//! Pairs the children of a stretch that has no matches to go by.

use super::{Children, Step, repeat};
use crate::sync::lists::cost;

/// A small stretch has at most this many possible pairs for each child.
const PAIRS_PER_CHILD: usize = 8;

const REMOVAL_COST: usize = 1;

pub(super) const fn is_small(old: Children<'_>, new: Children<'_>) -> bool {
    old.len().saturating_mul(new.len()) <= PAIRS_PER_CHILD * (old.len() + new.len())
}

/// Finds the cheapest steps by trying all pairs, as for an edit distance.
pub(super) fn align_small(old: Children<'_>, new: Children<'_>, steps: &mut Vec<Step>) {
    if old.is_empty() || new.is_empty() {
        repeat(Step::Remove, old.len(), steps);
        return repeat(Step::Insert, new.len(), steps);
    }

    // The cost and the first step of aligning the last children: a row for each count of new ones, and a
    // column for each count of old ones.
    let width = old.len() + 1;
    let mut cells = Vec::with_capacity(width * (new.len() + 1));
    cells.extend((0..width).map(|count| (count * REMOVAL_COST, Step::Remove)));
    for new in new.iter().rev() {
        let insertion_cost = cost::of_value(new);
        let back = |cells: &[(usize, Step)], distance: usize| {
            cells.get(cells.len() - distance).map_or(0, |cell| cell.0)
        };
        cells.push((back(&cells, width) + insertion_cost, Step::Insert));

        for old in old.iter().rev() {
            let removal = (back(&cells, 1) + REMOVAL_COST, Step::Remove);
            let insertion = (back(&cells, width) + insertion_cost, Step::Insert);
            let unpaired = if removal.0 <= insertion.0 { removal } else { insertion };

            let rest_cost = back(&cells, width + 1);
            let limit = unpaired.0.saturating_sub(rest_cost) + 1;
            let pair = (rest_cost + cost::of_change(old, new, limit), Step::Pair);
            cells.push(if pair.0 <= unpaired.0 { pair } else { unpaired });
        }
    }

    let mut at = cells.len() - 1;
    while let Some((_, step)) = cells.get(at).filter(|_| at > 0) {
        steps.push(*step);
        at -= match step {
            Step::Pair => width + 1,
            Step::Remove => 1,
            Step::Insert => width,
        };
    }
}

/// Pairs the children from the start and from the end, and removes or inserts the surplus at the best place
/// between them.
pub(super) fn align_ends(old: Children<'_>, new: Children<'_>, steps: &mut Vec<Step>) {
    let pair_count = old.len().min(new.len());
    if old.len() == new.len() {
        return repeat(Step::Pair, pair_count, steps);
    }

    let cost = |(old, new): (&&[u8], &&[u8])| cost::of_change(old, new, usize::MAX).cast_signed();
    let from_start = old.iter().zip(new);
    let from_end = old.iter().skip(old.len() - pair_count).zip(new.iter().skip(new.len() - pair_count));
    let (mut saving, mut best_saving, mut start_count) = (0, 0, 0);
    for (count, (from_start, from_end)) in (1..).zip(from_start.zip(from_end)) {
        saving += cost(from_end) - cost(from_start);
        if saving >= best_saving {
            (best_saving, start_count) = (saving, count);
        }
    }

    align_at(old, new, start_count, steps);
}

/// Removes or inserts the surplus after `start_count` pairs.
pub(super) fn align_at(old: Children<'_>, new: Children<'_>, start_count: usize, steps: &mut Vec<Step>) {
    let pair_count = old.len().min(new.len());
    repeat(Step::Pair, start_count, steps);
    repeat(Step::Remove, old.len() - pair_count, steps);
    repeat(Step::Insert, new.len() - pair_count, steps);
    repeat(Step::Pair, pair_count - start_count, steps);
}
