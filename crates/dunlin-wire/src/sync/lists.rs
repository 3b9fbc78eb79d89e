//! Decides how two lists continue after a difference: with changed, removed or inserted children. Any answer gives a correct patch, and a good
//! one gives a short patch.

use super::layout::{after, common_len, value_len};

/// Maximum number of adjacent children whose removal or insertion is found. Behind a longer run, all children are changed by position.
const LOOK_AHEAD: usize = 16;

/// Equal bytes that must follow a removal or an insertion, unless a list ends earlier. Short runs match by chance in a grid of small numbers.
const SHIFTED_LEN_MIN: usize = 32;

/// What to do with the next children.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Change,
    Remove,
    Insert,
}

/// The next step and its number of children, at least 1. The lists must differ in their first child, or one must be empty.
pub(super) fn align(old: &[u8], new: &[u8]) -> (Step, usize) {
    match (old, new) {
        ([], _) => return (Step::Insert, 1),
        (_, []) => return (Step::Remove, 1),
        _ => {}
    }
    let (mut old_rest, mut new_rest, mut pair_count) = (old, new, 0);
    for count in 1..=LOOK_AHEAD {
        let has_pair = !old_rest.is_empty() && !new_rest.is_empty();
        pair_count += usize::from(has_pair);
        (old_rest, new_rest) = (after(old_rest, value_len(old_rest)), after(new_rest, value_len(new_rest)));
        let runs = [
            (Step::Remove, equal_run(old_rest, new, SHIFTED_LEN_MIN)),
            (Step::Insert, equal_run(old, new_rest, SHIFTED_LEN_MIN)),
            (Step::Change, equal_run(old_rest, new_rest, 0)),
        ];
        // Of equally long runs the last one wins.
        match runs.into_iter().max_by_key(|(_, len)| *len) {
            Some((step, 1..)) => return (step, count),
            _ if old_rest.is_empty() && new_rest.is_empty() => break,
            _ => {}
        }
    }
    (Step::Change, pair_count)
}

/// Number of equal bytes at the start of both lists; 0 unless they contain a whole child, and reach `len_min` or the end of a list.
#[inline]
fn equal_run(old: &[u8], new: &[u8], len_min: usize) -> usize {
    let len = common_len(old, new);
    if len >= len_min.min(old.len()).min(new.len()) && len >= value_len(new) { len } else { 0 }
}
