//! Aligns two lists whose children may have moved anywhere, much as a patience diff aligns lines.
//!
//! `matches` finds the likely origin of each new child, and `chain` keeps the most valuable matches that are
//! in the same order in both lists. A large gap between those is aligned in the same way, because more of its
//! children are unique within it. `gaps` pairs the children in the others.

mod chain;
mod columns;
mod gaps;
mod grams;
mod matches;
mod prices;

use crate::sync::layout::{self, count_steps};
use prices::Prices;

/// How often a child can take part in a search for matches.
const SEARCHES_MAX: usize = 4;

/// The children of a list, or a stretch of them.
type Children<'a> = &'a [&'a [u8]];

/// What happens to the next children.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::sync) enum Step {
    /// The new child is diffed against the old one.
    Pair,
    Remove,
    Insert,
}

/// Returns steps that take each child of both lists once.
pub(in crate::sync) fn align(old: &[u8], new: &[u8]) -> Vec<Step> {
    let old: Vec<_> = layout::values(old).collect();
    let new: Vec<_> = layout::values(new).collect();

    let mut steps = Vec::with_capacity(old.len().max(new.len()));
    align_stretch(&old, &new, SEARCHES_MAX, &mut steps);
    steps
}

fn align_stretch(old: Children<'_>, new: Children<'_>, search_count: usize, steps: &mut Vec<Step>) {
    let is_equal = |(old, new): &(&&[u8], &&[u8])| {
        count_steps(1);
        old == new
    };
    let start_count = old.iter().zip(new).take_while(is_equal).count();
    let (old, new) = (old.split_at(start_count).1, new.split_at(start_count).1);
    let end_count = old.iter().rev().zip(new.iter().rev()).take_while(is_equal).count();
    let (old, new) = (old.split_at(old.len() - end_count).0, new.split_at(new.len() - end_count).0);

    repeat(Step::Pair, start_count, steps);
    if gaps::is_small(old, new) {
        gaps::align_small(old, new, steps);
    } else if search_count == 0 {
        gaps::align_ends(old, new, steps);
    } else {
        align_by_matches(old, new, search_count - 1, steps);
    }
    repeat(Step::Pair, end_count, steps);
}

fn align_by_matches(old: Children<'_>, new: Children<'_>, search_count: usize, steps: &mut Vec<Step>) {
    let prices = Prices::sample(old, new);
    let matches = matches::find(old, new, &prices);
    let anchors = chain::best(&matches, (old.len(), new.len()), &prices);

    let (mut old_start, mut new_start) = (0, 0);
    for anchor in anchors.iter().map(Some).chain([None]) {
        let (old_end, new_end) = anchor.map_or((old.len(), new.len()), |anchor| (anchor.old, anchor.new));
        let old_gap = old.get(old_start..old_end).unwrap_or_default();
        let new_gap = new.get(new_start..new_end).unwrap_or_default();

        if !old_gap.is_empty() || !new_gap.is_empty() {
            let matches_before = |end| matches.partition_point(|found| found.new < end);
            let moved_count = matches_before(new_end) - matches_before(new_start);
            if 4 * moved_count > 3 * new_gap.len() && !gaps::is_small(old_gap, new_gap) {
                // These children have come from elsewhere, so any partner is as good as another.
                gaps::align_at(old_gap, new_gap, 0, steps);
            } else {
                // A gap that is nearly the whole stretch has no more unique children than that.
                let is_smaller = 8 * old_gap.len() < 7 * old.len();
                align_stretch(old_gap, new_gap, if is_smaller { search_count } else { 0 }, steps);
            }
        }
        steps.extend(anchor.map(|_| Step::Pair));
        (old_start, new_start) = (old_end + 1, new_end + 1);
    }
}

fn repeat(step: Step, count: usize, steps: &mut Vec<Step>) {
    steps.extend(std::iter::repeat_n(step, count));
}
