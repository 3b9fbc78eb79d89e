//! Realigns two lists after a difference, by treating children as changed, removed or inserted. Any choice
//! yields a correct patch, and a good one yields a short patch.

use super::layout::{after, common_len, value_len};

/// The longest run of removed or inserted children that is detected. After a longer run, all children are
/// diffed by position.
const LOOK_AHEAD: usize = 16;

/// Equal bytes that must follow a removal or an insertion, unless a list ends earlier. Short runs match by
/// chance in a grid of small numbers.
const SHIFTED_LEN_MIN: usize = 32;

/// What to do with the next children.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Change,
    Remove,
    Insert,
}

/// The next step and its number of children, at least 1. The lists must differ in their first child, or one
/// must be empty.
pub(super) fn align(old: &[u8], new: &[u8]) -> (Step, usize) {
    match (old, new) {
        ([], _) => return (Step::Insert, 1),
        (_, []) => return (Step::Remove, 1),
        _ => {}
    }

    let mut old_rest = old;
    let mut new_rest = new;
    let mut pair_count = 0;
    for count in 1..=LOOK_AHEAD {
        let has_pair = !old_rest.is_empty() && !new_rest.is_empty();
        pair_count += usize::from(has_pair);
        old_rest = after(old_rest, value_len(old_rest));
        new_rest = after(new_rest, value_len(new_rest));

        let runs = [
            (Step::Remove, equal_run(old_rest, new, SHIFTED_LEN_MIN)),
            (Step::Insert, equal_run(old, new_rest, SHIFTED_LEN_MIN)),
            (Step::Change, equal_run(old_rest, new_rest, 0)),
        ];
        // The last run wins a tie.
        match runs.into_iter().max_by_key(|(_, len)| *len) {
            Some((step, 1..)) => return (step, count),
            _ if old_rest.is_empty() && new_rest.is_empty() => break,
            _ => {}
        }
    }

    (Step::Change, pair_count)
}

/// The length of both lists' common prefix; 0 unless it contains a whole child, and reaches `len_min` or the
/// end of a list.
#[inline]
fn equal_run(old: &[u8], new: &[u8], len_min: usize) -> usize {
    let len = common_len(old, new);
    if len >= len_min.min(old.len()).min(new.len()) && len >= value_len(new) { len } else { 0 }
}
